"""Judges etcdsnap on the intact data dir of a stopped or killed member.

These are faults:

- `verify`, `doctor`, `save` or `restore` does not exit with 0. `doctor` may exit with 1
  if it names an alarm that is still active. `save` and `restore` may do so if they say
  that they leave out the keys of the v2 API, or name an active CORRUPT alarm.
- `hashkv` differs from the HashKV of a server that was restarted on a copy.
- Without the db, `recover` exits with 0 and has other keys than the server, or it exits
  with 2 although the WAL is complete. A restart can change the keys, if it accepts a
  request that was refused at first. Then the keys before the restart are right too.
- The WAL is complete, one byte of a value in the db is changed, and `verify` does not
  exit with 1. This only counts if it has passed the intact db.
"""

import json
import random
import re
import shutil
from ctypes import c_int64
from pathlib import Path

from harness.bbolt import DB, REVISION_BYTES, Db
from harness.campaign import Result
from harness.files import copy, flip
from harness.program import Output, run
from harness.protobuf import encode, fields
from harness.state import keys_after

from settings.life import DATA, Truth

CHANGES_FOUND = "changed values that verify finds"
# Fields of KeyValue.
KEY, VALUE = 1, 5


class Judge:
    def __init__(
        self, etcdsnap: Path, truth: Truth, work: Path, result: Result, place: str
    ) -> None:
        self.etcdsnap, self.truth, self.work = etcdsnap, truth, work
        self.result, self.place = result, place
        self.transcript: list[str] = []

    def type(self, *words: str | Path) -> Output:
        output = run(self.etcdsnap, *words, cwd=self.work)
        said = (output.stderr + output.stdout)[:4000]
        self.transcript += [f"$ {output.command}  # exit {output.code}", said]
        return output

    def fault(self, kind: str, detail: object) -> None:
        self.result.fault(kind, self.place, detail)

    def place_copy(self, data_dir: Path, name: str) -> Path:
        """Two levels keep etcdsnap from seeing the other copies beside this one."""
        path = Path(name, "etcd", DATA)
        copy(data_dir, self.work / path)
        return path

    def judge(self, data_dir: Path, rng: random.Random) -> None:
        intact = self.place_copy(data_dir, "intact")
        is_verified = self.expect_success("verify", intact)
        self.check_doctor(intact)
        self.expect_success("save", intact, "intact/saved.db")
        self.expect_success("restore", intact, "--data-dir=intact/restored")
        shutil.rmtree(self.work / "intact/restored", ignore_errors=True)
        self.check_hash(intact)
        self.check_recovery(self.place_copy(data_dir, "lost"))
        if is_verified and self.truth.is_wal_complete:
            self.check_changed_value(self.place_copy(data_dir, "changed"), rng)
        self.result.tally["members with a purged WAL"] += not self.truth.is_wal_complete

    def expect_success(self, command: str, *words: str | Path) -> bool:
        output = self.type(command, *words)
        if output.code == 1 and self.lacks_only_v2_keys(output):
            self.result.tally[f"members whose v2 keys {command} reports"] += 1
        elif output.code == 1 and command != "verify" and self.names_corrupt(output):
            self.result.tally[f"members whose CORRUPT alarm {command} reports"] += 1
        elif output.code:
            lines = (output.stderr + output.stdout).splitlines()
            said = [it for it in lines if not it.lstrip().startswith(("ok", "-"))]
            self.fault(f"{command} exits with {output.code}", " ".join(said))
        return not output.code

    def names_corrupt(self, output: Output) -> bool:
        return self.truth.has_alarm and "CORRUPT" in output.stderr + output.stdout

    def lacks_only_v2_keys(self, output: Output) -> bool:
        said = output.stderr + output.stdout
        notes = re.findall(r"^(?:warning|left out|damage):.*", said, re.MULTILINE)
        reasons = [it for it in notes if "alarm" not in it]
        return self.truth.has_v2_keys and {"v2 API" in it for it in reasons} == {True}

    def check_doctor(self, data_dir: Path) -> None:
        output = self.type("doctor", data_dir)
        if output.code == 1 and self.truth.has_alarm and "alarm" in output.stdout:
            self.result.tally["members whose alarm doctor reports"] += 1
        elif output.code:
            self.fault(
                f"doctor exits with {output.code}", output.stderr + output.stdout
            )

    def check_hash(self, data_dir: Path) -> None:
        output = self.type("hashkv", data_dir, "-w", "json")
        answer = json.loads(output.stdout or "{}")
        ours = answer.get("hash"), answer.get("hashRevision")
        theirs = self.truth.hash, self.truth.revision
        if ours != theirs:
            self.fault(
                "HashKV differs", f"{ours}, but etcd has {theirs} {output.stderr}"
            )

    def check_recovery(self, data_dir: Path) -> None:
        (self.work / data_dir / DB).unlink()
        output = self.type("recover", data_dir, "--output=lost/recovered.db")
        self.result.tally[f"recoveries that exit with {output.code}"] += 1
        if output.code not in ((0, 1) if self.truth.is_wal_complete else (0, 1, 2)):
            self.fault(f"recover exits with {output.code}", output.stderr)
        if output.code:
            return
        changes = Db(self.work / "lost/recovered.db").changes()
        keys = keys_after(
            [it._replace(lease=c_int64(it.lease).value) for it in changes]
        )
        if keys == self.truth.keys:
            return
        if keys == self.truth.last_read:
            self.result.tally["recoveries with the keys from before the restart"] += 1
            return
        differences = set(keys.values()) ^ set(self.truth.keys.values())
        places = sorted(it.place for it in differences)
        self.fault("recover exits with 0 and has other keys", ", ".join(places))

    def check_changed_value(self, data_dir: Path, rng: random.Random) -> None:
        """Changes the newest record of a key, which no compaction has left behind."""
        db = Db(self.work / data_dir / DB)
        newest = {fields(it.value).get(KEY): it for it in db.buckets[b"key"]}
        puts = [it for it in newest.values() if len(it.key) == REVISION_BYTES]
        if not (items := [it for it in puts if fields(it.value).get(VALUE)]):
            return
        item = rng.choice(items)
        record = fields(item.value)
        end = len(encode({k: v for k, v in record.items() if k <= VALUE}))
        offset = item.value_offset + end - 1 - rng.randrange(len(record[VALUE]))
        flip(db.path, offset, rng.randrange(8))
        is_found = self.type("verify", data_dir).code == 1
        self.result.count_share(CHANGES_FOUND, is_found)
        if not is_found:
            self.fault(
                "verify misses a changed value", f"{record[KEY]} at byte {offset}"
            )
