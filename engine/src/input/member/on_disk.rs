//! Distinguishes the files on disk from the data that was built from them.
//!
//! [`Opened::bytes`] is the built data: the db with the WAL applied, or a db that the WAL alone has
//! produced. Checks, verdicts and page maps must describe [`Opened::db_on_disk`] instead.
//! [`Rebuilt`] says where the two differ in more than the WAL's last entries, and
//! [`Losses`](super::Losses) what salvaged data lacks.

use std::{fmt, path::PathBuf};

use serde::{Serialize, Serializer, ser::SerializeStruct as _};

use super::{DbState, Opened};
use crate::{
    base::{limits::Limits, sha256::Digest},
    formats::bolt::meta::Meta,
    input::replay::Base,
    keyspace::snapshot::{Image, Trailer},
};

/// How the db or snapshot file on disk relates to the built data.
#[derive(Clone, Copy, Debug)]
pub(crate) enum DbOnDisk<'a> {
    /// The data is the file itself.
    Unchanged,
    /// The data is the file with WAL entries or deltas applied in memory. The pages of the file
    /// were found intact before.
    BaseOfReplay(&'a MetaBeforeReplay),
    /// The data does not come from this file, which has these bytes. There are none if it is
    /// missing.
    Bypassed(&'a [u8]),
}

/// A db or snapshot file before anything was applied to it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MetaBeforeReplay {
    /// Its active meta page.
    pub meta: Meta,
    /// Its SHA-256 checksum, if it has one. Nothing is applied to a file whose checksum is wrong.
    pub sha256: Option<Digest>,
}

impl MetaBeforeReplay {
    /// Describes `image`, or returns `None` if it is no database.
    pub(super) fn describe(image: &Image<'_>) -> Option<Self> {
        let meta = *image.db(Limits::default()).ok()?.meta();
        let sha256 =
            if let Trailer::Present(digest) = image.trailer() { Some(digest) } else { None };
        Some(Self { meta, sha256 })
    }

    /// Removes the checksum, for a file whose checksum has not been verified.
    pub(super) fn without_unverified_checksum(self) -> Self {
        Self { sha256: None, ..self }
    }
}

/// How much of a db was compared with what its WAL wrote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WalComparison {
    /// All records.
    AllRecords,
    /// Only the records that the remaining entries wrote.
    RecordsOfRetainedEntries,
    /// Only the records that the entries before the damage of the WAL wrote.
    RecordsBeforeWalDamage,
}

/// Says that a member's db file could not be used, and which files the data comes from instead.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rebuilt {
    /// The db file that could not be used.
    pub db: PathBuf,
    /// What is wrong with it.
    pub db_state: DbState,
    /// The files and directories that the data comes from.
    pub from: Vec<PathBuf>,
    /// Raft indexes of the first and the last WAL entry that were applied, if any.
    pub entries: Option<(u64, u64)>,
}

impl Opened {
    /// The db or snapshot file as it is on disk.
    pub(crate) fn db_on_disk(&self) -> DbOnDisk<'_> {
        if self.was_db_rebuilt() {
            return DbOnDisk::Bypassed(self.db_before_rebuild().unwrap_or_default());
        }
        self.meta_before_replay.as_ref().map_or(DbOnDisk::Unchanged, DbOnDisk::BaseOfReplay)
    }

    /// Describes the file from which this data began. If nothing was applied, that is the data
    /// itself.
    pub(super) fn meta_before_replay(&self) -> Option<MetaBeforeReplay> {
        self.meta_before_replay.or_else(|| MetaBeforeReplay::describe(&self.image()))
    }

    /// Returns what the data was rebuilt from, or `None` if the member's own db file was usable.
    pub fn rebuilt(&self) -> Option<Rebuilt> {
        let wal_replay = self.wal_replay()?;
        let files = self.member_files()?;

        let sources = match wal_replay.base {
            Base::Db => return None,
            Base::Empty => vec![files.wal_dir.clone()],
            Base::Received(_) => {
                let opened_db_from_leader = self.paths.db.clone();
                vec![opened_db_from_leader, files.wal_dir.clone()]
            }
        };
        self.describe_rebuild_from(sources, self.applied_index_range())
    }

    /// Describes a rebuild of this member's data from `sources`, with the WAL entries from the
    /// first to the last index of `applied_range`. Returns `None` if its db file is usable.
    pub(crate) fn describe_rebuild_from(
        &self,
        sources: Vec<PathBuf>,
        applied_range: Option<(u64, u64)>,
    ) -> Option<Rebuilt> {
        let db_state = self.db_state().filter(|state| *state != DbState::Sound)?;
        Some(Rebuilt {
            db: self.member_files()?.db.clone(),
            db_state,
            from: sources,
            entries: applied_range,
        })
    }

    /// Raft indexes of the first and the last WAL entry that were applied, if any.
    pub(crate) fn applied_index_range(&self) -> Option<(u64, u64)> {
        let wal_replay = self.wal_replay().filter(|wal_replay| wal_replay.applied > 0)?;
        let first_applied_index = wal_replay.consistent_index.saturating_add(1);
        Some((first_applied_index, wal_replay.applied_to()))
    }
}

impl DbState {
    /// Returns a stable name for scripts.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Sound => "intact",
            Self::Missing => "missing",
            Self::Blank => "blank",
            Self::Unreadable => "unreadable",
            Self::Damaged => "damaged",
        }
    }
}

impl fmt::Display for Rebuilt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sources =
            Vec::from_iter(self.from.iter().map(|path| path.to_string_lossy())).join(" and ");
        let db = self.db.display();
        let state = match self.db_state {
            DbState::Blank => "empty or zeroed",
            state => state.as_str(),
        };

        write!(f, "{db} is {state}, so the data was rebuilt in memory from {sources}")?;
        match self.entries {
            Some((first, last)) if first == last => write!(f, " (WAL entry {first})"),
            Some((first, last)) => write!(f, " (WAL entries {first} to {last})"),
            None => Ok(()),
        }
    }
}

impl Serialize for Rebuilt {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        const FIELD_COUNT: usize = 5;
        let Self { db, db_state, from, entries } = self;
        let sources = Vec::from_iter(from.iter().map(|path| path.to_string_lossy()));

        let mut json = serializer.serialize_struct("Rebuilt", FIELD_COUNT)?;
        json.serialize_field("db", &db.to_string_lossy())?;
        json.serialize_field("dbState", db_state.as_str())?;
        json.serialize_field("from", &sources)?;
        json.serialize_field("entries", entries)?;
        json.serialize_field("message", &self.to_string())?;
        json.end()
    }
}
