//! Creates the answer for all paths.

use super::{
    answer::Answer,
    answer_sections::{key_difference_rows, member_rows, missing_write_rows, quorum_answer},
    choice_reason::reason_for_choice,
    cluster_findings::findings_about_cluster,
    context::{AdviceContext, ComparedInput, has_damage},
    difference_findings::{missing_entry_findings, snapshot_findings},
    divergence_findings::summarize_divergence,
    input_findings::{findings_about_each_input, unreadable_input_finding},
    loss_findings::{findings_about_losses, has_proven_loss},
    next_steps::{plan_next_steps, steps_for_copied_data_dir},
    node_commands::{CONTAINER_GUIDE_SECTION, is_bitnami},
    possible_loss_steps::possible_loss_steps,
    recovery_findings::findings_about_recovery,
    roster::MemberRoster,
    step::short_advice,
    summary::{overall_verdict, summarize_diagnosis},
    task::Task,
};
use crate::{
    base::finding::{Finding, joined_with_and},
    keyspace::schema::members::Member,
    recovery::diagnose::{
        Verdict,
        cluster::{
            choice::{best_state::Recovery, final_checks::CheckedRecoveryDecision},
            comparison::{facts::Facts, given::RecoverySettings},
        },
    },
    recovery::input_index::PerInput,
};

/// Returns the diagnosis of all inputs: the verdict, the findings and the next steps. `decision` is
/// the result of checking the state chosen for recovery against the inputs, `user_options` is what
/// the user passed, and `members_named_in_wals` are members that only the WALs may name.
pub(crate) fn build_answer(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
    user_options: &RecoverySettings,
    members_named_in_wals: &[Member],
) -> Answer {
    let findings = collect_findings(context, decision, user_options);
    let mut verdict = overall_verdict(context, decision);
    let mut summary = summarize_diagnosis(context, decision);
    if let Some(divergence) = &decision.divergence {
        verdict = verdict.max(Verdict::Recoverable);
        summary = summarize_divergence(context, divergence, &summary);
    }

    let is_single_input = context.facts.len() == 1;
    let is_everything_intact = verdict != Verdict::RecoverableWithLoss
        && context.inputs().all(|input| is_undamaged_input(input, is_single_input))
        && !has_damage(&findings);
    let dirs_down = context.dirs_of_members_down();
    if verdict == Verdict::Healthy && !is_everything_intact {
        // The verdict is that on the chosen state, but the exit code covers every path.
        let inputs = context.inputs().filter(|it| !is_undamaged_input(*it, is_single_input));
        let paths = Vec::from_iter(inputs.map(|input| context.path(input.index)));
        if !paths.is_empty() {
            let separator = if dirs_down.is_empty() { ", but there" } else { ". There" };
            summary += &format!("{separator} is a problem with {}", joined_with_and(&paths));
        }
    }

    let is_loss_unproven = verdict == Verdict::RecoverableWithLoss
        && decision.recovery.as_ref().is_some_and(|recovery| !has_proven_loss(recovery));

    let command_with_paths_as_typed =
        |task: &Task| context.command_line(&user_options.with_paths_as_typed(task, context.facts));
    let with_typed_paths = AdviceContext { command: &command_with_paths_as_typed, ..*context };
    // If one backup of a folder has every write, commands can name it instead of the folder.
    let single_input_has_every_write =
        is_single_input && decision.recovery.as_ref().is_some_and(Recovery::is_complete_and_intact);
    let next = if single_input_has_every_write {
        plan_next_steps(context, decision, user_options, members_named_in_wals)
    } else {
        plan_next_steps(&with_typed_paths, decision, user_options, members_named_in_wals)
    };

    let new_cluster = MemberRoster::decide_new_cluster_members(context, decision);
    let initial_cluster = new_cluster.roster.initial_cluster(&new_cluster.voters);
    let source_state = source_or_only_input(context).and_then(|input| input.state.as_ref());
    Answer {
        verdict,
        doubt: is_loss_unproven,
        settle: possible_loss_steps(context, decision, user_options, is_loss_unproven),
        choices: decision.recoveries_to_choose_from.clone(),
        summary,
        next_step: (!next.headline_actions.is_empty())
            .then(|| next.headline_actions.join(", then ")),
        is_next_step_one_command: next.headline_actions.len() == 1,
        recovery: decision
            .recovery
            .clone()
            .map(|recovery| Recovery { initial_cluster, ..recovery }),
        salvage: decision.newer_partial_recovery.clone(),
        recover_from: context.source.map(|recovery_source| context.path(recovery_source)),
        db_from: context.db_and_wal.map(|pair| context.path(pair.db_input)),
        reason: reason_for_choice(context, decision),
        quorum: context.quorum().map(|quorum| quorum_answer(context, quorum)),
        findings,
        next_short: short_advice(&next.steps),
        next_for_copy: steps_for_copied_data_dir(&with_typed_paths, &next.steps),
        guide_section: is_bitnami(context.facts).then_some(CONTAINER_GUIDE_SECTION),
        next: next.steps,
        members: member_rows(context, decision),
        down: dirs_down.iter().map(|dir| context.path(*dir)).collect(),
        differences: key_difference_rows(context, decision),
        entries_uncommitted: source_state.map_or(0, |state| state.entries_uncommitted),
        revision_committed: source_state.and_then(|state| state.revision_committed),
        lacking: missing_write_rows(context, decision),
        sound: is_everything_intact,
    }
}

/// Returns the recovery source or, if none was chosen and there is only one input, that input.
fn source_or_only_input<'g>(context: &'g AdviceContext<'_>) -> Option<&'g Facts> {
    match context.facts {
        [only_input] => context.recovery_source().or(Some(only_input)),
        _ => context.recovery_source(),
    }
}

/// Returns the findings of the answer in the order in which they are shown. Those about unreadable
/// inputs that may hold more data come first, and the recovery source's own come last.
fn collect_findings(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
    user_options: &RecoverySettings,
) -> Vec<Finding> {
    let unread_inputs =
        user_options.unreadable_inputs.iter().filter_map(|input| context.facts.for_input(*input));
    let mut findings: Vec<Finding> = unread_inputs.filter_map(unreadable_input_finding).collect();
    findings.extend(findings_about_cluster(context, decision));
    findings.extend(findings_about_each_input(context));
    findings.extend(findings_about_recovery(context, decision, user_options));
    findings.extend(findings_about_losses(context, decision));

    // If there is a ledger, the findings about losses have reported the missing writes.
    let has_per_file_report =
        decision.recovery.as_ref().is_some_and(|recovery| !recovery.ledger.is_empty());
    if !has_per_file_report {
        findings.extend(missing_entry_findings(context, decision));
    }
    findings.extend(snapshot_findings(context, decision));
    if let Some(input) = source_or_only_input(context) {
        findings.extend_from_slice(input.findings());
    }

    without_duplicates(findings)
}

/// Keeps the first of equal findings, and preserves the order.
fn without_duplicates(findings: Vec<Finding>) -> Vec<Finding> {
    let mut unique = Vec::new();
    for finding in findings {
        if !unique.contains(&finding) {
            unique.push(finding);
        }
    }
    unique
}

/// Whether `input` was readable and shows neither damage nor a loss.
fn is_undamaged_input(input: ComparedInput<'_>, is_single_input: bool) -> bool {
    match input.facts.verdict() {
        _ if input.standing.is_only_bootstrapped() => false,
        Some(Verdict::Healthy | Verdict::Recoverable) => !has_damage(input.facts.findings()),
        // An empty data dir alone is fine. Next to others, it means that a member is missing.
        Some(Verdict::Empty) => is_single_input,
        Some(Verdict::RecoverableWithLoss | Verdict::SalvageOnly) | None => false,
    }
}
