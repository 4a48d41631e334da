"""Records real sole members and their snapshots, with what their clients wrote."""

import pickle
import shutil
import signal
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from outage_clients import Clients, Moment
from outage_files import DB, Log, copy
from outage_life import Programs, lone_member
from servers import wait_for
from statement_files import Db, Wal

RELEASES = ("3.4", "3.5", "3.6", "3.7")
# Without raft snapshots; with them and a complete WAL; with them and a purged WAL.
SHAPES = ("young", "complete", "purged")
STOPS = ("stopped", "killed")
FAST_ELECTIONS = ["--heartbeat-interval=10", "--election-timeout=100"]
NO_RAFT_SNAPSHOT = "--snapshot-count=100000"


class Pair(NamedTuple):
    """What a range request returns for one key."""

    value: bytes
    lease: int
    version: int
    mod_revision: int
    create_revision: int


@dataclass(frozen=True)
class Written:
    """The clients' record. `history` has each read at a revision that must work."""

    revision: int
    keys: dict[str, Pair]
    leases: dict[str, str]
    history: dict[tuple[str, int], Pair | None]

    @staticmethod
    def until(last: Moment) -> Written:
        keys: dict[str, Pair] = {}
        history: dict[tuple[str, int], Pair | None] = {}
        for moment in last.lineage:
            before, keys = keys, {}
            for key, it in moment.keys.items():
                is_new = it.version == 1
                created = it.revision if is_new else before[key].create_revision
                value = it.value.encode()
                keys[key] = Pair(value, it.lease, it.version, it.revision, created)
            if moment.revision < last.compacted:
                continue
            for key in sorted(before | keys):
                is_changed = before.get(key) != keys.get(key)
                if is_changed or moment.revision == last.compacted:
                    history[key, moment.revision] = keys.get(key)
        leases = {k: v for k, v in last.state().items() if k.startswith("lease ")}
        return Written(last.revision, keys, leases, history)


@dataclass(frozen=True)
class Life:
    """The files of one member: `stopped`, `killed`, `older.db` and `snapshot.db`."""

    release: str
    shape: str
    # The flags with which the member was bootstrapped, except for its data dir.
    identity: list[str]
    written: dict[str, Written]


class Recorder:
    def __init__(self, programs: Programs, release: str, shape: str, to: Path) -> None:
        self.programs, self.release, self.shape, self.to = programs, release, shape, to
        self.member = lone_member(to / "live")
        seed = RELEASES.index(release) * len(SHAPES) + SHAPES.index(shape)
        self.clients = Clients(self.member, seed, plain=False)
        self.written: dict[str, Written] = {}

    def start(self, *flags: str) -> None:
        count = NO_RAFT_SNAPSHOT if self.shape == "young" else "--snapshot-count=20"
        self.member.start(
            self.programs.peer(self.release, "etcd"),
            [*self.member.identity([self.member]), *FAST_ELECTIONS, count, *flags],
        )
        wait_for("etcd", self.member.is_ready)

    def stop(self, how: signal.Signals = signal.SIGTERM) -> None:
        self.member.stop(how)
        for spare in self.member.dir.glob("member/wal/*.tmp"):
            spare.unlink()

    def work(self, writes: int) -> None:
        """Sends transactions, plain puts and deletes, and replaces the lease."""
        clients = self.clients
        clients.replace_lease()
        for _ in range(writes):
            clients.plain = clients.random.random() < 0.3
            if clients.random.random() < 0.25:
                self.configure()
            else:
                clients.write_any()

    def configure(self) -> None:
        clients = self.clients
        key = f"/app/config/c{clients.random.randrange(20)}"
        clients.write(key, clients.noise(clients.random.choice([90, 400, 400, 4000])))

    def compact(self) -> None:
        revision = self.clients.now.revision - 10
        self.member.call("kv/compaction", revision=revision, physical=True)
        self.clients.record(self.clients.now, compacted=revision)

    def save(self, name: str) -> None:
        etcdctl = self.programs.peer(self.release, "etcdctl")
        endpoint = f"--endpoints=http://{self.member.client}"
        command = [etcdctl, endpoint, "snapshot", "save", str(self.to / name)]
        subprocess.run(command, capture_output=True, check=True)
        self.written[name] = Written.until(self.clients.now)

    def keep(self, name: str) -> None:
        copy(self.member.dir, self.to / name)
        self.written[name] = Written.until(self.clients.now)

    def begin_segment(self, *flags: str) -> None:
        self.stop()
        Log(self.member.dir).cut()
        self.start(*flags)

    def record(self) -> Life:
        self.start()
        self.clients.found(1500)
        self.work(30)
        if self.shape != "young":
            self.begin_segment()
        self.work(30)
        self.compact()
        self.save("older.db")
        self.work(15)
        if self.shape == "purged":
            self.stop()
            assert Log(self.member.dir).purge(), "no raft snapshot allows a purge"
            self.start()
        if self.shape != "young":
            self.begin_segment()
        self.work(30)
        self.save("snapshot.db")
        self.stop()
        self.keep("stopped")

        # A raft snapshot or the timer would commit the last puts to the db.
        if self.shape == "young":
            Log(self.member.dir).cut()
        self.start(NO_RAFT_SNAPSHOT, "--backend-batch-interval=1h")
        self.work(8)
        for _ in range(6):
            self.configure()
        self.stop(signal.SIGKILL)
        self.keep("killed")

        killed = self.to / "killed"
        behind = Wal(killed).last_index - Db(killed / DB).consistent_index
        assert behind >= 6, f"the db of {killed} is not behind its WAL"
        identity = self.member.identity([self.member])
        identity.remove(f"--data-dir={self.member.dir}")
        return Life(self.release, self.shape, identity, self.written)


def recorded(programs: Programs, release: str, shape: str, folder: Path) -> Life:
    """Records the life in `folder`, unless an earlier run has done so."""
    record = folder / "life.pickle"
    if not record.exists():
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        recorder = Recorder(programs, release, shape, folder)
        try:
            pickled = pickle.dumps(recorder.record())
        finally:
            recorder.member.stop(signal.SIGKILL)
        shutil.rmtree(recorder.member.dir)
        record.write_bytes(pickled)
    life: Life = pickle.loads(record.read_bytes())
    return life
