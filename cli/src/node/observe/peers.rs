//! Asks the other members. It calls only addresses that the user, the node's own files or a member have named, and the node's callers.

use std::slice;

use etcdsnap_engine::internal::node::{Goal, Phase, Voter};

use super::{
    callers::{callers, is_related},
    comparison::{OldWrites, compare_present},
    readings,
};
use crate::{
    live::Whose,
    node::{
        Host,
        observation::{
            ListedMember, Observation, Peer, PeerDiscovery, Probed, Reply, have_common_url,
            host_of, name_of,
        },
        requests::Verb,
    },
};

pub(super) fn add(host: &Host<'_>, seen: &mut Observation, log: &str) {
    let (node, verb, local) = (&host.node, host.request.verb, seen.local_etcd.status().cloned());
    if verb == Verb::Stop && seen.local_etcd.status_if_serving().is_none() {
        return;
    }
    let voter = |it: &ListedMember| {
        Voter::new(Some(it.id), it.name.clone(), it.peer_urls.clone(), it.client_urls.clone())
    };
    let at = |url: &String| Voter::new(None, url.clone(), Vec::new(), vec![url.clone()]);
    let served = local.iter().filter_map(|it| it.voters()).flatten().map(voter);
    let moved = seen.old_dirs_to_recover_from().into_iter().take(1).map(|it| &it.others);
    let stored = seen.data.others.iter().chain(moved).chain([&node.listed]).flatten().cloned();
    let voters = node.others(
        served.chain(stored).collect(),
        local.as_ref().map(|it| it.member).or(seen.data.member),
    );
    ask(host, seen, PeerDiscovery::LocalVoterList, voters);
    if let Some(last) = seen.last_data_dir_swap.as_ref().filter(|it| it.phase != Phase::Finished) {
        let of_peer = |url: &String| Voter::new(None, url.clone(), vec![url.clone()], Vec::new());
        let others = last
            .other_member_urls
            .iter()
            .map(|url| if last.goal == Goal::Rejoin { at(url) } else { of_peer(url) })
            .collect();
        ask(host, seen, PeerDiscovery::SwapJournal, others);
    }
    let is_other = |url: &&String| !host.dialer.is_among(url, &node.client_urls);
    let named = host.dialer.endpoints.iter().filter(is_other);
    ask(host, seen, PeerDiscovery::EndpointsFlag, named.map(at).collect());
    let is_alone = seen.serving_peers().next().is_none()
        && seen.data.others.as_ref().is_none_or(Vec::is_empty);
    if is_alone && matches!(verb, Verb::Doctor | Verb::Restore | Verb::Recover) {
        ask(
            host,
            seen,
            PeerDiscovery::IncomingConnection,
            callers(host, log).iter().filter(is_other).map(at).collect(),
        );
        let cluster = local.as_ref().map(|it| it.cluster).or(seen.data.cluster);
        seen.peers.retain(|peer| {
            // A member without a leader answers nothing.
            let Some(caller) = peer
                .reply
                .status()
                .filter(|_| peer.discovered_via == PeerDiscovery::IncomingConnection)
            else {
                return true;
            };
            let related = is_related(host, caller, cluster, log);
            seen.unidentified_peer_urls.extend(related.is_none().then(|| peer.client_url.clone()));
            related == Some(true)
        });
    }
    if !matches!(verb, Verb::Doctor | Verb::Rejoin) {
        return;
    }
    // A caller may list any address, so those are not asked.
    let lists = seen
        .serving_peers()
        .filter(|serving| serving.peer.discovered_via != PeerDiscovery::IncomingConnection)
        .filter_map(|serving| serving.status.members.as_ref());
    let listed = node.others(lists.flatten().map(voter).collect(), None);
    ask(host, seen, PeerDiscovery::PeerMemberList, listed);
    if verb == Verb::Doctor {
        seen.poll_rounds = readings::rounds(host, seen);
    }
    add_comparisons(host, seen);
}

/// Adds those of `voters` that are new. They are asked at once, because each silent one takes seconds.
fn ask(host: &Host<'_>, seen: &mut Observation, source: PeerDiscovery, mut voters: Vec<Voter>) {
    voters.retain(|it| {
        !seen.peers.iter().any(|peer| {
            have_common_url(&peer.peer_urls, &it.peer_urls)
                || (it.peer_urls.is_empty() && it.client_urls.contains(&peer.client_url))
        })
    });
    std::thread::scope(|scope| {
        let asking = Vec::from_iter(
            voters.into_iter().map(|voter| scope.spawn(move || probe(host, source, voter))),
        );
        seen.peers.extend(
            asking
                .into_iter()
                .map(|it| it.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))),
        );
    });
}

fn probe(host: &Host<'_>, source: PeerDiscovery, voter: Voter) -> Peer {
    let name = name_of(&voter);
    let Voter { peer_urls, mut client_urls, .. } = voter;
    // Some members advertise localhost, and settings have no client URLs. Such a member is taken to listen as this node does.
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
    let whose =
        if source == PeerDiscovery::IncomingConnection { Whose::Guessed } else { Whose::Named };
    let (was_listening, reply) = std::thread::scope(|scope| {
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
        // One that fails at its start listens for a moment.
        is_listening: was_listening && (reply.status().is_some() || listens()),
        name,
        discovered_via: source,
        peer_urls,
        reply,
        local_data_comparison: Probed::Skipped,
        old_dir_comparisons: Vec::new(),
    }
}

/// This node's own etcd may listen there.
fn is_loopback(url: &str) -> bool {
    matches!(host_of(url), Some("localhost" | "127.0.0.1" | "[::1]"))
}

/// Asks each cluster once what a rejoin depends on.
fn add_comparisons(host: &Host<'_>, seen: &mut Observation) {
    let mut open = Vec::from_iter(
        seen.serving_peers()
            .filter(|serving| serving.peer.discovered_via != PeerDiscovery::IncomingConnection)
            .map(|serving| serving.status.clone()),
    );
    while let Some(cluster) = open.pop() {
        open.retain(|it| !it.is_in_cluster_with(&cluster));
        let local =
            seen.local_etcd.status_if_serving().filter(|it| it.is_in_cluster_with(&cluster));
        let is_well = local.is_some_and(|it| {
            it.details.iter().all(|it| it.corrupt_alarm_members.is_empty() && !it.is_learner)
        }) && seen.file_damage().is_none()
            && seen.data.has_db;
        // A member that differs from the others is to rejoin, and that plan needs its old dirs.
        let has_difference = seen.poll_rounds.len() > 1;
        if is_well && !has_difference && host.request.verb == Verb::Doctor {
            continue;
        }
        // This comes first, so that a member that is catching up is not ahead of the answer of the others.
        let history = local.is_none().then(|| host.node.history(&host.reading, &host.context.ui));
        let old_writes = OldWrites::read(host, seen);
        let (mut comparison, mut dirs, mut denial) = (Probed::Skipped, Vec::new(), None);
        match host.member(slice::from_ref(&cluster.url), Whose::Named) {
            Ok(member) => {
                if let Some(history) = history {
                    comparison = Probed::Known(compare_present(seen, history, &member));
                }
                (dirs, denial) = (old_writes.in_cluster(seen, &member), member.denial());
            }
            Err(_) => comparison = Probed::Unknown(format!("{} no longer answers", cluster.url)),
        }
        for peer in &mut seen.peers {
            if let Reply::Status(status) = &mut peer.reply
                && (status.is_in_cluster_with(&cluster) || status.url == cluster.url)
            {
                (peer.local_data_comparison, status.permission_error) =
                    (comparison.clone(), denial.clone());
                peer.old_dir_comparisons.clone_from(&dirs);
            }
        }
    }
}
