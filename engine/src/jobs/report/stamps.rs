//! Detects that the files of an input have changed after the input was closed.

use std::{
    iter,
    path::{Path, PathBuf},
    time::SystemTime,
};

use crate::{
    base::{
        os::MetadataExt as _,
        source::{self, Change},
    },
    error::Error,
    input::member,
    jobs::{Input, reading::input::explain_open_error},
};

/// The inode number, the length and the modification time of a regular file.
type Stamp = (u64, u64, Option<SystemTime>);

/// The stamps of an input's files. Unlike the open input, they take little memory.
#[derive(Clone, Default)]
pub(super) struct Stamps(Vec<(PathBuf, Option<Stamp>)>);

impl Stamps {
    /// Stamps the `path` of an input before it is opened. This covers an archive, which the checks
    /// of the input ignore once it is unpacked.
    pub fn before_opening(path: &Path) -> Self {
        Self(vec![(path.to_owned(), stamp(path))])
    }

    /// Adds the db and the WAL segments of `input`, which must be checked after this call.
    pub fn with_files_of(mut self, input: &Input) -> Self {
        let segments = input.member_files().into_iter().flat_map(|files| &files.segments);
        let paths = iter::once(&input.located().db).chain(segments.map(|(_, path)| path));
        self.0.extend(paths.map(|path| (path.clone(), stamp(path))));
        self
    }

    /// Fails if a file has changed since.
    pub fn check(&self) -> Result<(), Error> {
        let Some((path, _)) = self.0.iter().find(|(path, before)| stamp(path) != *before) else {
            return Ok(());
        };
        let source = source::Error::Changed { path: path.clone(), change: Change::Written };
        Err(explain_open_error(path, member::Error::Moved { path: path.clone(), source }))
    }
}

fn stamp(path: &Path) -> Option<Stamp> {
    let metadata = path.metadata().ok().filter(|metadata| metadata.is_file())?;
    Some((metadata.ino(), metadata.len(), metadata.modified().ok()))
}
