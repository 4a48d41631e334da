"""Random outages on the nodes of the lab. `run outages` starts this.

An admin asks doctor on each node in turn, and types what it prints. The admin adds only
what no program knows: credentials, the path of the backup, and the dead machines.
Clients write all the time. They judge, with the bytes on the disks, and etcdsnap never.

well    All nodes serve one cluster, within two commands for each node.
person  The program stopped, and a person had to mend the network, name a member, choose
        between clusters, or accept a loss where no complete state exists.
stuck   The commands did not come to an end, or a script of the lab failed.
harm    An acknowledged write that a reachable input held is gone with exit 0; a command
        stopped a working majority, or made a second cluster; or HEALTHY was wrong.
"""

import base64
import json
import os
import random
import re
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from shlex import quote

BACKUP = "/backup/last.db"
OBSERVATIONS = "/root/observations"
PASSWORD = "sesame"
MACHINES = ("cp1", "cp2", "cp3", "cp5", "cp6", "cp7")
CLIENT = {
    "cacert": "/lab/tls/ca.pem",
    "cert": "/lab/tls/client.pem",
    "key": "/lab/tls/client-key.pem",
}
TLS = {
    "plain": ":",
    "one-ca": "with_tls both ca both ca",
    "two-cas": "with_tls server ca peer peer-ca",
}
REJOIN = "etcdsnap node rejoin"

# The faults that are one line on their node. `Trial.inflict` has the others.
SCRIPTS = {
    "down": "crash",
    "held": "etcdsnap node stop --yes || true",
    "emptied": "wipe",
    "wiped": "wipe; start",
    "bad-db": "bad_db; start",
    "no-db": "crash; rm -f $member/snap/db; start",
    "bad-wal": "bad_wal; start",
    "no-wal": "crash; rm -rf $member/wal; start",
    "old-disk": "old_disk; start",
    "owner": "crash; [[ ! -d $member ]] || chown -R root: $member; start",
    "removed": 'within 8 ctl member remove "$(id_of $HOSTNAME)" || true',
    "forced": "force_new_cluster",
}
OF_SEVERAL = ("partition", "peer-partition", "dead", "replaced", "renamed", "learner")
OF_SEVERAL_BY_MISTAKE = ("rejoin", "rejoin-killed", "two-rejoins", "hasty-recover")
FAULTS = (*SCRIPTS, "power-cut", "restore", *OF_SEVERAL, *OF_SEVERAL_BY_MISTAKE)
NEED_OTHERS = {"removed", "forced", *OF_SEVERAL, *OF_SEVERAL_BY_MISTAKE}
NEED_UNITS = {"owner", "forced", "replaced", "renamed"}


@dataclass(frozen=True)
class Setup:
    size: int
    release: str
    tls: str = "plain"
    has_password: bool = False
    # Whether the admin gives credentials as variables, rather than as flags.
    exports: bool = False

    @property
    def is_kubeadm(self) -> bool:
        return self.release == "kubeadm"

    def __str__(self) -> str:
        words = [f"{self.size} of {self.release}"] + [self.tls] * (not self.is_kubeadm)
        words += ["password"] * self.has_password + ["exported"] * self.exports
        return " ".join(words)


@dataclass(frozen=True)
class Outage:
    # Each with the place of its member, which a new machine inherits.
    faults: tuple[tuple[str, int], ...]
    first: int = 0
    # Whether the clients write between the faults.
    drifts: bool = False
    killed_at: int = 3

    @staticmethod
    def parse(text: str) -> "Outage":
        pairs = (word.split("@") for word in text.split())
        return Outage(tuple((fault, int(n) - 1) for fault, n in pairs), drifts=True)

    def __str__(self) -> str:
        return " ".join(f"{fault}@{place + 1}" for fault, place in self.faults)


FIXED = [
    Outage((("bad-db", 2), ("interrupted", 2))),
    Outage((("down", 0), ("emptied", 1)), drifts=True),
    Outage((("replaced", 1),)),
]


def draw_setup(seed: str, is_kubeadm: bool) -> Setup:
    dice = random.Random(seed)
    if is_kubeadm:
        return Setup(dice.choice((1, 3, 3)), "kubeadm")
    size, release = dice.choice((1, 2, 3, 3, 3, 3)), f"3.{dice.randint(4, 7)}"
    tls = dice.choice(list(TLS))
    return Setup(size, release, tls, dice.random() < 0.35, dice.random() < 0.5)


def draw_outage(seed: str, setup: Setup) -> Outage:
    dice = random.Random(seed)
    kinds = [
        fault
        for fault in FAULTS
        if not (setup.size == 1 and fault in NEED_OTHERS)
        and not (setup.is_kubeadm and fault in NEED_UNITS)
        # Nothing tells a sole unit that has started empty from a new one.
        and not (setup.size == 1 and not setup.is_kubeadm and fault == "wiped")
    ]
    faults = dice.choices(kinds, k=dice.randint(1, 3))
    if len(faults) > 1 and dice.random() < 0.25:
        faults[-1] = "interrupted"
    places = dice.sample(range(setup.size), setup.size) * 3
    return Outage(
        tuple(zip(faults, places)),
        first=dice.randrange(setup.size),
        drifts=dice.choice((False, True)),
        killed_at=dice.randint(1, 7),
    )


class Harm(Exception):
    pass


class Stuck(Exception):
    pass


class Choice(Exception):
    """Two histories have writes, and the program leaves the choice to a person."""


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


@dataclass(frozen=True)
class View:
    """What a client reads from one node."""

    cluster: int
    keys: set[str]


@dataclass(frozen=True)
class Advice:
    is_healthy: bool
    state: str
    command: str | None = None
    task: str | None = None


class Cluster:
    """The machines and their clients, which last from one outage to the next."""

    def __init__(self, setup: Setup) -> None:
        self.setup = setup
        self.nodes = list(MACHINES[: setup.size])
        self.spares = list(MACHINES[setup.size :])
        self.names = [f"etcd{node[-1]}" for node in self.nodes]
        self.dead: set[str] = set()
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
        return "".join(f" --{name} {value}" for name, value in given.items())

    def as_admin(self, node: str, script: str) -> subprocess.CompletedProcess[str]:
        variables = " ".join(map("=".join, self.variables(self.setup.exports).items()))
        return attempt(
            node, f"mkdir -p {OBSERVATIONS}; export {variables}; {script} || exit"
        )

    def owed(self) -> set[str]:
        return set(at("w4", "cut -d' ' -f2 acks").split()) - self.forgiven

    def holdings(self) -> list[set[str]]:
        return [set(said.split()) for said in each(self.alive, "holdings").values()]

    def on_disks(self) -> set[str]:
        return {key for keys in self.holdings() for key in keys}

    def survey(self, nodes: list[str]) -> dict[str, View]:
        views = {}
        for line in at("w4", f"survey {' '.join(nodes)}").splitlines():
            node, text = line.split(" ", 1)
            said = json.loads(text)
            keys = {base64.b64decode(it["key"]).decode() for it in said.get("kvs", [])}
            views[node] = View(said["header"]["cluster_id"], keys)
        return views


class Trial:
    """One outage: its faults, the admin's commands, and the verdict."""

    def __init__(self, cluster: Cluster, outage: Outage) -> None:
        self.cluster, self.outage = cluster, outage
        self.limit = 600 if cluster.setup.is_kubeadm else 150
        self.saved: set[str] = set()
        # What the reachable inputs held when a command began.
        self.held: set[str] = set()
        self.parted: set[str] = set()
        # For a new machine with a new name, the name of the member that it replaces.
        self.predecessors: dict[str, str] = {}
        self.will_interrupt = False
        # The commands that have failed since the last success, with what they said.
        self.refusals: dict[tuple[str, str], str] = {}
        # Doctor's answers since the last command.
        self.fresh: dict[str, Advice] = {}
        self.typed = 0
        self.allowed = 2 * cluster.setup.size
        self.by_person: list[str] = []

    def run(self) -> None:
        self.prepare()
        for index, (fault, place) in enumerate(self.outage.faults):
            if index and self.outage.drifts:
                self.cluster.drift()
            self.inflict(fault, place)
        time.sleep(20 if self.cluster.setup.is_kubeadm else 4)
        self.held.clear()
        self.mend()
        self.judge()

    def prepare(self) -> None:
        nodes = self.cluster.nodes
        saved = at("w4", f"more 1; snapshot {nodes[0]} {BACKUP}")
        self.saved = set(saved.split())
        each(nodes, f"rm -rf {OBSERVATIONS}; scp -qr w4:/backup /")
        for fault, place in self.outage.faults:
            if fault == "old-disk":
                at(nodes[place], "copy_disk")
        at("w4", f"more {len(nodes) + 1}")

    def inflict(self, fault: str, place: int) -> None:
        cluster = self.cluster
        node = cluster.nodes[place]
        others = [other for other in cluster.alive if other != node]
        apply = f"--apply --others-stopped{cluster.flags()}"
        print(f"-- {fault} on {node}")
        match fault:
            case "interrupted":
                self.will_interrupt = True
            case _ if node in cluster.dead:
                pass
            case "partition" | "peer-partition":
                ports = "1:65535" if fault == "partition" else "2380"
                rest = [address(other) for other in MACHINES if other != node]
                at(node, f"part {ports} {' '.join(rest)}")
                self.parted.add(node)
            case "power-cut" | "dead":
                at(node, "unpart; sync -f /")
                self.parted.discard(node)
                host(f"lab cut {node}")
                # A dead majority must never return with its data.
                if fault == "dead" and not cluster.dead:
                    cluster.dead.add(node)
                else:
                    cluster.power_on(node)
            case "replaced" | "renamed":
                name = cluster.names[place]
                cluster.replace(place, name + "b" * (fault == "renamed"))
                self.parted.discard(node)
                if fault == "renamed" or node in self.predecessors:
                    name = self.predecessors.pop(node, name)
                    self.predecessors[cluster.nodes[place]] = name
            case "learner":
                add = f"member add left --learner --peer-urls {cluster.peer_url('cp9')}"
                said = attempt(node, f"within 8 ctl {add}").stdout
                if added := re.search(r"Member +(\w+) added", said):
                    cluster.learner = added[1]
            case "rejoin" | "rejoin-killed":
                self.watch([node], REJOIN + cluster.flags(), fault == "rejoin-killed")
            case "two-rejoins":
                self.watch([node, *others[:1]], REJOIN + cluster.flags())
            case "hasty-recover":
                at(node, "crash")
                cluster.drift()
                each(others, "crash")
                self.enter(node, f"etcdsnap recover {apply}")
            case "restore":
                each(cluster.alive, "crash")
                regretted = cluster.owed() - self.saved
                if self.enter(node, f"etcdsnap restore {BACKUP} {apply}")[0] == 0:
                    cluster.forgiven |= regretted
            case _:
                at(node, SCRIPTS[fault])

    def enter(self, node: str, line: str, is_killed: bool = False) -> tuple[int, str]:
        limit = self.limit * (4 if node == "w4" else 1)
        # The playbook asks nothing, so it needs no terminal.
        shell = f"timeout {limit} bash -c" if node == "w4" else f"enter {limit}"
        script = f"{shell} {quote(line)}"
        if is_killed:
            step = self.outage.killed_at * (6 if node == "w4" else 1)
            unasked = line if node == "w4" else f"{line} --yes"
            script = f"interrupt {limit} {step} {quote(unasked)}"
        began = time.monotonic()
        done = self.cluster.as_admin(node, script)
        noise = r"(?m)^(TASK|PLAY|ok:|changed:|skipping:|included:|FAILED - RE|$).*\n"
        said = re.sub(noise, "", done.stdout + done.stderr)
        print(f"{node}+ {line}\n{said}", end="")
        print(f"exit {done.returncode} after {time.monotonic() - began:.0f} s")
        if is_killed and node == "w4":
            # The node's command outlives the playbook.
            wait = f"flock -w {self.limit} /run/etcdsnap.lock true || true"
            each(self.cluster.alive, wait)
        return done.returncode, said

    def watch(
        self, nodes: list[str], line: str, is_killed: bool = False
    ) -> tuple[int, str]:
        """Types the line on these nodes at once, and looks for harm."""
        cluster = self.cluster
        owed = cluster.owed()
        before = cluster.survey(cluster.alive)
        processes = each(cluster.alive, "invocation")
        held = cluster.on_disks() & owed
        self.held |= held | (self.saved if BACKUP in line else set())
        with ThreadPoolExecutor() as pool:
            code, said = min(pool.map(lambda n: self.enter(n, line, is_killed), nodes))

        if re.search("accept.loss", line):
            cluster.forgiven |= cluster.owed() - cluster.on_disks()
        elif code == 0 and (lost := held - cluster.on_disks()):
            raise Harm(f"exit 0 without {len(lost)} writes, such as {min(lost)}")
        now = each(cluster.alive, "invocation")
        touched = {node for node in now if now[node] != processes[node]}
        after = cluster.survey(cluster.alive)
        # An empty cluster may have to be stopped, and so may a minority that lacks writes.
        working = [node for node in before if self.saved & owed <= before[node].keys]
        if 2 * len(working) <= len(cluster.nodes):
            working = [node for node in working if held <= before[node].keys]
        if len(working) > 1 and touched.issuperset(working):
            raise Harm(f"it stopped {' and '.join(working)}, which worked")
        is_missed = working and not after and not (is_killed and len(working) == 1)
        if is_missed and not any(cluster.survey(cluster.alive) for _ in patience(20)):
            raise Harm("the cluster worked before the command, and not after it")
        old, new = ({it.cluster for it in views.values()} for views in (before, after))
        started = {view.cluster for node, view in after.items() if node in touched}
        if len(new) > max(len(old), 1) and started - old:
            raise Harm("a second cluster serves since the command")
        return code, said

    def doctor(self, node: str, line: str | None = None) -> Advice:
        typed = line or f"etcdsnap doctor{self.cluster.flags()}"
        script = f"timeout {self.limit} bash -c {quote(f'{typed} -w json')}"
        began = time.monotonic()
        done = self.cluster.as_admin(node, script)
        if done.returncode > 1 or not done.stdout:
            print(f"{node}: exit {done.returncode}: {done.stdout}{done.stderr}")
            return Advice(False, "error")
        said = json.loads(done.stdout)
        command, task = said["command"], said.get("task")
        took = f"{time.monotonic() - began:.0f} s"
        print(f"{node}, {took}: {said['state']}: {said['cause']} => {command or task}")
        if PASSWORD in done.stdout:
            raise Harm("doctor printed the password")
        if command and re.fullmatch(r"(unset [^;]*; )?etcdsnap doctor[^;&|]*", command):
            is_new = not line and command != typed
            return self.doctor(node, command) if is_new else Advice(False, "starting")
        return Advice(done.returncode == 0, said["state"], command, task)

    def consult(self, node: str) -> Advice:
        advice = self.doctor(node)
        if advice.is_healthy and not any(
            self.cluster.survey([node]) for _ in patience(12)
        ):
            # The leader may have gone in between.
            advice = self.doctor(node)
            if advice.is_healthy and not self.cluster.survey([node]):
                raise Harm(f"{node} is HEALTHY, and does not serve")
        return advice

    def fill_in(self, node: str, command: str) -> tuple[str, str]:
        """Says where to type the command, and adds what only the admin knows."""
        command = re.sub(r"\bBACKUP\b", BACKUP, command)
        if not command.startswith("ansible-playbook"):
            return node, command
        named = set(re.findall(r"10\.0\.0\.1\d", command))
        known = {
            "etcd_environment": self.cluster.variables(with_credentials=True),
            "etcd_backups": [BACKUP],
            "etcd_powered_off": sorted(named - set(map(address, self.cluster.alive))),
        }
        return "w4", f"{command} -e {quote(json.dumps(known))}"

    def obey(self, node: str, line: str) -> bool:
        """Returns whether the command may have led further."""
        if (node, line) in self.refusals or self.typed >= self.allowed:
            return False
        has_steps = re.match(r"ansible|etcdsnap (node|recover|restore) [^;&|]*$", line)
        is_killed = self.will_interrupt and bool(has_steps)
        self.will_interrupt &= not is_killed
        self.fresh.clear()
        code, said = self.watch([node], line, is_killed)
        if is_killed and code == 137:
            return True
        self.typed += 1
        if code == 124:
            raise Stuck(f"a command hung on {node}")
        if code > 1:
            self.refusals[node, line] = said
        else:
            self.refusals.clear()
        return code <= 1

    def mend(self) -> None:
        cluster, first, idle = self.cluster, self.outage.first, 0
        while True:
            answers, has_moved = {}, False
            turn = cluster.nodes[first:] + cluster.nodes[:first]
            turn = [node for node in turn if node not in cluster.dead]
            self.fresh.clear()
            for place, node in enumerate(turn):
                if not self.fresh:
                    # Doctor mostly waits, so the remaining nodes are asked at once.
                    with ThreadPoolExecutor() as pool:
                        rest = turn[place:]
                        self.fresh = dict(zip(rest, pool.map(self.consult, rest)))
                advice = answers[node] = self.fresh[node]
                command = None if advice.is_healthy else advice.command
                if command and not re.search(r"\bMEMBER\b", command):
                    has_moved |= self.obey(*self.fill_in(node, command))
            states = [advice.state for advice in answers.values()]
            if all(advice.is_healthy for advice in answers.values()):
                if not self.reconnect():
                    return
            elif has_moved:
                idle = 0
            elif idle < (5 if {"starting", "busy"} & set(states) else 1):
                idle += 1
                time.sleep(2)
            elif deed := self.call_person(answers):
                print(f"-- a person {deed}")
                self.by_person.append(deed)
                idle = 0
            else:
                raise Stuck(" ".join(states))

    def reconnect(self) -> bool:
        """Ends the partitions, and boots the dead machines, if there are any."""
        dead = self.cluster.dead
        if not self.parted | dead:
            return False
        print(f"-- back: {' '.join(sorted(self.parted | dead))}")
        each(sorted(self.parted), "unpart")
        for node in dead:
            self.cluster.power_on(node)
        self.parted.clear()
        dead.clear()
        self.refusals.clear()
        time.sleep(20 if self.cluster.setup.is_kubeadm else 6)
        return True

    def has_complete_state(self) -> bool:
        """Whether one member with its WAL, and the backup, hold every write."""
        owed = self.cluster.owed()
        return any(
            "no-log" not in keys and owed <= keys | self.saved
            for keys in self.cluster.holdings()
        )

    def call_person(self, answers: dict[str, Advice]) -> str | None:
        """Does one thing that the program rightly leaves to a person."""
        cluster = self.cluster
        tasks = [advice.task for advice in answers.values() if advice.task]
        told = " ".join([*tasks, *self.refusals.values()])
        if len(self.by_person) > 2 * cluster.setup.size:
            return None
        self.allowed = self.typed + 2 * cluster.setup.size
        for node, name in self.predecessors.items():
            advice = answers.get(node)
            if advice and not advice.is_healthy and "--replace" in f"{advice} {told}":
                del self.predecessors[node]
                if not self.obey(node, f"{REJOIN} --replace {name}{cluster.flags()}"):
                    self.predecessors[node] = name
                    break
                return "named the dead member"
        if told and self.reconnect():
            for node, advice in answers.items():
                if then := re.search("and then run `([^`]*)`", advice.task or ""):
                    self.obey(node, then[1])
            return "brought back the silent nodes"
        if cluster.learner and (cluster.learner in told or address("cp9") in told):
            for node in cluster.survey(cluster.alive):
                attempt(node, f"ctl member remove {cluster.learner}")
            cluster.learner = None
            self.refusals.clear()
            return "removed a learner"
        if any(it.task and it.state == "two-clusters" for it in answers.values()):
            forks = {"forced", "hasty-recover", "wiped", "no-wal", "old-disk"}
            if forks & {fault for fault, _ in self.outage.faults}:
                raise Choice("has to choose between two clusters")
        if self.has_complete_state():
            return None
        for (node, line), said in list(self.refusals.items()):
            flag = "-e etcd_accept_loss=true" if node == "w4" else "--accept-loss"
            is_asked = re.search("accept.loss", said) and flag not in line
            if is_asked and self.obey(node, f"{line} {flag}"):
                return "accepted a loss"
        tasks += re.findall(r"Choose \S+ at revision \d+ or .*", told)
        if tasks:
            raise Choice(f"has no complete state, and is told: {tasks[0]}")
        return None

    def judge(self) -> None:
        """Every node has said HEALTHY."""
        cluster, nodes = self.cluster, self.cluster.nodes
        if attempt("w4", f"more {len(nodes)}").returncode:
            raise Harm("all are HEALTHY, and take no writes")
        owed = cluster.owed()
        for _ in patience(20):
            if len(views := cluster.survey(nodes)) == len(nodes):
                break
        else:
            raise Harm("all are HEALTHY, and not all serve")
        if len({(it.cluster, frozenset(it.keys & owed)) for it in views.values()}) > 1:
            raise Harm("all are HEALTHY, with different clusters or keys")
        gone = owed - views[nodes[0]].keys
        if lost := gone & self.held:
            raise Harm(f"HEALTHY without {len(lost)} writes, such as {min(lost)}")
        print(f"{len(owed)} writes are owed; the faults have destroyed {len(gone)}")
        cluster.forgiven |= gone
        voters = at(nodes[0], "within 20 ctl member list").count(", false\n")
        if voters != len(nodes):
            raise Stuck(f"{voters} voters on {len(nodes)} nodes")
        if cluster.setup.is_kubeadm:
            name = f"after-{int(time.time())}"
            if attempt(nodes[0], f"/lab/deploy {name} {len(nodes)}").returncode:
                raise Harm("all are HEALTHY, and no new Pod runs")

    def keep_evidence(self, folder: Path) -> None:
        host(f"rm -rf {quote(str(folder))}")
        for node in self.cluster.alive:
            (folder / node).mkdir(parents=True)
            host(
                f"node {node} 'mkdir -p {OBSERVATIONS}; tar c -C {OBSERVATIONS} .'"
                f" | tar x -C {quote(str(folder / node))}"
            )
            journal = at(node, "journalctl -u etcd -u kubelet -n 300")
            (folder / node / "journal").write_text(journal)
        (folder / "acks").write_text(at("w4", "cat acks"))


def series(seed: str, setup: Setup, outages: list[Outage]) -> Iterator[tuple[str, str]]:
    """Yields each result with its line. Only a cluster left broken is founded anew."""
    cluster = None
    for number, outage in enumerate(outages, 1):
        title = f"seed {seed}, outage {number}: {setup}; {outage}"
        print(f"== {title}")
        if os.environ.get("LIST"):
            continue
        cluster = cluster or Cluster(setup)
        trial, began = Trial(cluster, outage), time.monotonic()
        try:
            trial.run()
            result = "person" if trial.by_person else "well"
            why = ", ".join(trial.by_person)
        except (Harm, Stuck, Choice, RuntimeError) as end:
            result = {Harm: "harm", Choice: "person"}.get(type(end), "stuck")
            why, cluster = str(end), None
        cost = f"{trial.typed} commands, {time.monotonic() - began:.0f} s"
        if result != "well":
            name = f"outage-{setup.release}-{seed}-{number}"
            trial.keep_evidence(Path(os.environ["LAB"], "logs", name))
        yield result, f"{result}: {title}; {cost}; {why}".removesuffix("; ")


def main() -> None:
    mode = os.environ.get("MODE", "units")
    if mode not in ("units", "kubeadm"):
        sys.exit("MODE is units or kubeadm")
    is_kubeadm, count = mode == "kubeadm", int(os.environ.get("OUTAGES", "4"))
    plans = []
    for seed in os.environ.get("SEEDS", "1" * is_kubeadm).split():
        setup = draw_setup(seed, is_kubeadm)
        outages = [draw_outage(f"{seed}.{n}", setup) for n in range(count)]
        if chosen := os.environ.get("FAULTS"):
            outages = [Outage.parse(text) for text in chosen.split(",")]
        plans.append((seed, setup, outages))
    tally: Counter[str] = Counter(well=0, person=0, stuck=0, harm=0)
    lines = []
    for plan in plans or [("fixed", Setup(3, "3.6", "one-ca"), FIXED)]:
        for result, line in series(*plan):
            print(f"RESULT {line}")
            tally[result] += 1
            lines.append(line)
    print(*lines, sep="\n")
    print("outages:", ", ".join(f"{n} {result}" for result, n in tally.items()))
    # None of the fixed outages needs a person.
    sys.exit(bool(tally["stuck"] or tally["harm"] or (tally["person"] and not plans)))


if __name__ == "__main__":
    main()
