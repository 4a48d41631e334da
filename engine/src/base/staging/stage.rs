//! Temporary files and directories that are renamed to their target once they are complete.

use std::{
    fs::{self, File, OpenOptions},
    io,
    os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use rustix::fs::{FlockOperation, RenameFlags};

use super::{IoError, Refusal, Target, TargetError, final_name, names::MARK, parent};
use crate::base::collections::StableSort;

/// How many bytes a temporary name is longer than its target's name: the mark and a number, which starts at the process
/// id.
pub(super) const NAME_ROOM: usize = MARK.len() + 10;

/// An unfinished file or directory. If it is dropped without [`Stage::commit`], it is removed.
#[derive(Debug)]
pub struct Stage {
    temporary: PathBuf,
    target: PathBuf,
    /// Locked until the work ends, so that other runs can tell it from leftovers of a killed run.
    lock: File,
    /// For a file: whether it replaces an existing one.
    replaces: bool,
    done: bool,
}

impl Stage {
    /// Creates a temporary file for `target`, readable only by its owner. If `target` is a symbolic link, it is
    /// followed.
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
        let mut stage = Self::begin(target.require_file()?, |path| {
            OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)
        })?;
        stage.replaces = target.replaces();
        Ok(stage)
    }

    /// Creates a temporary directory for `target`, accessible only to its owner.
    ///
    /// # Errors
    /// If the parent directory is not writable.
    pub fn directory(target: &Path) -> Result<Self, IoError> {
        let mut stage = Self::begin(target, |path| {
            fs::DirBuilder::new().mode(0o700).create(path)?;
            File::open(path).inspect_err(|_| drop(fs::remove_dir(path)))
        })?;
        stage.replaces = true;
        Ok(stage)
    }

    fn begin(target: &Path, create: impl Fn(&Path) -> io::Result<File>) -> Result<Self, IoError> {
        let mut attempt = u64::from(std::process::id());
        loop {
            let temporary = temporary(target, attempt);
            match create(&temporary) {
                Ok(lock) => {
                    // Without locks on this file system, other runs merely cannot tell this work from leftovers.
                    let _ = crate::base::os::try_lock(&lock);
                    let target = target.to_path_buf();
                    return Ok(Self { temporary, target, lock, replaces: false, done: false });
                }
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                    attempt = attempt.wrapping_add(1)
                }
                Err(error) => return Err(IoError::at("create", &temporary)(error)),
            }
        }
    }

    /// The temporary path.
    pub fn path(&self) -> &Path {
        &self.temporary
    }

    /// The open file or directory.
    pub fn handle(&self) -> &File {
        &self.lock
    }

    /// Whether the target existed at the start, so that [`Stage::commit`] replaces it.
    pub fn replaces(&self) -> bool {
        self.replaces
    }

    /// Renames the output to its target and syncs the parent directory. A file replaces the file that existed at the
    /// start; a directory replaces an empty one.
    ///
    /// # Errors
    /// If something else has taken the target's name in the meantime, or if the rename or the sync fails. The temporary
    /// output is then removed.
    pub fn commit(mut self) -> Result<(), TargetError> {
        if !self.replaces {
            return Ok(self.commit_new()?);
        }
        // A rename fails if one is a directory and the other is not, but it replaces anything else.
        let is_file = self.lock.metadata().is_ok_and(|own| own.is_file());
        if is_file && fs::symlink_metadata(&self.target).is_ok_and(|there| !there.is_file()) {
            let (path, reason) = (self.target.clone(), Refusal::Changed);
            return Err(TargetError::Refused { path, reason });
        }
        fs::rename(&self.temporary, &self.target)
            .map_err(IoError::at("rename into place", &self.target))?;
        self.done = true;
        Ok(sync_directory(parent(&self.target))?)
    }

    /// Like [`Stage::commit`], but fails if the target exists.
    ///
    /// # Errors
    /// If the target exists, or if the rename or the sync fails. The temporary output is then removed.
    pub fn commit_new(mut self) -> Result<(), IoError> {
        let here = rustix::fs::CWD;
        let renamed = rustix::fs::renameat_with(
            here,
            &self.temporary,
            here,
            &self.target,
            RenameFlags::NOREPLACE,
        );
        match renamed {
            Ok(()) => {}
            // Some file systems do not support RENAME_NOREPLACE. A plain rename of a directory replaces at most an
            // empty directory.
            Err(rustix::io::Errno::INVAL | rustix::io::Errno::NOSYS)
                if fs::symlink_metadata(&self.target).is_err() =>
            {
                fs::rename(&self.temporary, &self.target)
                    .map_err(IoError::at("rename into place", &self.target))?;
            }
            Err(error) => return Err(IoError::at("rename into place", &self.target)(error.into())),
        }
        self.done = true;
        sync_directory(parent(&self.target))
    }
}

impl Drop for Stage {
    fn drop(&mut self) {
        if self.done {
            return;
        }
        // Nothing more can be done if this fails: the next run reports the leftovers.
        let _ = if self.temporary.is_dir() {
            fs::remove_dir_all(&self.temporary)
        } else {
            fs::remove_file(&self.temporary)
        };
    }
}

fn temporary(target: &Path, number: u64) -> PathBuf {
    let mut name = target.file_name().unwrap_or_default().to_os_string();
    name.push(format!("{MARK}{number}"));
    parent(target).join(name)
}

/// Syncs a directory, so that its entries survive a crash.
///
/// # Errors
/// If the directory cannot be opened or synced.
pub fn sync_directory(directory: &Path) -> Result<(), IoError> {
    File::open(directory).and_then(|open| open.sync_all()).map_err(IoError::at("sync", directory))
}

/// Whether `directory` is a mount point.
pub fn is_mount_point(directory: &Path) -> bool {
    use rustix::fs::{AtFlags, StatxAttributes, StatxFlags};
    let stat =
        rustix::fs::statx(rustix::fs::CWD, directory, AtFlags::empty(), StatxFlags::BASIC_STATS);
    if let Ok(stat) = stat
        && stat.stx_attributes_mask.contains(StatxAttributes::MOUNT_ROOT)
    {
        return stat.stx_attributes.contains(StatxAttributes::MOUNT_ROOT);
    }
    // Before Linux 5.8. This misses bind mounts from the same file system.
    let device = |path: &Path| fs::metadata(path).map(|metadata| metadata.dev());
    match (device(directory), device(&directory.join(".."))) {
        (Ok(own), Ok(parent)) => own != parent,
        _ => false,
    }
}

/// Leftovers of earlier, killed runs next to `target`. Excludes output that another run is still working on.
pub fn remains(target: &Path) -> Vec<PathBuf> {
    let Some(name) = target.file_name() else { return Vec::new() };
    let Ok(entries) = fs::read_dir(parent(target)) else { return Vec::new() };
    let mut found: Vec<PathBuf> = entries
        .flatten()
        .filter(|entry| final_name(&entry.file_name()) == Some(name.as_encoded_bytes()))
        .map(|entry| entry.path())
        .filter(|path| !in_use(path))
        .collect();
    found.stable_sort();
    found
}

/// Whether a run is still working on the output with this temporary name.
pub(crate) fn in_use(path: &Path) -> bool {
    File::open(path)
        .is_ok_and(|file| rustix::fs::flock(&file, FlockOperation::NonBlockingLockShared).is_err())
}

#[cfg(test)]
mod tests {
    use super::*;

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
