//! A model of a small raft cluster, with elections, appends, commits, membership changes,
//! partitions, crashes and snapshots as in the raft paper.

use std::collections::BTreeSet;

use fastrand::Rng;

use crate::{
    base::ids::{ClusterId, MemberId},
    recovery::diagnose::{
        Diagnosis, Verdict, Way,
        cluster::comparison::{
            facts::{Conf, Facts, LogFacts, Position, StateFacts},
            log_facts::{LastChange, Mark},
        },
    },
};

/// The effect of an entry on the membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MembershipChange {
    None,
    AddVoter(u64),
    AddLearner(u64),
    Remove(u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SimulatedEntry {
    term: u64,
    payload: u64,
    change: MembershipChange,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct IndexedEntry {
    pub index: usize,
    payload: u64,
}

/// A node: the data on its disk, and the commit index in memory.
#[derive(Clone, Debug)]
pub(super) struct SimulatedNode {
    pub id: u64,
    pub term: u64,
    vote: Option<u64>,
    pub log: Vec<SimulatedEntry>,
    pub commit_index: usize,
    pub persisted_commit_index: usize,
    pub snapshot_index: usize,
    pub is_leader: bool,
    /// On a leader: up to which index each node is known to match its log.
    match_indexes: Vec<usize>,
}

impl SimulatedNode {
    pub fn position_of(&self, index: usize) -> Position {
        let term = index.checked_sub(1).map_or(0, |offset| self.log[offset].term);
        Position { term, index: index as u64 }
    }

    pub fn last_position(&self) -> Position {
        self.position_of(self.log.len())
    }

    pub fn entry_at(&self, index: usize) -> IndexedEntry {
        IndexedEntry { index, payload: self.log[index - 1].payload }
    }

    pub fn has_entry(&self, entry: IndexedEntry) -> bool {
        entry.index <= self.log.len() && self.entry_at(entry.index) == entry
    }

    pub fn last_common_index(&self, other: &Self) -> usize {
        self.log.iter().zip(&other.log).take_while(|(ours, theirs)| ours == theirs).count()
    }

    fn observe_term(&mut self, term: u64) {
        if self.term < term {
            self.term = term;
            self.vote = None;
            self.is_leader = false;
        }
    }

    /// Returns whether this node grants its vote.
    fn request_vote(&mut self, candidate: &Self, term: u64) -> bool {
        self.observe_term(term);

        let may_vote = self.term == term && self.vote.is_none_or(|vote| vote == candidate.id);
        let is_granted = may_vote && candidate.last_position() >= self.last_position();
        if is_granted {
            self.vote = Some(candidate.id);
        }
        is_granted
    }

    /// Returns the index up to which this node matches `leader` afterwards.
    fn receive_from(&mut self, leader: &Self, rng: &mut Rng) -> usize {
        self.observe_term(leader.term);
        self.is_leader = false;

        let common_index = self.last_common_index(leader);
        if common_index < leader.snapshot_index {
            // The leader no longer has the entries that the node needs, so it sends a snapshot.
            self.log = leader.log[..leader.snapshot_index].to_vec();
            self.commit_index = self.commit_index.max(leader.snapshot_index);
            self.snapshot_index = leader.snapshot_index;
            self.persisted_commit_index = self.commit_index;
            return leader.snapshot_index;
        }

        let match_index = rng.usize(common_index..=leader.log.len());
        if match_index > common_index {
            self.log.truncate(common_index);
            self.log.extend_from_slice(&leader.log[common_index..match_index]);
        }
        self.commit_index = self.commit_index.max(leader.commit_index.min(match_index));
        if rng.bool() {
            self.persist_commit_index();
        }
        match_index
    }

    fn crash(&mut self) {
        self.is_leader = false;
        self.commit_index = self.persisted_commit_index.max(self.snapshot_index);
    }

    fn take_snapshot(&mut self) {
        self.snapshot_index = self.snapshot_index.max(self.commit_index.saturating_sub(2));
        self.persist_commit_index();
    }

    fn persist_commit_index(&mut self) {
        self.persisted_commit_index = self.commit_index;
    }
}

pub(super) struct RaftSimulation {
    pub nodes: Vec<SimulatedNode>,
    pub initial_membership: Conf,
    /// Entries that were acknowledged to clients.
    pub acknowledged: BTreeSet<IndexedEntry>,
    last_payload: u64,
    /// A node that is permanently disconnected.
    pub disconnected_node: Option<usize>,
    pub rng: Rng,
}

fn apply_membership_change(membership: &mut Conf, change: MembershipChange) {
    let mut remove = |id: u64| {
        membership.voters.retain(|voter| *voter != id);
        membership.learners.retain(|learner| *learner != id);
    };
    match change {
        MembershipChange::None => {}
        MembershipChange::AddVoter(id) => {
            remove(id);
            membership.voters.push(id);
            membership.voters.sort_unstable();
        }
        MembershipChange::AddLearner(id) => {
            remove(id);
            membership.learners.push(id);
        }
        MembershipChange::Remove(id) => remove(id),
    }
}

impl RaftSimulation {
    fn new(voters: usize, spare_nodes: usize, seed: u64) -> Self {
        let node_count = (voters + spare_nodes) as u64;
        let empty_node = |id| SimulatedNode {
            id,
            term: 0,
            vote: None,
            log: Vec::new(),
            commit_index: 0,
            persisted_commit_index: 0,
            snapshot_index: 0,
            is_leader: false,
            match_indexes: vec![0; node_count as usize],
        };
        Self {
            nodes: (1..=node_count).map(empty_node).collect(),
            initial_membership: Conf {
                voters: (1..=voters as u64).collect(),
                learners: Vec::new(),
            },
            acknowledged: BTreeSet::new(),
            last_payload: 0,
            disconnected_node: None,
            rng: Rng::with_seed(seed),
        }
    }

    pub fn membership_at(&self, node: &SimulatedNode, last_index: usize) -> Conf {
        let mut membership = self.initial_membership.clone();
        node.log[..last_index]
            .iter()
            .for_each(|entry| apply_membership_change(&mut membership, entry.change));
        membership
    }

    fn new_entry(&mut self, term: u64, change: MembershipChange) -> SimulatedEntry {
        self.last_payload += 1;
        SimulatedEntry { term, payload: self.last_payload, change }
    }

    /// The nodes that can currently communicate.
    fn random_reachable_nodes(&mut self) -> Vec<usize> {
        let positions = 0..self.nodes.len();
        positions
            .filter(|position| self.rng.u8(..4) > 0 && self.disconnected_node != Some(*position))
            .collect()
    }

    fn hold_election(&mut self) {
        let position = self.rng.usize(..self.nodes.len());
        let candidate = self.nodes[position].clone();
        let membership = self.membership_at(&candidate, candidate.commit_index);
        if !membership.voters.contains(&candidate.id) || self.disconnected_node == Some(position) {
            return;
        }

        let term = candidate.term + 1;
        let reachable = self.random_reachable_nodes();
        let mut votes = 0;
        for (peer_position, peer) in self.nodes.iter_mut().enumerate() {
            let receives_request = peer_position == position || reachable.contains(&peer_position);
            if receives_request && peer.request_vote(&candidate, term) {
                votes += usize::from(membership.voters.contains(&peer.id));
            }
        }

        if votes >= membership.majority() {
            let noop = self.new_entry(term, MembershipChange::None);
            let leader = &mut self.nodes[position];
            leader.is_leader = true;
            leader.match_indexes.fill(0);
            leader.log.push(noop);
        }
    }

    fn random_leader(&mut self) -> Option<usize> {
        let leaders: Vec<usize> =
            (0..self.nodes.len()).filter(|position| self.nodes[*position].is_leader).collect();
        (!leaders.is_empty()).then(|| leaders[self.rng.usize(..leaders.len())])
    }

    fn propose(&mut self, change: MembershipChange) {
        let Some(leader) = self.random_leader() else { return };
        let node = &self.nodes[leader];
        if change != MembershipChange::None {
            // Like etcd's raft, wait until the leader has applied all entries that may contain
            // another change.
            let has_pending_change = node.log[node.commit_index..]
                .iter()
                .any(|entry| entry.change != MembershipChange::None);
            let has_committed_in_term =
                node.commit_index > 0 && node.log[node.commit_index - 1].term == node.term;
            let mut new_membership = self.membership_at(node, node.commit_index);
            apply_membership_change(&mut new_membership, change);
            if has_pending_change || !has_committed_in_term || new_membership.voters.len() < 2 {
                return;
            }
        }

        let entry = self.new_entry(self.nodes[leader].term, change);
        self.nodes[leader].log.push(entry);
    }

    fn replicate(&mut self) {
        let Some(leader_position) = self.random_leader() else { return };
        let leader = self.nodes[leader_position].clone();
        let membership = self.membership_at(&leader, leader.log.len());

        for position in self.random_reachable_nodes() {
            let follower = &mut self.nodes[position];
            let is_member = membership.voters.contains(&follower.id)
                || membership.learners.contains(&follower.id);
            if position != leader_position && follower.term <= leader.term && is_member {
                let match_index = follower.receive_from(&leader, &mut self.rng);
                self.nodes[leader_position].match_indexes[position] = match_index;
            }
        }

        self.advance_commit_index(leader_position);
    }

    fn advance_commit_index(&mut self, leader_position: usize) {
        while let Some(new_commit_index) = self.next_commit_index(&self.nodes[leader_position]) {
            let leader = &mut self.nodes[leader_position];
            for index in leader.commit_index + 1..=new_commit_index {
                let entry = leader.entry_at(index);
                let contradicts_earlier_entry = self
                    .acknowledged
                    .iter()
                    .any(|earlier| earlier.index == index && *earlier != entry);
                assert!(!contradicts_earlier_entry, "the model itself is not safe");
                self.acknowledged.insert(entry);
            }
            leader.commit_index = new_commit_index;

            let leader = &self.nodes[leader_position];
            let is_still_voter =
                self.membership_at(leader, new_commit_index).voters.contains(&leader.id);
            if !is_still_voter {
                self.nodes[leader_position].is_leader = false;
                return;
            }
        }
    }

    fn next_commit_index(&self, leader: &SimulatedNode) -> Option<usize> {
        let membership = self.membership_at(leader, leader.commit_index);
        let is_stored_by_quorum = |index: usize| {
            let has_entry =
                |id: u64| id == leader.id || leader.match_indexes[id as usize - 1] >= index;
            membership.voters.iter().filter(|id| has_entry(**id)).count() >= membership.majority()
        };
        let first_uncommitted = leader.commit_index + 1;
        let last_replicated = (first_uncommitted..=leader.log.len()).rfind(|index| {
            leader.log[index - 1].term == leader.term && is_stored_by_quorum(*index)
        })?;

        // A membership change takes effect from its own entry on.
        let first_change = (first_uncommitted..=last_replicated)
            .find(|index| leader.log[index - 1].change != MembershipChange::None);
        Some(first_change.unwrap_or(last_replicated))
    }

    fn random_node(&mut self) -> &mut SimulatedNode {
        let position = self.rng.usize(..self.nodes.len());
        &mut self.nodes[position]
    }

    fn propose_random_membership_change(&mut self) {
        let id = self.rng.u64(1..=self.nodes.len() as u64);
        let change = match self.rng.u8(..3) {
            0 => MembershipChange::AddVoter(id),
            1 => MembershipChange::AddLearner(id),
            _ => MembershipChange::Remove(id),
        };

        let has_spare_nodes = self.nodes.len() > self.initial_membership.voters.len();
        if has_spare_nodes {
            self.propose(change);
        }
    }

    pub fn run_random_steps(&mut self, count: usize) {
        for _ in 0..count {
            match self.rng.u8(..32) {
                0..=3 => self.hold_election(),
                4..=15 => self.propose(MembershipChange::None),
                16..=27 => self.replicate(),
                28 => self.random_node().crash(),
                29 => self.propose_random_membership_change(),
                30 => self.random_node().take_snapshot(),
                _ => self.random_node().persist_commit_index(),
            }
        }
    }

    pub fn facts_of(&self, node: &SimulatedNode) -> Facts {
        let entries_kept_before_snapshot = if node.id.is_multiple_of(2) { 3 } else { 0 };
        let purged_entries = node.snapshot_index.saturating_sub(entries_kept_before_snapshot);
        let last_change_index = (node.snapshot_index + 1..=node.log.len())
            .rfind(|index| node.log[index - 1].change != MembershipChange::None);

        let log = LogFacts {
            start: node.position_of(node.snapshot_index),
            first: purged_entries as u64 + 1,
            marks: node.log[purged_entries..]
                .iter()
                .map(|entry| Mark { term: entry.term, digest: entry.payload })
                .collect(),
            term: node.term,
            recorded_commit_index: node.persisted_commit_index.max(node.snapshot_index) as u64,
            starts_at: node.persisted_commit_index.max(node.snapshot_index) as u64,
            is_intact: true,
            conf: self.membership_at(node, node.log.len()),
            last_membership_change: last_change_index.map(|index| LastChange {
                index: index as u64,
                before: self.membership_at(node, index - 1),
            }),
            ..LogFacts::default()
        };
        intact_member_facts(node.id, log, node.log.len() as u64)
    }

    pub fn facts_of_nodes(&self, positions: &[usize]) -> Vec<Facts> {
        positions.iter().map(|position| self.facts_of(&self.nodes[*position])).collect()
    }

    pub fn node_of(&self, facts: &Facts) -> &SimulatedNode {
        &self.nodes[facts.member.unwrap().0 as usize - 1]
    }

    pub fn acknowledged_entries_missing_from(&self, node: &SimulatedNode) -> Vec<IndexedEntry> {
        self.acknowledged.iter().copied().filter(|entry| !node.has_entry(*entry)).collect()
    }

    /// Returns a copy of a node after a start with `--force-new-cluster` and a few writes.
    pub fn force_new_cluster(&mut self, position: usize) -> SimulatedNode {
        // etcd drops all entries that are not known to be committed, appends the removal of the
        // other members in the same term, and commits everything (etcd `createConfigChangeEnts`).
        let mut node = self.nodes[position].clone();
        node.log.truncate(node.commit_index);
        for id in 1..=3 {
            if id != node.id {
                let entry = self.new_entry(node.term, MembershipChange::Remove(id));
                node.log.push(entry);
            }
        }
        node.commit_index = node.log.len();
        node.persisted_commit_index = node.commit_index;

        node.term += 1;
        for _ in 0..self.rng.usize(1..6) {
            let entry = self.new_entry(node.term, MembershipChange::None);
            node.log.push(entry);
        }
        node
    }
}

/// An intact member with this `log`, whose db has applied the entries up to `applied`.
pub(super) fn intact_member_facts(id: u64, log: LogFacts, applied: u64) -> Facts {
    Facts {
        path: format!("n{id}").into(),
        is_backup_file: false,
        member: Some(MemberId(id)),
        cluster: Some(ClusterId(1)),
        log: Some(log),
        wal_dir: Some("wal".into()),
        given_wal_dir: None,
        state: Some(StateFacts {
            applied: Some(applied),
            revision: applied as i64,
            compact_revision: -1,
            ..StateFacts::default()
        }),
        strays: Vec::new(),
        inside: None,
        diagnosis: Ok(Diagnosis {
            verdict: Verdict::Healthy,
            findings: Vec::new(),
            ways: vec![Way::Plain],
        }),
        files_to_move_before_start: Some(Vec::new()),
        is_of_other_cluster: false,
        running: false,
        kept_changing: false,
        modified: None,
    }
}

#[derive(Clone, Copy)]
pub(super) struct SimulationSettings {
    pub voters: usize,
    /// Nodes that may be added later. Without any, the membership never changes.
    pub spare_nodes: usize,
    pub steps: usize,
    pub seed: u64,
}

pub(super) fn simulate(settings: SimulationSettings) -> RaftSimulation {
    let mut raft = RaftSimulation::new(settings.voters, settings.spare_nodes, settings.seed);
    raft.run_random_steps(settings.steps);
    raft
}
