"""Records three members of a plain etcd, whose leader is cut off and overruled."""

import http.client
import json
import random
import signal
import time
from contextlib import ExitStack, closing
from pathlib import Path

from incident_evidence import Evidence, Incident, keep, remove_spare_segments
from incident_requests import FOLDERS, KINDS, Body, Requests, folder_range
from incident_truth import (
    APPLIED,
    FAILED,
    REFUSED,
    Answer,
    Truth,
    Unrecorded,
    Watch,
)
from outage_files import DB, Log
from outage_life import Programs, lone_member
from servers import PASSWORD, Member, Refused, encoded, wait_for
from statement_files import Db
from statement_members import RELEASES
from watcher import ALL_KEYS, fields

USERS = ("alice", "bob")
# After any other error, the request may still take effect.
REFUSALS = (
    "permission denied",
    "user name is empty",
    "lease not found",
    "lease already exists",
    "key not found",
    "duplicate key",
    "has been compacted",
    "future revision",
    "space exceeded",
    "permission is not granted",
)


def release_of(seed: int) -> str:
    return RELEASES[seed % len(RELEASES)]


class Recorder:
    """It is the only client, and waits for each answer."""

    def __init__(self, programs: Programs, seed: int, work: Path, to: Path) -> None:
        self.etcd, self.to = programs.peer(release_of(seed), "etcd"), to
        self.rng = random.Random(seed)
        self.requests, self.watch = Requests(self.rng), Watch()
        self.members = [lone_member(work / f"m{n}") for n in range(3)]
        for member in self.members:
            member.name = member.dir.name
        self.member = self.members[0]
        self.answers: list[Answer] = []
        self.tokens: dict[str, str] = {}
        self.lasting: list[int] = []
        self.expiring: list[int] = []
        self.has_alarm = False

    def start(self, members: list[Member]) -> None:
        for member in members:
            member.start(self.etcd, member.identity(self.members))
        for member in members:
            wait_for("etcd", member.is_ready)
        self.turn_to(self.rng.choice(members))

    def turn_to(self, member: Member) -> None:
        self.member, self.tokens = member, {}
        member.sign_in()
        for name in USERS if member.token else ():
            answer = member.call("auth/authenticate", name=name, password=PASSWORD)
            self.tokens[name] = answer["token"]

    def kill(self, members: list[Member]) -> None:
        for member in members:
            member.stop(signal.SIGKILL)

    def send(self, path: str, body: Body, user: str = "root") -> bool:
        """Returns whether etcd accepted the request."""
        member, root = self.member, self.member.token
        before = member.position()[1]
        member.token = root if user == "root" else self.tokens.get(user, "")
        try:
            answer = member.call(path, **body)
            has_failed = path == "kv/txn" and not answer.get("succeeded")
            outcome = FAILED if has_failed else APPLIED
        except Refused as error:
            if not any(it in str(error) for it in REFUSALS):
                raise
            answer, outcome = {}, REFUSED
        member.token = root
        if path in ("auth/enable", "auth/disable"):
            self.turn_to(member)
        indexes = range(before + 1, member.position()[1] + 1)
        revision = int(answer.get("header", {}).get("revision", 0))
        lease = body.get("ID", 0)
        self.answers.append(Answer(indexes, KINDS[path], outcome, revision, lease))
        return outcome != REFUSED

    def user(self) -> str:
        return self.rng.choice(["root"] * 8 + [*USERS] * 3 + ["nobody"])

    def write(self) -> None:
        answer = self.member.call("kv/range", **ALL_KEYS)
        self.requests.revision = int(answer["header"]["revision"])
        self.requests.kvs = {kv["key"]: kv for kv in answer.get("kvs", [])}
        user = self.user()
        self.send(*self.requests.write(user), user)

    def grant(self, ttl: int, leases: list[int]) -> None:
        lease = self.rng.randrange(1000, 10**9)
        if self.send("lease/grant", {"ID": lease, "TTL": ttl}):
            leases.append(lease)
            self.requests.leases.append(lease)
            for _ in range(self.rng.randrange(3)):
                put = {"key": self.requests.key(), "value": self.requests.value()}
                self.send("kv/put", put | {"lease": lease})

    def lease(self) -> None:
        draw = self.rng.random()
        if draw < 0.3 or not self.lasting:
            self.grant(86400, self.lasting)
        elif draw < 0.55:
            self.grant(2, self.expiring)
        elif draw < 0.65:
            self.send("lease/grant", {"ID": self.lasting[-1], "TTL": 86400})
        else:
            lease = self.rng.choice(self.lasting[-2:])
            self.send("lease/revoke", {"ID": lease}, self.user())

    def compact(self) -> None:
        revision = self.watch.catch_up(self.member) - self.rng.randrange(25)
        self.send("kv/compaction", {"revision": max(revision, 1), "physical": True})

    def permit(self) -> None:
        role, keys = self.rng.choice(USERS), folder_range(self.rng.choice(FOLDERS))
        if self.rng.random() < 0.3:
            self.send("auth/role/revoke", {"role": role} | keys)
        else:
            kind = self.rng.choice(["READ", "READWRITE", "READWRITE", "READWRITE"])
            self.send(
                "auth/role/grant", {"name": role, "perm": keys | {"permType": kind}}
            )

    def add_users(self) -> None:
        for name in "root", *USERS:
            self.send("auth/user/add", {"name": name, "password": PASSWORD})
            self.send("auth/role/add", {"name": name})
            self.send("auth/user/grant", {"user": name, "role": name})
        for _ in range(8):
            self.permit()

    def switch_auth(self) -> None:
        self.send("auth/disable" if self.member.token else "auth/enable", {})

    def switch_alarm(self) -> None:
        action = "DEACTIVATE" if self.has_alarm else "ACTIVATE"
        self.send(
            "maintenance/alarm", {"action": action, "memberID": 1, "alarm": "NOSPACE"}
        )
        self.has_alarm = not self.has_alarm

    def work(self, steps: int) -> None:
        for _ in range(steps):
            draw = self.rng.random()
            if draw < (0.2 if self.has_alarm else 0.004):
                self.switch_alarm()
            elif draw > 0.9:
                self.lease()
            elif draw > 0.87:
                self.permit()
            else:
                self.write()

    def settle(self) -> None:
        """Ends with a put that reaches the dbs before a kill.

        etcd 3.4 saves its consistent index only with some writes. After a restart,
        it would apply a refused request again, and might accept it.
        """
        had_alarm = self.has_alarm
        if had_alarm:
            self.switch_alarm()
        self.send("kv/put", {"key": self.requests.key(), "value": encoded("on")})
        if had_alarm:
            self.switch_alarm()
        time.sleep(0.5)

    def begin_segment(self) -> None:
        self.settle()
        self.kill(self.members)
        for member in self.members:
            remove_spare_segments(member)
            Log(member.dir).cut()
        self.start(self.members)

    def cut_off(self, leader: Member) -> None:
        """Lets the leader append entries that no other member receives, and kills it."""
        self.turn_to(leader)
        self.settle()
        marker = {"key": self.requests.key(), "value": encoded("overruled")}
        writes = [self.requests.write() for _ in range(5)] + [("kv/put", marker)]
        headers = {"Authorization": leader.token} if leader.token else {}
        self.kill([it for it in self.members if it is not leader])
        with ExitStack() as stack:
            for path, body in writes:
                connection = http.client.HTTPConnection(leader.client, timeout=20)
                stack.enter_context(closing(connection))
                connection.request("POST", f"/v3/{path}", json.dumps(body), headers)
            wait_for("the leader to step down", lambda: not self.is_leading(leader))
            self.kill([leader])

    @staticmethod
    def is_leading(member: Member) -> bool:
        status = member.call("maintenance/status")
        return bool(status.get("leader") == status["header"]["member_id"])

    def await_expiry(self) -> None:
        def have_expired() -> bool:
            leases = self.member.call("lease/leases").get("leases", [])
            return not {int(it["ID"]) for it in leases} & set(self.expiring)

        wait_for("the leases to expire", have_expired)

    def play(self) -> tuple[Member, list[Evidence]]:
        self.start(self.members)
        self.add_users()
        # Authentication is switched on before the purged WAL begins, within it, or never.
        switches = self.rng.choice([(0,), (0,), (1,), (0, 2), (1, 2), ()])
        self.work(20)
        if 0 in switches:
            self.switch_auth()
        self.work(30)
        self.compact()
        self.begin_segment()
        self.work(40)
        if 1 in switches:
            self.switch_auth()
        self.work(40)
        self.compact()
        self.work(20)

        for member in self.members:
            member.sign_in()
        leader = next(filter(self.is_leading, self.members), None)
        if not leader:
            raise Unrecorded("the cluster has no leader")
        self.cut_off(leader)
        evidence = keep(leader, self.to / "cut-off")
        self.start([it for it in self.members if it is not leader])
        self.work(25)
        self.start([leader])
        if 2 in switches:
            self.switch_auth()
        self.work(30)
        self.await_expiry()
        self.compact()
        self.work(30)
        self.await_expiry()
        for _ in range(8):
            self.write()
        return leader, evidence

    def check_agreement(self) -> None:
        """The answers of one member say nothing about another that has diverged."""
        states = set()
        for member in self.members:
            member.sign_in()
            answer = member.call("kv/range", **ALL_KEYS)
            states.add((answer["header"]["revision"], str(answer.get("kvs"))))
        if len(states) > 1:
            raise Unrecorded("the members have diverged")

    def record(self) -> Incident:
        try:
            member, evidence = self.play()
            self.check_agreement()
            self.watch.catch_up(member)
        finally:
            self.kill(self.members)
        truth = Truth(member.dir, self.watch, self.answers)
        if len(truth.entries) == len(truth.log):
            raise Unrecorded("the leader stepped down before it appended an entry")
        evidence += keep(member, self.to / "killed")
        for name in "cut-off-complete", "killed-complete":
            check_records(self.to / name / DB, truth)
        return Incident(truth, evidence)


def check_records(db: Path, truth: Truth) -> None:
    """The examined member must have done what the others told the client."""
    for record in map(fields, Db(db).content()[b"key"].values()):
        changes = truth.changes.get(record.get(3, 0), [])
        put = (record[1].decode(), record.get(5, b""))
        # A deletion has no revision in its record.
        if 3 in record and put not in ((it.key, it.value) for it in changes):
            raise Unrecorded(f"{db} has diverged at revision {record[3]}")
