"""Sends every kind of request to a sole member, and many that it must refuse."""

import json
import random
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from harness.client import PASSWORD, Client, Refused, wait_for
from harness.cluster import Member
from harness.program import Json
from harness.requests import FOLDERS, Requests, folder_range
from harness.state import encoded

from settings.plan import Start

# Puts name these leases before, while and after they exist.
LEASES = (1, 2, 3, 404, -7, 2**63 - 1)
LONG_TTLS = (3600, 3600, 86_400, 9_000_000_000, 9_000_000_001)
# No key stays on these, so the time at which they expire changes no revision.
SHORT_LEASES, SHORT_TTLS = (0, 71, 72, 73), (-1, 0, 1, 2, 3, 5)
EXPIRING_LEASE = 70
USERS, ROLES = ("ann", "bob", "eve"), ("writer", "reader", "spare")


class Workload:
    """It does not predict the answers. The servers' own state is the truth."""

    def __init__(self, member: Member, seed: int, topics: tuple[str, ...]) -> None:
        self.member, self.root, self.topics = member, member.client, topics
        self.rng, self.endings = random.Random(seed), random.Random(f"{seed} endings")
        self.requests = Requests(self.rng)
        # A JWT stays in use after a change of users, which makes it too old.
        self.tokens: dict[str, str] = {}
        self.has_written_v2 = False
        self.transcript: list[str] = []

    def play(self, start: Start) -> None:
        self.start = start
        steps: dict[str, tuple[Callable[[], None], int]] = {
            "leases": (self.change_lease, 16),
            "compactions": (self.compact, 5),
            "alarms": (self.change_alarm, 8),
            "quota": (self.fill, 5),
            "users": (self.change_access, 12),
            "failing-reads": (self.read_and_write, 3),
            "members": (self.change_members, 6),
            "downgrades": (self.downgrade, 1),
            "v2": (self.write_v2, 5),
        }
        chosen = [(self.write, 60), *(v for k, v in steps.items() if k in self.topics)]
        if "users" in self.topics and not self.root.token:
            self.enable_auth()
        if "expiry" in self.topics and start.election_ms <= 300:
            self.let_lease_expire()
        weights = [weight for _, weight in chosen]
        for step, _ in self.rng.choices(chosen, weights, k=start.requests):
            step()
        if self.rng.random() < 0.8:
            self.disarm()
        if "leases" in self.topics and self.endings.random() < 0.25:
            # The next server of 3.4 applies the put again, and then finds the lease.
            lease = self.endings.getrandbits(62)
            self.send(
                "kv/put", key=encoded("/a/late"), value=encoded("on"), lease=lease
            )
            self.send("lease/grant", ID=lease, TTL=LONG_TTLS[0])

    def send(self, path: str, user: str = "root", /, **body: Any) -> Json | None:
        """Returns `None` for a refusal."""
        client, answer = Client(self.root.address), None
        if self.root.token:
            client.token = self.root.token if user == "root" else self.token_of(user)
        try:
            answer = client.call(path, **body)
            outcome = f"revision {answer.get('header', {}).get('revision')}"
        except Refused as refusal:
            outcome = f"refused: {json.loads(refusal.args[2]).get('message')}"
            if "invalid auth token" in outcome:
                self.tokens.pop(user, None)
        who = user if client.token else "nobody"
        self.transcript.append(f"{who}: {path} {json.dumps(body)[:900]} => {outcome}")
        return answer

    def token_of(self, user: str) -> str:
        """It is empty if the user cannot sign in."""
        if user not in self.tokens or self.rng.random() < 0.2:
            client = Client(self.root.address)
            with suppress(Refused):
                client.authenticate(user)
                self.tokens[user] = client.token
        return self.tokens.get(user, "")

    def any_user(self) -> str:
        is_root = not self.root.token or self.rng.random() < 0.45
        return "root" if is_root else self.rng.choice(USERS)

    def look(self) -> None:
        self.requests.revision, self.requests.keys = self.root.keys()

    def write(self) -> None:
        if self.rng.random() < 0.3:
            self.look()
        user = self.any_user()
        self.requests.leases = self.rng.sample(LEASES, 3)
        path, body = self.requests.write(user)
        self.vary(path.removeprefix("kv/"), body)
        self.send(path, user, **body)

    def vary(self, kind: str, body: Json) -> None:
        """Asks for previous values, which takes the permission to read."""
        if kind.endswith("txn"):
            for operation in [*body["success"], *body["failure"]]:
                self.vary(*next(iter(operation.items())))
        elif kind != "request_range" and self.rng.random() < 0.15:
            body["prev_kv"] = True

    def read_and_write(self) -> None:
        """Up to 3.6, a server checks such a read only while its client waits."""
        revision = self.rng.choice([0, 1, -5, self.requests.revision, 10**6])
        read: Json = {
            "request_range": {"key": self.requests.key(), "revision": revision}
        }
        if self.rng.random() < 0.3:
            read = {"request_txn": {"success": [read]}}
        put = {"request_put": self.requests.put(self.requests.key())}
        self.send("kv/txn", self.any_user(), success=[read, put])

    def change_lease(self) -> None:
        rng, user = self.rng, self.any_user()
        lease, draw = rng.choice(LEASES), rng.random()
        if draw < 0.4:
            self.send("lease/grant", user, ID=lease, TTL=rng.choice(LONG_TTLS))
        elif draw < 0.55:
            short = rng.choice(SHORT_LEASES)
            self.send("lease/grant", user, ID=short, TTL=rng.choice(SHORT_TTLS))
        elif draw < 0.75:
            self.send("lease/revoke", user, ID=lease)
        elif draw < 0.8:
            self.send("lease/keepalive", user, ID=lease)
        else:
            self.send("kv/put", user, key=self.requests.key(), lease=lease)
            self.send("lease/grant", user, ID=lease, TTL=LONG_TTLS[0])

    def let_lease_expire(self) -> None:
        self.disarm()
        if self.send("lease/grant", ID=EXPIRING_LEASE, TTL=1):
            self.send("kv/put", key=self.requests.key(), lease=EXPIRING_LEASE)
        wait_for("the expiry", lambda: EXPIRING_LEASE not in self.root.lease_ids())

    def compact(self) -> None:
        self.look()
        now = self.requests.revision
        revision = self.rng.choice([now, now, now - 1, now - 9, now + 1, now + 4, 1, 0])
        is_physical = self.rng.random() < 0.3
        self.send("kv/compaction", revision=revision, physical=is_physical)
        if self.rng.random() < 0.15:
            self.send("maintenance/defragment")

    def change_alarm(self) -> None:
        if self.rng.random() < 0.45:
            self.disarm()
            return
        self.send(
            "maintenance/alarm",
            action=self.rng.choice(["ACTIVATE", "ACTIVATE", "DEACTIVATE"]),
            alarm=self.rng.choice(["NOSPACE", "NOSPACE", "CORRUPT"]),
            memberID=self.rng.choice([*sorted(self.root.member_ids())[:1], 9]),
        )

    def alarms(self) -> list[Json]:
        return list((self.send("maintenance/alarm") or {}).get("alarms", []))

    def disarm(self) -> None:
        # Listing the alarms is an entry too, which would end every workload.
        if "alarms" in self.topics or "quota" in self.topics:
            for alarm in self.alarms():
                self.send("maintenance/alarm", action="DEACTIVATE", **alarm)

    def fill(self) -> None:
        value = encoded("x" * self.rng.choice([3000, 12_000]))
        if not self.send("kv/put", key=self.requests.key(), value=value):
            self.disarm()

    def administer(self, path: str, user: str = "root", /, **body: Any) -> None:
        if self.send(f"auth/{path}", user, **body):
            self.root.sign_in()

    def enable_auth(self) -> None:
        self.administer("enable")
        for user, role in zip(("root", "ann", "bob"), ("root", *ROLES)):
            self.administer("user/add", name=user, password=PASSWORD)
            self.administer("role/add", name=role)
            self.administer("user/grant", user=user, role=role)
        grants = [("writer", "a", "READWRITE"), ("writer", "b", "WRITE")]
        grants += [("reader", it, "READ") for it in FOLDERS]
        for role, folder, access in [*grants, ("reader", "c", "READWRITE")]:
            permission = folder_range(folder) | {"permType": access}
            self.administer("role/grant", name=role, perm=permission)
        self.administer("enable")

    def change_access(self) -> None:
        rng = self.rng
        user, role = rng.choice(USERS), rng.choice(ROLES)
        # The workload needs root, whom etcd only protects while authentication is on.
        target = "root" if self.root.token and rng.random() < 0.1 else user
        password = rng.choice([PASSWORD] * 4 + ["", "p" * 80])
        backwards = {"key": encoded("/c"), "range_end": encoded("/a")}
        folder = folder_range(rng.choice(FOLDERS))
        keys = rng.choice([folder] * 4 + [{"key": self.requests.key()}, backwards])
        permission = keys | {"permType": rng.choice(["READ", "WRITE", "READWRITE"])}
        options = rng.choice([{}, {}, {"options": {"no_password": rng.random() < 0.7}}])
        requests: list[tuple[str, Json]] = [
            ("user/add", {"name": user, "password": password} | options),
            ("user/delete", {"name": target}),
            ("user/changepw", {"name": user, "password": password}),
            ("user/grant", {"user": user, "role": rng.choice([role] * 5 + ["root"])}),
            ("user/revoke", {"name": target, "role": rng.choice([role, "root"])}),
            ("user/get", {"name": user}),
            ("role/add", {"name": rng.choice([role, role, ""])}),
            ("role/delete", {"role": role}),
            ("role/grant", {"name": role, "perm": permission}),
            ("role/grant", {"name": role, "perm": permission}),
            ("role/revoke", {"role": role} | keys),
            ("role/get", {"role": role}),
            (rng.choice(["user/list", "role/list"]), {}),
            ("disable" if self.root.token and rng.random() < 0.4 else "enable", {}),
        ]
        if self.start.server.line >= (3, 5):
            requests.append(("status", {}))
        path, body = rng.choice(requests)
        self.administer(path, "root" if rng.random() < 0.8 else user, **body)

    def change_members(self) -> None:
        """Learners never start, and the member does not need them for its quorum."""
        members = self.root.call("cluster/member/list")["members"]
        others = [it["ID"] for it in members if it.get("name") != self.member.name]
        other = self.rng.choice([*others, *others, 9])
        urls = [f"http://{self.member.host}:{self.rng.randint(7381, 7384)}"]
        requests: list[tuple[str, Json]] = [
            ("add", {"peerURLs": urls, "isLearner": True}),
            ("add", {"peerURLs": urls, "isLearner": True}),
            ("update", {"ID": other, "peerURLs": urls}),
            ("promote", {"ID": other}),
            ("remove", {"ID": other}),
        ]
        path, body = self.rng.choice(requests)
        self.send(f"cluster/member/{path}", **body)

    def downgrade(self) -> None:
        major, minor = self.start.server.line
        if (major, minor) >= (3, 6):
            version = f"{major}.{minor - 1}"
            self.send("maintenance/downgrade", action="ENABLE", version=version)
            self.send("maintenance/downgrade", action="CANCEL")

    def write_v2(self) -> None:
        if self.start.server.line < (3, 6):
            method = self.rng.choice(["PUT", "PUT", "POST", "DELETE"])
            query = self.rng.choice(["value=on", "dir=true", "value=x&prevExist=true"])
            path = f"/v2/keys/k{self.rng.randrange(3)}?{query}"
            self.transcript.append(f"{method} {path}")
            with suppress(Refused):
                Client(self.root.address).request(method, path)
                self.has_written_v2 = True
