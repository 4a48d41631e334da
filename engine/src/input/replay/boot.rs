//! Determines how a server would start on a member's files: from which snapshot, on which db, and
//! up to which entry.

use super::{Broken, Line, membership, reach};
use crate::{
    base::ids::MemberId,
    formats::pb::{entry::Decoded, raftpb},
    formats::snapfile::{self, SnapfileName},
    formats::wal::{IndexGap, Log, LoggedEntry},
    input::datadir::MemberFiles,
    keyspace::schema::{MetaRecords, meta::ConfState},
};

/// Selects which entries of the log are applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Commit {
    /// Only the entries that the member's own files prove to be committed are applied.
    Known,
    /// All entries of the log. A member writes its commit index to disk late, so any of them may
    /// have been acknowledged to a client.
    #[default]
    /// All entries of the log are applied. A member writes its commit index to disk late, so any of
    /// them may have been acknowledged to a client.
    All,
}

/// Tells a replay where to stop applying entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Until {
    /// Whether entries that are not known to be committed are applied too.
    pub commit: Commit,
    /// Raft index of the last entry to apply, or `None` for no limit.
    pub to: Option<u64>,
}

/// The db to which entries are applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Base {
    /// The member's own db.
    Db,
    /// The db that a leader sent with its snapshot at this raft index, and that the member has not
    /// started to use.
    Received(u64),
    /// An empty db, because the log has all entries since the first.
    Empty,
}

/// A snapfile (a raft snapshot in a `.snap` file) that has been read into memory.
#[derive(Clone, Debug)]
pub struct ReadSnapfile {
    /// The term and index of the snapshot.
    pub name: SnapfileName,
    /// The decoded snapshot, or the reason why the file cannot be decoded.
    pub content: Result<raftpb::Snapshot, snapfile::Error>,
    /// Whether the db that a leader sent with this snapshot is still there.
    pub is_received: bool,
}

impl ReadSnapfile {
    /// Whether this snapfile proves that the end of `log` is lost. A member only writes a snapfile
    /// for entries in its log, or for a snapshot that a leader sends, in which case it writes the
    /// snapfile before its log. A snapfile that does not list the owner of `log` was left by
    /// another member and proves nothing.
    pub(crate) fn covers_entries_lost_from(&self, log: &Log<'_>) -> bool {
        let marks = log.snapshots.iter().map(|mark| mark.index());
        let last_index = marks.chain(log.last_index()).max().unwrap_or_default();
        let content = self.content.as_ref().ok();
        let conf = content.and_then(|content| content.metadata.as_ref()?.conf_state.as_ref());
        let owner_id = log.metadata.map(|owner| owner.node_id());
        let is_listed = |id: u64| {
            conf.is_some_and(|conf| conf.voters.contains(&id) || conf.learners.contains(&id))
        };

        self.name.index > last_index
            && !self.is_received
            && log.restored().is_none()
            && owner_id.is_some_and(is_listed)
    }
}

/// The reason why the log cannot be applied to the db.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BootError {
    /// There is no log.
    #[error("there are no WAL segments in {}: the WAL may be in another directory", wal_dir.display())]
    NoLog {
        /// The directory in which the log was expected.
        wal_dir: std::path::PathBuf,
    },
    /// Entries are missing.
    #[error(transparent)]
    Gap(#[from] IndexGap),
    /// The log belongs to another member.
    #[error(
        "the WAL belongs to member {member}, which is not listed in the db: either the WAL or the db comes from another member"
    )]
    Foreign {
        /// The member that owns the log.
        member: MemberId,
    },
    /// The log starts after the end of the db: its beginning is missing, or it belongs to another
    /// db.
    #[error(
        "the db contains entries up to {db}, but the WAL begins after entry {start}: the entries in between are missing from both"
    )]
    DbBehind {
        /// Consistent index of the db.
        db: u64,
        /// Index of the snapshot from which the log starts.
        start: u64,
    },
    /// There is no usable db, and the log does not start at the first entry.
    #[error(
        "there is no usable db, and the start of the WAL is missing: the WAL begins after entry {start}"
    )]
    NoBase {
        /// Index of the last entry before the log.
        start: u64,
    },
    /// The log was created by a restore, and no entry contains the restored data.
    #[error(
        "this WAL was created by a restore and does not contain the restored data. The restored db is missing, damaged or out of date"
    )]
    RestoredLog {
        /// Index of the last entry that the restore wrote.
        index: u64,
    },
    /// The db has more revisions than the entries of the log can have created.
    #[error(
        "the db is at revision {revision}, but with consistent index {consistent_index} the revision should be {} or lower. The db was restored from a snapshot, and the WAL predates the restore", consistent_index.saturating_add(1)
    )]
    OtherHistory {
        /// Revision of the db.
        revision: i64,
        /// Consistent index of the db.
        consistent_index: u64,
    },
    /// The db has keys, but does not say which entries it contains. Even a restore writes an index.
    #[error("the db is at revision {revision}, but has lost its consistent index")]
    IndexLost {
        /// Revision of the db.
        revision: i64,
    },
    /// The log did not write the newest values in the db.
    #[error(
        "cannot find {values} of the db's newest values in the WAL: the db and the WAL have diverged"
    )]
    OtherValues {
        /// The number of the db's newest values that the log did not write.
        values: u64,
    },
    /// According to the db, its last entry has a later term than the log says.
    #[error(
        "entry {index} has term {db} in the db but term {log} or lower in the WAL: the db and the WAL have diverged"
    )]
    OtherTerm {
        /// Consistent index of the db.
        index: u64,
        /// The term in the db.
        db: u64,
        /// The highest term that the entry can have according to the log.
        log: u64,
    },
    /// The db lacks values that the log wrote before the last entry in the db.
    #[error(
        "the WAL records writes to {keys} keys up to entry {index} (the last entry applied to the db), but the db has a matching value for only {found} of them: the db and the WAL have diverged"
    )]
    NotKin {
        /// Consistent index of the db.
        index: u64,
        /// The number of keys that were compared.
        keys: u64,
        /// The number of those keys whose value in the db comes from the log.
        found: u64,
    },
    /// The db already contains entries after the requested one.
    #[error(
        "the db already contains entries up to {db}, so the data as of entry {to} must be rebuilt from scratch, which requires a WAL that begins at entry 1"
    )]
    DbAhead {
        /// Consistent index of the db.
        db: u64,
        /// Index of the requested entry.
        to: u64,
    },
    /// The requested entry does not exist.
    #[error("the WAL ends at entry {last}; there is no entry {to}")]
    NoEntry {
        /// Index of the log's last entry.
        last: u64,
        /// Index of the requested entry.
        to: u64,
    },
    /// The log ends before the last committed entry.
    #[error(
        "entries up to {committed} were committed, but the WAL ends at entry {last}. The WAL is truncated or belongs to another db"
    )]
    LogBehind {
        /// Index up to which entries are known to be committed.
        committed: u64,
        /// Index of the log's last entry.
        last: u64,
    },
    /// There is no usable db, and the log was created for a db that already contained data.
    #[error(
        "the db already contained data when etcd created this WAL, so the db cannot be rebuilt from the WAL alone"
    )]
    NewLog,
}

/// Describes how a server would start.
#[derive(Clone, Debug)]
pub struct Boot<'a> {
    /// The release line whose rules apply.
    pub line: Line,
    /// The db to which entries are applied.
    pub base: Base,
    /// Entries after this index are read. 0 means the beginning of the log.
    pub start: u64,
    /// Index of the snapshot from which a server would start, or 0 for none. It is greater than
    /// `start` if the db is older than that snapshot and the log has the entries between.
    pub snapshot: u64,
    /// Raft's configuration at `snapshot`.
    pub start_conf: raftpb::ConfState,
    /// The v2 store at `start` as JSON, up to 3.6.
    pub v2_store: Option<Vec<u8>>,
    /// The entries after `start`.
    pub entries: Vec<LoggedEntry<'a>>,
    /// The damage in the log. Unless it is [bridged](Broken::bridged), `entries` ends before it.
    pub broken: Option<Broken>,
    /// Whether the log does not start at entry 1 and the snapfile before it is missing. No server
    /// up to 3.6 starts on such a log. The db contains the earlier entries.
    pub without_snapfile: bool,
}

/// The last entry to apply, and how it was determined.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// Which entries the caller asked for.
    pub commit: Commit,
    /// Index of the last entry that the caller asked for, if it set a limit.
    pub to: Option<u64>,
    /// Index of the last entry to apply.
    pub index: u64,
    /// Index of the last entry that is known to be committed.
    pub known: u64,
    /// Index of the log's last entry.
    pub last: u64,
    /// Raft's configuration at `known`, or at `to` if that is earlier.
    pub conf: ConfState,
    /// Raft's configuration at `index`.
    pub applied_conf: ConfState,
    /// Whether this member is the only voter. If so, it commits all entries of its log when it
    /// starts.
    pub alone: bool,
}

/// The raft snapshot from which a server would start. Its `index` is 0 if there is none.
pub(super) struct StartSnapshot<'s> {
    pub(super) index: u64,
    conf: raftpb::ConfState,
    /// The content of its snapfile, if that is used.
    pub(super) content: Option<&'s raftpb::Snapshot>,
}

impl<'a> Boot<'a> {
    /// Determines where a server would start, given the settings `db` of its db, or `None` if there
    /// is no usable db. Source: etcd `bootstrap.go`.
    ///
    /// Servers refuse a db that is older than their snapshot. Here that is allowed if the log has
    /// the entries between, because then nothing is missing.
    ///
    /// # Errors
    /// If there is no log, or entries are missing.
    pub fn new(
        files: &MemberFiles,
        log: &Log<'a>,
        db: Option<&MetaRecords>,
        snapfiles: &[ReadSnapfile],
    ) -> Result<Self, BootError> {
        let line = Self::detect_line(files, log, db)?;
        let db_index = db.map(|meta| meta.consistent_index.unwrap_or_default());
        let snapshot = StartSnapshot::choose(log, line, snapfiles);
        let fallback = snapshot
            .fall_back_to_mark(log, snapfiles, db_index.unwrap_or_default())
            .or_else(|| snapshot.fall_back_to_db(log, db?));
        let without_snapfile = fallback.as_ref().is_some_and(|fallback| fallback.content.is_none());
        let snapshot = fallback.unwrap_or(snapshot);

        let lost_end = lost_end(log, snapfiles);
        let has_received_db = files.received.iter().any(|(index, _)| *index == snapshot.index);
        let (base, start) = match db_index {
            Some(db_index) if db_index >= snapshot.index => (Base::Db, snapshot.index),
            _ if has_received_db => (Base::Received(snapshot.index), snapshot.index),
            Some(db_index) if log.entries_behind(db_index).is_ok() => (Base::Db, db_index),
            Some(db) => return Err(BootError::DbBehind { db, start: snapshot.index }),
            None if log.begins_at_first() => (Base::Empty, 0),
            None => return Err(snapshot.no_base_error(log)),
        };
        if let Some(index) = log.restored()
            && !matches!(base, Base::Received(_))
            && db_index.unwrap_or_default() < index
        {
            return Err(BootError::RestoredLog { index });
        }

        let db_index = if base == Base::Db { db_index.unwrap_or_default() } else { start };
        let boot = Self::from_base(base, (start, db_index), line, log, snapshot, lost_end)?;
        Ok(Self { without_snapfile, ..boot })
    }

    /// Determines how to rebuild the state from the log alone, starting with an empty db.
    ///
    /// # Errors
    /// If there is no log, or it does not start at entry 1.
    pub fn from_log(
        files: &MemberFiles,
        log: &Log<'a>,
        db: Option<&MetaRecords>,
        snapfiles: &[ReadSnapfile],
    ) -> Result<Self, BootError> {
        let line = Self::detect_line(files, log, db)?;
        let snapshot = StartSnapshot::choose(log, line, snapfiles);
        if !log.begins_at_first() {
            return Err(snapshot.no_base_error(log));
        }
        Self::from_base(Base::Empty, (0, 0), line, log, snapshot, lost_end(log, snapfiles))
    }

    /// Detects the release line of the server that wrote last. Fails if there is no WAL segment.
    fn detect_line(
        files: &MemberFiles,
        log: &Log<'_>,
        db: Option<&MetaRecords>,
    ) -> Result<Line, BootError> {
        if files.segments.is_empty() {
            return Err(BootError::NoLog { wal_dir: files.wal_dir.clone() });
        }
        Ok(db.map_or_else(
            || Line::detect(&MetaRecords::default(), log),
            |meta| Line::detect(meta, log),
        ))
    }

    /// Collects the entries after `start` that can be applied to `base`, which contains the entries
    /// up to `db_index`. `lost_end` is the result of [`lost_end`].
    fn from_base(
        base: Base,
        (start, db_index): (u64, u64),
        line: Line,
        log: &Log<'a>,
        chosen: StartSnapshot<'_>,
        lost_end: Option<u64>,
    ) -> Result<Self, BootError> {
        let before_damage = log.entries_behind(start)?;
        let (entries, broken) = match reach::first_damage(log, db_index, lost_end) {
            Some(damage) => {
                let (entries, broken) =
                    reach::applicable_entries(log, damage, (start, db_index), before_damage);
                (entries, Some(broken))
            }
            None => (before_damage, None),
        };

        let start_snapfile = chosen.content.filter(|_| start == chosen.index);
        Ok(Self {
            line,
            base,
            start,
            snapshot: chosen.index,
            start_conf: chosen.conf,
            v2_store: start_snapfile.and_then(|snapshot| snapshot.data.clone()),
            entries,
            broken,
            without_snapfile: false,
        })
    }

    /// Returns the index of the last entry, or `start` if there are no entries.
    pub fn last(&self) -> u64 {
        self.entries.last().map_or(self.start, |last| last.entry.index)
    }

    /// Returns whether a server would refuse to start because the db is missing or older than its
    /// snapshot, even though the log has all entries that are needed.
    pub fn is_refused(&self) -> bool {
        self.snapshot > self.start
    }

    /// Determines the last entry to apply to a db that contains the entries up to
    /// `consistent_index`.
    ///
    /// # Errors
    /// If there is a gap between db and log, or the requested last entry does not exist.
    pub fn target(
        &self,
        log: &Log<'_>,
        consistent_index: u64,
        until: Until,
    ) -> Result<Target, BootError> {
        if self.start > consistent_index {
            return Err(BootError::DbBehind { db: consistent_index, start: self.start });
        }

        let mut last = self.last();
        let mut known = log.hard_state.commit().max(consistent_index).max(self.snapshot);
        if let Some(broken) = &self.broken {
            let behind = log.behind.as_ref().filter(|_| broken.bridged);
            let state = behind.and_then(|behind| behind.hard_state);
            known = known.max(state.map_or(0, |state| state.commit()));
            // The damage may have cut off entries that the db contains or that were committed.
            last = last.max(consistent_index);
            known = known.min(last);
        }
        if known > last {
            return Err(BootError::LogBehind { committed: known, last });
        }

        let conf = self.conf_at(until.to.map_or(known, |to| known.min(to)));
        let owner_id = log.metadata.map(|metadata| metadata.node_id());
        let alone = owner_id.is_some_and(|owner_id| conf.voters == [owner_id]);

        let mut index = match until.commit {
            Commit::Known => known,
            Commit::All => last,
        };
        if let Some(to) = until.to {
            if to > last {
                return Err(BootError::NoEntry { last, to });
            }
            if to < consistent_index {
                return Err(BootError::DbAhead { db: consistent_index, to });
            }
            index = index.min(to);
        }

        let (commit, to) = (until.commit, until.to);
        let applied_conf = self.conf_at(index);
        Ok(Target { commit, to, index, known, last, conf, applied_conf, alone })
    }

    /// Raft's configuration after the entry `index`, which must not be before `snapshot`.
    fn conf_at(&self, index: u64) -> ConfState {
        let mut members = membership::Membership::default();
        members.begin_without_owner(&self.start_conf);
        let indexes = self.snapshot.saturating_add(1)..=index;
        for logged in self.entries.iter().filter(|logged| indexes.contains(&logged.entry.index)) {
            if !logged.entry.is_normal()
                && let Decoded::ConfChange(change) = Decoded::from_entry(&logged.entry)
            {
                members.note_applied(self.line, &change);
            }
        }
        members.conf_state()
    }
}

/// If a snapfile proves that the end of the log is lost, returns the index up to which the log had
/// entries.
fn lost_end(log: &Log<'_>, snapfiles: &[ReadSnapfile]) -> Option<u64> {
    let beyond_log = snapfiles.iter().filter(|snapfile| snapfile.covers_entries_lost_from(log));
    beyond_log.map(|snapfile| snapfile.name.index).max()
}

impl<'s> StartSnapshot<'s> {
    /// Explains why `log` cannot be applied to an empty db: it has a gap, or does not start at the
    /// first entry.
    fn no_base_error(&self, log: &Log<'_>) -> BootError {
        if let Some(first) = log.entries.first()
            && first.entry.index == 1
            && let Err(gap) = log.entries_behind(0)
        {
            return gap.into();
        }
        let previous_index = |logged: &LoggedEntry<'_>| logged.entry.index.saturating_sub(1);
        BootError::NoBase { start: log.entries.first().map_or(self.index, previous_index) }
    }

    /// Finds a snapshot mark to start from if the beginning of the log is missing, and either the
    /// snapfile or all marks before the first damage are missing too. The db, whose last entry is
    /// `db_index`, must contain the entries up to that mark. The mark or its snapfile must include
    /// raft's configuration.
    fn fall_back_to_mark(
        &self,
        log: &Log<'_>,
        snapfiles: &'s [ReadSnapfile],
        db_index: u64,
    ) -> Option<Self> {
        if self.index > 0 || log.entries_behind(0).is_ok() {
            return None;
        }

        let can_start_at = |index: u64| index <= db_index && log.entries_behind(index).is_ok();
        // The db contains the entries up to these marks, so they are committed.
        let after_damage = log.behind.iter().flat_map(|after_damage| &after_damage.snapshots);
        let mark =
            log.valid_snapshots().chain(after_damage).rfind(|mark| can_start_at(mark.index()))?;

        let (index, term) = (mark.index(), mark.term());
        let snapfile =
            snapfiles.iter().find(|file| (file.name.index, file.name.term) == (index, term));
        let content = snapfile.and_then(|file| file.content.as_ref().ok());
        let conf = mark.conf_state.clone().or_else(|| content?.metadata.clone()?.conf_state)?;
        Some(Self { index, conf, content })
    }

    /// Starts at the db's consistent index if the beginning of the log is missing and no snapshot
    /// mark can be used. The db must contain the entries before the log, and raft's configuration.
    fn fall_back_to_db(&self, log: &Log<'_>, db: &MetaRecords) -> Option<Self> {
        let index = db.consistent_index.unwrap_or_default();
        if self.index > 0 || log.entries_behind(0).is_ok() || log.entries_behind(index).is_err() {
            return None;
        }

        let conf = db.conf_state.clone().filter(|conf| !conf.voters.is_empty())?;
        let (voters, learners) = (conf.voters, conf.learners);
        let conf = raftpb::ConfState { voters, learners, ..raftpb::ConfState::default() };
        Some(Self { index, conf, content: None })
    }

    /// Chooses the snapshot from which a server of `line` would start. Up to 3.6, that is the
    /// newest readable snapfile with a committed mark in the log. Since 3.7, it is the last
    /// committed mark.
    pub(super) fn choose(log: &Log<'_>, line: Line, snapfiles: &'s [ReadSnapfile]) -> Self {
        let has_valid_mark = |name: &SnapfileName| {
            log.valid_snapshots().any(|mark| (mark.term(), mark.index()) == (name.term, name.index))
        };
        // 3.7 does not read snapfiles. Older servers skip an unreadable snapfile and use the next
        // one.
        let snapfile =
            snapfiles.iter().filter(|file| has_valid_mark(&file.name)).find_map(|file| {
                let content = file.content.as_ref().ok()?;
                Some((file.name.index, content))
            });
        let (index, content) = if line >= Line::V3_7 {
            (log.valid_snapshots().next_back().map_or(0, |mark| mark.index()), None)
        } else {
            snapfile.map_or((0, None), |(index, content)| (index, Some(content)))
        };

        let chosen_mark = log.valid_snapshots().rev().find(|mark| mark.index() == index);
        let conf = chosen_mark
            .and_then(|mark| mark.conf_state.clone())
            .or_else(|| content?.metadata.clone()?.conf_state)
            .unwrap_or_default();
        Self { index, conf, content }
    }
}

/// Returns the raft index of the snapfile from which servers up to 3.6 start, or 0 for none, and
/// its v2 store as JSON.
pub(crate) fn v2_start<'s>(
    log: &Log<'_>,
    snapfiles: &'s [ReadSnapfile],
) -> (u64, Option<&'s [u8]>) {
    let StartSnapshot { index, content, .. } = StartSnapshot::choose(log, Line::V3_6, snapfiles);
    (index, content.map(|content| content.data.as_deref().unwrap_or_default()))
}
