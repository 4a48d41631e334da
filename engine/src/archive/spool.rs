//! An unnamed temporary file for a snapshot. The system removes it however the process ends.

use std::{
    fs::File,
    io::{self, Seek, SeekFrom, Write},
    path::{Path, PathBuf},
};

use super::Error;
use crate::{
    os::{self, FileExt as _},
    source::{Access, Source},
};

/// An unnamed temporary file. Its I/O errors contain an [`Error::Spool`] or an [`Error::Unpack`].
#[derive(Debug)]
pub struct Spool {
    pub(super) file: File,
    /// The directory, if the caller chose it because the file will become its output.
    chosen: Option<PathBuf>,
}

impl Spool {
    /// Creates the file in the system's temporary directory. If that is not writable, as on a node whose disk has failed,
    /// the file is in memory.
    ///
    /// # Errors
    /// If both fail.
    pub fn new() -> io::Result<Self> {
        let file = tempfile::tempfile().or_else(|error| os::memory_file().map_err(|_| error));
        Ok(Self { file: file.map_err(|error| failed(None, error))?, chosen: None })
    }

    /// Creates a file that can later get a name on the file system of `directory`. Without one, or if its file system
    /// cannot do that, this is [`Spool::new`].
    pub(super) fn within(directory: Option<&Path>) -> io::Result<Self> {
        match directory.map(os::unnamed_file) {
            Some(Ok(file)) => Ok(Self { file, chosen: directory.map(Into::into) }),
            _ => Self::new(),
        }
    }

    pub(super) fn try_clone(&self) -> io::Result<Self> {
        Ok(Self { file: self.file.try_clone()?, chosen: self.chosen.clone() })
    }

    /// Returns the file if it can get a name.
    pub(super) fn into_linkable(self) -> Option<File> {
        self.chosen.map(|_| self.file)
    }

    /// Fails at once if this many `bytes` would fill the file system.
    pub(super) fn require_space(&self, bytes: u64) -> io::Result<()> {
        match os::free_bytes_for(&self.file) {
            Some(free) if free < bytes => {
                Err(self
                    .failed(io::Error::other(format!("{bytes} bytes are needed, {free} are free"))))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, offset).map_err(|error| self.failed(error))?;
        if self.chosen.is_some() {
            // Linux begins to write dirty pages after this advice, and keeps them. The final sync then has little to do.
            os::drop_cache(&self.file, offset, bytes.len());
        }
        Ok(())
    }

    pub(super) fn set_len(&self, bytes: u64) -> io::Result<()> {
        self.file.set_len(bytes).map_err(|error| self.failed(error))
    }

    /// Maps or reads what was written. `label` names it in errors.
    ///
    /// # Errors
    /// Those of [`Source::open_file`].
    pub fn source(&self, label: &Path, access: Access) -> Result<Source, Error> {
        Ok(Source::open_file(&self.file, label, access)?.private())
    }

    fn failed(&self, source: io::Error) -> io::Error {
        failed(self.chosen.clone(), source)
    }
}

impl Write for Spool {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_all(bytes).map(|()| bytes.len()).map_err(|error| self.failed(error))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for Spool {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.file.seek(to)
    }
}

fn failed(chosen: Option<PathBuf>, source: io::Error) -> io::Error {
    match chosen {
        Some(directory) => Error::Unpack { directory, source }.into(),
        None => Error::Spool { directory: std::env::temp_dir(), source }.into(),
    }
}
