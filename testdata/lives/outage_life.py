"""Lets one real etcd live through a plot, and keeps its files at each outage."""

import gzip
import json
import os
import pickle
import shutil
import signal
import subprocess
import time
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Literal

from outage_clients import Clients, Event, Moment, State
from outage_files import DB, Log, copy, damage, date, stored
from servers import Member, wait_for

HOUR, DAY, BUMP = 3600, 86400, 10**9


@dataclass(frozen=True)
class Programs:
    peers: Path
    etcdsnap: Path

    def peer(self, line: str, name: str) -> str:
        name = "etcdctl" if (line, name) == ("3.4", "etcdutl") else name
        path = self.peers / f"etcd-{line}" / name
        return name if line == "3.4" and not path.exists() else str(path)

    def start(self, line: str, member: Member) -> None:
        flags = [
            "--unsafe-no-fsync",
            "--heartbeat-interval=10",
            "--election-timeout=100",
        ]
        member.start(self.peer(line, "etcd"), member.identity([member]) + flags)

        def is_ready() -> bool:
            assert member.process and member.process.poll() is None, (
                f"etcd has exited on {member.dir}"
            )
            return member.is_ready()

        wait_for("etcd", is_ready)

    def served(self, line: str, data: Path) -> State:
        member = lone_member(data)
        try:
            self.start(line, member)
            return member.keys_and_leases()[1]
        finally:
            member.stop(signal.SIGKILL)


def lone_member(data: Path) -> Member:
    """It has its own loopback address, so nothing takes its ports while it is down."""
    member = Member("cp1", data.parent)
    host = "127." + ".".join(str(1 + byte % 254) for byte in os.urandom(3))
    member.dir, member.client, member.peer = data, f"{host}:7379", f"http://{host}:7380"
    return member


@dataclass(frozen=True)
class Plot:
    """Each step is a method of `Life`, with its arguments after colons."""

    steps: str
    line: str = "3.6"
    seed: int = 0
    plain: bool = False
    large: bool = False
    archiver: bool = False
    # By default, the life ends just before now.
    start: float | None = None


@dataclass(frozen=True)
class Part:
    """Files that show a moment. A log has every write after `log_from`."""

    kind: Literal["member", "aside", "copy", "backup", "archive"]
    name: str
    moment: Moment
    time: float
    intact: bool = True
    log_from: Moment | None = None


@dataclass(frozen=True)
class Outage:
    plot: Plot
    folder: Path
    member: Part
    others: tuple[Part, ...]


class Life:
    def __init__(self, programs: Programs, plot: Plot, folder: Path) -> None:
        self.programs, self.plot, self.folder = programs, plot, folder
        self.data = folder / "data"
        self.member = lone_member(self.data)
        self.endpoint = f"--endpoints=http://{self.member.client}"
        self.clients = Clients(self.member, plot.seed, plot.plain)
        self.empty = self.log_from = self.last_cut = self.clients.now
        self.parts: list[Part] = []
        self.outages: list[Outage] = []
        steps = plot.steps.split()
        days = sum(step.startswith("day") for step in steps)
        self.clock = (
            plot.start or time.time() - days * DAY - (2 * len(steps) + 1) * HOUR
        )

    def run(self, *command: str | Path, check: bool = True) -> str:
        env = os.environ | {"SOURCE_DATE_EPOCH": str(int(self.clock))}
        ran = subprocess.run(
            command,
            cwd=self.folder,
            env=env,
            capture_output=True,
            text=True,
            check=False,
        )
        assert not (check and ran.returncode), ran
        return ran.stdout

    def start(self) -> None:
        if not self.member.process:
            self.programs.start(self.plot.line, self.member)

    def stop(self) -> Part:
        if self.member.process:
            self.archive()
            self.member.stop(signal.SIGKILL)
            for spare in self.data.glob("member/wal/*.tmp"):
                spare.unlink()
            if Log(self.data).purge():
                self.log_from = self.last_cut
            date(self.data, self.clock)
        return Part(
            "member", "data", self.clients.now, self.clock, log_from=self.log_from
        )

    def begin(self, event: Event, source: Moment) -> None:
        self.clock += HOUR
        if self.data.exists():
            date(self.data, self.clock)
        self.start()
        revision, state = self.member.keys_and_leases()
        assert state == source.state(), f"{event}: etcd serves another state"
        compacted = revision if revision > source.revision else source.compacted
        self.clients.record(source, event, revision=revision, compacted=compacted)
        self.log_from = self.clients.now
        self.archive()

    def archive(self) -> None:
        """Runs the archiver until it has caught up."""
        if not self.plot.archiver or not self.clients.now.keys:
            return
        dest, index = self.folder / "archive", self.member.position()[1]
        before = set(dest.rglob("*"))
        command = [
            str(self.programs.etcdsnap),
            "archive",
            str(self.data),
            str(dest),
            self.endpoint,
            "--interval=100ms",
        ]
        with (self.folder / "archive.log").open("ab") as log:
            writer = subprocess.Popen(command, stdout=log, stderr=log)

        def has_caught_up() -> bool:
            assert writer.poll() is None, f"the archiver has exited on {dest}"
            for run in dest.glob("etcdsnap1-run*"):
                bases = set(run.glob("base-*.zst"))
                new = {*bases, *run.glob("log-*/[0-9]*.piece")} - before
                if bases and any(int(it.name.split("-")[1]) >= index for it in new):
                    return True
            return False

        try:
            wait_for("the archive", has_caught_up)
        finally:
            writer.terminate()
            writer.wait()
        self.parts.append(Part("archive", "archive", self.clients.now, self.clock))

    def found(self, event: Event = "founded") -> None:
        self.begin(event, self.empty)
        self.clients.found(100_000 if self.plot.large else 120)
        self.archive()

    def work(self, writes: str = "14") -> None:
        self.start()
        self.clock += HOUR
        self.clients.work(int(writes))

    def configure(self) -> None:
        """Writes keys that never change, so that every later backup has them."""
        self.start()
        for _ in range(5):
            self.clients.write(
                f"/app/config/c{self.clients.now.number}", self.clients.noise(120)
            )

    def day(self, writes: str = "20") -> None:
        """Ends with a backup in each format, of which a night takes one."""
        self.work(writes)
        self.clock += DAY - HOUR
        saved = self.run(
            self.programs.etcdsnap, "save", "ours/", self.endpoint, "-w", "json"
        )
        ours = self.folder / json.loads(saved)["path"]
        plain, packed = (self.folder / it / ours.name for it in ("etcdctl", "gzip"))
        self.run(
            self.programs.peer(self.plot.line, "etcdctl"),
            self.endpoint,
            "--dial-timeout=2m",
            "snapshot",
            "save",
            plain,
        )
        packed.write_bytes(gzip.compress(plain.read_bytes(), 1, mtime=int(self.clock)))
        for path in ours, plain, packed:
            date(path, self.clock)
        self.parts.append(Part("backup", ours.name, self.clients.now, self.clock))

    def purge(self) -> None:
        """Cuts the log, and works until a raft snapshot frees the old segment."""
        self.last_cut = self.stop().moment
        Log(self.data).cut()
        while self.log_from is not self.last_cut:
            self.start()
            self.clients.work(30)
            self.stop()

    def image(self) -> None:
        image = replace(self.stop(), kind="copy", name=f"image-{len(self.parts)}")
        copy(self.data / "member", self.folder / image.name / "member")
        date(self.folder / image.name, self.clock)
        self.parts.append(image)

    def outage(self) -> None:
        member, folder = self.stop(), self.folder / f"outage-{len(self.outages)}"
        for name in ["data", "archive"] if self.plot.archiver else ["data"]:
            copy(self.folder / name, folder / name)
        self.outages.append(Outage(self.plot, folder, member, tuple(self.parts)))

    def exchange(self, old: Part, aside: str) -> None:
        stamp = time.strftime(
            "etcdsnap-old-%Y%m%dT%H%M%SZ", time.gmtime(self.clock + HOUR)
        )
        if aside == "removed":
            shutil.rmtree(self.data / "member")
        else:
            name = {"apply": f"{stamp}/member", "flat": stamp, "old": "member.old"}[
                aside
            ]
            while (self.data / name).exists():
                name += ".old"
            (self.data / name).parent.mkdir(exist_ok=True)
            (self.data / "member").rename(self.data / name)
            self.parts.append(replace(old, kind="aside", name=name.split("/")[0]))
        for it in list((self.folder / "new").iterdir()):
            it.rename(self.data / it.name)
        (self.folder / "new").rmdir()

    def recover(self, aside: str = "apply", how: str = "zeroed") -> None:
        old, new, spare = self.stop(), self.folder / "new", self.folder / "spare"
        copy(self.data / "member", spare / "member")
        damage(self.data / DB, how)
        self.run(
            self.programs.etcdsnap,
            "recover",
            "data",
            "ours",
            "--data-dir=new",
            check=False,
        )
        # The nights judge that command. The life must go on without a loss anyway.
        if not new.exists() or stored(new / DB) != old.moment.state():
            shutil.rmtree(new, ignore_errors=True)
            self.run(self.programs.etcdsnap, "recover", "spare", "--data-dir=new")
        shutil.rmtree(spare)
        self.exchange(replace(old, intact=False), aside)
        self.begin("recovered", old.moment)

    def restore(self, back: str, billions: str, aside: str = "removed") -> None:
        """Without a bump, etcdutl restores, with the first token."""
        old, bump = self.stop(), int(billions) * BUMP
        backups = [
            it
            for it in self.parts
            if it.kind == "backup" and it.moment in old.moment.lineage
        ]
        source = backups[-int(back) :][0]
        name, _, peer, cluster, token = self.member.identity([self.member])
        flags = ["--data-dir=new", name, peer, cluster]
        if bump:
            flags += [
                f"{token}-{old.moment.number}",
                f"--bump-revision={bump}",
                "--mark-compacted",
            ]
            self.run(self.programs.etcdsnap, "restore", f"ours/{source.name}", *flags)
        else:
            self.run(
                self.programs.peer(self.plot.line, "etcdutl"),
                "snapshot",
                "restore",
                f"etcdctl/{source.name}",
                token,
                *flags,
            )
        self.exchange(old, aside)
        self.begin("restored" if bump else "etcdutl", source.moment)

    def wipe(self) -> None:
        self.stop()
        shutil.rmtree(self.data)
        self.parts = [it for it in self.parts if it.kind != "aside"]
        self.found("emptied")

    def set_back(self) -> None:
        """Goes back to the last image, which must be of the present history."""
        self.stop()
        image = next(it for it in reversed(self.parts) if it.kind == "copy")
        assert image.log_from and image.moment.history is self.clients.now.history
        shutil.rmtree(self.data / "member")
        copy(self.folder / image.name / "member", self.data / "member")
        self.begin("set-back", image.moment)
        self.log_from = image.log_from


def lived(programs: Programs, plot: Plot, folder: Path) -> list[Outage]:
    """The outages of `plot`, which is lived unless `folder` has them."""
    record = folder / "outages.pickle"
    if record.exists():
        outages: list[Outage] = pickle.loads(record.read_bytes())
        if outages[0].plot == plot:
            return outages
    shutil.rmtree(folder, ignore_errors=True)
    for name in "ours", "etcdctl", "gzip":
        (folder / name).mkdir(parents=True)
    life = Life(programs, plot, folder)
    try:
        life.found()
        for step in plot.steps.split():
            method, *arguments = step.split(":")
            getattr(life, method)(*arguments)
    finally:
        life.member.stop(signal.SIGKILL)
    shutil.rmtree(life.data)
    record.write_bytes(pickle.dumps(life.outages))
    return life.outages
