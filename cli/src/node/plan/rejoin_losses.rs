//! Checks that a running cluster can do without the data of a node that rejoins it.

use etcdsnap_engine::finding::counted;

use super::{
    facts::{EMPTY_CLUSTER_REVISION, ServingPeer},
    old_dirs::ReplacementData,
    types::{NodePlan, PlanRefusal, RefusalKind},
};
use crate::node::{
    IgnoredDir, NodeRequest, Observation,
    observation::{ClusterOrigin, MemberStatus, Probed, WriteComparison},
};

/// Describes the writes that only the current data has, unless somebody has chosen to drop them.
pub(super) fn current_data_losses(
    node: &Observation,
    request: &NodeRequest,
    contact: ServingPeer<'_>,
    plan: &mut NodePlan,
) -> Result<Vec<String>, PlanRefusal> {
    // A start on a wiped dir leaves an empty db, even if it fails.
    let db_may_have_writes = node.data.has_db
        && node.data.revision.is_none_or(|revision| revision > EMPTY_CLUSTER_REVISION);
    let is_history_unreadable = contact
        .peer
        .local_data_comparison
        .known()
        .is_some_and(|comparison| comparison.is_local_history_unreadable);
    if (db_may_have_writes || node.data.has_log) && is_history_unreadable {
        plan.add_warning("no write history could be read from this node's files, so etcdsnap cannot tell whether this node has writes that the cluster is missing");
    }
    if node.has_no_data() || node.is_unused_bootstrap() {
        return Ok(Vec::new());
    }

    let comparison = match &contact.peer.local_data_comparison {
        Probed::Known(comparison) => comparison.clone(),
        Probed::Unknown(error) => {
            let refusal = PlanRefusal::new(RefusalKind::QueryFailed, error);
            return Err(refusal.suggest(request.with_command("doctor")));
        }
        Probed::Skipped => {
            WriteComparison { local_revision: node.revision(), ..WriteComparison::default() }
        }
    };

    let mut losses = find_known_losses(node, contact.status, &comparison, plan);
    losses.extend(find_possible_losses(&comparison, plan));
    Ok(losses)
}

/// Describes the writes that the cluster lacks. If a restore has discarded them on purpose, `plan`
/// only gets a warning.
fn find_known_losses(
    node: &Observation,
    cluster: &MemberStatus,
    comparison: &WriteComparison,
    plan: &mut NodePlan,
) -> Vec<String> {
    let mut losses = Vec::new();

    if comparison.local_only_key_count > 0 {
        let text = format!(
            "only this node has the latest write to at least {}: {}",
            counted(comparison.local_only_key_count, "key", "keys"),
            comparison.local_only_keys.join(" ")
        );
        if comparison.cluster_origin == ClusterOrigin::RestoredAfterLocalWrites {
            plan.add_warning(text + ". A restore intentionally discarded these writes");
        } else {
            losses.push(text);
        }
    }

    let may_be_unrelated = !comparison.cluster_has_some_local_write;
    let is_already_listed = !losses.is_empty();
    if let Some(bootstrap) = node.bootstrap_with_client_writes()
        && node.was_bootstrapped_by_accident()
        && may_be_unrelated
        && !is_already_listed
    {
        let loss = format!(
            "clients have written to the new cluster that etcd bootstrapped on this node. The keys include: {}",
            bootstrap.keys.join(" ")
        );
        losses.push(loss);
    }

    if let Some(node_revision) = comparison.local_revision
        && node_revision > cluster.revision
    {
        losses.push(format!(
            "this node is at revision {node_revision}, but the cluster is only at revision {}",
            cluster.revision
        ));
    }
    losses
}

/// Describes the writes that could not be compared. If the cluster's origin accounts for them,
/// `plan` only gets a warning or a note.
fn find_possible_losses(comparison: &WriteComparison, plan: &mut NodePlan) -> Vec<String> {
    let mut losses = Vec::new();

    if let Some(read_error) = &comparison.cluster_read_error {
        let text = format!(
            "this node's writes could not be compared with the cluster's data: {read_error}"
        );
        let is_kept_or_rolled_back = matches!(
            comparison.cluster_origin,
            ClusterOrigin::SameAsLocal | ClusterOrigin::RestoredAfterLocalWrites
        );
        if comparison.is_local_log_ahead || !is_kept_or_rolled_back {
            losses.push(text);
        } else {
            plan.add_warning(text);
        }
    }

    if comparison.compacted_key_count > 0 {
        let keys = counted(comparison.compacted_key_count, "key", "keys");
        let cluster_succeeds_local_data = matches!(
            comparison.cluster_origin,
            ClusterOrigin::SameAsLocal
                | ClusterOrigin::RecoveredFromLocalCluster
                | ClusterOrigin::RestoredAfterLocalWrites
        );
        if cluster_succeeds_local_data {
            let text = format!(
                "the history was compacted, so it is unknown whether the cluster ever received this node's last write to {keys}"
            );
            plan.add_note("note: ", text);
        } else {
            let examples = comparison.compacted_keys.join(" ");
            let loss = format!(
                "the cluster is on a diverged timeline and may be missing this node's last write to {keys}: {examples}"
            );
            losses.push(loss);
        }
    }
    losses
}

/// Describes the old dirs whose loss the user must accept, and warns in `plan` about the others
/// that are at risk.
pub(super) fn old_dir_losses(
    node: &Observation,
    contact: ServingPeer<'_>,
    plan: &mut NodePlan,
) -> Vec<String> {
    // The command that `doctor` advises names the peer, and makes the comparison.
    let is_comparison_deferred = contact.is_only_caller();
    if is_comparison_deferred {
        return Vec::new();
    }

    let members = contact.status.members.iter().flatten();
    let mut started_members = members.filter(|member| !member.client_urls.is_empty());
    let replacement = ReplacementData {
        display_name: "the cluster",
        revision: contact.status.revision,
        last_write_time: node.now,
        comparisons: &contact.peer.old_dir_comparisons,
        covers_current_data: true,
        is_deliberate_rollback: false,
        is_joined_cluster: started_members.any(|member| node.has_address_of(member)),
    };

    let mut losses = Vec::new();
    for risk in node.old_dirs_at_risk(&replacement) {
        if risk.needs_consent {
            plan.dirs_to_ignore_after_consent.push(IgnoredDir::of(risk.dir));
            losses.push(risk.text);
        } else {
            plan.add_warning(risk.text);
        }
    }
    losses
}

/// Adds `losses` to `plan`, or refuses unless the request has `--accept-loss`.
pub(super) fn add_losses_if_accepted(
    node: &Observation,
    request: &NodeRequest,
    cluster: &MemberStatus,
    losses: Vec<String>,
    plan: &mut NodePlan,
) -> Result<(), PlanRefusal> {
    if !losses.is_empty() && !request.accepts_loss {
        let message = format!(
            "{}. As a result, this node may have the better data. This node has {}. The other members serve {}. To keep only this node's \
             data, run `etcdsnap node stop` on the other nodes, and then `{}` here. To keep only the other members' data, run `{}`",
            losses.join(". Also, "),
            node.describe_data(),
            cluster.describe(),
            request.with_command("recover").with_flag("--others-stopped").with_flag("--apply"),
            request.as_interactive_command().with_flag("--accept-loss")
        );
        let mut refusal = PlanRefusal::new(RefusalKind::DataLoss, message);
        refusal.notes = plan.notes.clone().into();
        return Err(refusal);
    }

    for loss in losses {
        plan.add_loss(loss);
    }
    Ok(())
}
