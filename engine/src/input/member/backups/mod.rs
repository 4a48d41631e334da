//! Describes backups by what they say about themselves, and compares them by that. Nothing here is
//! verified.
//!
//! [`BackupFacts`] is the description. `order` compares two backups, and `series` groups many. The
//! callers keep their own policies: `prune` must keep more than `recover` reads.

mod facts;
mod order;
mod sample;
mod series;

pub(crate) use facts::BackupFacts;
pub(crate) use order::{BackupOrder, is_clearly_later};
pub(crate) use sample::{RecordOverlap, RecordSample};
#[cfg(feature = "search")]
pub(crate) use series::may_share_members;
pub(crate) use series::{SeriesGrouping, group_into_series, set_times_from_paths};
