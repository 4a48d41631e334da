//! Queries the other members. It connects only to addresses that the user, the node's own files or
//! a member have named, and to machines that have connected to this node.

use std::{slice, thread, time::Duration};

use etcdsnap_engine::internal::node::Voter;

use super::{
    callers::{callers, is_related},
    comparison::{OldWrites, compare_current_data},
    readings, sent_snapshot,
};
use crate::{
    live::{PeerPort, ServerKind},
    node::{
        Goal, Host, Phase,
        members::with_host,
        observation::{
            ListedMember, Observation, Peer, PeerDiscovery, Probed, Reply, have_common_url,
            host_of, name_of,
        },
        requests::Verb,
    },
};

/// Finds and probes the peers from each source in [`PeerDiscovery`], and adds them to
/// `observation`. For `doctor` and `node rejoin`, it also compares their data with this node's.
pub(super) fn add(host: &Host<'_>, observation: &mut Observation, log: &str) {
    let (node, verb, local) =
        (&host.node, host.request.verb, observation.local_etcd.status().cloned());
    if verb == Verb::Stop && observation.local_etcd.status_if_serving().is_none() {
        return;
    }

    let to_voter = |it: &ListedMember| {
        Voter::new(Some(it.id), it.name.clone(), it.peer_urls.clone(), it.client_urls.clone())
    };
    let at_client_url = |url: &String| Voter::new(None, url.clone(), Vec::new(), vec![url.clone()]);
    let served_voters = local.iter().filter_map(|it| it.voters()).flatten().map(to_voter);
    let old_dir_voters =
        observation.old_dirs_to_recover_from().into_iter().take(1).map(|it| &it.others);
    let stored_voters = observation
        .data
        .others
        .iter()
        .chain(old_dir_voters)
        .chain([&node.listed])
        .flatten()
        .cloned();
    let voters = node.others(
        served_voters.chain(stored_voters).collect(),
        local.as_ref().map(|it| it.member).or(observation.data.member),
    );
    probe_new_peers(host, observation, PeerDiscovery::LocalVoterList, voters);

    if let Some(journal) =
        observation.last_data_dir_swap.as_ref().filter(|it| it.phase != Phase::Finished)
    {
        let at_peer_url =
            |url: &String| Voter::new(None, url.clone(), vec![url.clone()], Vec::new());
        let others =
            journal
                .other_member_urls
                .iter()
                .map(|url| {
                    if journal.goal == Goal::Rejoin { at_client_url(url) } else { at_peer_url(url) }
                })
                .collect();
        probe_new_peers(host, observation, PeerDiscovery::SwapJournal, others);
    }

    let is_other = |url: &&String| !host.dialer.is_among(url, &node.client_urls);
    let endpoints = host.dialer.endpoints.iter().filter(is_other);
    probe_new_peers(
        host,
        observation,
        PeerDiscovery::EndpointsFlag,
        endpoints.map(at_client_url).collect(),
    );

    let is_alone = observation.serving_peers().next().is_none()
        && observation.data.others.as_ref().is_none_or(Vec::is_empty);
    if is_alone && matches!(verb, Verb::Doctor | Verb::Restore | Verb::Recover) {
        probe_new_peers(
            host,
            observation,
            PeerDiscovery::IncomingConnection,
            callers(host, log).iter().filter(is_other).map(at_client_url).collect(),
        );
        let cluster = local.as_ref().map(|it| it.cluster).or(observation.data.cluster);
        observation.peers.retain(|peer| {
            // A member without a leader answers nothing.
            let Some(caller) = peer
                .reply
                .status()
                .filter(|_| peer.discovered_via == PeerDiscovery::IncomingConnection)
            else {
                return true;
            };
            let related = is_related(host, caller, cluster, log);
            observation
                .unidentified_peer_urls
                .extend(related.is_none().then(|| peer.client_url.clone()));
            related == Some(true)
        });
    }

    if verb == Verb::Start {
        probe_peer_ports(host, observation);
    }
    if !matches!(verb, Verb::Doctor | Verb::Rejoin) {
        return;
    }
    // A caller may list any address, so its member list is not followed.
    let lists = observation
        .serving_peers()
        .filter(|serving| serving.peer.discovered_via != PeerDiscovery::IncomingConnection)
        .filter_map(|serving| serving.status.members.as_ref());
    let listed = node.others(lists.flatten().map(to_voter).collect(), None);
    probe_new_peers(host, observation, PeerDiscovery::PeerMemberList, listed);
    probe_peer_ports(host, observation);
    if verb == Verb::Doctor {
        observation.poll_rounds = readings::rounds(host, observation);
    }
    add_comparisons(host, observation);
}

/// Adds those of `voters` that are not among the peers yet. They are probed in parallel, because
/// each silent one takes seconds.
fn probe_new_peers(
    host: &Host<'_>,
    observation: &mut Observation,
    source: PeerDiscovery,
    mut voters: Vec<Voter>,
) {
    voters.retain(|it| {
        !observation.peers.iter().any(|peer| {
            have_common_url(&peer.peer_urls, &it.peer_urls)
                || (it.peer_urls.is_empty() && it.client_urls.contains(&peer.client_url))
        })
    });
    thread::scope(|scope| {
        let probes = Vec::from_iter(
            voters.into_iter().map(|voter| scope.spawn(move || probe(host, source, voter))),
        );
        observation.peers.extend(
            probes
                .into_iter()
                .map(|it| it.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))),
        );
    });
}

/// Asks one peer for its status, and tests whether its peer port is open.
fn probe(host: &Host<'_>, source: PeerDiscovery, voter: Voter) -> Peer {
    let name = name_of(&voter);
    let Voter { peer_urls, mut client_urls, .. } = voter;
    // Some members advertise localhost, and settings have no client URLs. Such a member is taken to
    // listen as this node does.
    client_urls.retain(|url| !host.node.client_urls.contains(url));
    if client_urls.is_empty() {
        client_urls.extend(
            peer_urls
                .iter()
                .filter_map(|url| host.client_url_at(host_of(url)?))
                .filter(|url| !is_loopback(url)),
        );
    }

    let listens = || peer_urls.iter().any(|url| host.dialer.is_listening(url));
    let whose = if source == PeerDiscovery::IncomingConnection {
        ServerKind::Guessed
    } else {
        ServerKind::Named
    };
    let (was_listening, reply) = thread::scope(|scope| {
        let listening = scope.spawn(listens);
        let reply = host
            .member(&client_urls, whose)
            .map_or_else(Reply::Silent, |it| it.reply(host.node.prefix()));
        (listening.join().unwrap_or(true), reply)
    });
    Peer {
        client_url: reply
            .status()
            .map(|it| &it.url)
            .or(client_urls.first())
            .or(peer_urls.first())
            .cloned()
            .unwrap_or_default(),
        // The port is tested twice, because an etcd that fails at its start listens for a moment.
        is_listening: was_listening && (reply.status().is_some() || listens()),
        name,
        discovered_via: source,
        peer_urls,
        peer_port: PeerPort::NotProbed,
        reply,
        snapshot_fault: Probed::Skipped,
        local_data_comparison: Probed::Skipped,
        old_dir_comparisons: Vec::new(),
    }
}

/// Finds out what this node's etcd would meet at each peer URL, unless it has a leader already.
fn probe_peer_ports(host: &Host<'_>, observation: &mut Observation) {
    if observation.local_etcd.status_if_serving().is_some() {
        return;
    }
    thread::scope(|scope| {
        for peer in &mut observation.peers {
            scope.spawn(|| probe_peer_port(host, peer));
        }
    });
}

fn probe_peer_port(host: &Host<'_>, peer: &mut Peer) {
    /// A member that has just started needs a moment to apply its WAL.
    const REPLAY_TIME: Duration = Duration::from_secs(1);

    peer.peer_port = host.dialer.peer_port(&peer.peer_urls);
    if peer.peer_port == (PeerPort::Answers { has_cluster_version: false }) {
        thread::sleep(REPLAY_TIME);
        peer.peer_port = host.dialer.peer_port(&peer.peer_urls);
    }

    // etcd opens its peer port first and closes it last. So if its client port is open before and
    // after this probe, it has not just exited.
    let is_closed =
        matches!(peer.peer_port, PeerPort::Refused | PeerPort::Silent | PeerPort::Filtered);
    if is_closed
        && !peer.reply.is_port_closed()
        && client_url_on_peer_host(peer).is_some_and(|url| host.dialer.is_listening(&url))
    {
        peer.peer_port = PeerPort::ClosedWhileRunning;
    }
}

/// Returns the client URL of `peer` with the host of its peer URL. Its own host may be a load
/// balancer, which accepts connections for a stopped member too.
fn client_url_on_peer_host(peer: &Peer) -> Option<String> {
    with_host(&peer.client_url, host_of(peer.peer_urls.first()?)?)
}

/// Returns whether `url` leads to this machine, where this node's own etcd may listen.
fn is_loopback(url: &str) -> bool {
    matches!(host_of(url), Some("localhost" | "127.0.0.1" | "[::1]"))
}

/// Compares this node's data and old dirs with each cluster that the peers serve, and checks that
/// the user may change its members. A rejoin depends on these results.
fn add_comparisons(host: &Host<'_>, observation: &mut Observation) {
    let mut remaining = Vec::from_iter(
        observation
            .serving_peers()
            .filter(|serving| serving.peer.discovered_via != PeerDiscovery::IncomingConnection)
            .map(|serving| serving.status.clone()),
    );
    while let Some(cluster) = remaining.pop() {
        remaining.retain(|it| !it.is_in_cluster_with(&cluster));
        let local =
            observation.local_etcd.status_if_serving().filter(|it| it.is_in_cluster_with(&cluster));
        let is_healthy = local.is_some_and(|it| {
            it.details.iter().all(|it| it.corrupt_alarm_members.is_empty() && !it.is_learner)
        }) && observation.file_damage().is_none()
            && observation.data.has_db;
        // A member that differs from the others is to rejoin, and that plan needs its old dirs.
        let has_difference = observation.poll_rounds.len() > 1;
        if is_healthy && !has_difference && host.request.verb == Verb::Doctor {
            continue;
        }

        // The local history is read first, so that a member that is catching up does not seem to be
        // ahead of the cluster.
        let history = local.is_none().then(|| host.node.history(&host.reading, &host.context.ui));
        let old_writes = OldWrites::read(host, observation);
        let (mut comparison, mut dirs, mut permission_error) = (Probed::Skipped, Vec::new(), None);
        match host.member(slice::from_ref(&cluster.url), ServerKind::Named) {
            Ok(member) => {
                if let Some(history) = history {
                    comparison = Probed::Known(compare_current_data(observation, history, &member));
                }
                (dirs, permission_error) =
                    (old_writes.in_cluster(observation, &member), member.permission_error());
            }
            Err(_) => comparison = Probed::Unknown(format!("{} no longer answers", cluster.url)),
        }

        for peer in &mut observation.peers {
            if let Reply::Status(status) = &mut peer.reply
                && status.is_reached_through(&cluster)
            {
                (peer.local_data_comparison, status.permission_error) =
                    (comparison.clone(), permission_error.clone());
                peer.old_dir_comparisons.clone_from(&dirs);
            }
        }
        sent_snapshot::add_faults(host, observation, &cluster);
    }
}
