"""Runs the cluster of one life, and records what its clients see."""

import random
import time
from contextlib import ExitStack
from pathlib import Path
from signal import SIGKILL, SIGTERM
from typing import Any

from harness.bbolt import Db
from harness.client import PASSWORD, Client, Refused, wait_for
from harness.cluster import FAST_ELECTIONS, NO_FSYNC, Cluster, Member
from harness.files import copy
from harness.peers import Programs
from harness.program import Unrecorded, spawn
from harness.wal import Wal, remove_spare_segments
from harness.watch import Watch

from blind.plan import Plan
from blind.truth import Mark, Request, Sought, Truth, Write

# A busy machine must not cause elections.
CALM_ELECTIONS = ("--heartbeat-interval=50", "--election-timeout=500")
HOSTS = ["etcd-{}", "infra{}", "cp-0{}", "kv{}.fra", "master-{}"]


class Life(ExitStack):
    """All requests go to the first member. A `with` block kills what it has started."""

    def __init__(self, programs: Programs, plan: Plan, work: Path, to: Path) -> None:
        super().__init__()
        self.programs, self.plan, self.work, self.to = programs, plan, work, to
        self.rng = random.Random(f"life {plan.incident} {plan.seed}")
        self.host = self.rng.choice(HOSTS)
        release = programs.release(f"etcd-{plan.line}")
        members = [
            Member(self.host.format(it), work / f"data-{it}", release)
            for it in range(1, plan.members + 1)
        ]
        # Only a raft snapshot allows a purge.
        snapshots = 60 if plan.is_purged else self.rng.choice([200, 10_000, 100_000])
        flags = [NO_FSYNC, f"--snapshot-count={snapshots}"]
        flags += FAST_ELECTIONS if plan.members == 1 else CALM_ELECTIONS
        self.cluster = self.enter_context(Cluster(members, flags))
        self.client = self.cluster.first.client
        self.watch, self.has_auth = Watch(), False
        self.marks: list[Mark] = []
        self.requests: list[Request] = []
        self.tokens: dict[str, str] = {}
        # Who has written a revision: a user of etcd, and a field manager.
        self.users: dict[int, str] = {}
        self.managers: dict[int, str] = {}
        self.term = self.next_compaction = 0

    def mark(self) -> Mark:
        asked, status = time.time(), self.client.call("maintenance/status")
        numbers = int(status["header"]["revision"]), int(status["raftIndex"])
        self.marks.append(Mark(asked, time.time(), *numbers))
        self.term = int(status["raftTerm"])
        return self.marks[-1]

    def settle(self) -> None:
        """Waits for the running members. A restart has made them forget the tokens."""
        self.tokens.clear()
        self.cluster.await_ready([it for it in self.cluster.members if it.process])
        self.mark()

    def session(self, user: str) -> Client:
        session = Client(self.client.address)
        if self.has_auth and user not in self.tokens:
            answer = session.call("auth/authenticate", name=user, password=PASSWORD)
            self.tokens[user] = answer["token"]
        session.token = self.tokens.get(user, "")
        return session

    def send(self, user: str, path: str, /, **body: Any) -> Any:
        session, user = self.session(user), user if self.has_auth else ""
        request = Request(user, len(self.marks) - 1)
        try:
            answer = session.call(path, **body)
        except Refused as error:
            self.requests.append(request._replace(refusal=str(error)))
            self.mark()
            raise
        self.requests.append(request)
        is_write = path in ("kv/put", "lease/revoke") or "deleted" in answer
        if is_write or answer.get("succeeded"):
            self.users.setdefault(int(answer["header"]["revision"]), user)
        return answer

    def switch_auth(self, is_on: bool) -> None:
        self.send("root", "auth/enable" if is_on else "auth/disable")
        self.has_auth = is_on
        self.settle()

    def compact(self) -> None:
        """Compacts to the revision of the last call, as etcd and Kubernetes do."""
        revision = self.next_compaction
        self.next_compaction = self.watch.catch_up(self.client)
        if 0 < revision < self.next_compaction:
            self.send("root", "kv/compaction", revision=revision, physical=True)

    def follower(self) -> Member:
        """A member that can stop without an election, and that has no clients."""
        leader = self.cluster.leader()
        return next(it for it in self.cluster.members[1:] if it is not leader)

    @staticmethod
    def id_of(member: Member) -> int:
        return int(member.client.call("maintenance/status")["header"]["member_id"])

    def names_of(self, member: Member) -> tuple[str, ...]:
        return member.name, f"{self.id_of(member):x}"

    def restart(self, member: Member) -> None:
        # A graceful stop would wait five seconds for the API server's watches.
        signals = [SIGKILL] if self.plan.has_kubernetes else [SIGKILL, SIGTERM]
        member.stop(self.rng.choice(signals))
        self.cluster.launch(member)
        self.settle()

    def move_leader(self) -> None:
        leader = self.cluster.leader()
        heir = self.rng.choice(self.cluster.others(leader))
        leader.client.call("maintenance/transfer-leadership", targetID=self.id_of(heir))
        self.settle()

    def interrupt(self) -> None:
        if self.plan.is_purged:
            self.cluster.begin_segment()
            self.cluster.start()
            self.settle()
        elif self.plan.members == 1:
            self.restart(self.cluster.first)
        elif self.rng.random() < 0.5:
            self.restart(self.follower())
        else:
            self.move_leader()

    def restore(self, backup: Path, bump: int) -> int:
        """Returns the first revision. The record forgets what the cluster has lost."""
        self.watch.catch_up(self.client)
        kept = Db(backup).last_revision()
        flags = [f"--bump-revision={bump}", "--mark-compacted"] if bump else []
        self.cluster.restore(backup, *flags)
        for of_revision in self.watch.changes, self.users, self.managers:
            for lost in [it for it in of_revision if it > kept]:
                del of_revision[lost]
        # The new log counts its entries anew.
        self.marks = [it._replace(entry=0) for it in self.marks if it.revision <= kept]
        self.marks.append(Mark(time.time(), time.time(), kept, 0))
        self.requests.clear()
        self.watch.revision, self.next_compaction = kept + bump, 0
        self.cluster.start()
        self.settle()
        return kept + bump

    def start_archiver(self) -> None:
        member, dest = self.cluster.first, self.to / "archive"
        words = [str(member.dir), str(dest), *member.connection(), "--interval=300ms"]
        log = self.work / "archiver.log"
        archiver = spawn(self.programs.etcdsnap, "archive", *words, log=log)
        self.callback(archiver.wait)
        self.callback(archiver.terminate)
        wait_for("a base snapshot", lambda: any(dest.glob("*/base-*.zst")))

    def is_archived(self, entry: int) -> bool:
        pieces = self.to.glob("archive/*/log-*/[0-9]*.piece")
        return any(int(it.name.split("-")[1]) >= entry for it in pieces)

    def end(self, takes_all: bool) -> dict[str, str]:
        """Stops the cluster, and returns the evidence. Its paths name no member."""
        last, members = self.mark().entry, self.cluster.members
        clients = [it.client for it in members]
        wait_for("the members", lambda: min(it.position()[1] for it in clients) >= last)
        if self.plan.is_archived:
            wait_for("the archive", lambda: self.is_archived(last))
        self.watch.catch_up(self.client)
        # A leader that stops gracefully causes an election.
        is_graceful = len(members) == 1 and self.rng.random() < 0.5
        self.cluster.stop(SIGTERM if is_graceful else SIGKILL)
        inputs = {members[0].name: "archive"} if self.plan.is_archived else {}
        for member in [] if inputs else members if takes_all else members[:1]:
            inputs[member.name] = member.dir.name
            remove_spare_segments(member.dir)
            copy(member.dir, self.to / member.dir.name)
            is_purged = self.plan.is_purged and Wal(self.to / member.dir.name).purge()
            if self.plan.is_purged and member is members[0] and not is_purged:
                raise Unrecorded("no raft snapshot allows a purge")
        # A lease has expired meanwhile.
        if Wal(members[0].dir).last_index > last:
            if self.plan.is_archived:
                raise Unrecorded("the watch may have missed the last change")
            self.cluster.start()
            self.watch.catch_up(self.client)
        self.marks.append(Mark(time.time(), time.time(), 2**63, 2**63))
        return inputs

    def truth(
        self, inputs: dict[str, str], sought: Sought | None, span: tuple[Mark, Mark]
    ) -> Truth:
        writes = [
            Write.of(
                it, self.users.get(it.revision, ""), self.managers.get(it.revision)
            )
            for it in self.watch.all_changes()
        ]
        return Truth(inputs, writes, self.marks, self.requests, sought, span)
