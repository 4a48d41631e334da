"""Starts a real etcd on a copy of the files, and compares it with the clients' record."""

import base64
import http.client
import json
import re
import shutil
import signal
import subprocess
import threading
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from outage_files import copy
from outage_life import Programs, lone_member
from servers import Member, Refused, encoded
from statement_files import decompress, has_sha256
from statement_members import FAST_ELECTIONS, NO_RAFT_SNAPSHOT, Life, Pair, Written

# A server hangs if it has had nothing to do for this long. That is 40 election timeouts,
# and less than the five seconds after which etcd proposes an entry again.
IDLE_SECONDS = 4
# Without a result after this time, the test itself fails.
GIVE_UP_SECONDS = 300
POLL_SECONDS, OPERATIONS_IN_TXN = 0.02, 128
ALL_KEYS = {"key": encoded("\0"), "range_end": encoded("\0")}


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


def pairs(answer: dict[str, Any]) -> dict[str, Pair]:
    numbers = "lease", "version", "mod_revision", "create_revision"
    return {
        base64.b64decode(kv.get("key", "")).decode("latin-1"): Pair(
            base64.b64decode(kv.get("value", "")),
            *(int(kv.get(it, 0)) for it in numbers),
        )
        for kv in answer.get("kvs", [])
    }


def difference(member: Member, written: Written) -> str:
    """The first thing that the member serves differently from the clients' record."""
    answer = member.call("kv/range", **ALL_KEYS)
    revision, keys = int(answer["header"]["revision"]), pairs(answer)
    wrong = [it for it in keys | written.keys if keys.get(it) != written.keys.get(it)]
    if wrong or revision != written.revision:
        return (
            f"revision {revision} of {written.revision}, "
            f"{len(keys)} of {len(written.keys)} keys, {len(wrong)} differ"
        )
    if member.leases() != written.leases:
        return "the leases differ"
    reads = list(written.history)
    for start in range(0, len(reads), OPERATIONS_IN_TXN):
        part = reads[start : start + OPERATIONS_IN_TXN]
        ranges = [
            {"request_range": {"key": encoded(k), "revision": r}} for k, r in part
        ]
        try:
            responses = member.call("kv/txn", success=ranges)["responses"]
        except Refused as error:
            if "compacted" not in str(error):
                raise
            return "revisions after the compaction are reported as compacted"
        for (key, at), it in zip(part, responses, strict=True):
            if pairs(it["response_range"]).get(key) != written.history[key, at]:
                return f"only the history differs, at revision {at}"
    return ""


class Reader(threading.Thread):
    """Reads everything, and then writes one key. It repeats requests that fail."""

    def __init__(self, member: Member, written: Written) -> None:
        super().__init__(daemon=True)
        self.member, self.written = member, written
        self.difference: str | None = None
        self.has_written = self.is_cancelled = False
        self.error = ""

    def run(self) -> None:
        while not (self.has_written or self.is_cancelled):
            try:
                if self.difference is None:
                    self.difference = difference(self.member, self.written)
                self.member.call("kv/put", key=encoded("/after"))
                self.has_written = True
            except (OSError, Refused, http.client.HTTPException, ValueError) as error:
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
        line = ": ".join(
            str(entry[it]) for it in ("msg", "error", "panic") if it in entry
        )
    except ValueError, TypeError:
        line = re.sub(r"^[\d/-]+ [\d:.]+ \w \| ", "", line)
    return line[:220]


class Servers:
    """Runs the servers for the files of one life, in the directory `work`."""

    def __init__(self, programs: Programs, life: Life, work: Path) -> None:
        self.programs, self.life, self.work = programs, life, work

    def behaviour(self, release: str, source: Path, written: Written) -> Behaviour:
        """A snapshot is first restored by the tool of that release."""
        data_dir = self.work / "started"
        try:
            if source.is_dir():
                copy(source, data_dir)
            elif refusal := self.restore(release, source, data_dir):
                return Behaviour("failed", f"the restore: {refusal}")
            return self.start(release, data_dir, written)
        finally:
            shutil.rmtree(data_dir, ignore_errors=True)

    def restore(self, release: str, snapshot: Path, data_dir: Path) -> str:
        if snapshot.suffix == ".zst":
            compressed, snapshot = snapshot, self.work / "decompressed.db"
            if not decompress(compressed, snapshot):
                return "zstd cannot decompress the file"
        command = [self.programs.peer(release, "etcdutl"), "snapshot", "restore"]
        command += [str(snapshot), f"--data-dir={data_dir}", *self.life.identity]
        command += [] if has_sha256(snapshot) else ["--skip-hash-check"]
        log = self.work / "restore.log"
        with log.open("wb") as file:
            code = subprocess.call(
                command, stdout=file, stderr=file, timeout=GIVE_UP_SECONDS
            )
        return (
            last_words(log.read_text(errors="replace")) or "no message" if code else ""
        )

    def start(self, release: str, data_dir: Path, written: Written) -> Behaviour:
        member, log = lone_member(data_dir), data_dir.with_suffix(".log")
        log.unlink(missing_ok=True)
        flags = [f"--data-dir={data_dir}", "--unsafe-no-fsync", NO_RAFT_SNAPSHOT]
        # The write is then committed to the db before its answer, and not by a timer.
        flags.append("--backend-batch-limit=1")
        etcd = self.programs.peer(release, "etcd")
        member.start(etcd, [*self.life.identity, *FAST_ELECTIONS, *flags])
        reader = Reader(member, written)
        reader.start()
        try:
            has_exited = self.watch(member, reader)
        finally:
            reader.is_cancelled = True
            member.stop(signal.SIGKILL)
        text = log.read_text(errors="replace")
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
            if member.process.poll() is not None:
                return True
            if time.monotonic() > deadline:
                raise TimeoutError(f"etcd neither answers nor rests: {reader.error}")
            assert reader.is_alive() or reader.has_written, "the reader has crashed"
            if reader.difference is not None and not has_read:
                idle, has_read = 0.0, True
            reader.join(POLL_SECONDS)
            idle += POLL_SECONDS * is_idle(member.process.pid)
        return False
