"""Records an incident on a real API server with an audit log, and kills its etcd."""

import json
import random
import shutil
import signal
import time
from dataclasses import replace
from pathlib import Path

from control_plane import ControlPlane
from incident_evidence import (
    Evidence,
    Incident,
    keep,
    remove_spare_segments,
    zero_leaves,
)
from incident_truth import Truth, Unrecorded, Watch
from incident_workload import CORE, NAMESPACE, Workload
from outage_files import DB, Log, copy
from outage_life import Programs, lone_member
from servers import encoded, wait_for
from statement_members import FAST_ELECTIONS, RELEASES

AUDIT_LOG = "audit.log"
POLICY = {
    "apiVersion": "audit.k8s.io/v1",
    "kind": "Policy",
    "rules": [
        {
            "level": "RequestResponse",
            "verbs": ["create", "update", "patch", "delete", "deletecollection"],
        }
    ],
}


def release_of(seed: int) -> str:
    """The seed chooses among etcd 3.5 to 3.7."""
    return RELEASES[1 + seed % 3]


class Recorder:
    def __init__(self, programs: Programs, seed: int, work: Path, to: Path) -> None:
        self.etcd, self.to = programs.peer(release_of(seed), "etcd"), to
        self.rng, self.watch = random.Random(seed), Watch()
        self.member = lone_member(work / "etcd")
        self.plane = ControlPlane(max(programs.peers.glob("kube-1.*")), work)
        self.compactions = self.next_compaction = self.compacted = 0

    def start_etcd(self) -> None:
        flags = self.member.identity([self.member]) + FAST_ELECTIONS
        self.member.start(self.etcd, flags)
        wait_for("etcd", self.member.is_ready)

    def compact(self) -> None:
        """Compacts like an API server, but only what the watcher has received."""
        key, revision = encoded("compact_rev_key"), self.next_compaction
        self.member.call(
            "kv/txn",
            compare=[{"key": key, "target": "VERSION", "version": self.compactions}],
            success=[{"request_put": {"key": key, "value": encoded(str(revision))}}],
            failure=[{"request_range": {"key": key}}],
        )
        self.compactions += 1
        self.next_compaction = self.watch.catch_up(self.member)
        if revision:
            self.member.call("kv/compaction", revision=revision, physical=True)
            self.compacted = revision

    def work(self, workload: Workload, steps: int) -> None:
        for _ in range(steps):
            workload.step()
            # The times in managedFields are whole seconds, so both cases must occur.
            if self.rng.random() < 0.04:
                time.sleep(1)

    def play(self) -> None:
        self.start_etcd()
        (self.plane.work / "policy.json").write_text(json.dumps(POLICY))
        self.plane.start(
            f"http://{self.member.client}",
            "--etcd-compaction-interval=0",
            "--event-ttl=5s",
            "--audit-policy-file=policy.json",
            f"--audit-log-path={AUDIT_LOG}",
        )
        workload = Workload(self.plane, random.Random(0))
        wait_for("the definition", workload.found)
        workload.rng = self.rng
        self.work(workload, 25)
        self.compact()

        self.member.stop(signal.SIGKILL)
        remove_spare_segments(self.member)
        Log(self.member.dir).cut()
        self.start_etcd()
        wait_for("the API server", lambda: self.plane.has(CORE))
        for _ in range(3):
            self.work(workload, 45)
            self.compact()
        self.work(workload, 30)
        for _ in range(4):
            workload.report()
        workload.report_through_events_api()
        self.work(workload, 10)

    def record(self) -> Incident:
        try:
            self.play()
            self.member.stop(signal.SIGKILL)
            self.plane.stop()
            evidence = keep(self.member, self.to / "killed")
            # The watcher receives the last changes from a restart.
            self.start_etcd()
            self.watch.catch_up(self.member)
        finally:
            self.plane.stop()
            self.member.stop(signal.SIGKILL)
        shutil.copy(self.plane.work / AUDIT_LOG, self.to)
        truth = Truth(self.to / "killed-complete", self.watch, [])
        purged = next(it for it in evidence if it.name == "killed-purged")
        return Incident(truth, evidence + self.damaged(truth, purged))

    def damaged(self, truth: Truth, purged: Evidence) -> list[Evidence]:
        """The db alone, and a zeroed page in the middle of an object's history."""
        holed = self.to / "zeroed-page"
        copy(self.to / purged.name, holed)
        middles = [
            it.value
            for key, versions in truth.versions().items()
            if key.startswith(f"/registry/configmaps/{NAMESPACE}/")
            for it in versions[:-1]
            if it.value and it.version > 1
            if self.compacted < it.revision < self.next_compaction
        ]
        self.rng.shuffle(middles)
        if not any(zero_leaves(holed / DB, value) for value in middles):
            raise Unrecorded("the db has no middle version of a ConfigMap")
        copy(self.to / purged.name / DB, self.to / "alone.db")
        copy(holed / DB, self.to / "zeroed-page.db")
        return [
            Evidence("alone.db"),
            replace(purged, name=holed.name, is_damaged=True),
            Evidence("zeroed-page.db", is_damaged=True),
        ]
