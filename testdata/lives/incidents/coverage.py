"""Checks the gaps that an answer with `--past` names."""

from collections.abc import Iterator

from harness.program import Json
from harness.rows import gaps_of, is_within
from harness.state import Change
from harness.wal import DELETE_RANGE, LEASE_REVOKE, TXN

from incidents.evidence import Evidence
from incidents.truth import Truth


def named_gaps(answer: Json, evidence: Evidence) -> list[Json]:
    if "coverage" in answer:
        return gaps_of(answer)
    # Up to 0.1.6, a note only said where the WAL begins.
    _, first = evidence.entries[0]
    return [{"cause": "before-wal", "lastEntry": first - 1}]


def changes_outside(
    truth: Truth, evidence: Evidence, gaps: list[Json]
) -> Iterator[Change]:
    """The member's changes that lie in no gap, and must therefore be listed."""
    restored = [(0, truth.restored_changes)]
    logged = [(it.index, it.changes) for it in truth.log[: evidence.commit]]
    for index, changes in restored + logged:
        around = [gap for gap in gaps if is_within(gap, "Entry", index)]
        # A gap without any entries lies before the restore, and excuses no entry.
        around = [gap for gap in around if index == 0 or has_entries(gap)]
        for change in changes:
            if not any(is_within(gap, "Revision", change.revision) for gap in around):
                yield change


def has_entries(gap: Json) -> bool:
    return (gap.get("firstEntry"), gap.get("lastEntry")) != (None, None)


def needless_entries(truth: Truth, evidence: Evidence, gap: Json) -> list[int]:
    """The entries in `gap` that are readable, and whose effect the files show."""
    readable = {
        index: truth.entries[term, index]
        for term, index in evidence.entries
        if has_entries(gap) and is_within(gap, "Entry", index)
        if index not in evidence.unreadable
    }
    if gap["cause"] == "unnamed-keys":
        deletions = (LEASE_REVOKE, DELETE_RANGE, TXN)
        return [index for index, it in readable.items() if it.kind not in deletions]
    if gap["cause"] == "uncommitted":
        return sorted(set(readable) - uncommitted_before_gap(evidence))
    return list(readable)


def uncommitted_before_gap(evidence: Evidence) -> set[int]:
    """A leader may have replaced these entries in the part that is missing."""
    readable = {index for _, index in evidence.entries} - set(evidence.unreadable)
    last = max(readable, default=0)
    indexes: set[int] = set()
    for index, commit in evidence.commit_before:
        if index in readable and index + 1 not in readable and index < last:
            indexes.update(range(commit + 1, index + 1))
    return indexes
