"""Plays incidents on real servers, and judges what etcdsnap says has happened.

A killed member is examined with a complete and with a purged WAL, each with and without
its db. No command may change these files. A seed determines the requests but not their
timing, so only the recordings of `--keep` reproduce a run exactly.
"""

import shutil
import sys
from functools import partial
from pathlib import Path

from harness.campaign import Modes, Result, Run, absolute, scratch
from harness.client import Refused
from harness.files import fingerprint
from harness.program import Unrecorded

from incidents import damage, gaps, kubernetes, plain
from incidents.evidence import Evidence, Incident
from incidents.judge import Judge
from incidents.kubernetes_judge import KubernetesJudge
from incidents.truth import Truth

RECORDERS = {"kubernetes": kubernetes, "plain": plain, "gaps": gaps, "damage": damage}
ATTEMPTS = 4
# The least shares over all seeds of a run. Without them, "unknown" would always pass.
LEAST_SHARES = {
    "kubernetes": {"outcomes killed-purged": 0.95, "clients still named": 0.90},
    "plain": {"outcomes killed-complete": 0.95},
}
# The shares of one recording vary with its timing, so a run of few seeds gets a margin.
ENOUGH_SEEDS, MARGIN = 3, 0.10


def add_modes(modes: Modes) -> None:
    for name, module in RECORDERS.items():
        what = (module.__doc__ or "").partition("\n")[0]
        option = modes.add_seeded(name, run_seeds, what).add_argument
        only = "judge only this form of the evidence"
        option("--only", action="append", metavar="NAME", help=only)
        if module is kubernetes:
            older = "count how many of the clients that it names are still named"
            option("--older", type=absolute, metavar="PROGRAM", help=older)


def run_seeds(run: Run) -> Result:
    result = run.each(play_seed, run.seeds())
    margin = MARGIN if result.tally["incidents"] < ENOUGH_SEEDS else 0
    shares = LEAST_SHARES.get(run.options.mode, {})
    result.require("commands", {name: it - margin for name, it in shares.items()})
    return result


def record(run: Run, seed: int, folder: Path) -> Incident:
    """A busy machine can time a request out. That recording is repeated, not judged."""
    module = RECORDERS[run.options.mode]
    for attempt in range(1, ATTEMPTS + 1):
        with scratch() as work:
            try:
                recorder = module.Recorder(run.programs, seed, work, folder)
                incident: Incident = recorder.record()
                return incident
            except (Unrecorded, Refused, OSError) as error:
                print(f"{folder.name}: attempt {attempt}: {error!r}", file=sys.stderr)
        shutil.rmtree(folder)
        folder.mkdir()
    raise Unrecorded(f"{folder.name} could not be recorded")


def play_seed(run: Run, seed: int, result: Result) -> None:
    name = f"{run.options.mode}-{seed}"
    incident = run.recorded(name, partial(record, run, seed))
    folder = run.recording(name)
    result.tally["incidents"] += 1
    for evidence in incident.evidence:
        if run.options.only and evidence.name not in run.options.only:
            continue
        before = fingerprint(folder / evidence.name)
        truth = evidence.own_truth or incident.truth
        if run.options.mode == "kubernetes":
            judge = judge_kubernetes(run, folder, truth, evidence)
        else:
            judge = Judge(run.programs.etcdsnap, folder, truth, evidence)
            judge.judge_keys("/")
        result.add(judge.result)
        if fingerprint(judge.path) != before:
            result.fault("changes the evidence", str(judge.path))
    run.discard(name)


def judge_kubernetes(run: Run, folder: Path, truth: Truth, evidence: Evidence) -> Judge:
    judge = KubernetesJudge(run.programs.etcdsnap, folder, truth, evidence)
    judge.judge_all()
    if run.options.older and evidence.has_db and not evidence.is_damaged:
        older = KubernetesJudge(run.options.older, folder, truth, evidence)
        newer = KubernetesJudge(run.programs.etcdsnap, folder, truth, evidence)
        older.judge_objects()
        newer.judge_objects()
        still_named = older.named & newer.named
        judge.count_share("clients still named", len(still_named), len(older.named))
    return judge
