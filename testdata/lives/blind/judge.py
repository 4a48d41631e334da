"""Judges the answers of `what-happened` about one life.

- An incident is *named* if an event of its kind stands out at its place in the history,
  and the default text shows that event and the incident's names within 24 rows.
- A life without an incident is *calm* if no event stands out.
- The facts of every event agree with the clients' record. See `facts.py`.
- The command of every event runs, and shows its keys, its objects or its last entry.
- The exit code is 1 if a member is damaged or differs, and otherwise 0.
- No command changes the files.
"""

import json
import re
import shlex
from pathlib import Path

from harness.campaign import Result, Run
from harness.files import fingerprint
from harness.program import Json, Output, run

from blind import facts
from blind.plan import Plan
from blind.truth import Sought, Truth

ROWS, COLUMNS = 24, 80
# The judge types no other command, because it might change something.
READERS = """alarms auth check diff doctor get hashkv history info keys kube leases log
members page pages top verify wal what-happened""".split()  # noqa: SIM905
SIGNS = {"restore": "restored", "divergence": "differ"}


def squeezed(text: str) -> str:
    return "".join(text.lower().split())


class Judge:
    def __init__(
        self, of_run: Run, folder: Path, plan: Plan, truth: Truth, result: Result
    ) -> None:
        self.etcdsnap, self.is_verbose = (
            of_run.programs.etcdsnap,
            of_run.options.verbose,
        )
        self.folder, self.plan, self.truth, self.result = folder, plan, truth, result
        self.unsound = truth.inputs.get(truth.sought.unsound) if truth.sought else None

    def fault(self, kind: str, detail: str) -> None:
        self.result.fault(kind, str(self.plan), detail)

    def type(self, *words: str) -> Output:
        env = {"COLUMNS": str(COLUMNS), "TZ": "UTC"}
        return run(self.etcdsnap, *words, cwd=self.folder, env=env)

    def judge(self) -> None:
        before = fingerprint(self.folder)
        words = "what-happened", *self.truth.inputs.values()
        text, answer = self.type(*words), self.type(*words, "-w", "json")
        for it in text, answer:
            if it.code != int(bool(self.unsound)):
                self.fault("wrong exit code", f"{it.code}: {it.stderr}")
        events = json.loads(answer.stdout)["events"] if answer.stdout else []
        self.judge_text(text.stdout + text.stderr, events)
        for event in events:
            self.result.tally["events"] += 1
            if not self.is_astray(event):
                for kind, detail in facts.faults(self.truth, event):
                    self.fault(kind, f"{detail}: {event['summary']}")
            if event["command"]:
                self.judge_command(event)
        if fingerprint(self.folder) != before:
            self.fault("changes the evidence", str(self.folder))

    def is_astray(self, event: Json) -> bool:
        """The clients have not seen the revisions of a member that differs."""
        return self.plan.incident == "divergence" and event["path"] == self.unsound

    def judge_text(self, text: str, events: list[Json]) -> None:
        outstanding = [it for it in events if it["standsOut"]]
        rows = sum(max(1, -(-len(it) // COLUMNS)) for it in text.splitlines())
        if sought := self.truth.sought:
            flaw = self.miss(sought, text, outstanding)
            flaw = flaw or (f"it has {rows} rows" if rows > ROWS else "")
            self.result.count_share("named", not flaw)
            others = [it for it in outstanding if it["kind"] not in sought.kinds]
            self.result.tally["other events that stand out"] += len(others)
        else:
            flaw = ", ".join(it["kind"] for it in outstanding)
            self.result.count_share("calm", not flaw)
        if flaw:
            self.fault("miss" if sought else "false alarm", flaw)
        if flaw or self.is_verbose:
            self.result.lines += [f"--- {self.plan}", text.rstrip()]

    def overlaps(self, event: Json) -> bool:
        """A restore renumbers the history, and damage has no place in it."""
        if event["kind"] in ("restore", "damage", "divergence", "received-snapshot"):
            return True
        before, after = self.truth.span
        first, last = event["firstEntry"] or 0, event["lastEntry"] or 2**63
        return first <= after.entry and last > before.entry

    def miss(self, sought: Sought, text: str, outstanding: list[Json]) -> str:
        found = [
            it for it in outstanding if it["kind"] in sought.kinds and self.overlaps(it)
        ]
        if not found:
            return f"no event of the kind {' or '.join(sought.kinds)} stands out there"
        users = {user for it in found for user in it["users"]}
        # etcd revokes an expired lease as root, so the files cannot tell that from root's request.
        may_be_expiry = sought.user == "root" and "lease-end" in sought.kinds
        is_expected = self.plan.has_auth and sought.user and not may_be_expiry
        if is_expected and sought.user not in users:
            self.fault("omits the user", f"{sought.user}: {found[0]['summary']}")
        stated = [int(n) for it in found for n in re.findall(r"\b\d+\b", it["summary"])]
        if sought.numbers and not any(it in sought.numbers for it in stated):
            self.fault(
                "wrong number", f"not in {sought.numbers}: {found[0]['summary']}"
            )
        if not any(squeezed(it["summary"]) in squeezed(text) for it in found):
            return "the text omits the event"
        missing = sought.missing_in(text)
        return f"the text does not name {missing}" if missing else ""

    def judge_command(self, event: Json) -> None:
        command = event["command"]
        program, *words = shlex.split(command)
        inputs = tuple(self.truth.inputs.values())
        has_input = any(it.startswith(inputs) for it in words)
        if program != "etcdsnap" or not has_input or words[0] not in READERS:
            self.fault("a command is not one that reads the input", command)
            return
        output = self.type(*words)
        self.result.tally["commands"] += 1
        if output.code > int(bool(self.unsound)):
            self.fault("a command fails", f"{command}: {output.stderr}")
        elif missing := [
            it for it in self.signs(event, words[0]) if it not in output.stdout.lower()
        ]:
            self.fault("a command omits the event", f"{command}: {missing[:3]}")

    def signs(self, event: Json, command: str) -> set[str]:
        """What the output of an event's command must have, in lower case."""
        kind, changes = event["kind"], event["changes"]
        if command == "wal":
            return {f" {event['lastEntry']} "}
        if kind == "definition-deletion":
            return {event["name"]}
        if not changes or not facts.is_exact(changes) or self.is_astray(event):
            return {SIGNS.get(kind, "\n")}
        is_removal = kind.endswith(("deletion", "lease-end"))
        return {
            (own.name if (own := it.object()) else it.key).lower()
            for it in facts.writes_of(self.truth, event)
            if is_removal == (it.size is None)
        }
