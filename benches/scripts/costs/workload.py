"""Writes to etcd as Kubernetes does: guarded writes of single objects, with leases and compactions."""

import base64
import json
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from real_etcd import connect, fill_first_segment
from wire import field

NODES, LIVE_LEASES, CLIENTS = 100, 6, 32
# These four are multiplied by the size of the store in percent. At 1,000%, the writes fill five WAL
# segments, and the compactions are those of a cluster with 33 writes a second.
PODS, WRITES, WRITES_PER_COMPACTION, WRITES_PER_LEASE = 2, 124, 10, 2


def stored(api_version: str, kind: str, body: bytes) -> bytes:
    type_meta = field(1, api_version) + field(2, kind)
    return b"k8s\0" + field(1, type_meta) + field(2, body)


def managed(manager: str, owned: object, seconds: int, subresource: str = "") -> bytes:
    entry = field(1, manager) + field(2, "Update") + field(3, "v1")
    entry += field(4, field(1, seconds)) + field(6, "FieldsV1")
    entry += field(7, field(1, json.dumps(owned, separators=(",", ":"))))
    return field(17, entry + field(8, subresource))


def metadata(namespace: str, name: str, created: int, more: bytes = b"") -> bytes:
    names = field(1, name) + field(3, namespace) + field(5, f"uid-{name}-{created}")
    return field(1, names + field(8, field(1, created)) + more)


def text(data: bytes | str) -> str:
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


class Writer:
    """Half of its writes are Pods of 4 KB. The others are Leases and Events."""

    def __init__(self, percent: int) -> None:
        self.thread, self.percent = threading.local(), percent
        self.rng, self.start = random.Random(1), int(time.time())
        self.revisions: dict[str, int] = {}
        self.revision = self.mark = 0
        self.leases: list[str] = []
        names = [f"SETTING_{n}" for n in range(36)]
        env = (field(7, field(1, it) + field(2, "v" * 36)) for it in names)
        container = field(1, "web") + field(2, "localhost/web:1") + b"".join(env)
        self.pod_spec = field(2, field(2, container))
        item: dict[str, Any] = {".": {}, "f:name": {}, "f:value": {}}
        owned = {"f:env": {f'k:{{"name":"{it}"}}': item for it in names}}
        spec = {"f:spec": {"f:containers": {'k:{"name":"web"}': owned}}}
        self.pod_owner = managed("kube-controller-manager", spec, self.start)

    def call(self, path: str, **body: Any) -> Any:
        if not hasattr(self.thread, "connection"):
            self.thread.connection = connect()
        self.thread.connection.request("POST", f"/v3/{path}", json.dumps(body).encode())
        response = self.thread.connection.getresponse()
        answer = json.load(response)
        if response.status != 200:
            raise ConnectionError(answer)
        return answer

    def put(self, key: str, value: bytes, lease: str = "0") -> None:
        """One comparison in 50 fails, as after a conflict."""
        known = self.revisions.get(key, 0)
        wanted = known - 1 if known and self.rng.random() < 0.02 else known
        put = {"key": text(key), "value": text(value), "lease": lease}
        answer = self.call(
            "kv/txn",
            compare=[{"key": text(key), "target": "MOD", "mod_revision": wanted}],
            success=[{"request_put": put}],
            failure=[{"request_range": {"key": text(key)}}],
        )
        self.revision = int(answer["header"]["revision"])
        if answer.get("succeeded"):
            self.revisions[key] = self.revision

    def pod(self, number: int) -> None:
        name, owned = f"web-{number}", {"f:status": {"f:message": dict[str, Any]()}}
        owners = self.pod_owner + managed("kubelet", owned, int(time.time()), "status")
        status = field(3, field(1, "Running") + field(3, f"probe {self.revision}"))
        body = metadata("shop", name, self.start, owners) + self.pod_spec + status
        self.put(f"/registry/pods/shop/{name}", stored("v1", "Pod", body))

    def node_lease(self) -> None:
        name, now = f"node-{self.rng.randrange(NODES)}", time.time_ns() // 1000
        owned: dict[str, Any] = {"f:spec": {"f:holderIdentity": {}, "f:renewTime": {}}}
        owner = managed("kubelet", owned, now // 10**6)
        renewed = field(1, now // 10**6) + field(2, now % 10**6 * 1000)
        body = metadata("kube-node-lease", name, self.start, owner)
        body += field(2, field(1, name) + field(4, renewed))
        key = f"/registry/leases/kube-node-lease/{name}"
        self.put(key, stored("coordination.k8s.io/v1", "Lease", body))

    def event(self, number: int) -> None:
        name = f"web.{number:x}"
        body = metadata("shop", name, int(time.time())) + field(4, "Probed. " * 50)
        key = f"/registry/events/shop/{name}"
        self.put(key, stored("v1", "Event", body), self.leases[-1])

    def found(self, clients: ThreadPoolExecutor) -> None:
        body = metadata("", "default", self.start)
        self.put("/registry/namespaces/default", stored("v1", "Namespace", body))
        list(clients.map(self.pod, range(PODS * self.percent)))

    def maintain(self, writes: int) -> None:
        """Replaces the oldest lease, and compacts at the revision of the previous compaction."""
        self.leases.append(self.call("lease/grant", TTL=86400)["ID"])
        if len(self.leases) > LIVE_LEASES:
            self.call("lease/revoke", ID=self.leases.pop(0))
        if writes % (WRITES_PER_COMPACTION * self.percent) == 0:
            if self.mark:
                self.call("kv/compaction", revision=self.mark, physical=True)
            self.mark = self.revision

    def write(self, number: int) -> None:
        draw = self.rng.random()
        if draw < 0.5:
            self.pod(self.rng.randrange(PODS * self.percent))
        elif draw < 0.9:
            self.node_lease()
        else:
            self.event(number)


def fill_member(data_dir: Path, percent: int) -> None:
    """Returns once etcd has purged the first segment of its WAL."""
    first = min(data_dir.glob("member/wal/*.wal"))
    writer, step = Writer(percent), WRITES_PER_LEASE * percent
    with ThreadPoolExecutor(CLIENTS) as clients:
        writer.found(clients)
        fill_first_segment()
        for writes in range(0, WRITES * percent, step):
            writer.maintain(writes)
            list(clients.map(writer.write, range(writes, writes + step)))
    while first.exists():
        time.sleep(1)
