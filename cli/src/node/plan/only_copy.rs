//! The guard against a stop of etcd that would destroy the only copy of the data.
//!
//! etcd keeps serving from a db that was deleted or replaced, and the kernel frees that file when
//! etcd exits. A WAL that has been purged cannot rebuild it.

use etcdsnap_engine::{jobs::node::Action, shell};

use super::{
    facts::version_numbers,
    types::{DbCopy, NextStep, NodePlan, PlanRefusal, RefusalKind},
};
use crate::node::{NodeRequest, Observation, Verb, observation::Probed};

/// The snapshot of an etcd that serves from deleted files.
pub const RESCUED_SNAPSHOT: &str = "rescued.db";

const STOP_FREES_DELETED_DB: &str =
    "etcd is using a deleted db, so stopping etcd will destroy this copy of the data";

/// Refuses a `plan` that would destroy the db, or makes it keep a copy.
pub(super) fn protect_deleted_db(
    node: &Observation,
    request: &NodeRequest,
    plan: &mut NodePlan,
) -> Result<(), PlanRefusal> {
    if !seems_to_serve_deleted_db(node) || !plan.actions.contains(&action_that_stops_etcd(node)) {
        return Ok(());
    }

    if has_copy_on_other_member(node) {
        plan.add_warning(format!(
            "{STOP_FREES_DELETED_DB}. Another member is serving the same data"
        ));
        return Ok(());
    }

    // `staged::assess_losses` reports the writes that only the deleted db has.
    let will_compare_new_data_with_deleted_db =
        matches!(request.verb, Verb::Restore | Verb::Recover) && !plan.is_resumed;
    if !will_compare_new_data_with_deleted_db {
        if request.accepts_loss {
            plan.add_loss(STOP_FREES_DELETED_DB.to_owned());
            return Ok(());
        }
        if must_user_save_deleted_db_before_stop(node, plan) {
            return Err(refuse_to_lose_deleted_db(node, request));
        }
    }

    if node.has_deleted_db_open {
        add_copy_of_deleted_db(node, plan);
    }
    Ok(())
}

fn must_user_save_deleted_db_before_stop(node: &Observation, plan: &NodePlan) -> bool {
    let snapshot_revision = node.client.rescue_snapshot_revision;

    let is_only_copy_in_cluster = is_responding_sole_voter(node);
    // A snapshot is safer than a copy that is finished after the stop, so it comes first.
    let should_take_snapshot_first =
        snapshot_revision.is_none() && !may_snapshot_of_deleted_db_fail(node);
    let would_leave_node_without_db = plan.data_dir_swap.is_none();
    if is_only_copy_in_cluster && (should_take_snapshot_first || would_leave_node_without_db) {
        return true;
    }

    let can_copy_deleted_db = node.has_deleted_db_open;
    let has_current_snapshot = snapshot_revision >= node.revision();
    !can_copy_deleted_db && !has_current_snapshot
}

fn is_responding_sole_voter(node: &Observation) -> bool {
    node.is_only_voter() && node.local_etcd.status().is_some()
}

fn add_copy_of_deleted_db(node: &Observation, plan: &mut NodePlan) {
    let path = node.settings.data_dir.join(format!("deleted-{}.db", node.now));
    let note = format!("etcd is using a deleted db, which will be copied to {}", path.display());
    plan.add_note("note: ", note);
    plan.db_copy = Some(DbCopy { path, etcd_stop: action_that_stops_etcd(node) });
}

fn refuse_to_lose_deleted_db(node: &Observation, request: &NodeRequest) -> PlanRefusal {
    let has_a_copy = if node.is_only_voter() { "has a copy" } else { "is known to have a copy" };
    let message = format!(
        "{STOP_FREES_DELETED_DB}, and no other member {has_a_copy}. Save the data first, or add --accept-loss to discard it"
    );

    let will_doctor_advise_using_snapshot =
        node.client.rescue_snapshot_revision.is_some() && is_responding_sole_voter(node);
    let next_step = if will_doctor_advise_using_snapshot {
        NextStep::Run(request.with_command("doctor"))
    } else {
        step_to_save_live_data(node, request)
    };
    PlanRefusal { next_step: Some(next_step), ..PlanRefusal::new(RefusalKind::DataLoss, message) }
}

/// Whether the data must come from the deleted file, because etcd cannot send a snapshot of it.
///
/// Earlier releases of bbolt open the db again by its path for a snapshot, so etcd would send
/// nothing, or the pages of the file that has replaced it.
pub(super) fn may_snapshot_of_deleted_db_fail(node: &Observation) -> bool {
    const OLDEST_VERSION_KNOWN_TO_WORK: &[u32] = &[3, 6, 16];

    let details = node.local_etcd.status().and_then(|local| local.details.as_ref());
    let version = details.map_or("", |details| &details.version);
    let is_known_to_work = version_numbers(version).as_slice() >= OLDEST_VERSION_KNOWN_TO_WORK;

    node.has_deleted_db_open && !is_known_to_work
}

pub(super) fn step_to_save_live_data(node: &Observation, request: &NodeRequest) -> NextStep {
    if may_snapshot_of_deleted_db_fail(node) {
        let recover_from_open_file = request.with_command("recover").with_flag("--apply");
        return NextStep::Run(recover_from_open_file);
    }

    let mut command = format!("{} etcdsnap save {RESCUED_SNAPSHOT}", node.client.etcdctl_env_vars);
    if let Some(user) = &request.user {
        command += &format!(" --user {}", shell::quote(user));
    }
    NextStep::Shell(command)
}

/// If etcd's process cannot be examined, a db that is nowhere to be found shows the same.
fn seems_to_serve_deleted_db(node: &Observation) -> bool {
    let is_db_missing = !node.data.has_db
        && node.other_dir_used_by_etcd().is_none()
        && !matches!(node.file_diagnosis, Probed::Unknown(_));
    node.has_deleted_db_open || (is_db_missing && node.local_etcd.status().is_some())
}

fn action_that_stops_etcd(node: &Observation) -> Action {
    node.settings.layout.unit.clone().map_or(Action::StopContainers, Action::Hold)
}

/// The disk of a member that does not answer may be lost, so it does not count.
fn has_copy_on_other_member(node: &Observation) -> bool {
    let Some(local) = node.local_etcd.status() else { return false };
    if node.is_only_voter() {
        return false;
    }

    node.serving_peer_statuses()
        .any(|other| other.is_in_cluster_with(local) && other.revision >= local.revision)
}
