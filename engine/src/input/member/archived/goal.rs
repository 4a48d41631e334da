//! The point in time or the raft index at which the replay of a continuous archive ends.

use super::ArchivePosition;
use crate::{base::time::Time, input::continuous::BaseSnapshot};

/// Names a point in the history of a store. The state of a continuous archive also has the leases
/// and users of that moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Moment {
    /// The state just after this revision of the newest history was written.
    Revision(i64),
    /// The state with every entry that may have been written by this time.
    At(Time),
    /// The state with the entries that were certainly written before this time.
    Before(Time),
}

/// Where a replay ends: at the raft index or the point in time, whichever comes first. Without
/// either, it ends with the last archived entry.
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

    /// Whether a write must be left out if it may be later than the wanted time.
    pub(super) fn excludes_uncertain_writes(&self) -> bool {
        matches!(self.point_in_time, Some(Moment::Before(_)))
    }

    /// Whether the goal is a revision or a raft index, and so only has a meaning within one
    /// timeline.
    pub(super) fn is_revision_or_index(&self) -> bool {
        match self.point_in_time {
            Some(moment) => matches!(moment, Moment::Revision(_)),
            None => self.index.is_some(),
        }
    }

    /// Whether `base` contains nothing that lies beyond the goal.
    pub(super) fn can_start_from(&self, base: &BaseSnapshot) -> bool {
        if self.index.is_some_and(|last_index| base.index > last_index) {
            return false;
        }

        match self.point_in_time {
            Some(Moment::Revision(wanted_revision)) => {
                // Leases, users and compactions change the db without raising its revision.
                let may_be_too_new = base.revision >= wanted_revision;
                !may_be_too_new
            }
            Some(Moment::At(time) | Moment::Before(time)) => base.time <= time,
            None => true,
        }
    }

    /// Whether the replay must stop at `position`.
    pub(super) fn is_reached(&self, position: &ArchivePosition) -> bool {
        if self.index.is_some_and(|last_index| position.index >= last_index) {
            return true;
        }

        match self.point_in_time {
            Some(Moment::Revision(revision)) => position.revision >= revision,
            Some(Moment::At(time)) => position.includes_all_commits_before > time,
            Some(Moment::Before(time)) => {
                let may_next_entry_be_too_late =
                    position.next_entry_time.is_some_and(|next| next.latest > time);
                position.includes_all_commits_before >= time || may_next_entry_be_too_late
            }
            None => false,
        }
    }
}
