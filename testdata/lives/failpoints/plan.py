"""Lists the failpoints, and draws the crashes of one cluster."""

import random
from dataclasses import dataclass
from typing import Literal

LINES = ("3.5", "3.6", "3.7")
Trigger = Literal[
    "writes",
    "compaction",
    "defrag",
    "membership",
    "restart",
    "catch-up",
    "founding",
    "restore",
    "joining",
]
# "stall" holds one goroutine at the point, while the others run until the kill.
Action = Literal["panic", "stall", "error"]

RECEIVING = """raftBeforeSaveSnap raftAfterSaveSnap raftBeforeApplySnap
    raftAfterApplySnap raftAfterWALRelease raftBeforeWALSaveSnaphot
    applyBeforeOpenSnapshot applyAfterOpenSnapshot snapDBDuringDownload
    snapDBRenameBeforeDirSync snapDBDirSyncError"""
# Every release has these.
STARTING = "beforeCommit afterCommit raftBeforeSave raftAfterSave"
# What reaches the points, at most how many hits pass before the crash, and the points.
POINTS: list[tuple[Trigger, int, str]] = [
    (
        "writes",
        12,
        """raftBeforeSave raftAfterSave raftBeforeAdvance raftBeforeLeaderSend
        raftBeforeFollowerSend raftBeforeSaveWaitWalSync walBeforeSync walAfterSync
        beforeApplyOneEntryNormal beforeWritebackBuf afterWritebackBuf
        beforeBucketPut""",
    ),
    (
        "writes",
        2,
        """beforeCommit afterCommit commitBeforePreCommitHook commitAfterPreCommitHook
        beforeStartDBTxn afterStartDBTxn beforeSyncDataPages beforeSyncMetaPage""",
    ),
    (
        "writes",
        0,
        """raftBeforeWALSaveSnaphot beforeWriteMetaError lackOfDiskSpace
        walCutAfterTruncate walCutBeforeRename""",
    ),
    (
        "compaction",
        0,
        """compactBeforeCommitScheduledCompact compactAfterCommitScheduledCompact
        compactBeforeSetFinishedCompact compactAfterSetFinishedCompact
        compactAfterAcquiredBatchTxLock""",
    ),
    ("compaction", 1, "compactBeforeCommitBatch compactAfterCommitBatch"),
    (
        "defrag",
        0,
        """defragBeforeCopy defragBeforeRename defragdbFail defragOpenFileError
        mapError unmapError resizeFileError""",
    ),
    ("membership", 0, "beforeApplyOneConfChange"),
    ("restart", 0, "beforePublishing"),
    ("restart", 2, "beforeApplyOneEntryNormal afterCommit raftAfterSave"),
    ("catch-up", 0, RECEIVING),
    ("restore", 0, f"{STARTING} beforePublishing"),
    (
        "joining",
        0,
        """raftBeforeSave snapDBDuringDownload raftBeforeWALSaveSnaphot
        raftAfterSaveSnap applyBeforeOpenSnapshot applyAfterOpenSnapshot""",
    ),
]
# These points return an error. If etcd survives it, the member is killed.
ERRORS = ("Error", "Fail", "lackOfDiskSpace")


@dataclass(frozen=True)
class Shape:
    """Twelve consecutive seeds have every combination."""

    line: str
    size: int
    has_auth: bool

    @staticmethod
    def of(seed: int) -> Shape:
        return Shape(LINES[seed % 3], 3 if seed % 2 else 1, seed % 4 >= 2)


@dataclass(frozen=True)
class Step:
    point: str
    trigger: Trigger
    action: Action
    passes: int = 0
    hits_leader: bool = False
    # Whether the other members are killed right after the crash.
    kills_all: bool = False

    def terms(self) -> str:
        """The setting of the point in gofail's language."""
        actions = {"stall": "sleep(60000)", "error": 'return("injected")'}
        passing = f"{self.passes}*off->" if self.passes else ""
        return passing + actions.get(self.action, self.action)


def founding(rng: random.Random) -> Step:
    return Step(rng.choice(STARTING.split()), "founding", "panic")


def is_possible(point: str, trigger: Trigger, size: int) -> bool:
    if size == 1:
        return trigger != "catch-up" and "Follower" not in point
    return trigger != "restore"


def draw(rng: random.Random, point: str, trigger: Trigger, passes: int) -> Step:
    action: Action = "panic" if rng.random() < 0.5 else "stall"
    if point.startswith("snapDB"):
        action = "stall"  # The HTTP server would recover from a panic.
    needs_follower = trigger == "catch-up" or "Follower" in point
    return Step(
        point,
        trigger,
        "error" if point.endswith(ERRORS) else action,
        rng.randint(0, passes),
        hits_leader="Leader" in point or (not needs_follower and rng.random() < 0.5),
        kills_all=trigger != "joining" and rng.random() < 0.5,
    )


def plan(rng: random.Random, size: int, known: set[str]) -> list[Step]:
    """One crash for each use of a point that the release has, in random order."""
    steps = [
        draw(rng, point, trigger, passes)
        for trigger, passes, points in POINTS
        for point in points.split()
        if point in known and is_possible(point, trigger, size)
    ]
    rng.shuffle(steps)
    return steps
