"""Plays blind incidents on real servers, and judges the answers of `what-happened`.

A life is the set-up of a new cluster, routine work, at most one incident, and more
routine work. The program gets only the files. `judge.py` has the rules.
"""

import shutil
import sys
import time
from functools import partial
from pathlib import Path

from harness.campaign import Modes, Result, Run, scratch
from harness.client import FAILURES
from harness.program import Unrecorded

from blind import story
from blind.judge import Judge
from blind.plan import Kind, Plan
from blind.truth import Truth

ATTEMPTS = 3
LEAST_SHARES = {"named": 0.95, "calm": 0.95}


def add_modes(modes: Modes) -> None:
    modes.add_seeded("incidents", run_seeds, "expect the answer to name each incident")
    modes.add_seeded("quiet", run_seeds, "expect nothing to stand out in routine work")


def run_seeds(run: Run) -> Result:
    result = run.each(play_seed, run.seeds())
    result.tolerated = "miss", "false alarm"
    result.require("lives", LEAST_SHARES)
    return result


def record(run: Run, kind: Kind, plan: Plan, folder: Path) -> Truth:
    """A busy machine can time a request out. That recording is repeated, not judged."""
    for attempt in range(1, ATTEMPTS + 1):
        with scratch() as work:
            try:
                start = time.monotonic()
                truth = story.play(run.programs, kind, plan, work, folder)
                if run.options.verbose:
                    print(f"{plan}: {time.monotonic() - start:.1f} s", file=sys.stderr)
                return truth
            except (Unrecorded, *FAILURES) as error:
                print(f"{plan}: attempt {attempt}: {error!r}", file=sys.stderr)
        shutil.rmtree(folder)
        folder.mkdir()
    raise Unrecorded(f"{plan} could not be recorded")


def play_seed(run: Run, seed: int, result: Result) -> None:
    name = f"{run.options.mode}-{seed}"
    kind, plan = story.kind_of(seed, is_quiet=run.options.mode == "quiet")
    truth = run.recorded(name, partial(record, run, kind, plan), plan)
    result.tally["lives"] += 1
    Judge(run, run.recording(name), plan, truth, result).judge()
    run.discard(name)
