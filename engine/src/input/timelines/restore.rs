//! Recognises the restore that began the timeline of a db, whichever program ran it.

use std::fmt;

use serde::Serialize;

use crate::{
    base::time::Time,
    formats::wal::EntryProposer,
    formats::{
        pb::wire::EntryRef,
        wal::{Log, LoggedEntry},
    },
    keyspace::{
        mvcc::{Error, KeySpace},
        schema::{MetaRecords, Store},
    },
};

/// The restore that began a timeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Restore {
    /// When etcd first started on the restored data. `None` if it has not started yet, or if the
    /// beginning of its WAL is gone.
    pub first_start: Option<Time>,
    /// The revision to which the restore was bumped, or `None` if it was not bumped.
    pub bumped_to: Option<i64>,
    /// The timeline began at this revision or at a later one.
    pub min_start_revision: i64,
}

impl Restore {
    /// Returns the restore that began the timeline of a db and its WAL, or `None` if nothing shows
    /// one.
    pub(crate) fn in_db(store: &Store<'_>, wal: Option<&Log<'_>>) -> Result<Option<Self>, Error> {
        let keys = KeySpace::open(store)?;
        let index = MetaRecords::read(store)?.0.consistent_index;
        let Some(index) = index.filter(|index| *index > 0) else { return Ok(None) };

        // Each entry makes at most one revision, and those of a server's start make none.
        let restored_wal = wal.filter(|wal| wal.restored().is_some() && wal.behind.is_none());
        let may_write =
            |it: &&LoggedEntry<'_>| !it.entry.data.is_empty() && !it.may_concern_cluster();
        let max_revisions = restored_wal
            .map_or(index, |wal| index.min(wal.entries.iter().filter(may_write).count() as u64));
        let min_start_revision = keys.current_revision().saturating_sub_unsigned(max_revisions);
        if restored_wal.is_none() && min_start_revision <= 1 {
            return Ok(None);
        }

        let bumped_to = keys.bump_since(min_start_revision)?;
        // A program that converts other data into a snapshot leaves a high revision too.
        let is_shown = wal.is_some() || bumped_to.is_some();
        let first_start = restored_wal
            .and_then(|wal| Self::latest_possible_time(wal.entries.iter().map(|it| it.entry)));
        Ok(is_shown.then_some(Self {
            first_start,
            bumped_to,
            min_start_revision: bumped_to.unwrap_or(min_start_revision.max(1)),
        }))
    }

    /// Returns the time in the id of the first request in `entries`. Their timeline had begun by
    /// then.
    pub(crate) fn latest_possible_time<'e>(
        entries: impl IntoIterator<Item = EntryRef<'e>>,
    ) -> Option<Time> {
        let logged = entries.into_iter().map(|entry| LoggedEntry { entry, segment: 0, offset: 0 });
        logged.filter_map(|logged| EntryProposer::of_entry(&logged).id).map(|id| id.time()).next()
    }
}

/// Continues a sentence that begins with "restored".
impl fmt::Display for Restore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.bumped_to {
            Some(revision) => write!(f, "with a bump to revision {revision}")?,
            None => write!(f, "without a bump, at revision {} or later", self.min_start_revision)?,
        }
        match self.first_start {
            Some(time) => write!(f, ", and first started at {}", time.whole()),
            None => Ok(()),
        }
    }
}
