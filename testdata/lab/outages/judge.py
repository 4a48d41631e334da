"""Judges one outage by what the clients read and by the bytes on the disks.

It takes no verdict from etcdsnap. Of doctor's answers it reads only the exit code, and
whether they name a directory.
"""

import re
import time
from dataclasses import dataclass

from cluster import BACKUP, Cluster, Directory, View, keys_of
from machines import at, attempt, each, patience


class Harm(Exception):
    pass


class Stuck(Exception):
    pass


class Choice(Exception):
    """Two histories have writes, and the program leaves the choice to a person."""


@dataclass(frozen=True)
class Moment:
    """The cluster just before a command."""

    owed: set[str]
    views: dict[str, View]
    processes: dict[str, str]
    directories: list[Directory]


def current(directories: list[Directory]) -> list[Directory]:
    return [it for it in directories if it.is_current]


def are_separate(views: list[View], acknowledged: set[str]) -> bool:
    """One cluster shows every node all the writes that it acknowledged before the reads."""
    return len({(it.cluster, frozenset(it.keys & acknowledged)) for it in views}) > 1


class Judge:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        # The writes in the backup.
        self.saved: set[str] = set()
        # The writes in the current data dirs when a command began, and in a backup that it named.
        self.held: set[str] = set()
        # The copied and renamed directories after the faults.
        self.copies: list[Directory] = []
        # The writes that a restore by hand has dropped. They may vanish, but the program
        # cannot always tell that, so it may also ask about them.
        self.excused: set[str] = set()
        # Whether a complete state existed when the admin typed the first command.
        self.was_complete: bool | None = None

    def end_faults(self) -> None:
        self.held.clear()
        self.was_complete = None
        self.copies = [it for it in self.cluster.directories() if not it.is_current]

    def regretted_by_restore(self, nodes: list[str]) -> set[str]:
        """What a restore on these nodes would now give up. Without data, it gives up nothing."""
        if not any(attempt(node, "has_data").returncode == 0 for node in nodes):
            return set()
        return self.cluster.owed() - self.saved

    def has_complete_state(self) -> bool:
        """Whether one directory with its WAL, and the backup, hold every write."""
        return self.is_complete(self.cluster.owed(), self.cluster.directories())

    def is_complete(self, owed: set[str], directories: list[Directory]) -> bool:
        return any(
            it.has_whole_log and owed <= it.keys | self.saved for it in directories
        )

    def before_command(self, line: str) -> Moment:
        cluster = self.cluster
        moment = Moment(
            cluster.owed(),
            cluster.survey(cluster.alive),
            each(cluster.alive, "invocation"),
            cluster.directories(),
        )
        self.held |= keys_of(current(moment.directories)) & moment.owed
        self.held |= self.saved if BACKUP in line else set()
        if self.was_complete is None:
            self.was_complete = self.is_complete(moment.owed, moment.directories)
        return moment

    def accept_loss(self, earlier: Moment, nodes: list[str]) -> None:
        """Forgives what no current data dir has, unless only another node's copy had it."""
        now = self.cluster.directories()
        shown = [it for it in earlier.directories if it.node in nodes or "w4" in nodes]
        unshown = keys_of(now) - keys_of(shown)
        self.cluster.forgiven |= self.cluster.owed() - keys_of(current(now)) - unshown

    def after_success(self, earlier: Moment) -> None:
        held = keys_of(current(earlier.directories)) & earlier.owed - self.excused
        if lost := held - keys_of(self.cluster.directories()):
            raise Harm(f"exit 0 without {len(lost)} writes, such as {min(lost)}")

    def after_command(self, earlier: Moment, is_killed: bool) -> None:
        """Looks for a working cluster that the command has stopped, or for a second one."""
        cluster, owed = self.cluster, earlier.owed
        before, processes = earlier.views, earlier.processes
        held = keys_of(earlier.directories) & owed
        in_use = keys_of(current(earlier.directories))
        now = each(cluster.alive, "invocation")
        touched = {node for node in now if now[node] != processes[node]}
        after = cluster.survey(cluster.alive)
        # An empty cluster may have to be stopped, and so may a minority that lacks writes.
        working = [node for node in before if self.saved & owed <= before[node].keys]
        # A cluster that lacks the writes of a copy has to be stopped too, to get them back.
        if 2 * len(working) <= len(cluster.nodes) or not held <= in_use:
            working = [node for node in working if held <= before[node].keys]
        # Nodes that each serve a cluster of their own are no working majority.
        if are_separate([before[node] for node in working], owed):
            working = []
        if len(working) > 1 and touched.issuperset(working):
            raise Harm(f"it stopped {' and '.join(working)}, which worked")
        is_missed = working and not after and not (is_killed and len(working) == 1)
        if is_missed and not any(cluster.survey(cluster.alive) for _ in patience(20)):
            raise Harm("the cluster worked before the command, and not after it")
        old, new = ({it.cluster for it in views.values()} for views in (before, after))
        started = {view.cluster for node, view in after.items() if node in touched}
        if len(new) > max(len(old), 1) and started - old:
            raise Harm("a second cluster serves since the command")

    def serve_separately(self, nodes: list[str]) -> bool:
        acknowledged = self.cluster.acknowledged()
        return are_separate(list(self.cluster.survey(nodes).values()), acknowledged)

    def check_healthy(self, nodes: list[str]) -> None:
        """These nodes have just said HEALTHY. One that is cut off cannot know of the others."""
        nodes = sorted(set(nodes) - self.cluster.parted)
        if len(nodes) > 1 and self.serve_separately(nodes):
            raise Harm(f"{' and '.join(nodes)} are HEALTHY, and not one cluster")

    def check_lost(self, gone: set[str], answers: dict[str, str]) -> None:
        gone = gone - self.excused
        in_copies = gone & keys_of(self.copies)
        named = [
            it
            for it in self.copies
            if re.search(
                re.escape(it.path.removesuffix("/member")) + r"(?![\w.-])",
                answers[it.node],
            )
        ]
        # If the present data had taken writes of its own, doctor can only name the copy.
        is_forked = self.was_complete is False or (
            self.was_complete is None and not self.has_complete_state()
        )
        told = keys_of(named) if is_forked else set()
        if lost := (gone & self.held | in_copies) - told:
            raise Harm(f"HEALTHY without {len(lost)} writes, such as {min(lost)}")
        if in_copies:
            raise Choice("has to choose between the present data and a named copy")

    def conclude(self, answers: dict[str, str]) -> None:
        """Every node has said HEALTHY, with these answers."""
        cluster, nodes = self.cluster, self.cluster.nodes
        if attempt("w4", f"more {len(nodes)}").returncode:
            raise Harm("all are HEALTHY, and take no writes")
        owed = cluster.owed()
        for _ in patience(20):
            if len(views := cluster.survey(nodes)) == len(nodes):
                break
        else:
            raise Harm("all are HEALTHY, and not all serve")
        if are_separate(list(views.values()), owed):
            raise Harm("all are HEALTHY, with different clusters or keys")
        gone = owed - views[nodes[0]].keys
        self.check_lost(gone, answers)
        if not cluster.setup.is_kubeadm:
            for node, dirs in each(nodes, "used_dir; data_dir").items():
                if len(set(dirs.split())) > 1:
                    raise Harm(f"{node} is HEALTHY, and its next start changes dirs")
        print(f"{len(owed)} writes are owed; the faults have destroyed {len(gone)}")
        cluster.forgiven |= gone
        voters = at(nodes[0], "within 20 ctl member list").count(", false\n")
        if voters != len(nodes):
            raise Stuck(f"{voters} voters on {len(nodes)} nodes")
        if cluster.setup.is_kubeadm:
            name = f"after-{int(time.time())}"
            if attempt(nodes[0], f"/lab/deploy {name} {len(nodes)}").returncode:
                raise Harm("all are HEALTHY, and no new Pod runs")
