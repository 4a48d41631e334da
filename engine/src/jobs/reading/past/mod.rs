//! Extends the history of a db with the older changes that its WAL still has.
//!
//! [`WalHistory::read`] turns the requests of `wal_changes` into changes of single keys.
//! [`ChangeMerger`] puts them in order with the records of the db, and [`WalHistory::value_at`]
//! finds the value of a key at a compacted revision. This module knows nothing about Kubernetes.

mod changes;
mod collector;
mod merge;
mod period;
mod value;

pub(crate) use changes::{WalChangeDetails, WalHistory, is_before_range_end, last_requested_index};
pub(crate) use merge::{ChangeMerger, MergedChange};
pub use period::WalPeriod;
pub(crate) use period::{ChangeFilter, SearchedRevisions, TimeCutoff, nearest_db_revision};
