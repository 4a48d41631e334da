//! The state that the threads of the archiver share.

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
    watch::{AppliedEntry, Mark},
};
use crate::{
    base::{finding::counted, progress::Progress, time::Time},
    error::Error,
    input::continuous::{ArchivedLogEnd, ClockChangeNote, WalArchiverRun},
};

/// How often a thread that waits looks for work.
pub(super) const POLL: Duration = Duration::from_millis(50);

/// How often a lasting problem is reported again.
pub(super) const REMINDER: Duration = Duration::from_secs(60);

/// Everything that the threads of an archiver need.
pub(super) struct Archiver<'a> {
    pub wal_dir: &'a Path,
    pub dest: Dest<'a>,
    pub member: &'a dyn Member,
    pub clock: &'a dyn Clock,
    pub options: &'a Options,
    pub progress: &'a dyn Progress,
    /// Receives the events for the caller.
    pub tell: &'a (dyn Fn(Event<'_>) + Sync),
    pub shared: Mutex<Shared>,
}

/// The relation of this archiver to the lock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Role {
    /// It has no lock, and knows of no writer.
    #[default]
    Waiting,
    /// Another archiver has the lock.
    Standby,
    /// It has the lock.
    Writer,
    /// It stores the rest, and releases the lock.
    Leaving,
}

/// The mutable state of an archiver. Each `Duration` is a point in its running time.
#[derive(Debug, Default)]
pub(super) struct Shared {
    pub role: Role,
    pub turn: Turn,
    /// When the member was last asked, and its answer, if that showed the member to be current.
    pub current: Option<(Duration, AppliedEntry)>,
    /// Since when no request has shown the member to be current.
    pub unconfirmed_since: Option<Duration>,
    /// The versions of the member and of its storage.
    pub version: String,
    /// The newest moment that can be restored, and its running time if this archiver has stored it.
    pub newest: Option<(Time, Option<Duration>)>,
    /// The time of the oldest base.
    pub oldest: Option<Time>,
    /// Number of runs after the first.
    pub gaps: usize,
    /// Number of bases that were made because the archive's HashKV differed from the member's.
    pub mismatches: usize,
    pub clock_steps: usize,
    /// Whether the member has ever confirmed that it is current.
    pub has_reached_member: bool,
    /// Whether this archiver has ever stored a piece.
    pub has_stored: bool,
    /// Whether this archiver has ever stored a base, or found one in its run.
    pub has_had_base: bool,
    /// Why the archiver cannot go on. It then stops as if it was asked to, and fails with this.
    pub fatal: Option<Error>,
    /// Whether the member has been asked for the last time, after the archiver began to stop.
    pub has_last_mark: bool,
    /// Whether all threads must end.
    pub has_ended: bool,
}

impl Shared {
    /// Returns whether the archiver does its job: it stands by, or its writes succeed.
    fn is_working(&self) -> bool {
        self.role == Role::Standby || (self.turn.has_stored && !self.turn.is_store_failing)
    }
}

/// The state that is only valid while this archiver holds the lock.
#[derive(Debug, Default)]
pub(super) struct Turn {
    pub began: Duration,
    /// The marks whose entries have not been read yet.
    pub marks: VecDeque<Mark>,
    /// The last run that this turn has begun.
    pub begun_run: Option<PathBuf>,
    /// The run and the end of the last piece that was stored.
    pub stored: Option<(WalArchiverRun, ArchivedLogEnd)>,
    /// The store has every write that was acknowledged before this.
    pub complete_until: Option<Duration>,
    /// The clock notes of the stored run.
    pub steps: Vec<ClockChangeNote>,
    /// A reading of the clock that the last of these notes describes.
    pub noted_clock: Option<Now>,
    /// Since when the WAL cannot be followed.
    pub unfollowed_since: Option<Duration>,
    /// Whether this turn has stored a piece.
    pub has_stored: bool,
    /// Whether the last attempt to store a piece or a note has failed.
    pub is_store_failing: bool,
    /// The length of the entries since the last base.
    pub entry_bytes: u64,
    /// Number of pieces since the last merge.
    pub new_pieces: u32,
    /// The content of some of these pieces, so that the merge need not fetch them.
    pub recent_pieces: HashMap<PathBuf, Vec<u8>>,
    /// Since when a base waits for the next piece.
    pub base_waiting_since: Option<Duration>,
    /// Whether the next piece begins a new folder, because a base was stored.
    pub needs_folder: bool,
    /// The newest run with a base, and the time of that base.
    pub newest_base: Option<(PathBuf, Time)>,
}

/// Locks `mutex`, even if another thread has panicked while holding it.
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

    /// Returns whether the archiver is ending, on request or because of a failure.
    pub fn is_stopping(&self) -> bool {
        let (is_asked, shared) = (self.progress.interrupted(), self.shared());
        is_asked || shared.has_ended || shared.fatal.is_some()
    }

    /// Runs `work`. If it panics, the other threads are told to end too.
    pub fn stop_on_panic<T>(&self, work: impl FnOnce() -> T) -> T {
        catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
            self.shared().has_ended = true;
            resume_unwind(panic)
        })
    }

    pub fn note(&self, text: &str) {
        (self.tell)(Event::Note(text));
    }

    /// Reports an incident to the caller, first as text and then as data.
    pub fn report(&self, incident: Incident, text: &str) {
        (self.tell)(if incident.is_routine() { Event::Note(text) } else { Event::Alert(text) });
        (self.tell)(Event::Incident(&incident));
    }

    /// Removes `files` of one folder. It confirms the lock and reports the removal first, so that
    /// no removal goes unreported if the process is killed.
    pub fn remove(&self, files: &[PathBuf], why: Removal) -> Result<(), Error> {
        let names = match files {
            [] => return Ok(()),
            [only] => only.display().to_string(),
            [first, .., last] => {
                format!("{} to {}", first.display(), last.file_name().unwrap_or_default().display())
            }
        };
        self.dest.confirm_lock()?;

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

/// Reports when some repeated work begins to fail, and when it succeeds again.
pub(super) struct FailureReporter {
    work: &'static str,
    /// Returns whether a permanent error is retried like any other.
    may_outlast: fn(&Shared) -> bool,
    /// When a failure was last reported; `None` if the work has succeeded since.
    reported_at: Option<Duration>,
}

impl FailureReporter {
    /// For work whose failures are always retried.
    pub fn new(work: &'static str) -> Self {
        Self::essential(work, |_| true)
    }

    /// For work without which nothing can be restored. Until it `has_succeeded`, a permanent error
    /// means that the setup is wrong, and ends the archiver. Later, the archiver waits for a repair.
    pub fn essential(work: &'static str, has_succeeded: fn(&Shared) -> bool) -> Self {
        Self { work, may_outlast: has_succeeded, reported_at: None }
    }

    /// Returns the value of `result`. A failure is reported at most once per [`REMINDER`], and not
    /// at all once the archiver or its turn is ending. A success is only reported while the
    /// archiver as a whole works, because a step can succeed without storing anything.
    pub fn check<T>(&mut self, archiver: &Archiver<'_>, result: Result<T, Error>) -> Option<T> {
        let error = match result {
            Ok(value) => {
                if self.reported_at.take_if(|_| archiver.shared().is_working()).is_some() {
                    archiver.note(&format!("{} works again", self.work));
                }
                return Some(value);
            }
            Err(_) if archiver.interrupted() => return None,
            Err(error) => error,
        };

        let now = archiver.now();
        if error.is_permanent() && !(self.may_outlast)(&archiver.shared()) {
            let error = error.with_message_prefix(format!("{} failed", self.work));
            archiver.shared().fatal.get_or_insert(error);
        } else if self.reported_at.is_none_or(|reported_at| now.since(reported_at) > REMINDER) {
            self.reported_at = Some(now.running);
            (archiver.tell)(Event::Trouble(self.work, &error));
        }
        None
    }
}
