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
    /// Whether the member is the only voter and can read all of its WAL. It then commits every entry that it has.
    pub commits_alone: bool,
    pub mending: Mending,
}

impl Filled {
    /// Returns `None` if the WAL has none of the lost records. For a db that `lacks_index`, a later entry is enough.
    pub(super) fn of(
        salvage: &Salvage<'_>,
        wal: MemberLog<'_>,
        lacks_index: bool,
    ) -> Result<Option<Self>, Error> {
        let Salvage { input, reading, progress, .. } = *salvage;
        let files = Files {
            path: &input.located().path,
            db: input.db_file(reading.access)?,
            digest: Digest::Absent,
            wal: Some(wal.raft),
            archived: None,
        };
        let mut copies = Vec::from_iter(Copy::read(&files, progress));
        progress.go_on()?;
        let known = copies.iter().map(Copy::known).sum();
        if wal.commit == Commit::Known {
            copies.iter_mut().for_each(|copy| copy.end_at(known));
        }
        let joined = Family::all(&copies).pop().map(|family| family.join(progress)).transpose()?;
        let goes_on = |it: &Joined<'_>| it.entries.last().is_some_and(|last| last.index > it.start);
        let newest = joined
            .into_iter()
            .flatten()
            .next_back()
            .filter(|it| it.mending.from_logs > 0 || (lacks_index && goes_on(it)));
        Ok(newest.map(|Joined { db, entries, start, mending, .. }| {
            let after =
                |index: u64| entries.iter().filter(|entry| entry.index > index).count() as u64;
            let committed = Committed {
                entries_uncommitted: after(known),
                revision_committed: Some(mending.revision_committed),
            };
            let log = wal.raft.as_log();
            let commits_alone = log.behind.is_none() && is_only_voter(log);
            Self { db, start, replayed: after(start), committed, commits_alone, mending }
        }))
    }
}
