//! Opens a path as a server would: reads the db and applies the WAL.
//!
//! The *state* is the data that results from that, and the *log* is the raft log in a WAL. The
//! *base* is the db to which entries are applied: the member's own, one that a leader sent, an
//! empty one, or a snapshot in a continuous archive.
//!
//! `kind` decides what a path is. `data_dir`, `single_file`, `delta_chain` and `archived` each open
//! one kind, and `apply_wal` replays a WAL for them. `unapplied` names the parts of a path that the
//! state may lack.
//!
//! [`open()`] finds the files, maps or reads them, and uses the db that a leader sent if a server
//! would. It then checks the pages and applies the log. If the db is missing or damaged and the log
//! has all entries since the first, the state is created from the log alone, as a server does if it
//! has no db.
//!
//! [`Opened`] has both the files on disk and the data that was built from them; `on_disk` tells
//! them apart. **Do not show any answer before [`Opened::check`] has passed**: it checks that all
//! files could be read and did not change. [`with`] does this for you, and tries again if they
//! changed.
//!
//! This module only reports what it did and found. `diagnose` draws the conclusions.

mod adjacent_wal;
mod apply_wal;
mod archived;
mod backup_facts;
mod chain_directory;
mod committed;
mod compressed_db;
mod data_dir;
mod db_check;
mod db_file;
mod delta_chain;
mod derived_id;
mod error;
mod foreign_files;
mod kept_open;
mod kind;
mod marks;
pub(crate) mod nearby;
mod new_wal;
mod on_disk;
mod open;
mod opened;
mod options;
mod origin;
mod other_wal;
mod proof;
mod query;
mod read_cache;
mod received;
mod releases;
mod replaced_values;
mod retry;
mod salvaged;
mod single_file;
mod unapplied;
mod unchanged;
mod unused_files;
mod v2;
mod wal_indexes;
mod wal_scan;
mod wal_state;

#[cfg(feature = "kube")]
pub(crate) use archived::KeyFilter;
pub use archived::Moment;
pub(crate) use archived::{
    AppliedEntries, ArchivePosition, ArchivedContent, ArchivedWal, ReplayGoal, ReplayStart,
    WantedChanges,
};
pub use committed::Committed;
pub(crate) use committed::RevisionBounds;
pub use db_check::DbState;
pub(crate) use derived_id::restored_cluster;
pub use error::{Error, Lacking, NotReplayed};
pub(crate) use kept_open::{open_cached, open_cached_with};
pub(crate) use kind::{InputKind, WalLikelihood};
#[cfg(feature = "kube")]
pub(crate) use new_wal::is_recreated_wal;
pub use on_disk::Rebuilt;
pub(crate) use on_disk::{DbOnDisk, WalComparison};
pub use open::open;
pub use opened::Opened;
pub(crate) use options::NeededContent;
pub use options::Options;
pub(crate) use proof::{Assumptions, Proof};
pub(crate) use query::query_db;
pub use received::ReceivedDb;
pub use retry::with;
pub(crate) use retry::{query_with_retry, retry_while_files_change};
pub use salvaged::Losses;
pub(crate) use salvaged::SalvagedDb;
pub(crate) use unapplied::may_have_continuation;
pub(crate) use unused_files::db_lacks_writes_of_wal;
pub use unused_files::{Stray, StrayKind};
pub use wal_state::WalFacts;

// The options and the reports use these items of other modules.
pub use crate::{
    formats::wal::LogEnd,
    input::continuous::is_continuous,
    input::replay::{Base, Commit},
};
