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
        "The file holds an active alarm, NOSPACE or CORRUPT. No data is lost, but a cluster with this alarm refuses requests, even after a restore.",
        "Find out why the alarm was raised and fix the cause. Then disarm it, or restore without alarms.", [DisarmAlarms, RestoreWithoutAlarms]),
    /// The freelist contains a page twice.
    AlreadyFreed("already-freed", Pages, [Damage],
        "The stored list of free pages contains the same page twice. No key is lost yet, but a server could use the page for two writes and destroy data.",
        "Do not start a server on this file. Salvage it instead: that writes a new file with every key and without a freelist.", [Check, Salvage]),
    /// A compressed file ends early, or cannot be decompressed to its end.
    ArchiveCut("archive-cut", Snapshot, [Damage],
        "A copy or an upload was interrupted, or the compressed data was changed. Everything after that place is lost.",
        "Copy the file from its source again, or use another backup. If you have neither, salvage the part that is left.", [Salvage]),
    /// Authentication is enabled in the restored data.
    AuthEnabled("auth-enabled", Restore, [Warning],
        "Clients of the restored cluster need a user and a password, the same as in the old cluster. No data is lost.",
        "Make sure that you know the password of a user with the role root before clients connect.", [ShowUsers]),
    /// A member's log ends before the most up-to-date one.
    Behind("behind", Cluster, [Note],
        "This member lacks entries that another member here has. That is normal for a member that was slow or stopped earlier. Nothing is lost as long as you keep the other members' files.",
        "Recover from the most up-to-date member. Start this one only if these are its newest files and a majority is running: it then catches up.", [DiagnoseAll]),
    /// The snapshot has extra bytes after its digest.
    BehindDigest("behind-digest", Snapshot, [Note],
        "The snapshot is complete, but something appended bytes to it, for example a copy to a block device or a tape. No data is lost, but etcdutl refuses the file as it is.",
        "If you need the file for etcdutl, save the snapshot again: that drops the extra bytes.", [Save]),
    /// The file was written on a big-endian machine.
    BigEndian("big-endian", Pages, [Damage],
        "bbolt files use the byte order of the machine that wrote them, and this one comes from s390x or ppc64. It may be intact, but only such a machine can read it.",
        "Take a snapshot on a machine of the same kind, or copy the keys from a server that runs there.", [SnapshotFromServer]),
    /// A server set a file aside as broken.
    BrokenFile("broken-file", Member, [Note],
        "A server renamed a file that it could not use, and continued without it.",
        "Keep the file until you know that the member is healthy, then remove it.", []),
    /// A bucket cannot be read.
    Bucket("bucket", Pages, [Damage],
        "A bucket is expected here, but the bytes are something else or are incomplete. The records in that bucket cannot be read.",
        "Give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses. If this file is all you have, salvage what can still be read.", [Diagnose, Verify, Salvage]),
    /// A bucket that etcd needs is missing.
    BucketMissing("bucket-missing", Records, [Damage, Note],
        "As damage: the database has records but lacks the bucket for keys or the one for etcd's own metadata, so it is not an etcd database or parts of it are lost. As a note: a server creates the missing bucket when it starts, and nothing is lost.",
        "If this is damage, give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses. A note needs no action.", [Diagnose, Verify]),
    /// An earlier restore raised the revision.
    BumpedRevision("bumped-revision", History, [Note],
        "This record is empty on purpose: an earlier restore wrote it to raise the revision, so that clients notice the restore. No data is lost.",
        "No action is needed.", []),
    /// A chunk of a compressed snapshot does not match its checksum.
    ChunkDamaged("chunk-damaged", Snapshot, [Damage],
        "The file was changed after it was saved. The finding lists the lost pages and the live keys on them. The other keys can still be read.",
        "Copy the file from its source again, or use another backup. If you have neither, salvage the other pages.", [Salvage]),
    /// The log contains passwords in clear text.
    ClearPasswords("clear-passwords", Member, [Note],
        "etcd 3.4 wrote the passwords of new users to its log in clear text. No data is lost, but anyone who can read these files can read the passwords.",
        "Protect the files and their copies, and change the passwords of these users.", [ShowUsers]),
    /// Clocks in the cluster are wrong.
    ClockSkew("clock-skew", History, [Warning],
        "Times in the file contradict each other, or are impossible: somebody set a clock back, or the clocks of several machines differ. The keys are intact, but it is less certain when they were written.",
        "Synchronise the clocks of all nodes. A wrong clock makes certificates and leases expire too early or too late.", [Info]),
    /// The history ends before the revision to which it was compacted.
    CompactedEnd("compacted-end", History, [Note],
        "The last changes were deletions, and a compaction removed their records. This is normal, and nothing is lost.",
        "No action is needed.", []),
    /// The two compaction marks contradict each other.
    CompactionMarks("compaction-marks", Records, [Damage],
        "Two records say up to which revision the history is compacted. They contradict each other, or one has a value that no server writes. The keys may be intact, but something changed this file.",
        "Give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses. If this file is all you have, salvage the file and compare the result with what you know.", [Diagnose, Verify, Salvage]),
    /// A compaction was started but not finished.
    CompactionPending("compaction-pending", Records, [Note],
        "The server stopped while it was compacting the history. Nothing is lost: a server finishes the compaction when it starts.",
        "No action is needed.", []),
    /// The db's list of members differs from raft's list in the db.
    ConfState("conf-state", Records, [Note],
        "The db keeps two lists of the members, and they differ. This is normal after a restore, and a server follows its log. No data is lost.",
        "After a restore, no action is needed. Otherwise compare the members with the ones you expect.", [ShowMembers]),
    /// The db says that no log entry was applied to it.
    ConsistentIndex("consistent-index", Records, [Warning],
        "The record of the last applied log entry is 0, which no server writes. The keys are readable, but a server could apply old log entries a second time.",
        "Restore from this file instead of starting a server on it, and find out what wrote it.", [Restore]),
    /// Members hold different data after the same raft entries.
    ContentDiffers("content-differs", Cluster, [Damage],
        "Members that have applied the same entries must have the same revision, keys and values, but these do not. At least one of them has wrong data, although it passes a health check.",
        "Save the data of each member that differs from a quorum, and replace that member.", [Diff, DiagnoseAll]),
    /// No quorum of the members agrees on the contents.
    ContentUndecided("content-undecided", Cluster, [Damage],
        "The members hold different data, and the inputs show no quorum that agrees on one version. They do not show which version is right.",
        "Replace no member yet. Take a snapshot of each member, and diagnose all of them together. If no quorum agrees, compare them with a backup or with what your applications know, and choose one.", [Diff, DiagnoseAll]),
    /// The alarm CORRUPT is active: members found that their data differs.
    Corrupt("corrupt", Member, [Warning],
        "The running cluster found that its members hold different data, and it refuses requests. At least one member has wrong data.",
        "Compare the data dirs of all members, and recover from the correct ones. Disarm the alarm only after that.", [DiagnoseAll, DisarmAlarms]),
    /// The page tree contains a cycle, or is deeper than any real tree.
    Cycle("cycle", Pages, [Damage],
        "A page refers back to a page above it, or the tree has so many references that following them never ends. The records below this page cannot be told apart from repetitions.",
        "Give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses. If this file is all you have, salvage what can still be read.", [Diagnose, Check, Salvage]),
    /// The db lacks entries that are in its log.
    DbBehind("db-behind", Member, [Note],
        "A server writes to its log first and to the db later, so the db is almost always slightly behind. Nothing is lost: a server applies the remaining entries when it starts, and so does every command of this program.",
        "No action is needed. Keep the db and the log together when you copy them.", []),
    /// The db is empty or contains only zeros.
    DbBlank("db-blank", Member, [Damage],
        "The db file exists, but it is empty or every byte is zero. The usual cause is a power cut or a full disk. Its content is lost, unless the log has every entry since the first.",
        "If the output says that the data was rebuilt, save that data. Otherwise give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses.", [Diagnose, Save]),
    /// The db is damaged, and another source replaces it.
    DbDamaged("db-damaged", Member, [Damage],
        "Pages or records of the db are damaged. The commands use the db that the leader sent, or the complete log, instead.",
        "Do not start a server on these files as they are. Check the disk, and run doctor, which says how to bring the member back.", [Diagnose, Verify, Save]),
    /// The db file is missing.
    DbMissing("db-missing", Member, [Damage],
        "The data dir has no db. Its content is lost, unless the log has every entry since the first or the file is somewhere else.",
        "If the output says that the data was rebuilt, save that data. Otherwise look for the file, then give doctor the data dirs and your backups.", [Diagnose, Save]),
    /// The data dir has no log.
    DbOnly("db-only", Cluster, [Note],
        "Only the db of this member is here. Writes that were only in its log are missing, and the member does not count as a complete voter.",
        "Add the member's log if it still exists. Otherwise recover from a member that has its log, if there is one.", [DiagnoseAll]),
    /// The db cannot be opened.
    DbUnreadable("db-unreadable", Member, [Damage],
        "The beginning of the db is damaged, so its data cannot be located. The records may still be there.",
        "Give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses. If this file is all you have, salvage the file: salvage finds records without the damaged part.", [Diagnose, Salvage]),
    /// The digest of the snapshot does not match its data.
    Digest("digest", Snapshot, [Damage],
        "The SHA-256 at the end of the snapshot does not match the bytes before it: the file was changed after it was saved. If the structure is intact, the change may be in a value, in free space or in the digest itself.",
        "Do not trust this copy: get the snapshot from its source again, or use another one. If this is all you have, restore it without checking the digest, and compare its keys with what you know.", [RestoreUnchecked]),
    /// The snapshot ends in the middle of its digest.
    DigestCut("digest-cut", Snapshot, [Damage],
        "The last bytes of the snapshot are missing, usually because a copy was interrupted. The database before them may be complete, but nothing proves that its values are right.",
        "Copy the snapshot from its source again, and compare the sizes. If there is no other copy, restore this one without checking the digest.", [RestoreUnchecked]),
    /// A downgrade of the cluster is in progress.
    Downgrade("downgrade", Member, [Warning],
        "Someone started to downgrade the cluster to an older release, and the downgrade has not finished. No data is lost. The downgrade continues when the member starts or is restored.",
        "If the downgrade is intended, let it continue. Otherwise cancel it.", [CancelDowngrade, RestoreWithoutDowngrade]),
    /// An element of a page lies outside the page.
    ElementBounds("element-bounds", Pages, [Damage],
        "A page lists a key or value that lies beyond its end, or more elements than fit. Some or all records of that page cannot be read.",
        "Give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses. If this file is all you have, salvage what can still be read.", [Diagnose, Check, Salvage]),
    /// An element of a page has unknown flags.
    ElementFlags("element-flags", Pages, [Damage],
        "bbolt marks each element as a key-value pair or as a bucket, but this one is marked as something else. The page was changed, so its other bytes are doubtful too.",
        "Give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses. If this file is all you have, salvage what can still be read.", [Diagnose, Check, Salvage]),
    /// Nothing was ever stored here.
    Empty("empty", Member, [Note],
        "The db has no records and the log has no entries: the member never joined its cluster. There is no data that could be lost.",
        "Remove the data dir and let the member join again, or look for the dir that holds the data.", []),
    /// A branch page has no elements.
    EmptyBranch("empty-branch", Pages, [Damage],
        "This page should refer to other pages but refers to none. The tree no longer reaches the records below it, and a server crashes when it reads the page.",
        "Give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses. If this file is all you have, salvage the file: salvage also searches pages that the tree does not reach.", [Diagnose, Check, Salvage]),
    /// A key has a length of zero.
    EmptyKey("empty-key", Pages, [Damage],
        "bbolt never stores an empty key, so this page was changed. Its records are doubtful.",
        "Give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses. If this file is all you have, salvage what can still be read.", [Diagnose, Check, Salvage]),
    /// The db or the log belongs to another user than the member dir.
    FileOwner("file-owner", Member, [Warning],
        "Servers usually run as a user of their own. If someone copied or restored a file as root, a server may not be allowed to open it.",
        "Give the files to the user that the server runs as, before you start it.", []),
    /// A member was forced into a new cluster.
    ForcedNewCluster("forced-new-cluster", Cluster, [Warning],
        "The flag force-new-cluster made this member the only one of its cluster. Writes that the other members had acknowledged, and that had not reached this one, are not in it.",
        "If the dirs of the other members still exist, check all of them together.", [DiagnoseAll]),
    /// The log belongs to another member.
    ForeignWal("foreign-wal", Member, [Damage],
        "The log was written by a member that the db does not list: files of two members were mixed. Each of them may be intact.",
        "Find the log that belongs to this db. Until then, you can save the db alone; it lacks the writes that were only in its own log.", [SaveDbAlone, SaveLogAlone]),
    /// A frame that describes a compressed snapshot is damaged.
    FrameDamaged("frame-damaged", Snapshot, [Damage],
        "The header, the key index, a list of checksums, the manifest or the seek table was changed. These frames hold no part of the snapshot, so it can still be restored if there is no other finding.",
        "Save the snapshot to a new file, and find out what changed this one.", [Save]),
    /// The stored list of free pages cannot be read.
    Freelist("freelist", Pages, [Damage],
        "The page that lists the free pages is damaged. No key is lost, because the list can be recomputed, but a server crashes when it opens the file.",
        "Do not start a server on this file. Salvage it instead: that writes a new file with every key and without a freelist.", [Salvage]),
    /// The freelist contains a page that does not exist.
    FreelistEntry("freelist-entry", Pages, [Damage],
        "The stored list of free pages contains a page beyond the end of the database, or one of the first two pages. No key is lost yet, but a server could overwrite data.",
        "Do not start a server on this file. Salvage it instead: that writes a new file with every key and without a freelist.", [Check, Salvage]),
    /// Two successive records of a key do not fit together.
    Generation("generation", History, [Damage],
        "The version of a key counts up with each change, but here it jumps: a record of this key is missing or was changed. The record at this place can be read, but older values of the key may be lost.",
        "Give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses. If this file is all you have, salvage the file: it lists every doubtful key.", [Diagnose, History, Salvage]),
    /// An input has writes that the chosen state lacks.
    HeldAlone("held-alone", Cluster, [Warning, Note],
        "Some writes are only in this input, and clients may have seen them succeed. A recovery of the chosen state loses them.",
        "Look at the keys that the finding lists. If they matter, copy them by hand from this input after the recovery.", [Diff]),
    /// The db looks like a copy that was made while a server wrote to it.
    HotCopy("hot-copy", Member, [Warning],
        "The pages of the db come from different points in time, which happens when a file is copied while a server writes to it. Such a copy cannot be repaired.",
        "Take a snapshot from the running server instead, or stop the server and copy the files again.", [SnapshotFromServer]),
    /// No key starts with one of the given prefixes.
    IdlePrefix("idle-prefix", Restore, [Warning],
        "A prefix to keep or to drop matched no key, which may be a typing mistake. The restore did what it was told.",
        "Compare the prefix with the keys. If it was mistyped, restore again.", [Keys]),
    /// A defragmentation was interrupted.
    InterruptedDefrag("interrupted-defrag", Member, [Note],
        "A server was stopped while it was writing a smaller db, and the unfinished file is still there. The db itself is unchanged, and nothing is lost.",
        "Remove the unfinished file with the command in the finding.", []),
    /// Keys are out of order.
    KeyOrder("key-order", Pages, [Damage],
        "The keys of a page are not in ascending order, or do not fit between the keys of the neighbouring pages. A server can miss existing keys, so its reads and writes go wrong.",
        "Give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses. If this file is all you have, salvage the file: salvage reads all records, whatever their order.", [Diagnose, Check, Salvage]),
    /// The leaves of a bucket are at different depths.
    LeafDepth("leaf-depth", Pages, [Damage],
        "bbolt keeps all leaves of a bucket at the same depth. Here a reference skips a branch page, so the other records below that page are missing. A server starts without them.",
        "Give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses. If this file is all you have, salvage what can still be read.", [Diagnose, Check, Salvage]),
    /// This member is a learner.
    Learner("learner", Member, [Note],
        "A learner receives the log but does not vote. It may be behind the voting members. This is normal.",
        "Recover from a voting member if there is one.", [DiagnoseAll]),
    /// The db and the log disagree on whether a member votes.
    LearnerFlag("learner-flag", Member, [Warning],
        "One of db and log lists a member as a learner, the other as a voter: etcd 3.5.0 to 3.5.19 lost promotions. No key is lost, but etcd 3.6 and later do not start on these files.",
        "Repair the list of members before you upgrade. A restore also repairs it, and so does starting the newest 3.5 release.", [RepairMembership, Restore]),
    /// A key is attached to a lease that does not exist.
    LeaseMissing("lease-missing", History, [Warning],
        "The key should be deleted when its lease ends, but the lease does not exist. Servers log an error and keep the key forever. The value is not lost.",
        "Decide what to do with these keys: a restore can drop them or detach them from the lease.", [RestoreWithoutOrphans]),
    /// Leases start again with their full time to live.
    Leases("leases", Restore, [Note],
        "A restored member does not know how much time each lease had left, so every lease starts again. Keys that are attached to a lease live longer than they otherwise would.",
        "No action is needed, unless locks or registrations must end earlier: then revoke their leases.", [ShowLeases]),
    /// The db differs from the state that its log produces.
    LogDiffers("log-differs", Member, [Damage, Note],
        "The log has every entry since the first, but applying them gives different keys than the db has. As damage: something other than etcd changed the db, or the log does not belong to it. If servers apply some of the entries differently, that may be the cause too, but no replay has shown it. As a note: a replay shows that such an entry explains it, and servers use the db.",
        "Compare the two states key by key before you choose one.", [CompareWithLog, SaveLogAlone]),
    /// There is a log, but no db that belongs to it.
    LogOnly("log-only", Member, [Note],
        "Only a log was found. Its entries can be read, but keys that were written before its first entry are not in it.",
        "Look for the db that belongs to the log. If it is gone, save the state that the log alone produces.", [ShowLog, SaveLogAlone]),
    /// The manifest or the key index does not describe the snapshot.
    ManifestDiffers("manifest-differs", Snapshot, [Damage],
        "The checksums are right, so a program wrote the file this way. Quick answers about this file come from its manifest and its index, and are wrong.",
        "Find out who wrote the file. Save the snapshot to a new file, which gets a new manifest and index.", [Save]),
    /// The record at the revision of an unfinished compaction is missing.
    MarkRecord("mark-record", Records, [Damage, Warning],
        "While a compaction is unfinished, the record at its revision should still exist. As damage: no server leaves the file in this state, so records are lost. As a warning: some older releases leave it in this state, and so does a copy of a file in use.",
        "Compare the number of keys with another member or a backup. If the numbers differ, use that one.", [Info, DiagnoseAll]),
    /// The db and the log disagree on the name or URLs of a member.
    MemberAttributes("member-attributes", Member, [Warning, Note],
        "The db and the log have different names or addresses for a member. Keys are not affected. As a warning: the peer URLs differ, and etcd 3.6 and later use those in the db.",
        "Compare both with the member's real addresses, and update the wrong ones.", [ShowMembers]),
    /// The newest membership change is not known to be committed.
    MembershipPending("membership-pending", Cluster, [Warning],
        "The last membership change is in a log, but no log proves that the cluster committed it. It affects which members form a majority: servers start with the voters before the change.",
        "Find out whether the change took effect, then run the diagnosis again with the data dirs of all members, old and new.", [DiagnoseAll]),
    /// Both meta pages are damaged.
    Meta("meta", Pages, [Damage],
        "The first two pages say where the data of the file starts, and both are damaged. No program can open the file, but the records may still be there.",
        "Give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses. If this file is all you have, salvage the file: salvage finds records without these pages.", [Diagnose, Salvage]),
    /// The header of a meta page is wrong.
    MetaHeader("meta-header", Pages, [Damage, Warning],
        "The header of one of the first two pages is not what bbolt writes. No data is lost, and servers ignore and overwrite these bytes. As damage: bbolt check and etcdutl snapshot status refuse the file. As a warning: they accept it.",
        "Start the member as it is, or save a snapshot, in which both headers are right.", [Save]),
    /// Raft has a member that the db does not list.
    MissingMember("missing-member", Member, [Warning],
        "The log has a member that is missing from the db's list. No key is lost, but the cluster may count a member that does not appear in its member list.",
        "Recover a new cluster, which gets a new list. etcd 3.6 and later take their members from this list, so do it before an upgrade.", [ShowMembers, Recover]),
    /// The end of the file is missing.
    MissingTail("missing-tail", Pages, [Damage],
        "The file is shorter than the database in it: a copy was interrupted, the disk was full, or the file was truncated. Records on the missing pages are lost from this copy.",
        "Copy the file from its source again, and compare the sizes. If the source is gone, give doctor the data dirs and your backups, or salvage the rest.", [Diagnose, Check, Salvage]),
    /// The data dir contains files that do not belong together.
    MixedHistories("mixed-histories", Member, [Damage],
        "Some files do not match the beginning of the log. Either one data dir was copied over another that was not empty, or the files were copied while a server was writing to them. A server refuses such files or reads the wrong ones. The right ones may be intact.",
        "Move away the files that the finding lists, then run the diagnosis again. Do not delete them yet.", [Diagnose]),
    /// A record is stored under a different revision than the one inside it.
    ModRevision("mod-revision", History, [Damage],
        "The revision in the record differs from the revision under which the record is stored. One of the two was changed, so the record is doubtful.",
        "Give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses. If this file is all you have, salvage the file.", [Diagnose, Verify, Salvage]),
    /// There are more findings than are listed.
    MoreFindings("more-findings", Pages, [Damage, Warning, Note],
        "The list was cut off because it became too long. The findings that are not listed are no more severe than this one.",
        "Act on the findings that are listed. A file with so many is rarely worth repairing: give doctor the data dirs and your backups.", [Diagnose, Verify, Salvage]),
    /// Two places in the file refer to the same page.
    MultipleReferences("multiple-references", Pages, [Damage],
        "Every page belongs to one place in the tree, but two places refer to this one. One of them shows data that does not belong there, and its own data is no longer reachable. Starting a server on the file makes the damage worse.",
        "Give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses. If this file is all you have, salvage what can still be read.", [Diagnose, Check, Salvage]),
    /// The segment after a full one is missing.
    NextSegmentMissing("next-segment-missing", Member, [Warning],
        "The last segment of the log is full. A server then continues in a new segment, which is not here. All writes in it are missing.",
        "Look for the segment with the next number, for example in the original if these files are a copy. Otherwise use another member.", [DiagnoseAll]),
    /// Too few voting members are here for a majority.
    NoMajority("no-majority", Cluster, [Warning, Note],
        "Raft needs a majority of the voters, and fewer than that are here and intact. As a note: the best log here still has every acknowledged write. As a warning: writes that only the missing members had are lost unless you find those members.",
        "Look for the data dirs of the missing members first. If they are gone, recover from the most up-to-date member.", [DiagnoseAll]),
    /// The file has no digest.
    NoTrailer("no-trailer", Snapshot, [Note],
        "Snapshots that etcd saves end with a SHA-256, but this file does not: it is a db file, or its digest was cut off. The structure was checked, but only a WAL can show a changed value.",
        "If this is a db file, no action is needed. If it is a snapshot, copy it from its source again.", []),
    /// The alarm NOSPACE is active: the db reached its quota.
    Nospace("nospace", Member, [Warning],
        "The db reached its size limit, and the cluster refuses writes. No data is lost.",
        "Find out what fills the db. Compact and defragment it, raise the quota if necessary, and then disarm the alarm.", [ShowSpace, DisarmAlarms]),
    /// The file is not a bbolt database.
    NotBbolt("not-bbolt", Pages, [Damage],
        "The beginning of the file does not identify it as a database: it is another kind of file, or its beginning was overwritten.",
        "Check that you named the right file. If it is the right one, give doctor the data dirs and your backups, or try to salvage it.", [Diagnose, Salvage]),
    /// The length of the file fits neither a db nor a snapshot.
    OddLength("odd-length", Snapshot, [Damage, Warning],
        "The length of a db file is a multiple of 512 bytes, and a snapshot is 32 bytes longer. This file was truncated or changed in transit, and nothing proves that its values are right.",
        "Copy the file from its source again, and compare sizes and checksums. If there is no other copy, restore this one without checking the digest.", [RestoreUnchecked]),
    /// Another data dir of the same member is newer, or may be newer.
    OlderCopy("older-copy", Cluster, [Warning, Note],
        "Two data dirs belong to the same member, and this one is ignored. As a note: the other dir is at least as new. As a warning: the other dir is damaged, and either may be the newer one.",
        "Leave out the older copy, and recover from the newer one. Never start both.", [DiagnoseAll]),
    /// A page refers to a page that the database does not have.
    OutOfBounds("out-of-bounds", Pages, [Damage],
        "A page refers to a page number beyond the end of the database, or to one of the first two pages. The tree no longer reaches the records that should be there.",
        "Give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses. If this file is all you have, salvage what can still be read.", [Diagnose, Check, Salvage]),
    /// A page extends beyond the end of the database.
    Overflow("overflow", Pages, [Damage],
        "A page says that it continues over pages that the database does not have. Its records cannot be read.",
        "Give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses. If this file is all you have, salvage what can still be read.", [Diagnose, Check, Salvage]),
    /// The leader of a later term overruled entries of this member.
    Overruled("overruled", Cluster, [Note],
        "This member's log ends with entries that the cluster discarded after it elected a new leader. They were never acknowledged to a client, unless a member lost its data, or was started on an older copy, before that election.",
        "No action is needed if no member lost data: a running cluster replaces these entries. Otherwise, compare the keys in the finding with what clients wrote.", []),
    /// A log record is longer than etcd 3.4 accepts.
    OversizedRecord("oversized-record", Member, [Warning],
        "The log has a record of 10 MiB or more. No data is lost, and later releases can read it, but etcd 3.4 does not start on this log.",
        "Start a later release on it, or save a snapshot and restore from that.", [Save, Restore]),
    /// A page carries the number of another page.
    PageId("page-id", Pages, [Damage],
        "Every page stores its own number, but this one stores a different number. Typical causes are a failing disk and a copy of a file in use. Do not trust the records on this page and below it.",
        "Check the disk. Give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses. If this file is all you have, salvage what can still be read.", [Diagnose, Check, Salvage]),
    /// A meta page has an invalid page size.
    PageSize("page-size", Pages, [Damage],
        "The page size must be a power of two and at least 512, but the file has another value. Without the page size no page can be located.",
        "Give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses. If this file is all you have, salvage the file: salvage determines the page size by itself.", [Diagnose, Salvage]),
    /// A page is of the wrong type.
    PageType("page-type", Pages, [Damage],
        "A branch or leaf page is expected here, but the page is of another type. A copy of a file in use looks like this. The tree no longer reaches the records of this page and everything below it.",
        "Give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses. If this file is all you have, salvage what can still be read.", [Diagnose, Check, Salvage]),
    /// Interrupted work left a file behind.
    PartialFile("partial-file", Member, [Note],
        "A server was stopped while it was writing a new file, and the unfinished file is still there. Servers ignore it, and nothing is lost.",
        "Remove the unfinished file with the command in the finding.", []),
    /// The freelist contains a page that is in use.
    ReachableFreed("reachable-freed", Pages, [Damage],
        "A page with data is in the stored list of free pages. Its data can still be read, but a server would overwrite it.",
        "Do not start a server on this file. Salvage it instead: that writes a new file with every key and without a freelist.", [Check, Salvage]),
    /// The data dir contains a db that the leader sent.
    ReceivedDb("received-db", Member, [Warning, Note],
        "A leader sends its whole db to a member that is far behind. That db has arrived here, and a server uses it if its log names it. As a warning: it is newer than the rest of the member's data, but the log does not name it, so no server reads it.",
        "No action is needed while other members are intact: a leader sends the db again. Otherwise, recover from this file.", [Save]),
    /// A record of a key has values that no server writes.
    Record("record", History, [Damage],
        "The record has no key, or its counters are impossible. It was changed, so it is doubtful. Other records are not affected.",
        "Give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses. If this file is all you have, salvage the file.", [Diagnose, Verify, Salvage]),
    /// A server applies a refused transaction when it starts.
    RefusedTxn("refused-transaction", Member, [Warning],
        "A client sent a transaction with a read that was not allowed. Up to 3.6, only the member that received the transaction refuses it. The other members apply its writes, and so does every member that replays its log.",
        "Note the keys before you start the server, and write them again if the start changes them. Etcd 3.7 does not apply such a transaction.", [ShowLog]),
    /// Some etcd releases do not start on the restored data.
    RefusingServers("refusing-servers", Restore, [Note],
        "The data contains something that prevents the listed releases of etcd from starting. No data is lost.",
        "Start one of the releases that the finding lists as accepting the data.", []),
    /// The member was removed from its cluster.
    Removed("removed", Member, [Warning],
        "This member no longer belongs to its cluster. The cluster continued without it, so its files lack everything that was written since.",
        "Recover from a current member. Use these files only if no other member is left.", [DiagnoseAll]),
    /// The log could not be applied to the db.
    Replay("replay", Member, [Damage, Warning],
        "The log could not be applied, for the reason in the finding. The db alone can be read, but it lacks the writes that are only in the log.",
        "Use another member if there is one. Otherwise save the db alone, and look in the log for the missing writes.", [SaveDbAlone, ShowLog]),
    /// The db was restored, and the log is from before the restore.
    RestoredDb("restored-db", Member, [Damage],
        "The db and the log next to it have different histories, for example because the db was restored and the old log was kept. Each of them may be intact.",
        "Decide which of the two you want. The db alone is the state that was restored; the log alone is the state before the restore.", [SaveDbAlone, SaveLogAlone]),
    /// The log comes from a restored member whose db is missing or older.
    RestoredLog("restored-log", Member, [Damage],
        "The log was created by a restore and contains only what was written since. The db that held everything else is missing, or was replaced by an older one. The log alone is not the complete state.",
        "Find the db, or recover from this log together with the backup that it was restored from. Without either, you can save the later writes from the log.", [Recover, SaveLogAlone]),
    /// A record has an impossible revision.
    Revision("revision", History, [Damage],
        "Revisions start at 1, but this record has a smaller one. It was changed, so it is doubtful.",
        "Give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses. If this file is all you have, salvage the file.", [Diagnose, Verify, Salvage]),
    /// Revisions are missing between two records.
    RevisionGap("revision-gap", History, [Damage],
        "Every write gets the next revision, but here some revisions are missing: their records are lost from this file. Nothing shows which keys they changed.",
        "Give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses. If this file is all you have, salvage the file: salvage searches all of it for the missing records.", [Diagnose, Verify, Salvage]),
    /// The restored revision is lower than the old one.
    RevisionLower("revision-lower", Restore, [Warning],
        "The restored store has a lower revision than the old one. Clients that saw a higher revision, such as API servers and watchers, would silently miss changes.",
        "Restart all such clients after the restore, or restore again with a raised revision.", [RestoreHigherRevision]),
    /// The db ends before the last revision that its log wrote.
    RevisionsLost("revisions-lost", Member, [Damage],
        "The db says that it contains these log entries, but it lacks their revisions: the disk lost a write, or the files were copied while a server was writing to them. A server starts without them. The log has them.",
        "Recover the member, which takes the values from the log. Check the disk.", [Recover, SaveLogAlone]),
    /// A user has a role that does not exist.
    RoleMissing("role-missing", Records, [Warning],
        "A user still has a role that was deleted. The user lacks the permissions of that role. Keys are not affected.",
        "Look at the users and roles. Revoke the role from the user, or create it again.", [ShowUsers]),
    /// A member lost entries that the cluster had committed.
    RolledBack("rolled-back", Cluster, [Damage],
        "A majority of the members had these entries when they were committed, but this member no longer has them: the dir is an older copy, or the end of its log is lost. If you start this member, it can help to elect a leader that lacks acknowledged writes.",
        "Do not start it. Recover from the most up-to-date member, and let this one join as a new member.", [DiagnoseAll]),
    /// A server is running on these files.
    Running("running", Member, [Warning],
        "A server has the files open and writes to them, so the data that was read may come from different points in time. The files themselves are fine.",
        "Take a snapshot from the server, or stop it first. If its cluster has no leader, stop it: a snapshot would lack acknowledged writes.", [SnapshotFromServer]),
    /// The new cluster has the same id as the old one.
    SameClusterId("same-cluster-id", Restore, [Warning],
        "The names, URLs and token are those of the old cluster. An old member that is still running would accept the new members as its own, and the data of both clusters could mix.",
        "Make sure that no old member can start again, or restore with a new token.", [RestoreWithToken]),
    /// The member that sent the snapshot may lack acknowledged writes.
    SenderBehind("sender-behind", Snapshot, [Warning],
        "The snapshot is intact, but it only has what this member had applied. The member is behind its leader, has no leader or is a learner, or its leader could not be asked.",
        "A few revisions are normal under load. Otherwise take the snapshot from the leader, and find out why this member is behind.", []),
    /// The data dirs belong to different clusters.
    SeveralClusters("several-clusters", Cluster, [Damage],
        "The data dirs belong to different clusters, whose data is unrelated. They are not compared.",
        "Run the diagnosis separately for the members of each cluster.", [DiagnoseAll]),
    /// Entries between the db and the log are missing.
    SnapDbMissing("snap-db-missing", Member, [Damage],
        "A leader sent this member a whole db, but that file is missing, or the db was replaced by an older one. The entries between the end of the db and the start of the log are in neither of them.",
        "Use another member. Otherwise save the db alone, which is older, and look in the log for what came later.", [DiagnoseAll, SaveDbAlone, ShowLog]),
    /// A raft snapshot cannot be read.
    SnapfileDamaged("snapfile-damaged", Member, [Warning],
        "One of the small files with the state of raft is damaged. Up to 3.6, a server then starts from an older one or from the beginning of the log.",
        "If nothing else is reported, no action is needed.", []),
    /// The newest raft snapshot is ahead of the db.
    SnapshotAhead("snapshot-ahead", Member, [Warning],
        "According to the member's raft files, the db should contain more than it does, so no server starts on these files. The log has every entry that is needed, and nothing is lost.",
        "Move away the files that the finding lists, or save the state and restore from that.", [Save, Restore]),
    /// The snapshot and the member have different histories.
    SnapshotDiffers("snapshot-differs", Cluster, [Damage],
        "The snapshot has different keys than the member at the same revision: it comes from another cluster, a restore lies between them, or one of the two is damaged. Each can have writes that the other lacks.",
        "Find out where the snapshot came from. Compare the two before you use either.", [Diff]),
    /// The snapshot is newer than the member's files.
    SnapshotNewer("snapshot-newer", Cluster, [Warning],
        "The snapshot has revisions that the member lacks. Recovering from the member alone would lose them.",
        "Recover from the snapshot, or compare the two first.", [Diff, Restore]),
    /// The snapshot is older than the member's files.
    SnapshotOlder("snapshot-older", Cluster, [Note],
        "The snapshot lacks revisions that the member has, which is normal for a backup. Nothing is lost as long as you keep the member's files.",
        "Recover from the member.", [DiagnoseAll]),
    /// Nothing shows whether the snapshot and the member have the same history.
    SnapshotUnrelated("snapshot-unrelated", Cluster, [Damage, Warning],
        "The two states have no common member, or a restore lies between them, and the revisions that both had are compacted. So the revision numbers do not show which of them is newer, and each can have keys that the other lacks.",
        "Find out where each of them came from, and compare them key by key before you use either.", [Diff]),
    /// A db without a log belongs to another cluster.
    Stranger("stranger", Cluster, [Damage],
        "The db lists none of the members of the other data dirs, so it belongs to another cluster. It is not compared with them.",
        "Check the path. Run the diagnosis for this dir separately.", [Diagnose]),
    /// A file that no server reads has data that the member lacks.
    StrayData("stray-data", Member, [Damage, Warning],
        "No server reads this file or directory, but it has or may have data that the member lacks: a server cut it off its log, or someone copied or renamed it.",
        "Do not remove it. Make a copy of the data dir, put the file back there under its original name, and run the diagnosis for the copy.", [Diagnose]),
    /// There are extra bytes between the database and its digest.
    Surplus("surplus", Snapshot, [Note],
        "The digest is right, but there are bytes before it that belong to no page of the database. The data is not affected.",
        "No action is needed. If you save the snapshot again, the extra bytes are dropped.", [Save]),
    /// A deletion record contains more than its key.
    Tombstone("tombstone", History, [Damage],
        "The record of a deletion contains only the key, but this one contains more: it was changed. It is doubtful whether the key was deleted.",
        "Give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses. If this file is all you have, salvage the file.", [Diagnose, Verify, Salvage]),
    /// The file is too small for a database.
    TooSmall("too-small", Pages, [Damage],
        "A database has at least two pages, and this file is shorter. It contains no data.",
        "Check that you named the right file, and copy it from its source again.", []),
    /// One meta page is invalid, and the other one is used.
    TornMeta("torn-meta", Pages, [Warning],
        "bbolt keeps two meta pages, so that a crash can damage only one of them. The file is read through the other one. At most the last commit before the crash is missing from the db, and a member's log still has it.",
        "After a crash, no action is needed: a server continues from here. If there was no crash, check the disk.", [Verify]),
    /// The last log record is incomplete after a crash.
    TornWal("torn-wal", Member, [Warning, Note],
        "The server was writing to its log when it stopped, and the last record is incomplete. It was never acknowledged to a client. As a warning: the file itself ends within or right after the last record, as in an incomplete copy, which lacks all later writes.",
        "If the files are a copy, compare their sizes with the original. Otherwise no action is needed: a server removes the record when it starts.", []),
    /// Members of one cluster have two different histories.
    TwoHistories("two-histories", Cluster, [Damage, Warning],
        "From a certain point on, these members of one cluster have different writes. A forced new cluster or a restore with the old token causes this. Each side has data that the other lacks. As a warning: one side has no write of its own, so the other one loses nothing.",
        "Keep copies of all data dirs. Decide which history to continue, run the diagnosis for its members alone, and copy what you need from the other side by hand.", [Diff, DiagnoseAll]),
    /// The log has entries that are not known to be committed.
    Uncommitted("uncommitted", Member, [Note],
        "The member's own files do not prove that the last entries of the log were committed. They may have been acknowledged to clients, so the commands include them.",
        "For a single-member cluster, no action is needed. For a larger cluster, run the diagnosis with all data dirs together.", [DiagnoseAll]),
    /// An entry that is not known to be committed changes more than keys.
    UncommittedChange("uncommitted-change", Member, [Note],
        "One of the entries that may not be committed changes members, users or other settings. The commands include it.",
        "Check that the change was intended. If there are several data dirs, run the diagnosis with all of them together.", [DiagnoseAll]),
    /// A record cannot be decoded.
    Undecodable("undecodable", Records, [Damage],
        "The bytes of a record are not what etcd writes there. Its content cannot be read. Other records are not affected.",
        "Give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses. If this file is all you have, salvage the file: salvage looks for older copies of the record.", [Diagnose, Verify, Salvage]),
    /// The file has a bucket that is not etcd's.
    UnknownBucket("unknown-bucket", Records, [Note],
        "The file has a bucket that etcd does not use: another program wrote it, or an etcd release that is newer than this program. Servers ignore it.",
        "Find out what wrote it. Otherwise no action is needed.", [Buckets]),
    /// The data dir contains a file that is not etcd's.
    UnknownFile("unknown-file", Member, [Note],
        "The data dir has a file or folder that etcd did not put there. Servers ignore it.",
        "Find out who put it there, and move it away if nobody needs it.", []),
    /// Elements of a page overlap.
    Unpacked("unpacked", Pages, [Damage],
        "Every key and value has its own bytes on the page, but here some overlap or are in the wrong place. At least one record shows bytes that belong to another.",
        "Give doctor the data dirs and your backups: a recovery can keep later writes that a restore loses. If this file is all you have, salvage what can still be read.", [Diagnose, Check, Salvage]),
    /// A page is neither in use nor free.
    UnreachableUnfreed("unreachable-unfreed", Pages, [Damage],
        "The tree does not reach this page, and the stored list of free pages does not contain it. By itself this only wastes space. Together with other damage, the page may hold data that is no longer reachable.",
        "Look at the other findings first. If there are none, salvage the file: salvage also searches such pages for records.", [Check, Salvage]),
    /// Part of the input could not be read.
    Unreadable("unreadable", Snapshot, [Damage],
        "An input, or part of it, could not be checked, for the reason in the finding. Nothing is known about the part that could not be read.",
        "Act on the reason in the finding. If the file itself is damaged, give doctor the data dirs and your backups.", [Diagnose, Salvage]),
    /// Only part of the last write to the log reached the disk.
    UnsyncedWal("unsynced-wal", Member, [Warning],
        "The log has a sector of zeros near its end, with entries after it. A power cut leaves this if it interrupts the last write; then the member never acknowledged these entries, and nothing is lost. The log does not prove that this is the reason.",
        "After a power cut, no action is needed: a server removes the entries. If there was none, check the disk, and compare with another member or a backup before you start the server.", [ShowLog]),
    /// The member has keys of the v2 API, which are not in the db.
    V2Data("v2-data", Member, [Warning],
        "Releases up to 3.5 kept the keys of the old v2 API outside the db. Snapshots and restores do not include them, and etcd 3.6 does not start on these files.",
        "If anyone still needs these keys, export them first.", [ExportV2]),
    /// The v2 store cannot be read.
    V2Unreadable("v2-unreadable", Member, [Warning],
        "The snapfile contains keys of the old v2 API in a form that cannot be read. v3 keys are not affected, but etcd up to 3.6 does not start from such a snapfile.",
        "Save the v3 keys and restore from that. If you need the v2 keys, look in older snapfiles.", [Save, Restore]),
    /// A record in the db differs from what the log wrote.
    ValueChanged("value-changed", Member, [Damage],
        "The log has every entry since the first, but the db holds a different key or value: the disk or something other than etcd changed the file. The log has the right one.",
        "Recover the member, which takes the values from the log. Check the disk.", [Recover, SaveLogAlone]),
    /// The log ends before the db does.
    WalBehind("wal-behind", Member, [Damage],
        "The db contains committed entries that the log lacks: the end of the log is missing, or the log belongs to another db. The db may hold more than the log.",
        "Look for the missing end of the log. Otherwise save the db alone, or use another member.", [SaveDbAlone, DiagnoseAll]),
    /// The log is damaged before its end.
    WalDamaged("wal-damaged", Member, [Damage],
        "A record of the log is broken, and the records after it cannot be trusted. Writes that are only in that part are lost from this member.",
        "Use another member, which has them. Otherwise save the intact part, up to the entry in the finding.", [DiagnoseAll, SaveUpTo, ShowLog]),
    /// The log is missing.
    WalMissing("wal-missing", Member, [Damage, Warning, Note],
        "The db is here, but its log is not. The log may be in a separate directory. The newest writes may be only in the log.",
        "Look for the log and pass its directory. If it is gone, save the db alone; it may lack the last writes.", [DiagnoseWithLog, SaveDbAlone]),
    /// Part of the log is missing.
    WalPurged("wal-purged", Member, [Damage],
        "A segment of the log, or the raft snapshot that it continues from, is missing. A server that needs the missing file does not start, and writes that were only in the missing part are lost from this member.",
        "Use another member. If the finding says that the db and the WAL have all entries, save their data and restore from that. Otherwise save the db alone.", [Save, SaveDbAlone]),
    /// The db lacks something that the log wrote.
    WriteNotInDb("write-not-in-db", Member, [Damage, Note],
        "The db lacks a write that its log or an older db has, or it has another value. The disk, a defect of the server or something other than etcd caused this. If the server may have refused that write, the finding is only a note.",
        "Compare all members and the last backup, and use a member without this finding. If there is none, recover this one: that takes each value that the log proves, and names the others. Check the disk.", [DiagnoseAll, Recover, ShowLog]),
    /// One of two histories was written last.
    WrittenLast("written-last", Cluster, [Note],
        "According to the modification times of the files, this history was written last. A copy can change these times, so this does not prove that it is the right one.",
        "Use this as a hint when you decide which history to continue.", []),
    /// The db lists a member that the cluster does not have.
    ZombieMember("zombie-member", Records, [Warning],
        "The db lists a member that was removed or that raft does not have. Restores by etcd 3.4 and some 3.5 releases leave such members behind. No key is lost.",
        "Recover a new cluster, which gets a new list. etcd 3.6 and later take their members from this list, so do it before an upgrade.", [ShowMembers, Recover]),
    /// The disk of a member is full, or was when its server ended.
    DiskFull("disk-full", Member, [Warning],
        "A server allocates 64 MB for each segment of its log, and ends if it cannot. It acknowledges nothing that it could not write, so no data is lost.",
        "Free 64 MB or more on that disk, without removing files of the data dir. Then start the member.", []),
    /// No key was ever written to the store.
    EmptyStore("empty-store", Cluster, [Warning],
        "A new cluster from these files would be empty. They may be a backup of the v2 API, or the data dir of a member that was started empty.",
        "Look for a snapshot beside these files, or for the data dirs of other members.", [DiagnoseAll]),
    /// The new cluster has fewer members than the old one.
    MembersDropped("members-dropped", Restore, [Warning],
        "Without the list of all members, each node that restores the snapshot gets a cluster of its own. Each of them looks healthy, and no write reaches the others.",
        "Give all members, or let a recovery keep them. If only one member is lost, do not restore: remove it from the running cluster, and add it again.", [Recover]),
    /// The state does not fit the quota.
    OverQuota("over-quota", Restore, [Warning],
        "Even without its history and free pages, the db is about as large as the quota, or larger. A cluster on it raises the alarm NOSPACE at its first write.",
        "Start the members with a larger quota, or leave out keys that you do not need.", [ShowSpace]),
    /// The log of a restored cluster does not name its backup or its bump.
    RestoreUnknown("restore-unknown", Cluster, [Damage, Warning],
        "The log continues the backup that the cluster was restored from. The revisions in its compares and compactions are the only evidence of that backup and of the bump. As damage: they leave more than one choice, and with a wrong one, a transaction that succeeded may fail when it is replayed. As a warning: the log was applied.",
        "Pass the backup that the cluster was restored from, and no other. Give the bump of that restore, or 0 if it had none.", [RecoverWithBump]),
    /// The backup is an entry of a tar or zip archive.
    ArchiveEntry("archive-entry", Snapshot, [Note],
        "The archive has one snapshot, db or data dir, or you chose this one. Its other files are not checked and not restored.",
        "Nothing is wrong. Take certificates and configuration from the archive with tar or unzip.", []),
    /// A delta of etcd-backup-restore is missing or damaged.
    DeltaLost("delta-lost", Snapshot, [Damage],
        "The revisions of the deltas have a gap, or a delta does not match its SHA-256. The state ends before that place: later deltas cannot be applied without it.",
        "Copy the delta from its bucket again. If it is lost, restore the state up to the revision that the message names.", [Verify]),
    /// Deltas of etcd-backup-restore were applied to its full snapshot.
    DeltasApplied("deltas-applied", Snapshot, [Warning, Note],
        "Deltas have keys and values, but no leases, users or roles. A lease that the full snapshot lacks has no known time to live, so it does not expire.",
        "Revoke the leases whose keys should go. Repeat changes of users and roles that were made after the full snapshot.", [ShowLeases]),
    /// A full snapshot of etcd-backup-restore was read without its deltas.
    DeltasLeftOut("deltas-left-out", Snapshot, [Warning],
        "Files with later writes lie beside the snapshot. The state does not have these writes.",
        "Give the last of its deltas instead, or the folder for the newest full snapshot with its deltas.", []),
    /// A terminal, a shell or a split changed the file on its way.
    Transit("transit", Snapshot, [Damage, Warning],
        "The file has other line ends, text in front of it, or is only a part. etcd's tools refuse it. Nothing is lost if the message says that the digest proves every byte.",
        "Write the repaired snapshot. Copy files without a terminal in future, as kubectl cp and scp do.", [Convert]),
    /// A continuous archive lacks some entries, or their exact times.
    ArchiveGap("archive-gap", Snapshot, [Warning],
        "The archiver did not run, its member was not current, or the cluster was restored. Entries that the WAL still had afterwards are stored with wide times. Others are missing.",
        "Choose the state by its revision, or by a time outside the gap. Alert on the lag of the archiver.", [Info, History]),
    /// A file of a continuous archive is damaged or missing.
    ArchiveLost("archive-lost", Snapshot, [Damage, Warning],
        "If a log file is lost, you cannot restore the time from there to the next base snapshot. A lost base snapshot costs nothing, as long as an earlier one and the log files since then are intact.",
        "Copy the file from a replica of the store, or restore a point in time before it.", [Verify]),
    /// A continuous archive gave another HashKV than its member had.
    ArchiveMismatch("archive-mismatch", Snapshot, [Damage, Warning],
        "The member's db is corrupt, or it applied an entry differently. The archiver took a snapshot from the member, so later states have the member's keys.",
        "Compare the HashKV of all members. Compare the states before and after that base to see which keys differ.", [Diff]),
    /// One point in time of a continuous archive was read.
    ArchiveMoment("archive-moment", Snapshot, [Note],
        "The state is a base snapshot with the committed entries up to that point in time, including leases and users.",
        "Check that the time of the last entry is before the mistake.", [Info]),
    /// A continuous archive has an earlier history than the one that was read.
    ArchiveHistory("archive-history", Snapshot, [Warning, Note],
        "The cluster was restored, or it lost its data and started empty. As a warning: the earlier history ends with keys that the state lacks or has in an older version, or it was not compared.",
        "If the cluster did not go back on purpose, give the folder that the message names, or a time before the new history.", [Info, Diff]),
    /// A part of the input may hold data, and was not applied.
    PartLeftOut("part-left-out", Snapshot, [Warning],
        "The folder or the archive has more than the backup that was read. The state may lack the writes of that part.",
        "Read that part on its own and compare the two, or give both to a recovery.", [Diff, Recover]),
    /// The input does not reach the point in time that was asked for.
    MomentNotReached("moment-not-reached", Snapshot, [Warning],
        "The state is the nearest one that the input has. Nothing shows that the store was the same at that point in time.",
        "Give a later backup or the WAL of a member, or choose the state by its revision.", [Info, History]),
    /// Some revisions may lie on either side of the time that was asked for.
    MomentUncertain("moment-uncertain", Snapshot, [Warning],
        "etcd stores no times, so a file only shows an interval for each revision. The message names the revisions whose intervals include that time.",
        "Look at the changes of these revisions, and choose one by its number.", [History]),
    /// The tags of the objects of etcd-backup-restore were not read.
    TagsUnread("tags-unread", Snapshot, [Warning],
        "That program skips an object whose tag x-etcd-snapshot-exclude is true. Here, such an object is read like any other.",
        "If an object has that tag, give the last delta or full snapshot before it instead of the prefix.", []),
    /// Nothing shows whether the recovered state has the writes of an input.
    Unaccounted("unaccounted", Cluster, [Warning, Note],
        "The input is damaged, or it shares too little with the state to prove that both have one history. It may hold writes that the state lacks. A note says why that needs no action.",
        "Keep the input, and compare it with the recovered state; salvage a damaged one first. If you know that it is older, leave it out.", [Diff, Salvage]),
    /// The new cluster lacks a stored member, or has it at another address.
    MembersChanged("members-changed", Restore, [Warning],
        "The new cluster has the voters that have run, each once. The settings of a node win over the stored addresses. No data is lost.",
        "Add a member that you still want once the cluster runs, or give all members of the new cluster.", [Recover]),
    /// The old member kept its log outside its data dir.
    OldWalDir("old-wal-dir", Restore, [Warning],
        "A server that starts with the new data dir and the old WAL dir applies the old log again, and serves wrong values.",
        "Move the old WAL dir away on every node, and put the new one in its place. With the node's settings, the printed steps do that.", []),
    /// The restore turned authentication off.
    AuthDisabled("auth-disabled", Restore, [Warning],
        "Every client that reaches the new cluster can read and change everything. Users, roles and passwords are kept.",
        "Set a new password for root, and enable authentication again, before clients connect.", [ShowUsers]),
    /// The times of a continuous archive are doubtful.
    ArchiveClock("archive-clock", Snapshot, [Warning],
        "The clock of an archiver stepped, two archivers had different clocks, or one numbered its runs anew. No entry is lost, but a time in the named span may choose an earlier or a later state.",
        "Choose the state by its revision. Synchronise the clocks before the archivers start.", [History, Info]),
    /// A process that is no server has locked the db.
    DbLocked("db-locked", Member, [Warning],
        "etcd waits for this lock when it starts. Tools that open a db in place take it, such as bbolt and etcdutl. No data is lost.",
        "Let that process finish, or end it. A server that waits then goes on. Remove no file.", []),
    /// The release of etcd that is to run does not start on the data dir.
    RefusingRelease("refusing-release", Member, [Warning],
        "The versions or the members in the db, or a request in the log, stop this release. Unless you name one, it is the release that wrote last. No data is lost.",
        "Start a release that the finding names as starting, or recover a new cluster for the release that you need.", [Info, Recover]),
    /// No input has an intact copy of some records or entries.
    NoIntactCopy("no-intact-copy", Cluster, [Damage, Warning],
        "The damaged copies were joined, and all lack the same part. The newest state may miss keys, have old values, or have keys that were deleted.",
        "Pass more members, backups or archives: even an old or damaged one can fill the hole. Otherwise choose between an older consistent state and the newest one with its holes.", [DiagnoseAll, Recover]),
    /// The copies do not show which record is right.
    NotSettled("not-settled", Cluster, [Damage, Warning],
        "Intact copies differ, and neither a log nor a majority of members decides. Or the only copy of a value looks overwritten. Or only a log has the value, and no log has a key's version and create revision.",
        "Pass more members. Otherwise check the named keys after the recovery. Kubernetes uses neither the version nor the create revision.", [DiagnoseAll]),
    /// The Kubernetes cluster was founded within a day of its last write.
    NewlyFounded("newly-founded", Member, [Warning],
        "etcd founds a new cluster if it starts without its data dir, and the API server fills that with its defaults. The files are intact, but have none of the earlier objects.",
        "If the cluster is new, do nothing. Otherwise let this node join the other members again, or restore a backup if there are none.", [DiagnoseAll]),
    /// One backup of a folder was taken as the input.
    BackupChosen("backup-chosen", Snapshot, [Warning, Note],
        "It is the intact backup of this cluster that reaches furthest. Later backups were compared with the result, and earlier ones were not read.",
        "To use another backup, give its path. If the finding names damaged backups, check the job that writes them.", [Verify]),
    /// The backup has encrypted objects, but not their key.
    KeyNotKept("key-not-kept", Snapshot, [Note],
        "An API server has encrypted objects, usually Secrets, with a key from a file on its node. If every control plane node is lost, nobody can read them.",
        "Save the node files with each backup, or keep the encryption configuration and the PKI in another safe place.", []),
    /// The node files of a backup are missing, damaged or unsafe.
    NodeFiles("node-files", Snapshot, [Damage, Warning],
        "The tar beside the backup cannot bring back a lost machine. This says nothing about the snapshot, which a node with its own files can still restore.",
        "Take a new backup with node files. If the tar has unsafe paths, find out who else can write there.", []),
    /// The node's CA is not known to be the one that the store names.
    NodeAuthority("node-authority", Snapshot, [Damage, Warning],
        "With another CA, the API server refuses the kubelets and the kubeconfigs of the cluster. A warning means that the store names no CA that can be read.",
        "Take the snapshot and the node files from the same cluster.", []),
    /// The node's keys are not known to open every encrypted object.
    NodeKey("node-key", Snapshot, [Damage, Warning],
        "An API server cannot list a resource if it lacks the key of one object. A warning means that a KMS has the key, which no backup contains.",
        "Put the named key back into the encryption configuration, or delete the objects that need it. Make sure that a KMS outlives the cluster.", []),
    /// A certificate among the node files has expired.
    NodeCertificate("node-certificate", Snapshot, [Warning],
        "The control plane does not work with these files until the certificate is renewed. The key of the CA can do that after a restore, too.",
        "Renew the certificates with kubeadm, and take a new backup.", []),
    /// The states of SHA-256 in the manifest are wrong.
    DigestStates("digest-states", Snapshot, [Note],
        "They only let several threads check the digest. One thread has checked it instead, so nothing is lost.",
        "Nothing needs doing. A new copy gets the right states.", [Save]),
    /// A release of etcd wrote the data that is newer than all tested ones.
    UntestedRelease("untested-release", Member, [Note],
        "The files were checked by the rules of the newest tested release. Whether the newer release starts on them is unknown, and it may store data that these rules do not cover.",
        "Start the member with its own release. Use a newer etcdsnap if there is one.", [Info]),
    /// The answer comes from what is left of a damaged input.
    Salvaged("salvaged", Member, [Damage, Warning],
        "The damage is the cause, and each warning names something that the answer may lack or have wrong. A key, object or change that is absent may still have existed. The files were not changed.",
        "Ask another member or a backup the same question. To get a cluster back, give doctor the data dirs and your backups.", [Diagnose, Verify]),
    /// The member that sent the snapshot and another member have diverged.
    SenderDiverged("sender-diverged", Snapshot, [Warning],
        "Two members have applied the same raft entries, but have different revisions. This is not lag, and it does not go away. The snapshot is intact, but it only has the right data if a quorum agrees with its member.",
        "Keep your older backups. Take a snapshot of each member, name each file after its member, and diagnose them together.", [DiagnoseAll]),
    /// etcd lost its WAL, and began a new one beside its db.
    NewWal("new-wal", Member, [Warning],
        "A sole member of etcd 3.4 does this by itself. It serves the data of the db, which can lack the last writes before the loss. The new WAL cannot replace that db, and cannot be compared with it.",
        "Take a new backup. Find out who removed the WAL.", [Save]),
}
