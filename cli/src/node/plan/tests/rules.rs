//! What must hold for every observation. The rules read the fields themselves, and use none of the planner's conclusions.

use std::collections::BTreeSet;

use etcdsnap_engine::jobs::node::{Action, Goal, Phase};
use rayon::prelude::*;

use super::{
    generated::{Draw, REQUESTS},
    request,
};
use crate::{
    live::ProbeError,
    node::{
        observation::{FaultKind, MemberStatus, Observation, Probed, Reply, Source},
        plan::{Guard, Plan, State, Step, advise, plan},
    },
    request::Request,
};

fn led(reply: &Reply) -> Option<&MemberStatus> {
    match reply {
        Reply::Status(status) if status.has_leader => Some(status),
        _ => None,
    }
}

fn place(plan: &Plan, action: &Action) -> Option<usize> {
    plan.actions.iter().position(|it| std::mem::discriminant(it) == std::mem::discriminant(action))
}

fn start(plan: &Plan) -> Option<usize> {
    place(plan, &Action::Start(String::new()))
}

fn starts_only_on_whole_data(seen: &Observation, plan: &Plan) -> Option<bool> {
    let last = seen
        .journal
        .as_ref()
        .filter(|it| [Phase::SettingAside, Phase::MovingIn].contains(&it.phase))?;
    let is_put_back = !seen.is_held
        && seen.data.has_db
        && seen.data.has_log
        && led(&seen.local).is_some_and(|it| {
            it.revision >= last.highest_revision || !seen.leftovers.has_set_aside
        });
    let finishes = plan.journal.iter().any(|it| it.phase == last.phase)
        && place(plan, &Action::MoveIn).is_some_and(|at| Some(at) < start(plan));
    Some(is_put_back || (plan.ended.is_none() && (finishes || start(plan).is_none())))
}

fn founds_only_beside_silence(seen: &Observation, asked: &Request, plan: &Plan) -> Option<bool> {
    let journal =
        plan.journal.as_ref().filter(|it| it.goal == Goal::NewCluster && start(plan).is_some())?;
    let mut answering = seen
        .peers
        .iter()
        .filter(|it| it.is_listening || !matches!(it.reply, Reply::Silent(ProbeError::Closed)));
    let is_vouched = plan.is_resumed
        || asked.has("--others-stopped")
        || seen.peers.iter().all(|it| it.source != Source::Voter);
    Some(
        is_vouched && answering.all(|peer| {
            let has_new_id =
                matches!(&peer.reply, Reply::Status(it) if Some(it.cluster) == journal.cluster_id);
            journal.phase == Phase::Exchanged
                && (has_new_id || seen.data.others.iter().flatten().any(|it| it.name == peer.name))
        }),
    )
}

fn removes_only_beside_a_majority(
    seen: &Observation,
    asked: &Request,
    plan: &Plan,
) -> Option<bool> {
    plan.removals.first()?;
    let cluster = plan.journal.as_ref()?.cluster_id;
    let serving = Vec::from_iter(
        seen.peers.iter().filter_map(|it| led(&it.reply)).filter(|it| Some(it.cluster) == cluster),
    );
    let voters = Vec::from_iter(
        serving
            .iter()
            .find_map(|it| it.members.as_ref())
            .unwrap()
            .iter()
            .filter(|it| !it.is_learner),
    );
    let left = voters.iter().filter(|it| {
        serving.iter().any(|one| one.member == it.id)
            && plan.removals.iter().all(|(id, _)| *id != it.id)
    });
    let is_named = |name: &String| {
        asked.values("--replace").contains(name)
            && seen.peers.iter().all(|it| it.name != *name || !it.is_listening)
    };
    Some(
        left.count() > voters.len() / 2
            && plan.removals.iter().all(|(_, name)| name == "n1" || is_named(name)),
    )
}

/// Unless the machine or another member needs attention first.
fn goes_on(seen: &Observation, doctor: &Request) -> Option<bool> {
    let last = seen.journal.as_ref().filter(|it| it.phase != Phase::Finished)?;
    let again = doctor.resuming(last);
    let outcome = plan(seen, &again).or_else(|refusal| match &refusal.next {
        Some(Step::Run(next)) if refusal.guard == Guard::HalfMoved => plan(seen, next),
        _ => Err(refusal),
    });
    let must_resume = seen.is_held && [Phase::SettingAside, Phase::MovingIn].contains(&last.phase);
    Some(match outcome {
        Ok(plan) => plan.is_resumed || (plan.ended.is_some() && !must_resume),
        Err(refusal) if must_resume => {
            matches!(refusal.guard, Guard::Fault(_) | Guard::SecondCluster)
        }
        Err(refusal) => refusal.guard != Guard::HalfMoved,
    })
}

fn stops_only_what_starts(seen: &Observation, plan: &Plan) -> Option<bool> {
    start(plan)?;
    let is_hopeless = seen.faults.iter().any(|it| {
        [FaultKind::Unstartable, FaultKind::NotMounted, FaultKind::Runtime].contains(&it.kind)
    });
    Some(!is_hopeless && (seen.data.has_log || place(plan, &Action::MoveIn).is_some()))
}

fn is_well(seen: &Observation) -> bool {
    led(&seen.local).is_some_and(|it| {
        it.details.iter().all(|it| !it.has_no_space && it.corrupt.is_empty() && !it.is_learner)
    }) && seen.control_plane.trouble.is_none()
        && seen.kubelet_runs != Probed::Known(false)
        && matches!(&seen.files, Probed::Known(files) if files.damage.is_none())
        && seen.data.has_db
        && seen.data.has_log
        && !seen.is_held
}

#[test]
fn no_plan_and_no_advice_breaks_a_rule() {
    let (requests, doctor) = (REQUESTS.map(request), request("doctor"));
    let check = |seed: u64| {
        let (seen, asked) =
            (Draw::new(seed).observation(&requests), &requests[seed as usize % requests.len()]);
        let (planned, advice) = (plan(&seen, asked).ok(), advise(&seen, &doctor));
        let planned = planned.as_ref();
        let rules = [
            planned.and_then(|it| starts_only_on_whole_data(&seen, it)),
            planned.and_then(|it| founds_only_beside_silence(&seen, asked, it)),
            planned.and_then(|it| removes_only_beside_a_majority(&seen, asked, it)),
            goes_on(&seen, &doctor),
            planned.and_then(|it| stops_only_what_starts(&seen, it)),
            (advice.state == State::Healthy).then(|| is_well(&seen)),
            if let Step::Run(next) = &advice.step { Some(plan(&seen, next).is_ok()) } else { None },
        ];
        assert!(
            !rules.contains(&Some(false)),
            "seed {seed}: {rules:?}\n{asked}\n{planned:?}\n{advice:?}\n{}",
            serde_json::json!(seen)
        );
        (rules, advice.state)
    };
    let all: Vec<_> = (0..100_000).into_par_iter().map(check).collect();
    for rule in 0..all[0].0.len() {
        assert!(
            all.iter().filter(|(rules, _)| rules[rule].is_some()).count() > 1000,
            "rule {rule} hardly applies"
        );
    }
    let states = BTreeSet::from_iter(all.iter().map(|(_, state)| *state));
    assert_eq!(
        Vec::from_iter(states.into_iter().map(State::name)).join(" "),
        "healthy stopped down starting busy unfinished disk-full not-mounted runtime certificate no-data damaged left-behind learner two-clusters no-majority alarm api-server"
    );
}
