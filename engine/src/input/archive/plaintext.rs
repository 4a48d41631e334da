//! Keeps temporary copies of an encrypted backup off the disk.

use std::{
    fs::File,
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use super::{Error, Spool, has_spare_room};
use crate::base::{
    memory_watch::{MemoryWatch, Shortage},
    os,
};

/// Decides where temporary files go. Clones share what the jobs have done so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct TempFilePolicy {
    state: Arc<State>,
    /// Decides whether plaintext may go to the given directory.
    pub(super) ask: Option<fn(&Path) -> bool>,
    /// Is called before plaintext goes to the given directory.
    pub(super) warn: Option<fn(&Path)>,
}

#[derive(Debug, Default)]
struct State {
    is_secret: AtomicBool,
    has_decrypted: AtomicBool,
    backs_up_member: AtomicBool,
}

impl TempFilePolicy {
    /// Puts all later temporary files in memory.
    pub fn keep_in_memory(&self) {
        self.state.is_secret.store(true, Relaxed);
    }

    /// Puts all later temporary files in memory, and by default forbids their move to a disk.
    pub fn note_decryption(&self) {
        self.keep_in_memory();
        self.state.has_decrypted.store(true, Relaxed);
    }

    /// Lets files that do not fit move to a disk, even after earlier backups were decrypted to
    /// check them. A member's data is on a disk in clear text anyway, and its backups must not stop
    /// when it grows.
    pub fn note_member_backup(&self) {
        self.state.backs_up_member.store(true, Relaxed);
    }

    /// Whether temporary files must stay in memory.
    pub fn is_secret(&self) -> bool {
        self.state.is_secret.load(Relaxed)
    }

    /// Creates a temporary file. If the caller chose a `directory`, the file will become its output
    /// there.
    pub fn spool(&self, directory: Option<&Path>) -> io::Result<Spool> {
        match directory.and_then(Spool::linkable) {
            Some(spool) => Ok(spool),
            None if self.is_secret() => Spool::in_memory(self.clone()),
            None => Spool::new(),
        }
    }

    /// Creates a temporary file for this many `bytes`, in the same place as [`Self::spool`] would.
    /// The job can do without it, so a lack of room or a refusal only gives `None`.
    pub fn optional_spool(&self, bytes: u64) -> Option<File> {
        let has_room = |file: &File| has_spare_room(file, bytes, 0);
        let in_temp_dir = || Spool::new().ok().map(Spool::into_file).filter(has_room);
        if !self.is_secret() {
            return in_temp_dir();
        }
        let in_memory = os::memory_file().ok().filter(has_room);
        in_memory.or_else(|| in_temp_dir().filter(|_| self.require_disk().is_ok()))
    }

    /// Fails unless plaintext may go to the system's temporary directory. If it may, warns the
    /// caller.
    pub fn require_disk(&self) -> Result<(), Error> {
        let directory = std::env::temp_dir();
        let State { has_decrypted, backs_up_member, .. } = &*self.state;
        let by_default = || backs_up_member.load(Relaxed) || !has_decrypted.load(Relaxed);
        if !self.ask.map_or_else(by_default, |ask| ask(&directory)) {
            return Err(Error::Plaintext { directory });
        }
        self.warn.inspect(|warn| warn(&directory));
        Ok(())
    }

    /// Like [`Self::require_disk`], for a file that does not fit into memory. A refusal is recorded
    /// as a shortage, because the job could otherwise go on without that input.
    pub(super) fn require_spill(&self) -> Result<(), Error> {
        self.require_disk().inspect_err(|_| {
            MemoryWatch::current().record_shortage(&Shortage::Plaintext(std::env::temp_dir()));
        })
    }
}
