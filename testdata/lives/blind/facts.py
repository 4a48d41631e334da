"""Compares the counts, users, revisions and times of an event with the clients' record."""

from collections.abc import Iterator
from datetime import datetime

from harness.program import Json

from blind.truth import Truth, Write

# File times come from a coarse clock, and an entry is written before it is applied.
SLACK_SECONDS = 0.25
# These events begin and end with a change of their keys.
OF_KEYS = {"deletion", "lease-end", "frequent-writes", "growth", "large-values"}
Faults = Iterator[tuple[str, str]]


def writes_of(truth: Truth, event: Json) -> list[Write]:
    """The changes that the event counts. An unknown revision is no limit."""
    if not (changes := event["changes"]):
        return []
    first, last = changes["firstRevision"] or 0, changes["lastRevision"] or 2**63
    return [
        it
        for it in truth.writes
        if first <= it.revision <= last and it.is_among(changes["keys"])
        if event["kind"] != "access" or it.user in (changes["users"] or [""])
    ]


def is_exact(changes: Json) -> bool:
    """Otherwise the counts are lower bounds."""
    ends = changes["firstRevision"], changes["lastRevision"]
    return changes["isExact"] and not changes["unproven"] and None not in ends


def counts(truth: Truth, event: Json) -> Faults:
    changes, writes = event["changes"], writes_of(truth, event)
    sizes = [it.size for it in writes if it.size is not None]
    true = {"puts": len(sizes), "deletions": len(writes) - len(sizes)}
    for name, count in (true | {"bytes": sum(sizes)}).items():
        if changes[name] > count or is_exact(changes) and changes[name] < count:
            yield f"wrong {name}", f"{changes[name]} instead of {count}"
    authors = {
        "users": {it.user for it in writes},
        "clients": {client for it in writes for client in it.clients},
    }
    for name, known in authors.items():
        if wrong := set(changes[name]) - known:
            yield f"wrong {name}", f"{sorted(wrong)} are not among {sorted(known)}"
    if event["kind"] in OF_KEYS:
        revisions = {it.revision for it in truth.writes if it.is_among(changes["keys"])}
        for end in {event["firstRevision"], event["lastRevision"]} - {None} - revisions:
            yield "wrong revision", f"{end} changed none of its keys"


def requests(truth: Truth, event: Json) -> Faults:
    first, last = event["firstEntry"], event["lastEntry"]
    sent = truth.requests_in(first or 0, last or 2**63)
    known = {it.user for it in sent} | {it.user for it in writes_of(truth, event)}
    if wrong := set(event["users"]) - known:
        yield "wrong users", f"{sorted(wrong)} sent no request then"
    if event["kind"] == "refusals":
        users = event["users"]
        refused = [it for it in sent if it.refusal and (not users or it.user in users)]
        # Other refusals can come before the request has an entry.
        least = sum("permission denied" in it.refusal for it in refused)
        if not least <= event["count"] <= len(refused):
            yield "wrong count", f"{event['count']} instead of {len(refused)} refusals"


def places(truth: Truth, event: Json) -> Faults:
    """Revisions, entries and times must fit the marks around them."""
    for end, bound in ("first", "notBefore"), ("last", "notAfter"):
        revision, entry = event[f"{end}Revision"], event[f"{end}Entry"]
        if revision and entry and event["kind"] in OF_KEYS:
            before, after = truth.around("revision", revision)
            # A member reports an index before it has applied the entries up to it.
            earlier = truth.around("entry", before.entry)[0] if before else None
            if earlier and entry < earlier.entry or after and entry > after.entry:
                yield "wrong entry", f"{entry} did not write revision {revision}"
        if not event[bound] or not (revision or entry):
            continue
        stated = datetime.fromisoformat(event[bound]).timestamp()
        unit = ("entry", entry) if entry else ("revision", revision)
        before, after = truth.around(*unit)
        if end == "first" and after and stated > after.answered + SLACK_SECONDS:
            yield "wrong time", f"{bound} is {stated - after.answered:.1f} s too late"
        if end == "last" and before and stated < before.asked - SLACK_SECONDS:
            yield "wrong time", f"{bound} is {before.asked - stated:.1f} s too early"
    for unit_name in "Revision", "Entry":
        first, last = event[f"first{unit_name}"], event[f"last{unit_name}"]
        if first and last and first > last:
            yield "wrong order", f"{unit_name.lower()} {first} is after {last}"


def faults(truth: Truth, event: Json) -> Faults:
    if event["changes"]:
        yield from counts(truth, event)
    yield from requests(truth, event)
    yield from places(truth, event)
