//! What etcd says about a damaged db, WAL or snapfile.

use super::{DOCTOR, Message, VERIFY, WITH_BACKUP};

const DAMAGED: &str = "Prevent this etcd from restarting, and do not remove any files. Run `etcdsnap doctor` on the data dir, together with your newest backup if you have one. If the other members are still running, doctor prints instructions for replacing this member. Otherwise, it prints recovery instructions.";
const DAMAGED_DB: &str = "If etcd exited with this message, prevent it from restarting, and do not remove any files. Run `etcdsnap doctor` on the data dir, together with your newest backup if you have one. The command prints instructions for replacing or recovering the member. If a tool printed this message about a backup, leave etcd as it is and just run `etcdsnap verify`.";

/// A panic of Go's runtime, which does not count if its stack trace lacks bbolt.
pub const INDEX_PANIC: Message = Message {
    id: "page-index",
    text: "runtime error: index out of range",
    variants: &["runtime error: slice bounds out of range"],
    cause: "If the stack trace below this line mentions bbolt, a db page contains an invalid count, length or page number because the disk corrupted or lost data. Any other stack trace indicates a bug in the program that crashed and is not evidence of file damage.",
    advice: DAMAGED_DB,
    commands: &[WITH_BACKUP, VERIFY],
};

/// Messages about a damaged db. A tool prints the same words about a backup.
pub const DB: &[Message] = &[
    Message {
        id: "page-tree",
        text: "failed to get all reachable pages",
        variants: &[
            "above high water mark",
            "circular dependency occurred",
            "page …: multiple references",
            "page …: unreachable unfreed",
            "page …: reachable freed",
        ],
        cause: "The db's page tree is damaged. The disk lost or reordered writes, or the db was copied while etcd was running.",
        advice: DAMAGED_DB,
        commands: &[WITH_BACKUP, VERIFY],
    },
    Message {
        id: "page-header",
        text: "Page expected to be",
        variants: &[
            "invalid page type",
            "page…has unexpected type/flags",
            "panic: page…already freed",
            "invalid freelist page",
            "cannot free page 0 or 1",
            "page …: already freed",
            "zero-length inode key",
            "put: zero-length",
        ],
        cause: "A db page contains zeros or other unexpected content. The disk lost a write, or the db was copied while etcd was running.",
        advice: DAMAGED_DB,
        commands: &[WITH_BACKUP, VERIFY],
    },
    INDEX_PANIC,
    Message {
        id: "db-header",
        text: "invalid database",
        variants: &["open database…version mismatch"],
        cause: "The first two pages of the db were overwritten, or the file is not a db. For example, the db may have been replaced with a compressed backup.",
        advice: DAMAGED_DB,
        commands: &[WITH_BACKUP, VERIFY],
    },
    Message {
        id: "db-checksum",
        text: "open database…checksum error",
        variants: &[],
        cause: "Both meta pages of the db are damaged. The records in the db may still be intact.",
        advice: DAMAGED_DB,
        commands: &[WITH_BACKUP, VERIFY],
    },
    Message {
        id: "db-too-small",
        text: "file size too small",
        variants: &[],
        cause: "The db file is too short to contain the first two pages. A copy was interrupted, or the disk was full.",
        advice: DAMAGED_DB,
        commands: &[WITH_BACKUP, VERIFY],
    },
    Message {
        id: "db-cut",
        text: "SIGBUS",
        variants: &["unexpected fault address"],
        cause: "etcd could not read a page from the db file. Either the file is truncated, or the disk cannot read it. Check the kernel log for disk errors.",
        advice: DAMAGED_DB,
        commands: &[WITH_BACKUP, VERIFY],
    },
    Message {
        id: "member-record",
        text: "couldn't read members from backend",
        variants: &["failed to unmarshal member"],
        cause: "A member record in the db is damaged.",
        advice: DAMAGED_DB,
        commands: &[WITH_BACKUP, VERIFY],
    },
    Message {
        id: "db-history",
        text: "range failed to find revision pair",
        variants: &[
            "range cannot find rev",
            "unexpected smaller revision",
            "unexpected empty keyIndex",
            "failed to find a bucket",
            "bucket key does not exist",
            "failed to unmarshal lease",
        ],
        cause: "A record or a bucket in the db is missing, unreadable or out of order. The disk corrupted or lost a page, or another program wrote to the file.",
        advice: DAMAGED_DB,
        commands: &[WITH_BACKUP, VERIFY],
    },
];

pub const LOG: &[Message] = &[
    Message {
        id: "db-behind-snapshot",
        text: "snapshot file doesn't exist",
        variants: &[
            "failed to recover v3 backend from snapshot",
            "failed to find database snapshot file",
            "failed to find [SNAPSHOT-INDEX].snap.db",
            "database file…does not match with snapshot",
            "database file…of the backend is missing",
            "recovering backend from snapshot error",
            "failed to open snapshot backend",
        ],
        cause: "The db is missing, or it is older than the newest raft snapshot. The disk lost writes in a power failure, or someone removed or replaced the db. The word \"snapshot\" in this message does not refer to a backup.",
        advice: DAMAGED,
        commands: &[WITH_BACKUP],
    },
    Message {
        id: "snapfile",
        text: "failed to read a snap file",
        variants: &[
            "snap: crc mismatch",
            "snap: empty snapshot",
            "corrupted snapshot file",
            "failed to read empty snapshot",
            "snap file is corrupt",
            "failed to unmarshal snappb",
            "failed to unmarshal raftpb.Snapshot",
            "failed to recover from snapshot",
        ],
        cause: "A raft snapshot (`.snap` file) in member/snap is empty or damaged, usually after a power failure or a full disk. This message does not refer to a backup.",
        advice: "etcd renames the damaged file and tries an older one. If etcd does not start, do not remove any files. Run `etcdsnap doctor`. The keys are stored in the db and the WAL.",
        commands: &[DOCTOR],
    },
    Message {
        id: "wal-checksum",
        text: "crc mismatch",
        variants: &["wal: conflicting metadata"],
        cause: "A WAL record does not match its checksum. The disk corrupted or lost data, or the WAL segments come from different members.",
        advice: DAMAGED,
        commands: &[WITH_BACKUP],
    },
    Message {
        id: "wal-length",
        text: "max entry size limit exceeded",
        variants: &[],
        cause: "The length field of a WAL record is damaged. etcd 3.4 also prints this message for an intact record of 10 MiB or more.",
        advice: DAMAGED,
        commands: &[WITH_BACKUP],
    },
    Message {
        id: "wal-empty",
        text: "cannot use none as id",
        variants: &[],
        cause: "The beginning of the WAL, which contains the member ID, is empty or damaged.",
        advice: DAMAGED,
        commands: &[WITH_BACKUP],
    },
    Message {
        id: "wal-segment",
        text: "wal: file not found",
        variants: &[
            "wal: snapshot not found",
            "wal: snapshot mismatch",
            "wal: slice bounds out of range",
            "state.commit … is out of range",
            "applied(…) is out of range",
            "missing log entry [last",
            "not increase continuously",
            "need non-empty snapshot",
        ],
        cause: "The WAL does not continue from the newest raft snapshot. WAL segments or raft snapshots were removed, often to free disk space, or a restore left an old WAL dir in place.",
        advice: DAMAGED,
        commands: &[WITH_BACKUP],
    },
    Message {
        id: "files-gone",
        text: "member/…no such file or directory",
        variants: &["failed to purge…no such file or directory"],
        cause: "A file or directory in the data dir is missing. If etcd was running at the time, the data dir was moved, deleted or unmounted while etcd was using it.",
        advice: "If etcd still responds, take a backup immediately, because the running process may hold the only copy of the db. Then run `etcdsnap doctor` on the remaining files.",
        commands: &[WITH_BACKUP],
    },
];

/// Messages about a record that cannot be decoded. A tool prints the same words about a backup, and
/// an API server about an object.
pub const RECORDS: &[Message] = &[Message {
    id: "wal-record",
    text: "proto: wrong wireType",
    variants: &[
        "proto:…illegal tag",
        "proto: illegal wireType",
        "cannot parse invalid wire-format data",
        "proto:…wiretype end group",
        "proto: negative length",
        "proto: integer overflow",
        "failed to unmarshal mvccpb.KeyValue",
        "cannot unmarshal event",
        "read WAL…cannot be repaired",
        "failed to repair WAL",
        "unexpected block type",
        "etcdmain…unexpected EOF",
    ],
    cause: "If etcd exits with this message during startup, a record in its WAL or db cannot be decoded. The disk corrupted or lost data.",
    advice: DAMAGED,
    commands: &[WITH_BACKUP],
}];

/// The end of a crash, which usually follows a line with the reason.
pub const END_OF_CRASH: &[Message] = &[Message {
    id: "db-crash",
    text: "failed to open database",
    variants: &[
        "cannot open database at",
        "bolt.Open(",
        "bolt.(*DB).freepages",
        "bolt.(*DB).page(",
        "bolt.(*freelist).",
    ],
    cause: "etcd or one of its tools crashed while reading the db, but etcdsnap cannot determine the cause from this message. Usually the file is damaged. The preceding log lines may contain more details.",
    advice: DAMAGED_DB,
    commands: &[WITH_BACKUP, VERIFY],
}];
