"""Crashes real servers at their failpoints, and judges what etcdsnap says of the files.

A seed starts a cluster, and crashes its members under load, beginning with the first
start. It determines the release, the number of members, authentication and the points,
but not the timing. A member panics at the point, stalls there until it is killed, or
gets an I/O error. In half of the crashes, the other members are killed too.

The folders in crashes/failpoints.tar.zst are named after their seed, trigger and point.
To replace that archive, record with `live --point NAME --keep DIR`, pack the chosen
folders with `tar --sparse -I 'zstd -19 --long=25'`, and update testdata/SHA256SUMS.
"""

import shutil
from pathlib import Path

from harness import program
from harness.campaign import Modes, Result, Run, absolute, scratch
from harness.client import FAILURES
from harness.files import copy

from failpoints.crash import RECORD
from failpoints.judge import EXCEPTION, EXPLAINED, Judge
from failpoints.recorder import Recorder

# Without them, a run would pass if it judged little, or if every row was assumed.
LEAST_SHARES = {
    "planned crashes recorded": 0.8,
    "crashes at their point": 0.8,
    "crashes that lost nothing": 0.8,
    "rows stated as facts": 0.5,
}


def add_modes(modes: Modes) -> None:
    what = "crash a cluster for each seed; --keep keeps every crash"
    option = modes.add_seeded("live", run_live, what).add_argument
    option("--crashes", type=int, default=26, help="how many for each cluster")
    only = "after the first start, crash only at this failpoint"
    option("--point", action="append", default=[], metavar="NAME", help=only)
    what = "judge earlier crashes, which needs only the stock servers"
    option = modes.add("kept", run_kept, what).add_argument
    option("paths", type=absolute, nargs="+", help="directories or archives")
    option("--strict", action="store_true", help="also fail if there is an exception")


def run_live(run: Run) -> Result:
    return concluded(run.each(play_seed, run.seeds()), is_strict=False)


def run_kept(run: Run) -> Result:
    folders: list[Path] = []
    for path in run.options.paths:
        if path.is_file():
            archive, path = path, run.folder / path.name.partition(".")[0]
            path.mkdir(exist_ok=True)
            program.run("tar", "-I", "zstd", "-xf", archive, "-C", path).checked()
        folders += sorted(it.parent for it in path.rglob(RECORD))
    return concluded(run.each(judge_crash, folders), run.options.strict)


def concluded(result: Result, is_strict: bool) -> Result:
    result.tolerated = (EXPLAINED,) if is_strict else (EXPLAINED, EXCEPTION)
    result.require("states compared", LEAST_SHARES)
    return result


def play_seed(run: Run, seed: int, result: Result) -> None:
    """The cluster has ended before any copy is started, so that they cannot meet."""
    options, folders = run.options, list[Path]()
    for earlier in run.folder.glob(f"{seed}-*/{RECORD}"):
        shutil.rmtree(earlier.parent)
    with scratch() as work:
        recorder = Recorder(run.programs, seed, work)
        try:
            crashes = recorder.live(options.crashes, options.point, work / "crashes")
            for folder in crashes:
                folders.append(run.folder / folder.name)
                copy(folder, folders[-1])
        except (program.Unrecorded, *FAILURES) as error:
            kind = f"{EXCEPTION}: the recording ends early"
            result.fault(kind, f"seed {seed}", repr(error))
    if not options.point:
        result.count_share("planned crashes recorded", len(folders), options.crashes)
    for folder in folders:
        judge_crash(run, folder, result)


def judge_crash(run: Run, folder: Path, result: Result) -> None:
    with scratch() as work:
        judge = Judge(run.programs, folder, work, result)
        judge.judge()
    result.tally["crashes"] += 1
    result.count_share("crashes at their point", judge.crash.is_reached)
    result.count_share("crashes that lost nothing", judge.crash.is_lossless)
    if judge.crash.is_reached:
        result.distinct.add(("points reached", judge.crash.step.point))
