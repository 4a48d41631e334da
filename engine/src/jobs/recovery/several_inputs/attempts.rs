//! Decides what to take from the folders among the inputs. The first attempt uses as few files as
//! possible, and the ledger shows whether that is enough.

use std::path::Path;

use super::{BackupFolder, Examiner, Preference, Slot, UserStatedFacts, earlier};
use crate::{
    error::Error,
    input::inventory::is_db_from_leader,
    input::member::restored_cluster,
    input::{archive::real_path, datadir},
    recovery::diagnose::cluster::{Examined, Recovery, RecoveryOutcome},
    recovery::ledger::{LedgerPart, ReportedFileOrigin},
    recovery::restore::identity::cluster_id,
};

/// How many of the latest backups are tried as the source of a restore.
const MAX_RESTORE_SOURCES: usize = 8;

/// The inputs in the order of their slots, and their best state.
pub(super) type Attempt = (Vec<Examined>, RecoveryOutcome);

/// The state that this attempt has recovered, or `None` if it could not choose one.
pub(super) fn recovery((_, recovered): &Attempt) -> Option<&Recovery> {
    recovered.answer.recovery.as_ref()
}

/// Whether `attempt` has recovered an undamaged state that is proven to have every write of the
/// inputs and of the files near them.
pub(super) fn is_complete(attempt: &Attempt) -> bool {
    recovery(attempt).is_some_and(Recovery::is_complete_and_intact)
}

/// Whether `attempt` has recovered a state with all writes in the inputs' own dbs and WALs. Other
/// files, such as the backups that were not taken from a folder, do not count.
pub(super) fn covers_inputs(attempt: &Attempt) -> bool {
    recovery(attempt).is_some_and(|state| {
        !state
            .ledger
            .iter()
            .any(|line| line.is_possible_loss() && line.origin == ReportedFileOrigin::InputItself)
    })
}

/// Whether a restore began the WAL of `member` with another cluster id than etcd computes from the
/// members.
fn may_have_derived_id(member: &Examined) -> bool {
    let raft_files = member.opened.as_ref().and_then(|opened| opened.raft_files());
    let cluster = raft_files.and_then(|files| restored_cluster(files.as_log()));
    cluster.is_some_and(|(id, members)| id != cluster_id(members))
}

impl Examiner<'_> {
    /// Examines the inputs and builds their best state.
    ///
    /// It then tries again with more inputs, if any may help: first the dbs that a leader has sent,
    /// then the backups inside the data dirs, and then the copies of members in the folders. They
    /// are kept if all can be read, and the new state lacks nothing, is the first one, or has a
    /// higher revision.
    pub fn find_best_state(&mut self, user_facts: UserStatedFacts) -> Result<Attempt, Error> {
        let mut best = self.attempt(user_facts)?;
        for find_inputs in [Self::dbs_from_leader, Self::backups_in_data_dirs, Self::needed_copies]
        {
            let (more_inputs, old_count) = (find_inputs(self, &best), self.slots.len());
            if more_inputs.is_empty() {
                continue;
            }
            self.slots.extend(more_inputs);
            let next = self.attempt(user_facts)?;

            let revision = |attempt: &Attempt| recovery(attempt).map(|state| state.revision);
            let are_all_readable =
                self.slots.iter().skip(old_count).all(|slot| slot.refused.is_none());
            // While an earlier recovery is repeated, members of the clusters that came after it
            // must stay out.
            let is_of_later_cluster = |input: &Examined| {
                !input.facts.is_backup_file
                    && self.search.later_clusters.contains(&input.facts.cluster)
            };
            let (examined, _) = &next;
            let is_better = is_complete(&next)
                || recovery(&best).is_none()
                || revision(&next) > revision(&best);
            if are_all_readable && !examined.iter().any(is_of_later_cluster) && is_better {
                best = next;
            } else {
                self.slots.truncate(old_count);
            }
        }
        Ok(best)
    }

    /// Recovers the most complete state from the inputs that have been added so far, taking the
    /// best backup of each folder.
    ///
    /// The WAL of a restored cluster only continues the data that was restored, which may not be
    /// that backup. So such a WAL is also tried on the result of repeating an earlier recovery, and
    /// then on the older backups.
    fn attempt(&mut self, user_facts: UserStatedFacts) -> Result<Attempt, Error> {
        let first = self.try_best_backup(user_facts)?;
        if let Some(continued) = self.try_earlier_recovery(&first, user_facts)? {
            return Ok(continued);
        }
        Ok(self.try_restored_backup(&first, user_facts)?.unwrap_or(first))
    }

    /// The inputs that are folders of backups.
    fn folders(&self) -> impl Iterator<Item = &BackupFolder> {
        self.slots.iter().filter_map(|slot| slot.folder.as_ref())
    }

    /// Recovers a state, taking from each folder the newest backup that no restore has abandoned.
    ///
    /// If no WAL confirms that choice, the revisions of all backups are read, and it is made again.
    /// If the state may still lack writes and a folder has several clusters or a falling revision,
    /// the backup with the highest revision and the latest one are tried too. Such a result is
    /// taken if it lacks nothing, or if it has all writes of the inputs themselves while the first
    /// one does not.
    fn try_best_backup(&mut self, user_facts: UserStatedFacts) -> Result<Attempt, Error> {
        let mut first = self.recover_with(Preference::Present, user_facts)?;
        let has_log = recovery(&first).is_some_and(|state| {
            state.ledger.iter().any(|line| {
                line.part == LedgerPart::Wal && line.origin == ReportedFileOrigin::InputItself
            }) && !state.is_backup_alone()
        });
        if !has_log {
            let mut has_read = false;
            for folder in self.slots.iter_mut().filter_map(|slot| slot.folder.as_mut()) {
                has_read |= folder.read_unknown_revisions(self.progress);
            }
            if has_read {
                first = self.recover_with(Preference::Present, user_facts)?;
            }
        }
        if is_complete(&first) || !self.folders().any(BackupFolder::has_several_histories) {
            return Ok(first);
        }

        // The members may have another history, and an old backup may have been put into the folder
        // lately.
        let mut preferences = vec![Preference::HighestRevision];
        if !covers_inputs(&first) {
            preferences.push(Preference::Latest);
        }
        for preference in preferences {
            let next = self.recover_with(preference, user_facts)?;
            if is_complete(&next) || (covers_inputs(&next) && !covers_inputs(&first)) {
                return Ok(next);
            }
        }
        Ok(first)
    }

    /// Searches for the backup that a cluster was restored from, if only its WAL is left and the
    /// `first` attempt has not proven which it was. Tries the few backups before the latest one,
    /// and returns the first attempt whose WAL is proven to continue its backup.
    ///
    /// A cluster id that was derived from the backup proves that, and so do the revisions that the
    /// WAL's transactions compare. A revision bump in `user_facts` is ignored, because with it any
    /// backup would be accepted.
    fn try_restored_backup(
        &mut self,
        first: &Attempt,
        user_facts: UserStatedFacts,
    ) -> Result<Option<Attempt>, Error> {
        let is_proven =
            |attempt: &Attempt| recovery(attempt).is_some_and(|it| it.is_restore_proven);
        let members = earlier::restored_without_db(first);
        let may_prove_by_id = members.iter().any(|member| may_have_derived_id(member));
        let may_prove_by_entries = !members.is_empty()
            && !earlier::is_confirmed(first)
            && recovery(first).is_none_or(|it| it.restored_with_bump.is_some());
        if is_proven(first) || !(may_prove_by_id || may_prove_by_entries) {
            return Ok(None);
        }

        let mut confirmed = None;
        let count = self.folders().map(BackupFolder::backup_count).max().unwrap_or_default();
        for steps_back in 1..count.min(MAX_RESTORE_SOURCES) {
            let next = self.recover_with(
                Preference::Earlier(steps_back),
                UserStatedFacts { restored_with_bump: None, ..user_facts },
            )?;
            if is_proven(&next) {
                return Ok(Some(next));
            }
            if may_prove_by_entries && confirmed.is_none() && earlier::is_confirmed(&next) {
                confirmed = Some(next);
                if !may_prove_by_id {
                    break;
                }
            }
        }
        Ok(confirmed)
    }

    /// If the `best` attempt so far may lack writes, returns the newer dbs that members have
    /// received, but not yet used.
    fn dbs_from_leader(&self, best: &Attempt) -> Vec<Slot> {
        let (examined, _) = best;
        let is_given =
            |path: &Path| self.slots.iter().any(|slot| real_path(&slot.path) == real_path(path));
        let mut dbs = Vec::new();
        for (slot, member) in self.slots.iter().zip(examined).filter(|_| !is_complete(best)) {
            let paths = member.facts.strays.iter().map(|file| &file.path);
            let received = paths.filter(|path| is_db_from_leader(path) && !is_given(path));
            dbs.extend(received.map(|path| slot.nested(path.clone())));
        }
        dbs
    }

    /// If the `best` attempt so far may lack writes, returns a further input for each given data
    /// dir that has backups inside it: the folder of those backups. Such an input has the path of
    /// its data dir, and inherits the options for reading it.
    fn backups_in_data_dirs(&self, best: &Attempt) -> Vec<Slot> {
        if is_complete(best) {
            return Vec::new();
        }
        let (examined, _) = best;
        let folder = |(index, slot): (usize, &Slot)| {
            let member = examined.iter().find(|input| input.facts.path == slot.path)?;
            Some(Slot {
                folder: Some(self.backups_in(index, member)?),
                ..slot.nested(slot.path.clone())
            })
        };
        self.slots.iter().enumerate().filter_map(folder).collect()
    }

    /// Returns further inputs: the copies of data dirs, plain or packed, in the folders of backups
    /// that may have writes which the `best` attempt lacks. A plain copy is also added if a server
    /// is using it, or if there is no state yet. One that an input already covers is not.
    ///
    /// The other copies are old, and must not take part when the members vote on differing data.
    fn needed_copies(&self, best: &Attempt) -> Vec<Slot> {
        // These are the files in folders that were not taken and may have writes that the state
        // lacks.
        let possible_losses = || {
            recovery(best).into_iter().flat_map(|state| &state.ledger).filter(|line| {
                line.is_possible_loss()
                    && line.origin == ReportedFileOrigin::UnchosenFileInBackupFolder
                    && !line.cause.suggests_damage_in_recovered_data()
            })
        };
        let is_needed = |path: &&Path| {
            recovery(best).is_none()
                || possible_losses().any(|line| Path::new(&line.path) == *path)
                || datadir::is_in_use(path)
        };

        let mut copies: Vec<Slot> = Vec::new();
        for (slot, folder) in
            self.slots.iter().filter_map(|slot| Some((slot, slot.folder.as_ref()?)))
        {
            let logs = possible_losses()
                .filter(|line| matches!(line.part, LedgerPart::Wal | LedgerPart::DbAndWal));
            let packed =
                logs.map(|line| Path::new(&line.path)).filter(|path| folder.has_backup(path));
            for member in folder.member_dirs().filter(is_needed).chain(packed) {
                let path = match member.parent() {
                    Some(data_dir) if member.ends_with("member") && data_dir != slot.path => {
                        data_dir.to_owned()
                    }
                    _ => member.to_owned(),
                };
                let covers_member = |input: &Slot| {
                    input.folder.is_none()
                        && real_path(member).starts_with(real_path(&input.path))
                        && !real_path(&slot.path).starts_with(real_path(&input.path))
                };
                if !self.slots.iter().chain(&copies).any(covers_member) {
                    copies.push(slot.nested(path));
                }
            }
        }
        copies
    }
}
