//! Remembers the last exchange of a data dir. The file lies outside that directory, so that it survives a wipe.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::SystemTime,
};

use anyhow::{Context as _, Result, ensure};
use etcdsnap_engine::{
    ids::ClusterId,
    jobs::node::{Goal, Node, Phase},
    time::Time,
};
use serde::{Deserialize, Serialize};

use super::{Host, files};
use crate::again::Next;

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
    pub was_stopped: bool,
    /// The data dir with the next data, and its WAL dir if that is separate.
    pub source: PathBuf,
    pub source_wal: Option<PathBuf>,
    /// Where the old data goes.
    pub aside: PathBuf,
    /// Whether the old db could not be read, so that no restore takes it.
    #[serde(default)]
    pub was_unreadable: bool,
    /// What etcd must serve afterwards; `None` if that is not decided yet, or the exchange was given up.
    pub cluster_id: Option<ClusterId>,
    pub revision: i64,
    /// The highest revision that this node is known to have had, in any cluster.
    pub highest_revision: i64,
    /// URLs of the other members, which the node's files no longer show afterwards.
    pub others: Vec<String>,
    /// What the next data lacks or may lack.
    pub losses: Vec<String>,
}

impl Journal {
    /// Reads the journal of the last exchange, if there was one.
    pub fn read(node: &Node) -> Result<Option<Self>> {
        let path = path(node);
        let unreadable = || {
            format!("{}: cannot tell whether an exchange of the data is unfinished", path.display())
        };
        let text = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            text => text.with_context(unreadable)?,
        };
        let journal: Self = serde_json::from_slice(&text).with_context(unreadable)?;
        ensure!(
            journal.version == VERSION,
            "{}: use the later etcdsnap that wrote it",
            unreadable()
        );
        Ok(Some(journal))
    }

    /// Plans an exchange after the `last` one.
    pub fn new(
        host: &Host<'_>,
        last: Option<&Self>,
        goal: Goal,
        request: Vec<String>,
    ) -> Result<Self> {
        last.map_or(Ok(()), |last| last.require_whole_data(host))?;
        let planned = last.filter(|last| last.phase == Phase::Planned);
        let earlier = last.map_or(0, |last| last.highest_revision.max(last.revision));
        let data = host.data()?;
        Ok(Self {
            version: VERSION,
            request,
            flags: Vec::new(),
            goal,
            phase: Phase::Planned,
            began: Time::from(SystemTime::now()).whole().to_string(),
            was_stopped: planned.map_or_else(|| host.is_held(), |last| last.was_stopped),
            source: host.node.staging_dir(),
            source_wal: None,
            aside: host.node.aside_dir(),
            was_unreadable: data.has_db && !data.is_running && data.revision.is_none(),
            cluster_id: None,
            revision: 0,
            highest_revision: earlier.max(data.revision.unwrap_or_default()),
            others: Vec::new(),
            losses: Vec::new(),
        })
    }

    /// Whether `request` began this exchange, and has more to do after moving data.
    pub fn is_under_way(&self, request: &[String]) -> bool {
        self.request == request && !matches!(self.phase, Phase::Planned | Phase::Finished)
    }

    /// Refuses any other work while the data is half exchanged.
    pub fn require_whole_data(&self, host: &Host<'_>) -> Result<()> {
        if matches!(self.phase, Phase::SettingAside | Phase::MovingIn) {
            let message = format!(
                "a command of {} has exchanged only half of the data: finish it first",
                self.began
            );
            return Err(Next { message, command: self.command(host) }.into());
        }
        Ok(())
    }

    /// The command that goes on with this exchange.
    pub fn command(&self, host: &Host<'_>) -> String {
        host.command(self.request.iter().chain(&self.flags))
    }

    /// Stores the journal durably in `phase`.
    pub fn enter(&mut self, node: &Node, phase: Phase) -> Result<()> {
        self.phase = phase;
        files::write(&path(node), &serde_json::to_vec_pretty(self)?, 0o600)
    }

    /// Ends an exchange that has moved nothing.
    pub fn give_up(&mut self, node: &Node) -> Result<()> {
        (self.cluster_id, self.revision, self.request) = (None, 0, Vec::new());
        // On a full disk, only this makes room for the journal.
        files::discard_staged(node)?;
        self.enter(node, Phase::Finished)
    }
}

fn path(node: &Node) -> PathBuf {
    let name =
        node.data_dir.to_string_lossy().replace('%', "%25").replace('-', "%2d").replace('/', "-");
    Path::new(DIRECTORY).join(format!("exchange{name}.json"))
}
