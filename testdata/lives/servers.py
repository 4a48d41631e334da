"""Starts real etcd members on loopback, and asks them through their JSON gateway."""

import base64
import http.client
import json
import os
import signal
import socket
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

PASSWORD = "rootpw"


class Refused(Exception):
    """The server answered with an error."""


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def decoded(text: str) -> str:
    return base64.b64decode(text).decode()


def free_address() -> str:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{probe.getsockname()[1]}"


def wait_for(what: str, is_done: Callable[[], bool]) -> None:
    deadline, last = time.monotonic() + 120, None
    while time.monotonic() < deadline:
        try:
            if is_done():
                return
        except (OSError, Refused) as error:
            last = error
        time.sleep(0.1)
    raise TimeoutError(what) from last


class Member:
    """One server. It keeps its name and addresses, and so its id, through restores."""

    def __init__(self, name: str, work: Path) -> None:
        self.name, self.dir = name, work / name
        self.client, self.peer = free_address(), f"http://{free_address()}"
        self.process: subprocess.Popen[bytes] | None = None
        self.token = ""
        self.environment: dict[str, str] = {}
        # How many seconds a request may take.
        self.timeout = 20.0

    def identity(self, cluster: list[Member]) -> list[str]:
        """The flags that a start and a restore share."""
        return [
            f"--name={self.name}",
            f"--data-dir={self.dir}",
            f"--initial-advertise-peer-urls={self.peer}",
            "--initial-cluster=" + ",".join(f"{m.name}={m.peer}" for m in cluster),
            "--initial-cluster-token=life",
        ]

    def start(self, etcd: str, flags: list[str]) -> None:
        command = [
            etcd,
            f"--listen-peer-urls={self.peer}",
            f"--listen-client-urls=http://{self.client}",
            f"--advertise-client-urls=http://{self.client}",
            "--snapshot-count=25",
            "--bcrypt-cost=4",
            *flags,
        ]
        with self.dir.with_suffix(".log").open("ab") as log:
            self.process = subprocess.Popen(
                command, stdout=log, stderr=log, env=os.environ | self.environment
            )

    def stop(self, how: signal.Signals) -> None:
        if self.process:
            self.process.send_signal(how)
            self.process.wait()
            self.process = None

    def request(self, method: str, path: str, body: str | None = None) -> Any:
        connection = http.client.HTTPConnection(self.client, timeout=self.timeout)
        try:
            headers = {"Authorization": self.token} if self.token else {}
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            if response.status != 200:
                raise Refused(path, response.read())
            return json.load(response)
        finally:
            connection.close()

    def call(self, path: str, **body: Any) -> Any:
        return self.request("POST", f"/v3/{path}", json.dumps(body))

    def sign_in(self) -> None:
        """Gets a token if, and only if, authentication is on."""
        self.token = ""
        try:
            self.call("kv/range", key=encoded("/"))
        except Refused as error:
            if "user name is empty" not in str(error):
                raise
            answer = self.call("auth/authenticate", name="root", password=PASSWORD)
            self.token = answer["token"]

    def is_ready(self) -> bool:
        """Whether it serves, and will not log a cluster version between two writes."""
        self.sign_in()
        versions = self.request("GET", "/version")
        return bool(versions["etcdcluster"][:3] == versions["etcdserver"][:3])

    def position(self) -> tuple[int, int]:
        """The term and the index of the last committed entry."""
        status = self.call("maintenance/status")
        return int(status["raftTerm"]), int(status["raftIndex"])

    def is_leader(self) -> bool:
        status = self.call("maintenance/status")
        return bool(status["leader"] == status["header"]["member_id"])

    def keys_and_leases(self) -> tuple[int, dict[str, str]]:
        """The revision, and the part of the state whose reading leaves no entry."""
        answer = self.call("kv/range", key=encoded("\0"), range_end=encoded("\0"))
        state = {}
        for kv in answer.get("kvs", []):
            key = decoded(kv["key"])
            state[f"key {key}"] = f"{decoded(kv['value'])} {kv.get('lease', 0)}"
            state[f"version {key}"] = kv["version"]
        return int(answer["header"]["revision"]), state | self.leases()

    def leases(self) -> dict[str, str]:
        state = {}
        for lease in self.call("lease/leases").get("leases", []):
            answer = self.call("lease/timetolive", ID=lease["ID"])
            if "grantedTTL" in answer:  # Otherwise it has just expired.
                state[f"lease {lease['ID']}"] = answer["grantedTTL"]
        return state

    def access(self) -> dict[str, str]:
        """Users, roles and the switch. Each of these reads is an entry in the log."""
        state = {"auth": "on"} if self.token else {}
        for name in self.call("auth/user/list").get("users", []):
            roles = self.call("auth/user/get", name=name).get("roles", [])
            state[f"user {name}"] = ",".join(roles)
        for name in self.call("auth/role/list").get("roles", []):
            # Servers make up a permission for root, which they do not store.
            role = {} if name == "root" else self.call("auth/role/get", role=name)
            keys = [decoded(it["key"]) for it in role.get("perm", [])]
            state[f"role {name}"] = ",".join(keys)
        return state
