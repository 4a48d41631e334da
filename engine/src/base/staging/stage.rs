//! Temporary files and directories that are renamed to their target once they are complete.

use std::{
    fs::{self, File, OpenOptions},
    io,
    os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use rustix::{fs::RenameFlags, io::Errno};

use super::{
    FileStamp, IoError, Refusal, Target, TargetError, leftovers::lock_temporary, names::TEMP_INFIX,
    parent, sync_and_close,
};
use crate::base::os;

/// How many bytes a temporary name may add to its target's name: [`TEMP_INFIX`] and the ten digits
/// of a number, which starts at the process id.
pub(super) const MAX_SUFFIX_BYTES: usize = TEMP_INFIX.len() + 10;

/// Holds an unfinished file or directory under a temporary name. If it is dropped without
/// [`Stage::commit`], it is removed.
#[derive(Debug)]
pub struct Stage {
    /// Locked until the work ends, so that other runs can tell it from leftovers of a killed run.
    /// It is closed before `temporary` is removed, because a network share or a mounted bucket
    /// would keep an open file.
    handle: File,
    temporary: Temporary,
    target: PathBuf,
    /// For a file: whether it replaces an existing one.
    replaces: bool,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    WritableFile,
    FinishedFile,
    Directory,
}

/// A temporary path. Its file or directory is removed when this value is dropped, unless it was
/// renamed.
#[derive(Debug)]
struct Temporary {
    path: PathBuf,
    is_renamed: bool,
}

impl Stage {
    /// Creates a temporary file for `target`, readable only by its owner. If `target` is a symbolic
    /// link, it is followed.
    ///
    /// # Errors
    /// If `target` may not be replaced by a file, or its directory is not writable.
    pub fn file(target: &Path) -> Result<Self, TargetError> {
        Self::of(&Target::find(target)?)
    }

    /// Like [`Stage::file`], for a target that is already resolved.
    ///
    /// # Errors
    /// If the target is a stream, or its directory is not writable.
    pub fn of(target: &Target) -> Result<Self, TargetError> {
        let mut stage =
            Self::create_temporary(target.require_file()?, State::WritableFile, |path| {
                OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(path)
            })?;
        stage.replaces = target.replaces();
        Ok(stage)
    }

    /// Creates a temporary directory for `target`, accessible only to its owner.
    ///
    /// # Errors
    /// If the parent directory is not writable.
    pub fn directory(target: &Path) -> Result<Self, IoError> {
        let mut stage = Self::create_temporary(target, State::Directory, |path| {
            fs::DirBuilder::new().mode(0o700).create(path)?;
            File::open(path).inspect_err(|_| drop(fs::remove_dir(path)))
        })?;
        stage.replaces = true;
        Ok(stage)
    }

    /// Calls `create` with temporary names for `target` until one is free, and locks the new file
    /// or directory. The first name ends in the process id.
    fn create_temporary(
        target: &Path,
        state: State,
        create: impl Fn(&Path) -> io::Result<File>,
    ) -> Result<Self, IoError> {
        let mut number = u64::from(std::process::id());
        loop {
            let path = temporary_path(target, number);
            match create(&path) {
                Ok(handle) => {
                    lock_temporary(&handle, File::try_lock);
                    let (temporary, target) =
                        (Temporary { path, is_renamed: false }, target.to_path_buf());
                    return Ok(Self { handle, temporary, target, replaces: false, state });
                }
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                    number = number.wrapping_add(1)
                }
                Err(error) => return Err(IoError::at("create", &path)(error)),
            }
        }
    }

    /// Returns the temporary path.
    pub fn path(&self) -> &Path {
        &self.temporary.path
    }

    /// Returns the path that the output will have.
    pub(crate) fn target(&self) -> &Path {
        &self.target
    }

    /// Returns the open file or directory. A file must be written and read only through this
    /// handle, and not opened by its path: on an SMB share, the lock excludes other descriptors.
    pub fn handle(&self) -> &File {
        &self.handle
    }

    /// Returns whether the file can only be written from its first byte to its last. A writer that
    /// needs another order asks this before its first write.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn is_append_only(&self) -> Result<bool, IoError> {
        os::is_append_only(&self.handle).map_err(IoError::at("write", self.path()))
    }

    /// Syncs and closes a file, and opens it again for reading. [`Stage::commit`] does this too, so
    /// only a caller that has more to check before the rename needs it. The caller of a directory
    /// syncs its content.
    ///
    /// # Errors
    /// If the file system has not stored the whole file. It is then removed.
    pub fn finish(self) -> Result<Self, IoError> {
        if self.state != State::WritableFile {
            return Ok(self);
        }
        // In this order, an early return closes the file before it is removed.
        let Self { temporary, handle, target, replaces, .. } = self;
        let path = &temporary.path;
        let written_bytes = handle.metadata().map_err(IoError::at("write", path))?.len();
        sync_and_close(handle, path)?;

        let handle = File::open(path).map_err(IoError::at("read back", path))?;
        lock_temporary(&handle, File::try_lock_shared);
        let stored_bytes = handle.metadata().map_err(IoError::at("read back", path))?.len();
        if stored_bytes != written_bytes {
            let message = format!(
                "{written_bytes} bytes were written, but the file has {stored_bytes}, so the disk cannot be trusted"
            );
            return Err(IoError::at("read back", path)(io::Error::other(message)));
        }
        Ok(Self { handle, temporary, target, replaces, state: State::FinishedFile })
    }

    /// Returns whether the target existed at the start, so that [`Stage::commit`] replaces it.
    pub fn replaces(&self) -> bool {
        self.replaces
    }

    /// Finishes the output, renames it to its target and syncs the parent directory. A file
    /// replaces the file that existed at the start; a directory replaces an empty one.
    ///
    /// # Errors
    /// If something else has taken the target's name in the meantime, or if a system call fails.
    /// The temporary output is then removed.
    pub fn commit(self) -> Result<(), TargetError> {
        if !self.replaces {
            return Ok(self.commit_new()?);
        }
        let stage = self.finish()?;
        // A rename fails if one is a directory and the other is not, but it replaces anything else.
        if stage.state != State::Directory
            && fs::symlink_metadata(&stage.target).is_ok_and(|existing| !existing.is_file())
        {
            let (path, reason) = (stage.target.clone(), Refusal::Changed);
            return Err(TargetError::Refused { path, reason });
        }
        Ok(stage.rename(|from, to| fs::rename(from, to))?)
    }

    /// Like [`Stage::commit`] for a file, but replaces nothing except the `examined` file or link,
    /// whatever had the name at the start.
    pub(crate) fn commit_over(self, examined: Option<FileStamp>) -> Result<(), TargetError> {
        let stage = self.finish()?;
        match fs::symlink_metadata(&stage.target) {
            Ok(found) if examined.is_some() && FileStamp::from_metadata(&found) == examined => {
                Ok(stage.rename(|from, to| fs::rename(from, to))?)
            }
            Ok(_) => Err(TargetError::Refused { path: stage.target, reason: Refusal::Changed }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Ok(stage.rename(rename_no_replace)?)
            }
            Err(error) => Err(IoError::at("open", &stage.target)(error).into()),
        }
    }

    /// Like [`Stage::commit`], but fails if the target exists.
    ///
    /// # Errors
    /// If the target exists, or if a system call fails. The temporary output is then removed.
    pub fn commit_new(self) -> Result<(), IoError> {
        self.finish()?.rename(rename_no_replace)
    }

    /// Moves the output to its target with the function `rename`, releases the lock, and syncs the
    /// parent directory.
    fn rename(mut self, rename: fn(&Path, &Path) -> io::Result<()>) -> Result<(), IoError> {
        rename(self.path(), &self.target)
            .map_err(IoError::at("rename into place", &self.target))?;
        self.temporary.is_renamed = true;
        // Unlock explicitly, because a duplicate of the handle would keep the lock.
        let _ = self.handle.unlock();
        sync_entries(parent(&self.target), Some(&self.handle))
    }
}

/// Renames `from` to `to`, but fails if `to` exists.
fn rename_no_replace(from: &Path, to: &Path) -> io::Result<()> {
    let cwd = rustix::fs::CWD;
    match rustix::fs::renameat_with(cwd, from, cwd, to, RenameFlags::NOREPLACE) {
        // Some file systems do not support RENAME_NOREPLACE. A plain rename of a directory replaces
        // at most an empty directory.
        Err(Errno::INVAL | Errno::NOSYS) => match fs::symlink_metadata(to) {
            Ok(_) => Err(Errno::EXIST.into()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => fs::rename(from, to),
            Err(error) => Err(error),
        },
        renamed => Ok(renamed?),
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        if self.is_renamed {
            return;
        }
        // Nothing more can be done if this fails: the next run reports the leftovers.
        let _ = if self.path.is_dir() {
            fs::remove_dir_all(&self.path)
        } else {
            // A mount may still be uploading the file, which would bring it back. Opening it waits
            // for that.
            drop(File::open(&self.path));
            fs::remove_file(&self.path)
        };
    }
}

fn temporary_path(target: &Path, number: u64) -> PathBuf {
    let mut name = target.file_name().unwrap_or_default().to_os_string();
    name.push(format!("{TEMP_INFIX}{number}"));
    parent(target).join(name)
}

/// Syncs a directory, so that its entries survive a crash.
///
/// # Errors
/// If the directory does not exist, or the file system reports an error.
pub fn sync_directory(directory: &Path) -> Result<(), IoError> {
    sync_entries(directory, None)
}

/// Like [`sync_directory`]. `inside` is an open file on the same file system.
fn sync_entries(directory: &Path, inside: Option<&File>) -> Result<(), IoError> {
    let synced = match File::open(directory) {
        Ok(handle) => handle.sync_all().or_else(|error| match Errno::from_io_error(&error) {
            // This file system has no such operation.
            Some(Errno::INVAL | Errno::OPNOTSUPP | Errno::NOSYS) => Ok(()),
            _ => Err(error),
        }),
        // A user who may write to a directory but not list it can only sync its whole file system.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => match inside {
            Some(file) => os::sync_file_system(file),
            None => sync_file_system_of(directory),
        },
        Err(error) => Err(error),
    };
    synced.map_err(IoError::at("sync", directory))
}

/// Syncs the file system of `directory` through an unnamed file in it. If no such file can be
/// created, syncs all file systems.
fn sync_file_system_of(directory: &Path) -> io::Result<()> {
    let Ok(file) = os::unnamed_file(directory) else {
        rustix::fs::sync();
        return Ok(());
    };
    os::sync_file_system(&file)
}

/// Returns whether `directory` is a mount point.
pub fn is_mount_point(directory: &Path) -> bool {
    use rustix::fs::{AtFlags, StatxAttributes, StatxFlags};
    let stat =
        rustix::fs::statx(rustix::fs::CWD, directory, AtFlags::empty(), StatxFlags::BASIC_STATS);
    if let Ok(stat) = stat
        && stat.stx_attributes_mask.contains(StatxAttributes::MOUNT_ROOT)
    {
        return stat.stx_attributes.contains(StatxAttributes::MOUNT_ROOT);
    }

    // Before Linux 5.8, the devices have to be compared. This misses bind mounts from the same file
    // system.
    let device = |path: &Path| fs::metadata(path).map(|metadata| metadata.dev());
    match (device(directory), device(&directory.join(".."))) {
        (Ok(own), Ok(parent)) => own != parent,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::staging::remains;

    #[test]
    fn what_is_not_committed_is_gone_and_what_was_killed_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("out.db");
        let stage = Stage::file(&target).unwrap();
        let path = stage.path().to_path_buf();
        assert!(path.exists() && remains(&target).is_empty(), "a running job leaves no remains");
        drop(stage);
        assert!(!path.exists() && !target.exists());
        // A killed run leaves the file behind without its lock.
        fs::write(&path, b"half").unwrap();
        assert_eq!(remains(&target), std::slice::from_ref(&path));
        let stage = Stage::file(&target).unwrap();
        fs::write(stage.path(), b"whole").unwrap();
        stage.commit().unwrap();
        assert_eq!(fs::read(&target).unwrap(), b"whole");
        assert_eq!(fs::read(&path).unwrap(), b"half", "remains are named, never touched");
    }

    #[test]
    fn only_the_examined_file_is_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("out.db");
        fs::write(&target, "examined").unwrap();
        let examined = FileStamp::of(&target);
        fs::write(&target, "a later file").unwrap();
        for stamp in [examined, None] {
            let refused = Stage::file(&target).unwrap().commit_over(stamp);
            assert!(matches!(refused, Err(TargetError::Refused { reason: Refusal::Changed, .. })));
            assert_eq!(fs::read(&target).unwrap(), b"a later file");
        }
        Stage::file(&target).unwrap().commit_over(FileStamp::of(&target)).unwrap();
        assert_eq!(fs::read(&target).unwrap(), b"");
    }

    #[test]
    fn a_new_directory_never_replaces_anything() {
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("data");
        fs::create_dir(&target).unwrap();
        assert!(Stage::directory(&target).unwrap().commit_new().is_err());
        assert!(remains(&target).is_empty());
        Stage::directory(&target).unwrap().commit().unwrap();
        fs::write(target.join("file"), b"").unwrap();
        assert!(Stage::directory(&target).unwrap().commit().is_err(), "not over a full directory");
        assert!(target.join("file").exists());
    }
}
