"""Keeps a cluster busy with concurrent clients that survive the crash of a member."""

import random
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from threading import Event, Thread

from harness.client import FAILURES, PASSWORD, Client, becomes
from harness.cluster import Member
from harness.peers import loopback_host, peer_url
from harness.program import Json
from harness.requests import Requests
from harness.state import decoded, encoded, keys_of
from harness.watch import Watch

WRITERS = 3
# It may write the folders /a and /b, so its writes to /c are refused.
USER = "alice"


def serves(member: Member, ask: Callable[[Client], None] = Client.sign_in) -> bool:
    """Waits until the member answers, by default a linearizable read, or exits."""

    def is_decided() -> bool:
        if member.is_running():
            ask(member.client)
        return True

    return becomes(is_decided, 20) and member.is_running()


def add_users(client: Client) -> None:
    for name in ("root", USER):
        client.call("auth/user/add", name=name, password=PASSWORD)
        client.call("auth/role/add", name=name)
        client.call("auth/user/grant", user=name, role=name)
    folders = {"key": encoded("/a/"), "range_end": encoded("/c/")}
    client.call("auth/role/grant", name=USER, perm=folders | {"permType": "READWRITE"})


class Load:
    """The clients of one cluster, with what they were told and what a watch saw."""

    def __init__(self, members: list[Member], rng: random.Random) -> None:
        self.members, self.rng = members, rng
        self.has_auth, self.compacts = False, True
        self.watch = Watch(timeout=3)
        self.leases = [404]
        self.revisions = [1]
        self.puts: list[tuple[int, str, bytes]] = []
        # The address of a learner that never runs.
        self.absent = peer_url(loopback_host())

    def session(self, member: Member, user: str = "root") -> Client:
        """A client with its own token, which gives up early."""
        client = Client(member.client.address, timeout=2)
        if self.has_auth:
            client.authenticate(user)
        return client

    def compact(self, client: Client) -> None:
        revision = self.watch.catch_up(client) - self.rng.choice([0, 0, 1, 5, 30])
        client.call("kv/compaction", revision=max(revision, 1))

    def defragment(self, client: Client) -> None:
        client.call("maintenance/defragment")

    def change_members(self, client: Client) -> None:
        for it in client.call("cluster/member/list")["members"]:
            if it["peerURLs"] == [self.absent]:
                client.call("cluster/member/remove", ID=it["ID"])
                return
        client.call("cluster/member/add", peerURLs=[self.absent], isLearner=True)

    def send(self, client: Client, path: str, body: Json) -> None:
        revision = int(client.call(path, **body)["header"]["revision"])
        self.revisions.append(revision)
        if path == "kv/put" and "value" in body:
            value = decoded(body["value"]).encode()
            self.puts.append((revision, decoded(body["key"]), value))

    def administer(self, client: Client, rng: random.Random) -> None:
        draw, name = rng.random(), f"u{rng.randrange(3)}"
        if draw < 0.4:
            lease = client.call("lease/grant", TTL=rng.choice([2, 3, 3600]))
            self.leases.append(int(lease["ID"]))
        elif draw < 0.55:
            client.call("lease/revoke", ID=rng.choice(self.leases[-4:]))
        elif draw < 0.65:
            client.call("auth/user/add", name=name, options={"no_password": True})
        elif draw < 0.72:
            client.call("auth/user/grant", user=name, role=USER)
        elif draw < 0.8:
            client.call("auth/user/delete", name=name)
        elif draw < 0.85:
            self.change_members(client)
        elif self.compacts:
            (self.compact if draw < 0.96 else self.defragment)(client)

    def request(self, client: Client, user: str, requests: Requests) -> None:
        draw = requests.rng.random()
        if draw < 0.15 and user == "root":
            self.administer(client, requests.rng)
        elif draw < 0.35:
            # The long values fill a segment of the WAL in about a hundred requests.
            value = encoded(f"{requests.rng.randrange(10**9):09}-" * 500)
            self.send(client, "kv/put", {"key": requests.key(), "value": value})
        else:
            key = requests.key()
            answer = client.call("kv/range", key=key, serializable=True)
            requests.keys.pop(decoded(key), None)
            requests.keys |= keys_of(answer)
            requests.revision = int(answer["header"]["revision"])
            self.send(client, *requests.write(user))

    def write_until(self, done: Event, rng: random.Random) -> None:
        requests, sessions = Requests(rng), dict[tuple[Member, str], Client]()
        requests.leases = self.leases
        while not done.wait(rng.random() * 0.01):
            member = rng.choice(self.members)
            user = USER if self.has_auth and rng.random() < 0.25 else "root"
            if not member.is_running():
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
        done, self.compacts = Event(), True
        rngs = [random.Random(self.rng.random()) for _ in range(WRITERS)]
        writers = [Thread(target=self.write_until, args=[done, it]) for it in rngs]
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
        seen = {it[:3] for it in self.watch.all_changes()}
        return seen.issuperset(self.puts)
