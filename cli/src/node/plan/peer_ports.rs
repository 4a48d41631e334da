//! Draws conclusions from the peer ports of the other voters: which of them this node cannot reach,
//! and which have lost their data.

use super::facts::{is_quorum, join_with_commas};
use crate::{
    live::PeerPort,
    node::observation::{Observation, Peer, have_common_url},
};

const CHECK_FIREWALLS: &str = "allow connections between the peer ports of all members, and check that --listen-peer-urls on each node covers the URL that the member list has for it. To change a peer URL, run `etcdctl member update` while the cluster has quorum, before you change the settings";

/// A fault in the network or in the settings that keeps this node from a peer. No recovery helps
/// against it.
pub struct NetworkFault {
    pub cause: String,
    pub task: &'static str,
    /// Whether the same would happen if the peer's machine no longer existed.
    pub may_be_lost_machine: bool,
}

impl Peer {
    /// Returns why this node cannot reach the peer, unless it only seems to be stopped.
    pub fn network_fault(&self) -> Option<NetworkFault> {
        let (name, url) = (&self.name, self.peer_urls.first()?);
        let (cause, task) = match &self.peer_port {
            PeerPort::Unresolved => (
                format!("the host name in {url}, the peer URL of {name}, does not resolve"),
                "correct the DNS or /etc/hosts on every node",
            ),
            PeerPort::ClosedWhileRunning => {
                (format!("{name} is running, but accepts no connection at {url}"), CHECK_FIREWALLS)
            }
            PeerPort::Filtered => (
                format!("the machine of {name} is up, but a firewall blocks {url}"),
                CHECK_FIREWALLS,
            ),
            PeerPort::Silent => {
                (format!("{name} does not answer at {url}, as behind a firewall"), CHECK_FIREWALLS)
            }
            PeerPort::OtherScheme => {
                let how = if url.starts_with("https") { "without" } else { "with" };
                (
                    format!("the member list has {name} at {url}, but it listens {how} TLS there"),
                    "on each node, put the scheme of the member list back into --listen-peer-urls, and restart etcd. Then switch one member at a time: run `etcdctl member update` with its new peer URL, and change its settings afterwards",
                )
            }
            PeerPort::RejectsCertificate(alert) => (
                format!("{name} rejects this node's peer certificate at {url} ({alert})"),
                "make --peer-trusted-ca-file on every node contain the CAs of all peer certificates, and restart etcd",
            ),
            PeerPort::NotProbed | PeerPort::Refused | PeerPort::Open | PeerPort::Answers { .. } => {
                return None;
            }
        };
        let may_be_lost_machine = matches!(self.peer_port, PeerPort::Unresolved | PeerPort::Silent);
        Some(NetworkFault { cause, task, may_be_lost_machine })
    }
}

impl Observation {
    /// Finds a fault that is known to be one of the network or the settings. A machine that does not
    /// answer at all is more likely off.
    pub(super) fn network_fault(&self) -> Option<NetworkFault> {
        let voters = self.peers.iter().filter(|peer| self.has_in_member_list(peer));
        voters
            .filter(|peer| peer.peer_port != PeerPort::Silent)
            .filter_map(Peer::network_fault)
            .min_by_key(|fault| fault.may_be_lost_machine)
    }

    /// Describes the risk if a start of this node would complete a quorum only with voters that have
    /// lost their data. They vote for any member, so the leader may lack acknowledged writes.
    pub(super) fn describe_quorum_with_empty_voters(&self) -> Option<String> {
        if self.is_etcd_started() || self.has_serving_peer() {
            return None;
        }

        let voter_count = self.voter_count()?;
        let running =
            self.peers.iter().filter(|it| it.is_listening && self.data_dir_lists_voter(it));
        let (empty, with_data): (Vec<_>, Vec<_>) = running.partition(|it| self.is_empty_voter(it));
        let count_with_data = with_data.len() + 1;

        // A write was acknowledged by a quorum, which may have had none of the members with data.
        let may_all_lack_a_write =
            is_quorum(voter_count.saturating_sub(count_with_data), voter_count);
        let elects_leader = is_quorum(count_with_data + empty.len(), voter_count);
        (may_all_lack_a_write && elects_leader).then(|| {
            let names = join_with_commas(empty.iter().map(|peer| &peer.name));
            format!("a start would form a quorum with {names}, whose data was lost, and could discard acknowledged writes")
        })
    }

    /// Returns whether `peer` has never had a leader, although this node's data shows that it had
    /// one: a member publishes its client URLs through the leader.
    fn is_empty_voter(&self, peer: &Peer) -> bool {
        let had_leader = self.stored_other_voters().into_iter().flatten().any(|voter| {
            have_common_url(&voter.peer_urls, &peer.peer_urls) && !voter.client_urls.is_empty()
        });
        had_leader && peer.peer_port == (PeerPort::Answers { has_cluster_version: false })
    }
}
