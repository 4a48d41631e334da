//! Computes etcd's HashKV.

use std::path::Path;

use serde::Serialize;

use crate::{
    base::progress::Progress,
    error::Error,
    formats::bolt::Passes,
    input::{in_place::StreamingScanNeeds, member},
    jobs::{Answered, ask, at, require_non_negative_revision},
    keyspace::mvcc::{KeySpace, hash_kv},
    keyspace::schema::Store,
};

/// Selects the records to hash.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the input is read.
    pub reading: member::Options,
    /// Revision up to which records are hashed; 0 is the latest.
    pub revision: i64,
}

/// The hash. All members of a cluster with the same history have the same hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct HashKv {
    /// etcd's HashKV.
    pub hash: u32,
    /// Revision up to which records were hashed.
    pub hash_revision: i64,
    /// Revision of the last compaction; −1 if the history was never compacted.
    pub compact_revision: i64,
}

/// Computes etcd's HashKV.
///
/// # Errors
/// If the input cannot be read, a page or record is damaged, or the revision is compacted or in the
/// future.
pub fn hashkv(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Answered<HashKv>, Error> {
    let (reading, revision) =
        at::resolve(path, &options.reading, options.revision, at::Reach::Db, progress)?;
    let options = &Options { reading, revision };
    require_non_negative_revision(options.revision)?;
    let reading = options.reading.leaving_db_compressed(StreamingScanNeeds {
        needs_value_checksums: true,
        ..StreamingScanNeeds::default()
    });
    ask(
        path,
        &reading.at_revision(options.revision).without_adjacent_wal(path),
        progress,
        |input| {
            let hash = input.verify_pages_and_scan(Passes::One, progress, |db| {
                hash_kv(&KeySpace::open(&Store::new(*db))?, Some(options.revision), progress)
            })??;
            Ok(HashKv {
                hash: hash.hash,
                hash_revision: hash.revision,
                compact_revision: hash.compact_revision,
            })
        },
    )
}
