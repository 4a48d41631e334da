//! The events that the archiver reports to its caller.

use std::path::PathBuf;

use crate::{
    base::{ids::ClusterId, time::Time},
    error::Error,
};

/// A report from a running archiver.
#[derive(Debug)]
#[non_exhaustive]
pub enum Event<'e> {
    /// A message about a step of the usual work.
    Note(&'e str),
    /// A warning that some points in time are lost or doubtful.
    Alert(&'e str),
    /// The named work has failed, and will be tried again.
    Trouble(&'e str, &'e Error),
    /// The preceding message as data. One follows every alert, and the notes about bases, removals
    /// and the lock.
    Incident(&'e Incident),
}

/// Describes what has happened, in a form that a program can act on.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Incident {
    /// This archiver has become the writer.
    Writing,
    /// Another archiver writes, and this one waits.
    StandingBy,
    /// It has given up the lock, because it cannot follow its member.
    LetGo,
    /// The lock was removed or taken, or the destination is another directory now.
    LockLost,
    /// The WAL does not continue the archive. The moments until the next base are lost.
    #[non_exhaustive]
    Gap {
        /// Raft index of the last entry before the gap.
        after: u64,
    },
    /// The cluster was restored, emptied or replaced.
    #[non_exhaustive]
    HistoryEnded {
        /// The number of the history that has ended.
        history: u64,
    },
    /// The end of a history is kept beyond the retention period, until
    /// [`Options::released_histories`](super::Options::released_histories) has it.
    #[non_exhaustive]
    HistoryKept {
        /// Its number.
        history: u64,
    },
    /// Nothing ties the member's cluster to the archive, or another cluster has gone on writing
    /// beside it. The job fails unless
    /// [`Options::accepted_cluster`](super::Options::accepted_cluster) names it.
    #[non_exhaustive]
    OtherCluster {
        /// The member's cluster.
        cluster: ClusterId,
    },
    /// The archive gives another HashKV than the member.
    Mismatch,
    /// A stored file is damaged or missing. A new base follows.
    Damage,
    /// The clock has stepped, or is far from the end of the archive.
    #[non_exhaustive]
    ClockStep {
        /// The time before the step.
        from: Time,
        /// The time after it.
        to: Time,
    },
    /// Storing a piece has taken much longer than the interval.
    SlowStore,
    /// A base was stored and read back.
    #[non_exhaustive]
    Base {
        /// Its revision.
        revision: i64,
        /// Whether the member sent it. Otherwise, it was replayed from the archive.
        from_member: bool,
    },
    /// The archiver has stopped before its run had a base.
    NoBase,
    /// Files are about to be removed.
    #[non_exhaustive]
    Removing {
        /// Their paths or URLs.
        files: Vec<PathBuf>,
        /// The reason.
        why: Removal,
    },
}

/// Why files are removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Removal {
    /// No moment that is kept needs them.
    Expired,
    /// Another piece, which was read back, has their entries.
    Merged,
    /// A writer has left them unfinished.
    Unfinished,
}

impl Incident {
    /// Returns whether this is part of the usual work, so that its message is a note and not an
    /// alert.
    pub(super) fn is_routine(&self) -> bool {
        matches!(self, Self::Writing | Self::StandingBy | Self::Base { .. } | Self::Removing { .. })
    }
}
