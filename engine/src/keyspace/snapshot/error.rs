//! Errors of reading and writing snapshots.

use crate::{
    base::finding::{Finding, counted},
    base::progress::Interrupted,
    base::staging::{IoError, SpaceError, TargetError},
    formats::bolt,
    keyspace::{mvcc, rewrite, schema},
};

/// Why a snapshot could not be read or written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The caller stopped the operation.
    #[error(transparent)]
    Interrupted(#[from] Interrupted),
    /// The page tree is damaged, or this is not a bbolt file.
    #[error(transparent)]
    Bolt(#[from] bolt::Error),
    /// The key space is damaged, or the requested revision does not exist.
    #[error(transparent)]
    KeySpace(#[from] mvcc::Error),
    /// The input is damaged, so nothing was done.
    #[error("the input is damaged: {}", counted(findings.len() as u64, "finding", "findings"))]
    Damaged {
        /// All findings.
        findings: Vec<Finding>,
    },
    /// The database could not be rewritten.
    #[error(transparent)]
    Rewrite(#[from] rewrite::Error),
    /// There is not enough free space.
    #[error(transparent)]
    Space(#[from] SpaceError),
    /// The output path cannot be written.
    #[error(transparent)]
    Target(#[from] TargetError),
    /// A system call failed.
    #[error(transparent)]
    Io(#[from] IoError),
    /// Writing to a stream failed.
    #[error("cannot write the snapshot")]
    Stream(#[source] std::io::Error),
}

bolt::from_read_error!(Error);

impl From<schema::Error> for Error {
    fn from(error: schema::Error) -> Self {
        Error::KeySpace(error.into())
    }
}
