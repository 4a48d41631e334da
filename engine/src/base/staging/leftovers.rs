//! Tells the temporary files of killed runs from those of runs that are still working.
//!
//! A run locks its temporary file. There is no lock for a moment after the file is created, and
//! between closing and reopening it. The process id in the name covers these moments.

use std::{
    fs::{self, File, TryLockError},
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use rustix::{
    io::Errno,
    process::{Flock, FlockType, fcntl_getlk},
};

use super::{final_name, names::TEMP_INFIX, parent};
use crate::base::os;

/// Locks a temporary file or directory, and retries for a moment if the lock is taken. A failure is
/// ignored: without the lock, other runs merely cannot tell the file from leftovers.
pub(super) fn lock_temporary(file: &File, try_lock: fn(&File) -> Result<(), TryLockError>) {
    const ATTEMPTS: usize = 20;
    for _ in 0..ATTEMPTS {
        if !matches!(try_lock(file), Err(TryLockError::WouldBlock)) {
            return;
        }
        // Another run is testing the lock, or a network share has not yet released that of the
        // closed descriptor.
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Returns the temporary files that killed runs have left next to `target`. It excludes output that
/// another run is still working on.
pub fn remains(target: &Path) -> Vec<PathBuf> {
    let Some(name) = target.file_name() else { return Vec::new() };
    let Ok(entries) = fs::read_dir(parent(target)) else { return Vec::new() };
    let mut leftovers: Vec<PathBuf> = entries
        .flatten()
        .filter(|entry| final_name(&entry.file_name()) == Some(name.as_encoded_bytes()))
        .map(|entry| entry.path())
        .filter(|path| is_abandoned(path))
        .collect();
    leftovers.sort();
    leftovers
}

/// Whether a run is still working on the output with this temporary name, or has just renamed or
/// removed it.
pub(crate) fn in_use(path: &Path) -> bool {
    is_claimed(path).unwrap_or_else(|error| error.kind() == io::ErrorKind::NotFound)
}

/// Whether the output with this temporary name is known to belong to no run.
pub(crate) fn is_abandoned(path: &Path) -> bool {
    // Its run may have renamed the file and ended since it was opened here.
    is_claimed(path).is_ok_and(|is_claimed| !is_claimed) && fs::symlink_metadata(path).is_ok()
}

/// Whether the temporary file at `path` is named after another living run, or is locked.
fn is_claimed(path: &Path) -> io::Result<bool> {
    // This comes first, because opening a file disturbs its writer on some mounted buckets.
    if names_another_run(path) {
        return Ok(true);
    }
    let file = os::open_input(path)?;
    Ok(match file.try_lock() {
        Ok(()) => false,
        // NFS grants an exclusive lock only to writers, so query the locks of others instead.
        Err(TryLockError::Error(error)) if Errno::from_io_error(&error) == Some(Errno::BADF) => {
            fcntl_getlk(&file, &Flock::from(FlockType::WriteLock))?.is_some()
        }
        Err(_) => true,
    })
}

/// Whether the number in the name is the id of another living process of this program.
fn names_another_run(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let Some((_, id)) = name.rsplit_once(TEMP_INFIX) else { return false };
    let status = |id: &str| fs::read_to_string(format!("/proc/{id}/status"));
    let (Ok(other), Ok(own)) = (status(id), status("self")) else { return false };

    // `Tgid` is the process id, which excludes threads. The states Z and X mean that it has exited.
    status_field(&other, "Name:") == status_field(&own, "Name:")
        && status_field(&other, "Tgid:") == Some(id)
        && status_field(&own, "Tgid:") != Some(id)
        && status_field(&other, "State:").is_some_and(|state| !state.starts_with(['Z', 'X']))
}

/// Returns the value of the line `name` in the text of `/proc/<pid>/status`.
fn status_field<'s>(status: &'s str, name: &str) -> Option<&'s str> {
    status.lines().find_map(|line| line.strip_prefix(name)).map(str::trim)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::staging::Stage;

    #[test]
    fn a_file_is_held_from_its_creation_until_it_is_renamed() {
        let dir = tempfile::tempdir().unwrap();
        let stage = Stage::file(&dir.path().join("out.db")).unwrap();
        let path = stage.path().to_path_buf();
        assert!(in_use(&path) && !is_abandoned(&path));
        let stage = stage.finish().unwrap();
        assert!(in_use(&path) && !is_abandoned(&path));
        stage.commit().unwrap();
        assert!(!is_abandoned(&path), "a name from an earlier listing is no leftover");
    }

    #[test]
    fn the_id_of_another_program_protects_no_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("out.db.tmp-1");
        fs::write(&path, "half").unwrap();
        assert!(is_abandoned(&path) && !in_use(&path));
    }
}
