//! Plans `--apply`, which makes this node a cluster of its own.

use super::{
    facts::join_with_commas,
    start::plan_data_dir_swap,
    types::{NodePlan, PlanRefusal, RefusalKind},
};
use crate::node::{
    Goal, Journal, NodeRequest, Observation,
    observation::{Peer, PeerDiscovery},
};

/// Plans the swap of `restore --apply` or `recover --apply`. Refuses while another member may run.
pub(super) fn plan_new_cluster(
    node: &Observation,
    request: &NodeRequest,
) -> Result<NodePlan, PlanRefusal> {
    // This program must be able to query etcd after its start.
    if !node.gets_node_files()
        && let Some(tls_error) = node.local_etcd.certificate_error()
    {
        return Err(PlanRefusal::for_rejected_certificates(tls_error));
    }
    require_other_members_stopped(node, request)?;

    let mut journal = Journal::new(node, Goal::NewCluster, request);
    record_other_member_urls(node, &mut journal);
    let earlier_identical_run = node.last_data_dir_swap.as_ref().filter(|earlier| {
        earlier.request == journal.request
            && !earlier.was_abandoned()
            && earlier.is_new_data_installed()
    });

    let mut plan = plan_data_dir_swap(node, journal);
    if let Some(earlier) = earlier_identical_run {
        let warning = format!(
            "the same command was run at {} and has already replaced this node's data. This run will replace the data again",
            earlier.began
        );
        plan.add_warning(warning);
    }

    let is_membership_unknown =
        node.stored_other_voters().is_none() && node.local_etcd.status().is_none();
    if is_membership_unknown && !request.are_others_stopped {
        plan.add_warning("this node's files do not show whether it had other members. If any are still running, use `etcdsnap node rejoin` instead");
    }
    if node.settings.etcd_version.is_none() {
        plan.add_warning("could not detect a supported etcd version (3.4 to 3.7) from this node's configuration, so etcd might not start with this data");
    }
    Ok(plan)
}

/// Repeats the checks whose answers may have changed before etcd stopped. Returns the line to
/// report for that step.
pub fn recheck_after_stop(
    node: &Observation,
    request: &NodeRequest,
    journal: &mut Journal,
) -> Result<String, PlanRefusal> {
    require_other_members_stopped(node, request)?;
    record_other_member_urls(node, journal);

    let has_reached_new_revision = node.data.revision >= Some(journal.new_revision);
    if has_reached_new_revision {
        let message = "this node's data has changed since the plan was created";
        return Err(PlanRefusal::new(RefusalKind::DataLoss, message));
    }
    Ok(format!(
        "the plan is still valid: the new cluster starts at revision {}",
        journal.new_revision
    ))
}

/// Refuses if another member answers, or if the user has not confirmed that the silent voters are
/// stopped.
fn require_other_members_stopped(
    node: &Observation,
    request: &NodeRequest,
) -> Result<(), PlanRefusal> {
    require_old_cluster_stopped(&node.peers)?;

    let voters =
        node.peers.iter().filter(|peer| peer.discovered_via == PeerDiscovery::LocalVoterList);
    let voter_names = Vec::from_iter(voters.map(|voter| voter.name.clone()));
    require_others_stopped_flag(&voter_names, "this node", node, request)
}

/// Adds the URLs of the other members to `journal`, because the node's files do not show them after
/// the swap.
fn record_other_member_urls(node: &Observation, journal: &mut Journal) {
    for peer in &node.peers {
        match peer.discovered_via {
            PeerDiscovery::LocalVoterList => {
                journal.other_member_urls.extend_from_slice(&peer.peer_urls)
            }
            PeerDiscovery::EndpointsFlag => journal.other_member_urls.push(peer.client_url.clone()),
            PeerDiscovery::SwapJournal
            | PeerDiscovery::PeerMemberList
            | PeerDiscovery::IncomingConnection => {}
        }
    }

    journal.other_member_urls.sort();
    journal.other_member_urls.dedup();
}

pub(super) fn require_old_cluster_stopped<'p>(
    old_members: impl IntoIterator<Item = &'p Peer>,
) -> Result<(), PlanRefusal> {
    for peer in old_members {
        if is_running_member(peer) {
            let message = format!(
                "another member answers at {}, and this command would create a second cluster. Run `etcdsnap node stop` on every other \
             node. Or, if the other nodes have the right data and quorum, run `etcdsnap node rejoin` here",
                peer.peer_urls.first().unwrap_or(&peer.client_url)
            );
            return Err(PlanRefusal::new(RefusalKind::SecondCluster, message));
        }
    }
    Ok(())
}

fn is_running_member(peer: &Peer) -> bool {
    // Anybody can connect to this node, so such a peer counts only if it answers as etcd.
    if peer.discovered_via == PeerDiscovery::IncomingConnection {
        peer.reply.status().is_some()
    } else {
        peer.is_running()
    }
}

/// Requires `--others-stopped` if there are other voters. An unreachable voter may still run, so
/// only the user can vouch for its stop. `listed_by` names the source of the list in the message.
pub(super) fn require_others_stopped_flag(
    other_voters: &[String],
    listed_by: &str,
    node: &Observation,
    request: &NodeRequest,
) -> Result<(), PlanRefusal> {
    if other_voters.is_empty() || request.are_others_stopped {
        return Ok(());
    }

    let names = join_with_commas(other_voters);
    let message = if node.has_no_data_anywhere() {
        format!(
            "{listed_by} lists other voting members ({names}). Their data dirs may contain newer writes, and this node has no data. Run `etcdsnap doctor` on those nodes first. Stop those nodes and add --others-stopped only if their data is also lost, or if you have passed their data to this command"
        )
    } else {
        format!(
            "{listed_by} lists other voting members ({names}), but this node will be the only member of the new cluster. Run `etcdsnap node stop` \
             on each listed node that still exists, then add --others-stopped"
        )
    };
    Err(PlanRefusal::new(RefusalKind::OthersMayRun, message))
}
