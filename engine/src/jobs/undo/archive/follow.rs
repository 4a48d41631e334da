//! Decides whether the member's WAL continues the archive, and gives its entries their times.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use super::{clock::Clock, watch::Mark};
use crate::{
    base::staging::IoError,
    error::{Cause, Error},
    formats::wal::RequestOrigin,
    input::continuous::{ArchivedLogEnd, Committed, Tail, block::TimedRaftEntry},
    input::datadir::{RaftIdentity, raft_identity},
};

/// A block is stored at once when its entries have this length. That bounds the memory while the
/// archiver catches up.
const BLOCK_BYTES: usize = 2 << 20;

/// Why a run ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RunBreak {
    /// The WAL lacks the next entry.
    Gap,
    /// The WAL has other entries than the archive.
    Restored,
}

/// How far the entries of a mark were read.
pub(super) enum Followed {
    /// Nothing is left to read for this mark.
    All,
    /// All entries were read, and the member was current.
    Current,
    /// The WAL does not have all that the member has applied.
    Short,
    /// The block is full.
    Full,
    /// The WAL does not continue the run.
    Broken(RunBreak),
}

/// A reader of the WAL.
pub(super) struct Follower {
    dir: PathBuf,
    pub tail: Tail,
    pub owner: RaftIdentity,
    /// Index and term of the last entry that was read.
    last: (u64, u64),
    /// The id of the last request that was read; 0 if it is unknown.
    request: u64,
    /// Whether the WAL has shown the last entry of the archive.
    is_joined: bool,
    /// When entries were last read without a mark. An older mark may be behind them.
    read_ahead_at: Option<Duration>,
}

impl Follower {
    /// Opens the WAL in `dir` at a position before the entry `index`.
    pub fn before(index: u64, dir: &Path) -> Result<Self, Error> {
        let tail = Tail::before(index, dir).map_err(IoError::at("list", dir))?;
        let owner = raft_identity(dir).ok_or_else(|| Error::new(Cause::NoSegments).at(dir))?;
        Ok(Self {
            dir: dir.to_owned(),
            tail,
            owner,
            last: (0, 0),
            request: 0,
            is_joined: false,
            read_ahead_at: None,
        })
    }

    /// Reads the next committed entry. `applied` is the index and term of the member's last applied
    /// entry; without it, only the WAL's own commit index counts.
    fn next(
        &mut self,
        applied: Option<(u64, u64)>,
        clock: &dyn Clock,
    ) -> Result<Option<Committed>, Error> {
        let next = self.tail.next_committed(applied).map_err(IoError::at("read", &self.dir))?;
        if let Some(entry) = &next {
            let before = if entry.is_snapshot { 0 } else { self.request };
            (self.last, self.request) = (
                (entry.index, entry.term),
                RequestOrigin::of(entry.kind, &entry.data).map_or(before, |it| it.request_id),
            );
        }
        self.read_ahead_at =
            applied.map_or_else(|| Some(clock.now().running), |_| self.read_ahead_at);
        Ok(next)
    }

    /// Returns whether `mark` was asked before entries were last read without a mark, so that it
    /// may be behind them.
    fn is_outdated(&self, mark: &Mark) -> bool {
        self.read_ahead_at.is_some_and(|read_at| mark.asked.running <= read_at)
    }

    /// Returns the start of a new run, which is the last applied entry of a current member. The WAL
    /// is first read to its end, because that of an abandoned data dir with the same ids has the
    /// member's index too.
    pub fn begin(
        &mut self,
        mark: &Mark,
        clock: &dyn Clock,
    ) -> Result<Option<ArchivedLogEnd>, Error> {
        if self.read_ahead_at.is_none() {
            while self.next(None, clock)?.is_some() {}
        }
        let Some((applied, current)) =
            mark.applied.zip(mark.current).filter(|_| !self.is_outdated(mark))
        else {
            return Ok(None);
        };

        let (index, term) = (applied.index, applied.term);
        while self.next(Some((index, term)), clock)?.is_some() {}
        self.is_joined = self.last == (index, term);
        Ok(self.is_joined.then_some(ArchivedLogEnd {
            index,
            next_commit_not_before: current,
            term,
            request: self.request,
            line: applied.line,
        }))
    }

    /// Appends the entries from `end` up to `mark` to `block`.
    pub fn follow(
        &mut self,
        mark: &Mark,
        clock: &dyn Clock,
        end: &mut ArchivedLogEnd,
        block: &mut Vec<u8>,
    ) -> Result<Followed, Error> {
        let applied = mark.applied.map(|applied| (applied.index, applied.term));
        if applied.is_some() && self.is_outdated(mark) {
            return Ok(Followed::All);
        }
        // A current member has applied every committed entry, so only a restore puts it behind the
        // archive.
        if mark.current.is_some() && applied.is_some_and(|(index, _)| index < end.index) {
            return Ok(Followed::Broken(RunBreak::Restored));
        }

        while block.len() < BLOCK_BYTES {
            let Some(entry) = self.next(applied, clock)? else {
                let has_all = applied.is_none_or(|(index, _)| index <= self.last.0);
                if let Some(current) = mark.current.filter(|_| has_all && self.is_joined) {
                    end.next_commit_not_before = current;
                    return Ok(Followed::Current);
                }
                return Ok(if has_all { Followed::All } else { Followed::Short });
            };
            match self.continues(&entry, end) {
                Ok(true) => {}
                Ok(false) => continue,
                Err(why) => return Ok(Followed::Broken(why)),
            }

            let Committed { index, term, kind, .. } = entry;
            let latest = if applied.is_some() { mark.answered } else { clock.now() }.latest();
            TimedRaftEntry {
                index,
                term,
                commit_time_bounds: (end.next_commit_not_before.min(latest), latest),
                kind,
                data: &entry.data,
            }
            .append_to(block);
            (end.index, end.term, end.request) = (index, term, self.request);
        }
        Ok(Followed::Full)
    }

    /// Returns whether `entry` is the next one for the archive, or `false` if the archive has it
    /// already. The WAL must first show the archive's last entry, with the same term and request.
    /// An error says why the run ends.
    fn continues(&mut self, entry: &Committed, end: &ArchivedLogEnd) -> Result<bool, RunBreak> {
        match (entry.index.checked_sub(end.index), self.is_joined) {
            (None, false) => Ok(false),
            (Some(0), false) if entry.term != end.term => Err(RunBreak::Restored),
            (Some(0), false) if [0, self.request].contains(&end.request) => {
                self.is_joined = true;
                Ok(false)
            }
            (Some(0), false) if self.request == 0 => Err(RunBreak::Gap),
            (Some(1), true) if !entry.is_snapshot => Ok(true),
            (Some(1..), _) if entry.term >= end.term => Err(RunBreak::Gap),
            _ => Err(RunBreak::Restored),
        }
    }
}
