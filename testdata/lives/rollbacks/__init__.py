"""Gives a cluster a life of backups and restores, and watches its revisions and writes.

`life.py` has the steps and the rules.
"""

import random

from harness.campaign import Modes, Result, Run, scratch
from harness.peers import LINES

from rollbacks.life import Life


def add_modes(modes: Modes) -> None:
    modes.add_seeded("draws", run_seeds, "play one life for each seed")


def run_seeds(run: Run) -> Result:
    result = run.each(play, run.seeds())
    result.require("lives")
    return result


def play(run: Run, seed: int, result: Result) -> None:
    rng = random.Random(seed)
    line = rng.choice(LINES)
    with scratch() as work:
        release = run.programs.release(f"etcd-{line}")
        life = Life(rng, run.programs.etcdsnap, release, work, result)
        life.place = f"seed {seed} [etcd {line}, {len(life.cluster.members)} members]"
        with life.cluster:
            life.play()
        run.keep(f"seed-{seed}", work, life.transcript, has_failed=bool(result.faults))
    result.lines += life.transcript if run.options.verbose else []
    result.tally["lives"] += 1
