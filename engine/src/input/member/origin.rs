//! Records where the data of an opened input came from, and answers the questions about that.
//!
//! No `match` in this file has a wildcard, so a new origin does not compile until each question has
//! an answer for it.

use std::{path::PathBuf, sync::Arc};

use self::StateOrigin::{ContinuousArchive, Deltas, EarlierRevision, File, Rebuilt, Salvaged};
use super::{ArchivePosition, Losses, Opened};
use crate::base::source::Source;

/// Where the data of an [`Opened`] came from. [`Opened::wal_replay`] says whether a WAL was then
/// applied.
#[derive(Debug)]
pub(super) enum StateOrigin {
    /// A db or a snapshot.
    File,
    /// A full snapshot with these delta snapshots, of which there is at least one.
    Deltas(Vec<PathBuf>),
    /// A point in time of a continuous archive.
    ContinuousArchive {
        /// Describes the data before any WAL was applied to it.
        archived: Box<ArchivePosition>,
        /// The data of the archive, if a WAL has replaced it instead of continuing it.
        db_before_rebuild: Option<Source>,
    },
    /// The WAL alone, or a db that the leader sent. The member's own db can be missing.
    Rebuilt { db_before_rebuild: Option<Source> },
    /// What a salvage could read of a damaged db.
    Salvaged { damaged_db: Source, losses: Box<Losses> },
    /// A copy of `original` without its later revisions.
    EarlierRevision { original: Arc<Opened> },
}

impl StateOrigin {
    pub fn from_archive(archived: ArchivePosition) -> Self {
        ContinuousArchive { archived: Box::new(archived), db_before_rebuild: None }
    }

    /// Returns the origin of a full snapshot with the `applied` deltas. Without any, that is a
    /// plain file.
    pub fn from_deltas(applied: Vec<PathBuf>) -> Self {
        if applied.is_empty() { File } else { Deltas(applied) }
    }

    /// Returns the origin after another WAL was applied. That replay has treated the data as a db
    /// file, and has the origin `origin_of_replay`. Only a continuous archive still describes the
    /// result.
    pub fn after_applying_other_wal(self, origin_of_replay: Self) -> Self {
        match self {
            ContinuousArchive { archived, .. } => ContinuousArchive {
                archived,
                db_before_rebuild: origin_of_replay.into_db_before_rebuild(),
            },
            File | Deltas(_) | Rebuilt { .. } | Salvaged { .. } | EarlierRevision { .. } => {
                origin_of_replay
            }
        }
    }

    /// The db that would have been the data, if something else has taken its place.
    pub fn db_before_rebuild(&self) -> Option<&Source> {
        match self {
            ContinuousArchive { db_before_rebuild, .. } | Rebuilt { db_before_rebuild } => {
                db_before_rebuild.as_ref()
            }
            Salvaged { damaged_db, .. } => Some(damaged_db),
            File | Deltas(_) | EarlierRevision { .. } => None,
        }
    }

    fn into_db_before_rebuild(self) -> Option<Source> {
        match self {
            ContinuousArchive { db_before_rebuild, .. } | Rebuilt { db_before_rebuild } => {
                db_before_rebuild
            }
            Salvaged { damaged_db, .. } => Some(damaged_db),
            File | Deltas(_) | EarlierRevision { .. } => None,
        }
    }

    pub fn archived_mut(&mut self) -> Option<&mut ArchivePosition> {
        match self {
            ContinuousArchive { archived, .. } => Some(archived),
            File | Deltas(_) | Rebuilt { .. } | Salvaged { .. } | EarlierRevision { .. } => None,
        }
    }
}

impl Opened {
    /// Whether the data comes from a backup that consists of several files.
    pub(crate) fn is_backup_series(&self) -> bool {
        match self.origin {
            Deltas(_) | ContinuousArchive { .. } => true,
            File | Rebuilt { .. } | Salvaged { .. } | EarlierRevision { .. } => false,
        }
    }

    /// Whether the data is that of a single db, with neither deltas nor WAL entries on top of it.
    pub(crate) fn is_single_db(&self) -> bool {
        let is_wal_applied = self.wal_replay().is_some();
        !self.is_backup_series() && !is_wal_applied
    }

    /// Whether the data was built without the pages of the db file on the disk.
    pub(super) fn was_db_rebuilt(&self) -> bool {
        let has_replay_succeeded = self.wal_replay().is_some();

        match &self.origin {
            Salvaged { .. } => true,
            Rebuilt { .. } => has_replay_succeeded,
            ContinuousArchive { db_before_rebuild, .. } => {
                let was_rebuild_attempted = db_before_rebuild.is_some();
                was_rebuild_attempted && has_replay_succeeded
            }
            File | Deltas(_) | EarlierRevision { .. } => false,
        }
    }

    /// The member's own db file, if the WAL, a db from the leader or a salvage has taken its place.
    pub(crate) fn db_before_rebuild(&self) -> Option<&[u8]> {
        self.origin.db_before_rebuild().map(Source::bytes)
    }

    /// The point in time of a continuous archive that the data comes from, before any WAL.
    pub(crate) fn position_in_wal_archive(&self) -> Option<&ArchivePosition> {
        match &self.origin {
            ContinuousArchive { archived, .. } => Some(archived),
            File | Deltas(_) | Rebuilt { .. } | Salvaged { .. } | EarlierRevision { .. } => None,
        }
    }

    pub(crate) fn is_continuous_archive(&self) -> bool {
        self.position_in_wal_archive().is_some()
    }

    pub(crate) fn applied_deltas(&self) -> &[PathBuf] {
        match &self.origin {
            Deltas(paths) => paths,
            File
            | ContinuousArchive { .. }
            | Rebuilt { .. }
            | Salvaged { .. }
            | EarlierRevision { .. } => &[],
        }
    }

    pub(crate) fn has_applied_deltas(&self) -> bool {
        !self.applied_deltas().is_empty()
    }

    /// The input that this one was copied from, if the copy leaves out its later revisions.
    pub(crate) fn original_with_later_revisions(&self) -> Option<&Arc<Self>> {
        match &self.origin {
            EarlierRevision { original } => Some(original),
            File | Deltas(_) | ContinuousArchive { .. } | Rebuilt { .. } | Salvaged { .. } => None,
        }
    }

    /// This input as it was opened, before an earlier revision was selected.
    pub(crate) fn as_originally_opened(&self) -> &Self {
        self.original_with_later_revisions().map_or(self, Arc::as_ref)
    }

    /// Returns what the data lacks if it was salvaged, as
    /// [`Options::salvage`](super::Options::salvage) allows, and otherwise `None`.
    pub fn losses(&self) -> Option<&Losses> {
        match &self.origin {
            Salvaged { losses, .. } => Some(losses),
            File
            | Deltas(_)
            | ContinuousArchive { .. }
            | Rebuilt { .. }
            | EarlierRevision { .. } => None,
        }
    }

    /// The damaged file that the data was salvaged from.
    pub(super) fn damaged_db_before_salvage(&self) -> Option<&Source> {
        match &self.origin {
            Salvaged { damaged_db, .. } => Some(damaged_db),
            File
            | Deltas(_)
            | ContinuousArchive { .. }
            | Rebuilt { .. }
            | EarlierRevision { .. } => None,
        }
    }

    pub(crate) fn is_salvaged(&self) -> bool {
        self.losses().is_some()
    }
}
