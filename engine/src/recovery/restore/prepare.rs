//! Combines a plan with the input. The result describes everything that will be written.

use std::{fs::File, path::PathBuf, sync::OnceLock};

use super::{
    Error, Plan,
    db::{self, EditedDb, NewDb},
    place::PathInUnit,
    raft,
};
use crate::{
    base::ids::MemberId,
    base::progress::Progress,
    base::staging::{Filesystem, Space},
    formats::bolt::{Db, check::used_pages, page_set::PageSet, patch::Patched},
    formats::snapfile::SnapfileName,
    formats::wal::SEGMENT_BYTES,
    keyspace::mvcc::{Cut, CutSummary},
    keyspace::rewrite::Rewritten,
};

/// A restore that is ready to be executed.
#[derive(Debug)]
pub struct Prepared<'a> {
    pub(super) plan: Plan,
    pub(super) db: Db<'a>,
    pub(super) edited: EditedDb<'a>,
    pub(super) snapfile_name: SnapfileName,
    pub(super) snapfile_bytes: Vec<u8>,
    /// The filesystem of each file, in the order of [`Prepared::planned_files`].
    filesystems: Vec<Filesystem>,
    /// An unnamed file with the bytes of `db`, which becomes the first member's db.
    pub(super) reusable_file: Option<&'a File>,
    /// The pages of `db` that are not free. They become known after the copy.
    pub(super) used_pages: OnceLock<PageSet>,
}

/// Describes what a restore creates, or would create.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// The latest revision, which is that of the last record or compaction, raised if requested; 0
    /// for an empty store.
    pub revision: i64,
    /// The latest revision of the source.
    pub source_revision: i64,
    /// Revision of the last compaction; −1 if the history was never compacted.
    pub compact_revision: i64,
    /// Number of records of the bucket `key` that were removed.
    pub records_removed: u64,
    /// Removed keys and leases.
    pub cut: CutSummary,
    /// Number of removed alarms.
    pub alarms_cleared: u64,
    /// Size of each member's database in bytes.
    pub db_bytes: u64,
    /// All files with their sizes in bytes.
    pub files: Vec<(PathBuf, u64)>,
    /// The space that the files need on each filesystem, and the space that was available before.
    pub space: Vec<Space>,
}

/// A file to create.
pub(super) struct NewFile {
    pub(super) location: PathInUnit,
    pub(super) content: FileContent,
}

#[derive(Clone, Copy)]
pub(super) enum FileContent {
    Db,
    Segment(MemberId),
    Snapfile,
}

impl<'a> Prepared<'a> {
    /// Returns the plan with its final ids and bump.
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// Prepares the restore of `db`, which the caller has verified. `plan` must have its final bump
    /// and ids. The caller may already know which records the restore keeps.
    pub(crate) fn with_record_selection(
        plan: Plan,
        db: &Db<'a>,
        preselected_records: Option<Cut<'a>>,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let edited = db::prepare_db(db, &plan, preselected_records, progress)?;
        let (snapfile_name, snapfile_bytes) = raft::snapfile(&plan.cluster);
        let mut prepared = Self {
            plan,
            db: *db,
            edited,
            snapfile_name,
            snapfile_bytes,
            filesystems: Vec::new(),
            reusable_file: None,
            used_pages: OnceLock::new(),
        };

        let files = prepared.planned_files();
        prepared.filesystems = files
            .iter()
            .map(|file| Filesystem::of(&prepared.plan.layout.final_path(&file.location)))
            .collect();
        Ok(prepared)
    }

    /// Replaces the ids of a copy that has begun before they were derived.
    pub(crate) fn with_final_ids(self, plan: Plan, progress: &dyn Progress) -> Result<Self, Error> {
        let edited = db::prepare_db(&self.db, &plan, None, progress)?;
        let (snapfile_name, snapfile_bytes) = raft::snapfile(&plan.cluster);
        Ok(Self { plan, edited, snapfile_name, snapfile_bytes, ..self })
    }

    /// Makes an unnamed `file` that holds the verified input the first member's db, instead of
    /// copying it. This changes its meta pages and its end. If the values are still compressed, the
    /// file has only leaves.
    pub(crate) fn with_reusable_file(mut self, file: Option<&'a File>) -> Self {
        if let Some(allocated_file) = file {
            for filesystem in &mut self.filesystems {
                filesystem.count_as_free(allocated_file);
            }
        }
        Self { reusable_file: file, ..self }
    }

    /// Stores the pages of the input that a check has found in use. A copy then needs no check of
    /// its own.
    pub(crate) fn set_used_pages(&self, used: Option<PageSet>) {
        if let Some(used) = used {
            self.used_pages.get_or_init(|| used);
        }
    }

    /// Adds the freelist to the patch of a copy, unless a page of the input is irregular.
    pub(super) fn with_freelist(
        &self,
        patched: &Patched,
        progress: &dyn Progress,
    ) -> Result<Patched, Error> {
        if self.used_pages.get().is_none() {
            let used = used_pages(&self.db, progress)?;
            self.set_used_pages(used);
        }

        Ok(match self.used_pages.get() {
            Some(used) => patched.with_freelist(&self.db, used)?,
            None => patched.clone(),
        })
    }

    /// Describes what will be created, with exact sizes. For a database that is rewritten, this
    /// needs a pass over the input.
    ///
    /// # Errors
    /// If the input cannot be read.
    pub fn outcome(&self, progress: &dyn Progress) -> Result<Outcome, Error> {
        Ok(self.outcome_with_db(match &self.edited.new_db {
            NewDb::Rewritten(rewrite) => rewrite.measure(progress)?,
            NewDb::Patched(patched) => {
                summarize_patched_db(&self.with_freelist(patched, progress)?)
            }
        }))
    }

    /// Checks the free space. A database that is rewritten is only measured if the old one would
    /// not fit.
    pub(super) fn check_space(&self, progress: &dyn Progress) -> Result<(), Error> {
        let check_fits = |outcome: Outcome| outcome.space.iter().try_for_each(Space::check);

        match &self.edited.new_db {
            NewDb::Patched(patched) => {
                check_fits(self.outcome_with_db(summarize_patched_db(patched)))?
            }
            NewDb::Rewritten(rewrite) => {
                let upper_bound = Rewritten { size_bytes: rewrite.bound(), records_removed: 0 };
                if check_fits(self.outcome_with_db(upper_bound)).is_err() {
                    let exact_outcome = self.outcome(progress)?;
                    check_fits(exact_outcome)?;
                }
            }
        }
        Ok(())
    }

    /// Describes the restore, given the size of the new db and the number of records that it drops.
    pub(super) fn outcome_with_db(&self, db: Rewritten) -> Outcome {
        let edited = &self.edited;
        let kept_and_dropped = match &edited.new_db {
            NewDb::Rewritten(rewrite) => rewrite.cut().map(|cut| cut.summary().clone()),
            NewDb::Patched(_) => None,
        };

        let files = self.planned_files().into_iter().map(|file| {
            let bytes = match file.content {
                FileContent::Db => db.size_bytes,
                FileContent::Segment(_) => SEGMENT_BYTES,
                FileContent::Snapfile => self.snapfile_bytes.len() as u64,
            };
            (self.plan.layout.final_path(&file.location), bytes)
        });
        let files: Vec<(PathBuf, u64)> = files.collect();
        let file_sizes = files.iter().map(|(_, bytes)| *bytes);
        let space = Space::of(self.filesystems.iter().zip(file_sizes));

        Outcome {
            revision: edited.revision,
            source_revision: edited.source_revision,
            compact_revision: edited.compact_revision,
            records_removed: db.records_removed,
            cut: kept_and_dropped.unwrap_or_default(),
            alarms_cleared: edited.alarms_cleared,
            db_bytes: db.size_bytes,
            files,
            space,
        }
    }

    /// Returns every file of every member.
    pub(super) fn planned_files(&self) -> Vec<NewFile> {
        let files = self.plan.members.iter().flat_map(|restoring| {
            let member_paths = &restoring.member_paths;
            let file = |location, content| NewFile { location, content };
            [
                file(member_paths.snap_dir.join("db"), FileContent::Db),
                file(
                    member_paths.snap_dir.join(&self.snapfile_name.to_string()),
                    FileContent::Snapfile,
                ),
                file(member_paths.segment.clone(), FileContent::Segment(restoring.member.id)),
            ]
        });
        files.collect()
    }
}

impl Plan {
    /// The path of the first member's db.
    pub(crate) fn first_db_path(&self) -> Option<PathBuf> {
        Some(self.layout.final_path(&self.members.first()?.member_paths.snap_dir.join("db")))
    }
}

/// Returns what is known about a patched database before it is written.
pub(super) fn summarize_patched_db(patched: &Patched) -> Rewritten {
    let size_bytes = patched.offset + patched.pages.len() as u64;
    Rewritten { size_bytes, records_removed: 0 }
}
