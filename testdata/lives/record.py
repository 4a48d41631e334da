"""Records the small lives: real servers follow a plot, and every file on the way is kept.

- A `calm` plot has one timeline, with crashes, compactions and purged WALs.
- A `rough` plot also has restores with the old token, --force-new-cluster, and a start
  on an empty data dir.
- In a `forced` plot, --force-new-cluster overrides an acknowledged write.
"""

import random
import shutil
import tempfile
from dataclasses import replace
from pathlib import Path
from signal import SIGKILL, SIGTERM, Signals
from typing import Any

from harness.bbolt import DB, Db
from harness.client import PASSWORD, Client
from harness.cluster import Cluster, Member
from harness.peers import Programs
from harness.program import run
from harness.recording import Recording, argument_parser
from harness.state import Moment, encoded
from harness.wal import segments_of

# It is rewritten but never deleted, so that one key lives through a whole timeline.
ANCHOR = "/anchor"
# The number of members, and the steps: methods of Life, or else of Workload.
PLOTS = {
    "calm1": (
        1,
        """write backup archive write kill start write compact backup user backup lease
        archive stop start delete_range kill start write backup purge compact archive
        kill start write backup write compact archive stop start purge compact backup
        switch_auth backup archive kill""",
    ),
    "calm3": (
        3,
        """write backup archive write lag write backup kill start write compact archive
        backup lag user lease stop start purge compact backup archive write lag
        delete_range archive kill start write compact backup lag switch_auth kill""",
    ),
    "forced3": (
        3,
        """write backup stop commit_rarely start write archive put kill force_leader
        put backup kill start write compact backup stop""",
    ),
    "rough1": (
        1,
        """write backup archive write repeat backup archive stop restore_newest archive
        stop start repeat kill start write backup write compact backup archive kill
        restore_older_bumped backup delete_range kill start write backup purge compact
        new_archive archive kill force write backup user backup stop restore_older
        write kill start purge compact backup stop empty stop start write backup
        new_archive archive write kill""",
    ),
    "rough3": (
        3,
        """write backup write archive backup lag write kill restore_older repeat lag
        write backup archive purge compact backup stop restore_newest_bumped write
        backup new_archive archive lag write backup kill force write backup kill start
        purge compact backup switch_auth backup switch_auth stop empty write kill""",
    ),
}


class Workload:
    """The only writer. It records what the server shows after each request."""

    def __init__(self, seed: str, client: Client, recording: Recording) -> None:
        self.rng, self.client = random.Random(seed), client
        self.recording, self.history = recording, recording.history

    def observe(self) -> Moment:
        return replace(self.client.observe(), access=self.client.access())

    def send(self, path: str, **body: Any) -> None:
        term, before = self.client.position()
        self.client.call(path, **body)
        if path in ("auth/enable", "auth/disable"):
            self.client.sign_in()
        else:
            assert self.client.position() == (term, before + 1), "another entry"
        now, seen = self.history.now, self.client.observe()
        # Reading the users and roles leaves entries in the log.
        access = self.client.access() if path.startswith("auth/") else now.access
        if not now.is_like(seen := replace(seen, access=access)):
            self.history.append(seen, entry=(self.recording.log, term, before + 1))

    def named(self, kind: str) -> list[str]:
        items = (item.partition(" ") for item in sorted(self.history.now.state()))
        return [name for of, _, name in items if of == kind and name != "root"]

    def key(self) -> str:
        return f"/{self.rng.choice('abcd')}/{self.rng.randrange(8)}"

    def putting(self, key: str) -> dict[str, str]:
        # The long values spread the records over several pages.
        long = f"{self.rng.randrange(1000):03}-" * 60
        value = self.rng.choice(["on", "on", "off", long, long])
        put = {"key": encoded(key), "value": encoded(value)}
        if key != ANCHOR and self.named("lease") and self.rng.random() < 0.2:
            put["lease"] = self.rng.choice(self.named("lease"))
        return put

    def put(self) -> None:
        is_due = ANCHOR not in self.named("key") or self.rng.random() < 0.1
        self.send("kv/put", **self.putting(ANCHOR if is_due else self.key()))

    def repeat(self) -> None:
        """A write that every history has."""
        self.send("kv/put", key=encoded("/leader"), value=encoded("me"))

    def delete(self) -> None:
        self.send("kv/deleterange", key=encoded(self.key()))

    def delete_range(self) -> None:
        live = [key for key in self.named("key") if key[2] == "/"]
        folder = self.rng.choice(live or ["/a"])[:2]
        start, end = encoded(f"{folder}/"), encoded(f"{folder}0")
        self.send("kv/deleterange", key=start, range_end=end)

    def transact(self) -> None:
        key = self.key()
        kvs = self.client.call("kv/range", key=encoded(key)).get("kvs", [{}])
        seen = int(kvs[0].get("mod_revision", 0)) + (self.rng.random() < 0.25)
        self.send(
            "kv/txn",
            compare=[{"key": encoded(key), "target": "MOD", "mod_revision": seen}],
            success=[{"request_put": self.putting(it)} for it in (key, "/last")],
            failure=[{"request_delete_range": {"key": encoded("/last")}}],
        )

    def lease(self) -> None:
        if len(self.named("lease")) > self.rng.randrange(1, 3):
            self.send("lease/revoke", ID=self.rng.choice(self.named("lease")))
        else:
            self.send("lease/grant", ID=self.rng.randrange(1, 10**6), TTL=86400)

    def user(self) -> None:
        users, roles = self.named("user"), self.named("role")
        new, kind = len(self.history.moments), self.rng.randrange(4)
        if not roles:
            self.send("auth/role/add", name=f"r{new}")
        elif len(users) > 2:
            self.send("auth/user/delete", name=users[0])
        elif kind == 0:
            permission = {"key": encoded(f"/{new}")}
            self.send("auth/role/grant", name=roles[0], perm=permission)
        elif kind == 1 and users and not self.history.now.state()[f"user {users[-1]}"]:
            self.send("auth/user/grant", user=users[-1], role=roles[0])
        else:
            # A replay of 3.4's log would spend most of a draw on hashing passwords.
            self.send("auth/user/add", name=f"u{new}", options={"no_password": True})

    def switch_auth(self) -> None:
        if "user root" not in self.history.now.state():
            self.send("auth/user/add", name="root", password=PASSWORD)
            self.send("auth/role/add", name="root")
            self.send("auth/user/grant", user="root", role="root")
        self.send("auth/disable" if self.client.token else "auth/enable")

    def compact(self) -> None:
        revision = self.history.now.revision - self.rng.randrange(3)
        self.client.compact(revision)

    def write(self) -> None:
        """Sends some requests of all kinds."""
        kinds = [self.put] * 12 + [self.transact] * 4 + [self.repeat, self.delete] * 2
        kinds += [self.lease, self.lease, self.user, self.delete_range]
        self.put()
        for _ in range(self.rng.randrange(12, 28)):
            self.rng.choice(kinds)()
        self.put()


def trimmed(path: Path) -> bytes:
    """The file without the space that etcd allocates in advance. The tests add it again."""
    with path.open("rb") as file:
        data = file.read(1 << 20)
    if path.suffix == ".wal":
        data = data.rstrip(b"\0")
    elif path.name == "db":
        data = data[: Db(path).size]
    assert len(data) < 1_000_000, f"{path} is too large"
    return data


class Life:
    """A cluster, what happens to it, and the files that it leaves."""

    def __init__(self, name: str, programs: Programs, work: Path) -> None:
        plot, line = name.split("-")
        size, self.steps = PLOTS[plot]
        self.etcdsnap, self.work, self.is_34 = programs.etcdsnap, work, line == "34"
        release = programs.release(f"etcd-3.{line[1:]}")
        self.cluster = Cluster.named(release, work, [f"m{n + 1}" for n in range(size)])
        self.all = self.cluster.members
        self.leader = self.behind = self.cluster.first
        self.recording = Recording(work / "out")
        self.history, self.keep = self.recording.history, self.recording.add_input
        self.workload = Workload(name, self.leader.client, self.recording)
        self.rng = self.workload.rng
        self.intervals = ["100ms", "1h"]
        self.backups: list[tuple[Path, Moment]] = []
        self.archived: dict[str, int] = {}

    def launch(self, *flags: str) -> None:
        for member in self.cluster.members:
            # A backend that rarely commits leaves a db far behind its log.
            interval = f"--backend-batch-interval={self.rng.choice(self.intervals)}"
            self.cluster.launch(member, interval, *flags)
        self.cluster.await_ready()
        self.leader = self.cluster.leader()
        self.workload.client = self.leader.client

    def start(self) -> None:
        self.launch()
        assert self.history.now.is_like(self.workload.observe())

    def end(self, members: list[Member], how: Signals, word: str) -> None:
        # The leader is last, so that no election follows.
        running = [it for it in members if it.process]
        for member in sorted(running, key=lambda it: it is self.leader):
            member.stop(how)
        for member in running:
            copy = self.keep("dir", f"{member.name}-{word}")
            for path in member.dir.glob("member/*/*"):
                if path.suffix != ".tmp":
                    target = copy / path.relative_to(member.dir)
                    target.parent.mkdir(parents=True, exist_ok=True)
                    target.write_bytes(trimmed(path))
            if self.rng.random() < 0.25:
                shutil.copy(copy / DB, self.keep("db", "db"))

    def stop(self) -> None:
        self.end(self.cluster.members, SIGTERM, "stopped")

    def kill(self) -> None:
        self.end(self.cluster.members, SIGKILL, "killed")

    def lag(self) -> None:
        self.behind = self.cluster.others(self.leader)[0]
        self.end([self.behind], self.rng.choice([SIGKILL, SIGTERM]), "behind")

    def backup(self) -> None:
        path = self.work / f"backup{len(self.backups)}.db"
        self.leader.save(path)
        self.backups.append((path, self.history.now))
        if self.rng.random() < 0.3:
            compressed = self.keep("compressed", "backup.db.zst")
            run(self.etcdsnap, "save", path, compressed).checked()
        else:
            shutil.copy(path, self.keep("snapshot", "backup.db"))

    def archive(self) -> None:
        """Lets the archive catch up with the log, and keeps a copy of it."""
        dest = self.work / "archive"
        parts = self.leader.archive(self.etcdsnap, dest)
        # The indexes of an older run may belong to another log.
        newest = max(dest.glob("etcdsnap1-run*")).name
        assert all(it.startswith(newest) for it in parts), parts
        self.archived |= {k: self.moment_after(v).number for k, v in parts.items()}
        kept = self.keep("archive", "archive", parts=dict(self.archived))
        shutil.copytree(dest, kept)

    def moment_after(self, index: int) -> Moment:
        """The moment after this entry of the present log."""
        lineage = reversed(self.history.now.lineage)
        return next(it for it in lineage if not it.entry or it.entry[2] <= index)

    def new_archive(self) -> None:
        shutil.rmtree(self.work / "archive")
        self.archived = {}

    def purge(self) -> None:
        """Fills a segment, and removes it as a server does after a raft snapshot."""
        key = encoded("filler")
        never = {"key": key, "target": "VERSION", "version": 7}
        put = {"request_put": {"key": key, "value": encoded("x" * 1_400_000)}}
        client = self.leader.client
        for _ in range(46):
            client.call("kv/txn", compare=[never], success=[put])
        full = client.position()[1]
        while client.position()[1] < full + 35:
            self.workload.write()
        for member in self.cluster.members:
            if member.process:
                member.client.sign_in()
                old, _ = segments_of(member.dir)
                old.unlink()

    def restore(self, backup: int, bump: int) -> None:
        path, moment = self.backups[backup]
        flags = [f"--bump-revision={bump}", "--mark-compacted"] if bump else []
        # etcdctl 3.4.23 cannot bump.
        tool = self.etcdsnap if bump and self.is_34 else None
        self.cluster.members = self.all
        self.cluster.restore(path, *flags, tool=tool)
        self.launch()
        self.recording.begin_log(moment, self.workload.observe())

    def restore_newest(self) -> None:
        self.restore(-1, 0)

    def restore_older(self) -> None:
        self.restore(-2, 0)

    def restore_newest_bumped(self) -> None:
        self.restore(-1, 3_000_000_000)

    def restore_older_bumped(self) -> None:
        self.restore(-2, self.rng.choice([1000, 1_000_000_000]))

    def empty(self) -> None:
        self.cluster.members = self.all
        self.cluster.wipe()
        self.launch()
        self.recording.begin_log(self.history.empty, self.workload.observe())

    def force(self) -> None:
        """Goes back to the moment from which the forced member continues."""
        self.recording.timeline += 1
        self.cluster.members = [self.behind]
        self.launch("--force-new-cluster")
        seen, lineage = self.workload.observe(), reversed(self.history.now.lineage)
        self.history.now = next(it for it in lineage if it.is_like(seen))
        term = (self.recording.log, self.leader.client.position()[0])
        # Otherwise a term and an index would name two entries.
        assert all(it.entry[:2] < term for it in self.history.moments if it.entry)

    def commit_rarely(self) -> None:
        self.intervals = ["1h"]

    def force_leader(self) -> None:
        """Overrides the last write, whose commit the killed leader had not stored."""
        self.behind, last = self.leader, self.history.now
        self.force()
        assert self.history.now is not last, "no write was overridden"

    def live(self) -> None:
        with self.cluster:
            for step in ["start", *self.steps.split()]:
                getattr(self if hasattr(self, step) else self.workload, step)()


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument("names", nargs="+", help="a plot and a release, as calm1-35")
    options = parser.parse_args()
    for name in options.names:
        # After a failure, it stays with the servers' logs.
        work = Path(tempfile.mkdtemp(prefix=f"life-{name}-"))
        life = Life(name, Programs(options.peers, options.etcdsnap), work)
        life.live()
        life.recording.pack(options.to / f"{name}.tar.zst")
        shutil.rmtree(work)


if __name__ == "__main__":
    main()
