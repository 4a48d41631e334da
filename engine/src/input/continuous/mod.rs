//! The continuous archive: base snapshots, and the committed entries of the log with their times.
//!
//! `docs/archive.md` describes the format. The names of the files are its index (`names`), so
//! [`WalArchiverRun`] and [`ArchivedLogFile`] need no key. [`ArchivedLogReader`] reads the entries
//! of a run, and [`Tail`] those of a running member. This module applies no entry and writes no
//! file.
//!
//! A *run* is a stretch of raft entries without a gap. It consists of *bases*, which are compressed
//! snapshots, and of *pieces*, the WAL chunks that follow them. A piece is a sequence of *blocks*
//! of entries. The *writer* is the archiver that holds the lock.
//!
//! Start at [`list_archive_runs`].

pub mod block;
mod catalog;
mod clocks;
mod files;
mod log;
mod names;
mod order;
mod tail;

pub use catalog::{
    ArchiveRunListing, group_by_covering_file, is_continuous, list_archive_runs,
    list_archived_log_files,
};
pub use clocks::{ArchiverClockJumps, MIN_CLOCK_JUMP};
pub use files::{crc_of, missing_entries_message};
pub use log::{ArchivedLogError, ArchivedLogReader};
pub use names::{
    ArchivedLogEnd, ArchivedLogFile, BaseSnapshot, BaseSnapshotOrigin, ClockChangeNote, FORMAT,
    WalArchiverRun, millis,
};
pub use order::describe_misordered_runs;
pub use tail::{Committed, Tail};

/// The longest pause between two pieces of an idle member. It leaves some seconds of a minute for
/// the request.
pub const MAX_IDLE_PAUSE: std::time::Duration = std::time::Duration::from_secs(55);
