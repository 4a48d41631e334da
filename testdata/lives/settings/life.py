"""Plays a plan on a real member, and asks a restarted server what its files hold."""

import json
import time
from dataclasses import dataclass
from pathlib import Path

from harness.campaign import scratch
from harness.client import wait_for
from harness.cluster import FAST_ELECTIONS, Cluster, Member
from harness.files import copy
from harness.program import Unrecorded, run
from harness.state import Keys
from harness.wal import Wal, remove_spare_segments

from settings.plan import JWT_KEY, Plan, Start
from settings.workload import Workload

DATA = "data"


@dataclass(frozen=True)
class Truth:
    # The keys that a client read just before the end.
    last_read: Keys
    # What a server that was restarted on a copy answers.
    keys: Keys
    hash: int
    revision: int
    has_alarm: bool
    has_v2_keys: bool
    is_wal_complete: bool
    transcript: list[str]


def record(plan: Plan, folder: Path) -> Truth:
    """Leaves the member's data dir in `folder`."""
    release = plan.starts[0].server.release
    with scratch() as work, Cluster.single(release, work / DATA) as cluster:
        (work / JWT_KEY).write_text("a secret for the tokens of this member")
        member = cluster.first
        workload = Workload(member, plan.seed, plan.topics)
        for start in plan.starts:
            if plan.purges and start is plan.starts[-1]:
                cluster.begin_segment()
            flags = flags_of(start, work) + timing_of(start)
            workload.transcript.append(f"# etcd {start.server} {' '.join(flags)}")
            member.release = start.server.release
            launch(cluster, flags)
            # The cluster version is logged once. Later, a learner or a downgrade can
            # keep it from being the server's own.
            if start is plan.starts[0]:
                cluster.await_ready()
            workload.play(start)
            last_read = member.client.keys()[1]
            time.sleep(workload.rng.choice([0, 0, 0.12]))
            member.stop(start.end)

        is_purged = plan.purges and Wal(member.dir).purge()
        remove_spare_segments(member.dir)
        copy(member.dir, folder / DATA)
        copy(member.log, folder / member.log.name)

        launch(cluster, [*flags_of(plan.starts[-1], work), *FAST_ELECTIONS])
        revision, keys = member.client.keys()
        hashed = hash_of(member)
        has_alarm = bool(member.client.call("maintenance/alarm").get("alarms"))
    return Truth(
        last_read,
        keys,
        hashed,
        revision,
        has_alarm,
        workload.has_written_v2,
        not is_purged,
        workload.transcript,
    )


def hash_of(member: Member) -> int:
    """The gateway of 3.4 has no path for HashKV."""
    words = [*member.connection(), "--dial-timeout=2m", "endpoint", "hashkv", "-w=json"]
    (answer,) = json.loads(run(member.release.etcdctl, *words).checked().stdout)
    return int(answer["HashKV"].get("hash", 0))


def flags_of(start: Start, work: Path) -> list[str]:
    jwt = f"jwt,priv-key={work / JWT_KEY},sign-method=HS256,ttl=1h"
    return [*start.flags, f"--auth-token={jwt if start.has_jwt else 'simple'}"]


def timing_of(start: Start) -> list[str]:
    """The flags that the last restart omits, so that it is fast and writes nothing."""
    return [
        f"--election-timeout={start.election_ms}",
        f"--heartbeat-interval={start.election_ms // 10}",
        f"--auto-compaction-retention={'200ms' if start.compacts_itself else 0}",
    ]


def launch(cluster: Cluster, flags: list[str]) -> None:
    cluster.launch(cluster.first, *flags)
    wait_for("the start", lambda: serves(cluster.first))


def serves(member: Member) -> bool:
    if not member.is_running():
        raise Unrecorded(f"etcd has exited: {member.log_text()[-2000:]}")
    member.client.sign_in()
    return True
