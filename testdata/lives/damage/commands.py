"""Runs a command on the inputs, and compares its answer with the client's record."""

import json
import random
from collections.abc import Mapping
from itertools import pairwise
from pathlib import Path
from zlib import crc32

from harness.bbolt import DB, Corrupt, Db
from harness.compressed import decompress
from harness.program import Output, run
from harness.rows import fits
from harness.state import Change, Moment, decoded, keys_after, keys_of

from damage.inputs import COMBINED, Inputs

# The weight of each command.
READING = {"get": 5, "keys": 1, "find": 3, "history": 1, "log": 2}
CHECKING = {"save": 2, "restore": 2, "compact": 1, "convert": 1, "salvage": 3}
CHECKING |= {"verify": 2, "recover": 5, "doctor": 2}
COMMANDS = READING | CHECKING
BUILDING = ("restore", "recover", "doctor", "salvage")
# These stand among the keys of `Differences`.
REVISION, WHOLE = "the revision", "the whole answer"
# What is wrong with each key.
Differences = dict[str, str]


def commands_for(form: str) -> list[str]:
    if form in COMBINED:
        return ["recover", "doctor"]
    unfit = [] if "snapshot" in form else ["convert"]
    unfit += ["salvage"] if form == "archive" else []
    # It checks only the file that it gets, whereas `get` also reads the WAL.
    unfit += ["verify"] if form == "snap-db" else []
    return [it for it in COMMANDS if it not in unfit]


def changes_between(old: Moment, new: Moment) -> list[Change]:
    return [
        after.keys.get(key, Change(after.revision, key, None))
        for before, after in pairwise(new.lineage[old.number :])
        for key in before.keys | after.keys
        if before.keys.get(key) != after.keys.get(key)
    ]


def brief(value: object) -> str:
    if not isinstance(value, Change):
        return str(value)
    numbers = (
        f"{value.revision}, version {value.version}, created {value.create_revision}"
    )
    content = value.value or b""
    return f"{content[:8]!r}… (CRC {crc32(content):08x}, lease {value.lease:x}) at {numbers}"


def compared(seen: Mapping[str, object], true: Mapping[str, object]) -> Differences:
    return {
        key: f"{brief(seen.get(key))} instead of {brief(true.get(key))}"
        for key in sorted({*seen, *true})
        if seen.get(key) != true.get(key)
    }


class Answer:
    """One command, with those that are needed to judge it."""

    def __init__(
        self, rng: random.Random, etcdsnap: Path, inputs: Inputs, command: str
    ) -> None:
        self.rng, self.etcdsnap, self.inputs = rng, etcdsnap, inputs
        self.command, self.moment = command, inputs.moment
        self.outputs: list[Output] = []
        # The flags that make this another variant of the command.
        self.variant = ["--salvage"] * (command in READING and rng.random() < 0.3)
        # Whether an alarm is right even without damage.
        self.may_refuse = inputs.form == "snap-db" and command in BUILDING
        try:
            self.differences = self.ask()
        except (Corrupt, ValueError, LookupError, TypeError, AttributeError) as error:
            if not self.outputs:
                raise
            self.differences = {WHOLE: f"is missing or unreadable: {error!r}"}

    def __str__(self) -> str:
        return " ".join([self.command, *(it.split("=")[0] for it in self.variant)])

    @property
    def is_alarm(self) -> bool:
        """`find` exits with 1 after a complete search without a match."""
        return self.outputs[0].code > (self.command == "find")

    @property
    def is_claim(self) -> bool:
        """Whether it says that the answer is right and complete."""
        first = self.outputs[0]
        if self.command == "doctor" and first.stdout:
            answer = json.loads(first.stdout)
            is_read = all(it["verdict"] != "unreadable" for it in answer["members"])
            return is_read and answer["verdict"] in ("healthy", "recoverable")
        return not self.is_alarm

    def run(self, command: str, *words: str) -> Output:
        words = (command, *self.inputs.arguments, *words, *self.variant, "-w", "json")
        self.outputs.append(run(self.etcdsnap, *words, cwd=self.inputs.work))
        return self.outputs[-1]

    def ask(self) -> Differences:
        match self.command:
            case "get":
                self.choose_revision()
                return self.get()
            case "keys":
                seen = keys_of(json.loads(self.run("keys").stdout))
                return compared(
                    *({k: k for k in it} for it in (seen, self.moment.keys))
                )
            case "find":
                return self.find()
            case "history":
                return self.rows(self.run("history", "/app/", "--prefix", "--values"))
            case "log":
                return self.rows(self.run("log", "--values"))
            case "verify":
                return {WHOLE: "is refused"} if self.run("verify").code else self.get()
            case "doctor":
                self.run("doctor")
                return self.write("recover") if self.is_claim else {WHOLE: "is refused"}
            case "save" | "restore" if self.inputs.form == "archive":
                self.choose_time()
        return self.write(self.command)

    def choose_revision(self) -> None:
        if self.rng.random() < 0.2:
            kept = (it for it in self.moment.lineage[-40:] if it.keys)
            compacted = self.moment.compacted
            self.moment = self.rng.choice(
                [it for it in kept if it.revision > compacted]
            )
            self.variant.append(f"--rev={self.moment.revision}")

    def choose_time(self) -> None:
        if self.rng.random() < 0.4:
            self.may_refuse = True
            self.moment, time = (
                self.inputs.life.written["pause"],
                self.inputs.life.pause,
            )
            self.variant.append(f"{self.rng.choice(['--before', '--at'])}=@{time}")

    def get(self) -> Differences:
        answer = json.loads(self.run("get", "", "--prefix").stdout)
        differences = compared(keys_of(answer), self.moment.keys)
        if self.moment is self.inputs.moment:
            seen = {REVISION: answer["header"]["revision"]}
            differences |= compared(seen, {REVISION: self.moment.revision})
        return differences

    def find(self) -> Differences:
        """Searches for all keys, or for the beginning of a recent value."""
        keys = sorted(self.moment.keys.values())
        values = [it.value.decode() for it in keys if it.value and len(it.value) > 24]
        text = self.rng.choice(["/app/", self.rng.choice(values[-12:])[:24]])
        answer = json.loads(self.run("find", "-F", text).stdout)
        seen = {decoded(it["keyBase64"]): "a match" for it in answer["matches"]}
        true = (it.key for it in keys if text in f"{it.key} {it.value!r}")
        return compared(seen, dict.fromkeys(true, "a match"))

    def rows(self, output: Output) -> Differences:
        """Each row must be true, and each change since the compaction needs a row."""
        changes = changes_between(self.moment.lineage[0], self.moment)
        true, differences = {it.place: it for it in changes}, {}
        for row in (it for it in output.json_lines() if "type" in it):
            key = decoded(row["keyBase64"])
            change = true.pop(f"{key} at {row['revision']}", None)
            if not change or not fits(row, change):
                differences[key] = f"has a wrong row at {row['revision']}"
        for it in true.values():
            if it.revision > self.moment.compacted:
                differences[it.key] = f"has no row at {it.revision}"
        return differences

    def write(self, command: str) -> Differences:
        is_free = command in ("recover", "salvage")
        is_dir = command == "restore" or (is_free and self.rng.random() < 0.4)
        is_compressed = command in ("save", "convert") and self.rng.random() < 0.4
        name = "written" if is_dir else "written.db" + ".zst" * is_compressed
        flags = ["--output"] * is_free
        if is_dir and command != "salvage":
            flags = ["--data-dir"]
        if command == "restore" and self.inputs.form == "lone-db":
            flags.insert(0, "--skip-hash-check")
        self.run(command, *flags, name)
        path = self.inputs.work / name
        if is_compressed and path.exists():
            decompress(path, path := path.with_suffix(""))
        db = Db(path / DB if is_dir else path)
        return compared(keys_after(list(db.changes())), self.moment.keys)
