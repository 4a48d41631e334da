//! The WAL of an opened input: its files, the facts about it, and the outcome of its replay.

use std::{path::PathBuf, sync::OnceLock};

use super::{DbState, Lacking, NotReplayed, Opened, db_check::DbCheck, wal_scan::WalScan};
use crate::{
    formats::pb::etcdserverpb::Metadata,
    formats::wal::{LogEnd, Oversized, Summary},
    input::datadir::MemberFiles,
    input::replay::{Base, RaftFiles, Report},
};

/// Everything that an [`Opened`] knows about its WAL.
#[derive(Debug)]
pub(super) struct WalState {
    pub raft_files: RaftFiles,
    pub member_files: MemberFiles,
    pub facts: WalFacts,
    pub db_check: DbCheck,
    pub replay_outcome: ReplayOutcome,
    pub cached_scan: OnceLock<WalScan>,
}

/// Whether the WAL was applied, and why not.
#[derive(Debug)]
pub(super) enum ReplayOutcome {
    Replayed(Box<Report>),
    /// The db is damaged, so the WAL was not applied to it.
    DbDamaged,
    Failed(NotReplayed),
}

/// Describes a WAL, whether or not it could be applied.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct WalFacts {
    /// Index of the first entry.
    pub first_index: Option<u64>,
    /// Index of the last entry.
    pub last_index: Option<u64>,
    /// Commit index of the last hard state.
    pub commit: Option<u64>,
    /// Term of the last hard state.
    pub term: Option<u64>,
    /// Number of segments.
    pub segments: usize,
    /// How it ends.
    pub end: Option<LogEnd>,
    /// The member and the cluster that own it.
    pub metadata: Option<Metadata>,
    /// Whether it has all entries since the first.
    pub begins_at_first: bool,
    /// Index of the last entry that a restore wrote, if a restore created the log.
    pub restored: Option<u64>,
    /// Segments and snapfiles that have a different history than the beginning of the log.
    pub foreign_files: Vec<PathBuf>,
    /// A record that is too long for etcd 3.4.
    pub oversized: Option<Oversized>,
    /// The kinds of entries in the log. Only computed if there is no db.
    pub summary: Option<Summary>,
    /// Whether etcd lost its WAL, and began this one beside its old db.
    pub(crate) was_recreated_for_existing_db: bool,
}

impl WalFacts {
    /// Returns whether the WAL can replace a db: it has all entries since the first, and began with
    /// an empty db.
    pub fn can_rebuild_db(&self) -> bool {
        self.begins_at_first && self.restored.is_none() && !self.was_recreated_for_existing_db
    }
}

impl Opened {
    /// Returns the files of the member, if its WAL was read.
    pub fn member_files(&self) -> Option<&MemberFiles> {
        self.wal_state.as_ref().map(|wal| &wal.member_files)
    }

    /// The opened raft files, if the log was read.
    pub(crate) fn raft_files(&self) -> Option<&RaftFiles> {
        self.wal_state.as_ref().map(|wal| &wal.raft_files)
    }

    /// Returns the facts about the WAL, if it was read.
    pub fn wal(&self) -> Option<&WalFacts> {
        self.wal_state.as_ref().map(|wal| &wal.facts)
    }

    /// Describes what was applied from the log, or `None` if the log was not read or could not be
    /// applied.
    pub fn wal_replay(&self) -> Option<&Report> {
        match &self.wal_state.as_ref()?.replay_outcome {
            ReplayOutcome::Replayed(report) => Some(report),
            ReplayOutcome::DbDamaged | ReplayOutcome::Failed(_) => None,
        }
    }

    /// How many entries of a WAL or of a continuous archive were applied; `None` without either.
    pub(crate) fn applied_entry_count(&self) -> Option<u64> {
        self.wal_replay()
            .map(|report| report.applied)
            .or(self.position_in_wal_archive().map(|archived| archived.applied_entries))
    }

    /// Why the log was not applied, if it should have been.
    pub(crate) fn wal_replay_failure(&self) -> Option<&NotReplayed> {
        match &self.wal_state.as_ref()?.replay_outcome {
            ReplayOutcome::Failed(reason) => Some(reason),
            ReplayOutcome::Replayed(_) | ReplayOutcome::DbDamaged => None,
        }
    }

    /// Returns whether the WAL could replace the db that is shown, if one of its records turns out
    /// to be damaged. Such damage can also be why the WAL does not seem to continue from the db.
    pub fn is_replaceable(&self) -> bool {
        let can_wal_rebuild_db = self.wal().is_some_and(WalFacts::can_rebuild_db);
        let uses_db = self.wal_replay().is_none_or(|report| report.base == Base::Db);
        can_wal_rebuild_db && uses_db && self.db_state() == Some(DbState::Sound)
    }

    /// Describes the damage if the log is damaged before its end, unless an earlier end was
    /// requested.
    pub fn wal_damage(&self) -> Option<Lacking> {
        let replay_to_end_of_wal = self.wal_replay().filter(|replay| replay.target.to.is_none())?;
        let wal_damage = replay_to_end_of_wal.broken.clone();
        wal_damage.map(Lacking)
    }

    pub(crate) fn has_damaged_wal(&self) -> bool {
        self.wal_replay().is_some_and(|report| report.broken.is_some())
            || self.wal().is_some_and(|wal| matches!(wal.end, Some(LogEnd::Damaged(..))))
    }
}
