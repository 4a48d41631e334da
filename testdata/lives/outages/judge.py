"""Follows the printed commands of a night, and names the faults of their answers.

It types every suggested command that works on files, for up to three steps, and
compares the keys, versions and leases of each resulting db with the clients' record.

- wrong state: a command exits with 0, but its result is not the newest state that the
  first inputs show.
- silent loss: it exits with 0, although an input has writes that a mishap has dropped.
- drops a flag: a suggested command omits a part of the first request.
- moves evidence: it moves a WAL or a backup.
- circle: it repeats an earlier command.
- false alarm: an ordinary night (see `Truth.is_ordinary`) raises an alarm.
- dead end: no suggested command recovers the data after such a night.

If `recover` exits with 1 only because its data dirs are no quorum, that counts as exit
code 0. The first two do not apply after a step with the JSON field `warnsOfLoss`. A
loss that no input shows is counted as "unseen", and one that the manual admits as
"limit".
"""

import shlex
from pathlib import Path
from typing import Literal

from harness.cluster import FAST_ELECTIONS, NO_FSYNC, Cluster
from harness.peers import Programs
from harness.state import Moment, State

from outages.night import Layout
from outages.truth import Truth
from outages.typist import (
    DESTINATIONS,
    WRITERS,
    Answer,
    Typist,
    Words,
    destination,
    value_of,
)

Demand = Literal["at once", "by a step", "latest or choice", "doubt", "no lie"]
STEPS_IN_A_ROW, DROPPED, FALSE_ALARM = 3, "/app/pods/", "false alarm"
# Answers with a step for each backup branch into hundreds of commands.
MOST_COMMANDS = 40


def question(words: Words) -> list[str]:
    """What two commands share if they differ only in their output."""
    return sorted(
        it
        for it in words
        if it not in (*DESTINATIONS, destination(words), "-w", "json")
    )


def gives_up(asked: Words, step: Words, warns_of_loss: bool) -> bool:
    """A second look with more inputs gives nothing up, even if it has a warning."""
    only_adds = step[0] == "doctor" and set(question(asked)) - {asked[0]} <= set(step)
    return not only_adds and warns_of_loss


class Judge:
    def __init__(self, programs: Programs, layout: Layout, boots: bool) -> None:
        self.programs, self.layout, self.boots = programs, layout, boots
        self.night, self.truth = layout.night, Truth(layout)
        self.typist = Typist(programs.etcdsnap, layout.folder, self.truth.bump())
        self.earlier = self.truth.newest.ancestors[-2]
        values = {"--rev": (str(self.earlier.revision),), "--drop-prefix": (DROPPED,)}
        self.request = [(it, *values.get(it, ())) for it in self.night.flags.split()]
        self.answers: dict[Words, Answer] = {}
        self.faults: dict[str, str] = {}
        self.apart: set[str] = set()
        self.has_booted = self.has_arrived = False

    def judge(self, demand: Demand) -> None:
        flags = (word for it in self.request for word in it)
        words = (self.night.command, *self.layout.paths, *flags)
        words += () if self.night.command == "doctor" else ("--data-dir", "out")
        self.follow([words], is_warned=False)
        first = self.answers[words]
        if demand == "at once" and not first.is_calm():
            detail = f"exit {first.code}, {self.described(words, first)}"
            self.fault(FALSE_ALARM, [words], detail)
        elif demand == "doubt" and (first.is_calm() or first.code != 1):
            self.fault("no doubt", [words], f"exit {first.code}")
        elif (
            demand == "latest or choice"
            and first.state
            and self.wrong_items(words, first.state)
        ):
            self.fault("abandoned state", [words], self.described(words, first))
        elif demand not in ("doubt", "no lie") and not self.has_arrived:
            self.fault("dead end", [words], "no step gives the right state with exit 0")
        for output in self.typist.outputs:
            self.typist.remove(output)

    def fault(self, kind: str, way: list[Words], detail: str = "") -> None:
        commands = " -> ".join(map(shlex.join, way))
        self.faults.setdefault(kind, commands + (detail and f": {detail}"))

    def follow(self, way: list[Words], is_warned: bool) -> None:
        answer = self.answer(way)
        if answer.code not in (0, 1, 2):
            self.fault("crash", way, f"exit {answer.code}")
        elif answer.state is not None and "--dry-run" in way[-1]:
            self.fault("dry run writes", way)
        elif answer.is_calm() and way[-1][0] in ("doctor", *WRITERS):
            self.check_success(way, answer, is_warned)
        for suggestion in answer.steps:
            command = suggestion.command
            if self.typist.moves_evidence(command):
                self.fault("moves evidence", way, command)
            if not (step := self.typist.typable(command)):
                continue
            if question(step) in map(question, way):
                self.fault("circle", [*way, step])
            elif dropped := self.dropped_flags(way[-1], step):
                self.fault("drops a flag", [*way, step], " ".join(dropped))
            elif (
                len(way) > 1
                and step not in self.answers
                and len(self.answers) >= MOST_COMMANDS
            ):
                self.apart.add("nights with too many commands to type all")
            elif len(way) <= STEPS_IN_A_ROW:
                accepts_loss = gives_up(way[-1], step, suggestion.warns_of_loss)
                self.follow([*way, step], is_warned or accepts_loss)

    def answer(self, way: list[Words]) -> Answer:
        words = way[-1]
        if words not in self.answers:
            answer = self.answers[words] = self.typist.type(words)
            self.typist.transcript.append(f"  = {self.described(words, answer)}")
            may_boot = self.boots and not self.has_booted
            if may_boot and answer.db and answer.db.name == "db":
                self.has_booted = True
                if self.served(answer.db.parents[2]) != answer.state:
                    self.fault("etcd serves another state", way)
        return self.answers[words]

    def served(self, data_dir: Path) -> State:
        release = self.programs.release(f"etcd-{self.truth.plot.line}")
        with Cluster.single(release, data_dir, NO_FSYNC, *FAST_ELECTIONS) as cluster:
            cluster.start()
            return cluster.first.client.observe().state()

    def dropped_flags(self, asked: Words, step: Words) -> list[str]:
        return [
            flag
            for flag, *value in self.request
            if step[0] in WRITERS
            # This only lists what is left, and has no such flags.
            and not (step[0] == "salvage" and "--dry-run" in step)
            # `save` has no such flag. Its file only holds writes to repeat.
            and not (flag == "--drop-prefix" and "since-restore" in step[-1])
            and flag in asked
            and (flag not in step or (value and [value_of(step, flag)] != value))
        ]

    def wrong_items(
        self, words: Words, state: State, moment: Moment | None = None
    ) -> list[str]:
        asked = self.earlier if "--rev" in words else self.truth.newest
        wanted = (moment or asked).state()
        if "--drop-prefix" in words:
            wanted = {item: it for item, it in wanted.items() if DROPPED not in item}
        return sorted(it for it in state | wanted if state.get(it) != wanted.get(it))

    def described(self, words: Words, answer: Answer) -> str:
        if answer.state is None:
            return "nothing written"
        if wrong := self.wrong_items(words, answer.state):
            return f"{len(wrong)} wrong items, such as {wrong[0]}"
        return "the newest state"

    def is_right(self, words: Words, answer: Answer) -> bool:
        if answer.state is not None:
            return not self.wrong_items(words, answer.state)
        # `doctor` and a dry run write nothing, so the revision stands for the data.
        recovery = answer.json.get("recovery") or {}
        said = recovery.get("revision", answer.json.get("sourceRevision"))
        return "--rev" in words or said in (None, self.truth.newest.revision)

    def check_success(self, way: list[Words], answer: Answer, is_warned: bool) -> None:
        words, truth = way[-1], self.truth
        is_right = self.is_right(words, answer)
        is_last = words[0] != "doctor" or self.night.db == "intact"
        self.has_arrived |= is_right and is_last
        # A look at another file claims nothing about the first inputs.
        inputs = {it for it in self.layout.paths if "/" not in it}
        if is_warned or (words[0] == "doctor" and not set(words) & inputs):
            return
        if way[0][0] == words[0] == "restore" and (
            is_right or self.is_a_fair_backup(words, answer)
        ):
            return  # `restore` has no ledger, and so promises nothing about other files.
        if not is_right:
            is_told_bump = truth.plot.plain and "--restored-with-bump" in words
            if is_told_bump and not truth.is_built_by(truth.parts):
                self.apart.add("unseen: no input has the start of a log of plain puts")
            else:
                self.fault("wrong state", way, self.described(words, answer))
        elif truth.lost:
            if limit := truth.limit():
                self.apart.add(limit)
            else:
                lost = truth.lost[-1]
                detail = f"{truth.fork(lost).event} after {lost.name}"
                self.fault("silent loss", way, detail)
        elif truth.newest is not self.layout.outage.member.moment:
            self.apart.add("unseen: no input has the last writes")

    def is_a_fair_backup(self, words: Words, answer: Answer) -> bool:
        """`restore FOLDER` asks for the last intact backup, before or after a mishap."""
        intact = [it for it in self.truth.backups if it.intact]
        return not self.truth.member and any(
            answer.state is None or not self.wrong_items(words, answer.state, it.moment)
            for it in intact[-1:] + self.truth.lost
        )
