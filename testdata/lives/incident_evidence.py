"""Lays out the files of a killed member in the forms in which they are examined."""

import struct
import zlib
from dataclasses import dataclass
from pathlib import Path

from incident_truth import Truth, read_entries
from outage_files import DB, STATE_RECORD, copy
from servers import Member
from statement_files import LEAF_PAGE, overwrite
from watcher import fields, frames, last_segment


@dataclass(frozen=True)
class Evidence:
    """A data dir or a db file in the folder of an incident."""

    name: str
    # The term and the index of each entry of its WAL.
    entries: tuple[tuple[int, int], ...] = ()
    # The last index that its WAL records as committed.
    commit: int = 0
    has_db: bool = True
    is_damaged: bool = False


@dataclass(frozen=True)
class Incident:
    truth: Truth
    evidence: list[Evidence]


def remove_spare_segments(member: Member) -> None:
    for spare in member.dir.glob("member/wal/*.tmp"):
        spare.unlink()


def keep(member: Member, target: Path) -> list[Evidence]:
    """Copies a killed member with a complete and a purged WAL, with and without its db."""
    remove_spare_segments(member)
    records = (
        fields(frame[8:][: int.from_bytes(frame[:4], "little")])
        for frame, _ in frames(last_segment(member).read_bytes())
    )
    commit = max(fields(it[3]).get(3, 0) for it in records if it[1] == STATE_RECORD)
    kept = []
    for wal in "complete", "purged":
        path = target.with_name(f"{target.name}-{wal}")
        copy(member.dir, path)
        if wal == "purged":
            purge(path)
        entries = tuple((it.term, it.index) for it in read_entries(path))
        without = path.with_name(f"{path.name}-no-db")
        copy(path, without)
        (without / DB).unlink()
        kept.append(Evidence(path.name, entries, commit))
        kept.append(Evidence(without.name, entries, commit, has_db=False))
    return kept


def purge(data_dir: Path) -> None:
    """Removes the first segment, as etcd does once a raft snapshot lies beyond it."""

    def index(path: Path) -> int:
        return int(path.stem.split("-")[1], 16)

    first, second, *_ = sorted(data_dir.glob("member/wal/*.wal"))
    assert max(map(index, data_dir.glob("member/snap/*.snap"))) >= index(second)
    first.unlink()


def zero_leaves(db: Path, value: bytes) -> bool:
    """Zeroes the first page of each leaf, used or free, that has this value."""
    content, at, is_changed = db.read_bytes(), -1, False
    (size,) = struct.unpack_from("<I", content, 24)
    while (at := content.find(value, at + 1)) >= 0:
        for page in range(at // size, 1, -1):
            stated, flags, _, more = struct.unpack_from("<QHHI", content, page * size)
            if (stated, flags) == (page, LEAF_PAGE):
                if page + more >= at // size:
                    is_changed |= overwrite(db, page * size, bytes(size))
                break
    return is_changed


def fingerprint(path: Path) -> dict[str, tuple[int, ...]]:
    """It changes with any write below `path`, even one that was undone."""
    prints: dict[str, tuple[int, ...]] = {}
    for it in [path, *path.rglob("*")]:
        stat, crc = it.stat(), zlib.crc32(it.read_bytes()) if it.is_file() else 0
        prints[str(it)] = (stat.st_size, stat.st_mtime_ns, stat.st_ctime_ns, crc)
    return prints
