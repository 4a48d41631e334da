"""Lays out damaged copies of a life's files in one of the input forms."""

import bz2
import gzip
import lzma
import random
import shutil
import tarfile
import zipfile
import zlib
from collections.abc import Callable
from compression import zstd
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Literal

from harness.bbolt import DB
from harness.files import SECTOR, copy
from harness.program import run
from harness.state import Moment

from damage.edits import (
    DbTarget,
    Edit,
    Target,
    TarTarget,
    file_among,
    files_of_data_dir,
    read,
)
from damage.life import STOPS, Life

COMPRESSORS: dict[str, Callable[[bytes], bytes]] = {
    "gz": partial(gzip.compress, compresslevel=1),
    "zst": partial(zstd.compress, options={zstd.CompressionParameter.checksum_flag: 1}),
    "zlib": partial(zlib.compress, level=1),
    "xz": partial(lzma.compress, preset=0),
    "bz2": partial(bz2.compress, compresslevel=1),
}
SNAPSHOT_PACKINGS = (*COMPRESSORS, "zip", "tar")
# The weight of each form. Only `recover` and `doctor` take those of `COMBINED`.
SINGLE = {
    "data-dir": 20,
    "snap-db": 3,
    "lone-db": 5,
    "snapshot": 3,
    **{f"snapshot.{it}": 1 for it in SNAPSHOT_PACKINGS},
    "compressed-snapshot": 2,
    "data-dir.tar": 6,
    "data-dir.tar.gz": 3,
    "data-dir.tar.zst": 3,
    "data-dir.zip": 2,
    "archive": 7,
}
COMBINED = {
    "two-backups": 6,
    "backup-directory": 3,
    "member-and-backup": 8,
    "member-and-archive": 4,
    "three-members": 12,
}
FORMS = SINGLE | COMBINED
# Beyond this offset, the recorded files have only the zeros that etcd allocates.
USED_BYTES = 1 << 20
Kind = Literal["member", "db", "snapshot", "archive"]


@dataclass
class Source:
    kind: Kind
    intact: Path
    moment: Moment
    # The damage of its files, and that of the file into which they are packed.
    edits: list[Edit] = field(default_factory=list)
    outer_edits: list[Edit] = field(default_factory=list)

    @property
    def db(self) -> Path:
        return self.intact / DB if self.kind == "member" else self.intact

    @property
    def db_edits(self) -> list[Edit]:
        return [it for it in self.edits if it.path.suffix in ("", ".db")]

    @property
    def wal_edits(self) -> list[Edit]:
        return [it for it in self.edits if it.path.suffix == ".wal"]

    @property
    def is_damaged(self) -> bool:
        return bool(self.edits or self.outer_edits)


def write_tar(target: Path, files: list[Path]) -> None:
    """An ordinary tar file. Its zeros are holes on the disk, which saves time."""
    with target.open("wb") as tar:
        for it in files:
            header = tarfile.TarInfo(str(it.relative_to(target.parent)))
            header.size, header.mtime = it.stat().st_size, int(it.stat().st_mtime)
            tar.write(header.tobuf())
            end = tar.tell() + header.size + -header.size % SECTOR
            tar.write(read(it, 0, USED_BYTES).rstrip(b"\0"))
            tar.seek(end)
        tar.write(bytes(2 * SECTOR))


def pack(rng: random.Random, path: Path, packing: str) -> Path:
    """Replaces a file or a data dir with a packed file."""
    target, files = path.with_name(f"{path.name}.{packing}"), [path]
    if path.is_dir():
        files = sorted(path.glob("member/*/*"), reverse=rng.random() < 0.5)
        files.sort(key=lambda it: it.parent.name, reverse=rng.random() < 0.5)
    if packing == "tar":
        write_tar(target, files)
    elif packing == "zip":
        with zipfile.ZipFile(target, "w", zipfile.ZIP_DEFLATED) as file:
            file.write(path, path.name)
    elif path.is_dir():
        names = [it.relative_to(path.parent) for it in files]
        run("tar", "--sparse", "-cf", target, *names, cwd=path.parent).checked()
        target.write_bytes(COMPRESSORS[target.suffix[1:]](target.read_bytes()))
    else:
        target.write_bytes(COMPRESSORS[packing](path.read_bytes()))
    if path.is_dir():
        shutil.rmtree(path)
    else:
        path.unlink()
    return target


class Inputs:
    def __init__(
        self, rng: random.Random, life: Life, recording: Path, work: Path, form: str
    ) -> None:
        self.rng, self.life, self.recording, self.work = rng, life, recording, work
        self.form, self.stop = form, rng.choices(STOPS, [1, 2])[0]
        # A pause of the archiver is a gap even without damage.
        self.is_spared = rng.random() < (0.25 if form == "archive" else 0.06)
        self.sources: list[Source] = []
        self.arguments = self.lay_out()
        # What the undamaged inputs hold.
        self.moment = max((it.moment for it in self.sources), key=lambda it: it.number)

    def __str__(self) -> str:
        damage = [
            f"{it.intact.name} {edit}"
            for it in self.sources
            for edit in it.edits + it.outer_edits
        ]
        has_member = any(self.stop in it.intact.parts for it in self.sources)
        form = f"{self.form}, {self.stop}" if has_member else self.form
        return f"[{self.recording.name}, {form}] {'; '.join(damage) or 'no damage'}"

    def lay_out(self) -> list[str]:
        rng, member = self.rng, f"{self.stop}/cp1"
        form, _, packing = self.form.partition(".")
        any_packing = rng.choice(["", "", *SNAPSHOT_PACKINGS])
        first, second = rng.choices([(1, 0), (0, 1), (1, 1)], [4, 1, 1])[0]
        match form:
            case "data-dir" if packing == "zip":
                self.stop = "killed"
                return [self.add_packed("member", "killed/cp1", "killed.zip")]
            case "data-dir":
                return [self.add("member", member, "cp1", packing)]
            case "snap-db":
                return [f"{self.add('member', member, 'cp1')}/{DB}"]
            case "lone-db":
                return [self.add("db", f"{member}/{DB}", "copy/db")]
            case "snapshot":
                return [self.add("snapshot", "new.db", "new.db", packing)]
            case "compressed-snapshot":
                return [self.add_packed("snapshot", "new.db", "new.db.zst")]
            case "archive":
                return [self.add("archive", "archive", "archive")]
            case "two-backups":
                old = self.add("snapshot", "old.db", "old.db", damage=0)
                return [self.add("snapshot", "new.db", "new.db", any_packing), old]
            case "backup-directory":
                for day, name in enumerate(["old.db", "middle.db", "new.db"]):
                    path = f"backups/etcd-2026-01-0{day + 1}.db"
                    self.add(
                        "snapshot", name, path, any_packing, (0, second, first)[day]
                    )
                return ["backups"]
            case "member-and-backup":
                name = rng.choice(["old.db", "middle.db", "new.db"])
                other = self.add("snapshot", name, name, any_packing, second)
            case "member-and-archive":
                other = self.add("archive", "archive", "archive", damage=second)
            case _:
                names = rng.sample(self.life.members, 3)
                damaged = rng.sample(names, rng.choice([1, 1, 2, 2, 3]))
                return [
                    self.add("member", f"{self.stop}/{it}", it, damage=it in damaged)
                    for it in names
                ]
        packing = rng.choice(["", "", "", "tar", "tar.gz"])
        return [self.add("member", member, "cp1", packing, first), other]

    def damaged(self, targets: list[Target]) -> list[Edit]:
        edits = [] if self.is_spared else [e for it in targets for e in it.draw()]
        for it in edits:
            it.apply(it.path)
        return edits

    def targets(self, source: Source, path: Path) -> list[Target]:
        member = source.intact.name if source.kind == "member" else "cp1"
        earlier = self.recording / "earlier" / member
        if source.kind == "member":
            return files_of_data_dir(self.rng, path, source.intact, earlier)
        if source.kind == "archive":
            return [file_among(self.rng, list(path.rglob("*")))]
        return [DbTarget(self.rng, path, source.intact, earlier)]

    def add(
        self, kind: Kind, name: str, to: str, packing: str = "", damage: int = 1
    ) -> str:
        """Copies a source, damages it before or after packing, and returns its path."""
        source = Source(kind, self.recording / name, self.life.written[name])
        self.sources.append(source)
        copy(source.intact, path := self.work / to)
        is_outside = packing and self.rng.random() < 0.65
        if damage and not is_outside:
            source.edits = self.damaged(self.targets(source, path))
        if packing:
            path = pack(self.rng, path, packing)
        if damage and is_outside:
            target = TarTarget if packing == "tar" else Target
            source.outer_edits = self.damaged([target(self.rng, path)])
        return str(path.relative_to(self.work))

    def add_packed(self, kind: Kind, name: str, packed: str) -> str:
        """For the forms that take too long to pack for each run."""
        copy(self.recording / packed, self.work / packed)
        edits = self.damaged([Target(self.rng, self.work / packed)])
        moment = self.life.written[name]
        self.sources.append(Source(kind, self.recording / name, moment, [], edits))
        return packed
