//! The files that a job creates and the space that they need.

use std::path::{Path, PathBuf};

use serde::{Serialize, Serializer};

use crate::{base::staging::Space, error::Error, jobs::reading::json};

/// The files that a job creates and the space that they need.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Planned {
    /// Each file with its length in bytes.
    #[serde(serialize_with = "serialize_files")]
    pub files: Vec<(PathBuf, u64)>,
    /// The space that the files need on each filesystem, and the space that was available before
    /// the job.
    #[serde(serialize_with = "serialize_space")]
    pub space: Vec<Space>,
}

impl Planned {
    /// Creates a plan from files and the space that they need.
    pub fn new(files: Vec<(PathBuf, u64)>, space: Vec<Space>) -> Self {
        Self { files, space }
    }

    /// Refuses files that do not fit.
    ///
    /// # Errors
    /// If a filesystem has too little free space.
    pub fn check(&self) -> Result<(), Error> {
        let checked = self.space.iter().try_for_each(Space::check);
        checked.map_err(|error| Error::new(error).with_message_prefix("nothing was written"))
    }
}

fn serialize_files<S: Serializer>(
    files: &[(PathBuf, u64)],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct File<'f> {
        #[serde(serialize_with = "json::path")]
        path: &'f Path,
        bytes: u64,
    }
    serializer.collect_seq(files.iter().map(|(path, bytes)| File { path, bytes: *bytes }))
}

fn serialize_space<S: Serializer>(space: &[Space], serializer: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct Needed<'s> {
        #[serde(serialize_with = "json::path")]
        path: &'s Path,
        needed: u64,
        /// `null` if the filesystem does not report it.
        available: Option<u64>,
    }
    serializer.collect_seq(space.iter().map(|Space { path, needed, available }| Needed {
        path,
        needed: *needed,
        available: *available,
    }))
}
