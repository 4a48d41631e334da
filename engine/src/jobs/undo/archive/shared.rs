//! What the threads of the archiver share.

use std::{
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    path::Path,
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant, SystemTime},
};

use super::{Dest, Event, Member, Options};
use crate::{
    base::{progress::Progress, time::Time},
    error::Error,
    input::continuous::{End, Run, millis},
};

/// How often a thread that waits looks for the end.
pub(super) const POLL: Duration = Duration::from_millis(50);

/// How often lasting trouble is told again.
const REMINDER: Duration = Duration::from_secs(60);

pub(super) struct Archiver<'a> {
    pub wal_dir: &'a Path,
    pub dest: Dest<'a>,
    pub member: &'a dyn Member,
    pub options: &'a Options,
    pub progress: &'a dyn Progress,
    pub tell: &'a (dyn Fn(Event<'_>) + Sync),
    pub shared: Mutex<Shared>,
}

#[derive(Debug, Default)]
pub(super) struct Shared {
    /// How far the store has the log.
    pub stored: Option<(Run, End)>,
    /// The length of the entries since the last base.
    pub entry_bytes: u64,
    /// Whether a base waits for the next piece.
    pub is_awaited: bool,
    pub needs_folder: bool,
    /// The number of the newest run with a base, and the time of that base.
    pub based: Option<(u64, Time)>,
    /// The newest moment that can be restored.
    pub newest: Option<Time>,
    pub oldest: Option<Time>,
    pub gaps: usize,
    pub mismatches: usize,
    has_ended: bool,
}

impl Archiver<'_> {
    pub fn shared(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs one thread. However it ends, the others end too.
    pub fn ending_all<T>(&self, work: impl FnOnce() -> T) -> T {
        let done = catch_unwind(AssertUnwindSafe(work));
        self.shared().has_ended = true;
        done.unwrap_or_else(|panic| resume_unwind(panic))
    }

    pub fn note(&self, text: &str) {
        (self.tell)(Event::Note(text));
    }

    pub fn alert(&self, text: &str) {
        (self.tell)(Event::Alert(text));
    }
}

/// The work has no end, so it has no stages to show.
impl Progress for Archiver<'_> {
    fn begin(&self, _: &'static str, _: u64) {}
    fn advance(&self, _: u64) {}
    fn interrupted(&self) -> bool {
        self.progress.interrupted() || self.shared().has_ended
    }
}

/// Tells when some work begins to fail, and when it succeeds again.
pub(super) struct Trouble {
    work: &'static str,
    told: Option<Instant>,
}

impl Trouble {
    pub fn new(work: &'static str) -> Self {
        Self { work, told: None }
    }

    pub fn check<T>(&mut self, archiver: &Archiver<'_>, result: Result<T, Error>) -> Option<T> {
        match &result {
            Ok(_) if self.told.take().is_some() => {
                archiver.note(&format!("{} works again", self.work))
            }
            Err(error)
                if !archiver.interrupted()
                    && self.told.is_none_or(|told| told.elapsed() > REMINDER) =>
            {
                self.told = Some(Instant::now());
                (archiver.tell)(Event::Trouble(self.work, error));
            }
            _ => {}
        }
        result.ok()
    }
}

/// The time in whole milliseconds, as a lower bound.
pub(super) fn now() -> Time {
    Time::from_millis(millis(SystemTime::now().into()))
}

/// The same as an upper bound.
pub(super) fn by_now() -> Time {
    now().plus(Duration::from_millis(1))
}
