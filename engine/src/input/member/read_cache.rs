//! Caches what the queries on an open input compute only once.
//!
//! Compute a value first, and store it afterwards. While a thread waits for parallel work, rayon
//! may give it another query on the same input, which must not find a lock held.

use std::{
    any::Any,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
};

use crate::{base::finding::Finding, keyspace::mvcc::Versions};

/// Holds results about the bytes of one state, so it must be reset when they are replaced.
#[derive(Debug, Default)]
pub(crate) struct ReadCache {
    has_readable_pages: AtomicBool,
    key_queries: AtomicUsize,
    /// Set once the SHA-256 checksum of a snapshot has been checked.
    pub checksum_damage: OnceLock<Option<Finding>>,
    /// Whether elements were removed from a page. Set once the pages have been checked.
    pub is_repaired: OnceLock<bool>,
    /// The first place where the key space lacks records. Set once a job has read the keys.
    pub missing_records: OnceLock<Option<Finding>>,
    /// Whether the db lacks the last revisions that it has applied. Set by the first query.
    pub lost_revisions: OnceLock<Option<Finding>>,
    pub complete_index: OnceLock<Arc<Versions>>,
    /// The cached result of the module `clock`. That builds on this module, so its type cannot be
    /// named here.
    pub clock: OnceLock<Arc<dyn Any + Send + Sync>>,
    /// The cached result of the module `wal_changes`, whose type cannot be named here either.
    pub wal_extent: OnceLock<Arc<dyn Any + Send + Sync>>,
}

impl ReadCache {
    pub fn has_readable_pages(&self) -> bool {
        self.has_readable_pages.load(Relaxed)
    }

    pub fn note_readable_pages(&self) {
        self.has_readable_pages.store(true, Relaxed);
    }

    /// Counts a query about keys, and returns the number of earlier ones.
    pub fn count_key_query(&self) -> usize {
        self.key_queries.fetch_add(1, Relaxed)
    }
}
