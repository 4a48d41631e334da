//! Keeps a second writer out of an archive in an object store.
//!
//! The writer creates `writer-1`, `writer-2` and so on, each under the condition that it does not exist. A newcomer that sees the
//! number stand still creates the next one, and the old writer then finds a stranger's token. No clocks are compared.

use std::{
    hash::{BuildHasher as _, RandomState},
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use super::Event;
use crate::{base::progress::Progress, input::archive::Stores};

const RENEWAL: Duration = Duration::from_secs(3);

/// How long a newcomer waits for a renewal.
const EXPIRY: Duration = Duration::from_secs(12);

pub(super) const NAME: &str = "writer";

pub(super) fn taken() -> io::Error {
    io::Error::other("another archiver writes here: stop it, or choose another destination")
}

pub(super) struct Claim {
    stores: Arc<dyn Stores>,
    dest: PathBuf,
    token: String,
    renewed: Instant,
    pub is_lost: bool,
}

impl Claim {
    pub fn take(
        stores: Arc<dyn Stores>,
        dest: &Path,
        progress: &dyn Progress,
        tell: &dyn Fn(Event<'_>),
    ) -> io::Result<Self> {
        let token = format!("{:016x}\n", RandomState::new().hash_one(0));
        let mut claim =
            Self { stores, dest: dest.to_owned(), token, renewed: Instant::now(), is_lost: true };
        let mut seen = claim.numbers()?;
        if !seen.is_empty() {
            tell(Event::Note(&format!(
                "waiting {EXPIRY:?} to see whether the last archiver still runs"
            )));
        }
        while !seen.is_empty() && claim.renewed.elapsed() < EXPIRY {
            progress.go_on().map_err(io::Error::other)?;
            std::thread::sleep(Duration::from_millis(500));
            let before = std::mem::replace(&mut seen, claim.numbers()?);
            if seen.last() > before.last() {
                return Err(taken());
            }
        }
        let own = claim.advance(&seen)?;
        // Some stores accept the condition, and ignore it.
        if claim.stores.create_exclusively(&own, claim.token.as_bytes())? {
            return Err(io::ErrorKind::Unsupported.into());
        }
        Ok(claim)
    }

    /// Succeeds if no newcomer can have the archive for some seconds.
    pub fn hold(&mut self) -> io::Result<()> {
        if !self.is_lost && self.renewed.elapsed() < RENEWAL {
            return Ok(());
        }
        let seen = self.own_numbers()?;
        self.advance(&seen).map(drop)
    }

    fn own_numbers(&mut self) -> io::Result<Vec<u64>> {
        let seen = if self.is_lost { Vec::new() } else { self.numbers()? };
        self.is_lost = !seen.last().map_or(Ok(false), |last| self.is_own(&self.path(*last)))?;
        if self.is_lost { Err(taken()) } else { Ok(seen) }
    }

    fn advance(&mut self, seen: &[u64]) -> io::Result<PathBuf> {
        let (asked, next) =
            (Instant::now(), self.path(seen.last().map_or(1, |last| last.saturating_add(1))));
        // A request that was repeated finds its own object.
        self.is_lost = !(self.stores.create_exclusively(&next, self.token.as_bytes())?
            || self.is_own(&next)?);
        if self.is_lost {
            return Err(taken());
        }
        self.renewed = asked;
        self.remove(seen);
        Ok(next)
    }

    /// Ignores errors: a leftover claim only makes the next writer wait.
    fn remove(&self, numbers: &[u64]) {
        let _ = numbers.iter().try_for_each(|number| self.stores.delete(&self.path(*number)));
    }

    fn is_own(&self, path: &Path) -> io::Result<bool> {
        Ok(self.stores.open(path)?.read(0..64)? == self.token.as_bytes())
    }

    fn path(&self, number: u64) -> PathBuf {
        self.dest.join(format!("{NAME}-{number}"))
    }

    fn numbers(&self) -> io::Result<Vec<u64>> {
        let number = |path: &Path| {
            path.file_name()?.to_str()?.strip_prefix(NAME)?.strip_prefix('-')?.parse().ok()
        };
        let mut numbers: Vec<u64> =
            self.stores.list(&self.dest)?.iter().filter_map(|file| number(&file.path)).collect();
        numbers.sort_unstable();
        Ok(numbers)
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if let Ok(own) = self.own_numbers() {
            self.remove(&own);
        }
    }
}
