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

pub(super) struct NodeAdviser<'a> {
    pub node: &'a Observation,
    /// The `doctor` command, whose connection flags the advised command keeps.
    pub request: &'a NodeRequest,
}

/// Such a plan changes nothing that could remove the cause of the last failure.
fn only_retries_last_attempt(plan: &NodePlan, verb: Verb) -> bool {
    let starts_etcd_on_same_data = verb == Verb::Start;
    let waits_for_same_blocking_member =
        plan.add_learner_blocker.is_some() && plan.members_to_remove.is_empty();
    plan.is_resumed || starts_etcd_on_same_data || waits_for_same_blocking_member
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
            let doctor_with_advised_endpoint = refused_command.with_command("doctor");
            // A peer that has only connected to this node gets the password once the user names it.
            let must_name_peer_to_send_password = doctor_with_advised_endpoint != doctor_as_typed;
            if must_name_peer_to_send_password {
                return NodeAdvice::new(state, cause, NextStep::Run(doctor_with_advised_endpoint));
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

    pub fn advise_recover_from_own_data(&self, state: NodeState, cause: &str) -> NodeAdvice {
        let inputs_besides_own_data_dir = Vec::new();
        self.advise_recover(state, cause, inputs_besides_own_data_dir)
    }

    /// Recovers damaged data with its copies on this node, and with a backup unless they suffice.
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

        let recover = self.request.command_line.with_command_and_apply_flag("recover", &inputs);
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

        // The earlier history is then only in a backup.
        let may_have_bootstrapped_over_damaged_data = self.node.fresh_bootstrap.is_some();
        if state == NodeState::Damaged {
            self.advise_recover_with_copies(state, cause, may_have_bootstrapped_over_damaged_data)
        } else {
            self.advise_recover_from_own_data(state, cause)
        }
    }

    pub fn peers_in_joinable_clusters(&self) -> impl Iterator<Item = ServingPeer<'_>> {
        self.node.serving_peers().filter(|peer| !self.is_empty_single_member_cluster(peer.status))
    }

    /// A lone member that has just bootstrapped an empty cluster is not worth joining.
    fn is_empty_single_member_cluster(&self, cluster: &MemberStatus) -> bool {
        let is_empty = cluster.revision <= EMPTY_CLUSTER_REVISION
            || (self.node.settings.is_kubeadm && cluster.lacks_kubeadm_config);
        is_empty && cluster.is_single_member_cluster()
    }

    pub fn do_peers_serve_only_empty_single_member_clusters(&self) -> bool {
        self.node.has_serving_peer()
            && self
                .node
                .serving_peers()
                .all(|peer| self.is_empty_single_member_cluster(peer.status))
    }

    pub fn do_peers_serve_joinable_cluster(&self) -> bool {
        self.peers_in_joinable_clusters().next().is_some()
    }

    fn build_rejoin_command(&self) -> Request {
        let node = self.node;
        let mut command = self.request.with_command("node rejoin");

        // Of several clusters, only one that lists this node is a reason to leave a working one.
        let mut candidates = Vec::from_iter(self.peers_in_joinable_clusters());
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
        if let Some(predecessor) = self.find_predecessor_at_other_address(cluster) {
            command = command.with("--replace", &predecessor.name);
        }
        command
    }

    /// A rejoin recognises its member by the address or the id, so this one needs `--replace`.
    fn find_predecessor_at_other_address<'c>(
        &self,
        cluster: &'c MemberStatus,
    ) -> Option<&'c ListedMember> {
        let members = cluster.members.iter().flatten();
        let members_with_same_name =
            Vec::from_iter(members.filter(|member| member.name == self.node.settings.name));
        let [predecessor] = members_with_same_name[..] else { return None };

        let is_listed_by_address_or_id =
            self.is_address_listed_in(cluster) || self.node.data.member == Some(predecessor.id);
        if is_listed_by_address_or_id { None } else { Some(predecessor) }
    }

    fn is_address_listed_in(&self, cluster: &MemberStatus) -> bool {
        cluster.members.iter().flatten().any(|member| self.node.has_address_of(member))
    }
}
