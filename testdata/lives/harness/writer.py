"""A workload for a cluster's only client, which predicts the effect of each write."""

import base64
import random

from harness.client import Client
from harness.state import Change, History, encoded, keys_after

LEASE_SECONDS = 36000


class Writer:
    """It writes as Kubernetes does, or with plain puts of a few values."""

    def __init__(self, client: Client, seed: int, plain: bool) -> None:
        self.client, self.rng, self.plain = client, random.Random(seed), plain
        self.history = History()

    def noise(self, size: int) -> str:
        return base64.b64encode(self.rng.randbytes(size)).decode()

    def write(self, key: str, value: str | None, lease: int = 0) -> None:
        now, named = self.history.now, {"key": encoded(key)}
        old, revision = now.keys.get(key, Change(0, key, None)), now.revision + 1
        if value is None:
            operation, body, new = "delete_range", named, Change(revision, key, None)
        else:
            operation = "put"
            body = named | {"value": encoded(value), "lease": str(lease)}
            created = old.create_revision or revision
            new = Change(revision, key, value.encode(), old.version + 1, created, lease)

        if self.plain:
            answer = self.client.call("kv/" + operation.replace("_", ""), **body)
        else:
            answer = self.client.call(
                "kv/txn",
                compare=[named | {"target": "MOD", "mod_revision": str(old.revision)}],
                success=[{f"request_{operation}": body}],
                failure=[{"request_range": named}],
            )
        assert int(answer["header"]["revision"]) == revision, (key, answer)
        self.history.add(revision=revision, keys=keys_after([new], now.keys))

    def write_secrets(self, size: int) -> None:
        for number in range(12):
            self.write(f"/app/secrets/s{number}", self.noise(size))

    def replace_lease(self) -> None:
        """There is at most one lease."""
        for lease in self.history.now.leases:
            answer = self.client.call("lease/revoke", ID=lease)
            keys = {k: v for k, v in self.history.now.keys.items() if not v.lease}
            revision = int(answer["header"]["revision"])
            self.history.add(revision=revision, keys=keys, leases={})
        lease = int(self.client.call("lease/grant", TTL=LEASE_SECONDS)["ID"])
        self.history.add(leases={lease: LEASE_SECONDS})

    def compact(self, kept_revisions: int) -> None:
        revision = self.history.now.revision - kept_revisions
        self.client.compact(revision)
        self.history.add(compacted=revision)

    def write_any(self) -> None:
        now, lot, name = self.history.now, self.rng.random(), self.rng.getrandbits(24)
        value = self.rng.choice(["on", "off"]) if self.plain else self.noise(120)
        pods = sorted(key for key in now.keys if "/pods/" in key)
        if lot < 0.5:
            self.write(f"/app/leases/n{name % 3}", value)
        elif lot < 0.6:
            self.write(f"/app/events/e{name}", value, max(now.leases, default=0))
        elif lot < 0.8 or not pods:
            self.write(f"/app/pods/p{name}", value)
        else:
            self.write(self.rng.choice(pods), value if lot < 0.9 else None)
