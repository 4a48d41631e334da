//! Checks what surrounds etcd: the machine, earlier commands, the cluster and Kubernetes.

use super::{
    advice::{CheckOutcome, NodeAdvice, NodeState},
    adviser::NodeAdviser,
    facts::ServingPeer,
    journal_status::{JournalStatus, command_to_continue, is_fully_started},
    types::NextStep,
};
use crate::node::{
    Goal, Journal,
    observation::{ControlPlaneTrouble, ControlPlaneTroubleKind, FaultKind, Probed},
};

impl NodeAdviser<'_> {
    /// Finds what would fail every other command too.
    pub fn check_machine(&self) -> CheckOutcome {
        let state_by_fault = [
            (FaultKind::OtherCommandRunning, NodeState::Busy),
            (FaultKind::NotMounted, NodeState::NotMounted),
            (FaultKind::DiskFull, NodeState::DiskFull),
            (FaultKind::ContainerRuntime, NodeState::ContainerRuntimeBroken),
            (FaultKind::Certificate, NodeState::Certificate),
        ];
        for (fault_kind, state) in state_by_fault {
            if let Some(fault) = self.node.fault(fault_kind) {
                return CheckOutcome::Failed(NodeAdvice::for_fault(state, fault));
            }
        }

        match self.node.local_etcd.certificate_error() {
            Some(tls_error) => CheckOutcome::Failed(self.advise_on_tls_error(tls_error)),
            None => CheckOutcome::Passed,
        }
    }

    fn advise_on_tls_error(&self, tls_error: &str) -> NodeAdvice {
        let cause = format!("etcd cannot be queried: {tls_error}");
        let step = if self.node.client.has_exported_certificates {
            let doctor = self.request.with_command("doctor");
            NextStep::Shell(format!("unset ETCDCTL_CACERT ETCDCTL_CERT ETCDCTL_KEY; {doctor}"))
        } else {
            NextStep::Manual("pass a valid --cacert, --cert and --key to doctor. If you have renewed etcd's certificates, restart etcd".to_owned())
        };
        NodeAdvice::new(NodeState::Certificate, cause, step)
    }

    pub fn check_no_unfinished_command(&self) -> CheckOutcome {
        let JournalStatus::Unfinished(journal) = JournalStatus::of(self.node) else {
            return CheckOutcome::Passed;
        };
        if !journal.is_data_half_swapped() && self.is_pointless_to_resume(journal) {
            return CheckOutcome::Passed;
        }

        let cause = format!("the command started at {} has not finished", journal.began);
        let command = command_to_continue(self.node, journal, self.request);
        CheckOutcome::Failed(self.advise_command(NodeState::Unfinished, &cause, command))
    }

    /// Returns whether resuming the swap would not help, so that the later checks should give the
    /// advice.
    fn is_pointless_to_resume(&self, journal: &Journal) -> bool {
        let has_no_cluster_to_join = journal.goal == Goal::Rejoin && !self.has_joinable_cluster();
        // The others may have been recovered without this node.
        let peers_run_other_cluster = journal.goal == Goal::NewCluster
            && self
                .joinable_peers()
                .any(|peer| Some(peer.status.cluster) != journal.new_cluster_id);
        let input_may_have_changed =
            self.node.unfinished_swap.has_input_file_changed || journal.installs_given_dir();
        let should_start_over = journal.is_old_data_untouched() && input_may_have_changed;

        is_fully_started(self.node, journal)
            || has_no_cluster_to_join
            || peers_run_other_cluster
            || should_start_over
    }

    /// Fails if the peers serve a cluster that is worth joining, and this node is not part of it.
    pub fn check_membership(&self) -> CheckOutcome {
        let Some(first_peer) = self.joinable_peers().next() else {
            return CheckOutcome::Passed;
        };
        if self.joinable_peers().any(|peer| self.shares_cluster_with(peer)) {
            return CheckOutcome::Passed;
        }

        let has_wal = self.node.data.has_log;
        let state = if has_wal { NodeState::LeftBehind } else { NodeState::NoData };
        let problem = if !has_wal {
            "this node has lost its data"
        } else if self.node.is_only_voter() {
            "this node is running a separate cluster"
        } else {
            "this node's member was removed, or belongs to another cluster"
        };

        let cause = format!(
            "{problem}, and the other members are running at revision {}",
            first_peer.status.revision
        );
        CheckOutcome::Failed(self.advise_rejoin(state, &cause))
    }

    /// Returns whether this node is a member of the cluster of `other`, and has no write that the
    /// cluster lacks.
    fn shares_cluster_with(&self, other: ServingPeer<'_>) -> bool {
        let ids_match = match self.node.local_etcd.status() {
            Some(local) => local.is_in_cluster_with(other.status),
            None => {
                let would_start_own_cluster = self.node.is_only_voter();
                self.node.is_member_of(other.status) && !would_start_own_cluster
            }
        };

        // Members that have lost their data bootstrap a cluster with the old ids.
        let lacks_local_writes = other
            .peer
            .local_data_comparison
            .known()
            .is_some_and(|comparison| comparison.local_only_key_count > 0);
        ids_match && !lacks_local_writes
    }

    pub fn check_start_finished(&self) -> CheckOutcome {
        if !self.node.is_kept_stopped && !self.node.has_pods_or_units_awaiting_start {
            return CheckOutcome::Passed;
        }

        let cause =
            "etcd is serving requests, but an attempt to stop or start this node has not finished";
        CheckOutcome::Failed(self.advise_start(NodeState::Stopped, cause))
    }

    pub fn check_control_plane(&self) -> CheckOutcome {
        let node = self.node;
        if node.is_kubelet_down() {
            CheckOutcome::Failed(self.advise_on_stopped_kubelet())
        } else if let Some(trouble) = &node.control_plane.trouble {
            CheckOutcome::Failed(self.advise_on_control_plane_trouble(trouble))
        } else if !node.control_plane.unchecked.is_empty() {
            CheckOutcome::not_checked(node.control_plane.unchecked.join("; "))
        } else if !node.settings.layout.has_kubelet {
            CheckOutcome::NotApplicable
        } else if node.is_kept_stopped {
            CheckOutcome::not_checked("this node is stopped")
        } else {
            CheckOutcome::Passed
        }
    }

    fn advise_on_stopped_kubelet(&self) -> NodeAdvice {
        if let Some(fault) = self.node.fault(FaultKind::UnitCannotStart) {
            return NodeAdvice::for_fault(NodeState::ControlPlaneUnhealthy, fault);
        }

        let cause = "etcd is serving requests, but the kubelet is not running";
        let step = NextStep::Shell("systemctl start kubelet".to_owned());
        NodeAdvice::new(NodeState::Down, cause, step)
    }

    fn advise_on_control_plane_trouble(&self, trouble: &ControlPlaneTrouble) -> NodeAdvice {
        let state = NodeState::ControlPlaneUnhealthy;
        let cause = format!("etcd serves, but {}", trouble.cause);

        match trouble.kind {
            ControlPlaneTroubleKind::BadManifest => {
                let step = NextStep::shell_or_manual(trouble.remedy.as_deref(), &trouble.cause);
                NodeAdvice::new(state, cause, step)
            }
            ControlPlaneTroubleKind::ApiServerAheadOfEtcd if self.node.is_only_voter() => {
                self.advise_revision_bump(&cause)
            }
            ControlPlaneTroubleKind::ApiServerAheadOfEtcd => {
                let cause = format!("{cause}. Restart the kubelets on the worker nodes too");
                self.advise_restarting_control_plane(&cause)
            }
            ControlPlaneTroubleKind::ComponentDown => self.advise_restarting_control_plane(&cause),
        }
    }

    /// Advises a single member to recover from its own data. That bumps the revision, which makes
    /// every client list again, also on other nodes.
    fn advise_revision_bump(&self, cause: &str) -> NodeAdvice {
        self.advise_own_recovery(NodeState::ControlPlaneUnhealthy, cause)
    }

    /// Advises `node start`. While etcd serves, that restarts the kubelet, and etcd's clients if
    /// necessary.
    fn advise_restarting_control_plane(&self, cause: &str) -> NodeAdvice {
        self.advise_start(NodeState::ControlPlaneUnhealthy, cause)
    }

    /// Fails if the kubelet has run since before a restore without a revision bump, because it then
    /// misses new Pods.
    pub fn check_kubelet_noticed_restore(&self) -> CheckOutcome {
        let node = self.node;
        if !node.settings.layout.has_kubelet || !node.settings.serves_kubernetes {
            return CheckOutcome::NotApplicable;
        }

        if let Some(time) = node.restore_unseen_by_kubelet() {
            let cause = format!(
                "etcd was restored at {time} without a revision bump, so the running kubelet does not detect new Pods. Restart the kubelet on every other node too"
            );
            return CheckOutcome::Failed(self.advise_restarting_control_plane(&cause));
        }

        match &node.restore_after_kubelet {
            Probed::Known(Some(restore)) if restore.is_bumped.is_none() => {
                CheckOutcome::not_checked(
                    "etcd was restored after the kubelet started, and its db could not be read. If the restore did not bump the revision, restart the kubelet",
                )
            }
            Probed::Known(_) => CheckOutcome::Passed,
            Probed::Unknown(error) => CheckOutcome::not_checked(error),
            Probed::Skipped => CheckOutcome::not_checked("the kubelet is not running"),
        }
    }
}
