//! Selects the steps for inputs from one cluster whose raft histories have not forked.

use super::{
    context::AdviceContext,
    corrupt_alarm_steps::{disarm_corrupt_alarm_step, is_corrupt_alarm_active},
    divergence_steps::{
        add_snapshot_origin_condition, back_up_diverged_steps, back_up_each_voter_steps,
        identify_diverged_members, list_differing_keys_step, may_be_running, member_name_list,
        stop_diverged_steps, verify_equal_revisions_step,
    },
    doctor_commands::doctor_command_for_all,
    emptied_voter_steps::{check_other_voters_step, running_emptied_voters},
    etcdctl::EtcdctlCommands,
    intact_members::IntactMembers,
    new_cluster_steps::{OldCluster, add_recovery_steps},
    node_commands::ClusterNodes,
    nospace_steps::{add_clear_nospace_steps, should_clear_nospace_first},
    recover_command::{MIN_REVISION_BUMP, RestoredWithBumpFlag, recover_task},
    rejoin_steps::ClusterToRejoin,
    replace_steps::add_replacement_steps,
    salvage_steps::salvage_step,
    start_steps::add_start_steps,
    step::{Step, mark_as_fallback, set_condition, step, with_condition},
    step_list::StepList,
    task::Task,
    undecided_steps::{add_undecided_steps, check_each_choice_steps},
    wal_dir_steps::find_missing_wals_step,
    words::QUORUM_IS_LOST,
};
use crate::{
    base::{finding::joined_with_and, ids::MemberId},
    input::replay::restored::UncertainRestore,
    recovery::diagnose::cluster::{
        choice::final_checks::{CheckedRecoveryDecision, RecoveryObstacle},
        comparison::{
            divergence::{DataDivergence, DivergenceEvidence},
            given::RecoverySettings,
            survey::Quorum,
        },
    },
};

/// Adds the recovery steps for inputs from one cluster and one timeline, meaning that their raft
/// histories have not forked. If the voters with correct data form a quorum, the steps start them
/// and replace the others, which keeps the cluster. Otherwise they save the data of diverged
/// members, or rejoin a cluster that may still be running. A new cluster and salvage come last, and
/// no new cluster is proposed while a member runs.
pub(super) fn add_single_timeline_steps(
    nodes: &ClusterNodes<'_>,
    decision: &CheckedRecoveryDecision,
    user_options: &RecoverySettings,
    cluster_to_rejoin: &ClusterToRejoin<'_>,
    next: &mut StepList,
) {
    let context = nodes.context;
    let old_cluster = add_old_cluster_steps(nodes, decision, cluster_to_rejoin, next);
    next.add_with_headline("check all voters together", check_other_voters_step(context));

    if let Some(RecoveryObstacle::AmbiguousRestore(_, restore_problem)) = decision.obstacle {
        next.add_with_headline(
            "pass the backup and the revision bump that were used to restore the cluster",
            [ask_for_backup_step(context, user_options, restore_problem)],
        );
    }

    let must_compare_snapshots_first = || {
        let divergence = decision.divergence.as_ref();
        divergence.is_some_and(|divergence| needs_member_snapshots(context, divergence))
    };
    match context.recovery_source() {
        None if must_compare_snapshots_first() => {
            let mut steps = check_each_choice_steps(context, decision);
            set_condition(&mut steps, "only if no quorum agrees and you know which data to keep");
            next.steps.extend(steps);
        }
        None => add_undecided_steps(context, decision, next),
        Some(_chosen) if context.has_running_member() => {
            next.steps.push(stop_and_check_again_step(context, decision, old_cluster))
        }
        Some(recovery_source) => {
            let summary = add_recovery_steps(
                nodes,
                decision,
                user_options,
                recovery_source,
                old_cluster,
                &mut next.steps,
            );
            next.set_headline_if_unset(summary);
        }
    }

    let mut salvage = salvage_step(context, decision, user_options);
    if old_cluster == OldCluster::MayBeRunning {
        mark_as_fallback(salvage.as_mut_slice(), QUORUM_IS_LOST);
    }
    next.add_with_headline("find more copies of the data, or save what is still readable", salvage);
}

/// Adds the steps that keep the existing cluster, and returns what they assume about it.
fn add_old_cluster_steps(
    nodes: &ClusterNodes<'_>,
    decision: &CheckedRecoveryDecision,
    cluster_to_rejoin: &ClusterToRejoin<'_>,
    next: &mut StepList,
) -> OldCluster {
    let context = nodes.context;
    let divergence = decision.divergence.as_ref();
    let diverged_members =
        divergence.and_then(|divergence| identify_diverged_members(context, divergence));

    if let Some(quorum) = old_cluster_quorum(context, divergence, diverged_members.as_deref()) {
        let intact = IntactMembers::new(context, &quorum, &diverged_members.unwrap_or_default());
        if intact.is_majority(&quorum) {
            add_intact_quorum_steps(nodes, decision, &quorum, &intact, cluster_to_rejoin, next);
            return OldCluster::CanStart;
        }
    }

    if let Some(divergence) = divergence
        && needs_member_snapshots(context, divergence)
    {
        add_save_and_compare_steps(nodes, divergence, next);
        let wal_identifies_wrong_members = divergence.evidence() == DivergenceEvidence::Wal;
        if !wal_identifies_wrong_members {
            return OldCluster::NotContinued;
        }
    } else {
        next.add_with_headline("find the missing WALs", find_missing_wals_step(context));
    }

    if !running_emptied_voters(context).is_empty() {
        let why = "check the files again after that, to see how to bring the members back";
        next.steps.push(step(why, doctor_command_for_all(context)));
        return OldCluster::NotContinued;
    }
    let diverged_dirs = divergence.map(DataDivergence::suspect_inputs).unwrap_or_default();
    cluster_to_rejoin.add_rejoin_steps(&diverged_dirs, next)
}

/// Adds the steps that continue the cluster with its `intact` members: save and stop the diverged
/// members, start the intact ones, replace all others, and offer to add removed members again.
fn add_intact_quorum_steps(
    nodes: &ClusterNodes<'_>,
    decision: &CheckedRecoveryDecision,
    quorum: &Quorum,
    intact: &IntactMembers,
    cluster_to_rejoin: &ClusterToRejoin<'_>,
    next: &mut StepList,
) {
    let context = nodes.context;
    let first_added_step = next.steps.len();
    let diverged_members = &intact.excluded_as_diverged;
    let diverged_names = member_name_list(context, diverged_members);

    next.add_with_headline(
        &format!("save the data of {diverged_names}"),
        back_up_diverged_steps(nodes, diverged_members),
    );
    let could_diverged_member_win_election = intact.has_stopped_member(context);
    if could_diverged_member_win_election {
        next.steps.extend(stop_diverged_steps(nodes, diverged_members));
    }

    let start_summaries = add_start_steps(nodes, decision, quorum, intact, &mut next.steps);
    next.set_headline_if_unset(start_summaries);
    add_replacement_and_alarm_steps(nodes, decision, quorum, intact, &mut next.steps);
    if intact.is_majority_running(context, quorum) {
        next.steps.extend(cluster_to_rejoin.steps_for_members_that_stay_down(intact));
    }

    if let Some(divergence) = &decision.divergence
        && !diverged_members.is_empty()
    {
        if diverged_members.iter().any(|id| may_be_running(context, *id)) {
            next.steps.push(verify_equal_revisions_step(nodes, divergence));
        }
        if divergence.involves_snapshot_files() {
            let added_steps = next.steps.get_mut(first_added_step..).unwrap_or_default();
            add_snapshot_origin_condition(context, divergence, added_steps);
        }
        // Without a backup, the headline must not suggest a deletion.
        let is_first_action = next.headline_actions.is_empty();
        let keep_data_hint = if is_first_action { ", and keep the old data" } else { "" };
        next.headline_actions.push(format!("replace {diverged_names}{keep_data_hint}"));
    }

    let urls = intact.client_urls(context).concat();
    let removed_names = cluster_to_rejoin.add_removed_member_steps(&urls, &mut next.steps);
    let has_headline_to_extend = !next.headline_actions.is_empty();
    if has_headline_to_extend && !removed_names.is_empty() {
        next.headline_actions.push(format!("add {} again", joined_with_and(&removed_names)));
    }
}

/// Adds the steps that replace the unusable members and clear the alarms. NOSPACE is cleared before
/// the replacement, unless a CORRUPT alarm is active, which can only be disarmed after it.
fn add_replacement_and_alarm_steps(
    nodes: &ClusterNodes<'_>,
    decision: &CheckedRecoveryDecision,
    quorum: &Quorum,
    intact: &IntactMembers,
    steps: &mut Vec<Step>,
) {
    let context = nodes.context;
    let urls = intact.client_urls(context);
    let has_corrupt_alarm = is_corrupt_alarm_active(context);
    let is_nospace_cleared_earlier = should_clear_nospace_first(context, decision);
    let can_compact_before_replacement = !has_corrupt_alarm;
    if !is_nospace_cleared_earlier && can_compact_before_replacement {
        add_clear_nospace_steps(nodes, &urls, steps);
    }

    add_replacement_steps(nodes, quorum, intact, steps);

    if has_corrupt_alarm {
        steps
            .push(disarm_corrupt_alarm_step(context, &EtcdctlCommands::new(nodes, &urls.concat())));
        // etcd refuses to compact while the CORRUPT alarm is active.
        add_clear_nospace_steps(nodes, &urls, steps);
    }
}

/// Returns the step that stops all members and repeats the diagnosis. It takes the place of the
/// steps for a new cluster while a member is running.
fn stop_and_check_again_step(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
    old_cluster: OldCluster,
) -> Step {
    let check = step("check the files again", doctor_command_for_all(context))
        .with_preparations(["stop etcd on every node"]);
    let only_if = if decision.divergence.is_some() && old_cluster != OldCluster::CanStart {
        "only if no quorum agrees and you need a new cluster"
    } else {
        "only if the running members have no leader"
    };
    with_condition(check, only_if)
}

/// Returns the voters with which the existing cluster may continue, or `None` if the inputs do not
/// show that it can. `diverged_members` are those with wrong data, if they are identified. The
/// caller must still check that a quorum remains without them.
fn old_cluster_quorum(
    context: &AdviceContext<'_>,
    divergence: Option<&DataDivergence>,
    diverged_members: Option<&[MemberId]>,
) -> Option<Quorum> {
    if let Some(divergence) = divergence {
        let evidence = divergence.evidence();
        let does_quorum_agree = matches!(evidence, DivergenceEvidence::Quorum(_));
        // Snapshots are taken from running members.
        let may_cluster_be_running =
            context.has_running_member() || divergence.involves_snapshot_files();
        if does_quorum_agree && diverged_members.is_some() && may_cluster_be_running {
            return Some(quorum_with_absent_voters(context, divergence));
        }

        // Otherwise, snapshot files do not show which voters to keep, and neither does a running
        // cluster whose diverged members are unknown.
        let is_correct_data_unknown = evidence == DivergenceEvidence::CorrectDataUnknown;
        let runs_with_unknown_diverged_members =
            context.has_running_member() && diverged_members.is_none();
        let are_voters_to_keep_unknown = is_correct_data_unknown
            || divergence.involves_snapshot_files()
            || runs_with_unknown_diverged_members;
        if are_voters_to_keep_unknown {
            return None;
        }
    }

    let recovers_from_data_dir =
        context.recovery_source().is_some_and(|recovery_source| recovery_source.is_data_dir());
    if recovers_from_data_dir && context.has_intact_quorum() {
        context.quorum().cloned()
    } else {
        None
    }
}

/// Returns the quorum with the voters that are not among the inputs counted as intact. In a cluster
/// that may still run, nothing suggests that a voter is lost just because its data dir is not an
/// input.
fn quorum_with_absent_voters(context: &AdviceContext<'_>, divergence: &DataDivergence) -> Quorum {
    let mut quorum = context.quorum().cloned().unwrap_or_default();
    quorum.conf = context.membership();
    let voters_among_inputs = &quorum.here;
    let absent_voters = divergence.voters.iter().filter(|id| !voters_among_inputs.contains(id));
    quorum.intact.extend(absent_voters);
    quorum
}

/// Returns whether to advise a snapshot of each member, when members differ and no quorum can
/// replace the wrong ones. That is needless only if the differing inputs are data dirs and not
/// snapshot files, no member runs, one input was chosen for recovery, and all have the same keys at
/// the same revisions. Then only stored values are damaged, which the WAL repairs.
fn needs_member_snapshots(context: &AdviceContext<'_>, divergence: &DataDivergence) -> bool {
    let is_repaired_by_wal = context.has_recovery_source() && divergence.differs_only_in_values();
    context.has_running_member() || divergence.involves_snapshot_files() || !is_repaired_by_wal
}

/// Adds the steps that take a snapshot of each member and compare the data. They apply when members
/// have diverged and the inputs do not show which member to replace.
fn add_save_and_compare_steps(
    nodes: &ClusterNodes<'_>,
    divergence: &DataDivergence,
    next: &mut StepList,
) {
    let context = nodes.context;
    let diff_step = list_differing_keys_step(context, divergence);
    let backup_steps = back_up_each_voter_steps(nodes, divergence);

    match divergence.evidence() {
        DivergenceEvidence::Quorum(_) if divergence.involves_snapshot_files() => {
            let wrong_paths = context.path_list(&divergence.wrong_inputs());
            let find_source =
                format!("take a snapshot of each member to find the source of {wrong_paths}");
            next.add_with_headline_actions(
                &[find_source.as_str(), "replace that member"],
                backup_steps,
            );
        }
        _ if divergence.involves_snapshot_files() => {
            let action_summaries = ["see which keys differ", "take a snapshot of each member"];
            next.add_with_headline_actions(
                &action_summaries,
                diff_step.into_iter().chain(backup_steps),
            );
        }
        _ => {
            let action_summaries = ["take a snapshot of each member", "compare them"];
            next.add_with_headline_actions(
                &action_summaries,
                backup_steps.into_iter().chain(diff_step),
            );
        }
    }
}

/// Returns the step that asks for the backup and the revision bump of an earlier restore, without
/// which the WAL written since then cannot be replayed. If `restore_problem` says that the WAL does
/// not match the given backups, a placeholder replaces them in the command.
fn ask_for_backup_step(
    context: &AdviceContext<'_>,
    user_options: &RecoverySettings,
    restore_problem: UncertainRestore,
) -> Step {
    let mut task = recover_task(
        context,
        user_options,
        RestoredWithBumpFlag::WithPlaceholder,
        "recovered",
        MIN_REVISION_BUMP,
    );
    let mut action =
        "recover with the backup that the cluster was restored from, and omit all other backups"
            .to_owned();

    let wal_contradicts_backups = matches!(
        restore_problem,
        UncertainRestore::UnexplainedRevisions(_) | UncertainRestore::OtherStartRevision(_)
    );
    if wal_contradicts_backups && let Task::Recover { paths, .. } = &mut task {
        let backups = paths.extract_if(.., |path| {
            context.facts.iter().any(|input| input.is_backup_file && input.path == *path)
        });
        let backups =
            joined_with_and(&Vec::from_iter(backups.map(|path| path.display().to_string())));
        paths.push("BACKUP".into());
        action = format!(
            "recover with the right backup, because the WAL does not match {backups}. Replace \
             BACKUP with the files that the cluster was restored or recovered from"
        );
    }

    let why = format!(
        "{action}. Replace N with the restore's revision bump, or 0 if there was none. The \
         restore command may still be in the node's shell history"
    );
    step(why, context.command_line(&task))
}
