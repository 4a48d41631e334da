//! The errors of a salvage.

use crate::{
    base::progress::Interrupted,
    formats::{bolt, bolt::write::WriteError},
};

/// The reason why nothing was salvaged.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The caller stopped the operation.
    #[error(transparent)]
    Interrupted(#[from] Interrupted),
    /// No record of a key space was recognised.
    #[error("no etcd data was recognised in {pages} pages of {page_size} bytes")]
    Nothing {
        /// Number of pages searched.
        pages: u64,
        /// Page size in bytes.
        page_size: usize,
    },
    /// The file has an unsupported format, or the work was interrupted.
    #[error(transparent)]
    Bolt(#[from] bolt::Error),
    /// The new file could not be written.
    #[error(transparent)]
    Write(#[from] WriteError),
}

bolt::from_read_error!(Error);
