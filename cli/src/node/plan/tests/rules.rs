//! What must hold for every observation. The rules read the fields themselves, and use none of the
//! planner's conclusions.

use etcdsnap_engine::testkit::sweep;

use std::collections::BTreeSet;

use etcdsnap_engine::internal::node::{OldDir, Relation};
use rayon::prelude::*;

use self::sweep::sample_or;
use super::{
    generated::{ObservationGenerator, REQUESTS},
    parse_request,
};
use crate::{
    live::ProbeError,
    node::{
        Action, Goal, IgnoredDir, NodeRequest, Phase,
        observation::{
            ClusterOrigin, DirComparison, FaultKind, MemberStatus, Observation, PeerDiscovery,
            PolledMember, Probed, Reply, ServedDb,
        },
        plan::{
            CheckResult, NextStep, NodePlan, NodeState, RefusalKind, advise, plan_request,
            run_health_checks, staged,
        },
    },
};

/// Whether a rule holds, or `None` if it does not apply to the case.
type HoldsIfApplicable = Option<bool>;

const MID_SWAP_PHASES: [Phase; 2] = [Phase::SettingAside, Phase::MovingIn];

fn status_with_leader(reply: &Reply) -> Option<&MemberStatus> {
    match reply {
        Reply::Status(status) if status.has_leader => Some(status),
        _ => None,
    }
}

fn position_of_start(plan: &NodePlan) -> Option<usize> {
    plan.actions.iter().position(|action| matches!(action, Action::Start(_)))
}

fn never_starts_on_half_swapped_data(node: &Observation, plan: &NodePlan) -> HoldsIfApplicable {
    let interrupted = node
        .last_data_dir_swap
        .as_ref()
        .filter(|journal| MID_SWAP_PHASES.contains(&journal.phase))?;

    let serves_all_old_writes = status_with_leader(&node.local_etcd).is_some_and(|local| {
        local.revision >= interrupted.highest_old_revision
            || !node.unfinished_swap.is_old_data_still_moved_away
    });
    let is_old_data_back =
        !node.is_kept_stopped && node.data.has_db && node.data.has_log && serves_all_old_writes;

    let start_position = position_of_start(plan);
    let move_position = plan.actions.iter().position(|action| *action == Action::MoveIn);
    let resumes_swap = plan.data_dir_swap.iter().any(|journal| journal.phase == interrupted.phase);
    let finishes_swap_first =
        resumes_swap && move_position.is_some() && move_position < start_position;
    let keeps_journal = plan.abandoned_journal.is_none();

    Some(is_old_data_back || (keeps_journal && (finishes_swap_first || start_position.is_none())))
}

fn creates_cluster_only_if_old_members_are_stopped(
    node: &Observation,
    request: &NodeRequest,
    plan: &NodePlan,
) -> HoldsIfApplicable {
    let journal = plan.data_dir_swap.as_ref()?;
    if journal.goal != Goal::NewCluster || position_of_start(plan).is_none() {
        return None;
    }

    let is_stop_confirmed = plan.is_resumed
        || request.command_line.has("--others-stopped")
        || node.peers.iter().all(|peer| peer.discovered_via != PeerDiscovery::LocalVoterList);

    let mut running_peers = node.peers.iter().filter(|peer| {
        peer.is_listening || !matches!(peer.reply, Reply::Silent(ProbeError::Closed))
    });
    let have_all_rejoined = running_peers.all(|peer| {
        let has_new_id = peer
            .reply
            .status()
            .is_some_and(|status| Some(status.cluster) == journal.new_cluster_id);
        let is_listed = node.data.others.iter().flatten().any(|voter| voter.name == peer.name);
        journal.phase == Phase::Exchanged && (has_new_id || is_listed)
    });

    Some(is_stop_confirmed && have_all_rejoined)
}

fn removes_members_only_if_quorum_remains(
    node: &Observation,
    request: &NodeRequest,
    plan: &NodePlan,
) -> HoldsIfApplicable {
    if plan.members_to_remove.is_empty() {
        return None;
    }

    let cluster_id = plan.data_dir_swap.as_ref()?.new_cluster_id;
    let statuses = node.peers.iter().filter_map(|peer| status_with_leader(&peer.reply));
    let serving_peers = Vec::from_iter(statuses.filter(|peer| Some(peer.cluster) == cluster_id));
    let members = serving_peers.iter().find_map(|peer| peer.members.as_ref()).unwrap();
    let voters = Vec::from_iter(members.iter().filter(|member| !member.is_learner));
    let remaining_voters = voters.iter().filter(|voter| {
        serving_peers.iter().any(|peer| peer.member == voter.id)
            && plan.members_to_remove.iter().all(|removed| removed.id != voter.id)
    });

    let are_removals_allowed = plan.members_to_remove.iter().all(|removed| {
        let is_local_member = removed.name == "n1";
        let is_running =
            node.peers.iter().any(|peer| peer.name == removed.name && peer.is_listening);
        is_local_member || (request.replaced.contains(&removed.name) && !is_running)
    });

    // A broken member of two may vote for its own removal while it still serves.
    let is_broken = matches!(&node.file_diagnosis, Probed::Known(files) if files.damage.is_some())
        || has_unsaved_db(node)
        || !node.data.has_log;
    let votes_for_own_removal = voters.len() == 2
        && is_broken
        && status_with_leader(&node.local_etcd).is_some()
        && plan.actions.first() == Some(&Action::RemoveMember);
    let needed_count = if votes_for_own_removal { 1 } else { voters.len() / 2 + 1 };

    Some(remaining_voters.count() >= needed_count && are_removals_allowed)
}

/// Unless the machine or another member needs attention first.
fn unfinished_command_can_be_repeated(
    node: &Observation,
    doctor: &NodeRequest,
) -> HoldsIfApplicable {
    let journal =
        node.last_data_dir_swap.as_ref().filter(|journal| journal.phase != Phase::Finished)?;

    let repeated_request = doctor.command_line.command_to_resume(journal).into();
    let outcome =
        plan_request(node, &repeated_request).or_else(|refusal| match &refusal.next_step {
            Some(NextStep::Run(suggested)) if refusal.kind == RefusalKind::InterruptedSwap => {
                plan_request(node, &suggested.clone().into())
            }
            _ => Err(refusal),
        });

    let must_resume = node.is_kept_stopped && MID_SWAP_PHASES.contains(&journal.phase);
    Some(match outcome {
        Ok(plan) => plan.is_resumed || (plan.abandoned_journal.is_some() && !must_resume),
        Err(refusal) if must_resume => {
            let must_save_first =
                refusal.kind == RefusalKind::DataLoss && node.served_db != ServedDb::InDataDir;
            must_save_first
                || matches!(refusal.kind, RefusalKind::Fault(_) | RefusalKind::SecondCluster)
        }
        Err(refusal) => refusal.kind != RefusalKind::InterruptedSwap,
    })
}

fn planned_start_can_succeed(node: &Observation, plan: &NodePlan) -> HoldsIfApplicable {
    position_of_start(plan)?;

    let fatal_faults =
        [FaultKind::UnitCannotStart, FaultKind::NotMounted, FaultKind::ContainerRuntime];
    let has_fatal_fault = node.faults.iter().any(|fault| fatal_faults.contains(&fault.kind));
    let will_have_wal = node.data.has_log || plan.actions.contains(&Action::MoveIn);
    Some(!has_fatal_fault && will_have_wal)
}

fn is_really_healthy(node: &Observation) -> bool {
    let Some(local) = status_with_leader(&node.local_etcd) else { return false };
    let is_voter_without_alarm = local.details.iter().all(|details| {
        !details.has_nospace_alarm
            && details.corrupt_alarm_members.is_empty()
            && !details.is_learner
    });

    let last_restore = node.restore_after_kubelet.known().and_then(Option::as_ref);
    let kubernetes_works = node.control_plane.trouble.is_none()
        && node.kubelet_runs != Probed::Known(false)
        && last_restore.is_none_or(|restore| restore.is_bumped != Some(false));

    let are_files_intact = matches!(&node.file_diagnosis, Probed::Known(files) if files.damage.is_none())
        && node.data.has_db
        && node.data.has_log
        && node.served_db == ServedDb::InDataDir;
    let runs_in_old_dir = !node.data.is_running && node.old_dirs.iter().any(|dir| dir.is_running);
    let old_dir_has_extra_writes =
        kept_old_dirs(node).any(|dir| [Relation::Ahead, Relation::Forked].contains(&dir.relation));

    is_voter_without_alarm
        && kubernetes_works
        && are_files_intact
        && !node.is_kept_stopped
        && !is_divergence_proven(node)
        && !runs_in_old_dir
        && !old_dir_has_extra_writes
}

/// Whether another member differs from this one in both rounds, although it does not lag.
fn is_divergence_proven(node: &Observation) -> bool {
    let [first_round, second_round] = node.poll_rounds.as_slice() else { return false };
    let any_peer_in_both_rounds = |differs: fn(&PolledMember, &PolledMember) -> bool| {
        (1..first_round.len()).any(|peer| {
            differs(&first_round[0], &first_round[peer])
                && differs(&second_round[0], &second_round[peer])
        })
    };

    any_peer_in_both_rounds(|local, peer| local.members != peer.members)
        || any_peer_in_both_rounds(|local, peer| revision_offset(local) != revision_offset(peer))
        || any_peer_in_both_rounds(have_conflicting_hashes)
}

/// Here each entry makes a revision, so members that agree have the same offset.
fn revision_offset(sample: &PolledMember) -> i64 {
    let reading = serde_json::json!(sample.revision_at_index);
    reading["revision"].as_i64().unwrap() - reading["applied_index"].as_i64().unwrap()
}

fn have_conflicting_hashes(local: &PolledMember, peer: &PolledMember) -> bool {
    let local = local.hash.as_ref().unwrap();
    let peer = peer.hash.as_ref().unwrap();
    local.compact_revision == peer.compact_revision && local.hash != peer.hash
}

fn kept_old_dirs(node: &Observation) -> impl Iterator<Item = &OldDir> {
    node.old_dirs.iter().filter(|dir| !node.ignored_dirs.contains(&IgnoredDir::of(dir)))
}

/// Lag and a single reading never fail the checks that compare the members.
fn reports_only_proven_divergence(node: &Observation, doctor: &NodeRequest) -> HoldsIfApplicable {
    let reports_divergence = run_health_checks(node, doctor).iter().any(|check| {
        ["member-lists", "revisions"].contains(&check.name) && check.result == CheckResult::Failed
    });
    reports_divergence.then(|| is_divergence_proven(node))
}

/// The dirs that have writes which a result lacks, although no restore has dropped them.
fn dirs_with_lost_writes<'o>(
    node: &'o Observation,
    comparisons: &[DirComparison],
) -> Vec<&'o OldDir> {
    let has_lost_writes = |dir: &&OldDir| {
        let entry = comparisons.iter().find(|entry| entry.path == dir.path).unwrap();
        entry.comparison.local_only_key_count > 0
            && entry.comparison.cluster_origin != ClusterOrigin::RestoredAfterLocalWrites
    };

    kept_old_dirs(node)
        .filter(|dir| ![Relation::Behind, Relation::Replaced].contains(&dir.relation))
        .filter(has_lost_writes)
        .collect()
}

fn text_mentions_dir(text: &str, dir: &OldDir) -> bool {
    text.contains(dir.path.to_str().unwrap())
}

fn plan_mentions_dir(plan: &NodePlan, dir: &OldDir) -> bool {
    let notes = plan.notes.iter().map(|note| &note.text);
    plan.warnings.iter().chain(notes).any(|text| text_mentions_dir(text, dir))
}

fn plan_reports_old_dirs(
    node: &Observation,
    request: &NodeRequest,
    plan: &NodePlan,
) -> HoldsIfApplicable {
    if plan.is_resumed {
        return None;
    }

    let accepts_loss = request.command_line.has("--accept-loss");
    match request.command_line.verb() {
        "node rejoin" => rejoin_reports_old_dirs(node, plan, accepts_loss),
        "node start" if !request.command_line.has("--from") => {
            start_reports_old_dirs(node, plan, accepts_loss)
        }
        _ => None,
    }
}

fn rejoin_reports_old_dirs(
    node: &Observation,
    plan: &NodePlan,
    accepts_loss: bool,
) -> HoldsIfApplicable {
    let member_urls = &plan.data_dir_swap.as_ref()?.other_member_urls;
    let members =
        Vec::from_iter(node.peers.iter().filter(|peer| member_urls.contains(&peer.client_url)));
    if members.is_empty() {
        return None;
    }

    // Each member has a comparison of its own here, and the plan may use any.
    Some(members.iter().any(|member| {
        let lost_dirs = dirs_with_lost_writes(node, &member.old_dir_comparisons);
        lost_dirs.iter().all(|dir| accepts_loss && plan_mentions_dir(plan, dir))
    }))
}

fn start_reports_old_dirs(
    node: &Observation,
    plan: &NodePlan,
    accepts_loss: bool,
) -> HoldsIfApplicable {
    let dirs = Vec::from_iter(kept_old_dirs(node).filter(|dir| dir.relation != Relation::Behind));
    if dirs.is_empty() {
        return None;
    }

    let starts_etcd = node.is_kept_stopped
        || !matches!(node.local_etcd, Reply::Status(_) | Reply::Silent(ProbeError::Learner));
    Some(dirs.iter().all(|dir| {
        let loses_writes = starts_etcd && dir.relation == Relation::Ahead;
        plan_mentions_dir(plan, dir) && (accepts_loss || !loses_writes)
    }))
}

fn recover_reports_old_dirs(
    node: &Observation,
    request: &NodeRequest,
    seed: u64,
) -> HoldsIfApplicable {
    if request.command_line.verb() != "recover" {
        return None;
    }

    let new_data = staged::NewDataFacts {
        revision: 100,
        has_kubernetes: true,
        old_dir_comparisons: ObservationGenerator::new(seed).random_dir_comparisons(node),
        ..staged::NewDataFacts::default()
    };

    // `recover` reads the deleted db of a running etcd, which has the writes of the dir it runs in.
    let mut lost_dirs = dirs_with_lost_writes(node, &new_data.old_dir_comparisons);
    lost_dirs.retain(|dir| !(dir.is_running && node.served_db == ServedDb::Deleted));
    if lost_dirs.is_empty() {
        return None;
    }

    let assessment = staged::assess_losses(node, request, &new_data).ok()?;
    let is_reported =
        |dir: &&OldDir| assessment.losses.iter().any(|loss| text_mentions_dir(&loss.text, dir));
    let is_allowed = assessment.require_accepted(node, request).is_ok();
    Some(
        lost_dirs.iter().all(is_reported)
            && is_allowed == request.command_line.has("--accept-loss"),
    )
}

/// `node start` asks for its flag only if another dir continues the current history.
fn start_refuses_only_an_outdated_copy(
    node: &Observation,
    request: &NodeRequest,
) -> HoldsIfApplicable {
    if request.command_line.verb() != "node start" {
        return None;
    }

    let refusal = plan_request(node, request).err()?;
    let may_use_deleted_db = node.served_db != ServedDb::InDataDir;
    let has_newer_dir = kept_old_dirs(node).any(|dir| dir.relation == Relation::Ahead);
    Some(refusal.kind != RefusalKind::DataLoss || may_use_deleted_db || has_newer_dir)
}

fn has_unsaved_db(node: &Observation) -> bool {
    let is_in_old_dir = node.old_dirs.iter().any(|dir| dir.is_running);
    node.served_db == ServedDb::Deleted
        || (matches!(node.served_db, ServedDb::Hidden | ServedDb::NotFound) && !is_in_old_dir)
}

/// No other member counts as a copy.
fn stop_preserves_served_db(
    node: &Observation,
    request: &NodeRequest,
    plan: &NodePlan,
) -> HoldsIfApplicable {
    if !has_unsaved_db(node) {
        return None;
    }

    let stop_actions = [Action::Hold("etcd".into()), Action::StopContainers];
    let stop_action = plan.actions.iter().find(|action| stop_actions.contains(action))?;

    let is_copied = plan.db_copy.iter().any(|copy| copy.etcd_stop == *stop_action);
    let is_loss_accepted = request.command_line.has("--accept-loss") && !plan.losses.is_empty();
    let is_compared_later = request.command_line.has("--apply") && !plan.is_resumed;
    let is_in_snapshot = node.rescue.snapshot_revision.is_some() || is_compared_later;
    Some(is_copied || is_loss_accepted || (node.served_db == ServedDb::NotFound && is_in_snapshot))
}

/// The planner cannot guard a line for the shell, such as a mount.
fn no_remedy_comes_before_saving(node: &Observation, step: &NextStep) -> HoldsIfApplicable {
    let is_unsaved = has_unsaved_db(node) && node.rescue.snapshot_revision.is_none();
    let is_mount = matches!(step, NextStep::Shell(line) if line == "mount");
    (is_unsaved && !node.faults.is_empty()).then_some(!is_mount)
}

fn planner_accepts_advised_step(node: &Observation, step: &NextStep) -> HoldsIfApplicable {
    let NextStep::Run(command) = step else { return None };
    Some(plan_request(node, &command.clone().into()).is_ok())
}

const RULE_COUNT: usize = 13;

struct CheckedCase {
    rule_results: [HoldsIfApplicable; RULE_COUNT],
    node_state: NodeState,
}

fn assert_rules_hold_for_seed(
    seed: u64,
    requests: &[NodeRequest],
    doctor: &NodeRequest,
) -> CheckedCase {
    let node = &ObservationGenerator::new(seed).random_observation(requests);
    let request = &requests[seed as usize % requests.len()];

    let plan_or_refusal = plan_request(node, request);
    let plan = plan_or_refusal.as_ref().ok();
    let advice = advise(node, doctor);

    let rule_results = [
        plan.and_then(|plan| never_starts_on_half_swapped_data(node, plan)),
        plan.and_then(|plan| creates_cluster_only_if_old_members_are_stopped(node, request, plan)),
        plan.and_then(|plan| removes_members_only_if_quorum_remains(node, request, plan)),
        plan.and_then(|plan| stop_preserves_served_db(node, request, plan)),
        unfinished_command_can_be_repeated(node, doctor),
        plan.and_then(|plan| planned_start_can_succeed(node, plan)),
        (advice.state == NodeState::Healthy).then(|| is_really_healthy(node)),
        reports_only_proven_divergence(node, doctor),
        plan.and_then(|plan| plan_reports_old_dirs(node, request, plan)),
        recover_reports_old_dirs(node, request, seed),
        start_refuses_only_an_outdated_copy(node, request),
        planner_accepts_advised_step(node, &advice.step),
        no_remedy_comes_before_saving(node, &advice.step),
    ];
    assert!(
        !rule_results.contains(&Some(false)),
        "seed {seed}: {rule_results:?}\n{request:?}\n{plan:?}\n{advice:?}\n{}",
        serde_json::json!(node)
    );

    CheckedCase { rule_results, node_state: advice.state }
}

#[test]
fn no_plan_and_no_advice_breaks_a_rule() {
    let requests = REQUESTS.map(parse_request);
    let doctor = parse_request("doctor");

    let seeds = (0..sample_or(10_000, 100_000)).into_par_iter();
    let cases: Vec<_> =
        seeds.map(|seed| assert_rules_hold_for_seed(seed, &requests, &doctor)).collect();

    for rule in 0..RULE_COUNT {
        let applicable_cases = cases.iter().filter(|case| case.rule_results[rule].is_some());
        assert!(applicable_cases.count() > sample_or(20, 500), "rule {rule} hardly applies");
    }

    let reached_states = BTreeSet::from_iter(cases.iter().map(|case| case.node_state));
    assert_eq!(
        Vec::from_iter(reached_states.into_iter().map(NodeState::name)).join(" "),
        "healthy stopped down starting busy unfinished disk-full not-mounted runtime certificate no-data damaged left-behind learner two-clusters no-majority alarm api-server"
    );
}
