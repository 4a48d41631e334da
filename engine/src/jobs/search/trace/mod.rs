//! Reads a folder of backups as a history: in which backup something appeared, changed and was last
//! seen.
//!
//! [`Shelf::at`] lists the backups. [`keys()`], [`objects()`] and [`matches()`] each read something
//! else from them, and `follow` compares that from one backup to the next. The answer is in memory,
//! and so are the chosen values of two backups.
//!
//! A *shelf* is a folder of backups. A *gap* is a backup that cannot be read, and therefore says
//! nothing about any key.

mod follow;
mod keys;
mod lineage;
mod matches;
mod objects;
mod records;
mod shelf;

use std::path::PathBuf;

use serde::Serialize;

pub use keys::keys;
pub use matches::{Matches, matches};
pub use objects::{ObjectChange, objects};
pub use shelf::Shelf;

use crate::{
    base::os::FlattenedError,
    base::time::Time,
    input::member,
    jobs::{KeyName, find::Unopened, kube_history::ObjectName, list::Companion, reading::json},
};

/// Selects the backups of a shelf, and how much of each is read.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the backups are read.
    pub reading: member::Options,
    /// Leave out the backups before this time.
    pub since: Option<Time>,
    /// Leave out the backups after this time.
    pub until: Option<Time>,
    /// Whether to read the earlier revisions in each backup too, and not only its final state.
    pub past: bool,
}

/// The history of the traced keys across the backups of a shelf. `T` describes one version.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Traced<T> {
    /// Whether only the final state of each backup was read.
    pub final_states_only: bool,
    /// The backups, the oldest first. Versions refer to them by their index.
    pub backups: Vec<Backup>,
    /// The files that are not backups.
    pub companions: Vec<Companion>,
    /// The keys, sorted by cluster and key.
    pub traces: Vec<Trace<T>>,
}

/// A backup, or a gap where one should be.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Backup {
    /// The path or URL with which the backup can be read.
    #[serde(serialize_with = "json::path")]
    pub path: PathBuf,
    /// The time in its manifest or its name, or else that of the file. `None` for a gap whose place
    /// is unknown.
    pub time: Option<Time>,
    /// Its latest revision; `None` for a gap.
    pub revision: Option<i64>,
    /// The number of its cluster, starting at 1. Backups belong together if they share a member, or
    /// if a recovery lies between them. `None` for a gap.
    pub cluster: Option<usize>,
    /// Whether it has no member of the backups before it in its cluster, as after a recovery.
    pub has_new_members: bool,
    /// Whether the backup before it has a higher revision: the cluster was restored, or the times
    /// are wrong.
    pub goes_back: bool,
    /// Why it could not be read. It then says nothing about any key.
    pub gap: Option<String>,
    /// The same reason without the leading path of the backup, and with the system fault that
    /// caused it, if any.
    #[serde(skip)]
    pub gap_cause: Option<FlattenedError>,
    /// The values that a search could not open. The backup says nothing about their keys.
    pub unopened: Vec<Unopened>,
    /// Whether a search of one namespace met no key of it.
    #[serde(skip)]
    pub lacks_namespace: bool,
}

/// One key in the backups of one cluster.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Trace<T> {
    /// The key; empty for matches outside every record.
    #[serde(flatten)]
    pub key: KeyName,
    /// The Kubernetes object, if the key names one.
    #[serde(flatten)]
    pub object: Option<ObjectName>,
    /// See [`Backup::cluster`].
    pub cluster: usize,
    /// Its versions, the oldest first.
    pub versions: Vec<Version<T>>,
    /// Whether the key was deleted after a backup had it as a current version, and did not come
    /// back. For a search, a key that only stops matching is not deleted.
    #[serde(skip)]
    pub is_deleted: bool,
}

/// One content of a key, and the backups that have it.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Version<T> {
    /// How this version began.
    pub change: Onset,
    /// The first backup that has it.
    pub first: usize,
    /// The last backup that has it.
    pub last: usize,
    /// The revision at which that backup has it; `None` for its final state.
    pub last_revision: Option<i64>,
    /// The backup that shows that the key was gone afterwards.
    pub gone: Option<usize>,
    /// Whether an API server encrypted the value in the last backup. This is always false for a
    /// search.
    #[serde(skip)]
    pub is_encrypted: bool,
    /// The content.
    #[serde(flatten)]
    pub content: T,
}

/// How a version of a key began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Onset {
    /// The earlier state is unknown, because this is the oldest backup, or the one before it could
    /// not be read.
    FirstSeen,
    /// The key did not exist before.
    Appeared,
    /// The version replaced another one.
    Changed,
}
