//! Tells what a member's files can be used for and what to do next. Considers the db, the WAL, the
//! raft snapshots and the membership.
//!
//! [`diagnose`] gives a verdict on one member from the collected [`Evidence`]. `compare` finds the
//! differences between two members of a cluster. [`cluster`] compares several members. The caller
//! opens the members. This module opens one again where it needs other data from it, as
//! [`against_log`] does for that of the WAL alone.
//!
//! The *state* of a member is the data that it would serve: its db with its WAL applied. The *base*
//! of a replay is the db to which the entries are applied. That is usually the member's own, but
//! may be an empty db or one that a leader has sent.

mod against;
mod builder;
#[cfg(feature = "recovery")]
pub mod cluster;
mod compare;
mod contents;
mod damaged_log;
mod evidence;
mod file_checks;
mod founded;
mod guesses;
mod in_the_way;
mod key_differences;
mod leftovers;
mod logical_damage;
mod lost_revisions;
mod machine;
mod member;
mod membership;
mod paired;
mod permissions;
mod proven;
mod records;
mod replayed;
mod server_start;
mod shown;
mod unusable_db;
mod versions;
mod wal_end;
mod wal_findings;

pub use against::{Against, AgainstError, against_log};
pub use compare::{Difference, compare};
pub use evidence::Evidence;
pub(crate) use file_checks::{
    AGAINST_WAL, check_files, checks_of_unopenable_db, describe_wal, unopenable_db_beside_wal,
};
pub(crate) use leftovers::unused_data_warnings;
pub(crate) use logical_damage::find_logical_damage;
pub(crate) use lost_revisions::find_lost_revisions;
pub use member::{diagnose, log_findings};
pub use permissions::MissingPermission;
#[cfg(feature = "kube")]
pub(crate) use permissions::ServerUser;
pub(crate) use records::fingerprint;
pub use server_start::{ServerStart, StartOutcome};
pub use shown::shown_findings;
pub use versions::downgrade;
pub(crate) use wal_end::truncated_wal_warning;

use std::path::PathBuf;

use crate::base::finding::Finding;

/// Advice for files that a running server is writing to.
pub const RUNNING: &str = "a server is running on these files: for a consistent copy, take a snapshot of the running member. Stop the server \
     only if its cluster has no leader, because a snapshot would then not contain all acknowledged writes";

/// What a member's files can be used for. A higher verdict is worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Verdict {
    /// A server starts on them, and nothing is missing.
    Healthy,
    /// Nothing is missing, but something must be done before or after the start.
    Recoverable,
    /// A snapshot can be made, but it may lack acknowledged writes.
    RecoverableWithLoss,
    /// The db is damaged, and only parts of it can be read.
    SalvageOnly,
    /// Nothing was ever stored.
    Empty,
}

/// A way to read a member's files that gives a sound state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Way {
    /// The default, in which the log is applied to the db.
    Plain,
    /// Only the db.
    NoWal,
    /// Only the log.
    FromWal,
    /// The log up to this raft index.
    To(u64),
    /// The db with the log of another member, which continues where the db ends.
    LogOf {
        /// The directory of the log.
        wal_dir: PathBuf,
        /// Whether the db's own log is applied first, and the other log continues from there.
        after_own: bool,
        /// Raft index of the last intact entry, if the log is damaged.
        to: Option<u64>,
    },
    /// A db that the leader sent, instead of the member's own files.
    Received(PathBuf),
}

impl Verdict {
    /// Returns a stable name for scripts.
    pub fn as_str(self) -> &'static str {
        match self {
            Verdict::Healthy => "healthy",
            Verdict::Recoverable => "recoverable",
            Verdict::RecoverableWithLoss => "recoverable-with-loss",
            Verdict::SalvageOnly => "salvage-only",
            Verdict::Empty => "empty",
        }
    }
}

impl serde::Serialize for Verdict {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

/// A verdict with its findings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnosis {
    /// The verdict.
    pub verdict: Verdict,
    /// The findings, the worst first.
    pub findings: Vec<Finding>,
    /// The ways to read the files, the best first. Empty if only salvage can read them.
    pub ways: Vec<Way>,
}
