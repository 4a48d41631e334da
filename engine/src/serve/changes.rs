//! What clients have written since the store was opened. It is only in memory.

use std::{
    collections::BTreeMap,
    ops::Bound,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use prost::Message as _;

use crate::{
    base::ids::MemberId,
    formats::pb::{mvccpb::KeyValue, wire::KeyValueRef},
    input::replay::{
        DbContentChanges, Error as ReplayError, Records, compaction_meta_record,
        kv::{Interval, Written},
        lease::Leases,
    },
    keyspace::mvcc::{Record, Versions},
    keyspace::schema::{MetaRecords, RecordKey, Revision, Store, bucket, meta},
};

/// What clients have written.
#[derive(Debug)]
pub(super) struct Changes {
    /// All new records, in the order of revisions.
    records: Vec<(RecordKey, KeyValue)>,
    /// The new versions of each key: indexes of `records`.
    keys: BTreeMap<Vec<u8>, Vec<usize>>,
    pub leases: Leases,
    /// When each lease expires, if leases do.
    pub deadlines: Option<BTreeMap<i64, Instant>>,
    pub revision: i64,
    pub compact_revision: i64,
    /// Raft index of the last request that changed something. A server would write an entry for each.
    pub index: u64,
    /// Raft index and compact revision of the file.
    before: (u64, i64),
    /// The next lease id that the server chooses.
    next_lease: i64,
}

impl Changes {
    /// Prepares a store for writes.
    pub fn new(
        store: &Store<'_>,
        versions: &Versions,
        member: MemberId,
    ) -> Result<Self, ReplayError> {
        let index = MetaRecords::read(store)?.0.consistent_index.unwrap_or_default();
        Ok(Self {
            records: Vec::new(),
            keys: BTreeMap::new(),
            leases: Leases::load(store)?,
            deadlines: None,
            revision: versions.revision(),
            compact_revision: versions.compact_revision(),
            index,
            before: (index, versions.compact_revision()),
            next_lease: first_id(member),
        })
    }

    /// A lease id that does not exist yet.
    pub fn new_lease(&mut self) -> i64 {
        loop {
            let id = self.next_lease & i64::MAX;
            self.next_lease = self.next_lease.wrapping_add(1);
            if id != 0 && !self.leases.contains(id) {
                return id;
            }
        }
    }

    /// Gives a lease this many `seconds` from now, if leases expire.
    pub fn renew(&mut self, id: i64, seconds: i64) {
        let deadline =
            Instant::now().checked_add(Duration::from_secs(seconds.try_into().unwrap_or(0)));
        if let (Some(deadlines), Some(deadline)) = (&mut self.deadlines, deadline) {
            deadlines.insert(id, deadline);
        }
    }

    /// The time until a lease expires, or `None` if it never does.
    pub fn time_left(&self, id: i64) -> Option<Duration> {
        Some(self.deadlines.as_ref()?.get(&id)?.saturating_duration_since(Instant::now()))
    }

    /// Adds a record. Records of one transaction have the same main revision.
    pub fn add(&mut self, main: i64, tombstone: bool, record: KeyValue) {
        let sub = match self.records.last() {
            Some((last, _)) if last.revision.main == main => last.revision.sub.saturating_add(1),
            _ => 0,
        };
        let key = RecordKey { revision: Revision { main, sub }, tombstone };
        self.keys.entry(record.key.clone()).or_default().push(self.records.len());
        self.records.push((key, record));
        self.revision = main;
    }

    /// Removes the records after `revision`: those of a transaction that failed.
    pub fn undo(&mut self, revision: i64) {
        while self.records.last().is_some_and(|(key, _)| key.revision.main > revision) {
            let Some((_, record)) = self.records.pop() else { break };
            if let Some(versions) = self.keys.get_mut(&record.key) {
                versions.pop();
                if versions.is_empty() {
                    self.keys.remove(&record.key);
                }
            }
        }
        self.revision = revision;
    }

    /// The new records from revision `from` on.
    pub fn since(&self, from: i64) -> impl Iterator<Item = Record<'_>> {
        let first = self.records.partition_point(|(key, _)| key.revision.main < from);
        let records = self.records.get(first..).unwrap_or_default();
        records.iter().map(|(key, kv)| Record { key: *key, kv: kv.into() })
    }

    /// The keys in `interval` that changed up to `revision`, in order, with their latest version. `None` means that the
    /// key was deleted.
    pub fn latest<'c>(
        &'c self,
        interval: Interval<'_>,
        revision: i64,
    ) -> Vec<(&'c [u8], Option<KeyValueRef<'c>>)> {
        let from = (Bound::Included(interval.from()), Bound::Unbounded);
        let keys = self.keys.range::<[u8], _>(from);
        let keys = keys.take_while(|(key, _)| interval.contains(key));
        let latest = |(key, versions): (&'c Vec<u8>, &Vec<usize>)| {
            let records = versions.iter().rev().filter_map(|at| self.records.get(*at));
            let mut records = records.skip_while(|(key, _)| key.revision.main > revision);
            let (record, kv) = records.next()?;
            Some((key.as_slice(), (!record.tombstone).then(|| kv.into())))
        };
        keys.filter_map(latest).collect()
    }

    /// The content that a server would have written to its db, or `None` if it is still that of the file.
    pub fn content(&self) -> Option<DbContentChanges> {
        let (index, compact_revision) = self.before;
        if self.index == index {
            return None;
        }
        let mut meta = vec![(meta::CONSISTENT_INDEX, self.index.to_be_bytes().to_vec())];
        if self.compact_revision != compact_revision {
            meta.push(compaction_meta_record(self.compact_revision));
        }
        let leases = self.leases.records();
        let leases = leases.map(|all| all.map(|(id, lease)| (id.to_vec(), lease)).collect());
        let buckets = leases.map(|leases: Records| (bucket::LEASE, leases)).into_iter().collect();
        let written =
            |(key, kv): &(RecordKey, KeyValue)| Written { key: *key, value: kv.encode_to_vec() };
        Some(DbContentChanges {
            meta,
            buckets,
            new_key_records: self.records.iter().map(written).collect(),
        })
    }
}

/// The first lease id that a server chooses: two bytes of the member, five bytes of milliseconds since 1970, and a
/// counter. Source: etcd `pkg/idutil/id.go`.
fn first_id(member: MemberId) -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let milliseconds = now.as_millis() as u64 & 0xff_ffff_ffff;
    ((member.0 << 48) | (milliseconds << 8)).cast_signed()
}
