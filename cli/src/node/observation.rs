//! All that a node shows at one moment, as plain data. It holds no connection, so tests can record and generate it.

use std::path::PathBuf;

use etcdsnap_engine::{
    ids::{ClusterId, MemberId},
    jobs::{
        node::{Data, Founding, LastRestore, Layout, OldDir, Voter},
        receive::Reading,
    },
};
use serde::{Deserialize, Serialize};

use super::{DroppedDir, Journal};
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
    pub settings: Settings,
    pub faults: Vec<Fault>,
    /// Whether a stop keeps etcd or the kubelet from starting.
    pub is_held: bool,
    /// Whether manifests or units still wait for the end of a start.
    pub has_waiting_clients: bool,
    pub kubelet_runs: Probed<bool>,
    /// The restore that began the WAL, if it ran after the start of the kubelet.
    pub restore_after_kubelet: Probed<Option<LastRestore>>,
    pub control_plane: ControlPlane,
    pub data: Data,
    pub files: Probed<Files>,
    /// Whether etcd serves from a deleted db, which can still be read through its process.
    pub has_deleted_db: bool,
    /// Whether a file with the settings of etcd's unit has changed since its start.
    pub has_newer_settings: bool,
    pub old_dirs: Vec<OldDir>,
    /// The old dirs whose writes the user has given up.
    pub dropped_dirs: Vec<DroppedDir>,
    /// The directories that may contain an old dir, but cannot be listed.
    pub unlisted_dirs: Vec<PathBuf>,
    pub founding: Option<Founding>,
    pub log: Probed<Log>,
    /// How etcd has failed, if it does not serve now.
    pub last_exit: Option<ProcessExit>,
    pub journal: Option<Journal>,
    /// Without one, the highest revision in those of other data dirs. The settings may have named one of them before.
    pub earlier_revision: Option<i64>,
    pub leftovers: Leftovers,
    /// Why the last command could not start something, if the settings are still the same.
    pub last_failure: Option<String>,
    pub last_refusal: Option<LastRefusal>,
    pub inputs: Inputs,
    pub local: Reply,
    pub peers: Vec<Peer>,
    /// The answers of the members of this cluster: one round, or two if the first shows a difference.
    pub rounds: Vec<Vec<Sample>>,
    /// The client URLs of callers that name their members only to a user who signs in.
    pub unidentified: Vec<String>,
    pub client: Client,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    pub name: String,
    pub peer_urls: Vec<String>,
    pub manifest: PathBuf,
    pub data_dir: PathBuf,
    pub log_dir: PathBuf,
    pub staging_dir: PathBuf,
    pub aside_dir: PathBuf,
    pub layout: Layout,
    /// The version of etcd.
    pub release: Option<String>,
    pub quota_bytes: u64,
    /// Whether it is the main store of an API server on this machine, and whether kubeadm made that.
    pub serves_kubernetes: bool,
    pub is_kubeadm: bool,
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
    Busy,
    NotMounted,
    DiskFull,
    /// The next data would not fit.
    NoRoom,
    Runtime,
    Certificate,
    /// The data cannot move.
    Unmovable,
    /// etcd or the kubelet would not start.
    Unstartable,
    /// etcd's user cannot open the present data.
    Owner,
    /// A client of etcd would not come back after a stop.
    Manifest,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ControlPlane {
    pub trouble: Option<Trouble>,
    /// The highest revision that the API server has cached.
    pub revision: Option<i64>,
    pub unchecked: Vec<String>,
}

/// Why no new Pod would run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Trouble {
    pub kind: TroubleKind,
    pub cause: String,
    pub remedy: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TroubleKind {
    /// A manifest is missing or wrong.
    Manifest,
    /// A program does not run or is not ready, which a restart or patience may mend.
    Down,
    /// The API server has seen revisions that etcd no longer has.
    Ahead,
}

/// What the diagnosis of the node's files has found.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Files {
    /// What keeps etcd from starting on them, or from serving them rightly.
    pub damage: Option<String>,
    /// Whether their content is right, even if an owner or a release keeps etcd from starting.
    pub are_sound: bool,
    /// Whether they give a complete state without a backup.
    pub are_enough: bool,
    pub revision: Option<i64>,
    pub keys: Option<u64>,
}

/// What etcd has said in its last run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Log {
    pub reason: String,
    /// Whether a leader has found that this member lacks entries.
    pub lacks_entries: bool,
    /// A file of the settings, and the word in it that etcd has refused.
    pub refused: Option<(PathBuf, String)>,
}

/// What the command of an unfinished journal has left.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Leftovers {
    pub staged: Option<ClusterId>,
    pub has_set_aside: bool,
    /// Whether one of its inputs has another content now.
    pub has_other_input: bool,
}

/// The paths in the request.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Inputs {
    pub contents: Vec<Option<String>>,
    /// Whether the node's own data is among them.
    pub has_own: bool,
    /// When the newest was written.
    pub modified: Option<i64>,
    /// The cluster and the revision of `--from`, and whether it has a `member` at all.
    pub from: Probed<(ClusterId, i64)>,
    pub has_member: bool,
    /// Whether a rename cannot bring it into its place.
    pub must_copy: bool,
}

/// What the commands that `doctor` prints can use.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Client {
    pub has_user: bool,
    pub has_exported_certificates: bool,
    /// The assignments with which etcdctl reaches this node's etcd.
    pub variables: String,
    pub etcdctl: Option<PathBuf>,
    pub has_playbook: bool,
    /// The revision of the snapshot that `doctor` advises, if that has just been saved.
    pub rescued_revision: Option<i64>,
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
    pub details: Option<Details>,
    pub members: Option<Vec<Listed>>,
    pub keys: Option<u64>,
    /// Why this user may not change the members.
    pub denial: Option<String>,
    pub lacks_kubeadm_config: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Details {
    pub version: String,
    pub db_bytes: u64,
    pub used_bytes: u64,
    pub is_leader: bool,
    pub is_learner: bool,
    /// The term, and the index of the last committed entry.
    pub position: (u64, u64),
    pub has_no_space: bool,
    /// The members that the alarm CORRUPT names. With the id 0, the leader could not tell which one differs.
    pub corrupt: Vec<MemberId>,
    /// Under an alarm: the revision of the last compaction, and the hash of the keys.
    pub hash: Option<(i64, u32)>,
}

/// What a member has answered in one round.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Sample {
    pub name: String,
    pub member: MemberId,
    pub reading: Option<Reading>,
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
pub struct Listed {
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
    pub source: Source,
    /// Its client URL.
    pub url: String,
    pub peer_urls: Vec<String>,
    /// Whether its peer port accepts a connection.
    pub is_listening: bool,
    pub reply: Reply,
    pub comparison: Probed<Comparison>,
    /// The same for this node's old dirs.
    #[serde(default)]
    pub dirs: Vec<DirComparison>,
}

/// Who has named a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Source {
    /// This node's etcd, data or settings list it as a voter.
    Voter,
    Journal,
    Flag,
    /// Another peer lists it.
    Cluster,
    /// It has only called this node.
    Caller,
}

/// The history of an old dir beside that of a running cluster or of the next data.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DirComparison {
    pub path: PathBuf,
    pub comparison: Comparison,
}

/// This node's history beside that of a running cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Comparison {
    pub origin: Origin,
    /// The last committed revision of this node.
    pub revision: Option<i64>,
    /// Whether its log goes further than that of a cluster with its id.
    pub is_ahead: bool,
    /// Whether the cluster certainly has one of its writes.
    pub shares_writes: bool,
    /// The number of keys whose last write only this node has, and the first of them.
    pub lacking: u64,
    pub keys: Vec<String>,
    /// The number of keys for which a compaction hides that, and the first of them.
    pub hidden: u64,
    pub hidden_keys: Vec<String>,
    /// Whether neither the db nor the log of this node shows a write.
    pub lacks_history: bool,
    /// Why the cluster's keys could not be read.
    pub unread: Option<String>,
}

/// Where a running cluster comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Origin {
    /// It has the id of this node's data.
    Same,
    /// It was recovered from this node's cluster.
    Recovered,
    /// Somebody chose to go back, after this node's last write.
    Restored,
    /// Somebody chose to go back, but this node may have taken writes since.
    RestoredBefore,
    /// Its id does not show how it relates to this node's data.
    #[default]
    Unmarked,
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

impl Default for Reply {
    fn default() -> Self {
        Self::Silent(ProbeError::Closed)
    }
}

impl Reply {
    pub fn status(&self) -> Option<&MemberStatus> {
        if let Self::Status(status) = self { Some(status) } else { None }
    }

    pub fn with_leader(&self) -> Option<&MemberStatus> {
        self.status().filter(|it| it.has_leader)
    }

    pub fn is_closed(&self) -> bool {
        matches!(self, Self::Silent(ProbeError::Closed))
    }

    pub fn is_learner(&self) -> bool {
        matches!(self, Self::Silent(ProbeError::Learner))
            || self.status().is_some_and(|it| it.details.iter().any(|it| it.is_learner))
    }

    pub fn refused_certificates(&self) -> Option<&str> {
        if let Self::Silent(ProbeError::Certificates(why)) = self { Some(why) } else { None }
    }
}

impl MemberStatus {
    pub fn voters(&self) -> Option<Vec<&Listed>> {
        Some(self.members.as_ref()?.iter().filter(|it| !it.is_learner).collect())
    }

    /// Whether this cluster has that member. Ids alone do not tell: a first node that founds a cluster again gets its old ones.
    pub fn has_member(&self, cluster: Option<ClusterId>, member: Option<MemberId>) -> bool {
        cluster == Some(self.cluster)
            && self.members.as_ref().is_none_or(|all| all.iter().any(|it| Some(it.id) == member))
    }

    /// Whether both count each other.
    pub fn is_in_cluster_with(&self, other: &Self) -> bool {
        self.has_member(Some(other.cluster), Some(other.member))
            && other.has_member(Some(self.cluster), Some(self.member))
            && !self.is_twin_of(other)
    }

    /// Whether both have the same id, but are different servers. Each server publishes its own name and client URLs.
    pub fn is_twin_of(&self, other: &Self) -> bool {
        let own_entry = |status: &Self| {
            status.members.as_ref()?.iter().find(|it| it.id == status.member).cloned()
        };
        self.member == other.member
            && own_entry(self).zip(own_entry(other)).is_some_and(|(own, theirs)| {
                (own.name, own.client_urls) != (theirs.name, theirs.client_urls)
            })
    }
}

impl Sample {
    pub fn has_other_members(&self, other: &Self) -> bool {
        self.members.as_ref().zip(other.members.as_ref()).is_some_and(|(own, theirs)| own != theirs)
    }

    /// Hashes are comparable only between equal releases, and at equal compact revisions.
    pub fn has_other_hash(&self, other: &Self) -> bool {
        self.hash.as_ref().zip(other.hash.as_ref()).is_some_and(|(own, theirs)| {
            (&own.version, own.compact_revision) == (&theirs.version, theirs.compact_revision)
                && own.hash != theirs.hash
        })
    }

    pub fn differs_from(&self, other: &Self) -> bool {
        self.reading.zip(other.reading).is_some_and(|(own, theirs)| own.contradicts(&theirs))
            || self.has_other_members(other)
            || self.has_other_hash(other)
    }
}

impl Peer {
    pub fn runs(&self) -> bool {
        self.is_listening || !self.reply.is_closed()
    }

    /// Why it could not be asked, although it runs.
    pub fn query_error(&self) -> Option<String> {
        let is_hidden = self.is_listening && self.reply.is_closed();
        self.reply.refused_certificates().map(str::to_owned).or(is_hidden
            .then(|| format!("{} is running, but is not listening at {}", self.name, self.url)))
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
pub fn overlap(one: &[String], other: &[String]) -> bool {
    one.iter().any(|url| other.contains(url))
}

/// The host in a URL, with the brackets of an IPv6 address.
pub fn host_of(url: &str) -> Option<&str> {
    Some(url.split_once("://")?.1.rsplit_once(':')?.0)
}
