//! Describes the timelines of a cluster. A restore ends one timeline, and begins another one that
//! continues a backup. Nothing here opens a file, and nothing is verified.
//!
//! [`BackupFacts`] describes a backup, a data dir or a base snapshot of a continuous archive.
//! `order` says whether a restore lies between two of them, and [`Timelines`] relates many.
//! [`Restore`] is what the files of one member show about the start of their timeline, and [`Mark`]
//! is what its cluster id shows. `series` groups backups for the jobs that choose among them.

mod facts;
mod lineage;
mod mark;
mod order;
mod restore;
mod sample;
mod series;

pub(crate) use facts::BackupFacts;
pub(crate) use lineage::Timelines;
pub use mark::Mark;
pub(crate) use order::{BackupOrder, is_clearly_later};
pub use restore::Restore;
#[cfg(feature = "search")]
pub(crate) use series::may_share_members;
pub(crate) use series::{SeriesGrouping, group_into_series, set_times_from_paths};
