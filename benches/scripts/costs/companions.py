"""Provides what some commands need besides a store: other files, a running etcd, or a client."""

import os
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from prerequisites import PEERS
from real_etcd import CLIENT, ETCD, MEMBER, call, etcd, free_port

from costs.case import COMPRESSED, DATA_DIR, PLAIN

SERVE_ADDRESS = f"127.0.0.1:{free_port()}"
# Without micromamba, testdata/peers/build installs only the second of these releases.
KUBE_RELEASES = [PEERS / "kube-1.34", PEERS / "kube-1.36"]
KUBERNETES = next(filter(Path.exists, KUBE_RELEASES), KUBE_RELEASES[0])
ENDPOINTS = f"--endpoints {CLIENT}"
OUTPUT = Path("output")
START_SECONDS = 300


def link_backups(count: int) -> None:
    """Hard links stand for backups. The program opens each, but they share the page cache."""
    Path("scratch/backups").mkdir()
    for age in range(count):
        os.link(
            Path(COMPRESSED).resolve(),
            f"scratch/backups/etcd-snapshot-{1_700_000_000 - 3600 * age}",
        )


@contextmanager
def few_backups(_program: Path) -> Iterator[None]:
    link_backups(5)
    yield


def many_backups_count() -> int:
    """Their number grows with the store."""
    return Path(PLAIN).stat().st_size // 100_000


@contextmanager
def many_backups(_program: Path) -> Iterator[None]:
    link_backups(many_backups_count())
    yield


@contextmanager
def etcd_log(_program: Path) -> Iterator[None]:
    """A log that is a tenth as large as the store, and ends with an error."""
    line = '{"level":"info","ts":"2026-11-23T21:25:03Z","msg":"compact tree index","revision":792}\n'
    lines = line * (Path(PLAIN).stat().st_size // 10 // len(line))
    Path("scratch/etcd.log").write_text(
        lines + '{"level":"fatal","error":"walpb: crc mismatch"}\n'
    )
    yield


@contextmanager
def stopped_member(_program: Path) -> Iterator[None]:
    shutil.copytree(DATA_DIR, "scratch/data")
    yield


@contextmanager
def empty_etcd(_program: Path) -> Iterator[None]:
    with etcd("--data-dir scratch/data --unsafe-no-fsync"):
        yield


@contextmanager
def restored_etcd(program: Path) -> Iterator[None]:
    call(program, f"-q restore {PLAIN} --data-dir scratch/data {MEMBER}")
    with etcd("--data-dir scratch/data --unsafe-no-fsync"):
        yield


def wait_until(is_ready: Callable[[], object]) -> None:
    deadline = time.monotonic() + START_SECONDS
    while not is_ready():
        if time.monotonic() > deadline:
            raise TimeoutError(OUTPUT.read_text())
        time.sleep(0.05)


def list_with_etcdctl() -> bytes:
    wait_until(lambda: SERVE_ADDRESS in OUTPUT.read_text())
    words = f"--endpoints {SERVE_ADDRESS} --command-timeout 5m get /registry/pods/ --prefix -w protobuf"
    return subprocess.check_output([ETCD / "etcdctl", *words.split()])


def list_with_kubectl() -> bytes:
    wait_until(lambda: "KUBECONFIG=" in OUTPUT.read_text())
    config = OUTPUT.read_text().split("KUBECONFIG=")[1].split()[0]
    words = f"--kubeconfig {config} --cache-dir scratch/cache get pods -A"
    return subprocess.check_output([KUBERNETES / "kubectl", *words.split()])


def wait_for_base() -> bytes:
    wait_until(lambda: "stored a base snapshot" in OUTPUT.read_text())
    return b""
