//! Remembers which records of bucket `key` are not the current value of a key.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::{Error, index::RecordRef};
use crate::formats::bolt::{Bucket, Db, Item, PageId};

/// A record takes more room than this in its leaf: 16 bytes in the element table, and 17 for its
/// revision. The bits of two intact leaves therefore never overlap.
const FILE_BYTES_PER_BIT: u64 = 32;

/// The set of *obsolete* records: deletions and superseded records. A scan fills it on several
/// threads. Its bits are in the order of the file, so a later pass over the leaves neither decodes
/// a record nor looks up its key.
#[derive(Debug, Default)]
pub(crate) struct ObsoleteRecords {
    words: Vec<AtomicU64>,
    page_size: u64,
    has_collision: AtomicBool,
}

impl ObsoleteRecords {
    pub fn new(db: &Db<'_>) -> Self {
        let word_count = db.bytes_in_file().div_ceil(FILE_BYTES_PER_BIT * 64);
        Self {
            words: (0..word_count).map(|_| AtomicU64::new(0)).collect(),
            page_size: db.page_size(),
            has_collision: AtomicBool::new(false),
        }
    }

    /// Whether two keys had the same fingerprint. The set must then not be used.
    pub fn has_collision(&self) -> bool {
        self.has_collision.load(Ordering::Relaxed)
    }

    #[inline]
    pub(super) fn contains(&self, item: &Item<'_>) -> bool {
        let bit = self.bit_number(item.page, item.index);
        self.word(bit).is_some_and(|word| word.load(Ordering::Relaxed) & 1 << (bit % 64) != 0)
    }

    pub(super) fn insert(&self, record: RecordRef) {
        let bit = self.bit_number(record.page(), record.index());
        if let Some(word) = self.word(bit) {
            word.fetch_or(1 << (bit % 64), Ordering::Relaxed);
        }
    }

    /// Inserts `older`, after comparing its key with that of `newer`. The index that has paired
    /// them knows only their fingerprints.
    pub(super) fn insert_superseded(
        &self,
        bucket: &Bucket<'_>,
        older: RecordRef,
        newer: RecordRef,
    ) -> Result<(), Error> {
        if older.record(bucket)?.kv.key == newer.record(bucket)?.kv.key {
            self.insert(older);
        } else {
            self.has_collision.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Returns the number of the bit for element `index` of `page`.
    #[inline]
    fn bit_number(&self, page: PageId, index: usize) -> u64 {
        page.0.saturating_mul(self.page_size) / FILE_BYTES_PER_BIT + index as u64
    }

    #[inline]
    fn word(&self, bit: u64) -> Option<&AtomicU64> {
        self.words.get(usize::try_from(bit / 64).ok()?)
    }
}
