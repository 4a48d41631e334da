//! Keeps in memory what clients have written since the store was opened.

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
        kv::{Interval, NewRecord},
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
    /// The time at which each lease expires. It is `None` as long as leases do not expire.
    pub deadlines: Option<BTreeMap<i64, Instant>>,
    pub revision: i64,
    pub compact_revision: i64,
    /// The raft index of the last request that changed something. A server would write an entry for
    /// each.
    pub raft_index: u64,
    /// The raft index and the compact revision of the file.
    initial: (u64, i64),
    /// The next lease id that the server chooses.
    next_lease_id: i64,
}

impl Changes {
    /// Prepares a store for writes.
    pub fn new(
        store: &Store<'_>,
        versions: &Versions,
        member: MemberId,
    ) -> Result<Self, ReplayError> {
        let raft_index = MetaRecords::read(store)?.0.consistent_index.unwrap_or_default();
        Ok(Self {
            records: Vec::new(),
            keys: BTreeMap::new(),
            leases: Leases::load(store)?,
            deadlines: None,
            revision: versions.revision(),
            compact_revision: versions.compact_revision(),
            raft_index,
            initial: (raft_index, versions.compact_revision()),
            next_lease_id: first_lease_id(member),
        })
    }

    /// Chooses a positive lease id that is not in use.
    pub fn new_lease_id(&mut self) -> i64 {
        loop {
            let id = self.next_lease_id & i64::MAX;
            self.next_lease_id = self.next_lease_id.wrapping_add(1);
            if id != 0 && !self.leases.contains(id) {
                return id;
            }
        }
    }

    /// Sets the deadline of a lease to `seconds` from now, if leases expire.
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

    /// Removes the records after `revision`, which a failed transaction has added.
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

    /// The keys in `interval` that changed up to `revision`, in order, with their latest version.
    /// `None` means that the key was deleted.
    pub fn changed_keys<'c>(
        &'c self,
        interval: Interval<'_>,
        revision: i64,
    ) -> Vec<(&'c [u8], Option<KeyValueRef<'c>>)> {
        let from = (Bound::Included(interval.from()), Bound::Unbounded);
        let keys = self.keys.range::<[u8], _>(from);
        let keys = keys.take_while(|(key, _)| interval.contains(key));
        let latest = |(key, versions): (&'c Vec<u8>, &Vec<usize>)| {
            let records = versions.iter().rev().filter_map(|index| self.records.get(*index));
            let mut records = records.skip_while(|(key, _)| key.revision.main > revision);
            let (record_key, kv) = records.next()?;
            Some((key.as_slice(), (!record_key.tombstone).then(|| kv.into())))
        };
        keys.filter_map(latest).collect()
    }

    /// Returns the changes that a server would have written to its db, or `None` if there are none.
    pub fn db_changes(&self) -> Option<DbContentChanges> {
        let (file_index, file_compact_revision) = self.initial;
        if self.raft_index == file_index {
            return None;
        }

        let mut meta = vec![(meta::CONSISTENT_INDEX, self.raft_index.to_be_bytes().to_vec())];
        if self.compact_revision != file_compact_revision {
            meta.push(compaction_meta_record(self.compact_revision));
        }
        let leases = self.leases.records();
        let leases =
            leases.map(|records| records.map(|(id, lease)| (id.to_vec(), lease)).collect());
        let buckets = leases.map(|leases: Records| (bucket::LEASE, leases)).into_iter().collect();
        let encode =
            |(key, kv): &(RecordKey, KeyValue)| NewRecord { key: *key, value: kv.encode_to_vec() };
        Some(DbContentChanges {
            meta,
            buckets,
            new_key_records: self.records.iter().map(encode).collect(),
        })
    }
}

/// The first lease id that a server chooses: two bytes of the member, five bytes of milliseconds
/// since 1970, and a counter. Source: etcd `pkg/idutil/id.go`.
fn first_lease_id(member: MemberId) -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let milliseconds = now.as_millis() as u64 & 0xff_ffff_ffff;
    ((member.0 << 48) | (milliseconds << 8)).cast_signed()
}
