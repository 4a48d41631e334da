//! Chooses among the backups of one cluster by their facts. It reads no file.

use std::collections::BTreeSet;

use crate::{
    input::shelf::{Suspect, day_in_file_name},
    input::timelines::BackupFacts,
    recovery::ledger::{RevisionDropCause, SkipCause, WhyNotChosen},
};

/// Backups in the order in which they were taken. The methods name a backup by its position.
pub(super) struct Timeline<'t> {
    pub backups: Vec<&'t BackupFacts>,
    /// The positions of the backups that were tried and turned out to be unusable.
    pub unusable: BTreeSet<usize>,
}

impl Timeline<'_> {
    /// Whether the backup at `position` has a lower revision than the one before it because the
    /// cluster was restored: it is clearly later, and its raft index shows a new log. Backups
    /// without a known revision, or whose names mark their member as corrupt or cut off, are
    /// ignored.
    fn dropped_by_restore(&self, position: usize) -> bool {
        let is_reliable =
            |backup: &BackupFacts| backup.revision.is_some() && Suspect::of(&backup.path).is_none();
        let (backup, earlier) = (self.backups[position], &self.backups[..position]);
        let Some(previous) = earlier.iter().rfind(|other| is_reliable(other)) else { return false };
        is_reliable(backup)
            && backup.revision < previous.revision
            && backup.order_to(previous).is_later()
            && backup.shows_restore_since(earlier)
    }

    /// The position of the first backup after the last restore that lowered the revision, or 0 if
    /// there was none.
    pub fn present_history_start(&self) -> usize {
        let mut positions = 0..self.backups.len();
        positions.rfind(|position| self.dropped_by_restore(*position)).unwrap_or_default()
    }

    /// The position of the best backup that has not proven unusable.
    ///
    /// The criteria are, in this order: its member had no alarm CORRUPT; it lies at or after the
    /// position `start`, where the wanted history begins; its revision; its raft index; and its
    /// time. A backup whose revision or index was not read counts as just after the one before it.
    pub fn with_highest_revision(&self, start: usize) -> Option<usize> {
        let (mut revision, mut best) = (None, None);
        for (position, backup) in self.backups.iter().enumerate() {
            revision = backup.revision.or(revision);
            if !self.unusable.contains(&position) {
                let is_trusted = !self.is_from_corrupt_member(position);
                let index = backup.index.unwrap_or(u64::MAX);
                best = best.max(Some((is_trusted, position >= start, revision, index, position)));
            }
        }
        best.map(|(.., position)| position)
    }

    /// The position of the latest usable backup that `is_wanted`. One from a member with the alarm
    /// CORRUPT is only taken if there is no other; among equals, `max_by_key` returns the last.
    pub fn latest_wanted(&self, is_wanted: impl Fn(&BackupFacts) -> bool) -> Option<usize> {
        let usable = (0..self.backups.len()).filter(|position| !self.unusable.contains(position));
        let wanted = usable.filter(|position| is_wanted(self.backups[*position]));
        wanted.max_by_key(|position| !self.is_from_corrupt_member(*position))
    }

    /// Whether the backup at `position` is marked as from a corrupt or diverged member. Such a
    /// backup is the last resort.
    fn is_from_corrupt_member(&self, position: usize) -> bool {
        Suspect::of(&self.backups[position].path).is_some_and(Suspect::is_damage)
    }

    /// Says why the backup at `position` was not taken for the recovery, given that the one at
    /// `taken` was. The check for lost writes decides by this reason how much of it to compare with
    /// the recovered state.
    ///
    /// Revisions only rise within one history, so a backup is judged by the next one. If it has no
    /// next one, or its revision is unknown, it is judged by the one that was taken. If nothing
    /// else applies, it may be newer, and must be compared in full.
    pub fn why_not_chosen(&self, position: usize, taken: usize) -> WhyNotChosen {
        let (backup, chosen) = (self.backups[position], self.backups[taken]);
        if self.unusable.contains(&position) {
            return WhyNotChosen::Unusable(backup.clone());
        }
        if backup.revision.is_some()
            && let Some(next) = self.next_reliable(position, taken)
        {
            return self.compare_with_next(position, next, taken);
        }

        if chosen.order_to(backup).is_later() {
            return WhyNotChosen::Skipped(SkipCause::OlderByTime);
        }
        match (chosen.revision, backup.revision) {
            (Some(from), Some(to)) if to < from => {
                // Another member may lag, so only the same member shows a step back.
                let has_same_sender = backup.sender.is_some() && backup.sender == chosen.sender;
                let cause = if has_same_sender && backup.time > chosen.time {
                    RevisionDropCause::MemberRollback
                } else {
                    unexplained_drop_cause(chosen, backup)
                };
                WhyNotChosen::NextToRevisionDrop { from, to, cause }
            }
            (_, None) if backup.is_db_read => WhyNotChosen::Unusable(backup.clone()),
            _ => WhyNotChosen::PossiblyNewerThanChosen,
        }
    }

    /// The position of the first backup after `position` that is usable and has a known revision. A
    /// backup whose name marks its member as corrupt or cut off does not count, unless it is the
    /// one that was `taken`, because its revision says nothing about the cluster.
    fn next_reliable(&self, position: usize, taken: usize) -> Option<usize> {
        (position + 1..self.backups.len()).find(|next| {
            let backup = self.backups[*next];
            (*next == taken || Suspect::of(&backup.path).is_none())
                && !self.unusable.contains(next)
                && backup.revision.is_some()
        })
    }

    /// Says why the backup at `position` was not taken, by comparing it with the next one, at
    /// `next_position`; both have a known revision. `taken` is the position of the backup that was
    /// taken.
    ///
    /// There are four outcomes. The revision falls between the two. Or it rises, but their order is
    /// unknown; with equal revisions, the order does not matter. Or a restore lies between them,
    /// which makes a comparison pointless. Or it is simply an earlier backup.
    fn compare_with_next(
        &self,
        position: usize,
        next_position: usize,
        taken: usize,
    ) -> WhyNotChosen {
        let (backup, next) = (self.backups[position], self.backups[next_position]);
        let (from, to) = (backup.revision.unwrap_or_default(), next.revision.unwrap_or_default());
        let is_certainly_earlier = backup.has_exact_time
            || (backup.path < next.path && day_in_file_name(&backup.path).is_some())
            || next.order_to(backup).is_later()
            || self.backups[taken].order_to(backup).is_later();

        if to < from {
            let cause = if next_position <= taken && self.dropped_by_restore(next_position) {
                RevisionDropCause::Restore
            } else {
                unexplained_drop_cause(backup, next)
            };
            WhyNotChosen::NextToRevisionDrop { from, to, cause }
        } else if from < to && !is_certainly_earlier {
            WhyNotChosen::LowerRevisionOfUnknownAge(backup.clone())
        } else if next.shows_restore_since(&self.backups[..next_position]) {
            WhyNotChosen::Skipped(SkipCause::BeforeRestore)
        } else {
            WhyNotChosen::Earlier { facts: backup.clone(), next: Box::new(next.clone()) }
        }
    }
}

/// Says why the revision goes backwards from the backup `higher` to the next one, `lower`, if no
/// restore explains it. If `lower` is clearly later, the cluster really went back, for an `Unknown`
/// reason. Otherwise copying may have changed the files' times, and so their order
/// (`UnreliableFileTimes`).
fn unexplained_drop_cause(higher: &BackupFacts, lower: &BackupFacts) -> RevisionDropCause {
    if lower.order_to(higher).is_later() {
        RevisionDropCause::Unknown
    } else {
        RevisionDropCause::UnreliableFileTimes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::{ids::ClusterId, time::Time};

    /// Each backup has its cluster, revision and index.
    #[test]
    fn only_a_restore_abandons_a_history() {
        const BUMP: i64 = 1_000_000_000;
        for (what, backups, present) in [
            ("a new token", [(1, 100, 120), (2, 9 * BUMP, 30), (3, BUMP, 30)], 2),
            ("a lower bump", [(1, 100, 120), (1, 9 * BUMP, 30), (1, BUMP, 30)], 2),
            ("no bump", [(1, 100, 120), (1, 200, 240), (1, 130, 40)], 2),
            ("an empty start", [(2, 100, 20), (2, 200, 140), (1, 30, 40)], 0),
            ("an image", [(1, 100, 120), (1, 200, 240), (1, 130, 155)], 0),
            (
                "an image of a restored node",
                [(2, BUMP + 100, 120), (2, BUMP + 200, 240), (2, BUMP + 90, 105)],
                0,
            ),
            (
                "an image from before a recovery",
                [(2, BUMP + 100, 120), (3, 2 * BUMP, 30), (2, BUMP + 130, 155)],
                0,
            ),
        ] {
            for (seconds, present) in [(86_400, present), (1, 0)] {
                let backups =
                    Vec::from_iter((0..).zip(backups).map(|(day, (id, revision, index))| {
                        BackupFacts {
                            time: Some(Time::from_seconds(day * seconds)),
                            cluster: Some(ClusterId(id)),
                            revision: Some(revision),
                            index: Some(index),
                            ..BackupFacts::default()
                        }
                    }));
                let timeline =
                    Timeline { backups: backups.iter().collect(), unusable: BTreeSet::new() };
                assert_eq!(timeline.present_history_start(), present, "{what}, {seconds} s apart");
            }
        }
    }

    /// In the revisions, 0 is unknown, and a negative one is damaged. The roles are taken, skipped, unusable, fall and later.
    #[test]
    fn only_the_ends_of_histories_are_read() {
        for (revisions, expected) in [
            (&[10, 20, 30][..], "ssT"),
            (&[10, 20, 20], "ssT"),
            (&[10, 20, -30], "sTu"),
            (&[10, 900, 5, 8], "sTsf"),
            (&[10, 90, 5, 800], "sfsT"),
            (&[10, -900, 5], "Tuf"),
            (&[0, 0, 0], "ssT"),
            (&[0, 30, 0], "ssT"),
            (&[90, 5, 0], "Tfl"),
        ] {
            let facts = |(revision, day): (&i64, i64)| BackupFacts {
                time: Some(Time::from_seconds(day * 86_400)),
                revision: Some(revision.abs()).filter(|it| *it > 0),
                ..BackupFacts::default()
            };
            let backups = Vec::from_iter(revisions.iter().zip(0..).map(facts));
            let unusable = (0..revisions.len()).filter(|at| revisions[*at] < 0).collect();
            let timeline = Timeline { backups: backups.iter().collect(), unusable };
            let taken = timeline.with_highest_revision(0).unwrap();
            let roles = (0..revisions.len()).map(|at| match timeline.why_not_chosen(at, taken) {
                _ if at == taken => 'T',
                WhyNotChosen::Skipped(_) | WhyNotChosen::Earlier { .. } => 's',
                WhyNotChosen::Unusable(_) => 'u',
                WhyNotChosen::NextToRevisionDrop { .. } => 'f',
                WhyNotChosen::PossiblyNewerThanChosen
                | WhyNotChosen::LowerRevisionOfUnknownAge(_) => 'l',
            });
            assert_eq!(String::from_iter(roles), expected, "{revisions:?}");
        }
    }
}
