//! Adds the old versions of keys back to a db whose holes were filled from the WAL.
//!
//! The code that fills the holes is made for a recovery, so it compacts an incomplete history. A
//! job that only reads wants every record that can be read.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{Seek, Write},
};

use super::tail::ReplayPosition;
use crate::{
    base::progress::Progress,
    error::Error,
    forensics::salvage,
    formats::bolt::{
        Bucket, Db, Item, TxId,
        write::{BucketOptions, Options, Writer},
    },
    input::member::{Assumptions, Proof},
    keyspace::mvcc::Record,
    keyspace::rewrite::Records,
    keyspace::schema::{Revision, Store, bucket, meta},
};

/// A record of either db.
struct KeyRecord<'a> {
    item: Item<'a>,
    revision: Revision,
    key: &'a [u8],
    is_deletion: bool,
    origin: RecordOrigin,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RecordOrigin {
    CurrentDb,
    OlderDb,
}

/// The content of a filled db, with the records and the compaction mark of the db that it was made
/// from.
pub(super) struct MergedHistory<'a> {
    /// All buckets in order, `key` without its records.
    buckets: BTreeMap<Vec<u8>, Records>,
    key_records: Vec<KeyRecord<'a>>,
    /// Records of these revisions are left out, because their keys would seem to exist.
    pub dropped_revisions: BTreeSet<i64>,
}

impl<'a> MergedHistory<'a> {
    /// Merges the records of both dbs in revision order. A record that only `older_db` has is
    /// dropped if it would change the newest state, which stays that of `current_db`.
    pub fn merge(
        current_db: Db<'a>,
        older_db: Db<'a>,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let mut records_by_revision = BTreeMap::new();
        let mut live_keys = BTreeSet::new();
        for_each_key_record(current_db, RecordOrigin::CurrentDb, progress, &mut |record| {
            if record.is_deletion {
                live_keys.remove(record.key);
            } else {
                live_keys.insert(record.key);
            }
            records_by_revision.entry(record.revision).or_insert(record);
        })?;
        for_each_key_record(older_db, RecordOrigin::OlderDb, progress, &mut |record| {
            records_by_revision.entry(record.revision).or_insert(record);
        })?;

        let mut key_records = Vec::new();
        let mut dropped_revisions = BTreeSet::new();
        let mut keys_with_later_record = BTreeSet::new();
        for record in records_by_revision.into_values().rev() {
            let preserves_current_state = record.origin == RecordOrigin::CurrentDb
                || keys_with_later_record.contains(record.key)
                || (record.is_deletion && !live_keys.contains(record.key));
            if preserves_current_state {
                keys_with_later_record.insert(record.key);
                key_records.push(record);
            } else {
                dropped_revisions.insert(record.revision.main);
            }
        }
        key_records.reverse();

        let mut buckets = copy_other_buckets(current_db)?;
        copy_compaction_marks(older_db, buckets.entry(bucket::META.into()).or_default())?;

        Ok(Self { buckets, key_records, dropped_revisions })
    }

    /// Removes the records whose revision or outcome is assumed.
    pub fn drop_assumed_records(&mut self, assumptions: &Assumptions) {
        self.key_records
            .retain(|record| assumptions.proof_of(record.key, record.revision) != Proof::Assumed);
    }

    pub fn set_consistent_index(&mut self, last: ReplayPosition) {
        let meta_bucket = self.buckets.entry(bucket::META.into()).or_default();
        meta_bucket.insert(meta::CONSISTENT_INDEX.into(), last.index.to_be_bytes().to_vec());
    }

    /// Writes the buckets and the merged records as a new db.
    pub fn write_db(&self, empty_file: impl Write + Seek) -> Result<(), salvage::Error> {
        let mut writer = Writer::new(empty_file, Options::default())?;

        for (name, records) in &self.buckets {
            let mut bucket_writer = writer.bucket(name, BucketOptions::default())?;
            for (key, value) in records {
                bucket_writer.put(key, value)?;
            }
            if name == bucket::KEY.as_bytes() {
                for record in &self.key_records {
                    bucket_writer.put(record.item.key, record.item.value)?;
                }
            }
            bucket_writer.close()?;
        }

        const INITIAL_TXID: TxId = TxId(2);
        writer.finish()?.seal(INITIAL_TXID)?;
        Ok(())
    }
}

/// Decodes the records in the bucket `key` of `db`, and passes them to `visit` in revision order.
fn for_each_key_record<'a>(
    db: Db<'a>,
    origin: RecordOrigin,
    progress: &dyn Progress,
    visit: &mut dyn FnMut(KeyRecord<'a>),
) -> Result<(), Error> {
    let Some(key_bucket) = Store::new(db).bucket(bucket::KEY)? else { return Ok(()) };

    for item in key_bucket.items() {
        progress.go_on()?;
        let item = item?;
        let record = Record::decode(&item)?;
        visit(KeyRecord {
            item,
            revision: record.key.revision,
            key: record.kv.key,
            is_deletion: record.key.tombstone,
            origin,
        });
    }
    Ok(())
}

/// Copies all buckets of `db` into memory, but leaves the bucket `key` empty.
fn copy_other_buckets(db: Db<'_>) -> Result<BTreeMap<Vec<u8>, Records>, Error> {
    let mut buckets = BTreeMap::from_iter([(bucket::KEY.into(), Records::new())]);

    for bucket_entry in db.root().items() {
        let bucket_entry = bucket_entry?;
        if bucket_entry.key == bucket::KEY.as_bytes() {
            continue;
        }

        let records = buckets.entry(bucket_entry.key.to_vec()).or_default();
        for item in Bucket::from_item(db, &bucket_entry)?.items() {
            let item = item?;
            records.insert(item.key.to_vec(), item.value.to_vec());
        }
    }
    Ok(buckets)
}

/// Replaces the scheduled and the finished compaction in `meta_bucket` with those of `source_db`.
fn copy_compaction_marks(source_db: Db<'_>, meta_bucket: &mut Records) -> Result<(), Error> {
    for name in [meta::SCHEDULED_COMPACT, meta::FINISHED_COMPACT] {
        match Store::new(source_db).value(bucket::META, name)? {
            Some(mark) => meta_bucket.insert(name.into(), mark.to_vec()),
            None => meta_bucket.remove(name.as_bytes()),
        };
    }
    Ok(())
}
