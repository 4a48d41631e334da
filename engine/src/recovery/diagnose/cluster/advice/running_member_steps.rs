//! The steps for members that are running. A running etcd writes to its files, so the data read
//! from them may be out of date.

use std::path::Path;

use super::{
    context::{AdviceContext, has_warning},
    etcdctl::EtcdctlCommands,
    node_commands::ClusterNodes,
    recover_command::recovery_output_name,
    step::{Step, step},
    step_list::StepList,
    task::Task,
};
use crate::{base::finding::Code, recovery::diagnose::cluster::comparison::facts::Facts};

/// Adds a step that takes a snapshot of each running member. If several run and form a quorum, a
/// health check comes first, and only one of them is saved.
pub(super) fn add_running_member_steps(nodes: &ClusterNodes<'_>, next: &mut StepList) {
    let mut running_members = members_worth_saving(nodes.context);
    if are_quorum(nodes.context, &running_members) && running_members.len() > 1 {
        next.add_with_headline(
            "check whether the members are healthy",
            [health_check_step(nodes, &running_members)],
        );
        // The snapshot of one member is enough if all of them have the same data.
        running_members.truncate(1);
    }

    let snapshot_steps = running_members.iter().map(|member| member_snapshot_step(nodes, member));
    next.add_with_headline(
        "take a snapshot, provided that clients can still write",
        snapshot_steps,
    );
}

/// Returns the data dirs of the running members. A new cluster that etcd has bootstrapped on a
/// wiped dir is left out if another input may have the old data.
fn members_worth_saving<'g>(context: &AdviceContext<'g>) -> Vec<&'g Facts> {
    const EMPTY_STORE_REVISION: i64 = 1;

    let is_new_cluster = |input: &Facts| {
        has_warning(input, Code::NewlyFounded)
            || input.state.as_ref().is_some_and(|state| state.revision <= EMPTY_STORE_REVISION)
    };
    let has_older_data =
        context.facts.iter().any(|input| !is_new_cluster(input) && !input.never_stored_data());

    let running = context.inputs().filter(|input| input.facts.running && !input.is_emptied_voter());
    let mut running: Vec<&Facts> = running.map(|input| input.facts).collect();
    if has_older_data {
        running.retain(|input| !is_new_cluster(input));
    }
    running
}

/// Whether enough of `data_dirs` belong to voters to form a quorum.
fn are_quorum(context: &AdviceContext<'_>, data_dirs: &[&Facts]) -> bool {
    let Some(quorum) = context.quorum() else { return false };
    let ids = data_dirs.iter().filter_map(|dir| dir.member);
    let voter_count = ids.filter(|id| quorum.conf.voters.contains(&id.0)).count();
    voter_count >= quorum.conf.majority()
}

/// Returns the client URLs that the db of `data_dir` lists for its own member.
fn client_urls_of(data_dir: &Facts) -> Vec<String> {
    let members = data_dir.state.iter().flat_map(|state| &state.members);
    members
        .filter(|member| Some(member.id) == data_dir.member)
        .flat_map(|member| member.client_urls.clone())
        .collect()
}

/// Returns the step that checks the health of `running_members`, which form a quorum.
fn health_check_step(nodes: &ClusterNodes<'_>, running_members: &[&Facts]) -> Step {
    let context = nodes.context;
    let endpoints: Vec<String> = running_members.iter().copied().flat_map(client_urls_of).collect();
    let etcdctl = EtcdctlCommands::new(nodes, &endpoints);

    let follow_up = if running_members.iter().any(|member| member.db_contradicts_wal()) {
        "A member whose db differs from its WAL must be replaced even if it is reported as \
         healthy"
    } else if context.wiped_voter_count() > 0 {
        "Keep them running while you replace each member that has lost its data"
    } else if !context.dirs_of_members_down().is_empty() {
        "Keep them running while you bring back each member that is down"
    } else {
        "If so, no recovery is required"
    };
    let why = format!(
        "check whether the running members are healthy. Enough are running to form a quorum. \
         {follow_up}{}",
        etcdctl.password_hint()
    );
    let health_check = step(why, etcdctl.line(&["endpoint", "health"]));

    let short_why = "check whether the running members have a leader. Enough are running to \
        form a quorum";
    nodes.with_short_leader_check(health_check, short_why)
}

/// Returns the step that saves a snapshot of the running member that uses `data_dir`.
pub(super) fn member_snapshot_step(nodes: &ClusterNodes<'_>, data_dir: &Facts) -> Step {
    // Files that could not be read show no name, but each snapshot needs its own file.
    let name_suffix = match (data_dir.name(), data_dir.path.file_name()) {
        (Some(name), _) => format!("-{name}"),
        (None, Some(dir_name)) if data_dir.kept_changing => format!("-{}", dir_name.display()),
        (None, _) => String::new(),
    };
    let output = format!("{}{name_suffix}.db", recovery_output_name(nodes.context, data_dir));

    let path = data_dir.path.display();
    let url_hint = if data_dir.kept_changing { ". Fill in its client URL" } else { "" };
    let why = format!(
        "take a snapshot of the running member that uses {path}{url_hint}. If its cluster has no \
         leader, stop the member instead, because a snapshot would not contain all acknowledged \
         writes"
    );
    save_snapshot_step(nodes, &client_urls_of(data_dir), &why, Path::new(&output))
}

/// Returns the step that saves a snapshot from the first of `client_urls` as `output`. It uses
/// etcdsnap if the node's settings are known. Otherwise it uses etcdctl, and only the short advice
/// uses etcdsnap.
pub(super) fn save_snapshot_step(
    nodes: &ClusterNodes<'_>,
    client_urls: &[String],
    why: &str,
    output: &Path,
) -> Step {
    // A snapshot comes from one endpoint.
    let single_endpoint = client_urls.get(..1).unwrap_or_default();
    let etcdctl = EtcdctlCommands::new(nodes, single_endpoint);
    let etcdsnap_command =
        nodes.context.command_line(&Task::SaveRunning { output: output.to_owned() });
    let etcdsnap_step = step(
        format!("{why}{}{}", etcdctl.certificate_hint(), etcdctl.password_hint()),
        etcdctl.with_environment(&etcdsnap_command),
    );

    let may_lack_etcdctl = nodes.has_launch_settings();
    if may_lack_etcdctl {
        return etcdsnap_step;
    }

    let etcdctl_command = etcdctl.line(&["snapshot", "save", &output.to_string_lossy()]);
    step(format!("{why}{}", etcdctl.password_hint()), etcdctl_command)
        .replaced_in_short_advice_by([etcdsnap_step])
}
