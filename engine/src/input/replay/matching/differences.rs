//! Compares the newest records of a db with a log that lacks its beginning.
//!
//! Such a log does not produce the whole state, but it shows what was written since its first
//! entry. Entries are applied in order, and each creates at most one revision. So if two records
//! come from two known entries, every record between them comes from an entry between these two.
//!
//! A record from before the log can equal a write that the server refused, for example if a client
//! repeats its setup. So a difference is only damage after a write that the server certainly or
//! almost certainly accepted.
//!
//! The entries that can create a revision are numbered from 1, and a [`Pin`] ties such a number to
//! a revision. The *sure* pins are those from the first such write on.

use std::{cell::LazyCell, collections::BTreeSet, ops::Range};

use hashbrown::{HashMap, HashSet};
use prost::Message as _;

use super::{
    asked::EntrySummary,
    contents::{ContentId, ContentTable, EntryNumbers, LoggedContents},
    outcomes::{LostWriteFinder, PlainPut, RefusedPut},
    writes::{digest, keeps_old_value_or_lease, key_digest, may_refuse},
    zeroed::{has_zeros, is_zeroed},
};
use crate::{
    base::finding::{
        Code, Finding, Place, Severity, comma_list_up_to, counted, join_first_of_total,
    },
    base::parallel,
    base::progress::Silent,
    formats::pb::{
        kvpb::{Compare, PutRequest, TargetUnion},
        mvccpb::KeyValue,
        requestpb::{InternalRaftRequest, KeyWrite},
        txnpb::{Request, TxnRequest},
        wire::KeyValueRef,
        writes::compared_mod_revision,
    },
    formats::wal::{Log, LoggedEntry},
    keyspace::mvcc::{
        self, KeySpace, Record, ValueEncoding,
        log::{Revisions, scan},
    },
    keyspace::schema::{RecordKey, Store},
};

/// Maximum number of records to name in the finding.
const MAX_NAMED: usize = 20;
/// After a crash, clients may repeat a few writes that the db already has, but not this many in
/// their old order.
const TOO_MANY_REPEATS: usize = 8;

/// The result of comparing a db with the writes in a log.
pub struct ComparedWrites {
    pub findings: Vec<Finding>,
    /// Raft index of the first entry that put a value which the db has.
    pub first_entry_with_stored_value: Option<u64>,
}

/// Finds what `store` lacks of the newest writes in `log`. `applied_to` is the last entry that the
/// db contains, and `knows_leases` is whether the db has no lease of a later entry.
pub fn find_wal_writes_missing_from_db(
    store: &Store<'_>,
    log: &Log<'_>,
    (applied_to, knows_leases): (u64, bool),
) -> Result<ComparedWrites, mvcc::Error> {
    let matched = MatchedRecords::new(store, log, applied_to)?;
    let first_entry_with_stored_value = matched.first_entry_with_stored_value();

    let MatchedRecords { entries, writes, records, deletions, pins } = matched;
    let sure = writes.sure_pins(&pins);
    let differing = writes.damaged_records(&records, &pins, &entries);
    let changed = writes.name_records(&differing, &entries).map(|(count, named)| {
        format!(
            "{} from the WAL: {named}",
            counted(count, "record in the db differs", "records in the db differ")
        )
    });
    let messages =
        [writes.describe_missing_revisions(sure, &entries), changed].into_iter().flatten();
    let mut findings: Vec<_> =
        messages.map(|message| Finding::damage(Code::WriteNotInDb, Place::File, message)).collect();

    // Records that differ outside of the sure pins only get a note.
    let suspects =
        parallel::filter_map(&records, |it| writes.has_only_other_values(it).then_some(it));
    // A client that creates its missing keys at each start fails on every restored one.
    let written_keys = LazyCell::new(|| keys_meant_to_be_overwritten(&entries));
    let suspects = || {
        let records_to_check = suspects.iter().copied();
        records_to_check.filter(|it| log.restored().is_none() || written_keys.contains(it.kv.key))
    };
    let early =
        || writes.name_records(&writes.early_records(suspects(), &pins, &entries), &entries);
    if findings.is_empty()
        && let Some((count, named)) =
            writes.name_differing_records(suspects(), &pins, &entries).or_else(early)
    {
        let message = format!(
            "compared with the db, the WAL has a different value for {}: {named}. This is normal if etcd rejected those writes, but the files do not show whether it did",
            counted(count, "record", "records")
        );
        findings.push(Finding::note(Code::WriteNotInDb, Place::File, message));
    }

    // If there is no damage yet, look for whole writes that are lost.
    if findings.iter().all(|it| it.severity != Severity::Damage) {
        let current = LazyCell::new(|| writes.current_revisions(&records, &deletions));
        let finder = LostWriteFinder::new(store, knows_leases)?;
        let finder = writes.find_lost_writes(finder, &pins, &entries, |id| current.get(id))?;
        let lost =
            finder.finding().or_else(|| writes.find_vanished_keys(sure, &finder.refused, &entries));
        let space = KeySpace::open(store)?;
        let lost =
            lost.or_else(|| writes.find_missing_repetition(&space, &records, &pins, &entries));
        findings = lost.map_or(findings, |lost| vec![lost]);
    }
    Ok(ComparedWrites { findings, first_entry_with_stored_value })
}

/// Returns the keys that `entries` put without a condition, or in place of a certain revision.
fn keys_meant_to_be_overwritten(entries: &[LoggedEntry<'_>]) -> HashSet<Vec<u8>> {
    let mut keys = HashSet::new();
    for request in entries.iter().filter_map(LoggedEntry::request) {
        let updates = request
            .operations()
            .filter(|it| !request.has_branches() || it.required_mod_revision() > Some(0));
        keys.extend(updates.filter_map(|operation| match operation.change {
            KeyWrite::Put(put) => Some(put.key.clone()),
            KeyWrite::Delete(_) => None,
        }));
    }
    keys
}

/// The newest records of a db, and the entries that may have written them.
struct MatchedRecords<'a, 'l> {
    entries: Vec<LoggedEntry<'l>>,
    writes: WritingEntries,
    records: Vec<StoredRecord<'a>>,
    deletions: Vec<StoredRecord<'a>>,
    pins: Vec<Pin>,
}

impl<'a, 'l> MatchedRecords<'a, 'l> {
    /// Reads the entries up to `applied_to`, and as many of the db's newest revisions as these
    /// entries can have created.
    fn new(store: &Store<'a>, log: &Log<'l>, applied_to: u64) -> Result<Self, mvcc::Error> {
        let entries = log.unbroken_to(applied_to);
        let mut writes = WritingEntries::of(&entries);
        if may_refuse(store)? {
            writes.certain.clear();
        }

        let space = KeySpace::open(store)?;
        let newest = space.current_revision();
        let mut records =
            records_after(&space, newest.saturating_sub(writes.last_number()), &writes.contents)?;
        let deletions = records.extract_if(.., |record| record.at.tombstone).collect();
        writes.find_unmatched_keys(&records);
        let pins = writes.find_pins(&records, newest);
        Ok(Self { entries, writes, records, deletions, pins })
    }

    fn first_entry_with_stored_value(&self) -> Option<u64> {
        let stored_contents = self.records.iter().filter_map(|record| record.content);
        let first_write_number =
            stored_contents.filter_map(|id| self.writes.contents.writers(id).first()).min()?;
        Some(self.entries.get(self.writes.position(*first_write_number)?)?.entry.index)
    }
}

/// The content that a damaged record must have according to the log.
pub struct CorrectRecord {
    pub at: RecordKey,
    pub key: Vec<u8>,
    /// Raft index of the entry that wrote it.
    pub entry: u64,
    /// The encoded record.
    pub record: Vec<u8>,
}

/// Finds the correct content of the records that differ from `log`. A record is left out unless the
/// log shows exactly which put created it.
pub fn correct_records(
    store: &Store<'_>,
    log: &Log<'_>,
    applied_to: u64,
) -> Result<Vec<CorrectRecord>, mvcc::Error> {
    let MatchedRecords { entries, writes, records, pins, .. } =
        MatchedRecords::new(store, log, applied_to)?;
    let mut corrected = Vec::new();
    for (record, numbers) in writes.damaged_records(&records, &pins, &entries) {
        let previous = records
            .iter()
            .rev()
            .find(|other| other.kv.key == record.kv.key && other.revision() < record.revision());
        let previous = match previous.map(|other| other.kv) {
            _ if record.kv.version == 1 => Some(0),
            Some(kv) if kv.version.saturating_add(1) == record.kv.version => Some(kv.mod_revision),
            _ => None,
        };

        let logged = numbers
            .feasible_numbers(&writes)
            .filter_map(|number| entries.get(writes.position(number)?));
        let puts = logged.flat_map(|logged| {
            let puts =
                logged.request().map(|request| possible_puts(&request, record.kv.key, previous));
            puts.into_iter().flatten().map(|put| (logged.entry.index, put))
        });
        let mut puts = Vec::from_iter(puts);
        if puts.iter().any(|(_, put)| is_zeroed(record.kv.value, &put.value)) {
            puts.retain(|(_, put)| is_zeroed(record.kv.value, &put.value));
        }

        let mut puts = puts.into_iter();
        let Some((entry, put)) = puts.next() else { continue };
        if keeps_old_value_or_lease(&put) || puts.any(|(_, other)| other != put) {
            continue;
        }

        let KeyValueRef { create_revision, mod_revision, version, .. } = record.kv;
        let PutRequest { key, value, lease, .. } = put;
        let kv =
            KeyValue { key: key.clone(), create_revision, mod_revision, version, value, lease };
        corrected.push(CorrectRecord { at: record.at, key, entry, record: kv.encode_to_vec() });
    }
    Ok(corrected)
}

/// Returns the puts of `key` that `request` may have executed. `mod_revision` is the key's revision
/// at that time, if it is known. It selects the branch of a transaction that compares nothing else.
fn possible_puts(
    request: &InternalRaftRequest,
    key: &[u8],
    mod_revision: Option<i64>,
) -> Vec<PutRequest> {
    let holds = |compare: &Compare| {
        let compares_revision = matches!(compare.target_union, Some(TargetUnion::ModRevision(_)));
        Some(
            compared_mod_revision(compare).filter(|_| compares_revision && compare.key == key)?
                == mod_revision?,
        )
    };
    let flat = request.txn.as_ref().filter(|txn| txn.count() == 1).map(TxnRequest::outermost);
    let branch = flat.and_then(|txn| match txn.compare.as_slice() {
        [only] => Some(txn.branch(holds(only)?)),
        _ => None,
    });

    let of_branch = branch.into_iter().flatten().filter_map(|op| match &op.request {
        Some(Request::Put(put)) => Some(put),
        _ => None,
    });
    let of_request = request.writes().filter_map(|write| match write {
        KeyWrite::Put(put) if branch.is_none() => Some(put),
        _ => None,
    });
    of_branch.chain(of_request).filter(|put| put.key == key).cloned().collect()
}

/// The entries that can have created `revision`, as limited by the pins around it.
struct PossibleEntries {
    before: Pin,
    revision: i64,
    after: Pin,
}

impl PossibleEntries {
    /// The lowest possible number, because each revision since `before` needs an entry of its own.
    fn first(&self) -> i64 {
        self.before.number.saturating_add(self.revision.saturating_sub(self.before.revision))
    }

    /// The highest possible number, because each revision up to `after` needs an entry of its own.
    fn last(&self) -> i64 {
        self.after.number.saturating_sub(self.after.revision.saturating_sub(self.revision))
    }

    /// Iterates over the possible numbers, without those that leave too few revisions for the
    /// entries that certainly created one.
    fn feasible_numbers<'w>(
        &'w self,
        writes: &'w WritingEntries,
    ) -> impl Iterator<Item = i64> + 'w {
        let fits = |from: Pin, to: Pin| {
            let first = writes.certain_before(from.number.saturating_add(1));
            writes.certain_before(to.number).saturating_sub(first)
                < to.revision.saturating_sub(from.revision).max(1)
        };
        (self.first()..=self.last()).filter(move |number| {
            let candidate = Pin { revision: self.revision, number: *number };
            // Without a pin before it, more revisions may come from the log than are certain.
            (self.before.number == 0 || fits(self.before, candidate)) && fits(candidate, self.after)
        })
    }
}

/// A record of the db.
struct StoredRecord<'a> {
    /// `None` unless the log has a put with the same key, lease and value.
    content: Option<ContentId>,
    at: RecordKey,
    kv: KeyValueRef<'a>,
}

impl StoredRecord<'_> {
    fn revision(&self) -> i64 {
        self.at.revision.main
    }
}

/// Reads the records after revision `after` in order, and looks up their contents.
fn records_after<'a>(
    space: &KeySpace<'a>,
    after: i64,
    contents: &LoggedContents,
) -> Result<Vec<StoredRecord<'a>>, mvcc::Error> {
    let mut records = Vec::new();
    scan(
        space,
        Revisions { from: after.saturating_add(1), to: i64::MAX },
        &Silent,
        |part| {
            let mut found = Vec::new();
            let mut digests = Vec::new();
            for record in part {
                let Record { key: at, kv } = record?;
                digests.push(digest(kv.key, kv.lease, kv.value));
                found.push(StoredRecord { content: None, at, kv });
            }

            // In a loop of their own, several lookups wait for memory at the same time.
            for (record, digest) in found.iter_mut().zip(digests) {
                record.content = contents.find(digest);
            }
            Ok(found)
        },
        |part: Vec<_>| {
            records.extend(part);
            Ok::<_, mvcc::Error>(())
        },
    )?;
    Ok(records)
}

/// A revision that is known to come from an entry.
#[derive(Clone, Copy)]
struct Pin {
    revision: i64,
    /// The number of the entry in [`WritingEntries`].
    number: i64,
}

impl Pin {
    /// How many entries up to this one did not create a revision, plus a constant. It never
    /// decreases.
    fn without_revision(&self) -> i64 {
        self.number.saturating_sub(self.revision)
    }
}

/// The entries that can create a revision, numbered from 1.
#[derive(Default)]
struct WritingEntries {
    /// Their positions among the entries.
    positions: Vec<usize>,
    contents: LoggedContents,
    /// For each key digest, the numbers of the entries that put the key and kept its old value or
    /// lease.
    keeping_puts: HashMap<u64, EntryNumbers>,
    /// The digests of the keys of all puts.
    keys: Vec<u64>,
    /// Those of `keys` that have a record which matches no put.
    unmatched_keys: HashSet<u64>,
    /// The numbers of the entries that certainly created a revision.
    certain: Vec<i64>,
    /// Maps the number of each put or update to the revision that it has read, or to 0. A server
    /// rarely refuses these. It often refuses a request that creates a key only if it is absent, so
    /// those are left out.
    likely: HashMap<i64, i64>,
    plain_puts: Vec<PlainPut>,
    /// For every entry, its part of `plain_puts`. That is empty if the entry has any other write.
    plain_puts_of_entry: Vec<Range<usize>>,
}

impl WritingEntries {
    fn of(entries: &[LoggedEntry<'_>]) -> Self {
        let contents = LoggedContents::with_capacity(entries.len());
        let mut writes = Self { contents, ..Self::default() };
        writes.likely.reserve(entries.len());

        for (position, summary) in EntrySummary::all(entries).enumerate() {
            let first_put = writes.plain_puts.len();
            writes.add(position, &summary);
            writes.plain_puts_of_entry.push(first_put..writes.plain_puts.len());
        }
        writes
    }

    /// Adds the entry at `position`, and gives it the next number if it can create a revision.
    fn add(&mut self, position: usize, summary: &EntrySummary) {
        if summary.may_end_refusals {
            self.certain.clear();
        }
        if !summary.may_write {
            return;
        }

        self.positions.push(position);
        let number = self.last_number();
        self.certain.extend(summary.is_certain.then_some(number));
        self.likely.extend(summary.read.map(|revision| (number, revision)));

        for put in &summary.puts {
            self.keys.push(put.key);
            let Some(digest) = put.content else {
                self.keeping_puts.entry(put.key).or_insert(EntryNumbers::One(number)).add(number);
                continue;
            };
            let content = self.contents.insert(digest, number);
            if summary.has_only_plain_puts {
                self.plain_puts.push(PlainPut { key: put.key, prefix: put.prefix, content });
            }
        }
    }

    /// Fills `unmatched_keys`, and empties `keys`.
    fn find_unmatched_keys(&mut self, records: &[StoredRecord<'_>]) {
        let unmatched = records.iter().filter(|record| record.content.is_none());
        let stored_keys: HashSet<u64> = unmatched.map(|record| key_digest(record.kv.key)).collect();
        let logged_keys = std::mem::take(&mut self.keys).into_iter();
        self.unmatched_keys = logged_keys.filter(|key| stored_keys.contains(key)).collect();
    }

    /// Maps each content that a key still has to the mod revision of that key. All others get −1.
    fn current_revisions(
        &self,
        puts: &[StoredRecord<'_>],
        deletions: &[StoredRecord<'_>],
    ) -> ContentTable<i64> {
        let mut revisions = self.contents.table(-1);
        let mut changed_later = HashSet::new();
        let mut deletions = deletions.iter().rev().peekable();

        for put in puts.iter().rev() {
            while let Some(deletion) = deletions.next_if(|it| it.at.revision >= put.at.revision) {
                changed_later.insert(key_digest(deletion.kv.key));
            }

            // Before its first version, a key has only records that a deletion has superseded.
            let key = key_digest(put.kv.key);
            let is_current = match put.kv.version {
                1 => !changed_later.contains(&key),
                _ => changed_later.insert(key),
            };
            if is_current && let Some(content) = put.content {
                revisions.set(content, put.kv.mod_revision);
            }
        }
        revisions
    }

    /// The number of the last entry.
    fn last_number(&self) -> i64 {
        self.positions.len() as i64
    }

    /// Returns a pin for each record that only one entry can have written, in ascending order. A
    /// last pin marks the end of the log, after the revision `newest`.
    fn find_pins(&self, records: &[StoredRecord<'_>], newest: i64) -> Vec<Pin> {
        let mut record_counts = self.contents.table(0_u8);
        for content in records.iter().filter_map(|record| record.content) {
            record_counts.set(content, record_counts.get(content).saturating_add(1));
        }

        let pin_of = |record: &StoredRecord<'_>| {
            let content = record.content?;
            let [number] = *self.contents.writers(content) else { return None };
            // A put that keeps the old value or lease can repeat the content of another entry.
            let is_unique = record_counts.get(content) == 1
                && (self.keeping_puts.is_empty()
                    || !self.keeping_puts.contains_key(&key_digest(record.kv.key)));
            is_unique.then_some(Pin { revision: record.revision(), number })
        };
        let mut pins: Vec<Pin> = parallel::filter_map(records, pin_of);
        pins.dedup_by_key(|pin| pin.revision);
        let (revision, number) = (newest.saturating_add(1), self.last_number().saturating_add(1));
        pins.push(Pin { revision, number });

        // Only a record from before the log gives a wrong pin. So if two pins contradict each
        // other, the older one is wrong.
        let mut min_without_revision = i64::MAX;
        pins.reverse();
        pins.retain(|pin| {
            min_without_revision = min_without_revision.min(pin.without_revision());
            pin.without_revision() == min_without_revision
        });
        pins.reverse();
        pins
    }

    /// Skips the leading `pins` whose records may be older than the log. Always keeps the last pin.
    fn sure_pins<'p>(&self, pins: &'p [Pin]) -> &'p [Pin] {
        let mut likely = 0;
        let first = pins.iter().position(|pin| {
            let read = self.likely.get(&pin.number);
            likely += usize::from(read.is_some_and(|read| *read < pin.revision));
            likely == TOO_MANY_REPEATS || self.certain.binary_search(&pin.number).is_ok()
        });
        pins.get(first.unwrap_or(pins.len().saturating_sub(1))..).unwrap_or_default()
    }

    /// Whether the log has puts for the key of `record`, but none with its content.
    fn has_only_other_values(&self, record: &StoredRecord<'_>) -> bool {
        record.content.is_none() && self.unmatched_keys.contains(&key_digest(record.kv.key))
    }

    /// Describes the revisions that the db lacks, if any. A put without a condition always creates
    /// one, so two pins must be at least as many revisions apart as there are such puts between
    /// them.
    fn describe_missing_revisions(
        &self,
        pins: &[Pin],
        entries: &[LoggedEntry<'_>],
    ) -> Option<String> {
        let missing_between = |[from, to]: &[Pin; 2]| {
            let refused = to.without_revision().saturating_sub(from.without_revision());
            let between = to.number.saturating_sub(from.number).saturating_sub(1);
            let (first, last) = (from.number.saturating_add(1), to.number.saturating_sub(1));
            let certain = self.certain_before(to.number).saturating_sub(self.certain_before(first));
            let missing = refused.saturating_sub(between.saturating_sub(certain));
            let index = |number| Some(entries.get(self.position(number)?)?.entry.index);
            let range = (index(first)?, index(last)?);
            (missing > 0).then_some((missing as u64, range))
        };

        let gaps: Vec<_> = pins.array_windows().filter_map(missing_between).collect();
        let (_, (from, _)) = gaps.first()?;
        let (_, (_, to)) = gaps.last()?;
        let count = gaps.iter().map(|(missing, _)| missing).sum();
        Some(format!(
            "the db is missing {} recorded in WAL entries {from} to {to}",
            counted(count, "revision", "revisions")
        ))
    }

    /// Passes all entries to `finder`, starting with the newest. Plain puts are not decoded if
    /// `finder` can skip them.
    fn find_lost_writes<'s, 'a>(
        &self,
        mut finder: LostWriteFinder<'s, 'a>,
        pins: &[Pin],
        entries: &[LoggedEntry<'_>],
        current_revision: impl Fn(ContentId) -> i64,
    ) -> Result<LostWriteFinder<'s, 'a>, mvcc::Error> {
        let mut pinned = Vec::from_iter(
            pins.iter().filter_map(|pin| Some((self.position(pin.number)?, pin.revision))),
        );
        // For a few single puts, decoding them is cheaper than finding all current revisions.
        let has_transactions = self.plain_puts_of_entry.iter().any(|puts| puts.len() > 1);

        for (position, (logged, puts)) in
            entries.iter().zip(&self.plain_puts_of_entry).enumerate().rev()
        {
            // A wrong pin has a revision from before the log, so it is a lower bound too.
            let min_revision = pinned.last().map_or(0, |(_, revision)| *revision);
            let is_pinned =
                pinned.pop_if(|(pinned_position, _)| *pinned_position == position).is_some();
            let is_skipped = match &self.plain_puts[puts.clone()] {
                [] => false,
                [put] if finder.skip_put(put.key, is_pinned) => true,
                [_] if !has_transactions => false,
                puts => finder.skip_transaction(puts, |id| current_revision(id) >= min_revision),
            };
            if !is_skipped {
                finder.visit(&logged.entry, min_revision)?;
            }
        }
        Ok(finder)
    }

    /// Reports the absent keys whose puts cannot all have been `refused`: either too few entries
    /// would be left for the revisions between two pins, or the next client has read one of these
    /// revisions.
    fn find_vanished_keys(
        &self,
        pins: &[Pin],
        refused: &[RefusedPut],
        entries: &[LoggedEntry<'_>],
    ) -> Option<Finding> {
        let index = |pin: &Pin| {
            self.position(pin.number)
                .and_then(|position| entries.get(position))
                .map_or(u64::MAX, |it| it.entry.index)
        };
        // For each put, find the revision that the next put of the same key has read.
        let mut later = HashMap::new();
        let read_next: HashMap<u64, i64> = refused
            .iter()
            .filter_map(|it| Some((it.index, later.insert(&it.key, it.read)??)))
            .collect();

        let accepted_puts = pins.array_windows().filter_map(|[from, to]| {
            // The newest come first.
            let between = refused.get(
                refused.partition_point(|it| it.index >= index(to))
                    ..refused.partition_point(|it| it.index > index(from)),
            )?;
            let is_read = |put: &RefusedPut| {
                read_next.get(&put.index).is_some_and(|read| {
                    put.read < Some(*read) && from.revision < *read && *read < to.revision
                })
            };
            let are_too_many = between.len() as i64
                > to.without_revision().saturating_sub(from.without_revision());
            Some(Vec::from_iter(between.iter().filter(|it| are_too_many || is_read(it))))
        });

        let keys = BTreeSet::from_iter(accepted_puts.flatten().map(|it| &it.key));
        let message = format!(
            "the db is missing keys that the WAL records as written and never deleted: {}",
            comma_list_up_to(keys.iter().map(|key| key.escape_ascii()), MAX_NAMED)
        );
        (!keys.is_empty()).then(|| Finding::damage(Code::WriteNotInDb, Place::File, message))
    }

    /// Reports a plain put that the log repeats more often than the db has its record. A compaction
    /// removes such records, so the count starts at the first pin that is not older than the last
    /// compaction.
    fn find_missing_repetition(
        &self,
        space: &KeySpace<'_>,
        records: &[StoredRecord<'_>],
        pins: &[Pin],
        entries: &[LoggedEntry<'_>],
    ) -> Option<Finding> {
        let start = Pin {
            revision: space.current_revision().saturating_sub(self.last_number()).max(0),
            number: 0,
        };
        let from =
            [&start].into_iter().chain(pins).find(|pin| pin.revision >= space.compact_revision());
        let from = from.filter(|_| {
            !self.certain.is_empty() && space.value_encoding() == ValueEncoding::Bytes
        })?;

        let mut record_counts = HashMap::<ContentId, usize>::new();
        for record in records.iter().filter(|it| it.revision() > from.revision) {
            if let Some(content) = record.content.filter(|id| self.contents.writers(*id).len() > 1)
            {
                *record_counts.entry(content).or_default() += 1;
            }
        }

        let is_certain = |it: &&i64| **it > from.number && self.certain.binary_search(it).is_ok();
        let surplus = record_counts.iter().filter_map(|(content, count)| {
            self.contents.writers(*content).iter().filter(is_certain).nth(*count)
        });
        let index = entries.get(self.position(*surplus.min()?)?)?.entry.index;
        let message = format!(
            "the db is missing a revision recorded in the WAL: the same put request occurs more times in the WAL than in the db (see entry {index})"
        );
        Some(Finding::damage(Code::WriteNotInDb, Place::File, message))
    }

    /// Returns the `records` that certainly differ from what the log wrote. Before the sure pins,
    /// only a run of zeros shows that.
    fn damaged_records<'r>(
        &self,
        records: &'r [StoredRecord<'r>],
        pins: &[Pin],
        entries: &[LoggedEntry<'_>],
    ) -> Vec<(&'r StoredRecord<'r>, PossibleEntries)> {
        let sure = self.sure_pins(pins);
        let later = self.differing_records(records.iter(), sure);
        let end = later.first().map_or(i64::MAX, |(record, _)| record.revision());
        let end = sure.first().map_or(end, |pin| pin.revision.min(end));

        let earlier = records.iter().filter(|it| {
            it.revision() < end && has_zeros(it.kv.value) && self.has_only_other_values(it)
        });
        let mut found = self.early_records(earlier, sure, entries);
        found.retain(|(record, numbers)| {
            let requests = (numbers.first()..=numbers.last())
                .filter_map(|it| entries.get(self.position(it)?)?.request());
            requests
                .flat_map(|request| possible_puts(&request, record.kv.key, None))
                .any(|put| is_zeroed(record.kv.value, &put.value))
        });
        found.into_iter().rev().chain(later).collect()
    }

    /// Counts and names the `records` that the log wrote with another content.
    fn name_differing_records<'r>(
        &self,
        records: impl Iterator<Item = &'r StoredRecord<'r>>,
        pins: &[Pin],
        entries: &[LoggedEntry<'_>],
    ) -> Option<(u64, String)> {
        self.name_records(&self.differing_records(records, pins), entries)
    }

    /// Returns the last few `records` before the first pin whose key is put by an entry before that
    /// pin. They come from the log unless that entry was refused.
    fn early_records<'r>(
        &self,
        records: impl DoubleEndedIterator<Item = &'r StoredRecord<'r>>,
        pins: &[Pin],
        entries: &[LoggedEntry<'_>],
    ) -> Vec<(&'r StoredRecord<'r>, PossibleEntries)> {
        let Some(first) = pins.first() else { return Vec::new() };
        let with_entries = |record: &'r StoredRecord<'r>| {
            let before = Pin { revision: record.revision().saturating_sub(1), number: 0 };
            let numbers = PossibleEntries { before, revision: record.revision(), after: *first };
            self.last_put_index(record.kv.key, numbers.first(), numbers.last(), entries)
                .map(|_| (record, numbers))
        };
        // The number of records is limited, because each may need a search of all entries.
        let nearest =
            records.filter(|record| record.revision() < first.revision).rev().take(MAX_NAMED);
        nearest.filter_map(with_entries).collect()
    }

    /// Counts the `differing` records, and lists the first ones for a message. Returns `None` if
    /// there are none.
    fn name_records(
        &self,
        differing: &[(&StoredRecord<'_>, PossibleEntries)],
        entries: &[LoggedEntry<'_>],
    ) -> Option<(u64, String)> {
        let named = differing.iter().take(MAX_NAMED).map(|(record, numbers)| {
            let entry =
                self.last_put_index(record.kv.key, numbers.first(), numbers.last(), entries);
            let entry = entry.map(|index| format!(" (entry {index})")).unwrap_or_default();
            format!("{} at revision {}{entry}", record.kv.key.escape_ascii(), record.revision())
        });
        let count = differing.len() as u64;
        (count > 0).then(|| (count, join_first_of_total(count, &named.collect::<Vec<_>>())))
    }

    /// Returns the `records` that the log wrote with another content, each with the entries that
    /// can have written it.
    fn differing_records<'r>(
        &self,
        records: impl Iterator<Item = &'r StoredRecord<'r>>,
        pins: &[Pin],
    ) -> Vec<(&'r StoredRecord<'r>, PossibleEntries)> {
        let Some(first) = pins.first() else { return Vec::new() };
        // At least this many revisions before the first pin come from the log.
        let certain = self.certain_before(first.number);
        let start =
            Pin { revision: first.revision.saturating_sub(certain).saturating_sub(1), number: 0 };
        let differs = |record: &'r StoredRecord<'r>, next: usize| {
            let before =
                next.checked_sub(1).and_then(|position| pins.get(position)).unwrap_or(&start);
            let numbers = PossibleEntries {
                before: *before,
                revision: record.revision(),
                after: *pins.get(next)?,
            };
            (!self.may_have_written(record, numbers.first(), numbers.last()))
                .then_some((record, numbers))
        };

        let records = Vec::from_iter(records.filter(|record| record.revision() > start.revision));
        let revisions = Vec::from_iter(records.chunk_by(|a, b| a.revision() == b.revision()));
        let differing = parallel::filter_map(&revisions, |records| {
            let revision = records.first()?.revision();
            let next = pins.partition_point(|pin| pin.revision < revision);
            let found = Vec::from_iter(records.iter().filter_map(|record| differs(record, next)));
            (!found.is_empty()).then_some(found)
        });
        differing.into_iter().flatten().collect()
    }

    /// How many entries before the one with this number certainly created a revision.
    fn certain_before(&self, end: i64) -> i64 {
        self.certain.partition_point(|number| *number < end) as i64
    }

    /// Converts the number of an entry to its position among all entries.
    fn position(&self, number: i64) -> Option<usize> {
        self.positions.get(usize::try_from(number).ok()?.checked_sub(1)?).copied()
    }

    /// Whether one of the entries `from` to `to` can have written the record.
    fn may_have_written(&self, record: &StoredRecord<'_>, from: i64, to: i64) -> bool {
        let is_in = |numbers: &[i64]| {
            let next = numbers.get(numbers.partition_point(|number| *number < from));
            next.is_some_and(|number| *number <= to)
        };
        record.content.is_some_and(|content| is_in(self.contents.writers(content)))
            || self
                .keeping_puts
                .get(&key_digest(record.kv.key))
                .is_some_and(|it| is_in(it.as_slice()))
    }

    /// The raft index of the last one of the entries `from` to `to` that wrote `key`.
    fn last_put_index(
        &self,
        key: &[u8],
        from: i64,
        to: i64,
        entries: &[LoggedEntry<'_>],
    ) -> Option<u64> {
        let numbers = (from..=to).rev();
        let mut logged = numbers.filter_map(|number| entries.get(self.position(number)?));
        let wrote = |write: KeyWrite<'_>| matches!(write, KeyWrite::Put(put) if put.key == key);
        let found = logged
            .find(|logged| logged.request().is_some_and(|request| request.writes().any(wrote)));
        found.map(|logged| logged.entry.index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A log whose entries try to write one of `keys` each.
    fn log(keys: &[&str]) -> WritingEntries {
        let mut writes =
            WritingEntries { positions: (0..keys.len()).collect(), ..WritingEntries::default() };
        for (key, number) in keys.iter().zip(1..) {
            writes.contents.insert(digest(key.as_bytes(), 0, &[]), number);
        }
        writes
    }

    fn found(revision: i64, key: &'static str) -> StoredRecord<'static> {
        let revision = crate::keyspace::schema::Revision { main: revision, sub: 0 };
        let kv = KeyValueRef {
            key: key.as_bytes(),
            mod_revision: revision.main,
            version: 1,
            ..KeyValueRef::default()
        };
        StoredRecord { content: None, at: RecordKey { revision, tombstone: false }, kv }
    }

    fn looked_up<'a>(
        writes: &WritingEntries,
        records: &[StoredRecord<'a>],
    ) -> Vec<StoredRecord<'a>> {
        let content = |key| writes.contents.find(digest(key, 0, &[]));
        records.iter().map(|it| StoredRecord { content: content(it.kv.key), ..*it }).collect()
    }

    fn pinned(
        writes: &WritingEntries,
        records: &[StoredRecord<'_>],
        newest: i64,
    ) -> Vec<(i64, i64)> {
        let pins = writes.find_pins(&looked_up(writes, records), newest);
        pins.iter().map(|pin| (pin.revision, pin.number)).collect()
    }

    #[test]
    fn a_content_is_current_until_its_key_is_written_or_deleted() {
        let writes = log(&["recreated", "deleted", "overwritten"]);
        let mut puts = looked_up(
            &writes,
            &[found(3, "recreated"), found(4, "deleted"), found(5, "overwritten")],
        );
        puts.push(found(6, "overwritten"));
        puts[3].kv.version = 2;

        let current =
            writes.current_revisions(&puts, &[found(2, "recreated"), found(7, "deleted")]);

        let revisions = puts.iter().filter_map(|put| Some(current.get(put.content?)));
        assert_eq!(Vec::from_iter(revisions), [3, -1, -1]);
    }

    #[test]
    fn a_refused_write_that_equals_an_older_record_keeps_the_other_pins() {
        let records = [found(9, "old"), found(11, "a"), found(12, "b")];
        assert_eq!(pinned(&log(&["a", "b", "old"]), &records, 12), [(11, 1), (12, 2), (13, 4)]);
    }

    #[test]
    fn pins_are_sure_from_a_certain_write_on_or_after_many_updates() {
        let pins: Vec<_> = (1..=12).map(|number| Pin { revision: 100 + number, number }).collect();
        let first = |writes: WritingEntries| writes.sure_pins(&pins)[0].number;
        let updates = |read| (1..12).map(|number| (number, read)).collect();
        assert_eq!(first(WritingEntries::default()), 12);
        assert_eq!(first(WritingEntries { certain: vec![3], ..WritingEntries::default() }), 3);
        assert_eq!(first(WritingEntries { likely: updates(100), ..WritingEntries::default() }), 8);
        assert_eq!(first(WritingEntries { likely: updates(111), ..WritingEntries::default() }), 12);
    }

    /// Entry 4 kept the value of entry 1, whose own record was compacted.
    #[test]
    fn a_put_that_keeps_the_value_is_not_taken_for_the_entry_that_wrote_it() {
        let mut writes = log(&["kept", "a", "b"]);
        writes.positions.push(3);
        writes.keeping_puts.insert(key_digest(b"kept"), EntryNumbers::One(4));
        let records = [found(12, "a"), found(13, "b"), found(14, "kept")];
        assert_eq!(pinned(&writes, &records, 14), [(12, 2), (13, 3), (15, 5)]);
    }
}
