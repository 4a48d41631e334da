"""Measures the CPU time and memory of a running program. `kv_reads.rs` explains the phases."""

import select
import subprocess
import sys
import time
from pathlib import Path
from typing import NamedTuple


class PhaseCost(NamedTuple):
    cpu_seconds: float
    peak_anonymous_bytes: int
    value_bytes: int


def cpu_seconds(pid: int) -> float:
    """Reads the clock that `clock_getcpuclockid` names. /proc counts only in steps of 10 ms."""
    return time.clock_gettime(~pid << 3 | 2)


def anonymous_bytes(pid: int) -> int:
    status = Path(f"/proc/{pid}/status").read_text()
    if "RssAnon:" not in status:
        sys.exit("a measured program has exited early; see its error above")
    return 1024 * int(status.split("RssAnon:")[1].split()[0])


def measure_phase(child: subprocess.Popen[bytes]) -> PhaseCost:
    assert child.stdin and child.stdout
    before = cpu_seconds(child.pid)
    child.stdin.write(b"\n")

    peak = 0
    has_ended = False
    while not has_ended:
        has_ended = bool(select.select([child.stdout], [], [], 0.002)[0])
        peak = max(peak, anonymous_bytes(child.pid))

    value_bytes = int(child.stdout.readline())
    return PhaseCost(cpu_seconds(child.pid) - before, peak, value_bytes)
