//! Decides which revisions and times a WAL covers, and which changes lie in a requested period.

use serde::Serialize;

use super::{Merged, Past};
use crate::{
    base::time::Time,
    error::{Error, Hint},
    input::clock::{Bounds, Clock},
    input::member::{Moment, Options},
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
    /// Whether a change without a revision may be listed again, as a record of the damaged db.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub may_repeat_db: bool,
}

/// The revisions at the head of a list of changes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Searched {
    /// 0 if it is unknown.
    pub revision: i64,
    /// [`i64::MIN`] if it is unknown.
    pub compact_revision: i64,
}

impl Searched {
    /// `requested` is the revision of the question, where 0 is the latest, and `in_db` the one at which the db was read.
    pub(crate) fn of(input: &Input, space: &KeySpace<'_>, requested: i64, in_db: i64) -> Self {
        if input.is_wal_only() {
            return Self { revision: requested, compact_revision: i64::MIN };
        }
        let revision = if requested == 0 { in_db } else { requested };
        Self { revision, compact_revision: space.compact_revision() }
    }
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
    pub until: Option<Until>,
}

/// The end of a period whose revision is unknown, because the input is damaged.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Until {
    time: Time,
    /// Whether to list only the changes that are certainly earlier.
    is_before: bool,
    /// The last revision of the db to list.
    last_stored: i64,
}

impl Until {
    /// Returns `None` unless `reading` has a time that [`select_until`](crate::jobs::at::select_until) has left to the job.
    pub(crate) fn of(input: &Input, reading: &Options, clock: &Clock) -> Option<Self> {
        let (time, is_before, last_stored) = match reading.moment.filter(|_| input.has_holes())? {
            Moment::At(time) => (time, false, clock.newest_by(time).unwrap_or(i64::MAX)),
            Moment::Before(time) => (time, true, clock.known_by(time).unwrap_or_default()),
            Moment::Revision(_) => return None,
        };
        Some(Self { time, is_before, last_stored })
    }

    fn has(&self, change: &Merged<'_, '_>) -> bool {
        let Some(logged) = change.only_logged() else {
            return change.record.key.revision.main <= self.last_stored;
        };
        if self.is_before {
            logged.written.not_after.is_some_and(|latest| latest.time <= self.time)
        } else {
            logged.written.not_before.is_none_or(|earliest| earliest.time <= self.time)
        }
    }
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
        let is_too_late = (self.last_revision != 0 && lowest > self.last_revision)
            || self.until.is_some_and(|until| !until.has(change));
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
