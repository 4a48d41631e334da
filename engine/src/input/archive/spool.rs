//! An unnamed temporary file for a snapshot. The system removes it however the process ends.

use std::{
    fs::File,
    io::{self, Read, Seek, SeekFrom, Write},
    path::{Path, PathBuf},
};

use super::{Error, TempFilePolicy};
use crate::{
    base::large_file::write_cached,
    base::os::{self, FlattenedError, SystemFault},
    base::source::{Access, Source},
};

/// How far a file in memory may grow between two looks at the free memory, in bytes.
const GROWTH_BYTES: u64 = 8 << 20;

/// An unnamed temporary file. Its I/O errors contain an [`Error::Spool`] or an [`Error::Unpack`].
#[derive(Debug)]
pub struct Spool {
    pub(super) file: File,
    /// The directory, if the caller chose it because the file will become its output.
    output_dir: Option<PathBuf>,
    /// For plaintext in memory: the length that is known to fit, and the policy for a move to a
    /// disk.
    memory: Option<(u64, TempFilePolicy)>,
}

impl Spool {
    /// Creates the file in the system's temporary directory. If that is not writable, as on a node
    /// whose disk has failed, the file is in memory.
    ///
    /// # Errors
    /// If both fail.
    pub fn new() -> io::Result<Self> {
        let file = tempfile::tempfile().or_else(|error| os::memory_file().map_err(|_| error));
        Ok(Self {
            file: file.map_err(|error| wrap_error(None, error))?,
            output_dir: None,
            memory: None,
        })
    }

    /// Creates a file that can later get a name on the file system of `directory`, if that file
    /// system can do that.
    pub(super) fn linkable(directory: &Path) -> Option<Self> {
        let file = os::unnamed_file(directory).ok()?;
        Some(Self { file, output_dir: Some(directory.into()), memory: None })
    }

    /// Creates a file that stays in memory as long as it fits.
    pub(super) fn in_memory(policy: TempFilePolicy) -> io::Result<Self> {
        match os::memory_file() {
            Ok(file) => Ok(Self { file, output_dir: None, memory: Some((0, policy)) }),
            Err(_) => policy.require_spill().map_err(io::Error::from).and_then(|()| Self::new()),
        }
    }

    pub(super) fn try_clone(&self) -> io::Result<Self> {
        Ok(Self {
            file: self.file.try_clone()?,
            output_dir: self.output_dir.clone(),
            memory: self.memory.clone(),
        })
    }

    /// Returns the file if it can get a name.
    pub(super) fn into_linkable(self) -> Option<File> {
        self.output_dir.map(|_| self.file)
    }

    pub(crate) fn into_file(self) -> File {
        self.file
    }

    /// Lets the file grow to this many `bytes`. If it is in memory and would not fit, it moves to a
    /// disk.
    pub(crate) fn reserve(&mut self, bytes: u64) -> io::Result<()> {
        let Some((reserved, policy)) = &mut self.memory else { return Ok(()) };
        if bytes <= *reserved {
            return Ok(());
        }
        let wanted = bytes.saturating_add(GROWTH_BYTES);
        if fits(wanted, self.file.metadata()?.len(), known_free_memory()) {
            *reserved = wanted;
            return Ok(());
        }

        policy.require_spill()?;
        let (mut on_disk, position) = (Self::new()?, self.file.stream_position()?);
        self.file.rewind()?;
        io::copy(&mut self.file, &mut on_disk)?;
        on_disk.seek(SeekFrom::Start(position))?;
        *self = on_disk;
        Ok(())
    }

    /// Fails at once if this many `bytes` would fill the file system.
    pub(super) fn require_space(&mut self, bytes: u64) -> io::Result<()> {
        self.reserve(bytes)?;
        match os::free_bytes_for(&self.file) {
            Some(free) if free < bytes => {
                let message = format!("{bytes} bytes are needed, but only {free} are free");
                let error = FlattenedError::new(message, Some(SystemFault::NoSpace));
                Err(self.wrap_error(io::Error::other(error)))
            }
            _ => Ok(()),
        }
    }

    /// Writes within the length that was reserved.
    pub(super) fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        write_cached(&self.file, bytes, offset).map_err(|error| self.wrap_error(error))?;
        if self.output_dir.is_some() {
            // Linux begins to write dirty pages after this advice, and keeps them. The final sync
            // then has little to do.
            os::drop_cache(&self.file, offset, bytes.len());
        }
        Ok(())
    }

    pub(super) fn set_len(&self, bytes: u64) -> io::Result<()> {
        self.file.set_len(bytes).map_err(|error| self.wrap_error(error))
    }

    /// Maps or reads what was written. `label` names it in errors.
    ///
    /// # Errors
    /// Those of [`Source::open_file`].
    pub fn source(&self, label: &Path, access: Access) -> Result<Source, Error> {
        Ok(Source::open_file(&self.file, label, access)?.private())
    }

    fn wrap_error(&self, source: io::Error) -> io::Error {
        wrap_error(self.output_dir.clone(), source)
    }
}

impl Write for Spool {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.memory.is_some() {
            let end = self.file.stream_position()?.saturating_add(bytes.len() as u64);
            self.reserve(end)?;
        }
        self.file.write_all(bytes).map(|()| bytes.len()).map_err(|error| self.wrap_error(error))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Read for Spool {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.file.read(buffer)
    }
}

impl Seek for Spool {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.file.seek(to)
    }
}

/// Whether a temporary `file` that a job can do without may grow from `current` to `wanted` bytes.
/// It must leave room for the job's memory and its other files.
pub(crate) fn has_spare_room(file: &File, wanted: u64, current: u64) -> bool {
    os::file_size_limit().is_none_or(|limit| wanted <= limit)
        && os::free_bytes_for(file).is_none_or(|free| fits(wanted, current, Some(free)))
        && (!os::is_in_memory(file) || fits(wanted, current, known_free_memory()))
}

/// Returns how many bytes of memory are certain to be free.
fn known_free_memory() -> Option<u64> {
    os::free_memory().or_else(os::unused_memory)
}

/// Whether a file of `current` bytes may grow to `wanted` with this much `free` space. A quarter of
/// its size and 64 MiB stay free, because the job's own needs grow with the file.
fn fits(wanted: u64, current: u64, free: Option<u64>) -> bool {
    let needed = wanted.saturating_add(wanted / 4).saturating_add(64 << 20);
    free.is_some_and(|free| needed <= free.saturating_add(current))
}

/// Adds the directory of the temporary file to an I/O error.
fn wrap_error(output_dir: Option<PathBuf>, source: io::Error) -> io::Error {
    match output_dir {
        Some(directory) => Error::Unpack { directory, source }.into(),
        None => Error::Spool { directory: std::env::temp_dir(), source }.into(),
    }
}
