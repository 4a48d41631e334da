"""Has a real etcd write the stores that the commands are measured on."""

import json
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import islice
from pathlib import Path

from real_etcd import ROOT, call, connect, etcd, etcdctl, load

from costs.objects import Originals, Stored
from costs.workload import CLIENTS, fill_member, text

SCALES = (1, 10)
OBJECTS_PER_NAMESPACE = 105
PODS_PER_NAMESPACE = 100
# Only these stores keep the data dir of their killed member.
DATA_DIRS = ("churn", "member")


def put(stored: Stored) -> object:
    return {"requestPut": {"key": text(stored.key), "value": text(stored.value)}}


def delete(stored: Stored) -> object:
    return {"requestDeleteRange": {"key": text(stored.key)}}


def commit(transactions: Iterable[object]) -> None:
    with closing(connect()) as connection:
        for transaction in transactions:
            connection.request("POST", "/v3/kv/txn", json.dumps(transaction).encode())
            response = connection.getresponse()
            answer = response.read()
            if response.status != 200:
                sys.exit(f"etcd refused a transaction: {answer!r}")


def write(operations: Iterable[object]) -> None:
    """Writes 20 operations at a time, which is much faster than one by one."""
    rest = iter(operations)
    commit({"success": batch} for batch in iter(lambda: list(islice(rest, 20)), []))


def fill_churn(originals: Originals, scale: int) -> None:
    """One ConfigMap that is created and deleted 5,000 times."""
    original = originals.below(b"/registry/configmaps/shop/shop-")[0]
    original = original.replaced(b"-cfg", b"-tmp")

    def toggle(number: int) -> object:
        """Creates or deletes it, so that the order of the requests does not matter."""
        is_absent = {"key": text(original.key), "target": "VERSION", "version": 0}
        created = put(original.with_uid(number))
        return {
            "compare": [is_absent],
            "success": [created],
            "failure": [delete(original)],
        }

    shares = [map(toggle, range(it, 10_000 * scale, CLIENTS)) for it in range(CLIENTS)]
    with ThreadPoolExecutor(CLIENTS) as clients:
        list(clients.map(commit, shares))


def fill_pods(originals: Originals, scale: int) -> None:
    """1,500 Pods."""
    objects = [originals.namespace, *originals.pods(PODS_PER_NAMESPACE)]
    for number in range(1_500 * scale // PODS_PER_NAMESPACE):
        write(put(it.in_namespace(number)) for it in objects)


def fill_crds(originals: Originals, scale: int) -> None:
    """100 CRDs with schemas of 48 kB, beside the Pods and RBAC objects of a small cluster."""
    write(put(originals.crd(number)) for number in range(100 * scale))


def fill_cluster(originals: Originals, scale: int) -> None:
    """10,500 objects in 100 namespaces. Some have an old version, and others were deleted."""
    pods = list(originals.pods(OBJECTS_PER_NAMESPACE - len(originals.copied) + 3))
    live, deleted = originals.copied + pods[3:], pods[:3]
    old = [it for it in originals.earlier if it.key in dict(live)] + deleted
    for operation, objects in [(put, old), (put, live), (delete, deleted)]:
        for number in range(100 * scale):
            write(operation(it.in_namespace(number)) for it in objects)


def fill(name: str, scale: int, originals: Originals, data_dir: Path) -> None:
    if name == "history":
        load(10_000 * scale)
    elif name == "member":
        fill_member(data_dir, scale)
    else:
        write(map(put, originals.all))
        copies = {
            "pods": fill_pods,
            "crds": fill_crds,
            "cluster": fill_cluster,
            "churn": fill_churn,
        }
        copies[name](originals, scale)


def make_store(program: Path, name: str, scale: int, target: Path) -> None:
    """Creates `target` with `plain.db`, `compressed.db.zst`, `encryption.json` and perhaps `data`."""
    with tempfile.TemporaryDirectory(dir=target.parent) as work:
        scratch, store = Path(work), Path(work, "store")
        archive = ROOT / "testdata/members/kube-36.tar.zst"
        subprocess.check_call(
            ["tar", "-C", work, "-xf", archive, "./snapshot.db", "./encryption.json"]
        )
        store.mkdir()
        shutil.copy(scratch / "encryption.json", store)
        data_dir = (store if name in DATA_DIRS else scratch) / "data"
        # With 0, etcd keeps all segments.
        segments = (scale + 1) // 2 if name == "member" else 0
        with etcd(f"--data-dir {data_dir} --unsafe-no-fsync --max-wals {segments}"):
            fill(name, scale, Originals(program, scratch / "snapshot.db"), data_dir)
            etcdctl(f"snapshot save {store}/plain.db")
        call(program, f"-q convert {store}/plain.db {store}/compressed.db.zst")
        store.rename(target)


def store_dir(program: Path, inputs: Path, name: str, scale: int) -> Path:
    """Makes the store unless an earlier run has left it."""
    target = inputs / f"{name}-{scale}"
    if not target.exists():
        print(f"making {target}", file=sys.stderr)
        make_store(program, name, scale, target)
    return target
