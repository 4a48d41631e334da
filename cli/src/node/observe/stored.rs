//! Looks at the node's files, at those that an earlier command has left, and at the inputs.

use std::path::{Path, PathBuf};

use anyhow::Result;
use etcdsnap_engine::{
    Error,
    finding::{Code, Finding, Severity},
    internal::{
        archive::is_url,
        datadir::raft_identity,
        node::{Data, content_of},
    },
    jobs::{
        PlainWords, Words,
        doctor::{Answer, Options, doctor_with},
    },
    time::Time,
};

use super::busy_files;
use crate::{
    exit::engine_sentence,
    node::{
        Host, Phase, Staging, dropped,
        observation::{
            ClusterRevision, FileDiagnosis, InputFacts, Observation, Probed, ServedDb,
            UnfinishedSwap,
        },
        requests::Verb,
        retry, systemd,
    },
};

/// The diagnosis of the node's files, or why there is none.
pub struct Diagnosis(pub Result<Answer, Unchecked>);

/// Why the node's files have no diagnosis.
pub enum Unchecked {
    NoFiles,
    /// etcd changed the files during every attempt to read them. This says why a copy did not help.
    Changing(String),
    /// etcd kept changing the files, so only a copy was verified. This is its damage.
    OnlyVerified(Vec<Finding>),
    /// The error, with its advice.
    Failed(String),
}

impl Unchecked {
    fn reason(&self) -> &str {
        match self {
            Self::NoFiles => "there are none",
            Self::OnlyVerified(_) => "etcd keeps writing",
            Self::Changing(reason) | Self::Failed(reason) => reason,
        }
    }
}

/// The text that takes the place of a verdict on the files.
impl std::fmt::Display for Unchecked {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Changing(_) => write!(f, "not checked, because {}", self.reason()),
            Self::OnlyVerified(damage) if damage.is_empty() => {
                f.write_str("no damage in a copy; etcd keeps writing")
            }
            Self::OnlyVerified(_) => f.write_str("damaged"),
            Self::NoFiles | Self::Failed(_) => f.write_str(self.reason()),
        }
    }
}

impl Diagnosis {
    /// Runs the engine's `doctor` on the node's files, and retries while etcd changes them.
    pub fn new(host: &Host<'_>, mut options: Options, words: &dyn Words) -> Result<Self> {
        let (node, data) = (&host.node, host.data()?);
        options.reading = host.reading.clone();
        (options.release, options.quota_bytes) =
            (options.release.or(node.release), options.quota_bytes.or(Some(node.quota_bytes)));
        // Without `member`, a snapshot in the data dir would pass for the node's data.
        let paths =
            [if node.member_dir().exists() { node.data_dir.clone() } else { node.member_dir() }];
        Ok(Self(
            match retry(
                || doctor_with(&paths, &options, &host.context.ui, words),
                Error::is_due_to_changed_files,
            ) {
                Err(_) if !data.has_db && !data.has_log => Err(Unchecked::NoFiles),
                Err(error) if error.is_due_to_changed_files() => Err(busy_files::find_damage(host)
                    .map_or_else(
                        |error| {
                            Unchecked::Changing(format!(
                                "etcd keeps writing, and a copy cannot be checked: {error:#}"
                            ))
                        },
                        Unchecked::OnlyVerified,
                    )),
                answer => answer.map_err(|error| Unchecked::Failed(engine_sentence(&error))),
            },
        ))
    }

    /// Diagnoses the files with the default options and wording.
    pub(super) fn plain(host: &Host<'_>) -> Result<Self> {
        Self::new(host, Options::default(), &PlainWords)
    }

    pub fn findings(&self) -> impl Iterator<Item = &Finding> {
        let verified = match &self.0 {
            Err(Unchecked::OnlyVerified(findings)) => findings.as_slice(),
            _ => &[],
        };
        let members = self.0.iter().flat_map(|files| &files.members);
        members.flat_map(|member| &member.findings).chain(verified)
    }

    /// Summarises the diagnosis for the planner. A warning counts as damage if it keeps a stopped
    /// etcd from starting.
    pub(super) fn files(&self, host: &Host<'_>, data: &Data) -> Probed<FileDiagnosis> {
        const BLOCKING_CODES: [Code; 4] =
            [Code::SnapshotAhead, Code::FileOwner, Code::RefusingRelease, Code::NextSegmentMissing];
        let blocks_start = |it: &Finding| {
            // The diagnosis can only guess which user etcd runs as.
            let applies = it.code != Code::FileOwner || host.node.missing_permission().is_some();
            applies
                && !data.is_running
                && it.severity == Severity::Warning
                && BLOCKING_CODES.contains(&it.code)
        };
        let damage = self.findings().find(|it| it.severity == Severity::Damage || blocks_start(it));
        let read_error = self.0.iter().find_map(|answer| answer.members.first()?.error.clone());
        if let Some(error) = read_error.filter(|_| damage.is_none()) {
            return Probed::Unknown(error);
        }

        let answer = match &self.0 {
            Ok(answer) => Some(answer),
            Err(Unchecked::OnlyVerified(_)) => None,
            Err(why) => return Probed::Unknown(why.reason().to_owned()),
        };
        let member = answer.and_then(|it| it.members.first());
        Probed::Known(FileDiagnosis {
            damage: damage.map(|it| it.without_loss().message),
            is_content_intact: self.findings().all(|it| it.severity != Severity::Damage),
            is_recoverable_without_backup: answer
                .and_then(|it| it.recovery.as_ref())
                .is_some_and(|it| it.is_complete_and_intact()),
            revision: member.and_then(|it| it.revision),
            keys: member.and_then(|it| it.keys),
        })
    }
}

/// Adds what an unfinished swap has left, the old dirs, and the facts about the request's inputs.
pub(super) fn add_journal_and_inputs(host: &Host<'_>, observation: &mut Observation) {
    let (node, request, verb) = (&host.node, &host.request, host.request.verb);
    if let Some(journal) =
        observation.last_data_dir_swap.as_ref().filter(|it| it.phase != Phase::Finished)
    {
        let fingerprints = request
            .command_line
            .command_to_resume(journal)
            .operands
            .into_iter()
            .map(|path| input_fingerprint(host, &path));
        observation.unfinished_swap = UnfinishedSwap {
            staged_cluster_id: raft_identity(&node.staging_dir().join("member/wal"))
                .map(|it| it.cluster),
            is_old_data_still_moved_away: ["member", "wal"]
                .iter()
                .any(|part| journal.dir_for_old_data.join(part).try_exists().unwrap_or(true)),
            has_input_file_changed: fingerprints.zip(&journal.contents).any(
                |(current, recorded)| {
                    current.is_some() && recorded.is_some() && current != *recorded
                },
            ),
        };
    }

    if verb == Verb::Stop && observation.served_db == ServedDb::InDataDir {
        return;
    }
    (observation.old_dirs, observation.ignored_dirs) =
        (node.old_dirs(&host.reading), dropped::read());
    if matches!(verb, Verb::Doctor | Verb::Rejoin | Verb::Recover | Verb::Restore)
        || request.accepts_loss
        || !observation.old_dirs.is_empty()
    {
        observation.fresh_bootstrap =
            node.founding(&observation.old_dirs, &host.reading, &host.context.ui);
        observation.served_before_bootstrap = served_before_bootstrap(host, observation);
    }

    let modified =
        |path: &PathBuf| Some(Time::from(path.metadata().ok()?.modified().ok()?).seconds());
    observation.inputs = InputFacts {
        fingerprints: request.inputs.iter().map(|path| input_fingerprint(host, path)).collect(),
        includes_own_data_dir: request.inputs.iter().any(|path| node.is_own(path)),
        newest_write_time: request.inputs.iter().filter_map(modified).max(),
        ..InputFacts::default()
    };
    if let Some(from) = &request.from {
        let is_in_place = node.is_own(from)
            || from.starts_with(node.member_dir())
            || request.from_wal == Some(node.log_dir());
        observation.inputs.source_dir = host
            .examine(from)
            .map(|(cluster_id, revision)| ClusterRevision { cluster_id, revision })
            .into();
        observation.inputs.source_has_member_dir = from.join("member").exists();
        observation.inputs.must_copy_to_staging_dir =
            is_in_place || !Staging::is_on_same_mount(node, from);
    }
}

/// Searches the log of etcd's unit for a run in a cluster with the present id, before the bootstrap.
/// A data dir that was created after that run counts as a new installation.
fn served_before_bootstrap(host: &Host<'_>, observation: &Observation) -> Option<i64> {
    let bootstrap = observation.fresh_bootstrap.as_ref()?.recent_start?;
    let created = host.node.data_dir.metadata().and_then(|it| it.created()).ok()?;
    // etcd logs this once in each run, when it first has a leader.
    let pattern = format!("published.*{}", observation.cluster()?);
    let period = Time::from(created).seconds()..bootstrap;
    systemd::last_logged(host.node.unit.as_ref()?, &pattern, period)
}

/// Fingerprints an input, to detect a later change. It skips the node's own data, which the swap
/// itself changes, and a URL that the current request does not name.
fn input_fingerprint(host: &Host<'_>, path: &Path) -> Option<String> {
    let is_asked = !is_url(path) || host.request.inputs.iter().any(|it| it == path);
    (is_asked && !host.node.is_own(path)).then(|| content_of(path, &host.context.unpacking))?
}
