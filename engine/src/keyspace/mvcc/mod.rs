//! Interprets the records of the bucket `key` as a key space with a history. This module knows
//! nothing about Kubernetes.
//!
//! Every record is a change of one key, and records are stored in revision order. [`KeyIndex`]
//! finds the newest record of each key at a revision. [`hash_kv`] computes etcd's HashKV. The
//! module `rules` verifies the whole history.
//!
//! A key is *live* if its newest record is not a deletion. The *compaction mark* is the revision to
//! which the history is compacted. A restore can *bump* the revision, which appends an empty record
//! at a much higher revision.

pub(crate) mod abridged;
mod bump;
mod by_key;
mod cut;
mod diff;
mod error;
mod hash;
mod index;
mod key_name;
pub mod log;
mod missing;
mod obsolete;
mod record;
mod record_summary;
pub mod rules;
#[cfg(test)]
pub(crate) mod sketch;
pub mod stats;
mod versions;
mod view;

pub(crate) use abridged::ValueEncoding;
pub(crate) use bump::{
    MAX_PLAUSIBLE_REVISION, REVISION_BUMP_UNIT, ROUND_BUMP_UNIT, bump_past, is_round_bump,
};
pub use cut::{Cut, CutSummary, Decision, LeaseOrphans, Orphan, Part, Prefixes};
pub use diff::{Change, Diff, DiffCounts, Difference, Side};
pub use error::Error;
pub use hash::{HashKv, hash_kv};
pub use index::KeyIndex;
pub(crate) use index::sum_live;
pub use key_name::KeyName;
pub(crate) use missing::find_missing_records;
pub(crate) use obsolete::ObsoleteRecords;
pub use record::Record;
pub(crate) use versions::Direction;
pub use versions::{Past, Versions};
pub use view::{Records, View};

use crate::{
    formats::bolt::Bucket,
    keyspace::schema::{MetaRecords, Store, bucket},
};

/// The key space of a database.
#[derive(Clone, Debug)]
pub struct KeySpace<'a> {
    bucket: Option<Bucket<'a>>,
    compact_revision: i64,
    current_revision: i64,
    last_record: i64,
}

impl<'a> KeySpace<'a> {
    /// Opens the key space of `store`.
    ///
    /// # Errors
    /// If the page tree, the last record's key or a compaction mark is damaged.
    pub fn open(store: &Store<'a>) -> Result<Self, Error> {
        let meta = MetaRecords::read_sound(store)?;
        let bucket = store.bucket(bucket::KEY)?;
        let last_record = match bucket.as_ref().map(Bucket::last).transpose()?.flatten() {
            Some(item) => Record::key_of(&item)?.revision.main,
            None => 0,
        };

        let compact_revision = meta.compact_revision();
        let current_revision = last_record.max(compact_revision).max(1);
        Ok(Self { bucket, compact_revision, current_revision, last_record })
    }

    /// Returns the same records with another compaction mark. All records after that mark must
    /// still exist.
    pub(crate) fn compacted_to(self, compact_revision: i64) -> Self {
        Self { compact_revision, ..self }
    }

    /// Resolves a requested revision. `None` and 0 mean the newest one.
    ///
    /// # Errors
    /// If the revision is compacted or in the future.
    pub fn readable(&self, revision: Option<i64>) -> Result<i64, Error> {
        let (compact_revision, current_revision) = (self.compact_revision, self.current_revision);
        match revision {
            None | Some(0) => Ok(current_revision),
            Some(revision) if revision < compact_revision => {
                Err(Error::Compacted { revision, compact_revision, current_revision })
            }
            Some(revision) if revision > current_revision => {
                Err(Error::Future { revision, compact_revision, current_revision })
            }
            Some(revision) => Ok(revision),
        }
    }

    /// Checks, as a server does, that the history can be compacted to `revision`.
    ///
    /// # Errors
    /// If the revision is already compacted or in the future.
    pub fn compactable(&self, revision: i64) -> Result<i64, Error> {
        let (compact_revision, current_revision) = (self.compact_revision, self.current_revision);
        // `readable` would interpret 0 as the newest revision.
        if revision <= compact_revision.max(0) {
            return Err(Error::Compacted { revision, compact_revision, current_revision });
        }
        self.readable(Some(revision))
    }

    /// Returns whether the records hold their values, or only locators for them.
    pub(crate) fn value_encoding(&self) -> ValueEncoding {
        self.bucket.as_ref().map_or(ValueEncoding::Bytes, |bucket| ValueEncoding::of(bucket.db()))
    }

    /// Returns the bucket `key`, or `None` if the file does not have it.
    pub fn bucket(&self) -> Option<&Bucket<'a>> {
        self.bucket.as_ref()
    }

    /// Returns the revision to which the history is compacted, or −1 if it was never compacted.
    pub fn compact_revision(&self) -> i64 {
        self.compact_revision
    }

    /// Returns the current revision of the store: that of the last record or of the compaction
    /// mark, or 1 for an empty store.
    pub fn current_revision(&self) -> i64 {
        self.current_revision
    }

    /// Returns the revision of the last record, or 0 if there is none. `snapshot status` shows this
    /// one.
    pub fn last_record(&self) -> i64 {
        self.last_record
    }

    /// Returns the revision to which a restore adds its bump. etcdutl counts from the last record,
    /// but a compaction may have removed later ones. It is 0 for an empty store, as in
    /// `snapshot status`.
    pub(crate) fn revision_to_bump(&self) -> i64 {
        self.last_record.max(self.compact_revision)
    }
}

/// Whether clients can read `key`. A restore that raises the revision writes an empty key, which
/// they cannot.
pub(crate) fn is_readable_by_clients(key: &[u8]) -> bool {
    !key.is_empty()
}

/// Like `starts_with`, for loops over all records. Comparing with an empty vector takes some
/// processors a hundred cycles, because its address is not mapped.
pub(crate) fn has_prefix(key: &[u8], prefix: &[u8]) -> bool {
    prefix.is_empty() || key.starts_with(prefix)
}

/// Compares two slices 16 bytes at a time. `==` would call `memcmp`, and that of musl compares
/// single bytes.
fn is_equal(one: &[u8], other: &[u8]) -> bool {
    let difference =
        |(a, b): (&[u8; 16], &[u8; 16])| u128::from_le_bytes(*a) ^ u128::from_le_bytes(*b);
    // The last word overlaps the one before it.
    let Some(last) = one.last_chunk().zip(other.last_chunk()) else { return one == other };
    let words = one.as_chunks().0.iter().zip(other.as_chunks().0);
    one.len() == other.len()
        && words.fold(difference(last), |bits, pair| bits | difference(pair)) == 0
}

/// How to scan the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scan {
    /// Read parts of the tree in parallel. Only for sound page trees.
    Parallel,
    /// Read all leaves in order. In a damaged tree, pages can be visited twice and there can be
    /// cycles, so a parallel scan would depend on the number of threads.
    InOrder,
}
