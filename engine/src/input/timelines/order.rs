//! Compares two backups by their facts. Nothing here reads a file.

use std::{path::Path, time::Duration};

use super::BackupFacts;
use crate::base::time::Time;

/// Files whose times lie closer together may have got them from one copy.
const MAX_COPY_DURATION: Duration = Duration::from_secs(30 * 60);

/// The revision at which a new cluster starts.
const EMPTY_CLUSTER_REVISION: i64 = 1;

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
    /// Whether the backup is known to be the later of the two that were compared, with or without a
    /// restore between them.
    pub fn is_later(self) -> bool {
        matches!(self, Self::Later | Self::AfterRestore)
    }
}

/// Whether the file time `time` is more than [`MAX_COPY_DURATION`] after `other`. A smaller gap
/// proves nothing, because copying a folder gives its files new times in any order. Returns `false`
/// if a time is unknown.
pub(crate) fn is_clearly_later(time: Option<Time>, other: Option<Time>) -> bool {
    match (time, other) {
        (Some(time), Some(other)) => time > other.plus(MAX_COPY_DURATION),
        _ => false,
    }
}

impl BackupFacts {
    /// Says when this backup was taken, compared with `other`.
    pub fn order_to(&self, other: &Self) -> BackupOrder {
        if other.is_known_to_be_after(self) {
            BackupOrder::Earlier
        } else if !self.is_known_to_be_after(other) {
            BackupOrder::Unknown
        } else if self.shows_restore_since(&[other]) {
            BackupOrder::AfterRestore
        } else {
            BackupOrder::Later
        }
    }

    /// Whether this backup is later than `other`. Unless both times are exact, they must differ by
    /// more than a copy can explain.
    fn is_known_to_be_after(&self, other: &Self) -> bool {
        if self.has_exact_time && other.has_exact_time {
            self.time > other.time
        } else {
            is_clearly_later(self.time, other.time)
        }
    }

    /// The key that sorts backups from the oldest to the newest. If a copy has given all files one
    /// time, their paths have the dates.
    pub fn sort_key(&self) -> (Option<Time>, &Path) {
        let time_in_whole_seconds = self.time.map(Time::whole);
        (time_in_whole_seconds, &self.path)
    }

    /// Whether both backups have one cluster id, or else a member in common. Returns `None` if
    /// their facts do not say.
    pub fn is_same_cluster_as(&self, other: &Self) -> Option<bool> {
        if let (Some(cluster), Some(other_cluster)) = (self.cluster, other.cluster) {
            return Some(cluster == other_cluster);
        }
        if self.members.is_empty() || other.members.is_empty() {
            return None;
        }
        Some(!self.members.is_disjoint(&other.members))
    }

    /// The lowest revision at which the raft log of this backup can have begun, because an entry
    /// makes at most one revision. Within one log, this number never rises. More than 1 shows a
    /// restore.
    pub fn min_start_revision(&self) -> Option<i64> {
        let current_revision = self.revision?;
        let max_revisions_added_by_raft_log = self.index?;
        Some(current_revision.saturating_sub_unsigned(max_revisions_added_by_raft_log))
    }

    /// Whether this is the first backup after a restore, which begins a new raft log.
    /// `earlier_backups` are the backups that were taken before it.
    ///
    /// Each raft entry makes at most one revision. So a log began at no less than its revision
    /// minus its index, which is `min_start_revision`. A new cluster starts at 1, so a
    /// higher start shows that there was a restore at some time. It was a new one only if the start
    /// is clearly above that of every earlier backup of this cluster.
    pub fn shows_restore_since(&self, earlier_backups: &[&Self]) -> bool {
        let Some(start_revision) = self.min_start_revision() else { return false };
        let may_have_started_empty = start_revision <= EMPTY_CLUSTER_REVISION;
        if may_have_started_empty {
            return false;
        }

        let may_share_raft_log = |backup: &&Self| {
            let is_other_cluster = backup.is_same_cluster_as(self) == Some(false);
            let has_later_log = backup.min_start_revision() > self.revision;
            backup.revision.is_some() && !is_other_cluster && !has_later_log
        };
        let candidates = earlier_backups.iter().copied().filter(may_share_raft_log);
        let with_latest_log_start = candidates.max_by_key(|backup| backup.min_start_revision());
        let Some(earlier) = with_latest_log_start else { return true };

        earlier
            .max_start_revision()
            .is_some_and(|highest_without_restore| start_revision > highest_without_restore)
    }

    /// Like [`Self::shows_restore_since`], for the first copy of a raft log that is known to be new.
    /// `previous_start` is the first copy of the log before it.
    ///
    /// A second restore of one backup begins at the same revision again. A machine that was set back
    /// seems to begin lower, because each start of etcd adds entries without a revision.
    pub fn follows_restore(&self, previous_start: Option<&Self>, earlier: &[&Self]) -> bool {
        let repeats_restore = self.shows_restore_since(&[])
            && previous_start
                .is_some_and(|it| it.min_start_revision() <= self.min_start_revision());
        repeats_restore || self.shows_restore_since(earlier)
    }

    /// Returns the highest revision at which the raft log of this backup plausibly began.
    ///
    /// A restore keeps the revision and sets the index back to 1, so it raises the start by about
    /// the old index. Without a restore, the start moves only by the entries that made no revision,
    /// which are taken to be fewer than half of all.
    fn max_start_revision(&self) -> Option<i64> {
        let min_start = self.min_start_revision()?;
        let entry_count = self.index?;
        let max_without_revision = entry_count / 2;
        Some(min_start.saturating_add_unsigned(max_without_revision))
    }
}

#[cfg(test)]
mod tests {
    use super::{BackupOrder::*, *};
    use crate::base::ids::ClusterId;

    const BUMP: i64 = 1_000_000_000;
    const DAY: i64 = 86_400;

    fn taken_at(seconds: i64) -> BackupFacts {
        BackupFacts {
            time: Some(Time::from_seconds(seconds)),
            cluster: Some(ClusterId(1)),
            ..BackupFacts::default()
        }
    }

    impl BackupFacts {
        fn in_cluster(self, id: u64) -> Self {
            Self { cluster: Some(ClusterId(id)), ..self }
        }

        fn at_revision(self, revision: i64) -> Self {
            Self { revision: Some(revision), ..self }
        }

        fn at_index(self, index: u64) -> Self {
            Self { index: Some(index), ..self }
        }
    }

    #[test]
    fn two_backups_are_earlier_later_after_a_restore_or_without_an_order() {
        let exact = |facts| BackupFacts { has_exact_time: true, ..facts };
        let first = taken_at(0).at_revision(100).at_index(120);
        let restored = taken_at(0).in_cluster(2).at_revision(BUMP + 100).at_index(120);
        let unread = taken_at(DAY);
        let undated = BackupFacts { time: None, ..taken_at(0).at_revision(200).at_index(240) };

        for (case, backup, other, expected) in [
            ("the next day", taken_at(DAY).at_revision(200).at_index(240), &first, Later),
            ("the day before", taken_at(-DAY).at_revision(50).at_index(60), &first, Earlier),
            ("a copy of both", taken_at(60).at_revision(200).at_index(240), &first, Unknown),
            ("one exact time", exact(taken_at(60).at_revision(200).at_index(240)), &first, Unknown),
            (
                "two exact times",
                exact(taken_at(1).at_revision(200).at_index(240)),
                &exact(first.clone()),
                Later,
            ),
            ("equal exact times", exact(first.clone()), &exact(first.clone()), Unknown),
            ("no time", undated, &first, Unknown),
            ("a db that was not read", unread, &first, Later),
            (
                "a restore with a bump",
                taken_at(DAY).in_cluster(2).at_revision(BUMP + 90).at_index(30),
                &first,
                AfterRestore,
            ),
            (
                "a restore that keeps all ids",
                taken_at(DAY).at_revision(95).at_index(10),
                &first,
                AfterRestore,
            ),
            (
                "a copy after a restore",
                taken_at(60).in_cluster(2).at_revision(BUMP + 90).at_index(30),
                &first,
                Unknown,
            ),
            ("an empty start", taken_at(DAY).at_revision(30).at_index(40), &first, Later),
            (
                "a machine that was set back",
                taken_at(DAY).at_revision(80).at_index(95),
                &first,
                Later,
            ),
            (
                "one restored cluster",
                taken_at(DAY).in_cluster(2).at_revision(BUMP + 200).at_index(240),
                &restored,
                Later,
            ),
            (
                "its machine was set back",
                taken_at(DAY).in_cluster(2).at_revision(BUMP + 90).at_index(105),
                &restored,
                Later,
            ),
            (
                "a second restore",
                taken_at(DAY).in_cluster(3).at_revision(2 * BUMP).at_index(30),
                &restored,
                AfterRestore,
            ),
        ] {
            assert_eq!(backup.order_to(other), expected, "{case}");
            assert_eq!(other.order_to(&backup) == Earlier, expected.is_later(), "{case}, reversed");
        }
    }
}
