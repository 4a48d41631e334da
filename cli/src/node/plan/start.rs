//! Plans `node stop` and `node start`.

use etcdsnap_engine::{
    ids::ClusterId,
    jobs::node::{Action, Goal, Phase, Relation},
};

use super::{Guard, Plan, Refusal, exchange, names, old_dirs::data_dir_of};
use crate::node::{
    DroppedDir, Journal, NodeRequest, Observation,
    observation::{FaultKind, Probed, Source, TroubleKind, overlap},
};

pub(super) fn stop(seen: &Observation) -> Plan {
    Plan {
        actions: seen.settings.layout.stop(),
        is_stop: true,
        warnings: Vec::from_iter(taken_majority(seen)),
        ..Plan::default()
    }
}

/// Says so if the others cannot go on without this member.
pub(super) fn taken_majority(seen: &Observation) -> Option<String> {
    let (silent, _) = seen
        .silent_voters()
        .filter(|(_, spare)| *spare == 0 && !seen.is_alone() && !seen.local.is_learner())?;
    let why = if silent.is_empty() {
        "needs every voting member".to_owned()
    } else {
        format!("is already running without {}", names(&silent))
    };
    Some(format!(
        "stopping this member breaks quorum: its cluster {why}, so the whole cluster stops serving"
    ))
}

pub(super) fn start(seen: &Observation, request: &NodeRequest) -> Result<Plan, Refusal> {
    let (data, layout) = (&seen.data, &seen.settings.layout);
    if !data.has_log {
        let message = format!(
            "{} contains no WAL, so etcd would start as an empty member",
            seen.settings.log_dir.display()
        );
        return Err(Refusal::new(Guard::NoData, message).then(request.sibling("doctor")));
    }
    let runs = !seen.is_held && (seen.local.status().is_some() || seen.local.is_learner());
    // The settings may still list the members of an earlier cluster.
    let is_known = |urls: &[String]| {
        !runs && data.others.iter().flatten().any(|it| overlap(&it.peer_urls, urls))
    };
    let led = Vec::from_iter(
        seen.members_with_leader()
            .filter(|(peer, _)| peer.source == Source::Flag || is_known(&peer.peer_urls)),
    );
    if let Some((_, other)) =
        led.first().filter(|_| !led.iter().any(|(_, it)| it.has_member(data.cluster, data.member)))
    {
        let message = format!(
            "the cluster running at {} does not include this member, so starting this member could give you two clusters. If the running cluster has the wrong data, stop it first",
            other.url
        );
        return Err(
            Refusal::new(Guard::SecondCluster, message).then(request.sibling("node rejoin"))
        );
    }
    if let Some(dir) = seen.dir_ahead().filter(|_| !runs && !request.accepts_loss) {
        let message = format!(
            "{} was used more recently than {} and contains newer writes. etcd would start without these writes. Add --accept-loss to discard them",
            data_dir_of(dir).display(),
            seen.settings.data_dir.display()
        );
        return Err(Refusal::new(Guard::Loss, message).then(request.sibling("doctor")));
    }
    let trouble = seen.control_plane.trouble.as_ref().map(|it| it.kind);
    let mut actions = Vec::new();
    if runs && (trouble == Some(TroubleKind::Ahead) || seen.restore_unseen_by_kubelet().is_some()) {
        actions.push(Action::RestartClients);
    } else if runs
        && (seen.lacks_kubelet()
            || (trouble == Some(TroubleKind::Down) && !seen.has_waiting_clients))
    {
        // This also ends the back-off of a container.
        actions.extend([Action::Hold, Action::Start].map(|action| action("kubelet".to_owned())));
    }
    actions.extend(layout.exchange(Goal::GivenData, Phase::Exchanged, runs));
    let mut plan = Plan { actions, ..Plan::default() };
    plan.warnings.extend(seen.fault(FaultKind::DiskFull).map(|it| it.cause.clone()));
    for (dir, text) in seen.dirs_beside_present() {
        if request.accepts_loss && matches!(dir.relation, Relation::Ahead | Relation::Forked) {
            plan.add_loss(text);
            plan.dropped_dirs.push(DroppedDir::of(dir));
        } else {
            plan.warnings.push(text);
        }
    }
    Ok(plan)
}

pub(super) fn start_from(seen: &Observation, request: &NodeRequest) -> Result<Plan, Refusal> {
    if !seen.is_held {
        let message = "this node is not stopped: stop every node of the cluster before you replace the data on any of them";
        return Err(Refusal::new(Guard::NotStopped, message).then(request.sibling("node stop")));
    }
    let from = request.from.clone().unwrap_or_default();
    let (cluster, revision) = match &seen.inputs.from {
        Probed::Known(known) => *known,
        Probed::Unknown(why) => return Err(Refusal::new(Guard::NoData, why)),
        Probed::Skipped => {
            return Err(Refusal::new(
                Guard::NoData,
                format!(
                    "run `{}` again, or run `node start` to start etcd on the old data",
                    request.line
                ),
            ));
        }
    };
    require_no_other_cluster(seen, Some(cluster))?;
    let mut journal = Journal::new(seen, Goal::GivenData, request);
    (journal.cluster_id, journal.revision) = (Some(cluster), revision);
    journal.aside = request.aside.clone().unwrap_or(journal.aside);
    if !seen.inputs.must_copy {
        (journal.source, journal.source_wal) = (from.clone(), request.from_wal.clone());
    }
    let mut plan = exchange(seen, journal);
    plan.notes.push(("new data: ", format!("{}, cluster {cluster}", from.display())));
    for (dir, _) in seen.dirs_beside_present() {
        if !dir.path.starts_with(&from) {
            let path = dir.path.display();
            plan.warnings.push(format!("{path} is an old data dir of this member and may contain writes that are missing from the new data"));
        }
    }
    if let Some(own) = seen.data.revision.filter(|own| *own > revision) {
        plan.warnings.push(format!("the revision goes backwards from {own} to {revision}, so restart every client, including each kubelet"));
    }
    Ok(plan)
}

pub(super) fn require_no_other_cluster(
    seen: &Observation,
    own: Option<ClusterId>,
) -> Result<(), Refusal> {
    if let Some((_, other)) = seen.members_with_leader().find(|(_, it)| Some(it.cluster) != own) {
        let message = format!(
            "{} still serves cluster {}: run `etcdsnap node stop` on every node first",
            other.url, other.cluster
        );
        return Err(Refusal::new(Guard::SecondCluster, message));
    }
    Ok(())
}

/// Starts what an exchange has stopped before it changed anything. `before` is the observation from before its stop.
pub fn undo(before: &Observation, journal: &Journal) -> Vec<Action> {
    let layout = &before.settings.layout;
    if journal.was_stopped || !before.data.has_log || before.has_deleted_db {
        return Vec::new();
    }
    let mut actions =
        layout.exchange(Goal::GivenData, Phase::Exchanged, false).split_off(layout.stop().len());
    // An etcd that did not serve would not pass the check now.
    actions.retain(|it| {
        before.local.with_leader().is_some()
            || matches!(it, Action::Start(_) | Action::StartDependents)
    });
    actions
}
