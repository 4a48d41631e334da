//! A WAL whose own db is lost, and the db that it continues.

use crate::recovery::input_index::InputIndex;

/// A WAL whose db is lost, and an input whose db it can be applied to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pair {
    pub wal_input: InputIndex,
    /// A member's data dir or a snapshot file.
    pub db_input: InputIndex,
    /// Whether the WAL continues from the end of the db's own WAL.
    pub applies_own_wal_first: bool,
}
