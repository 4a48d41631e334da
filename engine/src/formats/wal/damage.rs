//! How a log ends, and what can be damaged in it.

use super::{At, Error};

/// Describes how a log ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogEnd {
    /// The log ends after an intact record.
    Clean(At),
    /// The log ends inside a record that a crash interrupted, or before sectors that may never have
    /// reached the disk. A server truncates the segment here and loses the records in
    /// `Log::behind`. They may belong to the same write, because the sectors of one write can reach
    /// the disk in any order: no later record proves that the write was synced.
    Torn(At),
    /// The log ends at damage that a crash does not explain. A server refuses the log. Everything
    /// before this place is intact.
    Damaged(At, Damage),
}

/// Explains why a log ends before its files do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Damage {
    /// A record is damaged.
    #[error(transparent)]
    Record(#[from] Error),
    /// A length word is wrong, because intact records follow it. No crash causes this. Servers of
    /// 3.5 to 3.7 mistake it for an interrupted write and silently truncate the segment here, with
    /// everything that follows. 3.4 does the same if the length is below 10 MiB, and otherwise
    /// refuses the log.
    #[error("a record's length field says {}; {}", describe_length(*says, *left), describe_following(*records, *entries))]
    Length {
        /// The length of the record according to the length word, in bytes.
        says: u64,
        /// Number of bytes in the segment after the length word.
        left: u64,
        /// Number of intact records that follow, in all segments. Includes this record if its data
        /// is proven.
        records: u64,
        /// The lowest and the highest index of the entries in these records.
        entries: Option<(u64, u64)>,
        /// Whether a server finds an invalid record here, instead of an interrupted write.
        is_refused: bool,
    },
    /// The length word of the previous record has a wrong padding count, so it does not lead to the
    /// next frame. Servers treat this like a wrong length, or refuse the log.
    #[error("the previous record has a wrong padding count; {}", describe_following(*records, *entries))]
    Padding {
        /// Number of intact records that follow, in all segments.
        records: u64,
        /// The lowest and the highest index of the entries in these records.
        entries: Option<(u64, u64)>,
        /// Whether a server finds an invalid record here, instead of an interrupted write.
        is_refused: bool,
    },
    /// There are zeros where records were written: entries of a later write follow, or the db
    /// contains one of these entries, which only happens after the write was synced. Servers
    /// mistake the zeros for an interrupted write or for the end of the log, and truncate the
    /// segment here.
    #[error("the WAL segment contains zeros where records were written; {}", describe_following(*records, *entries))]
    Zeros {
        /// Number of intact records that follow, in all segments.
        records: u64,
        /// The lowest and the highest index of the entries in these records.
        entries: Option<(u64, u64)>,
    },
    /// The log ends before an entry that the member had when it wrote a snapfile.
    #[error("the WAL ends before entry {snapshot}, but a raft snapshot exists for that entry")]
    LostEnd {
        /// Index of the snapshot's last entry.
        snapshot: u64,
    },
    /// The last record of a segment is incomplete, although more segments follow.
    #[error("a record is truncated in a segment other than the last")]
    Cut,
    /// A segment has no record, not even the first one that every segment has, although more
    /// segments follow.
    #[error("the segment contains no records but is not the last segment")]
    Empty,
    /// The checksum at the start of a segment does not match the end of the previous one.
    #[error(
        "the segment begins with checksum {found:08x}, but the previous segment ends with {expected:08x}"
    )]
    Chain {
        /// Running checksum at the end of the previous segment.
        expected: u32,
        /// Running checksum at the start of this segment.
        found: u32,
    },
    /// A segment is missing.
    #[error("segment {expected:016x} is missing")]
    Missing {
        /// Sequence number of the missing segment.
        expected: u64,
    },
    /// The segments belong to different members.
    #[error("the segment belongs to member {found:x}, but earlier segments belong to {expected:x}")]
    Metadata {
        /// The member id in earlier segments.
        expected: u64,
        /// The member id in this segment.
        found: u64,
    },
}

impl Damage {
    /// Returns a sentence that says what etcd does with such a log.
    pub fn servers(&self) -> &'static str {
        match self {
            _ if self.is_always_fatal() => "etcd refuses this WAL",
            // No checksum covers the type.
            Self::Record(Error::WrongKind { .. }) => {
                "etcd refuses this WAL or silently misreads the record"
            }
            Self::LostEnd { .. } => "etcd starts with this WAL without detecting the loss",
            // That depends on the release, on the segment, and on the consistent index of the db.
            _ => "etcd either refuses this WAL or silently truncates it here",
        }
    }

    /// Whether every release of etcd exits when it reads this damage.
    pub(crate) fn is_always_fatal(&self) -> bool {
        match self {
            // Tested: etcd 3.4.23 refuses lengths from 10 MiB on; 3.5.35, 3.6.16 and 3.7.3 log
            // "repaired".
            Self::Length { says, left, .. } if says > left => false,
            Self::Length { is_refused, .. } | Self::Padding { is_refused, .. } => *is_refused,
            Self::Record(Error::Front { .. } | Error::WrongKind { .. })
            | Self::Zeros { .. }
            | Self::LostEnd { .. } => false,
            _ => true,
        }
    }
}

/// Describes a wrong length word that claims `says` bytes, where the segment has `left` more.
fn describe_length(says: u64, left: u64) -> String {
    let bytes = if says == 1 { "byte" } else { "bytes" };
    if says > left {
        format!("{says} {bytes}, but the segment has only {left} left")
    } else {
        format!("{says} {bytes}, which is wrong")
    }
}

/// Describes the intact records after the damage, with the range of their entries.
fn describe_following(records: u64, entries: Option<(u64, u64)>) -> String {
    let (plural, verb) = if records == 1 { ("", "follows") } else { ("s", "follow") };
    let entries = match entries {
        None => String::new(),
        Some((first, last)) if first == last => format!(" with entry {first}"),
        Some((first, last)) => format!(" with entries {first} to {last}"),
    };
    format!("{records} whole record{plural}{entries} {verb}")
}
