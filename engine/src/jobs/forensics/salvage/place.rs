//! The output location of a salvage.

use std::{
    fs::File,
    io::{self, Seek as _},
    path::{Path, PathBuf},
};

use super::Options;
use crate::{
    base::progress::Progress,
    base::source::{Access, Source},
    base::staging::{Filesystem, IoError, Owner, Space, Stage, Target},
    error::Error,
    formats::bolt::patch::Patched,
    formats::wal::SEGMENT_BYTES,
    jobs::{
        Output, Planned,
        reading::input::archive_error_at,
        writing::{OutputKind, file_target, restore_plan, unnamed},
    },
    recovery::restore,
};

/// The output location of a salvage.
#[derive(Clone, Debug)]
pub enum Destination {
    /// A db file.
    Db {
        /// The file to create or replace.
        path: PathBuf,
        /// The owner of the file; `None` for the current user.
        owner: Option<Owner>,
    },
    /// The data dirs of a new cluster.
    DataDirs(Box<restore::Options>),
}

impl Destination {
    /// Returns the path that the caller gave.
    pub(super) fn path(&self) -> &Path {
        match self {
            Destination::Db { path, .. } => path,
            Destination::DataDirs(options) => match &options.target {
                restore::Target::One { data_dir, .. } => data_dir,
                restore::Target::All { root, .. } => root,
            },
        }
    }
}

/// A destination that was checked: it is writable and lies outside the input.
pub(super) enum CheckedDestination<'d> {
    File(Target, Option<Owner>),
    DataDirs(Box<restore::Plan>, &'d restore::Options),
}

impl<'d> CheckedDestination<'d> {
    /// Checks that `destination` can be written, and that it lies outside the input files
    /// `sources`.
    pub(super) fn find(
        sources: &[&Path],
        destination: &'d Destination,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        Ok(match destination {
            Destination::Db { path, owner } => CheckedDestination::File(
                file_target(sources, path, OutputKind::Backup, progress)?,
                *owner,
            ),
            Destination::DataDirs(options) => CheckedDestination::DataDirs(
                restore_plan(sources, options, progress)?.into(),
                options,
            ),
        })
    }

    /// Describes the output before anything is written.
    pub(super) fn output(&self, destination: &Destination, dry_run: bool) -> Output {
        let path = destination.path().to_path_buf();
        match self {
            CheckedDestination::File(target, _) => Output::new(target, dry_run),
            CheckedDestination::DataDirs(..) => Output { dry_run, path, ..Output::default() },
        }
    }

    /// Computes the space that a db of `bytes` needs here: it is written once, and once more for
    /// each member. Each member also gets a preallocated WAL segment.
    pub(super) fn planned(&self, destination: &Destination, bytes: u64) -> Planned {
        let path = destination.path();
        let (file, members) = match self {
            CheckedDestination::File(target, _) => (target.file().unwrap_or(path), &[][..]),
            CheckedDestination::DataDirs(plan, _) => (path, plan.members.as_slice()),
        };

        // A data dir or a WAL dir may be a mount point, so these paths lie inside them.
        let mut files = vec![(Filesystem::of(file), bytes)];
        for member in members {
            let member_dir = member.data_dir.join("member");
            let wal_dir = member.wal_dir.as_ref().unwrap_or(&member_dir);
            files.push((Filesystem::of(&member_dir), bytes));
            files.push((Filesystem::of(&wal_dir.join("0.wal")), SEGMENT_BYTES));
        }
        let space = Space::of(files.iter().map(|(filesystem, bytes)| (filesystem, *bytes)));
        Planned::new(vec![(path.to_path_buf(), bytes)], space)
    }
}

/// The file that the db is written to: either the output file under a temporary name, or an unnamed
/// temporary file.
pub(super) enum DbFile {
    Staged(Stage, Option<Owner>),
    /// The output can only be appended to, so it becomes a copy of the unnamed file.
    Spooled(File, Stage, Option<Owner>),
    Unnamed(File),
}

impl DbFile {
    /// Creates the file for a db of `size_bytes`. It is unnamed in a dry run, and if the output is
    /// data dirs, which are restored from it later.
    pub(super) fn create(
        checked: &CheckedDestination<'_>,
        destination: &Destination,
        options: &Options,
        size_bytes: u64,
    ) -> Result<Self, Error> {
        let (path, dry_run) = (destination.path(), options.dry_run);
        let spool = || -> Result<File, Error> {
            let mut spool = options.unpacking.spool().map_err(archive_error_at(path))?;
            spool.reserve(size_bytes).map_err(archive_error_at(path))?;
            Ok(spool.into_file())
        };

        Ok(match checked {
            CheckedDestination::File(target, owner) if !dry_run => {
                let stage = Stage::of(target)?;
                if stage.is_append_only()? {
                    DbFile::Spooled(spool()?, stage, *owner)
                } else {
                    DbFile::Staged(stage, *owner)
                }
            }
            CheckedDestination::DataDirs(..) if !dry_run => {
                let file = unnamed(path).map_err(IoError::at("make a temporary file", path))?;
                DbFile::Unnamed(file.map_or_else(spool, Ok)?)
            }
            _ => DbFile::Unnamed(spool()?),
        })
    }

    pub(super) fn handle(&self) -> &File {
        match self {
            DbFile::Staged(stage, _) => stage.handle(),
            DbFile::Spooled(file, ..) | DbFile::Unnamed(file) => file,
        }
    }

    /// Maps or reads the written file.
    pub(super) fn read_back(
        &self,
        destination: &Destination,
        access: Access,
    ) -> Result<Source, Error> {
        // A network share may change the times of a file some seconds after a write.
        Ok(Source::open_file(self.handle(), destination.path(), access)?.private())
    }

    /// Writes the `patches`, and syncs and closes the output file, which the caller must then
    /// commit. Returns `None` if the file is only a temporary one.
    pub(super) fn finish(self, patches: &[Patched]) -> Result<Option<Stage>, Error> {
        let (spooled, stage, owner) = match self {
            DbFile::Staged(stage, owner) => (None, stage, owner),
            DbFile::Spooled(file, stage, owner) => (Some(file), stage, owner),
            DbFile::Unnamed(_) => return Ok(None),
        };

        let file = spooled.as_ref().unwrap_or(stage.handle());
        for (offset, bytes) in patches.iter().flat_map(Patched::writes) {
            use crate::base::os::FileExt as _;
            let written = file.write_all_at(bytes, offset);
            written.map_err(IoError::at("write the last changes", stage.path()))?;
        }

        if let Some(mut file) = spooled {
            let copied = file.rewind().and_then(|()| io::copy(&mut file, &mut stage.handle()));
            copied.map_err(IoError::at("write", stage.path()))?;
        }
        if let Some(owner) = owner {
            owner.take(stage.handle()).map_err(IoError::at("set the owner", stage.path()))?;
        }
        Ok(Some(stage.finish()?))
    }
}
