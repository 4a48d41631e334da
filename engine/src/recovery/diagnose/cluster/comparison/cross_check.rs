//! Checks each db against the replay of the logs on the next older db. Two ways to one state must
//! agree.
//!
//! If a disk loses the write of a page, the db can still pass every check of its own. A db that
//! only lacks records of the replay counts as damaged from here on, so that its log continues the
//! older db. Any other difference is reported as possible data loss.

use std::collections::BTreeMap;

use super::{
    divergence::DataDivergence,
    facts::Facts,
    inputs::{RecoveryInputs, UnexplainedDbMismatch, unresolved_damage_finding},
    replay_check::{DbAtFault, ReplayConflict, ReplayOutcome, compare_by_wal_replay},
};
use crate::{
    base::finding::{self, Code, Finding, Place},
    recovery::diagnose::{AgainstError, Verdict, Way},
    recovery::input_index::{InputIndex, PerInput},
};

/// After this many unexplained differences, a db is not checked against further dbs.
const MAX_UNEXPLAINED_MISMATCHES: usize = 3;

/// Finds dbs that have lost writes, by comparing each db with the result of replaying the WAL on an
/// older db. Marks them as damaged in `inputs.facts`, and returns their input indexes. A difference
/// that cannot be blamed on one db goes into `inputs.unexplained_db_mismatches` instead.
pub(crate) fn mark_dbs_with_lost_writes(
    inputs: &mut RecoveryInputs<'_>,
    divergence: Option<&DataDivergence>,
) -> Result<Vec<InputIndex>, AgainstError> {
    let oldest_first = checkable_inputs(inputs);
    let mut search = LostWriteSearch {
        inputs,
        divergence,
        damaged_dbs: BTreeMap::new(),
        unexplained_db_mismatches: Vec::new(),
    };
    for (position, &input) in oldest_first.iter().enumerate() {
        let older_inputs_nearest_first = oldest_first.iter().take(position).rev();
        let later_inputs = oldest_first.iter().skip(position + 1);
        let replay_bases = older_inputs_nearest_first.chain(later_inputs).copied();
        search.check_db_against_replays(input, replay_bases)?;
    }

    let LostWriteSearch { damaged_dbs, mut unexplained_db_mismatches, .. } = search;
    let mut damaged_inputs = Vec::new();
    for (&input, conflict) in &damaged_dbs {
        // Two members do not lose the same records. The backup may have inherited a stale page
        // instead.
        let may_backup_be_wrong = conflict.db_at_fault == DbAtFault::NewerUnlessOlderBackupIsStale
            && is_mismatch_repeated(inputs, &damaged_dbs, input, conflict);
        if may_backup_be_wrong {
            unexplained_db_mismatches.push(describe_unexplained_mismatch(inputs, conflict));
        } else {
            mark_db_as_damaged(inputs, input, conflict);
            damaged_inputs.push(input);
        }
    }

    let has_damaged_base = |mismatch: &UnexplainedDbMismatch| {
        !inputs.facts.for_input(mismatch.older_input).is_some_and(Facts::has_usable_db)
    };
    unexplained_db_mismatches.retain(|mismatch| !has_damaged_base(mismatch));
    inputs.unexplained_db_mismatches = unexplained_db_mismatches;

    Ok(damaged_inputs)
}

/// Returns the inputs whose db a WAL replay can check, in the order of their applied indexes.
fn checkable_inputs(inputs: &RecoveryInputs<'_>) -> Vec<InputIndex> {
    // A complete WAL has replaced a db that differs from it.
    let mut checkable = Vec::from_iter(inputs.all_opened().filter(|input| {
        let is_rebuilt_from_wal = input.facts.recovery_methods().first() == Some(&Way::FromWal);
        let has_revisions_without_entries = input.opened.has_applied_deltas();
        input.facts.recoverable_state().is_some()
            && !has_revisions_without_entries
            && !is_rebuilt_from_wal
    }));

    // Among equals, a backup comes first, because it has a checksum.
    checkable.sort_by_key(|input| {
        let applied_index = input.facts.recoverable_state().map(|state| state.consistent_index);
        let is_data_dir = input.facts.is_data_dir();
        (applied_index, is_data_dir, &input.facts.path, input.index)
    });

    checkable.iter().map(|input| input.index).collect()
}

/// Whether the db of another member differs from its replay in the same keys, leases, users and
/// roles as that of `input`.
fn is_mismatch_repeated(
    inputs: &RecoveryInputs<'_>,
    damaged_dbs: &BTreeMap<InputIndex, ReplayConflict>,
    input: InputIndex,
    conflict: &ReplayConflict,
) -> bool {
    let member_of = |input| inputs.facts.for_input(input).and_then(|facts| facts.member);
    let Some(member) = member_of(input) else { return false };

    damaged_dbs.iter().any(|(&other_input, other_conflict)| {
        let is_other_member = member_of(other_input).is_some_and(|other| other != member);
        is_other_member
            && other_conflict.mismatch.differing_keys == conflict.mismatch.differing_keys
            && other_conflict.mismatch.leases_users_and_roles
                == conflict.mismatch.leases_users_and_roles
    })
}

/// The state of the search for dbs that have lost writes.
struct LostWriteSearch<'s> {
    inputs: &'s RecoveryInputs<'s>,
    divergence: Option<&'s DataDivergence>,
    damaged_dbs: BTreeMap<InputIndex, ReplayConflict>,
    unexplained_db_mismatches: Vec<UnexplainedDbMismatch>,
}

impl LostWriteSearch<'_> {
    /// Whether the db of `base` can serve to check `checked_input`. It cannot if it is damaged,
    /// contradicts its own WAL, or is on the wrong side of a divergence between the two.
    fn is_reliable_replay_base(&self, base: InputIndex, checked_input: InputIndex) -> bool {
        let facts = &self.inputs.facts;
        let agrees_with_own_wal =
            facts.for_input(base).is_some_and(|base| !base.db_contradicts_wal());
        if self.damaged_dbs.contains_key(&base) || !agrees_with_own_wal {
            return false;
        }

        !self.divergence.is_some_and(|divergence| {
            divergence.is_wrong_side_of_divergence(facts, base, checked_input)
        })
    }

    /// Copies the unexplained mismatches of `base` for an input whose db matches the replay on it.
    fn mismatches_inherited_from(
        &self,
        base: InputIndex,
        input_with_same_data: InputIndex,
    ) -> Vec<UnexplainedDbMismatch> {
        self.unexplained_db_mismatches
            .iter()
            .filter(|mismatch| mismatch.newer_input == base)
            .map(|mismatch| UnexplainedDbMismatch {
                newer_input: input_with_same_data,
                ..mismatch.clone()
            })
            .collect()
    }

    /// Replays the WAL on each of the `replay_bases` in turn, until one gives the data of `input`.
    /// After a match, `input` has just the unexplained differences of the db that it matches.
    fn check_db_against_replays(
        &mut self,
        input: InputIndex,
        replay_bases: impl Iterator<Item = InputIndex>,
    ) -> Result<(), AgainstError> {
        let mut unexplained_db_mismatches = Vec::new();
        for base in replay_bases {
            if self.damaged_dbs.contains_key(&input)
                || unexplained_db_mismatches.len() == MAX_UNEXPLAINED_MISMATCHES
            {
                break;
            }
            if !self.is_reliable_replay_base(base, input) {
                continue;
            }

            match compare_by_wal_replay(self.inputs, base, input)? {
                ReplayOutcome::Inconclusive => {}
                ReplayOutcome::Matches => {
                    // The db is exactly as trustworthy as the one that it matches.
                    unexplained_db_mismatches = self.mismatches_inherited_from(base, input);
                    break;
                }
                ReplayOutcome::Differs(conflict) => {
                    if let Some(damaged_input) = conflict.damaged_input() {
                        self.damaged_dbs.insert(damaged_input, conflict);
                    } else {
                        unexplained_db_mismatches
                            .push(describe_unexplained_mismatch(self.inputs, &conflict));
                    }
                }
            }
        }

        self.unexplained_db_mismatches.append(&mut unexplained_db_mismatches);
        Ok(())
    }
}

/// Returns the report that a db differs from the WAL replay on an older db, for when neither of the
/// two can be blamed.
fn describe_unexplained_mismatch(
    inputs: &RecoveryInputs<'_>,
    conflict: &ReplayConflict,
) -> UnexplainedDbMismatch {
    let ReplayConflict { older_input, newer_input, .. } = *conflict;
    let cause = match conflict.mismatch.first_ambiguous_index {
        Some(raft_index) => format!(
            "etcd can apply entry {raft_index} in more than one way, but replaying the WAL does \
             not confirm that this entry caused the difference"
        ),
        None => "etcdsnap cannot determine which of the two dbs is damaged".to_owned(),
    };
    let message = format!(
        "{} differs from {} (with the later WAL entries applied) in {}. {cause}",
        inputs.display_path(newer_input),
        inputs.display_path(older_input),
        conflict.mismatch.describe()
    );

    let finding = unresolved_damage_finding(message);
    UnexplainedDbMismatch { older_input, newer_input, finding }
}

/// Reports the lost writes of `input`, and marks its db as only good for salvage: it is not chosen
/// for recovery, and no step starts etcd on it.
fn mark_db_as_damaged(
    inputs: &mut RecoveryInputs<'_>,
    input: InputIndex,
    conflict: &ReplayConflict,
) {
    let reference_db = if input == conflict.newer_input {
        format!("{} with the later WAL entries applied", inputs.display_path(conflict.older_input))
    } else {
        inputs.display_path(conflict.newer_input)
    };
    let message = format!(
        "the db of {} has lost writes: it differs from {reference_db} in {}",
        inputs.display_path(input),
        conflict.mismatch.describe()
    );
    let lost_writes = Finding::damage(Code::WriteNotInDb, Place::File, message);
    inputs.lost_write_findings.push(lost_writes.clone());

    let Some(facts) = inputs.facts.for_input_mut(input) else { return };
    facts.state = None;
    facts.mark_unable_to_start();

    let Some(diagnosis) = facts.diagnosis_mut() else { return };
    diagnosis.verdict = Verdict::SalvageOnly;
    diagnosis.ways.clear();

    let is_symptom_of_loss =
        |code| matches!(code, Code::WriteNotInDb | Code::LogDiffers | Code::DbBehind);
    diagnosis.findings.retain(|finding| !is_symptom_of_loss(finding.code));
    diagnosis.findings.push(lost_writes);
    finding::sort(&mut diagnosis.findings);
}
