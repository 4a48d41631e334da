"""Damages one file in a seeded way, and works out what the files can still show."""

import os
import random
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from harness.bbolt import (
    DB,
    ELEMENT,
    META_END,
    META_START,
    PAGE_HEADER,
    SHA256_BYTES,
    Corrupt,
    Db,
    has_sha256,
)
from harness.compressed import Compressed
from harness.files import SECTOR, flip, overwrite, zero
from harness.protobuf import fields
from harness.wal import Record, Wal

STRUCTURE = ("pages", "records", "keyspace")
UNUSED_BYTES = "bytes that the db does not use"
EARLY_PURGE = "a missing first segment that a purge could have removed"


@dataclass
class Damage:
    kind: str = "no damage"
    detail: str = ""
    # "db" (also a snapshot), "wal", "snap", or nothing.
    part: str = ""
    # In each group, at least one check must not pass.
    covered_by: list[tuple[str, ...]] = field(default_factory=list)
    # Why no file can show the damage, if that is so.
    hidden: str = ""
    breaks_db: bool = False

    @property
    def hides_wrong_data(self) -> bool:
        return self.hidden not in ("", UNUSED_BYTES, EARLY_PURGE)

    def __str__(self) -> str:
        return f"{self.kind} ({self.detail})" if self.detail else self.kind


def drawn(rng: random.Random, ways: dict[Callable[[], Damage], int]) -> Damage:
    return rng.choices(list(ways), list(ways.values()))[0]()


class DbDamage:
    """Damage of a db, or of a snapshot that is not compressed."""

    def __init__(self, rng: random.Random, path: Path) -> None:
        self.rng, self.path, self.db = rng, path, Db(path)
        self.had_sha256 = has_sha256(path)

    def in_place(self) -> dict[Callable[[], Damage], int]:
        """The ways that keep the length of the file, with their weights."""
        return {
            self.used_page: 8,
            self.free_page: 2 if self.db.free else 0,
            self.header_bit: 5,
            self.record_bit: 6,
            self.small_bucket_bit: 2,
            self.one_meta: 4,
            self.both_metas: 2,
            self.all_zero: 1,
            self.sha256_bit: 3 if self.had_sha256 else 0,
        }

    def fill(self, page: int) -> str:
        size = self.db.page_size
        noise = self.rng.random() < 0.4
        data = self.rng.randbytes(size) if noise else bytes(size)
        overwrite(self.path, page * size, data)
        return "noise in" if noise else "zeroed"

    def flip(self, start: int, length: int) -> str:
        offset, bit = start + self.rng.randrange(length), self.rng.randrange(8)
        flip(self.path, offset, bit)
        page, within = divmod(offset, self.db.page_size)
        return f"page {page}, byte {within}, bit {bit}"

    def page_of(self, *kinds: str) -> tuple[str, int]:
        kind = self.rng.choice([it for it in kinds if it in self.db.used.values()])
        pages = sorted(page for page, it in self.db.used.items() if it == kind)
        return kind, self.rng.choice(pages)

    def used_page(self) -> Damage:
        kind, page = self.page_of("root", "branch", "leaf", "leaf", "overflow")
        return Damage(f"db: {self.fill(page)} {kind} page", f"page {page}")

    def free_page(self) -> Damage:
        written = [page for page in self.db.free if any(self.db.page(page))]
        page = self.rng.choice(written or self.db.free)
        return Damage(f"db: {self.fill(page)} free page", f"page {page}")

    def header_bit(self) -> Damage:
        kind, page = self.page_of("root", "branch", "leaf", "leaf")
        start = page * self.db.page_size
        elements = len(self.db.elements(start)) * ELEMENT
        parts = [("id", 0, 8), ("flags", 8, 2), ("count", 10, 1), ("overflow", 12, 1)]
        parts.append(("elements", PAGE_HEADER, elements))
        name, offset, length = self.rng.choice(parts)
        where = self.flip(start + offset, length)
        return Damage(f"db: bit in a page's {name}", f"{kind} {where}")

    def record_bit(self) -> Damage:
        item = self.rng.choice(self.db.buckets[b"key"])
        record, lot = fields(item.value), self.rng.random()
        if lot < 0.25:
            name, start, length = "revision", item.offset, len(item.key)
        else:
            name, content = "key", record[1]
            if lot > 0.5 and record.get(5):
                name, content = "value", record[5]
            start, length = item.value_offset + item.value.find(content), len(content)
        return Damage(f"db: bit in a record's {name}", self.flip(start, length))

    def small_bucket_bit(self) -> Damage:
        names = "lease", "meta", "members"
        name = self.rng.choice([it for it in names if self.db.buckets[it.encode()]])
        item = self.rng.choice(self.db.buckets[name.encode()])
        where = self.flip(item.value_offset, len(item.value))
        return Damage(f"db: bit in the bucket {name}", f"{item.key!r}, {where}")

    def spoil_meta(self, page: int) -> str:
        if self.rng.random() < 0.4:
            start = page * self.db.page_size + META_START
            return self.flip(start, META_END - META_START)
        return f"{self.fill(page)} page {page}"

    def one_meta(self) -> Damage:
        page = self.rng.randrange(2)
        age = "newer" if page == self.db.meta else "older"
        return Damage(f"db: {age} meta page", self.spoil_meta(page))

    def both_metas(self) -> Damage:
        return Damage("db: both meta pages", "; ".join(map(self.spoil_meta, (0, 1))))

    def all_zero(self) -> Damage:
        zero(self.path)
        return Damage("db: all zero")

    def sha256_bit(self) -> Damage:
        return Damage("db: bit in the SHA-256", self.flip(self.db.size, SHA256_BYTES))

    def cut(self) -> Damage:
        size = self.rng.randrange(1, self.db.size)
        if self.rng.random() < 0.6:
            size = max(size - size % self.db.page_size, self.db.page_size)
        os.truncate(self.path, size)
        return Damage("db: cut", f"{size} of {self.db.size} bytes are left")

    def empty(self) -> Damage:
        os.truncate(self.path, 0)
        return Damage("db: empty")

    def missing(self) -> Damage:
        self.path.unlink()
        return Damage("db: missing")

    def assessed(self, damage: Damage, wal: Wal | None = None) -> Damage:
        """Compares the damaged file with the intact one."""
        damage.part = "db"
        if has_sha256(self.path):
            damage.covered_by.append(("trailer",))
        try:
            after = Db(self.path, self.db.page_size)
        except Corrupt:
            damage.breaks_db = True
            damage.covered_by.append(("pages",))
            return damage
        old, new = self.db.content(), after.content()
        changed = {name for name in old | new if old.get(name) != new.get(name)}
        is_whole = len(after.data) >= after.size
        if "meta page" in damage.kind or not is_whole or has_sha256(self.path):
            return damage
        if not changed:
            damage.hidden = UNUSED_BYTES
        elif not all(map(is_record, new.get(b"key", {}).values())):
            damage.covered_by.append(STRUCTURE)
        elif wal and wal.is_complete:
            if changed & {b"key", b"lease"}:
                damage.covered_by.append(("against-wal",))
        elif not wal:
            damage.hidden = "changed content in a snapshot without SHA-256"
        else:
            damage.hidden = "changed content beside a purged WAL"
            lost = set(old[b"key"].items()) - set(new.get(b"key", {}).items())
            if lost and all(has_value(wal, fields(it).get(5, b"")) for _, it in lost):
                damage.hidden += " that still has the write"
        return damage


def has_value(wal: Wal, value: bytes) -> bool:
    """Short values, such as "on", are too common to be recognised."""
    return len(value) > 16 and any(value in it.data for it in wal.records)


def is_record(value: bytes) -> bool:
    """Whether a lenient reader of protobuf gets through `value`."""
    try:
        fields(value)
    except IndexError:
        return False
    return True


class WalDamage:
    def __init__(self, rng: random.Random, data_dir: Path) -> None:
        self.rng, self.data_dir, self.wal = rng, data_dir, Wal(data_dir)

    def ways(self) -> dict[Callable[[], Damage], int]:
        return {
            self.data_bit: 4,
            self.length_bit: 2,
            self.zeroed_sector: 4,
            self.cut: 4,
            self.missing_segment: 3 if len(self.wal.segments) > 1 else 0,
            self.missing: 2,
        }

    def entry(self) -> tuple[str, Record]:
        entries = self.wal.entry_records
        age = self.rng.choice(["an early", "a late"])
        return age, self.rng.choice(entries[:-20] if "early" in age else entries[-20:])

    def place(self, record: Record, offset: int) -> str:
        number, count = self.wal.segments.index(record.segment), len(self.wal.segments)
        return (
            f"entry {record.index} of {self.wal.last_index}, "
            f"segment {number + 1} of {count}, offset {offset}"
        )

    def visible(self, kind: str, detail: str = "") -> Damage:
        return Damage(f"wal: {kind}", detail, "wal", [("wal",)])

    def lost_end(self, kind: str, detail: str, first_lost: Record) -> Damage:
        """A crash leaves such a WAL too, so only another file can show the loss."""
        left = self.wal.records[: self.wal.records.index(first_lost)]
        last = max((it.index for it in left), default=0)
        applied = Db(self.data_dir / DB).consistent_index
        detail += f"; the WAL ends at {last}, the db at {applied}"
        if applied > last:
            kind += ", the db is ahead"
            return Damage(f"wal: {kind}", detail, "wal", [("wal", "against-wal")])
        hidden = "a lost end of the WAL that the db has not reached"
        return Damage(f"wal: {kind}, the db is not ahead", detail, "wal", [], hidden)

    def data_bit(self) -> Damage:
        age, record = self.entry()
        offset = record.data_offset + self.rng.randrange(len(record.data))
        flip(record.segment, offset, self.rng.randrange(8))
        return self.visible(f"bit in {age} entry", self.place(record, offset))

    def length_bit(self) -> Damage:
        age, record = self.entry()
        offset, bit = record.start + self.rng.randrange(4), self.rng.randrange(8)
        flip(record.segment, offset, bit)
        kind = f"bit in the length of {age} entry"
        detail = f"{self.place(record, offset)}, bit {bit}"
        if record == self.wal.records[-1]:
            return self.lost_end(kind, detail, record)
        return self.visible(kind, detail)

    def zeroed_sector(self) -> Damage:
        age, record = self.entry()
        start = self.rng.randrange(record.start, record.data_offset + 1)
        start -= start % SECTOR
        overwrite(record.segment, start, bytes(SECTOR))
        kind, detail = f"zeroed sector at {age} entry", self.place(record, start)
        last = self.wal.records[-1]
        if record.segment == last.segment and last.start < start + SECTOR:
            hit = (it for it in self.wal.records if it.segment == record.segment)
            first = next(it for it in hit if it.data_offset + len(it.data) > start)
            return self.lost_end("zeroed last sector", detail, first)
        return self.visible(kind, detail)

    def cut(self) -> Damage:
        _, record = self.entry()
        size, where = record.start, "between records"
        if self.rng.random() < 0.5:
            size = record.data_offset + self.rng.randrange(len(record.data))
            where = "inside a record"
        os.truncate(record.segment, size)
        detail = self.place(record, size)
        if record.segment == self.wal.segments[-1]:
            return self.lost_end(f"last segment cut {where}", detail, record)
        return self.visible(f"earlier segment cut {where}", detail)

    def missing_segment(self) -> Damage:
        segments = self.wal.segments
        segment = self.rng.choice(segments)
        segment.unlink()
        detail = f"segment {segments.index(segment) + 1} of {len(segments)}"
        if segment == segments[-1]:
            first = next(it for it in self.wal.records if it.segment == segment)
            return self.lost_end("last segment missing", detail, first)
        if segment != segments[0]:
            return self.visible("middle segment missing", detail)
        if any(self.data_dir.glob("member/snap/*.snap")):
            return Damage("wal: first segment missing", detail, "wal", [], EARLY_PURGE)
        return self.visible("first segment missing, no raft snapshot", detail)

    def missing(self) -> Damage:
        for segment in self.wal.segments:
            segment.unlink()
        if self.rng.random() < 0.5:
            return self.visible("all segments missing")
        self.wal.segments[0].parent.rmdir()
        return self.visible("all segments missing", "with their directory")


def damage_raft_snapshots(rng: random.Random, files: list[Path]) -> Damage:
    how = rng.choice(["corrupt", "cut", "missing"])
    which = rng.choice(["newest", "all"])
    for file in files[-1:] if which == "newest" else files:
        size = file.stat().st_size
        if how == "corrupt":
            flip(file, rng.randrange(size), rng.randrange(8))
        elif how == "cut":
            os.truncate(file, rng.choice([0, rng.randrange(size)]))
        else:
            file.unlink()
    covered_by: list[tuple[str, ...]] = [] if how == "missing" else [("snap",)]
    return Damage(f"snap: {which} {how}", f"of {len(files)}", "snap", covered_by)


def damage_data_dir(rng: random.Random, data_dir: Path) -> Damage:
    raft_snapshots = sorted(data_dir.glob("member/snap/*.snap"))
    weights = [1, 8, 5, 3 if raft_snapshots else 0]
    match rng.choices(["none", "db", "wal", "snap"], weights)[0]:
        case "db":
            db = DbDamage(rng, data_dir / DB)
            ways = db.in_place() | {db.cut: 3, db.empty: 2, db.missing: 2}
            return db.assessed(drawn(rng, ways), Wal(data_dir))
        case "wal":
            return drawn(rng, WalDamage(rng, data_dir).ways())
        case "snap":
            return damage_raft_snapshots(rng, raft_snapshots)
    return Damage()


def damage_snapshot(rng: random.Random, snapshot: Path) -> Damage:
    if rng.random() < 0.15:
        return Damage()
    db = DbDamage(rng, snapshot)
    return db.assessed(drawn(rng, db.in_place() | {db.cut: 4, db.empty: 1}))


def damage_compressed(rng: random.Random, path: Path, plain: Path) -> Damage:
    """`plain` is a copy of the snapshot in `path`, and may be changed."""
    compressed = Compressed(path)
    how = rng.choice(["none", "inside", "inside", "bit", "sector", "section", "cut"])
    chunk = rng.choice(compressed.chunks)
    offset = rng.choice(compressed.sections if how == "section" else chunk)
    match how:
        case "none":
            return Damage()
        case "inside":
            db, old = DbDamage(rng, plain), plain.read_bytes()
            damage = db.assessed(drawn(rng, db.in_place()))
            compressed.replace(old, plain.read_bytes(), db.db.page_size)
            return damage
        case "sector":
            kind = "zeroed sector in a chunk"
            overwrite(path, offset, bytes(SECTOR))
        case "cut":
            kind, offset = "cut", rng.choice([offset, rng.choice(compressed.sections)])
            os.truncate(path, offset)
        case _:
            kind = "bit in a chunk" if how == "bit" else "bit after the chunks"
            flip(path, offset, rng.randrange(8))
    return Damage(f"zstd: {kind}", f"offset {offset}", "db", [("archive",)])
