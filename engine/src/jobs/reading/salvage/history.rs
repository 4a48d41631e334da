//! Gives a filled db its old versions back.
//!
//! Filling a db serves a recovery, so it compacts a history that has holes. A reader wants every record that can be read.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{Seek, Write},
};

use super::tail::Position;
use crate::{
    base::collections::map_of,
    base::progress::Progress,
    error::Error,
    forensics::salvage,
    formats::bolt::{
        Bucket, Db, Item, TxId,
        write::{BucketOptions, Options, Writer},
    },
    keyspace::mvcc::Record,
    keyspace::rewrite::Records,
    keyspace::schema::{Revision, Store, bucket, meta},
};

/// A record of either db.
struct Version<'a> {
    item: Item<'a>,
    main: i64,
    key: &'a [u8],
    is_deletion: bool,
    is_filled: bool,
}

/// The content of a filled db, with the records and the compaction mark of the db that it was made from.
pub(super) struct History<'a> {
    /// All buckets in order, `key` without its records.
    buckets: BTreeMap<Vec<u8>, Records>,
    versions: Vec<Version<'a>>,
    /// The revisions of the records that are left out, because their keys would seem to exist.
    pub left_out: BTreeSet<i64>,
}

impl<'a> History<'a> {
    /// Adds the records of `saved` to `filled`. The newest state stays that of `filled`.
    pub fn of(filled: Db<'a>, saved: Db<'a>, progress: &dyn Progress) -> Result<Self, Error> {
        let mut all: BTreeMap<Revision, Version<'a>> = BTreeMap::new();
        let mut live = BTreeSet::new();
        for (db, is_filled) in [(filled, true), (saved, false)] {
            let Some(records) = Store::new(db).bucket(bucket::KEY)? else { continue };
            for item in records.items() {
                progress.go_on()?;
                let item = item?;
                let record = Record::decode(&item)?;
                let (key, is_deletion) = (record.kv.key, record.key.tombstone);
                if is_filled && is_deletion {
                    live.remove(key);
                } else if is_filled {
                    live.insert(key);
                }
                let main = record.key.revision.main;
                let version = Version { item, main, key, is_deletion, is_filled };
                all.entry(record.key.revision).or_insert(version);
            }
        }
        let (mut versions, mut left_out) = (Vec::new(), BTreeSet::new());
        let mut has_later = BTreeSet::new();
        for (revision, version) in all.into_iter().rev() {
            let keeps_state = version.is_filled
                || has_later.contains(version.key)
                || (version.is_deletion && !live.contains(version.key));
            if keeps_state {
                has_later.insert(version.key);
                versions.push(version);
            } else {
                left_out.insert(revision.main);
            }
        }
        versions.reverse();
        Ok(Self { buckets: small_buckets(filled, saved)?, versions, left_out })
    }

    /// Drops the records after `end`.
    pub fn end_at(&mut self, end: Position) {
        self.versions.retain(|version| version.main <= end.revision);
        let settings = self.buckets.entry(bucket::META.into()).or_default();
        settings.insert(meta::CONSISTENT_INDEX.into(), end.index.to_be_bytes().to_vec());
    }

    /// Writes the db to the empty file `out`.
    pub fn write(&self, out: impl Write + Seek) -> Result<(), salvage::Error> {
        let mut writer = Writer::new(out, Options::default())?;
        for (name, records) in &self.buckets {
            let mut new = writer.bucket(name, BucketOptions::default())?;
            for (key, value) in records {
                new.put(key, value)?;
            }
            if name == bucket::KEY.as_bytes() {
                for Version { item, .. } in &self.versions {
                    new.put(item.key, item.value)?;
                }
            }
            new.close()?;
        }
        writer.finish()?.seal(TxId(2))?;
        Ok(())
    }
}

fn small_buckets(filled: Db<'_>, saved: Db<'_>) -> Result<BTreeMap<Vec<u8>, Records>, Error> {
    let mut buckets = map_of([(bucket::KEY.into(), Records::new())]);
    for named in filled.root().items() {
        let named = named?;
        if named.key == bucket::KEY.as_bytes() {
            continue;
        }
        let records = buckets.entry(named.key.to_vec()).or_default();
        for item in Bucket::from_item(filled, &named)?.items() {
            let item = item?;
            records.insert(item.key.to_vec(), item.value.to_vec());
        }
    }
    let settings = buckets.entry(bucket::META.into()).or_default();
    for name in [meta::SCHEDULED_COMPACT, meta::FINISHED_COMPACT] {
        match Store::new(saved).value(bucket::META, name)? {
            Some(mark) => settings.insert(name.into(), mark.to_vec()),
            None => settings.remove(name.as_bytes()),
        };
    }
    Ok(buckets)
}
