"""Lays out the files that an operator finds after an outage."""

import os
import random
import shutil
import sqlite3
import time
from contextlib import closing
from dataclasses import dataclass, replace
from pathlib import Path

from harness.bbolt import DB
from harness.files import PAGE, backdate, copy, flip
from harness.program import run
from harness.wal import Wal

from outages.life import Outage, Part, damage

NAMES = {
    "dated": "etcd-%Y-%m-%d.db",
    "day-first": "etcd-%d-%m-%Y.db",
    "weekday": "etcd-%a.db",
    "rotated": "etcd.db.{age}",
}
NOISE = random.Random(0).randbytes(5000)


@dataclass(frozen=True)
class Night:
    """The files and the first command. These words in `extras` vary the files:

    - `old-copy`, `new-copy`: the backup folder has a copy of the data dir, from early
      in the life or from this outage.
    - `sqlite`, `link`, `certificates`, `age`: it has another program's database, a
      broken link, or a file that looks encrypted with OpenSSL or age.
    - `cut-last`: the newest backup is truncated.
    - `pruned`: only two backups are left.
    - `inside`: the backups are in the data dir.
    - `cp`: the backups have new times, as after a copy in alphabetical order.
    - `tar-data`, `tar-backups`: that input is passed as a tar file.
    - `give-old`, `tidied`: data that was moved aside earlier is an input, or is deleted.
    """

    inputs: str = "data backups"
    db: str = "zeroed"
    tool: str = "ours"
    names: str = "dated"
    extras: str = ""
    command: str = "recover"
    flags: str = ""

    def __str__(self) -> str:
        named = {name: it.replace(" ", ",") for name, it in vars(self).items() if it}
        return " ".join(map("=".join, named.items()))

    def has(self, *extras: str) -> bool:
        return any(it in extras for it in self.extras.split())


class Layout:
    """`paths` are the inputs of the first command, and `parts` what they hold."""

    def __init__(self, outage: Outage, night: Night, folder: Path) -> None:
        self.outage, self.night, self.folder = outage, night, folder
        self.life, self.paths = outage.folder.parent, night.inputs.split()
        self.backups = folder / ("data" if night.has("inside") else "backups")
        self.parts: list[Part] = []
        if "data" in self.paths:
            self.parts += self.data_dir(folder / "data")
        if self.backups.name in self.paths:
            self.backup_folder()
            self.foreign_files()
        if "archive" in self.paths:
            copy(outage.folder / "archive", folder / "archive")
            self.parts += self.kept("archive")
        if night.has("give-old"):
            self.paths += [f"data/{it.name}" for it in self.parts if it.kind == "aside"]
        self.carry()

    def kept(self, kind: str) -> list[Part]:
        return [it for it in self.outage.others if it.kind == kind]

    def data_dir(self, data: Path) -> list[Part]:
        copy(self.outage.folder / "data", data)
        if self.night.db == "behind-flipped-log":
            copy(self.life / self.kept("copy")[-1].name / DB, data / DB)
            # The length of a late entry is damaged, and its content stays intact.
            record = Wal(data).entry_records[-8]
            flip(record.segment, record.start + 3, 4)
        else:
            damage(data / DB, self.night.db)
        asides = self.kept("aside")
        while asides and self.night.has("tidied"):
            shutil.rmtree(data / asides.pop().name)
        backdate(data, self.outage.member.time)
        return [replace(self.outage.member, intact=self.night.db == "intact"), *asides]

    def backup_folder(self) -> None:
        night, backups = self.night, self.kept("backup")
        backups = backups[-2:] if night.has("pruned") else backups
        named = {self.name(it, len(backups) - n): it for n, it in enumerate(backups)}
        self.backups.mkdir(exist_ok=True)
        for name, part in named.items():
            path = self.backups / name
            shutil.copy2(self.life / night.tool / part.name, path)
            is_cut = night.has("cut-last") and part is backups[-1]
            if is_cut:
                os.truncate(path, min(path.stat().st_size // 2, 3 * PAGE))
                backdate(path, part.time)
            self.parts.append(replace(part, name=name, intact=not is_cut))
        if night.has("old-copy"):
            for image in self.kept("copy")[:1]:
                copy(self.life / image.name, self.backups / "before-upgrade")
                self.parts.append(image)
        if night.has("new-copy"):
            crashed = self.data_dir(self.backups / "crashed")
            self.parts += [replace(it, kind="copy") for it in crashed]

    def name(self, backup: Part, age: int) -> str:
        if self.night.tool == "ours":
            return backup.name
        pattern = NAMES[self.night.names].format(age=age)
        name = time.strftime(pattern, time.gmtime(backup.time))
        return name + ".gz" if self.night.tool == "gzip" else name

    def foreign_files(self) -> None:
        if self.night.has("sqlite"):
            with closing(sqlite3.connect(self.backups / "grafana.db")) as db:
                db.executescript("pragma synchronous=off; create table panels(name)")
        if self.night.has("link"):
            (self.backups / "latest.db").symlink_to("gone/etcd.db")
        if self.night.has("certificates"):
            # Without the key, what `openssl enc` writes is noise after this mark.
            (self.backups / "pki.tar.gz.enc").write_bytes(b"Salted__" + NOISE)
        if self.night.has("age"):
            key = "A" * 43
            header = f"age-encryption.org/v1\n-> X25519 C{key[1:]}\n{key}\n--- {key}\n"
            (self.backups / "pki.tar.age").write_bytes(header.encode() + NOISE)
        backdate(self.backups, self.outage.member.time)

    def carry(self) -> None:
        """Changes the files as their way to another machine does."""
        if self.night.has("cp"):
            start = time.time() - 1
            for n, path in enumerate(sorted(self.backups.rglob("*"))):
                os.utime(path, (start + n / 250,) * 2, follow_symlinks=False)
        for name in "data", "backups":
            if self.night.has(f"tar-{name}") and name in self.paths:
                tar = "tar", "--sparse", "-cf", f"{name}.tar", name
                run(*tar, cwd=self.folder).checked()
                shutil.rmtree(self.folder / name)
                self.paths[self.paths.index(name)] = f"{name}.tar"
