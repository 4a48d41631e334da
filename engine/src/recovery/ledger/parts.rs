//! Takes an input apart: its db, its log, and the files and histories inside it.

use std::path::{Path, PathBuf};

use super::{folder::Sibling, log_entries::LogEntries, stored::Stored};
use crate::{
    base::ids::MemberId,
    formats::bolt,
    input::member::{self, Base, DbState, Opened, RunLog},
    keyspace::mvcc,
};

/// Why the ledger could not be completed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Open(#[from] member::Error),
    #[error(transparent)]
    KeySpace(#[from] mvcc::Error),
}

impl From<bolt::Error> for Error {
    fn from(error: bolt::Error) -> Self {
        Self::KeySpace(error.into())
    }
}

/// A path that the caller gave.
pub struct Input<'a> {
    pub path: &'a Path,
    /// Its state with its own log, or why it cannot be read.
    pub opened: Result<&'a Opened, &'a str>,
    /// Whether that state has passed the checks of pages, records and digest, and agrees with its own log.
    pub is_sound: bool,
    /// If it was taken from a folder: the other files there.
    pub siblings: &'a [Sibling],
}

/// A db and the log that belongs to it. Either may be missing.
#[derive(Default)]
pub struct DbAndLog<'a> {
    /// Index of the input.
    pub place: usize,
    pub path: PathBuf,
    /// The sound db, with the entries of the log up to its index if `is_replayed`.
    pub db: Option<Stored<'a>>,
    pub is_replayed: bool,
    /// The file of `db`, if it has no checksum and its records have pages of their own.
    pub pages: Option<&'a [u8]>,
    /// If `db` has entries that may not be committed, the index and the revision before them.
    pub committed: Option<(u64, i64)>,
    /// A db file that may have more than `db`, or takes its place.
    pub remains: Option<&'a [u8]>,
    /// Whether `db` comes from the log alone, whose checksums cover every value.
    pub is_from_log: bool,
    pub is_archived: bool,
    pub log: Option<LogEntries<'a>>,
}

impl<'a> DbAndLog<'a> {
    pub fn of(place: usize, input: &Input<'a>, run: Option<&'a RunLog>) -> Result<Self, Error> {
        let mut holder = Self { place, path: input.path.to_owned(), ..Self::default() };
        holder.is_archived = run.is_some();
        holder.log = run.map(|run| {
            let promised = run.promised;
            LogEntries {
                entries: run.entries(),
                promised,
                committed: promised,
                ..LogEntries::default()
            }
        });
        let Ok(opened) = input.opened else { return Ok(holder) };
        let report = opened.report();
        let db = opened.database().ok().filter(|_| input.is_sound);
        holder.db = db.map(|_| Stored::of(opened)).transpose()?;
        let keys = holder.db.as_ref().and_then(|db| db.space.bucket());
        let has_pages = keys.is_some_and(|keys| matches!(keys.root(), bolt::bucket::Root::Page(_)))
            && opened.outline().is_none();
        holder.pages = (has_pages && !opened.is_snapshot()).then(|| opened.bytes());
        holder.is_replayed = opened.entries_applied().is_some();
        holder.is_from_log = report.is_some_and(|report| report.base == Base::Empty);
        let open = report.filter(|report| report.entries_uncommitted() > 0);
        holder.committed = open.map(|report| (report.target.known, report.revision_committed));

        // The lost meta page may have been that of the last transaction. A log would have that too.
        let lacks_meta = db.is_some_and(|db| db.metas().slots.iter().any(Result::is_err));
        let is_doubtful =
            db.is_none() || (lacks_meta && !holder.is_replayed && !opened.is_snapshot());
        let file = opened.replaced_db().or(is_doubtful.then(|| opened.bytes()));
        holder.remains =
            file.filter(|_| !matches!(opened.db_state(), Some(DbState::Missing | DbState::Blank)));

        if let Some(raft) = opened.raft_files() {
            let log = raft.log();
            let is_alone = report.is_some_and(|report| report.target.alone);
            let mut log_entries = LogEntries::of(&log, is_alone);
            // The db has lost its other voters by entries that the log no longer has.
            let has_shrunk = |db: &Stored<'_>| {
                db.voters.len() == 1 && !db.removed.is_empty() && Some(db.index) > log.last_index()
            };
            if !is_alone && holder.db.as_ref().is_some_and(has_shrunk) {
                log_entries.force_in_gap(&log);
            }
            let conf = raft
                .snapfiles()
                .into_iter()
                .find_map(|file| file.content.ok()?.metadata?.conf_state);
            log_entries.voters = conf.into_iter().flat_map(|it| it.voters).map(MemberId).collect();
            let later = raft.snapfiles().into_iter().filter(|file| file.shows_lost_end(&log));
            let promised = later.map(|file| file.name.index).chain(run.map(|run| run.promised));
            log_entries.promised = promised.fold(log_entries.promised, u64::max);
            log_entries.committed =
                report.map_or(0, |report| report.target.known).max(log_entries.committed);
            if let Some(db) = &holder.db
                && !opened.has_damaged_wal()
            {
                let began_beside_db = opened.wal().is_some_and(|wal| wal.began_beside_db);
                // The snapfiles beside a log that was begun anew belong to the lost one, whose entries the db has.
                if began_beside_db
                    || (!holder.is_replayed && log_entries.is_unused_beside(db.index))
                {
                    let entries = log_entries.after(db.index).to_vec();
                    let promised = entries.last().map_or(0, |last| last.index);
                    let owner = log_entries.owner;
                    log_entries = LogEntries { entries, promised, owner, ..LogEntries::default() };
                }
            }
            holder.log = (!log.segments.is_empty()).then_some(log_entries).or(holder.log);
        }
        Ok(holder)
    }

    /// The member that it belongs to. A backup or a copy can inherit a member's flipped bit, so it has no vote of its own.
    pub fn voice(&self) -> Option<MemberId> {
        self.log.as_ref()?.owner
    }
}
