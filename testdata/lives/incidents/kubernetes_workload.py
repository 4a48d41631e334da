"""Sends an API server the requests of several clients, each under its own name."""

import json
import random
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

from harness.client import Refused
from harness.kubernetes import ControlPlane
from harness.program import Json, Unrecorded

NAMESPACE = "shop"
CORE = f"/api/v1/namespaces/{NAMESPACE}"
RBAC = "rbac.authorization.k8s.io"
# Each value of a Secret begins with it.
SECRET = "top-secret-word"
MERGE, APPLY = "application/merge-patch+json", "application/apply-patch+yaml"


@dataclass(frozen=True)
class Client:
    agent: str
    # Without one, the API server takes the first word of the user agent.
    manager: str = ""


CLIENTS = [
    Client("helm/3.16"),
    Client("kubectl/v1.34", "kubectl-edit"),
    Client("kubectl/v1.34", "kubectl-patch"),
    Client("argocd-controller/v2", "argocd"),
    Client("operator/v0.1 (linux/amd64)"),
    Client("curl/8.5"),
]


@dataclass(frozen=True)
class Kind:
    name: str
    api_version: str
    folder: str
    objects: int


CONFIG_MAP = Kind("ConfigMap", "v1", f"{CORE}/configmaps", 6)
SECRETS = Kind("Secret", "v1", f"{CORE}/secrets", 3)
DEPLOYMENT = Kind(
    "Deployment", "apps/v1", f"/apis/apps/v1/namespaces/{NAMESPACE}/deployments", 3
)
BINDING = Kind(
    "ClusterRoleBinding", f"{RBAC}/v1", f"/apis/{RBAC}/v1/clusterrolebindings", 2
)
WIDGET = Kind(
    "Widget", "shop.test/v1", f"/apis/shop.test/v1/namespaces/{NAMESPACE}/widgets", 4
)
KINDS = [CONFIG_MAP] * 3 + [SECRETS, DEPLOYMENT, DEPLOYMENT, BINDING, WIDGET, WIDGET]
ANY_FIELDS = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
DEFINITION = {
    "metadata": {"name": "widgets.shop.test"},
    "spec": {
        "group": "shop.test",
        "scope": "Namespaced",
        "names": {"plural": "widgets", "kind": "Widget"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "subresources": {"status": {}},
                "schema": {"openAPIV3Schema": ANY_FIELDS},
            }
        ],
    },
}


class Workload:
    """Any request may be refused: the audit log records what happened."""

    def __init__(self, plane: ControlPlane, rng: random.Random) -> None:
        self.plane, self.rng, self.events = plane, rng, 0

    def send(
        self,
        method: str,
        path: str,
        body: Any = None,
        form: str = "application/json",
        client: Client | None = None,
    ) -> Json | None:
        """Returns the answer if the request succeeded."""
        client = client or self.rng.choice(CLIENTS)
        query = ["force=true"] if form == APPLY and self.rng.random() < 0.7 else []
        if method not in ("GET", "DELETE") and (client.manager or form == APPLY):
            query.append(f"fieldManager={client.manager or client.agent.split('/')[0]}")
        target = "?".join([path, "&".join(query)]) if query else path
        headers = {"Content-Type": form, "User-Agent": client.agent}
        try:
            return dict(json.loads(self.plane.request(method, target, body, headers)))
        except Refused:
            return None

    def found(self) -> bool:
        """Creates the namespace and the definition, and returns whether they work."""
        definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
        namespace = "/api/v1/namespaces", {"metadata": {"name": NAMESPACE}}
        for folder, body in namespace, (definitions, DEFINITION):
            self.send("POST", folder, body, client=CLIENTS[0])
        return self.send("GET", WIDGET.folder, client=CLIENTS[0]) is not None

    def some(self, prefix: str = "") -> dict[str, str]:
        """Few names and values, so that changes are often undone."""
        names = self.rng.sample(["a", "b", "c", "d"], self.rng.randint(1, 2))
        return {it: f"{prefix}{self.rng.randrange(3)}" for it in names}

    def content(self, kind: Kind, name: str) -> Json:
        if kind is CONFIG_MAP:
            return {"data": self.some()}
        if kind is SECRETS:
            return {"stringData": self.some(SECRET)}
        if kind is WIDGET:
            return {"spec": {"size": self.rng.randrange(3), "parts": self.some()}}
        if kind is BINDING:
            role = {"apiGroup": RBAC, "kind": "ClusterRole", "name": "cluster-admin"}
            user = {"kind": "User", "name": f"user-{self.rng.randrange(3)}"}
            return {"roleRef": role, "subjects": [user]}
        container = {"name": "web", "image": f"localhost/web:{self.rng.randrange(2)}"}
        pod = {"securityContext": {"runAsNonRoot": True}, "containers": [container]}
        spec = {
            "replicas": self.rng.choice([0, 0, 1]),
            "selector": {"matchLabels": {"app": name}},
            "template": {"metadata": {"labels": {"app": name}}, "spec": pod},
        }
        return {"spec": spec}

    def whole(self, kind: Kind, name: str) -> Json:
        metadata: Json = {"name": name}
        if self.rng.random() < 0.6:
            metadata["labels"] = self.some()
        head = {"apiVersion": kind.api_version, "kind": kind.name, "metadata": metadata}
        return head | self.content(kind, name)

    def create(self, kind: Kind, name: str) -> None:
        """For an object that exists, the comparison of its transaction fails."""
        self.send("POST", kind.folder, self.whole(kind, name))

    def apply(self, kind: Kind, name: str) -> None:
        self.send("PATCH", f"{kind.folder}/{name}", self.whole(kind, name), APPLY)

    def replace(self, kind: Kind, name: str) -> None:
        path = f"{kind.folder}/{name}"
        if old := self.send("GET", path):
            if self.rng.random() < 0.3:
                self.label(kind, name)  # It causes a conflict.
            self.send("PUT", path, old | self.content(kind, name))

    def patch(self, kind: Kind, name: str) -> None:
        self.send("PATCH", f"{kind.folder}/{name}", self.content(kind, name), MERGE)

    def label(self, kind: Kind, name: str) -> None:
        patch = {"metadata": {self.rng.choice(["labels", "annotations"]): self.some()}}
        self.send("PATCH", f"{kind.folder}/{name}", patch, MERGE)

    def remove_fields(self, kind: Kind, name: str) -> None:
        gone = dict.fromkeys(self.rng.sample(["a", "b", "c", "d"], 3))
        pod = {"spec": {"securityContext": {"runAsNonRoot": None}}}
        patches: dict[Kind, Json] = {
            CONFIG_MAP: {"data": gone},
            SECRETS: {"data": gone},
            WIDGET: {"spec": {"parts": gone}},
            DEPLOYMENT: {"spec": {"template": pod}},
            BINDING: {"subjects": None},
        }
        labels = {"metadata": {"labels": gone}}
        patch = patches[kind] if self.rng.random() < 0.7 else labels
        self.send("PATCH", f"{kind.folder}/{name}", patch, MERGE)

    def write_subresource(self, kind: Kind, name: str) -> None:
        if kind is DEPLOYMENT:
            scale = {"spec": {"replicas": self.rng.randrange(2)}}
            self.send("PATCH", f"{kind.folder}/{name}/scale", scale, MERGE)
        elif kind is WIDGET:
            status = {"status": self.some()}
            self.send("PATCH", f"{kind.folder}/{name}/status", status, MERGE)

    def race(self, kind: Kind, name: str) -> None:
        """The API server repeats the transactions that lose."""

        def patch(client: Client, labels: dict[str, str]) -> None:
            body = {"metadata": {"labels": labels}}
            self.send("PATCH", f"{kind.folder}/{name}", body, MERGE, client)

        clients = self.rng.sample(CLIENTS, 3)
        with ThreadPoolExecutor(len(clients)) as pool:
            list(pool.map(patch, clients, [self.some() for _ in clients]))

    def delete(self, kind: Kind, name: str) -> None:
        self.send("DELETE", f"{kind.folder}/{name}")

    def finalize(self, kind: Kind, name: str) -> None:
        def set_finalizers(finalizers: list[str] | None) -> None:
            patch = {"metadata": {"finalizers": finalizers}}
            self.send("PATCH", f"{kind.folder}/{name}", patch, MERGE)

        set_finalizers(["shop.test/guard"])
        self.delete(kind, name)
        if self.rng.random() < 0.5:
            self.label(kind, name)
        set_finalizers(None)

    def report(self) -> None:
        """Creates Events, and deletes one of them, all of them, or none."""
        for _ in range(self.rng.randint(1, 3)):
            self.events += 1
            metadata = {"name": f"event-{self.events}"}
            pod = {"kind": "Pod", "namespace": NAMESPACE, "name": "web"}
            event = {"metadata": metadata, "involvedObject": pod, "reason": "Seen"}
            self.send("POST", f"{CORE}/events", event)
        draw = self.rng.random()
        if draw < 0.4:
            self.send("DELETE", f"{CORE}/events/event-{self.events}")
        elif draw < 0.5:
            self.send("DELETE", f"{CORE}/events")

    def report_through_events_api(self) -> None:
        """Creates an Event in the form that the API server's own controllers use."""
        event = {
            "metadata": {"name": "repair"},
            "eventTime": "2025-01-01T00:00:00.000000Z",
            "regarding": {"kind": "Service", "namespace": NAMESPACE, "name": "web"},
            "reportingController": "shop.test/repair",
            "reportingInstance": "repair-1",
            "action": "Repair",
            "reason": "Seen",
            "type": "Warning",
        }
        folder = f"/apis/events.k8s.io/v1/namespaces/{NAMESPACE}/events"
        if not self.send("POST", folder, event, client=CLIENTS[0]):
            raise Unrecorded("the API server refused an Event of events.k8s.io")

    def step(self) -> None:
        if self.rng.random() < 0.07:
            self.report()
            return
        kind = self.rng.choice(KINDS)
        name = f"{kind.name.lower()}-{self.rng.randrange(kind.objects)}"
        actions: list[Callable[[Kind, str], None]] = [
            *[self.apply, self.remove_fields] * 4,
            *[self.patch, self.write_subresource] * 3,
            *[self.replace, self.label] * 2,
            *[self.create, self.race, self.delete, self.finalize],
        ]
        if not self.send("GET", f"{kind.folder}/{name}"):
            self.rng.choice([self.create, self.create, self.apply])(kind, name)
        self.rng.choice(actions)(kind, name)
