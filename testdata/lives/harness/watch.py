"""Collects every change of a cluster with a watch."""

import json
import threading

from harness.client import ALL_KEYS, Client, Refused
from harness.state import Change


class Watch:
    """Let it catch up before each compaction, and it misses no change."""

    def __init__(self, revision: int = 1, timeout: float = 120) -> None:
        self.revision, self.timeout = revision, timeout
        self.changes: dict[int, list[Change]] = {}
        self.lock = threading.Lock()

    def catch_up(self, client: Client) -> int:
        """Reads the events so far, and returns the revision of the last one."""
        stream = Client(client.address, self.timeout)
        stream.token = client.token
        with self.lock:
            newest = client.revision()
            start = ALL_KEYS | {"start_revision": self.revision + 1}
            body = json.dumps({"create_request": start})
            with stream.sent("POST", "/v3/watch", body, {}) as connection:
                response = connection.getresponse()
                while self.revision < newest:
                    line = response.readline()
                    result = json.loads(line).get("result")
                    if not result or result.get("canceled"):
                        raise Refused("/v3/watch", response.status, line)
                    for event in result.get("events", []):
                        self.add(Change.of(event["kv"]), event.get("type") == "DELETE")
            return self.revision

    def add(self, change: Change, is_deletion: bool) -> None:
        change = change._replace(value=None) if is_deletion else change
        self.changes.setdefault(change.revision, []).append(change)
        self.revision = change.revision

    def all_changes(self) -> list[Change]:
        return [it for changes in self.changes.values() for it in changes]
