//! The other files of a folder from which one backup was taken.

use super::Stated;
use crate::input::inventory::Entry;

#[derive(Clone, Debug)]
pub(crate) struct Sibling {
    pub entry: Entry,
    pub role: SiblingRole,
}

/// Why a file was not taken. Unless it is skipped or foreign, the ledger compares it with the state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SiblingRole {
    /// It need not be read, for this reason.
    Skipped(&'static str),
    /// It only has the name of a backup, for this reason.
    Foreign(&'static str),
    /// It might have been taken, but it is damaged or cannot be read.
    Unusable(Stated),
    /// It is the last backup on one side of a fall of the revision.
    Fall { from: i64, to: i64, cause: FallCause },
    /// Its revision is lower than that of the next one, but a copy may have mixed their times.
    Unordered(Stated),
    /// The `next` backup has at least its revision, and shows no restore. But the revision may have fallen and caught up.
    Earlier { own: Stated, next: Box<Stated> },
    /// It may be later.
    Later,
}

/// Why the revision may have fallen between two backups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FallCause {
    /// The later one shows a restore.
    Restore,
    /// A copy may have mixed their times.
    Order,
    /// One member went back, and stood there at the latest backup.
    StepBack,
    Unknown,
}
