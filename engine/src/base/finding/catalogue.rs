//! The catalogue of findings: for each kind its code, its consequence, what it means and what to
//! do.
//!
//! The entries are sorted by the words of their codes, which is also the order in which findings
//! with the same severity and place are listed.

use super::{action::Action, area::Area, consequence::Consequence, severity::Severity};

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
    /// What a finding means for the data, for each of `severities`.
    pub consequences: &'static [&'static [Consequence]],
    /// An explanation for users: what is wrong, and whether data is lost.
    pub meaning: &'static str,
    /// What to do.
    pub advice: &'static str,
    /// Commands that help.
    pub actions: &'static [Action],
}

/// Defines [`Code`] and the [`Entry`] of each code. The doc comment of a code is also its summary,
/// so users see it. Each severity must be followed by its consequences.
macro_rules! catalogue {
    ($(
        $(#[doc = $summary:literal])+
        $code:ident($text:literal, $area:ident,
            [$($severity:ident: $consequence:ident $(+ $more:ident)*),+],
            $meaning:literal,
            $advice:literal, [$($action:ident),*]),
    )+) => {
        /// The kind of a finding: a stable word for scripts, such as `multiple-references`.
        ///
        /// Codes are ordered by that word. [`Code::entry`] explains a code.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum Code {
            $($(#[doc = $summary])+ $code,)+
        }

        impl Code {
            /// All codes, sorted by their words.
            pub const ALL: &'static [Code] = &[$(Code::$code,)+];

            /// Returns the stable word for scripts.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Code::$code => $text,)+
                }
            }

            /// Returns the catalogue entry of this code.
            pub fn entry(self) -> Entry {
                match self {
                    $(Code::$code => Entry {
                        summary: concat!($($summary,)+).trim_ascii(),
                        area: Area::$area,
                        severities: &[$(Severity::$severity,)+],
                        consequences: &[$(&[Consequence::$consequence, $(Consequence::$more,)*],)+],
                        meaning: $meaning,
                        advice: $advice,
                        actions: &[$(Action::$action,)*],
                    },)+
                }
            }
        }
    };
}

catalogue! {
    /// One of etcd's alarms is active.
    Alarm("alarm", Records, [Warning: Harmless],
        "The file contains an active NOSPACE or CORRUPT alarm. No data is lost, but a cluster with this alarm refuses requests, even after a restore.",
        "Find out why the alarm was raised, and fix the cause. Then disarm the alarm, or clear the alarms when you restore the data.", [DisarmAlarms, RestoreWithoutAlarms]),
    /// The freelist contains a page twice.
    AlreadyFreed("already-freed", Pages, [Damage: DamagedFile],
        "The freelist (the list of free pages in the db) contains the same page twice. No keys are lost yet, but etcd could use that page for two different writes and destroy data.",
        "Do not start etcd with this file. Salvage it instead to create a new file that contains all keys and no freelist.", [Check, Salvage]),
    /// The times in a continuous archive may be wrong.
    ArchiveClock("archive-clock", Snapshot, [Warning: Harmless],
        "An archiver's clock jumped, two archivers had unsynchronised clocks, or an archiver restarted its run numbering. No entry is lost, but if you specify a time within the range shown in the finding, you may get older or newer data than you expect.",
        "Specify a revision instead of a time. Synchronise the clocks on the archiver hosts before you start the archivers.", [History, Info]),
    /// A compressed file is truncated, or cannot be fully decompressed.
    ArchiveCut("archive-cut", Snapshot, [Damage: RecordsUnreadable + ValuesUnverified + LaterWritesMissing],
        "A copy or an upload was interrupted, or the compressed data was modified. All data after the point of damage is lost.",
        "Copy the file from its source again, or use another backup. If neither is possible, salvage the data that is still readable.", [Salvage]),
    /// The backup was read from a tar or zip file.
    ArchiveEntry("archive-entry", Snapshot, [Note: Harmless],
        "etcdsnap reads one snapshot, db or data dir from the tar or zip file: either the only one present or the one that you selected. The other files are neither checked nor restored.",
        "No action is needed. If you need certificates or configuration from the file, extract them with tar or unzip.", []),
    /// A continuous archive is missing some entries, or their exact times.
    ArchiveGap("archive-gap", Snapshot, [Warning: OtherPointInTime],
        "The continuous archive has a gap because the archiver was not running, the archived member was lagging, or the cluster was restored. Entries that were still in the WAL when archiving resumed were archived with approximate timestamps. Any other entries from that period are missing.",
        "Specify a revision, or a time that is outside the gap in the continuous archive. Set up an alert on archiver lag.", [Info, History]),
    /// A continuous archive also contains an earlier, diverged timeline.
    ArchiveHistory("archive-history", Snapshot, [Warning: WritesElsewhere, Note: Harmless],
        "The cluster was restored, or it lost its data and started empty, so the continuous archive contains a timeline older than the one that was read. If this is reported as a warning, either etcdsnap did not compare the two timelines, or the older one contains keys that are missing or outdated in the newer one.",
        "If the cluster was rolled back by mistake, read the earlier timeline. To do so, specify the directory shown in the finding, or a time before the rollback.", [Info, Diff]),
    /// A file of a continuous archive is damaged or missing.
    ArchiveLost("archive-lost", Snapshot, [Damage: WritesMissing, Warning: Harmless],
        "If a WAL chunk is lost, you cannot restore to any point in time between that chunk and the next base snapshot. If a base snapshot is lost, no data is lost, as long as an earlier base snapshot and all WAL chunks after that snapshot are intact.",
        "Copy the file from a replica of the backup storage, or restore to a point in time before the lost file.", [Verify]),
    /// The HashKV of a continuous archive differs from that of its member.
    ArchiveMismatch("archive-mismatch", Snapshot, [Damage: RecordsWrong],
        "The keys rebuilt from the continuous archive did not match the member's keys. Either the member's db is corrupt, or etcd and etcdsnap applied an entry differently. The archiver then took a new base snapshot, so the data archived since then matches the member.",
        "Compare the HashKV results of all members. To see which keys differ, compare the archived data from before and after the new base snapshot.", [Diff]),
    /// One point in time of a continuous archive was read.
    ArchiveMoment("archive-moment", Snapshot, [Note: Harmless],
        "etcdsnap rebuilt the data by applying committed entries to a base snapshot, up to the selected point in time. The result includes leases and users.",
        "Check that the last applied entry was written before the mistake that you want to undo.", [Info]),
    /// The restore disabled authentication.
    AuthDisabled("auth-disabled", Restore, [Warning: Harmless],
        "Every client that can reach the new cluster can read and modify all data. The users, roles and passwords are still stored.",
        "Before clients connect, set a new password for root and enable authentication again.", [ShowUsers]),
    /// Authentication is enabled in the restored data.
    AuthEnabled("auth-enabled", Restore, [Note: Harmless],
        "Clients of the restored cluster need the same user names and passwords as in the old cluster. No data is lost.",
        "Before clients connect, make sure that you know the password of a user who has the root role.", [ShowUsers]),
    /// One backup in a directory was chosen as the input.
    BackupChosen("backup-chosen", Snapshot, [Warning: Harmless, Note: Harmless],
        "etcdsnap selected the intact backup that contains this cluster's most recent data. Any later backups were compared with the recovered data. Earlier backups were not read.",
        "To use another backup, specify its path. If the finding lists damaged backups, check the job that creates them.", [Verify]),
    /// The WAL of this member is behind that of another member.
    Behind("behind", Cluster, [Note: Harmless],
        "This member is missing raft entries that were found on another member. This is normal if the member was slow or stopped earlier than the others. No data is lost as long as you keep the files of the other members.",
        "Recover from the most up-to-date member. Start the lagging member only if this data dir is its most recent one and the running members have quorum. The member will then catch up.", [DiagnoseAll]),
    /// The snapshot has extra bytes after its SHA-256 checksum.
    BehindDigest("behind-digest", Snapshot, [Note: Harmless],
        "The snapshot is complete, but bytes were appended to it, for example when it was copied to a block device or a tape. No data is lost, but etcdutl rejects the file in this form.",
        "To use the snapshot with etcdutl, first save it to a new file with etcdsnap, which removes the extra bytes.", [Save]),
    /// The file was written on a big-endian machine.
    BigEndian("big-endian", Pages, [Damage: RecordsUnreadable],
        "bbolt files use the byte order of the machine that wrote them, and this file comes from an s390x or ppc64 machine. It may be intact, but only a big-endian machine can read it.",
        "Take a snapshot on a machine with the same architecture as the one that wrote the file, or copy the keys from an etcd instance running on such a machine.", [SnapshotFromServer]),
    /// etcd marked a file as broken.
    BrokenFile("broken-file", Member, [Note: Harmless],
        "etcd could not use a file, so it renamed the file and continued without it.",
        "Keep the file until you know that the member is healthy. You can then delete the file.", []),
    /// A bucket cannot be read.
    Bucket("bucket", Pages, [Damage: RecordsUnreadable],
        "The db should contain a bucket at this location, but the data is incomplete or is not a bucket. The records in that bucket cannot be read.",
        "Run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup. If this file is your only copy, salvage the readable data.", [Diagnose, Verify, Salvage]),
    /// A bucket that etcd needs is missing.
    BucketMissing("bucket-missing", Records, [Damage: RecordsUnreadable, Note: Harmless],
        "A bucket is missing from the db. If this is reported as damage, the db contains records but is missing the key bucket or the metadata bucket. Either the file is not an etcd db, or parts of it are lost. If this is reported as a note, etcd creates the missing bucket when it starts, and no data is lost.",
        "If this is reported as a note, no action is needed. Otherwise, run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup.", [Diagnose, Verify]),
    /// An earlier restore bumped the revision.
    BumpedRevision("bumped-revision", History, [Note: Harmless],
        "This record is intentionally empty. An earlier restore wrote it to raise the revision, so that clients would detect the restore. No data is lost.",
        "No action is needed.", []),
    /// A chunk of a compressed snapshot does not match its checksum.
    ChunkDamaged("chunk-damaged", Snapshot, [Damage: RecordsUnreadable],
        "The file was modified after it was saved. The finding lists the lost pages and the current keys that were stored on them. The other keys can still be read.",
        "Copy the file from its source again, or use another backup. If neither is possible, salvage the keys on the other pages.", [Salvage]),
    /// The WAL contains passwords in clear text.
    ClearPasswords("clear-passwords", Member, [Note: Harmless],
        "etcd 3.4 wrote the passwords of new users to its WAL in clear text. No data is lost, but anyone who can read these files can read the passwords.",
        "Restrict access to the files and their copies, and change the passwords of these users.", [ShowUsers]),
    /// Clocks in the cluster are wrong.
    ClockSkew("clock-skew", History, [Warning: Harmless],
        "The timestamps in the file contradict each other or are impossible. Either someone set a clock back, or the clocks of the machines differ. The keys are intact, but the estimates of when they were written are less reliable.",
        "Synchronise the clocks of all nodes. A wrong clock makes certificates and leases expire too early or too late.", [Info]),
    /// The last stored revision is lower than the compacted revision.
    CompactedEnd("compacted-end", History, [Note: Harmless],
        "The most recent changes in the db were deletions, and a compaction has since removed the records of those deletions. This is normal, and no data is lost.",
        "No action is needed.", []),
    /// The two records of the compacted revision contradict each other.
    CompactionMarks("compaction-marks", Records, [Damage: RecordsUnreadable],
        "The two db records that store the compaction revision are inconsistent, or one of them contains a value that etcd never writes. The keys may be intact, but the file has been modified.",
        "Run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup. If this file is your only copy, salvage it, and check that the result contains the expected data.", [Diagnose, Verify, Salvage]),
    /// A compaction was started but not finished.
    CompactionPending("compaction-pending", Records, [Note: Harmless],
        "etcd stopped while it was compacting the history. No data is lost, and etcd finishes the compaction when it starts.",
        "No action is needed.", []),
    /// The member list in the db differs from raft's conf state in the db.
    ConfState("conf-state", Records, [Note: Harmless],
        "The db stores the membership in both the member list and the raft conf state, and the two copies differ. This is normal after a restore, and etcd uses the membership in its WAL. No data is lost.",
        "After a restore, no action is needed. Otherwise, check that the member list is correct.", [ShowMembers]),
    /// The db says that no raft entry was ever applied to it.
    ConsistentIndex("consistent-index", Records, [Warning: Harmless],
        "The consistent index, which records the last raft entry that was applied to the db, is 0. etcd never writes this value. The keys can be read, but etcd could apply old WAL entries a second time.",
        "Do not start etcd directly with this file. Restore the file to a new data dir instead, and find out which program wrote it.", [Restore]),
    /// Members have different data after applying the same raft entries.
    ContentDiffers("content-differs", Cluster, [Damage: RecordsWrong],
        "Members that have applied the same entries must have the same revision, keys and values, but these members do not. At least one member has incorrect data, even though it passes a health check.",
        "If a member's data differs from the data on a quorum of the members, back up that member's data and then replace the member.", [Diff, DiagnoseAll]),
    /// The members have different data, and no quorum agrees on one version.
    ContentUndecided("content-undecided", Cluster, [Damage: RecordsWrong],
        "The members have different data, and the specified files do not show that a quorum of members agrees. etcdsnap therefore cannot determine which data is correct.",
        "Do not replace any member yet. Take a snapshot of each member, and run doctor on all the snapshots together. If too few snapshots match to form a quorum, choose one by comparing them with a backup or with the data that your applications expect.", [Diff, DiagnoseAll]),
    /// The CORRUPT alarm is active, because the members have different data.
    Corrupt("corrupt", Member, [Warning: RecordsWrong],
        "The running cluster detected that its members have different data, so the cluster now rejects requests. At least one member has incorrect data.",
        "Compare the data dirs of all members, and recover from the members with correct data. Do not disarm the alarm until the recovery is complete.", [DiagnoseAll, DisarmAlarms]),
    /// The page tree contains a cycle, or is impossibly deep.
    Cycle("cycle", Pages, [Damage: RecordsUnreadable],
        "A page refers back to one of its ancestors in the tree, or the tree has too many references to traverse. Records under this page may be read more than once, and etcdsnap cannot tell which ones are duplicates.",
        "Run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup. If this file is your only copy, salvage the readable data.", [Diagnose, Check, Salvage]),
    /// The WAL contains entries that are not in the db yet.
    DbBehind("db-behind", Member, [Note: Harmless],
        "etcd writes to its WAL first and to the db later, so the db is almost always slightly behind. No data is lost. etcd applies the remaining entries when it starts, and so do the etcdsnap commands that read keys. Those that look at the pages of the file do not.",
        "No action is needed. When you copy the files, keep the db and the WAL together.", []),
    /// The db is empty or contains only zeros.
    DbBlank("db-blank", Member, [Damage: RecordsUnreadable],
        "The db file exists, but it is empty or contains only zeros. The usual cause is a power failure or a full disk. The data in the db is lost, unless the WAL still contains every entry starting from entry 1.",
        "If etcdsnap reports that it rebuilt the data from the WAL, save a snapshot of that data. Otherwise, run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup.", [Diagnose, Save]),
    /// The db is damaged, so the data is read from another source.
    DbDamaged("db-damaged", Member, [Damage: RecordsUnreadable],
        "Pages or records in the db are damaged. etcdsnap therefore either reads a copy of the db that this member received from the leader, or rebuilds the data by replaying the complete WAL.",
        "Do not start etcd until these files are repaired. Check the disk. Then run doctor for recovery instructions.", [Diagnose, Verify, Save]),
    /// A process other than etcd has locked the db.
    DbLocked("db-locked", Member, [Warning: Harmless],
        "Tools that open a db in place, such as bbolt and etcdutl, lock the file. When etcd starts, it waits for this lock. No data is lost.",
        "Wait for the process that locked the db to finish, or stop that process. If etcd is waiting for the lock, it will then continue. Do not remove any files.", []),
    /// The db file is missing.
    DbMissing("db-missing", Member, [Damage: RecordsUnreadable],
        "The data dir does not contain a db. The data in the db is lost, unless the file is somewhere else or the WAL still contains every entry starting from entry 1.",
        "If etcdsnap reports that it rebuilt the data from the WAL, save a snapshot of that data. Otherwise, look for the db file, and then run doctor on the data dirs and your backups.", [Diagnose, Save]),
    /// The data dir has no WAL.
    DbOnly("db-only", Cluster, [Note: Harmless],
        "This member's db was found, but its WAL was not. Any writes stored only in the WAL are missing, so etcdsnap does not count the member as an intact voting member.",
        "If this member's WAL still exists, specify it as well. Otherwise, recover from a member that still has its WAL, if there is one.", [DiagnoseAll]),
    /// The db cannot be opened.
    DbUnreadable("db-unreadable", Member, [Damage: RecordsUnreadable],
        "The beginning of the db is damaged, so the data in the file cannot be located. The records may still be present.",
        "Run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup. If this file is your only copy, salvage it. Salvaging can find records even if the beginning of the file is damaged.", [Diagnose, Salvage]),
    /// A delta snapshot of etcd-backup-restore is missing or damaged.
    DeltaLost("delta-lost", Snapshot, [Damage: WritesMissing],
        "There is a gap in the revisions of the delta snapshots, or one of them does not match its SHA-256 checksum. etcdsnap stops applying deltas at that point, because the later deltas cannot be applied without the missing one.",
        "Copy the delta snapshot from its bucket again. If it is lost, restore the data up to the revision shown in the finding.", [Verify]),
    /// Delta snapshots of etcd-backup-restore were applied to a full snapshot.
    DeltasApplied("deltas-applied", Snapshot, [Warning: Harmless, Note: Harmless],
        "Delta snapshots contain keys and values, but no leases, users or roles. If a lease is not in the full snapshot, its time to live is unknown, so it does not expire.",
        "Revoke the leases whose keys should be deleted. Repeat any changes to users and roles that were made after the full snapshot.", [ShowLeases]),
    /// A full snapshot of etcd-backup-restore was read without its deltas.
    DeltasLeftOut("deltas-left-out", Snapshot, [Warning: OtherBackupUnread],
        "Delta snapshots with newer writes were found next to the full snapshot. The data that was read does not include these writes.",
        "To include the newer writes, specify the last delta snapshot instead of the full snapshot. If you specify the directory, etcdsnap reads the newest full snapshot and its deltas.", []),
    /// The snapshot does not match its SHA-256 checksum.
    Digest("digest", Snapshot, [Damage: ValuesUnverified],
        "The SHA-256 checksum at the end of the snapshot does not match the contents, so the file was modified after it was saved. If the db structure is intact, the change may be in a value, in free space or in the checksum itself.",
        "Do not trust this copy. Copy the snapshot from its source again, or use another snapshot. If this file is your only copy, restore it without verifying the checksum, and check that the keys have the expected values.", [RestoreUnchecked]),
    /// The snapshot ends in the middle of its SHA-256 checksum.
    DigestCut("digest-cut", Snapshot, [Damage: RecordsUnreadable],
        "The last bytes of the snapshot are missing, usually because a copy was interrupted. The db in the snapshot may be complete, but its values cannot be verified.",
        "Copy the snapshot from its source again, and compare the file sizes. If there is no other copy, restore this one without verifying the checksum.", [RestoreUnchecked]),
    /// The intermediate SHA-256 values in the metadata are wrong.
    DigestStates("digest-states", Snapshot, [Note: Harmless],
        "A compressed snapshot stores intermediate hash values so that its checksum can be verified in parallel. These values could not be used, so etcdsnap verified the checksum sequentially instead. No data is lost.",
        "No action is needed. If you save the snapshot to a new file, the intermediate hash values are regenerated.", [Save]),
    /// The disk of a member is full, or was full when etcd exited.
    DiskFull("disk-full", Member, [Warning: Harmless],
        "etcd allocates 64 MB for each WAL segment and exits if the allocation fails. No data is lost, because etcd never acknowledges a write that it could not store.",
        "Free at least 64 MB on that disk, but do not remove any files from the data dir. Then start the member.", []),
    /// A downgrade of the cluster is in progress.
    Downgrade("downgrade", Member, [Warning: Harmless],
        "A cluster downgrade to an older etcd release was started but has not finished. No data is lost. The downgrade continues when the member is started or restored.",
        "If the downgrade is intended, let it continue. Otherwise, cancel it.", [CancelDowngrade, RestoreWithoutDowngrade]),
    /// An element of a page lies outside the page.
    ElementBounds("element-bounds", Pages, [Damage: RecordsUnreadable],
        "A page points to a key or a value beyond the end of the page, or it lists more elements than the page can contain. Some or all of the records on that page cannot be read.",
        "Run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup. If this file is your only copy, salvage the readable data.", [Diagnose, Check, Salvage]),
    /// An element of a page has unknown flags.
    ElementFlags("element-flags", Pages, [Damage: RecordsUnreadable],
        "bbolt marks each element as either a key-value pair or a bucket, but this element is marked as something else. The page was modified, so its other contents may also be incorrect.",
        "Run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup. If this file is your only copy, salvage the readable data.", [Diagnose, Check, Salvage]),
    /// Elements were removed from a page.
    ElementsRemoved("elements-removed", Pages, [Warning: Harmless],
        "The page counts fewer elements than were written to it, as after a repair with the surgery command of bbolt. The snapshot's checksum is correct, so it contains everything that its member served. The removed records are missing, and any gaps in the history are reported as warnings too.",
        "Keep the last backup from before the repair, and compare it with this one to find the missing keys. If nobody repaired the db, the member is damaged, so run doctor on all members.", [DiagnoseAll]),
    /// The data dir contains no data.
    Empty("empty", Member, [Note: Harmless],
        "The db contains no records and the WAL contains no entries, so the member never joined its cluster. There is no data to lose.",
        "Remove the data dir and let the member join the cluster again. If you expected to find data here, first check whether etcd uses a different data dir.", []),
    /// A branch page has no elements.
    EmptyBranch("empty-branch", Pages, [Damage: RecordsUnreadable],
        "This page should refer to child pages, but contains no references. The records below it are unreachable, and etcd crashes when it reads the page.",
        "Run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup. If this file is your only copy, salvage it. Salvaging also searches unreachable pages.", [Diagnose, Check, Salvage]),
    /// A key has a length of zero.
    EmptyKey("empty-key", Pages, [Damage: RecordsUnreadable],
        "bbolt never stores an empty key, so this page was modified. Its records may be incorrect.",
        "Run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup. If this file is your only copy, salvage the readable data.", [Diagnose, Check, Salvage]),
    /// No write to any key was found in these files.
    EmptyStore("empty-store", Cluster, [Warning: Harmless],
        "A new cluster created from these files would be empty. The files may come from the wrong endpoint, from a cluster whose clients use the v2 API, or from a member that was started without data.",
        "Look for a snapshot next to these files, or for the data dirs of other members.", [DiagnoseAll]),
    /// The db or the WAL has a different owner than the member directory.
    FileOwner("file-owner", Member, [Warning: Harmless],
        "etcd usually runs as a dedicated user. If someone copied or restored a file as root, etcd may not have permission to read or write it.",
        "Before you start etcd, change the owner of the files to the user that etcd runs as, and give that user write permission.", []),
    /// A member was forced into a new cluster.
    ForcedNewCluster("forced-new-cluster", Cluster, [Warning: Harmless],
        "etcd was started with its force-new-cluster flag, which made this member the only member of its cluster. Any acknowledged writes that had not yet been replicated to this member are missing from its data.",
        "If the data dirs of the other members still exist, run doctor on all data dirs together.", [DiagnoseAll]),
    /// The WAL belongs to another member.
    ForeignWal("foreign-wal", Member, [Damage: WritesMissing],
        "The WAL was written by a member that is not listed in the db, so the files of two members were mixed. The db and the WAL may each be intact.",
        "Find the WAL that belongs to this db. Until then, you can save a snapshot of the db alone. That snapshot will not include writes that are stored only in the missing WAL.", [SaveDbAlone, SaveLogAlone]),
    /// A frame that describes a compressed snapshot is damaged.
    FrameDamaged("frame-damaged", Snapshot, [Damage: DamagedFile],
        "The compressed snapshot's header, key index, checksum list, metadata or seek table was modified. These parts of the file do not contain the db itself, so you can still restore the snapshot if there are no other findings.",
        "Save the snapshot to a new file, and find out what changed the original file.", [Save]),
    /// The freelist cannot be read.
    Freelist("freelist", Pages, [Damage: DamagedFile],
        "The page that lists the free pages of the db is damaged. No keys are lost, because the list can be rebuilt, but etcd crashes when it opens the file.",
        "Do not start etcd with this file. Salvage it instead to create a new file that contains all keys and no freelist.", [Salvage]),
    /// The freelist contains a page that does not exist.
    FreelistEntry("freelist-entry", Pages, [Damage: DamagedFile],
        "The freelist (the list of free pages in the db) contains a page beyond the end of the db, or one of the first two pages. No keys are lost yet, but etcd could overwrite data.",
        "Do not start etcd with this file. Salvage it instead to create a new file that contains all keys and no freelist.", [Check, Salvage]),
    /// Two consecutive records of a key are inconsistent.
    Generation("generation", History, [Damage: RecordsUnreadable, Warning: Harmless],
        "The version of a key increases by one with each change, but this record breaks that sequence. A record of this key is therefore missing or was modified. The record shown in the finding can be read, but older values of the key may be lost.",
        "Run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup. If this file is your only copy, salvage it. Salvaging lists every key that may be incorrect.", [Diagnose, History, Salvage]),
    /// An input contains writes that are not in the data chosen for recovery.
    HeldAlone("held-alone", Cluster, [Warning: WritesMissing, Note: Harmless],
        "Some writes exist only in this input, and may have been acknowledged to clients. The data selected for recovery does not include these writes, so the recovered cluster will not have them.",
        "Review the keys listed in the finding. If you need them, copy them from this input manually after the recovery.", [Diff]),
    /// The db appears to have been copied while etcd was writing to it.
    HotCopy("hot-copy", Member, [Warning: RecordsUnreadable],
        "The db has well-formed pages that do not fit together. This happens when the file is copied while etcd is writing to it. Such a copy cannot be repaired.",
        "Take a snapshot from the running etcd instead, or stop etcd and copy the files again.", [SnapshotFromServer]),
    /// A prefix that you passed does not match any key.
    IdlePrefix("idle-prefix", Restore, [Warning: Harmless],
        "A prefix that you specified for keeping or dropping keys did not match any key, so the prefix may contain a typo. The restore used the prefix exactly as specified.",
        "Compare the prefix with the keys in the backup. If you mistyped the prefix, run the restore again.", [Keys]),
    /// A defragmentation was interrupted.
    InterruptedDefrag("interrupted-defrag", Member, [Note: Harmless],
        "etcd was stopped while it was writing a defragmented copy of the db, and the unfinished file is still there. The db itself is unchanged, and no data is lost.",
        "Remove the unfinished file with the command shown in the finding.", []),
    /// The backup contains encrypted objects, but not their encryption key.
    KeyNotKept("key-not-kept", Snapshot, [Note: Harmless],
        "An API server has encrypted some objects, usually Secrets, with a key from a file on its node. If all control plane nodes are lost, these objects can no longer be decrypted.",
        "Save the certificates and configuration with each backup, or keep the encryption configuration and the PKI in another safe place.", []),
    /// Keys are out of order.
    KeyOrder("key-order", Pages, [Damage: RecordsUnreadable],
        "The keys on a page are not in ascending order, or they do not fit between the keys of the neighbouring pages. etcd may fail to find keys that exist, so reads and writes may give incorrect results.",
        "Run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup. If this file is your only copy, salvage it. Salvaging reads all records regardless of their order.", [Diagnose, Check, Salvage]),
    /// The leaf pages of a bucket are at different depths.
    LeafDepth("leaf-depth", Pages, [Damage: RecordsUnreadable],
        "bbolt keeps all leaf pages of a bucket at the same depth in the tree. In this db, a page reference bypasses a branch page and points directly to a page below it, so the other records under that branch page are unreachable. etcd starts without those records.",
        "Run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup. If this file is your only copy, salvage the readable data.", [Diagnose, Check, Salvage]),
    /// This member is a learner.
    Learner("learner", Member, [Note: Harmless],
        "A learner receives the raft log, but it does not vote. It may be behind the voting members, which is normal.",
        "Recover from a voting member if there is one.", [DiagnoseAll]),
    /// The db and the WAL disagree on whether a member is a learner.
    LearnerFlag("learner-flag", Member, [Warning: Harmless],
        "The db and the WAL disagree about whether a member is a learner or a voting member. This happens because etcd 3.5.0 to 3.5.19 did not store the promotion of a learner in the db. No keys are lost, but etcd 3.6 and later do not start with these files.",
        "Repair the member list before you upgrade etcd. Restoring the data to a new data dir also corrects the list, as does starting the member with the latest etcd 3.5 release.", [RepairMembership, Restore]),
    /// A key is attached to a lease that does not exist.
    LeaseMissing("lease-missing", History, [Warning: Harmless],
        "The key should be deleted when its lease expires, but the lease does not exist. etcd logs an error and keeps the key forever. The value is not lost.",
        "Decide whether you still need these keys. When you restore the data, you can either drop the keys or keep them without a lease.", [RestoreWithoutOrphans]),
    /// Leases restart with their full time to live.
    Leases("leases", Restore, [Note: Harmless],
        "A restored member does not know how much time each lease had left, so every lease is reset to its full TTL. Keys that are attached to a lease therefore expire later than originally scheduled.",
        "Usually no action is needed. If lock keys or service registration keys need to expire sooner, revoke their leases.", [ShowLeases]),
    /// The db differs from the result of replaying the WAL.
    LogDiffers("log-differs", Member, [Damage: RecordsWrong, Note: Harmless],
        "The WAL is complete back to entry 1, but replaying it produces keys that differ from those in the db. If this is reported as damage, something other than etcd modified the db, or the WAL belongs to another db. It is also possible, but unconfirmed, that etcd and etcdsnap applied an ambiguous WAL entry differently. If this is reported as a note, etcdsnap has confirmed that an ambiguous entry caused the difference, and etcd will use the keys in the db.",
        "Compare the keys in the db with the keys rebuilt from the WAL before you decide which data to keep.", [CompareWithLog, SaveLogAlone]),
    /// There is a WAL, but no db that belongs to it.
    LogOnly("log-only", Member, [Note: Harmless],
        "Only a WAL was found. Its entries can be read, but keys written before the first entry are missing.",
        "Look for the db that belongs to this WAL. If the db is gone, save a snapshot of the data that can be rebuilt from the WAL alone.", [ShowLog, SaveLogAlone]),
    /// The metadata or the key index does not match the compressed snapshot.
    ManifestDiffers("manifest-differs", Snapshot, [Damage: RecordsWrong],
        "The metadata or key index does not match the data in the snapshot. The checksums are correct, so the mismatch already existed when the file was written. Commands that read only the metadata and key index return incorrect results.",
        "Find out which program wrote the file. Save the snapshot to a new file to regenerate the metadata and key index.", [Save]),
    /// The record at the revision of an unfinished compaction is missing.
    MarkRecord("mark-record", Records, [Damage: RecordsUnreadable, Warning: Harmless],
        "The db has an unfinished compaction, so it should still contain the record at the compaction revision, but that record is missing. If this is reported as damage, etcd cannot have removed the record, so data has been lost. If it is reported as a warning, either an older etcd release removed the record, or the db was copied while in use.",
        "Compare the number of keys in this db with the number in another member or a backup. If the counts differ, use that member or backup instead.", [Info, DiagnoseAll]),
    /// The db and the WAL disagree on the name or the URLs of a member.
    MemberAttributes("member-attributes", Member, [Warning: Harmless, Note: Harmless],
        "The db and the WAL contain different names or addresses for the same member. The keys are not affected. If this is reported as a warning, the peer URLs differ, and etcd 3.6 and later use the URLs in the db.",
        "Compare the addresses in the db and in the WAL with the member's actual addresses, and update any that are incorrect.", [ShowMembers]),
    /// An old member is not in the new cluster, or has a different address.
    MembersChanged("members-changed", Restore, [Warning: Harmless],
        "The new member list omits learners, duplicate entries and members that were never started. If the addresses in a node's configuration differ from those in the old member list, etcdsnap uses the configured addresses. No data is lost.",
        "If you still need a member that was left out of the new cluster, add it once the cluster is running. Alternatively, specify the full member list for the new cluster.", [Recover]),
    /// The new cluster has fewer members than the old one.
    MembersDropped("members-dropped", Restore, [Warning: Harmless],
        "If you restore without the full member list, each node that restores the snapshot becomes a separate cluster. Each of these clusters looks healthy, but its writes never reach the others.",
        "Specify the full member list, or use the recover command instead, which can reuse the old member list. If only one member is lost, do not restore. Remove that member from the running cluster, and add it again.", [Recover]),
    /// The last membership change is possibly uncommitted.
    MembershipPending("membership-pending", Cluster, [Warning: Harmless],
        "The most recent membership change was written to a WAL, but none of the WALs show whether the cluster committed the change. This affects which members are needed for quorum, because etcd starts with the voting members from before the change.",
        "Find out whether the change took effect. Then run doctor again on the data dirs of all members, both old and new.", [DiagnoseAll]),
    /// Both meta pages are damaged.
    Meta("meta", Pages, [Damage: RecordsUnreadable],
        "The first two pages of the db, called meta pages, record where the data starts. Both are damaged, so no program can open the file normally, but the records may still be present.",
        "Run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup. If this file is your only copy, salvage it. Salvaging can find records without the meta pages.", [Diagnose, Salvage]),
    /// The header of a meta page is wrong.
    MetaHeader("meta-header", Pages, [Damage: DamagedFile, Warning: Harmless],
        "The header of one of the first two pages differs from what bbolt writes. No data is lost, because etcd ignores these bytes and overwrites them. If this is reported as damage, bbolt check and etcdutl snapshot status reject the file. If it is reported as a warning, both tools accept the file.",
        "You can start the member without repairing the db. To get a copy of the db with correct page headers, save a snapshot.", [Save]),
    /// A raft member is missing from the member list in the db.
    MissingMember("missing-member", Member, [Warning: Harmless],
        "The WAL refers to a member that is missing from the member list in the db. No keys are lost, but the cluster may still include the unlisted member when it calculates quorum.",
        "Recover the data into a new cluster, which rebuilds the member list. Do this before you upgrade, because etcd 3.6 and later read their members from the list in the db.", [ShowMembers, Recover]),
    /// The end of the file is missing.
    MissingTail("missing-tail", Pages, [Damage: RecordsUnreadable],
        "The file is shorter than the db size recorded in its meta page. A copy was interrupted, the disk was full, or the file was truncated. The records on the missing pages are lost from this copy.",
        "Copy the file from its source again, and compare the file sizes. If the source is gone, run doctor on the data dirs and your backups, or salvage the remaining data.", [Diagnose, Check, Salvage]),
    /// The data dir contains files that do not belong together.
    MixedHistories("mixed-histories", Member, [Damage: WritesElsewhere],
        "Some files in the data dir are inconsistent with the first part of the WAL. Either a data dir was copied over a non-empty data dir, or the files were copied while etcd was writing to them. etcd refuses to start with mixed files, or reads the wrong ones. The remaining files may be intact.",
        "Move the files listed in the finding to another directory, but do not delete them yet. Then run doctor again.", [Diagnose]),
    /// A record is stored under a different revision than it contains.
    ModRevision("mod-revision", History, [Damage: RecordsUnreadable],
        "The revision inside the record differs from the revision under which the record is stored. One of these revisions was modified, so the record may be incorrect.",
        "Run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup. If this file is your only copy, salvage the readable data.", [Diagnose, Verify, Salvage]),
    /// The input does not reach the point in time that you asked for.
    MomentNotReached("moment-not-reached", Snapshot, [Warning: Harmless],
        "The input does not cover the exact point in time that you requested, so etcdsnap used the nearest one available. The data may have been different at the requested time.",
        "Specify a newer backup or a member's WAL, or request a revision instead of a time.", [Info, History]),
    /// Some revisions may be before or after the time that you asked for.
    MomentUncertain("moment-uncertain", Snapshot, [Warning: Harmless],
        "etcd does not record when a revision was written, so etcdsnap can only estimate the time. The finding lists the revisions that may have been written either before or after the requested time.",
        "Review the changes in these revisions, and then specify the revision that you want instead of a time.", [History]),
    /// There are more findings than are listed.
    MoreFindings("more-findings", Pages, [Damage: RecordsUnreadable, Warning: Harmless, Note: Harmless],
        "The list of findings was truncated because it was too long. None of the omitted findings is more severe than this one.",
        "Address the listed findings. A file with this many findings is rarely worth repairing, so run doctor on the data dirs and your backups.", [Diagnose, Verify, Salvage]),
    /// Two places in the file refer to the same page.
    MultipleReferences("multiple-references", Pages, [Damage: RecordsUnreadable],
        "Every page should be referenced exactly once in the tree, but this page is referenced more than once. One reference therefore points to the wrong data, and the original data is unreachable. Starting etcd with this file makes the damage worse.",
        "Run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup. If this file is your only copy, salvage the readable data.", [Diagnose, Check, Salvage]),
    /// etcd lost its WAL, and started a new one next to its db.
    NewWal("new-wal", Member, [Warning: Harmless],
        "In a single-member cluster, etcd 3.4 automatically creates a new WAL if the old one is lost. The member then serves the data in the db, which may be missing the last writes made before the WAL was lost. The new WAL cannot be used to rebuild or verify the db.",
        "Take a new backup. Find out who or what removed the WAL.", [Save]),
    /// The Kubernetes cluster was bootstrapped within a day of its last write.
    NewlyFounded("newly-founded", Member, [Warning: Harmless, Note: Harmless],
        "If etcd starts without its data dir, it bootstraps a new cluster, and its clients, such as an API server, fill that cluster with their defaults. The files are intact, but they contain none of the earlier keys.",
        "If the cluster really is new, no action is needed. Otherwise, let this node rejoin the other members. If there are no other members, restore a backup.", [DiagnoseAll]),
    /// The WAL segment that follows a full segment is missing.
    NextSegmentMissing("next-segment-missing", Member, [Warning: LaterWritesMissing],
        "The last WAL segment is full. When that happens, etcd continues in a new segment, but that segment was not found. Unless etcd was killed before it could begin that segment, all writes in it are missing.",
        "Look for the next segment in the sequence. If these files are a copy, look in the original data dir. If you cannot find the segment, recover from another member.", [DiagnoseAll]),
    /// No input has an intact copy of some records or entries.
    NoIntactCopy("no-intact-copy", Cluster, [Damage: WritesMissing, Warning: WritesMissing],
        "etcdsnap combined the damaged copies, but the same part is missing from all of them. If you recover the newest data, keys may be missing, values may be outdated, and deleted keys may still be present.",
        "Specify more data dirs, backups or continuous archives. Even an old or damaged copy may contain the missing data. Otherwise, you must recover either an older, consistent revision or the newest revision with some data missing.", [DiagnoseAll, Recover]),
    /// Too few voting members were found to form a quorum.
    NoMajority("no-majority", Cluster, [Warning: LaterWritesMissing, Note: Harmless],
        "Raft requires a quorum (more than half of the voting members), but too few intact members were found. If this is reported as a note, the most up-to-date WAL still contains every acknowledged write. If it is reported as a warning, writes stored only on the missing members are lost unless you find those members.",
        "First look for the data dirs of the missing members. If they are gone, recover from the most up-to-date member.", [DiagnoseAll]),
    /// The file has no SHA-256 checksum.
    NoTrailer("no-trailer", Snapshot, [Note: Harmless],
        "A snapshot saved by etcd ends with a SHA-256 checksum, but this file does not. Either it is a db file, or its checksum was cut off. The file structure was checked, but etcdsnap can detect modified values only by comparing the db with the member's WAL.",
        "If this is a db file, no action is needed. If it is a snapshot, copy it from its source again.", []),
    /// The CA of the node is not known to match the CA in the snapshot.
    NodeAuthority("node-authority", Snapshot, [Damage: DamagedFile, Warning: Harmless],
        "If the node's CA differs from the cluster's original CA, the API server rejects the cluster's kubelets and kubeconfigs. If this is reported as a warning, the CA was not checked, because the snapshot does not contain a readable CA.",
        "Use certificates and configuration from the same cluster as the snapshot.", []),
    /// A certificate in the certificate and configuration bundle has expired.
    NodeCertificate("node-certificate", Snapshot, [Warning: Harmless],
        "The control plane does not work with these files until the certificate is renewed. You can also renew the certificate after a restore, using the CA key.",
        "Renew the certificates with kubeadm, and take a new backup.", []),
    /// The certificate and configuration bundle is missing, damaged or unsafe.
    NodeFiles("node-files", Snapshot, [Damage: DamagedFile, Warning: Harmless],
        "The tar file of certificates and configuration that accompanies this backup cannot be used to rebuild a lost machine. This finding does not apply to the snapshot itself, which you can still restore on a node that has its own certificates and configuration.",
        "Take a new backup that includes the certificates and configuration. If the tar file contains unsafe paths, find out who else can write to its location.", []),
    /// The encryption keys of the node may not decrypt every object.
    NodeKey("node-key", Snapshot, [Damage: DamagedFile, Warning: Harmless],
        "An API server cannot list a resource if it cannot decrypt one of the resource's objects. If this is reported as a warning, the encryption key is in a KMS, so no backup contains the key.",
        "Add the key shown in the finding back to the encryption configuration, or delete the objects that require that key. If you use a KMS, make sure that the KMS remains available even if the cluster is lost.", []),
    /// The NOSPACE alarm is active, because the db reached its quota.
    Nospace("nospace", Member, [Warning: Harmless],
        "The db reached its size limit, and the cluster refuses writes. No data is lost.",
        "Find out which keys take up the most space. Compact and defragment the db, and raise the quota if necessary. Then disarm the alarm.", [ShowSpace, DisarmAlarms]),
    /// The file is not a bbolt database.
    NotBbolt("not-bbolt", Pages, [Damage: RecordsUnreadable],
        "The file does not begin with a bbolt header. Either it is another kind of file, or its beginning was overwritten.",
        "Check that you specified the correct file. If so, run doctor on the data dirs and your backups, or try to salvage the file.", [Diagnose, Salvage]),
    /// The copies do not show which version of a record is correct.
    NotSettled("not-settled", Cluster, [Damage: ValuesUnverified, Warning: ValuesUnverified],
        "Some keys could not be verified, for one of four reasons. First, intact copies differ, and neither a WAL nor a quorum of the members shows which copy is correct. Second, the only copy of a value appears to have been overwritten. Third, the value of a key was found only in a WAL, which does not record the version and create revision of that key. Fourth, the outcome of a WAL entry depends on the patch release of etcd or on a restart, and no db shows that outcome.",
        "Specify the data dirs of more members. If there are none, check the listed keys after the recovery. Kubernetes does not use the version or the create revision of a key.", [DiagnoseAll]),
    /// The size of the file is not valid for a db or a snapshot.
    OddLength("odd-length", Snapshot, [Damage: RecordsUnreadable, Warning: Harmless],
        "The size of a db file is a multiple of 512 bytes, and a snapshot is 32 bytes longer than its db. This file was truncated or modified in transit, so its values cannot be verified.",
        "Copy the file from its source again, and compare the sizes and checksums of both copies. If there is no other copy, restore this one without verifying the checksum.", [RestoreUnchecked]),
    /// The old member kept its WAL outside its data dir.
    OldWalDir("old-wal-dir", Restore, [Warning: Harmless],
        "If etcd starts with the new data dir and the old WAL dir, it applies the old WAL again and serves wrong values.",
        "On every node, move the old WAL dir away, and put the new WAL dir in its place. If the node's configuration is available, etcdsnap includes this step in its instructions.", []),
    /// Another data dir of the same member is newer, or may be newer.
    OlderCopy("older-copy", Cluster, [Warning: Harmless, Note: Harmless],
        "Two data dirs belong to the same member, and this one is ignored. If this is reported as a note, the other data dir is at least as up to date as this one. If it is reported as a warning, the other data dir is damaged, and either copy may be newer.",
        "Specify only the newer copy of the data dir for the recovery. Never run etcd from both copies.", [DiagnoseAll]),
    /// A voting member has only the entries of its bootstrap.
    OnlyBootstrapped("only-bootstrapped", Cluster, [Warning: Harmless],
        "If a member starts on an empty data dir with its original settings, etcd bootstraps it again with the same member ID. The member has forgotten the writes that it acknowledged, and votes for any other member. The first start of a new cluster leaves the same files.",
        "Do not start this member. Remove it from the cluster, and let it join as a new member. If you think that the whole cluster is new, run doctor on the data dirs of all voting members to confirm that.", [DiagnoseAll]),
    /// A page refers to a page that does not exist in the db.
    OutOfBounds("out-of-bounds", Pages, [Damage: RecordsUnreadable],
        "A page refers to a page number beyond the end of the db, or to one of the first two pages. The records that should be on that page are unreachable.",
        "Run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup. If this file is your only copy, salvage the readable data.", [Diagnose, Check, Salvage]),
    /// The data does not fit within the quota.
    OverQuota("over-quota", Restore, [Warning: Harmless],
        "Even after compaction and defragmentation, the db size is near or above the quota. A cluster that starts with this db raises the NOSPACE alarm at its first write.",
        "Start the members with a larger quota, or exclude unneeded keys from the restore.", [ShowSpace]),
    /// A page extends beyond the end of the db.
    Overflow("overflow", Pages, [Damage: RecordsUnreadable],
        "A page header indicates that the page continues on overflow pages, but the db does not contain those pages. The records on the page cannot be read.",
        "Run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup. If this file is your only copy, salvage the readable data.", [Diagnose, Check, Salvage]),
    /// A later leader discarded the last entries of this member.
    Overruled("overruled", Cluster, [Note: Harmless],
        "The WAL of this member ends with entries that the cluster discarded after it elected a new leader. These entries were never acknowledged to a client, unless a member lost its data or was started from an outdated copy of its data dir before that election.",
        "If no member lost data, no action is needed, because a running cluster overwrites the discarded WAL entries automatically. Otherwise, compare the keys listed in the finding with what your clients wrote.", []),
    /// A WAL record is larger than etcd 3.4 accepts.
    OversizedRecord("oversized-record", Member, [Warning: Harmless],
        "The WAL contains a record of 10 MiB or more. No data is lost, and later etcd releases can read the record, but etcd 3.4 does not start with this WAL.",
        "Start the member with etcd 3.5 or later, or save a snapshot and restore from it.", [Save, Restore]),
    /// A page contains the wrong page number.
    PageId("page-id", Pages, [Damage: RecordsUnreadable],
        "Every page stores its own page number, but the number in this page is incorrect. Typical causes are a failing disk, or copying the db while it is in use. Do not trust the records on this page or on the pages below it.",
        "Check the disk. Run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup. If this file is your only copy, salvage the readable data.", [Diagnose, Check, Salvage]),
    /// A meta page has an invalid page size.
    PageSize("page-size", Pages, [Damage: RecordsUnreadable],
        "The page size must be a power of two and at least 512 bytes, but the file specifies an invalid value. Without the page size, no page can be located.",
        "Run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup. If this file is your only copy, salvage it. Salvaging detects the page size automatically.", [Diagnose, Salvage]),
    /// A page has the wrong type.
    PageType("page-type", Pages, [Damage: RecordsUnreadable],
        "A branch or leaf page was expected at this position in the tree, but the page has a different type. This can happen when the db is copied while it is in use. The records on this page and on all pages below it are unreachable.",
        "Run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup. If this file is your only copy, salvage the readable data.", [Diagnose, Check, Salvage]),
    /// A part of the input may contain data, but was not applied.
    PartLeftOut("part-left-out", Snapshot, [Warning: OtherBackupUnread],
        "The directory, tar file or zip file contains other data besides the backup that was read. Writes in that other data may be missing from the result.",
        "Read the other data separately and compare it with the backup, or specify both as inputs to the recovery.", [Diff, Recover]),
    /// A JSON dump does not contain all selected keys.
    PartialDump("partial-dump", Snapshot, [Damage: WritesMissing, Warning: Harmless],
        "The dump was made with a limit, or keys were removed from it afterwards. Only the keys in the dump are written.",
        "If you need the other keys too, make a new dump without a limit, or take them from a backup.", [Keys]),
    /// An interrupted operation left an unfinished file behind.
    PartialFile("partial-file", Member, [Note: Harmless],
        "etcd was stopped while it was writing a new file, and the unfinished file is still there. etcd ignores the file, and no data is lost.",
        "Remove the unfinished file with the command shown in the finding.", []),
    /// An earlier salvage wrote this data, and could not save all of it.
    PartialSalvage("partial-salvage", Member, [Damage: WritesMissing, Warning: Harmless],
        "The db is intact, but it was written from damaged files and records which revisions it lacks. Keys may be missing, values may be outdated, and deleted keys may still be present. The record ends when etcd starts on this data.",
        "Run recover on this data together with any backups and other data dirs, which may contain the missing records. If you have no other copy, restore it and check your keys.", [DiagnoseAll, Recover]),
    /// The freelist contains a page that is in use.
    ReachableFreed("reachable-freed", Pages, [Damage: DamagedFile],
        "A page that contains data is also in the freelist, which is the list of free pages in the db. The data can still be read, but etcd would overwrite it.",
        "Do not start etcd with this file. Salvage it instead to create a new file that contains all keys and no freelist.", [Check, Salvage]),
    /// The data dir contains a db that the leader sent.
    ReceivedDb("received-db", Member, [Warning: Harmless, Note: Harmless],
        "When a member is far behind, the leader sends it a complete db. This data dir contains such a db, which etcd uses if the WAL refers to it. If this is reported as a warning, the received db is newer than the rest of the member's data, but is ignored by etcd because the WAL does not refer to it.",
        "As long as other members are intact, no action is needed, because the leader sends the db again. Otherwise, recover the cluster from the db that this member received from the leader.", [Save]),
    /// The record of a key has values that etcd never writes.
    Record("record", History, [Damage: RecordsUnreadable],
        "The record has no key, or its revisions or version are invalid. The record was modified and may be incorrect. Other records are not affected.",
        "Run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup. If this file is your only copy, salvage the readable data.", [Diagnose, Verify, Salvage]),
    /// The file is a redacted copy.
    Redacted("redacted", Member, [Damage: RecordsWrong, Warning: Harmless, Note: Harmless],
        "The values in this file were replaced so that it can be shared. You can read and serve it, but it does not count as a backup.",
        "Use the original file or a backup to restore the cluster.", []),
    /// When etcd starts, it applies a transaction that it had refused.
    RefusedTxn("refused-transaction", Member, [Warning: Harmless],
        "A client sent a transaction that contains both writes and a read operation that is not allowed. In etcd 3.6 and earlier, only the member that received the transaction rejects it. The other members apply its writes, and so does every member that replays its WAL.",
        "Save the values of the affected keys before you start etcd. If the values are different after etcd starts, write the saved values back. etcd 3.7 is not affected, because it does not apply rejected transactions.", [ShowLog]),
    /// The etcd release that you want to run does not start on this data dir.
    RefusingRelease("refusing-release", Member, [Warning: Harmless],
        "This etcd release cannot start because it rejects the version information or member list in the db, or a request in the WAL. By default, etcdsnap checks compatibility with the release that last wrote to the data dir. No data is lost.",
        "Use one of the compatible releases listed in the finding. Alternatively, recover the data into a new cluster that runs the release that you need.", [Info, Recover]),
    /// Some etcd releases do not start on the restored data.
    RefusingServers("refusing-servers", Restore, [Note: Harmless],
        "The etcd releases listed in the finding cannot start with this data. No data is lost.",
        "Start an etcd release that is compatible with the data. The finding lists the compatible releases, if any.", []),
    /// The member was removed from its cluster.
    Removed("removed", Member, [Warning: Harmless],
        "This member no longer belongs to its cluster. The cluster continued without it, so the member's files contain no writes made after the removal.",
        "Recover from a current member. Use these files only if no other member is left.", [DiagnoseAll]),
    /// The WAL could not be applied to the db.
    Replay("replay", Member, [Damage: WritesMissing, Warning: WritesMissing],
        "The finding explains why the WAL could not be applied. The db can be read on its own, but it does not contain the writes that are only in the WAL.",
        "Recover from another member if there is one. Otherwise, save a snapshot of the db alone, and look for the missing writes in the WAL.", [SaveDbAlone, ShowLog]),
    /// The WAL of a restored cluster does not say how it was restored.
    RestoreUnknown("restore-unknown", Cluster, [Damage: RecordsWrong, Warning: Harmless],
        "This WAL was created by a restore, but it does not record which backup or revision bump was used. etcdsnap can only infer them from the revisions that the WAL's transactions and compactions refer to. If this is reported as damage, those revisions are not enough to identify the backup and the bump. With the wrong backup or bump, a transaction that originally succeeded may fail when it is replayed. If this is reported as a warning, the WAL was applied.",
        "Specify only the backup that the cluster was restored from. Also specify the revision bump used for that restore, or 0 if the revision was not bumped.", [RecoverWithBump]),
    /// The cluster was restored from a backup.
    Restored("restored", Member, [Note: Harmless],
        "A restore or a recovery began the timeline of this member, so the writes that followed the restored backup are not part of it. If the revision was not bumped, clients that kept running may have missed changes.",
        "If you expected the restore and it was bumped, no action is needed. If it was not bumped, restart every client that has been running since before the restore.", [Info]),
    /// The db was restored, but the WAL is from before the restore.
    RestoredDb("restored-db", Member, [Damage: WritesMissing],
        "The db and the WAL next to it have diverged, for example because the db was restored and the old WAL was kept. The db and the WAL may each be intact.",
        "Decide whether to use the db or the WAL. The db contains the restored data, whereas the WAL contains the data from before the restore.", [SaveDbAlone, SaveLogAlone]),
    /// The WAL comes from a restored member whose db is missing or too old.
    RestoredLog("restored-log", Member, [Damage: WritesMissing],
        "This WAL was created by a restore, so it contains only the writes since that restore. All earlier data was in the db, which is missing or was replaced by an older one. The WAL alone does not contain the complete data.",
        "Look for the member's db, or run a recovery that combines this WAL with the backup that the member was restored from. If you have neither the db nor that backup, you can still save the post-restore writes from the WAL.", [Recover, SaveLogAlone]),
    /// A record has an impossible revision.
    Revision("revision", History, [Damage: RecordsUnreadable],
        "Revisions start at 1, but this record has a lower revision. The record was modified and may be incorrect.",
        "Run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup. If this file is your only copy, salvage the readable data.", [Diagnose, Verify, Salvage]),
    /// Revisions are missing between two records.
    RevisionGap("revision-gap", History, [Damage: RecordsUnreadable, Warning: Harmless],
        "Every write is assigned the next revision number, but some numbers are missing here. The records of those revisions are lost from this file, and it is unknown which keys they changed.",
        "Run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup. If this file is your only copy, salvage it. Salvaging searches the whole file for the missing records.", [Diagnose, Verify, Salvage]),
    /// The restored revision is lower than the old one.
    RevisionLower("revision-lower", Restore, [Warning: Harmless],
        "After the restore, the revision is lower than it was in the old cluster. Clients that have seen a higher revision, such as API servers and watchers, would silently miss changes.",
        "Restart all such clients after the restore, or restore again and bump the revision.", [RestoreHigherRevision]),
    /// The db is missing the last revisions that the WAL contains.
    RevisionsLost("revisions-lost", Member, [Damage: RecordsWrong],
        "According to the db, these WAL entries were applied, but the revisions that they created are missing from the db. Either the disk lost a write, or the files were copied while etcd was writing to them. etcd starts without these revisions, but the WAL still contains them.",
        "Run recover on this member's data dir to rebuild the missing revisions from the WAL. Also check the disk for errors.", [Recover, SaveLogAlone]),
    /// A user has a role that does not exist.
    RoleMissing("role-missing", Records, [Warning: Harmless],
        "A user still has a role that was deleted, so the user does not have the permissions of that role. The keys are not affected.",
        "List the users and roles. Then revoke the role from the user, or create the role again.", [ShowUsers]),
    /// A member lost entries that the cluster had committed.
    RolledBack("rolled-back", Cluster, [Damage: LaterWritesMissing],
        "This member no longer has raft entries that were committed by a quorum of the cluster. Either its data dir is an older copy, or the end of its WAL is lost. If you start this member, it can help to elect a leader that is missing acknowledged writes.",
        "Do not start this member. Recover from the most up-to-date member, and let this member join the cluster as a new member.", [DiagnoseAll]),
    /// etcd is running on these files.
    Running("running", Member, [Warning: Harmless],
        "etcd has the files open and is writing to them, so the data that was read may come from different points in time. This is not a problem with the files themselves.",
        "Take a snapshot from the running etcd, and do not stop a member that its cluster needs for quorum. If the cluster has no leader, stop etcd and use its files, because a snapshot taken without a leader would be missing acknowledged writes.", [SnapshotFromServer]),
    /// The output comes from what is left of a damaged input.
    Salvaged("salvaged", Member, [Damage: RecordsUnreadable, Warning: RecordsUnreadable],
        "The input is damaged, so etcdsnap shows the data that it could salvage. The finding reported as damage explains what is wrong with the input, and the warnings describe what may be missing or incorrect. The output may omit keys, objects or changes that did exist. The files were not changed.",
        "Run the same command on another member's data dir or on a backup. To recover the cluster, run doctor on the data dirs and your backups.", [Diagnose, Verify]),
    /// The new cluster has the same ID as the old one.
    SameClusterId("same-cluster-id", Restore, [Warning: Harmless],
        "The URLs and the cluster token that you passed are the same as in the old cluster. An old member that is still running would accept the new members as part of its own cluster, and the data of the two clusters could be mixed.",
        "Make sure that no old member can start again, or restore without a cluster token.", [Restore]),
    /// The member that sent the snapshot may be missing acknowledged writes.
    SenderBehind("sender-behind", Snapshot, [Warning: Harmless],
        "The snapshot is intact, but it contains only the writes that this member had applied. The member is behind its leader, has no leader or is a learner, or the leader could not be queried.",
        "A lag of a few revisions is normal under load. In other cases, take the snapshot from the leader, and find out why this member is behind.", []),
    /// The member that sent the snapshot and another member have diverged.
    SenderDiverged("sender-diverged", Snapshot, [Warning: Harmless],
        "Two members have applied the same raft entries, but they have different revisions. This is not replication lag and will not resolve itself. The snapshot is intact, but its data is correct only if a quorum agrees with the member that sent the snapshot.",
        "Keep your older backups. Take a snapshot of each member, and use the member name as the file name. Then run doctor on all the snapshots together.", [DiagnoseAll]),
    /// The data dirs belong to different clusters.
    SeveralClusters("several-clusters", Cluster, [Damage: WritesElsewhere],
        "The data dirs belong to different clusters. Their data is unrelated, so etcdsnap does not compare them.",
        "Run doctor separately for the members of each cluster.", [DiagnoseAll]),
    /// Entries are missing between the db and the WAL.
    SnapDbMissing("snap-db-missing", Member, [Damage: WritesMissing],
        "The leader sent this member a complete db, but that file is missing, or the db was replaced by an older one. As a result, the entries between the last one applied to the db and the first one in the WAL are missing.",
        "Recover from another member. If there is none, save a snapshot of the outdated db without applying the WAL. Then inspect the WAL for writes that the snapshot is missing.", [DiagnoseAll, SaveDbAlone, ShowLog]),
    /// A raft snapshot cannot be read.
    SnapfileDamaged("snapfile-damaged", Member, [Warning: Harmless],
        "A raft snapshot is a small .snap file that contains the raft state. One of these files is damaged. etcd 3.6 and earlier then start from an older raft snapshot, or from the beginning of the WAL.",
        "If there are no other findings, no action is needed.", []),
    /// The newest raft snapshot is ahead of the db.
    SnapshotAhead("snapshot-ahead", Member, [Warning: Harmless],
        "This member's newest raft snapshot is ahead of the last entry applied to its db, so etcd does not start with these files. No data is lost, because the WAL contains all required entries.",
        "Move the files listed in the finding to another directory, or save a snapshot and restore from it.", [Save, Restore]),
    /// The snapshot and the member have diverged.
    SnapshotDiffers("snapshot-differs", Cluster, [Damage: WritesElsewhere],
        "At the same revision, the snapshot has different keys than the member. Either they come from different clusters, or their histories diverged when the cluster was restored, or one of them is damaged. Each may contain writes that the other does not.",
        "Find out where the snapshot came from. Compare the snapshot with the member's data before using either.", [Diff]),
    /// The snapshot is newer than the member's files.
    SnapshotNewer("snapshot-newer", Cluster, [Warning: WritesElsewhere],
        "The snapshot contains revisions that the member does not have. Recovering from the member alone would lose these revisions.",
        "Recover from the snapshot, or compare the snapshot with the member's data first.", [Diff, Restore]),
    /// The snapshot is older than the member's files.
    SnapshotOlder("snapshot-older", Cluster, [Note: Harmless],
        "The member has revisions that the snapshot does not contain, which is normal for a backup. No data is lost as long as you keep the member's files.",
        "Recover from the member.", [DiagnoseAll]),
    /// It is unknown whether the snapshot and the member have diverged.
    SnapshotUnrelated("snapshot-unrelated", Cluster, [Damage: WritesElsewhere, Warning: WritesElsewhere],
        "Either the snapshot and the data dir list entirely different members, or one was written before a cluster restore and the other after it. Any revisions that they had in common have been compacted and cannot be compared. The revision numbers therefore do not show which of the two is newer, and each may contain keys that the other does not.",
        "Find out where the snapshot and the data dir came from. Compare them key by key before using either.", [Diff]),
    /// A db without a WAL belongs to another cluster.
    Stranger("stranger", Cluster, [Damage: WritesElsewhere],
        "This db belongs to a different cluster, because its member list includes none of the members found in the other data dirs. etcdsnap does not compare it with the other data dirs.",
        "Check that you specified the correct path. Run doctor on this directory separately.", [Diagnose]),
    /// An unused file contains data that the member does not have.
    StrayData("stray-data", Member, [Damage: WritesElsewhere, Warning: WritesElsewhere],
        "etcd does not read this file or directory, but it contains, or may contain, data that the member does not have. Either etcd truncated that data from its WAL, or someone copied or renamed the file.",
        "Do not remove the file. Make a copy of the data dir, and give the file its original name in that copy. Then run doctor on the copy.", [Diagnose]),
    /// There are extra bytes between the db and its SHA-256 checksum.
    Surplus("surplus", Snapshot, [Note: Harmless],
        "The snapshot's checksum is correct, but the file contains extra bytes between the last db page and the checksum. The data is not affected.",
        "No action is needed. If you save the snapshot to a new file, the extra bytes are removed.", [Save]),
    /// The object tags that etcd-backup-restore uses were not read.
    TagsUnread("tags-unread", Snapshot, [Warning: OtherBackupUnread],
        "etcd-backup-restore skips an object if its x-etcd-snapshot-exclude tag is true. etcdsnap did not read the tags, so it treats such an object like any other.",
        "If an object has the exclude tag, specify the last delta or full snapshot that precedes that object, rather than the whole bucket prefix.", []),
    /// A deletion record contains more than its key.
    Tombstone("tombstone", History, [Damage: RecordsUnreadable],
        "A deletion record should contain only the key, but this record contains additional data, so it was modified. It is unknown whether the key was really deleted.",
        "Run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup. If this file is your only copy, salvage the readable data.", [Diagnose, Verify, Salvage]),
    /// The file is too small to be a db.
    TooSmall("too-small", Pages, [Damage: RecordsUnreadable],
        "A db requires at least two pages, but this file is smaller. The file contains no data.",
        "Check that you specified the correct file. If so, copy the file from its source again.", []),
    /// One meta page is invalid, and the other one is used.
    TornMeta("torn-meta", Pages, [Damage: RecordsUnreadable, Warning: Harmless],
        "bbolt keeps two meta pages, so that a crash can damage only one of them. The file is read using the intact meta page. Only the last transaction before the crash can be missing from the db, and its writes are still in the member's WAL. If this is reported as damage, keys were read from the db without that WAL, so they may lack those writes.",
        "After a crash, no action is needed, because etcd continues from the intact meta page. To read the latest keys, specify the data dir instead of the db file. If there was no crash, check the disk.", [Verify]),
    /// The last WAL record is incomplete after a crash.
    TornWal("torn-wal", Member, [Warning: LaterWritesMissing, Note: Harmless],
        "etcd was writing to its WAL when it stopped, so the last record is incomplete. That record was never acknowledged to a client. If this is reported as a warning, the file itself ends inside or right after the last record. This may indicate an incomplete copy, which would be missing all later writes.",
        "If the files are a copy, compare their sizes with those of the originals. Otherwise, no action is needed, because etcd removes the incomplete record when it starts.", []),
    /// The file was changed in transit by a terminal or a shell, or was split.
    Transit("transit", Snapshot, [Damage: ValuesUnverified, Warning: Harmless],
        "The file has converted line endings, starts with unrelated text, or is only one part of a split file. The etcd tools reject such a file. No data is lost if the finding reports that the repaired file matches the SHA-256 checksum.",
        "Write the repaired snapshot to a new file. In future, copy files with a tool that does not use a terminal, such as kubectl cp or scp.", [Convert]),
    /// Members of one cluster have diverged.
    TwoHistories("two-histories", Cluster, [Damage: WritesElsewhere, Warning: Harmless],
        "The histories of these members have diverged. This happens after etcd is started with its force-new-cluster flag, or after a restore with the old cluster token. Each side has data that the other side does not have. If this is reported as a warning, one side is not known to have writes of its own, so the other side was chosen. Any possible data loss is reported separately.",
        "Keep copies of all data dirs. Decide which of the diverged timelines to keep, and run doctor only on the members that share that timeline. Manually copy any keys that you need from the other members.", [Diff, DiagnoseAll]),
    /// It is unknown whether the recovered data includes an input's writes.
    Unaccounted("unaccounted", Cluster, [Warning: WritesMissing, Note: Harmless],
        "Either this input is damaged, or it shares too little history with the recovered data for etcdsnap to rule out a diverged timeline. The input may contain writes that are missing from the recovered data. If this is reported as a note, the note explains why no action is needed.",
        "Keep the input, and compare it with the recovered data. If the input is damaged, salvage it first. If you know that the input is older than the recovered data, omit it.", [Diff, Salvage]),
    /// The WAL contains possibly uncommitted entries.
    Uncommitted("uncommitted", Member, [Note: Harmless],
        "etcdsnap cannot determine from this member's files whether the last WAL entries were committed. It applies these entries anyway, because they may have been acknowledged to clients.",
        "In a single-member cluster, no action is needed. In a larger cluster, run doctor on all data dirs together.", [DiagnoseAll]),
    /// A possibly uncommitted entry changes members, users or settings.
    UncommittedChange("uncommitted-change", Member, [Note: Harmless],
        "A WAL entry that may not have been committed changes the membership, users or other settings, rather than just keys. etcdsnap applies this entry anyway.",
        "Check that the change was intended. If there are several data dirs, run doctor on all of them together.", [DiagnoseAll]),
    /// A record cannot be decoded.
    Undecodable("undecodable", Records, [Damage: RecordsUnreadable],
        "A record is not in etcd's format, so its content cannot be read. Other records are not affected.",
        "Run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup. If this file is your only copy, salvage it. Salvaging looks for older copies of the record.", [Diagnose, Verify, Salvage]),
    /// The db contains an unknown bucket.
    UnknownBucket("unknown-bucket", Records, [Note: Harmless],
        "The db contains a bucket that etcd is not known to use. It was written either by another program or by an etcd release that is newer than this version of etcdsnap. etcd ignores unknown buckets.",
        "Find out which program created the bucket. No other action is needed.", [Buckets]),
    /// The data dir contains an unknown file.
    UnknownFile("unknown-file", Member, [Note: Harmless],
        "The data dir contains a file or directory that etcd did not create. etcd ignores it.",
        "Find out where the file or directory came from. If it is not needed, move it out of the data dir.", []),
    /// Patch releases disagree on a WAL entry that the db does not contain yet.
    UnknownOutcome("unknown-outcome", Member, [Warning: Harmless],
        "The files are intact. Some patch releases of etcd accept this request and others refuse it, and the db does not contain the result yet. etcdsnap follows the rules of the release that it is tested with.",
        "Start the member with its own release of etcd, or use a member or a backup whose db contains the entry. Otherwise, check the keys of that entry.", [ShowLog]),
    /// Elements of a page overlap.
    Unpacked("unpacked", Pages, [Damage: RecordsUnreadable],
        "Every key and value should occupy a separate part of the page, but here some of them overlap or are in the wrong place. At least one record contains bytes that belong to another record.",
        "Run doctor on the data dirs and your backups. Recovering from the data dirs can preserve recent writes that are not in any backup. If this file is your only copy, salvage the readable data.", [Diagnose, Check, Salvage]),
    /// A page is neither in use nor free.
    UnreachableUnfreed("unreachable-unfreed", Pages, [Damage: DamagedFile],
        "This page is not part of the tree, and it is not in the list of free pages either. By itself, this only wastes space. If there is other damage too, the page may contain unreachable data.",
        "Review the other findings first. If there are none, salvage the file. Salvaging also searches unreachable pages for records.", [Check, Salvage]),
    /// Part of the input could not be read.
    Unreadable("unreadable", Snapshot, [Damage: RecordsUnreadable],
        "An input, or a part of it, could not be checked. The finding gives the reason. The data that was not checked may or may not be intact.",
        "Fix the problem described in the finding. If the file itself is damaged, run doctor on the data dirs and your backups.", [Diagnose, Salvage]),
    /// Only part of the last write to the WAL reached the disk.
    UnsyncedWal("unsynced-wal", Member, [Warning: Harmless],
        "The WAL contains a zeroed sector near the end, followed by more entries. This happens when a power failure interrupts the last write. In that case, the member never acknowledged these entries, and no data is lost. However, the cause cannot be confirmed from the WAL.",
        "After a power failure, no action is needed, because etcd removes these entries. If there was no power failure, check the disk, and compare the data with another member or a backup before you start etcd.", [ShowLog]),
    /// The data was written by an etcd release newer than any tested one.
    UntestedRelease("untested-release", Member, [Note: Harmless],
        "These files were written by an etcd release that etcdsnap has not been tested with, so they were checked using the rules of the latest tested release. It is unknown whether the newer release starts with these files, and that release may store data that these rules do not cover.",
        "Start the member with the etcd release that wrote its data. Use a newer version of etcdsnap if one is available.", [Info]),
    /// The member has keys of the v2 API, which are not in the db.
    V2Data("v2-data", Member, [Warning: V2DataMissing],
        "etcd 3.5 and earlier store legacy v2 API keys outside the db. Snapshots and restores do not include these keys, and etcd 3.6 does not start with these files.",
        "If the v2 keys are still needed, export them before you restore the data or upgrade etcd.", [ExportV2]),
    /// The v2 store cannot be read.
    V2Unreadable("v2-unreadable", Member, [Warning: Harmless],
        "The raft snapshot (.snap file) contains legacy v2 API keys in an unreadable format. The v3 keys are not affected, but etcd 3.6 and earlier do not start from such a raft snapshot.",
        "Save a snapshot of the v3 keys, and restore from it. If you need the v2 keys, look for them in older raft snapshots.", [Save, Restore]),
    /// A record in the db differs from the write in the WAL.
    ValueChanged("value-changed", Member, [Damage: RecordsWrong],
        "The WAL is complete back to entry 1, but a key or value in the db does not match the WAL. The db was modified by a disk fault or by a program other than etcd. The WAL contains the correct data.",
        "Run recover on this member's data dir to replace the incorrect values with those in the WAL. Also check the disk for errors.", [Recover, SaveLogAlone]),
    /// The WAL ends before the db does.
    WalBehind("wal-behind", Member, [Damage: LaterWritesMissing],
        "The db contains changes from committed entries that are missing from the WAL. Either the end of the WAL is missing, or the WAL belongs to another db. The db may contain more data than the WAL.",
        "Look for the rest of the WAL. If you cannot find it, save a snapshot of the db alone, or recover from another member.", [SaveDbAlone, DiagnoseAll]),
    /// The WAL is damaged before its end.
    WalDamaged("wal-damaged", Member, [Damage: WritesMissing + LaterWritesMissing],
        "A record in the WAL is damaged, and the records after it cannot be trusted. Writes that are only in that part of the WAL are lost from this member.",
        "Recover from another member that has these writes. If there is none, save a snapshot that includes the WAL entries up to the entry shown in the finding.", [DiagnoseAll, SaveUpTo, ShowLog]),
    /// The WAL is missing.
    WalMissing("wal-missing", Member, [Damage: LaterWritesMissing, Warning: LaterWritesMissing, Note: Harmless],
        "The db was found, but its WAL was not. The WAL may be in a separate directory. The newest writes may exist only in the WAL.",
        "Look for the WAL and specify its directory. If the WAL is gone, save a snapshot of the db alone. That snapshot may be missing the last writes.", [DiagnoseWithLog, SaveDbAlone]),
    /// Part of the WAL is missing.
    WalPurged("wal-purged", Member, [Damage: WritesMissing],
        "Either a WAL segment or the raft snapshot that precedes the WAL is missing. etcd does not start if it needs the missing file. Writes that were only in the missing part are lost from this member.",
        "Recover from another member. If the finding reports that the db and the WAL together contain all entries, you can save a snapshot of their data and restore from it. Otherwise, save a snapshot of the db alone.", [Save, SaveDbAlone]),
    /// A write in the WAL is missing from the db.
    WriteNotInDb("write-not-in-db", Member, [Damage: RecordsWrong, Note: Harmless],
        "A write recorded in the WAL or in an older copy of the db is missing from this db, or is stored with a different value. The cause is a disk fault, a bug in etcd, or an external change to the file. If etcd may have rejected the write, this is reported only as a note.",
        "Compare all members and the last backup, and use a member that does not have this finding. If there is none, recover this member. The recovery uses the WAL to verify as many values as possible, and lists the values that it cannot verify. Also check the disk.", [DiagnoseAll, Recover, ShowLog]),
    /// One of two diverged timelines was written more recently.
    WrittenLast("written-last", Cluster, [Note: Harmless],
        "According to the file modification times, this is the most recently written of the diverged timelines. Copying files can change these times, so this is not necessarily the correct timeline.",
        "Use this finding as a hint when you decide which timeline to continue with.", []),
    /// The db lists a member that the cluster does not have.
    ZombieMember("zombie-member", Records, [Warning: Harmless],
        "The db lists a member that was removed, or that is not in the raft configuration. Restores with etcd 3.4 and some 3.5 releases leave such members behind. No keys are lost.",
        "Recover the data into a new cluster, which rebuilds the member list. Do this before you upgrade, because etcd 3.6 and later read their members from the list in the db.", [ShowMembers, Recover]),
}
