"""Records members whose WAL does not show their whole history."""

import signal
import subprocess
from dataclasses import replace
from pathlib import Path

import incident_plain
from incident_evidence import Evidence, Incident, keep_as_it_is, without_db
from incident_truth import Truth, Unrecorded, read_entries
from outage_files import DB
from outage_life import Programs, lone_member
from servers import Member, encoded
from statement_files import overwrite
from watcher import frames

BLOCK = 4096


class Recorder(incident_plain.Recorder):
    """A follower catches up by a snapshot, and later the cluster is restored."""

    def __init__(self, programs: Programs, seed: int, work: Path, to: Path) -> None:
        super().__init__(programs, seed, work, to)
        self.etcdutl = programs.peer(incident_plain.release_of(seed), "etcdutl")
        self.restored = lone_member(work / "restored")
        self.defaults = self.rng.choice([1, 3, 12, 20])

    def restart(self, running: list[Member], started: list[Member]) -> None:
        self.settle()
        self.kill(running)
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
        *others, follower = self.members
        self.start(self.members)
        self.add_users()
        if self.rng.random() < 0.8:
            self.switch_auth()
        self.work(40)

        self.restart(self.members, others)
        self.work(70)
        # A restarted leader has no entries from before its last raft snapshot.
        self.restart(others, others)
        self.start([follower])

        self.work(40)
        self.let_lease_expire()
        self.compact()
        self.work(15)
        self.let_lease_expire()
        self.create_defaults()
        self.check_agreement()
        self.watch.catch_up(self.member)

    def play_restore(self, db: Path) -> None:
        self.members, self.answers = [self.restored], []
        command = [self.etcdutl, "snapshot", "restore", str(db), "--skip-hash-check"]
        command += self.restored.identity(self.members)
        subprocess.run(command, check=True, capture_output=True)

        self.start(self.members)
        self.create_defaults()
        self.work(self.rng.choice([0, 15, 40]))
        self.let_lease_expire()
        self.watch.catch_up(self.member)

    def record(self) -> Incident:
        whole, _, follower = self.members
        try:
            self.play_catching_up()
            self.kill(self.members[1:])
            whole.stop(signal.SIGTERM)
            if has_gap(whole) or not has_gap(follower):
                raise Unrecorded("another member than the follower got a snapshot")
            truth = Truth(whole.dir, self.watch, self.answers)
            self.play_restore(whole.dir / DB)
        finally:
            self.kill(self.members)

        for member in whole, follower:
            incident_plain.check_records(member.dir / DB, truth)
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
        (segment,) = (self.to / evidence.name).glob("member/wal/*.wal")
        records = list(frames(segment.read_bytes()))
        blocks = sum(len(frame) for frame, _ in records) // BLOCK
        start = BLOCK * self.rng.randrange(1, blocks - 1)
        overwrite(segment, start, bytes(BLOCK))

        lost, offset, previous = [], 0, 0
        for frame, entry in records:
            # The checksum of a record continues that of the previous one.
            if entry and start < offset + len(frame) and previous < start + BLOCK:
                lost.append(entry[3])
            previous, offset = offset, offset + len(frame)
        return replace(evidence, unreadable=range(min(lost), max(lost) + 1))


def has_gap(member: Member) -> bool:
    indexes = {it.index for it in read_entries(member.dir)}
    return len(indexes) < max(indexes)
