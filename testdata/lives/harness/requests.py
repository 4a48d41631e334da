"""Draws requests for a plain etcd, of which many fail or are refused."""

import random

from harness.program import Json
from harness.state import Change, Keys, decoded, encoded

FOLDERS = "abc"


def folder_range(folder: str) -> Json:
    return {"key": encoded(f"/{folder}/"), "range_end": encoded(f"/{folder}0")}


class Requests:
    """The workload keeps `keys` and `revision` current, and adds the leases."""

    def __init__(self, rng: random.Random) -> None:
        self.rng, self.revision, self.is_root = rng, 1, True
        self.keys: Keys = {}
        # Those that have ended stay for a while, so that puts are refused.
        self.leases = [404]

    def key(self) -> str:
        return encoded(f"/{self.rng.choice(FOLDERS)}/{self.rng.randrange(6)}")

    def value(self) -> str:
        """Repeated values keep a record from identifying its request."""
        rare = f"value-{self.rng.randrange(10**9)}"
        return encoded(self.rng.choice(["on", "on", "off", "", rare, rare, rare * 20]))

    def put(self, key: str) -> Json:
        body: Json = {"key": key, "value": self.value()}
        draw = self.rng.random()
        if draw < 0.15:
            body["lease"] = self.rng.choice(self.leases[-3:])
        elif draw < 0.19:
            body["ignore_lease"] = True
        elif draw < 0.23:
            body = {"key": key, "ignore_value": True}
        return body

    def deletion(self) -> Json:
        if self.rng.random() < 0.25:
            return folder_range(self.rng.choice(FOLDERS))
        return {"key": self.key()}

    def comparison(self, key: str) -> Json:
        now = self.keys.get(decoded(key), Change(0, key, None))
        modified = "MOD", "mod_revision", now.revision
        created = "CREATE", "create_revision", now.create_revision
        version = "VERSION", "version", now.version
        others = [("VALUE", "value", 0), ("LEASE", "lease", now.lease)]
        targets = [modified] * 8 + [created, version] * 2 + others
        target, name, number = self.rng.choice(targets)
        wanted: int | str = self.value() if target == "VALUE" else number
        if isinstance(wanted, int) and self.rng.random() < 0.35:
            # A guess looks like the revision of a write that failed shortly before.
            near = self.rng.choice([wanted, self.revision]) + self.rng.randint(-2, 2)
            wanted = self.rng.choice([0, max(near, 0), max(near, 0)])
        result = self.rng.choice(["EQUAL"] * 9 + ["NOT_EQUAL", "LESS", "GREATER"])
        body = {"key": key, "target": target, "result": result, name: wanted}
        if self.rng.random() < 0.05:
            body |= folder_range(self.rng.choice(FOLDERS))
        return body

    def operation(self, depth: int) -> Json:
        draw = self.rng.random()
        if draw < 0.25 and depth < 2:
            return {"request_txn": self.transaction(depth + 1)}
        if draw < 0.7:
            return {"request_put": self.put(self.key())}
        if draw < 0.87:
            return {"request_delete_range": self.deletion()}
        # No read may be refused. Only the member that answers runs the reads, so the
        # others would apply the transaction, and the members would diverge.
        if not self.is_root:
            return {"request_put": self.put(self.key())}
        return {"request_range": {"key": self.key()}}

    def transaction(self, depth: int = 0) -> Json:
        keys = [self.key() for _ in range(self.rng.choice([0, 1, 1, 1, 2]))]
        return {
            "compare": [self.comparison(key) for key in keys],
            "success": [self.operation(depth) for _ in range(self.rng.randint(1, 3))],
            "failure": [self.operation(depth) for _ in range(self.rng.randint(0, 2))],
        }

    def swap(self) -> Json:
        """A transaction of the form that Kubernetes uses."""
        key = self.key()
        put = {"request_put": self.put(key)}
        delete = {"request_delete_range": {"key": key}}
        return {
            "compare": [self.comparison(key)],
            "success": [put if self.rng.random() < 0.8 else delete],
            "failure": [{"request_range": {"key": key}}],
        }

    def write(self, user: str = "root") -> tuple[str, Json]:
        self.is_root = user == "root"
        draw = self.rng.random()
        if draw < 0.25:
            return "kv/put", self.put(self.key())
        if draw < 0.33:
            return "kv/deleterange", self.deletion()
        return "kv/txn", self.swap() if draw < 0.7 else self.transaction()
