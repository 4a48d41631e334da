"""Reads an intact WAL, and cuts and purges it as etcd does."""

import os
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from harness.protobuf import Fields, fields, varint

METADATA_RECORD, ENTRY_RECORD, STATE_RECORD, CRC_RECORD, SNAPSHOT_RECORD = range(1, 6)
SEGMENT_BYTES, LENGTH_BYTES = 64_000_000, 8
# Fields of InternalRaftRequest.
REQUEST_ID, V2, PUT, DELETE_RANGE, TXN, COMPACTION = 1, 2, 4, 5, 6, 7
LEASE_GRANT, LEASE_REVOKE, ALARM, HEADER = 8, 9, 10, 100


@dataclass
class Entry:
    term: int
    index: int
    # It is empty for a change of members, and for a request of the v2 API.
    request: Fields

    @staticmethod
    def decode(data: bytes) -> Entry:
        entry = fields(data)
        request = {} if entry.get(1) else fields(entry.get(4, b""))
        return Entry(entry[2], entry[3], {} if V2 in request else request)

    @property
    def kind(self) -> int:
        return next((it for it in self.request if it not in (REQUEST_ID, HEADER)), 0)

    @property
    def user(self) -> str:
        name: bytes = fields(self.request.get(HEADER, b"")).get(2, b"")
        return name.decode()


@dataclass(frozen=True)
class Record:
    """`start` and `end` include the length word and the padding."""

    segment: Path
    start: int
    end: int
    kind: int
    crc: int
    data: bytes
    data_offset: int
    entry: Entry | None

    @property
    def index(self) -> int:
        """It is 0 unless the record is an entry."""
        return self.entry.index if self.entry else 0

    @property
    def commit(self) -> int:
        """It is 0 unless the record is a hard state."""
        return fields(self.data).get(3, 0) if self.kind == STATE_RECORD else 0


def segments_of(data_dir: Path) -> list[Path]:
    return sorted(data_dir.glob("member/wal/*.wal"))


def records_of(segment: Path) -> Iterator[Record]:
    start = 0
    with segment.open("rb") as file:
        while length := int.from_bytes(file.read(LENGTH_BYTES)[:4], "little"):
            record = fields(file.read(length + -length % 8)[:length])
            kind, crc, data = record[1], record[2], record.get(3, b"")
            data_offset = start + LENGTH_BYTES + length - len(data)
            entry = Entry.decode(data) if kind == ENTRY_RECORD else None
            end = file.tell()
            yield Record(segment, start, end, kind, crc, data, data_offset, entry)
            start = end


def remove_spare_segments(data_dir: Path) -> None:
    for spare in data_dir.glob("member/wal/*.tmp"):
        spare.unlink()


def crc32c(crc: int, data: bytes) -> int:
    crc ^= 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


class Wal:
    """The WAL of a data dir, as it is now."""

    def __init__(self, data_dir: Path) -> None:
        self.segments = segments_of(data_dir)
        self.records = [it for path in self.segments for it in records_of(path)]
        self.entry_records = [it for it in self.records if it.entry]
        # In the order of the files, including those that a later leader has replaced.
        self.entries = [it.entry for it in self.records if it.entry]
        self.last_index = max((it.index for it in self.entries), default=0)
        self.is_complete = any(it.index == 1 for it in self.entries)

    def last(self, kind: int) -> Record:
        return next(it for it in reversed(self.records) if it.kind == kind)

    def last_name(self) -> tuple[int, int]:
        """The sequence number and the first index of the last segment."""
        sequence, index = self.segments[-1].stem.split("-")
        return int(sequence, 16), int(index, 16)

    def cut(self) -> None:
        """Begins a segment for etcd, which would first want 64 MB of writes."""
        last, crc = self.segments[-1], self.records[-1].crc
        os.truncate(last, self.records[-1].end)
        name = f"{self.last_name()[0] + 1:016x}-{self.entries[-1].index + 1:016x}.wal"
        with last.with_name(name).open("wb") as file:
            for kind in CRC_RECORD, METADATA_RECORD, STATE_RECORD:
                data = b"" if kind == CRC_RECORD else self.last(kind).data
                crc = crc32c(crc, data)
                record = b"\x08" + varint(kind) + b"\x10" + varint(crc)
                record += data and b"\x1a" + varint(len(data)) + data
                padding = -len(record) % 8
                file.write(struct.pack("<I3xB", len(record), padding and 128 | padding))
                file.write(record + bytes(padding))
            file.truncate(SEGMENT_BYTES)

    def purge(self) -> bool:
        """Removes all but the last segment if a committed raft snapshot allows that."""
        first, committed = self.last_name()[1], self.last(STATE_RECORD).commit
        snapshots = (it.data for it in self.records if it.kind == SNAPSHOT_RECORD)
        may_purge = any(first <= fields(it).get(1, 0) <= committed for it in snapshots)
        purged = self.segments[:-1] if may_purge else []
        for segment in purged:
            segment.unlink()
        return bool(purged)
