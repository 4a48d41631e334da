//! Applies the WAL of a damaged member if it continues from the saved db.

use crate::{
    base::{limits::Limits, progress::Progress},
    error::Error,
    forensics::salvage::Survey,
    formats::bolt::Db,
    formats::wal::{Log, LoggedEntry},
    input::datadir::MemberFiles,
    input::replay::{self, Base, Boot, Commit, RaftFiles, Replayed, Until},
    keyspace::schema::{MetaRecords, Store},
};

/// The WAL of a damaged member.
#[derive(Clone, Copy)]
pub(crate) struct MemberWal<'r> {
    pub files: &'r MemberFiles,
    pub raft_files: &'r RaftFiles,
    /// Which of its entries to apply.
    pub commit_policy: Commit,
    /// Raft index of the last entry to apply.
    pub last_index_to_apply: Option<u64>,
}

impl<'r> MemberWal<'r> {
    /// Finds the entry from which the WAL continues the db, or explains why it does not. Runs
    /// before anything is saved.
    pub(super) fn find_replay_start(
        self,
        page_scan: &Survey<'_>,
        limits: Limits,
    ) -> Result<Result<ApplicableWal<'r>, WalMismatch>, Error> {
        if self.files.segments.is_empty() {
            return Ok(Err(WalMismatch::NoWal));
        }

        // There is no such db if the bucket `meta`, which holds the consistent index, is damaged.
        let Some(metadata_only_db) = page_scan.without_keys()? else {
            return Ok(Err(WalMismatch::ConsistentIndexLost));
        };
        let store = Store::new(Db::from_bytes(&metadata_only_db.db, limits)?);
        let (meta, _findings) = MetaRecords::read(&store)?;
        let consistent_index = meta.consistent_index.unwrap_or_default();

        let wal = self.raft_files.log();
        let replay_start =
            match Boot::new(self.files, &wal, Some(&meta), &self.raft_files.snapfiles()) {
                Ok(replay_start) if replay_start.base == Base::Db => replay_start,
                Ok(_start_without_this_db) => {
                    return Ok(Err(WalMismatch::EntriesMissingAfter(consistent_index)));
                }
                Err(error) => return Ok(Err(WalMismatch::Refused(error.to_string()))),
            };

        let until = Until { commit: self.commit_policy, to: self.last_index_to_apply };
        let replay_end =
            replay::target(&store, metadata_only_db.revision, &wal, &replay_start, until);
        if let Err(error) = replay_end {
            return Ok(Err(WalMismatch::Refused(error.to_string())));
        }

        Ok(Ok(ApplicableWal {
            raft_files: self.raft_files,
            wal,
            replay_start,
            until,
            consistent_index,
        }))
    }
}

/// Why a WAL does not continue the db.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WalMismatch {
    #[error("there is no WAL")]
    NoWal,
    #[error("the db's consistent index is lost, so the next WAL entry cannot be determined")]
    ConsistentIndexLost,
    #[error("the db ends at entry {0}, and the next entries are missing from the WAL")]
    EntriesMissingAfter(u64),
    #[error("{0}")]
    Refused(String),
}

/// A WAL that continues from a db.
pub(crate) struct ApplicableWal<'r> {
    raft_files: &'r RaftFiles,
    wal: Log<'r>,
    replay_start: Boot<'r>,
    until: Until,
    consistent_index: u64,
}

impl<'r> ApplicableWal<'r> {
    /// Counts the entries after the db's consistent index.
    pub(super) fn count_pending_entries(&self) -> u64 {
        self.wal.last_index().unwrap_or_default().saturating_sub(self.consistent_index)
    }

    /// Returns the entries after the db's consistent index, up to `last_index`.
    pub fn pending_entries(&self, last_index: u64) -> impl Iterator<Item = &LoggedEntry<'r>> {
        let index_range = self.consistent_index.saturating_add(1)..=last_index;
        self.replay_start
            .entries
            .iter()
            .filter(move |logged| index_range.contains(&logged.entry.index))
    }

    /// Applies the WAL to the saved db `db`. The inner error says why it cannot be applied.
    pub fn apply(
        &self,
        db: &Db<'_>,
        progress: &dyn Progress,
    ) -> Result<Result<Replayed, replay::Error>, Error> {
        let replayed = replay::replay(db, &self.wal, &self.replay_start, self.until, progress);
        // If the files changed or could not be read, neither a result nor an error can be trusted.
        self.raft_files.check()?;

        match replayed {
            Err(replay::Error::Interrupted(interrupted)) => Err(interrupted.into()),
            replayed => Ok(replayed),
        }
    }
}
