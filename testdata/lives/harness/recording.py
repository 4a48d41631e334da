"""Writes a recording for the tests in engine/tests/draws.

It has the recorded files and `record.json`. There, `moments` is the tree of acknowledged
writes, each with its changes, and `inputs` lists the files. The fields are documented
in engine/tests/draws/harness/life.rs. The requests come from a seed but their timing
does not, so a new recording has another checksum and gives other draws.
"""

import argparse
import json
from pathlib import Path
from typing import Any

from harness.campaign import absolute
from harness.program import Json, run
from harness.state import History, Moment


def argument_parser(description: str | None) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("peers", type=absolute)
    parser.add_argument("etcdsnap", type=absolute)
    where = "where to write the archive, by default beside this script"
    lives = Path(__file__).parents[1]
    parser.add_argument("--to", type=absolute, default=lives, help=where)
    return parser


def described(moment: Moment) -> Json:
    parent = moment.ancestors[-1] if moment.ancestors else None
    old, new = parent.state() if parent else {}, moment.state()
    changed = [it for it in sorted(old | new) if old.get(it) != new.get(it)]
    return {
        "parent": parent and parent.number,
        "revision": moment.revision,
        "entry": moment.entry,
        "changes": {it: new.get(it) for it in changed},
    }


class Recording:
    def __init__(self, folder: Path) -> None:
        self.folder, self.history = folder, History()
        self.inputs: list[Json] = []
        # Rises with each restore, forced start and empty start.
        self.timeline = 0
        # Rises when raft's indexes begin again.
        self.log = 0

    def add_input(self, kind: str, name: str, **more: Any) -> Path:
        """Each input has its own folder, because the engine looks beside a path."""
        path = f"{len(self.inputs):02}/{name}"
        moment = self.history.now.number
        when = {"history": self.timeline, "moment": moment, "log": self.log}
        self.inputs.append({"path": path, "kind": kind} | when | more)
        (self.folder / path).parent.mkdir(parents=True)
        return self.folder / path

    def begin_log(self, parent: Moment, seen: Moment) -> None:
        """Records a restore of `parent`. An empty start is one of the first moment."""
        self.timeline += 1
        self.log += 1
        assert seen.state() == parent.state(), "etcd serves another state"
        self.history.append(seen, parent)

    def pack(self, archive: Path) -> None:
        moments = list(map(described, self.history.moments))
        record = {"moments": moments, "inputs": self.inputs}
        (self.folder / "record.json").write_text(json.dumps(record))
        neutral = ["--sort=name", "--mtime=@0", "--owner=0", "--group=0"]
        tar = ["tar", "-I", "zstd -15 --long=25", *neutral]
        run(*tar, "-cf", archive, "-C", self.folder, ".").checked()
        print(f"{archive}: {len(moments)} moments, {len(self.inputs)} inputs")
