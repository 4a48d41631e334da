"""Compares the rows of `log` and `history` with the changes that a watch saw."""

import base64

from harness.program import Json
from harness.state import Change

UNKNOWN, UNCOMMITTED = "unknown", "possibly-uncommitted"
# The list of the changes that have no proven revision.
UNPROVEN = "unproven"


def fits(row: Json, change: Change) -> bool:
    """Whether all that a row states is true of the change."""
    if change.value is None or row["type"] != "put":
        return change.value is None and row["type"] != "put"
    stated = {
        "valueBase64": base64.b64encode(change.value).decode(),
        "version": change.version,
        "createRevision": change.create_revision,
    }
    if row.get("versionGuessed"):
        del stated["version"], stated["createRevision"]
    has_lease = int(row.get("lease") or "0", 16) in (0, change.lease)
    return has_lease and all(row.get(k) in (None, v) for k, v in stated.items())


def is_marked_uncommitted(row: Json) -> bool:
    return bool(row.get("uncommitted") or row.get("outcome") == UNCOMMITTED)


def gaps_of(answer: Json) -> list[Json]:
    return [gap for it in answer["coverage"] for gap in it["gaps"]]


def is_within(gap: Json, what: str, number: int) -> bool:
    """`what` is "Entry" or "Revision"."""
    first, last = gap.get(f"first{what}"), gap.get(f"last{what}")
    return (first is None or first <= number) and (last is None or number <= last)


def brief(row: Json) -> Json:
    long = ("not", "keyBase64", "fields", "owned", "proposer")
    return {k: str(v)[:40] for k, v in row.items() if not k.startswith(long)}
