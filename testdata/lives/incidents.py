"""Plays incidents on real servers, and judges what etcdsnap says has happened."""

import argparse
import pickle
import shutil
import sys
import tempfile
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path

import incident_damage
import incident_gaps
import incident_kubernetes
import incident_plain
from incident_audit import AuditLog
from incident_evidence import Evidence, Incident, fingerprint
from incident_judge import Fault, Judge
from incident_kubernetes_judge import KubernetesJudge
from incident_truth import Unrecorded
from outage_life import Programs
from servers import Refused

ATTEMPTS, EXAMPLES = 4, 3
# The least shares over all seeds of a run. Without them, "unknown" would always pass.
GOALS = {
    "kubernetes": {"outcomes killed-purged": 0.95, "clients still named": 0.90},
    "plain": {"outcomes killed-complete": 0.95},
    "gaps": {},
    "damage": {},
}
RECORDERS = {
    "kubernetes": incident_kubernetes,
    "plain": incident_plain,
    "gaps": incident_gaps,
    "damage": incident_damage,
}
# The shares of one recording vary with its timing, so a run of few seeds gets a margin.
ENOUGH_SEEDS, MARGIN = 3, 0.10


def record(programs: Programs, mode: str, seed: int, folder: Path) -> Incident:
    """A busy machine can time a request out. That recording is repeated, not judged."""
    module = RECORDERS[mode]
    for attempt in range(1, ATTEMPTS + 1):
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        with tempfile.TemporaryDirectory() as work:
            try:
                incident: Incident = module.Recorder(
                    programs, seed, Path(work), folder
                ).record()
                return incident
            except (Unrecorded, Refused, OSError) as error:
                print(f"{folder.name}: attempt {attempt}: {error!r}", file=sys.stderr)
    raise Unrecorded(f"{folder.name} could not be recorded")


def recorded(programs: Programs, mode: str, seed: int, folder: Path) -> Incident:
    """Records the incident in `folder`, unless an earlier run has done so."""
    path = folder / "incident.pickle"
    if not path.exists():
        path.write_bytes(pickle.dumps(record(programs, mode, seed, folder)))
    incident: Incident = pickle.loads(path.read_bytes())
    return incident


def judge_kubernetes(
    options: argparse.Namespace, folder: Path, incident: Incident, evidence: Evidence
) -> Judge:
    audit = AuditLog(folder / incident_kubernetes.AUDIT_LOG)
    judge = KubernetesJudge(options.etcdsnap, folder, incident.truth, evidence, audit)
    judge.judge_all()
    if options.older and evidence.has_db and not evidence.is_damaged:
        older, newer = (
            KubernetesJudge(program, folder, incident.truth, evidence, audit)
            for program in (options.older, options.etcdsnap)
        )
        older.judge_objects()
        newer.judge_objects()
        judge.tally["clients still named all"] += len(older.named)
        judge.tally["clients still named known"] += len(older.named & newer.named)
    return judge


def judged(options: argparse.Namespace, seed: int) -> tuple[list[Fault], Counter[str]]:
    folder = options.keep / f"{options.mode}-{seed}"
    programs = Programs(options.peers, options.etcdsnap)
    incident = recorded(programs, options.mode, seed, folder)
    faults, tally = [], Counter(["incidents"])
    for evidence in incident.evidence:
        if options.only and evidence.name not in options.only:
            continue
        before = fingerprint(folder / evidence.name)
        if options.mode != "kubernetes":
            truth = evidence.own_truth or incident.truth
            judge = Judge(options.etcdsnap, folder, truth, evidence)
            judge.judge_keys("/")
        else:
            judge = judge_kubernetes(options, folder, incident, evidence)
        if fingerprint(judge.path) != before:
            judge.faults.append(Fault("changes the evidence", "", str(judge.path)))
        faults += judge.faults
        tally.update(judge.tally)
    return faults, tally


def print_faults(faults: list[Fault], limit: int | None) -> None:
    groups: dict[tuple[str, str], list[str]] = {}
    for it in faults:
        groups.setdefault((it.kind, it.command), []).append(it.detail)
    for (kind, command), details in groups.items():
        print(f"{kind} ({len(details)}): {command}", flush=True)
        for detail in details[:limit]:
            print("   ", " ".join(detail.split()), flush=True)


def print_tally(tally: Counter[str], goals: dict[str, float]) -> list[str]:
    """Prints counts and shares, and returns the goals that were missed."""
    missed = []
    for name, count in sorted(tally.items()):
        if name.endswith(" all") and count:
            name = name.removesuffix(" all")
            known = tally[f"{name} known"]
            print(f"{known / count:6.1%} {name}: {known} of {count}")
            if known / count < goals.get(name, 0):
                missed.append(f"{name} is below {goals[name]:.0%}")
        elif not name.endswith((" all", " known")):
            print(f"{count:6} {name}")
    return missed


def parsed_options() -> argparse.Namespace:
    def path(text: str) -> Path:
        return Path(text).resolve()

    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("peers", type=path)
    parser.add_argument("etcdsnap", type=path)
    parser.add_argument("mode", choices=RECORDERS)
    parser.add_argument("seeds", type=int, nargs="+", metavar="seed")
    parser.add_argument(
        "--keep",
        type=path,
        metavar="DIR",
        help="keep the recordings, and use them again",
    )
    parser.add_argument(
        "--older",
        type=path,
        metavar="PROGRAM",
        help="count how many of the clients that it names rightly are still named",
    )
    parser.add_argument(
        "--only",
        action="append",
        metavar="NAME",
        help="judge only this form of the evidence",
    )
    parser.add_argument(
        "--jobs", type=int, default=1, help="how many seeds run at once"
    )
    parser.add_argument(
        "-v", "--verbose", action="store_true", help="print every wrong answer"
    )
    return parser.parse_args()


def main() -> int:
    options = parsed_options()
    tally, kinds = Counter[str](), Counter[str]()
    with (
        tempfile.TemporaryDirectory() as scratch,
        ProcessPoolExecutor(options.jobs) as pool,
    ):
        options.keep = options.keep or Path(scratch).resolve()
        for faults, counts in pool.map(partial(judged, options), options.seeds):
            print_faults(faults, None if options.verbose else EXAMPLES)
            tally.update(counts)
            kinds.update(it.kind for it in faults)
    margin = MARGIN if len(options.seeds) < ENOUGH_SEEDS else 0
    goals = {name: share - margin for name, share in GOALS[options.mode].items()}
    kinds.update(print_tally(tally, goals))
    for kind, count in kinds.most_common():
        print(f"{count:6} FAULT: {kind}")
    return 0 if tally["commands"] and not kinds else 1


if __name__ == "__main__":
    sys.exit(main())
