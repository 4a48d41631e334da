//! Turns the entries into pieces, and notes the steps of the clock. While the store fails, entries
//! wait in the member's WAL.

use std::{path::PathBuf, time::Duration};

use super::{
    Incident,
    clock::Now,
    follow::{Followed, Follower, RunBreak},
    outbox::{Outbox, Parcel},
    plan::due,
    refusal,
    shared::{Archiver, FailureReporter, Role, Turn},
    watch::{Mark, TICK},
};
use crate::{
    base::{ids::ClusterId, progress::Progress as _, time::Time},
    error::Error,
    input::continuous::{
        ArchivedLogEnd, ArchivedLogFile, ClockChangeNote, WalArchiverRun, block::seal,
    },
    jobs::reading::input::archive_error_at,
};

/// How long the WAL may lack what the member has applied.
const MAX_WAL_LAG: Duration = Duration::from_secs(10);

/// A longer pause between two writers is reported, because it may mean that a clock is ahead.
const LONG_PAUSE: Duration = Duration::from_secs(3600);

/// The run that is being written.
struct OpenRun {
    run: WalArchiverRun,
    folder: PathBuf,
    /// Where the last piece ends; `None` before the first.
    sealed: Option<ArchivedLogEnd>,
    /// Where `block` ends.
    end: ArchivedLogEnd,
    /// The running time that corresponds to `end.next_commit_not_before`.
    complete_until: Option<Duration>,
    /// The encoded entries for the next piece.
    block: Vec<u8>,
}

/// The name of the next run.
struct NextRun {
    number: u64,
    history: u64,
    /// The start of the previous run. The next one starts later, whatever the clock says.
    after: Time,
}

/// Copies the entries of the WAL to the archive during one turn.
pub(super) struct Shipper {
    /// The cluster that this turn is for.
    cluster: ClusterId,
    follower: Option<Follower>,
    open: Option<OpenRun>,
    next: NextRun,
    outbox: Outbox,
    /// The mark that is being processed. It stays here if a failure of the store interrupts that.
    mark: Option<Mark>,
    /// When the member was asked for the latest mark that has been looked at.
    asked: Option<Now>,
    /// When the last piece was made.
    sealed_at: Duration,
    /// When the last piece with entries was made.
    busy_at: Duration,
    /// Since when the WAL and the member disagree.
    short_since: Option<Duration>,
    read_failures: FailureReporter,
    /// Why the last entries could not be read.
    pub read_error: Option<Error>,
}

impl Shipper {
    /// Begins a turn after the last piece that is `stored`. The newest of the `runs` may have none.
    pub fn begin(
        archiver: &Archiver<'_>,
        cluster: ClusterId,
        stored: Option<(WalArchiverRun, ArchivedLogEnd, Vec<ClockChangeNote>)>,
        runs: &[WalArchiverRun],
    ) -> Self {
        let began = archiver.now().running;
        let mut turn = Turn { began, ..Turn::default() };
        let open = stored.map(|(run, mut end, steps)| {
            archiver.note(&format!("continuing {} after entry {}", run.path.display(), end.index));
            let wall = last_stored_time(&end, &steps);
            end.next_commit_not_before = end.next_commit_not_before.min(wall);
            (turn.stored, turn.steps) = (Some((run.clone(), end)), steps);
            turn.noted_clock = Some(Now { wall, running: began });
            // No folder that the last writer may still create is later than this one.
            let folder = run.folder_for_entries_after(end.index);
            OpenRun { run, folder, sealed: Some(end), end, complete_until: None, block: Vec::new() }
        });
        let mut shared = archiver.shared();
        (shared.turn, shared.role) = (turn, Role::Writer);

        let next = |field: fn(&WalArchiverRun) -> u64| {
            runs.iter().map(field).max().unwrap_or(0).saturating_add(1)
        };
        let after = runs.iter().map(|run| run.started).max().unwrap_or(Time::from_seconds(0));
        Self {
            cluster,
            follower: None,
            open,
            next: NextRun {
                number: next(|run| run.number),
                history: next(|run| run.timeline_number),
                after,
            },
            outbox: Outbox::default(),
            mark: None,
            asked: None,
            sealed_at: began,
            busy_at: began,
            short_since: None,
            read_failures: FailureReporter::essential("following the WAL", |it| it.has_stored),
            read_error: None,
        }
    }

    /// Reads the entries of all marks that wait, and stores them if that is due. A slow store
    /// therefore gets longer pieces instead of more of them.
    pub fn step(&mut self, archiver: &Archiver<'_>) -> Result<(), Error> {
        self.outbox.send(archiver)?;
        while let Some(mark) = self.mark.or_else(|| archiver.shared().turn.marks.pop_front()) {
            self.mark = Some(mark);
            self.note_clock(archiver, mark.asked)?;
            if self.process_mark(archiver, &mark)? {
                self.mark = None;
            }
            self.outbox.send(archiver)?;
        }
        if self.is_due(archiver) { self.store(archiver) } else { Ok(()) }
    }

    /// Stores the rest, including the entries that only the WAL itself shows to be committed.
    pub fn finish(&mut self, archiver: &Archiver<'_>) -> Result<(), Error> {
        self.step(archiver)?;
        if self.read_error.is_none() {
            let asked = archiver.now();
            self.mark = Some(Mark { asked, answered: asked, applied: None, current: None });
            self.step(archiver)?;
        }
        self.store(archiver)
    }

    /// Returns whether to store a piece: when the interval is over, when a base waits for one, or
    /// when the member is confirmed to be current for the first time in this turn.
    fn is_due(&self, archiver: &Archiver<'_>) -> bool {
        let (Some(open), Some(asked)) = (&self.open, self.asked) else { return false };
        let interval = archiver.options.interval;
        let pause = match open.block.is_empty() && archiver.dest.is_store() {
            true => due::idle_pause(interval, asked.since(self.busy_at)),
            false => interval,
        };
        let turn = &archiver.shared().turn;
        // Marks do not come exactly on time.
        asked.since(self.sealed_at) >= pause - TICK.min(interval) / 2
            || (turn.complete_until < turn.base_waiting_since
                && turn.base_waiting_since <= open.complete_until)
            || (turn.complete_until.is_none() && open.complete_until.is_some())
    }

    /// Stores a clock note at the start of the turn and after each step of the clock, before any
    /// entry gets a time from the new clock.
    fn note_clock(&mut self, archiver: &Archiver<'_>, now: Now) -> Result<(), Error> {
        let from = match self.asked {
            Some(before) if now.running < before.running => return Ok(()),
            Some(before) => now.has_stepped(before).then(|| now.expected_wall(before)),
            None => archiver.shared().turn.noted_clock.map(|clock| clock.wall),
        };
        from.map_or(Ok(()), |_| self.store(archiver))?;

        let is_measured = self.asked.replace(now).is_some();
        let mut shared = archiver.shared();
        let Some((from, (run, end))) =
            from.and_then(|from| Some((from, shared.turn.stored.clone()?)))
        else {
            shared.turn.noted_clock = Some(now);
            return Ok(());
        };
        let number = shared.turn.steps.last().map_or(1, |last| last.number.saturating_add(1));
        let step = ClockChangeNote { number, index: end.index, from, to: now.wall, is_measured };
        shared.clock_steps += usize::from(is_measured || step.is_back());
        drop(shared);

        report_clock_step(archiver, &step);
        if let Some(open) = &mut self.open {
            open.end.next_commit_not_before =
                open.end.next_commit_not_before.minus(from.since(now.wall));
        }
        self.outbox.parcels.extend(is_measured.then_some(Parcel::Fence));
        self.outbox.parcels.push_back(Parcel::Note(run, step, now));
        self.outbox.send(archiver)
    }

    /// Reads the entries up to `mark`. Returns `false` if it must be called again, because the
    /// block was full or the run has ended.
    fn process_mark(&mut self, archiver: &Archiver<'_>, mark: &Mark) -> Result<bool, Error> {
        // All entries of a block belong to one release line of etcd.
        if let Some(applied) = mark
            .applied
            .filter(|it| self.open.as_ref().is_some_and(|open| open.end.line != it.line))
        {
            self.seal(archiver)?;
            self.open.iter_mut().for_each(|open| open.end.line = applied.line);
        }

        self.read_error = None;
        let followed = match self.follow(archiver, mark) {
            Err(error) if archiver.interrupted() => {
                self.read_error = Some(error);
                return Ok(true);
            }
            followed => self.read_failures.check(archiver, followed),
        };
        if !archiver.interrupted() {
            let since = &mut archiver.shared().turn.unfollowed_since;
            *since = followed.is_none().then(|| since.unwrap_or(mark.asked.running));
        }

        match followed {
            Some(Followed::Full) => self.seal(archiver).map(|()| false),
            Some(Followed::Broken(why)) => self.end_run(archiver, why).map(|()| false),
            _ => Ok(true),
        }
    }

    /// Appends the entries up to `mark` to the open run, or begins a run if there is none. Fails if
    /// the WAL stays behind a current member for [`MAX_WAL_LAG`].
    fn follow(&mut self, archiver: &Archiver<'_>, mark: &Mark) -> Result<Followed, Error> {
        let (wal_dir, now) = (archiver.wal_dir, archiver.now());
        // A later mark gives these entries better times.
        if mark.applied.is_none()
            && (now.has_stepped(mark.asked)
                || (now.since(mark.answered.running) > TICK && !archiver.interrupted()))
        {
            return Ok(Followed::All);
        }

        let index = self.open.as_ref().map_or(u64::MAX, |open| open.end.index);
        let kept = self.follower.take().filter(|follower| follower.tail.is_still_valid());
        let follower =
            self.follower.insert(kept.map_or_else(|| Follower::before(index, wal_dir), Ok)?);
        mark.applied.map_or(Ok(()), |applied| applied.require_owner(follower.owner, wal_dir))?;
        if follower.owner.cluster != self.cluster {
            // The next turn asks whether this cluster belongs here.
            archiver.shared().role = Role::Leaving;
            return Ok(Followed::All);
        }

        let followed = match &mut self.open {
            Some(open) if open.run.cluster != self.cluster => Followed::Broken(RunBreak::Restored),
            Some(open) => follower.follow(mark, archiver.clock, &mut open.end, &mut open.block)?,
            None => match follower.begin(mark, archiver.clock)? {
                Some(end) => self.begin_run(archiver, end, mark.asked).map(|()| Followed::All)?,
                None => Followed::Short,
            },
        };
        if let (Followed::Current, Some(open)) = (&followed, &mut self.open) {
            open.complete_until = Some(mark.asked.running);
        }

        let is_short = matches!(followed, Followed::Short) && mark.current.is_some();
        self.short_since = is_short.then(|| self.short_since.unwrap_or(now.running));
        match self.short_since.is_some_and(|since| now.since(since) > MAX_WAL_LAG) {
            true => Err(refusal(
                wal_dir,
                "the WAL does not reach the member's last applied entry: either the WAL is damaged or the member uses a different data dir",
            )),
            false => Ok(followed),
        }
    }

    /// Opens a new run after the entry `end`, and queues its first piece, which is empty, and its
    /// first clock note.
    fn begin_run(
        &mut self,
        archiver: &Archiver<'_>,
        end: ArchivedLogEnd,
        now: Now,
    ) -> Result<(), Error> {
        let NextRun { number, history, after } = self.next;
        let started = end.next_commit_not_before.max(after.plus(Duration::from_millis(1)));
        let run =
            WalArchiverRun::new(&archiver.dest.path, (number, history), self.cluster, started);
        archiver.note(&format!("beginning {} at entry {}", run.path.display(), end.index));
        archiver.shared().turn.begun_run = Some(run.path.clone());
        self.next = NextRun { number: number.saturating_add(1), history, after: started };

        let (folder, complete_until) = (run.folder_for_entries_after(end.index), Some(now.running));
        self.open = Some(OpenRun {
            run: run.clone(),
            folder,
            sealed: None,
            end,
            complete_until,
            block: Vec::new(),
        });
        self.seal(archiver)?;
        let step = ClockChangeNote {
            number: 1,
            index: end.index,
            from: now.wall,
            to: now.wall,
            is_measured: false,
        };
        self.outbox.parcels.push_back(Parcel::Note(run, step, now));
        Ok(())
    }

    /// Seals and closes the open run, and reports why. After a restore, the next run begins a new
    /// history.
    fn end_run(&mut self, archiver: &Archiver<'_>, why: RunBreak) -> Result<(), Error> {
        self.seal(archiver)?;
        self.follower = None;
        let Some(OpenRun { run: WalArchiverRun { timeline_number: history, .. }, end, .. }) =
            self.open.take()
        else {
            return Ok(());
        };

        self.next.history = history.saturating_add(u64::from(why == RunBreak::Restored));
        let ArchivedLogEnd { index, next_commit_not_before: current, .. } = end;
        match why {
            RunBreak::Gap => archiver.report(Incident::Gap { after: index }, &format!(
                "the WAL does not continue after entry {index}, because it was purged or the leader sent a snapshot. The continuous \
                 archive has a gap from {current} until the next base snapshot"
            )),
            RunBreak::Restored => archiver.report(Incident::HistoryEnded { history }, &format!(
                "the cluster was restored, replaced or started with no data: timeline {history} ends at {current}, and a new timeline begins"
            )),
        }
        Ok(())
    }

    fn store(&mut self, archiver: &Archiver<'_>) -> Result<(), Error> {
        self.seal(archiver).and_then(|()| self.outbox.send(archiver))
    }

    /// Makes a piece of the block and queues it, unless the end of the run has not advanced. A
    /// piece without entries records that nothing was written.
    fn seal(&mut self, archiver: &Archiver<'_>) -> Result<(), Error> {
        let has_advanced =
            |open: &&mut OpenRun| open.sealed.is_none_or(|it| it.reach() != open.end.reach());
        let Some(open) = self.open.as_mut().filter(has_advanced) else { return Ok(()) };
        let (after, recipients) =
            (open.sealed.unwrap_or(open.end).index, &archiver.options.recipients);
        let frame = seal(&open.run, (after, &open.end), &open.block, recipients.as_ref())
            .map_err(archive_error_at(&open.folder))?;
        if std::mem::take(&mut archiver.shared().turn.needs_folder) || open.sealed.is_none() {
            open.folder = open.run.folder_for_entries_after(after);
            self.outbox.parcels.push_back(Parcel::Fence);
        }

        let entry_bytes = std::mem::take(&mut open.block).len() as u64;
        let piece = ArchivedLogFile::new(&open.folder, after, open.end, frame.len() as u64);
        let (run, complete_until) = (open.run.clone(), open.complete_until);
        self.outbox.parcels.push_back(Parcel::Piece {
            run,
            piece,
            frame,
            entry_bytes,
            complete_until,
        });
        (open.sealed, self.sealed_at) = (Some(open.end), archiver.now().running);
        self.busy_at = if entry_bytes > 0 { self.sealed_at } else { self.busy_at };
        Ok(())
    }
}

/// Returns the last time that the writers of a run have stored. If the clock has stepped back since
/// the last entry, that is the time of the last note, although a piece has a later one.
fn last_stored_time(end: &ArchivedLogEnd, steps: &[ClockChangeNote]) -> Time {
    let after_last_entry = || steps.iter().filter(|step| step.index >= end.index);
    match after_last_entry().next_back() {
        Some(last) if after_last_entry().any(ClockChangeNote::is_back) => last.to,
        last => {
            last.map_or(end.next_commit_not_before, |last| last.to.max(end.next_commit_not_before))
        }
    }
}

/// Reports a clock note, unless it only records an ordinary start of an archiver.
fn report_clock_step(archiver: &Archiver<'_>, step: &ClockChangeNote) {
    let ClockChangeNote { from, to, .. } = *step;
    let is_long = to.since(from).saturating_sub(archiver.options.interval) > LONG_PAUSE;
    let text = match (step.is_back(), step.is_measured) {
        (true, _) => format!(
            "the clock went back from {from} to {to}: check the clocks of all archivers. To restore data from near these times, specify a revision"
        ),
        (false, true) => format!(
            "the clock jumped from {from} to {to}: check the clock. File age is measured in the archiver's running time, so the jump does not cause any files to be removed"
        ),
        (false, false) if is_long => format!(
            "the continuous archive ends at {from}, but the clock reads {to}: either no archiver was running or the clock jumped. That interval does not count towards the retention period"
        ),
        (false, false) => return,
    };
    archiver.report(Incident::ClockStep { from, to }, &text);
}
