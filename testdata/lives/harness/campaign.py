"""Runs a campaign: its common arguments, its seeds, its jobs and its summary."""

import argparse
import fcntl
import itertools
import pickle
import shutil
import sys
import tempfile
import time
import traceback
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from types import ModuleType
from typing import NamedTuple

from harness.files import copy
from harness.peers import MissingPeer, Programs

# Without --verbose, so many details are printed for one kind of fault in one place.
EXAMPLES = 3


class Fault(NamedTuple):
    kind: str
    # The case, or the command that shows the fault.
    place: str
    detail: str


@dataclass
class Result:
    """What the judges have found and counted, in one case or in a whole run."""

    faults: list[Fault] = field(default_factory=list)
    # The kinds of fault that begin with one of these do not fail the run.
    tolerated: tuple[str, ...] = ()
    # What is printed before the faults.
    lines: list[str] = field(default_factory=list)
    tally: Counter[str] = field(default_factory=Counter)
    # The summary counts the different values for each name.
    distinct: set[tuple[str, str]] = field(default_factory=set)
    # The numerator and the denominator of each share.
    parts: Counter[str] = field(default_factory=Counter)
    wholes: Counter[str] = field(default_factory=Counter)

    def fault(self, kind: str, place: str, detail: object = "") -> None:
        self.faults.append(Fault(kind, place, " ".join(str(detail).split())[:900]))

    def count_share(self, name: str, part: int, whole: int = 1) -> None:
        self.parts[name] += part
        self.wholes[name] += whole

    def add(self, other: Result) -> None:
        self.faults += other.faults
        self.tally += other.tally
        self.distinct |= other.distinct
        self.parts += other.parts
        self.wholes += other.wholes

    def require(
        self, counted: str, least_shares: dict[str, float] | None = None
    ) -> None:
        """Fails a run that has judged too little. It skips the shares that are empty."""
        if not self.tally[counted]:
            self.fault(f"no {counted}", "the run")
        for name, least in (least_shares or {}).items():
            if self.wholes[name] and self.parts[name] / self.wholes[name] < least:
                self.fault(f"{name} is below {least:.0%}", "the run")

    def print_faults(self, limit: int | None) -> None:
        details = defaultdict(list)
        for it in self.faults:
            details[f"{it.kind}: {it.place}"].append(it.detail)
        for title, of_title in details.items():
            print(title if len(of_title) == 1 else f"{title} ({len(of_title)} times)")
            for detail in filter(None, of_title[:limit]):
                print("   ", detail)

    def print_summary(self) -> None:
        counts = self.tally + Counter(name for name, _ in self.distinct)
        for name, count in sorted(counts.items()):
            print(f"{count:6} {name}")
        for name, whole in sorted((+self.wholes).items()):
            part = self.parts[name]
            print(f"{part / whole:6.1%} {name}: {part} of {whole}")
        for kind, count in Counter(it.kind for it in self.faults).most_common():
            label = "tolerated" if kind.startswith(self.tolerated) else "FAULT"
            print(f"{count:6} {label}: {kind}")

    def has_passed(self) -> bool:
        return all(it.kind.startswith(self.tolerated) for it in self.faults)


@contextmanager
def scratch() -> Iterator[Path]:
    with tempfile.TemporaryDirectory() as folder:
        yield Path(folder).resolve()


@dataclass(frozen=True)
class Run:
    options: argparse.Namespace
    programs: Programs
    # The directory of --keep, or a temporary one.
    folder: Path

    def seeds(self) -> Iterable[int]:
        options = self.options
        if options.seconds:
            end, seeds = time.monotonic() + options.seconds, options.seeds
            endless = (first + it for it in itertools.count() for first in seeds)
            return itertools.takewhile(lambda _: time.monotonic() < end, endless)
        return [first + it for first in options.seeds for it in range(options.count)]

    def each[T](
        self, play: Callable[[Run, T, Result], None], cases: Iterable[T]
    ) -> Result:
        """Plays the cases in other processes, prints their faults, and adds them up."""
        total, jobs = Result(), self.options.jobs
        ahead = None if isinstance(cases, list) else jobs
        with ProcessPoolExecutor(jobs) as pool:
            for result in pool.map(partial(self.one, play), cases, buffersize=ahead):
                for line in result.lines:
                    print(line)
                result.print_faults(None if self.options.verbose else EXAMPLES)
                sys.stdout.flush()
                total.add(result)
        return total

    def one[T](self, play: Callable[[Run, T, Result], None], case: T) -> Result:
        result = Result()
        try:
            play(self, case, result)
        except MissingPeer:
            raise
        except Exception:  # noqa: BLE001 The other cases go on, and the run fails.
            result.lines.append(traceback.format_exc())
            result.fault("error in the campaign", f"case {case}")
        return result

    def recording(self, name: str) -> Path:
        return self.folder / "recordings" / name

    def recorded[T](
        self, name: str, record: Callable[[Path], T], plan: object = None
    ) -> T:
        """Records into an empty folder, unless a job or a run has done so for this plan."""
        folder = self.recording(name)
        folder.parent.mkdir(exist_ok=True)
        with folder.with_name(f"{name}.pickle").open("a+b") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            file.seek(0)
            stored: tuple[object, T] | None = pickle.load(file) if file.peek() else None
            if stored is None or stored[0] != plan or not folder.exists():
                file.truncate(0)
                shutil.rmtree(folder, ignore_errors=True)
                folder.mkdir()
                stored = plan, record(folder)
                file.write(pickle.dumps(stored))
        return stored[1]

    def discard(self, name: str) -> None:
        """Frees the space of a recording that no other case of this run needs."""
        if not self.options.keep:
            shutil.rmtree(self.recording(name))

    def keep(
        self, name: str, work: Path, transcript: list[str], has_failed: bool
    ) -> None:
        """Saves the files of a case, and its commands in `typed.txt`."""
        if self.options.keep and (has_failed or self.options.verbose):
            shutil.rmtree(self.folder / name, ignore_errors=True)
            copy(work, self.folder / name)
            (self.folder / name / "typed.txt").write_text("\n".join([*transcript, ""]))


def absolute(text: str) -> Path:
    return Path(text).resolve()


class Modes:
    """The command line of one campaign."""

    def __init__(self, parser: argparse.ArgumentParser) -> None:
        self.parsers = parser.add_subparsers(dest="mode", required=True)

    def add(
        self, name: str, start: Callable[[Run], Result], what: str
    ) -> argparse.ArgumentParser:
        parser = self.parsers.add_parser(name, help=what, description=what)
        parser.set_defaults(start=start)
        option = parser.add_argument
        option("--jobs", type=int, default=1, help="how many cases run at once")
        kept = "keep the failed cases, and the recordings, which later runs use again"
        option("--keep", type=absolute, metavar="DIR", help=kept)
        option("-v", "--verbose", action="store_true", help="print and keep everything")
        return parser

    def add_seeded(
        self, name: str, start: Callable[[Run], Result], what: str
    ) -> argparse.ArgumentParser:
        parser = self.add(name, start, what)
        parser.add_argument("seeds", type=int, nargs="+", metavar="SEED")
        option = parser.add_mutually_exclusive_group().add_argument
        option("--count", type=int, default=1, help="how many seeds, from each SEED on")
        option("--seconds", type=int, help="go on to the next seeds for this time")
        return parser


def main(campaigns: list[ModuleType]) -> int:
    """A campaign is a package with a docstring and a function `add_modes`."""
    parser = argparse.ArgumentParser(description="Tests etcdsnap against real servers.")
    parser.add_argument("peers", type=absolute, help="the folder of the built peers")
    parser.add_argument("etcdsnap", type=absolute, help="the program to test")
    names = parser.add_subparsers(dest="campaign", required=True)
    for campaign in campaigns:
        what = (campaign.__doc__ or "").partition("\n")[0]
        campaign.add_modes(Modes(names.add_parser(campaign.__name__, help=what)))
    options = parser.parse_args()
    if not options.peers.is_dir():
        parser.exit(2, f"error: {options.peers} is missing; run testdata/peers/build\n")
    if not shutil.which(options.etcdsnap):
        parser.exit(2, f"error: {options.etcdsnap} is no program; build etcdsnap\n")

    with scratch() as temporary:
        folder = options.keep or temporary
        folder.mkdir(parents=True, exist_ok=True)
        run = Run(options, Programs(options.peers, options.etcdsnap), folder)
        try:
            result: Result = options.start(run)
        except MissingPeer as error:
            parser.exit(2, f"error: {error}\n")
    result.print_summary()
    print("passed" if result.has_passed() else "FAILED")
    return 0 if result.has_passed() else 1
