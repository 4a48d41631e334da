"""Records an incident on a real API server with an audit log, and kills its etcd.

Six clients use the newest installed API server, with server-side apply, removed fields,
conflicts, subresources, finalizers, Events and Secrets.
"""

import json
import random
import shutil
import time
from dataclasses import replace
from pathlib import Path

from harness.bbolt import DB, Db
from harness.client import wait_for
from harness.cluster import FAST_ELECTIONS, Cluster
from harness.files import copy
from harness.kubernetes import ControlPlane
from harness.peers import LINES, Programs
from harness.program import Unrecorded
from harness.state import encoded
from harness.watch import Watch

from incidents.evidence import Evidence, Incident, keep
from incidents.kubernetes_workload import CORE, NAMESPACE, Workload
from incidents.truth import Truth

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


class Recorder:
    def __init__(self, programs: Programs, seed: int, work: Path, to: Path) -> None:
        self.rng, self.watch, self.to = random.Random(seed), Watch(), to
        # The seed chooses among etcd 3.5 to 3.7.
        release = programs.release(f"etcd-{LINES[1 + seed % 3]}")
        self.cluster = Cluster.single(release, work / "etcd", *FAST_ELECTIONS)
        self.member, self.client = self.cluster.first, self.cluster.first.client
        newest = max(programs.peers.glob("kube-1.*"), default=Path("kube")).name
        self.plane = ControlPlane(programs, newest, work)
        self.compactions = self.next_compaction = self.compacted = 0

    def compact(self) -> None:
        """Compacts like an API server, but only what the watch has received."""
        key, revision = encoded("compact_rev_key"), self.next_compaction
        self.client.call(
            "kv/txn",
            compare=[{"key": key, "target": "VERSION", "version": self.compactions}],
            success=[{"request_put": {"key": key, "value": encoded(str(revision))}}],
            failure=[{"request_range": {"key": key}}],
        )
        self.compactions += 1
        self.next_compaction = self.watch.catch_up(self.client)
        if revision:
            self.client.compact(revision)
            self.compacted = revision

    def work(self, workload: Workload, steps: int) -> None:
        for _ in range(steps):
            workload.step()
            # The times in managedFields are whole seconds, so both cases must occur.
            if self.rng.random() < 0.04:
                time.sleep(1)

    def play(self) -> None:
        self.cluster.start()
        (self.plane.work / "policy.json").write_text(json.dumps(POLICY))
        self.plane.start(
            [self.member.url],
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

        self.cluster.begin_segment()
        self.cluster.start()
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
        with self.cluster, self.plane:
            self.play()
            self.member.stop()
            self.plane.stop()
            evidence = keep(self.member, self.to / "killed")
            # The watch receives the last changes from a restart.
            self.cluster.start()
            self.watch.catch_up(self.client)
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
        db = Db(holed / DB)
        if not (leaves := next(filter(None, map(db.leaves_with, middles)), None)):
            raise Unrecorded("the db has no middle version of a ConfigMap")
        for page in leaves:
            db.zero_page(page)
        copy(self.to / purged.name / DB, self.to / "alone.db")
        copy(holed / DB, self.to / "zeroed-page.db")
        return [
            Evidence("alone.db"),
            replace(purged, name=holed.name, is_damaged=True),
            Evidence("zeroed-page.db", is_damaged=True),
        ]
