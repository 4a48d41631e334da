//! A log whose own db is lost, and the db that it continues.

use crate::recovery::input_index::InputIndex;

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
