//! Fills the sections of the answer that list voters, inputs and differences.

use super::{
    answer::{DifferenceAnswer, LackingAnswer, MemberAnswer, MemberRole, QuorumAnswer},
    context::{AdviceContext, ComparedInput, member_ids},
    difference_findings::{is_reported_as_divergence, were_overruled},
    input_findings::revisions_behind_source,
};
use crate::{
    keyspace::mvcc::KeyName,
    recovery::{
        diagnose::{
            Verdict,
            cluster::{
                choice::final_checks::CheckedRecoveryDecision,
                comparison::{
                    contents::UnsharedWrites,
                    divergence::DataDivergence,
                    facts::Facts,
                    survey::{Quorum, Role, UnsharedEntries},
                },
            },
        },
        input_index::{InputIndex, PerInput},
    },
};

/// Converts `quorum` into the section of the answer about the voters.
pub(super) fn quorum_answer(context: &AdviceContext<'_>, quorum: &Quorum) -> QuorumAnswer {
    let voters = || member_ids(&quorum.conf.voters);
    let Quorum {
        here: voters_among_inputs,
        intact: voters_with_all_data,
        majority: can_elect_leader,
        complete: has_every_acknowledged_write,
        agreed: last_agreed_index,
        held: last_majority_index,
        ..
    } = quorum;

    QuorumAnswer {
        voters: quorum.conf.voters.len(),
        here: voters_among_inputs.len(),
        intact: voters_with_all_data.len(),
        damaged: context.count_damaged_members(voters_with_all_data),
        needed: quorum.conf.majority(),
        majority: *can_elect_leader,
        complete: *has_every_acknowledged_write,
        voter_ids: voters().map(|id| id.to_string()).collect(),
        missing_ids: voters()
            .filter(|id| !voters_among_inputs.contains(id))
            .map(|id| id.to_string())
            .collect(),
        learner_ids: quorum.conf.learners.iter().map(|id| format!("{id:x}")).collect(),
        agreed_index: *last_agreed_index,
        majority_index: *last_majority_index,
        pending_change: quorum.pending.as_ref().map(|(index, _)| *index),
    }
}

/// Returns one row for each input, snapshot files included.
pub(super) fn member_rows(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
) -> Vec<MemberAnswer> {
    let suspect_inputs =
        decision.divergence.as_ref().map(DataDivergence::suspect_inputs).unwrap_or_default();
    let mut rows = Vec::new();
    for input in context.inputs() {
        let verdict = verdict_after_comparison(context, decision, input, &suspect_inputs);
        rows.push(member_row(context, decision, input, verdict));
    }
    rows
}

/// Returns the verdict on `input`, or `None` if it is unreadable. It can be worse than that on the
/// input's own files, because the other inputs may show that the member has lost writes or must not
/// be started.
fn verdict_after_comparison(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
    input: ComparedInput<'_>,
    suspect_inputs: &[InputIndex],
) -> Option<Verdict> {
    let verdict_on_own_files = input.facts.verdict()?;

    let uses_other_db = context.db_and_wal.is_some_and(|pair| pair.wal_input == input.index);
    if uses_other_db {
        let verdict_with_other_db = context.recovery_source().and_then(Facts::verdict);
        return Some(verdict_with_other_db.unwrap_or(Verdict::Recoverable));
    }
    if input.standing.is_only_bootstrapped() {
        return Some(Verdict::Empty);
    }
    if input.is_outdated_copy() {
        // Its files are intact, but lack acknowledged writes.
        return Some(verdict_on_own_files.max(Verdict::RecoverableWithLoss));
    }

    let is_on_other_timeline = decision.dirs_of_other_histories.contains(&input.index);
    let needs_repair_before_start = is_on_other_timeline
        || suspect_inputs.contains(&input.index)
        || decision.is_unsafe_to_start(input.index, input.facts);
    Some(if needs_repair_before_start {
        verdict_on_own_files.max(Verdict::Recoverable)
    } else {
        verdict_on_own_files
    })
}

/// Returns the row for one input. `version`, `kubernetes`, `refused_by` and `rebuilt` need the
/// opened files, so they are filled in later.
fn member_row(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
    input: ComparedInput<'_>,
    verdict: Option<Verdict>,
) -> MemberAnswer {
    let ComparedInput { index, facts, standing, overlap } = input;
    let log = facts.log.as_ref();
    let last_wal_entry = log.filter(|log| !log.is_wal_missing).map(|log| log.last());
    let last_write_time = facts.state.as_ref().map(|state| state.written);

    MemberAnswer {
        path: context.path(index),
        verdict,
        error: facts.open_error().map(str::to_owned),
        member_id: facts.member.map(|id| id.to_string()),
        cluster_id: facts.cluster.map(|id| id.to_string()),
        name: facts.name().map(str::to_owned),
        version: None,
        kubernetes: false,
        refused_by: Vec::new(),
        start: decision.start_predictions.for_input(index).cloned().flatten(),
        rebuilt: None,
        role: match standing.role {
            _ if facts.is_backup_file => MemberRole::Snapshot,
            Role::Voter => MemberRole::Voter,
            Role::Learner => MemberRole::Learner,
            Role::Former => MemberRole::Former,
            Role::Unknown => MemberRole::Unknown,
        },
        counts: input.counts_toward_quorum(),
        revision: facts.state.as_ref().map(|state| state.revision),
        last_write: last_write_time,
        keys: facts.state.as_ref().and_then(|state| state.keys),
        last_index: last_wal_entry.as_ref().map(|entry| entry.index),
        last_term: last_wal_entry.as_ref().map(|entry| entry.term),
        known_index: facts.proven_commit_index(),
        entries_uncommitted: facts.state.as_ref().map(|state| state.entries_uncommitted),
        revision_committed: facts.state.as_ref().and_then(|state| state.revision_committed),
        entries_behind: overlap.behind,
        revisions_behind: revisions_behind_source(context, input),
        running: facts.running,
        findings: facts.findings().to_vec(),
    }
}

/// Returns a row for each pair of inputs whose keys differ. If just one of the two is known to have
/// the right data, that one is `compared_with`.
pub(super) fn key_difference_rows(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
) -> Vec<DifferenceAnswer> {
    let divergence = decision.divergence.as_ref();
    let keyspace_comparison =
        divergence.map_or(context.contents, |divergence| &divergence.inputs_grouped_by_data);
    let correct_inputs = match divergence {
        Some(divergence) => divergence.correct_inputs(),
        None => keyspace_comparison.inputs_with_correct_data().unwrap_or_default().to_vec(),
    };
    let is_already_listed = |one, other| is_reported_as_divergence(decision, one, other);
    let unlisted_snapshot_differences = context
        .backup_comparisons
        .iter()
        .filter_map(|snapshot| snapshot.differing.as_ref())
        .filter(|pair| !is_already_listed(pair.one, pair.other));

    let mut rows = Vec::new();
    for pair in keyspace_comparison.differences.iter().chain(unlisted_snapshot_differences) {
        let mut reference = pair.one;
        let mut deviating = pair.other;
        if correct_inputs.contains(&deviating) {
            std::mem::swap(&mut reference, &mut deviating);
        }

        let difference = &pair.difference;
        let last_compared_revision = difference.compared_to;
        rows.push(DifferenceAnswer {
            path: context.path(deviating),
            compared_with: context.path(reference),
            first_revision: difference.oldest_revision(),
            compared_to: last_compared_revision,
            keys_differing: difference.count,
            keys: key_names(&difference.keys),
        });
    }
    rows
}

/// Returns a row for each range of writes that one input has and another lacks: raft entries
/// between data dirs, and revisions where a snapshot file is compared.
pub(super) fn missing_write_rows(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
) -> Vec<LackingAnswer> {
    let mut rows = Vec::new();
    for (entries, writes) in context.missing_entries {
        rows.push(missing_entries_row(context, entries, writes));
    }

    for comparison in context.backup_comparisons {
        let snapshot = comparison.backup;
        let compared_input = comparison.reference;
        if let Some(only_in_snapshot) = &comparison.ahead {
            rows.push(missing_revisions_row(
                context,
                decision,
                compared_input,
                snapshot,
                only_in_snapshot,
            ));
        }
        if let Some(missing_from_snapshot) = &comparison.behind {
            rows.push(missing_revisions_row(
                context,
                decision,
                snapshot,
                compared_input,
                missing_from_snapshot,
            ));
        }
    }
    rows
}

/// Returns the row for raft `entries` that one input lacks, with the reason why it lacks them.
fn missing_entries_row(
    context: &AdviceContext<'_>,
    entries: &UnsharedEntries,
    written_keys: &UnsharedWrites,
) -> LackingAnswer {
    let UnsharedEntries { holding_input, lacking_input, .. } = *entries;
    let reason = if were_overruled(context, entries) {
        "overruled"
    } else if !context.is_single_timeline() {
        "another-history"
    } else {
        "not-recovered"
    };

    LackingAnswer {
        path: context.path(lacking_input),
        held_by: context.path(holding_input),
        reason,
        entries: Some((entries.from, entries.to)),
        revisions: None,
        keys_written: written_keys.count,
        keys: key_names(&written_keys.keys),
    }
}

/// Returns the row for the revisions that the input `newer` has and the input `older` lacks.
fn missing_revisions_row(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
    older: InputIndex,
    newer: InputIndex,
    written_keys: &UnsharedWrites,
) -> LackingAnswer {
    let revision_of =
        |input: InputIndex| Some(context.facts.for_input(input)?.state.as_ref()?.revision);
    let missing_revisions = match (revision_of(older), revision_of(newer)) {
        (Some(older_revision), Some(newer_revision)) => {
            let first_missing_revision = older_revision.saturating_add(1);
            Some((first_missing_revision, newer_revision))
        }
        _ => None,
    };
    let has_diverged = is_reported_as_divergence(decision, newer, older);

    LackingAnswer {
        path: context.path(older),
        held_by: context.path(newer),
        reason: if has_diverged { "another-history" } else { "older" },
        entries: None,
        revisions: missing_revisions,
        keys_written: written_keys.count,
        keys: key_names(&written_keys.keys),
    }
}

fn key_names(keys: &[Vec<u8>]) -> Vec<KeyName> {
    keys.iter().map(|key| KeyName(key.clone())).collect()
}
