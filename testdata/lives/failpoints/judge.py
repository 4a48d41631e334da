"""Compares what etcdsnap says about a crash with etcd, the watch and the clients.

- wrong answer: the keys, hash, leases, users or members differ from those of a stock
  etcd on the same files, or from the watch. An acknowledged write is missing. A row of
  `log --past` or `history --past` differs from the watch, and is not marked as assumed,
  as unknown or, in a cluster, as uncommitted. A change is neither listed nor in a gap.
- false alarm: etcd restarted and lost nothing, but `doctor`, `verify` or `recover` does
  not exit with 0, claims a loss, or gives a warning that does not apply. `recover` must
  exit with 1 instead if it says that one member of several is no quorum.
- explained alarm: the files justify the alarm (see `Judge.alarm`), or the exit code is 0
  and a warning only names an operation that the crash has interrupted.
- exception: a part of the comparison was impossible, for example because the point was
  not reached or etcd did not restart.
"""

import json
import re
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from harness.campaign import Result
from harness.files import copy
from harness.peers import Programs, loopback_host, peer_url
from harness.program import Json, run
from harness.rows import (
    UNKNOWN,
    UNPROVEN,
    brief,
    fits,
    gaps_of,
    is_marked_uncommitted,
    is_within,
)
from harness.state import Change, Keys, decoded, encoded, keys_of

from failpoints.crash import Crash
from failpoints.stock import SHORT_TTL, served_from

WRONG, ALARM, EXCEPTION = "wrong answer", "false alarm", "exception"
EXPLAINED = "explained alarm"
# These warnings are true of a member with authentication, and of one member of several.
TRUE_OF_AUTH = {"auth-enabled"}
TRUE_OF_ONE = {"members-dropped", "no-majority"}
# These describe an operation that the crash has interrupted, and claim no loss.
UNFINISHED = {
    "received-db",
    "snapshot-newer",
    "membership-pending",
    "missing-member",
    "snapfile-damaged",
}
HISTORIES = ("/a/0", "/c/1")


def objects(value: Any) -> Iterator[Json]:
    if isinstance(value, dict):
        yield value
        value = list(value.values())
    for it in value if isinstance(value, list) else []:
        yield from objects(it)


def worries(answer: Json) -> dict[str, str]:
    """The warnings, verdicts and claims of loss in an answer, each with its text."""
    found = {}
    for it in objects(answer):
        if it.get("severity") in ("warning", "damage"):
            found[it["code"]] = it["message"]
        if it.get("holes"):
            found["holes"] = json.dumps(it["holes"])
        if "part" in it and it.get("writes"):
            found[f"ledger {it['status']}"] = it["reason"]
    if answer.get("verdict", "healthy") != "healthy":
        found[f"verdict {answer['verdict']}"] = answer["summary"]
    if answer.get("doubt"):
        found["doubt"] = answer["summary"]
    return found


def difference(said: Keys, true: Keys) -> str:
    keys = [key for key in sorted(said | true) if said.get(key) != true.get(key)]
    return f"{keys}: {said.get(keys[0])!s:.200}; truth: {true.get(keys[0])!s:.200}"


def may_stand_for(row: Json, change: Change) -> bool:
    """Whether a row without a proven revision describes the request of the change."""
    start, end = decoded(row["keyBase64"]), decoded(row.get("rangeEndBase64") or "")
    is_inside = start <= change.key and (change.key < end or end == "\0")
    claims = {name: row.get(name) for name in ("type", "valueBase64")}
    return (start == change.key or is_inside) and fits(claims, change)


class Judge:
    """It only reads the folder of the crash, and writes to `scratch`."""

    def __init__(
        self, programs: Programs, folder: Path, scratch: Path, result: Result
    ) -> None:
        self.program, self.scratch, self.result = programs.etcdsnap, scratch, result
        self.crash = Crash.load(folder)
        self.release = programs.release(f"etcd-{self.crash.shape.line}")
        self.dirs = [folder / it for it in self.crash.members]
        self.dir = self.dirs[0]
        self.tally, self.kinds = result.tally, set[str]()
        self.command, self.code, self.stderr = "", 0, ""
        # The last revision that the member knows to be committed.
        self.committed = 0

    def fault(self, group: str, kind: str, detail: object) -> None:
        """A crash counts once for each kind of fault."""
        if (kind := f"{group}: {kind}") not in self.kinds:
            self.kinds.add(kind)
            self.result.fault(kind, self.command, detail)

    def alarm(self, kind: str, detail: object) -> None:
        """In two situations, the files themselves justify a refusal or a warning."""
        step = self.crash.step
        reads_others = any(str(it) in self.command for it in self.dirs[1:])
        if step.trigger in ("founding", "joining") and not reads_others:
            self.fault(EXPLAINED, "the member has not finished its first start", detail)
        elif step.point == "walCutAfterTruncate" and re.search("torn-wal|doubts", kind):
            self.fault(EXPLAINED, "a copy without its last segment looks alike", detail)
        else:
            self.fault(ALARM, kind, detail)

    def lines(self, *words: str | Path) -> list[Json]:
        ran = run(self.program, *words, "-w", "json")
        self.command, self.code, self.stderr = ran.command, ran.code, ran.stderr
        self.tally["commands"] += 1
        return [it for it in ran.json_lines() if "error" not in it]

    def ask(self, *words: str | Path) -> Json:
        """Runs a command that must answer if etcd could use the files."""
        lines = self.lines(*words)
        if not lines and self.crash.is_lossless:
            self.alarm(f"{words[0]} gives no answer", self.stderr)
        return lines[-1] if lines else {}

    def ask_calmly(self, command: str, dirs: list[Path], *words: str | Path) -> Json:
        """If etcd has lost nothing, the command must exit with 0 and claim no loss."""
        lines = self.lines(command, *dirs, *words)
        answer = lines[-1] if lines else {}
        true = TRUE_OF_AUTH if self.crash.shape.has_auth else set()
        if not self.crash.is_alone and len(dirs) == 1:
            true = true | TRUE_OF_ONE
        if self.crash.step.trigger == "founding":
            true = true | {"verdict empty"}
        said = {k: v for k, v in worries(answer).items() if k not in true}
        causes = set(said) - {"verdict recoverable"}
        omissions = (answer.get("recovery") or {}).get("omissions", [])
        lacks_quorum = "no-majority" in true and command == "recover"
        if lacks_quorum and [it["code"] for it in omissions] == ["no-majority"]:
            self.code = 0 if self.code == 1 else -1
        if self.code == 0 and causes and causes <= UNFINISHED:
            self.fault(EXPLAINED, "a warning names an unfinished operation", said)
        elif self.crash.is_lossless and (self.code or said):
            kind = f"{command} exits with {self.code} [{', '.join(sorted(said))}]"
            self.alarm(kind, "; ".join(said.values()) or self.stderr)
        return answer

    def check_keys(self, kind: str, said: Keys, true: Keys) -> None:
        self.tally["states compared"] += 1
        if said != true:
            self.fault(WRONG, kind, difference(said, true))

    def judge_state(self, path: Path, acknowledged: int) -> Json:
        """Compares `get` with the watch, and returns its answer."""
        answer = self.ask("get", path, "", "--prefix")
        if not answer or not self.crash.is_lossless:
            return answer
        revision, keys = answer["header"]["revision"], keys_of(answer)
        if revision < acknowledged:
            detail = f"{revision} is before {acknowledged}"
            self.fault(WRONG, "lacks an acknowledged revision", detail)
        may_be_replaced = acknowledged or answer.get("entriesUncommitted")
        is_replaced = may_be_replaced and keys != self.crash.keys_at(revision)
        if is_replaced and not self.crash.is_alone:
            # The next leader may have replaced the entries that were not committed.
            words = ["--rev", str(acknowledged)] if acknowledged else ["--commit=known"]
            known = self.ask("get", path, "", "--prefix", *words)
            revision = acknowledged or known.get("header", {}).get("revision", 0)
            keys = keys_of(known)
            self.tally["states whose uncommitted end the cluster replaced"] += 1
        watched = self.crash.keys_at(revision)
        self.check_keys("keys differ from the watch", keys, watched)
        return answer

    def judge_health(self) -> None:
        for member in self.ask_calmly("doctor", [self.dir]).get("members", []):
            outcome = (member.get("start") or {}).get("outcome")
            if outcome == UNKNOWN and self.crash.is_lossless:
                self.alarm("doctor doubts the start", member["start"])
            elif (
                outcome not in (None, UNKNOWN)
                and (outcome == "starts") != self.crash.has_restarted
            ):
                self.fault(WRONG, "doctor mispredicts the start", member["start"])
        self.ask_calmly("verify", [self.dir])

    def judge_recovery(self, keys: Keys) -> None:
        data = self.scratch / "recovered"
        peer = peer_url(loopback_host())
        flags = ["--name=cp1", f"--initial-cluster=cp1={peer}"]
        flags += [f"--initial-advertise-peer-urls={peer}", f"--data-dir={data}"]
        answer = self.ask_calmly("recover", [self.dir], *flags)
        if any(self.dir.glob("member/snap/*.snap.db")) and answer.get("recovery"):
            # A db from the leader can be ahead of the member's own data.
            revision = answer["recovery"]["revision"]
            if revision > max((it.revision for it in keys.values()), default=0):
                keys = self.crash.keys_at(revision)
        if data.exists():
            served = served_from(self.release, data)
            self.tally["recovered members started"] += 1
            if not served:
                self.fault(WRONG, "etcd fails on the recovered member", data)
            elif not served.has_but_for_expiries(keys):
                detail = difference(keys, served.keys)
                self.fault(WRONG, "the recovered member has other keys", detail)

    def judge_whole_cluster(self) -> None:
        output = self.scratch / "all.db"
        self.ask_calmly("doctor", self.dirs)
        self.ask_calmly("recover", self.dirs, "--output", output)
        if output.exists():
            self.judge_state(output, self.crash.acknowledged)

    def judge_against_etcd(self) -> None:
        """One member of several is forced to run alone, which drops uncommitted entries."""
        is_alone = self.crash.is_alone
        commit = [] if is_alone else ["--commit=known"]
        if not (answer := self.ask("get", self.dir, "", "--prefix", *commit)):
            return
        data, keys = self.scratch / "restarted", keys_of(answer)
        copy(self.dir, data)
        revision = answer["header"]["revision"]
        served = served_from(self.release, data, revision, is_forced=not is_alone)
        if not served:
            log = data.with_suffix(".log").read_text(errors="replace")
            why = re.findall(r'(?m)"(?:panic|fatal)".*?"msg":(.*)|^panic: (.*)', log)
            self.fault(EXCEPTION, "stock etcd does not run alone on the copy", why[:1])
            return
        self.tally["restarts compared"] += 1
        self.check_keys("keys differ from etcd", keys, served.keys_then or {})
        if not served.has_but_for_expiries(keys):
            self.fault(WRONG, "etcd has newer keys", difference(keys, served.keys))

        said = self.ask("hashkv", self.dir, *commit)
        if said and (said["hash"], said["compactRevision"]) not in served.hashes:
            self.fault(WRONG, "hash differs", f"{said}; truth: {served.hashes}")
        if said := self.ask("leases", self.dir, *commit):
            ttls = {int(it["id"], 16): it["ttl"] for it in said["leases"]}
            lasting = {lease for lease, ttl in ttls.items() if ttl > SHORT_TTL}
            if not lasting <= served.leases <= set(ttls):
                self.fault(WRONG, "leases differ", f"{ttls}; truth: {served.leases}")
        if said := self.ask("auth", self.dir, *commit):
            users = {it["name"]: ",".join(it["roles"]) for it in said["users"]}
            if users != served.users:
                self.fault(WRONG, "users differ", f"{users}; truth: {served.users}")
        if is_alone and (said := self.ask("members", self.dir)):
            ids = {int(it["id"], 16) for it in said["members"]}
            if ids != served.members:
                self.fault(WRONG, "members differ", f"{ids}; truth: {served.members}")

    def is_claimed(self, row: Json) -> bool:
        """Whether the row states a change as a fact."""
        if is_marked_uncommitted(row) and not self.crash.is_alone:
            return False
        return not row.get("assumed") and row.get("outcome") != UNKNOWN

    def check_rows(self, rows: list[Json], changes: list[Change]) -> set[Change]:
        """Returns the changes that the rows list, as facts or otherwise."""
        # A transaction can put a key and then delete it.
        by_place = defaultdict(list)
        for change in changes:
            by_place[change.revision, change.key].append(change)
        shown = set()
        for row in rows:
            is_claimed = self.is_claimed(row)
            self.result.count_share("rows stated as facts", is_claimed)
            if is_claimed and row.get("revision") is not None:
                true = by_place[row["revision"], decoded(row["keyBase64"])]
                fitting = [it for it in true if fits(row, it)]
            else:
                fitting = [it for it in changes if may_stand_for(row, it)]
            # A request to delete may have found no key.
            needs_change = row["type"] == "put" or row.get("revision") is not None
            if is_claimed and needs_change and not fitting:
                self.fault(WRONG, "a row differs from the watch", brief(row))
            shown.update(fitting)
        return shown

    def check_past(self, answer: Json, rows: list[Json], changes: list[Change]) -> None:
        """Each committed change must be listed, or lie in a gap that the answer names."""
        shown = self.check_rows(rows, changes)
        gaps = gaps_of(answer)
        for change in changes:
            is_excused = any(
                is_within(gap, "Revision", change.revision)
                for gap in gaps
                if change.value is None or gap["cause"] != "unnamed-keys"
            )
            is_due = change.revision <= self.committed
            if is_due and change not in shown and not is_excused:
                self.fault(WRONG, "omits a change", change[:2])

    def judge_past(self) -> None:
        info = self.ask("info", self.dir)
        self.committed = info.get("revisionCommitted") or info.get("revision") or 0
        if lines := self.lines("log", self.dir, "--past"):
            rows = [it for it in lines if "type" in it] + lines[-1].get(UNPROVEN, [])
            self.check_past(lines[-1], rows, self.crash.changes)
        elif self.committed > 1:
            self.fault(ALARM, "log gives no answer", self.stderr)
        for key in HISTORIES:
            changes = [it for it in self.crash.changes if it.key == key]
            for answer in self.lines("history", self.dir, key, "--past"):
                rows = answer["changes"] + answer.get(UNPROVEN, [])
                named = [{"keyBase64": encoded(key)} | it for it in rows]
                self.check_past(answer, named, changes)

    def judge(self) -> None:
        crash = self.crash
        self.command = str(self.dir)
        if not crash.is_reached:
            self.fault(EXCEPTION, "killed without reaching the point", crash.step)
        if not crash.has_restarted:
            self.fault(EXCEPTION, "etcd does not restart", "see restart.log")
        elif not crash.is_lossless:
            self.fault(EXCEPTION, "etcd loses an acknowledged put", crash.step)
        self.judge_health()
        answer = self.judge_state(self.dir, crash.acknowledged if crash.is_alone else 0)
        self.judge_recovery(keys_of(answer))
        if len(self.dirs) > 1:
            self.judge_whole_cluster()
        # A learner cannot run alone, and neither can a member that knows no cluster yet.
        has_cluster = crash.step.trigger not in ("founding", "joining")
        if crash.has_restarted and (crash.is_alone or has_cluster):
            self.judge_against_etcd()
        if crash.is_lossless:
            self.judge_past()
