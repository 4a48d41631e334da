//! Builds the command that `doctor` advises. It offers one only if the planner accepts it.

use std::path::PathBuf;

use etcdsnap_engine::internal::shell;

use super::{
    advice::{NodeAdvice, NodeState},
    facts::{EMPTY_CLUSTER_REVISION, ServingPeer},
    planner::plan_request,
    types::{NextStep, NodePlan, PlanRefusal, RefusalKind},
};
use crate::{
    node::{
        NodeRequest, Observation, Verb,
        observation::{FaultKind, ListedMember, MemberStatus, PeerDiscovery},
    },
    request::Request,
};

/// The user replaces this word of an advised command with a path.
pub(super) const BACKUP_PLACEHOLDER: &str = "BACKUP";

/// Runs the health checks on an observation, and finds the next step for a failed one.
pub(super) struct NodeAdviser<'a> {
    pub node: &'a Observation,
    /// The `doctor` command, whose connection flags the advised command keeps.
    pub request: &'a NodeRequest,
}

/// Returns whether `plan` changes nothing that could remove the cause of the last failure.
fn only_retries_last_attempt(plan: &NodePlan, verb: Verb) -> bool {
    let starts_on_same_data = verb == Verb::Start;
    let has_same_blocker = plan.add_learner_blocker.is_some() && plan.members_to_remove.is_empty();
    plan.is_resumed || starts_on_same_data || has_same_blocker
}

impl NodeAdviser<'_> {
    /// Advises `command` if the planner accepts it, and it has not just been refused or failed.
    /// Otherwise, the advice is to remove that obstacle.
    pub fn advise_command(&self, state: NodeState, cause: &str, command: Request) -> NodeAdvice {
        let request = NodeRequest::from(command.clone());
        let plan = match plan_request(self.node, &request) {
            Ok(plan) => plan,
            Err(refusal) => return self.advise_on_refusal(state, cause, &command, refusal),
        };

        if let Some(refusal) = &self.node.last_refusal
            && refusal.is_of(&command)
        {
            if !refusal.other_voters.is_empty() {
                return self.advise_on_voters_of_backup(&refusal.other_voters);
            }
            if !refusal.choices.is_empty() {
                let cause = format!("the inputs of `{command}` contradict each other");
                let task =
                    "choose the data to keep. Each command gives up the writes of the others";
                let advice = NodeAdvice::manual(NodeState::ConflictingClusters, cause, task);
                return NodeAdvice { choices: refusal.choices.clone(), ..advice };
            }
            let task = format!(
                "`etcdsnap {}` was refused: {}",
                shell::line(&refusal.command_words),
                refusal.message
            );
            let step = NextStep::shell_or_manual(refusal.suggested_command.as_deref(), &task);
            return NodeAdvice::new(state, cause, step);
        }

        if only_retries_last_attempt(&plan, request.verb)
            && let Some(error) = &self.node.last_start_failure
        {
            let task =
                format!("the last attempt failed: {error}. Fix the error and run `{command}`");
            return NodeAdvice::manual(state, cause, task);
        }

        NodeAdvice::new(state, cause, NextStep::Run(command))
    }

    /// Turns the planner's refusal of a command into advice: a shell command that fixes a fault, a
    /// `doctor` that can sign in, or else the refusal's message.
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

            let doctor_as_typed = self.request.with_command("doctor");
            let doctor_with_endpoint = refused_command.with_command("doctor");
            // A peer that has only connected to this node gets the password once the user names it.
            let must_name_peer = doctor_with_endpoint != doctor_as_typed;
            if must_name_peer {
                return NodeAdvice::new(state, cause, NextStep::Run(doctor_with_endpoint));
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
            self.request.command_line.with_apply_command("recover", inputs),
        )
    }

    /// Advises `recover --apply` without inputs, which reads the node's own data dir.
    pub fn advise_own_recovery(&self, state: NodeState, cause: &str) -> NodeAdvice {
        self.advise_recover(state, cause, Vec::new())
    }

    /// Advises recovering damaged data with its copies on this node, and with a backup unless they
    /// suffice.
    pub fn advise_recover_with_copies(
        &self,
        state: NodeState,
        cause: &str,
        may_need_backup: bool,
    ) -> NodeAdvice {
        let mut inputs = self.node.paths_to_recover_from();
        let copies = self.node.old_dirs_to_recover_from();
        if !may_need_backup || copies.iter().any(|copy| copy.is_file && copy.is_continued_by_wal) {
            return self.advise_recover(state, cause, inputs);
        }

        let recover = self.request.command_line.with_apply_command("recover", &inputs);
        let salvage = recover.with_switch("--salvage", inputs.is_empty()).to_string();
        inputs.insert(0, BACKUP_PLACEHOLDER.into());
        let advice = self.advise_recover(state, cause, inputs);
        let without_backup = matches!(advice.step, NextStep::Run(_)).then_some(salvage);
        NodeAdvice { without_backup, ..advice }
    }

    pub fn advise_restore(&self, state: NodeState, cause: &str, backup: &str) -> NodeAdvice {
        self.advise_command(
            state,
            cause,
            self.request.command_line.with_apply_command("restore", [backup]),
        )
    }

    pub fn advise_rejoin(&self, state: NodeState, cause: &str) -> NodeAdvice {
        self.advise_command(state, cause, self.build_rejoin_command())
    }

    /// Advises a member that serves, but must not go on with its data. It rejoins its cluster, or
    /// recovers if it is the only voter.
    pub fn advise_replacing_data(&self, state: NodeState, cause: &str) -> NodeAdvice {
        if !self.node.is_only_voter() {
            return self.advise_rejoin(state, cause);
        }

        // If etcd has bootstrapped over the damaged data, the earlier history is only in a backup.
        let may_need_backup = self.node.fresh_bootstrap.is_some();
        if state == NodeState::Damaged {
            self.advise_recover_with_copies(state, cause, may_need_backup)
        } else {
            self.advise_own_recovery(state, cause)
        }
    }

    /// Returns the serving peers whose cluster is worth joining.
    pub fn joinable_peers(&self) -> impl Iterator<Item = ServingPeer<'_>> {
        self.node.serving_peers().filter(|peer| !self.is_empty_lone_member(peer.status))
    }

    /// Returns whether `cluster` is a single member that has just bootstrapped, and so is not worth
    /// joining.
    fn is_empty_lone_member(&self, cluster: &MemberStatus) -> bool {
        let is_empty = cluster.revision <= EMPTY_CLUSTER_REVISION
            || (self.node.settings.is_kubeadm && cluster.lacks_kubeadm_config);
        is_empty && cluster.is_single_member_cluster()
    }

    /// Returns whether some peers serve, but each only an empty cluster of its own.
    pub fn are_all_peers_empty(&self) -> bool {
        self.node.has_serving_peer()
            && self.node.serving_peers().all(|peer| self.is_empty_lone_member(peer.status))
    }

    pub fn has_joinable_cluster(&self) -> bool {
        self.joinable_peers().next().is_some()
    }

    /// Builds `node rejoin`, with the `--endpoints` and `--replace` that it needs. If several
    /// clusters qualify, it chooses none of them.
    fn build_rejoin_command(&self) -> Request {
        let node = self.node;
        let mut command = self.request.with_command("node rejoin");

        // Of several clusters, only one that lists this node is a reason to leave a working one.
        let mut candidates = Vec::from_iter(self.joinable_peers());
        let lists_node = |candidate: &ServingPeer<'_>| self.is_address_listed_in(candidate.status);
        let would_leave_working_cluster = node.local_etcd.status_if_serving().is_some();
        if would_leave_working_cluster && candidates.iter().any(lists_node) {
            candidates.retain(lists_node);
        }

        let Some(&ServingPeer { peer, status: cluster }) = candidates.first() else {
            return command;
        };
        if !candidates.iter().all(|candidate| candidate.status.is_in_cluster_with(cluster)) {
            return command;
        }

        let is_peer_found_by_default = peer.discovered_via == PeerDiscovery::LocalVoterList
            && self.request.endpoints.is_empty();
        let could_choose_wrong_cluster = node.serving_peers().count() > candidates.len();
        if !is_peer_found_by_default || could_choose_wrong_cluster {
            command = command.with("--endpoints", &cluster.url);
        }
        if let Some(predecessor) = self.find_predecessor(cluster) {
            command = command.with("--replace", &predecessor.name);
        }
        command
    }

    /// Finds the member that has this node's name, but another address and id. A rejoin recognises
    /// its member by the address or the id, so this one needs `--replace`.
    fn find_predecessor<'c>(&self, cluster: &'c MemberStatus) -> Option<&'c ListedMember> {
        let members = cluster.members.iter().flatten();
        let namesakes =
            Vec::from_iter(members.filter(|member| member.name == self.node.settings.name));
        let [predecessor] = namesakes[..] else { return None };

        let is_recognised =
            self.is_address_listed_in(cluster) || self.node.data.member == Some(predecessor.id);
        if is_recognised { None } else { Some(predecessor) }
    }

    fn is_address_listed_in(&self, cluster: &MemberStatus) -> bool {
        cluster.members.iter().flatten().any(|member| self.node.has_address_of(member))
    }
}
