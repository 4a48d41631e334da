//! The options and the answer of the job.

use std::path::PathBuf;

use serde::Serialize;

use super::{Event, Member, Span};
use crate::{
    base::{finding::Integrity, time::Time},
    input::{clock::Bounds, member},
    jobs::{StateRead, reading::json},
};

/// Selects the events.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the inputs are read. A damaged input is always salvaged.
    pub reading: member::Options,
    /// List only the events that may have happened at this time or later.
    pub since: Option<Time>,
    /// List only the events that may have happened at this time or earlier.
    pub until: Option<Time>,
}

/// What happened in the history of the inputs.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Answer {
    /// Whether all inputs are intact, and the members among them agree.
    pub integrity: Integrity,
    /// What each input covers.
    pub inputs: Vec<Covered>,
    /// All events, including the routine ones, the oldest first.
    pub events: Vec<Event>,
}

/// The part of the history that one input covers.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Covered {
    /// The input.
    #[serde(serialize_with = "json::path")]
    pub path: PathBuf,
    /// The member that owns its WAL.
    pub member: Option<Member>,
    /// What limits the history.
    pub scope: Scope,
    /// The revisions, entries and times of that history.
    #[serde(flatten)]
    pub span: Span,
    /// Its newest revision, if that is known.
    pub revision: Option<i64>,
    /// Whether it has changes, but all of them look like the set-up of a new cluster.
    pub is_only_setup: bool,
    /// When its first change or entry was written.
    pub first_written: Bounds,
    /// When its last one was written.
    pub last_written: Bounds,
    /// How the WAL ends; `None` without a WAL.
    pub wal_end: Option<WalEnd>,
    /// When the last segment of the WAL was modified, if the file times are plausible.
    pub wal_modified: Option<Time>,
    /// Which state was read, with its findings and the gaps in its history.
    #[serde(flatten, serialize_with = "StateRead::serialize_findings")]
    pub state: StateRead,
}

/// What limits the history of an input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Scope {
    /// The WAL has every entry since the bootstrap or the restore.
    WholeWal,
    /// The beginning of the WAL is purged, or other entries are missing.
    PartOfWal,
    /// The input is a continuous archive.
    Archive,
    /// There is no WAL, and the db was never compacted.
    WholeDb,
    /// There is no WAL, and a compaction has removed the older changes.
    CompactedDb,
    /// The input cannot be read.
    Unreadable,
}

/// How a WAL ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum WalEnd {
    /// Its last record is complete.
    Intact,
    /// A crash has cut its last record short.
    Torn,
    /// It is damaged, or its end is missing.
    Damaged,
}
