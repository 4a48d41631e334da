"""Copies the objects of a real Kubernetes cluster under new names.

Each new name is as long as the old one, so the protobuf around it stays valid.
"""

import base64
import hashlib
import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from real_etcd import call

NAMESPACE = b"shop"
UID = re.compile(rb"-[0-9a-f]{4}-4[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}")
CRD = b"/registry/apiextensions.k8s.io/customresourcedefinitions/widgets.example.com"
SCHEMA_BYTES = 48_000
# The namespace still had the first version of its rollout at this revision.
EARLIER_REVISION = 500


class Stored(NamedTuple):
    key: bytes
    value: bytes

    def replaced(self, old: bytes, new: bytes) -> Stored:
        return Stored(self.key.replace(old, new), self.value.replace(old, new))

    def with_uid(self, number: int) -> Stored:
        """Changes the object's own uid, which precedes those of its owners."""
        value = UID.sub(
            lambda uid: (
                b"-%04x%s" % (number >> 16, uid[0][5:-4]) + b"%04x" % (number & 0xFFFF)
            ),
            self.value,
            1,
        )
        return Stored(self.key, value)

    def in_namespace(self, number: int) -> Stored:
        """Changes all uids alike, so that owner references stay valid."""
        key, value = self.replaced(NAMESPACE, b"n%03x" % number)
        return Stored(
            key,
            UID.sub(lambda uid: b"%s%03x%s" % (uid[0][:7], number, uid[0][10:]), value),
        )


def read_objects(program: Path, snapshot: Path, flags: str = "") -> list[Stored]:
    listed = json.loads(
        call(program, f"-q get {snapshot} /registry/ --prefix -w json {flags}")
    )
    return [
        Stored(base64.b64decode(it["key"]), base64.b64decode(it["value"]))
        for it in listed["kvs"]
    ]


def is_copied(stored: Stored) -> bool:
    """An encrypted Secret cannot be renamed."""
    return NAMESPACE in stored.key.split(b"/") and b"/secrets/" not in stored.key


class Originals:
    """The objects of `testdata/members/kube-36`."""

    def __init__(self, program: Path, snapshot: Path) -> None:
        self.all = read_objects(program, snapshot)
        self.copied = list(filter(is_copied, self.all))
        earlier = read_objects(program, snapshot, f"--rev {EARLIER_REVISION}")
        # The old versions of objects that have changed since, and deleted objects.
        self.earlier = [it for it in earlier if is_copied(it) and it not in self.copied]
        self.namespace = self.below(b"/registry/namespaces/")[0]

    def below(self, prefix: bytes) -> list[Stored]:
        return [it for it in self.copied if it.key.startswith(prefix)]

    def pods(self, count: int) -> Iterator[Stored]:
        originals = [it for it in self.below(b"/registry/pods/") if b"-app" in it.key]
        for number in range(count):
            pod = originals[number % len(originals)]
            name = pod.key.rsplit(b"/", 1)[1]
            suffix = (
                hashlib.sha256(b"%d" % number).hexdigest()[:2].encode()
                + b"%03x" % number
            )
            yield pod.replaced(name, name[:-5] + suffix).with_uid(number)

    def crd(self, number: int) -> Stored:
        original = Stored(CRD, dict(self.all)[CRD]).with_uid(number)
        key, value = original.replaced(b"example.com", b"g%04d.example.com" % number)
        crd = json.loads(value)
        text = "The desired state of this part. The controller applies it on its next pass."
        leaf = {"type": "string", "description": text}
        part = {"type": "object", "properties": {f"field{n}": leaf for n in range(10)}}
        parts = {f"part{n}": part for n in range(SCHEMA_BYTES // len(compact(part)))}
        schema = crd["spec"]["validation"]["openAPIV3Schema"]
        schema["properties"]["spec"] = {"type": "object", "properties": parts}
        return Stored(key, compact(crd) + b"\n")


def compact(value: object) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()
