//! Takes bbolt's lock on a member's db, and names the files that `defrag` creates beside it.

use std::{
    fs::{self, File, Metadata},
    io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail, ensure};
use etcdsnap_engine::{Error, datadir::MemberFiles, internal::datadir, progress::Progress};
use rustix::fs::{Mode, OFlags};

const STOP_ETCD: &str = "Stop etcd first, or defragment the running member with `etcdctl defrag`";
/// How long to wait between two attempts to take the lock.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// A db that no etcd can use until this value is dropped. An etcd that starts meanwhile opens the
/// file and waits.
pub struct LockedDb {
    file: File,
    path: PathBuf,
}

impl LockedDb {
    /// Locks the db at `path`, and fails if etcd holds the lock on the WAL. Without a `timeout`, it
    /// tries only once. A `timeout` of zero waits without a limit, as in etcdutl.
    pub fn acquire(
        path: &Path,
        member_dir: &Path,
        timeout: Option<Duration>,
        progress: &dyn Progress,
    ) -> Result<Self> {
        let path = if path.is_symlink() {
            path.canonicalize().with_context(|| format!("{}: follow the link", path.display()))?
        } else {
            path.to_path_buf()
        };

        let start = Instant::now();
        let file = loop {
            // etcd replaces the file when it defragments it or receives a snapshot, so each attempt
            // opens it again.
            let file =
                open(&path).with_context(|| format!("{}: open for writing", path.display()))?;
            if try_lock(&file).with_context(|| format!("{}: lock", path.display()))? {
                break file;
            }
            if timeout.is_none_or(|timeout| !timeout.is_zero() && start.elapsed() >= timeout) {
                bail!(
                    "{} is locked by another process, such as a running etcd, and was not changed. {STOP_ETCD}",
                    path.display()
                );
            }
            progress.go_on().map_err(Error::from)?;
            std::thread::sleep(RETRY_INTERVAL);
        };

        // While etcd replaces its db, it only has the lock on its WAL. The db is left out of this
        // check, because this process has locked it.
        let mut wal_files = MemberFiles::list(member_dir, None).map_err(Error::from)?;
        wal_files.db = PathBuf::new();
        ensure!(
            datadir::is_running(&wal_files) != Some(true),
            "{} is locked by another process, such as a running etcd, so the db was not changed. {STOP_ETCD}",
            wal_files.wal_dir.display()
        );
        Ok(Self { file, path })
    }

    pub fn file(&self) -> &File {
        &self.file
    }

    /// Returns the path of the db. If etcd's path is a symbolic link, this is its target.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the path of the defragmented copy. etcd up to 3.6 deletes files with such a name
    /// when it starts.
    pub fn copy_path(&self) -> PathBuf {
        self.path_with_suffix(".tmp.etcdsnap")
    }

    /// Returns the second name that the old db has during the swap. etcd does not delete it.
    pub fn old_path(&self) -> PathBuf {
        self.path_with_suffix(".before-defrag")
    }

    fn path_with_suffix(&self, suffix: &str) -> PathBuf {
        let mut path = self.path.clone().into_os_string();
        path.push(suffix);
        path.into()
    }

    /// Returns whether `path` is a name of the locked file.
    pub fn is_at(&self, path: &Path) -> io::Result<bool> {
        Ok(is_same_file(&self.file.metadata()?, &fs::symlink_metadata(path)?))
    }
}

/// Opens a file for reading and writing. Fails if `path` is a symbolic link.
pub fn open(path: &Path) -> io::Result<File> {
    let flags = OFlags::RDWR | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Ok(rustix::fs::open(path, flags, Mode::empty())?.into())
}

/// Takes the lock that bbolt takes. Returns `false` if another process has it.
pub fn try_lock(file: &File) -> io::Result<bool> {
    match file.try_lock() {
        Ok(()) => Ok(true),
        Err(fs::TryLockError::WouldBlock) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

fn is_same_file(one: &Metadata, other: &Metadata) -> bool {
    one.dev() == other.dev() && one.ino() == other.ino()
}
