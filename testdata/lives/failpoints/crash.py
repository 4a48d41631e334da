"""What is known about a crash without etcdsnap. It is stored beside the data dirs."""

import json
from dataclasses import dataclass
from pathlib import Path

from harness.state import Change, Keys, keys_after

from failpoints.plan import Shape, Step

RECORD = "crash.json"


@dataclass(frozen=True)
class Crash:
    shape: Shape
    step: Step
    # The data dirs in the folder. The first one is that of the crashed member.
    members: list[str]
    is_reached: bool
    # The newest revision that a client had been told when the members were copied.
    acknowledged: int
    # Whether the member served again, and the cluster had every acknowledged put.
    has_restarted: bool
    is_lossless: bool
    # What the watch saw from revision 2 until after the restart.
    changes: list[Change]

    @property
    def is_alone(self) -> bool:
        """Whether the crashed member is the whole cluster."""
        return self.shape.size == 1 and self.step.trigger != "joining"

    def keys_at(self, revision: int) -> Keys:
        return keys_after([it for it in self.changes if it.revision <= revision])

    def save(self, folder: Path) -> None:
        parts = vars(self) | {"shape": vars(self.shape), "step": vars(self.step)}
        (folder / RECORD).write_text(json.dumps(parts, default=bytes.decode))

    @staticmethod
    def load(folder: Path) -> Crash:
        parts = json.loads((folder / RECORD).read_text())
        parts["shape"], parts["step"] = Shape(**parts["shape"]), Step(**parts["step"])
        parts["changes"] = [
            Change(revision, key, None if value is None else value.encode(), *numbers)
            for revision, key, value, *numbers in parts["changes"]
        ]
        return Crash(**parts)
