//! Plans `node rejoin`, and checks that the cluster would take this node back.

use etcdsnap_engine::finding::counted;

use super::{
    facts::{ServingPeer, is_quorum, join_with_commas, version_numbers},
    rejoin_losses::{add_losses_if_accepted, current_data_losses, old_dir_losses},
    start::{plan_data_dir_swap, quorum_warning},
    types::{MemberToRemove, NodePlan, PlanRefusal, RefusalKind},
};
use crate::node::{
    Goal, Journal, NodeRequest, Observation, Serving,
    observation::{ListedMember, MemberStatus, Peer, PeerDiscovery, Probed, host_of},
};

/// The members of the cluster, by their part in the rejoin.
struct MemberGroups<'m> {
    replaced_by_this_node: Vec<&'m ListedMember>,
    serving_voters: Vec<&'m ListedMember>,
    unreachable_or_learners: Vec<&'m ListedMember>,
    /// The number of voters before the removals.
    voter_count: usize,
}

/// Plans to replace this node's member with a new learner. Refuses if that loses writes which the
/// user has not given up, or if the cluster could not take the node back.
pub(super) fn plan_rejoin(
    node: &Observation,
    request: &NodeRequest,
) -> Result<NodePlan, PlanRefusal> {
    if let Some(tls_error) = node.local_etcd.certificate_error() {
        return Err(PlanRefusal::for_rejected_certificates(tls_error));
    }

    let contact = choose_peer_to_join(node, request)?;
    let cluster = contact.status;
    let members = require_member_list(node, cluster, request)?;
    let now_serving = match node.local_etcd.status_if_serving() {
        None => Serving::Nothing,
        Some(local) if local.is_in_cluster_with(cluster) => Serving::SameCluster,
        Some(_) => Serving::OtherCluster,
    };

    let mut plan = plan_data_dir_swap(node, new_rejoin_journal(node, request, cluster));
    plan.add_note("joins: ", cluster.describe());
    plan.add_note("moves away: ", node.describe_data());

    let mut losses = Vec::new();
    let is_replicated = now_serving == Serving::SameCluster;
    if !is_replicated {
        losses = current_data_losses(node, request, contact, &mut plan)?;
    }
    losses.extend(old_dir_losses(node, contact, &mut plan));
    add_losses_if_accepted(node, request, cluster, losses, &mut plan)?;

    let groups = group_members(node, request, cluster, members)?;
    // The command that `doctor` advises names the peer, and makes the remaining checks.
    let are_checks_deferred = contact.is_only_caller();
    if are_checks_deferred {
        return Ok(plan);
    }

    require_quorum_without_node(node, &groups, now_serving)?;
    require_compatible_version(node, cluster)?;
    require_reachable_peer_url(node, contact.peer, &groups.serving_voters)?;
    require_network(node, &groups)?;
    require_snapshot(node, cluster)?;
    if let Some(obstacle) = describe_add_learner_blocker(request, &groups.unreachable_or_learners) {
        if !is_safe_to_wait(node, &groups, now_serving) {
            return Err(PlanRefusal::new(RefusalKind::CannotJoin, obstacle));
        }
        plan.add_warning(&obstacle);
        plan.add_learner_blocker = Some(obstacle);
    }

    for member in groups.replaced_by_this_node {
        plan.members_to_remove.push(MemberToRemove { id: member.id, name: member.name.clone() });
    }
    plan.actions = node.settings.layout.rejoin(now_serving);
    if now_serving == Serving::OtherCluster {
        plan.warnings.extend(quorum_warning(node));
    }
    Ok(plan)
}

fn new_rejoin_journal(
    node: &Observation,
    request: &NodeRequest,
    cluster: &MemberStatus,
) -> Journal {
    let mut journal = Journal::new(node, Goal::Rejoin, request);
    journal.new_cluster_id = Some(cluster.cluster);
    journal.new_revision = cluster.revision;
    journal.other_member_urls = node
        .serving_peer_statuses()
        .filter(|peer| peer.is_in_cluster_with(cluster))
        .map(|peer| peer.url.clone())
        .collect();
    journal
}

/// Chooses a serving peer among those that the user names, or else those that this node knows. They
/// must serve exactly one cluster.
fn choose_peer_to_join<'o>(
    node: &'o Observation,
    request: &NodeRequest,
) -> Result<ServingPeer<'o>, PlanRefusal> {
    let mut candidates = Vec::from_iter(
        node.peers.iter().filter(|peer| request.endpoints.contains(&peer.client_url)),
    );
    if candidates.is_empty() {
        let is_known_to_node = |peer: &&Peer| {
            matches!(
                peer.discovered_via,
                PeerDiscovery::LocalVoterList
                    | PeerDiscovery::SwapJournal
                    | PeerDiscovery::EndpointsFlag
            )
        };
        candidates.extend(node.peers.iter().filter(is_known_to_node));
    }
    if candidates.is_empty() {
        let message = "this node's data and settings do not list any other members: specify a member on another node with --endpoints URL. If there is none, use `etcdsnap recover --apply`";
        return Err(PlanRefusal::new(RefusalKind::NoQuorum, message));
    }

    let mut serving_candidates = node.serving_peers().filter(|serving| {
        candidates.iter().any(|candidate| candidate.client_url == serving.peer.client_url)
    });
    let Some(chosen) = serving_candidates.next() else {
        require_no_failed_query(candidates.iter().copied())?;
        let urls = join_with_commas(candidates.iter().map(|peer| &peer.client_url));
        let message = format!("the other members have no quorum: no member at {urls} has a leader");
        let refusal = PlanRefusal::new(RefusalKind::NoQuorum, message);
        return Err(refusal.suggest(request.with_command("doctor")));
    };

    for other in serving_candidates {
        if !other.status.is_in_cluster_with(chosen.status) {
            let message = format!(
                "the other members serve different clusters ({}, and {}): choose one with --endpoints",
                chosen.status.describe(),
                other.status.describe()
            );
            return Err(PlanRefusal::new(RefusalKind::SecondCluster, message));
        }
    }
    Ok(chosen)
}

/// Refuses if one of `peers` runs but could not be queried, because it may well have a leader.
pub(super) fn require_no_failed_query<'p>(
    peers: impl IntoIterator<Item = &'p Peer>,
) -> Result<(), PlanRefusal> {
    for peer in peers {
        if let Some(tls_error) = peer.reply.certificate_error() {
            return Err(PlanRefusal::for_rejected_certificates(tls_error));
        }
        if let Some(error) = peer.query_error() {
            let message = format!("{error}: pass its client URL with --endpoints");
            return Err(PlanRefusal::new(RefusalKind::QueryFailed, message));
        }
    }
    Ok(())
}

/// Returns the member list of `cluster`, or refuses if this user may not read or change it.
fn require_member_list<'c>(
    node: &Observation,
    cluster: &'c MemberStatus,
    request: &NodeRequest,
) -> Result<&'c [ListedMember], PlanRefusal> {
    let permission_error = cluster.permission_error.as_deref();
    if permission_error.is_none()
        && let Some(members) = &cluster.members
    {
        return Ok(members);
    }

    let message = permission_error
        .unwrap_or("only a user with the root role can list the members of this cluster");
    let refusal = PlanRefusal::new(RefusalKind::NeedsLogin, message);
    if node.client.has_user {
        return Err(refusal);
    }
    Err(refusal.suggest(request.command_line.clone().with("--user", "root")))
}

fn group_members<'m>(
    node: &Observation,
    request: &NodeRequest,
    cluster: &MemberStatus,
    members: &'m [ListedMember],
) -> Result<MemberGroups<'m>, PlanRefusal> {
    let replaced_by_this_node = choose_members_to_remove(node, request, cluster, members)?;
    let (serving_voters, unreachable_or_learners) = members
        .iter()
        .filter(|member| !contains_member(&replaced_by_this_node, member))
        .partition(|member| !member.is_learner && node.sees_member_serving(member, cluster));
    let voter_count = members.iter().filter(|member| !member.is_learner).count();

    Ok(MemberGroups { replaced_by_this_node, serving_voters, unreachable_or_learners, voter_count })
}

/// Returns this node's own member, and the stopped ones that `--replace` names.
fn choose_members_to_remove<'m>(
    node: &Observation,
    request: &NodeRequest,
    cluster: &MemberStatus,
    members: &'m [ListedMember],
) -> Result<Vec<&'m ListedMember>, PlanRefusal> {
    let mut replaced_by_this_node = Vec::from_iter(members.iter().filter(|member| {
        node.has_address_of(member) || is_own_stopped_member(node, cluster, member)
    }));

    for name in &request.replaced {
        let has_name_or_id =
            |member: &&ListedMember| member.name == *name || name.parse() == Ok(member.id);
        let remaining_members =
            members.iter().filter(|member| !contains_member(&replaced_by_this_node, member));
        let matching_members = Vec::from_iter(remaining_members.filter(has_name_or_id));

        let flag = format!("--replace={name}");
        let was_replaced_by_last_run =
            node.last_data_dir_swap.as_ref().is_some_and(|journal| journal.flags.contains(&flag));

        let problem = match matching_members[..] {
            [] if was_replaced_by_last_run || replaced_by_this_node.iter().any(has_name_or_id) => continue,
            [member] if is_member_down(node, cluster, member) => {
                replaced_by_this_node.push(member);
                continue;
            }
            [] => {
                let names = join_with_commas(members.iter().map(|member| &member.name));
                format!("the cluster lists only {names}")
            }
            [_] => "that member is still running: stop it, or run `etcdsnap node rejoin` on its own node".to_owned(),
            _ => "several members have that name: specify the member id".to_owned(),
        };
        return Err(PlanRefusal::new(
            RefusalKind::CannotJoin,
            format!("--replace {name}: {problem}"),
        ));
    }
    Ok(replaced_by_this_node)
}

fn contains_member(members: &[&ListedMember], wanted: &ListedMember) -> bool {
    members.iter().any(|member| member.id == wanted.id)
}

/// Returns whether `member` was probed at its address, and does not run.
fn is_member_down(node: &Observation, cluster: &MemberStatus, member: &ListedMember) -> bool {
    !node.sees_member_serving(member, cluster)
        && node.peer_at_address_of(member).is_some_and(|peer| !peer.is_running())
}

/// Returns whether `member` is this node's stopped member, even if its address has changed.
///
/// The ids are not enough, because a copy of another node's data has that node's id.
fn is_own_stopped_member(
    node: &Observation,
    cluster: &MemberStatus,
    member: &ListedMember,
) -> bool {
    node.data.cluster == Some(cluster.cluster)
        && node.data.member == Some(member.id)
        && member.name == node.settings.name
        && is_member_down(node, cluster, member)
}

fn require_quorum_without_node(
    node: &Observation,
    groups: &MemberGroups<'_>,
    now_serving: Serving,
) -> Result<(), PlanRefusal> {
    // A member that still serves votes for its own removal, so one of two members can be replaced.
    // The other one then has the only copy for a while, which only a broken member justifies.
    let is_broken = node.file_damage().is_some() || node.serves_unsaved_db() || !node.data.has_log;
    let is_removed_first = is_broken
        && now_serving == Serving::SameCluster
        && groups.voter_count == 2
        && groups.replaced_by_this_node.iter().any(|member| !member.is_learner);
    if is_quorum(groups.serving_voters.len() + usize::from(is_removed_first), groups.voter_count) {
        return Ok(());
    }

    require_no_failed_query(&node.peers)?;
    let step = if groups.serving_voters.len() + 1 < groups.voter_count {
        "Bring another member back online first"
    } else {
        "Add a third member first, or stop both members and recover from the data that you want to keep"
    };
    let message = format!(
        "the other members have no quorum without this node: {} of {} would remain. {step}",
        groups.serving_voters.len(),
        counted(groups.voter_count as u64, "voting member", "voting members")
    );
    Err(PlanRefusal::new(RefusalKind::NoQuorum, message))
}

/// Refuses if a new member on this node could reach none of the voters.
fn require_network(node: &Observation, groups: &MemberGroups<'_>) -> Result<(), PlanRefusal> {
    let faults: Option<Vec<_>> = groups
        .serving_voters
        .iter()
        .map(|voter| node.peer_at_address_of(voter)?.network_fault())
        .collect();
    let Some(fault) = faults.into_iter().flatten().next() else { return Ok(()) };

    let message = format!("this node cannot join yet, because {}: {}", fault.cause, fault.task);
    Err(PlanRefusal::new(RefusalKind::CannotJoin, message))
}

/// Refuses if the leader could not send its data to the learner.
fn require_snapshot(node: &Observation, cluster: &MemberStatus) -> Result<(), PlanRefusal> {
    for ServingPeer { peer, status } in node.serving_peers() {
        if !status.is_reached_through(cluster) {
            continue;
        }
        if let Probed::Unknown(error) = &peer.snapshot_fault {
            let message = format!(
                "cannot check that {} can send the data to a new member: {error}. Fix that, and run the command again",
                peer.name
            );
            return Err(PlanRefusal::new(RefusalKind::CannotJoin, message));
        }
        if let Probed::Known(Some(fault)) = &peer.snapshot_fault {
            let message = format!(
                "{name} cannot send the data to a new member, because {fault}. Its db may have been deleted or replaced: run `etcdsnap doctor` on {name} first",
                name = peer.name
            );
            return Err(PlanRefusal::new(RefusalKind::CannotJoin, message));
        }
    }
    Ok(())
}

/// Explains why etcd would refuse to add a learner, or returns `None` if no member is in the way.
fn describe_add_learner_blocker(
    request: &NodeRequest,
    blocking_members: &[&ListedMember],
) -> Option<String> {
    let name_to_replace = match blocking_members {
        [] => return None,
        [member] => member.name.as_str(),
        _ => "MEMBER",
    };

    let descriptions = Vec::from_iter(blocking_members.iter().map(|member| member.describe()));
    Some(format!(
        "etcd cannot add a member while another member is unreachable or is a learner. First run `etcdsnap doctor` on {}. If that machine is permanently gone, run `{}` here",
        join_with_commas(&descriptions),
        request.as_interactive_command().with("--replace", name_to_replace)
    ))
}

/// Returns whether the rejoin may begin although another member blocks it, and then wait for that
/// member.
fn is_safe_to_wait(node: &Observation, groups: &MemberGroups<'_>, now_serving: Serving) -> bool {
    let would_stop_working_voter =
        now_serving == Serving::SameCluster && !node.local_etcd.is_learner();
    if would_stop_working_voter {
        return false;
    }

    // A broken member may go at once, so that two of them do not block each other.
    let removal_may_unblock = !groups.replaced_by_this_node.is_empty();
    if removal_may_unblock {
        return true;
    }

    let keeps_quorum = is_quorum(groups.serving_voters.len(), groups.voter_count + 1);
    let is_name_taken =
        groups.unreachable_or_learners.iter().any(|member| member.name == node.settings.name);
    keeps_quorum && !is_name_taken
}

/// Refuses a cluster whose only voter has the peer URL on localhost that a restore with etcdutl's
/// defaults leaves. No other machine can reach that member.
fn require_reachable_peer_url(
    node: &Observation,
    peer: &Peer,
    voters: &[&ListedMember],
) -> Result<(), PlanRefusal> {
    const DEFAULT_URL: &str = "http://localhost:2380";

    let [only_voter] = voters else { return Ok(()) };
    let host = host_of(&peer.client_url).unwrap_or_default();
    let is_on_this_machine = ["localhost", "127.0.0.1"].contains(&host)
        || node.settings.peer_urls.iter().any(|url| host_of(url) == Some(host));
    if only_voter.peer_urls != [DEFAULT_URL] || is_on_this_machine {
        return Ok(());
    }

    let correct_url =
        peer.peer_urls.iter().find(|url| *url != DEFAULT_URL).map_or("URL", String::as_str);
    let message = format!(
        "the member at {host} has the peer URL {DEFAULT_URL}, as after a restore with etcdutl's defaults, so no other node can join it. Run `etcdctl member update {} --peer-urls={correct_url}` on that node",
        only_voter.id
    );
    Err(PlanRefusal::new(RefusalKind::CannotJoin, message))
}

/// Refuses if the cluster is too old for learners, or this node's etcd is older than its oldest
/// member.
fn require_compatible_version(
    node: &Observation,
    cluster: &MemberStatus,
) -> Result<(), PlanRefusal> {
    const VERSIONS_WITHOUT_LEARNERS: [&str; 3] = ["3.1.", "3.2.", "3.3."];

    let versions = node
        .serving_peer_statuses()
        .filter(|peer| peer.is_in_cluster_with(cluster))
        .filter_map(|peer| Some(&peer.details.as_ref()?.version));
    let Some(oldest_version) = versions.min_by_key(|version| version_numbers(version)) else {
        return Ok(());
    };

    if VERSIONS_WITHOUT_LEARNERS.iter().any(|prefix| oldest_version.starts_with(prefix)) {
        let message = format!(
            "the other members run etcd {oldest_version}, which does not support learners: use etcdctl's `member remove` and `member add`"
        );
        return Err(PlanRefusal::new(RefusalKind::IncompatibleVersion, message));
    }

    // The other members may run a release that is newer than any that etcdsnap knows.
    let major_and_minor = |version: &str| version_numbers(version).into_iter().take(2);
    let is_node_older = node.etcd_minor_version().is_some_and(|node_release| {
        major_and_minor(node_release.version()).lt(major_and_minor(oldest_version))
    });
    if is_node_older {
        let message = format!(
            "the other members run etcd {oldest_version}, but this node has an earlier release: upgrade this node first"
        );
        return Err(PlanRefusal::new(RefusalKind::IncompatibleVersion, message));
    }
    Ok(())
}
