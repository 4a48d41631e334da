//! Records where the data of an opened input came from, and answers the questions about that.
//!
//! No `match` in this file has a wildcard, so a new origin does not compile until each question has
//! an answer for it.

use std::{path::PathBuf, sync::Arc};

use self::StateOrigin::{Archive, Deltas, EarlierRevision, File, Rebuilt, Salvaged};
use super::{ArchivePosition, Losses, Opened};
use crate::base::source::Source;

/// Where the data of an [`Opened`] came from. [`Opened::report`] says whether a WAL was then
/// applied.
#[derive(Debug)]
pub(super) enum StateOrigin {
    /// A db or a snapshot.
    File,
    /// A full snapshot with these delta snapshots, of which there is at least one.
    Deltas(Vec<PathBuf>),
    /// A point in time of a continuous archive.
    Archive {
        /// Describes the data before any WAL was applied to it.
        archived: Box<ArchivePosition>,
        /// The data of the archive, if a WAL has replaced it instead of continuing it.
        bypassed_db_file: Option<Source>,
    },
    /// The WAL alone, or a db that the leader sent. The member's own db can be missing.
    Rebuilt { bypassed_db_file: Option<Source> },
    /// What a salvage could read of a damaged db.
    Salvaged { damaged_db: Source, losses: Box<Losses> },
    /// A copy of `original` without its later revisions.
    EarlierRevision { original: Arc<Opened> },
}

impl StateOrigin {
    pub fn from_archive(archived: ArchivePosition) -> Self {
        Archive { archived: Box::new(archived), bypassed_db_file: None }
    }

    pub fn from_deltas(applied: Vec<PathBuf>) -> Self {
        if applied.is_empty() { File } else { Deltas(applied) }
    }

    /// The origin after another WAL was applied. That replay has treated the data as a db file, and
    /// has the origin `origin_of_replay`. Only a continuous archive still describes the result.
    pub fn after_applying_other_wal(self, origin_of_replay: Self) -> Self {
        match self {
            Archive { archived, .. } => {
                Archive { archived, bypassed_db_file: origin_of_replay.into_bypassed_db_file() }
            }
            File | Deltas(_) | Rebuilt { .. } | Salvaged { .. } | EarlierRevision { .. } => {
                origin_of_replay
            }
        }
    }

    /// The db that would have been the data, if something else has taken its place.
    pub fn bypassed_db_file(&self) -> Option<&Source> {
        match self {
            Archive { bypassed_db_file, .. } | Rebuilt { bypassed_db_file } => {
                bypassed_db_file.as_ref()
            }
            Salvaged { damaged_db, .. } => Some(damaged_db),
            File | Deltas(_) | EarlierRevision { .. } => None,
        }
    }

    fn into_bypassed_db_file(self) -> Option<Source> {
        match self {
            Archive { bypassed_db_file, .. } | Rebuilt { bypassed_db_file } => bypassed_db_file,
            Salvaged { damaged_db, .. } => Some(damaged_db),
            File | Deltas(_) | EarlierRevision { .. } => None,
        }
    }

    pub fn archived_mut(&mut self) -> Option<&mut ArchivePosition> {
        match self {
            Archive { archived, .. } => Some(archived),
            File | Deltas(_) | Rebuilt { .. } | Salvaged { .. } | EarlierRevision { .. } => None,
        }
    }
}

impl Opened {
    /// Whether the data comes from a backup that consists of several files.
    pub(crate) fn is_backup_series(&self) -> bool {
        match self.origin {
            Deltas(_) | Archive { .. } => true,
            File | Rebuilt { .. } | Salvaged { .. } | EarlierRevision { .. } => false,
        }
    }

    /// Whether the data is that of a single db, with neither deltas nor WAL entries on top of it.
    pub(crate) fn is_single_db(&self) -> bool {
        let is_wal_applied = self.wal_replay().is_some();
        !self.is_backup_series() && !is_wal_applied
    }

    /// Whether the data was built without the pages of the db file on the disk.
    pub(super) fn is_db_file_bypassed(&self) -> bool {
        let is_wal_applied = self.wal_replay().is_some();

        match &self.origin {
            Salvaged { .. } => true,
            Rebuilt { .. } => is_wal_applied,
            Archive { bypassed_db_file, .. } => is_wal_applied && bypassed_db_file.is_some(),
            File | Deltas(_) | EarlierRevision { .. } => false,
        }
    }

    /// The member's own db file, if the WAL, a db from the leader or a salvage has taken its place.
    pub(crate) fn bypassed_db_file(&self) -> Option<&[u8]> {
        self.origin.bypassed_db_file().map(Source::bytes)
    }

    /// The point in time of a continuous archive that the data comes from, before any WAL.
    pub(crate) fn archived(&self) -> Option<&ArchivePosition> {
        match &self.origin {
            Archive { archived, .. } => Some(archived),
            File | Deltas(_) | Rebuilt { .. } | Salvaged { .. } | EarlierRevision { .. } => None,
        }
    }

    pub(crate) fn is_continuous_archive(&self) -> bool {
        self.archived().is_some()
    }

    pub(crate) fn applied_deltas(&self) -> &[PathBuf] {
        match &self.origin {
            Deltas(paths) => paths,
            File | Archive { .. } | Rebuilt { .. } | Salvaged { .. } | EarlierRevision { .. } => {
                &[]
            }
        }
    }

    pub(crate) fn has_applied_deltas(&self) -> bool {
        !self.applied_deltas().is_empty()
    }

    /// The input that this one was copied from, if the copy leaves out its later revisions.
    pub(crate) fn original_with_later_revisions(&self) -> Option<&Arc<Self>> {
        match &self.origin {
            EarlierRevision { original } => Some(original),
            File | Deltas(_) | Archive { .. } | Rebuilt { .. } | Salvaged { .. } => None,
        }
    }

    /// This input as it was opened, before an earlier revision was selected.
    pub(crate) fn as_originally_opened(&self) -> &Self {
        self.original_with_later_revisions().map_or(self, Arc::as_ref)
    }

    /// What the data lacks if it was salvaged, as [`Options::salvage`](super::Options::salvage)
    /// allows; otherwise `None`.
    pub fn losses(&self) -> Option<&Losses> {
        match &self.origin {
            Salvaged { losses, .. } => Some(losses),
            File | Deltas(_) | Archive { .. } | Rebuilt { .. } | EarlierRevision { .. } => None,
        }
    }

    /// The damaged file that the data was salvaged from.
    pub(super) fn damaged_db_before_salvage(&self) -> Option<&Source> {
        match &self.origin {
            Salvaged { damaged_db, .. } => Some(damaged_db),
            File | Deltas(_) | Archive { .. } | Rebuilt { .. } | EarlierRevision { .. } => None,
        }
    }

    pub(crate) fn is_salvaged(&self) -> bool {
        self.losses().is_some()
    }
}
