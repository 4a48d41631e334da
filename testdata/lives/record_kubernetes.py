"""Records 23 days of a real Kubernetes control plane on three members.

The plot has an upgrade, replaced members, torn WAL writes and restores. The members
are built with WAL segments of 128 KiB, which needs Go, and purge them by themselves.
The API server requests a compaction every six seconds. A watch gives the writes, and
the members' WALs give their raft indexes and the leases.
"""

import hashlib
import itertools
import os
import random
import shutil
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from signal import SIGCONT, SIGSTOP, SIGTERM
from typing import Any

from harness.bbolt import DB, Db
from harness.campaign import absolute
from harness.client import FAILURES, Client, wait_for
from harness.cluster import Cluster, Member
from harness.compressed import decompress
from harness.files import SECTOR
from harness.kubernetes import ControlPlane
from harness.outcomes import ObservedEntry, Outcomes
from harness.peers import Programs, Release
from harness.program import run
from harness.recording import Recording, argument_parser
from harness.state import Keys, Moment
from harness.wal import Wal, records_of, segments_of
from harness.watch import Watch

# Methods of Life. A day has a backup, and ends with a copy of each member.
PLOT = """day day tear day day busy_day day upgrade day upgrade upgrade day day
    replace day day replace replace replace day tear busy_day day
    restore day day day busy_day day restore_bumped day day busy_day day"""
SEGMENT_BYTES = 128 << 10
FLAGS = [
    "--election-timeout=3000",
    "--snapshot-count=60",
    "--max-wals=2",
    "--max-snapshots=2",
    "--strict-reconfig-check=false",
]
CORE = "/api/v1/namespaces/default"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"


def with_small_segments(programs: Programs, folder: str, work: Path) -> Release:
    flags = ["-mod=readonly", "-trimpath", "-buildvcs=false", "-ldflags=-s -w"]
    source, env = Path(__file__).parent.parent / "peers" / folder, {"CGO_ENABLED": "0"}
    etcd = work / folder
    build = "go", "build", *flags, f"-o={etcd}", "./small-segments"
    run(*build, cwd=source, env=env).checked()
    return replace(programs.release(folder), etcd=etcd)


def trim(data_dir: Path) -> None:
    """Removes the space that the db and a segment of etcdutl allocate in advance."""
    os.truncate(data_dir / DB, Db(data_dir / DB).size)
    for path in segments_of(data_dir):
        if not (segment := path.read_bytes())[SEGMENT_BYTES - 8 :].strip(b"\0"):
            path.write_bytes(segment[:SEGMENT_BYTES])


def digested(keys: Keys) -> Keys:
    """A digest stands for an object, which is long and binary."""
    digests = {}
    for key, it in keys.items():
        if key.startswith("/registry/"):
            digest = hashlib.sha256(it.value or b"").hexdigest()[:16]
            digests[key] = it._replace(value=digest.encode())
    return keys | digests


class Workload:
    def __init__(self, plane: ControlPlane) -> None:
        self.plane, self.rng = plane, random.Random(0)

    def change(self, folder: str, name: str, **fields: Any) -> bool:
        """Creates, updates or deletes an object. `wait_for` repeats it after a failure."""
        path, body = f"{folder}/{name}", {"metadata": {"name": name}} | fields
        if not self.plane.has(path):
            self.plane.request("POST", folder, body)
        elif self.rng.random() < 0.25:
            self.plane.request("DELETE", path)
        else:
            self.plane.request("PUT", path, body)
        return True

    def configure(self) -> bool:
        name = f"settings-{self.rng.randrange(10)}"
        data = {"text": f"{self.rng.randrange(10**6)} " * self.rng.randrange(1, 300)}
        if self.rng.random() < 0.5:
            return self.change(f"{CORE}/secrets", name, stringData=data)
        return self.change(f"{CORE}/configmaps", name, data=data)

    def deploy(self) -> bool:
        name = f"web-{self.rng.randrange(3)}"
        container = {"name": "web", "image": f"localhost/web:{self.rng.randrange(2)}"}
        labels = {"app": name}
        template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
        spec = {"selector": {"matchLabels": labels}, "template": template}
        replicas = {"replicas": self.rng.randrange(1, 3)}
        return self.change(DEPLOYMENTS, name, spec=spec | replicas)


class Observer:
    """Records the moments of one raft log, from before its first write."""

    def __init__(self, members: list[Member], recording: Recording) -> None:
        self.members, self.recording, self.index = members, recording, 0
        revision, keys = members[0].client.keys()
        self.watch = Watch(revision, timeout=2)
        leases = recording.history.now.leases
        self.outcomes = Outcomes(self.watch.changes, revision, keys, leases)
        self.has_ended = threading.Event()
        threading.Thread(target=self.stay_ahead_of_compactions, daemon=True).start()

    def stay_ahead_of_compactions(self) -> None:
        for member in itertools.cycle(self.members):
            if self.has_ended.wait(0.2):
                return
            # If the member is down or starting, the next one must take over in time.
            with suppress(*FAILURES):
                self.watch.catch_up(Client(member.client.address, timeout=1))

    def catch_up(self, index: int) -> None:
        """Adds the moments up to this committed entry. The WALs must be at rest."""
        wait_for("the watch", lambda: self.watch.catch_up(self.members[0].client))
        entries = [it for member in self.members for it in Wal(member.dir).entries]
        # The entry of the highest term has replaced the others.
        by_index = {it.index: it for it in sorted(entries, key=lambda it: it.term)}
        history, outcomes = self.recording.history, self.outcomes
        for entry in (by_index[it] for it in range(self.index + 1, index + 1)):
            outcomes.decide(ObservedEntry.of(entry))
            now = history.now
            if (outcomes.revision, outcomes.leases) != (now.revision, now.leases):
                history.add(
                    entry=(self.recording.log, entry.term, entry.index),
                    revision=outcomes.revision,
                    keys=digested(outcomes.keys),
                    leases=outcomes.leases,
                )
        self.index = index


class Life:
    """A cluster, what happens to it, and the files that it leaves."""

    def __init__(self, programs: Programs, work: Path) -> None:
        self.etcdsnap, self.work = programs.etcdsnap, work
        older = with_small_segments(programs, "etcd-3.5", work)
        self.newer = with_small_segments(programs, "etcd-3.6", work)
        self.cluster = Cluster.named(older, work, ["cp1", "cp2", "cp3"], *FLAGS)
        self.members, self.client = self.cluster.members, self.cluster.first.client
        self.plane = ControlPlane(programs, "kube-1.34", work)
        self.workload, self.recording = Workload(self.plane), Recording(work / "out")
        self.turns = itertools.cycle([*self.members[1:], self.members[0]])

    def launch(self, members: list[Member], *flags: str) -> None:
        for member in members:
            # One db is behind its log, as on a busy server.
            interval = "5s" if member.name == "cp3" else "100ms"
            self.cluster.launch(member, f"--backend-batch-interval={interval}", *flags)
        # During an upgrade, the cluster version stays behind, so a read must suffice.
        wait_for("the members", lambda: all(it.client.revision() for it in members))

    def observe(self) -> Moment:
        seen = self.client.observe()
        return replace(seen, keys=digested(seen.keys))

    def at_rest(self, action: Callable[[], None] = lambda: None) -> None:
        """Acts while nobody writes, and checks the record against the server."""
        self.plane.signal(SIGSTOP)
        while True:
            position, seen = self.client.position(), self.observe()
            action()
            # A lease may have expired, or a request was under way.
            if all(it.client.position() == position for it in self.members):
                break
        self.observer.catch_up(position[1])
        assert self.recording.history.now.is_like(seen)
        self.plane.signal(SIGCONT)

    def keep(self, kind: str, source: Path) -> None:
        index, members = self.observer.index, sorted(self.client.member_ids())
        more = {"index": index, "members": members}
        source.rename(self.recording.add_input(kind, source.name, **more))

    def save(self) -> None:
        shutil.rmtree(self.work / "backups", ignore_errors=True)
        (self.work / "backups").mkdir()
        member = self.members[len(self.recording.inputs) % 3]
        dest = f"{self.work}/backups/"
        run(self.etcdsnap, "save", *member.connection(), dest).checked()

    def copy(self) -> None:
        """The files of a frozen server are those that a kill would leave."""
        shutil.rmtree(self.work / "copies", ignore_errors=True)
        for member in self.members:
            assert member.process
            member.process.send_signal(SIGSTOP)
            os.waitpid(member.process.pid, os.WUNTRACED)
            copy = self.work / "copies" / member.name
            shutil.copytree(member.dir, copy, ignore=shutil.ignore_patterns("*.tmp"))
            member.process.send_signal(SIGCONT)
            trim(copy)

    def shift(self) -> None:
        wait_for("a Deployment", self.workload.deploy)
        for _ in range(10):
            time.sleep(0.2)
            wait_for("a write", self.workload.configure)

    def day(self, more_shifts: int = 0) -> None:
        self.shift()
        self.at_rest(self.save)
        (backup,) = (self.work / "backups").glob("*.zst")
        self.keep("compressed", backup)
        for _ in range(more_shifts):
            self.shift()
            self.at_rest()
        self.shift()
        self.at_rest(self.copy)
        for member in self.members:
            self.keep("dir", self.work / "copies" / member.name)

    def busy_day(self) -> None:
        self.day(more_shifts=6)

    def upgrade(self) -> None:
        member = next(self.turns)
        member.stop(SIGTERM)
        member.release = self.newer
        self.launch([member])
        self.at_rest()

    def replace(self) -> None:
        member = next(self.turns)
        other = self.cluster.others(member)[0].client
        old = member.client.call("maintenance/status")["header"]["member_id"]
        member.stop(SIGTERM)
        wait_for("a leader", other.revision)
        other.call("cluster/member/remove", ID=old)
        shutil.rmtree(member.dir)
        other.call("cluster/member/add", peerURLs=[member.peer])
        time.sleep(1)  # The new member may ask either of the others for the list.
        self.launch([member], "--initial-cluster-state=existing")
        self.at_rest()

    def tear(self) -> None:
        """A follower loses power when one sector of its next entry is on the disk."""
        leader = self.cluster.leader()
        member = self.cluster.others(leader)[0]
        while not any(member.dir.glob("member/wal/*.broken")):
            member.stop()
            wait_for("a write", self.workload.configure)
            own = Wal(member.dir)
            last = own.records[-1]
            room = SECTOR - last.end % SECTOR
            for it in records_of(segments_of(leader.dir)[-1]):
                if it.index == own.last_index + 1 and it.end - it.start > room + 16:
                    with last.segment.open("rb+") as segment:
                        segment.seek(last.end)
                        segment.write(it.segment.read_bytes()[it.start :][:room])
            self.launch([member])
            self.at_rest()

    def restore(self, *flags: str) -> None:
        self.plane.stop()
        self.observer.has_ended.set()
        backup = [it for it in self.recording.inputs if it["kind"] == "compressed"][-1]
        source = self.recording.folder / backup["path"]
        assert decompress(source, self.work / "source.db")
        self.cluster.restore(self.work / "source.db", *flags)
        self.launch(self.members)
        moment = self.recording.history.moments[backup["moment"]]
        self.recording.begin_log(moment, self.observe())
        self.serve()

    def restore_bumped(self) -> None:
        token = "--initial-cluster-token=new"
        self.restore("--bump-revision=1000000000", "--mark-compacted", token)

    def serve(self) -> None:
        self.observer = Observer(self.members, self.recording)
        endpoints = [it.url for it in self.members]
        self.plane.start(endpoints, "--etcd-compaction-interval=6s", "--event-ttl=20s")
        self.at_rest()

    def live(self) -> None:
        with self.cluster, self.plane:
            self.launch(self.members)
            self.serve()
            for step in PLOT.split():
                getattr(self, step)()
                print(f"{step}: revision {self.client.revision()}", flush=True)


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument("work", type=absolute, help="a folder for the servers")
    options = parser.parse_args()
    options.work.mkdir(exist_ok=True)
    life = Life(Programs(options.peers, options.etcdsnap), options.work)
    life.live()
    life.recording.pack(options.to / "kubernetes.tar.zst")


if __name__ == "__main__":
    main()
