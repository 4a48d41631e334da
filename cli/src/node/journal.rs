//! Records the progress of the last swap of a data dir. The file lies outside that directory, so
//! that it survives a wipe.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, ensure};
use etcdsnap_engine::{ids::ClusterId, internal::edited, internal::node::Node, time::Time};
use serde::{Deserialize, Serialize};

use super::{Goal, NodeRequest, Observation, Phase, files};

pub(super) const DIRECTORY: &str = "/var/lib/etcdsnap";
const VERSION: u32 = 1;

/// A swap that the user has agreed to, with all that is needed to resume it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Journal {
    version: u32,
    /// The words of the command that say which data the node gets. A command with the same words
    /// resumes this swap.
    pub request: Vec<String>,
    /// The other flags that the command needs when it is resumed.
    pub flags: Vec<String>,
    pub goal: Goal,
    pub phase: Phase,
    pub began: String,
    /// Whether the node was stopped before.
    #[serde(rename = "wasStopped")]
    pub was_already_stopped: bool,
    /// The data dir that holds the new data.
    #[serde(rename = "source")]
    pub new_data_dir: PathBuf,
    /// The WAL dir of the new data, if that is separate.
    #[serde(rename = "sourceWal")]
    pub new_wal_dir: Option<PathBuf>,
    /// Where the old data goes.
    #[serde(rename = "aside")]
    pub dir_for_old_data: PathBuf,
    /// Whether the old db could not be read, so that no restore takes it.
    #[serde(default)]
    pub was_unreadable: bool,
    /// The cluster that etcd must serve afterwards, or `None` if that is not decided yet.
    #[serde(rename = "clusterId")]
    pub new_cluster_id: Option<ClusterId>,
    /// The lowest revision that etcd may serve afterwards.
    #[serde(rename = "revision")]
    pub new_revision: i64,
    /// The highest revision that this node is known to have had, in any cluster.
    #[serde(rename = "highestRevision")]
    pub highest_old_revision: i64,
    /// URLs of the other members, which the node's files no longer show afterwards.
    #[serde(rename = "others")]
    pub other_member_urls: Vec<String>,
    /// What the new data lacks or may lack.
    #[serde(rename = "losses")]
    pub accepted_data_losses: Vec<String>,
    /// A fingerprint of each input, if it has one. Journals of 0.1.4 have only the paths.
    #[serde(default)]
    pub contents: Vec<Option<String>>,
    /// The Kubernetes Nodes that the new data lacks.
    #[serde(default)]
    pub vanishing_nodes: Vec<String>,
    /// This is set if the swap was given up. `phase` is then `Finished`, so that no release of
    /// etcdsnap resumes it.
    #[serde(rename = "ended", default, skip_serializing_if = "Option::is_none")]
    pub abandonment: Option<Abandonment>,
}

/// The phase in which a swap was given up, and the reason.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Abandonment {
    pub phase: Phase,
    pub why: String,
}

impl Journal {
    /// Reads the journal of the last swap, if there was one.
    pub fn read(node: &Node) -> Result<Option<Self>> {
        let path = path(node);
        let unreadable = || {
            format!(
                "{}: cannot tell whether an earlier command has finished swapping the data",
                path.display()
            )
        };
        let text = match edited::read_bytes(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            text => text.with_context(unreadable)?,
        };
        let journal: Self = serde_json::from_slice(&text).with_context(unreadable)?;
        ensure!(
            journal.version == VERSION,
            "{}: use the newer version of etcdsnap that wrote this file",
            unreadable()
        );
        Ok(Some(journal))
    }

    /// Returns the highest revision in any journal of this machine.
    pub fn highest_recorded_revision() -> Option<i64> {
        let files = fs::read_dir(DIRECTORY)
            .ok()?
            .flatten()
            .map(|entry| entry.path())
            .filter(|path| path.extension() == Some("json".as_ref()));
        let journals = files.filter_map(|path| {
            serde_json::from_slice::<Self>(&edited::read_bytes(path).ok()?).ok()
        });
        journals.map(|it| it.highest_old_revision.max(it.new_revision)).max()
    }

    /// Creates the journal of a swap that has not begun. The caller fills in the new cluster id and
    /// revision.
    pub fn new(observation: &Observation, goal: Goal, request: &NodeRequest) -> Self {
        let (previous, data) = (observation.last_data_dir_swap.as_ref(), &observation.data);
        let earlier_highest = previous
            .map(|previous| previous.highest_old_revision.max(previous.new_revision))
            .or(observation.earlier_revision);
        let known_revisions = [
            earlier_highest,
            data.revision,
            observation.local_etcd.status().map(|it| it.revision),
            observation.control_plane.revision,
        ];
        Self {
            version: VERSION,
            request: request.command_line.identity(),
            flags: request.command_line.resume_flags(),
            goal,
            phase: Phase::Planned,
            began: Time::from_seconds(observation.now).to_string(),
            was_already_stopped: observation.is_kept_stopped
                && previous.is_none_or(|previous| {
                    previous.phase != Phase::Planned || previous.was_already_stopped
                }),
            new_data_dir: observation.settings.staging_dir.clone(),
            new_wal_dir: None,
            dir_for_old_data: observation.settings.dir_for_old_data.clone(),
            was_unreadable: (data.has_db && !data.is_running && data.revision.is_none())
                || observation.serves_unsaved_db(),
            new_cluster_id: None,
            new_revision: 0,
            highest_old_revision: known_revisions
                .into_iter()
                .chain(observation.old_dirs.iter().map(|it| it.revision))
                .flatten()
                .max()
                .unwrap_or_default(),
            other_member_urls: Vec::new(),
            accepted_data_losses: Vec::new(),
            contents: observation.inputs.fingerprints.clone(),
            vanishing_nodes: Vec::new(),
            abandonment: None,
        }
    }

    pub fn is_old_data_untouched(&self) -> bool {
        self.phase == Phase::Planned
    }

    pub fn is_finished(&self) -> bool {
        self.phase == Phase::Finished
    }

    pub fn is_new_data_installed(&self) -> bool {
        self.phase >= Phase::Exchanged
    }

    pub fn was_abandoned(&self) -> bool {
        self.abandonment.is_some()
    }

    /// Returns whether this is the swap of `node start --from`.
    pub fn installs_given_dir(&self) -> bool {
        self.goal == Goal::GivenData
    }

    pub fn is_data_half_swapped(&self) -> bool {
        matches!(self.phase, Phase::SettingAside | Phase::MovingIn)
    }

    /// Returns a copy that is marked as given up, so that no command resumes it.
    pub fn abandoned(&self, why: &str) -> Self {
        Self {
            abandonment: Some(Abandonment { phase: self.phase, why: why.to_owned() }),
            phase: Phase::Finished,
            ..self.clone()
        }
    }

    /// Advances to `phase`, and stores the journal durably.
    pub fn enter(&mut self, node: &Node, phase: Phase) -> Result<()> {
        self.phase = phase;
        files::write(&path(node), &serde_json::to_vec_pretty(self)?, 0o600)
    }

    /// Stores the journal as finished, with a copy that the next swap does not replace.
    pub fn store_as_ended(mut self, node: &Node) -> Result<()> {
        self.enter(node, Phase::Finished)?;
        let name = format!(
            "ended-{}.json",
            self.began.replace(|it: char| !it.is_ascii_alphanumeric(), "")
        );
        files::write(&Path::new(DIRECTORY).join(name), &serde_json::to_vec_pretty(&self)?, 0o600)
    }
}

/// Returns the path of the journal. Its name encodes the data dir, because a machine may have
/// several.
fn path(node: &Node) -> PathBuf {
    let name =
        node.data_dir.to_string_lossy().replace('%', "%25").replace('-', "%2d").replace('/', "-");
    Path::new(DIRECTORY).join(format!("exchange{name}.json"))
}
