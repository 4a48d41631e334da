//! What a finding means for the data that is read from its input.

use std::fmt;

/// What a finding means for the data that is read from its input.
///
/// The catalogue declares these for each code and severity. [`Integrity`](super::Integrity) is
/// derived from them, so no other code needs a list of the findings that matter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Consequence {
    /// The keys and values are not affected.
    Harmless,
    /// Another backup lies beside the one that was requested.
    OtherBackupUnread,
    /// A file is damaged. Every finding with the severity `damage` has this consequence.
    DamagedFile,
    /// Records of the db may be missing or unreadable.
    RecordsUnreadable,
    /// Records of the db can be read, but may differ from what was written.
    RecordsWrong,
    /// A checksum has failed, so any value may be wrong.
    ValuesUnverified,
    /// The files show writes that the data may lack.
    WritesMissing,
    /// There may have been writes after the last one that the files show.
    LaterWritesMissing,
    /// Files that etcd does not read, or another timeline, may have writes that the data lacks.
    WritesElsewhere,
    /// There is data of the v2 API, which no db or snapshot contains.
    V2DataMissing,
    /// The data may be from another point in time than the requested one.
    OtherPointInTime,
}

impl Consequence {
    /// Returns a stable name for scripts.
    pub fn as_str(self) -> &'static str {
        self.name_and_words().0
    }

    fn name_and_words(self) -> (&'static str, &'static str) {
        match self {
            Self::Harmless => ("none", "the keys and values are not affected"),
            Self::OtherBackupUnread => ("other-backup-unread", "another backup is not read"),
            Self::DamagedFile => ("damaged-file", "a file is damaged, but no key or value is"),
            Self::RecordsUnreadable => {
                ("records-unreadable", "records may be missing or unreadable")
            }
            Self::RecordsWrong => ("records-wrong", "records may differ from what was written"),
            Self::ValuesUnverified => ("values-unverified", "values may be wrong"),
            Self::WritesMissing => ("writes-missing", "writes may be missing"),
            Self::LaterWritesMissing => ("later-writes-missing", "the last writes may be missing"),
            Self::WritesElsewhere => ("writes-elsewhere", "other files may have missing writes"),
            Self::V2DataMissing => ("v2-data-missing", "a copy lacks the data of the v2 API"),
            Self::OtherPointInTime => {
                ("other-point-in-time", "the data may be from another point in time")
            }
        }
    }
}

/// Writes a clause for users, such as "writes may be missing".
impl fmt::Display for Consequence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name_and_words().1)
    }
}
