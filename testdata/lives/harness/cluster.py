"""Starts, stops, saves and restores real members of etcd on the loopback interface."""

import shutil
from collections.abc import Iterable
from pathlib import Path
from signal import SIGKILL, Signals
from typing import Self

from harness.client import PASSWORD, Client, wait_for
from harness.peers import Release, loopback_host, peer_url
from harness.program import Output, Process, Unrecorded, run, spawn
from harness.wal import Wal, remove_spare_segments

FAST_ELECTIONS = ("--heartbeat-interval=10", "--election-timeout=100")
NO_FSYNC = "--unsafe-no-fsync"
TOKEN = "life"


class Member:
    """One server. It keeps its name and addresses, and so its id, through restores."""

    def __init__(self, name: str, data_dir: Path, release: Release) -> None:
        self.name, self.dir, self.release = name, data_dir, release
        self.log = data_dir.with_suffix(".log")
        self.host = loopback_host()
        # The URL that it advertises. It always listens on `host`.
        self.peer = peer_url(self.host)
        self.client = Client(f"{self.host}:7379")
        self.url = f"http://{self.client.address}"
        self.env: dict[str, str] = {}
        self.process: Process | None = None

    def is_running(self) -> bool:
        return bool(self.process and self.process.poll() is None)

    def is_ready(self) -> bool:
        if not self.is_running():
            raise Unrecorded(f"etcd has exited: {self.log_text()[-1000:]}")
        return self.client.is_ready()

    def log_text(self) -> str:
        return self.log.read_text(errors="replace")

    def stop(self, how: Signals = SIGKILL) -> None:
        if self.process:
            self.process.send_signal(how)
            self.process.wait()
            self.process = None

    def connection(self) -> list[str]:
        """The flags with which etcdctl and etcdsnap reach it."""
        user = [f"--user=root:{PASSWORD}"] if self.client.token else []
        return [f"--endpoints={self.url}", *user]

    def save(self, path: Path) -> None:
        flags = [*self.connection(), "--dial-timeout=2m"]
        run(self.release.etcdctl, *flags, "snapshot", "save", path).checked()

    def archive(self, etcdsnap: Path, dest: Path, *flags: str) -> dict[str, int]:
        """Runs the archiver until it has caught up.

        Returns the last index of each new base and piece, by its path in `dest`.
        """

        def parts() -> set[Path]:
            return {*dest.glob("*/base-*.zst"), *dest.glob("*/log-*/[0-9]*.piece")}

        def new_parts() -> dict[str, int]:
            new = sorted(it.relative_to(dest) for it in parts() - before)
            return {str(it): int(it.name.split("-")[1]) for it in new}

        def has_caught_up() -> bool:
            assert archiver.poll() is None, f"the archiver has exited on {dest}"
            runs = (it.split("/")[0] for it, last in new_parts().items() if last >= end)
            return any(any(dest.glob(f"{it}/base-*.zst")) for it in runs)

        before, end = parts(), self.client.position()[1]
        words = ["archive", str(self.dir), str(dest), *self.connection(), *flags]
        archiver = spawn(etcdsnap, *words, log=dest.with_suffix(".log"))
        try:
            wait_for("the archive", has_caught_up)
        finally:
            archiver.terminate()
            archiver.wait()
        return new_parts()


class Cluster:
    """Members with common flags. A `with` block kills all that it has started."""

    def __init__(self, members: list[Member], flags: Iterable[str] = ()) -> None:
        self.members, self.flags = members, list(flags)
        self.started: set[Member] = set()

    @staticmethod
    def named(
        release: Release, work: Path, names: Iterable[str], *flags: str
    ) -> Cluster:
        return Cluster([Member(it, work / it, release) for it in names], flags)

    @staticmethod
    def single(release: Release, data_dir: Path, *flags: str) -> Cluster:
        return Cluster([Member("cp1", data_dir, release)], flags)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for member in self.started:
            member.stop()

    @property
    def first(self) -> Member:
        return self.members[0]

    def others(self, member: Member) -> list[Member]:
        return [it for it in self.members if it is not member]

    def leader(self) -> Member:
        for member in self.members:
            if member.client.is_leader():
                return member
        raise Unrecorded("the cluster has no leader")

    def identity(self, member: Member, token: str = TOKEN) -> list[str]:
        """The flags that a start and a restore share. `member` may be joining."""
        peers = {it.name: it.peer for it in [*self.members, member]}
        return [
            f"--name={member.name}",
            f"--initial-advertise-peer-urls={member.peer}",
            "--initial-cluster=" + ",".join(map("=".join, peers.items())),
            f"--initial-cluster-token={token}",
        ]

    def launch(self, member: Member, *flags: str) -> None:
        """Starts a member without waiting for it. Later flags override earlier ones."""
        self.started.add(member)
        member.process = spawn(
            member.release.etcd,
            f"--data-dir={member.dir}",
            f"--listen-peer-urls={peer_url(member.host)}",
            f"--listen-client-urls={member.url}",
            f"--advertise-client-urls={member.url}",
            "--snapshot-count=25",
            "--bcrypt-cost=4",
            *self.identity(member),
            *self.flags,
            *flags,
            log=member.log,
            env=member.env,
        )

    def start(self, *flags: str, members: list[Member] | None = None) -> None:
        """Starts these members, by default all, and waits until they are ready."""
        for member in members or self.members:
            self.launch(member, *flags)
        self.await_ready(members)

    def await_ready(self, members: list[Member] | None = None) -> None:
        for member in members or self.members:
            wait_for(f"the start of {member.name}", member.is_ready)

    def stop(self, how: Signals = SIGKILL, members: list[Member] | None = None) -> None:
        for member in self.members if members is None else members:
            member.stop(how)

    def wipe(self) -> None:
        self.stop()
        for member in self.members:
            if member.dir.exists():
                shutil.rmtree(member.dir)

    def restore_member(
        self, member: Member, snapshot: Path, *flags: str, tool: Path | None = None
    ) -> Output:
        words = [*self.identity(member), f"--data-dir={member.dir}", *flags]
        tool = tool or member.release.etcdutl
        return run(tool, "snapshot", "restore", snapshot, *words)

    def restore(self, snapshot: Path, *flags: str, tool: Path | None = None) -> None:
        """Replaces the data of all members, and leaves them stopped."""
        self.wipe()
        for member in self.members:
            self.restore_member(member, snapshot, *flags, tool=tool).checked()

    def begin_segment(self, how: Signals = SIGKILL) -> None:
        """Stops all members, and gives each WAL a new segment."""
        self.stop(how)
        for member in self.members:
            remove_spare_segments(member.dir)
            Wal(member.dir).cut()
