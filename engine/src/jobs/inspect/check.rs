//! Checks the page tree.

use std::path::{Path, PathBuf};

use serde::Serialize;

use crate::{
    base::finding::{self, Finding, Integrity, Severity},
    base::progress::Progress,
    error::Error,
    input::member::Options,
    jobs::{Answered, ask, reading::json},
};

/// The findings of a page check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Pages {
    /// The path that was given.
    #[serde(serialize_with = "json::path")]
    pub path: PathBuf,
    /// Whether no damage was found.
    pub sound: bool,
    /// Findings in bbolt's words: causes first, each with the number of findings that follow from
    /// it.
    #[serde(serialize_with = "finding::by_cause")]
    pub findings: Vec<Finding>,
}

impl Pages {
    /// Returns the number of findings that are damage.
    pub fn damage(&self) -> usize {
        self.findings.iter().filter(|finding| finding.severity == Severity::Damage).count()
    }
}

/// Checks the page tree of any bbolt file. For a member, checks its db without the WAL.
///
/// # Errors
/// If the file cannot be read or is not a bbolt database.
pub fn check(
    path: &Path,
    reading: &Options,
    progress: &dyn Progress,
) -> Result<Answered<Pages>, Error> {
    let reading = Options {
        no_wal: true,
        any_program: true,
        accept_loss: true,
        ..reading.without_salvage().without_hash_check()
    };
    ask(path, &reading, progress, |input| {
        let findings = input.check_pages(&input.db()?, progress)?;
        let sound = Integrity::of_files(&findings).is_intact();
        Ok(Pages { path: path.to_path_buf(), sound, findings })
    })
}
