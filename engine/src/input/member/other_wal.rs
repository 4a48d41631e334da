//! Applies a WAL to data from elsewhere: to a backup, to the db of another member, or to the backup
//! that the WAL's cluster was restored from.

use std::path::Path;

use super::{
    Error, Opened, Options,
    apply_wal::{DbAndWal, apply_wal},
    open,
};
use crate::{
    base::{progress::Progress, source::Source},
    input::datadir::Located,
    input::replay::{self, restored},
};

/// Detaches a db from its member dir, so that it counts as a single file.
pub(super) fn as_standalone_db(located: Located) -> Located {
    Located { member: None, ..located }
}

/// Applies the WAL in `wal_dir` to a db from elsewhere, provided that the WAL continues from it.
/// `db_file` must not end with a SHA-256 checksum.
pub(super) fn apply_wal_from_other_dir(
    located: Located,
    db_file: Source,
    wal_dir: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let member_files = options.unpacking.member_files_for_db_and_wal(&located.db, wal_dir)?;
    let input = DbAndWal {
        located,
        db_file: Some(db_file),
        still_compressed_db: None,
        member_files,
        db_may_be_unrelated: true,
        caller_checks_records: false,
    };
    apply_wal(input, options, progress)
}

/// If the WAL of a restored cluster could not be applied to `backup`, applies it as after a
/// restore. Only does so if the WAL shows the revision bump for certain, because the caller takes
/// the revisions for those of the cluster.
pub(super) fn retry_as_restored(
    backup: Opened,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let Some(wal) = &backup.wal_state else { return Ok(backup) };
    let is_wal_from_restore = wal.facts.restored.is_some();
    let has_replay_failed = backup.wal_replay_failure().is_some();
    let is_db_ignored = options.from_wal;
    if !is_wal_from_restore || !has_replay_failed || is_db_ignored {
        return Ok(backup);
    }

    let Ok(db) = backup.database() else { return Ok(backup) };
    let (log, unknown_revision_bump) = (wal.raft_files.as_log(), None);
    let inferred_restore = match backup.restore_proven_by(log, progress) {
        Ok(Some(proven)) => Ok(Ok(proven)),
        _ => restored::infer_restore(&[db], log, unknown_revision_bump, progress),
    };

    let revision_after_restore = match inferred_restore {
        Ok(Ok(restore)) => {
            let is_bump_certain = restore.bump_if_known.is_some() && restore.is_bump_plausible;
            if !is_bump_certain {
                return Ok(backup);
            }
            restore.start_revision
        }
        Err(replay::Error::Interrupted(interrupted)) => return Err(interrupted.into()),
        _ => return Ok(backup),
    };

    let replayed = backup.copy_with_wal_after_restore(
        &wal.member_files.wal_dir,
        revision_after_restore,
        options,
        progress,
    )?;
    Ok(replayed.unwrap_or(backup))
}

impl Opened {
    /// Applies another WAL to this state. The WAL must continue from it. Use this for the WAL of a
    /// member whose own db is lost.
    ///
    /// # Errors
    /// Those of [`open()`], and [`Error::Moved`] if the files that were already read have changed.
    pub fn continued(
        self,
        wal_dir: &Path,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        self.check()?;

        let meta_before_replay = self.meta_before_replay();
        let located = as_standalone_db(self.paths);
        let replayed =
            apply_wal_from_other_dir(located, self.db_bytes, wal_dir, options, progress)?;

        Ok(Self {
            origin: self.origin.after_applying_other_wal(replayed.origin),
            meta_before_replay,
            unpack_report: self.unpack_report,
            remarks: self.remarks,
            ignored_data_files: self.ignored_data_files,
            packed_backup_files: self.packed_backup_files,
            packed_tree: self.packed_tree,
            ..replayed
        })
    }

    /// Returns a copy of this state with the WAL in `wal_dir` applied, which must continue from it.
    /// The caller must check the records of this state, because the WAL may compact it.
    pub(crate) fn copy_with_wal(
        &self,
        wal_dir: &Path,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let input = DbAndWal {
            member_files: options.unpacking.member_files_for_db_and_wal(&self.paths.db, wal_dir)?,
            located: as_standalone_db(self.paths.clone()),
            db_file: Some(self.clone_db_bytes()?),
            still_compressed_db: self.still_compressed_db.clone(),
            db_may_be_unrelated: true,
            caller_checks_records: true,
        };

        let replayed = apply_wal(input, options, progress)?;
        Ok(Self { meta_before_replay: self.meta_before_replay(), ..replayed })
    }

    /// Changes a copy of this backup as a restore that began at `revision_after_restore` did, and
    /// applies the WAL in `wal_dir` to it. Returns `None` if its pages cannot be changed.
    pub(crate) fn copy_with_wal_after_restore(
        &self,
        wal_dir: &Path,
        revision_after_restore: i64,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<Option<Self>, Error> {
        let member_files =
            options.unpacking.member_files_for_db_and_wal(&self.paths.db, wal_dir)?;
        let raft_files = options.open_raft_files(&member_files).map_err(Error::Wal)?;
        let Ok(restore_patch) = restored::patch_as_restored(
            &self.database()?,
            raft_files.as_log(),
            revision_after_restore,
        ) else {
            return Ok(None);
        };

        let input = DbAndWal {
            located: as_standalone_db(self.paths.clone()),
            db_file: Some(self.patched_copy(&restore_patch)?),
            still_compressed_db: self.still_compressed_db.clone(),
            member_files,
            db_may_be_unrelated: false,
            caller_checks_records: false,
        };
        let replayed = apply_wal(input, options, progress)?;
        Ok(Some(Self { meta_before_replay: self.meta_before_replay(), ..replayed }))
    }

    /// Builds the state at `last_index` from the WAL alone. `options` must be those that this input
    /// was opened with.
    pub(crate) fn rebuild_from_wal(
        &self,
        last_index: u64,
        options: &Options,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let wal_only = &Options { from_wal: true, to: Some(last_index), ..options.clone() };
        let is_backup = !self.has_member_dir();
        match self.member_files() {
            Some(files) if is_backup => self.copy_with_wal(&files.wal_dir, wal_only, progress),
            _ => open(&self.paths.path, wal_only, progress),
        }
    }
}
