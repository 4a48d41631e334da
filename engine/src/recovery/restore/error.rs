//! The errors of a restore.

use std::path::PathBuf;

use super::{IdentityError, UrlError};
use crate::keyspace::schema::servers::Line;
use crate::{
    base::finding::counted,
    base::progress::Interrupted,
    base::staging::{IoError, SpaceError, TargetError},
    formats::bolt::{self, patch::PatchError},
    keyspace::mvcc::{self, Orphan},
    keyspace::rewrite,
};

/// The reason why a restore could not be planned or executed. In both cases, nothing was created at
/// the target.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The caller stopped the operation.
    #[error(transparent)]
    Interrupted(#[from] Interrupted),
    /// The names and URLs do not describe a valid cluster.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// An advertised URL is invalid.
    #[error("advertised peer URLs")]
    Advertised(#[source] UrlError),
    /// `mark_compacted` is set, but the revision is to be kept.
    #[error("only a bumped revision can be marked as compacted")]
    MarkWithoutBump,
    /// The raised revision would exceed the range of revisions, or leave too few for the new
    /// cluster.
    #[error(
        "revision {latest} cannot be raised by {bump}: to leave room for new writes, at least 10^12 revisions must remain below the limit of 2^63"
    )]
    Bump {
        /// The requested raise.
        bump: u64,
        /// The latest revision.
        latest: i64,
    },
    /// The data dir already exists and is not empty.
    #[error("data-dir {path:?} not empty or could not be read", path = path.display().to_string())]
    DataDir {
        /// The data dir.
        path: PathBuf,
    },
    /// The WAL dir already exists and is not empty.
    #[error("wal-dir {path:?} exists and is not empty", path = path.display().to_string())]
    WalDir {
        /// The WAL dir.
        path: PathBuf,
    },
    /// No key has this prefix, which was given to select keys.
    #[error("no key has the prefix {} at revision {revision}", prefix.escape_ascii())]
    KeepsNothing {
        /// The prefix.
        prefix: Vec<u8>,
        /// The revision to restore.
        revision: i64,
    },
    /// A filesystem has too little free space.
    #[error(transparent)]
    Space(#[from] SpaceError),
    /// The input cannot be read.
    #[error(transparent)]
    Bolt(#[from] bolt::Error),
    /// The key space cannot be read.
    #[error(transparent)]
    KeySpace(#[from] mvcc::Error),
    /// The database cannot be patched.
    #[error(transparent)]
    Patch(#[from] PatchError),
    /// The database cannot be rewritten.
    #[error(transparent)]
    Rewrite(#[from] rewrite::Error),
    /// Some keys are attached to leases that do not exist, and the options do not say what to do
    /// with them.
    #[error("{}", counted(orphans.len() as u64, "key is attached to a lease that no longer exists", "keys are attached to leases that no longer exist"))]
    Orphans {
        /// The keys, in order.
        orphans: Vec<Orphan>,
    },
    /// The name of a member is not a valid directory name.
    #[error("member name {name:?} cannot be used as a directory name in {}", root.display())]
    DirectoryName {
        /// The name.
        name: String,
        /// The parent directory.
        root: PathBuf,
    },
    /// The directory for all members already exists and is not empty.
    #[error("{} is not empty or cannot be read", path.display())]
    Root {
        /// The directory.
        path: PathBuf,
    },
    /// One of the directories to create would be inside another one.
    #[error("{} must not be inside {}", inner.display(), outer.display())]
    Nested {
        /// The outer directory.
        outer: PathBuf,
        /// The inner directory.
        inner: PathBuf,
    },
    /// The target cannot be written.
    #[error(transparent)]
    Target(#[from] TargetError),
    /// A system call failed.
    #[error(transparent)]
    Io(#[from] IoError),
    /// The text names no release whose data is known.
    #[error("expected an etcd release from 3.4 to 3.7, such as 3.6 or 3.6.16")]
    UnknownRelease,
    /// The data has something that the wanted release does not know.
    #[error(
        "the data contains {what}, which etcd {release} does not support: use a backup from before the upgrade, or stay on the release that wrote the data"
    )]
    ReleaseLacks {
        /// The wanted release.
        release: Line,
        /// What it lacks.
        what: String,
    },
}

impl Error {
    /// Returns whether damage in the input caused the error.
    pub fn is_damage(&self) -> bool {
        match self {
            Error::Bolt(error) | Error::Patch(PatchError::Read(error)) => error.is_damage(),
            Error::Patch(PatchError::MissingTail { .. }) => true,
            Error::KeySpace(error) => error.is_damage(),
            Error::Rewrite(error) => error.is_damage(),
            _ => false,
        }
    }
}
