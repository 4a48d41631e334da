//! The point in time or the raft index at which the replay of a continuous archive ends.

use super::ArchivePosition;
use crate::{base::time::Time, input::continuous::BaseSnapshot};

/// A moment of a store. The state of a continuous archive also has the leases and users of that
/// moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Moment {
    /// Just after this revision of the newest history was written.
    Revision(i64),
    /// With every entry that may have been written by this time.
    At(Time),
    /// With the entries that were certainly written before this time.
    Before(Time),
}

/// Where a replay ends: at the first of the two, or else with the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplayGoal {
    pub index: Option<u64>,
    pub point_in_time: Option<Moment>,
}

impl ReplayGoal {
    pub(super) const LAST_ARCHIVED_ENTRY: Self = Self { index: None, point_in_time: None };

    pub(super) fn time(&self) -> Option<Time> {
        match self.point_in_time? {
            Moment::At(time) | Moment::Before(time) => Some(time),
            Moment::Revision(_) => None,
        }
    }

    pub(super) fn excludes_writes_of_uncertain_time(&self) -> bool {
        matches!(self.point_in_time, Some(Moment::Before(_)))
    }

    /// Each timeline has its own revisions and raft indexes.
    pub(super) fn is_revision_or_index(&self) -> bool {
        match self.point_in_time {
            Some(moment) => matches!(moment, Moment::Revision(_)),
            None => self.index.is_some(),
        }
    }

    pub(super) fn can_start_from(&self, base: &BaseSnapshot) -> bool {
        if self.index.is_some_and(|last_index| base.index > last_index) {
            return false;
        }

        match self.point_in_time {
            Some(Moment::Revision(wanted_revision)) => {
                // Leases, users and compactions change the db without raising its revision.
                let may_have_changes_after_wanted_revision = base.revision >= wanted_revision;
                !may_have_changes_after_wanted_revision
            }
            Some(Moment::At(time) | Moment::Before(time)) => base.time <= time,
            None => true,
        }
    }

    pub(super) fn is_reached(&self, position: &ArchivePosition) -> bool {
        if self.index.is_some_and(|last_index| position.index >= last_index) {
            return true;
        }

        match self.point_in_time {
            Some(Moment::Revision(revision)) => position.revision >= revision,
            Some(Moment::At(include_all_writes_until)) => {
                position.includes_all_commits_before > include_all_writes_until
            }
            Some(Moment::Before(exclude_all_writes_after)) => {
                let may_next_entry_be_too_late = position
                    .next_entry_time
                    .is_some_and(|next| next.latest > exclude_all_writes_after);
                position.includes_all_commits_before >= exclude_all_writes_after
                    || may_next_entry_be_too_late
            }
            None => false,
        }
    }
}
