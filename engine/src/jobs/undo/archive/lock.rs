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
    plan::lock::{EXPIRY, Seen},
    shared::locked,
};
use crate::{
    base::os::{self, MetadataExt as _},
    input::archive::Stores,
};

pub(super) struct Lock<'l> {
    file: PathBuf,
    clock: &'l dyn Clock,
    /// It has a mutex of its own, so that no piece waits for a renewal.
    claim: Option<Mutex<Claim<'l>>>,
    held: Mutex<Option<Held>>,
}

enum Held {
    /// The kernel releases the lock however the process ends.
    File(File),
    /// When the store last showed it.
    Claim(Duration),
}

impl<'l> Lock<'l> {
    pub fn new(dest: &Path, stores: Option<&'l dyn Stores>, clock: &'l dyn Clock) -> Self {
        let claim = stores.map(|stores| Claim::new(stores, dest, clock).into());
        Self { file: dest.join(claim::NAME), clock, claim, held: Mutex::default() }
    }

    /// Looks once, and takes the lock if it is free.
    pub fn take(&self) -> io::Result<Seen> {
        if let Some(mut claim) = self.claim.as_ref().map(locked) {
            return claim.take().inspect(|seen| self.shown(*seen == Seen::Free));
        }
        let file = File::options().create(true).append(true).open(&self.file)?;
        match os::try_lock(&file) {
            Ok(()) => *locked(&self.held) = Some(Held::File(file)),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(Seen::Held),
            Err(_) => return Err(io::ErrorKind::Unsupported.into()),
        }
        Ok(Seen::Free)
    }

    fn shown(&self, is_held: bool) {
        *locked(&self.held) = is_held.then(|| Held::Claim(self.clock.now().running));
    }

    pub fn is_held(&self) -> bool {
        locked(&self.held).is_some()
    }

    /// Checks the lock without a request. That is enough for a write that does no harm if it comes late.
    pub fn check(&self) -> io::Result<()> {
        let mut held = locked(&self.held);
        match &*held {
            Some(Held::Claim(shown)) if self.clock.now().since(*shown) < EXPIRY => Ok(()),
            Some(Held::Claim(_)) => Err(io::Error::other("the lock was not renewed in time")),
            Some(Held::File(file)) if self.names(file)? => Ok(()),
            _ => {
                *held = None;
                Err(io::Error::other("the lock no longer exists or is held by another archiver"))
            }
        }
    }

    /// After a mount or a removal, the name is that of another file, which anybody can lock.
    fn names(&self, file: &File) -> io::Result<bool> {
        let id = |found: fs::Metadata| (found.dev(), found.ino());
        match fs::metadata(&self.file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            named => Ok(file.metadata().ok().map(id) == Some(id(named?))),
        }
    }

    /// Proves that there is no successor yet, whatever the clocks have missed.
    pub fn confirm(&self) -> io::Result<()> {
        self.renew(|_| true).and_then(|()| self.check())
    }

    /// Renews the lock if that is due, and notices its loss.
    pub fn keep(&self) -> io::Result<()> {
        self.renew(Claim::is_due)?;
        self.check().or_else(|error| if self.is_held() { Err(error) } else { Ok(()) })
    }

    fn renew(&self, is_due: fn(&Claim<'l>) -> bool) -> io::Result<()> {
        let claim = self.claim.as_ref().map(locked).filter(|claim| is_due(claim));
        claim.map_or(Ok(()), |mut claim| claim.renew().map(|is_held| self.shown(is_held)))
    }

    pub fn release(&self) {
        let claim = self.claim.as_ref().map(locked);
        self.shown(false);
        if let Some(mut claim) = claim {
            claim.release();
        }
    }
}
