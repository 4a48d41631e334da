"""Crashes real servers at their failpoints, and judges what etcdsnap says of the files."""

import argparse
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from failpoint_cluster import Cluster
from failpoint_judge import ALARM, EXCEPTION, EXPLAINED, WRONG, Judge
from failpoint_load import FAILURES
from failpoint_record import RECORD
from incident_judge import Fault
from incident_truth import Unrecorded
from incidents import print_tally
from outage_files import copy
from outage_life import Programs

EXAMPLES = 2
# Without them, a run would pass if it judged little, or if every row was assumed.
GOALS = {
    "planned crashes recorded": 0.8,
    "crashes at their point": 0.8,
    "crashes that lost nothing": 0.8,
    "rows stated as facts": 0.5,
}


@dataclass
class Result:
    # For each crash, one fault of each kind.
    faults: list[Fault] = field(default_factory=list)
    tally: Counter[str] = field(default_factory=Counter)
    points: set[str] = field(default_factory=set)

    def add(self, other: Result) -> None:
        self.faults += other.faults
        self.tally.update(other.tally)
        self.points |= other.points

    def count(self, share: str, known: int, of: int = 1) -> None:
        self.tally.update({f"{share} known": known, f"{share} all": of})

    def of_group(self, group: str) -> list[Fault]:
        return [it for it in self.faults if it.kind.startswith(group)]


def judged(programs: Programs, folder: Path) -> Result:
    with tempfile.TemporaryDirectory() as scratch:
        judge = Judge(programs, folder, Path(scratch))
        judge.judge()
    crash, faults = judge.crash, {it.kind: it for it in reversed(judge.faults)}
    points = {crash.step.point} if crash.is_reached else set()
    result = Result(list(faults.values()), judge.tally, points)
    result.tally["crashes"] += 1
    result.count("crashes at their point", crash.is_reached)
    result.count("crashes that lost nothing", crash.is_lossless)
    return result


def lived(programs: Programs, options: argparse.Namespace, seed: int) -> Result:
    """The cluster has ended before any copy is started, so that they cannot meet."""
    result, folders = Result(), list[Path]()
    for earlier in options.keep.glob(f"{seed}-*/{RECORD}"):
        shutil.rmtree(earlier.parent)
    with tempfile.TemporaryDirectory() as work:
        cluster, to = Cluster(programs, seed, Path(work)), Path(work, "crashes")
        try:
            for folder in cluster.live(options.crashes, options.point, to):
                folders.append(options.keep / folder.name)
                copy(folder, folders[-1])
        except (Unrecorded, subprocess.CalledProcessError, *FAILURES) as error:
            kind = f"{EXCEPTION}: the recording ends early"
            result.faults.append(Fault(kind, f"seed {seed}", repr(error)))
    if not options.point:
        result.count("planned crashes recorded", len(folders), options.crashes)
    for folder in folders:
        result.add(judged(programs, folder))
    return result


def kept_crashes(paths: list[Path], keep: Path) -> list[Path]:
    folders: list[Path] = []
    for path in paths:
        if path.is_file():
            archive, path = path, keep / path.name.partition(".")[0]
            path.mkdir(exist_ok=True)
            subprocess.run(
                ["tar", "-I", "zstd", "-xf", archive, "-C", path], check=True
            )
        folders += sorted(it.parent for it in path.rglob(RECORD))
    return folders


def print_summary(result: Result, limit: int | None) -> bool:
    """Returns whether the run has passed."""
    kinds = Counter(it.kind for it in result.faults)
    for kind in sorted(kinds):
        for it in [it for it in result.faults if it.kind == kind][:limit]:
            print(f"{kind}\n    {it.command}\n    {' '.join(it.detail.split())}")
    print()
    missed = print_tally(result.tally, GOALS)
    print(f"{len(result.points):6} points reached")
    for group in (WRONG, ALARM, EXPLAINED, EXCEPTION):
        print(f"{len(result.of_group(group)):6} {group}s")
        for kind, count in Counter(
            it.kind for it in result.of_group(group)
        ).most_common():
            print(f"{count:10} {kind.removeprefix(f'{group}: ')}")
    for goal in missed:
        print(f"MISSED: {goal}")
    has_failed = missed or result.of_group(WRONG) or result.of_group(ALARM)
    return bool(result.tally["states compared"]) and not has_failed


def parsed_options() -> argparse.Namespace:
    def path(text: str) -> Path:
        return Path(text).resolve()

    common = argparse.ArgumentParser(add_help=False)
    common.add_argument(
        "--keep", type=path, metavar="DIR", help="keep the files of each crash"
    )
    common.add_argument("--jobs", type=int, default=1, help="how many run at once")
    common.add_argument(
        "-v", "--verbose", action="store_true", help="print every complaint"
    )
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("peers", type=path)
    parser.add_argument("etcdsnap", type=path)
    modes = parser.add_subparsers(dest="mode", required=True)
    live = modes.add_parser("live", parents=[common], help="crash a cluster per seed")
    live.add_argument("seeds", type=int, nargs="+", metavar="seed")
    live.add_argument("--crashes", type=int, default=26, help="per cluster")
    live.add_argument(
        "--point",
        action="append",
        default=[],
        metavar="NAME",
        help="after the first start, crash only at this failpoint",
    )
    kept = modes.add_parser("kept", parents=[common], help="judge earlier crashes")
    kept.add_argument("paths", type=path, nargs="+", help="directories or archives")
    kept.add_argument(
        "--strict", action="store_true", help="also fail if there is an exception"
    )
    return parser.parse_args()


def main() -> int:
    options, total = parsed_options(), Result()
    programs = Programs(options.peers, options.etcdsnap)
    with (
        tempfile.TemporaryDirectory() as scratch,
        ProcessPoolExecutor(options.jobs) as pool,
    ):
        options.keep = options.keep or Path(scratch).resolve()
        options.keep.mkdir(parents=True, exist_ok=True)
        if options.mode == "live":
            results = pool.map(partial(lived, programs, options), options.seeds)
        else:
            folders = kept_crashes(options.paths, options.keep)
            results = pool.map(partial(judged, programs), folders)
        for result in results:
            total.add(result)
    has_passed = print_summary(total, None if options.verbose else EXAMPLES)
    is_strict = options.mode == "kept" and options.strict
    return 0 if has_passed and not (is_strict and total.of_group(EXCEPTION)) else 1


if __name__ == "__main__":
    sys.exit(main())
