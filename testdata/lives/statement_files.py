"""Finds the pages of a db, the records of a WAL and the chunks of a compressed snapshot."""

import hashlib
import itertools
import struct
import subprocess
import zlib
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from outage_files import BRANCH_PAGE, BUCKET_HEADER, ELEMENT, LONGEST_LOG, PAGE_HEADER
from watcher import fields, frames

LEAF_PAGE, BUCKET_FLAG = 2, 1
META_START, META_CHECKSUM, META_END = 16, 72, 80
SECTOR, SHA256_BYTES, LONGEST_DB = 512, 32, 2 << 20
SECTION_MAGIC, SEEK_TABLE_MAGIC, SEEK_FOOTER = 0x184D2A55, 0x184D2A5E, 9


class Corrupt(Exception):
    """The pages of a db do not form the trees that bbolt requires."""


@dataclass(frozen=True)
class Item:
    """A key and its value. `offset` is that of the key in the file."""

    key: bytes
    value: bytes
    offset: int
    is_bucket: bool = False

    @property
    def value_offset(self) -> int:
        return self.offset + len(self.key)


def fnv1a(data: bytes) -> int:
    value = 0xCBF29CE484222325
    for byte in data:
        value = (value ^ byte) * 0x100000001B3 % 2**64
    return value


class Db:
    """A bbolt file, read from its newest valid meta page. Raises `Corrupt`."""

    def __init__(self, path: Path, page_size: int | None = None) -> None:
        if not path.exists():
            raise Corrupt("the file is missing")
        with path.open("rb") as file:
            self.data = file.read(LONGEST_DB)
        self.page_size: int = page_size or self.unpack("<I", 24)[0]
        valid = [page for page in (0, 1) if self.is_valid_meta(page)]
        if not valid:
            raise Corrupt("no meta page is valid")
        self.meta = max(valid, key=lambda it: self.unpack("<64xQ", it * self.page_size))
        root, self.high_water_mark = self.unpack(
            "<32xQ16xQ", self.meta * self.page_size
        )
        # The kind of each used page: "root", "branch", "leaf" or "overflow".
        self.used: dict[int, str] = {}
        names = list(self.tree(root, b"", None))
        self.buckets = {it.key: list(self.bucket(it)) for it in names if it.is_bucket}
        self.used[root] = "root"

    @property
    def size(self) -> int:
        return self.high_water_mark * self.page_size

    @property
    def free(self) -> list[int]:
        return [it for it in range(2, self.high_water_mark) if it not in self.used]

    @property
    def consistent_index(self) -> int:
        meta = self.content().get(b"meta", {})
        return int.from_bytes(meta.get(b"consistent_index", b""), "big")

    def content(self) -> dict[bytes, dict[bytes, bytes]]:
        return {
            name: {it.key: it.value for it in items if not it.is_bucket}
            for name, items in self.buckets.items()
        }

    def unpack(self, layout: str, offset: int) -> tuple[int, ...]:
        if offset + struct.calcsize(layout) > len(self.data):
            raise Corrupt(f"the file ends before offset {offset}")
        return struct.unpack_from(layout, self.data, offset)

    def is_valid_meta(self, page: int) -> bool:
        meta = self.data[page * self.page_size :][:META_END]
        checksum = int.from_bytes(meta[META_CHECKSUM:], "little")
        return checksum == fnv1a(meta[META_START:META_CHECKSUM])

    def bucket(self, item: Item) -> Iterator[Item]:
        (root,) = self.unpack("<Q", item.value_offset)
        if root:
            return self.tree(root, b"", None)
        end = item.value_offset + len(item.value)
        return iter(self.leaf(item.value_offset + BUCKET_HEADER, end))

    def elements(self, start: int) -> range:
        (count,) = self.unpack("<10xH", start)
        first = start + PAGE_HEADER
        return range(first, first + count * ELEMENT, ELEMENT)

    def item(self, offset: int, key_size: int, value_size: int, end: int) -> Item:
        if not key_size or offset + key_size + value_size > min(end, len(self.data)):
            raise Corrupt(f"the item at offset {offset} is not inside its page")
        pair = self.data[offset : offset + key_size + value_size]
        return Item(pair[:key_size], pair[key_size:], offset)

    def leaf(self, start: int, end: int) -> list[Item]:
        items = []
        for at in self.elements(start):
            flags, position, key_size, value_size = self.unpack("<IIII", at)
            item = self.item(at + position, key_size, value_size, end)
            items.append(replace(item, is_bucket=bool(flags & BUCKET_FLAG)))
        return items

    def tree(self, page: int, low: bytes, high: bytes | None) -> Iterator[Item]:
        start = page * self.page_size
        stated, flags, count, overflow = self.unpack("<QHHI", start)
        if stated != page or flags not in (BRANCH_PAGE, LEAF_PAGE):
            raise Corrupt(f"page {page} has a wrong header")
        pages = range(page, page + overflow + 1)
        if pages.stop > self.high_water_mark or any(it in self.used for it in pages):
            raise Corrupt(f"page {page} overlaps another page or the end")
        self.used |= dict.fromkeys(pages, "overflow")
        self.used[page] = "leaf" if flags == LEAF_PAGE else "branch"
        end = pages.stop * self.page_size
        children = []
        if flags == LEAF_PAGE:
            items = self.leaf(start, end)
        else:
            items = []
            for at in self.elements(start):
                position, key_size, child = self.unpack("<IIQ", at)
                items.append(self.item(at + position, key_size, 0, end))
                children.append(child)
        keys = [it.key for it in items]
        is_inside = all(low <= it and (high is None or it < high) for it in keys)
        if keys != sorted(set(keys)) or not is_inside:
            raise Corrupt(f"the keys of page {page} are out of order")
        if flags == LEAF_PAGE:
            yield from items
        elif not count:
            raise Corrupt(f"the branch page {page} is empty")
        for child, key, following in zip(children, keys, [*keys[1:], high]):
            yield from self.tree(child, key, following)


@dataclass(frozen=True)
class WalRecord:
    """`start` and `end` include the length word and the padding."""

    segment: Path
    start: int
    end: int
    data: bytes
    data_offset: int
    # It is 0 unless the record is an entry.
    index: int


class Wal:
    """The records of an intact WAL."""

    def __init__(self, data_dir: Path) -> None:
        self.segments = sorted(data_dir.glob("member/wal/*.wal"))
        self.records: list[WalRecord] = []
        for segment in self.segments:
            with segment.open("rb") as file:
                content, start = file.read(LONGEST_LOG), 0
            for frame, entry in frames(content):
                record = frame[8:][: int.from_bytes(frame[:4], "little")]
                data = fields(record).get(3, b"")
                data_offset = start + 8 + len(record) - len(data)
                end, index = start + len(frame), entry[3] if entry else 0
                self.records.append(
                    WalRecord(segment, start, end, data, data_offset, index)
                )
                start = end
        self.last_index = max(it.index for it in self.records)
        self.is_complete = any(it.index == 1 for it in self.records)

    def has_value(self, value: bytes) -> bool:
        """Short values, such as "on", are too common to be recognised."""
        return len(value) > 16 and any(value in it.data for it in self.records)


def overwrite(path: Path, offset: int, data: bytes) -> bool:
    """Returns whether the file has changed."""
    with path.open("rb+") as file:
        file.seek(offset)
        old = file.read(len(data))
        file.seek(offset)
        file.write(data[: len(old)])
    return old != data[: len(old)]


def flip(path: Path, offset: int, bit: int) -> None:
    with path.open("rb") as file:
        file.seek(offset)
        (byte,) = file.read(1)
    overwrite(path, offset, bytes([byte ^ 1 << bit]))


def has_sha256(snapshot: Path) -> bool:
    return snapshot.exists() and snapshot.stat().st_size % SECTOR == SHA256_BYTES


def renew_sha256(snapshot: Path) -> None:
    if has_sha256(snapshot):
        db = snapshot.read_bytes()[:-SHA256_BYTES]
        snapshot.write_bytes(db + hashlib.sha256(db).digest())


class Compressed:
    """The frames of an intact compressed snapshot (see engine/docs/container.md)."""

    def __init__(self, path: Path) -> None:
        self.path, data = path, path.read_bytes()
        (count,) = struct.unpack_from("<I", data, len(data) - SEEK_FOOTER)
        table = data[-SEEK_FOOTER - 8 * count : -SEEK_FOOTER]
        stored, self.sizes = zip(*struct.iter_unpack("<II", table))
        spans = list(itertools.pairwise([0, *itertools.accumulate(stored)]))
        self.frames = [data[start:end] for start, end in spans]
        self.footer = data[-SEEK_FOOTER:]
        self.chunks = [range(*it) for it, size in zip(spans, self.sizes) if size]
        self.sections = range(self.chunks[-1].stop, len(data))

    def replace(self, old: bytes, new: bytes, page_size: int) -> None:
        """Stores another snapshot of the same length, with right CRCs."""
        frames, chunk_crcs, at = [], b"", 0
        for frame, size in zip(self.frames, self.sizes):
            name, payload = frame[8:12], frame[12:-4]
            if size:
                command = ["zstd", "-qc", "--check", f"--stream-size={size}"]
                frame = subprocess.check_output(command, input=new[at : at + size])
                chunk_crcs, at = chunk_crcs + crc32(frame), at + size
            elif name == b"CCRC":
                frame = section(name, chunk_crcs)
            elif name == b"PCRC":
                starts = range(0, len(new), page_size)
                crcs = (crc32(new[it : it + page_size]) for it in starts)
                frame = section(name, b"".join(crcs))
            elif name == b"INFO":
                hashes = (hashlib.sha256(it).hexdigest().encode() for it in (old, new))
                frame = section(name, payload.replace(next(hashes), next(hashes)))
            frames.append(frame)
        lengths = zip(map(len, frames), self.sizes)
        table = b"".join(struct.pack("<II", *it) for it in lengths) + self.footer
        header = struct.pack("<II", SEEK_TABLE_MAGIC, len(table))
        self.path.write_bytes(b"".join(frames) + header + table)


def crc32(data: bytes) -> bytes:
    return struct.pack("<I", zlib.crc32(data))


def section(name: bytes, payload: bytes) -> bytes:
    body = struct.pack("<II", SECTION_MAGIC, len(payload) + 8) + name + payload
    return body + crc32(body)


def decompress(source: Path, target: Path) -> bool:
    command = ["zstd", "-qdf", "--no-sparse", str(source), "-o", str(target)]
    return not subprocess.run(command, capture_output=True, check=False).returncode
