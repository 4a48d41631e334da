//! Decides what to take from the folders among the inputs. The first attempt takes the least, and the ledger shows whether that is enough.

use std::path::{Path, PathBuf};

use super::{BackupFolder, Examiner, Known, Preference, Slot, earlier};
use crate::{
    error::Error,
    input::{archive::real_path, datadir},
    recovery::diagnose::cluster::{Examined, Recovered, Recovery},
    recovery::ledger::{Origin, Part},
};

/// How many of the latest backups are tried as the source of a restore.
const SOURCES: usize = 8;

/// The inputs in the order of their slots, and their best state.
pub(super) type Attempt = (Vec<Examined>, Recovered);

pub(super) fn recovery((_, recovered): &Attempt) -> Option<&Recovery> {
    recovered.answer.recovery.as_ref()
}

pub(super) fn is_whole(attempt: &Attempt) -> bool {
    recovery(attempt).is_some_and(Recovery::is_whole)
}

/// Whether the state has the writes of all that was taken, whatever lies beside that.
pub(super) fn fits(attempt: &Attempt) -> bool {
    recovery(attempt).is_some_and(|it| {
        !it.ledger.iter().any(|line| line.is_open() && line.origin == Origin::Input)
    })
}

impl Examiner<'_> {
    /// Examines the inputs and builds their best state, until their files hold still.
    pub fn recovered(&mut self, known: Known) -> Result<Attempt, Error> {
        let mut best = self.attempt(known)?;
        for find in [Self::backups_in_data_dirs, Self::needed_copies] {
            let (more, count) = (find(self, &best), self.slots.len());
            if more.is_empty() {
                continue;
            }
            self.slots.extend(more);
            let next = self.attempt(known)?;
            let revision = |it: &Attempt| recovery(it).map(|it| it.revision);
            let is_read = self.slots.iter().skip(count).all(|slot| slot.refused.is_none());
            let is_later =
                |it: &Examined| !it.facts.is_file && self.search.later.contains(&it.facts.cluster);
            if is_read
                && !next.0.iter().any(is_later)
                && (is_whole(&next)
                    || recovery(&best).is_none()
                    || revision(&next) > revision(&best))
            {
                best = next;
            } else {
                self.slots.truncate(count);
            }
        }
        Ok(best)
    }

    fn attempt(&mut self, known: Known) -> Result<Attempt, Error> {
        let first = self.with_best_backup(known)?;
        if let Some(continued) = self.after_earlier_recovery(&first, known)? {
            return Ok(continued);
        }
        Ok(self.with_restored_backup(&first, known)?.unwrap_or(first))
    }

    fn folders(&self) -> impl Iterator<Item = &BackupFolder> {
        self.slots.iter().filter_map(|slot| slot.folder.as_ref())
    }

    fn with_best_backup(&mut self, known: Known) -> Result<Attempt, Error> {
        let mut first = self.recovered_with(Preference::Present, known)?;
        let has_log = recovery(&first).is_some_and(|it| {
            it.ledger.iter().any(|line| line.kind == Part::Log && line.origin == Origin::Input)
                && !it.is_backup_alone()
        });
        if !has_log {
            let mut has_read = false;
            for folder in self.slots.iter_mut().filter_map(|slot| slot.folder.as_mut()) {
                has_read |= folder.read_unknown_revisions(self.progress);
            }
            if has_read {
                first = self.recovered_with(Preference::Present, known)?;
            }
        }
        if is_whole(&first) || !self.folders().any(BackupFolder::has_several_histories) {
            return Ok(first);
        }
        // The members may have another history, and an old backup may have been put into the folder lately.
        for preference in [Preference::HighestRevision]
            .into_iter()
            .chain((!fits(&first)).then_some(Preference::Latest))
        {
            let next = self.recovered_with(preference, known)?;
            if is_whole(&next) || (fits(&next) && !fits(&first)) {
                return Ok(next);
            }
        }
        Ok(first)
    }

    /// A restore may have used an earlier backup than the latest. Only the log can show that, so the caller's word does not count.
    fn with_restored_backup(
        &mut self,
        first: &Attempt,
        known: Known,
    ) -> Result<Option<Attempt>, Error> {
        let names_revisions = recovery(first).is_none_or(|it| it.restored_with_bump.is_some());
        if earlier::is_confirmed(first)
            || !names_revisions
            || earlier::without_base(first).is_empty()
        {
            return Ok(None);
        }
        let count = self.folders().map(BackupFolder::backup_count).max().unwrap_or_default();
        for places in 1..count.min(SOURCES) {
            let next = self.recovered_with(
                Preference::Earlier(places),
                Known { restored_with_bump: None, ..known },
            )?;
            if earlier::is_confirmed(&next) {
                return Ok(Some(next));
            }
        }
        Ok(None)
    }

    fn backups_in_data_dirs(&self, best: &Attempt) -> Vec<Slot> {
        let folder = |(place, slot): (usize, &Slot)| {
            let member =
                best.0.iter().find(|one| one.facts.path == slot.path && !is_whole(best))?;
            Some(Slot {
                folder: Some(self.backups_in(place, member)?),
                ..slot.inner(slot.path.clone())
            })
        };
        self.slots.iter().enumerate().filter_map(folder).collect()
    }

    /// The copies of members that may have more than the state. The others are old, and must have no vote.
    fn needed_copies(&self, best: &Attempt) -> Vec<Slot> {
        let lines = || {
            recovery(best).into_iter().flat_map(|it| &it.ledger).filter(|line| {
                line.is_open()
                    && line.origin == Origin::Sibling
                    && !line.cause.suggests_damaged_state()
            })
        };
        let is_needed = |path: &&Path| {
            recovery(best).is_none()
                || lines().any(|line| Path::new(&line.path) == *path)
                || datadir::is_in_use(path)
        };
        let mut copies: Vec<Slot> = Vec::new();
        for (slot, folder) in
            self.slots.iter().filter_map(|slot| Some((slot, slot.folder.as_ref()?)))
        {
            let logs = lines().filter(|line| matches!(line.kind, Part::Log | Part::DbAndLog));
            let packed =
                logs.map(|line| Path::new(&line.path)).filter(|path| folder.has_backup(path));
            for member in folder.member_dirs().filter(is_needed).chain(packed) {
                let path = PathBuf::from(
                    member
                        .parent()
                        .filter(|it| member.ends_with("member") && *it != slot.path)
                        .unwrap_or(member),
                );
                let is_taken = |it: &Slot| {
                    it.folder.is_none()
                        && real_path(member).starts_with(real_path(&it.path))
                        && !real_path(&slot.path).starts_with(real_path(&it.path))
                };
                if !self.slots.iter().chain(&copies).any(is_taken) {
                    copies.push(slot.inner(path));
                }
            }
        }
        copies
    }
}
