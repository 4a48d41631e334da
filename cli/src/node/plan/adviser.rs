//! Builds the command that `doctor` advises. It offers one only if the planner accepts it.

use std::path::PathBuf;

use etcdsnap_engine::shell;

use super::{
    advice::{NodeAdvice, NodeState},
    facts::ServingPeer,
    planner::plan_request,
    types::{NextStep, PlanRefusal, RefusalKind},
};
use crate::{
    node::{
        NodeRequest, Observation, Verb,
        observation::{FaultKind, MemberStatus, PeerDiscovery},
    },
    request::Request,
};

/// The user replaces this word of an advised command with a path.
pub(super) const BACKUP_PLACEHOLDER: &str = "BACKUP";

pub(super) struct NodeAdviser<'a> {
    pub node: &'a Observation,
    /// The `doctor` command, whose connection flags the advised command keeps.
    pub request: &'a NodeRequest,
}

impl NodeAdviser<'_> {
    /// Advises `command`, or else what its refusal asks for.
    pub fn advise_command(&self, state: NodeState, cause: &str, command: Request) -> NodeAdvice {
        let request = NodeRequest::from(command.clone());
        let plan = match plan_request(self.node, &request) {
            Ok(plan) => plan,
            Err(refusal) => return self.advise_on_refusal(state, cause, &command, refusal),
        };

        if let Some(refusal) = &self.node.last_refusal
            && refusal.is_of(&command)
        {
            let task = format!(
                "`etcdsnap {}` was refused: {}",
                shell::line(&refusal.words),
                refusal.message
            );
            let step = NextStep::shell_or_manual(refusal.next.as_deref(), &task);
            return NodeAdvice::new(state, cause, step);
        }

        let can_only_wait_to_add_learner =
            plan.add_learner_blocker.is_some() && plan.members_to_remove.is_empty();
        let only_starts_unchanged_node = request.verb == Verb::Start;
        let would_fail_again =
            plan.is_resumed || only_starts_unchanged_node || can_only_wait_to_add_learner;
        if would_fail_again && let Some(error) = &self.node.last_start_failure {
            let task =
                format!("the last attempt failed: {error}. Fix the error and run `{command}`");
            return NodeAdvice::manual(state, cause, task);
        }

        NodeAdvice::new(state, cause, NextStep::Run(command))
    }

    pub fn advise_on_refusal(
        &self,
        state: NodeState,
        cause: &str,
        refused_command: &Request,
        refusal: PlanRefusal,
    ) -> NodeAdvice {
        let state = match refusal.kind {
            RefusalKind::DataLoss => NodeState::ConflictingClusters,
            RefusalKind::Fault(FaultKind::Certificate) => NodeState::Certificate,
            _ => state,
        };
        if let Some(remedy @ NextStep::Shell(_)) = refusal.next_step {
            return NodeAdvice::new(state, format!("{}. Also, {cause}", refusal.message), remedy);
        }

        if refusal.kind == RefusalKind::NeedsLogin {
            if let Some(NextStep::Run(command_with_user)) = refusal.next_step {
                let cause = format!("{cause}. The cluster has authentication enabled");
                let doctor_with_user = command_with_user.with_command("doctor");
                return NodeAdvice::new(state, cause, NextStep::Run(doctor_with_user));
            }

            // A caller gets the password only once the user has named it.
            let doctor = refused_command.with_command("doctor");
            let inherits_new_connection_flags = doctor != self.request.with_command("doctor");
            if inherits_new_connection_flags {
                return NodeAdvice::new(state, cause, NextStep::Run(doctor));
            }
        }

        NodeAdvice::manual(state, cause, refusal.message)
    }

    pub fn advise_start(&self, state: NodeState, cause: &str) -> NodeAdvice {
        self.advise_command(state, cause, self.request.with_command("node start"))
    }

    pub fn advise_recover(
        &self,
        state: NodeState,
        cause: &str,
        inputs: Vec<PathBuf>,
    ) -> NodeAdvice {
        self.advise_command(
            state,
            cause,
            self.request.command_line.with_command_and_apply_flag("recover", inputs),
        )
    }

    pub fn advise_rebuilding_own_data(&self, state: NodeState, cause: &str) -> NodeAdvice {
        let inputs_besides_own_data_dir = Vec::new();
        self.advise_recover(state, cause, inputs_besides_own_data_dir)
    }

    pub fn advise_restore(&self, state: NodeState, cause: &str, backup: &str) -> NodeAdvice {
        self.advise_command(
            state,
            cause,
            self.request.command_line.with_command_and_apply_flag("restore", [backup]),
        )
    }

    pub fn advise_rejoin(&self, state: NodeState, cause: &str) -> NodeAdvice {
        self.advise_command(state, cause, self.build_rejoin_command())
    }

    /// For a member that serves, but must not go on with its data.
    pub fn advise_replacing_data(&self, state: NodeState, cause: &str) -> NodeAdvice {
        if !self.node.is_only_voter() {
            return self.advise_rejoin(state, cause);
        }

        // Beside the remains of lost data, etcd may have begun a new history.
        let may_have_lost_earlier_history =
            state == NodeState::Damaged && self.node.fresh_bootstrap.is_some();
        if may_have_lost_earlier_history {
            self.advise_recover(state, cause, vec![BACKUP_PLACEHOLDER.into()])
        } else {
            self.advise_rebuilding_own_data(state, cause)
        }
    }

    /// A lone member that has just bootstrapped an empty cluster is none to join.
    pub fn peers_of_established_clusters(&self) -> impl Iterator<Item = ServingPeer<'_>> {
        self.node.serving_peers().filter(|ServingPeer { status, .. }| {
            let is_empty = status.revision <= 1
                || (self.node.settings.is_kubeadm && status.lacks_kubeadm_config);
            !(is_empty && status.is_single_member_cluster())
        })
    }

    pub fn has_peer_of_established_cluster(&self) -> bool {
        self.peers_of_established_clusters().next().is_some()
    }

    fn build_rejoin_command(&self) -> Request {
        let node = self.node;
        let mut command = self.request.with_command("node rejoin");

        // Of several clusters, only one that lists this node can be meant.
        let mut candidates = Vec::from_iter(self.peers_of_established_clusters());
        let lists_node = |candidate: &ServingPeer<'_>| self.is_address_listed_in(candidate.status);
        if candidates.iter().any(lists_node) && node.local_etcd.status_if_serving().is_some() {
            candidates.retain(lists_node);
        }

        let Some(&ServingPeer { peer, status: cluster }) = candidates.first() else {
            return command;
        };
        if !candidates.iter().all(|candidate| candidate.status.is_in_cluster_with(cluster)) {
            return command;
        }

        let needs_explicit_endpoint = peer.discovered_via != PeerDiscovery::LocalVoterList
            || !self.request.endpoints.is_empty()
            || node.serving_peers().count() > candidates.len();
        if needs_explicit_endpoint {
            command = command.with("--endpoints", &cluster.url);
        }

        let members = cluster.members.iter().flatten();
        let members_with_same_name =
            Vec::from_iter(members.filter(|member| member.name == node.settings.name));
        if let [predecessor] = members_with_same_name[..]
            && !self.is_address_listed_in(cluster)
            && node.data.member != Some(predecessor.id)
        {
            command = command.with("--replace", &predecessor.name);
        }
        command
    }

    fn is_address_listed_in(&self, cluster: &MemberStatus) -> bool {
        cluster.members.iter().flatten().any(|member| self.node.has_address_of(member))
    }
}
