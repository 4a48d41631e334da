"""Damages real members and snapshots, and judges what etcdsnap says about them.

A *draw* takes a data dir or a snapshot of a sole member, and damages at most one part
of it. Real servers are then started on a copy, to find out what etcd does with it.
"""

from harness.campaign import Modes, Result, Run, scratch
from harness.peers import LINES

from statements.draw import Draw
from statements.judge import Judge


def add_modes(modes: Modes) -> None:
    modes.add_seeded("draws", run_seeds, "judge etcdsnap on a draw for each seed")
    modes.add_seeded("behaviour", run_seeds, "only print what etcd does with each draw")


def run_seeds(run: Run) -> Result:
    result = run.each(play if run.options.mode == "draws" else observe, run.seeds())
    result.require("draws")
    return result


def behaviour_lines(draw: Draw) -> list[str]:
    return [f"{draw} => etcd {it} {seen}" for it, seen in draw.behaviours.items()]


def observe(run: Run, seed: int, result: Result) -> None:
    """Starts the member's own release and each newer one."""
    with scratch() as work:
        draw = Draw(run, seed, work)
        own, *_ = map(draw.behaviour, LINES[LINES.index(draw.release) :])
    result.lines += behaviour_lines(draw)
    result.tally.update(["draws", f"etcd of the own release: {own.what}"])


def play(run: Run, seed: int, result: Result) -> None:
    with scratch() as work:
        draw = Draw(run, seed, work)
        judge = Judge(draw)
        judge.judge()
        transcript = [str(draw)]
        for it in judge.answers:
            transcript += [f"$ etcdsnap {it}  # exit {it.exit_code}", it.text]
            transcript += [str(it.json)] if it.json else []
        transcript += behaviour_lines(draw)
        faults = [f"{kind}: {it}" for (kind, _), it in judge.faults.items()]
        run.keep(f"seed-{seed}", work, transcript + faults, has_failed=bool(faults))

    result.lines += transcript if run.options.verbose else []
    result.tally.update({**judge.tally, "draws": 1, "draws with a fault": bool(faults)})
    for (kind, _), sentence in judge.faults.items():
        result.fault(kind, str(draw), sentence)
