"""Runs members of many releases with drawn flags, and expects no complaint about them.

`plan.py` draws the settings, `workload.py` has the requests, and `judge.py` the rules.
The mode `copies` is in `copies.py`.
"""

import random
from functools import partial

from harness.campaign import Modes, Result, Run, scratch

from settings import copies, life
from settings.judge import CHANGES_FOUND, Judge
from settings.plan import RELEASES, TOPICS, Plan, Server


def add_modes(modes: Modes) -> None:
    draws = modes.add_seeded("draws", run_draws, "judge one member for each seed")
    hot = modes.add_seeded("copies", run_copies, "restore copies of a busy member")
    for parser in draws, hot:
        option = partial(parser.add_argument, action="append", metavar="FOLDER")
        option("--etcd", help="draw only this release, such as etcd-3.5; repeatable")
        option("--extra", help="also draw this release, such as etcd-3.5.4; repeatable")
    left_out = "leave these requests out of each workload; repeatable"
    draws.add_argument("--without", action="append", choices=TOPICS, help=left_out)


def servers(run: Run) -> list[Server]:
    folders = [*(run.options.etcd or RELEASES), *(run.options.extra or [])]
    return [Server.of(run.programs.release(it)) for it in folders]


def run_draws(run: Run) -> Result:
    result = run.each(partial(play_draw, servers(run)), run.seeds())
    result.require("members", {CHANGES_FOUND: 1})
    return result


def play_draw(choices: list[Server], run: Run, seed: int, result: Result) -> None:
    name, plan = f"settings-{seed}", Plan.draw(seed, choices, run.options.without or [])
    truth = run.recorded(name, partial(life.record, plan), plan)
    with scratch() as work:
        judge = Judge(run.programs.etcdsnap, truth, work, result, str(plan))
        judge.judge(run.recording(name) / life.DATA, random.Random(seed))
        transcript = [str(plan), *truth.transcript, *judge.transcript]
        run.keep(f"seed-{seed}", work, transcript, has_failed=bool(result.faults))
    run.discard(name)
    result.lines += transcript if run.options.verbose else []
    result.tally.update(["members", f"members of etcd {plan.starts[-1].server}"])
    result.tally.update({"members with a fault": bool(result.faults)})


def run_copies(run: Run) -> Result:
    result = run.each(partial(copies.play, servers(run)), run.seeds())
    result.require(copies.JUDGED)
    return result
