"""Lets one real etcd live through a plot, and keeps its files at each outage.

The times of files and backups are dated back, but the ids of the requests in the WAL
still have the real time.
"""

import gzip
import json
import os
import shutil
import time
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Literal

from harness.bbolt import DB, Db
from harness.cluster import FAST_ELECTIONS, NO_FSYNC, TOKEN, Cluster
from harness.files import PAGE, backdate, copy, overwrite, zero
from harness.peers import Programs
from harness.program import Output, run
from harness.state import Moment
from harness.wal import Wal, remove_spare_segments
from harness.writer import Writer

HOUR, DAY, BUMP = 3600, 86400, 10**9
Event = Literal["founded", "recovered", "restored", "etcdutl", "emptied", "set-back"]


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


def damage(db: Path, how: str) -> None:
    """The file keeps its time."""
    modified = db.stat().st_mtime
    match how:
        case "lost":
            db.unlink()
            return
        case "zeroed":
            zero(db)
        case "cut":
            os.truncate(db, 3 * PAGE)
        case "holed":
            while (at := db.read_bytes().find(b"/app/secrets/s5")) >= 0:
                overwrite(db, at - at % PAGE, bytes(PAGE))
    backdate(db, modified)


class Life:
    def __init__(self, programs: Programs, plot: Plot, folder: Path) -> None:
        self.program, self.plot, self.folder = programs.etcdsnap, plot, folder
        self.data, release = folder / "data", programs.release(f"etcd-{plot.line}")
        self.cluster = Cluster.single(release, self.data, NO_FSYNC, *FAST_ELECTIONS)
        self.member = self.cluster.first
        self.writer = Writer(self.member.client, plot.seed, plot.plain)
        self.history = self.writer.history
        self.log_from = self.last_cut = self.history.empty
        self.parts: list[Part] = []
        self.outages: list[Outage] = []
        steps = plot.steps.split()
        days = sum(step.startswith("day") for step in steps)
        length = days * DAY + (2 * len(steps) + 1) * HOUR
        self.clock = plot.start or time.time() - length

    def record(self) -> list[Outage]:
        for name in "ours", "etcdctl", "gzip":
            (self.folder / name).mkdir()
        with self.cluster:
            self.found()
            for step in self.plot.steps.split():
                method, *arguments = step.split(":")
                getattr(self, method)(*arguments)
        shutil.rmtree(self.data)
        return self.outages

    def etcdsnap(self, *words: str) -> Output:
        env = {"SOURCE_DATE_EPOCH": str(int(self.clock))}
        return run(self.program, *words, cwd=self.folder, env=env)

    def start(self) -> None:
        if not self.member.process:
            self.cluster.start()

    def stop(self) -> Part:
        if self.member.process:
            self.archive()
            self.member.stop()
            remove_spare_segments(self.data)
            if Wal(self.data).purge():
                self.log_from = self.last_cut
            backdate(self.data, self.clock)
        return Part("member", "data", self.history.now, self.clock, True, self.log_from)

    def begin(self, event: Event, source: Moment) -> None:
        self.clock += HOUR
        if self.data.exists():
            backdate(self.data, self.clock)
        self.start()
        seen = self.member.client.observe()
        assert seen.state() == source.state(), f"{event}: etcd serves another state"
        is_bumped = seen.revision > source.revision
        compacted = seen.revision if is_bumped else source.compacted
        begun = replace(source, revision=seen.revision, compacted=compacted)
        self.history.append(begun, source, event=event)
        self.log_from = self.history.now
        self.archive()

    def archive(self) -> None:
        if self.plot.archiver and self.history.now.keys:
            dest = self.folder / "archive"
            self.member.archive(self.program, dest, "--interval=100ms")
            self.parts.append(Part("archive", "archive", self.history.now, self.clock))

    def found(self, event: Event = "founded") -> None:
        self.begin(event, self.history.empty)
        self.writer.write_secrets(100_000 if self.plot.large else 120)
        self.archive()

    def work(self, writes: str = "14") -> None:
        self.start()
        self.clock += HOUR
        self.write(int(writes))

    def write(self, writes: int) -> None:
        """The last four writes follow the compaction, so `--rev` can name them."""
        if not self.plot.plain:
            self.writer.replace_lease()
        for left in reversed(range(writes)):
            self.writer.write_any()
            if left == 4 and not self.plot.plain:
                self.writer.compact(kept_revisions=2)

    def configure(self) -> None:
        """Writes keys that never change, so that every later backup has them."""
        self.start()
        for _ in range(5):
            key = f"/app/config/c{self.history.now.number}"
            self.writer.write(key, self.writer.noise(120))

    def day(self, writes: str = "20") -> None:
        """Ends with a backup in each format, of which a night takes one."""
        self.work(writes)
        self.clock += DAY - HOUR
        saved = self.etcdsnap("save", "ours/", *self.member.connection(), "-w", "json")
        ours = self.folder / json.loads(saved.checked().stdout)["path"]
        plain, packed = (self.folder / it / ours.name for it in ("etcdctl", "gzip"))
        self.member.save(plain)
        packed.write_bytes(gzip.compress(plain.read_bytes(), 1, mtime=int(self.clock)))
        for path in ours, plain, packed:
            backdate(path, self.clock)
        self.parts.append(Part("backup", ours.name, self.history.now, self.clock))

    def purge(self) -> None:
        """Cuts the log, and works until a raft snapshot frees the old segment."""
        self.last_cut = self.stop().moment
        Wal(self.data).cut()
        while self.log_from is not self.last_cut:
            self.start()
            self.write(30)
            self.stop()

    def image(self) -> None:
        image = replace(self.stop(), kind="copy", name=f"image-{len(self.parts)}")
        copy(self.data / "member", self.folder / image.name / "member")
        backdate(self.folder / image.name, self.clock)
        self.parts.append(image)

    def outage(self) -> None:
        member, folder = self.stop(), self.folder / f"outage-{len(self.outages)}"
        for name in ["data", "archive"] if self.plot.archiver else ["data"]:
            copy(self.folder / name, folder / name)
        self.outages.append(Outage(self.plot, folder, member, tuple(self.parts)))

    def exchange(self, old: Part, aside: str) -> None:
        now = time.gmtime(self.clock + HOUR)
        stamp = time.strftime("etcdsnap-old-%Y%m%dT%H%M%SZ", now)
        if aside == "removed":
            shutil.rmtree(self.data / "member")
        else:
            names = {"apply": f"{stamp}/member", "flat": stamp, "old": "member.old"}
            name = names[aside]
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
        self.etcdsnap("recover", "data", "ours", "--data-dir=new")
        # The nights judge that command. The life must go on without a loss anyway.
        if not new.exists() or Db(new / DB).state() != old.moment.state():
            shutil.rmtree(new, ignore_errors=True)
            self.etcdsnap("recover", "spare", "--data-dir=new").checked()
        shutil.rmtree(spare)
        self.exchange(replace(old, intact=False), aside)
        self.begin("recovered", old.moment)

    def restore(self, back: str, billions: str, aside: str = "removed") -> None:
        """Without a bump, etcdutl restores, with the first token."""
        old, bump = self.stop(), int(billions) * BUMP
        earlier = (it for it in self.parts if it.moment in old.moment.lineage)
        backups = [it for it in earlier if it.kind == "backup"]
        source = backups[-int(back) :][0]
        token = f"{TOKEN}-{old.moment.number}" if bump else TOKEN
        flags = ["--data-dir=new", *self.cluster.identity(self.member, token)]
        if bump:
            flags += [f"--bump-revision={bump}", "--mark-compacted"]
            self.etcdsnap("restore", f"ours/{source.name}", *flags).checked()
        else:
            words = ["snapshot", "restore", f"etcdctl/{source.name}", *flags]
            run(self.member.release.etcdutl, *words, cwd=self.folder).checked()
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
        assert image.log_from and image.moment.timeline is self.history.now.timeline
        shutil.rmtree(self.data / "member")
        copy(self.folder / image.name / "member", self.data / "member")
        self.begin("set-back", image.moment)
        self.log_from = image.log_from
