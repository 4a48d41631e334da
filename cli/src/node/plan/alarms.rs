//! Advises how to clear the alarms NOSPACE and CORRUPT.

use etcdsnap_engine::internal::shell;

use super::{
    advice::{CheckOutcome, NodeAdvice, NodeState},
    adviser::NodeAdviser,
    facts::{UNKNOWN_VOTER_COUNT, is_quorum},
    types::NextStep,
};
use crate::node::observation::{HashSinceCompaction, MemberStatus, StatusDetails};

/// Clients write a little between a compaction and the next NOSPACE alarm. Compacting so few
/// revisions would not help.
const NEGLIGIBLE_REVISION_COUNT: i64 = 3;

/// The shell variable that holds the path of etcdctl in an advised script.
const ETCDCTL_VARIABLE: &str = "$e";

/// Members with equal fingerprints have the same keys.
#[derive(Clone, Copy, PartialEq, Eq)]
struct DataFingerprint {
    revision: i64,
    compact_revision: i64,
    key_hash: u32,
}

fn fingerprint_of(member: &MemberStatus) -> Option<DataFingerprint> {
    let HashSinceCompaction { compact_revision, key_hash } = member.details.as_ref()?.hash?;
    Some(DataFingerprint { revision: member.revision, compact_revision, key_hash })
}

impl NodeAdviser<'_> {
    pub fn check_alarms(&self, local: &MemberStatus) -> CheckOutcome {
        let Some(details) = &local.details else { return CheckOutcome::permission_denied() };

        if !details.corrupt_alarm_members.is_empty() {
            CheckOutcome::Failed(self.advise_on_corrupt_alarm(local, details))
        } else if details.has_nospace_alarm {
            CheckOutcome::Failed(self.advise_on_nospace_alarm(local, details))
        } else {
            CheckOutcome::Passed
        }
    }

    /// Advises a recovery for a single member, and otherwise a compaction and a defragmentation,
    /// unless those cannot free enough space.
    fn advise_on_nospace_alarm(&self, local: &MemberStatus, details: &StatusDetails) -> NodeAdvice {
        let cause = "a db has reached its quota, and the NOSPACE alarm blocks all writes";
        if self.node.is_only_voter() {
            return self.advise_own_recovery(NodeState::Alarm, cause);
        }

        let is_compacted =
            details.hash.is_some_and(|HashSinceCompaction { compact_revision, .. }| {
                compact_revision >= local.revision - NEGLIGIBLE_REVISION_COUNT
            });
        let is_near_quota = details.used_bytes > self.node.settings.quota_bytes / 10 * 9;
        if is_compacted && is_near_quota {
            let task = format!(
                "the db is near or over its quota even after compaction: delete keys, or raise --quota-backend-bytes on every member (on this node, in {})",
                self.node.settings.manifest.display()
            );
            return NodeAdvice::manual(NodeState::Alarm, cause, task);
        }

        let cause =
            format!("{cause}. The next command compacts the history without deleting any keys");
        let etcdctl_script = format!(
            "{ETCDCTL_VARIABLE} compact --physical {}; {ETCDCTL_VARIABLE} defrag --cluster && {ETCDCTL_VARIABLE} alarm disarm",
            local.revision
        );
        NodeAdvice::new(NodeState::Alarm, cause, self.step_to_run_etcdctl(&etcdctl_script))
    }

    /// Compares the members' hashes to find whose data is wrong, and advises replacing that data.
    /// If all members agree, the alarm only needs to be disarmed.
    fn advise_on_corrupt_alarm(&self, local: &MemberStatus, details: &StatusDetails) -> NodeAdvice {
        let cause = "the CORRUPT alarm blocks all requests";
        let voter_count = self.node.voter_count().unwrap_or(UNKNOWN_VOTER_COUNT);
        let peers = Vec::from_iter(
            self.node.serving_peers().filter(|peer| peer.status.is_in_cluster_with(local)),
        );

        let members = peers.iter().map(|peer| peer.status).chain([local]);
        let fingerprints = Vec::from_iter(members.filter_map(fingerprint_of));
        let count_identical_copies = |member: &MemberStatus| {
            fingerprints.iter().filter(|&&other| Some(other) == fingerprint_of(member)).count()
        };
        let matches_quorum =
            |member: &MemberStatus| is_quorum(count_identical_copies(member), voter_count);

        let can_compare_hashes = fingerprint_of(local).is_some();
        let is_outvoted_by_peers = can_compare_hashes
            && !matches_quorum(local)
            && peers.iter().any(|peer| matches_quorum(peer.status));
        let alarm_blames_only_local = details.corrupt_alarm_members == [local.member];
        // If the leader itself is corrupt, it blames the others, so the hashes count more than the
        // alarm.
        let is_local_corrupt =
            if can_compare_hashes { is_outvoted_by_peers } else { alarm_blames_only_local };
        let has_no_peer_to_blame = self.node.is_only_voter();
        if has_no_peer_to_blame || is_local_corrupt {
            let cause = format!("{cause}, and this member's data differs");
            return self.advise_replacing_data(NodeState::Alarm, &cause);
        }

        if count_identical_copies(local) == voter_count {
            let cause = format!("{cause}, but all members now have the same keys");
            let disarm = self.step_to_run_etcdctl(&format!("{ETCDCTL_VARIABLE} alarm disarm"));
            return NodeAdvice::new(NodeState::Alarm, cause, disarm);
        }

        let differing_peer =
            peers.iter().find(|peer| fingerprint_of(peer.status) != fingerprint_of(local));
        if matches_quorum(local)
            && let Some(differing) = differing_peer
        {
            let task =
                format!("run `etcdsnap doctor` on {}, whose data differs", differing.peer.name);
            return NodeAdvice::manual(NodeState::Alarm, cause, task);
        }

        let task = "some members are not responding, or too few members have matching data: run `etcdsnap doctor` on the other nodes, and compare their data dirs with `etcdsnap doctor DIR…`";
        NodeAdvice::manual(NodeState::Alarm, cause, task)
    }

    /// Wraps `script`, which calls etcdctl as [`ETCDCTL_VARIABLE`], in a subshell with the settings
    /// for this node's etcd.
    fn step_to_run_etcdctl(&self, script: &str) -> NextStep {
        let client = &self.node.client;
        let Some(etcdctl_path) = &client.etcdctl else {
            return NextStep::Manual(format!(
                "install etcdctl, or run this on a machine that has it: {}",
                script.replace(ETCDCTL_VARIABLE, "etcdctl")
            ));
        };

        let user_variable = match &self.request.user {
            Some(user) => format!(" ETCDCTL_USER={}", shell::quote(user)),
            None => String::new(),
        };
        NextStep::Shell(format!(
            "(export {}{user_variable} ETCDCTL_COMMAND_TIMEOUT=10m; e={}; {script})",
            client.etcdctl_env_vars,
            shell::quote(etcdctl_path)
        ))
    }
}
