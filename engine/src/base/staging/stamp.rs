//! Detects that another file has taken a name, and lets runs take turns at giving names.

use std::{
    fs::{File, Metadata},
    io,
    path::Path,
    time::{Duration, Instant, SystemTime},
};

use crate::base::{
    os::MetadataExt as _,
    progress::{Interrupted, Progress},
};

/// How long a run waits for the lock of a directory. Its holder may be suspended, or may be the
/// script that has started this run.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Identifies one version of the file or symbolic link that has a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileStamp {
    inode: u64,
    bytes: u64,
    modified: Option<SystemTime>,
}

impl FileStamp {
    /// Returns `None` if `path` is neither a regular file nor a symbolic link.
    pub(crate) fn of(path: &Path) -> Option<Self> {
        Self::from_metadata(&path.symlink_metadata().ok()?)
    }

    pub(super) fn from_metadata(metadata: &Metadata) -> Option<Self> {
        (metadata.is_file() || metadata.is_symlink()).then(|| Self {
            inode: metadata.ino(),
            bytes: metadata.len(),
            modified: metadata.modified().ok(),
        })
    }
}

/// Locks `directory` until the result is dropped, so that no other run replaces a file in it.
/// Returns `None` if the directory cannot be locked, or stays locked. The caller then depends on
/// the check in `Stage::commit_over`.
pub(crate) fn lock_directory(
    directory: &Path,
    progress: &dyn Progress,
) -> Result<Option<File>, Interrupted> {
    let Ok(handle) = File::open(directory) else { return Ok(None) };
    let began = Instant::now();
    loop {
        match handle.try_lock().map_err(io::Error::from) {
            Ok(()) => return Ok(Some(handle)),
            Err(error)
                if error.kind() == io::ErrorKind::WouldBlock && began.elapsed() < LOCK_TIMEOUT =>
            {
                progress.go_on()?;
                std::thread::sleep(LOCK_POLL_INTERVAL);
            }
            Err(_) => return Ok(None),
        }
    }
}
