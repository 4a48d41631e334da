//! Converts the replayed state into changes of the db's pages.

use std::collections::BTreeMap;

use super::{Error, Line, Records, State, kv::NewRecord};
use crate::{
    formats::bolt::{
        Db,
        patch::{Patch, Patched},
        write::BucketOptions,
    },
    keyspace::mvcc::ValueEncoding,
    keyspace::schema::{Revision, Store, bucket, meta},
};

/// The new content of a db.
#[derive(Debug, Default)]
pub(crate) struct DbContentChanges {
    /// New and changed records of bucket `meta`.
    pub meta: Vec<(&'static str, Vec<u8>)>,
    /// All records of the other small buckets that changed.
    pub buckets: Vec<(&'static str, Records)>,
    /// The new records of bucket `key`, in revision order.
    pub new_key_records: Vec<NewRecord>,
}

/// Creates the pages that turn a copy of `db` into the db that the member would have after
/// committing all of `state`.
///
/// # Errors
/// If a page of the db is damaged.
pub fn patch(db: &Db<'_>, state: State<'_>) -> Result<Patched, Error> {
    let mut meta = state.meta_records();
    if let Some(version) = first_storage_version(&state) {
        meta.push((meta::STORAGE_VERSION, version.into_bytes()));
    }
    let buckets = state.changed_small_buckets();
    patch_with(db, DbContentChanges { meta, buckets, new_key_records: state.into_new_records() })
}

/// Creates the pages that turn a copy of `db` into one with this content.
///
/// # Errors
/// If a page of the db is damaged.
pub(crate) fn patch_with(db: &Db<'_>, content: DbContentChanges) -> Result<Patched, Error> {
    let store = Store::new(*db);
    let mut patch = Patch::new(db)?;

    let mut meta_records: BTreeMap<Vec<u8>, Vec<u8>> = BTreeMap::new();
    if let Some(existing) = store.bucket(bucket::META)? {
        for item in existing.items() {
            let item = item?;
            meta_records.insert(item.key.to_vec(), item.value.to_vec());
        }
    }
    let changed = content.meta.into_iter().map(|(key, value)| (key.as_bytes().to_vec(), value));
    meta_records.extend(changed);

    for (name, records) in content.buckets {
        patch.replace_bucket(name.as_bytes(), BucketOptions::default(), records)?;
    }
    patch.replace_bucket(bucket::META.as_bytes(), BucketOptions::default(), meta_records)?;

    // If a member was killed while it created its db, the buckets do not exist yet.
    for name in bucket::always_present() {
        if store.bucket(name)?.is_none() && !patch.has_bucket(name.as_bytes()) {
            let no_records = std::iter::empty::<(Vec<u8>, Vec<u8>)>();
            patch.replace_bucket(name.as_bytes(), BucketOptions::default(), no_records)?;
        }
    }

    for written in content.new_key_records {
        let record = ValueEncoding::of(db).stored(written.value);
        patch.append(bucket::KEY.as_bytes(), &written.key.encode(), &record)?;
    }
    Ok(patch.finish()?)
}

/// Returns the storage version that a server writes into a new db without a log entry. Since 3.6,
/// this is the cluster version. Source: etcd `server/etcdserver/version/monitor.go`,
/// `UpdateStorageVersionIfNeeded`.
fn first_storage_version(state: &State<'_>) -> Option<String> {
    let text = state.membership().cluster_version()?;
    let version = meta::Version::parse(text)?;
    let is_new_db =
        state.meta().consistent_index.is_none() && state.meta().storage_version.is_none();
    let is_stored = state.line() >= Line::V3_6 && (version.major, version.minor) >= (3, 6);
    (is_new_db && is_stored).then(|| text.to_owned())
}

/// Returns the record in bucket `meta` that schedules a compaction to `revision`.
pub(crate) fn compaction_meta_record(revision: i64) -> (&'static str, Vec<u8>) {
    (meta::SCHEDULED_COMPACT, Revision { main: revision, sub: 0 }.encode().to_vec())
}
