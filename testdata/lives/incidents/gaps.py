"""Records members whose WAL does not show their whole history.

A follower catches up from a snapshot, a block of a WAL is zeroed, and leases expire
under authentication. After a restore, a client creates its default keys again.
"""

from dataclasses import replace
from itertools import pairwise
from pathlib import Path
from signal import SIGTERM

from harness.bbolt import DB
from harness.cluster import Member
from harness.files import PAGE, overwrite
from harness.peers import Programs
from harness.program import Unrecorded
from harness.state import encoded
from harness.wal import Wal

from incidents import plain
from incidents.evidence import Evidence, Incident, keep_as_it_is, without_db
from incidents.truth import Truth


class Recorder(plain.Recorder):
    def __init__(self, programs: Programs, seed: int, work: Path, to: Path) -> None:
        super().__init__(programs, seed, work, to)
        self.restored = Member("cp1", work / "restored", self.member.release)
        self.defaults = self.rng.choice([1, 3, 12, 20])

    def restart(self, started: list[Member]) -> None:
        self.settle()
        self.cluster.stop()
        self.start(started)

    def let_lease_expire(self) -> None:
        if self.has_alarm:
            self.switch_alarm()
        self.grant(2, self.expiring)
        put = {"key": encoded("/leader"), "value": encoded("pg1")}
        self.send("kv/put", put | {"lease": self.expiring[-1]})
        self.await_expiry()

    def create_defaults(self) -> None:
        """An application does this at each start."""
        for number in range(self.defaults):
            key = encoded(f"/defaults/{number}")
            absent = {"key": key, "target": "CREATE", "create_revision": 0}
            put = {"request_put": {"key": key, "value": key}}
            self.send("kv/txn", {"compare": [absent], "success": [put]})

    def play_catching_up(self) -> None:
        *others, follower = self.cluster.members
        self.start()
        self.add_users()
        if self.rng.random() < 0.8:
            self.switch_auth()
        self.work(40)

        self.restart(others)
        self.work(70)
        # A restarted leader has no entries from before its last raft snapshot.
        self.restart(others)
        self.start([follower])

        self.work(40)
        self.let_lease_expire()
        self.compact()
        self.work(15)
        self.let_lease_expire()
        self.create_defaults()
        self.check_agreement()
        self.watch.catch_up(self.member.client)

    def play_restore(self, db: Path) -> None:
        self.cluster.members, self.answers = [self.restored], []
        self.cluster.restore(db, "--skip-hash-check")
        self.start()
        self.create_defaults()
        self.work(self.rng.choice([0, 15, 40]))
        self.let_lease_expire()
        self.watch.catch_up(self.member.client)

    def record(self) -> Incident:
        whole, _, follower = self.cluster.members
        with self.cluster:
            self.play_catching_up()
            self.cluster.stop(members=self.cluster.others(whole))
            whole.stop(SIGTERM)
            if has_gap(whole) or not has_gap(follower):
                raise Unrecorded("another member than the follower got a snapshot")
            truth = Truth(whole.dir, self.watch, self.answers)
            self.play_restore(whole.dir / DB)

        for member in whole, follower:
            plain.check_records(member.dir / DB, truth)
        caught_up = keep_as_it_is(follower, self.to / "caught-up")
        zeroed = self.zero_block(keep_as_it_is(whole, self.to / "zeroed"))
        restored = replace(
            keep_as_it_is(self.restored, self.to / "restored"),
            own_truth=Truth(self.restored.dir, self.watch, self.answers, truth),
        )

        evidence = [caught_up, zeroed, restored]
        evidence += [without_db(self.to, it) for it in evidence]
        return Incident(truth, evidence)

    def zero_block(self, evidence: Evidence) -> Evidence:
        wal = Wal(self.to / evidence.name)
        (segment,) = wal.segments
        start = PAGE * self.rng.randrange(1, wal.records[-1].end // PAGE - 1)
        overwrite(segment, start, bytes(PAGE))
        # The checksum of a record continues that of the previous one.
        lost = [
            record.index
            for previous, record in pairwise(wal.records)
            if record.entry and start < record.end and previous.start < start + PAGE
        ]
        return replace(evidence, unreadable=range(min(lost), max(lost) + 1))


def has_gap(member: Member) -> bool:
    indexes = {it.index for it in Wal(member.dir).entries}
    return len(indexes) < max(indexes)
