"""Chooses the input of a draw, and lays out a damaged copy of it."""

import os
import random
from pathlib import Path

from harness.bbolt import SHA256_BYTES
from harness.campaign import Run
from harness.files import copy
from harness.peers import LINES
from harness.program import run as run_program
from harness.wal import Wal

from statements.behaviour import Behaviour, Servers
from statements.damage import damage_compressed, damage_data_dir, damage_snapshot
from statements.members import SHAPES, STOPS, Recorder

SNAPSHOT_FORMS = ("snapshot", "snapshot without SHA-256", "compressed snapshot")


class Draw:
    def __init__(self, run: Run, seed: int, work: Path) -> None:
        self.programs, self.seed, self.work = run.programs, seed, work
        # Any twelve seeds in a row have each release in each shape.
        self.release, shape = LINES[seed % len(LINES)], SHAPES[seed % len(SHAPES)]
        name = f"{self.release}-{shape}"
        life = run.recorded(
            name, lambda to: Recorder(run.programs, self.release, shape, to).record()
        )
        source, self.servers = run.recording(name), Servers(run.programs, life, work)
        self.behaviours: dict[str, Behaviour] = {}
        self.rng = rng = random.Random(seed)
        self.form = rng.choices([*STOPS, *SNAPSHOT_FORMS], [5, 7, 1, 1, 1])[0]
        self.is_data_dir = self.form in STOPS
        self.has_complete_wal = False
        self.older = source / "older.db"
        self.intact = source / (self.form if self.is_data_dir else "snapshot.db")
        self.written = life.written[self.intact.name]
        self.input = work / ("data" if self.is_data_dir else "input.db")
        copy(self.intact, self.input)

        if self.is_data_dir:
            self.damage = damage_data_dir(rng, self.input)
            wal = Wal(self.intact)
            self.has_complete_wal = wal.is_complete and self.damage.part != "wal"
            self.form += f", {'complete' if wal.is_complete else 'purged'} WAL"
            self.form += ", no raft snapshots" if shape == "young" else ""
        elif self.form == "compressed snapshot":
            plain, self.input = self.input, work / "input.db.zst"
            run_program(run.programs.etcdsnap, "convert", plain, self.input).checked()
            self.damage = damage_compressed(rng, self.input, plain)
            plain.unlink()
        else:
            if self.form == "snapshot without SHA-256":
                os.truncate(self.input, self.input.stat().st_size - SHA256_BYTES)
            self.damage = damage_snapshot(rng, self.input)

    def __str__(self) -> str:
        return f"seed {self.seed} [{self.release} {self.form}] {self.damage}"

    def behaviour(self, release: str) -> Behaviour:
        """What this release does with the damaged input."""
        if release not in self.behaviours:
            seen = self.servers.behaviour(release, self.input, self.written)
            self.behaviours[release] = seen
        return self.behaviours[release]
