//! Turns the entries into pieces, and notes the steps of the clock. While the store fails, entries wait in the member's WAL.

use std::{path::PathBuf, time::Duration};

use super::{
    Incident,
    clock::Now,
    follow::{Break, Followed, Follower},
    outbox::{Outbox, Parcel},
    plan::due,
    refused,
    shared::{Archiver, Role, Trouble, Turn},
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
const PATIENCE: Duration = Duration::from_secs(10);

/// A longer pause between two writers may be a clock that is ahead.
const PAUSE: Duration = Duration::from_secs(3600);

/// The run that is being written.
struct Open {
    run: WalArchiverRun,
    folder: PathBuf,
    /// Where the last piece ends; `None` before the first.
    sealed: Option<ArchivedLogEnd>,
    /// Where `block` ends, and the running time of `end.current`.
    end: ArchivedLogEnd,
    proven: Option<Duration>,
    block: Vec<u8>,
}

/// The name of the next run.
struct Next {
    number: u64,
    history: u64,
    /// Runs start in their order, whatever the clock says.
    after: Time,
}

pub(super) struct Shipper {
    /// The cluster that this turn is for.
    cluster: ClusterId,
    follower: Option<Follower>,
    open: Option<Open>,
    next: Next,
    outbox: Outbox,
    /// The mark that a failure of the store has interrupted, and when the one before it was asked.
    mark: Option<Mark>,
    asked: Option<Now>,
    /// When the last piece was made, and the last with entries.
    sealed_at: Duration,
    busy_at: Duration,
    /// Since when the WAL and the member disagree.
    short_since: Option<Duration>,
    reading: Trouble,
    /// Why the last entries could not be read.
    pub unread: Option<Error>,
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
            let wall = last_time(&end, &steps);
            end.earliest_time_of_next_commit = end.earliest_time_of_next_commit.min(wall);
            (turn.stored, turn.steps) = (Some((run.clone(), end)), steps);
            turn.noted = Some(Now { wall, running: began });
            // No folder that the last writer may still create is later than this one.
            let folder = run.folder_for_entries_after(end.index);
            Open { run, folder, sealed: Some(end), end, proven: None, block: Vec::new() }
        });
        let mut shared = archiver.shared();
        (shared.turn, shared.role) = (turn, Role::Writer);
        let next = |of: fn(&WalArchiverRun) -> u64| {
            runs.iter().map(of).max().unwrap_or(0).saturating_add(1)
        };
        let after = runs.iter().map(|run| run.started).max().unwrap_or(Time::from_seconds(0));
        Self {
            cluster,
            follower: None,
            open,
            next: Next {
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
            reading: Trouble::new("following the WAL"),
            unread: None,
        }
    }

    /// Reads the entries of all marks that wait, and stores them if that is due. So a slow store gets longer pieces, not more.
    pub fn step(&mut self, archiver: &Archiver<'_>) -> Result<(), Error> {
        self.outbox.send(archiver)?;
        while let Some(mark) = self.mark.or_else(|| archiver.shared().turn.marks.pop_front()) {
            self.mark = Some(mark);
            self.note_clock(archiver, mark.asked)?;
            if self.take(archiver, &mark)? {
                self.mark = None;
            }
            self.outbox.send(archiver)?;
        }
        if self.is_due(archiver) { self.store(archiver) } else { Ok(()) }
    }

    /// Stores the rest, with all that the WAL itself commits.
    pub fn finish(&mut self, archiver: &Archiver<'_>) -> Result<(), Error> {
        self.step(archiver)?;
        if self.unread.is_none() {
            let asked = archiver.now();
            self.mark = Some(Mark { asked, answered: asked, applied: None, current: None });
            self.step(archiver)?;
        }
        self.store(archiver)
    }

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
            || (turn.proven < turn.awaited && turn.awaited <= open.proven)
            || (turn.proven.is_none() && open.proven.is_some())
    }

    /// Notes the start of the turn, or a step of the clock, before any entry has a time by the new clock.
    fn note_clock(&mut self, archiver: &Archiver<'_>, now: Now) -> Result<(), Error> {
        let from = match self.asked {
            Some(before) if now.running < before.running => return Ok(()),
            Some(before) => now.has_stepped(before).then(|| now.by(before)),
            None => archiver.shared().turn.noted.map(|noted| noted.wall),
        };
        from.map_or(Ok(()), |_| self.store(archiver))?;
        let is_measured = self.asked.replace(now).is_some();
        let mut shared = archiver.shared();
        let Some((from, (run, end))) =
            from.and_then(|from| Some((from, shared.turn.stored.clone()?)))
        else {
            shared.turn.noted = Some(now);
            return Ok(());
        };
        let number = shared.turn.steps.last().map_or(1, |last| last.number.saturating_add(1));
        let step = ClockChangeNote { number, index: end.index, from, to: now.wall, is_measured };
        shared.clock_steps += usize::from(is_measured || step.is_back());
        drop(shared);
        alert(archiver, &step);
        if let Some(open) = &mut self.open {
            open.end.earliest_time_of_next_commit =
                open.end.earliest_time_of_next_commit.minus(from.since(now.wall));
        }
        self.outbox.parcels.extend(is_measured.then_some(Parcel::Fence));
        self.outbox.parcels.push_back(Parcel::Note(run, step, now));
        self.outbox.send(archiver)
    }

    /// Returns whether it is done with `mark`.
    fn take(&mut self, archiver: &Archiver<'_>, mark: &Mark) -> Result<bool, Error> {
        // A block has one release line.
        if let Some(applied) = mark
            .applied
            .filter(|it| self.open.as_ref().is_some_and(|open| open.end.line != it.line))
        {
            self.seal(archiver)?;
            self.open.iter_mut().for_each(|open| open.end.line = applied.line);
        }
        self.unread = None;
        let followed = match self.follow(archiver, mark) {
            Err(error) if archiver.interrupted() => {
                self.unread = Some(error);
                return Ok(true);
            }
            followed => self.reading.check(archiver, followed),
        };
        if !archiver.interrupted() {
            let since = &mut archiver.shared().turn.unfollowed;
            *since = followed.is_none().then(|| since.unwrap_or(mark.asked.running));
        }
        match followed {
            Some(Followed::Full) => self.seal(archiver).map(|()| false),
            Some(Followed::Broken(why)) => self.end_run(archiver, why).map(|()| false),
            _ => Ok(true),
        }
    }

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
        let kept = self.follower.take().filter(|follower| follower.tail.holds());
        let follower =
            self.follower.insert(kept.map_or_else(|| Follower::before(index, wal_dir), Ok)?);
        mark.applied.map_or(Ok(()), |applied| applied.require_owner(follower.owner, wal_dir))?;
        if follower.owner.cluster != self.cluster {
            // The next turn asks whether this cluster belongs here.
            archiver.shared().role = Role::Leaving;
            return Ok(Followed::All);
        }
        let followed = match &mut self.open {
            Some(open) if open.run.cluster != self.cluster => Followed::Broken(Break::Restored),
            Some(open) => follower.follow(mark, archiver.clock, &mut open.end, &mut open.block)?,
            None => match follower.begin(mark, archiver.clock)? {
                Some(end) => self.begin_run(archiver, end, mark.asked).map(|()| Followed::All)?,
                None => Followed::Short,
            },
        };
        if let (Followed::Current, Some(open)) = (&followed, &mut self.open) {
            open.proven = Some(mark.asked.running);
        }
        let is_short = matches!(followed, Followed::Short) && mark.current.is_some();
        self.short_since = is_short.then(|| self.short_since.unwrap_or(now.running));
        match self.short_since.is_some_and(|since| now.since(since) > PATIENCE) {
            true => Err(refused(
                wal_dir,
                "the WAL does not reach the member's last applied entry: either the WAL is damaged or the member uses a different data dir",
            )),
            false => Ok(followed),
        }
    }

    fn begin_run(
        &mut self,
        archiver: &Archiver<'_>,
        end: ArchivedLogEnd,
        now: Now,
    ) -> Result<(), Error> {
        let Next { number, history, after } = self.next;
        let started = end.earliest_time_of_next_commit.max(after.plus(Duration::from_millis(1)));
        let run =
            WalArchiverRun::new(&archiver.dest.path, (number, history), self.cluster, started);
        archiver.note(&format!("beginning {} at entry {}", run.path.display(), end.index));
        archiver.shared().turn.begun = Some(run.path.clone());
        self.next = Next { number: number.saturating_add(1), history, after: started };
        let (folder, proven) = (run.folder_for_entries_after(end.index), Some(now.running));
        self.open =
            Some(Open { run: run.clone(), folder, sealed: None, end, proven, block: Vec::new() });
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

    fn end_run(&mut self, archiver: &Archiver<'_>, why: Break) -> Result<(), Error> {
        self.seal(archiver)?;
        self.follower = None;
        let Some(Open { run: WalArchiverRun { timeline_number: history, .. }, end, .. }) =
            self.open.take()
        else {
            return Ok(());
        };
        self.next.history = history.saturating_add(u64::from(why == Break::Restored));
        let ArchivedLogEnd { index, earliest_time_of_next_commit: current, .. } = end;
        match why {
            Break::Gap => archiver.report(Incident::Gap { after: index }, &format!(
                "the WAL does not continue after entry {index}, because it was purged or the leader sent a snapshot. The continuous \
                 archive has a gap from {current} until the next base snapshot"
            )),
            Break::Restored => archiver.report(Incident::HistoryEnded { history }, &format!(
                "the cluster was restored, replaced or started with no data: timeline {history} ends at {current}, and a new timeline begins"
            )),
        }
        Ok(())
    }

    fn store(&mut self, archiver: &Archiver<'_>) -> Result<(), Error> {
        self.seal(archiver).and_then(|()| self.outbox.send(archiver))
    }

    /// Makes a piece of the block. One without entries says that nothing was written.
    fn seal(&mut self, archiver: &Archiver<'_>) -> Result<(), Error> {
        let is_news =
            |open: &&mut Open| open.sealed.is_none_or(|it| it.reach() != open.end.reach());
        let Some(open) = self.open.as_mut().filter(is_news) else { return Ok(()) };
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
        let (run, proven) = (open.run.clone(), open.proven);
        self.outbox.parcels.push_back(Parcel::Piece { run, piece, frame, entry_bytes, proven });
        (open.sealed, self.sealed_at) = (Some(open.end), archiver.now().running);
        self.busy_at = if entry_bytes > 0 { self.sealed_at } else { self.busy_at };
        Ok(())
    }
}

/// The last time that the writers of a run have stored. After a step back, the piece with the latest time is not the last.
fn last_time(end: &ArchivedLogEnd, steps: &[ClockChangeNote]) -> Time {
    let idle = || steps.iter().filter(|step| step.index >= end.index);
    match idle().next_back() {
        Some(last) if idle().any(ClockChangeNote::is_back) => last.to,
        last => last.map_or(end.earliest_time_of_next_commit, |last| {
            last.to.max(end.earliest_time_of_next_commit)
        }),
    }
}

fn alert(archiver: &Archiver<'_>, step: &ClockChangeNote) {
    let ClockChangeNote { from, to, .. } = *step;
    let is_long = to.since(from).saturating_sub(archiver.options.interval) > PAUSE;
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
