//! Records after the place where a log ends although its files continue.

use super::{
    Kind,
    log::{At, LoggedEntry},
    stretch::Stretch,
};
use crate::formats::pb::{etcdserverpb::Metadata, raftpb::HardState, walpb::Snapshot};

/// Holds the intact records after the end of a log. Checksums prove the records themselves, but not
/// that nothing is missing before them.
#[derive(Clone, Debug)]
pub struct Behind<'a> {
    /// Start of the first record.
    pub at: At,
    /// End of the last record.
    pub end: At,
    /// Number of records of all kinds.
    pub records: u64,
    /// The entries, in the order in which they were written.
    pub entries: Vec<LoggedEntry<'a>>,
    /// The owner of the log, if no record before the end of the log contains it.
    pub metadata: Option<Metadata>,
    /// The first hard state.
    pub first_state: Option<HardState>,
    /// The last hard state.
    pub hard_state: Option<HardState>,
    /// The snapshot marks, in order.
    pub snapshots: Vec<Snapshot>,
    /// The ranges of intact records, in order.
    pub stretches: Vec<Stretch<'a>>,
    /// The unreadable places before and between the records, in order. The first one is the end of
    /// the log.
    pub gaps: Vec<Gap>,
    /// Whether the last record is followed by a damaged one.
    pub ends_damaged: bool,
    /// Whether a hard state comes before one of the entries. A server writes entries, then a hard
    /// state, and syncs them before the next entries. So all entries before this hard state were
    /// synced.
    pub has_later_write: bool,
}

/// An unreadable place in a log that is followed by intact records.
#[derive(Clone, Debug)]
pub struct Gap {
    /// Start of the unreadable place.
    pub from: At,
    /// Start of the next fully intact record.
    pub to: At,
    /// How many of [`Behind::entries`] come before it.
    pub entries_before: usize,
    /// How many of [`Behind::stretches`] come before it.
    pub stretches_before: usize,
    /// How many entries are lost here, or `None` if that is unknown. 0 is proven: by a checksum,
    /// because the only damaged record is not an entry, or because the next entry follows in the
    /// same term. Higher numbers follow from the indexes on both sides.
    pub lost: Option<u64>,
    /// The kind of the damaged record, if there is only one and just its length word or checksum is
    /// wrong. A checksum proves its data, so it counts as an intact record.
    pub recovered: Option<Kind>,
}

/// A summary of [`Behind`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BehindFacts {
    /// Start of the first record.
    pub at: At,
    /// Number of records of all kinds.
    pub records: u64,
    /// Number of entries.
    pub entries: u64,
    /// The lowest and the highest index of the entries.
    pub indexes: Option<(u64, u64)>,
    /// How many entries are lost before and between them, or `None` if that is unknown.
    pub lost: Option<u64>,
}

impl Behind<'_> {
    /// Returns the index of the first entry after the end of the log.
    pub fn first_index(&self) -> Option<u64> {
        self.entries.first().map(|first| first.entry.index)
    }

    /// Returns the index of the last entry after the end of the log.
    pub fn last_index(&self) -> Option<u64> {
        self.entries.last().map(|last| last.entry.index)
    }

    /// Returns a summary of these records.
    pub fn facts(&self) -> BehindFacts {
        let indexes = || self.entries.iter().map(|logged| logged.entry.index);
        BehindFacts {
            at: self.at,
            records: self.records,
            entries: self.entries.len() as u64,
            indexes: indexes().min().zip(indexes().max()),
            lost: self.lost(),
        }
    }

    /// Returns the total number of entries lost in all gaps and after the last record, or `None` if
    /// it is unknown.
    pub fn lost(&self) -> Option<u64> {
        if self.ends_damaged {
            return None;
        }
        self.gaps.iter().try_fold(0u64, |sum, gap| sum.checked_add(gap.lost?))
    }
}

#[cfg(test)]
mod tests;
