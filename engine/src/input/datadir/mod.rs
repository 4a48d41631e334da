//! Determines what a path is: a data dir, a member dir, a file, or something else.
//!
//! Files are recognised by their content, not by their names.

mod adjacent;
mod foreign;
mod identity;
mod member;
mod nearby;
mod open_db;
mod running;
mod tree;

pub use adjacent::dir_with_wal_of;
pub(crate) use foreign::is_tar;
pub use foreign::{Advice, Foreign, foreign, is_blank};
pub use identity::{RaftIdentity, raft_identity};
pub use member::{MemberFiles, size_bytes};
pub use nearby::{Near, Nearby, data_dir_of};
pub use open_db::{NotTheSender, OpenDb, Peer};
pub use running::is_running;
pub(crate) use running::{foreign_lock_holder, is_in_use};
pub(crate) use tree::{MemberFile, Tree, is_member};

use std::{
    io,
    path::{Path, PathBuf},
};

use crate::base::{os::MetadataExt as _, staging::IoError};

/// Returns whether `path` is a directory without data, such as a new file system or the emptied
/// volume of a Helm chart.
pub(crate) fn is_empty_dir(path: &Path) -> bool {
    /// Besides `lost+found`, these are the notes that Bitnami's image keeps in and beside `data`.
    const IGNORED_NAMES: [&str; 5] =
        ["lost+found", "member_id", "member_removal.log", "new_member_envs", ".disaster_recovery"];
    let is_ignored = |path: &Path| {
        IGNORED_NAMES.iter().any(|name| path.ends_with(name))
            || (path.ends_with("data") && !path.is_symlink() && is_empty_dir(path))
    };
    path.read_dir()
        .is_ok_and(|mut entries| entries.all(|entry| entry.is_ok_and(|it| is_ignored(&it.path()))))
}

/// Says what a path refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// An etcd data dir, which contains `member/`.
    DataDir,
    /// A member dir, which contains `snap/db`.
    MemberDir,
    /// A db file: a database without a digest.
    Db,
    /// A snapshot: a database followed by its digest.
    Snapshot,
    /// A compressed snapshot or db file.
    Compressed,
    /// An encrypted snapshot or db file, which is usually compressed too.
    Encrypted,
}

impl serde::Serialize for Kind {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl Kind {
    /// Returns a stable name for scripts.
    pub fn as_str(self) -> &'static str {
        match self {
            Kind::DataDir => "data-dir",
            Kind::MemberDir => "member-dir",
            Kind::Db => "db",
            Kind::Snapshot => "snapshot",
            Kind::Compressed => "compressed",
            Kind::Encrypted => "encrypted",
        }
    }
}

/// Says where the files that belong to a path are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Located {
    /// The path as the caller gave it.
    pub path: PathBuf,
    /// The database file.
    pub db: PathBuf,
    /// The member directory, and the type of the given path. `None` for a file.
    pub member: Option<(Kind, PathBuf)>,
}

impl Located {
    /// Describes a single file, which belongs to no member dir.
    pub(crate) fn file(path: &Path) -> Self {
        Self { path: path.to_path_buf(), db: path.to_path_buf(), member: None }
    }
}

/// Explains why a path contains nothing to read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A system call failed.
    #[error(transparent)]
    Io(#[from] IoError),
    /// This user may not search one of the directories in the path.
    #[error(
        "{}: permission denied: the current user cannot access {} (mode {mode:04o}, owner uid {owner}); run as the owner or as root",
        path.display(), directory.display()
    )]
    Denied {
        /// The path that was accessed.
        path: PathBuf,
        /// The directory that denies access.
        directory: PathBuf,
        /// Its permission bits.
        mode: u32,
        /// The user id of its owner.
        owner: u32,
    },
    /// A directory does not contain a database in the places where etcd stores it.
    #[error(
        "{}: neither a data dir (member/snap/db) nor a member dir (snap/db){}{nearby}",
        path.display(), if nearby.is_empty() { "" } else { "; " }
    )]
    NoDatabase {
        /// The directory.
        path: PathBuf,
        /// What was found near the directory.
        nearby: Box<Nearby>,
    },
}

/// Finds the database file of `path`. If the db of a member is missing, returns the path that it
/// should have.
///
/// # Errors
/// If there are no etcd files, or this user may not read the directory.
pub fn locate(path: &Path) -> Result<Located, Error> {
    let metadata = path.metadata().map_err(|source| access_error(path, source))?;
    if !metadata.is_dir() {
        return Ok(Located::file(path));
    }

    // `named_member` treats an unreadable directory as empty, so report such errors first.
    if !is_there(&path.join("member").join(MemberFile::DB))? {
        is_there(&path.join(MemberFile::DB))?;
    }
    if let Some(located) = tree::Disk.named_member(path) {
        return Ok(located);
    }

    // Prefer the error of a directory that cannot be listed.
    MemberFiles::list(path, None)?;
    Err(Error::NoDatabase { path: path.to_path_buf(), nearby: Box::new(Nearby::of(path)) })
}

/// Returns whether `path` exists. A missing permission or a failing disk is an error, and not
/// `false`.
pub(crate) fn is_there(path: &Path) -> Result<bool, Error> {
    use io::ErrorKind::{NotADirectory, NotFound};
    match path.metadata() {
        Ok(_) => Ok(true),
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(false),
        Err(error) => Err(access_error(path, error)),
    }
}

/// Converts an I/O error for `path`. If permission is denied, finds the directory that denies it.
fn access_error(path: &Path, source: io::Error) -> Error {
    const PERMISSION_BITS: u32 = 0o7777;
    let denied = (source.kind() == io::ErrorKind::PermissionDenied)
        .then(|| {
            // The nearest ancestor that can be examined is the one that may not be searched.
            let directory = path.ancestors().skip(1).find_map(|ancestor| {
                let ancestor =
                    if ancestor.as_os_str().is_empty() { Path::new(".") } else { ancestor };
                Some((ancestor, ancestor.metadata().ok()?))
            });
            directory.map(|(directory, metadata)| Error::Denied {
                path: path.to_path_buf(),
                directory: directory.to_path_buf(),
                mode: metadata.mode() & PERMISSION_BITS,
                owner: metadata.uid(),
            })
        })
        .flatten();
    denied.unwrap_or_else(|| IoError::at("open", path)(source).into())
}
