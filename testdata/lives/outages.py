"""Types the commands that etcdsnap prints after an outage, and judges their data."""

import argparse
import itertools
import shutil
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

from outage_cases import CASES, PLOTS
from outage_draws import drawn_night, drawn_plot
from outage_judge import FALSE_ALARM, Demand, Judge
from outage_life import Outage, Programs, lived
from outage_night import Layout, Night


class Run:
    def __init__(self, options: argparse.Namespace, scratch: Path) -> None:
        self.options = options
        self.programs = Programs(options.peers, options.etcdsnap)
        self.lives: Path = options.lives or scratch / "lives"
        self.nights: Path = options.keep or scratch / "nights"
        self.tally, self.faults = Counter[str](), Counter[str]()

    def night(
        self,
        name: str,
        outage: Outage,
        night: Night,
        demand: Demand | None,
        boots: bool,
    ) -> Judge:
        folder = self.nights / name
        shutil.rmtree(folder, ignore_errors=True)
        judge = Judge(self.programs, Layout(outage, night, folder), boots)
        is_ordinary = night.command != "restore" and judge.truth.is_ordinary()
        demand = demand or ("at once" if is_ordinary else "no lie")
        judge.judge(demand)
        self.tally.update(
            {
                "nights": 1,
                "ordinary nights": int(demand == "at once"),
                "commands": len(judge.answers),
            }
        )
        self.tally.update(judge.apart)
        self.faults.update(judge.faults.keys())
        title = (
            f"{name}: {outage.folder.name} of {outage.plot}\n{night}\ndemand: {demand}"
        )
        transcript = "\n".join([title, *judge.typist.transcript, ""])
        if self.options.verbose:
            print(transcript)
        for kind, detail in judge.faults.items():
            print(f"{name}: {kind}: {detail} [{night}]", flush=True)
        if self.options.keep and (judge.faults or self.options.verbose):
            (folder / "typed.txt").write_text(transcript)
        else:
            shutil.rmtree(folder)
        return judge

    def cases(self) -> bool:
        for case, variants in CASES.items():
            chosen = [
                it
                for it in variants
                if any(
                    word in f"{case}/{it.name}" for word in self.options.names or [""]
                )
            ]
            has_booted = False
            for it in chosen:
                outage = lived(self.programs, PLOTS[it.life], self.lives / it.life)[
                    it.outage
                ]
                has_booted |= self.night(
                    f"{case}/{it.name}", outage, it.night, it.demand, not has_booted
                ).has_booted
            if chosen == variants and not has_booted:
                print(f"{case}: no result to boot")
                self.faults["no result to boot"] += 1
        return not self.faults

    def draws(self) -> bool:
        options, start = self.options, time.monotonic()
        for done, seed in enumerate(itertools.count(options.seed)):
            if (
                time.monotonic() - start >= options.seconds
                if options.seconds
                else done >= options.count
            ):
                break
            life = self.lives / f"seed-{seed}"
            try:
                outages = lived(self.programs, drawn_plot(seed), life)
            except (AssertionError, TimeoutError) as error:
                print(f"seed-{seed}: broken life: {error!r}", flush=True)
                self.faults["broken life"] += 1
                continue
            self.tally["lives"] += 1
            for number in options.night or range(options.nights * len(outages)):
                self.night(
                    f"seed-{seed}/night-{number}",
                    *drawn_night(outages, number),
                    demand=None,
                    boots=False,
                )
            if not options.lives:
                shutil.rmtree(life)
        return set(self.faults) <= {FALSE_ALARM} and 100 * self.faults[
            FALSE_ALARM
        ] <= max(100, self.tally["ordinary nights"])


def parsed_options() -> argparse.Namespace:
    def path(text: str) -> Path:
        return Path(text).resolve()

    shared = argparse.ArgumentParser(add_help=False)
    shared.add_argument(
        "--keep", type=path, metavar="DIR", help="keep the files of each failed night"
    )
    shared.add_argument(
        "--lives", type=path, metavar="DIR", help="keep the lives, and use them again"
    )
    shared.add_argument(
        "-v",
        "--verbose",
        action="store_true",
        help="print each command; with --keep, keep every night",
    )
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("peers", type=path)
    parser.add_argument("etcdsnap", type=path)
    modes = parser.add_subparsers(dest="mode", required=True)
    cases = modes.add_parser("cases", parents=[shared])
    cases.add_argument("names", nargs="*", help="parts of CASE/VARIANT")
    draws = modes.add_parser("draws", parents=[shared])
    draws.add_argument("seed", type=int, help="the first seed")
    length = draws.add_mutually_exclusive_group()
    length.add_argument("--count", type=int, default=1, help="how many lives")
    length.add_argument("--seconds", type=int, help="begin no life after this time")
    draws.add_argument(
        "--nights", type=int, default=10, help="how many for each outage"
    )
    draws.add_argument("--night", type=int, action="append", help="only this night")
    return parser.parse_args()


def main() -> int:
    options = parsed_options()
    with tempfile.TemporaryDirectory() as scratch:
        run = Run(options, Path(scratch).resolve())
        has_passed = run.cases() if options.mode == "cases" else run.draws()
    for name, count in sorted(run.tally.items()):
        print(f"{count:6} {name}")
    for name, count in run.faults.most_common():
        print(f"{count:6} FAULT: {name}")
    return 0 if has_passed and run.tally["nights"] else 1


if __name__ == "__main__":
    sys.exit(main())
