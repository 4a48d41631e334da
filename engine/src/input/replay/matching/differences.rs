//! Compares the newest records of a db with a log that lacks its beginning.
//!
//! Such a log does not produce the whole state, but it shows what was written since its first entry. Entries are applied in
//! order, and each creates at most one revision. So if two records come from two known entries, every record between them
//! comes from an entry between these two.
//!
//! A record from before the log can equal a write that the server refused, for example if a client repeats its setup. So a
//! difference is only damage after a write that the server certainly or almost certainly accepted.

use std::{cell::LazyCell, ops::Range};

use hashbrown::{HashMap, HashSet};
use prost::Message as _;

use super::{
    asked::Asked,
    contents::{ContentId, ContentTable, EntryNumbers, LoggedContents},
    outcomes::{LostWriteFinder, PlainPut, Refused},
    writes::{digest, keeps_old_value_or_lease, key_digest, may_refuse},
    zeroed::{has_zeros, is_zeroed},
};
use crate::{
    base::collections::set_of,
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
        writes::demanded,
    },
    formats::wal::{Log, LoggedEntry},
    keyspace::mvcc::{
        self, KeySpace, Record, ValueEncoding,
        log::{Revisions, scan},
    },
    keyspace::schema::{RecordKey, Store},
};

/// Maximum number of records to name in the finding.
const NAMED: usize = 20;
/// After a crash, clients may repeat a few writes that the db already has, but not this many in their old order.
const REPEATED: usize = 8;

/// The result of comparing a db with the writes in a log.
pub struct ComparedWrites {
    pub findings: Vec<Finding>,
    /// Raft index of the first entry that put a value which the db has.
    pub first_entry_with_stored_value: Option<u64>,
}

/// Finds what `store` lacks of the newest writes in `log`. `applied_to` is the last entry that the db contains, and
/// `knows_leases` whether it has no lease of a later one.
pub fn find_wal_writes_missing_from_db(
    store: &Store<'_>,
    log: &Log<'_>,
    (applied_to, knows_leases): (u64, bool),
) -> Result<ComparedWrites, mvcc::Error> {
    let matched = Matched::new(store, log, applied_to)?;
    let first_entry_with_stored_value = matched.first_entry_with_stored_value();

    let Matched { entries, writes, records, deletions, pins } = matched;
    let sure = writes.sure(&pins);
    let differing = writes.damaged(&records, &pins, &entries);
    let changed = writes.named(&differing, &entries).map(|(count, named)| {
        format!(
            "{} from the WAL: {named}",
            counted(count, "record in the db differs", "records in the db differ")
        )
    });
    let found = [writes.missing(sure, &entries), changed].into_iter().flatten();
    let mut findings: Vec<_> =
        found.map(|message| Finding::damage(Code::WriteNotInDb, Place::File, message)).collect();
    let suspects =
        parallel::filter_map(&records, |it| writes.has_only_other_values(it).then_some(it));
    // A client that creates its missing keys at each start fails on every restored one.
    let written_keys = LazyCell::new(|| keys_meant_to_be_overwritten(&entries));
    let suspects = || {
        let all = suspects.iter().copied();
        all.filter(|it| log.restored().is_none() || written_keys.contains(it.kv.key))
    };
    let early = || writes.named(&writes.early(suspects(), &pins, &entries), &entries);
    if findings.is_empty()
        && let Some((count, named)) = writes.changed(suspects(), &pins, &entries).or_else(early)
    {
        let message = format!(
            "compared with the db, the WAL has a different value for {}: {named}. This is normal if etcd rejected those writes, but the files do not show whether it did",
            counted(count, "record", "records")
        );
        findings.push(Finding::note(Code::WriteNotInDb, Place::File, message));
    }
    if findings.iter().all(|it| it.severity != Severity::Damage) {
        let current = LazyCell::new(|| writes.current_revisions(&records, &deletions));
        let outcomes = LostWriteFinder::new(store, knows_leases)?;
        let outcomes = writes.outcomes(outcomes, &pins, &entries, |id| current.get(id))?;
        let lost =
            outcomes.finding().or_else(|| writes.vanished(sure, &outcomes.refused, &entries));
        let space = KeySpace::open(store)?;
        let lost = lost.or_else(|| writes.unrepeated(&space, &records, &pins, &entries));
        findings = lost.map_or(findings, |lost| vec![lost]);
    }
    Ok(ComparedWrites { findings, first_entry_with_stored_value })
}

/// The keys that `entries` put without a condition, or in place of a certain revision.
fn keys_meant_to_be_overwritten(entries: &[LoggedEntry<'_>]) -> HashSet<Vec<u8>> {
    let mut keys = HashSet::new();
    for request in entries.iter().filter_map(LoggedEntry::request) {
        let updates =
            request.operations().filter(|it| !request.has_branches() || it.demands() > Some(0));
        keys.extend(updates.filter_map(|operation| match operation.change {
            KeyWrite::Put(put) => Some(put.key.clone()),
            KeyWrite::Delete(_) => None,
        }));
    }
    keys
}

/// The newest records of a db, and the entries that may have written them.
struct Matched<'a, 'l> {
    entries: Vec<LoggedEntry<'l>>,
    writes: Writes,
    records: Vec<StoredRecord<'a>>,
    deletions: Vec<StoredRecord<'a>>,
    pins: Vec<Pin>,
}

impl<'a, 'l> Matched<'a, 'l> {
    fn new(store: &Store<'a>, log: &Log<'l>, applied_to: u64) -> Result<Self, mvcc::Error> {
        let entries = log.unbroken_to(applied_to);
        let mut writes = Writes::of(&entries);
        if may_refuse(store)? {
            writes.certain.clear();
        }
        let space = KeySpace::open(store)?;
        let newest = space.current_revision();
        let mut records = records(&space, newest.saturating_sub(writes.last()), &writes.contents)?;
        let deletions = records.extract_if(.., |record| record.at.tombstone).collect();
        writes.find_unmatched_keys(&records);
        let pins = writes.pins(&records, newest);
        Ok(Self { entries, writes, records, deletions, pins })
    }

    fn first_entry_with_stored_value(&self) -> Option<u64> {
        let stored_contents = self.records.iter().filter_map(|record| record.content);
        let first_write_number =
            stored_contents.filter_map(|id| self.writes.contents.writers(id).first()).min()?;
        Some(self.entries.get(self.writes.place(*first_write_number)?)?.entry.index)
    }
}

/// What a record must be according to the log.
pub struct Right {
    pub at: RecordKey,
    pub key: Vec<u8>,
    /// Raft index of the entry that wrote it.
    pub entry: u64,
    /// The encoded record.
    pub record: Vec<u8>,
}

/// Finds the right contents of the records that differ from `log`, where only one put can have made that revision.
pub fn right_values(
    store: &Store<'_>,
    log: &Log<'_>,
    applied_to: u64,
) -> Result<Vec<Right>, mvcc::Error> {
    let Matched { entries, writes, records, pins, .. } = Matched::new(store, log, applied_to)?;
    let mut right = Vec::new();
    for (record, numbers) in writes.damaged(&records, &pins, &entries) {
        let before = records
            .iter()
            .rev()
            .find(|one| one.kv.key == record.kv.key && one.revision() < record.revision());
        let before = match before.map(|one| one.kv) {
            _ if record.kv.version == 1 => Some(0),
            Some(kv) if kv.version.saturating_add(1) == record.kv.version => Some(kv.mod_revision),
            _ => None,
        };
        let logged =
            numbers.feasible(&writes).filter_map(|number| entries.get(writes.place(number)?));
        let puts = logged.flat_map(|logged| {
            let puts = logged.request().map(|request| puts(&request, record.kv.key, before));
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
        right.push(Right { at: record.at, key, entry, record: kv.encode_to_vec() });
    }
    Ok(right)
}

/// The puts of `key` that `request` may have executed. `before` is the key's revision at that time, if it is known.
fn puts(request: &InternalRaftRequest, key: &[u8], before: Option<i64>) -> Vec<PutRequest> {
    let holds = |compare: &Compare| {
        let names_one = matches!(compare.target_union, Some(TargetUnion::ModRevision(_)));
        Some(demanded(compare).filter(|_| names_one && compare.key == key)? == before?)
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

/// The entries that can have written a revision, by the pins around it.
struct Between {
    before: Pin,
    revision: i64,
    after: Pin,
}

impl Between {
    fn from(&self) -> i64 {
        self.before.number.saturating_add(self.revision.saturating_sub(self.before.revision))
    }

    fn to(&self) -> i64 {
        self.after.number.saturating_sub(self.after.revision.saturating_sub(self.revision))
    }

    /// Their numbers, without those that leave too few revisions for the entries that certainly created one.
    fn feasible<'w>(&'w self, writes: &'w Writes) -> impl Iterator<Item = i64> + 'w {
        let fit = |from: Pin, to: Pin| {
            let first = writes.certain_before(from.number.saturating_add(1));
            writes.certain_before(to.number).saturating_sub(first)
                < to.revision.saturating_sub(from.revision).max(1)
        };
        (self.from()..=self.to()).filter(move |number| {
            let own = Pin { revision: self.revision, number: *number };
            // Without a pin before it, more revisions may come from the log than are certain.
            (self.before.number == 0 || fit(self.before, own)) && fit(own, self.after)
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

/// The records after revision `after`, in order.
fn records<'a>(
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
    /// The number of the entry in [`Writes`].
    number: i64,
}

impl Pin {
    /// How many entries up to this one did not create a revision, plus a constant. It never decreases.
    fn refused(&self) -> i64 {
        self.number.saturating_sub(self.revision)
    }
}

/// The entries that can create a revision, numbered from 1.
#[derive(Default)]
struct Writes {
    /// Their positions among the entries.
    places: Vec<usize>,
    contents: LoggedContents,
    /// The numbers of the entries that put a key and kept its old value or lease.
    by_key: HashMap<u64, EntryNumbers>,
    /// The keys of all puts.
    keys: Vec<u64>,
    /// Those of `keys` that have a record which matches no put.
    unmatched_keys: HashSet<u64>,
    /// The numbers of the entries that certainly created a revision.
    certain: Vec<i64>,
    /// Maps the number of each put or update to the revision that it has read, or to 0. A server rarely refuses these. It often
    /// refuses a request that creates a key only if it is absent, so those are left out.
    likely: HashMap<i64, i64>,
    plain_puts: Vec<PlainPut>,
    /// For every entry, its part of `plain_puts`. That is empty if the entry has any other write.
    plain_puts_of_entry: Vec<Range<usize>>,
}

impl Writes {
    fn of(entries: &[LoggedEntry<'_>]) -> Self {
        let contents = LoggedContents::with_capacity(entries.len());
        let mut writes = Self { contents, ..Self::default() };
        writes.likely.reserve(entries.len());

        for (place, asked) in Asked::all(entries).enumerate() {
            let first_put = writes.plain_puts.len();
            writes.add(place, &asked);
            writes.plain_puts_of_entry.push(first_put..writes.plain_puts.len());
        }
        writes
    }

    fn add(&mut self, place: usize, asked: &Asked) {
        if asked.may_end_refusals {
            self.certain.clear();
        }
        if !asked.may_write {
            return;
        }

        self.places.push(place);
        let number = self.last();
        self.certain.extend(asked.is_certain.then_some(number));
        self.likely.extend(asked.read.map(|revision| (number, revision)));

        for put in &asked.puts {
            self.keys.push(put.key);
            let Some(digest) = put.content else {
                self.by_key.entry(put.key).or_insert(EntryNumbers::One(number)).add(number);
                continue;
            };
            let content = self.contents.insert(digest, number);
            if asked.has_only_plain_puts {
                self.plain_puts.push(PlainPut { key: put.key, prefix: put.prefix, content });
            }
        }
    }

    fn find_unmatched_keys(&mut self, records: &[StoredRecord<'_>]) {
        let unmatched = records.iter().filter(|record| record.content.is_none());
        let stored_keys: HashSet<u64> = unmatched.map(|record| key_digest(record.kv.key)).collect();
        let logged_keys = std::mem::take(&mut self.keys).into_iter();
        self.unmatched_keys = logged_keys.filter(|key| stored_keys.contains(key)).collect();
    }

    /// For each content that a key still has, the mod revision of that key. All others get −1.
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
    fn last(&self) -> i64 {
        self.places.len() as i64
    }

    /// The records that only one entry can have written, and the end of the log.
    fn pins(&self, records: &[StoredRecord<'_>], newest: i64) -> Vec<Pin> {
        let mut record_counts = self.contents.table(0_u8);
        for content in records.iter().filter_map(|record| record.content) {
            record_counts.set(content, record_counts.get(content).saturating_add(1));
        }
        let single = |record: &StoredRecord<'_>| {
            let content = record.content?;
            let [number] = *self.contents.writers(content) else { return None };
            // A put that keeps the old value or lease can repeat the content of another entry.
            let is_single = record_counts.get(content) == 1
                && (self.by_key.is_empty()
                    || !self.by_key.contains_key(&key_digest(record.kv.key)));
            is_single.then_some(Pin { revision: record.revision(), number })
        };
        let mut pins: Vec<Pin> = parallel::filter_map(records, single);
        pins.dedup_by_key(|pin| pin.revision);
        let (revision, number) = (newest.saturating_add(1), self.last().saturating_add(1));
        pins.push(Pin { revision, number });
        // Only a record from before the log gives a wrong pin. So if two pins contradict each other, the older one is wrong.
        let mut least = i64::MAX;
        pins.reverse();
        pins.retain(|pin| {
            least = least.min(pin.refused());
            pin.refused() == least
        });
        pins.reverse();
        pins
    }

    /// Skips the leading `pins` whose records may be older than the log. Always keeps the last pin.
    fn sure<'p>(&self, pins: &'p [Pin]) -> &'p [Pin] {
        let mut likely = 0;
        let first = pins.iter().position(|pin| {
            let read = self.likely.get(&pin.number);
            likely += usize::from(read.is_some_and(|read| *read < pin.revision));
            likely == REPEATED || self.certain.binary_search(&pin.number).is_ok()
        });
        pins.get(first.unwrap_or(pins.len().saturating_sub(1))..).unwrap_or_default()
    }

    /// Whether the log has puts for the key of `record`, but none with its content.
    fn has_only_other_values(&self, record: &StoredRecord<'_>) -> bool {
        record.content.is_none() && self.unmatched_keys.contains(&key_digest(record.kv.key))
    }

    /// Describes the revisions that the db lacks: a put without a condition always creates one.
    fn missing(&self, pins: &[Pin], entries: &[LoggedEntry<'_>]) -> Option<String> {
        let lacks = |pair: &[Pin]| {
            let [from, to] = pair else { return None };
            let refused = to.refused().saturating_sub(from.refused());
            let between = to.number.saturating_sub(from.number).saturating_sub(1);
            let (first, last) = (from.number.saturating_add(1), to.number.saturating_sub(1));
            let certain = self.certain_before(to.number).saturating_sub(self.certain_before(first));
            let missing = refused.saturating_sub(between.saturating_sub(certain));
            let index = |number| Some(entries.get(self.place(number)?)?.entry.index);
            let range = (index(first)?, index(last)?);
            (missing > 0).then_some((missing as u64, range))
        };
        let found: Vec<_> = pins.windows(2).filter_map(lacks).collect();
        let (_, (from, _)) = found.first()?;
        let (_, (_, to)) = found.last()?;
        let count = found.iter().map(|(missing, _)| missing).sum();
        Some(format!(
            "the db is missing {} recorded in WAL entries {from} to {to}",
            counted(count, "revision", "revisions")
        ))
    }

    /// Leads `outcomes` through all entries.
    fn outcomes<'s, 'a>(
        &self,
        mut outcomes: LostWriteFinder<'s, 'a>,
        pins: &[Pin],
        entries: &[LoggedEntry<'_>],
        current_revision: impl Fn(ContentId) -> i64,
    ) -> Result<LostWriteFinder<'s, 'a>, mvcc::Error> {
        let mut pinned = Vec::from_iter(
            pins.iter().filter_map(|pin| Some((self.place(pin.number)?, pin.revision))),
        );
        // For a few single puts, decoding them is cheaper than finding all current revisions.
        let has_transactions = self.plain_puts_of_entry.iter().any(|puts| puts.len() > 1);
        for (place, (logged, puts)) in
            entries.iter().zip(&self.plain_puts_of_entry).enumerate().rev()
        {
            // A wrong pin has a revision from before the log, so it is a lower bound too.
            let least = pinned.last().map_or(0, |(_, revision)| *revision);
            let is_pinned = pinned.pop_if(|(at, _)| *at == place).is_some();
            let is_skipped = match &self.plain_puts[puts.clone()] {
                [] => false,
                [put] if outcomes.skips(put.key, is_pinned) => true,
                [_] if !has_transactions => false,
                puts => outcomes.skips_transaction(puts, |id| current_revision(id) >= least),
            };
            if !is_skipped {
                outcomes.visit(&logged.entry, least)?;
            }
        }
        Ok(outcomes)
    }

    /// Names the absent keys whose puts cannot all have been `refused`: too few entries would be left for the revisions between two pins,
    /// or the next client has read one of these revisions.
    fn vanished(
        &self,
        pins: &[Pin],
        refused: &[Refused],
        entries: &[LoggedEntry<'_>],
    ) -> Option<Finding> {
        let index = |pin: &Pin| {
            self.place(pin.number)
                .and_then(|at| entries.get(at))
                .map_or(u64::MAX, |it| it.entry.index)
        };
        let mut later = HashMap::new();
        let read_next: HashMap<u64, i64> = refused
            .iter()
            .filter_map(|it| Some((it.index, later.insert(&it.key, it.read)??)))
            .collect();
        let needed = pins.windows(2).filter_map(|pair| {
            let [from, to] = pair else { return None };
            // The newest come first.
            let between = refused.get(
                refused.partition_point(|it| it.index >= index(to))
                    ..refused.partition_point(|it| it.index > index(from)),
            )?;
            let is_read = |it: &Refused| {
                read_next.get(&it.index).is_some_and(|read| {
                    it.read < Some(*read) && from.revision < *read && *read < to.revision
                })
            };
            let are_too_many = between.len() as i64 > to.refused().saturating_sub(from.refused());
            Some(Vec::from_iter(between.iter().filter(|it| are_too_many || is_read(it))))
        });
        let keys = set_of(needed.flatten().map(|it| &it.key));
        let message = format!(
            "the db is missing keys that the WAL records as written and never deleted: {}",
            comma_list_up_to(keys.iter().map(|key| key.escape_ascii()), NAMED)
        );
        (!keys.is_empty()).then(|| Finding::damage(Code::WriteNotInDb, Place::File, message))
    }

    /// Finds a plain put that the log repeats more often than the db has its record. Only the time after a pin counts whose
    /// later revisions no compaction has thinned.
    fn unrepeated(
        &self,
        space: &KeySpace<'_>,
        records: &[StoredRecord<'_>],
        pins: &[Pin],
        entries: &[LoggedEntry<'_>],
    ) -> Option<Finding> {
        let start = Pin {
            revision: space.current_revision().saturating_sub(self.last()).max(0),
            number: 0,
        };
        let from =
            [&start].into_iter().chain(pins).find(|pin| pin.revision >= space.compact_revision());
        let from = from.filter(|_| {
            !self.certain.is_empty() && space.value_encoding() == ValueEncoding::Bytes
        })?;
        let mut stored = HashMap::<ContentId, usize>::new();
        for record in records.iter().filter(|it| it.revision() > from.revision) {
            if let Some(content) = record.content.filter(|id| self.contents.writers(*id).len() > 1)
            {
                *stored.entry(content).or_default() += 1;
            }
        }
        let is_certain = |it: &&i64| **it > from.number && self.certain.binary_search(it).is_ok();
        let surplus = stored.iter().filter_map(|(content, count)| {
            self.contents.writers(*content).iter().filter(is_certain).nth(*count)
        });
        let index = entries.get(self.place(*surplus.min()?)?)?.entry.index;
        let message = format!(
            "the db is missing a revision recorded in the WAL: the same put request occurs more times in the WAL than in the db (see entry {index})"
        );
        Some(Finding::damage(Code::WriteNotInDb, Place::File, message))
    }

    /// The `records` that certainly differ from what the log wrote. Before the sure pins, only a run of zeros shows that.
    fn damaged<'r>(
        &self,
        records: &'r [StoredRecord<'r>],
        pins: &[Pin],
        entries: &[LoggedEntry<'_>],
    ) -> Vec<(&'r StoredRecord<'r>, Between)> {
        let sure = self.sure(pins);
        let later = self.differing(records.iter(), sure);
        let end = later.first().map_or(i64::MAX, |(record, _)| record.revision());
        let end = sure.first().map_or(end, |pin| pin.revision.min(end));
        let earlier = records.iter().filter(|it| {
            it.revision() < end && has_zeros(it.kv.value) && self.has_only_other_values(it)
        });
        let mut found = self.early(earlier, sure, entries);
        found.retain(|(record, numbers)| {
            let requests = (numbers.from()..=numbers.to())
                .filter_map(|it| entries.get(self.place(it)?)?.request());
            requests
                .flat_map(|it| puts(&it, record.kv.key, None))
                .any(|put| is_zeroed(record.kv.value, &put.value))
        });
        found.into_iter().rev().chain(later).collect()
    }

    /// Counts and names the `records` that the log wrote with another content.
    fn changed<'r>(
        &self,
        records: impl Iterator<Item = &'r StoredRecord<'r>>,
        pins: &[Pin],
        entries: &[LoggedEntry<'_>],
    ) -> Option<(u64, String)> {
        self.named(&self.differing(records, pins), entries)
    }

    /// The `records` before the first pin whose key an entry there puts. They come from the log unless that entry was refused.
    fn early<'r>(
        &self,
        records: impl DoubleEndedIterator<Item = &'r StoredRecord<'r>>,
        pins: &[Pin],
        entries: &[LoggedEntry<'_>],
    ) -> Vec<(&'r StoredRecord<'r>, Between)> {
        let Some(first) = pins.first() else { return Vec::new() };
        let between = |record: &'r StoredRecord<'r>| {
            let before = Pin { revision: record.revision().saturating_sub(1), number: 0 };
            let numbers = Between { before, revision: record.revision(), after: *first };
            self.entry_of(record.kv.key, numbers.from(), numbers.to(), entries)
                .map(|_| (record, numbers))
        };
        // Each of them may search all entries.
        let nearest = records.filter(|record| record.revision() < first.revision).rev().take(NAMED);
        nearest.filter_map(between).collect()
    }

    fn named(
        &self,
        differing: &[(&StoredRecord<'_>, Between)],
        entries: &[LoggedEntry<'_>],
    ) -> Option<(u64, String)> {
        let named = differing.iter().take(NAMED).map(|(record, numbers)| {
            let entry = self.entry_of(record.kv.key, numbers.from(), numbers.to(), entries);
            let entry = entry.map(|index| format!(" (entry {index})")).unwrap_or_default();
            format!("{} at revision {}{entry}", record.kv.key.escape_ascii(), record.revision())
        });
        let count = differing.len() as u64;
        (count > 0).then(|| (count, join_first_of_total(count, &named.collect::<Vec<_>>())))
    }

    /// The `records` that the log wrote with another content, each with the entries that can have written it.
    fn differing<'r>(
        &self,
        records: impl Iterator<Item = &'r StoredRecord<'r>>,
        pins: &[Pin],
    ) -> Vec<(&'r StoredRecord<'r>, Between)> {
        let Some(first) = pins.first() else { return Vec::new() };
        // At least as many revisions before this one come from the log.
        let certain = self.certain_before(first.number);
        let start =
            Pin { revision: first.revision.saturating_sub(certain).saturating_sub(1), number: 0 };
        let differs = |record: &'r StoredRecord<'r>, next: usize| {
            let before = next.checked_sub(1).and_then(|place| pins.get(place)).unwrap_or(&start);
            let numbers =
                Between { before: *before, revision: record.revision(), after: *pins.get(next)? };
            (!self.has(record, numbers.from(), numbers.to())).then_some((record, numbers))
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

    /// The position of an entry among all entries.
    fn place(&self, number: i64) -> Option<usize> {
        self.places.get(usize::try_from(number).ok()?.checked_sub(1)?).copied()
    }

    /// Whether one of the entries `from` to `to` can have written the record.
    fn has(&self, record: &StoredRecord<'_>, from: i64, to: i64) -> bool {
        let is_in = |numbers: &[i64]| {
            let next = numbers.get(numbers.partition_point(|number| *number < from));
            next.is_some_and(|number| *number <= to)
        };
        record.content.is_some_and(|content| is_in(self.contents.writers(content)))
            || self.by_key.get(&key_digest(record.kv.key)).is_some_and(|it| is_in(it.as_slice()))
    }

    /// The raft index of the last one of the entries `from` to `to` that wrote `key`.
    fn entry_of(&self, key: &[u8], from: i64, to: i64, entries: &[LoggedEntry<'_>]) -> Option<u64> {
        let numbers = (from..=to).rev();
        let mut logged = numbers.filter_map(|number| entries.get(self.place(number)?));
        let wrote = |write: KeyWrite<'_>| matches!(write, KeyWrite::Put(put) if put.key == key);
        let found =
            logged.find(|logged| logged.request().is_some_and(|own| own.writes().any(wrote)));
        found.map(|logged| logged.entry.index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A log whose entries try to write one of `keys` each.
    fn log(keys: &[&str]) -> Writes {
        let mut writes = Writes { places: (0..keys.len()).collect(), ..Writes::default() };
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

    fn looked_up<'a>(writes: &Writes, records: &[StoredRecord<'a>]) -> Vec<StoredRecord<'a>> {
        let content = |key| writes.contents.find(digest(key, 0, &[]));
        records.iter().map(|it| StoredRecord { content: content(it.kv.key), ..*it }).collect()
    }

    fn pinned(writes: &Writes, records: &[StoredRecord<'_>], newest: i64) -> Vec<(i64, i64)> {
        let pins = writes.pins(&looked_up(writes, records), newest);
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
        let first = |writes: Writes| writes.sure(&pins)[0].number;
        let updates = |read| (1..12).map(|number| (number, read)).collect();
        assert_eq!(first(Writes::default()), 12);
        assert_eq!(first(Writes { certain: vec![3], ..Writes::default() }), 3);
        assert_eq!(first(Writes { likely: updates(100), ..Writes::default() }), 8);
        assert_eq!(first(Writes { likely: updates(111), ..Writes::default() }), 12);
    }

    /// Entry 4 kept the value of entry 1, whose own record was compacted.
    #[test]
    fn a_put_that_keeps_the_value_is_not_taken_for_the_entry_that_wrote_it() {
        let mut writes = log(&["kept", "a", "b"]);
        writes.places.push(3);
        writes.by_key.insert(key_digest(b"kept"), EntryNumbers::One(4));
        let records = [found(12, "a"), found(13, "b"), found(14, "kept")];
        assert_eq!(pinned(&writes, &records, 14), [(12, 2), (13, 3), (15, 5)]);
    }
}
