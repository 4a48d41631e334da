//! The other files of a folder from which one backup was taken, as the caller describes them to the
//! ledger.

use crate::input::{inventory::Entry, member::BackupFacts};

/// A file of the folder that was not taken.
#[derive(Clone, Debug)]
pub struct UnchosenBackupFile {
    pub entry: Entry,
    pub why_not_chosen: WhyNotChosen,
}

/// Why a file was not taken. Unless it is skipped, the ledger compares it with the recovered data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WhyNotChosen {
    /// It need not be read.
    Skipped(SkipCause),
    /// It might have been taken, but it is damaged or cannot be read.
    Unusable(BackupFacts),
    /// It is the last backup on one side of a fall of the revision.
    NextToRevisionDrop { from: i64, to: i64, cause: RevisionDropCause },
    /// Its revision is lower than that of the next one, but a copy may have mixed their times.
    LowerRevisionOfUnknownAge(BackupFacts),
    /// The `next` backup has at least its revision, and shows no restore. But the revision may have
    /// fallen and caught up.
    Earlier {
        /// Describes this backup.
        facts: BackupFacts,
        next: Box<BackupFacts>,
    },
    /// It may be later.
    PossiblyNewerThanChosen,
}

impl WhyNotChosen {
    /// The revision, time and ids of a backup that merely seems older than the next one, whether
    /// their file times are trusted or not. Such backups can show past restores.
    pub fn facts_if_presumed_older(&self) -> Option<&BackupFacts> {
        match self {
            Self::LowerRevisionOfUnknownAge(facts) | Self::Earlier { facts, .. } => Some(facts),
            Self::Skipped(_)
            | Self::Unusable(_)
            | Self::NextToRevisionDrop { .. }
            | Self::PossiblyNewerThanChosen => None,
        }
    }
}

/// Why a file of the folder need not be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SkipCause {
    OtherCluster,
    FileOfOtherProgram,
    Unfinished,
    /// It is a broken link to a file that the folder has under another path.
    LinkToListedFile,
    /// The next backup follows a restore, and has at least its revision.
    BeforeRestore,
    OlderByTime,
}

/// Why the revision may have fallen between two backups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RevisionDropCause {
    /// The later one shows a restore.
    Restore,
    /// A copy may have mixed their times.
    UnreliableFileTimes,
    /// One member went back, and stood there at the latest backup.
    MemberRollback,
    Unknown,
}
