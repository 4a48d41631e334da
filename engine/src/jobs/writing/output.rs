//! The output file of a job.

use std::path::PathBuf;

use serde::{Serialize, Serializer};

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
    /// If a symbolic link was replaced instead of the backup that it led to, the path of that
    /// backup. The caller should tell its user.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "serialize_path")]
    pub linked_backup: Option<PathBuf>,
    /// The file that is written, after following symbolic links; `None` for a stream.
    #[serde(skip)]
    pub file: Option<PathBuf>,
    /// Whether the output went to standard output.
    #[serde(skip)]
    pub to_standard_output: bool,
}

impl Output {
    /// Describes the output of a job at `target`.
    pub fn new(target: &Target, dry_run: bool) -> Self {
        let mut output = Self {
            dry_run,
            path: target.given().to_path_buf(),
            file: target.file().map(Into::into),
            to_standard_output: target.is_standard_output(),
            ..Self::default()
        };
        output.note_replaced(target.replaces());
        output
    }

    /// Notes whether something has the name of the file, which is about to be replaced.
    pub(super) fn note_replaced(&mut self, replaced: bool) {
        let link = self.file.as_ref().filter(|file| replaced && file.is_symlink());
        self.linked_backup = link.and_then(|link| link.canonicalize().ok());
        self.replaced = replaced;
    }
}

fn serialize_path<S: Serializer>(path: &Option<PathBuf>, serializer: S) -> Result<S::Ok, S::Error> {
    path.as_ref().map(|path| path.to_string_lossy()).serialize(serializer)
}
