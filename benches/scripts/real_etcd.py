"""Runs a real etcd on the loopback interface."""

import base64
import http.client
import json
import os
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from prerequisites import PEERS, ROOT, fail

# The first release makes the inputs, and the second one is measured.
WRITING_ETCD = PEERS / "etcd-3.6"
ETCD = PEERS / "etcd-3.7"
# What `etcd`, `etcdctl` and `load` below run to make an input.
LOADING_PEERS = [WRITING_ETCD / "etcd", ETCD / "etcdctl", ETCD / "load"]


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


CLIENT, PEER = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
MEMBER = f"--initial-advertise-peer-urls {PEER} --initial-cluster default={PEER}"


def connect() -> http.client.HTTPConnection:
    return http.client.HTTPConnection(CLIENT.removeprefix("http://"))


def is_acknowledged(path: str, request: object) -> bool:
    with suppress(OSError), closing(connect()) as connection:
        connection.request("POST", path, json.dumps(request))
        return connection.getresponse().status == 200
    return False


def takes_a_write() -> bool:
    return is_acknowledged("/v3/kv/put", {"key": "aw=="})


def fill_first_segment() -> None:
    """These transactions fill the first segment of the WAL, but change no key."""
    put = {"key": "aw==", "value": base64.b64encode(bytes(1_000_000)).decode()}
    for _ in range(65):
        if not is_acknowledged("/v3/kv/txn", {"failure": [{"requestPut": put}]}):
            fail("etcd refused a transaction")


@contextmanager
def etcd(flags: str, release: Path = WRITING_ETCD) -> Iterator[subprocess.Popen[bytes]]:
    """Enters once the server has taken a write, and kills it at the end."""
    flags += f" {MEMBER} --listen-peer-urls {PEER} --log-level fatal --quota-backend-bytes {32 << 30}"
    flags += f" --listen-client-urls {CLIENT} --advertise-client-urls {CLIENT}"
    with subprocess.Popen([release / "etcd", *flags.split()]) as server:
        try:
            while not takes_a_write():
                if server.poll() is not None:
                    fail(f"`etcd {flags}` exited with code {server.returncode}")
                time.sleep(0.02)
            yield server
        finally:
            server.kill()


def call(program: Path | str, words: str) -> str:
    return subprocess.check_output([program, *words.split()], text=True)


def etcdctl(words: str) -> str:
    return call(ETCD / "etcdctl", f"--endpoints {CLIENT} --command-timeout 1h {words}")


def load(keys: int) -> None:
    """Two puts for each key, and then a compaction at 60% of them."""
    words = f"-endpoint {CLIENT} -keys {keys} -revisions {2 * keys} -only-puts"
    call(ETCD / "load", words)
    etcdctl(f"compact {2 * keys * 6 // 10} --physical")


def go(verb: str, *words: Path | str) -> None:
    """Builds or runs a helper program with the flags of the peers, to share Go's build cache."""
    subprocess.check_call(
        ["go", verb, "-trimpath", *words],
        cwd=ROOT / "testdata/peers/etcd-3.7",
        env=os.environ | {"CGO_ENABLED": "0"},
    )
