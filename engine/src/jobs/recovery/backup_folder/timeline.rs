//! Chooses among the backups of one cluster by what they say about themselves. It reads no file.

use std::collections::BTreeSet;

use crate::input::member::{Sibling, SiblingRole, Stated};
use crate::input::shelf::Suspect;

/// Backups in the order in which they were taken.
pub(super) struct Timeline<'t> {
    pub backups: Vec<&'t Stated>,
    /// The positions of those that were tried in vain.
    pub unusable: BTreeSet<usize>,
}

impl Timeline<'_> {
    /// The position of the highest revision. A backup that states none counts as just after the one before it.
    pub fn highest(&self) -> Option<usize> {
        let ranks = self.backups.iter().scan(None, |last, one| {
            *last = one.revision.or(*last);
            Some(*last)
        });
        let usable = ranks.zip(0..).filter(|(_, at)| !self.unusable.contains(at));
        let index = |at: usize| self.backups.get(at).and_then(|one| one.index).unwrap_or(u64::MAX);
        usable
            .max_by_key(|(rank, at)| (!self.is_corrupt(*at), *rank, index(*at), *at))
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
        let next =
            later.filter(|(at, _)| !self.unusable.contains(at)).find_map(|(_, it)| it.revision);
        Some(match (one.revision, next, chosen.revision) {
            _ if self.unusable.contains(&at) => SiblingRole::Unusable(Stated::clone(one)),
            (Some(from), Some(to), _) if to < from => {
                SiblingRole::Fall { from, to, is_last: false }
            }
            (Some(_), Some(_), _) => SiblingRole::Skipped(Sibling::EARLIER),
            _ if at < taken => {
                SiblingRole::Skipped("it was not read, because it is older by its time")
            }
            (Some(to), None, Some(from)) if to < from => {
                // Another member may lag, and a copy changes the times of plain files.
                let is_last =
                    one.member.is_some() && one.member == chosen.member && one.time > chosen.time;
                SiblingRole::Fall { from, to, is_last }
            }
            _ => SiblingRole::Later,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
            let stated = |revision: &i64| Stated {
                revision: Some(revision.abs()).filter(|it| *it > 0),
                ..Stated::default()
            };
            let backups = Vec::from_iter(revisions.iter().map(stated));
            let unusable = (0..revisions.len()).filter(|at| revisions[*at] < 0).collect();
            let timeline = Timeline { backups: backups.iter().collect(), unusable };
            let taken = timeline.highest().unwrap();
            let roles = (0..revisions.len()).map(|at| match timeline.role(at, taken) {
                None => 'T',
                Some(SiblingRole::Skipped(_)) => 's',
                Some(SiblingRole::Unusable(_)) => 'u',
                Some(SiblingRole::Fall { .. }) => 'f',
                Some(SiblingRole::Later) => 'l',
            });
            assert_eq!(String::from_iter(roles), expected, "{revisions:?}");
        }
    }
}
