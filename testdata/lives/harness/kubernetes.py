"""Runs a real API server and controller manager on the loopback interface."""

import json
import ssl
from pathlib import Path
from signal import Signals
from typing import Any, Self

from harness.client import HttpClient, Refused, wait_for
from harness.peers import Programs, free_port
from harness.program import Json, Process, run, spawn

LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases"
CERTIFICATE = "certificates/apiserver.crt"


class ControlPlane:
    """It has no nodes, so its Pods stay pending. A `with` block kills it at the end."""

    def __init__(self, programs: Programs, folder: str, work: Path) -> None:
        self.programs, self.folder, self.work = programs, folder, work
        self.port = free_port()
        self.processes: list[Process] = []
        # They override the controller manager's usual flags, or add to its lists.
        self.manager_flags: list[str] = []
        run("openssl", "genrsa", "-out", work / "sa.key").checked()
        (work / "tokens").write_text("token,admin,admin,system:masters\n")
        cluster = {
            "server": f"https://127.0.0.1:{self.port}",
            "certificate-authority": CERTIFICATE,
        }
        config = {
            "clusters": [{"name": "c", "cluster": cluster}],
            "users": [{"name": "u", "user": {"token": "token"}}],
            "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}],
            "current-context": "x",
        }
        (work / "kubeconfig").write_text(json.dumps(config))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def launch(self, name: str, *flags: str) -> None:
        program, log = self.programs.peer(self.folder, name), self.work / f"{name}.log"
        self.processes.append(spawn(program, *flags, log=log, cwd=self.work))

    def start(self, endpoints: list[str], *flags: str) -> None:
        """The flags are the API server's."""
        self.launch(
            "kube-apiserver",
            f"--etcd-servers={','.join(endpoints)}",
            f"--secure-port={self.port}",
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--cert-dir=certificates",
            "--service-account-issuer=https://127.0.0.1",
            "--service-account-key-file=sa.key",
            "--service-account-signing-key-file=sa.key",
            "--service-cluster-ip-range=127.0.1.0/24",
            "--endpoint-reconciler-type=none",
            "--token-auth-file=tokens",
            *flags,
        )
        paths = "/readyz", "/api/v1/namespaces/default"
        wait_for("the API server", lambda: all(map(self.has, paths)))
        # A new controller manager would wait for the lease of the last one.
        if self.has(lease := f"{LEASES}/kube-controller-manager"):
            self.request("DELETE", lease)
        self.launch(
            "kube-controller-manager",
            "--kubeconfig=kubeconfig",
            "--secure-port=0",
            "--flex-volume-plugin-dir=plugins",
            "--controllers=deployment,replicaset,garbagecollector,serviceaccount",
            "--leader-elect-lease-duration=200s",
            "--leader-elect-renew-deadline=150s",
            *self.manager_flags,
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

    def request(
        self, method: str, path: str, body: Any = None, headers: Json | None = None
    ) -> bytes:
        tls = ssl.create_default_context(cafile=self.work / CERTIFICATE)
        client = HttpClient(f"127.0.0.1:{self.port}", 120, tls)
        client.token = "Bearer token"
        headers = {"Content-Type": "application/json"} | (headers or {})
        return client.request(method, path, body and json.dumps(body), headers)

    def has(self, path: str) -> bool:
        try:
            self.request("GET", path)
        except Refused as error:
            if error.status != 404:
                raise
            return False
        return True
