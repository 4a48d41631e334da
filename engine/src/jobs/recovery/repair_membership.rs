//! Writes a new data dir of a member whose db disagrees with raft about the cluster's members.

use std::path::{Path, PathBuf};

use serde::Serialize;

use crate::{
    base::progress::Progress,
    error::Error,
    input::member::{self, Committed},
    jobs::{
        reading::json,
        refuse_moment,
        writing::{new_directory, sources},
    },
    recovery::repair::membership::Plan,
};

pub use crate::recovery::repair::membership::Change;

/// How the member is read, and whether anything is written.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the input is read.
    pub reading: member::Options,
    /// Whether to report the differences without writing anything.
    pub dry_run: bool,
}

/// The differences that were found, and the data dir that was written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Repaired {
    /// Whether this was a dry run, which writes nothing.
    pub dry_run: bool,
    /// The path of the new data dir, as the caller gave it. If there are no differences, nothing is
    /// written there.
    #[serde(serialize_with = "json::path")]
    pub path: PathBuf,
    /// The corrections to the db's member records, in the order of the db.
    pub changes: Vec<Change>,
    /// How much of the state that a server shows on the new data dir is known to be committed.
    #[serde(flatten)]
    pub committed: Committed,
}

/// Compares the members that the db at `path` lists with raft's configuration. If they differ,
/// writes a corrected data dir `out`. The directory appears only when it is complete.
///
/// # Errors
/// If the input cannot be read, no WAL proves which members are right, raft has a member that the
/// db does not list, or `out` exists or cannot be created.
pub fn repair_membership(
    path: &Path,
    out: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Repaired, Error> {
    refuse_moment(&options.reading)?;
    let directory = new_directory(&sources(path, &options.reading), out, progress)?;
    let plan = Plan::new(path, &options.reading, progress)?;
    if !options.dry_run && !plan.changes().is_empty() {
        plan.write(&directory)?;
    }
    Ok(Repaired {
        dry_run: options.dry_run,
        path: out.to_path_buf(),
        changes: plan.changes().to_vec(),
        committed: plan.committed(),
    })
}
