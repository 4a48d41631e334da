"""Starts a real etcd on a copy of the files, and compares it with the clients' record.

A server works if it takes a write, and its keys, leases and history are those of the
record. Only Linux can tell whether a server hangs, because that is read from /proc.
"""

import json
import re
import shutil
import threading
import time
from dataclasses import dataclass
from itertools import batched, pairwise
from pathlib import Path

from harness.bbolt import has_sha256
from harness.client import FAILURES, Client, Refused
from harness.cluster import FAST_ELECTIONS, NO_FSYNC, Cluster, Member
from harness.compressed import decompress
from harness.files import copy
from harness.peers import Programs
from harness.state import Change, Moment, encoded, keys_of

from statements.members import NO_RAFT_SNAPSHOT, Life

# A server hangs if it has had nothing to do for this long. That is 40 election timeouts,
# and less than the five seconds after which etcd proposes an entry again.
IDLE_SECONDS = 4
# Without a result after this time, the test itself fails.
GIVE_UP_SECONDS = 300
POLL_SECONDS, OPERATIONS_IN_TXN = 0.02, 128


@dataclass(frozen=True)
class Behaviour:
    # "served right", "served wrong", "failed", "hung" or "took no write".
    what: str
    detail: str = ""

    def __str__(self) -> str:
        return f"{self.what}: {self.detail}" if self.detail else self.what

    def confirms(self, outcome: str) -> bool:
        """A member that answers reads but drops writes has failed and is incomplete."""
        return outcome in {
            "served right": ["starts"],
            "served wrong": ["wrong-data"],
            "took no write": ["fails", "wrong-data"],
        }.get(self.what, ["fails"])


def past_reads(last: Moment) -> dict[tuple[str, int], Change | None]:
    """The right answer for each key at the compacted revision, and at its later changes."""
    return {
        (key, moment.revision): moment.keys.get(key)
        for before, moment in pairwise(last.lineage)
        if moment.revision >= last.compacted
        for key in sorted(before.keys | moment.keys)
        if before.keys.get(key) != moment.keys.get(key)
        or moment.revision == last.compacted
    }


def difference(client: Client, written: Moment) -> str:
    """The first thing that the member serves differently from the clients' record."""
    revision, keys = client.keys()
    wrong = [it for it in keys | written.keys if keys.get(it) != written.keys.get(it)]
    if wrong or revision != written.revision:
        return (
            f"revision {revision} of {written.revision}, "
            f"{len(keys)} of {len(written.keys)} keys, {len(wrong)} differ"
        )
    if client.leases() != written.leases:
        return "the leases differ"
    reads = past_reads(written)
    for part in batched(reads, OPERATIONS_IN_TXN):
        bodies = ({"key": encoded(key), "revision": at} for key, at in part)
        ranges = [{"request_range": it} for it in bodies]
        try:
            responses = client.call("kv/txn", success=ranges)["responses"]
        except Refused as error:
            if "compacted" not in str(error):
                raise
            return "revisions after the compaction are reported as compacted"
        for (key, at), it in zip(part, responses, strict=True):
            if keys_of(it["response_range"]).get(key) != reads[key, at]:
                return f"only the history differs, at revision {at}"
    return ""


class Reader(threading.Thread):
    """Reads everything, and then writes one key. It repeats requests that fail."""

    def __init__(self, client: Client, written: Moment) -> None:
        super().__init__(daemon=True)
        self.client, self.written = client, written
        self.difference: str | None = None
        self.has_written = self.is_cancelled = False
        self.error = ""

    def run(self) -> None:
        while not (self.has_written or self.is_cancelled):
            try:
                if self.difference is None:
                    self.difference = difference(self.client, self.written)
                self.client.call("kv/put", key=encoded("/after"))
                self.has_written = True
            except FAILURES as error:
                self.error = repr(error)
                time.sleep(POLL_SECONDS)


def is_idle(pid: int) -> bool:
    """Whether no thread runs, or waits for a CPU or a disk."""
    try:
        stats = [it.read_text() for it in Path(f"/proc/{pid}/task").glob("*/stat")]
    except OSError:
        return False
    return bool(stats) and all(it.rpartition(")")[2].split()[0] == "S" for it in stats)


def last_words(log: str) -> str:
    """The line of a log that says why the program ended, or else its last line."""
    lines = log.strip().splitlines() or [""]
    fatal = re.compile(
        r'"level":"(fatal|panic)"|^(panic|fatal error|Error):|^unexpected fault| C \| '
    )
    line = next((it for it in lines if fatal.search(it)), lines[-1])
    try:
        entry = json.loads(line)
        names = "msg", "error", "panic"
        line = ": ".join(str(entry[it]) for it in names if it in entry)
    except ValueError, TypeError:
        line = re.sub(r"^[\d/-]+ [\d:.]+ \w \| ", "", line)
    return line[:220]


class Servers:
    """Runs the servers for the files of one life, in the directory `work`."""

    def __init__(self, programs: Programs, life: Life, work: Path) -> None:
        self.programs, self.life, self.work = programs, life, work

    def behaviour(self, line: str, source: Path, written: Moment) -> Behaviour:
        """A snapshot is first restored by the tool of that release."""
        data_dir = self.work / "started"
        # A write is then committed to the db before its answer, and not by a timer.
        flags = *FAST_ELECTIONS, NO_FSYNC, NO_RAFT_SNAPSHOT, "--backend-batch-limit=1"
        release = self.programs.release(f"etcd-{line}")
        cluster = Cluster.single(release, data_dir, *flags)
        cluster.first.peer = self.life.peer
        try:
            if source.is_dir():
                copy(source, data_dir)
            elif refusal := self.restore(cluster, source):
                return Behaviour("failed", f"the restore: {refusal}")
            return self.start(cluster, written)
        finally:
            shutil.rmtree(data_dir, ignore_errors=True)

    def restore(self, cluster: Cluster, snapshot: Path) -> str:
        if snapshot.suffix == ".zst":
            compressed, snapshot = snapshot, self.work / "decompressed.db"
            if not decompress(compressed, snapshot):
                return "zstd cannot decompress the file"
        flags = [] if has_sha256(snapshot) else ["--skip-hash-check"]
        ran = cluster.restore_member(cluster.first, snapshot, *flags)
        return (last_words(ran.stdout + ran.stderr) or "no message") if ran.code else ""

    def start(self, cluster: Cluster, written: Moment) -> Behaviour:
        member = cluster.first
        member.log.unlink(missing_ok=True)
        cluster.launch(member)
        reader = Reader(member.client, written)
        reader.start()
        try:
            has_exited = self.watch(member, reader)
        finally:
            reader.is_cancelled = True
            member.stop()
        text = member.log_text()
        assert "address already in use" not in text, "another program has the port"
        if reader.has_written:
            what = "served wrong" if reader.difference else "served right"
            return Behaviour(what, reader.difference or "")
        if reader.difference is not None:
            reads = reader.difference or "the reads are right"
            end = last_words(text) if has_exited else "the write gets no answer"
            return Behaviour("took no write", f"{reads}; {end}")
        return Behaviour("failed" if has_exited else "hung", last_words(text))

    def watch(self, member: Member, reader: Reader) -> bool:
        """Waits for an answer, an exit or a hang. Returns whether the server has exited.

        Only idle time counts towards a hang, so a busy machine cannot cause one.
        """
        assert member.process
        deadline, idle, has_read = time.monotonic() + GIVE_UP_SECONDS, 0.0, False
        while not reader.has_written and idle < IDLE_SECONDS:
            if not member.is_running():
                return True
            if time.monotonic() > deadline:
                raise TimeoutError(f"etcd neither answers nor rests: {reader.error}")
            assert reader.is_alive() or reader.has_written, "the reader has crashed"
            if reader.difference is not None and not has_read:
                idle, has_read = 0.0, True
            reader.join(POLL_SECONDS)
            idle += POLL_SECONDS * is_idle(member.process.pid)
        return False
