"""Types a command on the files of a night, and reads its answer and its data."""

import json
import re
import shlex
import shutil
from dataclasses import dataclass
from pathlib import Path

from harness.bbolt import DB, Db
from harness.program import Json, run
from harness.state import State

Words = tuple[str, ...]
WRITERS = ("recover", "restore", "salvage", "save")
READERS = ("doctor", "verify", "diff", "list", "info", "wal")
DESTINATIONS = ("--data-dir", "--all-members", "--output")
MAKES_WAY = re.compile(r"data(/member)?|.*/snap/(db|[^/]+\.snap)")
MOVED_PATH = re.compile(r"(?:^|&& |; |sudo )(?:mv|rm) (?:-\S+ )*'?([^\s']+)")
PLACEHOLDER = re.compile(r"[A-Z][A-Z_-]*(\.\w+|\.\.\.)?")
# These reach a server or the node's own etcd.
NOT_ON_FILES = (
    "--apply",
    "--endpoints",
    "--manifest",
    "--plan-from",
    "--unit",
    "--node-files",
    "--rehearse",
)


def split(command: str) -> Words:
    words: list[str] = []
    for word in shlex.split(command, comments=True):
        words += word.split("=", 1) if word.startswith("--") else [word]
    return tuple(words)


def value_of(words: Words, *flags: str) -> str | None:
    return next((words[n + 1] for n, it in enumerate(words[:-1]) if it in flags), None)


def destination(words: Words) -> str | None:
    named = value_of(words, *DESTINATIONS)
    if not named and words[0] in ("save", "salvage"):
        return next((it for it in reversed(words[2:]) if it.endswith(".db")), None)
    return named


@dataclass(frozen=True)
class SuggestedStep:
    why: str
    command: str
    warns_of_loss: bool = False


@dataclass(frozen=True)
class Answer:
    code: int
    json: Json
    steps: list[SuggestedStep]
    db: Path | None
    state: State | None

    def is_calm(self) -> bool:
        """Exit 1 of `doctor` only says that an input is damaged."""
        is_recoverable = self.json.get("verdict") in ("healthy", "recoverable")
        return self.code == 0 or is_recoverable or self.only_lacks_members()

    def only_lacks_members(self) -> bool:
        """Whether `recover` claims every write of its inputs, which are no quorum."""
        recovery = self.json.get("recovery") or {}
        omissions = [it["code"] for it in recovery.get("omissions", [])]
        statuses = {it["status"] for it in recovery.get("ledger", [])}
        return (
            "verdict" not in self.json
            and omissions == ["no-majority"]
            and not (recovery["holes"] or recovery["unsettled"])
            and statuses.isdisjoint({"left-out", "unknown"})
        )


class Typist:
    def __init__(self, etcdsnap: Path, folder: Path, bump: int) -> None:
        self.etcdsnap, self.folder, self.bump = etcdsnap, folder, bump
        self.evidence = set(folder.rglob("*"))
        self.outputs: set[Path] = set()
        self.transcript: list[str] = []

    def typable(self, command: str) -> Words | None:
        """The arguments, if the command works on the files of this night only."""
        if not command.startswith("etcdsnap ") or re.search(r"[|&;<>$`]", command):
            return None
        filled = re.sub(r"(--restored-with-bump)[ =]N\b", rf"\1 {self.bump}", command)
        words = split(filled)[1:]
        # For `save`, that flag names the input.
        if words[:2] == ("save", "--data-dir"):
            words = ("save", *words[2:])
        if words[0] not in WRITERS + READERS or len(words) < 2:
            return None
        # Without a path, `doctor` and `save` look for the node's etcd. It may lead into a tar.
        if not (self.folder / words[1].split("/")[0]).exists():
            return None
        prefix = value_of(words, "--drop-prefix")
        for word in words:
            path = (self.folder / word).resolve()
            is_outside = word != prefix and not path.is_relative_to(self.folder)
            if is_outside or word in NOT_ON_FILES or PLACEHOLDER.fullmatch(word):
                return None
        return words

    def moves_evidence(self, command: str) -> bool:
        """A whole member may make way, and so may what etcd creates again from its log."""
        moved = MOVED_PATH.findall(command)
        for listed in re.findall(r"for \w+ in ([^;]+); do (?:mv|rm) ", command):
            moved += shlex.split(listed)
        needed = (self.folder / it for it in moved if not MAKES_WAY.fullmatch(it))
        return not self.evidence.isdisjoint(needed)

    def remove(self, output: Path) -> None:
        if output.is_dir():
            shutil.rmtree(output)
        output.unlink(missing_ok=True)

    def type(self, words: Words) -> Answer:
        output = self.folder / (destination(words) or "out")
        writes = words[0] in WRITERS and output not in self.evidence | {self.folder}
        if writes:
            # The steps of one answer are alternatives, and may share a destination.
            self.remove(output)
            self.outputs.add(output)
        form = () if value_of(words, "-w", "--write-out") else ("-w", "json")
        ran = run(self.etcdsnap, *words, *form, cwd=self.folder)
        is_json = ran.stdout.startswith("{")
        said = json.loads(ran.stdout.splitlines()[0]) if is_json else {}
        steps = [
            SuggestedStep(step["why"], command, step.get("warnsOfLoss", False))
            for step in (said.get("next") or []) + (said.get("settle") or [])
            for command in step.get("commands", [step.get("command")])
            if command
        ]
        steps += steps_of_error(ran.stderr)
        self.transcript += [
            f"$ etcdsnap {shlex.join(words)}",
            f"  exit {ran.code} {said.get('verdict', '')} {said.get('summary', '')}",
        ]
        self.transcript += [f"  | {line}" for line in ran.stderr.splitlines()]
        self.transcript += [f"  > {step.command}  # {step.why}" for step in steps]
        places = (output, output / DB, *output.glob(f"*/{DB}")) if writes else ()
        db = next((it for it in places if it.is_file()), None)
        return Answer(ran.code, said, steps, db, Db(db).state() if db else None)


def steps_of_error(text: str) -> list[SuggestedStep]:
    """The reason of a `next:` line is its comment, or else the line before it."""
    steps, before = [], ""
    for line in text.splitlines():
        if line.startswith("next: "):
            command, _, comment = line.removeprefix("next: ").partition(" # ")
            steps.append(SuggestedStep(comment or before, command.strip()))
        else:
            before = line
    return steps
