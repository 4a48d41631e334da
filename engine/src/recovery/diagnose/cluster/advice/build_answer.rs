//! Creates the answer for all paths.

use super::{
    answer::Answer,
    answer_sections::{key_difference_rows, member_rows, missing_write_rows, quorum_answer},
    choice_reason::reason_for_choice,
    cluster_findings::findings_about_cluster,
    context::{Gathered, has_damage},
    difference_findings::{missing_entry_findings, snapshot_findings},
    divergence_findings::summarize_divergence,
    input_findings::{findings_about_each_input, unreadable_input_finding},
    loss_findings::{findings_about_losses, has_proven_loss},
    next_steps::{plan_next_steps, steps_for_copied_data_dir},
    node_commands::{CONTAINER_GUIDE_SECTION, is_bitnami},
    possible_loss_steps::steps_to_resolve_possible_loss,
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

/// Returns the diagnosis of all inputs: the verdict, the findings and the next steps. `checked` is
/// the result of checking the state chosen for recovery against the inputs, `user_options` is what
/// the user passed, and `members_named_in_wals` are members that only the WALs may name.
pub(crate) fn build_answer(
    gathered: &Gathered<'_>,
    checked: &CheckedRecoveryDecision,
    user_options: &RecoverySettings,
    members_named_in_wals: &[Member],
) -> Answer {
    let findings = collect_findings(gathered, checked, user_options);
    let mut verdict = overall_verdict(gathered, checked);
    let mut summary = summarize_diagnosis(gathered, checked);
    if let Some(divergence) = &checked.divergence {
        verdict = verdict.max(Verdict::Recoverable);
        summary = summarize_divergence(gathered, divergence, &summary);
    }

    let is_single_input = gathered.facts.len() == 1;
    let is_everything_intact = verdict != Verdict::RecoverableWithLoss
        && gathered.facts.iter().all(|input| is_undamaged_input(input, is_single_input))
        && !has_damage(&findings);
    if verdict == Verdict::Healthy && !is_everything_intact {
        // The verdict is that on the chosen state, but the exit code covers every path.
        let inputs = gathered.facts.iter().filter(|it| !is_undamaged_input(it, is_single_input));
        let paths = Vec::from_iter(inputs.map(|input| input.path.display().to_string()));
        if !paths.is_empty() {
            summary += &format!(", but there is a problem with {}", joined_with_and(&paths));
        }
    }
    let is_loss_unproven = verdict == Verdict::RecoverableWithLoss
        && checked.recovery.as_ref().is_some_and(|recovery| !has_proven_loss(recovery));

    let command_with_paths_as_typed = |task: &Task| {
        gathered.command_line(&user_options.with_paths_as_typed(task, gathered.facts))
    };
    let with_typed_paths = Gathered { command: &command_with_paths_as_typed, ..*gathered };
    // If one backup of a folder has every write, commands can name it instead of the folder.
    let single_input_has_every_write =
        is_single_input && checked.recovery.as_ref().is_some_and(Recovery::is_complete_and_intact);
    let next = if single_input_has_every_write {
        plan_next_steps(gathered, checked, user_options, members_named_in_wals)
    } else {
        plan_next_steps(&with_typed_paths, checked, user_options, members_named_in_wals)
    };

    let new_cluster = MemberRoster::decide_new_cluster_members(gathered, checked);
    let initial_cluster = new_cluster.roster.initial_cluster(&new_cluster.voters);
    let source_state =
        recovery_source_or_only_input(gathered).and_then(|input| input.state.as_ref());
    Answer {
        verdict,
        doubt: is_loss_unproven,
        settle: steps_to_resolve_possible_loss(gathered, checked, user_options, is_loss_unproven),
        choices: checked.recoveries_to_choose_from.clone(),
        summary,
        next_step: (!next.headline_actions.is_empty())
            .then(|| next.headline_actions.join(", then ")),
        is_next_step_one_command: next.headline_actions.len() == 1,
        recovery: checked.recovery.clone().map(|recovery| Recovery { initial_cluster, ..recovery }),
        salvage: checked.newer_recovery_with_missing_data.clone(),
        recover_from: gathered.source.map(|recovery_source| gathered.path(recovery_source)),
        db_from: gathered.db_and_wal.map(|pair| gathered.path(pair.db_input)),
        reason: reason_for_choice(gathered, checked),
        quorum: gathered.quorum().map(|quorum| quorum_answer(gathered, quorum)),
        findings,
        next_short: short_advice(&next.steps),
        next_for_copy: steps_for_copied_data_dir(&with_typed_paths, &next.steps),
        guide_section: is_bitnami(gathered.facts).then_some(CONTAINER_GUIDE_SECTION),
        next: next.steps,
        members: member_rows(gathered, checked),
        differences: key_difference_rows(gathered, checked),
        entries_uncommitted: source_state.map_or(0, |state| state.entries_uncommitted),
        revision_committed: source_state.and_then(|state| state.revision_committed),
        lacking: missing_write_rows(gathered, checked),
        sound: is_everything_intact,
    }
}

fn recovery_source_or_only_input<'g>(gathered: &'g Gathered<'_>) -> Option<&'g Facts> {
    match gathered.facts {
        [only_input] => gathered.recovery_source().or(Some(only_input)),
        _ => gathered.recovery_source(),
    }
}

fn collect_findings(
    gathered: &Gathered<'_>,
    checked: &CheckedRecoveryDecision,
    user_options: &RecoverySettings,
) -> Vec<Finding> {
    let unread_inputs =
        user_options.unreadable_inputs.iter().filter_map(|input| gathered.facts.for_input(*input));
    let mut findings: Vec<Finding> = unread_inputs.filter_map(unreadable_input_finding).collect();
    findings.extend(findings_about_cluster(gathered, checked));
    findings.extend(findings_about_each_input(gathered));
    findings.extend(findings_about_recovery(gathered, checked, user_options));
    findings.extend(findings_about_losses(gathered, checked));

    let has_per_file_report =
        checked.recovery.as_ref().is_some_and(|recovery| !recovery.ledger.is_empty());
    if !has_per_file_report {
        findings.extend(missing_entry_findings(gathered, checked));
    }
    findings.extend(snapshot_findings(gathered, checked));
    if let Some(input) = recovery_source_or_only_input(gathered) {
        findings.extend_from_slice(input.findings());
    }

    without_duplicates(findings)
}

fn without_duplicates(findings: Vec<Finding>) -> Vec<Finding> {
    let mut unique = Vec::new();
    for finding in findings {
        if !unique.contains(&finding) {
            unique.push(finding);
        }
    }
    unique
}

fn is_undamaged_input(input: &Facts, is_single_input: bool) -> bool {
    match input.verdict() {
        Some(Verdict::Healthy | Verdict::Recoverable) => !has_damage(input.findings()),
        // An empty data dir alone is fine. Next to others, it means that a member is missing.
        Some(Verdict::Empty) => is_single_input,
        Some(Verdict::RecoverableWithLoss | Verdict::SalvageOnly) | None => false,
    }
}
