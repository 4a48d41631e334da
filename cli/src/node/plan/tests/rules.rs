//! What must hold for every observation. The rules read the fields themselves, and use none of the planner's conclusions.

#[path = "../../../../../engine/tests/it/sweep.rs"]
mod sweep;

use std::collections::BTreeSet;

use etcdsnap_engine::jobs::node::{Action, Goal, OldDir, Phase, Relation};
use rayon::prelude::*;

use self::sweep::sample_or;
use super::{
    generated::{Draw, REQUESTS},
    request,
};
use crate::{
    live::ProbeError,
    node::{
        DroppedDir, NodeRequest,
        observation::{
            DirComparison, FaultKind, MemberStatus, Observation, Origin, Probed, Reply, Sample,
            Source,
        },
        plan::{CheckResult, Guard, Plan, State, Step, advise, checks, plan, staged},
    },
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

fn founds_only_beside_silence(
    seen: &Observation,
    asked: &NodeRequest,
    plan: &Plan,
) -> Option<bool> {
    let journal =
        plan.journal.as_ref().filter(|it| it.goal == Goal::NewCluster && start(plan).is_some())?;
    let mut answering = seen
        .peers
        .iter()
        .filter(|it| it.is_listening || !matches!(it.reply, Reply::Silent(ProbeError::Closed)));
    let is_vouched = plan.is_resumed
        || asked.line.has("--others-stopped")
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
    asked: &NodeRequest,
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
        asked.replaced.contains(name)
            && seen.peers.iter().all(|it| it.name != *name || !it.is_listening)
    };
    Some(
        left.count() > voters.len() / 2
            && plan.removals.iter().all(|(_, name)| name == "n1" || is_named(name)),
    )
}

/// Unless the machine or another member needs attention first.
fn goes_on(seen: &Observation, doctor: &NodeRequest) -> Option<bool> {
    let last = seen.journal.as_ref().filter(|it| it.phase != Phase::Finished)?;
    let again = doctor.line.resuming(last).into();
    let outcome = plan(seen, &again).or_else(|refusal| match &refusal.next {
        Some(Step::Run(next)) if refusal.guard == Guard::HalfMoved => {
            plan(seen, &next.clone().into())
        }
        _ => Err(refusal),
    });
    let must_resume = seen.is_held && [Phase::SettingAside, Phase::MovingIn].contains(&last.phase);
    Some(match outcome {
        Ok(plan) => plan.is_resumed || (plan.ended.is_some() && !must_resume),
        Err(refusal) if must_resume => {
            let must_save = refusal.guard == Guard::Loss
                && (seen.has_deleted_db || !seen.data.has_db)
                && matches!(seen.local, Reply::Status(_));
            must_save || matches!(refusal.guard, Guard::Fault(_) | Guard::SecondCluster)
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
        && !seen.has_deleted_db
        && !is_proven_split(seen)
        && (seen.data.is_running || seen.old_dirs.iter().all(|dir| !dir.is_running))
        && kept_dirs(seen).all(|dir| ![Relation::Ahead, Relation::Forked].contains(&dir.relation))
        && !matches!(&seen.restore_after_kubelet, Probed::Known(Some(it)) if it.is_bumped == Some(false))
}

/// Whether another member differs from this one in both rounds, although it does not lag.
fn is_proven_split(seen: &Observation) -> bool {
    let [first, second] = seen.rounds.as_slice() else { return false };
    let in_both = |differs: &dyn Fn(&Sample, &Sample) -> bool| {
        (1..first.len())
            .any(|at| differs(&first[0], &first[at]) && differs(&second[0], &second[at]))
    };
    // Here each entry makes a revision, so members agree if they are equally far apart in both.
    let offset = |sample: &Sample| {
        let reading = serde_json::json!(sample.reading);
        reading["revision"].as_i64().unwrap() - reading["applied_index"].as_i64().unwrap()
    };
    let hash =
        |sample: &Sample| sample.hash.clone().map(|it| (it.compact_revision, it.hash)).unwrap();
    in_both(&|own, other| own.members != other.members)
        || in_both(&|own, other| offset(own) != offset(other))
        || in_both(&|own, other| hash(own).0 == hash(other).0 && hash(own).1 != hash(other).1)
}

fn kept_dirs(seen: &Observation) -> impl Iterator<Item = &OldDir> {
    seen.old_dirs.iter().filter(|dir| !seen.dropped_dirs.contains(&DroppedDir::of(dir)))
}

/// Lag and a single reading never fail the checks that compare the members.
fn alarms_only_for_a_proven_split(seen: &Observation, doctor: &NodeRequest) -> Option<bool> {
    let has_failed = checks(seen, doctor).iter().any(|check| {
        ["member-lists", "revisions"].contains(&check.name) && check.result == CheckResult::Failed
    });
    has_failed.then(|| is_proven_split(seen))
}

/// The dirs that have writes which a result lacks, although no restore has dropped them.
fn passed_over<'o>(seen: &'o Observation, found: &[DirComparison]) -> Vec<&'o OldDir> {
    let lacks = |dir: &&OldDir| {
        let compared = &found.iter().find(|it| it.path == dir.path).unwrap().comparison;
        compared.lacking > 0 && compared.origin != Origin::Restored
    };
    let is_open = |dir: &&OldDir| ![Relation::Behind, Relation::Replaced].contains(&dir.relation);
    kept_dirs(seen).filter(is_open).filter(lacks).collect()
}

fn is_named(dir: &OldDir, mut texts: impl Iterator<Item = impl AsRef<str>>) -> bool {
    texts.any(|text| text.as_ref().contains(dir.path.to_str().unwrap()))
}

fn passes_over_no_dir(seen: &Observation, asked: &NodeRequest, plan: &Plan) -> Option<bool> {
    if plan.is_resumed {
        return None;
    }
    let is_accepted = asked.line.has("--accept-loss");
    let texts = || plan.warnings.iter().chain(plan.notes.iter().map(|(_, text)| text));
    match asked.line.verb() {
        "node rejoin" => {
            let urls = &plan.journal.as_ref()?.others;
            let mut members = seen.peers.iter().filter(|peer| urls.contains(&peer.url)).peekable();
            members.peek()?;
            // Each member has a comparison of its own here, and the plan may use any.
            Some(members.any(|peer| {
                passed_over(seen, &peer.dirs)
                    .iter()
                    .all(|dir| is_accepted && is_named(dir, texts()))
            }))
        }
        "node start" if !asked.line.has("--from") => {
            let mut dirs =
                kept_dirs(seen).filter(|dir| dir.relation != Relation::Behind).peekable();
            dirs.peek()?;
            let starts_etcd = seen.is_held
                || !matches!(seen.local, Reply::Status(_) | Reply::Silent(ProbeError::Learner));
            Some(dirs.all(|dir| {
                is_named(dir, texts())
                    && (is_accepted || !starts_etcd || dir.relation != Relation::Ahead)
            }))
        }
        _ => None,
    }
}

fn recovers_without_passing_over(
    seen: &Observation,
    asked: &NodeRequest,
    seed: u64,
) -> Option<bool> {
    if asked.line.verb() != "recover" {
        return None;
    }
    let dirs = Draw::new(seed).dir_comparisons(seen);
    let next =
        staged::Facts { revision: 100, has_kubernetes: true, dirs, ..staged::Facts::default() };

    // `recover` reads the deleted db of a running etcd, which has the writes of the dir it runs in.
    let mut passed = passed_over(seen, &next.dirs);
    passed.retain(|dir| !(dir.is_running && seen.has_deleted_db));
    passed.first()?;

    let verdict = staged::judge(seen, asked, &next).ok()?;
    Some(
        passed.iter().all(|dir| is_named(dir, verdict.losses.iter().map(|loss| &loss.text)))
            && verdict.require_accepted(seen, asked).is_ok() == asked.line.has("--accept-loss"),
    )
}

/// `node start` asks for its flag only if another dir continues the present history.
fn start_refuses_only_an_outdated_copy(seen: &Observation, asked: &NodeRequest) -> Option<bool> {
    let refusal = plan(seen, asked).err().filter(|_| asked.line.verb() == "node start")?;
    let may_use_deleted_db = seen.has_deleted_db || !seen.data.has_db;
    Some(
        refusal.guard != Guard::Loss
            || may_use_deleted_db
            || kept_dirs(seen).any(|dir| dir.relation == Relation::Ahead),
    )
}

fn keeps_the_only_db(seen: &Observation, asked: &NodeRequest, plan: &Plan) -> Option<bool> {
    let stops = [Action::Hold("etcd".into()), Action::StopContainers];
    let stop = plan.actions.iter().find(|it| seen.has_deleted_db && stops.contains(it))?;

    let is_copied = plan.db_copy.iter().any(|copy| copy.etcd_stop == *stop);
    let is_accepted = asked.line.has("--accept-loss") && !plan.losses.is_empty();
    let is_on_peer = seen.peers.iter().filter_map(|peer| led(&peer.reply)).any(|peer| {
        matches!(&seen.local, Reply::Status(own) if own.cluster == peer.cluster && own.revision <= peer.revision)
    });
    Some(is_copied || is_accepted || is_on_peer)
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
            planned.and_then(|it| keeps_the_only_db(&seen, asked, it)),
            goes_on(&seen, &doctor),
            planned.and_then(|it| stops_only_what_starts(&seen, it)),
            (advice.state == State::Healthy).then(|| is_well(&seen)),
            alarms_only_for_a_proven_split(&seen, &doctor),
            planned.and_then(|it| passes_over_no_dir(&seen, asked, it)),
            recovers_without_passing_over(&seen, asked, seed),
            start_refuses_only_an_outdated_copy(&seen, asked),
            if let Step::Run(next) = &advice.step {
                Some(plan(&seen, &next.clone().into()).is_ok())
            } else {
                None
            },
        ];
        assert!(
            !rules.contains(&Some(false)),
            "seed {seed}: {rules:?}\n{asked:?}\n{planned:?}\n{advice:?}\n{}",
            serde_json::json!(seen)
        );
        (rules, advice.state)
    };
    let all: Vec<_> = (0..sample_or(10_000, 100_000)).into_par_iter().map(check).collect();
    for rule in 0..all[0].0.len() {
        assert!(
            all.iter().filter(|(rules, _)| rules[rule].is_some()).count() > sample_or(20, 500),
            "rule {rule} hardly applies"
        );
    }
    let states = BTreeSet::from_iter(all.iter().map(|(_, state)| *state));
    assert_eq!(
        Vec::from_iter(states.into_iter().map(State::name)).join(" "),
        "healthy stopped down starting busy unfinished disk-full not-mounted runtime certificate no-data damaged left-behind learner two-clusters no-majority alarm api-server"
    );
}
