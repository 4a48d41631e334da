"""Copies the data dir of a busy member with `cp -a`, `tar` and `rsync`, and restores it.

A copy is judged if etcd's own tool restores its db, and `bbolt check` passes. Then these
are faults of `restore COPY/member/snap/db --skip-hash-check`:

- It does not exit with 0. It may exit with 1 if the copy's WAL ends before its db, or
  has a gap because etcd wrote to a part that was already copied.
- A server on the result lacks a write that the copy has in its db or in its WAL.
- That server has a value that no client has written.
"""

import random
import shutil
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from itertools import count
from pathlib import Path
from threading import Event

from harness.bbolt import DB, Corrupt, Db
from harness.campaign import Result, Run, scratch
from harness.client import Client, wait_for
from harness.cluster import FAST_ELECTIONS, NO_FSYNC, Cluster
from harness.files import copy
from harness.peers import MissingPeer
from harness.program import run as run_program
from harness.protobuf import fields
from harness.state import encoded
from harness.wal import PUT, Wal, records_of, remove_spare_segments, segments_of

from settings.plan import Server

JUDGED = "copies that etcd restores and whose pages are intact"
TOOLS = ("cp", "tar", "rsync")
WRITERS, KEYS_PER_WRITER = 2, 40

# The clients' record: the position of each key and value among the puts of its writer.
Sent = dict[tuple[str, bytes], int]


def play(servers: list[Server], run: Run, seed: int, result: Result) -> None:
    if not shutil.which("rsync"):
        raise MissingPeer("rsync is missing; see testdata/peers/README.md")
    name, server = f"copies-{seed}", random.Random(seed).choice(servers)
    sent = run.recorded(name, partial(record, server, seed), server)
    for tool in TOOLS:
        with scratch() as work:
            case = Case(run, server, work, f"seed {seed} [{server}, {tool}]")
            copy(run.recording(name) / tool, case.copy)
            case.judge(sent)
            has_failed = bool(case.result.faults)
            run.keep(f"{name}-{tool}", work, case.transcript, has_failed)
        result.add(case.result)
        result.lines += case.transcript if run.options.verbose else []
    run.discard(name)


def write(address: str, seed: str, sent: Sent, stop: Event) -> None:
    """Compactions free pages, so that later commits write to them again."""
    client, rng = Client(address), random.Random(seed)
    for number in count():
        key = f"/{seed}/{rng.randrange(KEYS_PER_WRITER)}"
        value = f"{number} {rng.randbytes(rng.choice([10, 100, 1500])).hex()}"
        sent[key, value.encode()] = number
        answer = client.call("kv/put", key=encoded(key), value=encoded(value))
        if number % 100 == 99 and seed.endswith("0"):
            client.call("kv/compaction", revision=answer["header"]["revision"])
        if stop.is_set():
            return


def record(server: Server, seed: int, folder: Path) -> Sent:
    rng, sent, stop = random.Random(seed), Sent(), Event()
    interval = f"--backend-batch-interval={rng.choice(['10ms', '100ms'])}"
    flags = (*FAST_ELECTIONS, NO_FSYNC, interval)
    with (
        scratch() as work,
        Cluster.single(server.release, work / "data", *flags) as cluster,
        ThreadPoolExecutor(WRITERS) as pool,
    ):
        member = cluster.first
        cluster.start()
        if rng.random() < 0.4:
            # The db must have records that no entry in the WAL explains.
            for number in range(30):
                sent[f"/early/{number}", b"on"] = 0
                key = encoded(f"/early/{number}")
                member.client.call("kv/put", key=key, value=encoded("on"))
            cluster.begin_segment()
            cluster.start()
            for _ in range(60):
                member.client.call("kv/deleterange", key=encoded("/none"))
            cluster.stop()
            Wal(member.dir).purge()
            cluster.start()
        writers = [
            pool.submit(write, member.client.address, f"{seed}-{it}", sent, stop)
            for it in range(WRITERS)
        ]
        try:
            wait_for("the writers", lambda: len(sent) > 150)
            for tool in TOOLS:
                time.sleep(rng.uniform(0, 0.2))
                parts = rng.sample(["member/snap", "member/wal"], 2)
                take_copy(tool, member.dir, parts, work / tool)
        finally:
            stop.set()
        for writer in writers:
            writer.result()
        for tool in TOOLS:
            remove_spare_segments(work / tool)
            copy(work / tool, folder / tool)
    return sent


def take_copy(tool: str, source: Path, parts: list[str], target: Path) -> None:
    """It ignores the exit code, because the tools warn of files that have changed."""
    target.mkdir()
    if tool == "cp":
        run_program("cp", "-a", "--parents", *parts, target, cwd=source)
    elif tool == "rsync":
        run_program("rsync", "-a", "member", target, cwd=source)
    else:
        pipe = 'tar -cf - "$1" "$2" | tar -xf - -C "$3"'
        run_program("sh", "-c", pipe, "sh", *parts, target, cwd=source)


def logged(
    data_dir: Path, sent: Sent
) -> Iterator[tuple[int, tuple[str, bytes] | None]]:
    """The index and the put of each entry, up to one that was copied only in part."""
    with suppress(IndexError, KeyError, TypeError, ValueError, AttributeError):
        for segment in segments_of(data_dir):
            for entry in filter(None, (it.entry for it in records_of(segment))):
                put = fields(entry.request.get(PUT, b""))
                pair = (put[1].decode(), put[2]) if PUT in entry.request else None
                if pair and pair not in sent:
                    return
                yield entry.index, pair


def has_bytes_after_end(data_dir: Path) -> bool:
    """Whether something follows the zeros at which a reader of the WAL stops."""
    segment, end = segments_of(data_dir)[-1], 0
    with suppress(IndexError, KeyError, TypeError, ValueError, AttributeError):
        for record in records_of(segment):
            end = record.end
    return b"\0" * 8 in segment.read_bytes()[end:].rstrip(b"\0")


class Case:
    def __init__(self, run: Run, server: Server, work: Path, place: str) -> None:
        self.programs, self.place, self.result = run.programs, place, Result()
        # Two levels keep etcdsnap from seeing the copy beside the new data dir.
        self.copy = work / "backup" / "copy"
        restored = work / "node" / "etcd" / "data"
        restored.parent.mkdir(parents=True)
        flags = (*FAST_ELECTIONS, NO_FSYNC)
        self.cluster = Cluster.single(server.release, restored, *flags)
        self.transcript: list[str] = []

    def is_restorable(self) -> bool:
        db, cluster = self.copy / DB, self.cluster
        restored = cluster.restore_member(cluster.first, db, "--skip-hash-check")
        cluster.wipe()
        bbolt = self.programs.peer("bbolt", "bbolt")
        return not restored.code and not run_program(bbolt, "check", db).code

    def judge(self, sent: Sent) -> None:
        self.result.tally["copies"] += 1
        if not self.is_restorable():
            return
        self.result.tally[JUDGED] += 1
        entries = list(logged(self.copy, sent))
        held = {pair for _, pair in entries if pair}
        is_wal_behind = False
        with suppress(Corrupt):
            db = Db(self.copy / DB)
            held |= {(it.key, it.value or b"") for it in db.changes()} & sent.keys()
            is_wal_behind = entries[-1][0] < db.consistent_index
        self.result.tally["copies whose WAL ends before the db"] += is_wal_behind

        has_gap = has_bytes_after_end(self.copy)
        self.result.tally["copies whose WAL has a gap"] += has_gap

        member = self.cluster.first
        flags = [*self.cluster.identity(member)[:3], f"--data-dir={member.dir}"]
        words = ["restore", str(self.copy / DB), "--skip-hash-check", *flags]
        output = run_program(self.programs.etcdsnap, *words)
        said = output.stderr + output.stdout
        self.transcript += [f"$ {output.command}  # exit {output.code}", said]
        if output.code not in ((0, 1) if is_wal_behind or has_gap else (0,)):
            self.result.fault(f"restore exits with {output.code}", self.place, said)
        elif not member.dir.exists():
            self.result.fault("restore writes no data dir", self.place, said)
        if member.dir.exists():
            self.check_writes(held, sent)

    def check_writes(self, held: set[tuple[str, bytes]], sent: Sent) -> None:
        with self.cluster:
            self.cluster.start()
            keys = self.cluster.first.client.keys()[1]
        served = {key: sent.get((key, it.value or b""), -1) for key, it in keys.items()}
        if unknown := [key for key, number in served.items() if number < 0]:
            self.result.fault("a value was never written", self.place, unknown)
        if lost := {it[0] for it in held if served.get(it[0], -1) < sent[it]}:
            self.result.fault("a write of the copy is lost", self.place, sorted(lost))
        self.result.tally["restored copies"] += 1
