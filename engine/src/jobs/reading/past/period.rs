//! Decides which revisions and times a WAL covers, and which changes lie in a requested period.

use serde::Serialize;

use super::{MergedChange, WalChangeDetails, WalHistory};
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
pub(crate) struct SearchedRevisions {
    /// 0 if it is unknown.
    pub revision: i64,
    /// [`i64::MIN`] if it is unknown.
    pub compact_revision: i64,
}

impl SearchedRevisions {
    /// Returns the revisions to report. `requested` is the revision of the query, where 0 is the
    /// latest, and `revision_in_db` the one at which the db was read.
    pub(crate) fn for_request(
        input: &Input,
        key_space: &KeySpace<'_>,
        requested: i64,
        revision_in_db: i64,
    ) -> Self {
        const UNKNOWN_COMPACT_REVISION: i64 = i64::MIN;
        if input.is_wal_only() {
            return Self { revision: requested, compact_revision: UNKNOWN_COMPACT_REVISION };
        }
        let wants_latest = requested == 0;
        let revision = if wants_latest { revision_in_db } else { requested };
        Self { revision, compact_revision: key_space.compact_revision() }
    }
}

/// Returns the revision at which the db is read for a question about `revision`, where 0 is the
/// latest. With `searches_wal`, that is the nearest one if only the WAL can have `revision`.
///
/// # Errors
/// If the revision is compacted or in the future.
pub(crate) fn nearest_db_revision(
    input: &Input,
    key_space: &KeySpace<'_>,
    revision: i64,
    searches_wal: bool,
) -> Result<i64, Error> {
    let has_wal = input.wal().is_some_and(|wal| wal.first_index.is_some());

    match key_space.readable(Some(revision)) {
        Err(mvcc::Error::Compacted { .. }) if has_wal && searches_wal => {
            Ok(key_space.compact_revision())
        }
        Err(error @ mvcc::Error::Compacted { .. }) if has_wal => {
            Err(input.add_context_to_mvcc_error(error).hint(Hint::Past))
        }
        Err(mvcc::Error::Future { .. }) if has_wal && searches_wal && input.has_holes() => {
            Ok(key_space.current_revision())
        }
        result => Ok(result?),
    }
}

/// The changes that an answer lists: all that may lie within these limits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ChangeFilter {
    pub first_revision: i64,
    /// 0 for the latest.
    pub last_revision: i64,
    pub since: Option<Time>,
    pub until: Option<TimeCutoff>,
}

/// The end of a period whose revision is unknown, because the input is damaged.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TimeCutoff {
    time: Time,
    /// Whether to list only the changes that are certainly earlier.
    is_strict: bool,
    max_db_revision: i64,
}

impl TimeCutoff {
    /// Returns the cutoff for the time in `reading`, if
    /// [`select_until`](crate::jobs::at::select_until) has left that time to the job.
    pub(crate) fn for_damaged_input(
        input: &Input,
        reading: &Options,
        clock: &Clock,
    ) -> Option<Self> {
        const INCLUDE_ALL_REVISIONS: i64 = i64::MAX;
        const INCLUDE_NO_REVISION: i64 = 0;

        // In an intact input, one revision limits the db and the WAL alike.
        if !input.has_holes() {
            return None;
        }

        match reading.moment? {
            Moment::At(time) => {
                let newest_possibly_written = clock.newest_by(time);
                Some(Self {
                    time,
                    is_strict: false,
                    max_db_revision: newest_possibly_written.unwrap_or(INCLUDE_ALL_REVISIONS),
                })
            }
            Moment::Before(time) => {
                let newest_certainly_written = clock.known_by(time);
                Some(Self {
                    time,
                    is_strict: true,
                    max_db_revision: newest_certainly_written.unwrap_or(INCLUDE_NO_REVISION),
                })
            }
            Moment::Revision(_) => None,
        }
    }

    /// Whether `change` is early enough. A record of the db is judged by its revision, and any
    /// other change by the time of its WAL entry.
    fn includes(&self, change: &MergedChange<'_, '_>) -> bool {
        let Some(wal_details) = change.wal_only_details() else {
            return change.record.key.revision.main <= self.max_db_revision;
        };

        if self.is_strict {
            wal_details.write_time.not_after.is_some_and(|latest| latest.time <= self.time)
        } else {
            wal_details.write_time.not_before.is_none_or(|earliest| earliest.time <= self.time)
        }
    }
}

impl ChangeFilter {
    pub(crate) fn includes(&self, change: &MergedChange<'_, '_>) -> bool {
        self.may_be_in_revision_range(change) && self.may_be_in_time_range(change)
    }

    fn may_be_in_revision_range(&self, change: &MergedChange<'_, '_>) -> bool {
        let revision = change.record.key.revision.main;
        let wal_details = change.wal_only_details();
        let lowest = wal_details.map_or(revision, WalChangeDetails::lowest_possible_revision);
        let highest = wal_details.map_or(revision, WalChangeDetails::highest_possible_revision);

        let is_open_ended = self.last_revision == 0;
        highest >= self.first_revision && (is_open_ended || lowest <= self.last_revision)
    }

    fn may_be_in_time_range(&self, change: &MergedChange<'_, '_>) -> bool {
        if let Some(since) = self.since
            && let Some(latest) =
                change.wal_details.and_then(|details| details.write_time.not_after)
            && latest.time < since
        {
            return false;
        }

        self.until.is_none_or(|until| until.includes(change))
    }
}

impl WalHistory<'_> {
    /// Returns the newest revision that was certainly written by `time`.
    pub(crate) fn newest_certainly_written(&self, time: Time) -> Option<i64> {
        let is_earlier =
            |written: Bounds| written.not_after.is_some_and(|latest| latest.time <= time);
        let last_earlier =
            self.revision_times.iter().rfind(|proven| is_earlier(proven.write_time))?;
        Some(last_earlier.revision)
    }

    /// Returns the newest revision that may have been written by `time`, or `None` if this is true
    /// for all revisions.
    pub(crate) fn newest_possibly_written(&self, time: Time) -> Option<i64> {
        let is_later =
            |written: Bounds| written.not_before.is_some_and(|earliest| earliest.time > time);
        let first_later = self.revision_times.iter().find(|proven| is_later(proven.write_time))?;
        Some(first_later.revision.saturating_sub(1))
    }

    /// Returns when `revision` was written, judging by the nearest proven revisions.
    pub(crate) fn write_time_bounds(&self, revision: i64) -> Bounds {
        let earlier = self.revision_times.iter().rfind(|proven| proven.revision <= revision);
        let later = self.revision_times.iter().find(|proven| proven.revision >= revision);
        Bounds {
            not_before: earlier.and_then(|proven| proven.write_time.not_before),
            not_after: later.and_then(|proven| proven.write_time.not_after),
        }
    }
}
