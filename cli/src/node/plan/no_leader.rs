//! Advises a node whose etcd has no leader, or has lost its data.

use std::collections::BTreeSet;

use etcdsnap_engine::internal::{node::Voter, shell};

use super::{
    advice::{CheckOutcome, NodeAdvice, NodeState},
    adviser::{BACKUP_PLACEHOLDER, NodeAdviser},
    facts::{ListedAddress, join_with_commas},
    old_dirs::data_dir_of,
    peer_ports::NetworkFault,
    rejoin::require_no_failed_query,
    types::NextStep,
};
use crate::node::observation::{FaultKind, Peer, PeerDiscovery, RejectedSetting, host_of, name_of};

/// Where the Debian package has the playbook.
pub const PLAYBOOK_PATH: &str = "/usr/share/doc/etcdsnap/deploy/ansible/recover.yaml";

pub(super) const RECOVER_FROM_EMPTY_CLUSTER: &str = "the other members also belong to the new, empty cluster: run `etcdsnap node stop` on every node, and recover from their old data dirs and your newest backup";
const ASK_FOR_OTHER_COPY: &str = "is there a copy of this data dir elsewhere, or did the cluster have other members? That data may be newer than your backup. If so, pass it to `etcdsnap recover --apply` instead";

impl NodeAdviser<'_> {
    pub fn check_leader(&self) -> CheckOutcome {
        let local = &self.node.local_etcd;
        if local.is_learner() && self.has_joinable_cluster() {
            let cause = "this member is a learner that has not been promoted";
            CheckOutcome::Failed(self.advise_rejoin(NodeState::Learner, cause))
        } else if local.is_learner() || local.status_if_serving().is_none() {
            CheckOutcome::Failed(self.advise_on_missing_leader())
        } else {
            CheckOutcome::Passed
        }
    }

    /// Looks for the cause in this order: a rejected setting, lost data, damaged data, and anything
    /// else.
    fn advise_on_missing_leader(&self) -> NodeAdvice {
        if !self.node.data.is_running
            && let Some(etcd_log) = self.node.etcd_log.known()
            && let Some(RejectedSetting { config_file, setting }) = &etcd_log.rejected_setting
        {
            let file = config_file.display();
            let cause = format!("etcd rejects {setting} in {file}");
            let task = format!("correct or remove {setting} in {file}, and run doctor again");
            return NodeAdvice::manual(NodeState::Down, cause, task);
        }

        if self.node.has_lost_data() {
            let cause = "this node has lost its data";
            return self
                .advise_repair_from_peers(NodeState::NoData, cause)
                .unwrap_or_else(|| self.advise_on_lost_data(cause));
        }

        match self.describe_damage() {
            Some(damage) => self.advise_on_damage(&damage),
            None => self.advise_on_intact_member(),
        }
    }

    /// Returns why etcd cannot go on with its data, or `None` if no reason is known.
    fn describe_damage(&self) -> Option<String> {
        if let Some(damage) = self.node.file_damage() {
            return Some(damage.clone());
        }
        if !self.node.data.has_log {
            return Some("this member has lost its WAL".to_owned());
        }

        if let Some(dir) = self.node.newer_old_dir() {
            let newer_dir = data_dir_of(dir).display();
            let data_dir = self.node.settings.data_dir.display();
            return Some(format!(
                "{data_dir} is an outdated copy: {newer_dir} was used more recently and contains newer writes"
            ));
        }

        if self.has_lost_acknowledged_entries() {
            return Some(
                "this member is missing entries that it previously acknowledged".to_owned(),
            );
        }
        self.node.is_stopped_empty_voter().then(|| {
            "this member has only the entries of its bootstrap, as after a start on an empty disk"
                .to_owned()
        })
    }

    fn has_lost_acknowledged_entries(&self) -> bool {
        self.node.etcd_log.known().is_some_and(|etcd_log| etcd_log.lacks_entries)
    }

    /// Returns whether this node's cluster has other members. A leader's complaint about missing
    /// entries shows that it has, even if the data lists none.
    fn has_other_members(&self) -> bool {
        !self.node.peers.is_empty()
            && (!self.node.is_only_voter() || self.has_lost_acknowledged_entries())
    }

    /// Advises the mildest repair that works: a change of owner, a repair from the peers, or a
    /// recovery.
    fn advise_on_damage(&self, cause: &str) -> NodeAdvice {
        let files = self.node.file_diagnosis.known();

        // Intact data needs no swap.
        let is_content_intact =
            self.node.data.has_log && files.is_some_and(|files| files.is_content_intact);
        if is_content_intact && let Some(wrong_owner) = self.node.fault(FaultKind::WrongDataOwner) {
            return NodeAdvice::for_fault(NodeState::Damaged, wrong_owner);
        }

        if let Some(advice) = self.advise_repair_from_peers(NodeState::Damaged, cause) {
            return advice;
        }

        let needs_backup = files.is_none_or(|files| !files.is_recoverable_without_backup);
        self.advise_recover_with_copies(NodeState::Damaged, cause, needs_backup)
    }

    /// Advises a rejoin if the peers serve a cluster, and otherwise a recovery of all members.
    /// Returns `None` if there are no other members.
    fn advise_repair_from_peers(&self, state: NodeState, cause: &str) -> Option<NodeAdvice> {
        if self.has_joinable_cluster() {
            Some(self.advise_rejoin(state, cause))
        } else if self.has_other_members() {
            Some(self.advise_on_lost_quorum(state, cause))
        } else {
            None
        }
    }

    /// Advises a node whose data is intact, but whose etcd has no leader.
    fn advise_on_intact_member(&self) -> NodeAdvice {
        let node = self.node;
        if self.has_other_members() && self.are_all_peers_empty() {
            let cause = "one member has bootstrapped an empty cluster";
            return self.advise_on_lost_quorum(NodeState::Down, cause);
        }
        if let Some(risk) = node.describe_quorum_with_empty_voters() {
            return self.advise_recovering_cluster(risk);
        }
        if node.is_kept_stopped {
            let cause = "this node remains stopped after `node stop`";
            return self.advise_start(NodeState::Stopped, cause);
        }

        let kill_note = match &node.last_exit {
            Some(exit) if exit.was_killed() => format!(". Its last process {exit}"),
            _ => String::new(),
        };
        if !node.data.is_running && node.other_dir_in_use().is_none() {
            return self.advise_start(NodeState::Down, &format!("etcd is not running{kill_note}"));
        }
        if node.is_kubelet_down() {
            return self.advise_start(NodeState::Down, "the kubelet is not running");
        }
        if self.has_other_members() && !self.has_joinable_cluster() {
            return self.advise_on_lost_quorum(NodeState::Starting, "etcd is running on this node");
        }

        if let Some(fault) = node.network_fault() {
            let cause = format!("etcd has no leader, and {}", fault.cause);
            return NodeAdvice::manual(NodeState::Starting, cause, fault.task);
        }
        let cause = format!("etcd is running, but has no leader yet{kill_note}");
        let task = format!(
            "if the db is large, wait several minutes for it to load. Otherwise, check the network between {} and the other members, and their peer certificates",
            join_with_commas(&node.settings.peer_urls)
        );
        NodeAdvice::manual(NodeState::Starting, cause, task)
    }

    /// Advises running the playbook on all members, because only the data of all nodes shows
    /// whether a quorum can start.
    fn advise_on_lost_quorum(&self, local_state: NodeState, cause: &str) -> NodeAdvice {
        if self.node.listed_address() == ListedAddress::Current
            && let Some(fault) = self.node.network_fault()
        {
            return self.advise_on_network_fault(&fault, cause);
        }
        if let Err(refusal) = require_no_failed_query(&self.node.peers) {
            let cause = format!("another member could not be queried, and {cause}");
            return self.advise_on_refusal(
                local_state,
                &cause,
                &self.request.command_line,
                refusal,
            );
        }

        if self.node.listed_address() != ListedAddress::Current
            && !self
                .node
                .peers
                .iter()
                .any(|it| it.is_running() && self.node.data_dir_lists_voter(it))
        {
            return self.advise_on_changed_addresses();
        }

        // From here, a quorum behind a firewall that drops everything looks like one that is down.
        let peer_problem = if self.node.peers.iter().any(Peer::is_running) {
            "no other member reports a leader"
        } else {
            "the other members are down or unreachable from this node"
        };
        self.advise_recovering_cluster(format!("{peer_problem}, and {cause}"))
    }

    fn advise_recovering_cluster(&self, cause: String) -> NodeAdvice {
        let step = NextStep::Playbook(self.build_playbook_command(&self.node.peers));
        NodeAdvice::new(NodeState::NoQuorum, cause, step)
    }

    /// Advises a node without data whose backup lists `other_voters`. They may have newer data or
    /// none at all, and the playbook handles both.
    pub fn advise_on_voters_of_backup(&self, other_voters: &[Voter]) -> NodeAdvice {
        let names = Vec::from_iter(other_voters.iter().map(name_of));
        let cause = format!(
            "this node has lost its data, and the backup lists other voting members ({}), which may have newer data",
            join_with_commas(&names)
        );
        let urls = other_voters.iter().filter_map(|voter| voter.peer_urls.first());
        NodeAdvice::new(NodeState::NoData, cause, NextStep::Playbook(self.playbook_for_urls(urls)))
    }

    /// Advises repairing the network or the settings, because a recovered cluster would fail in the
    /// same way.
    fn advise_on_network_fault(&self, fault: &NetworkFault, local_cause: &str) -> NodeAdvice {
        let mut task = format!("{}. Then run doctor again", fault.task);
        if fault.may_be_lost_machine {
            let playbook = self.build_playbook_command(&self.node.peers);
            task += &format!(". If that machine no longer exists, run `{playbook}` instead");
        }
        NodeAdvice::manual(NodeState::NoQuorum, format!("{}, and {local_cause}", fault.cause), task)
    }

    /// Advises a node that lacks its listed address. Members call each other at the URLs in the
    /// member list, which only a quorum can change.
    fn advise_on_changed_addresses(&self) -> NodeAdvice {
        let (node, state) = (self.node, NodeState::NoQuorum);
        let listed = join_with_commas(&node.data.peer_urls);
        if node.listed_address() == ListedAddress::Unassigned {
            let cause = format!(
                "the cluster lists this member at {listed}, but this machine does not have that address, and no other member answers at its own"
            );
            let task = "if the addresses of the machines have changed, put the new ones into etcd's settings and certificates on every node, restart etcd, and run doctor again. Otherwise, run doctor on the other nodes";
            return NodeAdvice::manual(state, cause, task);
        }

        let cause = format!(
            "the addresses have changed: the cluster lists this member at {listed}, not at {}, and no other member answers at its old address",
            join_with_commas(&node.settings.peer_urls)
        );
        let moved_peers =
            Vec::from_iter(node.peers.iter().filter(|it| !node.data_dir_lists_voter(it)));
        let command = self.build_playbook_command(moved_peers.iter().copied());
        if Some(moved_peers.len() + 1) >= node.voter_count() {
            return NodeAdvice::new(state, cause, NextStep::Playbook(command));
        }
        let task =
            format!("add the present addresses of the other nodes to `{command}`, and run it");
        NodeAdvice::manual(state, cause, task)
    }

    /// Builds the `ansible-playbook` command that recovers this node together with `peers`.
    fn build_playbook_command<'p>(&'p self, peers: impl IntoIterator<Item = &'p Peer>) -> String {
        self.playbook_for_urls(peers.into_iter().map(|peer| &peer.client_url))
    }

    fn playbook_for_urls<'u>(&'u self, other_urls: impl Iterator<Item = &'u String>) -> String {
        let mut inventory_entries = BTreeSet::new();
        for url in other_urls.chain(self.node.settings.peer_urls.first()) {
            let host = host_of(url).unwrap_or(url).trim_matches(['[', ']']);
            inventory_entries.insert(format!("{host},"));
        }

        let inventory_flag = format!("--inventory={}", String::from_iter(inventory_entries));
        let mut words = vec!["ansible-playbook", &inventory_flag, "-e", "etcd_hosts=all"];

        // The other nodes are probably set up like this one.
        let node_flags = ["--manifest", "--unit"].into_iter().filter_map(|flag| {
            Some([flag.into(), self.request.command_line.value(flag)?.to_string_lossy()])
        });
        let node_flags = Vec::from_iter(node_flags.flatten());
        let variable = serde_json::json!({ "etcd_node_flags": node_flags }).to_string();
        if !node_flags.is_empty() {
            words.extend(["-e", &variable]);
        }
        words.push(PLAYBOOK_PATH);
        shell::line(words)
    }

    /// Advises a node that knows no member which still serves its data.
    pub fn advise_on_lost_data(&self, cause: &str) -> NodeAdvice {
        // If this node's cluster still runs elsewhere, a restore would create a second one.
        if let Some(url) = self.node.unidentified_peer_urls.first() {
            let cause = format!(
                "{cause}. Continue only if {url} belongs to this node's cluster. Otherwise, restore your newest backup"
            );
            let doctor = self.request.with_command("doctor").with("--endpoints", url);
            return NodeAdvice::new(NodeState::NoData, cause, NextStep::Run(doctor));
        }

        // An earlier check has advised a rejoin if the peers serve another cluster than this node.
        let peers_share_accidental_cluster =
            self.node.was_bootstrapped_by_accident() && self.has_joinable_cluster();
        if peers_share_accidental_cluster {
            let task = RECOVER_FROM_EMPTY_CLUSTER;
            return NodeAdvice::manual(NodeState::ConflictingClusters, cause, task);
        }
        if self.node.peers.iter().any(|peer| peer.discovered_via == PeerDiscovery::LocalVoterList) {
            return self.advise_on_lost_quorum(NodeState::NoData, cause);
        }

        let mut inputs = self.node.paths_to_recover_from();
        if inputs.is_empty() {
            let cause = format!(
                "{cause}. Pass your newest backup as BACKUP. If other members are still running, use `doctor --endpoints URL` instead"
            );
            let advice = self.advise_restore(NodeState::NoData, &cause, BACKUP_PLACEHOLDER);
            return NodeAdvice { question: Some(ASK_FOR_OTHER_COPY), ..advice };
        }

        inputs.insert(0, BACKUP_PLACEHOLDER.into());
        let cause = format!(
            "{cause}, but the old data still exists. Pass your newest backup as BACKUP, or omit BACKUP if you have none"
        );
        self.advise_recover(NodeState::NoData, &cause, inputs)
    }
}
