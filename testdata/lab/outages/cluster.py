"""The nodes of one cluster, its clients, and what its disks hold."""

import base64
import json
import subprocess
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from draws import TLS, Setup
from machines import MACHINES, address, at, attempt, boot_idle, each, host

BACKUP = "/backup/last.db"
OBSERVATIONS = "/root/observations"
PASSWORD = "sesame"
CLIENT = {
    "cacert": "/lab/tls/ca.pem",
    "cert": "/lab/tls/client.pem",
    "key": "/lab/tls/client-key.pem",
}


@dataclass(frozen=True)
class View:
    """What a client reads from one node."""

    cluster: int
    keys: set[str]


@dataclass(frozen=True)
class Directory:
    """A member's data dir, or a copy that the admin has made or renamed."""

    node: str
    path: str
    # Whether the settings name it.
    is_current: bool
    has_whole_log: bool
    keys: set[str]


def keys_of(directories: list[Directory]) -> set[str]:
    return {key for directory in directories for key in directory.keys}


class Cluster:
    """The machines and their clients, which last from one outage to the next."""

    def __init__(self, setup: Setup) -> None:
        self.setup = setup
        self.nodes = list(MACHINES[: setup.size])
        self.spares = list(MACHINES[setup.size :])
        self.names = [f"etcd{node[-1]}" for node in self.nodes]
        self.dead: set[str] = set()
        self.parted: set[str] = set()
        # For a new machine with a new name, the name of the member that it replaces.
        self.predecessors: dict[str, str] = {}
        self.learner: str | None = None
        # Acknowledged writes that a fault destroyed, or that the admin gave up.
        self.forgiven: set[str] = set()
        if setup.is_kubeadm:
            self.found_kubeadm()
        else:
            self.found_units()
        self.record()

    def found_kubeadm(self) -> None:
        host(f"cluster {self.setup.size}; with_ansible")
        pair = "etcd/healthcheck-client"
        each(
            [*self.nodes, "w4"],
            "scp -qr cp1:$pki .; echo --cacert /root/etcd/ca.crt"
            f" --cert /root/{pair}.crt --key /root/{pair}.key > flags",
        )

    def found_units(self) -> None:
        # A fresh boot ends whatever the last cluster has left running.
        disks = " ".join(f'"$LAB/{node}.img"' for node in self.spares)
        host(f"lab down; rm -f {disks}; boot w4")
        with ThreadPoolExecutor() as pool:
            list(pool.map(boot_idle, self.nodes))
        each([*self.nodes, "w4"], "clean; rm -f parted")
        for node in self.nodes:
            self.install(node)
        each(self.nodes, "start; within 90 serves")
        if self.setup.has_password:
            at(
                self.nodes[0],
                f"ctl user add root:{PASSWORD}; ctl user grant-role root root;"
                " ctl auth enable",
            )
        at("w4", f"touch flags; scp -q {self.nodes[0]}:flags .")

    def install(self, node: str) -> None:
        setup = self.setup
        user = f"--user root:{PASSWORD}" * setup.has_password
        at(
            node,
            f"settle {setup.release} {node}; {TLS[setup.tls]}; echo {user} >> flags;"
            f" setting SNAPSHOT_COUNT=10 NAME={self.names[self.nodes.index(node)]}"
            f" {self.initial_cluster()}; systemctl daemon-reload",
        )
        if setup.has_wal_dir:
            at(node, "own /srv/wal; setting WAL_DIR=/srv/wal/log")
        if setup.is_in_container:
            at(node, "in_container; systemctl daemon-reload")

    def purge_and_compact(self) -> None:
        """Lets every member drop its present WAL segments and its history."""
        newest = each(self.nodes, "last_segment")
        for node in self.nodes:
            at(node, f"fill_segment {newest[node]}")
        at(self.nodes[0], "take_raft_snapshot; compact_history")

        # etcd purges at its start, and otherwise only every 30 seconds.
        each(self.nodes, "setting MAX_WALS=1; systemctl restart --no-block etcd")
        for node in self.nodes:
            at(node, f"within 90 test ! -e {newest[node]}")
        each(self.nodes, "within 90 serves; within 30 ctl defrag")

    def peer_url(self, node: str) -> str:
        is_plain = self.setup.tls == "plain" and not self.setup.is_kubeadm
        return f"{'http' if is_plain else 'https'}://{address(node)}:2380"

    def initial_cluster(self) -> str:
        pairs = zip(self.names, map(self.peer_url, self.nodes))
        return "INITIAL_CLUSTER=" + ",".join(map("=".join, pairs))

    def record(self) -> None:
        at("w4", f"systemctl stop recorder || true; record {' '.join(self.nodes)}")

    def power_on(self, node: str) -> None:
        boot_idle(node)
        if not self.setup.is_kubeadm:
            at(node, "systemctl enable --no-reload etcd; start")

    def drift(self) -> None:
        """Waits for some writes, if the cluster still takes any."""
        attempt("w4", "within 9 acknowledged $(($(wc -l < acks) + 2))")

    def replace(self, place: int, name: str) -> None:
        old, new = self.nodes[place], self.spares.pop(0)
        host(f'lab cut {old}; rm "$LAB/{old}.img"; boot {new}')
        self.spares.append(old)
        self.nodes[place], self.names[place] = new, name
        self.install(new)
        each(self.alive, f"setting {self.initial_cluster()}")
        at(new, "setting INITIAL_CLUSTER_STATE=existing; scp -qr w4:/backup /")
        self.record()

    def blank(self, node: str) -> None:
        """Gives the node an empty disk, its settings and the backup."""
        host(f'lab cut {node}; rm "$LAB/{node}.img"; boot {node}')
        self.parted.discard(node)
        self.install(node)
        at(node, "scp -qr w4:/backup /")

    @property
    def alive(self) -> list[str]:
        return [node for node in self.nodes if node not in self.dead]

    def credentials(self) -> dict[str, str]:
        needed = dict(CLIENT) if self.setup.tls == "two-cas" else {}
        return needed | ({"user": "root"} if self.setup.has_password else {})

    def variables(self, with_credentials: bool) -> dict[str, str]:
        given = self.credentials() if with_credentials else {}
        given |= {"password": PASSWORD} if self.setup.has_password else {}
        named = {f"ETCDCTL_{name.upper()}": value for name, value in given.items()}
        return named | {"ETCDSNAP_OBSERVATIONS": OBSERVATIONS}

    def flags(self) -> str:
        given = {} if self.setup.exports else self.credentials()
        if self.setup.is_in_container:
            # The unit starts a script, so the admin must name the settings.
            given |= {"manifest": "/etc/etcd.env", "unit": "etcd"}
        return "".join(f" --{name} {value}" for name, value in given.items())

    def as_admin(self, node: str, script: str) -> subprocess.CompletedProcess[str]:
        variables = " ".join(map("=".join, self.variables(self.setup.exports).items()))
        return attempt(
            node, f"mkdir -p {OBSERVATIONS}; export {variables}; {script} || exit"
        )

    def acknowledged(self) -> set[str]:
        return set(at("w4", "cut -d' ' -f2 acks").split())

    def owed(self) -> set[str]:
        return self.acknowledged() - self.forgiven

    def directories(self) -> list[Directory]:
        found = []
        for node, said in each(self.alive, "holdings").items():
            for line in said.splitlines():
                path, role, *words = line.split()
                keys, is_current = set(words) - {"no-log"}, role == "current"
                found.append(
                    Directory(node, path, is_current, "no-log" not in words, keys)
                )
        return found

    def survey(self, nodes: list[str]) -> dict[str, View]:
        views = {}
        for line in at("w4", f"survey {' '.join(nodes)}").splitlines():
            node, text = line.split(" ", 1)
            said = json.loads(text)
            keys = {base64.b64decode(it["key"]).decode() for it in said.get("kvs", [])}
            views[node] = View(said["header"]["cluster_id"], keys)
        return views
