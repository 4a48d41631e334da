//! The other files of a folder from which one backup was taken.

use super::Stated;
use crate::input::inventory::Entry;

#[derive(Clone, Debug)]
pub(crate) struct Sibling {
    pub entry: Entry,
    pub role: SiblingRole,
}

impl Sibling {
    pub const EARLIER: &str = "it was not read, because a later backup has at least its revision";
}

/// Why a file was not taken. Unless it is skipped, the ledger compares it with the state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SiblingRole {
    /// It need not be read, for this reason.
    Skipped(&'static str),
    /// It would have been taken, but it is damaged or cannot be read.
    Unusable(Stated),
    /// It is the last backup on one side of a fall of the revision. `is_last` if its member stood there at the latest backup.
    Fall { from: i64, to: i64, is_last: bool },
    /// It may be later.
    Later,
}
