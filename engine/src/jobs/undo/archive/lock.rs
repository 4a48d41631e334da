//! The right to write to an archive: a locked file in a directory, or a `claim` in an object store.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::Mutex,
    time::Duration,
};

use super::{
    claim::{self, Claim},
    clock::Clock,
    plan::lock::{EXPIRY, LockState},
    shared::locked,
};
use crate::{base::os::MetadataExt as _, input::archive::Stores};

/// The lock that allows one archiver at a time to write.
pub(super) struct Lock<'l> {
    file: PathBuf,
    clock: &'l dyn Clock,
    /// The claim, for an object store. It has a mutex of its own, so that no piece waits for a
    /// renewal.
    claim: Option<Mutex<Claim<'l>>>,
    held: Mutex<Option<HeldLock>>,
}

enum HeldLock {
    /// A locked file. The kernel releases the lock however the process ends.
    File(File),
    /// A claim, with the running time at which the store last confirmed it.
    Claim(Duration),
}

impl<'l> Lock<'l> {
    pub fn new(dest: &Path, stores: Option<&'l dyn Stores>, clock: &'l dyn Clock) -> Self {
        let claim = stores.map(|stores| Claim::new(stores, dest, clock).into());
        Self { file: dest.join(claim::NAME), clock, claim, held: Mutex::default() }
    }

    /// Looks once, and takes the lock if it is free.
    pub fn take(&self) -> io::Result<LockState> {
        if let Some(mut claim) = self.claim.as_ref().map(locked) {
            return claim.take().inspect(|seen| self.record_claim(*seen == LockState::Free));
        }
        let file = File::options().create(true).append(true).open(&self.file)?;
        match file.try_lock().map_err(io::Error::from) {
            Ok(()) => *locked(&self.held) = Some(HeldLock::File(file)),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(LockState::Held),
            Err(_) => return Err(io::ErrorKind::Unsupported.into()),
        }
        Ok(LockState::Free)
    }

    /// Records whether the store has just confirmed the claim.
    fn record_claim(&self, is_held: bool) {
        *locked(&self.held) = is_held.then(|| HeldLock::Claim(self.clock.now().running));
    }

    pub fn is_held(&self) -> bool {
        locked(&self.held).is_some()
    }

    /// Checks the lock without a request. That is enough for a write that does no harm if it comes
    /// late.
    pub fn check(&self) -> io::Result<()> {
        let mut held = locked(&self.held);
        match &*held {
            Some(HeldLock::Claim(confirmed_at))
                if self.clock.now().since(*confirmed_at) < EXPIRY =>
            {
                Ok(())
            }
            Some(HeldLock::Claim(_)) => Err(io::Error::other("the lock was not renewed in time")),
            Some(HeldLock::File(file)) if self.is_lock_file(file)? => Ok(()),
            _ => {
                *held = None;
                Err(io::Error::other("the lock no longer exists or is held by another archiver"))
            }
        }
    }

    /// Returns whether the path of the lock still names `file`. After a mount or a removal, it
    /// names another file, which anybody can lock.
    fn is_lock_file(&self, file: &File) -> io::Result<bool> {
        let id = |found: fs::Metadata| (found.dev(), found.ino());
        match fs::metadata(&self.file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            named => Ok(file.metadata().ok().map(id) == Some(id(named?))),
        }
    }

    /// Renews a claim at once, and checks the lock. This proves that there is no successor yet,
    /// even if the clocks have missed a pause.
    pub fn confirm(&self) -> io::Result<()> {
        self.renew(|_| true).and_then(|()| self.check())
    }

    /// Renews the lock if that is due. A lost lock is no error here; [`Lock::is_held`] shows it.
    pub fn keep_alive(&self) -> io::Result<()> {
        self.renew(Claim::is_due)?;
        self.check().or_else(|error| if self.is_held() { Err(error) } else { Ok(()) })
    }

    fn renew(&self, is_due: fn(&Claim<'l>) -> bool) -> io::Result<()> {
        let claim = self.claim.as_ref().map(locked).filter(|claim| is_due(claim));
        claim.map_or(Ok(()), |mut claim| claim.renew().map(|is_held| self.record_claim(is_held)))
    }

    pub fn release(&self) {
        let claim = self.claim.as_ref().map(locked);
        self.record_claim(false);
        if let Some(mut claim) = claim {
            claim.release();
        }
    }
}
