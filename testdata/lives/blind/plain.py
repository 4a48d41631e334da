"""The set-up and the routine work of applications that use etcd directly."""

import uuid

from harness.client import PASSWORD
from harness.program import Json
from harness.state import encoded

from blind.life import Life
from blind.routine import Routine

LAYOUTS = [
    "/{area}/{app}/",
    "/{app}/{area}/",
    "{area}/{app}/",
    "/acme/prod/{area}/{app}/",
    "/com.example/{app}/{area}/",
    "eu-west/{app}/v1/{area}/",
]
# The names of each area of keys, and the job of the user who writes there.
AREAS = {
    "config": (["config", "settings", "conf"], "deployer"),
    "secrets": (["secrets", "credentials", "vault"], "deployer"),
    "queue": (["queue", "jobs", "tasks"], "worker"),
    "locks": (["locks", "mutex"], "worker"),
    "results": (["results", "reports", "done"], "worker"),
    "services": (["services", "endpoints", "discovery"], "agent"),
    "health": (["health", "heartbeats", "status"], "agent"),
    "data": (["sessions", "cache", "routes", "tenants"], "server"),
}
USERS = {
    "deployer": ["deployer", "ci-bot", "terraform"],
    "worker": ["worker", "batch", "runner"],
    "agent": ["agent", "registrar", "sidecar"],
    "server": ["backend", "webapp", "api-prod"],
}
OPTIONS = ["timeout", "pool-size", "db/url", "flags/beta", "limits/rps", "log-level"]


def prefixed(prefix: str) -> Json:
    end = prefix[:-1] + chr(ord(prefix[-1]) + 1)
    return {"key": encoded(prefix), "range_end": encoded(end)}


class Plain(Routine):
    def __init__(self, life: Life) -> None:
        super().__init__(life)
        rng = self.rng
        self.layout = rng.choice(LAYOUTS)
        self.areas = {area: rng.choice(names) for area, (names, _) in AREAS.items()}
        users = {job: rng.choice(names) for job, names in USERS.items()}
        self.users = {area: users[job] for area, (_, job) in AREAS.items()}
        self.role_form = rng.choice(["{}-role", "{}-rw", "role_{}"])
        self.id_form = rng.choice(["{n:06}", "item-{n}", "{uuid}", "{n:x}-{uuid:.8}"])
        self.hosts = [f"host-{it}" for it in range(rng.randint(2, 8))]
        self.cleans_at_once = rng.random() < 0.5
        # The lasting keys of each area and application.
        self.stock: dict[tuple[str, str], list[str]] = {}
        self.queue: list[str] = []
        self.results: list[str] = []
        self.registrations: list[int] = []
        optional = {self.use_queue: 4, self.lock: 1, self.register: 1, self.beat: 4}
        chosen = rng.sample(list(optional), rng.randint(2, 4))
        usual = {self.configure: 1, self.update_data: 1.5, self.report: 2}
        self.mix({**usual, **{it: optional[it] for it in chosen}})

    def prefix(self, area: str, app: str = "") -> str:
        return self.layout.format(area=self.areas[area], app=app or self.apps[0])

    def new_id(self) -> str:
        drawn = str(uuid.UUID(int=self.rng.getrandbits(128), version=4))
        return self.id_form.format(n=self.number(), uuid=drawn)

    def role_of(self, user: str) -> str:
        return self.role_form.format(user)

    def put(self, user: str, key: str, value: str = "", lease: int = 0) -> None:
        value = encoded(value or self.noise(8, 300))
        self.life.send(user, "kv/put", key=encoded(key), value=value, lease=lease)

    def delete(self, user: str, key: str) -> None:
        self.life.send(user, "kv/deleterange", key=encoded(key))

    def grant_lease(self, user: str, seconds: int) -> int:
        return int(self.life.send(user, "lease/grant", TTL=seconds)["ID"])

    def add_user(self, user: str, role: str) -> None:
        self.life.send("root", "auth/user/add", name=user, password=PASSWORD)
        self.life.send("root", "auth/user/grant", user=user, role=role)

    def permit(self, role: str, prefix: str) -> None:
        permission = {"permType": "READWRITE"} | prefixed(prefix)
        self.life.send("root", "auth/role/grant", name=role, perm=permission)

    def set_up_access(self) -> None:
        roles = {it: self.role_of(it) for it in self.users.values()}
        for user, role in {"root": "root", **roles}.items():
            self.life.send("root", "auth/role/add", name=role)
            self.add_user(user, role)
        for area, user in self.users.items():
            for app in self.apps:
                self.permit(roles[user], self.prefix(area, app))
        self.life.switch_auth(True)

    def fill(self) -> None:
        for app in self.apps:
            options = [
                f"{self.rng.choice(OPTIONS)}-{it}"
                for it in range(self.rng.randint(5, 40))
            ]
            secrets = ["db-password", "api-token", "tls.key"]
            count = self.rng.randint(*(40, 120) if app == self.apps[-1] else (3, 25))
            data = [self.new_id() for _ in range(count)]
            for area, names in (
                ("config", options),
                ("secrets", secrets),
                ("data", data),
            ):
                self.stock[area, app] = [self.prefix(area, app) + it for it in names]
                for key in self.stock[area, app]:
                    self.put(self.users[area], key)
            self.life.mark()

    def set_up(self) -> None:
        parts = [self.fill, *[self.set_up_access] * self.life.plan.has_auth]
        for part in self.rng.sample(parts, len(parts)):
            part()

    def resume(self) -> None:
        self.registrations.clear()

    def rewrite(self, area: str) -> None:
        if keys := self.stock[area, self.rng.choice(self.apps)]:
            self.put(self.users[area], self.rng.choice(keys))

    def configure(self) -> None:
        for _ in range(self.rng.choice([1, 1, 1, 2, 5])):
            self.rewrite("secrets" if self.rng.random() < 0.1 else "config")

    def update_data(self) -> None:
        app, draw = self.rng.choice(self.apps), self.rng.random()
        keys, user = self.stock["data", app], self.users["data"]
        if draw < 0.2:
            keys.append(self.prefix("data", app) + self.new_id())
            self.put(user, keys[-1])
        elif draw < 0.35 and keys:
            self.delete(user, keys.pop(0))
        else:
            self.rewrite("data")

    def use_queue(self) -> None:
        if self.rng.random() < len(self.queue) / 12:
            self.delete(self.users["queue"], self.queue.pop(0))
        else:
            self.queue.append(self.prefix("queue") + self.new_id())
            self.put(self.users["queue"], self.queue[-1])

    def lock(self) -> None:
        """It does what the mutex of etcd's Go client does."""
        user = self.users["locks"]
        lease = self.grant_lease(user, 60)
        key = f"{self.prefix('locks', self.rng.choice(self.apps))}{lease:x}"
        named = {"key": encoded(key)}
        self.life.send(
            user,
            "kv/txn",
            compare=[named | {"target": "CREATE", "create_revision": 0}],
            success=[{"request_put": named | {"lease": lease}}],
            failure=[{"request_range": named}],
        )
        self.delete(user, key)
        self.life.send(user, "lease/revoke", ID=lease)

    def register(self) -> None:
        """An instance leaves, or registers. Some crash, so that their lease expires."""
        user = self.users["services"]
        if self.rng.random() < len(self.registrations) / 10:
            self.life.send(user, "lease/revoke", ID=self.registrations.pop(0))
            return
        crashes = self.rng.random() < 0.25
        lease = self.grant_lease(user, 2 if crashes else 600)
        self.registrations += [] if crashes else [lease]
        prefix = self.prefix("services", self.rng.choice(self.apps))
        instance = f"{self.rng.choice(self.hosts)}:{8000 + self.number()}"
        for part in self.rng.choice([[""], [""], ["/address", "/meta"]]):
            self.put(user, prefix + instance + part, lease=lease)

    def beat(self) -> None:
        self.hosts.append(self.hosts.pop(0))
        key = self.prefix("health") + self.hosts[0]
        self.put(self.users["health"], key, f"alive {self.steps}")

    def report(self) -> None:
        self.results.append(self.prefix("results") + self.new_id())
        self.put(self.users["results"], self.results[-1], self.noise(200, 2000))

    def clean_up(self) -> None:
        user = self.users["results"]
        if self.cleans_at_once:
            self.life.send(user, "kv/deleterange", **prefixed(self.prefix("results")))
        for key in [] if self.cleans_at_once else self.results:
            self.delete(user, key)
        self.results.clear()
