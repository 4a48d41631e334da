"""Clients that keep their own record of each acknowledged write."""

import base64
import random
from dataclasses import dataclass, field, replace
from typing import Any, Literal, NamedTuple

from servers import Member, encoded

Event = Literal["founded", "recovered", "restored", "etcdutl", "emptied", "set-back"]
# The items are those of `Member.keys_and_leases`.
State = dict[str, str]
LEASE_SECONDS = 36000


class Record(NamedTuple):
    value: str
    lease: int
    version: int
    revision: int


@dataclass(frozen=True, eq=False, repr=False)
class Moment:
    """The cluster after a write, or after the `event` that begins a history."""

    number: int = 0
    ancestors: tuple[Moment, ...] = ()
    event: Event | None = None
    revision: int = 1
    compacted: int = 0
    lease: int = 0
    keys: dict[str, Record] = field(default_factory=dict)

    @property
    def lineage(self) -> tuple[Moment, ...]:
        return (*self.ancestors, self)

    @property
    def history(self) -> Moment:
        return next(it for it in reversed(self.lineage) if it.event)

    def state(self) -> State:
        state = {f"lease {self.lease}": str(LEASE_SECONDS)} if self.lease else {}
        for key, record in self.keys.items():
            state[f"key {key}"] = f"{record.value} {record.lease}"
            state[f"version {key}"] = str(record.version)
        return state


class Clients:
    """They write as Kubernetes does, or with plain puts of a few values."""

    def __init__(self, member: Member, seed: int, plain: bool) -> None:
        self.member, self.random, self.plain = member, random.Random(seed), plain
        self.now = Moment()

    def record(self, after: Moment, event: Event | None = None, **changes: Any) -> None:
        number, ancestors = self.now.number + 1, after.lineage
        self.now = replace(
            after, number=number, ancestors=ancestors, event=event, **changes
        )

    def noise(self, size: int) -> str:
        return base64.b64encode(self.random.randbytes(size)).decode()

    def write(self, key: str, value: str | None, lease: int = 0) -> None:
        keys, named = dict(self.now.keys), {"key": encoded(key)}
        old, revision = keys.pop(key, Record("", 0, 0, 0)), self.now.revision + 1
        operation, body = "delete_range", named
        if value is not None:
            operation, body = (
                "put",
                named | {"value": encoded(value), "lease": str(lease)},
            )
            keys[key] = Record(value, lease, old.version + 1, revision)
        if self.plain:
            answer = self.member.call("kv/" + operation.replace("_", ""), **body)
        else:
            answer = self.member.call(
                "kv/txn",
                compare=[named | {"target": "MOD", "mod_revision": str(old.revision)}],
                success=[{f"request_{operation}": body}],
                failure=[{"request_range": named}],
            )
        assert int(answer["header"]["revision"]) == revision, (key, answer)
        self.record(self.now, revision=revision, keys=keys)

    def found(self, size: int) -> None:
        for number in range(12):
            self.write(f"/app/secrets/s{number}", self.noise(size))

    def replace_lease(self) -> None:
        if self.now.lease:
            answer = self.member.call("lease/revoke", ID=self.now.lease)
            keys = {key: it for key, it in self.now.keys.items() if not it.lease}
            self.record(
                self.now, revision=int(answer["header"]["revision"]), keys=keys, lease=0
            )
        self.record(
            self.now,
            lease=int(self.member.call("lease/grant", TTL=LEASE_SECONDS)["ID"]),
        )

    def work(self, writes: int) -> None:
        """The last four writes follow the compaction, so `--rev` can name them."""
        if not self.plain:
            self.replace_lease()
        for left in reversed(range(writes)):
            self.write_any()
            if left == 4 and not self.plain:
                revision = self.now.revision - 2
                self.member.call("kv/compaction", revision=revision, physical=True)
                self.record(self.now, compacted=revision)

    def write_any(self) -> None:
        lot, name = self.random.random(), self.random.getrandbits(24)
        value = self.random.choice(["on", "off"]) if self.plain else self.noise(120)
        pods = sorted(key for key in self.now.keys if "/pods/" in key)
        if lot < 0.5:
            self.write(f"/app/leases/n{name % 3}", value)
        elif lot < 0.6:
            self.write(f"/app/events/e{name}", value, self.now.lease)
        elif lot < 0.8 or not pods:
            self.write(f"/app/pods/p{name}", value)
        else:
            self.write(self.random.choice(pods), value if lot < 0.9 else None)
