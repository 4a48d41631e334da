"""Draws a member's releases and flags. `engine/docs/wal.md` says what they change."""

import random
import re
from dataclasses import dataclass
from signal import SIGKILL, SIGTERM, Signals

from harness.cluster import NO_FSYNC
from harness.peers import LINES, Release
from harness.program import run

# The folders that `testdata/peers/build` provides.
RELEASES = (*(f"etcd-{it}" for it in LINES), "etcd-3.5.35", "etcd-3.7.3")
# A workload has only some of these, so that one fault does not hide all others.
TOPICS = {
    "leases": 0.7,
    "expiry": 0.1,
    "compactions": 0.5,
    "alarms": 0.4,
    "quota": 0.1,
    "users": 0.5,
    "failing-reads": 0.15,
    "members": 0.2,
    "downgrades": 0.1,
    "v2": 0.2,
}
# Relative to the member's folder.
JWT_KEY = "jwt.key"


@dataclass(frozen=True)
class Server:
    version: tuple[int, ...]
    release: Release

    @staticmethod
    def of(release: Release) -> Server:
        text = run(release.etcd, "--version").checked().stdout
        return Server(tuple(map(int, re.findall(r"\d+", text)[:3])), release)

    def __str__(self) -> str:
        return ".".join(map(str, self.version))

    @property
    def line(self) -> tuple[int, ...]:
        return self.version[:2]


@dataclass(frozen=True)
class Start:
    """One run of a server, from its start to the signal that ends it."""

    server: Server
    election_ms: int
    flags: tuple[str, ...]
    has_jwt: bool
    compacts_itself: bool
    requests: int
    end: Signals

    def __str__(self) -> str:
        return f"{self.server} {'killed' if self.end == SIGKILL else 'stopped'}"


@dataclass(frozen=True)
class Plan:
    seed: int
    topics: tuple[str, ...]
    starts: tuple[Start, ...]
    # Whether the last start begins a segment. The first one is then removed if possible.
    purges: bool

    @staticmethod
    def draw(seed: int, servers: list[Server], without: list[str]) -> Plan:
        rng = random.Random(seed)
        server = rng.choice(servers)
        drawn = [it for it, share in TOPICS.items() if rng.random() < share]
        topics = tuple(it for it in drawn if it not in without)
        count, max_learners = rng.choice([1, 1, 2, 2, 3]), rng.choice([1, 2, 3])
        starts = []
        for _ in range(count):
            starts.append(draw_start(rng, server, topics, max_learners))
            patches = [it for it in servers if it.line == server.line]
            server = rng.choice([it for it in patches if it.version >= server.version])
        return Plan(seed, topics, tuple(starts), count > 1 and rng.random() < 0.4)

    def __str__(self) -> str:
        starts, topics = ", ".join(map(str, self.starts)), " ".join(self.topics)
        return f"seed {self.seed} [{starts}; {topics}{'; two segments' * self.purges}]"


def draw_start(
    rng: random.Random, server: Server, topics: tuple[str, ...], max_learners: int
) -> Start:
    flags = [
        NO_FSYNC,
        "--strict-reconfig-check=false",
        f"--bcrypt-cost={rng.choice([4, 4, 5, 6])}",
        f"--snapshot-count={rng.choice([10, 25, 100_000])}",
        f"--backend-batch-interval={rng.choice(['5ms', '100ms', '1h'])}",
        f"--backend-batch-limit={rng.choice([3, 40, 10_000, 10_000])}",
        f"--quota-backend-bytes={60_000 if 'quota' in topics else rng.choice([0, -1])}",
    ]
    prefix = "--experimental-" if server.line < (3, 6) else "--"
    flags.append(f"{prefix}compaction-batch-limit={rng.choice([2, 1000])}")
    if (3, 5, 3) <= server.version < (3, 5, 5):
        # These cannot start from a raft snapshot at an entry that only lists the alarms.
        flags.append("--snapshot-count=100000")
    if server.line == (3, 4):
        # With its default logger, 3.4.23 crashes at a warning about lease checkpoints.
        flags.append("--logger=zap")
    if server.line >= (3, 6):
        flags.append(f"--max-learners={max_learners}")
    elif "v2" in topics:
        flags.append("--enable-v2")
    return Start(
        server,
        # A sole member waits up to one timeout for its election, so longer ones are slow.
        election_ms=rng.choice([100, 100, 100, 300, 1000, 1500, 2500]),
        flags=(*flags, *draw_features(rng, server)),
        has_jwt=rng.random() < 0.4,
        compacts_itself="compactions" in topics and rng.random() < 0.2,
        requests=rng.randint(30, 120),
        end=rng.choice([SIGKILL, SIGTERM]),
    )


def draw_features(rng: random.Random, server: Server) -> list[str]:
    """Feature gates, or the flags that they have replaced."""
    checkpoints, persists, shares_buffer, checks_hashes, is_fast, has_priority = (
        rng.choice(["true", "false"]) for _ in range(6)
    )
    persists = persists if checkpoints == "true" else "false"
    if server.line >= (3, 6):
        gates = [
            f"LeaseCheckpoint={checkpoints}",
            f"LeaseCheckpointPersist={persists}",
            f"TxnModeWriteWithSharedBuffer={shares_buffer}",
            f"CompactHashCheck={checks_hashes}",
        ]
        if server.line >= (3, 7):
            gates += [
                f"FastLeaseKeepAlive={is_fast}",
                f"PriorityRequest={has_priority}",
            ]
        return ["--feature-gates=" + ",".join(gates)]

    flags = [f"enable-lease-checkpoint={checkpoints}"]
    if (3, 4, 20) <= server.version < (3, 5) or server.version >= (3, 5, 2):
        flags.append(f"enable-lease-checkpoint-persist={persists}")
    if server.line == (3, 5):
        flags.append(f"txn-mode-write-with-shared-buffer={shares_buffer}")
    return [f"--experimental-{it}" for it in flags]
