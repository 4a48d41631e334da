"""Draws damage for a file, mostly at bytes that are in use."""

import os
import random
import tarfile
from dataclasses import dataclass
from pathlib import Path

from harness.bbolt import DB, ELEMENT, META_END, PAGE_HEADER
from harness.files import PAGE, SECTOR, overwrite
from harness.wal import Record

from damage.life import intact_db, intact_wal

FLIP, ZEROED, ZEROED_END = "flip", "zeroed", "zeroed end"
SWAPPED, STALE, CUT, MISSING = "swapped pages", "stale page", "cut", "missing"
TWO_FLIPS = "two flips"
WEIGHTS = {FLIP: 8, TWO_FLIPS: 4, ZEROED: 4, SWAPPED: 2, CUT: 3}


@dataclass(frozen=True)
class Edit:
    kind: str
    path: Path
    # The new bytes by their offset. A cut has no bytes, and ends the file there.
    patches: dict[int, bytes]

    def apply(self, path: Path) -> None:
        if self.kind == MISSING:
            path.unlink()
        for offset, data in self.patches.items():
            if data:
                overwrite(path, offset, data)
            else:
                os.truncate(path, offset)

    def hits(self, record: Record) -> bool:
        return self.path.name == record.segment.name and (
            self.kind == MISSING
            or any(
                at < record.end and (not data or record.start < at + len(data))
                for at, data in self.patches.items()
            )
        )

    def __str__(self) -> str:
        places = [
            f" {len(data)} B at {at}" if len(data) > 1 else f" at {at}"
            for at, data in self.patches.items()
        ]
        return f"{self.path.name[-24:]}: {self.kind}{' and'.join(places)}"


def read(path: Path, offset: int, length: int) -> bytes:
    with path.open("rb") as file:
        return os.pread(file.fileno(), length, offset)


class Target:
    """A file without a known structure. It is still intact."""

    def __init__(self, rng: random.Random, path: Path) -> None:
        self.rng, self.path, self.weights = rng, path, dict(WEIGHTS)
        self.end = path.stat().st_size

    def aim(self) -> int:
        """Headers and checksums are near the ends."""
        anywhere, near = (
            self.rng.randrange(self.end),
            self.rng.randrange(100) % self.end,
        )
        return self.rng.choice([*[anywhere] * 6, near, self.end - 1 - near])

    def aim_twice(self) -> tuple[int, int]:
        return self.aim(), self.aim()

    def aim_cut(self) -> int:
        at = self.aim()
        return at - at % self.rng.choice([1, 1, SECTOR, PAGE])

    def flip(self, at: int) -> Edit:
        byte = read(self.path, at, 1)[0] ^ 1 << self.rng.randrange(8)
        return Edit(FLIP, self.path, {at: bytes([byte])})

    def patches(self, kind: str) -> dict[int, bytes]:
        if kind == ZEROED:
            length = self.rng.choice([SECTOR, PAGE])
            return {self.aim() // length * length: bytes(length)}
        if kind == SWAPPED:
            a, b = (self.aim() // PAGE * PAGE for _ in range(2))
            return {a: read(self.path, b, PAGE), b: read(self.path, a, PAGE)}
        return {self.aim_cut(): b""} if kind == CUT else {}

    def draw(self) -> list[Edit]:
        """Repeats a draw that would leave the file as it is."""
        while True:
            (kind,) = self.rng.choices(list(self.weights), list(self.weights.values()))
            if kind in (FLIP, TWO_FLIPS):
                places = [self.aim()] if kind == FLIP else self.aim_twice()
                return [self.flip(it) for it in sorted(set(places))]
            patches = self.patches(kind)
            if kind in (CUT, MISSING) or any(map(self.changes, patches.items())):
                return [Edit(kind, self.path, patches)]

    def changes(self, patch: tuple[int, bytes]) -> bool:
        at, data = patch
        return not data.startswith(read(self.path, at, len(data)))


class TarTarget(Target):
    """A tar file has no checksums of its files, so they are damaged before packing."""

    def __init__(self, rng: random.Random, path: Path) -> None:
        super().__init__(rng, path)
        self.weights = {FLIP: 1, ZEROED: 1, CUT: 4}
        with tarfile.open(path) as tar:
            self.files = [it for it in tar if it.isfile()]

    def aim(self) -> int:
        return self.rng.choice(self.files).offset + self.rng.randrange(SECTOR)

    def aim_cut(self) -> int:
        (file,) = self.rng.choices(self.files, [it.size**0.25 for it in self.files])
        used = len(read(self.path, file.offset, min(file.size, 1 << 18)).rstrip(b"\0"))
        return file.offset + self.rng.choice([0, *self.rng.sample(range(used), 5)])

    def patches(self, kind: str) -> dict[int, bytes]:
        if kind == ZEROED:
            return {self.rng.choice(self.files).offset: bytes(SECTOR)}
        return super().patches(kind)


class DbTarget(Target):
    def __init__(
        self, rng: random.Random, path: Path, intact: Path, earlier: Path
    ) -> None:
        super().__init__(rng, path)
        self.db, self.earlier = intact_db(intact), sorted(earlier.iterdir())
        self.weights[STALE] = 8

    def page(self) -> int:
        """The pages that the last commits wrote count more."""
        db = self.db
        inner = [page for page, it in db.used.items() if it in ("root", "branch")]
        last = db.buckets[b"key"][-1].offset // PAGE
        groups = [list(db.used), list(db.used), inner, [last], [db.meta, db.meta, 0, 1]]
        return self.rng.choice(self.rng.choice(groups))

    def aim(self) -> int:
        rng, buckets, lot = self.rng, self.db.buckets, self.rng.random()
        if lot < 0.1:
            return super().aim()
        if lot < 0.35:
            start = self.page() * PAGE
            elements = min(len(self.db.elements(start)) * ELEMENT, PAGE - PAGE_HEADER)
            length = META_END if start < 2 * PAGE else PAGE_HEADER + elements
            return start + rng.randrange(length)
        records, small = buckets[b"key"], buckets[b"meta"] + buckets[b"lease"]
        item = rng.choice(rng.choice([records, records, records[-20:], small]))
        # The revision, the key and the numbers come before the value.
        length = len(item.key) + len(item.value)
        return item.offset + rng.randrange(rng.choice([length, min(length, 50)]))

    def patches(self, kind: str) -> dict[int, bytes]:
        if kind != STALE:
            return super().patches(kind)
        at = self.page() * PAGE
        return {at: read(self.rng.choice(self.earlier), at, PAGE).ljust(PAGE, b"\0")}


class WalTarget(Target):
    def __init__(self, rng: random.Random, data_dir: Path, intact: Path) -> None:
        records = intact_wal(intact).records
        segment = rng.choice(rng.choice([records, records[-1:]])).segment
        super().__init__(rng, data_dir / segment.relative_to(intact))
        self.records = [it for it in records if it.segment == segment]
        self.end = self.records[-1].end
        self.weights |= {ZEROED_END: 2, MISSING: 1}

    def record(self) -> int:
        """The db of a killed member lacks the last entries."""
        count = len(self.records)
        return self.rng.randrange(self.rng.choice([0, max(count - 40, 0)]), count)

    def within(self, number: int) -> int:
        record = self.records[min(number, len(self.records) - 1)]
        return self.rng.randrange(record.start, record.end)

    def aim(self) -> int:
        return self.within(self.record())

    def aim_twice(self) -> tuple[int, int]:
        first = self.record()
        second = self.rng.choice([first + 1, first + 1, first + 2, self.record()])
        return self.within(first), self.within(second)

    def aim_cut(self) -> int:
        return self.rng.choice([super().aim_cut(), self.records[self.record()].start])

    def patches(self, kind: str) -> dict[int, bytes]:
        if kind != ZEROED_END:
            return super().patches(kind)
        at = self.aim() // SECTOR * SECTOR
        return {at: bytes(self.end - at)}


def file_among(rng: random.Random, files: list[Path]) -> Target:
    files = [it for it in sorted(files) if it.is_file() and it.stat().st_size]
    (path,) = rng.choices(files, [it.stat().st_size ** 0.5 for it in files])
    target = Target(rng, path)
    target.weights[MISSING] = 3
    return target


def files_of_data_dir(
    rng: random.Random, data_dir: Path, intact: Path, earlier: Path
) -> list[Target]:
    db = DbTarget(rng, data_dir / DB, intact / DB, earlier)
    db.weights[MISSING] = 1
    wal = WalTarget(rng, data_dir, intact)
    raft_snapshot = file_among(rng, sorted(data_dir.glob("member/snap/*.snap"))[-2:])
    groups: list[list[Target]] = [[db], [wal], [db, wal], [raft_snapshot]]
    return rng.choices(groups, [8, 9, 2, 1])[0]
