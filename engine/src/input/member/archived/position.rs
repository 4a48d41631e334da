//! How far the replay of a continuous archive has come, and when its revisions were written.

use std::{ops::RangeInclusive, sync::Arc, time::Duration};

use super::{Moment, changes::MergedKeyHistory, gap::UndatedWrites, requests::ArchivedRequest};
use crate::{
    base::time::Time,
    input::{continuous::WalArchiverRun, datadir::RaftIdentity},
};

/// A state that may be further from the requested time gets a warning.
const TIME_TOLERANCE: Duration = Duration::from_secs(2);

/// The bounds of the time at which something was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TimeWindow {
    pub earliest: Time,
    pub latest: Time,
}

/// Consecutive revisions that were written within the same time window.
#[derive(Clone, Debug)]
pub(super) struct TimedRevisions {
    pub revisions: RangeInclusive<i64>,
    pub written: TimeWindow,
}

/// The point in time of a continuous archive that a state shows.
#[derive(Clone, Debug)]
pub(crate) struct ArchivePosition {
    pub requested_point_in_time: Option<Moment>,
    pub identity: Option<RaftIdentity>,
    /// Raft index of its last entry.
    pub index: u64,
    pub revision: i64,
    /// No timeline of the archive has a higher revision.
    pub highest_revision: i64,
    /// Number of entries after the base.
    pub applied_entries: u64,
    /// The compacted revision of the base. The state still has all later records.
    pub base_compact_revision: i64,
    /// Set if the state has the changes of several bases.
    pub merged_key_history: Option<MergedKeyHistory>,
    pub(super) revision_times: Arc<Vec<TimedRevisions>>,
    /// In the order of their revisions. They are only kept for a job that lists changes.
    pub requests: Arc<Vec<ArchivedRequest>>,
    /// When its last entry was written, unless that is in the base.
    pub(super) last_entry_time: Option<TimeWindow>,
    /// When the next entry was written, if that was read.
    pub(super) next_entry_time: Option<TimeWindow>,
    /// No later entry was committed before this time.
    pub(super) includes_all_commits_before: Time,
    /// Whether the requested time lies in a short pause between two archivers.
    pub(super) was_archiver_stopped: bool,
    /// The writes that may lie on either side of the requested time.
    pub undated_writes: Arc<UndatedWrites>,
    /// The damage that ended the replay before its goal.
    pub damage: Option<String>,
    /// Names the first entry whose time runs backwards, if no known step of a clock explains it.
    pub backwards_clock_warning: Option<String>,
    /// All runs of the archive, the oldest first.
    pub archiver_runs: Arc<[WalArchiverRun]>,
    /// Whether the archive ends before the wanted time, and a WAL goes on, whose entries have no
    /// measured times.
    pub wal_may_overshoot: bool,
}

impl ArchivePosition {
    /// Whether it is unknown on which side of the requested `time` a write in `window` lies. The
    /// short interval at which a running archiver looks at the WAL does not count.
    pub(super) fn is_undated(&self, window: TimeWindow, time: Time) -> bool {
        let is_wide = window.latest.since(window.earliest) > TIME_TOLERANCE;
        (window.earliest..window.latest).contains(&time) && (is_wide || self.was_archiver_stopped)
    }
    /// Whether commits from clearly before `time` may be missing.
    pub(super) fn falls_short_of(&self, time: Time) -> bool {
        time.since(self.includes_all_commits_before) > TIME_TOLERANCE
    }

    /// Returns the newest revision that was certainly written by `time`, which must not be before
    /// the base.
    pub fn last_revision_written_by(&self, time: Time) -> i64 {
        let first_uncertain = self.revision_times.iter().find(|timed| timed.written.latest > time);
        first_uncertain.map_or(self.revision, |timed| timed.revisions.start() - 1)
    }

    /// Returns the earliest and the latest time at which `revision` can have been written, unless
    /// it is in the base.
    pub fn write_time_bounds(&self, revision: i64) -> Option<(Time, Time)> {
        let position =
            self.revision_times.partition_point(|timed| *timed.revisions.end() < revision);
        let TimedRevisions { revisions, written } = self.revision_times.get(position)?;
        revisions.contains(&revision).then_some((written.earliest, written.latest))
    }
}
