//! Describes which changes a job needs from an archive, and where the merged history begins.

use std::{fmt, sync::Arc, time::Duration};

use super::{ArchivePosition, ReplayStart, position::TimedRevisions};
use crate::{
    base::{progress::Progress, time::Time},
    input::{continuous::MIN_CLOCK_JUMP, member::Opened},
};

/// A base is dated when it has arrived, so the entries that follow it may be this much older.
const MAX_SNAPSHOT_TRANSFER_TIME: Duration = Duration::from_secs(600);

/// Tells whether a job needs the changes of a key.
pub(crate) type KeyFilter = Box<dyn Fn(&[u8]) -> bool>;

/// Creates a [`KeyFilter`] from the newest state, or returns `None` to keep all keys.
type KeyFilterFactory = dyn Fn(&Arc<Opened>, &dyn Progress) -> Option<KeyFilter> + Send + Sync;

/// The changes that a job needs. It may get more.
#[derive(Clone, Default)]
pub(crate) struct WantedChanges {
    /// The first revision.
    pub first_revision: i64,
    /// The earliest time.
    pub since: Option<Time>,
    /// Chooses the keys by the newest state. Without a filter, all are kept.
    pub key_filter: Option<Arc<KeyFilterFactory>>,
    /// Whether to keep the recent records of all keys in the oldest base. Its revisions have no
    /// measured times, and other keys may show them.
    pub dates_changes_by_other_keys: bool,
}

impl fmt::Debug for WantedChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Changes")
            .field("from", &self.first_revision)
            .field("since", &self.since)
            .finish_non_exhaustive()
    }
}

impl WantedChanges {
    /// Requests the changes of the keys that `is_wanted` accepts, whatever the state is.
    pub fn of_keys(is_wanted: impl Fn(&[u8]) -> bool + Clone + Send + Sync + 'static) -> Self {
        let make_filter = move |_: &Arc<Opened>, _: &dyn Progress| -> Option<KeyFilter> {
            Some(Box::new(is_wanted.clone()))
        };
        Self { key_filter: Some(Arc::new(make_filter)), ..Self::default() }
    }

    /// Whether the wanted changes begin after the base of `start`, by their revision or by their
    /// time.
    pub(super) fn begin_after_base(&self, start: &ReplayStart) -> bool {
        start.base_snapshot.revision < self.first_revision
            || self.since.is_some_and(|since| start.snapshot_received_at() < since)
    }
}

/// Describes a key history that was merged from several base snapshots.
#[derive(Clone, Debug)]
pub(crate) struct MergedKeyHistory {
    /// Revision of the first base that was read.
    pub base_revision: i64,
    pub(super) base_received_at: Time,
    /// The last state with all its keys, if the changes are only those of some.
    pub unfiltered_state: Option<Arc<Opened>>,
}

impl ArchivePosition {
    /// Returns the revision up to which all changes in the merged history are certainly earlier
    /// than `time`. Returns `None` if there is no such history, or its first base is not earlier.
    pub fn last_revision_before(&self, time: Time) -> Option<i64> {
        let MergedKeyHistory { base_revision, base_received_at, .. } =
            *self.merged_key_history.as_ref()?;
        if base_received_at >= time {
            return None;
        }

        let mut last_revision = base_revision;
        let mut previous_write_not_before = base_received_at.minus(MAX_SNAPSHOT_TRANSFER_TIME);
        for TimedRevisions { revisions, written } in self.revision_times.iter() {
            // Once the clock has run backwards, the later times prove nothing.
            let has_clock_run_backwards =
                previous_write_not_before.since(written.latest) > MIN_CLOCK_JUMP;
            let may_be_too_late = written.latest >= time;
            if may_be_too_late || has_clock_run_backwards {
                break;
            }
            last_revision = *revisions.end();
            previous_write_not_before = written.earliest;
        }
        Some(last_revision)
    }

    /// The time at which the archive ends, if that is before `time`.
    pub fn end_before(&self, time: Time) -> Option<Time> {
        let is_at_end_of_archive = self.next_entry_time.is_none();
        (is_at_end_of_archive && self.includes_all_commits_before < time)
            .then_some(self.includes_all_commits_before)
    }
}
