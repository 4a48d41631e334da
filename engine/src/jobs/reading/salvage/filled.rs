//! Fills the holes of a damaged db from a WAL that lacks its beginning, or is damaged itself.

use super::{MemberLog, Salvage};
use crate::{
    base::source::Source,
    error::Error,
    input::member::Committed,
    input::replay::Commit,
    input::wal_changes::is_only_voter,
    recovery::join::{Copy, Digest, Family, Files, Joined, Mending},
};

/// The db of a member with all that its WAL adds.
pub(crate) struct Filled {
    pub db: Source,
    /// Raft index of the entry after which the replay began.
    pub start: u64,
    /// Number of entries that were applied after it.
    pub replayed: u64,
    pub committed: Committed,
    /// Whether the member is the only voter and can read all of its WAL. It then commits every
    /// entry that it has.
    pub commits_every_entry: bool,
    pub mending: Mending,
}

impl Filled {
    /// Returns `None` if the WAL has none of the lost records. For a db without its consistent
    /// index, a later entry is enough.
    pub(super) fn fill_from_wal(
        salvage: &Salvage<'_>,
        wal: MemberLog<'_>,
        is_consistent_index_lost: bool,
    ) -> Result<Option<Self>, Error> {
        let Salvage { input, reading, progress, .. } = *salvage;
        let files = Files {
            path: &input.located().path,
            db: input.db_file(reading.access)?,
            digest: Digest::Absent,
            wal: Some(wal.raft),
            archived: None,
        };
        let mut readable_copies = Vec::from_iter(Copy::read(&files, progress));
        progress.go_on()?;

        let commit_index = readable_copies.iter().map(Copy::known).sum();
        if wal.commit == Commit::Known {
            for copy in &mut readable_copies {
                copy.end_at(commit_index);
            }
        }

        let Some(related_copies) = Family::all(&readable_copies).pop() else { return Ok(None) };
        let Some(newest) = related_copies.join(progress)?.into_iter().next_back() else {
            return Ok(None);
        };

        let has_records_from_wal = newest.mending.from_logs > 0;
        let has_newer_entries =
            newest.entries.last().is_some_and(|entry| entry.index > newest.start);
        let is_improvement =
            has_records_from_wal || (is_consistent_index_lost && has_newer_entries);
        Ok(is_improvement.then(|| Self::from_joined(newest, wal, commit_index)))
    }

    fn from_joined(joined: Joined<'_>, member_wal: MemberLog<'_>, commit_index: u64) -> Self {
        let count_entries_after =
            |index: u64| joined.entries.iter().filter(|entry| entry.index > index).count() as u64;
        let committed = Committed {
            entries_uncommitted: count_entries_after(commit_index),
            revision_committed: Some(joined.mending.revision_committed),
        };

        let wal = member_wal.raft.as_log();
        let is_wal_fully_readable = wal.behind.is_none();

        Self {
            db: joined.db,
            start: joined.start,
            replayed: count_entries_after(joined.start),
            committed,
            commits_every_entry: is_wal_fully_readable && is_only_voter(wal),
            mending: joined.mending,
        }
    }
}
