"""Inflicts the faults of an outage. `share/faults` and `share/by-hand` have the nodes' part."""

import re
import time

from admin import REJOIN, Admin
from cluster import BACKUP, OBSERVATIONS
from draws import (
    BLANK,
    ETCDUTL,
    ON_ALL_RUNNING,
    SCRIPTS,
    SCRIPTS_BY_HAND,
    SCRIPTS_OF_MISPLACED_DATA,
    SCRIPTS_OF_OLD_MEMBERS,
)
from machines import MACHINES, address, at, attempt, each, host


def prepare(admin: Admin) -> None:
    """Takes the backup and the old copies, and waits for later writes."""
    cluster, nodes = admin.cluster, admin.cluster.nodes
    if admin.outage.purge == "before the backup":
        cluster.purge_and_compact()
    saved = at("w4", f"more 1; snapshot {nodes[0]} {BACKUP}")
    admin.judge.saved = set(saved.split())
    each(nodes, f"rm -rf {OBSERVATIONS} rescued*.db chosen-*.db; scp -qr w4:/backup /")
    cluster.predecessors.clear()
    if not cluster.setup.is_kubeadm:
        each(nodes, f"! lists_only_itself || setting {cluster.initial_cluster()}")
    for fault, place in admin.outage.faults:
        if fault.startswith(("old-disk", "stale-copy", "repointed", "db-replaced")):
            at(nodes[place], "copy_disk")
        elif fault == "dbs-replaced":
            each(nodes, "copy_disk")
    at("w4", f"more {len(nodes) + 1}")
    if admin.outage.purge == "after the backup":
        cluster.purge_and_compact()
        at("w4", "more 1")


def inflict_all(admin: Admin) -> None:
    cluster, outage = admin.cluster, admin.outage
    for index, (fault, place) in enumerate(outage.faults):
        if index and outage.drifts:
            cluster.drift()
        inflict(admin, fault, place)
    time.sleep(20 if cluster.setup.is_kubeadm else 4)
    admin.judge.end_faults()


def restore_with_etcdutl(admin: Admin, nodes: list[str], has_flags: bool) -> None:
    """With the flags, the admin renames the old data dir. The one-line admin deletes it."""
    each(nodes, "crash")
    admin.judge.excused |= admin.judge.regretted_by_restore(nodes)
    if has_flags:
        members = admin.cluster.initial_cluster().removeprefix("INITIAL_CLUSTER=")
        each(nodes, f"move_data beside; restore_member {members}; start")
    else:
        each(nodes, "restore_by_hand; start")


def inflict(admin: Admin, fault: str, place: int) -> None:
    cluster = admin.cluster
    node = cluster.nodes[place]
    others = [other for other in cluster.alive if other != node]
    apply = f"--apply --others-stopped{cluster.flags()}"
    print(f"-- {fault} on {node}")
    match fault:
        case "interrupted":
            admin.will_interrupt = True
        case _ if node in cluster.dead:
            pass
        case "partition" | "peer-partition":
            ports = "1:65535" if fault == "partition" else "2380"
            rest = [address(other) for other in MACHINES if other != node]
            at(node, f"part {ports} {' '.join(rest)}")
            cluster.parted.add(node)
        case "power-cut" | "dead":
            at(node, "unpart; sync -f /")
            cluster.parted.discard(node)
            host(f"lab cut {node}")
            # A dead majority must never return with its data.
            if fault == "dead" and not cluster.dead:
                cluster.dead.add(node)
            else:
                cluster.power_on(node)
        case "replaced" | "renamed":
            name = cluster.names[place]
            cluster.replace(place, name + "b" * (fault == "renamed"))
            cluster.parted.discard(node)
            if fault == "renamed" or node in cluster.predecessors:
                name = cluster.predecessors.pop(node, name)
                cluster.predecessors[cluster.nodes[place]] = name
        case "learner":
            add = f"member add left --learner --peer-urls {cluster.peer_url('cp9')}"
            said = attempt(node, f"within 8 ctl {add}").stdout
            if added := re.search(r"Member +(\w+) added", said):
                cluster.learner = added[1]
        case "rejoin" | "rejoin-killed":
            admin.watch([node], REJOIN + cluster.flags(), fault == "rejoin-killed")
        case "two-rejoins":
            admin.watch([node, *others[:1]], REJOIN + cluster.flags())
        case "hasty-recover":
            at(node, "crash")
            cluster.drift()
            each(others, "crash")
            admin.enter(node, f"etcdsnap recover {apply}")
        case "restore":
            each(cluster.alive, "crash")
            regretted = admin.judge.regretted_by_restore([node])
            if admin.enter(node, f"etcdsnap restore {BACKUP} {apply}")[0] == 0:
                cluster.forgiven |= regretted
        case "all-down":
            each(cluster.alive, "crash")
        case _ if fault in ETCDUTL:
            nodes = cluster.alive if fault.endswith("-all") else [node]
            restore_with_etcdutl(admin, nodes, has_flags="flags" in fault)
        case _ if fault in ON_ALL_RUNNING:
            each(cluster.alive, SCRIPTS_OF_OLD_MEMBERS[ON_ALL_RUNNING[fault]])
        case _ if fault in SCRIPTS_OF_MISPLACED_DATA:
            at(node, SCRIPTS_OF_MISPLACED_DATA[fault])
        case _ if fault in BLANK:
            if fault == "blank-all-down":
                each(cluster.alive, "crash")
            cluster.blank(node)
            if fault != "blank":
                at(node, "list_only_itself")
        case _:
            at(node, (SCRIPTS | SCRIPTS_BY_HAND | SCRIPTS_OF_OLD_MEMBERS)[fault])
