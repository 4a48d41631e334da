"""Crashes the members of a cluster at failpoints, and copies what they leave."""

import random
import shutil
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from harness.client import FAILURES, Client, HttpClient, Refused, becomes
from harness.cluster import Cluster, Member
from harness.files import copy
from harness.peers import Programs
from harness.program import Unrecorded
from harness.state import encoded

from failpoints.crash import Crash
from failpoints.load import Load, add_users, serves
from failpoints.plan import Shape, Step, founding, plan

# A member soon takes raft snapshots, purges its WAL, and falls too far behind.
FLAGS = [
    "--heartbeat-interval=50",
    "--election-timeout=500",
    "--log-level=warn",
    "--snapshot-count=60",
    "--max-wals=2",
    "--max-snapshots=2",
    "--strict-reconfig-check=false",
]
EXPERIMENTAL_IN_35 = ["snapshot-catchup-entries=10", "compaction-batch-limit=10"]
SECONDS_TO_REACH = 12


def gofail(member: Member, method: str, path: str, body: str | None = None) -> str:
    client = HttpClient(member.env["GOFAIL_HTTP"], timeout=3)
    return client.request(method, f"/{path}", body).decode()


def has_hit(member: Member, step: Step) -> bool:
    if member.is_running():
        # A panic is only over when the process has exited.
        hits = int(gofail(member, "GET", f"{step.point}/count"))
        return step.action != "panic" and hits > step.passes
    log = member.log_text()
    return "failpoint panic" in log or "injected" in log


def kill_at_point(member: Member, step: Step) -> bool:
    """Returns whether the member had reached the point."""
    is_reached = becomes(lambda: has_hit(member, step), SECONDS_TO_REACH)
    if member.is_running():
        time.sleep(0.35)  # The backend commits every 0.1 s.
    member.stop()
    return is_reached


def answers_as_learner(client: Client) -> None:
    """A learner serves no linearizable read, and cannot issue a token."""
    try:
        client.call("kv/range", key=encoded("/"), serializable=True)
    except Refused as error:
        if not error.lacks_token():
            raise


class Recorder:
    def __init__(self, programs: Programs, seed: int, work: Path) -> None:
        self.seed, self.work = seed, work
        self.shape, self.rng = Shape.of(seed), random.Random(seed)
        line, build = self.shape.line, f"failpoints-{self.shape.line}"
        stock = programs.release(f"etcd-{line}")
        self.release = replace(stock, etcd=programs.peer(build, build))
        self.members = [self.new_member(f"m{n}") for n in range(self.shape.size)]
        prefix = "--experimental-" if line == "3.5" else "--"
        flags = FLAGS + [prefix + it for it in EXPERIMENTAL_IN_35]
        self.cluster = Cluster(self.members, flags)
        self.load = Load(self.members, random.Random(f"load {seed}"))
        self.learner: Member | None = None

    def new_member(self, name: str) -> Member:
        member = Member(name, self.work / name, self.release)
        member.client.timeout = 5
        member.env["GOFAIL_HTTP"] = f"{member.host}:7381"
        return member

    def start(self, member: Member, step: Step | None = None) -> None:
        member.env["GOFAIL_FAILPOINTS"] = f"{step.point}={step.terms()}" if step else ""
        member.log.unlink(missing_ok=True)
        flags = ["--initial-cluster-state=existing"] if member is self.learner else []
        self.cluster.launch(member, *flags)

    def insist(self, what: str, request: Callable[[Client], object]) -> None:
        """Repeats a request through elections, until a member has served it."""

        def is_served() -> bool:
            request(self.load.session(self.load.rng.choice(self.members)))
            return True

        if not becomes(is_served, 60):
            raise Unrecorded(f"the cluster does not serve {what}")

    def victim(self, step: Step) -> Member:
        fitting: list[Member] = []

        def is_found() -> bool:
            leaders = [it for it in self.members if self.load.session(it).is_leader()]
            followers = [it for it in self.members if it not in leaders]
            fitting[:] = leaders if step.hits_leader or not followers else followers
            return bool(leaders)

        if not becomes(is_found, 60):
            raise Unrecorded("the cluster has no leader")
        return self.rng.choice(fitting)

    def provoke(self, member: Member, step: Step) -> None:
        """Sets the point in a running member, and sends the request that reaches it."""
        requests = {
            "compaction": self.load.compact,
            "defrag": self.load.defragment,
            "membership": self.load.change_members,
        }

        def send() -> None:
            with suppress(*FAILURES):
                requests[step.trigger](self.load.session(member))

        if step.trigger == "compaction":
            self.load.compacts = False
            self.load.wait(40)
        gofail(member, "PUT", step.point, step.terms())
        if step.trigger in requests:
            threading.Thread(target=send, daemon=True).start()

    def restore(self, member: Member) -> None:
        """Replaces the only member with its own backup. No client may be writing."""
        member.save(self.work / "backup.db")
        self.cluster.restore(self.work / "backup.db")

    def set_learner(self, learner: Member | None) -> None:
        """Makes it the only learner, because etcd allows no second one."""

        def change(session: Client) -> None:
            for it in session.call("cluster/member/list")["members"]:
                if it.get("isLearner"):
                    session.call("cluster/member/remove", ID=it["ID"])
            if learner:
                urls = [learner.peer]
                session.call("cluster/member/add", peerURLs=urls, isLearner=True)

        if self.learner:
            self.learner.stop()
            shutil.rmtree(self.learner.dir, ignore_errors=True)
        self.insist("a change of its members", change)
        self.learner = learner

    def crash_in_first_start(self, step: Step) -> tuple[Member, bool]:
        member = self.members[0]
        if step.trigger == "founding":
            for other in self.members[1:]:
                self.start(other)
        else:
            with self.load.running():
                self.load.wait(80)
        if step.trigger == "restore":
            self.restore(member)
        elif step.trigger == "joining":
            member = self.new_member("learner")
            self.set_learner(member)
        self.start(member, step)
        return member, kill_at_point(member, step)

    def crash_under_load(self, step: Step) -> tuple[Member, bool]:
        with self.load.running():
            self.load.wait(self.rng.randrange(25, 70))
            member = self.victim(step)
            if step.trigger in ("restart", "catch-up"):
                member.stop()
                if self.shape.size > 1:
                    self.load.wait(130 if step.trigger == "catch-up" else 5)
                self.start(member, step)
            else:
                self.provoke(member, step)
            is_reached = kill_at_point(member, step)
            if step.kills_all:
                self.cluster.stop()
        return member, is_reached

    def restart(self, member: Member, stopped: list[Member]) -> bool:
        for it in stopped:
            self.start(it)
        if member is self.learner:
            return serves(member, answers_as_learner)
        return all(serves(it) for it in stopped)

    def record(self, step: Step, to: Path) -> Crash:
        is_first = step.trigger in ("founding", "restore", "joining")
        crash_at = self.crash_in_first_start if is_first else self.crash_under_load
        member, is_reached = crash_at(step)
        others = [it for it in self.cluster.others(member) if not it.is_running()]
        stopped, acknowledged = [member, *others], max(self.load.revisions)
        to.mkdir(parents=True)
        shutil.copy(member.log, to / "crash.log")
        for it in stopped:
            copy(it.dir, to / it.name)

        if has_restarted := self.restart(member, stopped):
            # This write follows every entry that the copies hold, or replaces it.
            put = {"key": encoded("/restarted"), "value": encoded(to.name)}
            self.insist("a put", lambda it: self.load.send(it, "kv/put", put))
            self.insist("a watch", self.load.watch.catch_up)
        else:
            shutil.copy(member.log, to / "restart.log")
        if self.learner:
            self.set_learner(None)
        crash = Crash(
            self.shape,
            step,
            [it.name for it in stopped],
            is_reached,
            acknowledged,
            has_restarted,
            has_restarted and self.load.is_lossless(),
            self.load.watch.all_changes(),
        )
        crash.save(to)
        return crash

    def found_again(self) -> None:
        """A lone member that has created its WAL but saved no entry never gets a leader."""
        self.cluster.wipe()
        if not self.restart(self.members[0], self.members):
            raise Unrecorded("a new cluster does not start")

    def steps(self, points: list[str]) -> Iterator[Step]:
        yield founding(self.rng)
        first = self.members[0]
        add_users(first.client)
        if self.shape.has_auth:
            first.client.call("auth/enable")
            first.client.sign_in()
            self.load.has_auth = True
        known = {it.partition("=")[0] for it in gofail(first, "GET", "").split()}
        yield from plan(self.rng, self.shape.size, known & set(points or known))

    def live(self, crashes: int, points: list[str], to: Path) -> Iterator[Path]:
        """Yields the folder of each crash. It ends early if a voter stays down."""
        with self.cluster:
            for number, step in zip(range(crashes), self.steps(points)):
                name = f"{self.seed}-{number}-{step.trigger}-{step.point}"
                crash = self.record(step, to / name)
                yield to / name
                if crash.has_restarted or step.trigger == "joining":
                    continue
                if step.trigger != "founding":
                    return
                self.found_again()
