"""What a seed decides before the servers start."""

import random
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from harness.peers import LINES

from blind.truth import Sought


@dataclass(frozen=True)
class Kind:
    """An incident, and the lives in which it can happen."""

    # It takes the life's routine work. Without it, the life is quiet.
    play: Callable[[Any], Sought] | None = None
    lines: tuple[str, ...] = LINES
    members: tuple[int, ...] = (1, 1, 1, 3)
    needs_auth: bool = False
    may_purge: bool = True
    may_archive: bool = False


@dataclass(frozen=True)
class Plan:
    seed: int
    incident: str
    has_kubernetes: bool
    line: str
    members: int
    has_auth: bool
    is_compacted: bool
    is_purged: bool
    is_archived: bool
    # A single restart or election. The purge of a WAL needs that restart.
    is_interrupted: bool

    @staticmethod
    def draw(seed: int, kind: Kind, has_kubernetes: bool) -> Plan:
        incident = kind.play.__name__ if kind.play else "quiet"
        rng = random.Random(f"plan {incident} {seed}")
        lines = [it for it in kind.lines if not has_kubernetes or it != "3.4"]
        is_archived = kind.may_archive and not has_kubernetes and rng.random() < 0.25
        is_purged = kind.may_purge and not is_archived and rng.random() < 0.3
        return Plan(
            seed,
            incident,
            has_kubernetes,
            line=rng.choice(lines),
            members=1 if has_kubernetes else rng.choice(kind.members),
            has_auth=kind.needs_auth or not has_kubernetes and rng.random() < 0.4,
            is_compacted=rng.random() < 0.5,
            is_purged=is_purged,
            is_archived=is_archived,
            is_interrupted=is_purged or not is_archived and rng.random() < 0.3,
        )

    def __str__(self) -> str:
        traits = {
            "Kubernetes": self.has_kubernetes,
            f"{self.members} members": self.members > 1,
            "auth": self.has_auth,
            "compacted": self.is_compacted,
            "purged": self.is_purged,
            "archive": self.is_archived,
            "interrupted": self.is_interrupted,
        }
        words = [f"etcd {self.line}", *(it for it, has in traits.items() if has)]
        return f"seed {self.seed}: {self.incident} ({', '.join(words)})"
