//! What etcdctl and etcdutl say when a backup or a restore fails. None of it is a reason to stop a
//! server.

use super::{Message, SAVE, VERIFY, WITH_BACKUP};

const RESTORE: &str = "etcdsnap restore BACKUP --data-dir NEW-DIR";
const BAD_FILE: &str = "If etcd is running, leave it running. Run `etcdsnap verify` to identify the file type and check whether etcdsnap can restore the file. If the file is damaged, copy it again or take a new backup, because --skip-hash-check does not repair anything. If the file is a member's db, run `etcdsnap doctor` on the data dir.";

/// A damaged backup. It also replaces each message about a damaged db that a tool printed.
pub const DAMAGED: Message = Message {
    id: "backup-damaged",
    text: "Error: invalid database",
    variants: &[
        "Error: file size too small",
        "Error: checksum error",
        "Error: version mismatch",
        "snapshot file integrity check failed",
        "error during bucket key iteration",
        "cannot get hash of bucket",
    ],
    cause: "etcdctl or etcdutl cannot read the specified file. The file is compressed, encrypted, truncated or damaged, or it is not a snapshot.",
    advice: BAD_FILE,
    commands: &[VERIFY],
};

pub const FILES: &[Message] = &[
    Message {
        id: "backup-no-hash",
        text: "snapshot missing hash",
        variants: &["sha256 checksum not found"],
        cause: "The file does not end with the SHA-256 checksum of a snapshot. It is truncated, compressed or inside a tar or zip file, or it is a copy of member/snap/db, which never has a checksum.",
        advice: BAD_FILE,
        commands: &[VERIFY],
    },
    Message {
        id: "backup-hash",
        text: "expected sha256",
        variants: &[],
        cause: "The file has changed since etcd sent it. The file was either damaged in transit or on disk, or opened for writing by a program.",
        advice: BAD_FILE,
        commands: &[VERIFY],
    },
    Message {
        id: "backup-empty",
        text: "seek …: invalid argument",
        variants: &["Error: write …: bad file descriptor"],
        cause: "The backup is empty or contains only a few bytes. The process that wrote or downloaded it failed.",
        advice: BAD_FILE,
        commands: &[VERIFY],
    },
    DAMAGED,
    Message {
        id: "backup-unwritable",
        text: "could not open ….part",
        variants: &[
            ".part: no space left",
            ".part: permission denied",
            ".part: read-only file system",
            ".part: input/output error",
            "could not rename ….part",
            "could not fsync snapshot",
            "save snapshot…permission denied",
            "save snapshot…no space left",
        ],
        cause: "The backup cannot be written. Its directory is missing, full, read-only or owned by another user, or the path is itself a directory. In a container, the path refers to the container's file system.",
        advice: "No backup was made, and the cluster is not affected. Save the backup to a file in a writable directory with enough free space for the entire db.",
        commands: &[SAVE],
    },
];

pub const USAGE: &[Message] = &[
    Message {
        id: "backup-endpoints",
        text: "snapshot must be requested to one selected node",
        variants: &[],
        cause: "etcdctl takes a snapshot from a single member, but --endpoints or ETCDCTL_ENDPOINTS lists several members.",
        advice: "Pass only one endpoint. A snapshot from a single member contains all keys in the cluster.",
        commands: &[SAVE],
    },
    Message {
        id: "restore-tool",
        text: "unknown flag: --data-dir",
        variants: &[
            "unknown flag: --name",
            "unknown flag: --initial-",
            "unknown flag: --skip-hash-check",
            "unknown flag: --wal-dir",
            "unknown flag: --bump-revision",
            "unknown flag: --mark-compacted",
            "snapshot - Manages etcd node snapshots",
            "etcdutl: command not found",
            "etcdutl: not found",
            "etcdutl\": executable file not found",
            "no lessor to attach lease",
        ],
        cause: "The tool is not installed, or the installed version does not support the command. Since etcd 3.6, only etcdutl provides `snapshot restore` and `snapshot status`. Old releases do not support some flags, and etcdctl 3.0 fails on keys that have leases.",
        advice: "Restore with etcdsnap, which accepts the same flags. If you only want to check the backup, use `etcdsnap verify`.",
        commands: &[RESTORE, VERIFY],
    },
    Message {
        id: "tool-api",
        text: "No help topic for 'snapshot'",
        variants: &[
            "flag provided but not defined: -cacert",
            "flag provided but not defined: -learner",
            "No help topic for",
            "unknown command \"backup\" for",
        ],
        cause: "etcdctl is using a different API version than the command requires. etcdctl 3.3 and earlier default to the v2 API, which has no support for snapshots or learners. The `backup` command exists only in the v2 API.",
        advice: "Set ETCDCTL_API=3 and use the v3 commands, such as `snapshot save`. If you use sudo, put the variable after sudo. etcdsnap can save a snapshot without this variable.",
        commands: &[SAVE],
    },
    Message {
        id: "tool-arguments",
        text: "snapshot … requires exactly one argument",
        variants: &["snapshot save expects one argument"],
        cause: "The command requires exactly one file argument but received none or more than one. Common causes are an empty variable, an extra space after `=` or after a backslash, and hyphens that turned into other characters when the command was pasted.",
        advice: "Type the command on one line, with exactly one file argument. Then verify that the backup is intact.",
        commands: &[VERIFY],
    },
    Message {
        id: "flag-and-variable",
        text: "conflicting environment variable",
        variants: &[],
        cause: "The same setting was passed both as a flag and as an environment variable. etcd and etcdctl reject this combination even if the values are identical.",
        advice: "Remove either the flag or the variable. For a systemd unit, also look for the variable in its EnvironmentFile.",
        commands: &["env | grep -o '^ETCD[^=]*'"],
    },
    Message {
        id: "restore-dir",
        text: "data-dir … not empty or could not be read",
        variants: &["data-dir \"…\" exists", "wal-dir \"…\" exists"],
        cause: "A restore does not write into a directory that already contains files. Old releases also reject an empty directory. Nothing was changed.",
        advice: "Do not delete the old data dir, because it may contain writes that are not in the backup. Run `etcdsnap doctor` to check for such writes. Restore to a new directory.",
        commands: &[WITH_BACKUP, RESTORE],
    },
    Message {
        id: "restore-bump",
        text: "--mark-compacted required",
        variants: &[],
        cause: "etcdutl accepts --bump-revision and --mark-compacted only together.",
        advice: "Pass both flags.",
        commands: &[
            "etcdsnap restore BACKUP --data-dir NEW-DIR --bump-revision 1000000000 --mark-compacted",
        ],
    },
    Message {
        id: "file-missing",
        text: "Error: open …: no such file or directory",
        variants: &[
            "Error: stat …: no such file or directory",
            "Error: open …: is a directory",
            "Error: read …: is a directory",
            ".crt: no such file",
            ".pem: no such file",
            ".key: no such file",
            ".db: no such file",
            "snapshots/…: no such file",
            "snapshot path does not exist",
        ],
        cause: "The specified backup or certificate file does not exist. A program in a container sees only the directories that are mounted into the container.",
        advice: "Pass the full path of the file. If the program runs in a container, use the path inside the container. Check a backup before you restore it.",
        commands: &["ls -ld FILE", VERIFY],
    },
    Message {
        id: "file-forbidden",
        text: "Error: open …: permission denied",
        variants: &[
            "Error: stat …: permission denied",
            "Error: mkdir …: permission denied",
            ".crt: permission denied",
            ".pem: permission denied",
            ".key: permission denied",
            ".db: permission denied",
        ],
        cause: "The user does not have permission to read a backup or a certificate, or to create the new directory. Backups and private keys are usually readable only by their owner.",
        advice: "Check the owner of the file and of each parent directory. Run the command as the owner, or transfer ownership of the file to the user who needs access.",
        commands: &["namei -l FILE"],
    },
];
