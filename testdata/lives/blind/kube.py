"""The set-up and the routine work of a Kubernetes cluster."""

import json
from datetime import UTC, datetime
from typing import Any

from harness.client import Refused, wait_for
from harness.kubernetes import ControlPlane
from harness.program import Json
from harness.state import encoded

from blind.life import Life
from blind.routine import Routine

RBAC = "rbac.authorization.k8s.io"
NAMESPACES = "/api/v1/namespaces"
BINDINGS = f"/apis/{RBAC}/v1/clusterrolebindings"
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
ADMISSION = "/apis/admissionregistration.k8s.io/v1"
GROUPS = {"deployments": "apps", "leases": "coordination.k8s.io", "rolebindings": RBAC}
CUSTOM = [
    ("Certificate", "certs.example.com"),
    ("Database", "db.acme.test"),
    ("Topic", "kafka.example.org"),
]
PARTS = ["api", "web", "worker", "cache", "cron", "proxy"]


def now(form: str = "%Y-%m-%dT%H:%M:%SZ") -> str:
    return datetime.now(UTC).strftime(form)


def binding(role: str, kind: str, subject: str) -> Json:
    return {
        "roleRef": {"apiGroup": RBAC, "kind": "ClusterRole", "name": role},
        "subjects": [{"kind": kind, "name": subject}],
    }


def pod(image: str) -> Json:
    return {"containers": [{"name": "main", "image": f"localhost/{image}"}]}


class Kube(Routine):
    """Each application has a namespace. The first also runs the batch jobs."""

    def __init__(self, life: Life) -> None:
        super().__init__(life)
        rng, programs = self.rng, life.programs
        newest = max(programs.peers.glob("kube-1.*"), default=programs.peers / "kube")
        self.plane = life.enter_context(ControlPlane(programs, newest.name, life.work))
        self.plane.manager_flags = ["--controllers=namespace", "--kube-api-qps=200"]
        self.deployer = rng.choice(
            ["helm", "argocd-controller", "kustomize-controller"]
        )
        self.kind, self.group = rng.choice(CUSTOM)
        self.custom = f"{self.kind.lower()}s"
        self.nodes = [f"node-{it}" for it in range(rng.randint(2, 5))]
        self.parts = {it: rng.sample(PARTS, rng.randint(2, 4)) for it in self.apps}
        self.hook = rng.choice(["policy-guard", "gatekeeper", "sidecar-injector"])
        hooks = rng.choice(["validating", "mutating"])
        self.hooks = f"{ADMISSION}/{hooks}webhookconfigurations"
        self.jobs: list[str] = []
        usual = {self.beat: 8, self.report: 3, self.run_job: 2, self.reconcile: 2}
        self.mix({**usual, self.configure: 1, self.scale: 0.4, self.roll_out: 0.3})

    def folder(self, namespace: str, resource: str) -> str:
        group = (GROUPS | {self.custom: self.group}).get(resource)
        root = f"/apis/{group}/v1" if group else "/api/v1"
        return f"{root}/namespaces/{namespace}/{resource}"

    def send(self, manager: str, method: str, path: str, body: Any = None) -> None:
        """An incident may have removed the object, or its namespace."""
        form = "merge-patch+json" if method == "PATCH" else "json"
        headers = {"Content-Type": f"application/{form}", "User-Agent": manager}
        try:
            answer = json.loads(self.plane.request(method, path, body, headers))
        except Refused as error:
            if error.status not in (404, 409):
                raise
            return
        revision = int(answer["metadata"].get("resourceVersion", 0))
        if method != "DELETE" and revision > self.life.marks[-1].revision:
            self.life.managers[revision] = manager

    def create(self, manager: str, folder: str, name: str, **body: Any) -> None:
        self.send(manager, "POST", folder, {"metadata": {"name": name}} | body)

    def names_in(self, folder: str) -> list[str]:
        items = json.loads(self.plane.request("GET", folder))["items"]
        return [it["metadata"]["name"] for it in items]

    def install_extensions(self) -> None:
        schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
        version = {"name": "v1", "served": True, "storage": True}
        spec = {
            "group": self.group,
            "scope": "Namespaced",
            "names": {"plural": self.custom, "kind": self.kind},
            "versions": [version | {"schema": {"openAPIV3Schema": schema}}],
        }
        name = f"{self.custom}.{self.group}"
        self.create(self.deployer, DEFINITIONS, name, spec=spec)
        # Nothing creates an Ingress, so the API server never calls this webhook.
        rule = {"apiGroups": ["networking.k8s.io"], "resources": ["ingresses"]}
        hook = {
            "name": f"{self.hook}.example.com",
            "clientConfig": {"service": {"namespace": "default", "name": self.hook}},
            "rules": [rule | {"apiVersions": ["v1"], "operations": ["CREATE"]}],
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
        }
        self.create(self.deployer, self.hooks, self.hook, webhooks=[hook])
        admins = binding("cluster-admin", "Group", "platform-team")
        self.create("kubectl-create", BINDINGS, "platform-admins", **admins)
        folder = self.folder("default", self.custom)
        wait_for("the definition", lambda: self.plane.has(folder))

    def install(self, app: str) -> None:
        def create(resource: str, name: str, **body: Any) -> None:
            self.create(self.deployer, self.folder(app, resource), name, **body)

        self.create(self.deployer, NAMESPACES, app)
        account = f"{self.folder(app, 'serviceaccounts')}/default"
        wait_for("a service account", lambda: self.plane.has(account))
        create("rolebindings", "developers", **binding("edit", "Group", f"{app}-team"))
        for part in self.parts[app]:
            name = f"{app}-{part}"
            labels = {"app": name}
            create("configmaps", name, data={"app.yaml": self.noise(100, 3000)})
            create("secrets", name, stringData={"token": self.noise(20, 1500)})
            create("services", name, spec={"selector": labels, "ports": [{"port": 80}]})
            spec = {
                "replicas": self.rng.randint(1, 3),
                "selector": {"matchLabels": labels},
                # No Pod gets ready, so a rollout must not wait for one.
                "strategy": {"rollingUpdate": {"maxUnavailable": "100%"}},
                "template": {"metadata": {"labels": labels}, "spec": pod(f"{name}:0")},
            }
            create("deployments", name, spec=spec)
            head = {"apiVersion": f"{self.group}/v1", "kind": self.kind}
            create(self.custom, name, spec={"size": 1}, **head)
        self.life.mark()

    def set_up(self) -> None:
        flags = "--etcd-compaction-interval=0", "--event-ttl=6s"
        url = self.life.cluster.first.url
        self.plane.start([url], "--authorization-mode=Node,RBAC", *flags)
        self.life.mark()
        leases = self.folder("kube-node-lease", "leases")
        for node in self.nodes:
            self.create("kubelet", "/api/v1/nodes", node)
            self.create("kubelet", leases, node, spec={"holderIdentity": node})
        self.install_extensions()
        for app in self.apps:
            self.install(app)

    def resume(self) -> None:
        # Each resource has its own connection to etcd.
        for resource in "configmaps", "pods", "events", *GROUPS:
            path = f"{self.folder('default', resource)}/absent"
            wait_for("the API server", lambda: not self.plane.has(path))  # noqa: B023

    def compact(self) -> None:
        """An API server first notes the revision in a key."""
        named = {"key": encoded("compact_rev_key")}
        found = self.life.client.call("kv/range", **named).get("kvs", [{"version": 0}])
        value = encoded(str(self.life.next_compaction))
        self.life.send(
            "",
            "kv/txn",
            compare=[named | {"target": "VERSION", "version": found[0]["version"]}],
            success=[{"request_put": named | {"value": value}}],
            failure=[{"request_range": named}],
        )
        super().compact()

    def some(self, resource: str) -> str:
        app = self.rng.choice(self.apps)
        return f"{self.folder(app, resource)}/{app}-{self.rng.choice(self.parts[app])}"

    def beat(self) -> None:
        self.nodes.append(node := self.nodes.pop(0))
        path = f"{self.folder('kube-node-lease', 'leases')}/{node}"
        renewal = {"spec": {"renewTime": now("%Y-%m-%dT%H:%M:%S.%fZ")}}
        self.send("kubelet", "PATCH", path, renewal)
        if self.rng.random() < 0.1:
            ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": now()}
            status = {"status": {"conditions": [ready]}}
            self.send("kubelet", "PATCH", f"/api/v1/nodes/{node}/status", status)

    def report(self) -> None:
        app = self.rng.choice(self.apps)
        about = {"kind": "Pod", "namespace": app, "name": app}
        event = {"involvedObject": about, "reason": "Pulled", "lastTimestamp": now()}
        name = f"{app}.{self.number():016x}"
        self.create("kubelet", self.folder(app, "events"), name, **event)

    def run_job(self) -> None:
        self.jobs.append(f"export-{self.number()}")
        folder = self.folder(self.apps[0], "pods")
        self.create("workflow-controller", folder, self.jobs[-1], spec=pod("export"))

    def clean_up(self) -> None:
        folder = self.folder(self.apps[0], "pods")
        while self.jobs:
            self.send("workflow-controller", "DELETE", f"{folder}/{self.jobs.pop(0)}")

    def reconcile(self) -> None:
        status = {"status": {"checked": self.number()}}
        self.send("operator", "PATCH", self.some(self.custom), status)

    def configure(self) -> None:
        manager = self.rng.choice([self.deployer] * 4 + ["kubectl-edit"])
        data = {"data": {"app.yaml": self.noise(100, 3000)}}
        self.send(manager, "PATCH", self.some("configmaps"), data)

    def scale(self) -> None:
        spec = {"spec": {"replicas": self.rng.randint(1, 4)}}
        self.send("autoscaler", "PATCH", self.some("deployments"), spec)

    def roll_out(self) -> None:
        spec = {"spec": {"template": {"spec": pod(f"app:{self.number()}")}}}
        self.send(self.deployer, "PATCH", self.some("deployments"), spec)
