"""The clients' record of a life, and what an answer must say about its incident."""

import re
from dataclasses import dataclass, field
from typing import NamedTuple

from harness.program import Json
from harness.state import Change

MANAGER = re.compile(
    rb'(?s)\n.([\w.-]+)\x12(?:\x06Update|\x05Apply)|"manager":"([^"]+)"'
)
# The folders of /registry that are not named after their resource.
RESOURCES = {
    "services/specs": "services",
    "services/endpoints": "endpoints",
    "minions": "nodes",
}
INTERNAL = {"masterleases", "peerserverleases", "ranges"}
# "All resources" does not include these.
FLEETING = {"events", "leases"}


class Mark(NamedTuple):
    """The member reported this revision and index between the two times."""

    asked: float
    answered: float
    revision: int
    entry: int


class Request(NamedTuple):
    """Its entry, if it has one, is above the mark at `after`, and not above the next."""

    user: str
    after: int
    refusal: str = ""


class Object(NamedTuple):
    namespace: str | None
    plural: str
    name: str


class Write(NamedTuple):
    """A change that the watch has received. A deletion has no size."""

    revision: int
    key: str
    size: int | None
    user: str
    # The field managers that may have made it.
    clients: frozenset[str]

    @staticmethod
    def of(change: Change, user: str, client: str | None) -> Write:
        found = MANAGER.findall(change.value or b"")
        clients = [client] if client else [b"".join(it).decode() for it in found]
        size = None if change.value is None else len(change.value)
        return Write(change.revision, change.key, size, user, frozenset(clients))

    def object(self) -> Object | None:
        path = self.key.removeprefix("/registry/")
        for folder, resource in RESOURCES.items():
            path = re.sub(f"^{folder}/", f"{resource}/", path)
        parts = path.split("/")
        parts = parts[1:] if "." in parts[0] else parts
        if path == self.key or len(parts) < 2 or parts[0] in INTERNAL:
            return None
        is_namespaced = len(parts) > 2 or parts[0] == "namespaces"
        return Object(parts[1] if is_namespaced else None, parts[0], parts[-1])

    def is_among(self, keys: Json) -> bool:
        if "prefix" in keys:
            return self.key.startswith(keys["prefix"])
        if "rangeEnd" in keys:
            end = keys["rangeEnd"]
            return bool(keys["key"] <= self.key and (end == "\0" or self.key < end))
        if "key" in keys:
            return bool(self.key == keys["key"])
        plural = keys["resource"] and keys["resource"].partition(".")[0]
        wanted, own = (keys["namespace"], plural, keys["name"]), self.object()
        if not own or not plural and own.plural in FLEETING:
            return False
        return all(a in (None, b) for a, b in zip(wanted, own))


@dataclass
class Sought:
    """What makes an answer name an incident."""

    # An event of one of these kinds must stand out.
    kinds: tuple[str, ...]
    # The text must have each of these, or one of each tuple.
    names: list[str | tuple[str, ...]] = field(default_factory=list)
    # The user of etcd who caused it.
    user: str = ""
    # A member that is damaged, or that differs from the others.
    unsound: str = ""
    # If there are any, the event's summary must have one of them.
    numbers: range = range(0)

    def missing_in(self, text: str) -> list[tuple[str, ...]]:
        choices = [(it,) if isinstance(it, str) else it for it in self.names]
        return [it for it in choices if not any(name in text for name in it)]


@dataclass
class Truth:
    # The paths in the folder of the recording, by the name of the member.
    inputs: dict[str, str]
    writes: list[Write]
    marks: list[Mark]
    requests: list[Request]
    sought: Sought | None
    # The marks before and after the incident.
    span: tuple[Mark, Mark]

    def around(self, unit: str, number: int) -> tuple[Mark | None, Mark | None]:
        """The last mark before a `revision` or an `entry`, and the first one with it."""
        before = [it for it in self.marks if getattr(it, unit) < number]
        after = (it for it in self.marks if getattr(it, unit) >= number)
        return before[-1] if before else None, next(after, None)

    def requests_in(self, first: int, last: int) -> list[Request]:
        """Those that may have an entry from `first` to `last`."""
        return [
            it
            for it in self.requests
            if self.marks[it.after].entry < last
            and self.marks[it.after + 1].entry >= first
        ]
