"""The clients' record: what a cluster held after each acknowledged write."""

import base64
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def decoded(text: str) -> str:
    """A server on a damaged db can serve any bytes as a key."""
    return base64.b64decode(text).decode(errors="backslashreplace")


class Change(NamedTuple):
    """A version of a key, as in etcd's `KeyValue`. A deletion has no value."""

    revision: int
    key: str
    value: bytes | None
    version: int = 0
    create_revision: int = 0
    lease: int = 0

    @property
    def place(self) -> str:
        return f"{self.key} at {self.revision}"

    @staticmethod
    def of(kv: dict[str, Any]) -> Change:
        """Reads the JSON of the gateway, which omits empty fields, or that of `get`."""
        return Change(
            int(kv.get("mod_revision", 0)),
            decoded(kv.get("key", "")),
            base64.b64decode(kv.get("value", "")),
            *(int(kv.get(it, 0)) for it in ("version", "create_revision", "lease")),
        )


Keys = dict[str, Change]
# The granted TTL of each lease.
Leases = dict[int, int]
# Items such as "key /a", "version /a", "lease 7", "user root" and "role root". They
# leave out the revisions, which a restore may change.
State = dict[str, str]


def keys_of(answer: dict[str, Any]) -> Keys:
    """Reads the answer to a range request, or the output of `get`."""
    return {it.key: it for it in map(Change.of, answer.get("kvs") or [])}


def keys_after(changes: list[Change], before: Keys | None = None) -> Keys:
    newest = (before or {}) | {it.key: it for it in changes}
    return {key: it for key, it in newest.items() if it.value is not None}


def state_of(keys: Keys, leases: Leases) -> State:
    state = {f"lease {lease}": str(ttl) for lease, ttl in leases.items()}
    for key, it in keys.items():
        state[f"key {key}"] = f"{(it.value or b'').decode()} {it.lease}"
        state[f"version {key}"] = str(it.version)
    return state


@dataclass(frozen=True, eq=False, repr=False)
class Moment:
    """The cluster after a write, or after an `event` that begins a timeline.

    A restore continues an earlier moment, so the moments form a tree.
    """

    number: int = 0
    ancestors: tuple[Moment, ...] = ()
    event: str | None = None
    # The number of the raft log, and the term and the index of the write in it.
    entry: tuple[int, int, int] | None = None
    revision: int = 1
    compacted: int = 0
    keys: Keys = field(default_factory=dict)
    leases: Leases = field(default_factory=dict)
    access: State = field(default_factory=dict)

    @property
    def lineage(self) -> tuple[Moment, ...]:
        return (*self.ancestors, self)

    @property
    def timeline(self) -> Moment:
        """The moment of the last event."""
        return next(it for it in reversed(self.lineage) if it.event)

    def state(self) -> State:
        return state_of(self.keys, self.leases) | self.access

    def is_like(self, other: Moment) -> bool:
        return (self.revision, self.state()) == (other.revision, other.state())


class History:
    """The moments of a cluster in the order in which they occurred, from an empty one."""

    def __init__(self) -> None:
        self.now = self.empty = Moment()
        self.moments = [self.empty]

    def add(self, **changes: Any) -> None:
        """Adds a moment that differs from the present one in these fields."""
        self.append(self.now, **changes)

    def append(
        self, content: Moment, parent: Moment | None = None, **changes: Any
    ) -> None:
        """Adds `content` after `parent`, by default after the present moment."""
        number, ancestors = len(self.moments), (parent or self.now).lineage
        changes = {"event": None, "entry": None} | changes
        self.now = replace(content, number=number, ancestors=ancestors, **changes)
        self.moments.append(self.now)
