//! Remembers the last exchange of a data dir. The file lies outside that directory, so that it survives a wipe.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, ensure};
use etcdsnap_engine::{
    ids::ClusterId,
    internal::node::{Goal, Node, Phase},
    time::Time,
};
use serde::{Deserialize, Serialize};

use super::{NodeRequest, Observation, files};

pub(super) const DIRECTORY: &str = "/var/lib/etcdsnap";
const VERSION: u32 = 1;

/// An exchange that the user has agreed to.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Journal {
    version: u32,
    /// The words of the command that say which data the node gets. The same words go on with this exchange.
    pub request: Vec<String>,
    /// The other words that the command needs.
    pub flags: Vec<String>,
    pub goal: Goal,
    pub phase: Phase,
    pub began: String,
    /// Whether the node was stopped before.
    #[serde(rename = "wasStopped")]
    pub was_already_stopped: bool,
    /// The data dir with the next data, and its WAL dir if that is separate.
    #[serde(rename = "source")]
    pub new_data_dir: PathBuf,
    #[serde(rename = "sourceWal")]
    pub new_wal_dir: Option<PathBuf>,
    /// Where the old data goes.
    #[serde(rename = "aside")]
    pub dir_for_old_data: PathBuf,
    /// Whether the old db could not be read, so that no restore takes it.
    #[serde(default)]
    pub was_unreadable: bool,
    /// What etcd must serve afterwards; `None` if that is not decided yet.
    #[serde(rename = "clusterId")]
    pub new_cluster_id: Option<ClusterId>,
    #[serde(rename = "revision")]
    pub new_revision: i64,
    /// The highest revision that this node is known to have had, in any cluster.
    #[serde(rename = "highestRevision")]
    pub highest_old_revision: i64,
    /// URLs of the other members, which the node's files no longer show afterwards.
    #[serde(rename = "others")]
    pub other_member_urls: Vec<String>,
    /// What the next data lacks or may lack.
    #[serde(rename = "losses")]
    pub accepted_data_losses: Vec<String>,
    /// What each input held, as far as that can be told. Journals of 0.1.4 have only the paths.
    #[serde(default)]
    pub contents: Vec<Option<String>>,
    /// The Nodes that the next data lacks.
    #[serde(default)]
    pub vanishing_nodes: Vec<String>,
    /// Its phase is then `finished`, so that no release resumes it.
    #[serde(rename = "ended", default, skip_serializing_if = "Option::is_none")]
    pub abandonment: Option<Abandonment>,
}

/// Where and why an exchange was left.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Abandonment {
    pub phase: Phase,
    pub why: String,
}

impl Journal {
    /// Reads the journal of the last exchange, if there was one.
    pub fn read(node: &Node) -> Result<Option<Self>> {
        let path = path(node);
        let unreadable = || {
            format!(
                "{}: cannot tell whether an earlier command has finished swapping the data",
                path.display()
            )
        };
        let text = match fs::read(&path) {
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

    /// The highest revision in any journal of this machine.
    pub fn highest_of_all() -> Option<i64> {
        let files = fs::read_dir(DIRECTORY)
            .ok()?
            .flatten()
            .map(|entry| entry.path())
            .filter(|path| path.extension() == Some("json".as_ref()));
        let all =
            files.filter_map(|path| serde_json::from_slice::<Self>(&fs::read(path).ok()?).ok());
        all.map(|it| it.highest_old_revision.max(it.new_revision)).max()
    }

    /// Plans an exchange.
    pub fn new(seen: &Observation, goal: Goal, request: &NodeRequest) -> Self {
        let (last, data) = (seen.last_data_dir_swap.as_ref(), &seen.data);
        let earlier = last
            .map(|last| last.highest_old_revision.max(last.new_revision))
            .or(seen.earlier_revision);
        let known = [
            earlier,
            data.revision,
            seen.local_etcd.status().map(|it| it.revision),
            seen.control_plane.revision,
        ];
        Self {
            version: VERSION,
            request: request.command_line.identity(),
            flags: request.command_line.repeated(),
            goal,
            phase: Phase::Planned,
            began: Time::from_seconds(seen.now).to_string(),
            was_already_stopped: seen.is_kept_stopped
                && last.is_none_or(|last| last.phase != Phase::Planned || last.was_already_stopped),
            new_data_dir: seen.settings.staging_dir.clone(),
            new_wal_dir: None,
            dir_for_old_data: seen.settings.dir_for_old_data.clone(),
            was_unreadable: (data.has_db && !data.is_running && data.revision.is_none())
                || seen.serves_unsaved_db(),
            new_cluster_id: None,
            new_revision: 0,
            highest_old_revision: known
                .into_iter()
                .chain(seen.old_dirs.iter().map(|it| it.revision))
                .flatten()
                .max()
                .unwrap_or_default(),
            other_member_urls: Vec::new(),
            accepted_data_losses: Vec::new(),
            contents: seen.inputs.fingerprints.clone(),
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

    pub fn installs_user_supplied_dir(&self) -> bool {
        self.goal == Goal::GivenData
    }

    pub fn is_data_half_swapped(&self) -> bool {
        matches!(self.phase, Phase::SettingAside | Phase::MovingIn)
    }

    /// The record of this exchange, once nobody goes on with it.
    pub fn abandoned(&self, why: &str) -> Self {
        Self {
            abandonment: Some(Abandonment { phase: self.phase, why: why.to_owned() }),
            phase: Phase::Finished,
            ..self.clone()
        }
    }

    /// Stores the journal durably in `phase`.
    pub fn enter(&mut self, node: &Node, phase: Phase) -> Result<()> {
        self.phase = phase;
        files::write(&path(node), &serde_json::to_vec_pretty(self)?, 0o600)
    }

    /// Stores a journal that has ended, with a copy that the next exchange does not replace.
    pub fn keep_record(mut self, node: &Node) -> Result<()> {
        self.enter(node, Phase::Finished)?;
        let name = format!(
            "ended-{}.json",
            self.began.replace(|it: char| !it.is_ascii_alphanumeric(), "")
        );
        files::write(&Path::new(DIRECTORY).join(name), &serde_json::to_vec_pretty(&self)?, 0o600)
    }
}

fn path(node: &Node) -> PathBuf {
    let name =
        node.data_dir.to_string_lossy().replace('%', "%25").replace('-', "%2d").replace('/', "-");
    Path::new(DIRECTORY).join(format!("exchange{name}.json"))
}
