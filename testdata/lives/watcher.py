"""Records the moments of a cluster that has other writers.

A watch gives the writes. The servers' logs give their raft indexes, and the leases.
"""

import base64
import hashlib
import http.client
import itertools
import json
import struct
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from clients import Client, Moment
from servers import Member, decoded, encoded, wait_for

ALL_KEYS = {"key": encoded("\0"), "range_end": encoded("\0")}
ENTRY_RECORD = 2
# Fields of InternalRaftRequest.
TXN, LEASE_GRANT, LEASE_REVOKE = 6, 8, 9


def fields(message: bytes) -> dict[int, Any]:
    """The last value of each field of a protobuf message."""
    at, found = 0, dict[int, Any]()

    def varint() -> int:
        nonlocal at
        value = shift = 0
        while True:
            value |= (message[at] & 127) << shift
            at, shift = at + 1, shift + 7
            if message[at - 1] < 128:
                return value

    while at < len(message):
        tag, value = varint(), varint()
        found[tag >> 3] = value
        if tag & 7 == 2:
            found[tag >> 3] = message[at : at + value]
            at += value
    return found


def frames(segment: bytes) -> Iterator[tuple[bytes, dict[int, Any] | None]]:
    """Each record with its frame, and its entry if it has one."""
    at = 0
    while at < len(segment) and (length := struct.unpack_from("<I", segment, at)[0]):
        frame = segment[at : at + 8 + length + -length % 8]
        record = fields(frame[8 : 8 + length])
        yield frame, fields(record[3]) if record[1] == ENTRY_RECORD else None
        at += len(frame)


def items(kv: dict[str, str]) -> dict[str, str]:
    """A digest stands for an object, which is long and binary."""
    key, value = decoded(kv["key"]), base64.b64decode(kv.get("value", ""))
    if key.startswith("/registry/"):
        value = hashlib.sha256(value).hexdigest()[:16].encode()
    return {
        f"key {key}": f"{value.decode()} {kv.get('lease', 0)}",
        f"version {key}": kv.get("version", "0"),
    }


class Watcher(Client):
    """A client that only reads."""

    def __init__(self, members: list[Member]) -> None:
        super().__init__("", members[0])
        self.members = members
        self.events: dict[int, list[Any]] = {}
        self.kvs: dict[str, dict[str, str]] = {}
        self.index = 0

    def observe(self) -> tuple[int, dict[str, str]]:
        answer, state = self.member.call("kv/range", **ALL_KEYS), self.member.leases()
        for kv in answer.get("kvs", []):
            state |= items(kv)
        return int(answer["header"]["revision"]), state

    def follow(self) -> None:
        """Begins to watch a cluster to which nobody has written since its founding."""
        kvs = self.member.call("kv/range", **ALL_KEYS).get("kvs", [])
        self.kvs = {decoded(kv["key"]): kv for kv in kvs}
        self.events, self.index = {self.moment.revision: []}, 0
        threading.Thread(target=self.watch, args=[self.events], daemon=True).start()

    def watch(self, events: dict[int, list[Any]]) -> None:
        for member in itertools.cycle(self.members):
            if events is not self.events:
                return
            request = {"create_request": ALL_KEYS | {"start_revision": max(events) + 1}}
            connection = http.client.HTTPConnection(member.client, timeout=3)
            try:
                connection.request("POST", "/v3/watch", json.dumps(request))
                for line in connection.getresponse():
                    new = json.loads(line)["result"].get("events", [])
                    groups = itertools.groupby(new, lambda it: it["kv"]["mod_revision"])
                    events |= {int(revision): list(of) for revision, of in groups}
            except OSError, KeyError, ValueError, http.client.HTTPException:
                time.sleep(0.1)  # The member is down, so the next one takes over.
            finally:
                connection.close()

    def catch_up(self, index: int) -> None:
        """Adds the moments up to this committed entry. The logs must be at rest."""
        entries = [
            entry
            for member in self.members
            for path in member.dir.glob("member/wal/*.wal")
            for _, entry in frames(path.read_bytes())
            if entry
        ]
        # The entry of the highest term has replaced the others.
        by_index = {it[3]: it for it in sorted(entries, key=lambda it: it[2])}
        for n in range(self.index + 1, index + 1):
            if not (entry := by_index[n]).get(1):
                self.note(fields(entry.get(4, b"")), (self.log, entry[2], n))
        self.index = index

    def note(self, request: dict[int, Any], entry: tuple[int, int, int]) -> None:
        revision, state, keys = self.moment.revision, dict(self.moment.state), []
        if isinstance(request.get(2), bytes):
            return  # A request of the v2 API, whose fields have other meanings.
        if TXN in request:
            compare = fields(fields(request[TXN])[1])
            name, field = ("version", 4) if 4 in compare else ("mod_revision", 6)
            if (
                int(self.kvs.get(compare[3].decode(), {}).get(name, 0))
                == compare[field]
            ):
                keys = [compare[3].decode()]
        elif LEASE_GRANT in request:
            grant = fields(request[LEASE_GRANT])
            state[f"lease {grant[2]}"] = str(grant[1])
        elif LEASE_REVOKE in request:
            lease = str(fields(request[LEASE_REVOKE])[1])
            state.pop(f"lease {lease}", None)
            keys = sorted(k for k, kv in self.kvs.items() if kv.get("lease") == lease)
        if keys:
            revision += 1
            wait_for(f"revision {revision}", lambda: revision in self.events)
            for key, event in zip(keys, self.events[revision], strict=True):
                assert decoded(event["kv"]["key"]) == key, (entry, key, event)
                if event.get("type") == "DELETE":
                    del self.kvs[key], state[f"key {key}"], state[f"version {key}"]
                else:
                    self.kvs[key] = event["kv"]
                    state |= items(event["kv"])
        if state != self.moment.state:
            self.add(Moment(self.now, revision, state, entry))


def last_segment(member: Member) -> Path:
    return max(member.dir.glob("member/wal/*.wal"))
