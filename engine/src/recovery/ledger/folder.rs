//! Describes the other files in a folder of backups from which the caller has chosen one.

use crate::input::inventory::Entry;
use crate::input::timelines::BackupFacts;

/// A file in a folder of backups that was not chosen for the recovery.
#[derive(Clone, Debug)]
pub struct UnchosenBackupFile {
    pub entry: Entry,
    pub why_not_chosen: WhyNotChosen,
}

/// Why a file was not chosen. Unless it is skipped, it is compared with the recovered data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WhyNotChosen {
    /// It need not be read.
    Skipped(SkipCause),
    /// It might have been chosen, but it is damaged or cannot be read.
    Unusable(BackupFacts),
    /// The revision drops between two backups, and it is the last backup on one side of that drop.
    NextToRevisionDrop { from: i64, to: i64, cause: RevisionDropCause },
    /// Its revision is lower than that of the next one, but copying may have changed their times.
    LowerRevisionOfUnknownAge(BackupFacts),
    /// The `next` backup has at least its revision, and shows no restore. But the revision may have
    /// fallen and caught up.
    Earlier {
        /// Describes this backup.
        facts: BackupFacts,
        next: Box<BackupFacts>,
    },
    /// It may be newer than the chosen backup.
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
    /// Its timestamp is older than that of the chosen backup.
    OlderByTime,
}

/// Why the revision may have fallen between two backups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RevisionDropCause {
    /// The later one shows a restore.
    Restore,
    /// Copying may have changed the times of the files, and thus their order.
    UnreliableFileTimes,
    /// One member sent both backups, and the later one has the lower revision.
    MemberRollback,
    Unknown,
}
