"""Incidents under an API server."""

import json

from blind.kube import BINDINGS, DEFINITIONS, NAMESPACES, Kube, binding
from blind.routine import PEOPLE
from blind.truth import Sought


def emptied_namespace(kube: Kube) -> Sought:
    app = kube.apps.pop()
    for resource in "services", "deployments", "configmaps", "secrets", kube.custom:
        folder = kube.folder(app, resource)
        for name in kube.amid(kube.names_in(folder)):
            kube.send("kubectl", "DELETE", f"{folder}/{name}")
    kube.work_until(lambda: not kube.names_in(kube.folder(app, "pods")))
    return Sought(("deletion",), [app])


def deleted_namespace(kube: Kube) -> Sought:
    app = kube.apps.pop()
    kube.send("kubectl", "DELETE", f"{NAMESPACES}/{app}")
    kube.work_until(lambda: not kube.plane.has(f"{NAMESPACES}/{app}"))
    return Sought(("namespace-deletion",), [app])


def deleted_definition(kube: Kube) -> Sought:
    name = f"{kube.custom}.{kube.group}"
    del kube.chores[kube.reconcile]
    kube.send("kubectl", "DELETE", f"{DEFINITIONS}/{name}")
    kube.work_until(lambda: not kube.plane.has(f"{DEFINITIONS}/{name}"))
    return Sought(("definition-deletion",), [name])


def brief_binding(kube: Kube) -> Sought:
    user, name = kube.rng.choice(PEOPLE), kube.rng.choice(["debug-access", "tmp-fix"])
    body = binding("cluster-admin", "User", user)
    kube.create("kubectl-create", BINDINGS, name, **body)
    kube.work(0, 20)
    kube.send("kubectl", "DELETE", f"{BINDINGS}/{name}")
    return Sought(("binding",), ["cluster-admin", (name, user)])


def changed_webhook(kube: Kube) -> Sought:
    path = f"{kube.hooks}/{kube.hook}"
    (hook,) = json.loads(kube.plane.request("GET", path))["webhooks"]
    changes = [
        {"failurePolicy": "Ignore"},
        {"namespaceSelector": {"matchLabels": {"enforce": "never"}}},
        {"clientConfig": {"service": {"namespace": kube.apps[1], "name": "relay"}}},
    ]
    changed = hook | kube.rng.choice(changes)
    kube.send("kubectl-edit", "PATCH", path, {"webhooks": [changed]})
    if kube.rng.random() < 0.4:
        kube.work(5, 30)
        kube.send(kube.deployer, "PATCH", path, {"webhooks": [hook]})
    return Sought(("webhook",), [kube.hook])


def fight(kube: Kube) -> Sought:
    fields = [
        ("deployments", "spec", "replicas", (2, 3)),
        ("configmaps", "data", "mode", ("active", "standby")),
        (kube.custom, "spec", "size", (3, 5)),
    ]
    resource, part, field, values = kube.rng.choice(fields)
    path = kube.some(resource)
    managers = kube.deployer, kube.rng.choice(["keda-operator", "tuner", "kyverno"])
    for _ in kube.amid(range(kube.rng.randint(15, 60))):
        for manager, value in zip(managers, values):
            kube.send(manager, "PATCH", path, {part: {field: value}})
    return Sought(("conflict",), [path.rpartition("/")[2], *managers])


def flood(kube: Kube) -> Sought:
    app = kube.rng.choice(kube.apps)
    resource, kind, part = kube.rng.choice(
        [("configmaps", "ConfigMap", "data"), ("secrets", "Secret", "stringData")]
    )
    for _ in kube.amid(range(kube.rng.randint(200, 500))):
        body = {part: {"state": kube.noise(50, 1000)}}
        name = f"run-{kube.rng.getrandbits(32):08x}"
        kube.create("ci-runner", kube.folder(app, resource), name, **body)
    return Sought(("growth",), [app, (resource, kind)])


def large_object(kube: Kube) -> Sought:
    path = kube.some("configmaps")
    for _ in range(kube.rng.randint(1, 4)):
        data = {"data": {"dashboards.json": kube.noise(300_000, 900_000)}}
        kube.send(kube.deployer, "PATCH", path, data)
        kube.work(0, 10)
    return Sought(("large-values",), [path.rpartition("/")[2]])
