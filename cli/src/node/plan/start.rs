//! Plans `node stop` and `node start`.

use etcdsnap_engine::ids::ClusterId;

use super::{
    facts::join_with_commas,
    old_dirs::{OldDirWarning, data_dir_of},
    types::{NodePlan, PlanRefusal, RefusalKind},
};
use crate::node::{
    Action, Goal, IgnoredDir, Journal, NodeRequest, Observation, Phase,
    observation::{ClusterRevision, ControlPlaneTroubleKind, FaultKind, PeerDiscovery, Probed},
};

pub(super) fn plan_stop(node: &Observation) -> NodePlan {
    NodePlan {
        actions: node.settings.layout.stop(),
        only_stops_node: true,
        warnings: Vec::from_iter(quorum_warning(node)),
        ..NodePlan::default()
    }
}

/// Plans to stop etcd, swap its data and start it, from the phase that `journal` has reached.
pub(super) fn plan_data_dir_swap(node: &Observation, journal: Journal) -> NodePlan {
    let actions = node.settings.layout.exchange(journal.goal, journal.phase, node.is_serving());
    NodePlan { actions, data_dir_swap: Some(journal), ..NodePlan::default() }
}

/// Returns a warning if stopping this member would cost its cluster the quorum.
pub(super) fn quorum_warning(node: &Observation) -> Option<String> {
    let margin = node.quorum_margin()?;
    if margin.tolerated_failures > 0 || node.is_only_voter() || node.local_etcd.is_learner() {
        return None;
    }

    let reason = if margin.unreachable_voters.is_empty() {
        "needs every voting member".to_owned()
    } else {
        format!("is already running without {}", join_with_commas(&margin.unreachable_voters))
    };
    Some(format!(
        "stopping this member breaks quorum: its cluster {reason}, so the whole cluster stops serving"
    ))
}

/// Plans `node start` on the current data. If etcd already runs, the plan returns its deleted db to
/// the data dir, or repairs the control plane and starts what is still stopped.
pub(super) fn plan_start(
    node: &Observation,
    request: &NodeRequest,
) -> Result<NodePlan, PlanRefusal> {
    require_wal(node, request)?;
    require_membership(node, request)?;
    if !node.is_etcd_started() && !request.accepts_loss {
        require_no_newer_data_dir(node, request)?;
        require_no_empty_voter(node, request)?;
    }

    let mut plan = NodePlan::default();
    if node.can_restart_on_deleted_db() {
        let (stop, start) = (node.settings.layout.stop(), start_without_stop(node));
        plan.actions = [stop, vec![Action::ReturnDb], start].concat();
        plan.warnings.extend(quorum_warning(node).map(|it| it + " until this member has started"));
    } else {
        if node.is_etcd_started() {
            plan.actions = control_plane_repairs(node);
        }
        plan.actions.extend(actions_to_start(node, node.is_etcd_started()));
    }

    if let Some(risk) = node.describe_quorum_with_empty_voters() {
        plan.add_loss(risk);
    }
    if request.accepts_loss
        && let Some((lost_data, description)) = node.data_lost_before_bootstrap()
    {
        plan.add_loss(description);
        plan.dirs_to_ignore_after_consent.push(lost_data);
    }

    if let Some(fault) = node.fault(FaultKind::DiskFull) {
        plan.add_warning(&fault.cause);
    }
    for OldDirWarning { dir, text } in node.old_dir_warnings() {
        if request.accepts_loss && dir.has_writes_missing_from_current_data() {
            plan.add_loss(text);
            plan.dirs_to_ignore_after_consent.push(IgnoredDir::of(dir));
        } else {
            plan.add_warning(text);
        }
    }
    Ok(plan)
}

/// Returns the actions of a start, which is the rest of a swap whose data is already in place.
fn actions_to_start(node: &Observation, is_etcd_started: bool) -> Vec<Action> {
    node.settings.layout.exchange(Goal::GivenData, Phase::Exchanged, is_etcd_started)
}

/// Returns the actions of a start for a node that has just been stopped. A start normally begins
/// with a stop, because somebody may have started a part of the node.
fn start_without_stop(node: &Observation) -> Vec<Action> {
    let is_etcd_started = false;
    let mut full_restart = actions_to_start(node, is_etcd_started);
    let precautionary_stop = node.settings.layout.stop();
    full_restart.split_off(precautionary_stop.len())
}

fn require_wal(node: &Observation, request: &NodeRequest) -> Result<(), PlanRefusal> {
    if node.data.has_log {
        return Ok(());
    }

    let message = format!(
        "{} contains no WAL, so etcd would start as an empty member",
        node.settings.wal_dir.display()
    );
    Err(PlanRefusal::new(RefusalKind::NoData, message).suggest(request.with_command("doctor")))
}

/// Refuses if the peers that the user or the data dir names serve a cluster without this member.
fn require_membership(node: &Observation, request: &NodeRequest) -> Result<(), PlanRefusal> {
    // The settings may still list the members of an earlier cluster.
    let expected_peers = Vec::from_iter(node.serving_peers().filter(|serving| {
        let is_named_by_user = serving.peer.discovered_via == PeerDiscovery::EndpointsFlag;
        let is_stored_voter = !node.is_etcd_started() && node.data_dir_lists_voter(serving.peer);
        is_named_by_user || is_stored_voter
    }));
    let Some(first_peer) = expected_peers.first() else { return Ok(()) };
    if expected_peers.iter().any(|serving| node.is_member_of(serving.status)) {
        return Ok(());
    }

    let message = format!(
        "the cluster running at {} does not include this member, so starting this member could give you two clusters. If the running cluster has the wrong data, stop it first",
        first_peer.status.url
    );
    let refusal = PlanRefusal::new(RefusalKind::SecondCluster, message);
    Err(refusal.suggest(request.with_command("node rejoin")))
}

fn require_no_newer_data_dir(node: &Observation, request: &NodeRequest) -> Result<(), PlanRefusal> {
    let Some(newer_dir) = node.newer_old_dir() else { return Ok(()) };

    let message = format!(
        "{} was used more recently than {} and contains newer writes. etcd would start without these writes. Add --accept-loss to discard them",
        data_dir_of(newer_dir).display(),
        node.settings.data_dir.display()
    );
    Err(PlanRefusal::new(RefusalKind::DataLoss, message).suggest(request.with_command("doctor")))
}

/// Refuses a start after which a voter that has lost its data could decide an election.
fn require_no_empty_voter(node: &Observation, request: &NodeRequest) -> Result<(), PlanRefusal> {
    let message = if node.is_stopped_empty_voter() {
        "this member has only the entries of its bootstrap, so it could help to elect a leader that lacks acknowledged writes. If the whole cluster is new, add --accept-loss".to_owned()
    } else if let Some(risk) = node.describe_quorum_with_empty_voters() {
        risk
    } else {
        return Ok(());
    };
    Err(PlanRefusal::new(RefusalKind::DataLoss, message).suggest(request.with_command("doctor")))
}

/// Returns the restarts that the control plane needs while etcd keeps running.
fn control_plane_repairs(node: &Observation) -> Vec<Action> {
    let clients_have_stale_caches = node
        .has_control_plane_trouble(ControlPlaneTroubleKind::ApiServerAheadOfEtcd)
        || node.restore_unseen_by_kubelet().is_some();
    if clients_have_stale_caches {
        return vec![Action::RestartClients];
    }

    let may_be_in_backoff = node.has_control_plane_trouble(ControlPlaneTroubleKind::ComponentDown)
        && !node.has_pods_or_units_awaiting_start;
    if node.is_kubelet_down() || may_be_in_backoff {
        return actions_to_restart_unit("kubelet");
    }
    Vec::new()
}

fn actions_to_restart_unit(systemd_unit: &str) -> Vec<Action> {
    vec![Action::Hold(systemd_unit.to_owned()), Action::Start(systemd_unit.to_owned())]
}

/// Builds the refusal for an observation that has skipped the dir of `--from`. That dir is examined
/// whenever the observed request names one.
fn refuse_unexamined_source_dir(request: &NodeRequest) -> PlanRefusal {
    let message = format!(
        "run `{}` again, or run `node start` to start etcd on the old data",
        request.command_line
    );
    PlanRefusal::new(RefusalKind::NoData, message)
}

/// Plans `node start --from`, which swaps in a data dir that the user has prepared.
pub(super) fn plan_start_from_dir(
    node: &Observation,
    request: &NodeRequest,
) -> Result<NodePlan, PlanRefusal> {
    if !node.is_kept_stopped {
        let message = "this node is not stopped: stop every node of the cluster before you replace the data on any of them";
        let refusal = PlanRefusal::new(RefusalKind::NotStopped, message);
        return Err(refusal.suggest(request.with_command("node stop")));
    }

    let source_dir = request.from.clone().unwrap_or_default();
    let ClusterRevision { cluster_id, revision: new_revision } = match &node.inputs.source_dir {
        Probed::Known(cluster_and_revision) => *cluster_and_revision,
        Probed::Unknown(error) => return Err(PlanRefusal::new(RefusalKind::NoData, error)),
        Probed::Skipped => return Err(refuse_unexamined_source_dir(request)),
    };
    require_no_other_cluster(node, Some(cluster_id))?;

    let mut journal = Journal::new(node, Goal::GivenData, request);
    journal.new_cluster_id = Some(cluster_id);
    journal.new_revision = new_revision;
    if let Some(dir_for_old_data) = &request.dir_for_old_data {
        journal.dir_for_old_data.clone_from(dir_for_old_data);
    }
    let can_move_source = !node.inputs.must_copy_to_staging_dir;
    if can_move_source {
        journal.new_data_dir.clone_from(&source_dir);
        journal.new_wal_dir.clone_from(&request.from_wal);
    }

    let mut plan = plan_data_dir_swap(node, journal);
    plan.add_note("new data: ", format!("{}, cluster {cluster_id}", source_dir.display()));

    for OldDirWarning { dir, .. } in node.old_dir_warnings() {
        if !dir.path.starts_with(&source_dir) {
            let path = dir.path.display();
            let warning = format!(
                "{path} is an old data dir of this member and may contain writes that are missing from the new data"
            );
            plan.add_warning(warning);
        }
    }
    if let Some(old_revision) = node.data.revision
        && old_revision > new_revision
    {
        let warning = format!(
            "the revision goes backwards from {old_revision} to {new_revision}, so restart every client, including each kubelet"
        );
        plan.add_warning(warning);
    }
    Ok(plan)
}

/// Refuses if a peer serves any cluster but `expected_cluster`.
pub(super) fn require_no_other_cluster(
    node: &Observation,
    expected_cluster: Option<ClusterId>,
) -> Result<(), PlanRefusal> {
    for peer in node.serving_peer_statuses() {
        if Some(peer.cluster) != expected_cluster {
            let message = format!(
                "{} still serves cluster {}: run `etcdsnap node stop` on every node first",
                peer.url, peer.cluster
            );
            return Err(PlanRefusal::new(RefusalKind::SecondCluster, message));
        }
    }
    Ok(())
}

/// Returns the actions that start the node again if a swap fails before it has changed any data.
/// There are none if the node was already stopped, or could not start on the same data.
pub fn actions_to_undo_stop(before_stop: &Observation, journal: &Journal) -> Vec<Action> {
    let cannot_restart = !before_stop.data.has_log || before_stop.serves_unsaved_db();
    if journal.was_already_stopped || cannot_restart {
        return Vec::new();
    }

    let mut start_actions = start_without_stop(before_stop);
    let would_fail_health_checks = before_stop.local_etcd.status_if_serving().is_none();
    if would_fail_health_checks {
        start_actions.retain(|action| matches!(action, Action::Start(_) | Action::StartDependents));
    }
    start_actions
}
