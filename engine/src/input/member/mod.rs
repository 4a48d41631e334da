//! Opens a path as a server would: reads the db and applies the log.
//!
//! `kind` decides what a path is, and `unapplied` names the parts of it that the state may lack.
//!
//! [`open`] finds the files, maps or reads them, and uses the db that a leader sent if a server would. It then checks
//! the pages and applies the log. If the db is missing or damaged and the log has all entries since the first, the
//! state is created from the log alone, as a server does if it has no db.
//!
//! [`Opened`] has both the files on disk and the data that was built from them; `on_disk` tells them apart.
//! **Do not show any answer before [`Opened::check`] has passed**: it checks that all
//! files could be read and did not change. [`with`] does this for you, and tries again if they changed.
//!
//! This module only reports what it did and found. `diagnose` draws the conclusions.

mod archived;
mod backups;
mod by_kind;
mod chained;
mod committed;
mod error;
mod foreign_files;
mod kind;
mod mended;
mod new_wal;
mod on_disk;
mod open;
mod opened;
mod origin;
mod read_cache;
mod received;
mod releases;
mod restored;
mod retry;
mod salvaged;
mod strays;
mod unapplied;
mod v2;
mod wal_indexes;

#[cfg(feature = "kube")]
pub(crate) use archived::KeyFilter;
pub use archived::Moment;
pub(crate) use archived::{Archived, Changes, Goal, RunLog, Start};
#[cfg(feature = "search")]
pub(crate) use backups::may_share_members;
pub(crate) use backups::{
    BackupFacts, BackupOrder, Grouping, group_into_series, is_clearly_later, set_times_from_paths,
};
pub use committed::Committed;
pub use error::{Error, Lacking, NotReplayed};
pub(crate) use kind::{InputKind, LogClaim};
#[cfg(feature = "kube")]
pub(crate) use new_wal::began_beside_db;
pub use on_disk::Rebuilt;
pub(crate) use on_disk::{DbOnDisk, WalComparison};
pub use open::{Options, open};
pub use opened::{DbState, Opened, WalFacts};
pub use received::ReceivedDb;
pub use retry::with;
pub(crate) use retry::{open_shared, open_shared_by, still, until_still};
pub use salvaged::Losses;
pub(crate) use salvaged::SalvagedDb;
pub(crate) use strays::lacks_writes;
pub use strays::{Stray, StrayKind};
pub(crate) use unapplied::may_be_continued;

// What options and reports are made of.
pub use crate::{
    formats::wal::LogEnd,
    input::continuous::is_continuous,
    input::replay::{Base, Commit},
};
pub(crate) use open::Unpack;
