"""Records the nights of a real Kubernetes control plane on three members.

python3 -B testdata/lives/record_kubernetes.py PEERS ETCDSNAP WORK
"""

import json
import os
import shutil
import struct
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from signal import SIGCONT, SIGKILL, SIGSTOP, SIGTERM
from typing import Any

from control_plane import ControlPlane
from record import pack, run
from servers import Member, wait_for
from watcher import Watcher, frames, last_segment

# Methods of Life. A day has a backup, and ends with a copy of each member.
PLOT = """day day tear day day busy_day day upgrade day upgrade upgrade day day
    replace day day replace replace replace day tear busy_day day
    restore day day day busy_day day restore_bumped day day busy_day day"""
SECTOR_BYTES, PAGE_BYTES, SEGMENT_BYTES = 512, 4096, 128 << 10


def build_server(line: str, work: Path) -> None:
    flags = ["-mod=readonly", "-trimpath", "-buildvcs=false", "-ldflags=-s -w"]
    subprocess.run(
        ["go", "build", *flags, "-o", work / f"etcd-{line}", "./small-segments"],
        cwd=Path(__file__).parent.parent / f"peers/etcd-{line}",
        env=os.environ | {"CGO_ENABLED": "0"},
        check=True,
    )


def trim(data_dir: Path) -> None:
    """Removes the space that the db and a segment of etcdutl allocate in advance."""
    with (data_dir / "member/snap/db").open("rb+") as db:
        metas = db.read(2 * PAGE_BYTES)
        marks = (struct.unpack_from("<Q", metas, at + 56)[0] for at in (0, PAGE_BYTES))
        db.truncate(max(marks) * PAGE_BYTES)
    for path in data_dir.glob("member/wal/*.wal"):
        if not (segment := path.read_bytes())[SEGMENT_BYTES - 8 :].strip(b"\0"):
            path.write_bytes(segment[:SEGMENT_BYTES])


class Life:
    """A cluster, what happens to it, and the files that it leaves."""

    def __init__(self, peers: Path, etcdsnap: Path, work: Path) -> None:
        self.peers, self.etcdsnap = peers, etcdsnap
        self.work, self.out = work, work / "out"
        self.members = [Member(f"cp{n + 1}", work) for n in range(3)]
        self.lines = dict.fromkeys(self.members, "3.5")
        self.endpoints = ",".join(f"http://{it.client}" for it in self.members)
        self.kube = ControlPlane(peers / "kube-1.34", work)
        self.watcher = Watcher(self.members)
        self.inputs: list[dict[str, Any]] = []
        self.turn = 0

    def next_member(self) -> Member:
        self.turn += 1
        return self.members[self.turn % 3]

    def launch(self, members: list[Member], *flags: str) -> None:
        for member in members:
            own = [
                "--election-timeout=3000",
                "--snapshot-count=60",
                "--max-wals=2",
                "--max-snapshots=2",
                "--strict-reconfig-check=false",
                # One db is behind its log, as on a busy server.
                f"--backend-batch-interval={'5s' if member.name == 'cp3' else '100ms'}",
            ]
            etcd = str(self.work / f"etcd-{self.lines[member]}")
            member.start(etcd, [*member.identity(self.members), *own, *flags])
        wait_for(
            "the members",
            lambda: all(it.call("kv/range", key="AA==") for it in members),
        )

    def at_rest(self, action: Callable[[], None] = lambda: None) -> None:
        """Acts while nobody writes, and checks the record against the server."""
        self.kube.signal(SIGSTOP)
        while True:
            position = self.members[0].position()
            seen = self.watcher.observe()
            action()
            # A lease may have expired, or a request was under way.
            if all(it.position() == position for it in self.members):
                break
        self.watcher.catch_up(position[1])
        assert seen == (self.watcher.moment.revision, self.watcher.moment.state)
        self.kube.signal(SIGCONT)

    def keep(self, kind: str, source: Path) -> None:
        path, log = f"{len(self.inputs):02}/{source.name}", self.watcher.log
        listed = self.members[0].call("cluster/member/list")["members"]
        self.inputs.append(
            {
                "path": path,
                "kind": kind,
                "history": log,
                "log": log,
                "moment": self.watcher.now,
                "index": self.watcher.index,
                "members": sorted(int(it["ID"]) for it in listed),
            }
        )
        (self.out / path).parent.mkdir(parents=True)
        source.rename(self.out / path)

    def save(self) -> None:
        shutil.rmtree(self.work / "backups", ignore_errors=True)
        (self.work / "backups").mkdir()
        member = self.members[len(self.inputs) % 3]
        endpoint = f"--endpoints=http://{member.client}"
        run(self.etcdsnap, "save", endpoint, f"{self.work}/backups/")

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
        wait_for("a Deployment", self.kube.deploy)
        for _ in range(10):
            time.sleep(0.2)
            wait_for("a write", self.kube.configure)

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
        member = self.next_member()
        member.stop(SIGTERM)
        self.lines[member] = "3.6"
        self.launch([member])
        self.at_rest()

    def replace(self) -> None:
        member = self.next_member()
        other = next(it for it in self.members if it is not member)
        old = member.call("maintenance/status")["header"]["member_id"]
        member.stop(SIGTERM)
        wait_for("a leader", lambda: bool(other.call("kv/range", key="AA==")))
        other.call("cluster/member/remove", ID=old)
        shutil.rmtree(member.dir)
        other.call("cluster/member/add", peerURLs=[member.peer])
        time.sleep(1)  # The new member may ask either of the others for the list.
        self.launch([member], "--initial-cluster-state=existing")
        self.at_rest()

    def tear(self) -> None:
        """A follower loses power when one sector of its next entry is on the disk."""
        leader = next(it for it in self.members if it.is_leader())
        member = next(it for it in self.members if it is not leader)
        while not any(member.dir.glob("member/wal/*.broken")):
            member.stop(SIGKILL)
            wait_for("a write", self.kube.configure)
            own = list(frames(last_segment(member).read_bytes()))
            end = sum(len(frame) for frame, _ in own)
            last = max((entry[3] for _, entry in own if entry), default=-1)
            room = SECTOR_BYTES - end % SECTOR_BYTES
            for frame, entry in frames(last_segment(leader).read_bytes()):
                if entry and entry[3] == last + 1 and len(frame) > room + 16:
                    with last_segment(member).open("rb+") as segment:
                        segment.seek(end)
                        segment.write(frame[:room])
            self.launch([member])
            self.at_rest()

    def restore(self, *flags: str) -> None:
        self.stop()
        backup = [it for it in self.inputs if it["kind"] == "compressed"][-1]
        source, etcdutl = self.work / "source.db", self.peers / "etcd-3.6/etcdutl"
        run("zstd", "-df", self.out / backup["path"], "-o", source)
        for member in self.members:
            shutil.rmtree(member.dir)
            identity = member.identity(self.members)
            run(etcdutl, "snapshot", "restore", source, *identity, *flags)
        self.launch(self.members)
        self.watcher.begin_log(backup["moment"])
        self.serve()

    def restore_bumped(self) -> None:
        token = "--initial-cluster-token=new"
        self.restore("--bump-revision=1000000000", "--mark-compacted", token)

    def serve(self) -> None:
        self.watcher.follow()
        self.kube.start(self.endpoints)
        self.at_rest()

    def stop(self) -> None:
        self.kube.stop()
        for member in self.members:
            member.stop(SIGKILL)

    def live(self) -> None:
        try:
            self.launch(self.members)
            self.serve()
            for step in PLOT.split():
                getattr(self, step)()
                print(f"{step}: revision {self.watcher.moment.revision}", flush=True)
        finally:
            self.stop()
            record = {"moments": self.watcher.record(), "inputs": self.inputs}
            self.out.mkdir(exist_ok=True)
            (self.out / "record.json").write_text(json.dumps(record))


def main() -> None:
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    peers, etcdsnap, work = (Path(it).absolute() for it in sys.argv[1:])
    work.mkdir(exist_ok=True)
    for line in ("3.5", "3.6"):
        build_server(line, work)
    life = Life(peers, etcdsnap, work)
    life.live()
    pack(life.out, "kubernetes")


if __name__ == "__main__":
    main()
