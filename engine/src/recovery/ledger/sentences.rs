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
    const SET_BACK: &str = "as after an empty start or on a machine that was set back";
    const WHICH_IS_WANTED: &str = "nothing shows which history you want";
    const WHICH_IS_LATER: &str = "the times of the files do not show which is the later one";
    let text: &str = match reason {
        NoEvidence => "nothing shows that the state has its writes",
        HasNoWrites => "it holds no write",
        Unreadable { error } => &format!("it cannot be read: {error}"),
        OtherHistory => "the state has another history",
        AbandonedByRestore => {
            "it is from before a restore, and the cluster has been backed up since"
        }
        Diverged(_) => "the members have diverged",
        DroppedByEarlierRecovery(inner) => {
            &format!("an earlier recovery went on without it ({})", explanation_of(inner))
        }

        BaseOfState => "the state begins with it",
        MadeByEntriesOfState => "the state has the entries that made it",
        ContainedThrough { later_db } => {
            &format!("{later_db} contains it, and the state contains that")
        }
        SharesRecords { records, creations } => &shared_records(*records, *creations),
        SourceOfRestore => "the entries since the restore lead from its keys to those of the state",
        DiffersOnlyByDamage => {
            "it differs only in records that a log or most other copies show to be damaged"
        }
        BeforeRestoredBackup => {
            "the state comes from a restore of a later backup, and no key contradicts it"
        }
        NewerThanState => "it is newer than the state",
        AfterRestoredRevision { revision } => {
            &format!("the state comes from a restore of revision {revision}")
        }
        ForksFrom { later_db } => &format!(
            "it has another history than {later_db}, and the state has compacted the revisions that would show its own"
        ),
        CompactedWithoutTrace => {
            "the state has compacted its revisions, and nothing that is left shows that both have one history"
        }
        CompactedAcrossRestore => {
            "a restore or a forced start may lie between it and the state, which has compacted the revisions that would show its last writes"
        }
        EntriesGiveOtherKeys => "with the entries since, these keys are not as the state has them",
        EntriesGiveOtherRevision { expected, found } => {
            &format!("the entries since lead to revision {expected}, but the state has {found}")
        }
        KeysVanished => "the state lacks these keys, and no entry deletes them",
        LeasesOrUsersAreNewer => "no later write of the state explains the difference",
        LeasesOrUsersDiffer => "these differ, and nothing shows that the state has the newer ones",
        RecordDiffersFromMostFiles { revision } => &format!(
            "the state has another record at revision {revision}, which is not settled: most files agree with it, but a backup has no vote"
        ),
        RecordDiffers { revision } => &format!(
            "the state has another record at revision {revision}, and nothing shows which of them is damaged"
        ),

        DamagedButCoveredByLog => {
            "the state has every entry of its member's log, and none of its pages has a later revision"
        }
        DamagedButEndsWithState => {
            "it is damaged, but it ends with the same entry as the state, and has no other records"
        }
        DamagedButEarlier => {
            "it is damaged, but its last record is intact, and the state goes on from there"
        }
        DamagedAndNewer => "it is damaged and newer than the state, and may have had more",
        DamagedWithOtherKeys => {
            "it is damaged, and has other keys than the state at the same revisions"
        }
        DamagedWithOtherValues => {
            "it is damaged, but nothing shows that the state's other values are the right ones"
        }
        DamagedWithUnknownEnd => "it is damaged, and nothing shows which write was its last",
        DamagedAndCompactedLater => {
            "it is damaged, but its last compaction shows a higher revision than the recovered data has"
        }

        EntriesContained(evidence) => log_evidence(*evidence),
        EntriesNotFound => "no entry and no row of revisions shows that the state has them",
        EntriesNotApplicable => "they cannot be applied to the state",
        EntriesDamaged => {
            "some of these entries are damaged or missing, and there may have been more"
        }
        NoEntryReadable => "it is damaged, and none of its entries can be read",
        BeginsAfterState => "it begins after the state ends, and no input has the entries between",
        ClientsSawHigherRevisions => "its clients saw higher revisions than the state has",
        OverruledByLaterLeader => "the leader of a later term overruled them",
        MissedByLaterLeader => {
            "the leader of a later term did not have them, and too few voters are here to tell whether they were acknowledged"
        }
        FollowedByRestore => "a restore has followed them, and nothing shows whether it kept them",
        AppliedToOtherHistory => "they were applied to a db of another history",
        AppliedToUnprovenBackup => {
            "a restore began this log, and no entry shows that it used this backup. If it did, say so by giving the bump of that restore"
        }
        AppliedToUnprovenDb => "they were applied, but nothing shows that they continue this db",
        MayBeAppliedTwice => {
            "the db has writes from after its consistent index, so the replay may have applied those entries twice"
        }
        OverriddenButContained => "a forced start overrode entries, but the state has their writes",
        OverriddenByForcedStart => {
            "a forced start overrode them, and they may have been acknowledged"
        }
        OverriddenAndCompacted => {
            "a forced start overrode them, and the state has compacted the revisions that would show whether its db had them"
        }
        SegmentContradictsDb => {
            "the db contradicts this segment, and may have lost writes. Do not move the segment away: copy the data dir, and give the segment its original name and place there"
        }

        DeltaOfContainedDb => "the state contains the db that it was applied to",
        LaterButNotApplied { cause } | NotApplied { cause } => cause,
        OtherEntryChosen => "another entry was chosen",
        OtherRunChosen => "the wanted point in time is in another run",
        NoBaseReadable => "none of its bases can be read",
        RevisionFallsInArchive { from, to } => {
            &format!("the revision in this archive falls from {from} to {to}, {SET_BACK}")
        }

        EmptyDirectory => "it is an empty directory",
        SetAside => "etcdsnap set it aside on request; to use it, give its path",
        SpecialFile => "it is a device, or a link to nothing new",
        UnreadableCompanion { error } => {
            &format!("it cannot be read ({error}), and is no data by its name")
        }
        HasNoRecordsOrEntries => "it has no records and no entries",
        NeedsUnpacking => "it is packed, and must be unpacked first",
        DeltaWithoutSnapshot => "it is a delta without its full snapshot",
        NothingReadable => "it looks like a db or a log, but nothing in it can be read",
        NestedTooDeeply => "it cannot be read: it lies in too many archives",

        Skipped(cause) => skip_cause(*cause),
        UnusableButPassed => {
            "it cannot be used, but the state has gone past the revision that it states"
        }
        UnusableButLogsComplete => {
            "it cannot be read as a backup, but the logs have every write up to the members' last"
        }
        UnusableAndLater => "it should be a later backup, but nothing in it can be read",
        EarlierBackup { is_sampled: true } => {
            "it was not compared in full, because a later backup has at least its revision"
        }
        EarlierBackup { is_sampled: false } => {
            "it was not compared at all, because a later backup has at least its revision"
        }
        OlderByRevision(inner) => {
            &format!("it is taken for older by its revision alone; {}", explanation_of(inner))
        }
        LaterBackupsHaveOtherHistory => {
            &format!("the later backups have another history, {SET_BACK}, and {WHICH_IS_WANTED}")
        }
        UnorderedWithOtherHistory => {
            &format!("it has another history than the state, and {WHICH_IS_LATER}")
        }
        UnorderedAfterRestore => &format!(
            "it may be from after a restore that the state does not show, and {WHICH_IS_LATER}"
        ),
        RevisionFallsInFolder { from, to } => &format!(
            "the revision in this folder falls from {from} to {to}, {SET_BACK}, and {WHICH_IS_WANTED}"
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
    format!("the state shares {shared} with it, and no key contradicts it")
}

/// Says what shows that the state has the entries of a log.
fn log_evidence(evidence: LogEvidence) -> &'static str {
    match evidence {
        LogEvidence::SameEntries => "a log that the state has applied has the same entries",
        LogEvidence::MemberRemoved => "its cluster has removed this member, and has gone on since",
        LogEvidence::WritesAreRevisions => {
            "its last writes are revisions of the state, in their order"
        }
        LogEvidence::SegmentRepaired => {
            "its member repaired this segment, kept the entries before the tear, and has gone on since"
        }
        LogEvidence::DbContained => "the state contains the db that applied them",
        LogEvidence::Applied => "the state has applied its entries",
        LogEvidence::RestoredFromItsEnd => {
            "the state was restored from the revision at which it ends"
        }
    }
}

/// Says why a file in a folder of backups was not read.
fn skip_cause(cause: SkipCause) -> &'static str {
    match cause {
        SkipCause::OtherCluster => "it is a backup of another cluster",
        SkipCause::OtherProgram => "it is a file of another program",
        SkipCause::Unfinished => "it is unfinished",
        SkipCause::LinkToListedFile => {
            "it is a broken link, and the file that it names is in this folder"
        }
        SkipCause::BeforeRestore => {
            "it was not read, because the next backup follows a restore and has at least its revision"
        }
        SkipCause::OlderByTime => "it was not compared, because it is older by its time",
    }
}

impl LedgerLine {
    /// Names the part, its writes and the reason.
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
            format!("the {} of {path}", self.part)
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
            let word = if self.writes.is_some() { "to" } else { "with" };
            text += &format!(", {word} {}", changed.join(", "));
        }
        format!("{text}: {}", self.reason)
    }
}
