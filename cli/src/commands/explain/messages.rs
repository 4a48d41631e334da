//! The messages of etcd about storage and membership. `docs/etcd-messages.md` is generated from this table, and the tests
//! `troubles::` make a real server print each message and follow its advice.

use serde::Serialize;

/// A message, and what to do about it.
#[derive(Serialize)]
pub struct Message {
    /// A stable name for scripts.
    pub id: &'static str,
    /// What etcd prints; `…` stands for any text.
    pub text: &'static str,
    /// Other words for the same trouble.
    pub variants: &'static [&'static str],
    pub cause: &'static str,
    pub advice: &'static str,
    /// The user fills in the words in capitals.
    pub commands: &'static [&'static str],
}

pub const DOCTOR: &str = "etcdsnap doctor DATA-DIR";
const WITH_BACKUP: &str = "etcdsnap doctor DATA-DIR BACKUP";
const FOR_RELEASE: &str = "etcdsnap doctor DATA-DIR --for-etcd VERSION";
const LIST: &str = "etcdctl member list";
const MOVE: &str = "mv DATA-DIR DATA-DIR.old";
const ADD: &str = "etcdctl member add NAME --peer-urls=PEER-URL";
const REJOINING: &[&str] = &[LIST, "etcdctl member remove ID", MOVE, ADD];

const DAMAGED: &str = "Stop this etcd, and remove no file. Run doctor, with your newest backup if you have one. It prints how to \
                       replace the member if the others still run, and otherwise how to recover.";
const RELEASE: &str = "Start the release that ran before. To run this one, give it as VERSION: doctor prints how to write the data for it.";
const REPLACE: &str = "Do not restore while the other members run. doctor prints the steps that replace this one: remove it, move its \
                       data dir away, add it, start it and promote it.";
const REJOIN: &str = "Stop the member that is to join the others, and direct etcdctl at them. After these commands, start it with the \
                      settings that the last one prints. If etcd refuses a command, repeat it after five seconds.";

/// A line counts for the first message that it has, so causes come before what they lead to.
pub const ALL: &[Message] = &[
    Message {
        id: "disk-full",
        text: "no space left on device",
        variants: &[],
        cause: "The file system of the data dir or the WAL is full. etcd needs 64 MB for each new segment of its log, and room for a second db while it defragments.",
        advice: "Free space or enlarge the volume, and start etcd again. Remove no file of the data dir, except leftovers that doctor names.",
        commands: &["df -h DATA-DIR", DOCTOR],
    },
    Message {
        id: "no-permission",
        text: "member/…permission denied",
        variants: &[
            "cannot access data directory…permission denied",
            "error listing data dir…permission denied",
            "member: permission denied",
        ],
        cause: "The user that runs etcd may not open its files. Usually root has restored or copied them.",
        advice: "Give the files to that user, and start etcd again. If they are already that user's, look at the SELinux labels.",
        commands: &["chown -R USER DATA-DIR", "chmod -R u+rwX DATA-DIR"],
    },
    Message {
        id: "db-locked",
        text: "db file is flocked by another process",
        variants: &["another etcd process is using", "file already locked"],
        cause: "Another process has the files open: a second etcd, or a tool such as bbolt. etcd also says this if a large db takes more than ten seconds to open.",
        advice: "doctor names a tool that holds the lock, and lslocks every process. Let it finish, or end it; etcd then goes on. If only this etcd holds the lock, wait.",
        commands: &[DOCTOR, "lslocks --notruncate"],
    },
    Message {
        id: "quota",
        text: "database space exceeded",
        variants: &["alarm:NOSPACE", "alarm NOSPACE", "\"alarm\":\"NOSPACE\""],
        cause: "The db has reached its quota, usually with history that nobody compacted. The alarm NOSPACE makes the cluster refuse writes. No data is lost.",
        advice: "Leave the members running. doctor prints the commands that compact, defragment and disarm, with the addresses of your members.",
        commands: &[DOCTOR],
    },
    Message {
        id: "db-behind-snapshot",
        text: "snapshot file doesn't exist",
        variants: &[
            "failed to recover v3 backend from snapshot",
            "failed to find database snapshot file",
            "failed to find [SNAPSHOT-INDEX].snap.db",
            "database file…does not match with snapshot",
            "database file…of the backend is missing",
        ],
        cause: "The db is missing, or older than the newest raft snapshot. The disk lost writes in a power cut, or somebody removed or replaced the db. No backup file is meant.",
        advice: DAMAGED,
        commands: &[WITH_BACKUP],
    },
    Message {
        id: "page-tree",
        text: "failed to get all reachable pages",
        variants: &[],
        cause: "The tree of pages in the db is damaged. The disk lost or reordered writes, or the db was copied while etcd ran.",
        advice: DAMAGED,
        commands: &[WITH_BACKUP],
    },
    Message {
        id: "page-header",
        text: "Page expected to be",
        variants: &[
            "invalid page type",
            "page…has unexpected type/flags",
            "panic: page…already freed",
            "invalid freelist page",
        ],
        cause: "A page of the db has zeros or other content than the tree expects. The disk lost a write, or the db was copied while etcd ran.",
        advice: DAMAGED,
        commands: &[WITH_BACKUP],
    },
    Message {
        id: "db-header",
        text: "invalid database",
        variants: &[],
        cause: "The first two pages of the db are overwritten, or the file is no db, such as a compressed backup that was copied into its place.",
        advice: DAMAGED,
        commands: &[WITH_BACKUP],
    },
    Message {
        id: "db-checksum",
        text: "open database…checksum error",
        variants: &[],
        cause: "Both meta pages of the db are damaged. The records may be intact.",
        advice: DAMAGED,
        commands: &[WITH_BACKUP],
    },
    Message {
        id: "db-too-small",
        text: "file size too small",
        variants: &[],
        cause: "The db ends within its first two pages. A copy was interrupted, or the disk was full.",
        advice: DAMAGED,
        commands: &[WITH_BACKUP],
    },
    Message {
        id: "db-cut",
        text: "SIGBUS",
        variants: &[],
        cause: "etcd read a page that the db file does not have: the file is cut short, or the disk cannot read it. The kernel's log shows a failing disk.",
        advice: DAMAGED,
        commands: &[WITH_BACKUP],
    },
    Message {
        id: "member-record",
        text: "couldn't read members from backend",
        variants: &[],
        cause: "The record of a member in the db is damaged.",
        advice: DAMAGED,
        commands: &[WITH_BACKUP],
    },
    Message {
        id: "wal-checksum",
        text: "crc mismatch",
        variants: &[],
        cause: "A record of the WAL does not match its checksum. The disk changed or lost bytes, or the segments come from different members.",
        advice: DAMAGED,
        commands: &[WITH_BACKUP],
    },
    Message {
        id: "wal-length",
        text: "max entry size limit exceeded",
        variants: &[],
        cause: "The length of a record in the WAL is damaged. etcd 3.4 also says this about an intact record of 10 MiB or more.",
        advice: DAMAGED,
        commands: &[WITH_BACKUP],
    },
    Message {
        id: "wal-empty",
        text: "cannot use none as id",
        variants: &[],
        cause: "The beginning of the WAL, which names the member, is empty or damaged.",
        advice: DAMAGED,
        commands: &[WITH_BACKUP],
    },
    Message {
        id: "wal-segment",
        text: "wal: file not found",
        variants: &["wal: snapshot not found"],
        cause: "No segment of the WAL continues the newest raft snapshot. Segments or snapfiles were removed, often to free space.",
        advice: DAMAGED,
        commands: &[WITH_BACKUP],
    },
    Message {
        id: "downgrade",
        text: "invalid downgrade",
        variants: &["cluster cannot be downgraded"],
        cause: "The cluster has already run a later release than this etcd.",
        advice: RELEASE,
        commands: &[FOR_RELEASE],
    },
    Message {
        id: "storage-version",
        text: "version \"3.…\" is not supported",
        variants: &[],
        cause: "A later release than this etcd wrote the db. A restore by etcdutl keeps that mark.",
        advice: RELEASE,
        commands: &[FOR_RELEASE],
    },
    Message {
        id: "v2-request",
        text: "unmarshal should never fail",
        variants: &[],
        cause: "etcd cannot decode an entry of its log. Usually this is 3.7, and the log still has requests that 3.5 wrote, because no raft snapshot was taken between the two upgrades.",
        advice: RELEASE,
        commands: &[FOR_RELEASE],
    },
    Message {
        id: "v2-keys",
        text: "detected disallowed custom content in v2store",
        variants: &["illegal v2store content"],
        cause: "The member has keys of the v2 API, which etcd 3.6 no longer serves.",
        advice: "Start 3.5 again if clients need these keys. Otherwise follow doctor: it exports them, and writes a cluster without them.",
        commands: &[FOR_RELEASE],
    },
    Message {
        id: "member-unknown",
        text: "failed to update; member unknown",
        variants: &[],
        cause: "The db lists other members than the log. A restore by etcdctl 3.4 or older leaves the old ones there, and etcd 3.6 believes the db.",
        advice: "Follow doctor: it writes the same data with the right members. VERSION is the release that you start.",
        commands: &[FOR_RELEASE],
    },
    Message {
        id: "lost-promotion",
        text: "too many learner members in cluster",
        variants: &[],
        cause: "If etcd ends with this after an upgrade to 3.6, its db lacks promotions, which 3.5.0 to 3.5.19 did not store. As an answer to `member add`, it only means that another learner must be promoted first.",
        advice: "Stop the member, write a repaired data dir, put it in place of the old one, and start etcd.",
        commands: &[
            "etcdsnap repair-membership DATA-DIR DATA-DIR.new",
            MOVE,
            "mv DATA-DIR.new DATA-DIR",
        ],
    },
    Message {
        id: "removed",
        text: "permanently removed from the cluster",
        variants: &[
            "the member has been permanently removed",
            "data-dir used by this member must be removed",
        ],
        cause: "The member was removed, and its id can never return. The others went on without it.",
        advice: REPLACE,
        commands: &[DOCTOR],
    },
    Message {
        id: "log-behind",
        text: "tocommit…is out of range",
        variants: &["Was the raft log corrupted, truncated, or lost"],
        cause: "The member has fewer entries than it once confirmed to the leader. Its data dir is an older copy or was emptied, or the disk lost writes.",
        advice: REPLACE,
        commands: &[DOCTOR],
    },
    Message {
        id: "bootstrapped",
        text: "has already been bootstrapped",
        variants: &[],
        cause: "The data dir is empty, but the cluster knows that this member has run before. If its volume is only not mounted, or its path has changed, mend that instead.",
        advice: REJOIN,
        commands: REJOINING,
    },
    Message {
        id: "other-cluster",
        text: "cluster ID mismatch",
        variants: &[],
        cause: "Members of two clusters talk to each other. One was restored alone, or founded a new cluster on an empty data dir. Both sides log this. Clients may have written to both, so keep the data dir of the one that you give up.",
        advice: REJOIN,
        commands: REJOINING,
    },
    Message {
        id: "contents-differ",
        text: "found data inconsistency with peers",
        variants: &["etcdserver: corrupt cluster", "alarm:CORRUPT"],
        cause: "Members have different contents at the same revision. The one that reports it may be the right one.",
        advice: "Give doctor a copy of the data dir of every member. It finds the wrong one, and prints how to mend or replace it. Afterwards, disarm the alarm CORRUPT if it is active.",
        commands: &["etcdsnap doctor DATA-DIR OTHER-DATA-DIRS"],
    },
    Message {
        id: "not-added",
        text: "member count is unequal",
        variants: &["error validating peerURLs"],
        cause: "A new member wants to join, but its --initial-cluster is not the list that the cluster has. Usually nobody has added it.",
        advice: "Add the member if the list lacks it. Start it with exactly the members of that list in --initial-cluster.",
        commands: &[LIST, ADD],
    },
    Message {
        id: "no-peers",
        text: "cannot fetch cluster info from peer urls",
        variants: &[],
        cause: "The data dir is empty, so etcd wants to join, and no other member answers. They are down, or their peer URLs or certificates are wrong.",
        advice: "Bring the other members back first; doctor says how. Do not change --initial-cluster-state to new: that founds an empty cluster.",
        commands: &["etcdsnap doctor OTHER-DATA-DIRS"],
    },
    Message {
        id: "wal-record",
        text: "proto: wrong wireType",
        variants: &[
            "proto:…illegal tag",
            "proto: illegal wireType",
            "cannot parse invalid wire-format data",
        ],
        cause: "If etcd ends with this while it starts, a record in its WAL or db cannot be decoded. The disk changed or lost bytes.",
        advice: DAMAGED,
        commands: &[WITH_BACKUP],
    },
];
