//! A log whose own db is lost, and the db that it continues.

use std::path::PathBuf;

use crate::recovery::input_index::InputIndex;

/// How to open a path again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Again {
    /// Index of the path.
    pub place: usize,
    /// Another log to apply to it, or `None` to use only its own.
    pub lent: Option<Lent>,
    /// Raft index of the last entry to apply, or `None` for all.
    pub to: Option<u64>,
}

/// A log that is applied to the db of another path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lent {
    /// The directory of the log.
    pub wal_dir: PathBuf,
    /// Whether to apply the db's own log first.
    pub after_own: bool,
}

/// A log whose db is lost, and a path whose db it can be applied to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pair {
    /// Index of the log's path.
    pub log: usize,
    /// Index of the db's path: a member's dir or a snapshot file.
    pub db: usize,
    /// Whether the log continues from the end of the db's own log.
    pub after_own: bool,
}

impl Pair {
    pub(crate) fn applies_own_wal_first(self) -> bool {
        self.after_own
    }

    pub(crate) fn wal_input(self) -> InputIndex {
        InputIndex::new(self.log)
    }

    pub(crate) fn db_input(self) -> InputIndex {
        InputIndex::new(self.db)
    }
}
