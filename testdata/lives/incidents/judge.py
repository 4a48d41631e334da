"""Compares what `wal`, `log`, `history` and `get` say with the record of an incident.

An outcome, revision, version or user must be right, unless its row is marked as assumed.
With `--past`, each put in the WAL must be listed, and every other change that the watch
saw must be listed or lie in a reported gap. A gap may only have entries that are missing,
unreadable or possibly uncommitted, or that delete keys without naming them.
"""

import base64
import json
import random
from collections.abc import Iterable
from pathlib import Path

from harness.campaign import Result
from harness.outcomes import OVERRULED, WRITES, ObservedEntry
from harness.program import Json, Output, run
from harness.rows import (
    UNCOMMITTED,
    UNKNOWN,
    UNPROVEN,
    brief,
    fits,
    is_marked_uncommitted,
)
from harness.state import Change
from harness.wal import LEASE_REVOKE

from incidents.coverage import (
    changes_outside,
    named_gaps,
    needless_entries,
    uncommitted_before_gap,
)
from incidents.evidence import Evidence
from incidents.truth import Truth

SAMPLES = 3


class Judge:
    """It asks one program about one form of the evidence."""

    def __init__(
        self, program: Path, folder: Path, truth: Truth, evidence: Evidence
    ) -> None:
        self.program, self.path = program, folder / evidence.name
        self.truth, self.evidence = truth, evidence
        self.entries = [truth.entries[it] for it in evidence.entries]
        # Of the entries with one index, the last one has replaced the others.
        self.by_index = {it.index: it for it in self.entries}
        self.before_gap = uncommitted_before_gap(evidence)
        readable = set(self.by_index) - set(evidence.unreadable)
        since_first = truth.log[min(readable, default=len(truth.log)) :]
        lost = [it for it in since_first if it.index not in readable]
        self.in_lost_entries = {it for entry in lost for it in entry.changes}
        self.versions = truth.versions()
        self.rng = random.Random(f"{folder.name} {evidence.name}")
        self.result, self.command = Result(), ""
        self.tally, self.count_share = self.result.tally, self.result.count_share

    def fault(self, kind: str, detail: object) -> None:
        self.result.fault(kind, self.command, detail)

    def run(self, command: str, *words: str) -> Output:
        needs_salvage = self.evidence.is_damaged or not self.evidence.has_db
        salvage = ["--salvage"] if needs_salvage and command != "wal" else []
        ran = run(self.program, *command.split(), self.path, *words, *salvage)
        self.command = ran.command
        self.tally["commands"] += 1
        may_refuse = "--rev" in words and "cannot determine the state" in ran.stderr
        if ran.code not in ((0, 1, 2) if may_refuse else (0, 1)):
            self.fault("no answer", f"exit {ran.code}: {ran.stderr}")
        elif salvage and not ran.code:
            self.fault("exit 0 on damaged evidence", ran.stderr)
        return ran

    def ask(self, command: str, *words: str) -> list[Json]:
        """The lines of JSON of a command that must answer."""
        ran = self.run(command, *words)
        lines = ran.json_lines()
        is_intact = self.evidence.has_db and not self.evidence.is_damaged
        is_intact = is_intact and not self.evidence.unreadable
        is_refusal = not lines or "error" in lines[0]
        if ran.code == 1 and (is_refusal or is_intact):
            self.fault("no answer", ran.stderr or ran.stdout)
        return [] if is_refusal else lines

    def may_be_uncommitted(self, entry: ObservedEntry) -> bool:
        return entry.index > self.evidence.commit or entry.index in self.before_gap

    def check_outcome(self, entry: ObservedEntry, outcome: str) -> bool:
        """Returns whether an outcome is claimed."""
        if outcome == UNKNOWN:
            return False
        if outcome == UNCOMMITTED and self.may_be_uncommitted(entry):
            return False
        if outcome != entry.outcome and (entry.outcome or outcome == OVERRULED):
            detail = f"entry {entry.index} of term {entry.term} is said to be {outcome}"
            self.fault("wrong outcome", f"{detail}; truth: {entry.outcome}")
        return True

    def check_user(self, entry: ObservedEntry, row: Json) -> None:
        if row.get("user") and row["user"] != entry.user:
            self.fault("wrong user", f"entry {entry.index}: {row['user']}")

    def check_cause(self, entry: ObservedEntry, row: Json) -> None:
        self.check_user(entry, row)
        if entry.is_expiry and row.get("user"):
            self.fault("blames a user for an expiry", brief(row))
        if row.get("leaseEnded") and entry.kind != LEASE_REVOKE:
            self.fault("wrong end of a lease", brief(row))

    def judge_wal(self) -> None:
        lines = self.ask("wal", "-w", "json")
        lines = [it for it in lines if it.get("type") == "entry"]
        listed = [(it["term"], it["index"]) for it in lines]
        lost = self.evidence.unreadable
        expected = [it for it in self.evidence.entries if it[1] not in lost]
        if [it for it in listed if it[1] not in lost] != expected:
            self.fault("wrong entries", f"{len(listed)} of {len(self.entries)} listed")
            return
        form = "damaged" if self.evidence.is_damaged else self.evidence.name
        for line, entry in zip(lines, (self.truth.entries[it] for it in listed)):
            outcome, revision = line.get("outcome") or UNKNOWN, line.get("revision")
            has_outcome = self.check_outcome(entry, outcome)
            is_tentative = outcome == UNCOMMITTED and entry.outcome == OVERRULED
            if revision not in (None, entry.revision) and not is_tentative:
                detail = f"entry {entry.index} is said to make revision {revision}"
                self.fault("wrong revision", f"{detail}; truth: {entry.revision}")
            self.check_user(entry, line)
            if entry.kind in WRITES:
                self.count_share(f"outcomes {form}", has_outcome)
            if entry.revision:
                self.count_share(f"revisions {form}", revision is not None)

    def is_tentative(self, row: Json) -> bool:
        """Whether a row is marked as uncommitted, and the cluster did overrule it."""
        last = self.entries[-1] if self.entries else None
        return bool(is_marked_uncommitted(row) and last and last.outcome == OVERRULED)

    def check_change(self, key: str, row: Json) -> Change | None:
        changes = self.truth.changes.get(row["revision"], [])
        fitting = [it for it in changes if it.key == key and fits(row, it)]
        self.tally["changes compared"] += 1
        if not fitting:
            self.fault("wrong change", f"{key}: {brief(row)}; truth: {changes}")
            return None
        entry = self.by_index.get(row.get("raftIndex") or 0)
        if entry and entry.revision != row["revision"]:
            self.fault("wrong raft index", f"{brief(row)}; truth: {entry.revision}")
        elif entry:
            self.check_outcome(entry, row.get("outcome", UNKNOWN))
            self.check_cause(entry, row)
        return fitting[0]

    def check_unproven(self, key: str, row: Json) -> list[Change]:
        """Returns the changes that this row stands for.

        A request's revision can be proven although its effect on this key is unknown.
        """
        entry = self.by_index[row["raftIndex"]]
        if row.get("revision") not in (None, entry.revision):
            self.fault("wrong revision", f"{brief(row)}; truth: {entry.revision}")
        self.check_outcome(entry, row["outcome"])
        self.check_cause(entry, row)
        self.tally["unproven changes compared"] += 1
        changes = [it for it in entry.changes if it.key == key and fits(row, it)]
        if row["outcome"] != UNKNOWN and not changes:
            self.fault("wrong change", f"{key}: {brief(row)}; truth: {entry.changes}")
        return changes

    def check_rows(self, rows: list[Json], key: str = "") -> set[Change]:
        """Returns the true changes among the rows of `log` or `history`."""
        shown, proven = set(), []
        for row in rows:
            if self.is_tentative(row) or "type" not in row or row.get("assumed"):
                continue
            if row.get("revision") is None or row.get("outcome") == UNKNOWN:
                shown.update(self.check_unproven(row.get("key", key), row))
            elif change := self.check_change(row.get("key", key), row):
                if change in shown:
                    self.fault("change listed twice", brief(row))
                shown.add(change)
                proven.append((change, row))
        revisions = [change.revision for change, _ in proven]
        if revisions != sorted(revisions):
            self.fault("wrong order", revisions)
        self.check_jumps(proven, shown)
        return shown

    def check_jumps(self, rows: list[tuple[Change, Json]], shown: set[Change]) -> None:
        """A row must say so if versions before it are missing, and only then."""
        latest: dict[str, int] = {}
        for change, row in rows:
            after = latest.get(change.key, 0)
            latest[change.key] = change.revision
            versions = self.versions[change.key]
            between = [it for it in versions if after < it.revision < change.revision]
            said = change.place
            if row.get("missingVersions", 0) > len(between):
                self.fault("wrong gap", f"{said}; truth: {len(between)} are missing")
            is_jump = between and row.get("version") and after >= change.create_revision
            # The answer names the lost entries as a gap, which another rule checks.
            is_jump = is_jump and not self.in_lost_entries.issuperset(between)
            if is_jump and not row.get("missingVersions") and not shown & set(between):
                self.fault("hides a gap", f"{said}: {len(between)} are missing")

    def puts_in_wal(self) -> list[Change]:
        """With `--past`, each must be listed, with or without its revision."""
        committed = (it for it in self.entries if not self.may_be_uncommitted(it))
        readable = (it for it in committed if it.index not in self.evidence.unreadable)
        return [it for entry in readable for it in entry.changes if it.value]

    def check_omissions(self, answer: Json, shown: set[Change], key: str = "") -> None:
        revisions = {(it.revision, it.key) for it in shown}

        def omitted(changes: Iterable[Change]) -> list[Change]:
            asked = (it for it in changes if key in ("", it.key))
            return [it for it in asked if (it.revision, it.key) not in revisions]

        for change in omitted(self.puts_in_wal()):
            self.fault("omits a put", change.place)
        gaps = named_gaps(answer, self.evidence)
        for change in omitted(changes_outside(self.truth, self.evidence, gaps)):
            self.fault("unreported gap", change.place)
        for gap in gaps:
            self.tally["gaps compared"] += 1
            if needless := needless_entries(self.truth, self.evidence, gap):
                self.fault("gap is too wide", f"{gap} has the entries {needless}")

    def judge_log(self) -> None:
        if lines := self.ask("log", "--past", "-w", "json"):
            rows = lines + lines[-1].get(UNPROVEN, [])
            self.check_omissions(lines[-1], self.check_rows(rows))

    def judge_log_of_db(self) -> None:
        """Without `--past`, rows may be missing, but none may be wrong."""
        for row in self.ask("log", "-w", "json"):
            if "type" in row and not row.get("assumed") and not self.is_tentative(row):
                self.check_change(row["key"], row)

    def judge_history(self, key: str) -> None:
        for answer in self.ask("history", key, "--past", "-w", "json"):
            rows = answer["changes"] + answer.get(UNPROVEN, [])
            self.check_omissions(answer, self.check_rows(rows, key), key)

    def state_at(self, key: str, revision: int) -> Change | None:
        earlier = [it for it in self.versions[key] if it.revision <= revision]
        return earlier[-1] if earlier and earlier[-1].value is not None else None

    def moments(self, prefix: str, count: int) -> list[tuple[str, int]]:
        """Keys, each with a revision at or near one of its changes in the WAL."""
        puts = [it for it in self.puts_in_wal() if it.key.startswith(prefix)]
        last = puts[-1].revision if puts else 0
        return [
            (it.key, min(it.revision + self.rng.choice([-1, 0, 0, 3, 10]), last))
            for it in self.rng.sample(puts, min(count, len(puts)))
        ]

    def judge_get(self, key: str, revision: int) -> None:
        """The command may refuse, but must not show another version or deny the key.

        From damaged evidence, it only says what it could read.
        """
        ran = self.run("get", key, "--past", "--rev", str(revision), "-w", "json")
        kvs = json.loads(ran.stdout or "{}").get("kvs", [])
        has_answered = bool(ran.stdout and (kvs or not self.evidence.is_damaged))
        self.count_share("old states", has_answered)
        if not has_answered:
            return
        true = self.state_at(key, revision)
        values = [base64.b64decode(it.get("value", "")) for it in kvs]
        is_right = values == ([true.value] if true else [])
        stated = kvs[0].get("mod_revision") if kvs else None
        if not is_right or (true and stated not in (None, 0, true.revision)):
            shown = brief(kvs[0]) if kvs else None
            self.fault("wrong old state", f"{shown}; truth: {true}")

    def judge_keys(self, prefix: str) -> None:
        self.judge_wal()
        self.judge_log()
        if not self.evidence.has_db:
            return
        if self.evidence.is_damaged:
            self.judge_log_of_db()
        for key, revision in self.moments(prefix, SAMPLES):
            self.judge_history(key)
            self.judge_get(key, revision)
