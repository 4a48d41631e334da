//! Extends the history of a db with the older changes that its WAL still has.
//!
//! [`Past::read`] turns the requests of `wal_changes` into changes of single keys. [`Merge`] puts
//! them in order with the records of the db, and [`Past::value_at`] finds the value of a key at a
//! compacted revision. This module knows nothing about Kubernetes.

mod changes;
mod collector;
mod merge;
mod period;
mod value;

pub(crate) use changes::{Logged, Past, is_before_end, last_listed_index};
pub(crate) use merge::{Merge, Merged};
pub use period::WalPeriod;
pub(crate) use period::{Listed, Searched, Until, db_revision};
