//! The reasons that a report can give. The status of a report follows from its reason, and
//! `sentences` has the message for each reason.

use serde::Serialize;

use super::folder::SkipCause;

/// Says whether the recovered data has the writes of one db, WAL or other file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum LedgerStatus {
    /// Evidence shows that the recovered data has all writes of the file.
    Contained,
    /// The file has no records or WAL entries.
    Companion,
    /// The caller asked for other data, such as another backup or point in time.
    AsAsked,
    /// The recovered data lacks only entries that the leader of a later term has replaced.
    Overruled,
    /// Nothing shows whether the recovered data has the writes of the file.
    #[default]
    Unknown,
    /// The recovered data lacks some writes of the file.
    LeftOut,
    /// The file was not compared, for a reason that raises no doubt: for example, it is an earlier
    /// backup in a folder.
    Skipped,
}

/// What shows that the recovered data has the entries of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WalEvidence {
    /// A log that the recovered data has applied has the same entries.
    SameEntries,
    /// The cluster has removed the member of the log, and has gone on since.
    MemberRemoved,
    /// The last writes of the log are revisions of the recovered data, in their order.
    LastWritesMatchRecoveredRevisions,
    /// The member has repaired this segment, and kept its entries.
    SegmentRepaired,
    /// The recovered data contains the db that applied the entries.
    AppliedToDbInRecoveredData,
    /// The recovered data itself has applied them.
    Applied,
    /// The recovered data was restored from the revision at which the log ends.
    RestoredFromItsEnd,
    /// The recovered data was restored from a db with the log's writes, and has since replaced
    /// those that it no longer shows.
    RestoredAndOverwritten,
    /// The db that applied the entries is only assumed to precede the restored backup.
    AppliedToDbBeforeRestoredBackup,
}

/// Why a part has its status. In the comments, "it" is the part. `explanation_of` in `sentences`
/// describes each variant in full.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum LossCheckOutcome {
    // Any part.
    #[default]
    NoEvidence,
    HasNoWrites,
    Unreadable {
        error: String,
    },
    DivergedTimeline,
    /// It is from before a restore on which the cluster has run since.
    SupersededByDeliberateRestore,
    /// The members have diverged, which explains the inner reason.
    CausedByDivergedMembers(Box<LossCheckOutcome>),
    /// It is a possible loss for the inner reason, but an earlier recovery has gone on without it.
    DroppedByEarlierRecovery(Box<LossCheckOutcome>),

    // An intact db.
    /// The recovery started from this db.
    BaseOfRecoveredData,
    ProducedByRecoveredEntries,
    RecoveredViaLaterDb {
        later_db: String,
    },
    SharesRecords {
        records: u64,
        creations: u64,
    },
    SourceOfRestore,
    /// It differs only in records that a log or most other copies show to be damaged.
    DiffersOnlyByDamage,
    /// The recovered data was restored from a later backup, which is assumed to contain it.
    BeforeRestoredBackup,
    /// Like `BeforeRestoredBackup`, but for a data dir, for which that assumption is not safe.
    MayBeDiscardedByEarlierRestore,
    NewerThanRecoveredData,
    AfterRestoredRevision {
        revision: i64,
    },
    DivergesFromLaterDb {
        later_db: String,
    },
    EvidenceCompactedAway,
    EvidenceCompactedAcrossRestore,
    EntriesGiveOtherKeys,
    EntriesGiveOtherRevision {
        expected: i64,
        found: i64,
    },
    KeysVanished,
    LeaseOrAuthChangesLost,
    LeasesOrUsersDiffer,
    RecordDiffersFromMostFiles {
        revision: i64,
    },
    RecordDiffers {
        revision: i64,
    },

    // A damaged db.
    DamagedButCoveredByWal,
    DamagedButEndsAtSameEntry,
    DamagedButEarlier,
    SalvagedAndNotNewer,
    DamagedAndNewer,
    DamagedWithConflictingKeys,
    DamagedWithConflictingValues,
    DamagedWithUnknownEnd,
    DamagedAndCompactedLater,

    // A log.
    EntriesRecovered(WalEvidence),
    EntriesNotFound,
    EntriesBeyondRecoveredData,
    EntriesDamaged,
    NoEntryReadable,
    BeginsAfterRecoveredData,
    ClientsSawHigherRevisions,
    OverruledByLaterLeader,
    MaybeAcknowledgedButMissedByLaterLeader,
    FollowedByRestore,
    AppliedToDivergedTimeline,
    AppliedToUnprovenBackup,
    AppliedToUnprovenDb,
    MayBeAppliedTwice,
    DiscardedButRecovered,
    DiscardedByForceNewCluster,
    DiscardedAndCompacted,
    SegmentContradictsDb,

    // A part of an archive or of a chain of deltas.
    DeltaSnapshotInRecoveredData,
    /// It has later revisions, and was not applied for the cause that the reader of the input gave.
    LaterButNotApplied {
        cause: String,
    },
    /// It was not applied either, but is not known to have later revisions.
    NotApplied {
        cause: String,
    },
    UserChoseOtherBackup,
    UserChoseOtherArchiverRun,
    NoBaseSnapshotReadable,
    RevisionDropsInArchive {
        from: i64,
        to: i64,
    },

    // Another file in a data dir.
    EmptyDirectory,
    MovedAsideAtUserRequest,
    SpecialFile,
    UnreadableSidecarFile {
        error: String,
    },
    HasNoRecordsOrEntries,
    NeedsUnpacking,
    DeltaWithoutSnapshot,
    NothingReadable,
    NestedTooDeeply,

    // Another file in a folder of backups.
    Skipped(SkipCause),
    UnusableButSuperseded,
    UnusableButWalsComplete,
    UnusableAndLater,
    EarlierBackup {
        is_sampled: bool,
    },
    /// It has a lower revision than the recovered data, and the comparison was inconclusive for the
    /// inner reason.
    AssumedOlderByRevision(Box<LossCheckOutcome>),
    LaterBackupsHaveDiverged,
    DivergedBackupOfUnknownAge,
    BackupMayFollowLaterRestore,
    RevisionDropsInDirectory {
        from: i64,
        to: i64,
    },
}

impl LossCheckOutcome {
    /// Classifies this reason by what it means for the writes in the db, WAL or other file for
    /// which it was found.
    ///
    /// Two outcomes are possible losses: `LeftOut` if there is evidence of writes that the
    /// recovered data lacks, and `Unknown` if the evidence decides nothing.
    ///
    /// The others count as no loss. `Contained`: the recovered data is shown to have all the
    /// writes. `Companion`: the file has no etcd data. `AsAsked`: the user chose other data.
    /// `Overruled`: a later raft leader replaced the entries before they were committed. `Skipped`:
    /// the file is passed over without proof, for example as an older backup or one of another
    /// cluster.
    pub fn status(&self) -> LedgerStatus {
        use LossCheckOutcome::*;
        match self {
            HasNoWrites
            | BaseOfRecoveredData
            | ProducedByRecoveredEntries
            | RecoveredViaLaterDb { .. }
            | SharesRecords { .. }
            | SourceOfRestore
            | DiffersOnlyByDamage
            | DamagedButCoveredByWal
            | DamagedButEndsAtSameEntry
            | DamagedButEarlier
            | SalvagedAndNotNewer
            | EntriesRecovered(_)
            | DiscardedButRecovered
            | DeltaSnapshotInRecoveredData
            | EmptyDirectory => LedgerStatus::Contained,

            HasNoRecordsOrEntries => LedgerStatus::Companion,

            UserChoseOtherBackup | UserChoseOtherArchiverRun => LedgerStatus::AsAsked,

            OverruledByLaterLeader => LedgerStatus::Overruled,

            SupersededByDeliberateRestore
            | DroppedByEarlierRecovery(_)
            | BeforeRestoredBackup
            | MovedAsideAtUserRequest
            | SpecialFile
            | UnreadableSidecarFile { .. }
            | Skipped(_)
            | UnusableButSuperseded
            | UnusableButWalsComplete
            | EarlierBackup { .. }
            | AssumedOlderByRevision(_) => LedgerStatus::Skipped,

            DivergedTimeline
            | NewerThanRecoveredData
            | AfterRestoredRevision { .. }
            | LeaseOrAuthChangesLost
            | RecordDiffers { .. }
            | DamagedAndNewer
            | EntriesBeyondRecoveredData
            | EntriesDamaged
            | ClientsSawHigherRevisions
            | MaybeAcknowledgedButMissedByLaterLeader
            | DiscardedByForceNewCluster
            | LaterButNotApplied { .. } => LedgerStatus::LeftOut,

            NoEvidence
            | Unreadable { .. }
            | DivergesFromLaterDb { .. }
            | EvidenceCompactedAway
            | EvidenceCompactedAcrossRestore
            | MayBeDiscardedByEarlierRestore
            | EntriesGiveOtherKeys
            | EntriesGiveOtherRevision { .. }
            | KeysVanished
            | LeasesOrUsersDiffer
            | RecordDiffersFromMostFiles { .. }
            | DamagedWithConflictingKeys
            | DamagedWithConflictingValues
            | DamagedWithUnknownEnd
            | DamagedAndCompactedLater
            | EntriesNotFound
            | NoEntryReadable
            | BeginsAfterRecoveredData
            | FollowedByRestore
            | AppliedToDivergedTimeline
            | AppliedToUnprovenBackup
            | AppliedToUnprovenDb
            | MayBeAppliedTwice
            | DiscardedAndCompacted
            | SegmentContradictsDb
            | NotApplied { .. }
            | NoBaseSnapshotReadable
            | RevisionDropsInArchive { .. }
            | NeedsUnpacking
            | DeltaWithoutSnapshot
            | NothingReadable
            | NestedTooDeeply
            | UnusableAndLater
            | LaterBackupsHaveDiverged
            | DivergedBackupOfUnknownAge
            | BackupMayFollowLaterRestore
            | RevisionDropsInDirectory { .. } => LedgerStatus::Unknown,

            CausedByDivergedMembers(inner) => inner.status(),
        }
    }

    /// Whether this reason says that an input and the recovered data disagree about data that
    /// should be equal, so that the recovered data itself may be damaged.
    pub fn suggests_damage_in_recovered_data(&self) -> bool {
        self.is_simulation_mismatch()
            || matches!(
                self,
                Self::RecordDiffers { .. }
                    | Self::RecordDiffersFromMostFiles { .. }
                    | Self::SegmentContradictsDb
            )
    }

    /// Whether this reason says that applying the later WAL entries to an older db does not give
    /// the keys or the revision of the recovered data. The recovered data itself may then have lost
    /// writes. Agreement with a newer db does not clear that doubt, because that db may have lost
    /// the same writes.
    pub fn is_simulation_mismatch(&self) -> bool {
        matches!(
            self,
            Self::EntriesGiveOtherKeys | Self::EntriesGiveOtherRevision { .. } | Self::KeysVanished
        )
    }

    /// Whether this reason only says that too little of a file can be read to compare it with the
    /// recovered data.
    pub fn is_unreadable(&self) -> bool {
        matches!(
            self,
            Self::Unreadable { .. }
                | Self::DamagedWithUnknownEnd
                | Self::NeedsUnpacking
                | Self::NothingReadable
                | Self::NestedTooDeeply
        )
    }

    /// Whether a db or WAL is only assumed to precede the backup from which the recovered data was
    /// restored. An earlier restore may still have discarded its last writes.
    pub fn is_assumed_before_backup(&self) -> bool {
        matches!(
            self,
            Self::BeforeRestoredBackup
                | Self::EntriesRecovered(WalEvidence::AppliedToDbBeforeRestoredBackup)
        )
    }

    /// Whether a file with this reason counts as no loss, but the user should still be told that it
    /// was not used. It is `false` for routine assumptions, such as `EarlierBackup`.
    pub fn is_only_assumed_harmless(&self) -> bool {
        match self {
            Self::SupersededByDeliberateRestore
            | Self::BeforeRestoredBackup
            | Self::UnusableButWalsComplete
            | Self::Skipped(SkipCause::FileOfOtherProgram | SkipCause::LinkToListedFile) => true,
            // An inconclusive comparison is normal for an old backup, unless it is damaged.
            Self::AssumedOlderByRevision(why_inconclusive) => why_inconclusive.is_unreadable(),
            _ => false,
        }
    }
}
