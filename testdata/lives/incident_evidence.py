"""Lays out the files of a killed member in the forms in which they are examined."""

import struct
import zlib
from dataclasses import dataclass, replace
from pathlib import Path

from incident_truth import Truth
from outage_files import DB, STATE_RECORD, copy
from servers import Member
from statement_files import LEAF_PAGE, overwrite
from watcher import fields, frames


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
    # The indexes of the entries that damage has hit.
    unreadable: range = range(0)
    # For each index, the commit index that the WAL had recorded before that entry.
    commit_before: tuple[tuple[int, int], ...] = ()
    # A restored cluster counts its entries anew.
    own_truth: Truth | None = None


@dataclass(frozen=True)
class Incident:
    truth: Truth
    evidence: list[Evidence]


def remove_spare_segments(member: Member) -> None:
    for spare in member.dir.glob("member/wal/*.tmp"):
        spare.unlink()


def keep(member: Member, target: Path) -> list[Evidence]:
    """Copies a killed member with a complete and a purged WAL, with and without its db."""
    complete = keep_as_it_is(member, target.with_name(f"{target.name}-complete"))
    path = target.with_name(f"{target.name}-purged")
    copy(member.dir, path)
    purge(path)
    kept = [complete, describe(path)]
    return kept + [without_db(target.parent, it) for it in kept]


def keep_as_it_is(member: Member, target: Path) -> Evidence:
    remove_spare_segments(member)
    copy(member.dir, target)
    return describe(target)


def without_db(folder: Path, evidence: Evidence) -> Evidence:
    name = f"{evidence.name}-no-db"
    copy(folder / evidence.name, folder / name)
    (folder / name / DB).unlink()
    return replace(evidence, name=name, has_db=False)


def describe(data_dir: Path) -> Evidence:
    entries, commit_before, commit = [], [], 0
    for segment in sorted(data_dir.glob("member/wal/*.wal")):
        for frame, entry in frames(segment.read_bytes()):
            record = fields(frame[8:][: int.from_bytes(frame[:4], "little")])
            if entry:
                entries.append((entry[2], entry[3]))
                commit_before.append((entry[3], commit))
            elif record[1] == STATE_RECORD:
                commit = max(commit, fields(record[3]).get(3, 0))
    return Evidence(
        data_dir.name, tuple(entries), commit, commit_before=tuple(commit_before)
    )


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
