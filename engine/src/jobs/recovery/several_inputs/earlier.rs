//! Continues an earlier recovery whose cluster has lost its db before its first backup.
//!
//! The cluster's WAL continues a state that no backup has. That state can be built again from the
//! data that the recovery set aside and from the other inputs. The cluster id proves that it is the
//! same state, or else the revisions in the WAL do.

use std::{
    cmp::Reverse,
    path::{Path, PathBuf},
    rc::Rc,
};

use super::{
    Examiner, Preference, Slot, UserStatedFacts, WithSiblings,
    attempts::{Attempt, is_complete, recovery},
};
use crate::{
    base::{ids::ClusterId, progress::Progress},
    error::Error,
    input::archive::real_path,
    input::inventory::EntryKind,
    input::member::{Opened, Options},
    jobs::{reading::input::explain_open_error, recovery::recover::founding},
    recovery::diagnose::cluster::{Examined, GivenPath, LedgerStatus, RestoreSource},
    recovery::input_index::{InputIndex, PerInput},
    recovery::ledger::{ReportedFileOrigin, UnchosenBackupFile, WhyNotChosen},
};

/// Maximum number of states to build. Each old dir may need the ones before it.
const MAX_STATES: usize = 16;

/// What the repetition of one recovery passes on to that of the recovery before it.
#[derive(Default)]
pub(super) struct EarlierSearch {
    /// The dirs that were set aside even earlier, the newest first.
    older: Vec<PathBuf>,
    /// Number of states that were built so far.
    states_built: usize,
    /// The clusters that came after the wanted state. Empty for the caller's own inputs.
    pub later_clusters: Vec<Option<ClusterId>>,
}

/// The result of repeating an earlier recovery, which the WAL of a restored cluster may continue.
pub(super) struct EarlierState {
    state: Opened,
    /// The damaged backups and the copies that it does not account for. The restored WAL may
    /// account for them.
    later_files: Vec<UnchosenBackupFile>,
    pub source: RestoreSource,
    /// The paths that the caller gave.
    pub paths: Vec<GivenPath>,
}

impl EarlierState {
    /// Checks this state, the result of repeating an earlier recovery, as if it were a backup at
    /// `path`, so that it can be an input of the current recovery. The returned `siblings` are the
    /// files that may have later writes, which still have to be checked. `is_diagnosis` says
    /// whether to do the extra work that only a diagnosis needs, such as dating the revisions.
    pub fn examine(
        &self,
        path: &Path,
        reading: &Options,
        is_diagnosis: bool,
        progress: &dyn Progress,
    ) -> Result<WithSiblings, Error> {
        let backup =
            self.state.clone_as_backup(path).map_err(|error| explain_open_error(path, error))?;
        let examined =
            Examined::verify_and_diagnose(path, backup, reading, is_diagnosis, progress)?;
        Ok(WithSiblings { examined, siblings: self.later_files.clone(), salvaged: Vec::new() })
    }
}

/// The members in `attempt` whose WAL begins with a snapshot restore and has no db to continue:
/// every member of that cluster has lost its db, and the recovered state is no later backup from
/// the same raft log.
///
/// Dirs that lie inside other inputs come last, and otherwise the most recently written comes
/// first. Of consecutive members of one cluster, only the first is kept.
pub(super) fn restored_without_db(attempt: &Attempt) -> Vec<&Examined> {
    let (examined, _) = attempt;
    let ledger_lines = || {
        recovery(attempt).into_iter().filter(|it| !it.is_restored_log()).flat_map(|it| &it.ledger)
    };
    let has_no_db = |(input_index, member): &(InputIndex, &Examined)| {
        !member.facts.is_backup_file
            && member.facts.log.as_ref().is_some_and(|log| log.restored.is_some())
            && !examined
                .iter()
                .any(|it| it.facts.cluster == member.facts.cluster && !it.facts.has_lost_db())
            && !ledger_lines().any(|line| {
                line.input_index == *input_index
                    && line.origin == ReportedFileOrigin::InputItself
                    && line.shares_raft_log()
            })
    };

    let mut members =
        Vec::from_iter(examined.with_input_indexes().filter(has_no_db).map(|(_, member)| member));
    members.sort_by_key(|member| {
        (
            examined.iter().filter(|it| member.facts.path.starts_with(&it.facts.path)).count(),
            Reverse((member.facts.modified, &member.facts.path)),
        )
    });
    members.dedup_by_key(|member| member.facts.cluster);
    members
}

/// Whether `attempt` has applied the WAL of a restored cluster to a backup, and that is proven to
/// be the right backup. No difference between the inputs may remain `unsettled`. And the ledger
/// must have a definite answer for each of the applied WALs (`logs`).
pub(super) fn is_confirmed(attempt: &Attempt) -> bool {
    recovery(attempt).is_some_and(|state| {
        state.is_restored_log()
            && state.unsettled.is_empty()
            && !state
                .ledger
                .iter()
                .any(|line| line.status == LedgerStatus::Unknown && state.logs.contains(&line.path))
    })
}

impl Slot {
    /// A copy of this input for another attempt. It keeps the listing of its folder, but no result
    /// of an examination.
    fn fresh_copy(&self) -> Self {
        Self {
            folder: self.folder.clone(),
            found_in: self.found_in.clone(),
            ..Self::new(self.path.clone(), self.reading.clone())
        }
    }
}

impl Examiner<'_> {
    /// Handles a cluster that an earlier recovery created, and that lost its dbs before its first
    /// backup. It repeats that recovery, from each old member dir in turn and at last from none,
    /// and applies the cluster's WAL to the result.
    ///
    /// Returns the first attempt that the cluster id or the revisions in the WAL prove right.
    /// Otherwise it returns the first unproven one whose base the user has named as an input, or
    /// `None`, so that the `first` attempt stands.
    ///
    /// The base is the data that the WAL is applied to.
    pub(super) fn try_earlier_recovery(
        &mut self,
        first: &Attempt,
        user_facts: UserStatedFacts,
    ) -> Result<Option<Attempt>, Error> {
        // This function is recursive. Only the outermost call resets the count that limits the
        // search.
        if self.search.later_clusters.is_empty() {
            self.search.states_built = 0;
        }

        let mut unproven = None;
        for member in restored_without_db(first) {
            let dirs = self.old_dirs(first, member)?;
            if !self.unreadable_inputs().is_empty() || (dirs.is_empty() && is_complete(first)) {
                break;
            }
            for older in (0..=dirs.len()).filter_map(|start| dirs.get(start..)) {
                let Some((path, rebuilt)) =
                    self.repeat_earlier_recovery(first, member, older, user_facts)?
                else {
                    continue;
                };
                let is_proven = rebuilt.source.is_proven;
                // By stating a bump, the user vouches for the base. That only holds for a base that
                // the user has named.
                let is_named = self.is_input(&path);
                let restored_with_bump =
                    if is_proven || is_named { user_facts.restored_with_bump } else { None };
                if !is_proven && is_complete(first) && user_facts.restored_with_bump.is_none() {
                    continue;
                }

                let slot =
                    Slot { rebuilt: Some(Rc::new(rebuilt)), ..Slot::new(path, self.reading()) };
                let slots = self
                    .inputs_of_cluster(first, member.facts.cluster)
                    .map(Slot::fresh_copy)
                    .chain([slot])
                    .collect();
                let mut examiner = Self {
                    slots,
                    launch: self.launch.clone(),
                    search: EarlierSearch::default(),
                    redacted_copies: Vec::new(),
                    ..*self
                };
                let next = examiner.recover_with(
                    Preference::Present,
                    UserStatedFacts { restored_with_bump, ..user_facts },
                )?;

                if is_proven || is_confirmed(&next) {
                    return Ok(Some(next));
                }
                let has_applied_wal = recovery(&next).is_some_and(|state| state.is_restored_log());
                if unproven.is_none() && is_named && has_applied_wal {
                    unproven = Some(next);
                }
            }
        }
        Ok(unproven)
    }

    /// The options for opening a further file: those of the first input, without the ones about its
    /// WAL.
    pub(super) fn reading(&self) -> Options {
        self.slots.first().map(|slot| slot.reading.file_access_only()).unwrap_or_default()
    }

    /// Whether `dir`, or the `member` dir in it, is one of the inputs, after resolving links.
    fn is_input(&self, dir: &Path) -> bool {
        self.slots.iter().any(|slot| {
            [real_path(dir), real_path(dir).join("member")].contains(&real_path(&slot.path))
        })
    }

    /// The inputs in which the given attempt has found the id `cluster`.
    fn inputs_of_cluster<'s>(
        &'s self,
        (examined, _): &'s Attempt,
        cluster: Option<ClusterId>,
    ) -> impl Iterator<Item = &'s Slot> {
        self.slots
            .iter()
            .zip(examined)
            .filter(move |(_, input)| input.facts.cluster == cluster)
            .map(|(slot, _)| slot)
    }

    /// The old member dirs that were moved aside inside the data dirs of the cluster of `member`.
    /// They may be the inputs of the recovery that created this cluster. They are sorted by
    /// descending name, which puts the newest timestamp first. When a chain of recoveries is traced
    /// back, the still older dirs that the previous step found (`search.older`) follow them.
    fn old_dirs(&self, (examined, _): &Attempt, member: &Examined) -> Result<Vec<PathBuf>, Error> {
        let mut dirs = Vec::new();
        for opened in examined
            .iter()
            .filter(|it| it.facts.cluster == member.facts.cluster)
            .filter_map(|it| it.opened.as_ref())
        {
            let entries = opened.extra_files(self.progress)?.into_iter();
            dirs.extend(
                entries
                    .filter(|it| {
                        matches!(it.kind, EntryKind::DirMovedAsideByEtcdsnap | EntryKind::Member)
                    })
                    .map(|it| it.path),
            );
        }

        // This is the staging dir of a node, which holds new data and not old data.
        dirs.retain(|dir| {
            !dir.file_name()
                .is_some_and(|name| name.as_encoded_bytes().starts_with(b"etcdsnap-new"))
        });
        dirs.sort_by(|one, other| other.file_name().cmp(&one.file_name()));
        dirs.extend_from_slice(&self.search.older);
        Ok(dirs)
    }

    /// Repeats the recovery that created the cluster of `member`. Its inputs are those of the
    /// `first` attempt that do not belong to that cluster, and the first of the `older` member
    /// dirs. Returns the resulting state, with the path of the input in which it ends.
    ///
    /// Returns `None` if there is no such state, a server is running on its files, or the search
    /// has built too many states. Unless the cluster id of `member` proves the state right, it must
    /// also be undamaged, and a data dir must be among its inputs.
    fn repeat_earlier_recovery(
        &mut self,
        first: &Attempt,
        member: &Examined,
        older: &[PathBuf],
        user_facts: UserStatedFacts,
    ) -> Result<Option<(PathBuf, EarlierState)>, Error> {
        let present_paths = Vec::from_iter(
            self.inputs_of_cluster(first, member.facts.cluster).map(|slot| slot.path.as_path()),
        );
        let others = self.slots.iter().zip(&first.0).filter(|(slot, input)| {
            let is_copy =
                slot.found_in.is_some() && slot.folder.is_none() && !input.facts.is_backup_file;
            input.facts.cluster != member.facts.cluster && !is_copy
        });
        let mut slots = Vec::from_iter(others.map(|(slot, _)| Slot {
            folder: slot.folder.clone().map(|it| it.without_dirs(&present_paths)),
            ..slot.fresh_copy()
        }));
        let old_dir = older.first().filter(|dir| !self.is_input(dir));
        // The caller appends the rebuilt state to the inputs of the present cluster, so this will
        // be its index.
        let rebuilt_input = InputIndex::new(present_paths.len());
        slots.extend(old_dir.map(|dir| Slot::new(dir.clone(), self.reading())));
        if slots.is_empty() || self.search.states_built >= MAX_STATES {
            return Ok(None);
        }

        let search = EarlierSearch {
            older: older.iter().skip(1).cloned().collect(),
            states_built: self.search.states_built + 1,
            later_clusters: self
                .search
                .later_clusters
                .iter()
                .copied()
                .chain([member.facts.cluster])
                .collect(),
        };
        let mut examiner = Self {
            slots,
            search,
            ..Self::new(&[], &[], self.progress, &crate::jobs::PlainWords).only_for_state()
        };
        let attempt =
            examiner.find_best_state(UserStatedFacts { restored_with_bump: None, ..user_facts });
        self.search.states_built = examiner.search.states_built;
        self.progress.go_on()?;

        // The first attempt has already reported what is wrong with the caller's inputs.
        let Ok((mut examined, mut recovered)) = attempt else { return Ok(None) };
        let mut later_files = std::mem::take(&mut recovered.unselected_backups);
        later_files.retain(|sibling| {
            matches!(
                sibling.why_not_chosen,
                WhyNotChosen::Unusable(_) | WhyNotChosen::PossiblyNewerThanChosen
            )
        });
        let state = recovered
            .built_state
            .take()
            .or_else(|| examined.for_input_mut(recovered.db_input)?.opened.take());
        let (Some(state), Some(recovery)) = (state, &recovered.answer.recovery) else {
            return Ok(None);
        };

        // This is `Some` if the cluster id of `member` shows that its cluster was created from this
        // state.
        let proof = founding::prove_origin(member, (&state, &recovered), self.progress)?;
        let has_data_dir = examined.iter().any(|input| !input.facts.is_backup_file);
        let is_undamaged = recovery.unsettled.is_empty() && recovery.holes.is_empty();
        if examined.iter().any(|input| input.facts.running)
            || (proof.is_none() && !(has_data_dir && is_undamaged))
        {
            return Ok(None);
        }

        // Files with writes that this state may lack can be from after the recovery. They leave its
        // ledger, and are checked again once the WAL of `member` is applied.
        let mut ledger = recovery.ledger.clone();
        later_files.retain(|it| {
            ledger
                .iter()
                .any(|line| line.is_possible_loss() && it.entry.path == Path::new(&line.path))
        });
        ledger.retain(|line| later_files.iter().all(|it| it.entry.path != Path::new(&line.path)));
        for line in &mut ledger {
            line.move_to_recovered_cluster(rebuilt_input);
            if line.is_possible_loss()
                && proof.is_some()
                && old_dir.is_some_and(|dir| Path::new(&line.path).starts_with(dir))
            {
                line.excuse_by_earlier_recovery();
            }
        }

        let source = RestoreSource {
            is_proven: proof.is_some(),
            bump: proof.and_then(|it| it.bump),
            ledger,
            highest_revision: recovery.highest_revision,
        };
        let path = recovery.logs.last().unwrap_or(&recovery.base).into();
        Ok(Some((
            path,
            EarlierState { state, later_files, source, paths: self.given_paths(&first.0) },
        )))
    }
}
