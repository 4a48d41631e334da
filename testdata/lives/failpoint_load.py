"""Keeps a cluster busy with concurrent clients that survive the crash of a member."""

import copy
import http.client
import random
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from incident_requests import Body, Requests
from incident_truth import Watch
from outage_life import lone_member
from servers import PASSWORD, Member, Refused, decoded, encoded

# What a request raises if it is refused, or if the member dies meanwhile.
FAILURES = (Refused, OSError, ValueError, KeyError, http.client.HTTPException)
WRITERS = 3
# It may write the folders /a and /b, so its writes to /c are refused.
USER = "alice"


def is_running(member: Member) -> bool:
    return bool(member.process and member.process.poll() is None)


def becomes(is_true: Callable[[], object], seconds: float) -> bool:
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        with suppress(*FAILURES):
            if is_true():
                return True
        time.sleep(0.03)
    return False


def serves(member: Member, ask: Callable[[Member], None] = Member.sign_in) -> bool:
    """Waits until the member answers, by default a linearizable read, or exits."""

    def is_decided() -> bool:
        if is_running(member):
            ask(member)
        return True

    return becomes(is_decided, 20) and is_running(member)


def add_users(member: Member) -> None:
    for name in ("root", USER):
        member.call("auth/user/add", name=name, password=PASSWORD)
        member.call("auth/role/add", name=name)
        member.call("auth/user/grant", user=name, role=name)
    folders = {"key": encoded("/a/"), "range_end": encoded("/c/")}
    member.call("auth/role/grant", name=USER, perm=folders | {"permType": "READWRITE"})


class Load:
    """The clients of one cluster, with what they were told and what a watch saw."""

    def __init__(self, members: list[Member], rng: random.Random) -> None:
        self.members, self.rng = members, rng
        self.has_auth, self.compacts = False, True
        self.watch, self.watching = Watch(timeout=3), threading.Lock()
        self.leases = [404]
        self.revisions = [1]
        self.puts: list[tuple[int, str, bytes]] = []
        # The address of a learner that never runs.
        self.absent = lone_member(members[0].dir).peer

    def session(self, member: Member, user: str = "root") -> Member:
        """A handle of the member with its own token, which gives up early."""
        session = copy.copy(member)
        session.token, session.timeout = "", 2
        if self.has_auth:
            answer = session.call("auth/authenticate", name=user, password=PASSWORD)
            session.token = answer["token"]
        return session

    def catch_up(self, member: Member) -> int:
        with self.watching:
            return self.watch.catch_up(member)

    def compact(self, member: Member) -> None:
        revision = self.catch_up(member) - self.rng.choice([0, 0, 1, 5, 30])
        member.call("kv/compaction", revision=max(revision, 1))

    def defragment(self, member: Member) -> None:
        member.call("maintenance/defragment")

    def change_members(self, member: Member) -> None:
        for it in member.call("cluster/member/list")["members"]:
            if it["peerURLs"] == [self.absent]:
                member.call("cluster/member/remove", ID=it["ID"])
                return
        member.call("cluster/member/add", peerURLs=[self.absent], isLearner=True)

    def send(self, member: Member, path: str, body: Body) -> None:
        revision = int(member.call(path, **body)["header"]["revision"])
        self.revisions.append(revision)
        if path == "kv/put" and "value" in body:
            value = decoded(body["value"]).encode()
            self.puts.append((revision, decoded(body["key"]), value))

    def administer(self, member: Member, rng: random.Random) -> None:
        draw, name = rng.random(), f"u{rng.randrange(3)}"
        if draw < 0.4:
            lease = member.call("lease/grant", TTL=rng.choice([2, 3, 3600]))
            self.leases.append(int(lease["ID"]))
        elif draw < 0.55:
            member.call("lease/revoke", ID=rng.choice(self.leases[-4:]))
        elif draw < 0.65:
            member.call("auth/user/add", name=name, options={"no_password": True})
        elif draw < 0.72:
            member.call("auth/user/grant", user=name, role=USER)
        elif draw < 0.8:
            member.call("auth/user/delete", name=name)
        elif draw < 0.85:
            self.change_members(member)
        elif self.compacts:
            (self.compact if draw < 0.96 else self.defragment)(member)

    def request(self, member: Member, user: str, requests: Requests) -> None:
        draw = requests.rng.random()
        if draw < 0.15 and user == "root":
            self.administer(member, requests.rng)
        elif draw < 0.35:
            # The long values fill a segment of the WAL in about a hundred requests.
            value = encoded(f"{requests.rng.randrange(10**9):09}-" * 500)
            self.send(member, "kv/put", {"key": requests.key(), "value": value})
        else:
            key = requests.key()
            answer = member.call("kv/range", key=key, serializable=True)
            requests.kvs[key] = answer.get("kvs", [{}])[0]
            requests.revision = int(answer["header"]["revision"])
            self.send(member, *requests.write(user))

    def write_until(self, done: threading.Event, rng: random.Random) -> None:
        requests, sessions = Requests(rng), dict[tuple[Member, str], Member]()
        requests.leases = self.leases
        while not done.wait(rng.random() * 0.01):
            member = rng.choice(self.members)
            user = USER if self.has_auth and rng.random() < 0.25 else "root"
            if not is_running(member):
                continue
            try:
                if (member, user) not in sessions:
                    sessions[member, user] = self.session(member, user)
                self.request(sessions[member, user], user, requests)
            except FAILURES as error:
                # A restart or a change of the users ends a token.
                if "auth token" in str(error) or "auth store" in str(error):
                    sessions.pop((member, user), None)

    @contextmanager
    def running(self) -> Iterator[None]:
        done, self.compacts = threading.Event(), True
        rngs = [random.Random(self.rng.random()) for _ in range(WRITERS)]
        writers = [
            threading.Thread(target=self.write_until, args=[done, rng]) for rng in rngs
        ]
        for writer in writers:
            writer.start()
        try:
            yield
        finally:
            done.set()
            for writer in writers:
                writer.join()

    def wait(self, writes: int) -> None:
        goal = len(self.revisions) + writes
        becomes(lambda: len(self.revisions) >= goal, 30)

    def is_lossless(self) -> bool:
        """Whether the watch has seen every acknowledged put."""
        seen = {it[:3] for changes in self.watch.changes.values() for it in changes}
        return seen.issuperset(self.puts)
