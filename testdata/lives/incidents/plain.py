"""Records three members of a plain etcd, whose leader is cut off and overruled.

The workload has nested transactions, guessed revisions, leases, authentication, alarms
and compactions. The seed also chooses the release.
"""

import json
import random
import time
from contextlib import ExitStack
from pathlib import Path

from harness import wal
from harness.bbolt import DB, Db
from harness.client import PASSWORD, Client, Refused, wait_for
from harness.cluster import Cluster, Member
from harness.outcomes import APPLIED, FAILED, REFUSED, Answer
from harness.peers import LINES, Programs
from harness.program import Json, Unrecorded
from harness.requests import FOLDERS, Requests, folder_range
from harness.state import encoded
from harness.watch import Watch

from incidents.evidence import Evidence, Incident, keep
from incidents.truth import Truth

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
# The field of InternalRaftRequest for each path of the gateway.
KINDS = {
    "kv/put": wal.PUT,
    "kv/deleterange": wal.DELETE_RANGE,
    "kv/txn": wal.TXN,
    "kv/compaction": wal.COMPACTION,
    "lease/grant": wal.LEASE_GRANT,
    "lease/revoke": wal.LEASE_REVOKE,
    "maintenance/alarm": wal.ALARM,
    "auth/enable": 1000,
    "auth/disable": 1011,
    "auth/user/add": 1100,
    "auth/user/grant": 1104,
    "auth/role/add": 1200,
    "auth/role/grant": 1203,
    "auth/role/revoke": 1204,
}


class Recorder:
    """It is the only client, and waits for each answer."""

    def __init__(self, programs: Programs, seed: int, work: Path, to: Path) -> None:
        self.rng, self.to = random.Random(seed), to
        self.requests, self.watch = Requests(self.rng), Watch()
        release = programs.release(f"etcd-{LINES[seed % len(LINES)]}")
        self.cluster = Cluster.named(release, work, ["m0", "m1", "m2"])
        self.member = self.cluster.first
        self.clients: dict[str, Client] = {}
        self.answers: list[Answer] = []
        self.lasting: list[int] = []
        self.expiring: list[int] = []
        self.has_alarm = False

    def start(self, members: list[Member] | None = None) -> None:
        self.cluster.start(members=members)
        self.turn_to(self.rng.choice(members or self.cluster.members))

    def turn_to(self, member: Member) -> None:
        member.client.sign_in()
        self.member, self.clients = member, {"root": member.client}
        for name in *USERS, "nobody":
            self.clients[name] = Client(member.client.address)
            if member.client.token and name in USERS:
                self.clients[name].authenticate(name)

    def send(self, path: str, body: Json, user: str = "root") -> bool:
        """Returns whether etcd accepted the request."""
        member = self.member
        before = member.client.position()[1]
        try:
            answer = self.clients[user].call(path, **body)
            has_failed = path == "kv/txn" and not answer.get("succeeded")
            outcome = FAILED if has_failed else APPLIED
        except Refused as error:
            if not any(it in str(error) for it in REFUSALS):
                raise
            answer, outcome = {}, REFUSED
        if path in ("auth/enable", "auth/disable"):
            self.turn_to(member)
        indexes = range(before + 1, member.client.position()[1] + 1)
        revision = int(answer.get("header", {}).get("revision", 0))
        lease = body.get("ID", 0)
        self.answers.append(Answer(indexes, KINDS[path], outcome, revision, lease))
        return outcome != REFUSED

    def user(self) -> str:
        return self.rng.choice(["root"] * 8 + [*USERS] * 3 + ["nobody"])

    def write(self) -> None:
        self.requests.revision, self.requests.keys = self.member.client.keys()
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
        revision = self.watch.catch_up(self.member.client) - self.rng.randrange(25)
        self.send("kv/compaction", {"revision": max(revision, 1), "physical": True})

    def permit(self) -> None:
        role, keys = self.rng.choice(USERS), folder_range(self.rng.choice(FOLDERS))
        if self.rng.random() < 0.3:
            self.send("auth/role/revoke", {"role": role} | keys)
        else:
            kind = self.rng.choice(["READ", "READWRITE", "READWRITE", "READWRITE"])
            permission = keys | {"permType": kind}
            self.send("auth/role/grant", {"name": role, "perm": permission})

    def add_users(self) -> None:
        for name in "root", *USERS:
            self.send("auth/user/add", {"name": name, "password": PASSWORD})
            self.send("auth/role/add", {"name": name})
            self.send("auth/user/grant", {"user": name, "role": name})
        for _ in range(8):
            self.permit()

    def switch_auth(self) -> None:
        self.send("auth/disable" if self.member.client.token else "auth/enable", {})

    def switch_alarm(self) -> None:
        action = "DEACTIVATE" if self.has_alarm else "ACTIVATE"
        alarm = {"action": action, "memberID": 1, "alarm": "NOSPACE"}
        self.send("maintenance/alarm", alarm)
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
        self.cluster.begin_segment()
        self.start()

    def cut_off(self, leader: Member) -> None:
        """Lets the leader append entries that no other member receives, and kills it."""
        self.turn_to(leader)
        self.settle()
        marker = {"key": self.requests.key(), "value": encoded("overruled")}
        writes = [self.requests.write() for _ in range(5)] + [("kv/put", marker)]
        self.cluster.stop(members=self.cluster.others(leader))
        with ExitStack() as stack:
            for path, body in writes:
                sent = leader.client.sent("POST", f"/v3/{path}", json.dumps(body), {})
                stack.enter_context(sent)
            wait_for("the leader to step down", lambda: not leader.client.is_leader())
            leader.stop()

    def await_expiry(self) -> None:
        leases = self.member.client.lease_ids
        wait_for("the leases to expire", lambda: leases().isdisjoint(self.expiring))

    def play(self) -> tuple[Member, list[Evidence]]:
        self.start()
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

        for member in self.cluster.members:
            member.client.sign_in()
        leader = self.cluster.leader()
        self.cut_off(leader)
        evidence = keep(leader, self.to / "cut-off")
        self.start(self.cluster.others(leader))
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
        states = []
        for member in self.cluster.members:
            member.client.sign_in()
            states.append(member.client.keys())
        if any(it != states[0] for it in states):
            raise Unrecorded("the members have diverged")

    def record(self) -> Incident:
        with self.cluster:
            member, evidence = self.play()
            self.check_agreement()
            self.watch.catch_up(member.client)
        truth = Truth(member.dir, self.watch, self.answers)
        if len(truth.entries) == len(truth.log):
            raise Unrecorded("the leader stepped down before it appended an entry")
        evidence += keep(member, self.to / "killed")
        for name in "cut-off-complete", "killed-complete":
            check_records(self.to / name / DB, truth)
        return Incident(truth, evidence)


def check_records(db: Path, truth: Truth) -> None:
    """The examined member must have done what the others told the client."""
    for record in Db(db).changes():
        true = [it[:3] for it in truth.changes.get(record.revision, [])]
        # A deletion has no revision in its record.
        if record.value is not None and record[:3] not in true:
            raise Unrecorded(f"{db} has diverged at revision {record.revision}")
