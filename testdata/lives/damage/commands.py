"""Runs a command on the inputs, and compares its answer with the client's record."""

import base64
import json
import random
from collections.abc import Mapping
from itertools import pairwise
from zlib import crc32

from harness.bbolt import DB, Corrupt, Db
from harness.campaign import scratch
from harness.cluster import FAST_ELECTIONS, NO_FSYNC, Cluster
from harness.compressed import decompress
from harness.files import copy
from harness.peers import Programs
from harness.program import Json, Output, run
from harness.rows import UNPROVEN, fits, gaps_of, is_within
from harness.state import Change, Keys, Moment, decoded, encoded, keys_after, keys_of

from damage.inputs import COMBINED, Inputs

# The weight of each command.
READING = {"get": 5, "keys": 1, "find": 3, "history": 1, "log": 2, "diff": 3}
READING |= {"get-past": 1, "find-past": 1, "history-past": 1, "log-past": 2}
CHECKING = {"save": 2, "restore": 2, "compact": 1, "convert": 1, "salvage": 3}
CHECKING |= {"verify": 2, "recover": 5, "doctor": 2, "put-back": 2, "defrag": 2}
COMMANDS = READING | CHECKING
BUILDING = ("restore", "recover", "doctor", "salvage")
# These stand among the keys of `Differences`.
REVISION, WHOLE = "the revision", "the whole answer"
# What is wrong with each key.
Differences = dict[str, str]


def commands_for(form: str) -> list[str]:
    if form in COMBINED:
        return ["recover", "doctor"]
    unfit = [] if "snapshot" in form else ["convert"]
    unfit += ["salvage"] if form == "archive" else []
    # It checks only the file that it gets, whereas `get` also reads the WAL.
    unfit += ["verify"] if form == "snap-db" else []
    # It reads no WAL, so it gets a data dir with nothing but the db.
    unfit += [] if form == "lone-db" else ["defrag"]
    return [it for it in COMMANDS if it not in unfit]


def changes_between(old: Moment, new: Moment) -> list[Change]:
    return [
        after.keys.get(key, Change(after.revision, key, None))
        for before, after in pairwise(new.lineage[old.number :])
        for key in before.keys | after.keys
        if before.keys.get(key) != after.keys.get(key)
    ]


def brief(value: object) -> str:
    if not isinstance(value, Change):
        return str(value)
    numbers = (
        f"{value.revision}, version {value.version}, created {value.create_revision}"
    )
    content = value.value or b""
    return f"{content[:8]!r}… (CRC {crc32(content):08x}, lease {value.lease:x}) at {numbers}"


def compared(seen: Mapping[str, object], true: Mapping[str, object]) -> Differences:
    return {
        key: f"{brief(seen.get(key))} instead of {brief(true.get(key))}"
        for key in sorted({*seen, *true})
        if seen.get(key) != true.get(key)
    }


def side_of(key: str, side: Json | None) -> Change | None:
    """Reads `before` or `after` in a difference of `diff`."""
    if not side:
        return None
    value, lease = base64.b64decode(side["valueBase64"]), int(side["lease"] or "0", 16)
    numbers = side["version"], side["createRevision"], lease
    return Change(side["modRevision"], key, value, *numbers)


def without_numbers(keys: Keys) -> Keys:
    return {key: Change(0, key, it.value, lease=it.lease) for key, it in keys.items()}


def is_in_gap(change: Change, gap: Json) -> bool:
    if gap["cause"] == "unnamed-keys" and change.value is not None:
        return False
    return gap["cause"] != "uncommitted" and is_within(gap, "Revision", change.revision)


class Answer:
    """One command, with those that are needed to judge it."""

    def __init__(
        self,
        rng: random.Random,
        programs: Programs,
        line: str,
        inputs: Inputs,
        name: str,
    ) -> None:
        self.rng, self.programs, self.line, self.inputs = rng, programs, line, inputs
        self.command = command = name.removesuffix("-past")
        self.is_past, self.moment = command != name, inputs.moment
        self.outputs: list[Output] = []
        # The flags that make this another variant of the command.
        self.variant = ["--salvage"] * (command in READING and rng.random() < 0.3)
        self.variant += ["--past"] * self.is_past
        # Whether an alarm is right even without damage.
        self.may_refuse = inputs.form == "snap-db" and command in BUILDING
        try:
            self.differences = self.ask()
        except (Corrupt, ValueError, LookupError, TypeError, AttributeError) as error:
            if not self.outputs:
                raise
            self.differences = {WHOLE: f"is missing or unreadable: {error!r}"}

    def __str__(self) -> str:
        return " ".join([self.command, *(it.split("=")[0] for it in self.variant)])

    @property
    def is_alarm(self) -> bool:
        """Exit code 1 also means that `find` has no match, or `diff` a difference."""
        first = self.outputs[0]
        if self.command == "diff" and first.code == 1 and first.stdout:
            integrity = json.loads(first.stdout).get("integrity")
            is_warned = integrity or "damage: " in first.stderr
            return bool(is_warned) and integrity != "damaged-files"
        return first.code > (self.command == "find")

    @property
    def is_claim(self) -> bool:
        """Whether it says that the answer is right and complete."""
        first = self.outputs[0]
        if self.command == "doctor" and first.stdout:
            answer = json.loads(first.stdout)
            is_read = all(it["verdict"] != "unreadable" for it in answer["members"])
            integrity = (answer.get("recovery") or {}).get("integrity")
            is_whole = is_read and not (first.code and integrity == "incomplete")
            return is_whole and answer["verdict"] in ("healthy", "recoverable")
        return not self.is_alarm or self.is_covered

    @property
    def is_covered(self) -> bool:
        """Whether it names its gaps, and the member's db or its WAL is undamaged."""
        source = self.inputs.sources[0]
        is_list = self.is_past and self.command in ("history", "log")
        is_hopeless = source.outer_edits or (source.db_edits and source.wal_edits)
        has_coverage = '"coverage":' in self.outputs[0].stdout
        return is_list and has_coverage and source.kind == "member" and not is_hopeless

    def run(self, command: str, *words: str) -> Output:
        return self.run_with(command, *self.inputs.arguments, *words)

    def run_with(self, *words: str) -> Output:
        words = (*words, *self.variant, "-w", "json")
        self.outputs.append(run(self.programs.etcdsnap, *words, cwd=self.inputs.work))
        return self.outputs[-1]

    def ask(self) -> Differences:
        match self.command:
            case "get" if self.is_past:
                return self.get_past()
            case "find" if self.is_past:
                return self.find_past()
            case "diff":
                return self.diff()
            case "put-back":
                return self.put_back()
            case "defrag":
                db = self.inputs.work / "written" / DB
                copy(self.inputs.work / self.inputs.arguments[0], db)
                self.run_with("defrag", "--data-dir", "written")
                return compared(keys_after(list(Db(db).changes())), self.moment.keys)
            case "get":
                self.choose_revision()
                return self.get()
            case "keys":
                seen = keys_of(json.loads(self.run("keys").stdout))
                return compared(
                    *({k: k for k in it} for it in (seen, self.moment.keys))
                )
            case "find":
                return self.find()
            case "history":
                return self.rows(self.run("history", "/app/", "--prefix", "--values"))
            case "log":
                return self.rows(self.run("log", "--values"))
            case "verify":
                return {WHOLE: "is refused"} if self.run("verify").code else self.get()
            case "doctor":
                self.run("doctor")
                return self.write("recover") if self.is_claim else {WHOLE: "is refused"}
            case "save" | "restore" if self.inputs.form == "archive":
                self.choose_time()
        return self.write(self.command)

    def choose_revision(self) -> None:
        if self.rng.random() < 0.2:
            kept = (it for it in self.moment.lineage[-40:] if it.keys)
            compacted = self.moment.compacted
            self.moment = self.rng.choice(
                [it for it in kept if it.revision > compacted]
            )
            self.variant.append(f"--rev={self.moment.revision}")

    def choose_time(self) -> None:
        if self.rng.random() < 0.4:
            self.may_refuse = True
            self.moment, time = (
                self.inputs.life.written["pause"],
                self.inputs.life.pause,
            )
            self.variant.append(f"{self.rng.choice(['--before', '--at'])}=@{time}")

    def get(self) -> Differences:
        answer = json.loads(self.run("get", "", "--prefix").stdout)
        differences = compared(keys_of(answer), self.moment.keys)
        if self.moment is self.inputs.moment:
            seen = {REVISION: answer["header"]["revision"]}
            differences |= compared(seen, {REVISION: self.moment.revision})
        return differences

    def find(self) -> Differences:
        """Searches for all keys, or for the beginning of a recent value."""
        keys = sorted(self.moment.keys.values())
        values = [it.value.decode() for it in keys if it.value and len(it.value) > 24]
        text = self.rng.choice(["/app/", self.rng.choice(values[-12:])[:24]])
        answer = json.loads(self.run("find", "-F", text).stdout)
        seen = {decoded(it["keyBase64"]): "a match" for it in answer["matches"]}
        true = (it.key for it in keys if text in f"{it.key} {it.value!r}")
        return compared(seen, dict.fromkeys(true, "a match"))

    def changes(self) -> list[Change]:
        return changes_between(self.moment.lineage[0], self.moment)

    def get_past(self) -> Differences:
        """Reads a key at the revision of one of its changes, or at a later one."""
        change = self.rng.choice(self.changes())
        later = [it for it in self.moment.lineage if it.revision >= change.revision]
        moment, key = self.rng.choice(later[:20]), change.key
        self.may_refuse = moment.revision < self.moment.compacted
        self.variant.append(f"--rev={moment.revision}")
        seen = keys_of(json.loads(self.run("get", key).stdout))
        return compared(seen, {key: moment.keys.get(key)})

    def find_past(self) -> Differences:
        """Ignores matches in unused bytes, because damage may have put them there."""
        puts = [it for it in self.changes() if it.value]
        old = self.rng.choice([it for it in puts if len(it.value or b"") > 24])
        text = self.rng.choice(["/app/", (old.value or b"")[:24].decode()])
        # Without a match, it says that it cannot search the free pages of an archive.
        self.may_refuse = (
            self.inputs.form == "archive" and old.revision <= self.moment.compacted
        )
        answer = json.loads(self.run("find", "-F", text).stdout)
        true = [it for it in puts if text in f"{it.key} {it.value!r}"]
        # The key of a deletion matches too.
        deleted = {
            (encoded(it.key), it.revision) for it in self.changes() if it.value is None
        }
        rows = [
            it | {"type": "put"}
            for it in answer["matches"]
            if it["place"] in ("current", "history", "wal") and it["keyBase64"]
            if (it["keyBase64"], it["revision"]) not in deleted
        ]
        seen = {
            decoded(it["keyBase64"]): it["revision"]
            for it in rows
            if it["place"] == "current"
        }
        live = {
            it.key: it.revision for it in true if self.moment.keys.get(it.key) == it
        }
        return self.listed(rows, true, answer) | compared(seen, live)

    def rows(self, output: Output) -> Differences:
        lines = output.json_lines()
        rows = [it for it in lines if "type" in it]
        rows += [row for it in lines for row in it.get(UNPROVEN, [])]
        return self.listed(rows, self.changes(), lines[-1] if lines else {})

    def listed(self, rows: list[Json], true: list[Change], answer: Json) -> Differences:
        """Each row must be true, and each change since the compaction needs a row.

        With `--past` and a `coverage`, each change outside the named gaps needs one.
        A row without a revision may then repeat another row.
        """
        unlisted, differences = list(true), {}
        # An alarm about the db excuses wrong rows, and the changes that no WAL has.
        is_doubtful = (
            self.is_alarm and bool(self.inputs.sources[0].db_edits) and self.is_covered
        )
        for row in sorted(rows, key=lambda it: it["revision"] is None):
            key, revision = decoded(row["keyBase64"]), row["revision"]
            is_unproven = self.is_past and revision is None
            fitting = [
                it
                for it in (true if is_unproven else unlisted)
                if it.key == key and (is_unproven or it.revision == revision)
                if is_doubtful or fits(row, it)
            ]
            if not fitting and not is_doubtful:
                differences[key] = f"has a wrong row at {revision}"
            elif new := [it for it in fitting if it in unlisted]:
                unlisted.remove(new[-1])
        gaps: list[Json] = [
            {"cause": "compacted", "lastRevision": self.moment.compacted}
        ]
        if self.is_past and "coverage" in answer:
            gaps = gaps_of(answer)
        if is_doubtful:
            gaps.append(
                {"cause": "purged", "lastRevision": self.inputs.life.purged_revision}
            )
        for it in unlisted:
            if not any(is_in_gap(it, gap) for gap in gaps):
                differences[it.key] = f"has no row at {it.revision}"
        return differences

    def diff(self) -> Differences:
        """Compares the input with one of its revisions, or with an undamaged input."""
        old = new = self.moment
        paths = list(self.inputs.arguments)
        if self.rng.random() < 0.4:
            old = self.rng.choice(
                [it for it in new.lineage if it.revision > max(new.compacted, 1)]
            )
            self.variant.append(f"--from={old.revision}")
        else:
            name = self.rng.choice(["old.db", "new.db", f"{self.inputs.stop}/cp1"])
            paths.append(str(self.inputs.recording / name))
            new = self.inputs.life.written[name]
            if self.rng.random() < 0.5:
                old, new, paths = new, old, paths[::-1]
        output = self.run_with("diff", *paths, "--values")
        answer, differences = json.loads(output.stdout), Differences()
        rows = {decoded(it["keyBase64"]): it for it in answer["differences"]}
        changed = {key for key, _ in old.keys.items() ^ new.keys.items()}
        for side, moment in ("before", old), ("after", new):
            seen = {key: side_of(key, it[side]) for key, it in rows.items()}
            differences |= compared(
                seen, {key: moment.keys.get(key) for key in changed}
            )
            differences |= compared(
                {REVISION: answer[side]["revision"]}, {REVISION: moment.revision}
            )
        if rows and not output.code:
            differences[WHOLE] = "has differences, but the exit code is 0"
        return differences

    def put_back(self) -> Differences:
        """Writes into a new server that has only the leases. It gives new revisions."""
        if self.inputs.form == "archive":
            self.choose_time()
        if not self.variant:
            self.choose_revision()
        release = self.programs.release(f"etcd-{self.line}")
        with scratch() as folder, Cluster.single(release, folder / "cp1") as cluster:
            cluster.start(NO_FSYNC, *FAST_ELECTIONS)
            client = cluster.first.client
            for lease, ttl in self.moment.leases.items():
                client.call("lease/grant", ID=lease, TTL=ttl)
            self.run("put-back", "--prefix=", *cluster.first.connection())
            _, seen = client.keys()
        return compared(without_numbers(seen), without_numbers(self.moment.keys))

    def write(self, command: str) -> Differences:
        is_free = command in ("recover", "salvage")
        is_dir = command == "restore" or (is_free and self.rng.random() < 0.4)
        is_compressed = command in ("save", "convert") and self.rng.random() < 0.4
        name = "written" if is_dir else "written.db" + ".zst" * is_compressed
        flags = ["--output"] * is_free
        if is_dir and command != "salvage":
            flags = ["--data-dir"]
        if command == "restore" and self.inputs.form == "lone-db":
            flags.insert(0, "--skip-hash-check")
        self.run(command, *flags, name)
        path = self.inputs.work / name
        if is_compressed and path.exists():
            decompress(path, path := path.with_suffix(""))
        db = Db(path / DB if is_dir else path)
        return compared(keys_after(list(db.changes())), self.moment.keys)
