//! The rules that prove a finding harmless. A consequence counts unless one of them applies.
//!
//! The code that establishes a fact names the rule, and this file says what the fact rules out. If
//! that code forgets a rule, the result is a false alarm and never a silent loss.

use super::{
    catalogue::Code,
    consequence::Consequence::{self, *},
    report::Finding,
    severity::Severity,
};

/// A fact that rules out some consequences of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Exemption {
    // What the files prove.
    /// Checksums or the db show that the damaged or missing part of a WAL has cost no entry.
    NoEntryLost,
    /// The data itself is proven to be complete and correct, for example by the SHA-256 checksum of
    /// the snapshot in a damaged tar file.
    ContentVerified,
    /// Each readable part of the file has a checksum of its own.
    PartsVerified,
    /// The file is cut off but not compressed, so the bytes before the cut are unchanged.
    OnlyCutOff,
    /// The file is a single snapshot, so no later writes can follow the damage.
    SingleSnapshot,
    /// The last WAL segment is not full, and shows where its last record ends.
    WalEndIsIntact,
    /// A server is writing to the WAL, so its end is unfinished and not cut off.
    StillBeingWritten,
    /// The CORRUPT alarm is about another member, or a quorum has the same data.
    AlarmIsAboutOthers,
    /// The v2 store is empty.
    NoV2Data,
    /// None of the requested keys was written while the times of a continuous archive are unknown.
    NoWriteInGap,
    /// A WAL has supplied the writes that follow the end of a continuous archive.
    WalContinuesArchive,

    // What the result was built from.
    /// The result does not use the db as it is. A WAL or another input has replaced it, or a repair
    /// or a join has examined each record, and reports those that it cannot vouch for.
    DbReplaced,
    /// A salvage has read the db page by page, and reports what it could not read.
    DbSalvaged,
    /// The result reaches the last committed entry that the input shows.
    EntriesSupplied,
    /// Every possible quorum includes a member whose WAL is available up to its end.
    WalsOfQuorum,
    /// The result ends with the whole WAL of another member, so this one is no worse than a member
    /// that is missing. Missing members are reported separately.
    CountsAsMissingMember,
    /// No part of the input is in the result. The ledger reports the writes that it may have had.
    InputNotUsed,
    /// The ledger compares the other files with the result, and reports the writes that it lacks.
    OtherFilesCompared,
    /// A recovery or a salvage is meant for damaged files, so only the data that it writes counts.
    DamageIsExpected,

    // What the caller has asked for.
    /// The caller has chosen the last entry to apply.
    EndWasChosen,
    /// The caller has asked for the writes in a WAL, without the data from before it.
    WalAloneRequested,
    /// The caller has asked about this input at this point, and not for all that its files hold.
    OnlyThisDataRequested,
    /// The caller has asked whether files are damaged or cut off, and not for their data.
    OnlyFilesChecked,
}

impl Exemption {
    /// Whether this rule proves that `consequence` of `finding` does not affect the result.
    pub(super) fn rules_out(self, finding: &Finding, consequence: Consequence) -> bool {
        let is_about_db =
            matches!(consequence, RecordsUnreadable | RecordsWrong | ValuesUnverified);
        match self {
            Self::NoEntryLost => matches!(consequence, WritesMissing | LaterWritesMissing),
            Self::ContentVerified => consequence != DamagedFile,
            Self::PartsVerified | Self::OnlyCutOff => consequence == ValuesUnverified,
            Self::SingleSnapshot
            | Self::WalEndIsIntact
            | Self::StillBeingWritten
            | Self::WalsOfQuorum
            | Self::CountsAsMissingMember
            | Self::EndWasChosen => consequence == LaterWritesMissing,
            Self::AlarmIsAboutOthers => finding.code == Code::Corrupt,
            Self::NoV2Data => consequence == V2DataMissing,
            Self::NoWriteInGap | Self::WalContinuesArchive => consequence == OtherPointInTime,
            Self::DbReplaced => {
                let is_db_the_damaged_file = finding.declared_consequences() == [RecordsUnreadable];
                is_about_db || is_db_the_damaged_file
            }
            Self::DbSalvaged => consequence == RecordsUnreadable,
            Self::EntriesSupplied => consequence == WritesMissing,
            Self::WalAloneRequested => matches!(consequence, WritesMissing | DamagedFile),
            Self::InputNotUsed => {
                is_about_db || matches!(consequence, WritesMissing | OtherPointInTime)
            }
            Self::OtherFilesCompared | Self::OnlyThisDataRequested => {
                consequence == WritesElsewhere
            }
            Self::DamageIsExpected => consequence == DamagedFile,
            Self::OnlyFilesChecked => {
                finding.severity != Severity::Damage && consequence != LaterWritesMissing
            }
        }
    }
}
