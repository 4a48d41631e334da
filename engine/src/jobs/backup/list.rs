//! Lists the backups in a directory, or below a prefix of an object store.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use serde::Serialize;

pub use super::catalog::Companion;
use super::catalog::{Depth, Item, Role, Shelf};
use crate::{
    base::finding::Code,
    base::ids::ClusterId,
    base::os::SystemFault,
    base::progress::Progress,
    base::source,
    base::time::Time,
    error::{Error, ErrorKind, Hint},
    input::archive::{self, is_url},
    input::container::Facts,
    input::datadir::Kind,
    input::member,
    input::shelf::{State, node_files_path_of},
    jobs::{
        Topic, ask_without_decompressing, inspect::status::status, reading::json, refuse_moment,
    },
};

/// How to list backups.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the backups are read.
    pub reading: member::Options,
    /// The state file of earlier verifications, which says when each backup was verified.
    pub state: Option<PathBuf>,
}

/// A backup. Optional fields are `None` if the file does not say, or cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Backup {
    /// Its path or URL.
    #[serde(serialize_with = "json::path")]
    pub path: PathBuf,
    /// What it is.
    pub kind: Option<Kind>,
    /// The creation time in its manifest, or else the modification time of the file.
    pub time: Time,
    /// Its cluster.
    pub cluster_id: Option<ClusterId>,
    /// Its latest revision.
    pub revision: Option<i64>,
    /// Number of live keys.
    pub keys: Option<u64>,
    /// Length of the file in bytes.
    pub bytes: u64,
    /// Number of deltas that continue it. Its revision and its keys include them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deltas: Option<usize>,
    /// When all of it was last verified.
    pub verified: Option<Time>,
    /// Whether it is known to be damaged, or is no backup at all. Listing does not verify a backup.
    pub damaged: bool,
    /// Why it cannot be read.
    pub problem: Option<String>,
    /// The problem of the machine behind `problem`, if any.
    #[serde(skip)]
    pub fault: Option<SystemFault>,
    /// Whether its object store does not hand it out, as for an archived object.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub withheld: bool,
    /// Whether a tar with the files of its node lies beside it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub node_files: bool,
    /// Its manifest, if it is a compressed snapshot.
    #[serde(skip)]
    pub(super) facts: Option<Facts>,
    /// Whether its content is not etcd's.
    #[serde(skip)]
    is_other: bool,
}

/// Everything in a directory of backups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Listed {
    /// The backups, including damaged ones, the oldest first.
    pub backups: Vec<Backup>,
    /// All other files.
    pub companions: Vec<Companion>,
}

/// Like [`shelf`], without the companions.
///
/// # Errors
/// As [`shelf`].
pub fn list(dir: &Path, options: &Options, progress: &dyn Progress) -> Result<Vec<Backup>, Error> {
    Ok(shelf(dir, options, progress)?.backups)
}

/// Lists every file in `dir` and its subfolders, as a backup or as a companion. Of a compressed
/// snapshot, only the manifest is read. Other backups are read completely, unless they are in an
/// object store.
///
/// # Errors
/// If the directory or the state file cannot be read. A backup that cannot be read is not an error.
pub fn shelf(dir: &Path, options: &Options, progress: &dyn Progress) -> Result<Listed, Error> {
    refuse_moment(&options.reading)?;
    let reading = &options.reading;
    let mut state = options.state.as_deref().map(State::read).transpose()?.unwrap_or_default();
    let Shelf { items, mut companions, .. } = Shelf::of(dir, Depth::All, reading, progress)?;
    let bundles =
        BTreeSet::from_iter(companions.extract_if(.., |it| it.is_paired).map(|it| it.path));

    let mut backups = Vec::new();
    for item in &items {
        let (file, mut backup) = (&item.file, Backup::by_manifest(item, reading, progress)?);
        if backup.facts.is_none()
            && backup.problem.is_none()
            && (!is_url(dir) || item.role == Role::Corrupt)
        {
            backup.read_content(&item.reading(reading), progress)?;
        }
        backup.damaged |= item.role == Role::Corrupt && backup.is_other;

        // The size and the note in the state file belong to the file that the directory listed,
        // which must be the one that was read.
        if !is_url(dir)
            && reading
                .unpacking
                .file_metadata(&file.path)
                .is_ok_and(|found| found.is_some_and(|current| current != *file))
        {
            let (path, change) = (file.path.clone(), source::Change::Written);
            backup.record_error(source::Error::Changed { path, change }.into())?;
        }
        backup.node_files = bundles.contains(&node_files_path_of(&file.path));
        let note = state.note(file);
        backup.damaged |= note.damaged;
        backups.push((Backup { verified: note.verified, ..backup }, file.modified));
    }

    backups.sort_by_key(|(backup, modified)| {
        (backup.time, backup.revision.unwrap_or(i64::MAX), *modified)
    });
    Ok(Listed { backups: backups.into_iter().map(|(backup, _)| backup).collect(), companions })
}

impl Backup {
    /// Describes `item` without reading it.
    pub(super) fn unread(item: &Item) -> Self {
        Self {
            path: item.file.path.clone(),
            kind: None,
            time: item.time(),
            cluster_id: None,
            revision: None,
            keys: None,
            bytes: item.deltas().iter().fold(item.file.bytes, |sum, delta| sum + delta.bytes),
            deltas: item.chain.as_ref().map(|chain| chain.deltas.len()),
            verified: None,
            damaged: false,
            problem: None,
            fault: None,
            withheld: false,
            node_files: false,
            facts: None,
            is_other: false,
        }
    }

    /// Describes `item` by its manifest, if it has one.
    pub(super) fn by_manifest(
        item: &Item,
        reading: &member::Options,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let mut backup = Self::unread(item);
        match ask_without_decompressing(
            &item.file.path,
            &item.reading(reading),
            progress,
            |_, facts, kind| Ok(Some((facts.clone(), kind))),
        ) {
            Ok(None) => {}
            Ok(Some(answered)) => {
                let (facts, kind) = answered.answer;
                (backup.kind, backup.time, backup.cluster_id) =
                    (Some(kind), facts.created, facts.cluster_id);
                (backup.revision, backup.keys) = (Some(facts.revision), Some(facts.total_key));
                backup.facts = Some(facts);
            }
            Err(error) => backup.record_error(error)?,
        }
        Ok(backup)
    }

    /// Reads the db of a backup without a manifest, to fill in its kind, revision and keys. Damage
    /// that shows on the way is recorded.
    fn read_content(
        &mut self,
        reading: &member::Options,
        progress: &dyn Progress,
    ) -> Result<(), Error> {
        let answered = match status(&self.path, reading, progress) {
            Ok(answered) => answered,
            Err(error) => return self.record_error(error),
        };
        self.revision = answered.committed.revision_committed;
        (self.kind, self.keys) =
            answered.answer.status.map(|status| (status.kind, status.total_key)).unzip();
        let is_changed_in_transit =
            answered.state.findings_about(Topic::Data).any(|it| it.code == Code::Transit);
        self.damaged =
            self.kind.is_none() || !answered.state.integrity().is_intact() || is_changed_in_transit;
        Ok(())
    }

    /// Records why the backup cannot be read. Only an interruption is returned as an error, which
    /// ends the job.
    pub(super) fn record_error(&mut self, error: Error) -> Result<(), Error> {
        match error.kind() {
            ErrorKind::Interrupted => return Err(error),
            // The key is missing, but the survey found the file too short for a backup.
            _ if error.next() == Some(Hint::Identity) => {
                (self.damaged, self.is_other) = (false, true)
            }
            kind => {
                (self.damaged, self.is_other) =
                    (kind == ErrorKind::Damage, kind == ErrorKind::NotEtcd)
            }
        }
        self.withheld = error.archive().is_some_and(archive::Error::is_withheld);
        self.fault = SystemFault::of(&error);
        self.problem = Some(format!("{error:?}"));
        Ok(())
    }
}
