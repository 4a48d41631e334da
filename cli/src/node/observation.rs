//! Describes the state of a node at one moment, as plain data. An observation holds no connection,
//! so tests can record and generate it.
//!
//! Recorded observations fix the serialised names, and have each pair of values as an array.

use std::path::PathBuf;

use etcdsnap_engine::{
    ids::{ClusterId, MemberId},
    internal::{
        node::{Data, Founding, LastRestore, OldDir, Voter},
        receive::Reading,
        url::HostPort,
    },
};
use serde::{Deserialize, Serialize};

use super::{IgnoredDir, Journal, Layout};
pub use super::{process_exit::ProcessExit, refusal::LastRefusal};
use crate::live::{PeerPort, ProbeError};

/// The result of a probe. A failed probe must count neither as a yes nor as a no.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum Probed<T> {
    Known(T),
    /// The probe has failed with this error.
    Unknown(String),
    /// The request does not depend on it.
    #[default]
    Skipped,
}

/// All that the planner knows about a node and its cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Observation {
    /// The time of the observation, in Unix seconds.
    pub now: i64,
    pub settings: NodeSettings,
    pub faults: Vec<Fault>,
    /// Whether a hold keeps etcd or the kubelet from starting.
    #[serde(rename = "is_held")]
    pub is_kept_stopped: bool,
    /// Whether manifests or units still wait for the end of a start.
    #[serde(rename = "has_waiting_clients")]
    pub has_pods_or_units_awaiting_start: bool,
    pub kubelet_runs: Probed<bool>,
    /// The restore that began the WAL, if it ran after the start of the kubelet.
    pub restore_after_kubelet: Probed<Option<LastRestore>>,
    pub control_plane: ControlPlane,
    pub data: Data,
    #[serde(rename = "files")]
    pub file_diagnosis: Probed<FileDiagnosis>,
    pub served_db: ServedDb,
    /// This is only filled in if the data dir lacks a file that the running etcd uses.
    pub rescue: Rescue,
    /// Whether this machine lacks every address under which the member list has this member.
    pub lacks_listed_address: bool,
    /// Whether a file with the settings of etcd's unit has changed since its start.
    #[serde(rename = "has_newer_settings")]
    pub settings_changed_since_etcd_start: bool,
    pub old_dirs: Vec<OldDir>,
    /// The old dirs whose writes the user has given up.
    #[serde(rename = "dropped_dirs")]
    pub ignored_dirs: Vec<IgnoredDir>,
    /// The directories that may contain an old dir.
    #[serde(rename = "unlisted_dirs")]
    pub unlistable_dirs: Vec<PathBuf>,
    /// This is set if etcd has bootstrapped its cluster on an empty data dir, and the WAL is still
    /// in its first segment.
    #[serde(rename = "founding")]
    pub fresh_bootstrap: Option<Founding>,
    /// When this node last started to serve a cluster with the same id, if that was before the fresh
    /// bootstrap and in the same directory. The time is in Unix seconds.
    pub served_before_bootstrap: Option<i64>,
    #[serde(rename = "log")]
    pub etcd_log: Probed<EtcdLogFindings>,
    /// How etcd has failed, if it does not serve now.
    pub last_exit: Option<ProcessExit>,
    #[serde(rename = "journal")]
    pub last_data_dir_swap: Option<Journal>,
    /// If this data dir has no journal, the highest revision in the journals of other data dirs.
    /// The settings may have named one of them before.
    pub earlier_revision: Option<i64>,
    #[serde(rename = "leftovers")]
    pub unfinished_swap: UnfinishedSwap,
    /// Why the last command could not start something, if the settings are still the same.
    #[serde(rename = "last_failure")]
    pub last_start_failure: Option<String>,
    pub last_refusal: Option<LastRefusal>,
    pub inputs: InputFacts,
    #[serde(rename = "local")]
    pub local_etcd: Reply,
    pub peers: Vec<Peer>,
    /// The answers of the members of this cluster: one round, or two if the first shows a
    /// difference.
    #[serde(rename = "rounds")]
    pub poll_rounds: Vec<Vec<PolledMember>>,
    /// The client URLs of machines that have connected to this node, but show their member list
    /// only to a user who signs in.
    #[serde(rename = "unidentified")]
    pub unidentified_peer_urls: Vec<String>,
    pub client: ClientEnvironment,
}

/// How this node's etcd is configured.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeSettings {
    pub name: String,
    pub peer_urls: Vec<String>,
    pub manifest: PathBuf,
    pub data_dir: PathBuf,
    #[serde(rename = "log_dir")]
    pub wal_dir: PathBuf,
    pub staging_dir: PathBuf,
    #[serde(rename = "aside_dir")]
    pub dir_for_old_data: PathBuf,
    pub layout: Layout,
    #[serde(rename = "release")]
    pub etcd_version: Option<String>,
    pub quota_bytes: u64,
    /// Whether this etcd is the main store of an API server on this machine.
    pub serves_kubernetes: bool,
    /// Whether it is that store, and kubeadm has written its manifest.
    pub is_kubeadm: bool,
}

/// Where the running etcd keeps the data that it serves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServedDb {
    /// This is also the value if etcd does not run.
    #[default]
    InDataDir,
    /// etcd has locked the db in its data dir, but that file stays behind the served revision.
    AheadOfFile,
    /// The db was deleted, but can still be read through etcd's process.
    Deleted,
    /// The db was moved or lies beneath a mount, but can be read through etcd's process.
    Hidden,
    /// etcd does not use the db in its data dir, and its process was not found.
    NotFound,
}

/// What it takes to save the data that etcd serves from outside its data dir.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Rescue {
    /// The link in `/proc` to that db.
    pub db_link: Option<PathBuf>,
    /// The directory that has the snapshot which `doctor` advises, or else one with room for it.
    pub place: Option<Place>,
    /// The revision of that snapshot, if it has just been saved.
    pub snapshot_revision: Option<i64>,
    pub is_data_dir_full: bool,
}

/// A directory in which a copy of the db can be saved.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Place {
    pub dir: PathBuf,
    pub is_in_memory: bool,
}

/// One of several states that contradict each other, and the command that continues with it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Alternative {
    /// A description of the data that the command keeps.
    pub keeps: String,
    pub command: String,
}

/// Something on the machine that would fail a command.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Fault {
    pub kind: FaultKind,
    /// What is wrong. If there is no `remedy`, this also says what the user must do.
    pub cause: String,
    /// A shell command that fixes the fault.
    pub remedy: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FaultKind {
    #[serde(rename = "Busy")]
    OtherCommandRunning,
    NotMounted,
    DiskFull,
    #[serde(rename = "NoRoom")]
    NoRoomForNewData,
    #[serde(rename = "Runtime")]
    ContainerRuntime,
    Certificate,
    #[serde(rename = "Unmovable")]
    DataDirUnmovable,
    /// etcd or the kubelet would not start.
    #[serde(rename = "Unstartable")]
    UnitCannotStart,
    /// etcd's user cannot open the present data.
    #[serde(rename = "Owner")]
    WrongDataOwner,
    /// A client of etcd would not come back after a stop.
    #[serde(rename = "Manifest")]
    BrokenControlPlaneManifest,
}

/// The result of checking this node's Kubernetes control plane.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ControlPlane {
    pub trouble: Option<ControlPlaneTrouble>,
    /// The highest revision that the API server has cached.
    pub revision: Option<i64>,
    /// A message for each part that could not be checked.
    pub unchecked: Vec<String>,
}

/// Why no new Pod would run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ControlPlaneTrouble {
    pub kind: ControlPlaneTroubleKind,
    pub cause: String,
    pub remedy: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ControlPlaneTroubleKind {
    /// A manifest is missing or wrong.
    #[serde(rename = "Manifest")]
    BadManifest,
    /// A program does not run or is not ready, which a restart or patience may mend.
    #[serde(rename = "Down")]
    ComponentDown,
    /// The API server has seen revisions that etcd no longer has.
    #[serde(rename = "Ahead")]
    ApiServerAheadOfEtcd,
}

/// What the diagnosis of the node's files has found.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FileDiagnosis {
    /// What keeps etcd from starting on the files, or from serving correct data.
    pub damage: Option<String>,
    /// Whether their content is right, even if an owner or a release keeps etcd from starting.
    #[serde(rename = "are_sound")]
    pub is_content_intact: bool,
    /// Whether they give a complete state without a backup.
    #[serde(rename = "are_enough")]
    pub is_recoverable_without_backup: bool,
    pub revision: Option<i64>,
    pub keys: Option<u64>,
}

/// What the log of etcd's last run shows.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct EtcdLogFindings {
    /// The fatal message, or else the last one.
    pub reason: String,
    /// Whether a leader has found that this member lacks entries.
    pub lacks_entries: bool,
    #[serde(rename = "refused")]
    pub rejected_setting: Option<RejectedSetting>,
}

/// A flag or value that etcd has rejected, and the file that contains it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(into = "(PathBuf, String)")]
pub struct RejectedSetting {
    pub config_file: PathBuf,
    pub setting: String,
}

/// What the command of an unfinished journal has left on disk.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct UnfinishedSwap {
    #[serde(rename = "staged")]
    pub staged_cluster_id: Option<ClusterId>,
    #[serde(rename = "has_set_aside")]
    pub is_old_data_still_moved_away: bool,
    #[serde(rename = "has_other_input")]
    pub has_input_file_changed: bool,
}

/// What is known about the paths in the request.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct InputFacts {
    #[serde(rename = "contents")]
    pub fingerprints: Vec<Option<String>>,
    /// Whether the node's own data is among them.
    #[serde(rename = "has_own")]
    pub includes_own_data_dir: bool,
    #[serde(rename = "modified")]
    pub newest_write_time: Option<i64>,
    /// The data dir that `--from` names.
    #[serde(rename = "from")]
    pub source_dir: Probed<ClusterRevision>,
    #[serde(rename = "has_member")]
    pub source_has_member_dir: bool,
    /// Whether that data dir must be copied, because a rename cannot move it into place.
    #[serde(rename = "must_copy")]
    pub must_copy_to_staging_dir: bool,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(into = "(ClusterId, i64)")]
pub struct ClusterRevision {
    pub cluster_id: ClusterId,
    pub revision: i64,
}

/// What the commands that `doctor` prints can use.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientEnvironment {
    pub has_user: bool,
    pub has_exported_certificates: bool,
    /// The assignments with which etcdctl reaches this node's etcd.
    #[serde(rename = "variables")]
    pub etcdctl_env_vars: String,
    pub etcdctl: Option<PathBuf>,
    pub has_playbook: bool,
}

/// The status of a member, or why it gave none.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Reply {
    Status(Box<MemberStatus>),
    Silent(ProbeError),
}

/// What a member reports about itself and its cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MemberStatus {
    pub url: String,
    pub cluster: ClusterId,
    pub member: MemberId,
    pub revision: i64,
    /// Whether a majority has just confirmed its leader.
    pub has_leader: bool,
    /// This is `None` if the member gives its status only to a user who signs in.
    pub details: Option<StatusDetails>,
    pub members: Option<Vec<ListedMember>>,
    pub keys: Option<u64>,
    /// Why this user may not change the members.
    #[serde(rename = "denial")]
    pub permission_error: Option<String>,
    pub lacks_kubeadm_config: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StatusDetails {
    pub version: String,
    pub db_bytes: u64,
    pub used_bytes: u64,
    pub is_leader: bool,
    pub is_learner: bool,
    #[serde(rename = "position")]
    pub raft: RaftProgress,
    #[serde(rename = "has_no_space")]
    pub has_nospace_alarm: bool,
    /// The members that the alarm CORRUPT names. With the id 0, the leader could not tell which one
    /// differs.
    #[serde(rename = "corrupt")]
    pub corrupt_alarm_members: Vec<MemberId>,
    /// The result of HashKV, which is only queried under an alarm.
    pub hash: Option<HashSinceCompaction>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(into = "(u64, u64)")]
pub struct RaftProgress {
    pub term: u64,
    pub committed_index: u64,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(into = "(i64, u32)")]
pub struct HashSinceCompaction {
    pub compact_revision: i64,
    pub key_hash: u32,
}

/// What a member has answered in one round.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PolledMember {
    pub name: String,
    pub member: MemberId,
    #[serde(rename = "reading")]
    pub revision_at_index: Option<Reading>,
    /// The ids in its member list, in ascending order.
    pub members: Option<Vec<MemberId>>,
    /// The hash up to the lowest revision in the round. Only a small db is hashed.
    pub hash: Option<KeyHash>,
}

/// An answer to HashKV.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyHash {
    /// The release of etcd that computed it.
    pub version: String,
    pub compact_revision: i64,
    pub hash: u32,
}

/// A member in the list of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedMember {
    pub id: MemberId,
    /// Its name, or its peer URLs if it has never started.
    pub name: String,
    pub peer_urls: Vec<String>,
    pub client_urls: Vec<String>,
    pub is_learner: bool,
}

/// Another machine that has, or had, a member.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Peer {
    pub name: String,
    #[serde(rename = "source")]
    pub discovered_via: PeerDiscovery,
    /// Its client URL.
    #[serde(rename = "url")]
    pub client_url: String,
    pub peer_urls: Vec<String>,
    /// Whether its peer port accepts a connection.
    pub is_listening: bool,
    /// This is only probed while this node's etcd has no leader.
    #[serde(default)]
    pub peer_port: PeerPort,
    pub reply: Reply,
    /// What is wrong with the snapshot that it would send to a new member.
    #[serde(default)]
    pub snapshot_fault: Probed<Option<String>>,
    /// The comparison of this node's current data with the peer's cluster.
    #[serde(rename = "comparison")]
    pub local_data_comparison: Probed<WriteComparison>,
    /// The comparisons of this node's old dirs with the peer's cluster.
    #[serde(rename = "dirs", default)]
    pub old_dir_comparisons: Vec<DirComparison>,
}

/// How this node has learned of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerDiscovery {
    /// This node's etcd, data or settings list it as a voter.
    #[serde(rename = "Voter")]
    LocalVoterList,
    #[serde(rename = "Journal")]
    SwapJournal,
    #[serde(rename = "Flag")]
    EndpointsFlag,
    /// Another peer lists it.
    #[serde(rename = "Cluster")]
    PeerMemberList,
    /// It has only connected to this node's peer port.
    #[serde(rename = "Caller")]
    IncomingConnection,
}

/// The comparison of an old dir with a running cluster, or with the new data.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DirComparison {
    pub path: PathBuf,
    pub comparison: WriteComparison,
}

/// Which of the last writes in a local data dir a running cluster has. The new data of `--apply`
/// can take the place of that cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct WriteComparison {
    #[serde(rename = "origin")]
    pub cluster_origin: ClusterOrigin,
    /// The last committed revision of this node.
    #[serde(rename = "revision")]
    pub local_revision: Option<i64>,
    /// Whether its log goes further than that of a cluster with its id.
    #[serde(rename = "is_ahead")]
    pub is_local_log_ahead: bool,
    /// Whether the cluster certainly has one of its writes.
    #[serde(rename = "shares_writes")]
    pub cluster_has_some_local_write: bool,
    /// The number of keys whose last write only this node has.
    #[serde(rename = "lacking")]
    pub local_only_key_count: u64,
    /// The first few of those keys.
    #[serde(rename = "keys")]
    pub local_only_keys: Vec<String>,
    /// The number of keys for which that is unknown, usually because the cluster has compacted its
    /// history.
    #[serde(rename = "hidden")]
    pub compacted_key_count: u64,
    /// The first few of those keys.
    #[serde(rename = "hidden_keys")]
    pub compacted_keys: Vec<String>,
    /// Whether neither the db nor the log of this node shows a write.
    #[serde(rename = "lacks_history")]
    pub is_local_history_unreadable: bool,
    /// Why the cluster's keys could not be read.
    #[serde(rename = "unread")]
    pub cluster_read_error: Option<String>,
}

/// Where a running cluster comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClusterOrigin {
    /// It has the id of this node's data.
    #[serde(rename = "Same")]
    SameAsLocal,
    /// It was recovered from this node's cluster.
    #[serde(rename = "Recovered")]
    RecoveredFromLocalCluster,
    /// It is a deliberate rollback, which was made after this node's last write.
    #[serde(rename = "Restored")]
    RestoredAfterLocalWrites,
    /// It is a deliberate rollback, but this node may have taken writes since.
    #[serde(rename = "RestoredBefore")]
    RestoredMaybeBeforeLocalWrites,
    /// Its id does not show how it relates to this node's data.
    #[default]
    #[serde(rename = "Unmarked")]
    Unknown,
}

impl ServedDb {
    pub fn is_in_data_dir(self) -> bool {
        matches!(self, Self::InDataDir | Self::AheadOfFile)
    }
}

impl<T> Probed<T> {
    pub fn known(&self) -> Option<&T> {
        if let Self::Known(known) = self { Some(known) } else { None }
    }
}

impl<T> From<anyhow::Result<T>> for Probed<T> {
    fn from(result: anyhow::Result<T>) -> Self {
        result.map_or_else(|error| Self::Unknown(crate::exit::sentence(&error)), Self::Known)
    }
}

impl From<RejectedSetting> for (PathBuf, String) {
    fn from(rejected: RejectedSetting) -> Self {
        (rejected.config_file, rejected.setting)
    }
}

impl From<ClusterRevision> for (ClusterId, i64) {
    fn from(data: ClusterRevision) -> Self {
        (data.cluster_id, data.revision)
    }
}

impl From<RaftProgress> for (u64, u64) {
    fn from(raft: RaftProgress) -> Self {
        (raft.term, raft.committed_index)
    }
}

impl From<HashSinceCompaction> for (i64, u32) {
    fn from(hash: HashSinceCompaction) -> Self {
        (hash.compact_revision, hash.key_hash)
    }
}

impl Default for Reply {
    fn default() -> Self {
        Self::Silent(ProbeError::Closed)
    }
}

impl Reply {
    pub fn status(&self) -> Option<&MemberStatus> {
        if let Self::Status(status) = self { Some(status) } else { None }
    }

    /// Returns the status if the member has a leader.
    pub fn status_if_serving(&self) -> Option<&MemberStatus> {
        self.status().filter(|status| status.has_leader)
    }

    pub fn is_port_closed(&self) -> bool {
        matches!(self, Self::Silent(ProbeError::Closed))
    }

    pub fn is_learner(&self) -> bool {
        let details = self.status().and_then(|status| status.details.as_ref());
        matches!(self, Self::Silent(ProbeError::Learner))
            || details.is_some_and(|details| details.is_learner)
    }

    pub fn certificate_error(&self) -> Option<&str> {
        if let Self::Silent(ProbeError::Certificates(why)) = self { Some(why) } else { None }
    }
}

impl MemberStatus {
    pub fn voters(&self) -> Option<Vec<&ListedMember>> {
        Some(self.members.as_ref()?.iter().filter(|member| !member.is_learner).collect())
    }

    /// Returns whether this cluster has that id and lists that member, or does not show its list.
    /// The cluster id alone is not enough: a first node that bootstraps again gets its old ids.
    pub fn has_member(&self, cluster: Option<ClusterId>, member: Option<MemberId>) -> bool {
        cluster == Some(self.cluster)
            && self
                .members
                .as_ref()
                .is_none_or(|members| members.iter().any(|listed| Some(listed.id) == member))
    }

    /// Returns whether both servers list each other as members, and are not duplicates.
    pub fn is_in_cluster_with(&self, other: &Self) -> bool {
        self.has_member(Some(other.cluster), Some(other.member))
            && other.has_member(Some(self.cluster), Some(self.member))
            && !self.is_duplicate_of(other)
    }

    /// Returns whether this is the server `contact` or another member of its cluster. A server that
    /// is missing from its own member list is only recognised by its URL.
    pub fn is_reached_through(&self, contact: &Self) -> bool {
        self.is_in_cluster_with(contact) || self.url == contact.url
    }

    /// Returns whether both have the same member id, but are different servers. Each server
    /// publishes its own name and client URLs.
    pub fn is_duplicate_of(&self, other: &Self) -> bool {
        let Some(ours) = self.own_entry() else { return false };
        let Some(theirs) = other.own_entry() else { return false };
        ours.id == theirs.id && (ours.name != theirs.name || ours.client_urls != theirs.client_urls)
    }

    fn own_entry(&self) -> Option<&ListedMember> {
        self.members.as_ref()?.iter().find(|listed| listed.id == self.member)
    }
}

impl PolledMember {
    pub fn has_different_member_list(&self, other: &Self) -> bool {
        self.members.is_some() && other.members.is_some() && self.members != other.members
    }

    /// Returns whether the hashes are known to differ. They are comparable only between equal
    /// releases, and at equal compact revisions.
    pub fn has_different_hash(&self, other: &Self) -> bool {
        let Some(ours) = &self.hash else { return false };
        let Some(theirs) = &other.hash else { return false };

        let are_comparable =
            ours.version == theirs.version && ours.compact_revision == theirs.compact_revision;
        are_comparable && ours.hash != theirs.hash
    }

    /// Returns whether the revisions, the member lists or the hashes contradict each other.
    pub fn differs_from(&self, other: &Self) -> bool {
        self.revision_at_index
            .zip(other.revision_at_index)
            .is_some_and(|(own, theirs)| own.contradicts(&theirs))
            || self.has_different_member_list(other)
            || self.has_different_hash(other)
    }
}

impl Peer {
    pub fn is_running(&self) -> bool {
        self.is_listening || !self.reply.is_port_closed()
    }

    /// Returns why the peer could not be queried, although it runs.
    pub fn query_error(&self) -> Option<String> {
        if let Some(tls_error) = self.reply.certificate_error() {
            return Some(tls_error.to_owned());
        }

        let is_only_peer_port_open = self.is_listening && self.reply.is_port_closed();
        is_only_peer_port_open.then(|| {
            format!("{} is running, but is not listening at {}", self.name, self.client_url)
        })
    }
}

/// Returns the name of a voter, or its peer URL if it has never started and so has none.
pub fn name_of(voter: &Voter) -> String {
    let is_unnamed = voter.id.is_some_and(|id| voter.name == id.to_string());
    match voter.peer_urls.first() {
        Some(url) if is_unnamed => url.clone(),
        _ => voter.name.clone(),
    }
}

/// Returns whether two lists of URLs have one in common.
pub fn have_common_url(one: &[String], other: &[String]) -> bool {
    one.iter().any(|url| other.contains(url))
}

/// Returns the host in a URL, with the brackets of an IPv6 address.
pub fn host_of(url: &str) -> Option<&str> {
    HostPort::of_url(url).map(|address| address.host)
}
