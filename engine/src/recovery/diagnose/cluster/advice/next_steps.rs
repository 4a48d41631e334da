//! The commands to run next, with explanations.

use std::path::Path;

use super::{
    context::AdviceContext,
    corrupt_alarm_steps::find_corrupt_member_step,
    doctor_commands::{
        doctor_command, doctor_command_for_all, doctor_command_with_file,
        doctor_task_with_replacements,
    },
    emptied_voter_steps::stop_emptied_voter_steps,
    node_commands::ClusterNodes,
    nospace_steps::should_clear_nospace_first,
    rejoin_steps::ClusterToRejoin,
    running_member_steps::add_running_member_steps,
    single_timeline_steps::add_single_timeline_steps,
    split_member_steps::plan_split_member_steps,
    step::{Step, mark_as_fallback, step, step_with_loss_warning, unknown_node_advice},
    step_list::StepList,
    task::Task,
    undecided_steps::check_each_choice_steps,
    unused_file_steps::add_unused_file_steps,
};
use crate::{
    base::{finding::Code, ids::ClusterId},
    keyspace::schema::members::Member,
    recovery::{
        diagnose::cluster::{
            choice::final_checks::{CheckedRecoveryDecision, RecoveryObstacle},
            comparison::{
                examined::data_dir_of_db, facts::Facts, given::RecoverySettings, survey::Kinship,
            },
        },
        input_index::{InputIndex, PerInput},
        ledger::{LedgerPart, ReportedFileOrigin},
    },
};

/// Returns the steps that the user should take, in order. Steps that correct the inputs or concern
/// running members come before any recovery. If the inputs are from several clusters or timelines,
/// the user is asked to check each separately instead of recovering, or to rejoin a member that has
/// split off. `members_named_in_wals` are the members recorded in the WALs, which the dbs may not
/// list.
pub(super) fn plan_next_steps(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
    user_options: &RecoverySettings,
    members_named_in_wals: &[Member],
) -> StepList {
    let nodes = ClusterNodes::new(context, user_options.node_launch.as_ref());
    let cluster_to_rejoin = ClusterToRejoin::new(&nodes, members_named_in_wals);
    let cluster_checks = check_each_cluster_steps(context, decision);
    let split_member_steps = plan_split_member_steps(&nodes, decision, &cluster_checks);
    let mut next = StepList::default();

    next.add_with_headline(
        "check the data dir found under the specified directory",
        nested_data_dir_step(context, user_options),
    );
    if let Some(RecoveryObstacle::UnreadableInputs(inputs)) = &decision.obstacle
        && next.steps.is_empty()
    {
        let (headline, why) = if context.have_all_kept_changing(inputs) {
            (
                "check again",
                "check again when etcd writes less. If it is always busy, take a snapshot of each \
                 running member, and pass that instead of its data dir",
            )
        } else {
            (
                "correct the paths and check again",
                "correct each unreadable path. Omit a path only if its data is lost for good. An \
                 unreadable path may contain writes that exist nowhere else, so etcdsnap does not \
                 suggest a new cluster yet",
            )
        };
        next.add_with_headline(headline, [step(why, doctor_command_for_all(context))]);
    }
    next.add_with_headline("stop the process that has locked the db", db_lock_step(context));
    next.add_with_headline("stop each member that has no data", stop_emptied_voter_steps(&nodes));

    next.add_with_headline(
        "compare the data dirs of all voters",
        find_corrupt_member_step(context),
    );
    if should_clear_nospace_first(context, decision) {
        cluster_to_rejoin.add_clear_nospace_steps(&mut next.steps);
        next.set_headline_if_unset(["compact and defragment", "disarm the NOSPACE alarm"]);
    }
    // A member that has diverged passes a health check, and the snapshot of one member is not
    // enough. The steps for a split member begin with their own snapshot.
    let is_health_check_meaningful = decision.divergence.is_none() && split_member_steps.is_none();
    if is_health_check_meaningful {
        add_running_member_steps(&nodes, &mut next);
    }

    add_unused_file_steps(context, user_options, &mut next.steps);
    next.set_headline_if_unset(["check the extra files in the data dir, which etcd ignores"]);
    next.add_with_headline(
        "check the other timeline of the continuous archive",
        earlier_timeline_steps(context, decision),
    );
    next.add_with_headline(
        "check the whole data dir",
        enclosing_data_dir_step(context, user_options),
    );

    match context.survey.kinship() {
        Kinship::Clusters(_) => match split_member_steps {
            Some(StepList { steps, headline_actions }) => {
                next.steps.extend(steps);
                next.set_headline_if_unset(headline_actions);
            }
            None => next.add_with_headline("check each cluster alone", cluster_checks),
        },
        Kinship::Histories { groups: timelines, .. } => {
            next.add_with_headline(
                "choose a timeline and check it alone",
                check_each_timeline_steps(context, decision, timelines),
            );
        }
        Kinship::One => {
            add_single_timeline_steps(
                &nodes,
                decision,
                user_options,
                &cluster_to_rejoin,
                &mut next,
            );
        }
    }
    next
}

/// Returns the step that checks the whole data dir, if an input is only its `snap/db` file.
fn enclosing_data_dir_step(
    context: &AdviceContext<'_>,
    user_options: &RecoverySettings,
) -> Option<Step> {
    let enclosing_data_dir =
        |input: &Facts| if input.is_backup_file { data_dir_of_db(&input.path) } else { None };
    if context.facts.iter().all(|input| enclosing_data_dir(input).is_none()) {
        return None;
    }

    let why = "check the whole data dir instead, because its WAL may contain later writes than \
        its db";
    let doctor = doctor_task_with_replacements(context, user_options, enclosing_data_dir);
    Some(step(why, context.command_line(&doctor)))
}

/// Returns a `doctor` step for each cluster, if the inputs belong to several.
fn check_each_cluster_steps(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
) -> Vec<Step> {
    let Kinship::Clusters(clusters) = context.survey.kinship() else { return Vec::new() };
    clusters
        .iter()
        .map(|(id, members)| check_cluster_step(context, decision, *id, members))
        .collect()
}

/// Returns the `doctor` step for the `members` of the cluster `id`, with any backup that they need.
fn check_cluster_step(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
    id: ClusterId,
    members: &[InputIndex],
) -> Step {
    let mut inputs = members.to_vec();
    inputs.extend(backups_needed_to_recover(context, decision, members));

    let why = format!("check the members of cluster {id} separately, ignoring the other inputs");
    step_with_loss_warning(why, doctor_command(context, &inputs))
}

/// Returns the backup files that a recovery of `members` uses in addition to them. A member that
/// has lost its db needs the backup on which its WAL can be replayed.
fn backups_needed_to_recover(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
    members: &[InputIndex],
) -> Vec<InputIndex> {
    let recovery_of_these_members = decision
        .recoveries_to_choose_from
        .iter()
        .find(|choice| members.contains(&choice.input_with_last_entry));
    let Some(recovery) = recovery_of_these_members else { return Vec::new() };

    let is_backup = |input: InputIndex| {
        context.facts.for_input(input).is_some_and(|facts| facts.is_backup_file)
    };
    let needed_inputs = recovery.inputs_for_recover_command.iter().copied();
    needed_inputs.filter(|input| is_backup(*input) && !members.contains(input)).collect()
}

/// Returns a `doctor` step for each state that the user can choose, and for each of the `timelines`
/// whose inputs no such state covers.
fn check_each_timeline_steps(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
    timelines: &[Vec<InputIndex>],
) -> Vec<Step> {
    let mut steps = check_each_choice_steps(context, decision);
    for inputs in timelines {
        let is_covered_by_choice = decision.recoveries_to_choose_from.iter().any(|choice| {
            inputs.iter().all(|input| choice.inputs_for_recover_command.contains(input))
        });
        if !is_covered_by_choice {
            let why = format!(
                "check {} alone if you want to continue that timeline. Keep copies of the other \
                 inputs",
                context.path_list(inputs)
            );
            steps.push(step_with_loss_warning(why, doctor_command(context, inputs)));
        }
    }
    steps
}

/// Returns the advice for a user who examined one data dir whose node is unknown, such as a copy.
/// It is the `manual_steps`, with the replacements that were planned for this case.
/// For one stopped, intact voter of two, it may first ask for the other data dir, because the two
/// together may need no new cluster.
pub(super) fn steps_for_copied_data_dir(
    context: &AdviceContext<'_>,
    manual_steps: &[Step],
) -> Vec<Step> {
    let mut steps = unknown_node_advice(manual_steps);

    // Neither of two voters has quorum alone. If this one has all its data, the two may start again
    // without a new cluster.
    let is_one_intact_voter_of_two = context.quorum().is_some_and(|quorum| {
        let voters_among_inputs = quorum.here.len();
        quorum.conf.voters.len() == 2 && voters_among_inputs == 1 && quorum.intact.len() == 1
    });
    // The suggested command names the other voter by one path, without a WAL dir.
    let has_wals_in_data_dirs = !context.has_separate_wal_dir();
    let are_all_steps_conditional = steps.iter().all(|step| step.only_if.is_some());
    if is_one_intact_voter_of_two
        && !context.has_running_member()
        && has_wals_in_data_dirs
        && are_all_steps_conditional
    {
        mark_as_fallback(&mut steps, "the other voter is lost for good");
        let why = "check both voters together, because the cluster needs both for quorum. Replace \
            OTHER with a copy of the other voter's data dir";
        steps.insert(0, step(why, doctor_command_with_file(context, Path::new("OTHER"))));
    }
    steps
}

/// Returns the step that finds the process with a lock on a db, or `None` if no input has such a
/// finding.
fn db_lock_step(context: &AdviceContext<'_>) -> Option<Step> {
    if !context.has_finding(Code::DbLocked) {
        return None;
    }

    let why = "stop the process that has locked the db, unless it is about to finish. etcd cannot \
        open the db until then. This command lists all locks with their processes";
    Some(step(why, "lslocks -u"))
}

/// Returns the step that repeats the check on the data dir inside an input, or `None` if no input
/// merely contains a data dir.
fn nested_data_dir_step(
    context: &AdviceContext<'_>,
    user_options: &RecoverySettings,
) -> Option<Step> {
    let has_nested_data_dir = context.facts.iter().any(|input| input.inside.is_some());
    if !has_nested_data_dir {
        return None;
    }

    let doctor = doctor_task_with_replacements(context, user_options, |input| input.inside.clone());
    let why = "check the data dir inside the specified path. The path itself is not a data dir";
    Some(step(why, context.command_line(&doctor)))
}

/// Returns a `doctor` step for each earlier timeline of a continuous archive with writes that the
/// recovered state lacks or may lack. Such an archive records a cluster's writes as
/// they happen, and begins a new timeline when the cluster is rolled back. The user needs the
/// earlier one if the rollback was a mistake.
fn earlier_timeline_steps(
    context: &AdviceContext<'_>,
    decision: &CheckedRecoveryDecision,
) -> Vec<Step> {
    let input_reports = decision.recovery.iter().flat_map(|recovery| &recovery.ledger);
    let timelines = input_reports.filter(|report| {
        let was_read_as_input = report.origin == ReportedFileOrigin::InputItself;
        report.is_possible_loss()
            && report.part == LedgerPart::ArchivedTimeline
            && !was_read_as_input
    });

    let why = "check this earlier timeline, and recover it if the cluster was rolled back by \
        mistake. The later timeline and the other inputs are ignored";
    let doctor = |path: &str| Task::Doctor { paths: vec![path.into()], wal_dirs: Vec::new() };
    timelines
        .map(|report| step_with_loss_warning(why, context.command_line(&doctor(&report.path))))
        .collect()
}
