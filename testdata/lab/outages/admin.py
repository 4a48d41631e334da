"""An admin who asks doctor on each node in turn, and types what it prints."""

import json
import re
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from shlex import quote

from cluster import BACKUP, PASSWORD, Cluster
from draws import Outage
from judge import Choice, Harm, Judge, Stuck
from machines import address, at, attempt, each, patience

REJOIN = "etcdsnap node rejoin"


@dataclass(frozen=True)
class Advice:
    is_healthy: bool
    state: str
    command: str | None = None
    task: str | None = None
    # Doctor's whole answer.
    text: str = ""


class Admin:
    def __init__(self, cluster: Cluster, outage: Outage, judge: Judge) -> None:
        self.cluster, self.outage, self.judge = cluster, outage, judge
        self.limit = 600 if cluster.setup.is_kubeadm else 150
        self.will_interrupt = False
        # The commands that have failed since the last success, with what they said.
        self.refusals: dict[tuple[str, str], str] = {}
        # Doctor's answers since the last command.
        self.fresh: dict[str, Advice] = {}
        self.typed = 0
        # A mount takes a stop before it and a start after it.
        mounts = sum(fault == "unmounted" for fault, _ in outage.faults)
        self.allowed = 2 * cluster.setup.size + 3 * mounts
        self.by_person: list[str] = []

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
        earlier = self.judge.before_command(line)
        with ThreadPoolExecutor() as pool:
            code, said = min(pool.map(lambda n: self.enter(n, line, is_killed), nodes))
        if re.search("accept.loss", line):
            self.judge.accept_loss(earlier, nodes)
        elif code == 0:
            self.judge.after_success(earlier)
        self.judge.after_command(earlier, is_killed)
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
        return Advice(done.returncode == 0, said["state"], command, task, done.stdout)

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
        if code == 2 and self.stop_others(node, line, said.rpartition("error:")[2]):
            self.typed -= 1
            return self.obey(node, f"{line} --others-stopped")
        if code > 1:
            self.refusals[node, line] = said
        else:
            self.refusals.clear()
        return code <= 1

    def repair(self) -> dict[str, str]:
        """Returns doctor's answers once every node is HEALTHY."""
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
                    healthy = [n for n in rest if self.fresh[n].is_healthy]
                    self.judge.check_healthy(healthy)
                advice = answers[node] = self.fresh[node]
                command = None if advice.is_healthy else advice.command
                if command and not re.search(r"\bMEMBER\b", command):
                    has_moved |= self.obey(*self.fill_in(node, command))
            states = [advice.state for advice in answers.values()]
            if all(advice.is_healthy for advice in answers.values()):
                if not self.reconnect():
                    return {node: advice.text for node, advice in answers.items()}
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
        if not self.cluster.parted | dead:
            return False
        print(f"-- back: {' '.join(sorted(self.cluster.parted | dead))}")
        each(sorted(self.cluster.parted), "unpart")
        for node in dead:
            self.cluster.power_on(node)
        self.cluster.parted.clear()
        dead.clear()
        self.refusals.clear()
        time.sleep(20 if self.cluster.setup.is_kubeadm else 6)
        return True

    def call_person(self, answers: dict[str, Advice]) -> str | None:
        """Does one thing that the program rightly leaves to a person."""
        cluster = self.cluster
        tasks = [advice.task for advice in answers.values() if advice.task]
        told = " ".join([*tasks, *self.refusals.values()])
        if len(self.by_person) > 2 * cluster.setup.size:
            return None
        self.allowed = self.typed + 2 * cluster.setup.size
        for node, name in cluster.predecessors.items():
            advice = answers.get(node)
            if advice and not advice.is_healthy and "--replace" in f"{advice} {told}":
                del cluster.predecessors[node]
                if not self.obey(node, f"{REJOIN} --replace {name}{cluster.flags()}"):
                    cluster.predecessors[node] = name
                    break
                return "named the dead member"
        if told and self.reconnect():
            for node, advice in answers.items():
                retry = "attempt failed: .* Fix the error and run `([^`]*)`"
                if then := re.search(retry, advice.task or "", re.DOTALL):
                    self.obey(node, then[1])
            return "brought back the silent nodes"
        if cluster.learner and (cluster.learner in told or address("cp9") in told):
            for node in cluster.survey(cluster.alive):
                attempt(node, f"ctl member remove {cluster.learner}")
            cluster.learner = None
            self.refusals.clear()
            return "removed a learner"
        if update := re.search(
            r"member at (\S+) .*?`etcdctl (member update \w+)", told
        ):
            [node] = (it for it in cluster.nodes if address(it) == update[1])
            at(node, f"ctl {update[2]} --peer-urls={cluster.peer_url(node)}")
            return "corrected a peer URL"
        if any(it.task and it.state == "two-clusters" for it in answers.values()):
            forks = {"forced", "hasty-recover", "wiped", "no-wal", "old-disk"}
            if forks & {fault for fault, _ in self.outage.faults}:
                raise Choice("has to choose between two clusters")
        if deed := self.correct_settings(answers) or self.name_cluster(answers):
            return deed
        if deed := self.move_member_dir(answers):
            return deed
        has_task = any(
            it.task and it.state in ("two-clusters", "alarm") for it in answers.values()
        )
        if has_task and self.judge.serve_separately(cluster.alive):
            raise Choice("has to choose between clusters that all take writes")
        if self.judge.has_complete_state():
            return None
        for (node, line), said in reversed(list(self.refusals.items())):
            flag = "-e etcd_accept_loss=true" if node == "w4" else "--accept-loss"
            is_asked = re.search("accept.loss", said) and flag not in line
            if is_asked and self.obey(node, f"{line} {flag}"):
                return "accepted a loss"
        tasks += re.findall(r"(?i)to keep \S+ .*revision \d+.*", told)
        if tasks:
            raise Choice(f"has no complete state, and is told: {tasks[0]}")
        return None

    def stop_others(self, node: str, line: str, refusal: str) -> bool:
        """Runs `node stop` on the others, if a refusal asks for no more and their etcd is down."""
        flag = "--others-stopped"
        if not re.match("etcdsnap (restore|recover) ", line) or flag in line:
            return False
        if flag not in refusal or re.search(
            r"etcdsnap (doctor|recover)|rejoin", refusal
        ):
            return False
        others = [other for other in self.cluster.alive if other != node]
        if any(each(others, "used_dir").values()):
            return False
        print(f"-- node stop on {' '.join(others)}")
        each(others, "etcdsnap node stop --yes || true")
        return True

    def correct_settings(self, answers: dict[str, Advice]) -> str | None:
        """Points the settings at the data dir that etcd uses, if doctor names both."""
        for node, advice in answers.items():
            if advice.state != "alarm" or not advice.task:
                continue
            used, named = at(node, "used_dir").strip(), at(node, "data_dir").strip()
            paths = re.findall(r"/var/lib/etcd(?:[.-]\w+)?", advice.text)
            if used != named and {used, named} <= set(paths):
                at(node, f"setting DATA_DIR={used}")
                return "corrected the data dir in the settings"
        return None

    def move_member_dir(self, answers: dict[str, Advice]) -> str | None:
        for node, advice in answers.items():
            if re.search(r"Move \S+/member elsewhere", advice.task or ""):
                at(node, "move_data inside")
                return "moved the member dir, as doctor asked"
        return None

    def name_cluster(self, answers: dict[str, Advice]) -> str | None:
        """Gives a HEALTHY member's address to a node without data that lists only itself."""
        cluster = self.cluster
        healthy = [node for node, advice in answers.items() if advice.is_healthy]
        for node, advice in answers.items():
            if not healthy or advice.state != "no-data":
                continue
            if attempt(node, "lists_only_itself").returncode == 0:
                url = cluster.peer_url(healthy[0]).replace(":2380", ":2379")
                if self.obey(node, f"{REJOIN} --endpoints {url}{cluster.flags()}"):
                    return "named a member of the cluster"
        return None
