"""Runs scripts on the host and on the nodes of the lab."""

import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

MACHINES = ("cp1", "cp2", "cp3", "cp5", "cp6", "cp7")


def host(script: str) -> None:
    """Runs the functions that `run` exports."""
    subprocess.run(["bash", "-euo", "pipefail", "-c", script], check=True)


def attempt(node: str, script: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["lab", "on", node, f". /lab/checks || exit; . /lab/faults; {script}"],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        errors="replace",
        check=False,
    )


def at(node: str, script: str) -> str:
    done = attempt(node, script)
    if done.returncode:
        raise RuntimeError(f"{node}: {script}\n{done.stdout}{done.stderr}")
    return done.stdout


def each(nodes: list[str], script: str) -> dict[str, str]:
    with ThreadPoolExecutor() as pool:
        return dict(zip(nodes, pool.map(lambda node: at(node, script), nodes)))


def boot_idle(node: str) -> None:
    """Boots without etcd's unit, for which the boot would wait until it has a leader."""
    disable = "rm -f /etc/systemd/system/multi-user.target.wants/etcd.service"
    host(f"[[ ! -f $LAB/{node}.img ]] || lab disk {node} '{disable}'; boot {node}")


def address(node: str) -> str:
    return f"10.0.0.1{node[-1]}"


def patience(seconds: int) -> Iterator[None]:
    end = time.monotonic() + seconds
    yield
    while time.monotonic() < end:
        time.sleep(1)
        yield
