"""Has a real etcd write the stores that the commands are measured on.

Each size is given in percent of the usual size, which the functions below describe.
"""

import json
import math
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import chdir, closing
from itertools import islice
from pathlib import Path

from prerequisites import ROOT, fail
from real_etcd import call, connect, etcd, etcdctl, load

from costs.objects import Originals, Stored
from costs.workload import CLIENTS, fill_member, text

OBJECTS_PER_NAMESPACE = 105
PODS_PER_NAMESPACE = 100
DEFAULT_SNAPSHOT_COUNT = 10_000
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
                fail(f"etcd refused a transaction: {answer!r}")


def write(operations: Iterable[object]) -> None:
    """Writes 20 operations at a time, which is much faster than one by one."""
    rest = iter(operations)
    commit({"success": batch} for batch in iter(lambda: list(islice(rest, 20)), []))


def fill_churn(originals: Originals, percent: int) -> None:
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

    shares = [map(toggle, range(it, 100 * percent, CLIENTS)) for it in range(CLIENTS)]
    with ThreadPoolExecutor(CLIENTS) as clients:
        list(clients.map(commit, shares))


def fill_pods(originals: Originals, percent: int) -> None:
    """1,500 Pods."""
    objects = [originals.namespace, *originals.pods(PODS_PER_NAMESPACE)]
    for number in range(15 * percent // PODS_PER_NAMESPACE):
        write(put(it.in_namespace(number)) for it in objects)


def fill_crds(originals: Originals, percent: int) -> None:
    """100 CRDs with schemas of 48 kB, beside the Pods and RBAC objects of a small cluster."""
    write(put(originals.crd(number)) for number in range(percent))


def fill_cluster(originals: Originals, percent: int) -> None:
    """10,500 objects in 100 namespaces. Some have an old version, and others were deleted."""
    pods = list(originals.pods(OBJECTS_PER_NAMESPACE - len(originals.copied) + 3))
    live, deleted = originals.copied + pods[3:], pods[:3]
    old = [it for it in originals.earlier if it.key in dict(live)] + deleted
    for operation, objects in [(put, old), (put, live), (delete, deleted)]:
        for number in range(percent):
            write(operation(it.in_namespace(number)) for it in objects)


def fill(name: str, percent: int, originals: Originals, data_dir: Path) -> None:
    if name == "history":
        load(100 * percent)
    elif name == "member":
        fill_member(data_dir, percent)
    else:
        write(map(put, originals.all))
        copies = {
            "pods": fill_pods,
            "crds": fill_crds,
            "cluster": fill_cluster,
            "churn": fill_churn,
        }
        copies[name](originals, percent)


def wal_flags(name: str, percent: int) -> str:
    """Only the store `member` purges segments. With 0, etcd keeps all of them."""
    if name != "member":
        return "--max-wals 0"
    # etcd purges no segment before its first raft snapshot, which a small store would not reach.
    entries = min(DEFAULT_SNAPSHOT_COUNT, 100 * percent)
    return f"--max-wals {math.ceil(percent / 200)} --snapshot-count {entries}"


def make_store(program: Path, name: str, percent: int, target: Path) -> None:
    """Creates `target` with `plain.db`, `compressed.db.zst`, `encryption.json` and perhaps `data`."""
    with tempfile.TemporaryDirectory(dir=target.parent) as work, chdir(work):
        archive = ROOT / "testdata/members/kube-36.tar.zst"
        subprocess.check_call(
            ["tar", "-xf", archive, "./snapshot.db", "./encryption.json"]
        )
        store = Path("store")
        store.mkdir()
        shutil.copy("encryption.json", store)
        data_dir = store / "data" if name in DATA_DIRS else Path("data")
        with etcd(
            f"--data-dir {data_dir} --unsafe-no-fsync {wal_flags(name, percent)}"
        ):
            fill(name, percent, Originals(program, Path("snapshot.db")), data_dir)
            etcdctl(f"snapshot save {store}/plain.db")
        call(program, f"-q convert {store}/plain.db {store}/compressed.db.zst")
        store.rename(target)


def store_dir(program: Path, inputs: Path, name: str, percent: int) -> Path:
    """Makes the store unless an earlier run has left it."""
    target = inputs / f"{name}-{percent / 100:g}"
    if not target.exists():
        print(f"making {target}", file=sys.stderr)
        make_store(program, name, percent, target)
    return target
