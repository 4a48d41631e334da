//! Compares two backups by their facts. Nothing here reads a file.

use std::{path::Path, time::Duration};

use super::BackupFacts;
use crate::base::time::Time;

/// Files whose times lie closer together may have got them from one copy.
const COPYING: Duration = Duration::from_secs(30 * 60);

/// When one backup was taken, compared with another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BackupOrder {
    Earlier,
    /// Later, and nothing shows a restore between them.
    Later,
    /// Later, and a restore has begun a new raft log between them.
    AfterRestore,
    /// Their times are unknown, or a copy may have mixed them.
    Unknown,
}

impl BackupOrder {
    /// Whether the backup is known to be the later of the two that were compared, with or without a restore between them.
    pub fn is_later(self) -> bool {
        matches!(self, Self::Later | Self::AfterRestore)
    }
}

/// Whether the file time `time` is more than [`COPYING`] after `other`. A smaller gap proves nothing, because copying a folder
/// gives its files new times in any order. Returns `false` if a time is unknown.
pub(crate) fn is_clearly_later(time: Option<Time>, other: Option<Time>) -> bool {
    time.zip(other).is_some_and(|(time, other)| time > other.plus(COPYING))
}

impl BackupFacts {
    /// When this backup was taken, compared with `other`.
    pub fn order_to(&self, other: &Self) -> BackupOrder {
        let is_after = |one: &Self, another: &Self| {
            if one.has_exact_time && another.has_exact_time {
                one.time > another.time
            } else {
                is_clearly_later(one.time, another.time)
            }
        };
        if is_after(other, self) {
            BackupOrder::Earlier
        } else if !is_after(self, other) {
            BackupOrder::Unknown
        } else if self.follows_restore(&[other]) {
            BackupOrder::AfterRestore
        } else {
            BackupOrder::Later
        }
    }

    /// The key that sorts backups from the oldest to the newest. If a copy has given all files one time, their paths have the dates.
    pub fn sort_key(&self) -> (Option<Time>, &Path) {
        (self.time.map(Time::whole), &self.path)
    }

    /// Whether both backups have one cluster id, or else a member in common. Returns `None` if their facts do not say.
    pub fn has_cluster_of(&self, other: &Self) -> Option<bool> {
        if let (Some(own), Some(theirs)) = (self.cluster, other.cluster) {
            return Some(own == theirs);
        }
        if self.members.is_empty() || other.members.is_empty() {
            return None;
        }
        Some(!self.members.is_disjoint(&other.members))
    }

    /// The lowest revision at which the raft log of this backup can have begun, because an entry makes at most one revision.
    /// Within one log, this number never rises. More than 1 shows a restore.
    pub fn lowest_start_revision(&self) -> Option<i64> {
        Some(self.revision?.saturating_sub_unsigned(self.index?))
    }

    /// Whether this is the first backup after a restore, which begins a new raft log. `earlier` are the backups that were taken before
    /// it.
    ///
    /// Each raft entry makes at most one revision. So a log began at no less than its revision minus its index, which is
    /// `lowest_start_revision`. A new cluster starts at 1, so a higher start shows that there was a restore at some time. It was a new
    /// one only if the start is clearly above that of every earlier backup of this cluster.
    pub fn follows_restore(&self, earlier: &[&Self]) -> bool {
        let Some(own_start @ 2..) = self.lowest_start_revision() else { return false };
        // A log that began above the revision of this backup cannot be the log of this backup.
        let may_share_log = |backup: &&Self| {
            backup.revision.is_some()
                && backup.has_cluster_of(self) != Some(false)
                && backup.lowest_start_revision() <= self.revision
        };
        let candidates = earlier.iter().copied().filter(may_share_log);
        let Some(closest) = candidates.max_by_key(|backup| backup.lowest_start_revision()) else {
            return true;
        };
        // A restore keeps the revision and sets the index back to 1, so it raises the start by about the old index. Without a restore,
        // the start moves only by the entries that made no revision, which are taken to be fewer than half of all.
        match (closest.lowest_start_revision(), closest.index) {
            (Some(start), Some(index)) => own_start > start.saturating_add_unsigned(index / 2),
            // Without the numbers of the earlier backup, no restore is shown.
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{BackupOrder::*, *};
    use crate::base::ids::ClusterId;

    const BUMP: i64 = 1_000_000_000;
    const DAY: i64 = 86_400;

    fn backup(seconds: i64, cluster: u64, revision: i64, index: u64) -> BackupFacts {
        BackupFacts {
            time: Some(Time::from_seconds(seconds)),
            cluster: Some(ClusterId(cluster)),
            revision: Some(revision),
            index: Some(index),
            ..BackupFacts::default()
        }
    }

    #[test]
    fn two_backups_are_earlier_later_after_a_restore_or_without_an_order() {
        let exact = |facts| BackupFacts { has_exact_time: true, ..facts };
        let (first, restored) = (backup(0, 1, 100, 120), backup(0, 2, BUMP + 100, 120));
        let unread = BackupFacts { revision: None, index: None, ..backup(DAY, 1, 0, 0) };
        let undated = BackupFacts { time: None, ..backup(0, 1, 200, 240) };
        for (what, one, other, expected) in [
            ("the next day", backup(DAY, 1, 200, 240), &first, Later),
            ("the day before", backup(-DAY, 1, 50, 60), &first, Earlier),
            ("a copy of both", backup(60, 1, 200, 240), &first, Unknown),
            ("one exact time", exact(backup(60, 1, 200, 240)), &first, Unknown),
            ("two exact times", exact(backup(1, 1, 200, 240)), &exact(first.clone()), Later),
            ("equal exact times", exact(first.clone()), &exact(first.clone()), Unknown),
            ("no time", undated, &first, Unknown),
            ("a db that was not read", unread, &first, Later),
            ("a restore with a bump", backup(DAY, 2, BUMP + 90, 30), &first, AfterRestore),
            ("a restore that keeps all ids", backup(DAY, 1, 95, 10), &first, AfterRestore),
            ("a copy after a restore", backup(60, 2, BUMP + 90, 30), &first, Unknown),
            ("an empty start", backup(DAY, 1, 30, 40), &first, Later),
            ("a machine that was set back", backup(DAY, 1, 80, 95), &first, Later),
            ("one restored cluster", backup(DAY, 2, BUMP + 200, 240), &restored, Later),
            ("its machine was set back", backup(DAY, 2, BUMP + 90, 105), &restored, Later),
            ("a second restore", backup(DAY, 3, 2 * BUMP, 30), &restored, AfterRestore),
        ] {
            assert_eq!(one.order_to(other), expected, "{what}");
            assert_eq!(other.order_to(&one) == Earlier, expected.is_later(), "{what}, reversed");
        }
    }
}
