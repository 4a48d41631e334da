"""Works out what each committed entry did, from a watch and the clients' answers."""

from dataclasses import dataclass, field
from typing import NamedTuple

from harness.program import Unrecorded
from harness.protobuf import fields
from harness.state import Change, Keys, Leases, keys_after
from harness.wal import DELETE_RANGE, LEASE_GRANT, LEASE_REVOKE, PUT, TXN, Entry

WRITES = (PUT, DELETE_RANGE, TXN, LEASE_REVOKE)
APPLIED, FAILED = "applied", "comparison-failed"
REFUSED, OVERRULED = "refused", "overruled"


class Answer(NamedTuple):
    """What a client was told. Its entry, if it has one, is among `indexes`."""

    indexes: range
    kind: int
    outcome: str
    revision: int
    # It tells a client's revocation from an expiry.
    lease: int


@dataclass
class ObservedEntry(Entry):
    # It stays empty for the entries that the servers write for themselves.
    outcome: str = ""
    # Whether it revokes a lease although no client asked for that.
    is_expiry: bool = False
    changes: list[Change] = field(default_factory=list)

    @staticmethod
    def of(entry: Entry) -> ObservedEntry:
        return ObservedEntry(entry.term, entry.index, entry.request)

    @property
    def revision(self) -> int | None:
        return self.changes[0].revision if self.changes else None

    @property
    def revoked_lease(self) -> int:
        return int(fields(self.request[LEASE_REVOKE])[1])


@dataclass
class Outcomes:
    """The state of a cluster, which `decide` takes from one entry to the next."""

    # What a watch saw at each revision.
    changes: dict[int, list[Change]]
    revision: int = 1
    keys: Keys = field(default_factory=dict)
    leases: Leases = field(default_factory=dict)

    def decide(self, entry: ObservedEntry, answer: Answer | None = None) -> None:
        """A write without an answer must be an expiry, or an API server's."""
        if answer:
            entry.outcome = answer.outcome
        if entry.kind == LEASE_GRANT:
            entry.outcome = entry.outcome or APPLIED
            if entry.outcome == APPLIED:
                grant = fields(entry.request[LEASE_GRANT])
                self.leases = self.leases | {grant[2]: grant[1]}
        elif entry.kind == LEASE_REVOKE:
            entry.is_expiry = not answer
            self.revoke(entry)
        elif answer and entry.kind in WRITES and answer.revision > self.revision:
            self.advance(entry)
            if answer.revision != self.revision:
                raise Unrecorded(f"no answer explains revision {self.revision}")
        elif not answer and entry.kind in WRITES:
            self.compare(entry)

    def revoke(self, entry: ObservedEntry) -> None:
        lease = entry.revoked_lease
        entry.outcome = entry.outcome or (APPLIED if lease in self.leases else REFUSED)
        if entry.outcome != APPLIED:
            return
        self.leases = dict(self.leases)
        del self.leases[lease]
        attached = [key for key, it in self.keys.items() if it.lease == lease]
        if deleted := {(key, None) for key in attached}:
            self.advance(entry)
            assert {(it.key, it.value) for it in entry.changes} == deleted, entry

    def compare(self, entry: ObservedEntry) -> None:
        """An API server's transaction has one comparison, which the watch must confirm."""
        txn = fields(entry.request[TXN])
        compare = fields(txn[1])
        key = compare[3].decode()
        now = self.keys.get(key, Change(0, key, None))
        target, actual = (4, now.version) if 4 in compare else (6, now.revision)
        holds = compare[target] == actual
        entry.outcome = APPLIED if holds else FAILED
        if holds:
            self.advance(entry)
            put = fields(txn[2]).get(2)
            seen = [(it.key, it.value) for it in entry.changes]
            assert seen == [(key, put and fields(put)[2])], entry

    def advance(self, entry: ObservedEntry) -> None:
        self.revision += 1
        entry.changes = self.changes[self.revision]
        self.keys = keys_after(entry.changes, self.keys)
