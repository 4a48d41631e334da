//! Takes an input apart: its db, its log, and the files and histories inside it.

use std::path::{Path, PathBuf};

use super::{
    folder::Sibling,
    log_entries::LogEntries,
    stored::{Point, Stored},
};
use crate::{
    base::collections::CollectTree,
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
    /// The intact db, with the entries of the log up to its index if `is_replayed`.
    pub db: Option<Stored<'a>>,
    pub is_replayed: bool,
    /// The file of `db`, if it has no checksum and its records have pages of their own.
    pub pages: Option<&'a [u8]>,
    /// If `db` has entries that may not be committed, the point before them.
    pub committed: Option<Point>,
    /// A db file that may have more than `db`, or takes its place.
    pub damaged_db: Option<&'a [u8]>,
    /// Whether `db` comes from the log alone, whose checksums cover every value.
    pub is_rebuilt_from_wal: bool,
    pub is_archived: bool,
    pub log: Option<LogEntries<'a>>,
}

impl<'a> DbAndLog<'a> {
    /// Reads the db and the WAL of `input`, so that each can be checked for writes that a recovery would lose. `place` is its
    /// position in the list of inputs. A continuous backup stores raft entries in files of its own; these are passed as
    /// `archived_log`, and stand in for a WAL.
    pub fn of(
        place: usize,
        input: &Input<'a>,
        archived_log: Option<&'a RunLog>,
    ) -> Result<Self, Error> {
        let mut parts = Self { place, path: input.path.to_owned(), ..Self::default() };
        if let Some(run) = archived_log {
            // `promised` is the last raft index that the names of those files show, even if that entry cannot be read.
            let (entries, promised) = (run.entries(), run.promised);
            parts.log = Some(LogEntries {
                entries,
                last_known_index: promised,
                commit_index: promised,
                ..LogEntries::default()
            });
            parts.is_archived = true;
        }
        if let Ok(opened) = input.opened {
            parts.read_db(opened, input.is_sound)?;
            if let Some(mut log) = parts.read_wal(opened) {
                log.last_known_index =
                    log.last_known_index.max(archived_log.map_or(0, |run| run.promised));
                parts.log = Some(log);
            }
        }
        Ok(parts)
    }

    /// Records the db of `opened` in `self`, to check later whether a recovery contains its writes. If the WAL replay
    /// applied entries that may be uncommitted, it also records the last committed index and revision.
    ///
    /// An intact db goes into `self.db`, to be compared record by record. Bytes that may hold further writes go into
    /// `self.damaged_db`, to be scanned page by page: a db file that was set aside on opening, a damaged db, or a
    /// member's db that has lost a bbolt meta page and had no WAL replayed onto it.
    fn read_db(&mut self, opened: &'a Opened, is_intact: bool) -> Result<(), Error> {
        self.is_replayed = opened.entries_applied().is_some();
        if let Some(report) = opened.report() {
            self.is_rebuilt_from_wal = report.base == Base::Empty;
            if report.entries_uncommitted() > 0 {
                let last_committed_index = report.target.known;
                self.committed = Some(Point {
                    index: last_committed_index,
                    revision: report.revision_committed,
                });
            }
        }
        let mut may_hide_writes = true;
        if is_intact && let Ok(db) = opened.database() {
            let stored = Stored::of(opened)?;
            // Keep the raw pages of a member's db, to tell later whether a differing value was overwritten by another page. That is
            // needless for a snapshot, which has a checksum, and impossible if the keys are inline in the root page, or if a
            // compressed snapshot was opened without unpacking all of it.
            let root = stored.space.bucket().map(|keys| keys.root());
            let is_fully_unpacked = opened.outline().is_none();
            let has_own_pages =
                matches!(root, Some(bolt::bucket::Root::Page(_))) && is_fully_unpacked;
            if has_own_pages && !opened.is_snapshot() {
                self.pages = Some(opened.bytes());
            }
            self.db = Some(stored);
            // A lost meta page may have been that of the last transaction. A log would have that too.
            let lacks_meta_page = db.metas().slots.iter().any(Result::is_err);
            may_hide_writes = lacks_meta_page && !self.is_replayed && !opened.is_snapshot();
        }
        if !matches!(opened.db_state(), Some(DbState::Missing | DbState::Blank)) {
            // If the state was rebuilt, or read from a snapshot db that the leader sent, the member's original db file was set
            // aside. That file may still hold writes that its replacement lacks.
            self.damaged_db = opened.replaced_db();
            if self.damaged_db.is_none() && may_hide_writes {
                self.damaged_db = Some(opened.bytes());
            }
        }
        Ok(())
    }

    /// Collects the entries in the WAL of `opened`, or returns `None` if it has no WAL. Its snapfiles and its db add what the WAL alone
    /// does not show: the voters, entries that existed but are lost, and how many are committed.
    fn read_wal(&self, opened: &'a Opened) -> Option<LogEntries<'a>> {
        let (raft, report) = (opened.raft_files()?, opened.report());
        let (wal, snapfiles) = (raft.as_log(), raft.snapfiles());
        if wal.segments.is_empty() {
            return None;
        }
        let is_only_voter = report.is_some_and(|report| report.target.alone);
        let mut log = LogEntries::of(wal, is_only_voter);
        // If the db has removed all other voters by entries that the WAL no longer has, a forced start of a new cluster may lie in the
        // lost part. It would have overridden the entries that were not committed.
        let has_lost_voters = self.db.as_ref().is_some_and(|db| {
            db.voters.len() == 1 && !db.removed.is_empty() && Some(db.index) > wal.last_index()
        });
        if has_lost_voters && !is_only_voter {
            log.drop_uncommitted_before_gap(wal);
        }
        let conf = snapfiles
            .iter()
            .find_map(|file| file.content.as_ref().ok()?.metadata.as_ref()?.conf_state.as_ref());
        log.voters = conf.iter().flat_map(|conf| &conf.voters).copied().map(MemberId).collect_set();
        for snapfile in snapfiles.iter().filter(|snapfile| snapfile.shows_lost_end(wal)) {
            log.last_known_index = log.last_known_index.max(snapfile.name.index);
        }
        let proven_committed = report.map_or(0, |report| report.target.known);
        log.commit_index = log.commit_index.max(proven_committed);
        // etcd may have lost its WAL, and begun this one beside the old db. The times of the files show that. So does a WAL that could
        // not be replayed onto the db and has no write of a client. The snapfiles then belong to the lost WAL, and only the entries
        // after the db count.
        if let Some(db) = &self.db
            && !opened.has_damaged_wal()
            && (opened.wal().is_some_and(|wal| wal.began_beside_db)
                || (!self.is_replayed && log.is_unused_beside(db.index)))
        {
            let entries = log.after(db.index).to_vec();
            let last_known_index = entries.last().map_or(0, |last| last.index);
            return Some(LogEntries {
                entries,
                last_known_index,
                owner: log.owner,
                ..LogEntries::default()
            });
        }
        Some(log)
    }

    /// This input's db with its WAL applied. Returns `None` if it has no intact db, or if the WAL was not replayed onto it, so
    /// that the db says nothing about those entries.
    pub fn replayed_db(&self) -> Option<&Stored<'a>> {
        if self.is_replayed { self.db.as_ref() } else { None }
    }

    /// The id of the member that wrote this input's WAL. Returns `None` for an input without a WAL, such as a snapshot.
    pub fn member(&self) -> Option<MemberId> {
        self.log.as_ref()?.owner
    }
}
