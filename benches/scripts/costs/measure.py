"""Runs one case once, and checks that it did its work."""

import math
import mmap
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from concurrent.futures import Future
from contextlib import suppress
from pathlib import Path
from threading import Thread
from typing import NamedTuple

from processes import anonymous_bytes, measure_phases, run_timed

from costs.case import PLAIN, Case
from costs.companions import OUTPUT

SAMPLE_SECONDS = 0.004
# The phases of `kv_reads SNAPSHOT KEYS`, in their order.
PHASES = ["open", "get", "prefix"]
BYTES_PER_POINT_READ = 10_000


class Build(NamedTuple):
    program: Path
    kv_reads: Path


class Cost(NamedTuple):
    cpu_seconds: float
    anonymous_bytes: float
    # What was printed, written to `out`, or received by the client.
    output_bytes: float
    wall_seconds: float = 0
    # How long `dd` takes to write and sync as many bytes.
    write_seconds: float = 0


class Failure(Exception):
    """A command did not do what it is measured for."""


def start_client(case: Case) -> Future[bytes]:
    """Its thread does not keep the benchmark alive if the command fails."""
    received: Future[bytes] = Future()

    def use() -> None:
        try:
            received.set_result(case.client() if case.client else b"")
        except (OSError, subprocess.CalledProcessError) as error:
            received.set_exception(error)

    Thread(target=use, daemon=True).start()
    return received


def run_command(program: Path, case: Case) -> Cost:
    # The client must not find the output of the previous case.
    OUTPUT.write_bytes(b"")
    received, peak, is_stopping = start_client(case), 0, False

    def sample(pid: int) -> None:
        nonlocal peak, is_stopping
        peak = max(peak, anonymous_bytes(pid))
        if case.client and received.done() and not is_stopping:
            os.kill(pid, signal.SIGTERM)
            is_stopping = True

    run = run_timed([program, *case.words.split()], OUTPUT, sample, SAMPLE_SECONDS)

    if run.exit_code != case.exit_code:
        raise Failure(f"the exit code is {run.exit_code}, not {case.exit_code}")
    if case.client and not is_stopping:
        raise Failure("it exited before its client had finished")
    if received.exception():
        raise Failure(f"its client has failed: {received.exception()!r}")
    size = OUTPUT.stat().st_size + written_bytes() + len(received.result())
    return Cost(run.cpu_seconds, peak, size, run.wall_seconds)


def written_bytes() -> int:
    paths = (
        os.path.join(parent, name)
        for parent, _, names in os.walk("out")
        for name in names
    )
    return sum(map(os.path.getsize, paths))


def call_library(build: Build, case: Case) -> Cost:
    _, call, snapshot = case.words.split()
    arguments, phases = [f"--{call}", snapshot], 1
    if call in PHASES:
        keys = subprocess.check_output([build.program, "-q", "keys", PLAIN]).splitlines(
            keepends=True
        )
        count = Path(PLAIN).stat().st_size // BYTES_PER_POINT_READ
        # A large prime scatters the reads over the file.
        Path("scratch/keys").write_bytes(
            b"".join(keys[it * 1_000_003 % len(keys)] for it in range(count))
        )
        arguments, phases = [snapshot, "scratch/keys"], PHASES.index(call) + 1

    costs = measure_phases([build.kv_reads, *arguments], phases)
    OUTPUT.write_text(f"{costs[-1].value_bytes} bytes\n")
    return Cost(*costs[-1])


def synced_write_seconds(size: int) -> float:
    words = f"if={PLAIN} of=scratch/copy bs=4M count={size} iflag=count_bytes oflag=direct conv=fsync status=none"
    start = time.perf_counter()
    subprocess.check_call(["dd", *words.split()])
    return time.perf_counter() - start


def require_shown(pattern: str) -> None:
    with OUTPUT.open("rb") as file, suppress(ValueError):
        # An empty file cannot be mapped.
        if re.search(
            pattern.encode(), mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ)
        ):
            return
    raise Failure(f"the output does not match {pattern!r}")


def measure(build: Build, case: Case, facts: dict[str, int]) -> Cost:
    """Runs in the current directory, which has the files of a store. A failure costs NaN."""
    Path("out").mkdir()
    Path("scratch").mkdir()
    try:
        with case.setup(build.program):
            if case.has_wall_limit:
                os.sync()
            is_library = case.words.startswith("Kv ")
            cost = (
                call_library(build, case)
                if is_library
                else run_command(build.program, case)
            )
        if case.shows:
            require_shown(case.shows.format_map(facts))
        if case.has_wall_limit:
            cost = cost._replace(write_seconds=synced_write_seconds(written_bytes()))
        return cost
    except Failure as failure:
        with OUTPUT.open(errors="replace") as output:
            print(f"{case.words}: {failure}\n{output.read(500)}", file=sys.stderr)
        return Cost(math.nan, math.nan, math.nan, math.nan, math.nan)
    finally:
        shutil.rmtree("out")
        shutil.rmtree("scratch")
