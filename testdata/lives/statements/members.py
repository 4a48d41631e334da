"""Records real sole members and their snapshots, with what their clients wrote.

Each data dir is copied after a clean stop, and after a kill that leaves the db behind
the WAL. The layout of the pages differs between recordings, so only the recordings of
`--keep` reproduce a draw exactly.
"""

import shutil
from dataclasses import dataclass
from pathlib import Path
from signal import SIGKILL, SIGTERM, Signals

from harness.bbolt import DB, Db
from harness.cluster import FAST_ELECTIONS, Cluster
from harness.files import copy
from harness.peers import LINES, Programs
from harness.state import Moment
from harness.wal import Wal, remove_spare_segments
from harness.writer import Writer

# Without raft snapshots; with them and a complete WAL; with them and a purged WAL.
SHAPES = ("young", "complete", "purged")
STOPS = ("stopped", "killed")
NO_RAFT_SNAPSHOT = "--snapshot-count=100000"


@dataclass(frozen=True)
class Life:
    # The member's id depends on this URL.
    peer: str
    # The moments of `stopped`, `killed`, `older.db` and `snapshot.db`.
    written: dict[str, Moment]


class Recorder:
    def __init__(self, programs: Programs, line: str, shape: str, to: Path) -> None:
        self.shape, self.to = shape, to
        release = programs.release(f"etcd-{line}")
        count = NO_RAFT_SNAPSHOT if shape == "young" else "--snapshot-count=20"
        self.cluster = Cluster.single(release, to / "live", *FAST_ELECTIONS, count)
        self.member = self.cluster.first
        seed = LINES.index(line) * len(SHAPES) + SHAPES.index(shape)
        self.writer = Writer(self.member.client, seed, plain=False)
        self.written: dict[str, Moment] = {}

    def stop(self, how: Signals = SIGTERM) -> None:
        self.member.stop(how)
        remove_spare_segments(self.member.dir)

    def work(self, writes: int) -> None:
        """Sends transactions, plain puts and deletes, and replaces the lease."""
        writer = self.writer
        writer.replace_lease()
        for _ in range(writes):
            writer.plain = writer.rng.random() < 0.3
            if writer.rng.random() < 0.25:
                self.configure()
            else:
                writer.write_any()

    def configure(self) -> None:
        writer = self.writer
        key = f"/app/config/c{writer.rng.randrange(20)}"
        writer.write(key, writer.noise(writer.rng.choice([90, 400, 400, 4000])))

    def save(self, name: str) -> None:
        self.member.save(self.to / name)
        self.written[name] = self.writer.history.now

    def keep(self, name: str) -> None:
        copy(self.member.dir, self.to / name)
        self.written[name] = self.writer.history.now

    def begin_segment(self) -> None:
        self.cluster.begin_segment(SIGTERM)
        self.cluster.start()

    def play(self) -> None:
        self.cluster.start()
        self.writer.write_secrets(1500)
        self.work(30)
        if self.shape != "young":
            self.begin_segment()
        self.work(30)
        self.writer.compact(kept_revisions=10)
        self.save("older.db")
        self.work(15)
        if self.shape == "purged":
            self.stop()
            assert Wal(self.member.dir).purge(), "no raft snapshot allows a purge"
            self.cluster.start()
        if self.shape != "young":
            self.begin_segment()
        self.work(30)
        self.save("snapshot.db")
        self.stop()
        self.keep("stopped")

        # A raft snapshot or the timer would commit the last puts to the db.
        if self.shape == "young":
            Wal(self.member.dir).cut()
        self.cluster.start(NO_RAFT_SNAPSHOT, "--backend-batch-interval=1h")
        self.work(8)
        for _ in range(6):
            self.configure()
        self.stop(SIGKILL)
        self.keep("killed")

    def record(self) -> Life:
        with self.cluster:
            self.play()
        shutil.rmtree(self.member.dir)
        killed = self.to / "killed"
        behind = Wal(killed).last_index - Db(killed / DB).consistent_index
        assert behind >= 6, f"the db of {killed} is not behind its WAL"
        return Life(self.member.peer, self.written)
