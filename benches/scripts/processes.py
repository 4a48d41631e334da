"""Measures the time and the memory of other programs."""

import os
import re
import resource
import select
import subprocess
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event
from typing import NamedTuple

from prerequisites import fail

type Command = Sequence[Path | str]


class Run(NamedTuple):
    exit_code: int
    wall_seconds: float
    # Leaves out the children of the process, such as a kube-apiserver.
    cpu_seconds: float


class PhaseCost(NamedTuple):
    cpu_seconds: float
    peak_anonymous_bytes: int
    value_bytes: int


def cpu_seconds(pid: int) -> float:
    """Reads the clock that `clock_getcpuclockid` names. /proc counts only in steps of 10 ms."""
    return time.clock_gettime(~pid << 3 | 2)


def children_cpu_seconds() -> float:
    """The CPU time of all commands that have ended, including that of their own children."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def anonymous_bytes(pid: int) -> int:
    """Returns 0 for a process that has exited."""
    try:
        status = Path(f"/proc/{pid}/status").read_text()
    except FileNotFoundError, ProcessLookupError:
        return 0
    found = re.search(r"RssAnon:\s*(\d+)", status)
    return int(found[1]) * 1024 if found else 0


def run_timed(
    command: Command,
    output: Path,
    sample: Callable[[int], None] = lambda _pid: None,
    sample_seconds: float | None = None,
) -> Run:
    """Runs a command, and calls `sample` with its pid every `sample_seconds` until it exits.

    Another thread takes the samples, so their interval does not delay the end of the measurement.
    `os.pidfd_open` would need no thread, but some builds of Python lack it.
    """
    has_exited = Event()

    def take_samples(pid: int) -> None:
        while not has_exited.wait(sample_seconds):
            sample(pid)

    with output.open("wb") as file, ThreadPoolExecutor(1) as sampler:
        start = time.perf_counter()
        with subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=file, stderr=file
        ) as child:
            sampling = sampler.submit(take_samples, child.pid)
            try:
                # Until the process is reaped, its clock is readable and its pid is not reused.
                os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)
                wall_seconds = time.perf_counter() - start
            finally:
                has_exited.set()
            sampling.result()
            cpu = cpu_seconds(child.pid)
    return Run(child.returncode, wall_seconds, cpu)


def require_success(command: Command, run: Run, output: Path) -> None:
    if run.exit_code != 0:
        words, printed = " ".join(map(str, command)), output.read_text(errors="replace")
        fail(f"`{words}` exited with code {run.exit_code}\n{printed.rstrip()}")


def read_count(child: subprocess.Popen[bytes]) -> int:
    assert child.stdout
    if not (line := child.stdout.readline()):
        fail("a measured program has exited early; see its error above")
    return int(line)


def measure_phase(child: subprocess.Popen[bytes]) -> PhaseCost:
    assert child.stdin and child.stdout
    before = cpu_seconds(child.pid)
    child.stdin.write(b"\n")

    peak = 0
    has_ended = False
    while not has_ended:
        has_ended = bool(select.select([child.stdout], [], [], 0.002)[0])
        peak = max(peak, anonymous_bytes(child.pid))

    value_bytes = read_count(child)
    return PhaseCost(cpu_seconds(child.pid) - before, peak, value_bytes)


def measure_phases(command: Command, count: int) -> list[PhaseCost]:
    """Measures the first phases of a program that pauses after each, as `kv_reads.rs` explains."""
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, bufsize=0) as child:
        try:
            read_count(child)
            return [measure_phase(child) for _ in range(count)]
        finally:
            child.kill()
