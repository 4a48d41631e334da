"""Runs etcdsnap and the other programs."""

import json
import os
import shlex
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Json = dict[str, Any]
Process = subprocess.Popen[bytes]
GIVE_UP_SECONDS = 600


class Unrecorded(Exception):
    """A workload did not go as planned, as after an election on a busy machine."""


@dataclass(frozen=True)
class Output:
    command: str
    code: int
    stdout: str
    stderr: str

    def json_lines(self) -> list[Json]:
        return [json.loads(line) for line in self.stdout.splitlines()]

    def checked(self) -> Output:
        if self.code:
            raise Unrecorded(f"{self.command} exits with {self.code}: {self.stderr}")
        return self


def run(
    *command: str | Path, cwd: Path | None = None, env: dict[str, str] | None = None
) -> Output:
    words = [str(it) for it in command]
    ran = subprocess.run(
        words,
        cwd=cwd,
        env=os.environ | (env or {}),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        errors="replace",
        timeout=GIVE_UP_SECONDS,
        check=False,
    )
    return Output(shlex.join(words), ran.returncode, ran.stdout, ran.stderr)


def spawn(
    *command: str | Path,
    log: Path,
    cwd: Path | None = None,
    env: dict[str, str] | None = None,
) -> Process:
    with log.open("ab") as file:
        env = os.environ | (env or {})
        return subprocess.Popen(command, cwd=cwd, env=env, stdout=file, stderr=file)
