//! Keeps a second writer out of an archive in an object store.
//!
//! The writer creates `writer-1`, `writer-2` and so on, each under the condition that it does not
//! exist. A newcomer that sees the number stand still creates the next one, and removes the others.
//! `plan::lock` has the rules.

use std::{
    hash::{BuildHasher as _, RandomState},
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use super::{
    clock::{Clock, Now},
    plan::lock::{self, EXPIRY, LockState},
};
use crate::{base::time::Time, input::archive::Stores};

/// The name of the lock file, and the beginning of the name of each claim.
pub(super) const NAME: &str = "writer";

/// Old claims are removed once there are this many, with one request.
const REMOVAL_BATCH: usize = 10;

/// Maximum number of bytes that are read from a claim, which is more than a token has.
const MAX_TOKEN_BYTES: u64 = 64;

/// The lock of an archive in an object store.
pub(super) struct Claim<'c> {
    stores: &'c dyn Stores,
    clock: &'c dyn Clock,
    dest: PathBuf,
    /// The random content by which this writer recognises its own claims.
    token: String,
    /// The newest claim of another writer, and when it was first seen. Its modification time is
    /// included, because a number can be used again.
    watched: Option<((u64, Time), Duration)>,
    own: Option<OwnClaim>,
}

/// The newest claim of this writer.
#[derive(Clone, Copy)]
struct OwnClaim {
    number: u64,
    /// When it was requested.
    asked: Now,
    /// How long the renewal took.
    took: Duration,
}

impl<'c> Claim<'c> {
    pub fn new(stores: &'c dyn Stores, dest: &Path, clock: &'c dyn Clock) -> Self {
        Self {
            stores,
            clock,
            dest: dest.to_owned(),
            token: String::new(),
            watched: None,
            own: None,
        }
    }

    /// Looks once, and takes the lock if it is free.
    pub fn take(&mut self) -> io::Result<LockState> {
        let (looked, listed, asked) = (self.clock.now(), self.list()?, self.clock.now());
        let newest = listed.last();
        let before = self.watched.as_ref().map(|(claim, since)| (claim, looked.since(*since)));
        let seen = lock::classify_claim(newest, before, asked.since(looked.running));
        if seen == LockState::Held || self.watched.is_none() {
            self.watched = newest.map(|claim| (*claim, asked.running));
        }
        if seen != LockState::Free {
            return Ok(seen);
        }

        (self.token, self.watched) = (format!("{:016x}\n", RandomState::new().hash_one(0)), None);
        let number = newest.map_or(1, |(last, _)| last.saturating_add(1));
        if !self.create(number)? {
            return Ok(LockState::Held);
        }
        // Some stores accept the condition but ignore it, so check that a second creation fails.
        if self.stores.create_exclusively(&self.path(number), self.token.as_bytes())? {
            self.remove(&[number]);
            return Err(io::ErrorKind::Unsupported.into());
        }

        // After a pause of this process, the name may only be free because the writer has long
        // passed it.
        let mut numbers = self.numbers()?;
        if numbers.pop() != Some(number) {
            self.remove(&[number]);
            return Ok(LockState::Held);
        }
        self.remove(&numbers);
        self.own = Some(OwnClaim { number, asked, took: Duration::ZERO });
        Ok(LockState::Free)
    }

    /// Returns whether this writer has a claim that it should renew.
    pub fn is_due(&self) -> bool {
        let now = self.clock.now();
        self.own.is_some_and(|own| lock::is_renewal_due(now.since(own.asked.running), own.took))
    }

    /// Creates the next claim, and returns whether nobody else has had the lock since it was taken.
    pub fn renew(&mut self) -> io::Result<bool> {
        let Some(own) = self.own else { return Ok(false) };
        let (asked, number) = (self.clock.now(), own.number.saturating_add(1));
        // A late renewal first checks that the old claim still exists. A successor may count from 1
        // again, and a higher number would depose it.
        let is_late = asked.since(own.asked.running) >= EXPIRY || asked.has_stepped(own.asked);
        if (is_late && !self.is_own(own.number)?) || !self.create(number)? {
            self.own = None;
            return Ok(false);
        }

        let mut numbers = self.numbers()?;
        if !lock::is_unbroken(own.number, &numbers) {
            self.remove(&[number]);
            self.own = None;
            return Ok(false);
        }
        self.own = Some(OwnClaim { number, asked, took: self.clock.now().since(asked.running) });
        numbers.pop();
        if numbers.len() >= REMOVAL_BATCH {
            self.remove(&numbers);
        }
        Ok(true)
    }

    /// Removes all claims if the newest one is this writer's, so that the next writer need not
    /// wait.
    pub fn release(&mut self) {
        let numbers = self.own.take().and_then(|_| self.numbers().ok()).unwrap_or_default();
        if numbers.last().is_some_and(|last| self.is_own(*last).unwrap_or(false)) {
            self.remove(&numbers);
        }
    }

    /// Creates the claim `number`, and returns whether it is this writer's.
    fn create(&self, number: u64) -> io::Result<bool> {
        // A request that was repeated finds its own object.
        Ok(self.stores.create_exclusively(&self.path(number), self.token.as_bytes())?
            || self.is_own(number)?)
    }

    /// Removes claims. Errors are ignored, because a leftover claim only makes the next writer
    /// wait.
    fn remove(&self, numbers: &[u64]) {
        let _ = self.stores.delete_many(&Vec::from_iter(numbers.iter().map(|it| self.path(*it))));
    }

    /// Returns whether the claim `number` exists and has this writer's token.
    fn is_own(&self, number: u64) -> io::Result<bool> {
        match self.stores.open(&self.path(number)).and_then(|claim| claim.read(0..MAX_TOKEN_BYTES))
        {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            token => Ok(token? == self.token.as_bytes()),
        }
    }

    fn path(&self, number: u64) -> PathBuf {
        self.dest.join(format!("{NAME}-{number}"))
    }

    fn numbers(&self) -> io::Result<Vec<u64>> {
        Ok(self.list()?.into_iter().map(|(number, _)| number).collect())
    }

    /// Returns the number and the modification time of each claim, in order.
    fn list(&self) -> io::Result<Vec<(u64, Time)>> {
        let number = |path: &Path| {
            path.file_name()?.to_str()?.strip_prefix(NAME)?.strip_prefix('-')?.parse().ok()
        };
        let files = self.stores.list(&self.dest)?;
        let mut claims =
            Vec::from_iter(files.iter().filter_map(|it| Some((number(&it.path)?, it.modified))));
        claims.sort_unstable();
        Ok(claims)
    }
}
