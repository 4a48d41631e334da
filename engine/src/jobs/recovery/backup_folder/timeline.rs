//! Chooses among the backups of one cluster by what they say about themselves. It reads no file.

use std::collections::BTreeSet;

use crate::input::member::{FallCause, SiblingRole, Stated};
use crate::input::shelf::{Suspect, named_day};

/// Backups in the order in which they were taken.
pub(super) struct Timeline<'t> {
    pub backups: Vec<&'t Stated>,
    /// The positions of those that were tried in vain.
    pub unusable: BTreeSet<usize>,
}

impl Timeline<'_> {
    /// Whether the revision fell to the backup at `at` because of a restore.
    fn is_restored(&self, at: usize) -> bool {
        let counts = |it: &&&Stated| it.revision.is_some() && Suspect::of(&it.path).is_none();
        let (earlier, later) = self.backups.split_at(at);
        later.first().filter(counts).zip(earlier.iter().rfind(counts)).is_some_and(|(one, last)| {
            one.revision < last.revision
                && one.is_surely_after(last)
                && one.follows_restore(earlier)
        })
    }

    /// The position of the first backup after the last such restore, or 0.
    pub fn present(&self) -> usize {
        (0..self.backups.len()).rfind(|at| self.is_restored(*at)).unwrap_or_default()
    }

    /// The position of the highest revision, if possible not before `from`. A backup that states none counts as just after the one
    /// before it.
    pub fn highest(&self, from: usize) -> Option<usize> {
        let ranks = self.backups.iter().scan(None, |last, one| {
            *last = one.revision.or(*last);
            Some(*last)
        });
        let usable = ranks.zip(0..).filter(|(_, at)| !self.unusable.contains(at));
        let index = |at: usize| self.backups.get(at).and_then(|one| one.index).unwrap_or(u64::MAX);
        usable
            .max_by_key(|(rank, at)| (!self.is_corrupt(*at), *at >= from, *rank, index(*at), *at))
            .map(|(_, at)| at)
    }

    /// The position of the latest backup that `is_wanted`.
    pub fn latest(&self, is_wanted: impl Fn(&Stated) -> bool) -> Option<usize> {
        let all = self.backups.iter().enumerate();
        let wanted = all.filter(|(at, one)| !self.unusable.contains(at) && is_wanted(one));
        wanted.map(|(at, _)| at).max_by_key(|at| !self.is_corrupt(*at))
    }

    /// The backup of a corrupt member is the last resort.
    fn is_corrupt(&self, at: usize) -> bool {
        self.backups.get(at).is_some_and(|one| Suspect::of(&one.path) == Some(Suspect::Corrupt))
    }

    /// What becomes of the backup at `at` if that at `taken` is the input. Revisions only rise within one history, so the last
    /// backup before each fall stands for all before it.
    pub fn role(&self, at: usize, taken: usize) -> Option<SiblingRole> {
        let (one, chosen) =
            (self.backups.get(at).filter(|_| at != taken)?, self.backups.get(taken)?);
        let later = self.backups.iter().enumerate().skip(at + 1);
        // The low revision of a member that was cut off is no fall, and a corrupt one stands for no other.
        let later = later.filter(|(at, it)| *at == taken || Suspect::of(&it.path).is_none());
        let next = later
            .filter(|(at, _)| !self.unusable.contains(at))
            .find_map(|(at, it)| Some((at, it, it.revision?)));
        let unless_copied =
            |is_sure: bool| if is_sure { FallCause::Unknown } else { FallCause::Order };
        let is_in_order = |next: &Stated| {
            one.is_dated
                || (one.path < next.path && named_day(&one.path).is_some())
                || next.is_surely_after(one)
                || chosen.is_surely_after(one)
        };
        Some(match (one.revision, next, chosen.revision) {
            _ if self.unusable.contains(&at) => SiblingRole::Unusable(Stated::clone(one)),
            (Some(from), Some((after, next, to)), _) if to < from => {
                let is_restore = after <= taken && self.is_restored(after);
                let cause = if is_restore {
                    FallCause::Restore
                } else {
                    unless_copied(next.is_surely_after(one))
                };
                SiblingRole::Fall { from, to, cause }
            }
            (Some(from), Some((_, next, to)), _) if from < to && !is_in_order(next) => {
                SiblingRole::Unordered(Stated::clone(one))
            }
            (Some(_), Some((after, next, _)), _)
                if !next.follows_restore(self.backups.get(..after)?) =>
            {
                SiblingRole::Earlier {
                    own: Stated::clone(one),
                    next: Box::new(Stated::clone(next)),
                }
            }
            (Some(_), Some(_), _) => SiblingRole::Skipped(
                "it was not read, because the next backup follows a restore and has at least its revision",
            ),
            _ if chosen.is_surely_after(one) => {
                SiblingRole::Skipped("it was not compared, because it is older by its time")
            }
            (Some(to), None, Some(from)) if to < from => {
                // Another member may lag.
                let is_back =
                    one.member.is_some() && one.member == chosen.member && one.time > chosen.time;
                let cause = if is_back {
                    FallCause::StepBack
                } else {
                    unless_copied(one.is_surely_after(chosen))
                };
                SiblingRole::Fall { from, to, cause }
            }
            (None, ..) if one.is_read => SiblingRole::Unusable(Stated::clone(one)),
            _ => SiblingRole::Later,
        })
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
                    Vec::from_iter((0..).zip(backups).map(|(day, (id, revision, index))| Stated {
                        time: Some(Time::from_seconds(day * seconds)),
                        cluster: Some(ClusterId(id)),
                        revision: Some(revision),
                        index: Some(index),
                        ..Stated::default()
                    }));
                let timeline =
                    Timeline { backups: backups.iter().collect(), unusable: BTreeSet::new() };
                assert_eq!(timeline.present(), present, "{what}, {seconds} s apart");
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
            let stated = |(revision, day): (&i64, i64)| Stated {
                time: Some(Time::from_seconds(day * 86_400)),
                revision: Some(revision.abs()).filter(|it| *it > 0),
                ..Stated::default()
            };
            let backups = Vec::from_iter(revisions.iter().zip(0..).map(stated));
            let unusable = (0..revisions.len()).filter(|at| revisions[*at] < 0).collect();
            let timeline = Timeline { backups: backups.iter().collect(), unusable };
            let taken = timeline.highest(0).unwrap();
            let roles = (0..revisions.len()).map(|at| match timeline.role(at, taken) {
                None => 'T',
                Some(
                    SiblingRole::Skipped(_) | SiblingRole::Foreign(_) | SiblingRole::Earlier { .. },
                ) => 's',
                Some(SiblingRole::Unusable(_)) => 'u',
                Some(SiblingRole::Fall { .. }) => 'f',
                Some(SiblingRole::Later | SiblingRole::Unordered(_)) => 'l',
            });
            assert_eq!(String::from_iter(roles), expected, "{revisions:?}");
        }
    }
}
