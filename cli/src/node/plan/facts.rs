//! Derives the facts from an observation that more than one request needs.

use etcdsnap_engine::{
    finding::counted,
    ids::ClusterId,
    internal::node::{Founding, Voter},
    jobs::doctor::Line,
    time::Time,
};

use crate::node::{
    IgnoredDir,
    observation::{
        ControlPlaneTroubleKind, Fault, FaultKind, ListedMember, MemberStatus, Observation, Peer,
        PeerDiscovery, Probed, have_common_url, name_of,
    },
};

pub(super) const EMPTY_CLUSTER_REVISION: i64 = 1;

/// Stands in for an unknown number of voters, so that no group of members counts as a quorum.
pub(super) const UNKNOWN_VOTER_COUNT: usize = usize::MAX;

/// Another voter that has a leader.
#[derive(Clone, Copy)]
pub struct ServingPeer<'o> {
    pub peer: &'o Peer,
    pub status: &'o MemberStatus,
}

/// How close this member's cluster is to losing quorum.
#[derive(Default)]
pub struct QuorumMargin {
    /// The names of the voters that are down. One that runs but could not be queried is not among
    /// them.
    pub unreachable_voters: Vec<String>,
    /// How many more voters can fail without a loss of quorum.
    pub tolerated_failures: usize,
}

/// What has become of the peer URLs under which the member list has this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ListedAddress {
    Current,
    /// The settings advertise other URLs.
    Changed,
    /// The settings still advertise them, but this machine lacks the addresses. NAT looks the same.
    Unassigned,
}

/// A member that runs, but could not be queried.
pub struct FailedQuery<'o> {
    /// The client URL of a peer, or the name of this node.
    pub target: &'o str,
    pub error: String,
}

impl Observation {
    pub fn fault(&self, kind: FaultKind) -> Option<&Fault> {
        self.faults.iter().find(|fault| fault.kind == kind)
    }

    pub fn file_damage(&self) -> Option<&String> {
        self.file_diagnosis.known()?.damage.as_ref()
    }

    pub fn is_kubelet_down(&self) -> bool {
        self.kubelet_runs == Probed::Known(false)
    }

    pub(super) fn has_control_plane_trouble(&self, kind: ControlPlaneTroubleKind) -> bool {
        self.control_plane.trouble.as_ref().is_some_and(|trouble| trouble.kind == kind)
    }

    /// Returns the fresh bootstrap, if clients have written to that cluster since.
    pub fn bootstrap_with_client_writes(&self) -> Option<&Founding> {
        self.fresh_bootstrap.as_ref().filter(|bootstrap| bootstrap.is_used)
    }

    /// Returns the other voters that the data dir lists, or `None` if no file shows them.
    pub(super) fn stored_other_voters(&self) -> Option<&[Voter]> {
        self.data.others.as_deref()
    }

    pub(super) fn gets_node_files(&self) -> bool {
        self.settings.layout.gets_files
    }

    pub(super) fn etcd_minor_version(&self) -> Option<Line> {
        self.settings.etcd_version.as_deref().and_then(Line::of_version)
    }

    /// Returns whether etcd answers and is not held. It need not have a leader.
    pub(super) fn is_etcd_started(&self) -> bool {
        !self.is_kept_stopped
            && (self.local_etcd.status().is_some() || self.local_etcd.is_learner())
    }

    /// Returns whether etcd is started and the kubelet is not down. etcd need not have a leader.
    pub fn is_serving(&self) -> bool {
        self.is_etcd_started() && !self.is_kubelet_down()
    }

    /// Returns the cluster id that etcd reports, or else the one in the WAL.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.local_etcd.status().map(|local| local.cluster).or(self.data.cluster)
    }

    /// Returns the revision from the best source: the running etcd, the diagnosis, or the db alone.
    pub fn revision(&self) -> Option<i64> {
        let served_revision = self.local_etcd.status().map(|local| local.revision);
        let diagnosed_revision = self.file_diagnosis.known().and_then(|files| files.revision);
        served_revision.or(diagnosed_revision).or(self.data.revision)
    }

    /// Counts the voters, including this node, according to etcd or else the data dir.
    pub fn voter_count(&self) -> Option<usize> {
        match self.local_etcd.status().and_then(MemberStatus::voters) {
            Some(voters) => Some(voters.len()),
            None => self.stored_other_voters().map(|other_voters| other_voters.len() + 1),
        }
    }

    /// Returns whether this node is the cluster's only voter, and false if the voters are unknown.
    pub fn is_only_voter(&self) -> bool {
        self.voter_count() == Some(1) && !self.local_etcd.is_learner()
    }

    /// Returns whether etcd has bootstrapped its cluster because it found no data, and not because
    /// somebody wanted a new one.
    pub fn was_bootstrapped_by_accident(&self) -> bool {
        let last_swap = self.last_data_dir_swap.as_ref().filter(|swap| !swap.was_abandoned());
        let has_installed_data = last_swap.is_some_and(|swap| {
            swap.new_cluster_id == self.cluster() && Some(swap.new_revision) <= self.revision()
        });
        if has_installed_data {
            return false;
        }
        if self.settings.is_kubeadm {
            return self.lacks_kubeadm_config() && self.is_only_voter();
        }

        let Some(Founding { follows_old_dir: had_recent_data, .. }) = &self.fresh_bootstrap else {
            return false;
        };
        let has_lost_installed_data =
            last_swap.is_some_and(|swap| self.revision() < Some(swap.new_revision));
        *had_recent_data || (has_lost_installed_data && self.is_unused_bootstrap())
    }

    /// Returns whether the data is known to lack the ConfigMap that `kubeadm init` stores.
    fn lacks_kubeadm_config(&self) -> bool {
        self.local_etcd.status_if_serving().is_some_and(|local| local.lacks_kubeadm_config)
            || self.fresh_bootstrap.as_ref().is_some_and(|bootstrap| bootstrap.lacks_kubeadm_config)
    }

    /// Returns whether etcd has just bootstrapped its cluster, and no client has written to it.
    pub(super) fn is_unused_bootstrap(&self) -> bool {
        self.fresh_bootstrap.as_ref().is_some_and(|bootstrap| !bootstrap.is_used)
    }

    /// Returns whether there is no WAL, and no readable db with a write.
    pub fn has_no_data(&self) -> bool {
        !self.data.has_log && self.data.revision <= Some(EMPTY_CLUSTER_REVISION)
    }

    /// Returns whether the node has no data, or only that of an accidental bootstrap.
    pub fn has_lost_data(&self) -> bool {
        self.has_no_data() || self.was_bootstrapped_by_accident()
    }

    /// Returns whether the node has lost its data, and has no old dir either.
    pub fn has_no_data_anywhere(&self) -> bool {
        self.has_lost_data() && self.relevant_old_dirs().next().is_none()
    }

    /// Returns whether this voter has only bootstrapped. It may have lost writes that it had
    /// acknowledged, and would vote for any other member.
    pub(super) fn is_stopped_empty_voter(&self) -> bool {
        self.data.is_only_bootstrapped && !self.is_etcd_started() && self.voter_count() > Some(1)
    }

    /// Returns the loss of the data that this node served before its cluster of several members was
    /// bootstrapped again, unless the user has accepted it.
    pub(super) fn data_lost_before_bootstrap(&self) -> Option<(IgnoredDir, String)> {
        let served = Time::from_seconds(self.served_before_bootstrap?);
        let bootstrap = self.fresh_bootstrap.as_ref()?.recent_start?;
        let lost_data = IgnoredDir::before_bootstrap(self.cluster(), bootstrap);
        let description = format!(
            "etcd found no data and bootstrapped an empty cluster at {}, although this node served one with the same id at {served}",
            Time::from_seconds(bootstrap)
        );
        (!self.is_only_voter() && !self.ignored_dirs.contains(&lost_data))
            .then_some((lost_data, description))
    }

    /// Returns the peers that are voters and have a leader, in whichever cluster.
    pub fn serving_peers(&self) -> impl Iterator<Item = ServingPeer<'_>> {
        self.peers
            .iter()
            .filter(|peer| !peer.reply.is_learner())
            .filter_map(|peer| Some(ServingPeer { peer, status: peer.reply.status_if_serving()? }))
    }

    pub(super) fn serving_peer_statuses(&self) -> impl Iterator<Item = &MemberStatus> {
        self.serving_peers().map(|serving| serving.status)
    }

    pub(super) fn has_serving_peer(&self) -> bool {
        self.serving_peers().next().is_some()
    }

    /// Returns the serving peers that have this node's cluster id, and are in its member list.
    pub fn serving_cluster_peers(&self) -> impl Iterator<Item = ServingPeer<'_>> {
        self.serving_peers().filter(|serving| {
            Some(serving.status.cluster) == self.cluster() && self.has_in_member_list(serving.peer)
        })
    }

    /// Returns whether etcd lists `peer`. Without its member list, the node's files and settings
    /// decide.
    pub(super) fn has_in_member_list(&self, peer: &Peer) -> bool {
        match self.local_etcd.status().and_then(|local| local.members.as_ref()) {
            Some(members) => {
                members.iter().any(|member| have_common_url(&member.peer_urls, &peer.peer_urls))
            }
            None => peer.discovered_via == PeerDiscovery::LocalVoterList,
        }
    }

    pub(super) fn data_dir_lists_voter(&self, peer: &Peer) -> bool {
        self.data
            .others
            .iter()
            .flatten()
            .any(|voter| have_common_url(&voter.peer_urls, &peer.peer_urls))
    }

    /// Returns whether `peer` has the cluster id of this node's data dir, or is a voter in it.
    pub(super) fn is_in_stored_cluster(&self, peer: &Peer) -> bool {
        let has_same_cluster_id =
            peer.reply.status().is_some_and(|status| Some(status.cluster) == self.data.cluster);
        has_same_cluster_id || self.data_dir_lists_voter(peer)
    }

    /// Returns whether `cluster` has the member whose ids are in this node's data dir.
    pub(super) fn is_member_of(&self, cluster: &MemberStatus) -> bool {
        cluster.has_member(self.data.cluster, self.data.member)
    }

    /// Returns when etcd was restored without a revision bump, if the kubelet has not been
    /// restarted since.
    pub fn restore_unseen_by_kubelet(&self) -> Option<Time> {
        let restore = self.restore_after_kubelet.known()?.as_ref()?;
        let is_unseen = self.settings.serves_kubernetes && restore.is_bumped == Some(false);
        is_unseen.then_some(Time::from_seconds(restore.time.seconds()))
    }

    pub fn listed_address(&self) -> ListedAddress {
        let (listed, advertised) = (&self.data.peer_urls, &self.settings.peer_urls);
        if !self.lacks_listed_address {
            ListedAddress::Current
        } else if have_common_url(listed, advertised) {
            ListedAddress::Unassigned
        } else {
            ListedAddress::Changed
        }
    }

    /// Returns whether this node advertises one of the peer URLs of `member`.
    pub fn has_address_of(&self, member: &ListedMember) -> bool {
        have_common_url(&member.peer_urls, &self.settings.peer_urls)
    }

    /// Returns whether a peer answers as `member` of `cluster`, and has a leader.
    pub(super) fn sees_member_serving(
        &self,
        member: &ListedMember,
        cluster: &MemberStatus,
    ) -> bool {
        self.peers
            .iter()
            .filter_map(|peer| peer.reply.status_if_serving())
            .any(|status| status.member == member.id && status.is_in_cluster_with(cluster))
    }

    pub(super) fn peer_at_address_of(&self, member: &ListedMember) -> Option<&Peer> {
        self.peers.iter().find(|peer| have_common_url(&peer.peer_urls, &member.peer_urls))
    }

    /// Finds the unreachable voters of this node's cluster. Returns `None` if etcd has no leader,
    /// or the voters are unknown.
    pub fn quorum_margin(&self) -> Option<QuorumMargin> {
        let local = self.local_etcd.status_if_serving()?;

        let mut other_voter_count: usize = 0;
        let mut unreachable_voters = Vec::new();
        let mut count_voter = |name: String, peer_urls: &[String]| {
            other_voter_count += 1;
            if !self.may_member_run_at(peer_urls, local) {
                unreachable_voters.push(name);
            }
        };

        if let Some(voters) = local.voters() {
            for voter in voters.iter().filter(|voter| voter.id != local.member) {
                count_voter(voter.name.clone(), &voter.peer_urls);
            }
        } else {
            for voter in self.stored_other_voters()? {
                count_voter(name_of(voter), &voter.peer_urls);
            }
        }

        let tolerated_failures = (other_voter_count / 2).saturating_sub(unreachable_voters.len());
        Some(QuorumMargin { unreachable_voters, tolerated_failures })
    }

    /// Returns whether a peer at `peer_urls` serves the cluster of `local`, or runs but could not
    /// be queried.
    fn may_member_run_at(&self, peer_urls: &[String], local: &MemberStatus) -> bool {
        let mut peers_at_urls =
            self.peers.iter().filter(|peer| have_common_url(&peer.peer_urls, peer_urls));
        peers_at_urls.any(|peer| {
            peer.query_error().is_some()
                || peer
                    .reply
                    .status_if_serving()
                    .is_some_and(|status| status.is_in_cluster_with(local))
        })
    }

    pub fn failed_queries(&self) -> Vec<FailedQuery<'_>> {
        let mut failures = Vec::new();
        if let Some(tls_error) = self.local_etcd.certificate_error() {
            failures.push(FailedQuery { target: &self.settings.name, error: tls_error.to_owned() });
        }

        for peer in &self.peers {
            if let Some(error) = peer.query_error() {
                failures.push(FailedQuery { target: &peer.client_url, error });
            }
        }
        failures
    }

    pub(super) fn describe_data(&self) -> String {
        if !self.data.has_db && !self.data.has_log {
            return "nothing, because this node has no data".to_owned();
        }

        let cluster = match self.cluster() {
            Some(id) => format!("cluster {id}"),
            None => "an unknown cluster".to_owned(),
        };
        let revision = match self.revision() {
            Some(revision) => format!("revision {revision}"),
            None => "an unknown revision".to_owned(),
        };
        let served_key_count = self.local_etcd.status().and_then(|local| local.keys);
        let key_count = served_key_count.or_else(|| self.file_diagnosis.known()?.keys);

        format!("{cluster}, {revision}, {}", describe_key_count(key_count))
    }
}

impl ServingPeer<'_> {
    /// Returns whether this peer is known only because it has connected to this node. Such a peer
    /// is not examined fully. `doctor` advises a command that names it with `--endpoints`, and that
    /// command makes the remaining checks.
    pub(super) fn is_only_caller(&self) -> bool {
        self.peer.discovered_via == PeerDiscovery::IncomingConnection
    }
}

impl MemberStatus {
    pub fn describe(&self) -> String {
        let keys = describe_key_count(self.keys);
        format!("cluster {} at {}, revision {}, {keys}", self.cluster, self.url, self.revision)
    }

    /// Returns whether this member may open its db again by its path to send a snapshot, as earlier
    /// releases of bbolt do. If that db was deleted or replaced, it sends nothing, or the pages of
    /// the other file.
    pub fn sends_snapshot_by_path(&self) -> bool {
        const MIN_SAFE_VERSION: &[u32] = &[3, 6, 16];

        let version = self.details.as_ref().map_or("", |details| &details.version);
        version_numbers(version).as_slice() < MIN_SAFE_VERSION
    }

    pub(super) fn is_single_member_cluster(&self) -> bool {
        self.members.as_ref().is_some_and(|members| members.len() == 1)
    }
}

impl ListedMember {
    pub(super) fn describe(&self) -> String {
        let urls = self.peer_urls.join(",");
        let is_unnamed = self.name == urls;
        if is_unnamed {
            format!("a member at {urls} that has never started")
        } else {
            format!("{} at {urls}", self.name)
        }
    }
}

fn describe_key_count(count: Option<u64>) -> String {
    count.map_or("an unknown number of keys".to_owned(), |count| counted(count, "key", "keys"))
}

/// Parses the leading numbers of a version. Unlike the text, they put 3.10 after 3.9.
pub(super) fn version_numbers(version: &str) -> Vec<u32> {
    version.split('.').map_while(|number| number.parse().ok()).collect()
}

pub(super) fn is_quorum(member_count: usize, voter_count: usize) -> bool {
    2 * member_count > voter_count
}

pub(super) fn join_with_commas<'n>(names: impl IntoIterator<Item = &'n String>) -> String {
    Vec::from_iter(names.into_iter().map(String::as_str)).join(", ")
}
