//! Plans `--apply`, which makes this node a cluster of its own.

use etcdsnap_engine::jobs::node::{Goal, Phase};

use super::{Guard, Plan, Refusal, exchange, names, refused_certificates};
use crate::node::{
    Journal, NodeRequest, Observation,
    observation::{Peer, Source, overlap},
};

pub(super) fn apply(seen: &Observation, request: &NodeRequest) -> Result<Plan, Refusal> {
    // This program must be able to ask etcd after its start.
    if let Some(why) =
        seen.local.refused_certificates().filter(|_| !seen.settings.layout.gets_files)
    {
        return Err(refused_certificates(why));
    }
    let mut journal = Journal::new(seen, Goal::NewCluster, request);
    require_alone(seen, request, &mut journal)?;
    let repeated = seen.journal.as_ref().filter(|last| {
        last.request == journal.request && last.ended.is_none() && last.phase >= Phase::Exchanged
    });
    let mut plan = exchange(seen, journal);
    plan.warnings.extend(repeated.map(|last| {
        format!(
            "the same command was run at {} and has already replaced this node's data. This run will replace the data again",
            last.began
        )
    }));
    if seen.data.others.is_none() && seen.local.status().is_none() && !request.are_others_stopped {
        plan.warnings.push("this node's files do not show whether it had other members. If any are still running, use `etcdsnap node rejoin` instead".to_owned());
    }
    if seen.settings.release.is_none() {
        plan.warnings.push("could not detect a supported etcd version (3.4 to 3.7) from this node's configuration, so etcd might not start with this data".to_owned());
    }
    Ok(plan)
}

/// Repeats the checks whose answers may have changed before the stop, and returns the line for that step.
pub fn confirm(
    seen: &Observation,
    request: &NodeRequest,
    journal: &mut Journal,
) -> Result<String, Refusal> {
    require_alone(seen, request, journal)?;
    if seen.data.revision >= Some(journal.revision) {
        return Err(Refusal::new(
            Guard::Loss,
            "this node's data has changed since the plan was created",
        ));
    }
    Ok(format!("the plan is still valid: the new cluster starts at revision {}", journal.revision))
}

/// Notes the others in `journal`, because the node's files no longer show them afterwards.
fn require_alone(
    seen: &Observation,
    request: &NodeRequest,
    journal: &mut Journal,
) -> Result<(), Refusal> {
    require_silence(seen, false)?;
    let from = |source| seen.peers.iter().filter(move |it| it.source == source);
    require_word(
        &Vec::from_iter(from(Source::Voter).map(|it| it.name.clone())),
        "this node",
        seen,
        request,
    )?;
    journal.others.extend(
        from(Source::Voter)
            .flat_map(|it| &it.peer_urls)
            .chain(from(Source::Flag).map(|it| &it.url))
            .cloned(),
    );
    journal.others.sort();
    journal.others.dedup();
    Ok(())
}

/// Refuses to start a new cluster beside a member of the old one. Once the data `is_exchanged`, those that it lists have rejoined.
pub(super) fn require_silence(seen: &Observation, is_exchanged: bool) -> Result<(), Refusal> {
    let has_rejoined = |peer: &Peer| {
        is_exchanged
            && (seen.data.others.iter().flatten().any(|it| overlap(&it.peer_urls, &peer.peer_urls))
                || peer.reply.status().is_some_and(|it| Some(it.cluster) == seen.data.cluster))
    };
    // Anybody can call.
    let runs = |peer: &Peer| {
        if peer.source == Source::Caller { peer.reply.status().is_some() } else { peer.runs() }
    };
    if let Some(peer) = seen.peers.iter().find(|it| runs(it) && !has_rejoined(it)) {
        let message = format!(
            "another member answers at {}, and this command would create a second cluster. Run `etcdsnap node stop` on every other \
             node. Or, if the other nodes have the right data and quorum, run `etcdsnap node rejoin` here",
            peer.peer_urls.first().unwrap_or(&peer.url)
        );
        return Err(Refusal::new(Guard::SecondCluster, message));
    }
    Ok(())
}

/// Silence never proves a stop, so only the user can vouch for other voters.
pub(super) fn require_word(
    others: &[String],
    lister: &str,
    seen: &Observation,
    request: &NodeRequest,
) -> Result<(), Refusal> {
    if others.is_empty() || request.are_others_stopped {
        return Ok(());
    }
    let others = names(others);
    let message = if seen.has_lost_data() && seen.counting_dirs().next().is_none() {
        format!(
            "{lister} lists other voting members ({others}). Their data dirs may contain newer writes, and this node has no data. Run `etcdsnap doctor` on those nodes first. Stop those nodes and add --others-stopped only if their data is also lost, or if you have passed their data to this command"
        )
    } else {
        format!(
            "{lister} lists other voting members ({others}), but this node will be the only member of the new cluster. Run `etcdsnap node stop` \
             on each listed node that still exists, then add --others-stopped"
        )
    };
    Err(Refusal::new(Guard::Unvouched, message))
}
