//! Finds the data dirs that belong to another cluster or history than a proposed state.

use super::{best_state::Choice, proposal::RecoveryProposal};
use crate::recovery::{
    diagnose::cluster::comparison::{
        facts::Facts,
        history::{Relation, relate},
        inputs::RecoveryInputs,
        survey::{HistorySplit, Kinship, Survey},
    },
    input_index::{InputIndex, PerInput},
};

/// Returns the data dirs whose raft history is not that of `proposal`. If the WALs show only one
/// history, a restore may still separate some dirs from the proposed state.
pub(super) fn dirs_of_other_histories(
    inputs: &RecoveryInputs<'_>,
    survey: &Survey,
    proposal: &RecoveryProposal,
) -> Vec<InputIndex> {
    let histories_shown_by_logs = survey.kinship().history_groups();

    if histories_shown_by_logs.is_empty() {
        dirs_separated_by_restore(inputs, proposal)
    } else {
        dirs_outside_proposed_history(inputs, &histories_shown_by_logs, proposal)
    }
}

/// Returns the dirs whose writes the state has without sharing their raft log. This only counts if
/// a restore may lie between them: the state comes from a backup, or the same member's log has gone
/// back.
fn dirs_separated_by_restore(
    inputs: &RecoveryInputs<'_>,
    proposal: &RecoveryProposal,
) -> Vec<InputIndex> {
    let Some(proposed) = proposal.candidate.facts(inputs) else { return Vec::new() };
    let comes_from_backup = proposed.is_backup_file || proposal.candidate.restore_origin.is_some();

    select_dirs_with_log(inputs, |input, dir| {
        let has_log_gone_back = proposed.member == dir.member
            && dir.last_recoverable_entry() > proposed.last_recoverable_entry();
        let may_restore_lie_between = comes_from_backup || has_log_gone_back;
        let has_only_its_writes =
            || !shares_raft_log(proposal, input) && proposal.has_all_writes_of(input);

        may_restore_lie_between && !dir.never_stored_data() && has_only_its_writes()
    })
}

/// Determines which of the `histories` the proposed state belongs to. Returns the dirs of the other
/// ones, and those whose log has split from that of the state.
fn dirs_outside_proposed_history(
    inputs: &RecoveryInputs<'_>,
    histories: &[Vec<InputIndex>],
    proposal: &RecoveryProposal,
) -> Vec<InputIndex> {
    let proposed_input = proposal.candidate.input_with_last_entry();
    let proposed_facts = proposal.candidate.facts(inputs);

    let related_histories = histories
        .iter()
        .filter(|history| history.iter().any(|&input| shares_raft_log(proposal, input)));
    let proposed_history = related_histories.max_by_key(|history| {
        let keeps_all_writes = history.iter().all(|&input| proposal.has_all_writes_of(input));
        (history.contains(&proposed_input), keeps_all_writes, history.len())
    });

    select_dirs_with_log(inputs, |input, dir| {
        let is_in_any_history = histories.iter().any(|history| history.contains(&input));
        let is_in_proposed_history =
            proposed_history.is_some_and(|history| history.contains(&input));
        let has_diverged = proposed_facts
            .is_some_and(|proposed| matches!(relate(proposed, dir), Some(Relation::Split { .. })));

        is_in_any_history && input != proposed_input && (has_diverged || !is_in_proposed_history)
    })
}

fn select_dirs_with_log(
    inputs: &RecoveryInputs<'_>,
    is_selected: impl Fn(InputIndex, &Facts) -> bool,
) -> Vec<InputIndex> {
    let mut selected = Vec::new();
    for (input, facts) in inputs.facts.with_input_indexes() {
        if facts.log.is_some() && facts.is_data_dir() && is_selected(input, facts) {
            selected.push(input);
        }
    }

    selected
}

/// Whether the proposed state ends in `input`, or has the same raft log and has not diverged.
fn shares_raft_log(proposal: &RecoveryProposal, input: InputIndex) -> bool {
    input == proposal.candidate.input_with_last_entry()
        || proposal
            .loss_checks_of(input)
            .any(|loss_check| loss_check.shares_raft_log() && !loss_check.has_diverged())
}

/// Returns the histories if two data dirs that the user could recover from have diverged. Comparing
/// their WALs misses this if those have no entry in common.
pub(super) fn find_diverged_histories(
    inputs: &RecoveryInputs<'_>,
    recovery_choices: &[Choice],
) -> Option<Kinship> {
    let is_data_dir =
        |input: &InputIndex| inputs.facts.for_input(*input).is_some_and(Facts::is_data_dir);
    let dir_choices = Vec::from_iter(
        recovery_choices.iter().filter(|choice| is_data_dir(&choice.input_with_last_entry)),
    );

    let mut splits = Vec::new();
    for first in &dir_choices {
        for second in dir_choices
            .iter()
            .filter(|second| first.input_with_last_entry < second.input_with_last_entry)
        {
            if has_diverged_from(first, second) || has_diverged_from(second, first) {
                splits.push(HistorySplit::between(
                    first.input_with_last_entry,
                    second.input_with_last_entry,
                    HistorySplit::UNKNOWN_RAFT_INDEX,
                ));
            }
        }
    }
    if splits.is_empty() {
        return None;
    }

    let dirs_by_history: Vec<Vec<InputIndex>> = dir_choices
        .iter()
        .map(|choice| {
            choice.inputs_for_recover_command.iter().copied().filter(is_data_dir).collect()
        })
        .collect();
    Some(Kinship::from_histories(&dirs_by_history, splits))
}

/// Whether the ledger of `choice` shows that the dir in which `other` ends has diverged from it, or
/// has entries of another raft log that it lacks.
fn has_diverged_from(choice: &Choice, other: &Choice) -> bool {
    let other_dir = other.input_with_last_entry;
    let mut losses_from_other_dir = choice
        .ledger
        .iter()
        .filter(|loss_check| loss_check.input_index == other_dir && loss_check.is_possible_loss());

    losses_from_other_dir.any(|loss| {
        let loses_wal_entries = loss.entries.is_some();
        let loses_other_log = loses_wal_entries && !loss.shares_raft_log();
        loss.has_diverged() || loses_other_log
    })
}
