"""Finds the programs that `testdata/peers/build` has built, and addresses for them."""

import os
import shutil
import socket
from dataclasses import dataclass
from pathlib import Path

LINES = ("3.4", "3.5", "3.6", "3.7")


class MissingPeer(Exception):
    """A program has not been built, so the run cannot go on."""


@dataclass(frozen=True)
class Release:
    """The server and the tools of one release of etcd."""

    etcd: Path
    etcdctl: Path
    etcdutl: Path


@dataclass(frozen=True)
class Programs:
    peers: Path
    etcdsnap: Path

    def peer(self, folder: str, name: str) -> Path:
        path = self.peers / folder / name
        if path.exists():
            return path
        # 3.4 may be the system's package.
        if folder == "etcd-3.4" and (installed := shutil.which(name)):
            return Path(installed)
        raise MissingPeer(f"{path} is missing; see testdata/peers/README.md")

    def release(self, folder: str) -> Release:
        """The release in a folder such as `etcd-3.5` or `etcd-3.5.35`."""
        restorer = "etcdctl" if folder.startswith("etcd-3.4") else "etcdutl"
        return Release(*(self.peer(folder, it) for it in ("etcd", "etcdctl", restorer)))


def loopback_host() -> str:
    """A server has its own address, so nothing takes its ports while it is down."""
    return "127." + ".".join(str(1 + byte % 254) for byte in os.urandom(3))


def peer_url(host: str) -> str:
    return f"http://{host}:7380"


def free_port() -> int:
    """A port for a server whose certificate names 127.0.0.1."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])
