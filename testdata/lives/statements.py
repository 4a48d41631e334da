"""Damages real members and snapshots, and judges what etcdsnap says about them."""

import argparse
import os
import shutil
import sys
import tempfile
import traceback
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from outage_files import copy
from outage_life import Programs
from statement_draw import Draw, life_of
from statement_judge import Judge
from statement_members import RELEASES, recorded


@dataclass
class Result:
    lines: list[str] = field(default_factory=list)
    tally: Counter[str] = field(default_factory=Counter)
    faults: set[str] = field(default_factory=set)


def behaviour_lines(draw: Draw) -> list[str]:
    return [f"{draw} => etcd {it} {seen}" for it, seen in draw.behaviours.items()]


def observed(draw: Draw) -> Result:
    """Starts the member's own release and each newer one."""
    for release in RELEASES[RELEASES.index(draw.release) :]:
        draw.behaviour(release)
    own = f"etcd of the own release: {draw.behaviour(draw.release).what}"
    return Result(behaviour_lines(draw), Counter(["draws", own]))


def judged(options: argparse.Namespace, draw: Draw) -> Result:
    judge = Judge(draw)
    judge.judge()
    transcript = [str(draw)]
    for it in judge.answers:
        transcript += [f"$ etcdsnap {it}  # exit {it.exit_code}", it.text]
        transcript += [str(it.json)] if it.json else []
    transcript += behaviour_lines(draw)
    lines = [f"{draw}: {kind}: {it}" for (kind, _), it in judge.faults.items()]
    if options.keep and (judge.faults or options.verbose):
        kept = options.keep / f"seed-{draw.seed}"
        shutil.rmtree(kept, ignore_errors=True)
        copy(draw.work, kept)
        (kept / "typed.txt").write_text("\n".join([*transcript, *lines, ""]))
    return Result(
        transcript + lines if options.verbose else lines,
        judge.tally + Counter(["draws"]),
        {kind for kind, _ in judge.faults},
    )


def run_draw(options: argparse.Namespace, seed: int) -> Result:
    programs = Programs(options.peers, options.etcdsnap)
    with tempfile.TemporaryDirectory() as work:
        try:
            draw = Draw(programs, options.members, seed, Path(work).resolve())
            return judged(options, draw) if options.mode == "draws" else observed(draw)
        except Exception:  # noqa: BLE001 The other draws go on, and the run fails.
            lines = [f"seed {seed}: broken draw: {traceback.format_exc()}"]
            return Result(lines, faults={"broken draw"})


def record(options: argparse.Namespace, life: tuple[str, str]) -> None:
    programs = Programs(options.peers, options.etcdsnap)
    recorded(programs, *life, options.members / "-".join(life))


def parsed_options() -> argparse.Namespace:
    def path(text: str) -> Path:
        return Path(text).resolve()

    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("peers", type=path)
    parser.add_argument("etcdsnap", type=path)
    parser.add_argument(
        "mode",
        choices=["draws", "behaviour"],
        help="judge etcdsnap, or only print what etcd does with each input",
    )
    parser.add_argument("seeds", type=int, nargs="+", metavar="seed")
    parser.add_argument(
        "--count", type=int, default=1, help="how many draws, from each seed on"
    )
    parser.add_argument(
        "--jobs", type=int, default=os.cpu_count(), help="how many draws run at once"
    )
    parser.add_argument(
        "--keep", type=path, metavar="DIR", help="keep the files of each failed draw"
    )
    parser.add_argument(
        "--members",
        type=path,
        metavar="DIR",
        help="keep the recorded members, and use them again",
    )
    parser.add_argument(
        "-v",
        "--verbose",
        action="store_true",
        help="print each output; with --keep, keep every draw",
    )
    return parser.parse_args()


def main() -> int:
    options = parsed_options()
    seeds = [first + it for first in options.seeds for it in range(options.count)]
    tally, faults = Counter[str](), Counter[str]()
    with (
        tempfile.TemporaryDirectory() as scratch,
        ProcessPoolExecutor(options.jobs) as pool,
    ):
        options.members = options.members or Path(scratch).resolve()
        list(pool.map(partial(record, options), sorted(set(map(life_of, seeds)))))
        for result in pool.map(partial(run_draw, options), seeds):
            for line in result.lines:
                print(line, flush=True)
            tally.update(result.tally)
            tally.update(["draws with a fault"] if result.faults else [])
            faults.update(result.faults)
    for name, count in sorted(tally.items()):
        print(f"{count:6} {name}")
    for name, count in faults.most_common():
        print(f"{count:6} FAULT: {name}")
    return 0 if tally["draws"] and not faults else 1


if __name__ == "__main__":
    sys.exit(main())
