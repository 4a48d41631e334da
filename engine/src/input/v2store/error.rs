//! Errors of reading the v2 store.

use crate::formats::{v2tree::json::NotAStore, wal::IndexGap};

/// The reason why the v2 store cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The newest matching snapfile does not contain a v2 store.
    #[error("the raft snapshot at entry {index} contains no readable v2 store")]
    Json {
        /// Index of the last entry that the snapfile contains.
        index: u64,
        /// Why its JSON is invalid.
        source: NotAStore,
    },
    /// Entries after the snapfile are missing.
    #[error("the WAL is missing v2 store entries")]
    Gap(#[from] IndexGap),
    /// There is neither a matching snapfile nor the first entry.
    #[error(
        "the WAL begins at entry {first}, and no matching raft snapshot contains the earlier data"
    )]
    NoBeginning {
        /// Index of the log's first entry.
        first: u64,
    },
}
