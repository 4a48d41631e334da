//! Stores the entries as pieces. While the store fails, they wait in the member's WAL, not in memory.

use std::{
    path::PathBuf,
    sync::mpsc::Receiver,
    time::{Duration, Instant},
};

use super::{
    follow::{Break, Followed, Follower},
    refused,
    shared::{Archiver, Trouble, now},
    watch::{Mark, TICK},
};
use crate::{
    base::{progress::Progress as _, staging::parent},
    error::Error,
    input::continuous::{End, Piece, Run, block::seal},
    jobs::reading::input::of_archive,
};

/// How long a stopped archiver tries to store the rest, and how long the WAL may lack what the member has applied.
const PATIENCE: Duration = Duration::from_secs(10);

/// The run that is being written.
struct Open {
    run: Run,
    folder: PathBuf,
    /// Where the store ends; `None` before the first piece.
    stored: Option<End>,
    /// Where `block` ends.
    end: End,
    block: Vec<u8>,
}

pub(super) struct Shipper<'s> {
    archiver: &'s Archiver<'s>,
    follower: Option<Follower<'s>>,
    open: Option<Open>,
    /// The number and the history of the next run.
    next: (u64, u64),
    storing: Trouble,
    /// Since when the WAL and the member disagree.
    short_since: Option<Instant>,
}

impl<'s> Shipper<'s> {
    /// Continues after the last piece that is `stored`. The `newest` run may have none.
    pub fn new(
        archiver: &'s Archiver<'s>,
        stored: Option<(Run, Piece)>,
        newest: Option<&Run>,
    ) -> Self {
        let next = newest
            .map_or((1, 1), |run| (run.number.saturating_add(1), run.history.saturating_add(1)));
        let open = stored.map(|(run, Piece { path, end, .. })| {
            archiver.note(&format!("continuing {} after entry {}", run.path.display(), end.index));
            archiver.shared().stored = Some((run.clone(), end));
            Open {
                run,
                folder: parent(&path).to_owned(),
                stored: Some(end),
                end,
                block: Vec::new(),
            }
        });
        Self {
            archiver,
            follower: None,
            open,
            next,
            storing: Trouble::new("storing the log"),
            short_since: None,
        }
    }

    pub fn run(mut self, marks: Receiver<Mark>) -> Result<(), Error> {
        let (archiver, mut reading) = (self.archiver, Trouble::new("following the WAL"));
        // Marks do not come exactly on time.
        let interval = archiver.options.interval - TICK.min(archiver.options.interval) / 2;
        let (mut last, mut unread) = (Instant::now(), None);
        for mark in marks {
            self.persist(|| archiver.dest.hold())?;
            // A block has one release line.
            if let Some(applied) = mark
                .applied
                .filter(|it| self.open.as_ref().is_some_and(|open| open.end.line != it.line))
            {
                self.store()?;
                self.open.iter_mut().for_each(|open| open.end.line = applied.line);
            }
            loop {
                let followed = match self.follow(&mark) {
                    Err(error) if archiver.interrupted() => Err(error),
                    followed => Ok(reading.check(archiver, followed)),
                };
                match followed {
                    Ok(Some(Followed::Full)) => self.store()?,
                    Ok(Some(Followed::Broken(why))) => self.end_run(why)?,
                    ended => {
                        unread = ended.err();
                        break;
                    }
                }
            }
            let is_new = self.open.as_ref().is_some_and(|open| open.stored.is_none());
            if is_new
                || archiver.shared().is_awaited
                || mark.asked.saturating_duration_since(last) >= interval
            {
                // Marks that wait meanwhile go into one piece.
                last = Instant::now();
                self.store()?;
            }
        }
        self.store()?;
        unread.map_or(Ok(()), |error| Err(error.while_doing("the last entries were not stored")))
    }

    fn follow(&mut self, mark: &Mark) -> Result<Followed, Error> {
        let wal_dir = self.archiver.wal_dir;
        // A later mark gives these entries better times.
        if mark.applied.is_none()
            && now().since(mark.answered) > TICK
            && !self.archiver.interrupted()
        {
            return Ok(Followed::All);
        }
        let index = self.open.as_ref().map_or(u64::MAX, |open| open.end.index);
        let kept = self.follower.take().filter(|follower| follower.tail.holds());
        let follower =
            self.follower.insert(kept.map_or_else(|| Follower::before(index, wal_dir), Ok)?);
        mark.applied.map_or(Ok(()), |applied| applied.require_owner(follower.owner, wal_dir))?;
        let followed = match &mut self.open {
            Some(open) if open.run.cluster != follower.owner.cluster => {
                Followed::Broken(Break::Restored)
            }
            Some(open) => follower.follow(mark, &mut open.end, &mut open.block)?,
            None => follower.begin(mark)?.map_or(Followed::Short, |end| {
                let run = Run::new(
                    &self.archiver.dest.path,
                    self.next,
                    follower.owner.cluster,
                    end.current,
                );
                self.archiver.note(&format!(
                    "beginning {} at entry {}",
                    run.path.display(),
                    end.index
                ));
                self.next.0 = self.next.0.saturating_add(1);
                self.open = Some(Open {
                    folder: run.folder(end.index),
                    run,
                    stored: None,
                    end,
                    block: Vec::new(),
                });
                Followed::All
            }),
        };
        let is_short = matches!(followed, Followed::Short) && mark.current.is_some();
        self.short_since = is_short.then(|| self.short_since.unwrap_or_else(Instant::now));
        match self.short_since.is_some_and(|since| since.elapsed() > PATIENCE) {
            true => Err(refused(
                wal_dir,
                "the WAL does not end where the member is: it is damaged, or the member uses another data dir",
            )),
            false => Ok(followed),
        }
    }

    fn end_run(&mut self, why: Break) -> Result<(), Error> {
        self.store()?;
        self.follower = None;
        let Some(Open { run, end, .. }) = self.open.take() else { return Ok(()) };
        self.next.1 = run.history.saturating_add(u64::from(why == Break::Restored));
        let End { index, current, .. } = end;
        self.archiver.alert(&match why {
            Break::Gap => format!(
                "the WAL does not continue entry {index}, because it was purged or the leader sent a snapshot: the archive has a gap from {current} until the next base"
            ),
            Break::Restored => format!("the cluster was restored or replaced: history {} ends at {current}, and a new history begins", run.history),
        });
        Ok(())
    }

    /// Stores the block. One without entries says that nothing was written.
    fn store(&mut self) -> Result<(), Error> {
        let archiver = self.archiver;
        let Some(mut open) = self
            .open
            .take_if(|open| open.stored.is_none_or(|stored| stored.reach() != open.end.reach()))
        else {
            return Ok(());
        };
        let after = open.stored.unwrap_or(open.end).index;
        if std::mem::take(&mut archiver.shared().needs_folder) {
            open.folder = open.run.folder(after);
        }
        let block = std::mem::take(&mut open.block);
        let frame =
            seal(&open.run, (after, &open.end), &block, archiver.options.recipients.as_ref());
        let frame = frame.map_err(of_archive(&open.folder))?;
        let piece = Piece::new(&open.folder, after, open.end, frame.len() as u64);
        self.persist(|| archiver.dest.put(&piece.path, &mut frame.as_slice()))?;
        let mut shared = archiver.shared();
        shared.entry_bytes += block.len() as u64;
        (shared.stored, open.stored) = (Some((open.run.clone(), open.end)), Some(open.end));
        self.open = Some(open);
        Ok(())
    }

    /// Repeats `work` until it succeeds, another writer has the archive, or a stop has waited long enough.
    fn persist(&mut self, work: impl Fn() -> Result<(), Error>) -> Result<(), Error> {
        let (archiver, mut stopped) = (self.archiver, None);
        loop {
            let is_late = archiver.interrupted()
                && stopped.get_or_insert_with(Instant::now).elapsed() > PATIENCE;
            match work() {
                Err(error) if is_late || archiver.dest.is_lost() => {
                    return Err(error.while_doing("the last entries were not stored"));
                }
                done => match self.storing.check(archiver, done) {
                    Some(()) => return Ok(()),
                    None => std::thread::sleep(TICK),
                },
            }
        }
    }
}
