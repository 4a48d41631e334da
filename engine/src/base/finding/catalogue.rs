//! The catalogue of findings: for each kind its code, what it means and what to do.
//!
//! Entries are sorted by code. That is also the order in which findings at the same place are listed.

use super::{action::Action, area::Area, severity::Severity};

/// One entry of the catalogue: everything that is known about one kind of finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// What was found, in one line.
    pub summary: &'static str,
    /// What the finding is about: the file, its pages, its records and so on.
    pub area: Area,
    /// The severities that findings of this kind can have, the worst first.
    pub severities: &'static [Severity],
    /// An explanation for users: what is wrong, and whether data is lost.
    pub meaning: &'static str,
    /// What to do.
    pub advice: &'static str,
    /// Commands that help.
    pub actions: &'static [Action],
}

macro_rules! catalogue {
    ($(
        $(#[doc = $summary:literal])+
        $code:ident($text:literal, $area:ident, [$($severity:ident),+],
            $meaning:literal,
            $advice:literal, [$($action:ident),*]),
    )+) => {
        /// The kind of a finding: a stable word for scripts, such as `multiple-references`.
        ///
        /// Codes are ordered by that word. [`Code::entry`] explains a code.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum Code {
            $($(#[doc = $summary])+ $code,)+
        }

        impl Code {
            /// Every code, sorted by its word.
            pub const ALL: &'static [Code] = &super::code::sorted([$(Code::$code,)+]);

            /// The stable word for scripts.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Code::$code => $text,)+
                }
            }

            /// The catalogue entry of this code.
            pub fn entry(self) -> Entry {
                match self {
                    $(Code::$code => Entry {
                        summary: concat!($($summary,)+).trim_ascii(),
                        area: Area::$area,
                        severities: &[$(Severity::$severity,)+],
                        meaning: $meaning,
                        advice: $advice,
                        actions: &[$(Action::$action,)*],
                    },)+
                }
            }
        }
    };
}

// A new code goes last, so that the released ones keep their numbers.
catalogue! {
    /// One of etcd's alarms is active.
    Alarm("alarm", Records, [Warning],
        "The file contains an active NOSPACE or CORRUPT alarm. No data is lost, but a cluster with this alarm refuses requests, even after a restore.",
        "Find out why the alarm was raised, and fix the cause. Then disarm the alarm, or restore without alarms.", [DisarmAlarms, RestoreWithoutAlarms]),
    /// The freelist contains a page twice.
    AlreadyFreed("already-freed", Pages, [Damage],
        "The freelist is the list of free pages in the db, and it contains the same page twice. No key is lost yet, but etcd could use that page for two different writes and destroy data.",
        "Do not start etcd on this file. Salvage it instead, which writes a new file that has every key and no freelist.", [Check, Salvage]),
    /// A compressed file is truncated, or cannot be fully decompressed.
    ArchiveCut("archive-cut", Snapshot, [Damage],
        "A copy or an upload was interrupted, or the compressed data was changed. All data after the point of damage is lost.",
        "Copy the file from its source again, or use another backup. If you can do neither, salvage the part that is left.", [Salvage]),
    /// Authentication is enabled in the restored data.
    AuthEnabled("auth-enabled", Restore, [Warning],
        "Clients of the restored cluster need the same user names and passwords as in the old cluster. No data is lost.",
        "Before clients connect, make sure that you know the password of a user who has the root role.", [ShowUsers]),
    /// The WAL of this member is behind that of another member.
    Behind("behind", Cluster, [Note],
        "Another member that you passed has raft entries that this member does not have. This is normal if the member was slow, or stopped earlier than the others. No data is lost as long as you keep the files of the other members.",
        "Recover from the most up-to-date member. Only start the lagging member if these are its newest files and the running members have quorum. It will then catch up.", [DiagnoseAll]),
    /// The snapshot has extra bytes after its SHA-256 checksum.
    BehindDigest("behind-digest", Snapshot, [Note],
        "The snapshot is complete, but bytes were appended to it, for example when it was copied to a block device or a tape. No data is lost, but etcdutl refuses the file as it is.",
        "If etcdutl has to read the snapshot, save it to a new file, which drops the extra bytes.", [Save]),
    /// The file was written on a big-endian machine.
    BigEndian("big-endian", Pages, [Damage],
        "bbolt files use the byte order of the machine that wrote them, and this file comes from an s390x or ppc64 machine. It may be intact, but only a big-endian machine can read it.",
        "Take a snapshot on a machine with the same architecture, or copy the keys from an etcd that runs on such a machine.", [SnapshotFromServer]),
    /// etcd marked a file as broken.
    BrokenFile("broken-file", Member, [Note],
        "etcd could not use a file, so it renamed the file and continued without it.",
        "Keep the file until you know that the member is healthy. Then remove it.", []),
    /// A bucket cannot be read.
    Bucket("bucket", Pages, [Damage],
        "The db should have a bucket at this location, but the bytes are incomplete or are not a bucket. The records in that bucket cannot be read.",
        "Run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose. If this file is all you have, salvage what can still be read from it.", [Diagnose, Verify, Salvage]),
    /// A bucket that etcd needs is missing.
    BucketMissing("bucket-missing", Records, [Damage, Note],
        "If this is reported as damage, the db contains records, but the bucket for the keys or the bucket for etcd's metadata is missing. Either the file is not an etcd db, or parts of it are lost. If this is reported as a note, etcd creates the missing bucket when it starts, and no data is lost.",
        "If this is reported as a note, no action is needed. Otherwise, run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose.", [Diagnose, Verify]),
    /// An earlier restore bumped the revision.
    BumpedRevision("bumped-revision", History, [Note],
        "This record is empty on purpose. An earlier restore wrote it to raise the revision, so that clients would notice the restore. No data is lost.",
        "No action is needed.", []),
    /// A chunk of a compressed snapshot does not match its checksum.
    ChunkDamaged("chunk-damaged", Snapshot, [Damage],
        "The file was changed after it was saved. The finding lists the lost pages and the current keys that were stored on them. The other keys can still be read.",
        "Copy the file from its source again, or use another backup. If you can do neither, salvage the keys on the other pages.", [Salvage]),
    /// The WAL contains passwords in clear text.
    ClearPasswords("clear-passwords", Member, [Note],
        "etcd 3.4 wrote the passwords of new users to its WAL in clear text. No data is lost, but anyone who can read these files can read the passwords.",
        "Restrict access to the files and their copies, and change the passwords of these users.", [ShowUsers]),
    /// Clocks in the cluster are wrong.
    ClockSkew("clock-skew", History, [Warning],
        "The timestamps in the file contradict each other or are impossible. Either someone set a clock back, or the clocks of the machines differ. The keys are intact, but it is less certain when they were written.",
        "Synchronise the clocks of all nodes. A wrong clock makes certificates and leases expire too early or too late.", [Info]),
    /// The last stored revision is lower than the compacted revision.
    CompactedEnd("compacted-end", History, [Note],
        "The last changes were deletions, and a compaction removed their records. This is normal, and no data is lost.",
        "No action is needed.", []),
    /// The two records of the compacted revision contradict each other.
    CompactionMarks("compaction-marks", Records, [Damage],
        "The db has two records that store the compaction revision. They contradict each other, or one of them has a value that etcd never writes. The keys may be intact, but something has changed this file.",
        "Run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose. If this file is all you have, salvage it, and check that the result contains the data that you expect.", [Diagnose, Verify, Salvage]),
    /// A compaction was started but not finished.
    CompactionPending("compaction-pending", Records, [Note],
        "etcd stopped while it was compacting the history. No data is lost, and etcd finishes the compaction when it starts.",
        "No action is needed.", []),
    /// The member list in the db differs from raft's conf state in the db.
    ConfState("conf-state", Records, [Note],
        "The db stores the members twice, in its member list and in raft's conf state, and the two differ. This is normal after a restore, and etcd uses the membership in its WAL. No data is lost.",
        "After a restore, no action is needed. Otherwise, check that the members are the ones that you expect.", [ShowMembers]),
    /// The db says that no raft entry was ever applied to it.
    ConsistentIndex("consistent-index", Records, [Warning],
        "The consistent index, which records the last raft entry that was applied to the db, is 0. etcd never writes this value. The keys can be read, but etcd could apply old WAL entries a second time.",
        "Do not start etcd directly on this file. Restore from the file instead, and find out which program wrote it.", [Restore]),
    /// Members have different data after applying the same raft entries.
    ContentDiffers("content-differs", Cluster, [Damage],
        "Members that have applied the same entries must have the same revision, keys and values, but these members do not. At least one of them has wrong data, even though it passes a health check.",
        "Save the data of each member that disagrees with a quorum of the members. Then replace that member.", [Diff, DiagnoseAll]),
    /// The members have different data, and no quorum agrees on one version.
    ContentUndecided("content-undecided", Cluster, [Damage],
        "The members have different data, and the files that you passed do not show a quorum that agrees on one version. It is therefore unknown which version is correct.",
        "Do not replace any member yet. Take a snapshot of each member, and run doctor on all the snapshots together. If there is still no quorum that agrees, compare the snapshots with a backup or with what your applications expect, and choose one of them.", [Diff, DiagnoseAll]),
    /// The CORRUPT alarm is active, because the members have different data.
    Corrupt("corrupt", Member, [Warning],
        "The running cluster detected that its members have different data, and it now refuses requests. At least one member has wrong data.",
        "Compare the data dirs of all members, and recover from the ones that are correct. Do not disarm the alarm before you have done that.", [DiagnoseAll, DisarmAlarms]),
    /// The page tree contains a cycle, or is impossibly deep.
    Cycle("cycle", Pages, [Damage],
        "A page refers back to a page above it in the tree, or the tree has too many references to follow them all. Below this page, real records cannot be distinguished from duplicates.",
        "Run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose. If this file is all you have, salvage what can still be read from it.", [Diagnose, Check, Salvage]),
    /// The WAL contains entries that are not in the db yet.
    DbBehind("db-behind", Member, [Note],
        "etcd writes to its WAL first and to the db later, so the db is almost always slightly behind. No data is lost. etcd applies the remaining entries when it starts, and every etcdsnap command applies them too.",
        "No action is needed. When you copy the files, keep the db and the WAL together.", []),
    /// The db is empty or contains only zeros.
    DbBlank("db-blank", Member, [Damage],
        "The db file exists, but it is empty or every byte in it is zero. The usual cause is a power failure or a full disk. The data in the db is lost, unless the WAL still contains every entry from the first one on.",
        "If the output says that the data was rebuilt, save a snapshot of that data. Otherwise, run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose.", [Diagnose, Save]),
    /// The db is damaged, so the data is read from another source.
    DbDamaged("db-damaged", Member, [Damage],
        "Pages or records of the db are damaged. Instead of this db, etcdsnap reads the db that the leader sent, or rebuilds the data from the complete WAL.",
        "Do not start etcd on these files as they are. Check the disk. Then run doctor, which prints how to bring the member back.", [Diagnose, Verify, Save]),
    /// The db file is missing.
    DbMissing("db-missing", Member, [Damage],
        "The data dir does not contain a db. The data in the db is lost, unless the file is somewhere else or the WAL still contains every entry from the first one on.",
        "If the output says that the data was rebuilt, save a snapshot of that data. Otherwise, look for the db file, and then run doctor on the data dirs and your backups.", [Diagnose, Save]),
    /// The data dir has no WAL.
    DbOnly("db-only", Cluster, [Note],
        "Only the db of this member was found. Writes that were only in its WAL are missing, so the member does not count as a voting member with complete data.",
        "If the WAL of this member still exists, pass it too. Otherwise, recover from a member that still has its WAL, if there is one.", [DiagnoseAll]),
    /// The db cannot be opened.
    DbUnreadable("db-unreadable", Member, [Damage],
        "The beginning of the db is damaged, so the data in the file cannot be located. The records may still be there.",
        "Run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose. If this file is all you have, salvage it. Salvaging can find records without the damaged part.", [Diagnose, Salvage]),
    /// The snapshot does not match its SHA-256 checksum.
    Digest("digest", Snapshot, [Damage],
        "The SHA-256 checksum at the end of the snapshot does not match the data before it, so the file was changed after it was saved. If the structure of the db is intact, the change may be in a value, in free space or in the checksum itself.",
        "Do not trust this copy. Copy the snapshot from its source again, or use another snapshot. If this file is all you have, restore it without verifying the checksum, and check that the keys have the values that you expect.", [RestoreUnchecked]),
    /// The snapshot ends in the middle of its SHA-256 checksum.
    DigestCut("digest-cut", Snapshot, [Damage],
        "The last bytes of the snapshot are missing, usually because a copy was interrupted. The db in the snapshot may be complete, but its values cannot be verified.",
        "Copy the snapshot from its source again, and compare the file sizes. If there is no other copy, restore this one without verifying the checksum.", [RestoreUnchecked]),
    /// A downgrade of the cluster is in progress.
    Downgrade("downgrade", Member, [Warning],
        "Someone started to downgrade the cluster to an older etcd release, and the downgrade has not finished. No data is lost. The downgrade continues when the member is started or restored.",
        "If you want the downgrade, let it continue. Otherwise, cancel it.", [CancelDowngrade, RestoreWithoutDowngrade]),
    /// An element of a page lies outside the page.
    ElementBounds("element-bounds", Pages, [Damage],
        "A page points to a key or a value beyond the end of the page, or it lists more elements than fit on it. Some or all of the records on that page cannot be read.",
        "Run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose. If this file is all you have, salvage what can still be read from it.", [Diagnose, Check, Salvage]),
    /// An element of a page has unknown flags.
    ElementFlags("element-flags", Pages, [Damage],
        "bbolt marks each element as either a key-value pair or a bucket, but this element is marked as something else. The page was changed, so the rest of it may be wrong too.",
        "Run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose. If this file is all you have, salvage what can still be read from it.", [Diagnose, Check, Salvage]),
    /// The data dir contains no data.
    Empty("empty", Member, [Note],
        "The db has no records and the WAL has no entries, so the member never joined its cluster. There is no data here that could be lost.",
        "Remove the data dir and let the member join the cluster again, or look for the directory that does contain the data.", []),
    /// A branch page has no elements.
    EmptyBranch("empty-branch", Pages, [Damage],
        "This page should refer to other pages, but it refers to none. The records below it can no longer be reached, and etcd crashes when it reads the page.",
        "Run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose. If this file is all you have, salvage it. Salvaging also searches the pages that can no longer be reached.", [Diagnose, Check, Salvage]),
    /// A key has a length of zero.
    EmptyKey("empty-key", Pages, [Damage],
        "bbolt never stores an empty key, so this page was changed. The records on it may be wrong.",
        "Run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose. If this file is all you have, salvage what can still be read from it.", [Diagnose, Check, Salvage]),
    /// The db or the WAL has a different owner than the member directory.
    FileOwner("file-owner", Member, [Warning],
        "etcd usually runs as a dedicated user. If someone copied or restored a file as root, etcd may not have permission to open it.",
        "Before you start etcd, change the owner of the files to the user that etcd runs as.", []),
    /// A member was forced into a new cluster.
    ForcedNewCluster("forced-new-cluster", Cluster, [Warning],
        "etcd was started with its force-new-cluster flag, which made this member the only member of its cluster. If the other members had acknowledged writes that had not reached this member yet, those writes are missing from it.",
        "If the data dirs of the other members still exist, run doctor on all data dirs together.", [DiagnoseAll]),
    /// The WAL belongs to another member.
    ForeignWal("foreign-wal", Member, [Damage],
        "The WAL was written by a member that is not listed in the db, so the files of two members were mixed. The db and the WAL may each be intact.",
        "Find the WAL that belongs to this db. Until then, you can save a snapshot of the db alone. That snapshot does not contain the writes that were only in the correct WAL.", [SaveDbAlone, SaveLogAlone]),
    /// A frame that describes a compressed snapshot is damaged.
    FrameDamaged("frame-damaged", Snapshot, [Damage],
        "The header, the key index, a list of checksums, the metadata or the seek table was changed. These frames do not contain any of the snapshot's data, so you can still restore the snapshot if there is no other finding.",
        "Save the snapshot to a new file, and find out what changed the original file.", [Save]),
    /// The freelist cannot be read.
    Freelist("freelist", Pages, [Damage],
        "The page that lists the free pages of the db is damaged. No key is lost, because the list can be computed again, but etcd crashes when it opens the file.",
        "Do not start etcd on this file. Salvage it instead, which writes a new file that has every key and no freelist.", [Salvage]),
    /// The freelist contains a page that does not exist.
    FreelistEntry("freelist-entry", Pages, [Damage],
        "The freelist is the list of free pages in the db. It contains a page beyond the end of the db, or one of the first two pages. No key is lost yet, but etcd could overwrite data.",
        "Do not start etcd on this file. Salvage it instead, which writes a new file that has every key and no freelist.", [Check, Salvage]),
    /// Two consecutive records of a key are inconsistent.
    Generation("generation", History, [Damage],
        "The version of a key increases by one with each change, but here it jumps. A record of this key is therefore missing or was changed. This record can be read, but older values of the key may be lost.",
        "Run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose. If this file is all you have, salvage it. Salvaging lists every key that may be wrong.", [Diagnose, History, Salvage]),
    /// An input contains writes that are not in the data chosen for recovery.
    HeldAlone("held-alone", Cluster, [Warning, Note],
        "Some writes exist only in this input, and clients may have been told that they succeeded. A recovery from the chosen data loses these writes.",
        "Look at the keys that the finding lists. If you need them, copy them from this input by hand after the recovery.", [Diff]),
    /// The db appears to have been copied while etcd was writing to it.
    HotCopy("hot-copy", Member, [Warning],
        "The pages of the db come from different points in time. This happens when the file is copied while etcd is writing to it. Such a copy cannot be repaired.",
        "Take a snapshot from the running etcd instead, or stop etcd and copy the files again.", [SnapshotFromServer]),
    /// A prefix that you passed does not match any key.
    IdlePrefix("idle-prefix", Restore, [Warning],
        "A prefix that you asked to keep or to drop did not match any key, so it may contain a typo. The restore used the prefix as you typed it.",
        "Compare the prefix with the keys in the backup. If you mistyped it, run the restore again.", [Keys]),
    /// A defragmentation was interrupted.
    InterruptedDefrag("interrupted-defrag", Member, [Note],
        "etcd was stopped while it was writing a defragmented copy of the db, and the unfinished file is still there. The db itself is unchanged, and no data is lost.",
        "Remove the unfinished file with the command that the finding prints.", []),
    /// Keys are out of order.
    KeyOrder("key-order", Pages, [Damage],
        "The keys on a page are not in ascending order, or they do not fit between the keys of the neighbouring pages. etcd may fail to find keys that exist, so its reads and writes can go wrong.",
        "Run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose. If this file is all you have, salvage it. Salvaging reads all records regardless of their order.", [Diagnose, Check, Salvage]),
    /// The leaf pages of a bucket are at different depths.
    LeafDepth("leaf-depth", Pages, [Damage],
        "bbolt keeps all leaf pages of a bucket at the same depth in the tree. Here, a reference skips a branch page, so the other records below that branch page are missing. etcd starts without those records.",
        "Run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose. If this file is all you have, salvage what can still be read from it.", [Diagnose, Check, Salvage]),
    /// This member is a learner.
    Learner("learner", Member, [Note],
        "A learner receives the raft log, but it does not vote. It may be behind the voting members, which is normal.",
        "Recover from a voting member if there is one.", [DiagnoseAll]),
    /// The db and the WAL disagree on whether a member is a learner.
    LearnerFlag("learner-flag", Member, [Warning],
        "The db and the WAL disagree about whether a member is a learner or a voting member. This happens because etcd 3.5.0 to 3.5.19 did not store the promotion of a learner in the db. No key is lost, but etcd 3.6 and later do not start on these files.",
        "Before you upgrade, repair the member list. You can also repair it with a restore, or by starting the newest etcd 3.5 release.", [RepairMembership, Restore]),
    /// A key is attached to a lease that does not exist.
    LeaseMissing("lease-missing", History, [Warning],
        "The key should be deleted when its lease expires, but the lease does not exist. etcd logs an error and keeps the key forever. The value is not lost.",
        "Decide what should happen to these keys. A restore can drop them, or detach them from the lease.", [RestoreWithoutOrphans]),
    /// Leases restart with their full time to live.
    Leases("leases", Restore, [Note],
        "A restored member does not know how much time each lease had left, so every lease starts again from the beginning. Keys that are attached to a lease therefore expire later than they would have.",
        "Usually no action is needed. If locks or registrations must expire earlier, revoke their leases.", [ShowLeases]),
    /// The db differs from the result of replaying the WAL.
    LogDiffers("log-differs", Member, [Damage, Note],
        "The WAL is complete back to entry 1, but replaying it produces keys that differ from those in the db. If this is reported as damage, something other than etcd changed the db, or the WAL belongs to another db. The cause could also be an entry that etcd can apply in more than one way, but replaying the WAL did not confirm this. If this is reported as a note, a replay has confirmed that such an entry explains the difference, and etcd uses the db.",
        "Compare the db with the replayed WAL key by key before you choose one of them.", [CompareWithLog, SaveLogAlone]),
    /// There is a WAL, but no db that belongs to it.
    LogOnly("log-only", Member, [Note],
        "Only a WAL was found. Its entries can be read, but it does not contain the keys that were written before its first entry.",
        "Look for the db that belongs to this WAL. If the db is gone, save a snapshot of the data that can be rebuilt from the WAL alone.", [ShowLog, SaveLogAlone]),
    /// The metadata or the key index does not match the compressed snapshot.
    ManifestDiffers("manifest-differs", Snapshot, [Damage],
        "The checksums are correct, so the file was already like this when it was written. Commands that read only its metadata and its key index give wrong results.",
        "Find out what wrote the file. Save the snapshot to a new file, which writes new metadata and a new key index.", [Save]),
    /// The record at the revision of an unfinished compaction is missing.
    MarkRecord("mark-record", Records, [Damage, Warning],
        "While a compaction is unfinished, the record at the compaction revision should still exist. If this is reported as damage, etcd never leaves a db in this condition, so records are lost. If it is reported as a warning, there are two possible causes: some older etcd releases leave the db in this condition, and so does copying the db while it is in use.",
        "Compare the number of keys with that of another member or a backup. If the numbers differ, use that member or backup instead.", [Info, DiagnoseAll]),
    /// The db and the WAL disagree on the name or the URLs of a member.
    MemberAttributes("member-attributes", Member, [Warning, Note],
        "The db and the WAL have different names or addresses for the same member. The keys are not affected. If this is reported as a warning, the peer URLs differ, and etcd 3.6 and later use the ones in the db.",
        "Compare both sets of addresses with the real addresses of the member, and update the ones that are wrong.", [ShowMembers]),
    /// The last membership change is possibly uncommitted.
    MembershipPending("membership-pending", Cluster, [Warning],
        "A WAL contains the last membership change, but no WAL proves that the cluster committed it. This affects which members are needed for quorum, because etcd starts with the voting members from before the change.",
        "Find out whether the change took effect. Then run doctor again on the data dirs of all members, both old and new.", [DiagnoseAll]),
    /// Both meta pages are damaged.
    Meta("meta", Pages, [Damage],
        "The first two pages of the db, called meta pages, say where the data in the file starts. Both are damaged, so no program can open the file normally, but the records may still be there.",
        "Run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose. If this file is all you have, salvage it. Salvaging can find records without the meta pages.", [Diagnose, Salvage]),
    /// The header of a meta page is wrong.
    MetaHeader("meta-header", Pages, [Damage, Warning],
        "The header of one of the first two pages differs from what bbolt writes. No data is lost, because etcd ignores these bytes and overwrites them. If this is reported as damage, bbolt check and etcdutl snapshot status refuse the file. If it is reported as a warning, they accept it.",
        "You can start the member as it is. You can also save a snapshot, in which both headers are correct.", [Save]),
    /// A raft member is missing from the member list in the db.
    MissingMember("missing-member", Member, [Warning],
        "The WAL contains a member that is missing from the member list in the db. No key is lost, but the cluster may count a member that does not appear in its member list.",
        "Recover the data into a new cluster, which gets a new member list. Do this before you upgrade, because etcd 3.6 and later read their members from the list in the db.", [ShowMembers, Recover]),
    /// The end of the file is missing.
    MissingTail("missing-tail", Pages, [Damage],
        "The file is shorter than the db size that its meta page records. A copy was interrupted, the disk was full, or the file was truncated. The records on the missing pages are lost from this copy.",
        "Copy the file from its source again, and compare the file sizes. If the source is gone, run doctor on the data dirs and your backups, or salvage what is left.", [Diagnose, Check, Salvage]),
    /// The data dir contains files that do not belong together.
    MixedHistories("mixed-histories", Member, [Damage],
        "Some files do not match the beginning of the WAL. Either a data dir was copied over another one that was not empty, or the files were copied while etcd was writing to them. etcd refuses to start on such files, or reads the wrong ones. The files that do belong together may be intact.",
        "Move the files that the finding lists to another directory, but do not delete them yet. Then run doctor again.", [Diagnose]),
    /// A record is stored under a different revision than it contains.
    ModRevision("mod-revision", History, [Damage],
        "The revision inside the record differs from the revision under which the record is stored. One of the two was changed, so the record may be wrong.",
        "Run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose. If this file is all you have, salvage what can still be read from it.", [Diagnose, Verify, Salvage]),
    /// There are more findings than are listed.
    MoreFindings("more-findings", Pages, [Damage, Warning, Note],
        "The list of findings was cut off because it became too long. None of the omitted findings is more severe than this one.",
        "Act on the findings that are listed. A file with so many findings is rarely worth repairing, so run doctor on the data dirs and your backups.", [Diagnose, Verify, Salvage]),
    /// Two places in the file refer to the same page.
    MultipleReferences("multiple-references", Pages, [Damage],
        "Every page belongs to exactly one place in the tree, but two places refer to this page. One of the two places therefore shows data that does not belong there, and its real data can no longer be reached. Starting etcd on this file makes the damage worse.",
        "Run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose. If this file is all you have, salvage what can still be read from it.", [Diagnose, Check, Salvage]),
    /// The WAL segment that follows a full segment is missing.
    NextSegmentMissing("next-segment-missing", Member, [Warning],
        "The last segment of the WAL is full. When that happens, etcd continues in a new segment, but that segment was not found. All writes in it are missing.",
        "Look for the segment with the next number. If these files are a copy, look in the original data dir. If you cannot find the segment, use another member.", [DiagnoseAll]),
    /// Too few voting members were found to form a quorum.
    NoMajority("no-majority", Cluster, [Warning, Note],
        "Raft needs a quorum, which is more than half of the voting members, but fewer members than that were found intact. If this is reported as a note, the most up-to-date WAL still contains every acknowledged write. If it is reported as a warning, writes that only the missing members had are lost, unless you find those members.",
        "First look for the data dirs of the missing members. If they are gone, recover from the most up-to-date member.", [DiagnoseAll]),
    /// The file has no SHA-256 checksum.
    NoTrailer("no-trailer", Snapshot, [Note],
        "A snapshot that etcd saves ends with a SHA-256 checksum, but this file does not. Either it is a db file, or its checksum was cut off. The structure of the file was checked, but a changed value can only be detected with the help of a WAL.",
        "If this is a db file, no action is needed. If it is a snapshot, copy it from its source again.", []),
    /// The NOSPACE alarm is active, because the db reached its quota.
    Nospace("nospace", Member, [Warning],
        "The db reached its size limit, and the cluster refuses writes. No data is lost.",
        "Find out which keys take up the most space. Compact and defragment the db, and raise the quota if necessary. Then disarm the alarm.", [ShowSpace, DisarmAlarms]),
    /// The file is not a bbolt database.
    NotBbolt("not-bbolt", Pages, [Damage],
        "The file does not begin with a bbolt header. Either it is another kind of file, or its beginning was overwritten.",
        "Check that you passed the right file. If you did, run doctor on the data dirs and your backups, or try to salvage the file.", [Diagnose, Salvage]),
    /// The size of the file is not valid for a db or a snapshot.
    OddLength("odd-length", Snapshot, [Damage, Warning],
        "The size of a db file is a multiple of 512 bytes, and a snapshot is 32 bytes longer than that. This file was truncated or changed in transit, so its values cannot be verified.",
        "Copy the file from its source again, and compare the sizes and checksums of both copies. If there is no other copy, restore this one without verifying the checksum.", [RestoreUnchecked]),
    /// Another data dir of the same member is newer, or may be newer.
    OlderCopy("older-copy", Cluster, [Warning, Note],
        "Two data dirs belong to the same member, and this one is ignored. If this is reported as a note, the other data dir is at least as new. If it is reported as a warning, the other data dir is damaged, and either of the two may be the newer one.",
        "Leave out the older copy, and recover from the newer one. Never start etcd on both.", [DiagnoseAll]),
    /// A page refers to a page that does not exist in the db.
    OutOfBounds("out-of-bounds", Pages, [Damage],
        "A page refers to a page number beyond the end of the db, or to one of the first two pages. The records that should be on that page can no longer be reached.",
        "Run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose. If this file is all you have, salvage what can still be read from it.", [Diagnose, Check, Salvage]),
    /// A page extends beyond the end of the db.
    Overflow("overflow", Pages, [Damage],
        "The header of a page says that the page continues on overflow pages, but the db does not have those pages. The records on the page cannot be read.",
        "Run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose. If this file is all you have, salvage what can still be read from it.", [Diagnose, Check, Salvage]),
    /// A later leader discarded the last entries of this member.
    Overruled("overruled", Cluster, [Note],
        "The WAL of this member ends with entries that the cluster discarded after it elected a new leader. These entries were never acknowledged to a client, unless a member lost its data or was started on an older copy before that election.",
        "If no member lost data, no action is needed, because a running cluster replaces these entries. Otherwise, compare the keys that the finding lists with what your clients wrote.", []),
    /// A WAL record is larger than etcd 3.4 accepts.
    OversizedRecord("oversized-record", Member, [Warning],
        "The WAL contains a record of 10 MiB or more. No data is lost, and later etcd releases can read the record, but etcd 3.4 does not start on this WAL.",
        "Start a later etcd release on this data dir, or save a snapshot and restore from it.", [Save, Restore]),
    /// A page contains the wrong page number.
    PageId("page-id", Pages, [Damage],
        "Every page stores its own number, but this page stores a different one. Typical causes are a failing disk, or copying the db while it is in use. Do not trust the records on this page or on the pages below it.",
        "Check the disk. Run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose. If this file is all you have, salvage what can still be read from it.", [Diagnose, Check, Salvage]),
    /// A meta page has an invalid page size.
    PageSize("page-size", Pages, [Damage],
        "The page size must be a power of two and at least 512 bytes, but the file has a different value. Without the page size, no page can be located.",
        "Run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose. If this file is all you have, salvage it. Salvaging works out the page size by itself.", [Diagnose, Salvage]),
    /// A page has the wrong type.
    PageType("page-type", Pages, [Damage],
        "The tree should have a branch page or a leaf page at this position, but the page has another type. This can happen when the db is copied while it is in use. The records on this page and on all pages below it can no longer be reached.",
        "Run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose. If this file is all you have, salvage what can still be read from it.", [Diagnose, Check, Salvage]),
    /// An interrupted operation left an unfinished file behind.
    PartialFile("partial-file", Member, [Note],
        "etcd was stopped while it was writing a new file, and the unfinished file is still there. etcd ignores the file, and no data is lost.",
        "Remove the unfinished file with the command that the finding prints.", []),
    /// The freelist contains a page that is in use.
    ReachableFreed("reachable-freed", Pages, [Damage],
        "A page that contains data is also in the freelist, which is the list of free pages in the db. The data can still be read, but etcd would overwrite it.",
        "Do not start etcd on this file. Salvage it instead, which writes a new file that has every key and no freelist.", [Check, Salvage]),
    /// The data dir contains a db that the leader sent.
    ReceivedDb("received-db", Member, [Warning, Note],
        "When a member is far behind, the leader sends it a complete db. Such a db has arrived in this data dir, and etcd uses it if the WAL refers to it. If this is reported as a warning, the received db is newer than the rest of the member's data, but the WAL does not refer to it, so etcd does not read it.",
        "As long as other members are intact, no action is needed, because the leader sends the db again. Otherwise, recover from the received db.", [Save]),
    /// The record of a key has values that etcd never writes.
    Record("record", History, [Damage],
        "The record has no key, or its revisions or its version are impossible. The record was changed, so it may be wrong. Other records are not affected.",
        "Run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose. If this file is all you have, salvage what can still be read from it.", [Diagnose, Verify, Salvage]),
    /// When etcd starts, it applies a transaction that it had refused.
    RefusedTxn("refused-transaction", Member, [Warning],
        "A client sent a transaction that contained a read which was not allowed. In etcd 3.6 and earlier, only the member that received the transaction refuses it. The other members apply its writes, and so does every member that replays its WAL.",
        "Save the values of the affected keys before you start etcd. If they have changed after etcd starts, write them again. etcd 3.7 does not apply such a transaction.", [ShowLog]),
    /// Some etcd releases do not start on the restored data.
    RefusingServers("refusing-servers", Restore, [Note],
        "The data contains something that prevents the listed etcd releases from starting. No data is lost.",
        "Start an etcd release that accepts the data. The finding lists these releases.", []),
    /// The member was removed from its cluster.
    Removed("removed", Member, [Warning],
        "This member no longer belongs to its cluster. The cluster continued without it, so its files do not contain anything that was written after its removal.",
        "Recover from a current member. Use these files only if no other member is left.", [DiagnoseAll]),
    /// The WAL could not be applied to the db.
    Replay("replay", Member, [Damage, Warning],
        "The finding gives the reason why the WAL could not be applied. The db can be read on its own, but it does not contain the writes that are only in the WAL.",
        "Use another member if there is one. Otherwise, save a snapshot of the db alone, and look for the missing writes in the WAL.", [SaveDbAlone, ShowLog]),
    /// The db was restored, but the WAL is from before the restore.
    RestoredDb("restored-db", Member, [Damage],
        "The db and the WAL next to it have diverged, for example because the db was restored and the old WAL was kept. The db and the WAL may each be intact.",
        "Decide which of the two you want. The db alone contains the data that was restored. The WAL alone contains the data from before the restore.", [SaveDbAlone, SaveLogAlone]),
    /// The WAL comes from a restored member whose db is missing or too old.
    RestoredLog("restored-log", Member, [Damage],
        "A restore created this WAL, so it contains only the writes since that restore. All earlier data was in the db, which is missing or was replaced by an older one. The WAL alone does not contain the complete data.",
        "Find the db, or recover from this WAL together with the backup that the member was restored from. If you have neither the db nor that backup, you can still save the writes since the restore from the WAL.", [Recover, SaveLogAlone]),
    /// A record has an impossible revision.
    Revision("revision", History, [Damage],
        "Revisions start at 1, but this record has a lower one. The record was changed, so it may be wrong.",
        "Run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose. If this file is all you have, salvage what can still be read from it.", [Diagnose, Verify, Salvage]),
    /// Revisions are missing between two records.
    RevisionGap("revision-gap", History, [Damage],
        "Every write gets the next revision number, but some numbers are missing here. The records of those revisions are lost from this file, and it is unknown which keys they changed.",
        "Run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose. If this file is all you have, salvage it. Salvaging searches the whole file for the missing records.", [Diagnose, Verify, Salvage]),
    /// The restored revision is lower than the old one.
    RevisionLower("revision-lower", Restore, [Warning],
        "After the restore, the revision is lower than it was in the old cluster. Clients that have seen a higher revision, such as API servers and watchers, would silently miss changes.",
        "Restart all such clients after the restore, or restore again and bump the revision.", [RestoreHigherRevision]),
    /// The db is missing the last revisions that the WAL contains.
    RevisionsLost("revisions-lost", Member, [Damage],
        "The db says that these WAL entries were applied to it, but their revisions are missing. Either the disk lost a write, or the files were copied while etcd was writing to them. etcd starts without these revisions, but the WAL still contains them.",
        "Recover this member. The recovery takes the values from the WAL. Also check the disk.", [Recover, SaveLogAlone]),
    /// A user has a role that does not exist.
    RoleMissing("role-missing", Records, [Warning],
        "A user still has a role that was deleted, so the user does not have the permissions of that role. The keys are not affected.",
        "List the users and roles. Then revoke the role from the user, or create the role again.", [ShowUsers]),
    /// A member lost entries that the cluster had committed.
    RolledBack("rolled-back", Cluster, [Damage],
        "A quorum of the members had these entries when they were committed, but this member no longer has them. Either its data dir is an older copy, or the end of its WAL is lost. If you start this member, it can help to elect a leader that does not have all acknowledged writes.",
        "Do not start this member. Recover from the most up-to-date member, and let this one join the cluster as a new member.", [DiagnoseAll]),
    /// etcd is running on these files.
    Running("running", Member, [Warning],
        "etcd has the files open and is writing to them, so the data that was read may come from different points in time. This is not a problem with the files themselves.",
        "Take a snapshot from the running etcd, or stop etcd before you read its files. If the cluster has no leader, stop etcd, because a snapshot would be missing acknowledged writes.", [SnapshotFromServer]),
    /// The new cluster has the same ID as the old one.
    SameClusterId("same-cluster-id", Restore, [Warning],
        "The member names, the URLs and the cluster token are the same as in the old cluster. An old member that is still running would accept the new members as part of its own cluster, and the data of the two clusters could get mixed.",
        "Make sure that no old member can start again, or restore with a new cluster token.", [RestoreWithToken]),
    /// The member that sent the snapshot may be missing acknowledged writes.
    SenderBehind("sender-behind", Snapshot, [Warning],
        "The snapshot is intact, but it contains only the writes that this member had applied. The member is behind its leader, has no leader or is a learner, or the leader could not be queried.",
        "A lag of a few revisions is normal under load. Otherwise, take the snapshot from the leader, and find out why this member is behind.", []),
    /// The data dirs belong to different clusters.
    SeveralClusters("several-clusters", Cluster, [Damage],
        "The data dirs belong to different clusters. Their data is unrelated, so etcdsnap does not compare them.",
        "Run doctor separately for the members of each cluster.", [DiagnoseAll]),
    /// Entries are missing between the db and the WAL.
    SnapDbMissing("snap-db-missing", Member, [Damage],
        "The leader sent this member a complete db, but that file is missing, or the db was replaced by an older one. The entries between the end of the db and the start of the WAL are therefore missing from both.",
        "Use another member. If there is none, save a snapshot of the db alone, which contains older data, and look for later writes in the WAL.", [DiagnoseAll, SaveDbAlone, ShowLog]),
    /// A raft snapshot cannot be read.
    SnapfileDamaged("snapfile-damaged", Member, [Warning],
        "A raft snapshot is a small .snap file that contains the state of raft, and one of these files is damaged. etcd 3.6 and earlier then start from an older raft snapshot, or from the beginning of the WAL.",
        "If there is no other finding, no action is needed.", []),
    /// The newest raft snapshot is ahead of the db.
    SnapshotAhead("snapshot-ahead", Member, [Warning],
        "According to the raft files of this member, the db should contain more entries than it does, so etcd does not start on these files. No data is lost, because the WAL contains every entry that is needed.",
        "Move the files that the finding lists to another directory, or save a snapshot and restore from it.", [Save, Restore]),
    /// The snapshot and the member have diverged.
    SnapshotDiffers("snapshot-differs", Cluster, [Damage],
        "At the same revision, the snapshot has different keys than the member. The snapshot comes from another cluster, there was a restore between the two, or one of them is damaged. Each may contain writes that the other does not.",
        "Find out where the snapshot came from. Compare it with the member before you use either of them.", [Diff]),
    /// The snapshot is newer than the member's files.
    SnapshotNewer("snapshot-newer", Cluster, [Warning],
        "The snapshot contains revisions that the member does not have. If you recovered from the member alone, you would lose them.",
        "Recover from the snapshot, or first compare it with the member.", [Diff, Restore]),
    /// The snapshot is older than the member's files.
    SnapshotOlder("snapshot-older", Cluster, [Note],
        "The member has revisions that the snapshot does not contain, which is normal for a backup. No data is lost as long as you keep the member's files.",
        "Recover from the member.", [DiagnoseAll]),
    /// It is unknown whether the snapshot and the member have diverged.
    SnapshotUnrelated("snapshot-unrelated", Cluster, [Damage, Warning],
        "The snapshot and the data dir have no member in common, or there was a restore between them. Any revisions that they had in common have been compacted and cannot be compared. The revision numbers therefore do not show which of the two is newer, and each may contain keys that the other does not.",
        "Find out where each of them came from. Compare them key by key before you use either of them.", [Diff]),
    /// A db without a WAL belongs to another cluster.
    Stranger("stranger", Cluster, [Damage],
        "The db does not list any of the members of the other data dirs, so it belongs to another cluster. etcdsnap does not compare it with the other data dirs.",
        "Check that you passed the right path. Run doctor on this directory separately.", [Diagnose]),
    /// An unused file contains data that the member does not have.
    StrayData("stray-data", Member, [Damage, Warning],
        "etcd does not read this file or directory, but it contains, or may contain, data that the member does not have. Either etcd cut that data off its WAL, or someone copied or renamed the file.",
        "Do not remove the file. Make a copy of the data dir, and give the file its original name in that copy. Then run doctor on the copy.", [Diagnose]),
    /// There are extra bytes between the db and its SHA-256 checksum.
    Surplus("surplus", Snapshot, [Note],
        "The checksum is correct, but there are bytes before it that do not belong to any page of the db. The data is not affected.",
        "No action is needed. If you save the snapshot to a new file, the extra bytes are dropped.", [Save]),
    /// A deletion record contains more than its key.
    Tombstone("tombstone", History, [Damage],
        "The record of a deletion should contain only the key, but this record contains more, so it was changed. It is unknown whether the key was really deleted.",
        "Run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose. If this file is all you have, salvage what can still be read from it.", [Diagnose, Verify, Salvage]),
    /// The file is too small to be a db.
    TooSmall("too-small", Pages, [Damage],
        "A db has at least two pages, and this file is shorter than that. It contains no data.",
        "Check that you passed the right file. If you did, copy it from its source again.", []),
    /// One meta page is invalid, and the other one is used.
    TornMeta("torn-meta", Pages, [Warning],
        "bbolt keeps two meta pages, so that a crash can damage only one of them. The file is read using the other one. At most the last commit before the crash is missing from the db, and the WAL of the member still contains that commit.",
        "After a crash, no action is needed, because etcd continues from the intact meta page. If there was no crash, check the disk.", [Verify]),
    /// The last WAL record is incomplete after a crash.
    TornWal("torn-wal", Member, [Warning, Note],
        "etcd was writing to its WAL when it stopped, so the last record is incomplete. That record was never acknowledged to a client. If this is reported as a warning, the file itself ends inside or right after the last record. An incomplete copy looks like this, and such a copy is missing all later writes.",
        "If the files are a copy, compare their sizes with those of the originals. Otherwise, no action is needed, because etcd removes the incomplete record when it starts.", []),
    /// Members of one cluster have diverged.
    TwoHistories("two-histories", Cluster, [Damage, Warning],
        "The histories of these members have diverged. This happens after a new cluster was forced, or after a restore with the old cluster token. Each side has data that the other side does not have. If this is reported as a warning, one side has no writes of its own, so you lose nothing by choosing the other side.",
        "Keep copies of all data dirs. Decide which side you want to continue with, and run doctor on only the members of that side. Copy any keys that you need from the other side by hand.", [Diff, DiagnoseAll]),
    /// The WAL contains possibly uncommitted entries.
    Uncommitted("uncommitted", Member, [Note],
        "The files of this member do not prove that the last entries in its WAL were committed. These entries may have been acknowledged to clients, so etcdsnap includes them.",
        "In a single-member cluster, no action is needed. In a larger cluster, run doctor on all data dirs together.", [DiagnoseAll]),
    /// A possibly uncommitted entry changes members, users or settings.
    UncommittedChange("uncommitted-change", Member, [Note],
        "One of the possibly uncommitted entries changes members, users or other settings, and not just keys. etcdsnap includes this entry.",
        "Check that the change was intended. If there are several data dirs, run doctor on all of them together.", [DiagnoseAll]),
    /// A record cannot be decoded.
    Undecodable("undecodable", Records, [Damage],
        "The bytes of a record are not in the format that etcd writes, so its content cannot be read. Other records are not affected.",
        "Run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose. If this file is all you have, salvage it. Salvaging looks for older copies of the record.", [Diagnose, Verify, Salvage]),
    /// The db contains an unknown bucket.
    UnknownBucket("unknown-bucket", Records, [Note],
        "The db contains a bucket that etcd is not known to use. It was written either by another program or by an etcd release that is newer than this version of etcdsnap. etcd ignores unknown buckets.",
        "Find out what wrote the bucket. No other action is needed.", [Buckets]),
    /// The data dir contains an unknown file.
    UnknownFile("unknown-file", Member, [Note],
        "The data dir contains a file or directory that etcd did not create. etcd ignores it.",
        "Find out who put it there. If nobody needs it, move it out of the data dir.", []),
    /// Elements of a page overlap.
    Unpacked("unpacked", Pages, [Damage],
        "Every key and value should occupy a separate part of the page, but here some of them overlap or are in the wrong place. At least one record shows bytes that belong to another record.",
        "Run doctor on the data dirs and your backups, because a recovery can keep recent writes that a restore would lose. If this file is all you have, salvage what can still be read from it.", [Diagnose, Check, Salvage]),
    /// A page is neither in use nor free.
    UnreachableUnfreed("unreachable-unfreed", Pages, [Damage],
        "This page is not part of the tree, and it is not in the list of free pages either. By itself, this only wastes space. If there is other damage too, the page may contain data that can no longer be reached.",
        "Look at the other findings first. If there are none, salvage the file. Salvaging also searches such pages for records.", [Check, Salvage]),
    /// Part of the input could not be read.
    Unreadable("unreadable", Snapshot, [Damage],
        "An input, or a part of it, could not be checked. The finding gives the reason. Nothing is known about the part that could not be read.",
        "Fix the problem that the finding describes. If the file itself is damaged, run doctor on the data dirs and your backups.", [Diagnose, Salvage]),
    /// Only part of the last write to the WAL reached the disk.
    UnsyncedWal("unsynced-wal", Member, [Warning],
        "Near its end, the WAL has a sector of zeros that is followed by more entries. This happens when a power failure interrupts the last write. In that case, the member never acknowledged these entries, and no data is lost. However, the WAL does not prove that a power failure was the cause.",
        "After a power failure, no action is needed, because etcd removes these entries. If there was no power failure, check the disk, and compare the data with another member or a backup before you start etcd.", [ShowLog]),
    /// The member has keys of the v2 API, which are not in the db.
    V2Data("v2-data", Member, [Warning],
        "etcd 3.5 and earlier keep the keys of the old v2 API outside the db. Snapshots and restores do not include these keys, and etcd 3.6 does not start on these files.",
        "If anyone still needs these keys, export them first.", [ExportV2]),
    /// The v2 store cannot be read.
    V2Unreadable("v2-unreadable", Member, [Warning],
        "The raft snapshot (.snap file) contains keys of the old v2 API in a form that cannot be read. The v3 keys are not affected, but etcd 3.6 and earlier do not start from such a raft snapshot.",
        "Save a snapshot of the v3 keys, and restore from it. If you need the v2 keys, look for them in older raft snapshots.", [Save, Restore]),
    /// A record in the db differs from the write in the WAL.
    ValueChanged("value-changed", Member, [Damage],
        "The WAL is complete back to entry 1, but the db has a different key or value than the WAL. The disk, or something other than etcd, changed the db. The WAL contains the correct data.",
        "Recover this member. The recovery takes the values from the WAL. Also check the disk.", [Recover, SaveLogAlone]),
    /// The WAL ends before the db does.
    WalBehind("wal-behind", Member, [Damage],
        "The db contains committed entries that are not in the WAL. Either the end of the WAL is missing, or the WAL belongs to another db. The db may contain more data than the WAL.",
        "Look for the missing end of the WAL. If you cannot find it, save a snapshot of the db alone, or use another member.", [SaveDbAlone, DiagnoseAll]),
    /// The WAL is damaged before its end.
    WalDamaged("wal-damaged", Member, [Damage],
        "A record in the WAL is damaged, and the records after it cannot be trusted. Writes that are only in that part of the WAL are lost from this member.",
        "Use another member that has these writes. If there is none, save a snapshot of the intact part, up to the entry shown in the finding.", [DiagnoseAll, SaveUpTo, ShowLog]),
    /// The WAL is missing.
    WalMissing("wal-missing", Member, [Damage, Warning, Note],
        "The db was found, but its WAL was not. The WAL may be in a separate directory. The newest writes may exist only in the WAL.",
        "Look for the WAL, and pass its directory. If the WAL is gone, save a snapshot of the db alone. That snapshot may be missing the last writes.", [DiagnoseWithLog, SaveDbAlone]),
    /// Part of the WAL is missing.
    WalPurged("wal-purged", Member, [Damage],
        "A segment of the WAL is missing, or the raft snapshot that the WAL continues from. etcd does not start if it needs the missing file. Writes that were only in the missing part are lost from this member.",
        "Use another member. If the finding says that the db and the WAL together contain all entries, you can save a snapshot of their data and restore from it. Otherwise, save a snapshot of the db alone.", [Save, SaveDbAlone]),
    /// A write in the WAL is missing from the db.
    WriteNotInDb("write-not-in-db", Member, [Damage, Note],
        "The WAL or an older db contains a write that is missing from this db, or that has a different value in it. The cause is the disk, a bug in etcd, or something other than etcd that changed the file. If etcd may have refused the write, this is reported only as a note.",
        "Compare all members and the last backup, and use a member that does not have this finding. If there is none, recover this member. The recovery takes every value that the WAL proves to be correct, and lists the others. Also check the disk.", [DiagnoseAll, Recover, ShowLog]),
    /// One of two diverged timelines was written more recently.
    WrittenLast("written-last", Cluster, [Note],
        "According to the modification times of the files, this timeline was written last. Copying files can change these times, so this does not prove that it is the right timeline.",
        "Use this as a hint when you decide which timeline to continue with.", []),
    /// The db lists a member that the cluster does not have.
    ZombieMember("zombie-member", Records, [Warning],
        "The db lists a member that was removed, or that is not in the raft configuration. Restores with etcd 3.4 and some 3.5 releases leave such members behind. No key is lost.",
        "Recover the data into a new cluster, which gets a new member list. Do this before you upgrade, because etcd 3.6 and later read their members from the list in the db.", [ShowMembers, Recover]),
    /// The disk of a member is full, or was full when etcd exited.
    DiskFull("disk-full", Member, [Warning],
        "etcd allocates 64 MB for each WAL segment, and exits if it cannot. No data is lost, because etcd never acknowledges a write that it could not store.",
        "Free at least 64 MB on that disk, but do not remove any files from the data dir. Then start the member.", []),
    /// No key was ever written to these files.
    EmptyStore("empty-store", Cluster, [Warning],
        "A new cluster that is created from these files would be empty. The files may be a backup of the v2 API, or the data dir of a member that was started without data.",
        "Look for a snapshot next to these files, or for the data dirs of other members.", [DiagnoseAll]),
    /// The new cluster has fewer members than the old one.
    MembersDropped("members-dropped", Restore, [Warning],
        "If you restore without the list of all members, each node that restores the snapshot becomes a separate cluster. Each of these clusters looks healthy, but its writes never reach the others.",
        "Pass the list of all members, or run a recovery instead, which can keep the old members. If only one member is lost, do not restore. Remove that member from the running cluster, and add it again.", [Recover]),
    /// The data does not fit within the quota.
    OverQuota("over-quota", Restore, [Warning],
        "Even without its history and its free pages, the db is about as large as the quota, or larger. A cluster that starts on this db raises the NOSPACE alarm at its first write.",
        "Start the members with a larger quota, or leave out the keys that you do not need.", [ShowSpace]),
    /// The WAL of a restored cluster does not say how it was restored.
    RestoreUnknown("restore-unknown", Cluster, [Damage, Warning],
        "This WAL continues the backup that the cluster was restored from, but it does not record which backup that was, or by how much the revision was bumped. The only evidence is the revisions that its transactions and compactions refer to. If this is reported as damage, that evidence is ambiguous. With the wrong backup or bump, a transaction that originally succeeded may fail when it is replayed. If this is reported as a warning, the WAL was applied.",
        "Pass the backup that the cluster was restored from, and no other backup. Also pass the revision bump of that restore, or 0 if the revision was not bumped.", [RecoverWithBump]),
    /// The backup was read from a tar or zip file.
    ArchiveEntry("archive-entry", Snapshot, [Note],
        "The tar or zip file contains exactly one snapshot, db or data dir, or you chose this one. The other files in it are neither checked nor restored.",
        "No action is needed. If you need certificates or configuration from the file, extract them with tar or unzip.", []),
    /// A delta snapshot of etcd-backup-restore is missing or damaged.
    DeltaLost("delta-lost", Snapshot, [Damage],
        "There is a gap in the revisions of the delta snapshots, or one of them does not match its SHA-256 checksum. The data ends before that point, because the later deltas cannot be applied without the missing one.",
        "Copy the delta snapshot from its bucket again. If it is lost, restore the data up to the revision shown in the finding.", [Verify]),
    /// Delta snapshots of etcd-backup-restore were applied to a full snapshot.
    DeltasApplied("deltas-applied", Snapshot, [Warning, Note],
        "Delta snapshots contain keys and values, but no leases, users or roles. If a lease is not in the full snapshot, its time to live is unknown, so it does not expire.",
        "Revoke the leases whose keys should be deleted. Repeat any changes to users and roles that were made after the full snapshot.", [ShowLeases]),
    /// A full snapshot of etcd-backup-restore was read without its deltas.
    DeltasLeftOut("deltas-left-out", Snapshot, [Warning],
        "Next to the full snapshot, there are delta snapshots with later writes. The data that was read does not include these writes.",
        "Pass the last delta of this snapshot instead. Or pass the directory, which selects the newest full snapshot with its deltas.", []),
    /// The file was changed in transit by a terminal or a shell, or was split.
    Transit("transit", Snapshot, [Damage, Warning],
        "The line endings in the file were converted, text was added in front of it, or it is only one part of a split file. etcd's tools refuse such a file. No data is lost if the finding says that the SHA-256 checksum confirms the repaired file.",
        "Write the repaired snapshot to a new file. In future, copy files with a tool that does not use a terminal, such as kubectl cp or scp.", [Convert]),
    /// A continuous archive is missing some entries, or their exact times.
    ArchiveGap("archive-gap", Snapshot, [Warning],
        "The archiver was not running, its member was not up to date, or the cluster was restored. Entries that were still in the WAL afterwards are in the continuous archive, but only with imprecise times. The other entries are missing.",
        "Select the data by its revision, or by a time outside the gap. Set up an alert on the lag of the archiver.", [Info, History]),
    /// A file of a continuous archive is damaged or missing.
    ArchiveLost("archive-lost", Snapshot, [Damage, Warning],
        "If a WAL chunk is lost, you cannot restore to any point in time between that chunk and the next base snapshot. If a base snapshot is lost, no data is lost, as long as an earlier base snapshot and all WAL chunks after that one are intact.",
        "Copy the file from a replica of the backup storage, or restore to a point in time before the lost file.", [Verify]),
    /// The HashKV of a continuous archive differs from that of its member.
    ArchiveMismatch("archive-mismatch", Snapshot, [Damage, Warning],
        "Either the db of the member is corrupt, or the member applied an entry differently than etcdsnap does. The archiver then took a new base snapshot from the member, so later points in time contain the same keys as the member.",
        "Compare the HashKV of all members. To see which keys differ, compare the data before and after that base snapshot.", [Diff]),
    /// One point in time of a continuous archive was read.
    ArchiveMoment("archive-moment", Snapshot, [Note],
        "The data consists of a base snapshot and the committed entries up to that point in time. It includes leases and users.",
        "Check that the last entry was written before the mistake that you want to undo.", [Info]),
    /// A continuous archive also contains an earlier, diverged timeline.
    ArchiveHistory("archive-history", Snapshot, [Warning, Note],
        "The cluster was restored, or it lost its data and started empty, so the continuous archive contains a timeline before the one that was read. If this is reported as a warning, the earlier timeline was not compared, or it ends with keys that are missing or older in the data that was read.",
        "If the cluster was not rolled back on purpose, pass the directory shown in the finding, or a time before the new timeline began.", [Info, Diff]),
    /// A part of the input may contain data, but was not applied.
    PartLeftOut("part-left-out", Snapshot, [Warning],
        "The directory, tar file or zip file contains other data besides the backup that was read. Writes in that other data may be missing from the result.",
        "Read the other data separately and compare it with the backup, or recover from both together.", [Diff, Recover]),
    /// The input does not reach the point in time that you asked for.
    MomentNotReached("moment-not-reached", Snapshot, [Warning],
        "etcdsnap used the nearest point in time that the input contains. It is unknown whether the data was the same at the point in time that you asked for.",
        "Pass a later backup or the WAL of a member, or select the data by its revision.", [Info, History]),
    /// Some revisions may be before or after the time that you asked for.
    MomentUncertain("moment-uncertain", Snapshot, [Warning],
        "etcd does not store when a revision was written, so the time of each revision can only be estimated as an interval. The finding lists the revisions whose intervals include the time that you asked for.",
        "Look at the changes in these revisions, and select a revision by its number.", [History]),
    /// The object tags that etcd-backup-restore uses were not read.
    TagsUnread("tags-unread", Snapshot, [Warning],
        "etcd-backup-restore skips an object if its x-etcd-snapshot-exclude tag is true. etcdsnap did not read the tags, so it treats such an object like any other.",
        "If an object has that tag, do not pass the prefix. Pass the last delta or full snapshot before that object instead.", []),
    /// It is unknown whether the recovered data includes an input's writes.
    Unaccounted("unaccounted", Cluster, [Warning, Note],
        "The input is damaged, or it has too little in common with the recovered data to prove that the two have not diverged. It may contain writes that are missing from the recovered data. If this is reported as a note, the note says why no action is needed.",
        "Keep the input, and compare it with the recovered data. If the input is damaged, salvage it first. If you know that it is older than the recovered data, leave it out.", [Diff, Salvage]),
    /// An old member is not in the new cluster, or has a different address.
    MembersChanged("members-changed", Restore, [Warning],
        "The new cluster includes only the voting members that have run before, without duplicates. If the configuration of a node differs from the stored addresses, the configuration is used. No data is lost.",
        "If you still want a member that was left out, add it once the cluster is running. Or pass the list of all members of the new cluster.", [Recover]),
    /// The old member kept its WAL outside its data dir.
    OldWalDir("old-wal-dir", Restore, [Warning],
        "If etcd starts with the new data dir and the old WAL dir, it applies the old WAL again and serves wrong values.",
        "On every node, move the old WAL dir away, and put the new WAL dir in its place. If etcdsnap has the configuration of the node, the steps that it prints include this.", []),
    /// The restore disabled authentication.
    AuthDisabled("auth-disabled", Restore, [Warning],
        "Every client that can reach the new cluster can read and change everything. The users, roles and passwords are still stored.",
        "Before clients connect, set a new password for root and enable authentication again.", [ShowUsers]),
    /// The times in a continuous archive may be wrong.
    ArchiveClock("archive-clock", Snapshot, [Warning],
        "The clock of an archiver jumped, two archivers had different clocks, or an archiver restarted the numbering of its runs. No entry is lost, but a time in the range shown in the finding may select earlier or later data than you expect.",
        "Select the data by its revision. Synchronise the clocks before the archivers start.", [History, Info]),
    /// A process other than etcd has locked the db.
    DbLocked("db-locked", Member, [Warning],
        "Tools that open a db in place, such as bbolt and etcdutl, lock the file. When etcd starts, it waits for this lock. No data is lost.",
        "Let that process finish, or stop it. An etcd that is waiting for the lock then continues. Do not remove any files.", []),
    /// The etcd release that you want to run does not start on this data dir.
    RefusingRelease("refusing-release", Member, [Warning],
        "The versions or the members in the db, or a request in the WAL, prevent this etcd release from starting. Unless you pass a release, etcdsnap checks the release that last wrote to the data dir. No data is lost.",
        "Use one of the compatible releases listed in the finding. Alternatively, recover the data into a new cluster for the release that you need.", [Info, Recover]),
    /// No input has an intact copy of some records or entries.
    NoIntactCopy("no-intact-copy", Cluster, [Damage, Warning],
        "etcdsnap combined the damaged copies, but the same part is missing from all of them. In the newest data, keys may be missing, values may be outdated, and deleted keys may still be present.",
        "Pass more members, backups or continuous archives, because even an old or damaged one can fill the gap. Otherwise, choose between older data that is consistent and the newest data with its gaps.", [DiagnoseAll, Recover]),
    /// The copies do not show which version of a record is correct.
    NotSettled("not-settled", Cluster, [Damage, Warning],
        "There are three possible causes. First, intact copies differ, and neither a WAL nor a quorum of the members shows which copy is correct. Second, the only copy of a value appears to be overwritten. Third, the value of a key is only in a WAL, and no WAL shows the version and the create revision of that key.",
        "Pass the data dirs of more members. If there are none, check the listed keys after the recovery. Kubernetes does not use the version or the create revision of a key.", [DiagnoseAll]),
    /// The Kubernetes cluster was bootstrapped within a day of its last write.
    NewlyFounded("newly-founded", Member, [Warning],
        "If etcd starts without its data dir, it bootstraps a new cluster, and the API server fills that cluster with its default objects. The files are intact, but they contain none of the earlier objects.",
        "If the cluster really is new, no action is needed. Otherwise, let this node rejoin the other members. If there are no other members, restore a backup.", [DiagnoseAll]),
    /// One backup in a directory was chosen as the input.
    BackupChosen("backup-chosen", Snapshot, [Warning, Note],
        "etcdsnap chose the intact backup of this cluster that has the most recent data. Later backups were compared with the result, and earlier backups were not read.",
        "To use another backup, pass its path. If the finding lists damaged backups, check the process that writes them.", [Verify]),
    /// The backup contains encrypted objects, but not their encryption key.
    KeyNotKept("key-not-kept", Snapshot, [Note],
        "An API server has encrypted some objects, usually Secrets, with a key from a file on its node. If all control plane nodes are lost, nobody can read these objects.",
        "Save the certificates and configuration with each backup, or keep the encryption configuration and the PKI in another safe place.", []),
    /// The certificate and configuration bundle is missing, damaged or unsafe.
    NodeFiles("node-files", Snapshot, [Damage, Warning],
        "The tar file next to the backup cannot be used to rebuild a lost machine. This says nothing about the snapshot itself, which you can still restore on a node that has its own certificates and configuration.",
        "Take a new backup that includes the certificates and configuration. If the tar file contains unsafe paths, find out who else can write to its location.", []),
    /// The CA of the node is not known to match the CA in the snapshot.
    NodeAuthority("node-authority", Snapshot, [Damage, Warning],
        "If the node has a different CA than the cluster had, the API server rejects the kubelets and the kubeconfigs of the cluster. If this is reported as a warning, the CA was not checked, because the snapshot does not contain a CA that can be read.",
        "Use a snapshot and a certificate and configuration bundle that come from the same cluster.", []),
    /// The encryption keys of the node may not decrypt every object.
    NodeKey("node-key", Snapshot, [Damage, Warning],
        "An API server cannot list a resource if it cannot decrypt one of its objects. If this is reported as a warning, the encryption key is in a KMS, so no backup contains it.",
        "Put the key shown in the finding back into the encryption configuration, or delete the objects that need it. If you use a KMS, make sure that it survives the loss of the cluster.", []),
    /// A certificate in the certificate and configuration bundle has expired.
    NodeCertificate("node-certificate", Snapshot, [Warning],
        "The control plane does not work with these files until the certificate is renewed. You can also renew it after a restore, using the key of the CA.",
        "Renew the certificates with kubeadm, and take a new backup.", []),
    /// The intermediate SHA-256 values in the metadata are wrong.
    DigestStates("digest-states", Snapshot, [Note],
        "A compressed snapshot stores these values only so that several threads can verify its checksum at once. A single thread has verified the checksum instead, so no data is lost.",
        "No action is needed. If you save the snapshot to a new file, that file gets the correct values.", [Save]),
    /// The data was written by an etcd release newer than any tested one.
    UntestedRelease("untested-release", Member, [Note],
        "etcdsnap checked the files using the rules of the newest etcd release that it was tested with. It is unknown whether the newer release starts on these files, and that release may store data that these rules do not cover.",
        "Start the member with the etcd release that wrote its data. Use a newer version of etcdsnap if there is one.", [Info]),
    /// The output comes from what is left of a damaged input.
    Salvaged("salvaged", Member, [Damage, Warning],
        "The finding that is reported as damage describes the cause. Each warning describes something that may be missing or wrong in the output. If a key, an object or a change is not shown, it may still have existed. The files were not changed.",
        "Run the same command on another member or on a backup. To get a working cluster back, run doctor on the data dirs and your backups.", [Diagnose, Verify]),
    /// The member that sent the snapshot and another member have diverged.
    SenderDiverged("sender-diverged", Snapshot, [Warning],
        "Two members have applied the same raft entries, but they have different revisions. This is not replication lag, and it does not go away. The snapshot is intact, but its data is only correct if a quorum agrees with the member that sent it.",
        "Keep your older backups. Take a snapshot of each member, and use the name of the member as the file name. Then run doctor on all the snapshots together.", [DiagnoseAll]),
    /// etcd lost its WAL, and started a new one next to its db.
    NewWal("new-wal", Member, [Warning],
        "In a single-member cluster, etcd 3.4 automatically creates a new WAL if the old one is lost. It serves the data in the db, which may be missing the last writes before the WAL was lost. The new WAL cannot replace that db, and cannot be compared with it.",
        "Take a new backup. Find out who or what removed the WAL.", [Save]),
}
