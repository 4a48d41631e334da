"""Pairs each entry of a WAL with what the clients and a watcher saw of it."""

import base64
import http.client
import json
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from servers import Member, decoded
from watcher import ALL_KEYS, LEASE_GRANT, LEASE_REVOKE, TXN, fields, frames

# More fields of InternalRaftRequest.
V2, PUT, DELETE_RANGE, COMPACTION, ALARM, HEADER = 2, 4, 5, 7, 10, 100
WRITES = (PUT, DELETE_RANGE, TXN, LEASE_REVOKE)
APPLIED, FAILED = "applied", "comparison-failed"
REFUSED, OVERRULED = "refused", "overruled"


class Unrecorded(Exception):
    """The record lacks an answer, as after an election that nobody planned."""


class Change(NamedTuple):
    """An event of a watch. A deletion has no value."""

    revision: int
    key: str
    value: bytes | None
    version: int
    create_revision: int
    lease: int


class Answer(NamedTuple):
    """What a client was told. Its entry, if it has one, is among `indexes`."""

    indexes: range
    kind: int
    outcome: str
    revision: int
    # It tells a client's revocation from an expiry.
    lease: int


@dataclass
class Entry:
    term: int
    index: int
    request: dict[int, Any]
    # It stays empty for the entries that the servers write for themselves.
    outcome: str = ""
    # Whether it revokes a lease although no client asked for that.
    is_expiry: bool = False
    changes: list[Change] = field(default_factory=list)

    @property
    def kind(self) -> int:
        return next((it for it in self.request if it not in (1, HEADER)), 0)

    @property
    def user(self) -> str:
        name: bytes = fields(self.request.get(HEADER, b"")).get(2, b"")
        return name.decode()

    @property
    def revision(self) -> int | None:
        return self.changes[0].revision if self.changes else None


def read_entries(data_dir: Path) -> list[Entry]:
    """All entries in the order of the files, including those that were replaced."""
    entries = []
    for segment in sorted(data_dir.glob("member/wal/*.wal")):
        for _, entry in frames(segment.read_bytes()):
            if entry:
                request = {} if entry.get(1) else fields(entry.get(4, b""))
                entries.append(
                    Entry(entry[2], entry[3], {} if V2 in request else request)
                )
    return entries


class Watch:
    """Reads the events so far. Call it before each compaction, and none is missed."""

    def __init__(self, timeout: float = 120) -> None:
        self.revision, self.timeout = 1, timeout
        self.changes: dict[int, list[Change]] = {}

    def catch_up(self, member: Member) -> int:
        header = member.call("kv/range", key=ALL_KEYS["key"])["header"]
        request = {"create_request": ALL_KEYS | {"start_revision": self.revision + 1}}
        headers = {"Authorization": member.token} if member.token else {}
        connection = http.client.HTTPConnection(member.client, timeout=self.timeout)
        try:
            connection.request("POST", "/v3/watch", json.dumps(request), headers)
            lines = connection.getresponse()
            while self.revision < int(header["revision"]):
                for event in json.loads(lines.readline())["result"].get("events", []):
                    self.add(event)
        finally:
            connection.close()
        return self.revision

    def add(self, event: dict[str, Any]) -> None:
        kv, is_put = event["kv"], event.get("type") != "DELETE"
        self.revision = int(kv["mod_revision"])
        value = base64.b64decode(kv.get("value", "")) if is_put else None
        numbers = (int(kv.get(it, 0)) for it in ("version", "create_revision", "lease"))
        change = Change(self.revision, decoded(kv["key"]), value, *numbers)
        self.changes.setdefault(self.revision, []).append(change)


class Truth:
    """The outcome of each entry of a complete WAL, and the changes of each revision.

    Plain clients supply their answers. An API server's transactions have one
    comparison, which the watcher's state decides and its next event must confirm.
    """

    def __init__(
        self,
        data_dir: Path,
        watch: Watch,
        answers: list[Answer],
        restored_from: Truth | None = None,
    ) -> None:
        self.changes = watch.changes
        self.entries = {(it.term, it.index): it for it in read_entries(data_dir)}
        self.log: list[Entry] = []
        for entry in self.entries.values():
            for replaced in self.log[entry.index - 1 :]:
                replaced.outcome = OVERRULED
            self.log[entry.index - 1 :] = [entry]
        self.revision = 1
        self.live: dict[str, Change] = {}
        self.leases: set[int] = set()
        self.restored_changes: list[Change] = []
        if restored_from:
            self.revision = restored_from.revision
            self.live, self.leases = dict(restored_from.live), set(restored_from.leases)
            self.restored_changes = restored_from.all_changes()
        answered = dict(self.paired(answers))
        for entry in self.log:
            self.decide(entry, answered.get(entry.index), has_answers=bool(answers))

    def paired(self, answers: list[Answer]) -> Iterable[tuple[int, Answer]]:
        for answer in answers:
            found = [
                it.index
                for it in (self.log[index - 1] for index in answer.indexes)
                if it.kind == answer.kind
                if it.kind != LEASE_REVOKE or lease_of(it) == answer.lease
            ]
            # An invalid request has no entry, nor has a transaction that only reads.
            if len(found) > 1:
                raise Unrecorded(f"{answer} fits the entries {found}")
            yield from ((index, answer) for index in found)

    def decide(self, entry: Entry, answer: Answer | None, has_answers: bool) -> None:
        if answer:
            entry.outcome = answer.outcome
        if entry.kind == LEASE_GRANT:
            entry.outcome = entry.outcome or APPLIED
            if entry.outcome == APPLIED:
                self.leases.add(fields(entry.request[LEASE_GRANT])[2])
        elif entry.kind == LEASE_REVOKE:
            entry.is_expiry = not answer
            self.revoke(entry)
        elif answer and entry.kind in WRITES and answer.revision > self.revision:
            self.advance(entry)
            if answer.revision != self.revision:
                raise Unrecorded(f"no answer explains revision {self.revision}")
        elif not answer and entry.kind in WRITES:
            if has_answers:
                raise Unrecorded(f"no client has an answer for entry {entry.index}")
            self.compare(entry)

    def revoke(self, entry: Entry) -> None:
        lease = lease_of(entry)
        entry.outcome = entry.outcome or (APPLIED if lease in self.leases else REFUSED)
        if entry.outcome == APPLIED:
            self.leases.remove(lease)
            if keys := {key for key, it in self.live.items() if it.lease == lease}:
                self.advance(entry)
                assert {(it.key, it.value) for it in entry.changes} == {
                    (key, None) for key in keys
                }, entry

    def compare(self, entry: Entry) -> None:
        txn = fields(entry.request[TXN])
        compare = fields(txn[1])
        key = compare[3].decode()
        now = self.live.get(key, Change(0, key, None, 0, 0, 0))
        holds = (
            compare[4] == now.version if 4 in compare else compare[6] == now.revision
        )
        entry.outcome = APPLIED if holds else FAILED
        if holds:
            self.advance(entry)
            put = fields(txn[2]).get(2)
            seen = [(it.key, it.value) for it in entry.changes]
            assert seen == [(key, put and fields(put)[2])], entry

    def advance(self, entry: Entry) -> None:
        self.revision += 1
        entry.changes = self.changes[self.revision]
        for change in entry.changes:
            self.live[change.key] = change
            if change.value is None:
                del self.live[change.key]

    def all_changes(self) -> list[Change]:
        return self.restored_changes + [
            it for entry in self.log for it in entry.changes
        ]

    def versions(self) -> dict[str, list[Change]]:
        by_key: dict[str, list[Change]] = {}
        for change in self.all_changes():
            by_key.setdefault(change.key, []).append(change)
        return by_key


def lease_of(revocation: Entry) -> int:
    return int(fields(revocation.request[LEASE_REVOKE])[1])
