"""Random outages on the nodes of the lab. `run outages` starts this.

An admin asks doctor on each node in turn, and types what it prints. The admin adds only
what no program knows: credentials, the path of the backup, and the dead machines.
Clients write all the time. They judge, with the bytes on the disks, and etcdsnap never.

well    All nodes serve one cluster, within two commands for each node, and three more
        for each disk that is not mounted.
person  The program stopped, and a person had to repair the network or the settings, name
        a member, choose between two histories that both took writes, or accept a loss
        where no complete state exists.
stuck   The commands did not come to an end, or a script of the lab failed.
harm    An acknowledged write is gone with exit 0 or with every node HEALTHY, although a
        data dir, a copied or renamed one, or a backup that a command named held it; a
        command stopped a working majority, or made a second cluster; or HEALTHY was
        wrong, as it is on nodes that serve separate clusters, and on one whose settings
        name another data dir than its etcd uses.

A restore on a node with data, by hand or with --apply, is a choice to go back. It excuses
the writes that were made before it. A restore on a node without data excuses nothing.
"""

import os
import sys
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from shlex import quote

from admin import Admin
from cluster import OBSERVATIONS, Cluster
from draws import FIXED, Outage, Setup, draw_outage, draw_setup
from faults import inflict_all, prepare
from judge import Choice, Harm, Judge, Stuck
from machines import at, host


def keep_evidence(cluster: Cluster, folder: Path) -> None:
    host(f"rm -rf {quote(str(folder))}")
    for node in cluster.alive:
        (folder / node).mkdir(parents=True)
        host(
            f"node {node} 'mkdir -p {OBSERVATIONS}; tar c -C {OBSERVATIONS} .'"
            f" | tar x -C {quote(str(folder / node))}"
        )
        journal = at(node, "journalctl -u etcd -u kubelet -n 300")
        (folder / node / "journal").write_text(journal)
        (folder / node / "holdings").write_text(at(node, "holdings"))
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
        admin, began = Admin(cluster, outage, Judge(cluster)), time.monotonic()
        try:
            prepare(admin)
            inflict_all(admin)
            admin.judge.conclude(admin.repair())
            result = "person" if admin.by_person else "well"
            why = ", ".join(admin.by_person)
        except (Harm, Stuck, Choice, RuntimeError) as end:
            result = {Harm: "harm", Choice: "person"}.get(type(end), "stuck")
            why, cluster = str(end), None
        cost = f"{admin.typed} commands, {time.monotonic() - began:.0f} s"
        if result != "well":
            name = f"outage-{setup.release}-{seed}-{number}"
            keep_evidence(admin.cluster, Path(os.environ["LAB"], "logs", name))
        yield result, f"{result}: {title}; {cost}; {why}".removesuffix("; ")


def main() -> None:
    mode = os.environ.get("MODE", "units")
    if mode not in ("units", "kubeadm"):
        sys.exit("MODE is units or kubeadm")
    is_kubeadm, count = mode == "kubeadm", int(os.environ.get("OUTAGES", "4"))
    plans = []
    for seed in os.environ.get("SEEDS", "1" * is_kubeadm).split():
        setup = draw_setup(seed, is_kubeadm)
        outages = [draw_outage(seed, n, setup) for n in range(count)]
        if chosen := os.environ.get("FAULTS"):
            outages = [
                replace(Outage.parse(text), purge=draw_outage(seed, n, setup).purge)
                for n, text in enumerate(chosen.split(","))
            ]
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
