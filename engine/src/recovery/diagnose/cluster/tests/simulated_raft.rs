//! Tests the choice of a member on random histories of a small raft cluster. An error here could
//! leave out acknowledged writes.

use std::collections::BTreeSet;

use super::raft_model::{RaftSimulation, SimulatedNode, SimulationSettings, simulate};
use crate::{
    base::ids::MemberId,
    recovery::diagnose::{
        Diagnosis, Verdict, Way,
        cluster::comparison::{
            baseline::Baseline,
            facts::{Facts, LogFacts},
            history::{Relation, relate},
            survey::{DistrustReason, Kinship, Survey},
        },
    },
    recovery::input_index::InputIndex,
};

fn best_member(survey: &Survey, inputs: &[Facts]) -> Option<usize> {
    let member = Baseline::new(survey, inputs).member?;
    (0..inputs.len()).find(|&position| InputIndex::new(position) == member)
}

/// A random selection of the nodes, in random order.
fn pick_random_survivors(raft: &mut RaftSimulation) -> Vec<usize> {
    let mut positions: Vec<usize> = (0..raft.nodes.len()).collect();
    raft.rng.shuffle(&mut positions);
    let count = raft.rng.usize(1..=positions.len());
    positions.truncate(count);
    positions.retain(|position| raft.nodes[*position].term > 0);
    positions
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_choice_holds_what_clients_were_told_whoever_is_missing() {
    let mut complete_cases = 0;
    let mut incomplete_cases = 0;
    let mut overruled_logs = 0;
    let mut pending_changes = 0;
    let mut lagging_logs = 0;
    for seed in 0..2500 {
        let voters = [1, 2, 3, 3, 3, 4, 5][seed as usize % 7];
        let spare_nodes = if seed % 3 == 0 { 2 } else { 0 };
        let steps = 20 + (seed as usize * 7) % 200;
        let mut raft = simulate(SimulationSettings { voters, spare_nodes, steps, seed });
        let positions = pick_random_survivors(&mut raft);
        let inputs = raft.facts_of_nodes(&positions);
        if inputs.is_empty() {
            continue;
        }

        let survey = Survey::new(&inputs);

        assert_eq!(*survey.kinship(), Kinship::One, "seed {seed}: one history was called two");
        let chosen_node = raft.node_of(&inputs[best_member(&survey, &inputs).unwrap()]);
        let quorum = survey.quorum().unwrap();
        let lost = raft.acknowledged_entries_missing_from(chosen_node);
        // If an acknowledged entry is in any of the selected logs, it must be in the chosen one.
        for survivor in inputs.iter().map(|input| raft.node_of(input)) {
            for entry in &lost {
                assert!(
                    !survivor.has_entry(*entry),
                    "seed {seed}: entry {} of n{} is left out",
                    entry.index,
                    survivor.id
                );
            }
        }

        let discounts = survey.standings().iter().map(|standing| standing.discount);
        assert!(discounts.clone().all(|discount| discount.is_none()), "seed {seed}: {discounts:?}");
        if spare_nodes == 0 {
            let has_majority = positions.len() >= quorum.conf.majority();
            assert_eq!(quorum.majority, has_majority, "seed {seed}: {quorum:?}");
            assert!(quorum.complete >= has_majority, "seed {seed}");
        }
        if quorum.complete {
            complete_cases += 1;
            // A member that was removed, or does not know that others joined, cannot know about
            // their entries.
            if spare_nodes == 0 {
                assert!(lost.is_empty(), "seed {seed}: {lost:?} lost although {quorum:?}");
            }
        } else {
            incomplete_cases += 1;
        }
        pending_changes += usize::from(quorum.pending.is_some());

        for (input, overlap) in inputs.iter().zip(Baseline::new(&survey, &inputs).overlaps) {
            lagging_logs += usize::from(overlap.behind.is_some_and(|entries| entries > 0));
            let Some((from, to)) = overlap.overruled else { continue };
            overruled_logs += 1;
            for index in from..=to {
                let entry = raft.node_of(input).entry_at(index as usize);
                assert!(!raft.acknowledged.contains(&entry), "seed {seed}: {index}");
            }
        }
        if let Some(agreed) = quorum.agreed {
            let prefix = |position: &usize| &raft.nodes[*position].log[..agreed as usize];
            assert!(
                positions
                    .iter()
                    .all(|position| prefix(position) == &chosen_node.log[..agreed as usize])
            );
        }
    }

    // Check that the random histories cover all cases.
    for (case, count) in [
        ("complete", complete_cases),
        ("incomplete", incomplete_cases),
        ("overruled", overruled_logs),
        ("changed", pending_changes),
        ("behind", lagging_logs),
    ] {
        assert!(count > 20, "{case}: {count}");
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn with_changes_of_membership_a_majority_of_the_newest_holds_everything() {
    let mut checked_cases = 0;
    let mut cases_with_changes = 0;
    for seed in 0..2500 {
        let mut raft = simulate(SimulationSettings {
            voters: 3,
            spare_nodes: 2,
            steps: 60 + (seed as usize * 11) % 240,
            seed: 1_000_000 + seed,
        });
        // Take the cluster as its newest member knows it, and leave out a random minority.
        let newest = raft.nodes.iter().max_by_key(|node| node.last_position()).unwrap();
        let membership = raft.membership_at(newest, newest.log.len());
        let mut positions: Vec<usize> =
            membership.voters.iter().map(|id| *id as usize - 1).collect();
        raft.rng.shuffle(&mut positions);
        positions.truncate(membership.majority());
        if !positions.contains(&(newest.id as usize - 1)) {
            continue;
        }

        let inputs: Vec<Facts> = raft.facts_of_nodes(&positions);
        let survey = Survey::new(&inputs);
        let Some(chosen) = best_member(&survey, &inputs) else { continue };
        let quorum = survey.quorum().unwrap();
        if !quorum.complete {
            continue;
        }

        checked_cases += 1;
        cases_with_changes += usize::from(membership != raft.initial_membership);
        let lost = raft.acknowledged_entries_missing_from(&raft.nodes[positions[chosen]]);
        assert!(lost.is_empty(), "seed {seed}: {lost:?} of {quorum:?}");
    }
    assert!(
        checked_cases > 500 && cases_with_changes > 150,
        "{checked_cases} {cases_with_changes}"
    );
}

#[test]
fn an_older_copy_beside_a_members_own_dir_does_not_count() {
    let mut detected_copies = 0;
    for seed in 0..1000 {
        let mut raft = simulate(SimulationSettings {
            voters: 3,
            spare_nodes: 0,
            steps: 30 + seed as usize % 60,
            seed: 2_000_000 + seed,
        });
        let copied_node = raft.rng.usize(..3);
        let old_copy = raft.facts_of(&raft.nodes[copied_node]);
        raft.run_random_steps(60);

        let mut inputs: Vec<Facts> = Vec::new();
        let second_node = raft.rng.usize(..3);
        for position in [copied_node, second_node] {
            let current_dir = raft.facts_of(&raft.nodes[position]);
            if !inputs.iter().any(|input| input.member == current_dir.member) {
                inputs.push(current_dir);
            }
        }
        let copy_position = raft.rng.usize(..=inputs.len());
        inputs.insert(copy_position, old_copy);

        let survey = Survey::new(&inputs);
        assert_eq!(*survey.kinship(), Kinship::One, "seed {seed}");
        let quorum = survey.quorum().unwrap();
        let members: BTreeSet<_> = inputs.iter().map(|current_dir| current_dir.member).collect();
        assert_eq!(quorum.intact.len(), members.len(), "seed {seed}");
        let counted_dirs = survey.standings().iter().filter(|standing| standing.counts()).count();
        assert_eq!(counted_dirs, members.len(), "seed {seed}");
        detected_copies += usize::from(
            survey.standings()[copy_position]
                .discount
                .is_some_and(|reason| matches!(reason, DistrustReason::Older(_))),
        );
        let chosen = inputs[best_member(&survey, &inputs).unwrap()].member.unwrap().0 as usize - 1;
        if quorum.complete {
            assert!(
                raft.acknowledged_entries_missing_from(&raft.nodes[chosen]).is_empty(),
                "seed {seed}"
            );
        }
    }
    assert!(detected_copies > 500, "{detected_copies}");
}

#[test]
fn a_member_whose_files_are_an_older_copy_is_found_where_the_votes_prove_it() {
    let mut detected_cases = 0;
    for seed in 0..1000 {
        let mut raft = simulate(SimulationSettings {
            voters: 3,
            spare_nodes: 0,
            steps: 40,
            seed: 3_000_000 + seed,
        });
        let copied_node = raft.rng.usize(..3);
        let old_copy = raft.nodes[copied_node].clone();
        raft.run_random_steps(80);
        let before_rollback = raft.facts_of(&raft.nodes[copied_node]);
        raft.nodes[copied_node] = old_copy;

        let inputs: Vec<Facts> = raft.nodes.iter().map(|node| raft.facts_of(node)).collect();
        let survey = Survey::new(&inputs);
        assert_eq!(*survey.kinship(), Kinship::One, "seed {seed}");
        let is_rolled_back = |position: usize| {
            survey.standings()[position].discount == Some(DistrustReason::RolledBack)
        };
        if !(0..3).any(is_rolled_back) {
            continue;
        }

        detected_cases += 1;
        assert!(
            before_rollback.log.unwrap().last() > inputs[copied_node].log.as_ref().unwrap().last()
        );
        assert!(is_rolled_back(copied_node), "seed {seed}");
        // One of the trustworthy members has all committed entries.
        let chosen = best_member(&survey, &inputs).unwrap();
        assert!(!is_rolled_back(chosen), "seed {seed}");
        let committed = survey.quorum().unwrap().committed;
        assert!(raft.nodes[chosen].log.len() as u64 >= committed, "seed {seed}");
    }
    assert!(detected_cases > 20, "{detected_cases}");
}

#[test]
fn a_member_that_was_forced_into_a_cluster_of_its_own_is_another_history() {
    let mut diverged_cases = 0;
    let mut single_timeline_cases = 0;
    for seed in 0..1500 {
        let mut raft = simulate(SimulationSettings {
            voters: 3,
            spare_nodes: 0,
            steps: 60,
            seed: 4_000_000 + seed,
        });
        let forced_position = raft.rng.usize(..3);
        let forced_node = raft.force_new_cluster(forced_position);
        let acknowledged_before = raft.acknowledged.len();
        let forced_facts = raft.facts_of(&forced_node);
        // The other members continue without it.
        raft.disconnected_node = Some(forced_position);
        raft.nodes[forced_position].is_leader = false;
        let steps = raft.rng.usize(..80);
        raft.run_random_steps(steps);

        let mut inputs = vec![forced_facts];
        let others = (0..3).filter(|position| *position != forced_position);
        inputs.extend(others.map(|position| raft.facts_of(&raft.nodes[position])));
        raft.rng.shuffle(&mut inputs);
        let survey = Survey::new(&inputs);

        let others_committed_after_fork = inputs.iter().any(|input| {
            let fork_index = forced_node.last_common_index(raft.node_of(input)) as u64 + 1;
            let wal = input.log.as_ref().unwrap();
            // Both logs must still contain the entries at which they diverge.
            let contains_fork = wal.mark(fork_index).is_some();
            input.member != Some(MemberId(forced_node.id))
                && wal.recorded_commit_index >= fork_index
                && contains_fork
        });
        if others_committed_after_fork {
            diverged_cases += 1;
            assert!(matches!(*survey.kinship(), Kinship::Histories { .. }), "seed {seed}");
            assert_eq!(best_member(&survey, &inputs), None, "seed {seed}");
        } else if raft.acknowledged.len() == acknowledged_before
            && *survey.kinship() == Kinship::One
        {
            single_timeline_cases += 1;
        }
    }
    assert!(
        diverged_cases > 100 && single_timeline_cases > 50,
        "{diverged_cases} {single_timeline_cases}"
    );
}

#[test]
fn logs_of_one_history_have_one_relation_in_both_directions() {
    for seed in 0..1000 {
        let raft = simulate(SimulationSettings {
            voters: 3,
            spare_nodes: 2,
            steps: 80,
            seed: 5_000_000 + seed,
        });
        let inputs: Vec<Facts> = raft.nodes.iter().map(|node| raft.facts_of(node)).collect();
        for first in &inputs {
            for second in &inputs {
                let relation = relate(first, second);
                assert_eq!(relation, relate(second, first), "seed {seed}");
                assert!(matches!(relation, Some(Relation::Same { .. })), "seed {seed}");
            }
        }
    }
}

struct PowerCutSurvivor {
    /// Its log has all entries that are left in the WAL or in the db.
    node: SimulatedNode,
    facts: Facts,
}

/// Returns `node` with its db, but without the last `lost_entries` entries of its WAL.
fn after_power_cut(
    raft: &RaftSimulation,
    node: &SimulatedNode,
    db_index: usize,
    lost_entries: usize,
) -> PowerCutSurvivor {
    let mut survivor = node.clone();
    let last_wal_index = node.log.len().saturating_sub(lost_entries).max(node.snapshot_index);
    survivor.log.truncate(last_wal_index);
    survivor.persisted_commit_index = survivor.persisted_commit_index.min(last_wal_index);
    survivor.commit_index = survivor.persisted_commit_index;

    let mut facts = raft.facts_of(&survivor);
    let log = facts.log.as_mut().unwrap();
    log.db = node.position_of(db_index);
    log.recorded_commit_index = log.recorded_commit_index.max(db_index as u64);
    if db_index > last_wal_index {
        // The db contains the entries that the log has lost.
        log.is_intact = false;
        facts.files_to_move_before_start = None;
        let state = facts.state.as_mut().unwrap();
        state.applied = Some(db_index as u64);
        state.revision = db_index as i64;
        state.term = Some(log.db.term);
        facts.diagnosis = Ok(Diagnosis {
            verdict: Verdict::RecoverableWithLoss,
            findings: Vec::new(),
            ways: vec![Way::NoWal],
        });
        survivor.log = node.log[..db_index].to_vec();
    }
    PowerCutSurvivor { node: survivor, facts }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_db_that_is_ahead_of_its_log_proves_what_was_committed() {
    let mut cases_with_db_ahead = 0;
    let mut cases_decided_by_db = 0;
    let mut logs_with_loss = 0;
    for seed in 0..5000 {
        let mut raft = simulate(SimulationSettings {
            voters: 3,
            spare_nodes: 0,
            steps: 40 + seed as usize % 160,
            seed: 6_000_000 + seed,
        });
        let positions = pick_random_survivors(&mut raft);
        if positions.is_empty() {
            continue;
        }

        let mut survivors = Vec::new();
        for position in positions {
            let node = raft.nodes[position].clone();
            let db_index =
                raft.rng.usize(node.snapshot_index..=node.commit_index.max(node.snapshot_index));
            let lost_entries = if raft.rng.bool() { raft.rng.usize(..8) } else { 0 };
            survivors.push(after_power_cut(&raft, &node, db_index, lost_entries));
        }
        let inputs: Vec<Facts> = survivors.iter().map(|survivor| survivor.facts.clone()).collect();

        let survey = Survey::new(&inputs);

        assert_eq!(*survey.kinship(), Kinship::One, "seed {seed}: {inputs:#?}");
        let chosen = &survivors[best_member(&survey, &inputs).unwrap()].node;
        let is_db_ahead = |input: &Facts| {
            input.log.as_ref().is_some_and(|log| log.last_entry_in_wal_or_db() > log.last())
        };
        cases_with_db_ahead += usize::from(inputs.iter().any(is_db_ahead));
        // If only the ends of the logs were compared, another member would be chosen that lacks
        // entries which a db proves.
        let with_newest_wal =
            survivors.iter().max_by_key(|survivor| survivor.facts.log.as_ref().map(LogFacts::last));
        let proven_commit_index =
            inputs.iter().filter_map(Facts::proven_commit_index).max().unwrap() as usize;
        cases_decided_by_db += usize::from(
            with_newest_wal.is_some_and(|survivor| survivor.node.log.len() < proven_commit_index),
        );
        assert!(chosen.log.len() >= proven_commit_index, "seed {seed}: {inputs:#?}");

        let overlaps = Baseline::new(&survey, &inputs).overlaps;
        for (position, PowerCutSurvivor { node, facts }) in survivors.iter().enumerate() {
            let mut dropped_indexes = node.last_common_index(chosen) + 1..=node.log.len();
            let first_lost_index =
                dropped_indexes.find(|index| raft.acknowledged.contains(&node.entry_at(*index)));
            let Some(first_lost_index) = first_lost_index else { continue };

            // This only happens if the log has lost the later term that committed the entries, and
            // no db proves them.
            logs_with_loss += 1;
            let recorded_commit_index = facts.log.as_ref().unwrap().recorded_commit_index as usize;
            assert!(first_lost_index > recorded_commit_index, "seed {seed}: {inputs:#?}");
            assert!(overlaps[position].diverged.is_some(), "seed {seed}: {inputs:#?}");
        }
    }
    assert!(
        cases_with_db_ahead > 500 && cases_decided_by_db > 20 && logs_with_loss < 20,
        "{cases_with_db_ahead} {cases_decided_by_db} {logs_with_loss}"
    );
}
