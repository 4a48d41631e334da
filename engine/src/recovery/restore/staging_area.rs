//! Creates and syncs the files of a restore under temporary names.

use std::{
    collections::BTreeSet,
    fs::{self, DirBuilder, File},
    io::{self, Read as _},
    path::{Path, PathBuf},
};

use super::{
    Error,
    owner::dir_owner_if_run_as_root,
    place::{PathInUnit, RenameUnit, UnitKind},
};
use crate::{
    base::os::{self, DirBuilderExt as _, MetadataExt as _},
    base::progress::{Progress, Step},
    base::source::begin_writeback,
    base::staging::{IoError, Owner, Stage, create_file, parent, sync_and_close, sync_directory},
};

pub(super) const OWNER_ONLY_FILE_MODE: u32 = 0o600;
const OWNER_ONLY_DIR_MODE: u32 = 0o700;

/// The temporary files and directories of a restore, which become its [`RenameUnit`]s.
pub(super) struct StagingArea<'s> {
    /// One for each unit, in the same order.
    pub stages: Vec<Stage>,
    pub owner: Option<Owner>,
    pub progress: &'s dyn Progress,
}

impl StagingArea<'_> {
    /// Creates the temporary file or directory of a unit, and missing parent directories.
    pub fn create_under_temporary_name(&mut self, unit: &RenameUnit) -> Result<(), Error> {
        // A loss of power must not take a new parent away, and the unit with it.
        for new_ancestor in self.create_missing_dirs(parent(&unit.target))? {
            sync_directory(parent(new_ancestor))?;
        }

        self.progress.step(Step::Create, &unit.target);
        let stage = match unit.kind {
            UnitKind::File => Stage::file(&unit.target)?,
            UnitKind::NewDir | UnitKind::ReplacesEmptyDir => Stage::directory(&unit.target)?,
        };

        let keeps_existing_owner = unit.kind == UnitKind::ReplacesEmptyDir
            && (self.owner.is_none() || self.owner == dir_owner_if_run_as_root(&unit.target));
        if keeps_existing_owner {
            copy_owner_and_mode(&stage, &unit.target)?;
        } else {
            self.set_owner(stage.handle(), stage.path())?;
        }

        self.stages.push(stage);
        Ok(())
    }

    pub fn temporary_path(&self, location: &PathInUnit) -> PathBuf {
        let stage_path =
            self.stages.get(location.unit_index).map(|stage| stage.path().to_path_buf());
        location.resolve(stage_path.unwrap_or_default())
    }

    /// Creates the directory `path` and its missing parents. Returns those that were missing.
    fn create_missing_dirs<'p>(&self, path: &'p Path) -> Result<Vec<&'p Path>, Error> {
        let missing: Vec<_> = path
            .ancestors()
            .take_while(|ancestor| !ancestor.as_os_str().is_empty() && !ancestor.is_dir())
            .collect();

        for &directory in missing.iter().rev() {
            self.progress.step(Step::Create, directory);
            let create_error = |source| IoError::at("create", directory)(source);
            match DirBuilder::new().mode(OWNER_ONLY_DIR_MODE).create(directory) {
                // A path with `..` can refer to a directory that was just created.
                Err(_) if directory.is_dir() => continue,
                created => created.map_err(create_error)?,
            }
            if let Some(owner) = self.owner {
                let handle = File::open(directory).map_err(create_error)?;
                owner.take(&handle).map_err(IoError::at("set the owner of", directory))?;
            }
        }
        Ok(missing)
    }

    /// Creates the file `path` and its missing parent directories, with the owner of the restore.
    pub fn create_file(&self, path: &Path, mode: u32) -> Result<File, Error> {
        self.create_missing_dirs(parent(path))?;
        self.progress.step(Step::Create, path);
        let file = create_file(path, mode)?;
        self.set_owner(&file, path)?;
        Ok(file)
    }

    /// Gives an unnamed `file` the name `path`. Returns `None` if the system refuses, as it does
    /// without `/proc`.
    pub fn try_link_unnamed_file(&self, file: &File, path: &Path) -> Result<Option<File>, Error> {
        self.create_missing_dirs(parent(path))?;
        self.progress.step(Step::Create, path);
        let file = file.try_clone().map_err(IoError::at("create", path))?;
        if os::link(&file, path).is_err() {
            return Ok(None);
        }

        self.set_owner(&file, path)?;
        os::reserve_holes(&file).map_err(IoError::at("write", path))?;
        Ok(Some(file))
    }

    fn set_owner(&self, file: &File, path: &Path) -> Result<(), Error> {
        if let Some(owner) = self.owner {
            owner.take(file).map_err(IoError::at("set the owner of", path))?;
        }
        Ok(())
    }

    pub fn write_and_sync_file(
        &self,
        path: &Path,
        mode: u32,
        write: impl FnOnce(&File) -> io::Result<()>,
    ) -> Result<(), Error> {
        let file = self.create_file(path, mode)?;
        self.progress.step(Step::Write, path);
        write(&file).map_err(IoError::at("write", path))?;

        self.progress.step(Step::Sync, path);
        Ok(sync_and_close(file, path)?)
    }

    /// Writes a unit that is a single file. [`Stage::finish`] syncs it.
    pub fn write_staged_file(
        &self,
        location: &PathInUnit,
        write: impl FnOnce(&File) -> io::Result<()>,
    ) -> Result<(), Error> {
        let Some(stage) = self.stages.get(location.unit_index) else { return Ok(()) };
        self.progress.step(Step::Write, stage.path());
        Ok(write(stage.handle()).map_err(IoError::at("write", stage.path()))?)
    }

    /// Copies a finished db for another member, inside the kernel if the filesystem supports it.
    pub fn copy_and_sync_db(
        &self,
        original: &Path,
        path: &Path,
        size_bytes: u64,
    ) -> Result<(), Error> {
        const CHUNK_BYTES: u64 = 64 << 20;
        self.progress.begin("copy", size_bytes);
        let source = File::open(original).map_err(IoError::at("open", original))?;
        let file = self.create_file(path, OWNER_ONLY_FILE_MODE)?;
        self.progress.step(Step::Write, path);

        let mut copied_bytes = 0;
        loop {
            self.progress.go_on()?;
            let chunk_bytes = io::copy(&mut (&source).take(CHUNK_BYTES), &mut &file)
                .map_err(IoError::at("write", path))?;
            if chunk_bytes == 0 {
                break;
            }
            begin_writeback(&file, copied_bytes, chunk_bytes);
            copied_bytes += chunk_bytes;
            self.progress.advance(chunk_bytes);
        }

        if copied_bytes != size_bytes {
            let truncated = io::Error::from(io::ErrorKind::UnexpectedEof);
            return Err(IoError::at("read back", original)(truncated).into());
        }

        self.progress.step(Step::Sync, path);
        Ok(sync_and_close(file, path)?)
    }

    /// Syncs every directory, the innermost first.
    pub fn sync_directories(&self) -> Result<(), Error> {
        for stage in &self.stages {
            let mut directories = BTreeSet::new();
            collect_directories(stage.path(), &mut directories)
                .map_err(IoError::at("list", stage.path()))?;
            let innermost_first = directories.iter().rev();
            for directory in innermost_first {
                self.progress.step(Step::Sync, directory);
                sync_directory(directory)?;
            }
        }
        Ok(())
    }
}

/// Gives a stage the owner and mode of the empty directory that it replaces.
fn copy_owner_and_mode(stage: &Stage, replaced: &Path) -> Result<(), Error> {
    const PERMISSION_BITS: u32 = 0o7777;

    let original = fs::metadata(replaced).map_err(IoError::at("open", replaced))?;
    let staged = stage.handle().metadata().map_err(IoError::at("open", stage.path()))?;
    if original.uid() != staged.uid() || original.gid() != staged.gid() {
        let owner = Owner { uid: original.uid(), gid: original.gid() };
        owner.take(stage.handle()).map_err(IoError::at("keep the owner of", replaced))?;
    }
    Ok(os::set_mode(stage.handle(), original.mode() & PERMISSION_BITS)
        .map_err(IoError::at("keep the mode of", replaced))?)
}

/// Collects `directory` and all directories in it, in path order, which puts the outermost first.
/// Does nothing for a file.
fn collect_directories(directory: &Path, directories: &mut BTreeSet<PathBuf>) -> io::Result<()> {
    if !fs::metadata(directory)?.is_dir() {
        return Ok(());
    }
    directories.insert(directory.to_path_buf());
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            collect_directories(&entry.path(), directories)?;
        }
    }
    Ok(())
}
