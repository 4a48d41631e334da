"""Records a cluster, and keeps its files with what its only client has written.

| path | content |
| --- | --- |
| `stopped/NAME`, `killed/NAME` | data dirs; after the kill, each db lags behind its WAL |
| `earlier/NAME/` | copies of that member's db, for stale pages |
| `old.db`, `middle.db`, `new.db` | snapshots |
| `new.db.zst`, `killed.zip`, `archive` | other forms, for a sole member |
"""

import shutil
import time
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from signal import SIGKILL, SIGTERM, Signals

from harness.bbolt import DB, Db
from harness.cluster import FAST_ELECTIONS, NO_FSYNC, Cluster, Member
from harness.files import copy
from harness.peers import LINES, Programs
from harness.program import run
from harness.state import Moment
from harness.wal import Wal, remove_spare_segments
from harness.writer import Writer

# A sole member with its whole history; one that has compacted its db and purged its
# WAL; and three members with compacted dbs and complete WALs.
SHAPES = ("complete", "purged", "three")
STOPS = ("stopped", "killed")
COMMIT_EACH_WRITE = "--backend-batch-limit=1"
COMMIT_RARELY = ("--snapshot-count=100000", "--backend-batch-interval=1h")

# The recorded files never change, so each process reads them once.
intact_db, intact_wal = cache(Db), cache(Wal)


@dataclass
class Life:
    members: list[str]
    # The point in time that each file or directory holds, by its path.
    written: dict[str, Moment] = field(default_factory=dict)
    # The WALs have the writes after this revision.
    purged_revision: int = 0
    # A time between two writes at which no archiver ran. See `written["pause"]`.
    pause: int = 0


class Recorder:
    def __init__(self, programs: Programs, line: str, shape: str, to: Path) -> None:
        self.etcdsnap, self.shape, self.to = programs.etcdsnap, shape, to
        self.is_sole = shape != "three"
        self.life = Life(["cp1"] if self.is_sole else ["cp1", "cp2", "cp3"])
        flags = [NO_FSYNC, *(FAST_ELECTIONS if self.is_sole else [])]
        release = programs.release(f"etcd-{line}")
        self.cluster = Cluster.named(release, to, self.life.members, *flags)
        self.first = self.cluster.first
        seed = LINES.index(line) * len(SHAPES) + SHAPES.index(shape)
        self.writer = Writer(self.first.client, seed, plain=False)

    def note(self, name: str) -> Path:
        self.life.written[name] = self.writer.history.now
        return self.to / name

    def put(self, size: int) -> None:
        writer = self.writer
        writer.plain = writer.rng.random() < 0.5
        writer.write(f"/app/config/c{writer.rng.randrange(30)}", writer.noise(size))

    def work(self, writes: int) -> None:
        """Sends transactions, plain puts and deletes, and replaces the lease."""
        self.writer.replace_lease()
        for _ in range(writes):
            if self.writer.rng.random() < 0.3:
                self.put(self.writer.rng.choice([30, 90, 400, 400, 4000]))
            else:
                self.writer.write_any()

    def copy_dbs(self) -> None:
        for it in self.cluster.members:
            number = self.writer.history.now.number
            copy(it.dir / DB, self.to / "earlier" / it.name / f"{number:04}")

    def archive(self) -> None:
        if self.is_sole:
            self.first.archive(self.etcdsnap, self.note("archive"), "--interval=100ms")

    def pause(self) -> None:
        if self.is_sole:
            self.note("pause")
            self.life.pause = int(time.time() + 0.05) + 1
            time.sleep(self.life.pause + 0.05 - time.time())

    def stop(self, how: Signals, members: list[Member], name: str = "") -> None:
        """A read makes a member catch up. The leader is last, so no election follows."""
        for it in members:
            assert it.client.revision() == self.writer.history.now.revision
        # A follower may apply an entry before it has stored it.
        time.sleep(0 if self.is_sole else 0.2)
        for it in sorted(members, key=lambda it: it.client.is_leader()):
            it.stop(how)
            remove_spare_segments(it.dir)
            if name:
                copy(it.dir, self.note(f"{name}/{it.name}"))

    def play(self) -> None:
        cluster, members, writer = self.cluster, self.cluster.members, self.writer
        cluster.start(COMMIT_EACH_WRITE)
        writer.write_secrets(900)
        self.archive()
        self.work(40)
        self.first.save(self.note("old.db"))
        self.copy_dbs()
        self.work(10)
        self.stop(SIGTERM, members)
        cluster.begin_segment()
        cut = writer.history.now.revision
        cluster.start(COMMIT_EACH_WRITE)
        self.archive()
        self.work(30)
        self.pause()
        if self.shape != "complete":
            writer.compact(kept_revisions=20)
        self.first.save(self.note("middle.db"))
        self.work(20)
        for _ in range(12):
            self.copy_dbs()
            self.put(30)
        self.first.save(self.note("new.db"))
        self.archive()
        self.stop(SIGTERM, members)
        if self.shape == "purged":
            assert Wal(self.first.dir).purge(), "no raft snapshot allows a purge"
            self.life.purged_revision = cut
        for it in members:
            copy(it.dir, self.note(f"stopped/{it.name}"))

        cluster.start(*COMMIT_RARELY)
        self.work(6)
        # One follower misses the last writes. A deletion would commit them to the db.
        behind = [it for it in members[1:] if not it.client.is_leader()][:1]
        for stopping in behind, [it for it in members if it not in behind]:
            for _ in range(8):
                self.put(writer.rng.choice([30, 90, 400]))
            self.stop(SIGKILL, stopping, "killed")

    def record(self) -> Life:
        with self.cluster:
            self.play()
        for it in self.cluster.members:
            shutil.rmtree(it.dir)
        for name, moment in list(self.life.written.items()):
            if name.startswith(STOPS):
                state = Db(self.to / name / DB).state()
                held = next(it for it in moment.lineage[::-1] if it.state() == state)
                assert (held is moment) == name.startswith("stopped"), name
                self.life.written[f"{name}/{DB}"] = held
        if self.is_sole:
            run(self.etcdsnap, "convert", "new.db", "new.db.zst", cwd=self.to).checked()
            shutil.make_archive(str(self.to / "killed"), "zip", self.to / "killed")
        return self.life
