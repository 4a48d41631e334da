//! Chooses the plan for a request, and applies the guards that all plans share.

use super::{
    apply,
    journal_status::JournalStatus,
    only_copy, rejoin, start,
    types::{NextStep, NodePlan, PlanRefusal, RefusalKind},
};
use crate::node::{
    Action, Goal, Journal, NodeRequest, Observation, Verb,
    observation::{ControlPlaneTroubleKind, FaultKind, Peer},
};

/// Plans `request`, or resumes the unfinished swap that it repeats. For a new `--apply`,
/// `staged::assess_losses` completes the plan once the new data is known.
pub fn plan_request(node: &Observation, request: &NodeRequest) -> Result<NodePlan, PlanRefusal> {
    let journal_status = JournalStatus::of(node);
    let mut plan = match journal_status.journal_to_resume(node, request)? {
        Some(journal) => plan_resume(node, journal)?,
        None => match request.verb {
            Verb::Doctor => return Ok(NodePlan::default()),
            Verb::Stop => start::plan_stop(node),
            Verb::Start => start::plan_start(node, request)?,
            Verb::StartFrom => start::plan_start_from_dir(node, request)?,
            Verb::Rejoin => rejoin::plan_rejoin(node, request)?,
            Verb::Restore | Verb::Recover => apply::plan_new_cluster(node, request)?,
        },
    };

    plan.abandoned_journal = match journal_status {
        JournalStatus::Abandoned { journal, reason } => Some(journal.abandoned(reason)),
        JournalStatus::Unfinished(journal) if !plan.is_resumed && !plan.only_stops_node => {
            Some(journal.abandoned("it was superseded by another command"))
        }
        JournalStatus::Unfinished(_) | JournalStatus::NothingPending => None,
    };

    only_copy::protect_served_db(node, request, &mut plan)?;
    require_no_blocking_fault(node, &plan)?;

    if must_check_control_plane(node, &plan) {
        plan.actions.push(Action::CheckControlPlane);
    }
    Ok(plan)
}

/// Returns whether the plan must end by checking that the control plane works.
fn must_check_control_plane(node: &Observation, plan: &NodePlan) -> bool {
    let has_api_server_manifest = node.settings.layout.has_api_server;
    let is_control_plane_node = node.settings.serves_kubernetes || has_api_server_manifest;
    if plan.only_stops_node || !is_control_plane_node {
        return false;
    }

    let installs_restored_data =
        plan.data_dir_swap.as_ref().is_some_and(|journal| journal.goal != Goal::Rejoin);
    // A user who only starts a node may have moved manifests away deliberately.
    let may_be_off_on_purpose = !has_api_server_manifest
        || node.has_control_plane_trouble(ControlPlaneTroubleKind::BadManifest);
    installs_restored_data || !may_be_off_on_purpose
}

/// Plans the rest of the swap in `journal`.
fn plan_resume(node: &Observation, journal: &Journal) -> Result<NodePlan, PlanRefusal> {
    let is_new_data_installed = journal.is_new_data_installed();
    let serves_new_data = is_new_data_installed && node.is_serving();
    if !serves_new_data {
        require_no_split_brain(node, journal)?;
    }

    let mut plan = start::plan_data_dir_swap(node, journal.clone());
    plan.is_resumed = true;
    for loss in &journal.accepted_data_losses {
        plan.add_note("accepted earlier: ", loss.clone());
    }

    let progress = if is_new_data_installed {
        "has already installed the new data. The data is kept, including all later writes"
    } else {
        "has already written the new data. The inputs are not read again"
    };
    plan.add_note("resuming: ", format!("the command started at {} {progress}", journal.began));

    if !is_new_data_installed
        && let Some(local) = node.local_etcd.status()
        && Some(local.cluster) != journal.new_cluster_id
    {
        let warning = format!(
            "etcd is now serving revision {}, and this command will move etcd's current data to another directory",
            local.revision
        );
        plan.add_warning(warning);
    }
    Ok(plan)
}

/// Refuses to resume a swap that would start a second cluster. A rejoin needs no check, because it
/// starts no cluster.
fn require_no_split_brain(node: &Observation, journal: &Journal) -> Result<(), PlanRefusal> {
    if journal.goal == Goal::NewCluster {
        let has_joined_new_cluster =
            |peer: &Peer| journal.is_new_data_installed() && node.is_in_stored_cluster(peer);
        let old_members = node.peers.iter().filter(|peer| !has_joined_new_cluster(peer));
        apply::require_old_cluster_stopped(old_members)?;
    } else if journal.installs_given_dir() {
        start::require_no_other_cluster(node, journal.new_cluster_id)?;
    }
    Ok(())
}

/// Refuses a plan that is known to fail, before it stops anything.
fn require_no_blocking_fault(node: &Observation, plan: &NodePlan) -> Result<(), PlanRefusal> {
    for fault in &node.faults {
        if fault_blocks_plan(fault.kind, node, plan) {
            let mut refusal = PlanRefusal::new(RefusalKind::Fault(fault.kind), &fault.cause);
            refusal.next_step = fault.remedy.clone().map(NextStep::Shell);
            return Err(refusal);
        }
    }
    Ok(())
}

/// Returns whether `fault` would fail an action of `plan`, or keep the node from coming back.
fn fault_blocks_plan(fault: FaultKind, node: &Observation, plan: &NodePlan) -> bool {
    if plan.only_stops_node {
        return fault == FaultKind::ContainerRuntime;
    }

    let has_action = |action| plan.actions.contains(&action);
    let goal = plan.data_dir_swap.as_ref().map(|journal| journal.goal);
    let begins_data_swap = goal.is_some() && !plan.is_resumed;

    match fault {
        FaultKind::ContainerRuntime | FaultKind::NotMounted => true,
        FaultKind::OtherCommandRunning | FaultKind::DiskFull => false,
        FaultKind::WrongDataOwner => {
            let keeps_current_data = plan.data_dir_swap.is_none();
            let must_start_etcd = node.local_etcd.is_port_closed();
            keeps_current_data && must_start_etcd
        }
        FaultKind::NoRoomForNewData => {
            let checks_free_space_itself = goal == Some(Goal::NewCluster);
            begins_data_swap && !checks_free_space_itself
        }
        FaultKind::Certificate => {
            // `node start --from` requires a stopped node, so a refusal would prevent no outage.
            let only_starts_stopped_node =
                plan.data_dir_swap.as_ref().is_some_and(Journal::installs_given_dir);
            begins_data_swap && !only_starts_stopped_node
        }
        FaultKind::DataDirUnmovable => {
            let has_yet_to_move_data = has_action(Action::Confirm);
            begins_data_swap || has_yet_to_move_data
        }
        FaultKind::UnitCannotStart => plan
            .actions
            .iter()
            .any(|action| matches!(action, Action::Start(_) | Action::RestartClients)),
        FaultKind::BrokenControlPlaneManifest => {
            let stops_control_plane =
                has_action(Action::StopContainers) || has_action(Action::RestartClients);
            let only_ends_stop = node.is_kept_stopped && !begins_data_swap;
            stops_control_plane && !only_ends_stop
        }
    }
}
