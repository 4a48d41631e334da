//! Fills the holes of a damaged db from a WAL that lacks its beginning, or is damaged itself.

use super::{MemberWal, SalvageContext};
use crate::{
    base::source::Source,
    error::Error,
    input::member::Committed,
    input::replay::Commit,
    input::wal_changes::is_only_voter,
    recovery::join::{
        FileChecksum, InputFiles, JoinReport, JoinedDb, ReadableCopy, SameHistoryCopies,
    },
};

/// The db of a member with all that its WAL adds.
pub(crate) struct DbFilledFromWal {
    pub db: Source,
    /// Raft index of the entry after which the replay began.
    pub replay_start_index: u64,
    /// Number of entries that were applied after it.
    pub replayed_entry_count: u64,
    pub commit_status: Committed,
    /// Whether the member is the only voter and its whole WAL is readable. Such a member commits
    /// every entry that it has.
    pub commits_all_entries: bool,
    pub merge_report: JoinReport,
}

impl DbFilledFromWal {
    /// Joins the readable part of the db with its WAL. Returns `None` if the WAL has none of the
    /// lost records, unless the db has lost its consistent index and the WAL has later entries.
    pub(super) fn fill_from_wal(
        salvage: &SalvageContext<'_>,
        wal: MemberWal<'_>,
        is_consistent_index_lost: bool,
    ) -> Result<Option<Self>, Error> {
        let SalvageContext { input, reading, progress, .. } = *salvage;
        let files = InputFiles {
            path: &input.located().path,
            db: input.reopen_db_file(reading.access)?,
            checksum: FileChecksum::Absent,
            wal: Some(wal.raft_files),
            archived_wal: None,
        };
        let mut readable_copies = Vec::from_iter(ReadableCopy::read(&files, progress));
        progress.go_on()?;

        let commit_index = readable_copies.first().map_or(0, ReadableCopy::commit_index);
        let committed_only = wal.commit_policy == Commit::Known;
        if committed_only {
            for copy in &mut readable_copies {
                copy.drop_entries_after(commit_index);
            }
        }

        // This reuses the recovery from several members, with a group of only one.
        let Some(own_db_and_wal) = SameHistoryCopies::group_by_history(&readable_copies).pop()
        else {
            return Ok(None);
        };
        // The candidates are ordered from the oldest to the newest.
        let candidates = own_db_and_wal.join(progress)?;
        let Some(merged_db) = candidates.into_iter().next_back() else {
            return Ok(None);
        };

        let has_records_from_wal = merged_db.join_report.records_only_in_wal > 0;
        let has_newer_entries = merged_db
            .entries
            .last()
            .is_some_and(|entry| entry.index > merged_db.replay_start_index);
        let is_improvement =
            has_records_from_wal || (is_consistent_index_lost && has_newer_entries);
        Ok(is_improvement.then(|| Self::from_joined(merged_db, wal, commit_index)))
    }

    /// Describes the result of the join. Its entries after `commit_index` count as uncommitted.
    fn from_joined(merged: JoinedDb<'_>, member_wal: MemberWal<'_>, commit_index: u64) -> Self {
        let count_entries_after =
            |index: u64| merged.entries.iter().filter(|entry| entry.index > index).count() as u64;
        let committed = Committed {
            entries_uncommitted: count_entries_after(commit_index),
            revision_committed: Some(merged.join_report.revision_committed),
        };

        let wal = member_wal.raft_files.as_log();
        let is_wal_fully_readable = wal.behind.as_ref().is_none();

        Self {
            db: merged.db,
            replay_start_index: merged.replay_start_index,
            replayed_entry_count: count_entries_after(merged.replay_start_index),
            commit_status: committed,
            commits_all_entries: is_wal_fully_readable && is_only_voter(wal),
            merge_report: merged.join_report,
        }
    }
}
