//! The output file of a job.

use std::path::PathBuf;

use serde::Serialize;

use super::KeptBackup;
use crate::{base::staging::Target, jobs::reading::json};

/// The output file of a job, whether or not it was written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Output {
    /// Whether this was a dry run, which writes nothing.
    pub dry_run: bool,
    /// The path that the caller gave.
    #[serde(serialize_with = "json::path")]
    pub path: PathBuf,
    /// Whether an existing file was replaced, or would be replaced.
    pub replaced: bool,
    /// The backup that was at `path` before, if it was kept under another name. The caller should
    /// tell its user.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kept_backup: Option<KeptBackup>,
    /// The file at `path` after following symbolic links; `None` for a stream.
    #[serde(skip)]
    pub file: Option<PathBuf>,
    /// Whether the output went to standard output.
    #[serde(skip)]
    pub to_standard_output: bool,
}

impl Output {
    /// Describes the output of a job at `target`.
    pub fn new(target: &Target, dry_run: bool) -> Self {
        Self {
            dry_run,
            path: target.given().to_path_buf(),
            replaced: target.replaces(),
            kept_backup: None,
            file: target.file().map(Into::into),
            to_standard_output: target.is_standard_output(),
        }
    }
}
