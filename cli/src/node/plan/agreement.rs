//! Checks that the members which answer are one cluster, with the same data.

use etcdsnap_engine::{
    ids::MemberId,
    internal::receive::{Disagreement, Reading},
};

use super::{
    advice::{CheckOutcome, NodeAdvice, NodeState},
    adviser::NodeAdviser,
    facts::{UNKNOWN_VOTER_COUNT, is_quorum, join_with_commas},
};
use crate::node::observation::{MemberStatus, Peer, PeerDiscovery, PolledMember, host_of};

const COMPARE_SNAPSHOTS_TASK: &str = "save a snapshot of each node with `etcdsnap save`, and compare them with `etcdsnap diff`. Run `etcdsnap node stop` on every \
    node, `etcdsnap recover --apply --others-stopped` on the node whose data you keep, and `etcdsnap node rejoin` on the others";

struct DataMismatch<'o> {
    /// The members that differ from this one.
    differing_members: Vec<&'o PolledMember>,
    quorum_side: QuorumSide,
}

/// Whose data a quorum shares.
enum QuorumSide {
    ThisMember,
    OtherMembers,
    Unknown,
}

struct ReportedId<'o> {
    node_name: &'o String,
    member_id: MemberId,
}

impl NodeAdviser<'_> {
    /// Fails if two machines report the same member id in the same cluster.
    pub fn check_distinct_ids(&self, local: &MemberStatus) -> CheckOutcome {
        let reports = self.collect_member_ids(local);

        for &ReportedId { member_id, .. } in &reports {
            let reports_with_id = reports.iter().filter(|report| report.member_id == member_id);
            let node_names = Vec::from_iter(reports_with_id.map(|report| report.node_name));
            if node_names.len() > 1 {
                let nodes = join_with_commas(node_names);
                return CheckOutcome::Failed(advise_on_duplicate_id(local, member_id, &nodes));
            }
        }
        CheckOutcome::Passed
    }

    /// Lists the member ids of this node, and of the peers in its cluster that are certainly other
    /// servers.
    fn collect_member_ids(&self, local: &MemberStatus) -> Vec<ReportedId<'_>> {
        let mut reports =
            vec![ReportedId { node_name: &self.node.settings.name, member_id: local.member }];

        for peer in &self.node.peers {
            if let Some(status) = peer.reply.status()
                && status.cluster == local.cluster
                && (is_separate_machine(peer, local) || status.is_duplicate_of(local))
            {
                reports.push(ReportedId { node_name: &peer.name, member_id: status.member });
            }
        }
        reports
    }

    pub fn check_member_lists_match(&self, local: &MemberStatus) -> CheckOutcome {
        let differing_members =
            self.persistently_differing(PolledMember::has_different_member_list);
        if differing_members.is_empty() {
            return self.pass_if_all_answered(local, |answer| answer.members.is_some());
        }

        let nodes = join_with_commas(differing_members.iter().map(|member| &member.name));
        let cause = format!(
            "the member list on this node differs from the list on {nodes}, so these nodes do not form a single cluster"
        );
        let task = format!("run `etcdsnap doctor` on {nodes}");
        CheckOutcome::Failed(NodeAdvice::manual(NodeState::Alarm, cause, task))
    }

    /// Fails if the revisions or the hashes of the members differ. The advice depends on which side
    /// has a quorum.
    pub fn check_same_data(&self, local: &MemberStatus) -> CheckOutcome {
        let mismatch = self.find_revision_mismatch(local).or_else(|| self.find_hash_mismatch());
        let Some(DataMismatch { differing_members, quorum_side }) = mismatch else {
            return self.pass_if_all_answered(local, |answer| answer.revision_at_index.is_some());
        };

        let nodes = join_with_commas(differing_members.iter().map(|member| &member.name));
        let advice = match quorum_side {
            QuorumSide::OtherMembers => {
                let cause = format!(
                    "this member's data differs from the data on most members ({nodes}), and replication lag is not the cause"
                );
                self.advise_replacing_data(NodeState::Alarm, &cause)
            }
            QuorumSide::ThisMember => {
                let cause = format!(
                    "the data on {nodes} differs from the data on most members, including this one"
                );
                let task = format!("run `etcdsnap doctor` on {nodes}");
                NodeAdvice::manual(NodeState::Alarm, cause, task)
            }
            QuorumSide::Unknown => {
                let cause = format!(
                    "this member's data differs from the data on {nodes}, and too few members agree to determine which copy is correct"
                );
                NodeAdvice::manual(NodeState::Alarm, cause, COMPARE_SNAPSHOTS_TASK)
            }
        };
        CheckOutcome::Failed(advice)
    }

    /// Looks for another revision at the same applied index, in both rounds.
    fn find_revision_mismatch(&self, local: &MemberStatus) -> Option<DataMismatch<'_>> {
        let [first_round, recheck_round] = self.node.poll_rounds.as_slice() else { return None };
        let revisions_of = |round: &[PolledMember]| -> Vec<Reading> {
            round.iter().filter_map(|answer| answer.revision_at_index).collect()
        };
        let revisions = [&revisions_of(first_round)[..], &revisions_of(recheck_round)];

        let voter_count = self.node.voter_count().unwrap_or(UNKNOWN_VOTER_COUNT);
        let disagreement = Disagreement::find(local.member, voter_count, revisions)?;

        let quorum_side = if disagreement.is_outvoted() {
            QuorumSide::OtherMembers
        } else if disagreement.has_quorum() {
            QuorumSide::ThisMember
        } else {
            QuorumSide::Unknown
        };
        let differing_members =
            recheck_round.iter().filter(|answer| disagreement.includes(answer.member)).collect();
        Some(DataMismatch { differing_members, quorum_side })
    }

    /// Looks for members whose hash differs from this member's in both rounds.
    fn find_hash_mismatch(&self) -> Option<DataMismatch<'_>> {
        let differing_members = self.persistently_differing(PolledMember::has_different_hash);
        if differing_members.is_empty() {
            return None;
        }

        let last_round = self.node.poll_rounds.last()?;
        let local_answer = last_round.first()?;
        let voters = self.node.local_etcd.status()?.voters().unwrap_or_default();
        let is_from_voter =
            |answer: &&PolledMember| voters.iter().any(|voter| voter.id == answer.member);
        let quorum_shares_hash = |answer: &PolledMember| {
            let matching_answers = last_round.iter().filter(|other| other.hash == answer.hash);
            is_quorum(matching_answers.filter(is_from_voter).count(), voters.len())
        };

        let quorum_side = if quorum_shares_hash(local_answer) {
            QuorumSide::ThisMember
        } else if differing_members.iter().any(|answer| quorum_shares_hash(answer)) {
            QuorumSide::OtherMembers
        } else {
            QuorumSide::Unknown
        };
        Some(DataMismatch { differing_members, quorum_side })
    }

    /// Returns the peers that differ from this member in both rounds. A difference in a single
    /// round may be lag.
    fn persistently_differing(
        &self,
        differs: fn(&PolledMember, &PolledMember) -> bool,
    ) -> Vec<&PolledMember> {
        let [first_round, recheck_round] = self.node.poll_rounds.as_slice() else {
            return Vec::new();
        };
        let differs_from_local = |round: &[PolledMember], peer_name: &str| {
            let Some((local, peers)) = round.split_first() else { return false };
            let has_local_etcd_answered = local.name == self.node.settings.name;
            has_local_etcd_answered
                && peers.iter().any(|peer| peer.name == peer_name && differs(local, peer))
        };

        let peer_answers = recheck_round.iter().skip(1);
        peer_answers
            .filter(|peer| differs_from_local(first_round, &peer.name))
            .filter(|peer| differs_from_local(recheck_round, &peer.name))
            .collect()
    }

    /// Concludes a check that has found no difference. It passes only if every running voter has
    /// answered with the needed field, and otherwise counts as not checked.
    fn pass_if_all_answered(
        &self,
        local: &MemberStatus,
        has_needed_field: fn(&PolledMember) -> bool,
    ) -> CheckOutcome {
        let node = self.node;
        if node.is_only_voter() {
            return CheckOutcome::Passed;
        }

        let last_round = node.poll_rounds.last().map(Vec::as_slice).unwrap_or_default();
        let has_answered = |name: &str| {
            last_round.iter().any(|answer| answer.name == name && has_needed_field(answer))
        };
        let is_local_field_missing = !last_round.is_empty() && !has_answered(&node.settings.name);
        if is_local_field_missing {
            return CheckOutcome::permission_denied();
        }

        let mut missing_names = Vec::new();
        for peer in &node.peers {
            let is_in_other_cluster =
                peer.reply.status().is_some_and(|status| status.cluster != local.cluster);
            let is_voter = node.has_in_member_list(peer) && !peer.reply.is_learner();
            if peer.is_running() && is_voter && !is_in_other_cluster && !has_answered(&peer.name) {
                missing_names.push(&peer.name);
            }
        }

        let has_answers_to_compare = last_round.len() >= 2;
        if !missing_names.is_empty() {
            let names = join_with_commas(missing_names);
            CheckOutcome::not_checked(format!("there is no answer from {names}"))
        } else if !has_answers_to_compare {
            CheckOutcome::not_checked("no other member answers")
        } else {
            CheckOutcome::Passed
        }
    }
}

/// Returns whether the answer of `peer` certainly came from another machine. A client URL on
/// another host than the peer URL may be that of a load balancer.
fn is_separate_machine(peer: &Peer, local: &MemberStatus) -> bool {
    let is_from_member_list = matches!(
        peer.discovered_via,
        PeerDiscovery::LocalVoterList | PeerDiscovery::PeerMemberList
    );
    let is_on_peer_host =
        peer.peer_urls.iter().any(|url| host_of(url) == host_of(&peer.client_url));
    let may_be_load_balancer = !is_on_peer_host && !local.is_single_member_cluster();
    is_from_member_list && !may_be_load_balancer
}

fn advise_on_duplicate_id(local: &MemberStatus, id: MemberId, nodes: &str) -> NodeAdvice {
    if local.is_single_member_cluster() {
        let cause = format!("{nodes} serve separate clusters, which all have the member id {id}");
        return NodeAdvice::manual(NodeState::Alarm, cause, COMPARE_SNAPSHOTS_TASK);
    }

    let cause = format!(
        "{nodes} report the same member id {id}, so one node has a copy of another node's data dir"
    );
    let task = "run `etcdsnap node stop` and then `etcdsnap node rejoin` on the node with the copy";
    NodeAdvice::manual(NodeState::Alarm, cause, task)
}
