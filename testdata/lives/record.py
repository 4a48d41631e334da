"""Lets real servers live a life, and packs every file on the way with the record.

python3 -B testdata/lives/record.py PEERS ETCDSNAP NAME...
"""

import json
import shutil
import struct
import subprocess
import sys
import tempfile
from pathlib import Path
from signal import SIGKILL, SIGTERM, Signals
from typing import Any

from clients import Client
from servers import PASSWORD, Member, encoded, wait_for

# The number of members, and the steps: methods of Life, or else of Client.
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


def run(*command: str | Path) -> None:
    done = subprocess.run(command, capture_output=True, check=False)
    assert done.returncode == 0, done


def pack(folder: Path, name: str) -> None:
    packed = Path(__file__).with_name(f"{name}.tar.zst")
    neutral = ["--sort=name", "--mtime=@0", "--owner=0", "--group=0"]
    run("tar", "-I", "zstd -15 --long=25", "-cf", packed, *neutral, "-C", folder, ".")


def trimmed(path: Path) -> bytes:
    """The file without the space that the server allocated in advance."""
    with path.open("rb") as file:
        data = file.read(1 << 20)
    if path.suffix == ".wal":
        data = data.rstrip(b"\0")
    elif path.name == "db":
        (page,) = struct.unpack_from("<I", data, 24)
        marks = (struct.unpack_from("<Q", data, meta + 56)[0] for meta in (0, page))
        data = data[: max(marks) * page]
    assert len(data) < 1_000_000, f"{path} is too large"
    return data


class Life:
    """A cluster, what happens to it, and the files that it leaves."""

    def __init__(self, name: str, peers: Path, etcdsnap: str, work: Path) -> None:
        plot, line = name.split("-")
        size, self.steps = PLOTS[plot]
        self.tools, self.is_34 = peers / f"etcd-3.{line[1:]}", line == "34"
        self.etcdsnap, self.work, self.out = etcdsnap, work, work / "out"
        self.all = [Member(f"m{n + 1}", work) for n in range(size)]
        self.members, self.behind = self.all, self.all[0]
        self.client = Client(name, self.all[0])
        self.history = 0
        self.intervals = ["100ms", "1h"]
        self.inputs: list[dict[str, Any]] = []
        self.backups: list[tuple[Path, int]] = []
        self.archived: dict[str, int] = {}

    def tool(self, name: str) -> str:
        path = self.tools / name
        # 3.4 may be the system's package.
        return name if self.is_34 and not path.exists() else str(path)

    def connection(self) -> list[str]:
        member = self.client.member
        user = [f"--user=root:{PASSWORD}"] if member.token else []
        return [f"--endpoints=http://{member.client}", *user]

    def keep(self, kind: str, name: str, **more: Any) -> Path:
        """Each input has its own folder, because the engine looks beside a path."""
        path = f"{len(self.inputs):02}/{name}"
        when = {"moment": self.client.now, "log": self.client.log}
        self.inputs.append(
            {"path": path, "kind": kind, "history": self.history} | when | more
        )
        (self.out / path).parent.mkdir(parents=True)
        return self.out / path

    def launch(self, *flags: str) -> None:
        for member in self.members:
            # A backend that rarely commits leaves a db far behind its log.
            interval = self.client.rng.choice(self.intervals)
            own = [
                *member.identity(self.members),
                f"--backend-batch-interval={interval}",
            ]
            member.start(self.tool("etcd"), [*own, *flags])
        for member in self.members:
            wait_for(f"the start of {member.name}", member.is_ready)
        self.client.member = next(it for it in self.members if it.is_leader())

    def start(self) -> None:
        self.launch()
        now = self.client.moment
        assert self.client.observe() == (now.revision, now.state)

    def end(self, members: list[Member], how: Signals, word: str) -> None:
        # The leader is last, so that no election follows.
        running = [it for it in members if it.process]
        for member in sorted(running, key=lambda it: it is self.client.member):
            member.stop(how)
        for member in running:
            copy = self.keep("dir", f"{member.name}-{word}")
            for path in member.dir.glob("member/*/*"):
                if path.suffix != ".tmp":
                    target = copy / path.relative_to(member.dir)
                    target.parent.mkdir(parents=True, exist_ok=True)
                    target.write_bytes(trimmed(path))
            if self.client.rng.random() < 0.25:
                shutil.copy(copy / "member/snap/db", self.keep("db", "db"))

    def stop(self) -> None:
        self.end(self.members, SIGTERM, "stopped")

    def kill(self) -> None:
        self.end(self.members, SIGKILL, "killed")

    def lag(self) -> None:
        self.behind = next(it for it in self.members if it is not self.client.member)
        self.end([self.behind], self.client.rng.choice([SIGKILL, SIGTERM]), "behind")

    def backup(self) -> None:
        path = self.work / f"backup{len(self.backups)}.db"
        run(self.tool("etcdctl"), *self.connection(), "snapshot", "save", path)
        self.backups.append((path, self.client.now))
        if self.client.rng.random() < 0.3:
            run(self.etcdsnap, "save", path, self.keep("compressed", "backup.db.zst"))
        else:
            shutil.copy(path, self.keep("snapshot", "backup.db"))

    def archive(self) -> None:
        """Lets the archive catch up with the log, and keeps a copy of it."""
        member, dest = self.client.member, self.work / "archive"
        index = member.position()[1]

        def new_parts() -> dict[str, int]:
            paths = [*dest.glob("*/base-*.zst"), *dest.glob("*/log-*/[0-9]*.piece")]
            last = {
                str(it.relative_to(dest)): int(it.name.split("-")[1]) for it in paths
            }
            return {k: v for k, v in last.items() if k not in self.archived}

        def has_caught_up() -> bool:
            ends = (
                dest / k.split("/")[0] for k, v in new_parts().items() if v >= index
            )
            return any(any(folder.glob("base-*.zst")) for folder in ends)

        command = [self.etcdsnap, "archive", str(member.dir), str(dest)]
        with (self.work / "archive.log").open("ab") as log:
            writer = subprocess.Popen(
                command + self.connection(), stdout=log, stderr=log
            )
        try:
            wait_for("the archive", has_caught_up)
        finally:
            writer.terminate()
            writer.wait()
        # The indexes of an older run may belong to another log.
        newest = max(dest.glob("etcdsnap1-run*")).name
        assert all(part.startswith(newest) for part in new_parts()), new_parts()
        self.archived |= {k: self.client.at_index(v) for k, v in new_parts().items()}
        shutil.copytree(
            dest, self.keep("archive", "archive", parts=dict(self.archived))
        )

    def new_archive(self) -> None:
        shutil.rmtree(self.work / "archive")
        self.archived = {}

    def purge(self) -> None:
        """Fills a segment, and removes it as a server does after a raft snapshot."""
        key = encoded("filler")
        never = {"key": key, "target": "VERSION", "version": 7}
        put = {"request_put": {"key": key, "value": encoded("x" * 1_400_000)}}
        for _ in range(46):
            self.client.member.call("kv/txn", compare=[never], success=[put])
        full = self.client.member.position()[1]
        while self.client.member.position()[1] < full + 35:
            self.client.write()
        for member in self.members:
            if member.process:
                member.sign_in()
                old, _ = sorted(member.dir.glob("member/wal/*.wal"))
                old.unlink()

    def wipe(self) -> None:
        self.history += 1
        self.members = self.all
        for member in self.members:
            shutil.rmtree(member.dir)

    def restore(self, backup: int, bump: int) -> None:
        path, moment = self.backups[backup]
        self.wipe()
        tool = self.tool("etcdctl" if self.is_34 else "etcdutl")
        if bump and self.is_34:
            tool = self.etcdsnap  # etcdctl 3.4.23 cannot bump.
        flags = [f"--bump-revision={bump}", "--mark-compacted"] if bump else []
        for member in self.members:
            run(tool, "snapshot", "restore", path, *member.identity(self.all), *flags)
        self.launch()
        self.client.begin_log(moment)

    def restore_newest(self) -> None:
        self.restore(-1, 0)

    def restore_older(self) -> None:
        self.restore(-2, 0)

    def restore_newest_bumped(self) -> None:
        self.restore(-1, 3_000_000_000)

    def restore_older_bumped(self) -> None:
        self.restore(-2, self.client.rng.choice([1000, 1_000_000_000]))

    def empty(self) -> None:
        self.wipe()
        self.launch()
        self.client.begin_log(0)

    def force(self) -> None:
        self.history += 1
        self.members = [self.behind]
        self.launch("--force-new-cluster")
        self.client.go_back()

    def commit_rarely(self) -> None:
        self.intervals = ["1h"]

    def force_leader(self) -> None:
        """Overrides the last write, whose commit the killed leader had not stored."""
        self.behind, last = self.client.member, self.client.now
        self.force()
        assert self.client.now != last, "no write was overridden"

    def live(self) -> None:
        try:
            for step in ["start", *self.steps.split()]:
                getattr(self if hasattr(self, step) else self.client, step)()
        finally:
            for member in self.all:
                member.stop(SIGKILL)
        record = {"moments": self.client.record(), "inputs": self.inputs}
        (self.out / "record.json").write_text(json.dumps(record))


def main() -> None:
    if len(sys.argv) < 4:
        sys.exit(__doc__)
    peers, etcdsnap, *names = sys.argv[1:]
    for name in names:
        # After a failure, it stays with the servers' logs.
        work = Path(tempfile.mkdtemp(prefix=f"life-{name}-"))
        life = Life(name, Path(peers), etcdsnap, work)
        life.live()
        pack(life.out, name)
        shutil.rmtree(work)
        print(f"{name}: {len(life.client.moments)} moments, {len(life.inputs)} inputs")


if __name__ == "__main__":
    main()
