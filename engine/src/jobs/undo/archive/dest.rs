//! The directory or prefix of an archive, for its only writer. A file appears whole, and never
//! changes.

use std::{
    fs,
    io::{self, Read},
    path::{Path, PathBuf},
};

use super::{claim, clock::Clock, lock::Lock, plan::lock::LockState, refusal};
use crate::{
    base::os::DirBuilderExt as _,
    base::staging::{IoError, Stage, final_name, parent, sync_directory},
    error::Error,
    input::archive::{Listed, Stores, Unpacking},
    input::continuous::{
        ArchiveRunListing, ArchivedLogFile, WalArchiverRun, list_archive_runs,
        list_archived_log_files,
    },
    jobs::{reading::input::archive_error_at, writing::require_outside_input},
};

/// The destination of an archiver.
pub(super) struct Dest<'d> {
    pub path: PathBuf,
    pub unpacking: &'d Unpacking,
    pub lock: Lock<'d>,
    stores: Option<&'d dyn Stores>,
}

impl<'d> Dest<'d> {
    /// Checks that `given` can hold an archive, and creates it if it is a missing directory.
    /// `sources` are the paths that are read, which must be apart from it.
    pub fn open(
        given: &Path,
        sources: &[&Path],
        unpacking: &'d Unpacking,
        clock: &'d dyn Clock,
    ) -> Result<Self, Error> {
        // A path and its `file://` URL must use the same lock.
        let path =
            given.to_str().and_then(|url| url.strip_prefix("file://")).map_or(given, Path::new);
        if path == Path::new("-") || path.is_file() || WalArchiverRun::format_of(path).is_some() {
            return Err(refusal(given, "a continuous archive needs its own directory or prefix"));
        }
        let stores = unpacking.stores_for(path).map_err(archive_error_at(path))?;
        if stores.is_none() {
            require_outside_input(sources, path)?;
            create_dirs(path)?;
        }
        require_archive_or_empty(path, unpacking)?;
        Ok(Self { path: path.to_owned(), unpacking, lock: Lock::new(path, stores, clock), stores })
    }

    /// Returns whether the destination is in an object store, and not a directory.
    pub fn is_store(&self) -> bool {
        self.stores.is_some()
    }

    /// Looks at the lock once, and takes it if it is free.
    pub fn take_lock(&self) -> Result<LockState, Error> {
        self.lock.take().map_err(|error| match error.kind() {
            io::ErrorKind::Unsupported => refusal(&self.path, "this store cannot lock out a second writer: use a store with conditional writes, or a directory that supports file locks"),
            _ => archive_error_at(&self.path)(error),
        })
    }

    pub fn keep_lock_alive(&self) -> Result<(), Error> {
        self.lock.keep_alive().map_err(archive_error_at(&self.path))
    }

    /// Proves that this archiver still holds the lock.
    pub fn confirm_lock(&self) -> Result<(), Error> {
        self.lock.confirm().map_err(archive_error_at(&self.path))
    }

    pub fn runs(&self) -> Result<Vec<WalArchiverRun>, Error> {
        list_archive_runs(&self.path, self.unpacking).map_err(archive_error_at(&self.path))
    }

    pub fn contents(&self, run: &WalArchiverRun) -> Result<ArchiveRunListing, Error> {
        run.contents(self.unpacking).map_err(archive_error_at(&run.path))
    }

    /// Lists all runs with their contents.
    pub fn catalog(&self) -> Result<Vec<(WalArchiverRun, ArchiveRunListing)>, Error> {
        self.runs()?.into_iter().map(|run| self.contents(&run).map(|it| (run, it))).collect()
    }

    pub fn pieces(&self, folder: &Path) -> Result<Vec<ArchivedLogFile>, Error> {
        list_archived_log_files(folder, self.unpacking).map_err(archive_error_at(folder))
    }

    /// Stores a file while the lock is held. A name determines its content, so an object that an
    /// earlier attempt has stored counts as a success.
    pub fn put(&self, path: &Path, content: &mut dyn Read) -> Result<(), Error> {
        self.lock.check().map_err(archive_error_at(&self.path))?;
        self.put_unlocked(path, content)
    }

    /// Stores a file without checking the lock. Other modules may only use this for a file that no
    /// reader of the archive opens.
    pub fn put_unlocked(&self, path: &Path, content: &mut dyn Read) -> Result<(), Error> {
        if let Some(stores) = self.stores {
            let sent = stores.create(path).and_then(|mut upload| {
                io::copy(content, &mut upload).and_then(|_| upload.finish())
            });
            return sent
                .or_else(|error| stores.find(path).ok().flatten().map(drop).ok_or(error))
                .map_err(archive_error_at(path));
        }

        create_dirs(parent(path))?;
        let stage = Stage::file(path)?;
        io::copy(content, &mut stage.handle()).map_err(IoError::at("write", stage.path()))?;
        Ok(stage.commit()?)
    }

    /// Removes files. Only `Archiver::remove` may call this, because it confirms the lock and
    /// reports the files.
    pub fn remove(&self, files: &[PathBuf]) -> Result<(), Error> {
        match self.stores {
            Some(stores) => stores.delete_many(files).map_err(archive_error_at(&self.path)),
            None => files.iter().try_for_each(|file| {
                Ok(fs::remove_file(file).map_err(IoError::at("remove", file))?)
            }),
        }
    }

    pub fn remove_if_empty(&self, folder: &Path) {
        if !self.is_store() {
            let _not_empty = fs::remove_dir(folder);
        }
    }

    /// Returns the directories of `run`, each with the temporary files that a killed writer has
    /// left in it.
    pub fn unfinished_files(&self, run: &WalArchiverRun) -> Vec<(PathBuf, Vec<PathBuf>)> {
        if self.is_store() {
            return Vec::new();
        }
        let list = |path: &Path| {
            self.unpacking.list_folder(path, Listed::FilesAndFolders).unwrap_or_default()
        };
        let staged = |folder: PathBuf| {
            let files = list(&folder).files.into_iter().map(|file| file.path);
            (folder, files.filter(|file| file.file_name().and_then(final_name).is_some()).collect())
        };
        list(&run.path).folders.into_iter().chain([run.path.clone()]).map(staged).collect()
    }
}

/// Refuses to turn a folder of other files into an archive: commands would no longer see the
/// backups in it.
fn require_archive_or_empty(path: &Path, unpacking: &Unpacking) -> Result<(), Error> {
    let folder =
        unpacking.list_folder(path, Listed::FilesAndFolders).map_err(archive_error_at(path))?;
    let names = folder
        .files
        .iter()
        .map(|file| &file.path)
        .chain(&folder.folders)
        .filter_map(|entry| entry.file_name());
    let other = names
        .map(|name| name.to_string_lossy())
        .find(|name| ![claim::NAME, ".", "lost+found"].iter().any(|own| name.starts_with(own)));
    match other
        .filter(|_| folder.folders.iter().all(|entry| WalArchiverRun::format_of(entry).is_none()))
    {
        Some(name) => Err(refusal(
            path,
            format!(
                "the destination contains {name:?} and is not a continuous archive: choose an empty directory or prefix"
            ),
        )),
        None => Ok(()),
    }
}

/// Creates a private directory and those above it, so that they survive a crash.
fn create_dirs(dir: &Path) -> Result<(), IoError> {
    let missing = Vec::from_iter(
        dir.ancestors().take_while(|path| !path.as_os_str().is_empty() && !path.is_dir()),
    );
    missing.into_iter().rev().try_for_each(|dir| {
        match fs::DirBuilder::new().mode(0o700).create(dir) {
            // A standby archiver that started at the same time has created it.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && dir.is_dir() => {
                return sync_directory(parent(dir));
            }
            created => created.map_err(IoError::at("create", dir))?,
        }
        // If the sync fails, remove the directory, so that the next attempt syncs it again.
        sync_directory(parent(dir)).inspect_err(|_| drop(fs::remove_dir(dir)))
    })
}
