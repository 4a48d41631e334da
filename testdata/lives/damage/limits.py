"""Says from the damage and the files alone which keys may be wrong without an alarm.

The rules are those in the docstring of `judge.py`.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from harness.bbolt import DB, REVISION_BYTES, Corrupt, Db
from harness.campaign import scratch
from harness.files import copy
from harness.protobuf import encode, fields
from harness.state import Change, Moment
from harness.wal import LENGTH_BYTES

from damage.commands import REVISION, changes_between
from damage.edits import CUT, MISSING, ZEROED, ZEROED_END, Edit
from damage.inputs import Inputs, Source
from damage.life import intact_db, intact_wal

CHANGED = "undetectable: a changed record that no other file has"
LOST = "undetectable: lost or outdated records that no other file has"
SETTING = "undetectable: a changed lease or setting that no other file has"
WAL_END = "undetectable: the end of a WAL is lost as in a crash"
DB_ALONE = "undetectable: the named db has no WAL segment beside it"
ARCHIVE_END = "undetectable: the last WAL chunk of a continuous archive is missing"
ONLY_WAL = "limit of reading commands: only a comparison with the WAL reveals it"
ONLY_VERSIONS = "limit of reading commands: only the versions of a key reveal it"
ONLY_FIELDS = "limit of reading commands: only the fields of a record reveal it"
CONSISTENT_INDEX = b"meta", b"consistent_index"


@dataclass(frozen=True)
class Limit:
    reason: str
    keys: set[str]


def written_between(old: Moment, new: Moment) -> set[str]:
    return {REVISION, *(it.key for it in changes_between(old, new))}


def revision_of(name: bytes) -> int:
    return int.from_bytes(name[:8])


def is_record(name: bytes, value: bytes) -> bool:
    """Whether etcd can have written these bytes."""
    try:
        record = fields(value)
    except IndexError:
        return False
    types = {number: type(it) for number, it in record.items()}
    if name[8:9] != b"_" or encode(record) != value:
        return False
    if name[REVISION_BYTES:] == b"t":
        return types == {1: bytes}
    expected = {1: bytes, 2: int, 3: int, 4: int, 5: bytes, 6: int}
    is_put = len(name) == REVISION_BYTES and record.get(3) == revision_of(name)
    return is_put and {1, 2, 4} <= set(types) and types.items() <= expected.items()


def has_well_formed_records(db: Db) -> bool:
    return all(is_record(it.key, it.value) for it in db.buckets[b"key"])


def is_plausible(db: Db, intact: Db, compacted: int) -> bool:
    """Whether the db is whole, and no revision is missing."""
    if len(db.data) < db.size or db.buckets.keys() != intact.buckets.keys():
        return False
    first, second = (db.unpack("<64xQ", it * db.page_size)[0] for it in (0, 1))
    if abs(first - second) != 1 or not all(map(db.is_valid_meta, (0, 1))):
        return False
    records = db.content()[b"key"]
    floor = max(compacted, 1)
    later = {revision_of(it) for it in records if revision_of(it) > floor}
    return len(later) == max(later, default=floor) - floor


def has_consistent_versions(db: Db, compacted: int) -> bool:
    newest: dict[str, Change] = {}
    for it in db.changes():
        old, newest[it.key] = newest.get(it.key), it
        numbers = it.version, it.create_revision
        if old and old.value is not None:
            is_right = numbers in ((0, 0), (old.version + 1, old.create_revision))
        elif old or it.revision > compacted:
            is_right = numbers == (1, it.revision)
        else:
            is_right = it.version <= it.revision - it.create_revision + 1
        if not is_right:
            return False
    return True


class Limits:
    def __init__(self, inputs: Inputs, is_reading: bool) -> None:
        self.inputs, self.life, self.is_reading = inputs, inputs.life, is_reading

    def __iter__(self) -> Iterator[Limit]:
        for source in self.inputs.sources:
            for edit in source.edits:
                if source.kind == "archive":
                    yield from self.of_archive(source, edit)
                elif edit in source.wal_edits:
                    yield from self.of_wal(source, edit)
                elif edit in source.db_edits and source.kind != "snapshot":
                    yield from self.of_db(source, edit)

    def lost_end(self, reason: str, source: Source, entries: int) -> Limit:
        """Each entry is at most one write. The other inputs must supply theirs."""
        kept = [max(source.moment.number - entries, 0)]
        for it in self.inputs.sources:
            edits = it.wal_edits if it.kind == "member" else it.edits
            if not edits and not it.outer_edits:
                kept.append(it.moment.number)
        newest = self.inputs.moment
        if max(kept) == newest.number:
            return Limit(reason, set())
        return Limit(reason, written_between(newest.lineage[max(kept)], newest))

    def of_archive(self, source: Source, edit: Edit) -> Iterator[Limit]:
        if edit.kind == MISSING and edit.path.suffix == ".piece":
            left = (
                it for it in source.intact.rglob("*.piece") if it.name != edit.path.name
            )
            end = max((int(it.name.split("-")[1]) for it in left), default=0)
            if (lost := int(edit.path.name.split("-")[1]) - end) > 0:
                yield self.lost_end(ARCHIVE_END, source, lost)

    def of_wal(self, source: Source, edit: Edit) -> Iterator[Limit]:
        wal = intact_wal(source.intact)
        is_db_named = self.inputs.form == "snap-db"
        if is_db_named and not any(self.inputs.work.glob("cp*/member/wal/*.wal")):
            yield self.lost_end(DB_ALONE, source, wal.last_index)
        if edit.kind == MISSING or not edit.hits(wal.entry_records[-1]):
            return
        first, at = next(filter(edit.hits, wal.records)), min(edit.patches)
        is_like_a_crash = (
            edit.kind in (ZEROED, ZEROED_END)
            or (edit.kind == CUT and at == first.start)
            or (first is wal.records[-1] and at < first.start + LENGTH_BYTES)
        )
        left = wal.records[: wal.records.index(first)]
        end = max((it.index for it in left), default=0)
        is_db_ahead = (
            not source.db_edits and intact_db(source.db).consistent_index > end
        )
        if is_like_a_crash and not is_db_ahead:
            yield self.lost_end(WAL_END, source, wal.last_index - end)

    def of_db(self, source: Source, edit: Edit) -> Iterator[Limit]:
        intact, compacted = intact_db(source.db), source.moment.compacted
        with scratch() as folder:
            copy(source.db, folder / "db")
            edit.apply(folder / "db")
            try:
                db = Db(folder / "db", intact.page_size)
            except Corrupt:
                return
        if not is_plausible(db, intact, compacted):
            return
        if not has_well_formed_records(db):
            if self.is_reading:
                yield Limit(ONLY_FIELDS, {"", *(it.key for it in intact.changes())})
            return
        old, new = intact.content(), db.content()
        changed = {
            (bucket, name)
            for bucket in old
            for name, _ in old[bucket].items() ^ new[bucket].items()
        }
        keys = {it.key for it in set(intact.changes()) ^ set(db.changes())}
        is_older = max(old[b"key"]) != max(new[b"key"], default=b"")
        keys |= {REVISION} if is_older else set()
        if source.kind == "member":
            # A transaction from the WAL may take another branch on the changed db.
            held = self.life.written[f"{self.inputs.stop}/{source.intact.name}/{DB}"]
            keys |= written_between(held, source.moment)
        if any(bucket != b"key" for bucket, _ in changed):
            keys |= {it.key for it in intact.changes()}

        if not has_consistent_versions(db, compacted):
            if self.is_reading and not (is_older and source.kind == "member"):
                yield Limit(ONLY_VERSIONS, keys)
            return
        alone = [it for it in changed if not self.has_copy(source, db, *it)]
        if is_older and any(it not in alone for it in changed if it[0] == b"key"):
            return
        if any(bucket == b"key" for bucket, _ in alone):
            yield Limit(
                CHANGED if old[b"key"].keys() == new[b"key"].keys() else LOST, keys
            )
        elif alone:
            yield Limit(SETTING, keys)
        elif changed and self.is_reading and CONSISTENT_INDEX not in changed:
            yield Limit(ONLY_WAL, keys)

    def has_copy(self, source: Source, damaged: Db, bucket: bytes, name: bytes) -> bool:
        """Whether an undamaged file among the inputs shows this item of the db."""
        true = intact_db(source.db).content()[bucket].get(name)
        seen = damaged.content()[bucket].get(name)
        is_in_wal = not self.life.purged_revision or (bucket, name) == CONSISTENT_INDEX
        if bucket == b"key" and revision_of(name) > self.life.purged_revision:
            # A request has the key, the value and the lease, but no version.
            a, b = fields(true or b""), fields(seen or b"")
            is_in_wal |= any(a.get(it) != b.get(it) for it in (1, 5, 6))
        for it in self.inputs.sources:
            if it.kind == "archive":
                is_archived = (
                    bucket == b"key" and revision_of(name) <= it.moment.revision
                )
                has_item = is_archived and not it.edits
            else:
                item = intact_db(it.db).content()[bucket].get(name)
                has_item = bool(true) and item == true and not it.db_edits
                has_item |= it.kind == "member" and is_in_wal and not it.wal_edits
            if has_item and not it.outer_edits:
                return True
        return False
