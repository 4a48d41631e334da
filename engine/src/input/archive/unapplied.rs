//! Describes a part of an input whose data is missing from the state that was read.

use std::path::PathBuf;

/// A part of an input that may hold data, and was not read or not applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct UnappliedSource {
    /// Its path. For an entry, this continues the path of its tar or zip archive.
    pub path: PathBuf,
    /// The last revision that its name promises; `None` if that is unknown, or counts in another
    /// history.
    pub last_revision: Option<i64>,
    /// What it is and why it was left, as a phrase. Parts with the same phrase are reported
    /// together.
    pub reason: String,
    pub kind: UnappliedSourceKind,
}

/// The parts that get a treatment of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UnappliedSourceKind {
    /// The caller has chosen another entry instead.
    NotSelectedByUser,
    /// It should be a backup, but has no meta page.
    Ruined,
    Other,
}

impl UnappliedSource {
    /// A backup beside the entry that the caller has chosen.
    pub fn declined(path: impl Into<PathBuf>) -> Self {
        let why = "another, possibly newer backup in the same tar or zip file";
        Self {
            kind: UnappliedSourceKind::NotSelectedByUser,
            ..Self::with_unknown_revisions(path, why)
        }
    }

    /// An entry of an archive that should be a backup, but is none.
    pub fn ruined(path: impl Into<PathBuf>) -> Self {
        let why = "a file that is named like a backup but has no bbolt meta page";
        Self { kind: UnappliedSourceKind::Ruined, ..Self::with_unknown_revisions(path, why) }
    }

    /// A part whose revisions are unknown.
    pub fn with_unknown_revisions(path: impl Into<PathBuf>, why: impl Into<String>) -> Self {
        Self {
            path: path.into(),
            last_revision: None,
            reason: why.into(),
            kind: UnappliedSourceKind::Other,
        }
    }
}
