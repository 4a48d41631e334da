//! What the threads of the archiver share.

use std::{
    collections::{HashMap, VecDeque},
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    path::{Path, PathBuf},
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use super::{
    Dest, Event, Incident, Member, Options, Removal,
    clock::{Clock, Now},
    watch::{Applied, Mark},
};
use crate::{
    base::{finding::counted, progress::Progress, time::Time},
    error::Error,
    input::continuous::{ArchivedLogEnd, ClockChangeNote, WalArchiverRun},
};

/// How often a thread that waits looks for work.
pub(super) const POLL: Duration = Duration::from_millis(50);

/// How often lasting trouble is told again.
pub(super) const REMINDER: Duration = Duration::from_secs(60);

pub(super) struct Archiver<'a> {
    pub wal_dir: &'a Path,
    pub dest: Dest<'a>,
    pub member: &'a dyn Member,
    pub clock: &'a dyn Clock,
    pub options: &'a Options,
    pub progress: &'a dyn Progress,
    pub tell: &'a (dyn Fn(Event<'_>) + Sync),
    pub shared: Mutex<Shared>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Role {
    /// It has no lock, and knows of no writer.
    #[default]
    Waiting,
    Standby,
    Writer,
    /// It stores the rest, and releases the lock.
    Leaving,
}

/// Durations are running times.
#[derive(Debug, Default)]
pub(super) struct Shared {
    pub role: Role,
    pub turn: Turn,
    /// When the member was last asked, and its answer, if that has shown that it is current.
    pub current: Option<(Duration, Applied)>,
    /// When the first question was asked that has no such answer.
    pub unproven: Option<Duration>,
    /// The versions of the member and of its storage.
    pub version: String,
    /// The newest moment that can be restored, and its running time if this archiver has stored it.
    pub newest: Option<(Time, Option<Duration>)>,
    pub oldest: Option<Time>,
    pub gaps: usize,
    pub mismatches: usize,
    pub clock_steps: usize,
    /// Why the WAL is not the member's. The archiver then stops as if it was asked to, and fails with this.
    pub stale: Option<Error>,
    pub has_last_mark: bool,
    pub has_ended: bool,
}

/// What only holds as long as the lock.
#[derive(Debug, Default)]
pub(super) struct Turn {
    pub began: Duration,
    pub marks: VecDeque<Mark>,
    /// The last run that this turn has begun.
    pub begun: Option<PathBuf>,
    /// How far the store has the log.
    pub stored: Option<(WalArchiverRun, ArchivedLogEnd)>,
    /// The store has every write that was acknowledged before this.
    pub proven: Option<Duration>,
    /// The notes of that run, and a reading of the clock that the last one describes.
    pub steps: Vec<ClockChangeNote>,
    pub noted: Option<Now>,
    /// Since when the WAL cannot be followed.
    pub unfollowed: Option<Duration>,
    pub is_failing: bool,
    /// The length of the entries since the last base.
    pub entry_bytes: u64,
    /// The number of pieces since the last merge, and the bytes of some, which it need not fetch.
    pub new_pieces: u32,
    pub recent: HashMap<PathBuf, Vec<u8>>,
    /// Since when a base waits for the next piece.
    pub awaited: Option<Duration>,
    pub needs_folder: bool,
    /// The newest run with a base, and the time of that base.
    pub based: Option<(PathBuf, Time)>,
}

pub(super) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Archiver<'_> {
    pub fn shared(&self) -> MutexGuard<'_, Shared> {
        locked(&self.shared)
    }

    pub fn now(&self) -> Now {
        self.clock.now()
    }

    pub fn is_stopping(&self) -> bool {
        let (is_asked, shared) = (self.progress.interrupted(), self.shared());
        is_asked || shared.has_ended || shared.stale.is_some()
    }

    /// Runs one thread. If it panics, the others end too.
    pub fn guarded<T>(&self, work: impl FnOnce() -> T) -> T {
        catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
            self.shared().has_ended = true;
            resume_unwind(panic)
        })
    }

    pub fn note(&self, text: &str) {
        (self.tell)(Event::Note(text));
    }

    pub fn report(&self, incident: Incident, text: &str) {
        (self.tell)(if incident.is_usual() { Event::Note(text) } else { Event::Alert(text) });
        (self.tell)(Event::Incident(&incident));
    }

    /// Removes `files` of one folder. It says so first, so that a kill hides no removal.
    pub fn remove(&self, files: &[PathBuf], why: Removal) -> Result<(), Error> {
        let names = match files {
            [] => return Ok(()),
            [one] => one.display().to_string(),
            [first, .., last] => {
                format!("{} to {}", first.display(), last.file_name().unwrap_or_default().display())
            }
        };
        self.dest.confirm()?;
        let reason = match why {
            Removal::Expired => "expired",
            Removal::Merged => "merged",
            Removal::Unfinished => "unfinished",
        };
        let count = counted(files.len() as u64, "file", "files");
        let text = format!("removing {count} ({reason}): {names}");
        self.report(Incident::Removing { files: files.to_vec(), why }, &text);
        self.dest.remove(files)
    }
}

/// The work has no end, so it has no stages to show.
impl Progress for Archiver<'_> {
    fn begin(&self, _: &'static str, _: u64) {}
    fn advance(&self, _: u64) {}
    fn interrupted(&self) -> bool {
        self.is_stopping() || self.shared().role == Role::Leaving
    }
}

/// Tells when some work begins to fail, and when it succeeds again.
pub(super) struct Trouble {
    work: &'static str,
    told: Option<Duration>,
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
                    && self.told.is_none_or(|told| archiver.now().since(told) > REMINDER) =>
            {
                self.told = Some(archiver.now().running);
                (archiver.tell)(Event::Trouble(self.work, error));
            }
            _ => {}
        }
        result.ok()
    }
}
