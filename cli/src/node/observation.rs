//! All that a node shows at one moment, as plain data. It holds no connection, so tests can record and generate it.
//!
//! Recorded observations fix the serialised names, and have each pair of values as an array.

use std::path::PathBuf;

use etcdsnap_engine::{
    ids::{ClusterId, MemberId},
    internal::{
        node::{Data, Founding, LastRestore, Layout, OldDir, Voter},
        receive::Reading,
        url::HostPort,
    },
};
use serde::{Deserialize, Serialize};

use super::{IgnoredDir, Journal};
pub use super::{process_exit::ProcessExit, refusal::LastRefusal};
use crate::live::ProbeError;

/// The result of a probe. One that failed is neither a yes nor a no.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum Probed<T> {
    Known(T),
    Unknown(String),
    /// The request does not depend on it.
    #[default]
    Skipped,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Observation {
    /// In Unix seconds.
    pub now: i64,
    pub settings: NodeSettings,
    pub faults: Vec<Fault>,
    /// Whether a stop keeps etcd or the kubelet from starting.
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
    /// Only examined if the data dir lacks a file that the running etcd uses.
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
    #[serde(rename = "founding")]
    pub fresh_bootstrap: Option<Founding>,
    #[serde(rename = "log")]
    pub etcd_log: Probed<EtcdLogFindings>,
    /// How etcd has failed, if it does not serve now.
    pub last_exit: Option<ProcessExit>,
    #[serde(rename = "journal")]
    pub last_data_dir_swap: Option<Journal>,
    /// Without one, the highest revision in those of other data dirs. The settings may have named one of them before.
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
    /// The answers of the members of this cluster: one round, or two if the first shows a difference.
    #[serde(rename = "rounds")]
    pub poll_rounds: Vec<Vec<PolledMember>>,
    /// The client URLs of callers that name their members only to a user who signs in.
    #[serde(rename = "unidentified")]
    pub unidentified_peer_urls: Vec<String>,
    pub client: ClientEnvironment,
}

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
    /// Whether it is the main store of an API server on this machine, and whether kubeadm made that.
    pub serves_kubernetes: bool,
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
    /// The db can still be read through etcd's process.
    Deleted,
    /// The same for a db that was moved, or that lies beneath a mount.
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

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Place {
    pub dir: PathBuf,
    pub is_in_memory: bool,
}

/// One of several states that contradict each other, and the command that continues with it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Alternative {
    pub keeps: String,
    pub command: String,
}

/// Something on the machine that would fail a command.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Fault {
    pub kind: FaultKind,
    /// With what a person must do, unless there is a `remedy` for a shell.
    pub cause: String,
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

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ControlPlane {
    pub trouble: Option<ControlPlaneTrouble>,
    /// The highest revision that the API server has cached.
    pub revision: Option<i64>,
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
    /// What keeps etcd from starting on them, or from serving them rightly.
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

/// What etcd has said in its last run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct EtcdLogFindings {
    pub reason: String,
    /// Whether a leader has found that this member lacks entries.
    pub lacks_entries: bool,
    #[serde(rename = "refused")]
    pub rejected_setting: Option<RejectedSetting>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(into = "(PathBuf, String)")]
pub struct RejectedSetting {
    pub config_file: PathBuf,
    pub setting: String,
}

/// What the command of an unfinished journal has left.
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

/// The paths in the request.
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
    /// Whether a rename cannot bring it into its place.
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

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Reply {
    Status(Box<MemberStatus>),
    Silent(ProbeError),
}

/// What a member answers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MemberStatus {
    pub url: String,
    pub cluster: ClusterId,
    pub member: MemberId,
    pub revision: i64,
    /// Whether a majority has just confirmed its leader.
    pub has_leader: bool,
    /// `None` if it tells these only to a user who signs in.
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
    /// The members that the alarm CORRUPT names. With the id 0, the leader could not tell which one differs.
    #[serde(rename = "corrupt")]
    pub corrupt_alarm_members: Vec<MemberId>,
    /// Only queried under an alarm.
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
    /// Only a small db is hashed, up to the lowest revision in the round.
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
    /// Or its peer URL, if it has never started.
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
    pub reply: Reply,
    #[serde(rename = "comparison")]
    pub local_data_comparison: Probed<WriteComparison>,
    /// The same for this node's old dirs.
    #[serde(rename = "dirs", default)]
    pub old_dir_comparisons: Vec<DirComparison>,
}

/// Who has named a peer.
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
    /// It has only called this node.
    #[serde(rename = "Caller")]
    IncomingConnection,
}

/// The history of an old dir beside that of a running cluster or of the next data.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DirComparison {
    pub path: PathBuf,
    pub comparison: WriteComparison,
}

/// This node's history beside that of a running cluster.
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
    /// The number of keys whose last write only this node has, and the first of them.
    #[serde(rename = "lacking")]
    pub local_only_key_count: u64,
    #[serde(rename = "keys")]
    pub local_only_keys: Vec<String>,
    /// The number of keys for which a compaction hides that, and the first of them.
    #[serde(rename = "hidden")]
    pub compacted_key_count: u64,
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
    /// Somebody chose to go back, after this node's last write.
    #[serde(rename = "Restored")]
    RestoredAfterLocalWrites,
    /// Somebody chose to go back, but this node may have taken writes since.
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

    /// Whether this cluster has that member. Ids alone do not tell: a first node that founds a cluster again gets its old ones.
    pub fn has_member(&self, cluster: Option<ClusterId>, member: Option<MemberId>) -> bool {
        cluster == Some(self.cluster)
            && self
                .members
                .as_ref()
                .is_none_or(|members| members.iter().any(|listed| Some(listed.id) == member))
    }

    /// Whether both count each other.
    pub fn is_in_cluster_with(&self, other: &Self) -> bool {
        self.has_member(Some(other.cluster), Some(other.member))
            && other.has_member(Some(self.cluster), Some(self.member))
            && !self.is_other_server_with_same_id(other)
    }

    /// Whether both have the same id, but are different servers. Each server publishes its own name and client URLs.
    pub fn is_other_server_with_same_id(&self, other: &Self) -> bool {
        let Some(ours) = self.own_member_list_entry() else { return false };
        let Some(theirs) = other.own_member_list_entry() else { return false };
        ours.id == theirs.id && (ours.name != theirs.name || ours.client_urls != theirs.client_urls)
    }

    fn own_member_list_entry(&self) -> Option<&ListedMember> {
        self.members.as_ref()?.iter().find(|listed| listed.id == self.member)
    }
}

impl PolledMember {
    pub fn has_different_member_list(&self, other: &Self) -> bool {
        self.members.is_some() && other.members.is_some() && self.members != other.members
    }

    /// Hashes are comparable only between equal releases, and at equal compact revisions.
    pub fn has_different_hash(&self, other: &Self) -> bool {
        let Some(ours) = &self.hash else { return false };
        let Some(theirs) = &other.hash else { return false };

        let are_comparable =
            ours.version == theirs.version && ours.compact_revision == theirs.compact_revision;
        are_comparable && ours.hash != theirs.hash
    }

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

    /// Why it could not be asked, although it runs.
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

/// The name of a voter. One that has never started has none, and is known by its peer URL.
pub fn name_of(voter: &Voter) -> String {
    let is_unnamed = voter.id.is_some_and(|id| voter.name == id.to_string());
    match voter.peer_urls.first() {
        Some(url) if is_unnamed => url.clone(),
        _ => voter.name.clone(),
    }
}

/// Whether two lists of URLs have one in common.
pub fn have_common_url(one: &[String], other: &[String]) -> bool {
    one.iter().any(|url| other.contains(url))
}

/// The host in a URL, with the brackets of an IPv6 address.
pub fn host_of(url: &str) -> Option<&str> {
    HostPort::of_url(url).map(|address| address.host)
}
