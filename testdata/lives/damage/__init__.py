"""Damages inputs of every form, and finds wrong answers that come without an alarm.

A *run* draws an input form, a life, the damage and one command. `judge.py` has the rules.
"""

import random

from harness.campaign import Modes, Result, Run, scratch
from harness.peers import LINES

from damage.commands import COMMANDS, Answer, commands_for
from damage.inputs import FORMS, Inputs
from damage.judge import NEEDLESS_ALARM, judge
from damage.life import SHAPES, Life, Recorder

# The lives that this process has loaded.
LIVES: dict[str, Life] = {}


def add_modes(modes: Modes) -> None:
    what = "judge one command on damaged inputs for each seed"
    option = modes.add_seeded("draws", run_seeds, what).add_argument
    for name, choices in ("etcd", LINES), ("form", FORMS), ("command", COMMANDS):
        what = "draw only these; a seed then gives another run"
        option(
            f"--{name}", nargs="+", choices=choices, default=list(choices), help=what
        )


def forms_of(run: Run) -> list[str]:
    wanted = set(run.options.command)
    return [it for it in run.options.form if wanted & set(commands_for(it))]


def run_seeds(run: Run) -> Result:
    """A run tolerates one needless alarm of `recover`, and one more in 100 runs."""
    result = run.each(play, run.seeds() if forms_of(run) else [])
    result.require("runs")
    alarms = sum(it.kind.startswith(NEEDLESS_ALARM) for it in result.faults)
    if alarms <= 1 + result.tally["runs"] // 100:
        result.tolerated = (NEEDLESS_ALARM,)
    return result


def drawn(rng: random.Random, names: list[str], weights: dict[str, int]) -> str:
    return rng.choices(names, [weights[it] for it in names])[0]


def play(run: Run, seed: int, result: Result) -> None:
    rng, options = random.Random(seed), run.options
    form = drawn(rng, forms_of(run), FORMS)
    command = drawn(
        rng, [it for it in commands_for(form) if it in options.command], COMMANDS
    )
    line = rng.choice(options.etcd)
    shape = "three" if form == "three-members" else rng.choice(SHAPES[:2])
    if (name := f"damage-{line}-{shape}") not in LIVES:
        LIVES[name] = run.recorded(
            name, lambda to: Recorder(run.programs, line, shape, to).record()
        )

    with scratch() as work:
        inputs = Inputs(rng, LIVES[name], run.recording(name), work, form)
        answer = Answer(rng, run.programs, line, inputs, command)
        place = f"seed {seed} {answer} {inputs}"
        judge(inputs, answer, place, result)
        transcript = [place]
        for it in answer.outputs:
            transcript += [f"$ {it.command}  # exit {it.code}", it.stderr + it.stdout]
        transcript += [f"{key}: {it}" for key, it in answer.differences.items()]
        transcript += [it.kind for it in result.faults]
        # The command refuses to run again while its output exists.
        for output in list(work.glob("written*")):
            output.rename(work / f"first-{output.name}")
        run.keep(f"seed-{seed}", work, transcript, has_failed=bool(result.faults))
    result.lines += transcript if options.verbose else []
    result.tally["runs"] += 1
