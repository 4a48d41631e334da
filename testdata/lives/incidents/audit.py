"""Reads from an API server's audit log who wrote each revision, and what they wrote."""

import json
import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import parse_qs, urlsplit

from harness.protobuf import fields
from harness.state import Change

ABSENT = object()
# A field, a quoted field, an item with a key or a value, or an item at a place.
STEP = re.compile(r'\.?([^.\[]+)|\[("[^"]*")\]|\[(\w*)=([^\]]*)\]|\[(\d+)\]')


class Name(NamedTuple):
    """The resource has no group."""

    resource: str
    namespace: str
    name: str

    @staticmethod
    def of_key(key: str) -> Name:
        parts = key.replace("/services/specs/", "/services/").split("/")[2:]
        if not parts:
            return Name("", "", key)
        resource, *rest = parts[1:] if "." in parts[0] else parts
        return Name(resource, "".join(rest[:-1]), rest[-1])

    @staticmethod
    def of(reference: dict[str, Any]) -> Name:
        resource, name = reference["resource"].split(".")[0], reference.get("name", "")
        namespace = "" if resource == "namespaces" else reference.get("namespace")
        return Name(resource, namespace or "", name)

    def __str__(self) -> str:
        return "/".join(filter(None, self))


@dataclass(frozen=True)
class Request:
    name: Name
    verb: str
    manager: str
    subresource: str
    received: str
    completed: str
    # It is `None` if the log does not show how the request ended.
    response: dict[str, Any] | None

    @property
    def metadata(self) -> dict[str, Any]:
        return dict((self.response or {}).get("metadata", {}))

    @property
    def may_delete(self) -> bool:
        """An update that removes the last finalizer deletes the object too."""
        is_delete_request = self.verb.startswith("delete")
        return is_delete_request or is_terminating_without_finalizers(self.metadata)


class AuditLog:
    def __init__(self, path: Path) -> None:
        # The kill may have cut the last line.
        lines = path.read_text().split("\n")[:-1]
        last_stages = {it["auditID"]: it for it in map(json.loads, lines)}
        self.requests: list[Request] = []
        self.by_revision: dict[int, list[Request]] = {}
        for event in last_stages.values():
            code = event.get("responseStatus", {}).get("code", 500)
            if 400 <= code < 500:
                continue
            query = parse_qs(urlsplit(event["requestURI"]).query)
            request = Request(
                Name.of(event["objectRef"]),
                event["verb"],
                query.get("fieldManager", event["userAgent"].split("/"))[0],
                event["objectRef"].get("subresource", ""),
                event["requestReceivedTimestamp"],
                event["stageTimestamp"],
                event.get("responseObject", {}) if code < 300 else None,
            )
            self.requests.append(request)
            revision = request.metadata.get("resourceVersion")
            if revision and request.verb != "deletecollection":
                self.by_revision.setdefault(int(revision), []).append(request)

    def writers(self, change: Change) -> list[Request]:
        """The request that made this change, or the few that ran at the same time."""
        name = Name.of_key(change.key)
        # A request that changes nothing is answered with the revision of an earlier one.
        if change.value and (requests := self.by_revision.get(change.revision)):
            first = min(it.completed for it in requests)
            return [it for it in requests if it.received <= first]
        may_be_deletion = change.value is None or is_terminating(change.value)
        return [
            it
            for it in self.requests
            if it.name in (name, name._replace(name=""))
            if it.response is None or (may_be_deletion and it.may_delete)
        ]

    def written(self, change: Change) -> dict[str, Any] | None:
        """The stored object, if a response of the API server shows it."""
        responses = (it.response for it in self.by_revision.get(change.revision, []))
        stored = (it for it in responses if it and has_stored_form(it))
        return next(stored, None) if change.value else None


def has_stored_form(response: dict[str, Any]) -> bool:
    """Whether a response shows the object as it was stored at its `resourceVersion`."""
    # All Events are stored with the field names of core v1.
    is_converted_event = response["apiVersion"].startswith("events.k8s.io/")

    # An update that removes the last finalizer deletes the object instead of storing
    # it, and its response has the `resourceVersion` of the previous write.
    metadata = response["metadata"]
    has_grace_period = bool(metadata.get("deletionGracePeriodSeconds"))
    was_deleted = is_terminating_without_finalizers(metadata) and not has_grace_period

    return response["kind"] != "Scale" and not is_converted_event and not was_deleted


def is_terminating_without_finalizers(metadata: dict[str, Any]) -> bool:
    return "deletionTimestamp" in metadata and not metadata.get("finalizers")


def is_terminating(value: bytes) -> bool:
    """Whether a stored object has a `deletionTimestamp`."""
    if value.startswith(b"{"):
        return "deletionTimestamp" in json.loads(value)["metadata"]
    return 9 in fields(fields(fields(value.removeprefix(b"k8s\0"))[2])[1])


def at_path(value: Any, path: str) -> Any:
    """The value at a path such as `spec.containers[name=web].image`, or `ABSENT`."""
    for name, quoted, key, wanted, place in STEP.findall(path):
        if isinstance(value, dict) and (name or quoted):
            value = value.get(name or json.loads(quoted), ABSENT)
        elif isinstance(value, list) and key:
            value = next((it for it in value if str(it.get(key)) == wanted), ABSENT)
        elif isinstance(value, list) and wanted:
            value = wanted if wanted in value else ABSENT
        elif isinstance(value, list) and place and int(place) < len(value):
            value = value[int(place)]
        else:
            return ABSENT
    return value
