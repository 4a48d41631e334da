//! Keeps temporary copies of an encrypted backup off the disk.

use std::{
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use super::{Error, Spool};

/// Decides where temporary files go. Clones share the flag that keeps the files in memory.
#[derive(Clone, Debug, Default)]
pub(crate) struct TempFilePolicy {
    is_secret: Arc<AtomicBool>,
    pub(super) ask: Option<fn(&Path) -> bool>,
}

impl TempFilePolicy {
    /// From now on, temporary files are in memory.
    pub fn keep_in_memory(&self) {
        self.is_secret.store(true, Relaxed);
    }

    pub fn is_secret(&self) -> bool {
        self.is_secret.load(Relaxed)
    }

    /// Creates a temporary file. If the caller chose a `directory`, the file will become its output there.
    pub fn spool(&self, directory: Option<&Path>) -> io::Result<Spool> {
        match directory.and_then(Spool::linkable) {
            Some(spool) => Ok(spool),
            None if self.is_secret() => Spool::in_memory(self.clone()),
            None => Spool::new(),
        }
    }

    /// Asks whether plaintext may go to the system's temporary directory.
    pub fn require_disk(&self) -> Result<(), Error> {
        let directory = std::env::temp_dir();
        match self.ask.is_none_or(|ask| ask(&directory)) {
            true => Ok(()),
            false => Err(Error::Plaintext { directory }),
        }
    }
}
