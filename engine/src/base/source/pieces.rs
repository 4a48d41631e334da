//! Reads pieces of a file, without mapping it or holding it in memory.

use std::{fs::File, path::Path};

use super::{Error, OpenFile};
use crate::base::os::FileExt as _;

/// A file that is opened and checked like a [`Source`](super::Source), but read piece by piece.
#[derive(Debug)]
pub(crate) struct Pieces(OpenFile);

impl Pieces {
    pub fn open(path: &Path) -> Result<Self, Error> {
        OpenFile::open(path).map(Self)
    }

    /// Reads a file that is already open. `label` names it in errors.
    pub fn of_file(file: &File, label: &Path) -> Result<Self, Error> {
        OpenFile::from_file(file, label).map(Self)
    }

    /// The length that the file had when it was opened.
    pub fn len_bytes(&self) -> u64 {
        self.0.stamp.len
    }

    /// Fills `buffer` from `offset`. If that fails and the file has changed, the error reports the
    /// change.
    pub fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<(), Error> {
        self.0.file.read_exact_at(buffer, offset).or_else(|source| {
            self.check()?;
            Err(Error::Read { path: self.0.path.clone(), offset, source })
        })
    }

    /// Checks that the file did not change since it was opened.
    pub fn check(&self) -> Result<(), Error> {
        self.0.check()
    }
}
