"""Pairs each entry of a WAL with what the clients and a watch saw of it."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from harness.outcomes import OVERRULED, Answer, ObservedEntry, Outcomes
from harness.program import Unrecorded
from harness.state import Change
from harness.wal import DELETE_RANGE, LEASE_REVOKE, PUT, TXN, Wal
from harness.watch import Watch


class Truth:
    """The outcome of each entry of a complete WAL, and the changes of each revision.

    Plain clients supply their answers. For an API server, `answers` is empty.
    """

    def __init__(
        self,
        data_dir: Path,
        watch: Watch,
        answers: list[Answer],
        restored_from: Truth | None = None,
    ) -> None:
        self.changes = watch.changes
        entries = map(ObservedEntry.of, Wal(data_dir).entries)
        self.entries = {(it.term, it.index): it for it in entries}
        self.log: list[ObservedEntry] = []
        for entry in self.entries.values():
            for replaced in self.log[entry.index - 1 :]:
                replaced.outcome = OVERRULED
            self.log[entry.index - 1 :] = [entry]

        self.outcomes = Outcomes(self.changes)
        self.restored_changes: list[Change] = []
        if restored_from:
            self.outcomes = replace(restored_from.outcomes)
            self.restored_changes = restored_from.all_changes()
        answered = dict(self.paired(answers))
        for entry in self.log:
            needs_answer = answers and entry.kind in (PUT, DELETE_RANGE, TXN)
            if needs_answer and entry.index not in answered:
                raise Unrecorded(f"no client has an answer for entry {entry.index}")
            self.outcomes.decide(entry, answered.get(entry.index))

    def paired(self, answers: list[Answer]) -> Iterator[tuple[int, Answer]]:
        for answer in answers:
            found = [
                it.index
                for it in (self.log[index - 1] for index in answer.indexes)
                if it.kind == answer.kind
                if it.kind != LEASE_REVOKE or it.revoked_lease == answer.lease
            ]
            # An invalid request has no entry, nor has a transaction that only reads.
            if len(found) > 1:
                raise Unrecorded(f"{answer} fits the entries {found}")
            yield from ((index, answer) for index in found)

    def all_changes(self) -> list[Change]:
        logged = [it for entry in self.log for it in entry.changes]
        return self.restored_changes + logged

    def versions(self) -> dict[str, list[Change]]:
        by_key: dict[str, list[Change]] = {}
        for change in self.all_changes():
            by_key.setdefault(change.key, []).append(change)
        return by_key
