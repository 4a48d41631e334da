"""Reads and changes the files of a member without etcdsnap."""

import os
import struct
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from outage_clients import State
from watcher import ENTRY_RECORD, fields, frames

METADATA_RECORD, STATE_RECORD, CRC_RECORD, SNAPSHOT_RECORD = 1, 3, 4, 5
SEGMENT_BYTES, LONGEST_LOG = 64_000_000, 2 << 20
PAGE_HEADER, ELEMENT, BUCKET_HEADER, BRANCH_PAGE, REVISION_BYTES = 16, 16, 16, 1, 17
DB = "member/snap/db"


def stored(path: Path) -> State:
    """The keys and leases of a bbolt file."""
    db = memoryview(path.read_bytes())
    (page_size,) = struct.unpack_from("<I", db, 24)

    def items(page: memoryview) -> Iterator[tuple[bytes, bytes]]:
        flags, count = struct.unpack_from("<HH", page, 8)
        for at in range(PAGE_HEADER, PAGE_HEADER + count * ELEMENT, ELEMENT):
            if flags == BRANCH_PAGE:
                (child,) = struct.unpack_from("<8xQ", page, at)
                yield from items(db[child * page_size :])
            else:
                offset, key, value = struct.unpack_from("<4xIII", page, at)
                pair = bytes(page[at + offset :][: key + value])
                yield pair[:key], pair[key:]

    def bucket(header: bytes) -> Iterator[tuple[bytes, bytes]]:
        (root,) = struct.unpack_from("<Q", header)
        return items(
            db[root * page_size :] if root else memoryview(header)[BUCKET_HEADER:]
        )

    metas = [struct.unpack_from("<32x16s16xQ", db, at) for at in (0, page_size)]
    buckets = dict(bucket(max(metas, key=lambda meta: meta[1])[0]))
    state = {}
    for _, value in bucket(buckets[b"lease"]):
        lease = fields(value)
        state[f"lease {lease[1]}"] = str(lease[2])
    for revision, value in bucket(buckets[b"key"]):
        record = fields(value)
        key = record.get(1, b"").decode()
        state[f"key {key}"] = f"{record.get(5, b'').decode()} {record.get(6, 0)}"
        state[f"version {key}"] = str(record.get(4, 0))
        # A deletion has a longer name, and the marker of a bump has no key.
        if len(revision) > REVISION_BYTES or not key:
            del state[f"key {key}"], state[f"version {key}"]
    return state


def copy(source: Path, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    subprocess.run(["cp", "-a", "--sparse=always", source, target], check=True)


def date(path: Path, when: float) -> None:
    """Dates back whatever in `path` is later than `when`."""
    for it in [path, *path.rglob("*")]:
        if it.lstat().st_mtime > when:
            os.utime(it, (when, when), follow_symlinks=False)


def damage(db: Path, how: str) -> None:
    before = db.stat()
    match how:
        case "lost":
            db.unlink()
            return
        case "zeroed":
            os.truncate(db, 0)
            os.truncate(db, before.st_size)
        case "cut":
            os.truncate(db, 3 * 4096)
        case "holed":
            content = bytearray(db.read_bytes())
            while (at := content.find(b"/app/secrets/s5")) >= 0:
                content[at & -4096 : (at & -4096) + 4096] = bytes(4096)
            db.write_bytes(content)
    date(db, before.st_mtime)


def crc32c(crc: int, data: bytes) -> int:
    crc ^= 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def varint(value: int) -> bytes:
    return (
        bytes([value])
        if value < 128
        else bytes([value & 127 | 128]) + varint(value >> 7)
    )


class Log:
    """The last segment of a data dir, as it is now."""

    def __init__(self, data: Path) -> None:
        *self.earlier, self.path = sorted(data.glob("member/wal/*.wal"))
        self.sequence, self.first = (int(it, 16) for it in self.path.stem.split("-"))
        with self.path.open("rb") as file:
            self.frames = [frame for frame, _ in frames(file.read(LONGEST_LOG))]
        self.records: list[dict[int, Any]] = [
            fields(it[8:][: int.from_bytes(it[:4], "little")]) for it in self.frames
        ]

    def last(self, kind: int) -> bytes:
        return next((it[3] for it in reversed(self.records) if it[1] == kind), b"")

    def cut(self) -> None:
        """Begins a segment as etcd does, which would first want 64 MB of writes."""
        index, crc = fields(self.last(ENTRY_RECORD))[3], self.records[-1][2]
        os.truncate(self.path, sum(map(len, self.frames)))
        name = f"{self.sequence + 1:016x}-{index + 1:016x}.wal"
        with self.path.with_name(name).open("wb") as file:
            for kind in CRC_RECORD, METADATA_RECORD, STATE_RECORD:
                data = b"" if kind == CRC_RECORD else self.last(kind)
                crc = crc32c(crc, data)
                record = b"\x08" + varint(kind) + b"\x10" + varint(crc)
                record += data and b"\x1a" + varint(len(data)) + data
                padding = -len(record) % 8
                file.write(struct.pack("<I3xB", len(record), padding and 128 | padding))
                file.write(record + bytes(padding))
            file.truncate(SEGMENT_BYTES)

    def purge(self) -> bool:
        """Removes the earlier segments if a committed raft snapshot allows that."""
        committed = fields(self.last(STATE_RECORD))[3]
        snapshots = (
            fields(it[3]).get(1, 0) for it in self.records if it[1] == SNAPSHOT_RECORD
        )
        if not self.earlier or not any(
            self.first <= it <= committed for it in snapshots
        ):
            return False
        for segment in self.earlier:
            segment.unlink()
        return True

    def flip_a_length(self) -> None:
        """Damages the frame of a late entry, whose content stays intact."""
        entries = [n for n, it in enumerate(self.records) if it[1] == ENTRY_RECORD]
        with self.path.open("rb+") as file:
            file.seek(sum(map(len, self.frames[: entries[-8]])) + 3)
            file.write(b"\x10")
