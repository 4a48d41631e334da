//! The words of the ledger. Nothing is decided here, and only `line` uses this file.

use super::{
    folder::SkipCause,
    line::{LedgerLine, Part},
    reason::{LogEvidence, Reason},
};
use crate::base::finding::{counted, first_of};

/// The clause that explains `reason` to a user. In it, "it" or "they" stands for the part of the input.
pub(super) fn explanation_of(reason: &Reason) -> String {
    use Reason::*;
    const SET_BACK: &str = "as happens when etcd starts empty or a machine is rolled back";
    const WHICH_IS_WANTED: &str = "it is unknown which timeline you want";
    const WHICH_IS_LATER: &str = "the file timestamps do not show which one is later";
    let text: &str = match reason {
        NoEvidence => "there is no evidence that the recovered data contains its writes",
        HasNoWrites => "it contains no writes",
        Unreadable { error } => &format!("it cannot be read: {error}"),
        OtherHistory => "the recovered data is on a diverged timeline",
        AbandonedByRestore => {
            "it is from before a restore, and the cluster has been backed up since"
        }
        Diverged(_) => "the members have diverged",
        DroppedByEarlierRecovery(inner) => {
            &format!("an earlier recovery already left it out ({})", explanation_of(inner))
        }

        BaseOfState => "the recovered data is based on it",
        MadeByEntriesOfState => "the recovered data contains the WAL entries that produced it",
        ContainedThrough { later_db } => &format!(
            "{later_db} contains its writes, and the recovered data contains those of {later_db}"
        ),
        SharesRecords { records, creations } => &shared_records(*records, *creations),
        SourceOfRestore => {
            "applying the WAL entries since the restore to its keys gives the keys of the recovered data"
        }
        DiffersOnlyByDamage => {
            "it differs only in records that a WAL or most other copies show to be damaged"
        }
        BeforeRestoredBackup => {
            "the recovered data comes from a restore of a later backup, and no key contradicts that"
        }
        NewerThanState => "it is newer than the recovered data",
        AfterRestoredRevision { revision } => {
            &format!("the recovered data comes from a restore of revision {revision}")
        }
        ForksFrom { later_db } => &format!(
            "it has diverged from {later_db}, and the revisions that would show the timeline of the recovered data were compacted"
        ),
        CompactedWithoutTrace => {
            "its revisions were compacted in the recovered data, so there is no evidence left that both are on the same timeline"
        }
        CompactedAcrossRestore => {
            "the cluster may later have been restored or started with force-new-cluster, and the revisions that would show its last writes were compacted in the recovered data"
        }
        EntriesGiveOtherKeys => {
            "after the later WAL entries are applied to it, these keys differ from the recovered data"
        }
        EntriesGiveOtherRevision { expected, found } => &format!(
            "applying the later WAL entries to it leads to revision {expected}, but the recovered data has revision {found}"
        ),
        KeysVanished => {
            "these keys are missing from the recovered data, and no WAL entry deletes them"
        }
        LeasesOrUsersAreNewer => {
            "these differ from the recovered data, and no later write explains the difference"
        }
        LeasesOrUsersDiffer => {
            "these differ from the recovered data, and there is no evidence that the recovered data has the newer ones"
        }
        RecordDiffersFromMostFiles { revision } => &format!(
            "the recovered data has a different record at revision {revision}. Most files agree with the recovered data, but that is not conclusive, because backups do not count towards a quorum"
        ),
        RecordDiffers { revision } => &format!(
            "the recovered data has a different record at revision {revision}, and it is unknown which of the two is damaged"
        ),

        DamagedButCoveredByLog => {
            "the recovered data contains every entry of this member's WAL, and no page of this db has a later revision"
        }
        DamagedButEndsWithState => {
            "it is damaged, but it ends with the same WAL entry as the recovered data, and has no other records"
        }
        DamagedButEarlier => {
            "it is damaged, but its last record is intact, and the recovered data continues from there"
        }
        DamagedAndNewer => {
            "it is damaged and newer than the recovered data, and may have contained more writes"
        }
        DamagedWithOtherKeys => {
            "it is damaged, and has different keys than the recovered data at the same revisions"
        }
        DamagedWithOtherValues => {
            "it is damaged and has different values than the recovered data, and there is no evidence that the recovered values are the correct ones"
        }
        DamagedWithUnknownEnd => "it is damaged, so its last write is unknown",
        DamagedAndCompactedLater => {
            "it is damaged, but its last compaction shows a higher revision than the recovered data has"
        }

        EntriesContained(evidence) => log_evidence(*evidence),
        EntriesNotFound => {
            "neither a WAL entry nor a sequence of revisions shows that the recovered data contains them"
        }
        EntriesNotApplicable => "they cannot be applied to the recovered data",
        EntriesDamaged => {
            "some of these entries are damaged or missing, and there may have been more"
        }
        NoEntryReadable => "it is damaged, and none of its entries can be read",
        BeginsAfterState => {
            "it begins after the recovered data ends, and no input contains the entries in between"
        }
        ClientsSawHigherRevisions => "its clients saw higher revisions than the recovered data has",
        OverruledByLaterLeader => "the leader of a later term overruled them",
        MissedByLaterLeader => {
            "the leader of a later term did not have them, and the inputs include too few voting members to tell whether they were acknowledged"
        }
        FollowedByRestore => {
            "the cluster was restored after them, and it is unknown whether the restore kept them"
        }
        AppliedToOtherHistory => "they were applied to a db from a diverged timeline",
        AppliedToUnprovenBackup => {
            "this WAL begins with a restore, but no entry shows that the restore used this backup. If it did, pass the revision bump of that restore"
        }
        AppliedToUnprovenDb => {
            "they were applied, but there is no evidence that they continue this db"
        }
        MayBeAppliedTwice => {
            "the db has writes from after its consistent index, so the replay may have applied those entries twice"
        }
        OverriddenButContained => {
            "starting etcd with force-new-cluster discarded some entries, but the recovered data contains their writes"
        }
        OverriddenByForcedStart => {
            "starting etcd with force-new-cluster discarded these entries, and they may have been acknowledged"
        }
        OverriddenAndCompacted => {
            "starting etcd with force-new-cluster discarded these entries, and the revisions that would show whether the db had them were compacted in the recovered data"
        }
        SegmentContradictsDb => {
            "the db contradicts this WAL segment, and may have lost writes. Do not move the segment away. Copy the data dir, and restore \
             the segment's original name and location in the copy"
        }

        DeltaOfContainedDb => "the recovered data contains the db that it was applied to",
        LaterButNotApplied { cause } | NotApplied { cause } => cause,
        OtherEntryChosen => "another backup in the same file was chosen",
        OtherRunChosen => "the requested point in time is in another archiver run",
        NoBaseReadable => "none of its base snapshots can be read",
        RevisionFallsInArchive { from, to } => &format!(
            "the revision in this continuous archive went backwards from {from} to {to}, {SET_BACK}"
        ),

        EmptyDirectory => "it is an empty directory",
        SetAside => "etcdsnap moved it away on request. To use it, pass its path",
        SpecialFile => {
            "it is a device or another special file, or a link to something that is already listed"
        }
        UnreadableCompanion { error } => {
            &format!("it cannot be read ({error}), but its name suggests that it is not etcd data")
        }
        HasNoRecordsOrEntries => "it contains no records and no WAL entries",
        NeedsUnpacking => "it is in a format that must be unpacked first",
        DeltaWithoutSnapshot => "it is a delta without its full snapshot",
        NothingReadable => "it looks like a db or a WAL, but nothing in it can be read",
        NestedTooDeeply => "it cannot be read: it is nested in too many tar or zip files",

        Skipped(cause) => skip_cause(*cause),
        UnusableButPassed => {
            "it cannot be used, but the recovered data has gone past the revision that it claims to have"
        }
        UnusableButLogsComplete => {
            "it cannot be read as a backup, but the WALs contain every write up to the members' last one"
        }
        UnusableAndLater => "it seems to be a later backup, but nothing in it can be read",
        EarlierBackup { is_sampled: true } => {
            "it was not compared in full, because a later backup has the same or a higher revision"
        }
        EarlierBackup { is_sampled: false } => {
            "it was not compared at all, because a later backup has the same or a higher revision"
        }
        OlderByRevision(inner) => &format!(
            "it is assumed to be older, only because of its revision ({})",
            explanation_of(inner)
        ),
        LaterBackupsHaveOtherHistory => &format!(
            "the later backups are on a diverged timeline, {SET_BACK}, and {WHICH_IS_WANTED}"
        ),
        UnorderedWithOtherHistory => {
            &format!("it has diverged from the recovered data, and {WHICH_IS_LATER}")
        }
        UnorderedAfterRestore => &format!(
            "it may be from after a restore that the recovered data does not show, and {WHICH_IS_LATER}"
        ),
        RevisionFallsInFolder { from, to } => &format!(
            "the revision in this directory went backwards from {from} to {to}, {SET_BACK}, and {WHICH_IS_WANTED}"
        ),
    };
    text.to_owned()
}

/// Says that a db has so many `records` in common with the state, and so many more keys with the same `create_revision`.
fn shared_records(records: u64, creations: u64) -> String {
    let mut shared = counted(records, "record", "records");
    if creations > 0 {
        shared += &format!(" and the creation of {}", counted(creations, "more key", "more keys"));
    }
    format!("the recovered data shares {shared} with it, and no key contradicts it")
}

/// Says what shows that the state has the entries of a log.
fn log_evidence(evidence: LogEvidence) -> &'static str {
    match evidence {
        LogEvidence::SameEntries => {
            "the same entries were applied to the recovered data from another WAL"
        }
        LogEvidence::MemberRemoved => {
            "the cluster removed this member, and has continued without it"
        }
        LogEvidence::WritesAreRevisions => {
            "its last writes are in the recovered data, in the same order"
        }
        LogEvidence::SegmentRepaired => {
            "its member repaired this segment, kept the entries before the torn write, and has continued since"
        }
        LogEvidence::DbContained => {
            "the recovered data contains the db that these entries were applied to"
        }
        LogEvidence::Applied => "its entries were applied to the recovered data",
        LogEvidence::RestoredFromItsEnd => {
            "the recovered data comes from a restore of the revision at which this WAL ends"
        }
    }
}

/// Says why a file in a folder of backups was not read.
fn skip_cause(cause: SkipCause) -> &'static str {
    match cause {
        SkipCause::OtherCluster => "it is a backup of another cluster",
        SkipCause::OtherProgram => "it belongs to another program",
        SkipCause::Unfinished => "it is unfinished",
        SkipCause::LinkToListedFile => {
            "it is a broken link, and the file that it points to is in this directory"
        }
        SkipCause::BeforeRestore => {
            "it was not read, because the next backup follows a restore and has the same or a higher revision"
        }
        SkipCause::OlderByTime => {
            "it was not compared, because its timestamp shows that it is older"
        }
    }
}

impl LedgerLine {
    /// Describes this result for a user: the db, WAL or file, the writes and keys that the recovered state may lack, and the reason. For
    /// example: `2 writes in entries 7 to 8 of PATH, affecting 1 key (a): REASON`.
    pub fn in_words(&self) -> String {
        let range = |singular: &str, plural: &str, from: u64, to: u64| {
            if from == to {
                format!("{singular} {from}")
            } else {
                format!("{plural} {from} to {to}")
            }
        };
        let path = &self.path;
        let mut text = if let Some((from, to)) = self.entries {
            format!("{} of {path}", range("entry", "entries", from, to))
        } else if let Some((from, to)) = self.revisions {
            let revisions = range("revision", "revisions", from.unsigned_abs(), to.unsigned_abs());
            format!("{revisions} of {path}")
        } else if self.kind == Part::File {
            path.clone()
        } else {
            let part = match self.kind {
                Part::Log => "WAL",
                Part::DbAndLog => "db and WAL",
                Part::History => "timeline",
                _ => self.part,
            };
            format!("the {part} of {path}")
        };
        if let Some(writes @ 1..) = self.writes {
            text = format!("{} in {text}", counted(writes, "write", "writes"));
        }
        let mut changed = Vec::new();
        if let Some(count @ 1..) = self.keys_written {
            let keys = Vec::from_iter(self.keys.iter().map(|key| key.0.escape_ascii().to_string()));
            changed.push(format!("{} ({})", counted(count, "key", "keys"), first_of(count, &keys)));
        }
        changed.extend(self.others.iter().cloned());
        if !changed.is_empty() {
            text += &format!(", affecting {}", changed.join(", "));
        }
        format!("{text}: {}", self.reason)
    }
}
