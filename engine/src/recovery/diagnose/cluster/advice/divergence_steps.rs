//! The steps that are specific to members that have diverged. `replace_steps` has those that
//! replace a member.

use std::path::{Path, PathBuf};

use super::{
    context::{AdviceContext, applied_index, has_recoverable_db},
    etcdctl::{EtcdctlCommands, with_retries},
    node_commands::ClusterNodes,
    roster::MemberRoster,
    running_member_steps::save_snapshot_step,
    step::{Step, set_condition, step},
    task::Task,
};
use crate::recovery::input_index::PerInput;
use crate::{
    base::{finding::joined_with_and, ids::MemberId},
    recovery::{
        diagnose::{
            Way,
            cluster::comparison::{divergence::DataDivergence, facts::Facts},
        },
        input_index::InputIndex,
    },
};

/// Returns the current members whose data has diverged and which must be replaced. `None` means
/// that they cannot be identified: no input is known to be wrong, a wrong input's member is
/// unknown, or one member has both a right and a wrong input.
pub(super) fn identify_diverged_members(
    context: &AdviceContext<'_>,
    divergence: &DataDivergence,
) -> Option<Vec<MemberId>> {
    let members = divergence.wrong_inputs().into_iter().map(|input| divergence.member_of(input));
    let mut members =
        MemberRoster::new(context).sorted_by_name(members.collect::<Option<Vec<_>>>()?);
    members.dedup();

    let has_correct_input = |id: &MemberId| {
        divergence.correct_inputs().iter().any(|input| divergence.member_of(*input) == Some(*id))
    };
    let is_attribution_contradictory = members.iter().any(has_correct_input);
    if members.is_empty() || is_attribution_contradictory {
        return None;
    }

    // A data dir may be that of a member which was replaced already.
    let membership = context.membership();
    let is_current_member =
        |id: &MemberId| membership.voters.contains(&id.0) || membership.learners.contains(&id.0);
    members.retain(is_current_member);
    Some(members)
}

/// Returns the names of `members` for a message, joined with "and".
pub(super) fn member_name_list(context: &AdviceContext<'_>, members: &[MemberId]) -> String {
    let roster = MemberRoster::new(context);
    joined_with_and(&Vec::from_iter(members.iter().map(|id| roster.display_name(*id))))
}

/// Returns the data dir of the member `id` among the inputs, if any. A dir that a running etcd uses
/// is preferred to a copy.
fn data_dir_of<'g>(context: &AdviceContext<'g>, id: MemberId) -> Option<&'g Facts> {
    let dirs = context.facts.iter().filter(|input| input.is_data_dir() && input.member == Some(id));
    let prefer_dir_in_use = |dir: &&Facts| dir.running;
    dirs.max_by_key(prefer_dir_in_use)
}

/// Returns whether the member `id` may be running: its data dir is in use, or is not among the
/// inputs.
pub(super) fn may_be_running(context: &AdviceContext<'_>, id: MemberId) -> bool {
    data_dir_of(context, id).is_none_or(|dir| dir.running)
}

/// Returns a file name for a backup of the member `id`, made of its name and the highest raft index
/// of any input. A later `doctor` run recognizes the member by this name. It differs from the names
/// of all inputs, so none is overwritten.
fn new_snapshot_file_name(context: &AdviceContext<'_>, id: MemberId) -> PathBuf {
    let name = MemberRoster::new(context).name(id);
    let states = context.facts.iter().filter_map(|input| input.state.as_ref());
    let highest_index = states.map(applied_index).max().unwrap_or(0);

    let would_overwrite_input =
        |file_name: &Path| context.facts.iter().any(|input| input.path.ends_with(file_name));
    let mut path = PathBuf::from(format!("{name}-i{highest_index}.db"));
    while would_overwrite_input(&path) {
        path.set_extension("new.db");
    }
    path
}

/// Returns the step that saves a snapshot of the running member `id` as `output`.
fn save_running_member_step(
    nodes: &ClusterNodes<'_>,
    id: MemberId,
    why: &str,
    output: &Path,
) -> Step {
    let client_urls = MemberRoster::new(nodes.context).client_urls(&[id]).concat();
    save_snapshot_step(nodes, &client_urls, why, output)
}

/// Returns a backup step for each of the diverged `members` that may be running. A stopped
/// member needs none, because a later step only renames its data dir.
pub(super) fn back_up_diverged_steps(nodes: &ClusterNodes<'_>, members: &[MemberId]) -> Vec<Step> {
    let context = nodes.context;
    let mut steps = Vec::new();
    for &id in members {
        if may_be_running(context, id) {
            let why = format!(
                "take a backup snapshot of {}. It may contain writes that succeeded only on this \
                 member",
                member_name_list(context, &[id])
            );
            steps.push(save_running_member_step(
                nodes,
                id,
                &why,
                &new_snapshot_file_name(context, id),
            ));
        }
    }
    steps
}

/// Returns a step to stop each of the diverged `members` that is known to be running. These
/// steps must precede the start of any other member, which could otherwise receive the wrong data.
pub(super) fn stop_diverged_steps(nodes: &ClusterNodes<'_>, members: &[MemberId]) -> Vec<Step> {
    let context = nodes.context;
    let stop_step = |id: &MemberId| {
        let why = format!(
            "stop {} on its node. If this member is elected leader, it could send its db to a \
             lagging member",
            member_name_list(context, &[*id])
        );
        nodes.stop_step(&why, MemberRoster::new(context).name(*id))
    };
    let is_running = |id: &&MemberId| data_dir_of(context, **id).is_some_and(|dir| dir.running);
    members.iter().filter(is_running).map(stop_step).collect()
}

/// Adds a condition to those `steps` that have none: each wrong input must really come from the
/// member that it is attributed to. A backup file does not record its member, and a wrong guess
/// would have the user replace a healthy one.
pub(super) fn add_snapshot_origin_condition(
    context: &AdviceContext<'_>,
    divergence: &DataDivergence,
    steps: &mut [Step],
) {
    let describe_source = |input: InputIndex| {
        let member = member_name_list(context, &[divergence.member_of(input)?]);
        Some(format!("{} was taken from {member}", context.path(input)))
    };
    let mut conditions =
        Vec::from_iter(divergence.wrong_inputs().into_iter().filter_map(describe_source));
    conditions.push("the other inputs come from different members".to_owned());
    let only_if = format!("only if the cluster still runs, {}", joined_with_and(&conditions));

    // A step has room for only one condition, which is stated once for consecutive steps.
    for unconditional_steps in steps.split_mut(|step| step.only_if.is_some()) {
        set_condition(unconditional_steps, &only_if);
    }
}

/// Returns the steps that back up each voter of a diverged cluster, without changing any member. A
/// stopped voter with an unusable db is skipped. If some voters have no data dir among the inputs,
/// a last step repeats the diagnosis with their new snapshots.
pub(super) fn back_up_each_voter_steps(
    nodes: &ClusterNodes<'_>,
    divergence: &DataDivergence,
) -> Vec<Step> {
    let context = nodes.context;
    let voters = MemberRoster::new(context).sorted_by_name(divergence.voters.iter().copied());

    let mut steps = Vec::new();
    let mut paths = Vec::new();
    let mut wal_dirs = Vec::new();
    let mut has_new_input = false;
    for id in voters {
        let display_name = member_name_list(context, &[id]);
        let output = new_snapshot_file_name(context, id);
        match data_dir_of(context, id) {
            None => {
                let why = format!(
                    "take a snapshot of {display_name}. If the member is down, pass a copy of its \
                     data dir to `doctor` instead"
                );
                steps.push(save_running_member_step(nodes, id, &why, &output));
                paths.push(output);
                has_new_input = true;
            }
            Some(data_dir) => {
                let why = format!("take a snapshot of {display_name} as a backup");
                if data_dir.running {
                    steps.push(save_running_member_step(nodes, id, &why, &output));
                } else if has_recoverable_db(data_dir) {
                    steps.push(step(
                        why,
                        context.command_line(&save_stopped_member_task(data_dir, output)),
                    ));
                }
                paths.push(data_dir.path.clone());
                wal_dirs.extend(data_dir.given_wal_dir.clone());
            }
        }
    }

    if has_new_input {
        let why = "compare the data of all voters. If a quorum has the same data, the output \
            shows how to replace the other members";
        steps.push(step(why, context.command_line(&Task::Doctor { paths, wal_dirs })));
    }
    steps
}

/// Returns the task that saves a stopped member's `data_dir` as the snapshot `output`, by the best
/// recovery method that its diagnosis found. If there is none, or the db contradicts the WAL, the
/// db is saved alone.
pub(super) fn save_stopped_member_task(data_dir: &Facts, output: PathBuf) -> Task {
    // A save with the WAL refuses a db that differs from it.
    let recovery_method = match data_dir.recovery_methods().first() {
        Some(recovery_method) if !data_dir.db_contradicts_wal() => recovery_method.clone(),
        _ => Way::NoWal,
    };
    Task::save_data_dir(data_dir, recovery_method, output)
}

/// Returns the step that lists the keys on which diverged members differ. Inputs with equal data
/// form a group, and the step compares one input from each of the first two groups. Returns `None`
/// if there are fewer than two.
pub(super) fn list_differing_keys_step(
    context: &AdviceContext<'_>,
    divergence: &DataDivergence,
) -> Option<Step> {
    let groups_with_equal_data = &divergence.inputs_grouped_by_data.groups;
    let mut first_path_of_each_group = groups_with_equal_data.iter().filter_map(|group| {
        context.facts.for_input(*group.first()?).map(|input| input.path.clone())
    });
    let task = Task::Diff(first_path_of_each_group.next()?, first_path_of_each_group.next()?);
    Some(step("list the keys that differ", context.command_line(&task)))
}

/// Returns the step with which the user checks that all voters agree after the diverged members
/// were replaced.
pub(super) fn verify_equal_revisions_step(
    nodes: &ClusterNodes<'_>,
    divergence: &DataDivergence,
) -> Step {
    let roster = MemberRoster::new(nodes.context);
    let urls = roster.client_urls(&roster.sorted_by_name(divergence.voters.iter().copied()));
    let one_url_per_voter = Vec::from_iter(urls.iter().filter_map(|urls| urls.first().cloned()));
    let etcdctl = EtcdctlCommands::new(nodes, &one_url_per_voter);

    let why = format!(
        "check that members with the same raftAppliedIndex have the same revision. A diverged \
         member passes a health check. A new member may not answer at first, so the command \
         retries{}",
        etcdctl.password_hint()
    );
    step(why, with_retries(&etcdctl.status()))
}
