//! Plans `node rejoin`: checks that a cluster can do without this node's data, and that it would take the node back.

use etcdsnap_engine::{
    finding::counted,
    jobs::{
        doctor::Server,
        node::{Goal, Serving},
    },
};

use super::{
    Guard, Plan, Refusal, exchange, names, old_dirs::Destination, refused_certificates,
    start::taken_majority,
};
use crate::node::{
    DroppedDir, Journal, NodeRequest, Observation,
    observation::{Comparison, Listed, MemberStatus, Origin, Peer, Probed, Source, host_of},
};

pub(super) fn rejoin(seen: &Observation, request: &NodeRequest) -> Result<Plan, Refusal> {
    if let Some(why) = seen.local.refused_certificates() {
        return Err(refused_certificates(why));
    }
    let (peer, cluster) = running_cluster(seen, request)?;
    let members = listed_members(seen, cluster, request)?;
    let mut journal = Journal::new(seen, Goal::Rejoin, request);
    (journal.cluster_id, journal.revision) = (Some(cluster.cluster), cluster.revision);
    journal.others = seen
        .members_with_leader()
        .filter(|(_, it)| it.is_with(cluster))
        .map(|(_, it)| it.url.clone())
        .collect();
    let mut plan = exchange(seen, journal);
    plan.notes.extend([("joins: ", cluster.describe()), ("moves away: ", seen.describe())]);
    let serves = seen.local.with_leader().is_some_and(|it| it.is_with(cluster));
    let mut losses = Vec::new();
    if !serves {
        losses = present_losses(seen, request, (peer, cluster), &mut plan)?;
    }
    require_accepted(seen, request, (peer, cluster), losses, &mut plan)?;
    let removed = removals(seen, request, cluster, members)?;
    plan.removals = removed.iter().map(|it| (it.id, it.name.clone())).collect();
    let staying =
        Vec::from_iter(members.iter().filter(|it| removed.iter().all(|gone| gone.id != it.id)));
    // The command will name this caller, and then ask the members that it lists.
    if peer.source == Source::Caller {
        plan.removals.clear();
        return Ok(plan);
    }
    let (answering, absent): (Vec<&Listed>, _) =
        staying.iter().partition(|it| !it.is_learner && seen.answers(cluster, it));
    let voters = members.iter().filter(|it| !it.is_learner).count();
    if 2 * answering.len() <= voters {
        require_asked(seen.peers.iter())?;
        let message = format!(
            "the other members have no quorum without this node: {} of {} would remain. Bring another member back online first",
            answering.len(),
            counted(voters as u64, "voting member", "voting members")
        );
        return Err(Refusal::new(Guard::NoMajority, message));
    }
    require_release(seen, cluster)?;
    require_reachable_peer_url(seen, peer, &answering)?;
    plan.obstacle = (!absent.is_empty()).then(|| {
        format!(
            "etcd cannot add a member while another member is unreachable or is a learner. First run `etcdsnap doctor` on {}. If that machine is permanently gone, run `{}` here",
            names(&Vec::from_iter(absent.iter().map(|it| it.describe()))),
            request.retyped().with("--replace", if let [only] = absent[..] { &only.name } else { "MEMBER" })
        )
    });
    // A broken member may go at once, so that two of them do not block each other.
    let is_hopeless = removed.is_empty()
        && (2 * answering.len() <= voters + 1
            || absent.iter().any(|it| it.name == seen.settings.name));
    if let Some(obstacle) =
        plan.obstacle.as_ref().filter(|_| is_hopeless || (serves && !seen.local.is_learner()))
    {
        return Err(Refusal::new(Guard::Obstacle, obstacle));
    }
    plan.warnings.extend(plan.obstacle.clone());
    let serving = match seen.local.with_leader() {
        None => Serving::Nothing,
        Some(_) if serves => Serving::SameCluster,
        Some(_) => Serving::OtherCluster,
    };
    plan.actions = seen.settings.layout.rejoin(serving);
    if serving == Serving::OtherCluster {
        plan.warnings.extend(taken_majority(seen));
    }
    Ok(plan)
}

/// The one cluster with a leader among the members that the user or this node names.
fn running_cluster<'o>(
    seen: &'o Observation,
    request: &NodeRequest,
) -> Result<(&'o Peer, &'o MemberStatus), Refusal> {
    let mut asked =
        Vec::from_iter(seen.peers.iter().filter(|peer| request.endpoints.contains(&peer.url)));
    if asked.is_empty() {
        asked.extend(
            seen.peers.iter().filter(|peer| {
                matches!(peer.source, Source::Voter | Source::Journal | Source::Flag)
            }),
        );
    }
    if asked.is_empty() {
        let message = "this node's data and settings do not list any other members: specify a member on another node with --endpoints URL. If there is none, use `etcdsnap recover --apply`";
        return Err(Refusal::new(Guard::NoMajority, message));
    }
    let mut led =
        seen.members_with_leader().filter(|(peer, _)| asked.iter().any(|it| it.url == peer.url));
    let Some((peer, cluster)) = led.next() else {
        require_asked(asked.iter().copied())?;
        let message = format!(
            "the other members have no quorum: no member at {} has a leader",
            names(asked.iter().map(|it| &it.url))
        );
        return Err(Refusal::new(Guard::NoMajority, message).then(request.sibling("doctor")));
    };
    if let Some((_, other)) = led.find(|(_, other)| !other.is_with(cluster)) {
        let message = format!(
            "the other members serve different clusters ({}, and {}): choose one with --endpoints",
            cluster.describe(),
            other.describe()
        );
        return Err(Refusal::new(Guard::SecondCluster, message));
    }
    Ok((peer, cluster))
}

/// A member that could not be asked may well have a leader.
pub(super) fn require_asked<'p>(mut peers: impl Iterator<Item = &'p Peer>) -> Result<(), Refusal> {
    if let Some((peer, why)) = peers.find_map(|peer| Some((peer, peer.unasked()?))) {
        let unlisted =
            || Refusal::new(Guard::Unasked, format!("{why}: pass its client URL with --endpoints"));
        return Err(peer.reply.refused_certificates().map_or_else(unlisted, refused_certificates));
    }
    Ok(())
}

fn listed_members<'c>(
    seen: &Observation,
    cluster: &'c MemberStatus,
    request: &NodeRequest,
) -> Result<&'c [Listed], Refusal> {
    cluster.members.as_deref().filter(|_| cluster.denial.is_none()).ok_or_else(|| {
        let refusal = Refusal::new(
            Guard::NeedsUser,
            cluster
                .denial
                .as_deref()
                .unwrap_or("only a user with the root role can list the members of this cluster"),
        );
        if seen.client.has_user {
            refusal
        } else {
            refusal.then(request.line.clone().with("--user", "root"))
        }
    })
}

/// This node's own member, and the silent ones that the request names.
fn removals<'m>(
    seen: &Observation,
    request: &NodeRequest,
    cluster: &MemberStatus,
    members: &'m [Listed],
) -> Result<Vec<&'m Listed>, Refusal> {
    let is_silent = |it: &Listed| {
        !seen.answers(cluster, it) && seen.peer_of(it).is_some_and(|peer| !peer.runs())
    };
    // A copy of another node's data has that node's id.
    let has_moved = |it: &Listed| {
        seen.data.cluster == Some(cluster.cluster)
            && seen.data.member == Some(it.id)
            && it.name == seen.settings.name
            && is_silent(it)
    };
    let mut removed =
        Vec::from_iter(members.iter().filter(|it| seen.has_address_of(it) || has_moved(it)));
    for name in &request.replaced {
        let is_named = |it: &&Listed| it.name == *name || name.parse() == Ok(it.id);
        let was_named =
            seen.journal.iter().any(|last| last.flags.contains(&format!("--replace={name}")));
        let problem = match Vec::from_iter(
            members
                .iter()
                .filter(is_named)
                .filter(|it| removed.iter().all(|gone| gone.id != it.id)),
        )[..]
        {
            [] if was_named || removed.iter().any(is_named) => continue,
            [only] if is_silent(only) => {
                removed.push(only);
                continue;
            }
            [] => format!("the cluster lists only {}", names(members.iter().map(|it| &it.name))),
            [_] => "that member is still running: stop it, or run `etcdsnap node rejoin` on its own node".to_owned(),
            _ => "several members have that name: specify the member id".to_owned(),
        };
        return Err(Refusal::new(Guard::Obstacle, format!("--replace {name}: {problem}")));
    }
    Ok(removed)
}

/// A restore with etcdutl's defaults leaves a member that no other machine can reach.
fn require_reachable_peer_url(
    seen: &Observation,
    peer: &Peer,
    voters: &[&Listed],
) -> Result<(), Refusal> {
    const DEFAULT_URL: &str = "http://localhost:2380";

    let [voter] = voters else { return Ok(()) };
    let host = host_of(&peer.url).unwrap_or_default();
    let is_on_this_machine = ["localhost", "127.0.0.1"].contains(&host)
        || seen.settings.peer_urls.iter().any(|url| host_of(url) == Some(host));
    if voter.peer_urls != [DEFAULT_URL] || is_on_this_machine {
        return Ok(());
    }

    let right_url =
        peer.peer_urls.iter().find(|url| *url != DEFAULT_URL).map_or("URL", String::as_str);
    let message = format!(
        "the member at {host} has the peer URL {DEFAULT_URL}, as after a restore with etcdutl's defaults, so no other node can join it. Run `etcdctl member update {} --peer-urls={right_url}` on that node",
        voter.id
    );
    Err(Refusal::new(Guard::Obstacle, message))
}

fn require_release(seen: &Observation, cluster: &MemberStatus) -> Result<(), Refusal> {
    let versions = seen
        .members_with_leader()
        .filter(|(_, it)| it.is_with(cluster))
        .filter_map(|(_, it)| Some(&it.details.as_ref()?.version));
    let Some(oldest) = versions.min() else { return Ok(()) };
    if ["3.1.", "3.2.", "3.3."].iter().any(|line| oldest.starts_with(line)) {
        return Err(Refusal::new(
            Guard::Release,
            format!(
                "the other members run etcd {oldest}, which does not support learners: use etcdctl's `member remove` and `member add`"
            ),
        ));
    }
    if seen
        .settings
        .release
        .as_deref()
        .and_then(Server::of_version)
        .is_some_and(|own| Some(own) < Server::of_version(oldest))
    {
        return Err(Refusal::new(
            Guard::Release,
            format!(
                "the other members run etcd {oldest}, but this node has an earlier release: upgrade this node first"
            ),
        ));
    }
    Ok(())
}

/// Names the writes that only the present data of this node has, unless somebody has chosen to drop them.
fn present_losses(
    seen: &Observation,
    request: &NodeRequest,
    (peer, cluster): (&Peer, &MemberStatus),
    plan: &mut Plan,
) -> Result<Vec<String>, Refusal> {
    // A start on a wiped dir leaves an empty db, even if it fails.
    let has_content = seen.data.has_db && seen.data.revision.is_none_or(|it| it > 1);
    if (has_content || seen.data.has_log)
        && peer.comparison.known().is_some_and(|it| it.lacks_history)
    {
        plan.warnings.push("no write history could be read from this node's files, so etcdsnap cannot tell whether this node has writes that the cluster is missing".to_owned());
    }
    if seen.has_no_data() || seen.founding.iter().any(|it| !it.is_used) {
        return Ok(Vec::new());
    }
    let found = match &peer.comparison {
        Probed::Known(found) => found.clone(),
        Probed::Unknown(why) => {
            return Err(Refusal::new(Guard::Unasked, why).then(request.sibling("doctor")));
        }
        Probed::Skipped => Comparison { revision: seen.revision(), ..Comparison::default() },
    };
    let mut losses = Vec::new();
    if found.lacking > 0 {
        let text = format!(
            "only this node has the latest write to at least {}: {}",
            counted(found.lacking, "key", "keys"),
            found.keys.join(" ")
        );
        if found.origin == Origin::Restored {
            plan.warnings.push(text + ". A restore intentionally discarded these writes");
        } else {
            losses.push(text);
        }
    }
    if let Some(founding) = seen
        .founding
        .as_ref()
        .filter(|_| seen.has_founded_by_itself() && !found.shares_writes && losses.is_empty())
    {
        losses.push(format!(
            "clients have written to the new cluster that etcd bootstrapped on this node. The keys include: {}",
            founding.keys.join(" ")
        ));
    }
    if let Some(own) = found.revision.filter(|own| *own > cluster.revision) {
        losses.push(format!(
            "this node is at revision {own}, but the cluster is only at revision {}",
            cluster.revision
        ));
    }
    if let Some(why) = &found.unread {
        let text =
            format!("this node's writes could not be compared with the cluster's data: {why}");
        if found.is_ahead || !matches!(found.origin, Origin::Same | Origin::Restored) {
            losses.push(text);
        } else {
            plan.warnings.push(text);
        }
    }
    if found.hidden > 0 {
        let keys = counted(found.hidden, "key", "keys");
        if matches!(found.origin, Origin::Same | Origin::Recovered | Origin::Restored) {
            let text = format!(
                "the history was compacted, so it is unknown whether the cluster ever received this node's last write to {keys}"
            );
            plan.notes.push(("note: ", text));
        } else {
            let first = found.hidden_keys.join(" ");
            losses.push(format!("the cluster is on a diverged timeline and may be missing this node's last write to {keys}: {first}"));
        }
    }
    Ok(losses)
}

/// Adds the old dirs to the `losses` of the present data. Refuses unless the user accepts them all.
fn require_accepted(
    seen: &Observation,
    request: &NodeRequest,
    (peer, cluster): (&Peer, &MemberStatus),
    mut losses: Vec<String>,
    plan: &mut Plan,
) -> Result<(), Refusal> {
    let has_started =
        |member: &Listed| seen.has_address_of(member) && !member.client_urls.is_empty();
    let result = Destination {
        name: "the cluster",
        revision: cluster.revision,
        modified: seen.now,
        comparisons: &peer.dirs,
        covers_present: true,
        is_chosen: false,
        has_had_node: cluster.members.iter().flatten().any(has_started),
    };
    // The command will name a caller, and only then compare.
    let concerns = if peer.source == Source::Caller { Vec::new() } else { seen.concerns(&result) };
    for concern in concerns {
        if concern.is_loss {
            plan.dropped_dirs.push(DroppedDir::of(concern.dir));
            losses.push(concern.text);
        } else {
            plan.warnings.push(concern.text);
        }
    }
    if !losses.is_empty() && !request.accepts_loss {
        let message = format!(
            "{}. As a result, this node may have the better data. This node has {}. The other members serve {}. To keep only this node's \
             data, stop the other members and recover on this node. To keep only the other members' data, run `{}`",
            losses.join(". Also, "),
            seen.describe(),
            cluster.describe(),
            request.retyped().switched("--accept-loss")
        );
        return Err(Refusal {
            notes: plan.notes.clone().into(),
            ..Refusal::new(Guard::Loss, message)
        });
    }
    for loss in losses {
        plan.add_loss(loss);
    }
    Ok(())
}
