//! The messages of the reports. Nothing is decided here, and only `line` uses this file.

use super::{
    folder::SkipCause,
    line::{LedgerLine, LedgerPart, MAX_LISTED},
    reason::{LossCheckOutcome, WalEvidence},
};
use crate::base::finding::{counted, describe_range, join_first_of_total};

/// The text that tells a user why the recovered data has, lacks or may lack the writes of one db,
/// WAL or other file. It is printed after the path of that file, to which "it" and "this db" refer.
pub(super) fn explanation_of(reason: &LossCheckOutcome) -> String {
    use LossCheckOutcome::*;
    const SET_BACK: &str =
        "which can happen when etcd starts with no data or a machine is rolled back";
    const WHICH_IS_WANTED: &str = "etcdsnap cannot determine which timeline you want";
    const WHICH_IS_LATER: &str = "the order cannot be determined from the file timestamps";
    let text: &str = match reason {
        NoEvidence => {
            "there is no evidence that the recovered data contains the writes from this input"
        }
        HasNoWrites => "it contains no writes",
        Unreadable { error } => &format!("it cannot be read: {error}"),
        DivergedTimeline => "the recovered data is on a diverged timeline",
        SupersededByDeliberateRestore => {
            "this data predates a restore of the cluster, which discarded any later writes"
        }
        CausedByDivergedMembers(_) => "the members have diverged",
        DroppedByEarlierRecovery(inner) => {
            &format!("an earlier recovery already omitted this data ({})", explanation_of(inner))
        }

        BaseOfRecoveredData => "the recovered data is based on this db",
        ProducedByRecoveredEntries => {
            "the recovered data contains the WAL entries that produced this db"
        }
        RecoveredViaLaterDb { later_db } => &format!(
            "this db's writes are included in {later_db}, and all writes in {later_db} are included in the recovered data"
        ),
        SharesRecords { records, creations } => &describe_shared_records(*records, *creations),
        SourceOfRestore => {
            "applying the post-restore WAL entries to this db produces the same keys as in the recovered data"
        }
        DiffersOnlyByDamage => {
            "this db differs from the recovered data only in damaged records. A WAL or a majority of the other copies confirms the damage"
        }
        BeforeRestoredBackup => {
            "the recovered data was restored from a later backup, and no conflicting keys were found"
        }
        MayBeDiscardedByEarlierRestore => {
            "the recovered data was restored from a later backup, and no conflicting keys were found. However, it has compacted the last revisions in these files, so etcdsnap cannot rule out that an earlier restore discarded those writes"
        }
        NewerThanRecoveredData => "this db is newer than the recovered data",
        AfterRestoredRevision { revision } => &format!(
            "the recovered data comes from a cluster that was restored at revision {revision}"
        ),
        DivergesFromLaterDb { later_db } => &format!(
            "this db has diverged from {later_db}, and the timeline of the recovered data cannot be determined because the relevant revisions were compacted"
        ),
        EvidenceCompactedAway => {
            "cannot confirm that this db is on the same timeline as the recovered data, because the relevant revisions were compacted"
        }
        EvidenceCompactedAcrossRestore => {
            "cannot confirm that the recovered data contains this db's last writes, because those revisions were compacted. The cluster may have been restored or started with force-new-cluster since those writes"
        }
        EntriesGiveOtherKeys => {
            "these keys differ from the recovered data after the later WAL entries are applied to this db"
        }
        EntriesGiveOtherRevision { expected, found } => &format!(
            "applying the later WAL entries to this db results in revision {expected}, but the recovered data is at revision {found}"
        ),
        KeysVanished => {
            "these keys are missing from the recovered data, and no WAL entry deletes them"
        }
        LeaseOrAuthChangesLost => {
            "these records differ from the recovered data, and no later write explains the difference"
        }
        LeasesOrUsersDiffer => {
            "these records differ from the recovered data, and there is no evidence that the recovered versions are newer"
        }
        RecordDiffersFromMostFiles { revision } => &format!(
            "the recovered data has a different record at revision {revision}. Most files agree with the recovered data, but that is not conclusive, because backups do not count towards a quorum"
        ),
        RecordDiffers { revision } => &format!(
            "the recovered data has a different record at revision {revision}, and etcdsnap cannot determine which record is damaged"
        ),

        DamagedButCoveredByWal => {
            "the recovered data contains every entry of this member's WAL, and no page of this db has a later revision"
        }
        DamagedButEndsAtSameEntry => {
            "this db is damaged, but it ends at the same WAL entry as the recovered data and contains no other records"
        }
        DamagedButEarlier => {
            "this db is damaged, but its last record is intact and the recovered data continues from that record"
        }
        SalvagedAndNotNewer => {
            "this db was salvaged, and has no later records than the recovered data"
        }
        DamagedAndNewer => {
            "this damaged db is newer than the recovered data and may have contained more writes"
        }
        DamagedWithConflictingKeys => {
            "this db is damaged, and its keys differ from the recovered data at the same revisions"
        }
        DamagedWithConflictingValues => {
            "the values in this damaged db differ from the recovered data, and there is no evidence that the recovered values are correct"
        }
        DamagedWithUnknownEnd => "this db is damaged, so its last write cannot be determined",
        DamagedAndCompactedLater => {
            "this db is damaged, but its last compaction revision exceeds the revision of the recovered data"
        }

        EntriesRecovered(evidence) => describe_wal_evidence(*evidence),
        EntriesNotFound => {
            "cannot confirm from the WALs or the revision history that the recovered data contains these entries"
        }
        EntriesBeyondRecoveredData => "these entries cannot be applied to the recovered data",
        EntriesDamaged => {
            "some of these entries are damaged or missing, and there may have been more"
        }
        NoEntryReadable => "this WAL is damaged, and none of its entries can be read",
        BeginsAfterRecoveredData => {
            "this WAL begins after the recovered data ends, and no input contains the entries in between"
        }
        ClientsSawHigherRevisions => {
            "this member's clients saw revisions higher than any in the recovered data"
        }
        OverruledByLaterLeader => "these entries were superseded by the leader of a later term",
        MaybeAcknowledgedButMissedByLaterLeader => {
            "the leader of a later term did not have these entries, and the inputs include too few voters to determine whether the entries were acknowledged"
        }
        FollowedByRestore => {
            "these entries were written before the cluster was restored, so they may be missing from the restored data"
        }
        AppliedToDivergedTimeline => "these entries were applied to a db from a diverged timeline",
        AppliedToUnprovenBackup => {
            "this WAL was created by a restore, but no entry confirms that the cluster was restored from this backup. If you restored from this backup, specify the revision bump that was used"
        }
        AppliedToUnprovenDb => {
            "etcdsnap applied these WAL entries to the db but cannot confirm that they continue that db's history"
        }
        MayBeAppliedTwice => {
            "the db contains writes beyond its consistent index, so the replay may have applied those entries twice"
        }
        DiscardedButRecovered => {
            "starting etcd with force-new-cluster discarded some entries, but the recovered data contains their writes"
        }
        DiscardedByForceNewCluster => {
            "starting etcd with force-new-cluster discarded these entries, which may have been acknowledged"
        }
        DiscardedAndCompacted => {
            "starting etcd with force-new-cluster discarded these entries. The relevant revisions were compacted in the recovered data, so etcdsnap cannot determine whether the db contained them"
        }
        SegmentContradictsDb => {
            "the db contradicts this WAL segment and may have lost writes. Do not move the segment away. Copy the data dir, then \
             restore the segment's original name and location in the copy"
        }

        DeltaSnapshotInRecoveredData => {
            "the recovered data contains the db that this delta was applied to"
        }
        LaterButNotApplied { cause } | NotApplied { cause } => cause,
        UserChoseOtherBackup => {
            "this file contains several backups, and a different one was selected"
        }
        UserChoseOtherArchiverRun => {
            "the requested point in time was recorded by another archiver run"
        }
        NoBaseSnapshotReadable => "none of the base snapshots in this archiver run can be read",
        RevisionDropsInArchive { from, to } => &format!(
            "the revision in this continuous archive went backwards from {from} to {to}, {SET_BACK}"
        ),

        EmptyDirectory => "it is an empty directory",
        MovedAsideAtUserRequest => {
            "etcdsnap moved this item at a user's request. To use it, specify its path"
        }
        SpecialFile => {
            "this path is a device, another special file, or a link to a path that is already listed"
        }
        UnreadableSidecarFile { error } => &format!(
            "this path cannot be read ({error}), but its name suggests that it is not etcd data"
        ),
        HasNoRecordsOrEntries => "this file contains no records or WAL entries",
        NeedsUnpacking => "this file must be unpacked first",
        DeltaWithoutSnapshot => "this file is a delta whose full snapshot is missing",
        NothingReadable => "this file appears to be a db or a WAL, but nothing in it can be read",
        NestedTooDeeply => {
            "this file cannot be read because it is nested in too many tar or zip files"
        }

        Skipped(cause) => describe_skip_cause(*cause),
        UnusableButSuperseded => {
            "this backup is unusable, but the recovered data is already past the backup's stated revision"
        }
        UnusableButWalsComplete => {
            "this file cannot be read as a backup, but the WALs are complete up to the members' last write"
        }
        UnusableAndLater => "this file appears to be a later backup, but nothing in it can be read",
        EarlierBackup { is_sampled: true } => {
            "this backup was only partially compared because a later backup has the same or a higher revision"
        }
        EarlierBackup { is_sampled: false } => {
            "this backup was not compared because a later backup has the same or a higher revision"
        }
        AssumedOlderByRevision(inner) => &format!(
            "this backup is assumed to be older based only on its revision ({})",
            explanation_of(inner)
        ),
        LaterBackupsHaveDiverged => {
            &format!("the later backups are on a diverged timeline, {SET_BACK}. {WHICH_IS_WANTED}")
        }
        DivergedBackupOfUnknownAge => {
            &format!("this backup has diverged from the recovered data, and {WHICH_IS_LATER}")
        }
        BackupMayFollowLaterRestore => &format!(
            "this backup may postdate a restore that is not reflected in the recovered data, and {WHICH_IS_LATER}"
        ),
        RevisionDropsInDirectory { from, to } => &format!(
            "the revision in this directory went backwards from {from} to {to}, {SET_BACK}. {WHICH_IS_WANTED}"
        ),
    };
    text.to_owned()
}

/// Says that a db has so many `records` in common with the recovered data, and so many more keys
/// with the same `create_revision`.
fn describe_shared_records(records: u64, creations: u64) -> String {
    let mut shared = counted(records, "record", "records");
    if creations > 0 {
        shared += &format!(" and the creation of {}", counted(creations, "more key", "more keys"));
    }
    format!("the recovered data shares {shared} with this db, and no keys conflict")
}

fn describe_wal_evidence(evidence: WalEvidence) -> &'static str {
    match evidence {
        WalEvidence::SameEntries => {
            "the same entries were applied to the recovered data from another WAL"
        }
        WalEvidence::MemberRemoved => {
            "this member was removed, and the cluster continued without it"
        }
        WalEvidence::LastWritesMatchRecoveredRevisions => {
            "this WAL's last writes appear in the recovered data in the same order"
        }
        WalEvidence::SegmentRepaired => {
            "the member repaired this segment, kept the entries before the torn write, and continued running"
        }
        WalEvidence::AppliedToDbInRecoveredData => {
            "the recovered data contains the db that these entries were applied to"
        }
        WalEvidence::Applied => "the entries in this WAL were applied to the recovered data",
        WalEvidence::RestoredAndOverwritten => {
            "the recovered data comes from a restore of this cluster, and contains each write in this WAL or a later change of its key"
        }
        WalEvidence::AppliedToDbBeforeRestoredBackup => {
            "the recovered data was restored from a backup that is later than these entries"
        }
        WalEvidence::RestoredFromItsEnd => {
            "the recovered data comes from a cluster that was restored to the last revision in this WAL"
        }
    }
}

fn describe_skip_cause(cause: SkipCause) -> &'static str {
    match cause {
        SkipCause::OtherCluster => "this backup belongs to another cluster",
        SkipCause::FileOfOtherProgram => "it belongs to another program",
        SkipCause::Unfinished => "it is unfinished",
        SkipCause::LinkToListedFile => {
            "this link is broken, but its target file is in this directory"
        }
        SkipCause::BeforeRestore => {
            "this backup was not read because the next backup was taken after a restore and has the same or a higher revision"
        }
        SkipCause::OlderByTime => "this backup was not compared because it has an older timestamp",
    }
}

impl LedgerLine {
    /// Describes this result for a user: the db, WAL or file, the writes and keys that the
    /// recovered data may lack, and the reason. For example: `2 writes in entries 7 to 8 of PATH,
    /// affecting 1 key (a): REASON`.
    pub fn in_words(&self) -> String {
        let mut text = self.describe_location();
        if let Some(writes @ 1..) = self.writes {
            text = format!("{} in {text}", counted(writes, "write", "writes"));
        }

        let affected = self.describe_affected_data();
        if !affected.is_empty() {
            text += &format!(", affecting {}", affected.join(", "));
        }

        format!("{text}: {}", self.reason)
    }

    /// Names the entries or the revisions that this report is about, or else the whole part.
    fn describe_location(&self) -> String {
        let path = &self.path;
        if let Some((first, last)) = self.entries {
            return format!("{} of {path}", describe_range("entry", "entries", first, last));
        }
        if let Some((first, last)) = self.revisions {
            let revisions =
                describe_range("revision", "revisions", first.unsigned_abs(), last.unsigned_abs());
            return format!("{revisions} of {path}");
        }

        let part_name = match self.part {
            LedgerPart::File => return path.clone(),
            LedgerPart::Wal => "WAL",
            LedgerPart::DbAndWal => "db and WAL",
            LedgerPart::ArchivedTimeline => "timeline",
            LedgerPart::Db | LedgerPart::Delta => self.part.as_str(),
        };
        format!("the {part_name} of {path}")
    }

    /// Lists the keys, leases, users and roles that the missing writes affect.
    fn describe_affected_data(&self) -> Vec<String> {
        let mut affected = Vec::new();
        if let Some(key_count @ 1..) = self.keys_written {
            let listed_keys =
                Vec::from_iter(self.keys.iter().map(|key| key.0.escape_ascii().to_string()));
            affected.push(format!(
                "{} ({})",
                counted(key_count, "key", "keys"),
                join_first_of_total(key_count, &listed_keys)
            ));
        }

        let leases_and_auth = &self.others;
        affected.extend(leases_and_auth.iter().cloned());
        if leases_and_auth.len() >= MAX_LISTED {
            affected.push("and possibly more".to_owned());
        }
        affected
    }
}
