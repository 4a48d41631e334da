"""Runs a real API server and controller manager on loopback, and gives them work."""

import http.client
import json
import random
import ssl
import subprocess
from pathlib import Path
from signal import Signals
from typing import Any

from servers import Refused, free_address, wait_for

CORE = "/api/v1/namespaces/default"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases"


class ControlPlane:
    """It has no nodes, so its Pods stay pending."""

    def __init__(self, programs: Path, work: Path) -> None:
        self.programs, self.work, self.address = programs, work, free_address()
        self.processes: list[subprocess.Popen[bytes]] = []
        self.rng = random.Random(0)
        subprocess.run(["openssl", "genrsa", "-out", work / "sa.key"], check=True)
        (work / "tokens").write_text("token,admin,admin,system:masters\n")
        cluster = {
            "server": f"https://{self.address}",
            "certificate-authority": "certificates/apiserver.crt",
        }
        config = {
            "clusters": [{"name": "c", "cluster": cluster}],
            "users": [{"name": "u", "user": {"token": "token"}}],
            "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}],
            "current-context": "x",
        }
        (work / "kubeconfig").write_text(json.dumps(config))

    def spawn(self, name: str, *flags: str) -> None:
        with (self.work / f"{name}.log").open("ab") as log:
            command = [str(self.programs / name), *flags]
            process = subprocess.Popen(command, cwd=self.work, stdout=log, stderr=log)
        self.processes.append(process)

    def start(self, endpoints: str, *flags: str) -> None:
        """The flags are the API server's, and override the usual ones."""
        self.spawn(
            "kube-apiserver",
            f"--etcd-servers={endpoints}",
            f"--secure-port={self.address.split(':')[1]}",
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--cert-dir=certificates",
            "--service-account-issuer=https://127.0.0.1",
            "--service-account-key-file=sa.key",
            "--service-account-signing-key-file=sa.key",
            "--service-cluster-ip-range=127.0.1.0/24",
            "--endpoint-reconciler-type=none",
            "--token-auth-file=tokens",
            "--etcd-compaction-interval=6s",
            "--event-ttl=20s",
            *flags,
        )
        wait_for("the API server", lambda: self.has("/readyz") and self.has(CORE))
        # A new controller manager would wait for the lease of the last one.
        if self.has(lease := f"{LEASES}/kube-controller-manager"):
            self.request("DELETE", lease)
        self.spawn(
            "kube-controller-manager",
            "--kubeconfig=kubeconfig",
            "--secure-port=0",
            "--flex-volume-plugin-dir=plugins",
            "--controllers=deployment,replicaset,garbagecollector,serviceaccount",
            "--leader-elect-lease-duration=200s",
            "--leader-elect-renew-deadline=150s",
        )
        wait_for("the controller manager", lambda: self.has(lease))

    def signal(self, signal: Signals) -> None:
        for process in self.processes:
            assert process.poll() is None, process.args
            process.send_signal(signal)

    def stop(self) -> None:
        while self.processes:
            process = self.processes.pop()
            process.kill()
            process.wait()

    def request(self, method: str, path: str, body: Any = None) -> bool:
        """Returns whether the object was found."""
        tls = ssl.create_default_context(
            cafile=self.work / "certificates/apiserver.crt"
        )
        connection = http.client.HTTPSConnection(self.address, timeout=30, context=tls)
        headers = {"Authorization": "Bearer token", "Content-Type": "application/json"}
        try:
            connection.request(method, path, body and json.dumps(body), headers)
            response = connection.getresponse()
            text = response.read()
        finally:
            connection.close()
        if response.status >= 300 and response.status != 404:
            raise Refused(path, text)
        return response.status != 404

    def has(self, path: str) -> bool:
        return self.request("GET", path)

    def change(self, folder: str, name: str, **fields: Any) -> bool:
        """Creates, updates or deletes an object."""
        path, body = f"{folder}/{name}", {"metadata": {"name": name}} | fields
        if not self.has(path):
            return self.request("POST", folder, body)
        if self.rng.random() < 0.25:
            return self.request("DELETE", path)
        return self.request("PUT", path, body)

    def configure(self) -> bool:
        name = f"settings-{self.rng.randrange(10)}"
        data = {"text": f"{self.rng.randrange(10**6)} " * self.rng.randrange(1, 300)}
        if self.rng.random() < 0.5:
            return self.change(f"{CORE}/secrets", name, stringData=data)
        return self.change(f"{CORE}/configmaps", name, data=data)

    def deploy(self) -> bool:
        name = f"web-{self.rng.randrange(3)}"
        container = {"name": "web", "image": f"localhost/web:{self.rng.randrange(2)}"}
        labels = {"app": name}
        spec = {
            "replicas": self.rng.randrange(1, 3),
            "selector": {"matchLabels": labels},
            "template": {
                "metadata": {"labels": labels},
                "spec": {"containers": [container]},
            },
        }
        return self.change(DEPLOYMENTS, name, spec=spec)
