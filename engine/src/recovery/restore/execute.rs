//! Executes a prepared restore: creates the files next to their targets, syncs them, and renames
//! them last.
//!
//! First all files are written and synced, then all directories, from the innermost to the
//! outermost. After that, separate WAL dirs are renamed, then the data dirs (or `member` inside
//! them). If the process is killed before the first rename, only temporary files remain; between
//! two renames, the finished directories remain too.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use super::{
    Error, Outcome, Prepared,
    copy::DraftDb,
    db::NewDb,
    place::{RenameUnit, UnitKind},
    prepare::{FileContent, NewFile, summarize_patched_db},
    raft,
    staging_area::{OWNER_ONLY_FILE_MODE, StagingArea},
};
use crate::{
    base::large_file::ReadBack,
    base::os::{self, MetadataExt as _},
    base::progress::{Progress, Step},
    base::staging::{IoError, Owner, Stage, TargetError, close},
    formats::wal::SEGMENT_BYTES,
    keyspace::rewrite::{self, Complete, Layout, Rewritten},
};

/// The files of a restore, with as much of the dbs as can be written before the input is verified.
/// Dropping this removes them.
pub(crate) struct UnverifiedRestoreFiles {
    stages: Vec<Stage>,
    /// The temporary path of each member's db.
    db_paths: Vec<PathBuf>,
    /// The first of these dbs, or all of them if they are copies.
    dbs: Vec<DraftDb>,
    db_summary: Rewritten,
    /// Whether the first db is the file whose leaves were written while the compressed input was
    /// scanned, and not an empty one.
    pub reuses_prewritten_file: bool,
}

impl Prepared<'_> {
    /// Writes all planned files under temporary names and syncs them. The caller must publish them
    /// after checking that the input did not change.
    ///
    /// # Errors
    /// If there is too little free space, a system call fails, or the caller stopped the operation.
    /// Nothing was then created at any target.
    pub fn write(&self, progress: &dyn Progress) -> Result<Written<'_>, Error> {
        self.finish(self.write_unverified_files(progress)?, progress)
    }

    /// Does the first and longer part of [`Prepared::write`], which can run while the input is
    /// still being verified. [`Prepared::finish`] does the rest.
    pub(crate) fn write_unverified_files(
        &self,
        progress: &dyn Progress,
    ) -> Result<UnverifiedRestoreFiles, Error> {
        self.check_space(progress)?;

        let mut staging = StagingArea { stages: Vec::new(), owner: self.plan.owner, progress };
        for unit in self.plan.layout.units() {
            staging.create_under_temporary_name(unit)?;
        }
        if !self.defers_raft_files() {
            self.write_raft_files(&staging)?;
        }

        let db_paths = self.temporary_db_paths(&staging);
        let first_path = db_paths.first().map_or(Path::new(""), PathBuf::as_path);
        let mut reuses_prewritten_file = false;
        let (dbs, db_summary) = match &self.edited.new_db {
            NewDb::Patched(patched) => {
                (self.copy_used_pages(&staging, &db_paths)?, summarize_patched_db(patched))
            }
            NewDb::Rewritten(rewrite) if rewrite.has_compressed_values() => {
                let linked_file = match self.reusable_file {
                    Some(file) => staging.try_link_unnamed_file(file, first_path)?,
                    None => None,
                };
                reuses_prewritten_file = linked_file.is_some();
                let file = match linked_file {
                    Some(file) => file,
                    None => staging.create_file(first_path, OWNER_ONLY_FILE_MODE)?,
                };

                let nothing_written = Rewritten { size_bytes: 0, records_removed: 0 };
                (vec![DraftDb::without_holes(file)], nothing_written)
            }
            NewDb::Rewritten(rewrite) => {
                let file = staging.create_file(first_path, OWNER_ONLY_FILE_MODE)?;
                progress.step(Step::Write, first_path);
                let (summary, writer) = rewrite
                    .write_file(&file, ReadBack::Ends, None, progress)
                    .map_err(rewrite_error_at(first_path))?;
                let checksums = writer.finish().map_err(IoError::at("write", first_path))?;
                file.sync_all().map_err(IoError::at("sync", first_path))?;
                checksums.read_back(&file).map_err(IoError::at("read back", first_path))?;
                (vec![DraftDb::without_holes(file)], summary)
            }
        };

        Ok(UnverifiedRestoreFiles {
            stages: staging.stages,
            db_paths,
            dbs,
            db_summary,
            reuses_prewritten_file,
        })
    }

    /// Whether the raft files are written last. Their syncs would wait for all leaves of the first
    /// pass over a compressed input, and a copy begins before its ids are derived.
    fn defers_raft_files(&self) -> bool {
        self.db.has_compressed_values() || (self.plan.derives_id && self.plan.is_copy())
    }

    fn temporary_db_paths(&self, staging: &StagingArea<'_>) -> Vec<PathBuf> {
        self.planned_files()
            .into_iter()
            .filter(|file| matches!(file.content, FileContent::Db))
            .map(|file| staging.temporary_path(&file.location))
            .collect()
    }

    /// Writes the snapfile and the WAL segment of each member.
    fn write_raft_files(&self, staging: &StagingArea<'_>) -> Result<(), Error> {
        const SNAPFILE_MODE: u32 = 0o666;

        for NewFile { location, content } in self.planned_files() {
            staging.progress.go_on()?;
            let path = staging.temporary_path(&location);
            match content {
                FileContent::Snapfile => {
                    staging.write_and_sync_file(&path, SNAPFILE_MODE, |mut file| {
                        file.write_all(&self.snapfile_bytes)
                    })?
                }
                FileContent::Segment(member) => {
                    let head = raft::wal_head(&self.plan.cluster, member);
                    let is_file_already_created = location.is_unit_itself();
                    if is_file_already_created {
                        staging.write_staged_file(&location, |file| write_segment(file, &head))?;
                    } else {
                        staging.write_and_sync_file(&path, OWNER_ONLY_FILE_MODE, |file| {
                            write_segment(file, &head)
                        })?;
                    }
                }
                FileContent::Db => {}
            }
        }
        Ok(())
    }

    /// Writes all pages of the first db except the leaves of the returned layout. This is for an
    /// input whose values are still compressed, for which `draft` only has created that file.
    /// Returns `None` unless the db is rewritten.
    pub(crate) fn write_all_but_key_leaves<'d>(
        &self,
        draft: &'d mut UnverifiedRestoreFiles,
        record_with_value: Complete<'_>,
        progress: &dyn Progress,
    ) -> Result<Option<(Layout, &'d File, &'d Path)>, Error> {
        let (NewDb::Rewritten(rewrite), [DraftDb { file, .. }], [path, ..]) =
            (&self.edited.new_db, &draft.dbs[..], &draft.db_paths[..])
        else {
            return Ok(None);
        };

        progress.step(Step::Write, path);
        let (db_summary, layout) = rewrite
            .write_all_but_key_leaves(file, record_with_value, progress)
            .map_err(rewrite_error_at(path))?;
        draft.db_summary = db_summary;
        Ok(Some((layout, file, path)))
    }

    /// Does the rest of [`Prepared::write`], which needs a verified input: completes the dbs,
    /// copies a rewritten one for the other members, and syncs the directories.
    pub(crate) fn finish(
        &self,
        draft: UnverifiedRestoreFiles,
        progress: &dyn Progress,
    ) -> Result<Written<'_>, Error> {
        let UnverifiedRestoreFiles { stages, db_paths, dbs, mut db_summary, .. } = draft;
        let staging = StagingArea { stages, owner: self.plan.owner, progress };

        if self.defers_raft_files() {
            self.write_raft_files(&staging)?;
        }

        if let NewDb::Patched(patched) = &self.edited.new_db {
            let patched = self.with_freelist(patched, progress)?;
            db_summary = summarize_patched_db(&patched);

            progress.begin("sync", db_summary.size_bytes.saturating_mul(dbs.len() as u64));
            for (path, db) in db_paths.iter().zip(&dbs) {
                progress.step(Step::Sync, path);
                self.patch_and_sync(db, &patched).map_err(IoError::at("write", path))?;
                progress.advance(db_summary.size_bytes);
            }
        }

        let written_count = dbs.len();
        for (path, db) in db_paths.iter().zip(dbs) {
            close(db.file, path)?;
        }
        if let Some(first_path) = db_paths.first() {
            for path in db_paths.iter().skip(written_count) {
                staging.copy_and_sync_db(first_path, path, db_summary.size_bytes)?;
            }
        }

        staging.sync_directories()?;
        Ok(Written {
            stages: staging.stages.into_iter().map(Stage::finish).collect::<Result<_, _>>()?,
            units: self.plan.layout.units(),
            owner: self.plan.owner,
            existing_dirs: self.plan.layout.existing_dirs(),
            outcome: self.outcome_with_db(db_summary),
        })
    }
}

/// The finished files of a restore, which still have temporary names. Dropping this before
/// [`Written::publish`] removes them.
#[derive(Debug)]
#[must_use = "call `publish` to give the data dirs their final names"]
pub struct Written<'p> {
    stages: Vec<Stage>,
    units: &'p [RenameUnit],
    owner: Option<Owner>,
    /// The targets that exist already. They get the owner too.
    existing_dirs: &'p [PathBuf],
    outcome: Outcome,
}

impl Written<'_> {
    /// Returns a description of what was written.
    pub fn outcome(&self) -> &Outcome {
        &self.outcome
    }

    /// Renames all data dirs to their final names.
    ///
    /// # Errors
    /// If a target was created in the meantime, a system call fails, or the caller stopped the
    /// operation. Directories that were already renamed are removed again.
    pub fn publish(self, progress: &dyn Progress) -> Result<Outcome, Error> {
        progress.go_on()?;
        self.set_owner_of_existing_dirs()?;

        for (index, (stage, unit)) in self.stages.into_iter().zip(self.units).enumerate() {
            progress.step(Step::Rename, &unit.target);
            // The open handle keeps other files from reusing the inode number.
            let handle_pinning_inode = stage.handle().try_clone();
            let rename_result = match unit.kind {
                UnitKind::ReplacesEmptyDir => stage.commit(),
                UnitKind::NewDir | UnitKind::File => stage.commit_new().map_err(TargetError::from),
            };

            if let Err(error) = rename_result {
                // If only the sync after the rename failed, this unit has its name too. It must go
                // first: no data dir may stay without its WAL.
                let was_renamed = handle_pinning_inode
                    .as_ref()
                    .is_ok_and(|file| is_same_file(file, &unit.target));
                let renamed_count = index + usize::from(was_renamed);
                let units_to_roll_back = self.units.iter().take(renamed_count).rev();
                for unit in units_to_roll_back {
                    remove_published_unit(unit).map_err(IoError::at("remove", &unit.target))?;
                }
                return Err(error.into());
            }
        }
        Ok(self.outcome)
    }

    /// Gives the owner also to the targets that existed before, because a server writes to its data
    /// dir, not only to `member`.
    fn set_owner_of_existing_dirs(&self) -> Result<(), Error> {
        let Some(owner) = self.owner else { return Ok(()) };
        for directory in self.existing_dirs {
            File::open(directory)
                .and_then(|handle| owner.take(&handle))
                .map_err(IoError::at("set the owner of", directory))?;
        }
        Ok(())
    }
}

fn is_same_file(file: &File, path: &Path) -> bool {
    let Ok(opened) = file.metadata() else { return false };
    let Ok(at_path) = fs::symlink_metadata(path) else { return false };
    opened.dev() == at_path.dev() && opened.ino() == at_path.ino()
}

/// Returns a function that converts an error of the rewrite, and adds `path` to an I/O error.
fn rewrite_error_at(path: &Path) -> impl Fn(rewrite::Error) -> Error {
    move |error| match error.into_io() {
        Ok(io_error) => IoError::at("write", path)(io_error).into(),
        Err(other) => Error::from(other),
    }
}

/// Removes a unit that already has its final name.
fn remove_published_unit(unit: &RenameUnit) -> io::Result<()> {
    match unit.kind {
        UnitKind::File => fs::remove_file(&unit.target),
        UnitKind::NewDir => fs::remove_dir_all(&unit.target),
        UnitKind::ReplacesEmptyDir => {
            for entry in fs::read_dir(&unit.target)? {
                fs::remove_dir_all(entry?.path())?;
            }
            Ok(())
        }
    }
}

/// Writes a segment and allocates its full size, as etcd does, so that a full disk is noticed now.
fn write_segment(mut file: &File, head: &[u8]) -> io::Result<()> {
    os::allocate(file, SEGMENT_BYTES)?;
    file.write_all(head)
}
