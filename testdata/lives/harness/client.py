"""Asks a server over HTTP, and etcd through its JSON gateway."""

import http.client
import json
import ssl
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from typing import Any

from harness.state import Keys, Leases, Moment, State, decoded, encoded, keys_of

PASSWORD = "rootpw"
ALL_KEYS = {"key": encoded("\0"), "range_end": encoded("\0")}


class Refused(Exception):
    """The server answered with an error."""

    def __init__(self, path: str, status: int, text: bytes) -> None:
        super().__init__(path, status, text)
        self.status = status

    def lacks_token(self) -> bool:
        return "user name is empty" in str(self)


# What a request raises if it is refused, or if the server dies meanwhile.
FAILURES = (Refused, OSError, ValueError, http.client.HTTPException)


def wait_for(what: str, is_done: Callable[[], object], seconds: float = 120) -> None:
    """Repeats `is_done`, also if its requests fail."""
    deadline, failure = time.monotonic() + seconds, None
    while time.monotonic() < deadline:
        try:
            if is_done():
                return
        except FAILURES as error:
            failure = error
        time.sleep(0.03)
    raise TimeoutError(f"waited {seconds} seconds for {what}") from failure


def becomes(is_true: Callable[[], object], seconds: float) -> bool:
    try:
        wait_for("a condition", is_true, seconds)
    except TimeoutError:
        return False
    return True


class HttpClient:
    """Each request has its own connection, so a restart of the server does no harm."""

    def __init__(
        self, address: str, timeout: float = 20, tls: ssl.SSLContext | None = None
    ) -> None:
        self.address, self.timeout, self.tls = address, timeout, tls
        self.token = ""

    @contextmanager
    def sent(
        self, method: str, path: str, body: str | None, headers: dict[str, str]
    ) -> Iterator[http.client.HTTPConnection]:
        """Sends a request, and leaves its answer unread."""
        connection = http.client.HTTPConnection(self.address, timeout=self.timeout)
        if self.tls:
            connection = http.client.HTTPSConnection(
                self.address, timeout=self.timeout, context=self.tls
            )
        with closing(connection):
            token = {"Authorization": self.token} if self.token else {}
            connection.request(method, path, body, headers | token)
            yield connection

    def request(
        self,
        method: str,
        path: str,
        body: str | None = None,
        headers: dict[str, str] | None = None,
    ) -> bytes:
        with self.sent(method, path, body, headers or {}) as connection:
            response = connection.getresponse()
            if response.status >= 300:
                raise Refused(path, response.status, response.read())
            return response.read()


class Client(HttpClient):
    """A client of one member of etcd."""

    def call(self, path: str, **body: Any) -> Any:
        return json.loads(self.request("POST", f"/v3/{path}", json.dumps(body)))

    def authenticate(self, user: str) -> None:
        answer = self.call("auth/authenticate", name=user, password=PASSWORD)
        self.token = answer["token"]

    def sign_in(self) -> None:
        """Gets root's token if, and only if, authentication is on."""
        self.token = ""
        try:
            self.revision()
        except Refused as error:
            if not error.lacks_token():
                raise
            self.authenticate("root")

    def is_ready(self) -> bool:
        """Whether it serves, and will not log a cluster version between two writes."""
        self.sign_in()
        versions = json.loads(self.request("GET", "/version"))
        return bool(versions["etcdcluster"][:3] == versions["etcdserver"][:3])

    def position(self) -> tuple[int, int]:
        """The term and the index of the last committed entry."""
        status = self.call("maintenance/status")
        return int(status["raftTerm"]), int(status["raftIndex"])

    def is_leader(self) -> bool:
        status = self.call("maintenance/status")
        return bool(status.get("leader") == status["header"]["member_id"])

    def member_ids(self) -> set[int]:
        return {int(it["ID"]) for it in self.call("cluster/member/list")["members"]}

    def compact(self, revision: int) -> None:
        self.call("kv/compaction", revision=revision, physical=True)

    def revision(self) -> int:
        return int(self.call("kv/range", key=encoded("/"))["header"]["revision"])

    def keys(self, revision: int = 0) -> tuple[int, Keys]:
        """The newest revision, and all keys at the given one, by default the newest."""
        answer = self.call("kv/range", revision=revision, **ALL_KEYS)
        return int(answer["header"]["revision"]), keys_of(answer)

    def lease_ids(self) -> set[int]:
        return {int(it["ID"]) for it in self.call("lease/leases").get("leases", [])}

    def leases(self) -> Leases:
        answers = {it: self.call("lease/timetolive", ID=it) for it in self.lease_ids()}
        # A lease without a TTL has just expired.
        ttls = {lease: it.get("grantedTTL") for lease, it in answers.items()}
        return {lease: int(ttl) for lease, ttl in ttls.items() if ttl}

    def observe(self) -> Moment:
        """The revision, keys and leases. Reading them leaves no entry in the log."""
        revision, keys = self.keys()
        return Moment(revision=revision, keys=keys, leases=self.leases())

    def users(self) -> dict[str, str]:
        """The roles of each user. Each of these reads is an entry in the log."""
        return {
            name: ",".join(self.call("auth/user/get", name=name).get("roles", []))
            for name in self.call("auth/user/list").get("users", [])
        }

    def access(self) -> State:
        """The users, the roles, and whether authentication is on."""
        state = {"auth": "on"} if self.token else {}
        state |= {f"user {name}": roles for name, roles in self.users().items()}
        for name in self.call("auth/role/list").get("roles", []):
            # Servers make up a permission for root, which they do not store.
            role = {} if name == "root" else self.call("auth/role/get", role=name)
            keys = [decoded(it["key"]) for it in role.get("perm", [])]
            state[f"role {name}"] = ",".join(keys)
        return state
