//! An unnamed temporary file for a snapshot. The system removes it however the process ends.

use std::{
    fs::File,
    io::{self, Write},
    os::unix::fs::FileExt as _,
    path::Path,
};

use rustix::fs::{MemfdFlags, fstatvfs, memfd_create};

use super::Error;
use crate::source::{Access, Source};

/// An unnamed temporary file. Its I/O errors contain an [`Error::Spool`].
#[derive(Debug)]
pub struct Spool(pub(super) File);

impl Spool {
    /// Creates the file in the system's temporary directory. If that is not writable, as on a node whose disk has failed,
    /// the file is in memory.
    ///
    /// # Errors
    /// If both fail.
    pub fn new() -> io::Result<Self> {
        let in_memory = || memfd_create("snapshot", MemfdFlags::CLOEXEC).map(File::from);
        let file = tempfile::tempfile().or_else(|error| in_memory().map_err(|_| error));
        file.map(Self).map_err(failed)
    }

    /// Fails at once if this many `bytes` would fill the file system.
    pub(super) fn require_space(&self, bytes: u64) -> io::Result<()> {
        // A file in memory reports no blocks.
        let space = fstatvfs(&self.0).ok().filter(|space| space.f_blocks > 0);
        match space.map(|space| space.f_bavail.saturating_mul(space.f_frsize)) {
            Some(free) if free < bytes => Err(failed(io::Error::other(format!(
                "it needs {bytes} bytes, and {free} are free"
            )))),
            _ => Ok(()),
        }
    }

    pub(super) fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all_at(bytes, offset).map_err(failed)
    }

    /// Maps or reads what was written. `label` names it in errors.
    ///
    /// # Errors
    /// Those of [`Source::open_file`].
    pub fn source(&self, label: &Path, access: Access) -> Result<Source, Error> {
        Ok(Source::open_file(&self.0, label, access)?)
    }
}

impl Write for Spool {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write_all(bytes).map(|()| bytes.len()).map_err(failed)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn failed(source: io::Error) -> io::Error {
    Error::Spool { directory: std::env::temp_dir(), source }.into()
}
