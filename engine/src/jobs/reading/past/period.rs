//! Decides which revisions and times a WAL covers, and which changes lie in a requested period.

use serde::Serialize;

use super::{Merged, Past};
use crate::{
    base::time::Time,
    error::{Error, Hint},
    input::clock::Bounds,
    jobs::Input,
    keyspace::mvcc::{self, KeySpace},
};

/// Where the changes of a WAL begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct WalPeriod {
    /// Raft index of the first entry.
    pub first_index: u64,
    /// When that entry was written.
    #[serde(flatten)]
    pub written: Bounds,
    /// Whether the WAL has every change since the store was empty.
    pub is_complete: bool,
    /// Whether the db cannot be the result of this WAL.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub contradicts_db: bool,
}

/// Returns the revision at which the db is read for a question about `revision`, where 0 is the latest. With `past`, that is the
/// nearest one if only the WAL can have `revision`.
///
/// # Errors
/// If the revision is compacted or in the future.
pub(crate) fn db_revision(
    input: &Input,
    space: &KeySpace<'_>,
    revision: i64,
    past: bool,
) -> Result<i64, Error> {
    let has_wal = input.wal().is_some_and(|wal| wal.first_index.is_some());
    match space.readable(Some(revision)) {
        Err(mvcc::Error::Compacted { .. }) if has_wal && past => Ok(space.compact_revision()),
        Err(error @ mvcc::Error::Compacted { .. }) if has_wal => {
            Err(input.name(error).hint(Hint::Past))
        }
        Err(mvcc::Error::Future { .. }) if has_wal && past && input.has_holes() => {
            Ok(space.current_revision())
        }
        readable => Ok(readable?),
    }
}

/// The changes that an answer lists: all that may lie within these limits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Listed {
    pub first_revision: i64,
    /// 0 for the latest.
    pub last_revision: i64,
    pub since: Option<Time>,
}

impl Listed {
    pub(crate) fn has(&self, change: &Merged<'_, '_>) -> bool {
        let revision = change.record.key.revision.main;
        let (lowest, highest) = match change.only_logged() {
            Some(logged) => (logged.after.saturating_add(1), logged.before.saturating_sub(1)),
            None => (revision, revision),
        };
        let latest = change.logged.and_then(|logged| logged.written.not_after);
        let is_too_early =
            latest.zip(self.since).is_some_and(|(latest, since)| latest.time < since);
        let is_too_late = self.last_revision != 0 && lowest > self.last_revision;
        highest >= self.first_revision && !is_too_early && !is_too_late
    }
}

impl Past<'_> {
    /// Returns the newest revision that was certainly written by `time`.
    pub(crate) fn known_by(&self, time: Time) -> Option<i64> {
        let is_earlier = |written: &Bounds| written.not_after.is_some_and(|it| it.time <= time);
        self.times.iter().rfind(|(_, written)| is_earlier(written)).map(|(revision, _)| *revision)
    }

    /// Returns the newest revision that may have been written by `time`, or `None` if this is true for all revisions.
    pub(crate) fn newest_by(&self, time: Time) -> Option<i64> {
        let is_later = |written: &Bounds| written.not_before.is_some_and(|it| it.time > time);
        let (later, _) = self.times.iter().find(|(_, written)| is_later(written))?;
        Some(later.saturating_sub(1))
    }

    /// Returns when `revision` was written, by the nearest proven revisions.
    pub(crate) fn written(&self, revision: i64) -> Bounds {
        let earlier = self.times.iter().rfind(|(own, _)| *own <= revision);
        let later = self.times.iter().find(|(own, _)| *own >= revision);
        Bounds {
            not_before: earlier.and_then(|(_, written)| written.not_before),
            not_after: later.and_then(|(_, written)| written.not_after),
        }
    }
}
