"""Lays out the files of a killed member in the forms in which they are examined."""

from dataclasses import dataclass, replace
from pathlib import Path

from harness.bbolt import DB
from harness.cluster import Member
from harness.files import copy
from harness.wal import Wal, remove_spare_segments

from incidents.truth import Truth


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


def keep(member: Member, target: Path) -> list[Evidence]:
    """Copies a killed member with a complete and a purged WAL, with and without its db."""
    complete = keep_as_it_is(member, target.with_name(f"{target.name}-complete"))
    path = target.with_name(f"{target.name}-purged")
    copy(member.dir, path)
    assert Wal(path).purge(), "no raft snapshot allows a purge"
    kept = [complete, describe(path)]
    return kept + [without_db(target.parent, it) for it in kept]


def keep_as_it_is(member: Member, target: Path) -> Evidence:
    remove_spare_segments(member.dir)
    copy(member.dir, target)
    return describe(target)


def without_db(folder: Path, evidence: Evidence) -> Evidence:
    name = f"{evidence.name}-no-db"
    copy(folder / evidence.name, folder / name)
    (folder / name / DB).unlink()
    return replace(evidence, name=name, has_db=False)


def describe(data_dir: Path) -> Evidence:
    entries, commit_before, commit = [], [], 0
    for record in Wal(data_dir).records:
        if record.entry:
            entries.append((record.entry.term, record.index))
            commit_before.append((record.index, commit))
        commit = max(commit, record.commit)
    return Evidence(
        data_dir.name, tuple(entries), commit, commit_before=tuple(commit_before)
    )
