//! What etcd and etcdctl say about members and their releases.

use super::{ALL_DIRS, DOCTOR, LIST, Message};

const FOR_RELEASE: &str = "etcdsnap doctor DATA-DIR --for-etcd VERSION";
const MOVE: &str = "mv DATA-DIR DATA-DIR.old";
const ADD: &str = "etcdctl member add NAME --peer-urls=PEER-URL";
const REJOINING: &[&str] = &[LIST, "etcdctl member remove ID", MOVE, ADD];

const RELEASE: &str = "Start the etcd release that you were running before. If you need to run the release that failed to start, replace VERSION in the `etcdsnap doctor` command with that release number. The command prints instructions for converting the data.";
const REPLACE: &str = "Do not restore while the other members are running, and do not just empty the data dir. Replace this member instead: remove it from the cluster, move its data dir away, add it again, and start it. To do this automatically, run `etcdsnap node rejoin` on the member's node. `etcdsnap doctor` prints the manual steps.";
const OWN_ENTRY: &str = "Specify --name, --initial-advertise-peer-urls and --initial-cluster together, both when restoring and when starting etcd. --initial-cluster must contain a NAME=PEER-URL entry that exactly matches the other two flags. `etcdsnap members` shows the names and URLs of the old cluster.";
const REJOIN: &str = "Stop the member that needs to rejoin the cluster. Run the following commands, with etcdctl connected to the other members. Then start the member with the settings printed by the last command. If etcd rejects a command, wait five seconds and try again.";

pub const RELEASES: &[Message] = &[
    Message {
        id: "downgrade",
        text: "invalid downgrade",
        variants: &["cluster cannot be downgraded", "incompatible with current running cluster"],
        cause: "The cluster has already run a newer etcd release than the one that you are starting.",
        advice: RELEASE,
        commands: &[FOR_RELEASE],
    },
    Message {
        id: "storage-version",
        text: "version \"3.…\" is not supported",
        variants: &[],
        cause: "The db was written by a newer etcd release than the one that you are starting. Restoring with etcdutl does not change the version recorded in the db.",
        advice: RELEASE,
        commands: &[FOR_RELEASE],
    },
    Message {
        id: "v2-request",
        text: "unmarshal should never fail",
        variants: &[],
        cause: "etcd cannot decode an entry in its WAL. This usually happens in etcd 3.7.0 to 3.7.3 when the WAL still contains etcd 3.5 requests, because no raft snapshot was taken between the two upgrades. etcd 3.7.4 and later skip these requests.",
        advice: RELEASE,
        commands: &[FOR_RELEASE],
    },
    Message {
        id: "v2-keys",
        text: "detected disallowed custom content in v2store",
        variants: &["illegal v2store content"],
        cause: "The member contains v2 API keys, which etcd 3.6 no longer serves.",
        advice: "If clients still need the v2 keys, start etcd 3.5 again. Otherwise, follow the steps from `etcdsnap doctor` to export the v2 keys and create a cluster without them.",
        commands: &[FOR_RELEASE],
    },
    Message {
        id: "v2-wal",
        text: "detected disallowed v2 WAL",
        variants: &[],
        cause: "etcd 3.6 cannot apply a v2 API request that was written to the WAL after the last raft snapshot. This can happen even if there are no v2 keys left. The files are not damaged.",
        advice: RELEASE,
        commands: &[FOR_RELEASE],
    },
    Message {
        id: "member-unknown",
        text: "failed to update; member unknown",
        variants: &["unexpected removal of unknown…peer"],
        cause: "The member list in the db does not match the WAL. A restore with etcdctl 3.4 or older leaves the old members in the db, and etcd 3.6 trusts the db. etcd 3.5.0 also fails with this error on intact files if it restarts after a member was removed.",
        advice: "Follow the steps from `etcdsnap doctor` to rewrite the data with the correct member list. VERSION is the etcd release that you want to start. If VERSION is an early 3.5 release, first try the newest 3.5 release on the same data dir.",
        commands: &[FOR_RELEASE],
    },
    Message {
        id: "lost-promotion",
        text: "too many learner members in cluster",
        variants: &[],
        cause: "If etcd exits with this message after an upgrade to 3.6, its db still lists promoted members as learners, because etcd 3.5.0 to 3.5.19 did not record promotions in the db. If `member add` returns this message, the cluster has reached its learner limit, and you only need to promote an existing learner first.",
        advice: "Stop the member. Run the following commands to write a repaired data dir and put it in place of the old one. Then start etcd.",
        commands: &[
            "etcdsnap repair-membership DATA-DIR DATA-DIR.new",
            MOVE,
            "mv DATA-DIR.new DATA-DIR",
        ],
    },
];

pub const MEMBERS: &[Message] = &[
    Message {
        id: "removed",
        text: "permanently removed from the cluster",
        variants: &[
            "the member has been permanently removed",
            "data-dir used by this member must be removed",
            "rejected…from removed member",
            "rejected…stream from…it was removed",
        ],
        cause: "The member was removed from the cluster, and its ID can never be used again. The other members continued without it.",
        advice: REPLACE,
        commands: &[DOCTOR],
    },
    Message {
        id: "log-behind",
        text: "tocommit…is out of range",
        variants: &["Was the raft log corrupted, truncated, or lost"],
        cause: "The member has fewer raft entries than it previously acknowledged to the leader. Its data dir is an older copy or was emptied, or the disk lost writes.",
        advice: REPLACE,
        commands: &[DOCTOR],
    },
    Message {
        id: "bootstrapped",
        text: "has already been bootstrapped",
        variants: &[],
        cause: "The data dir is empty, but the cluster's records show that this member has been started before. If the only problem is that the volume is not mounted or that the path has changed, fix that instead of following the steps below.",
        advice: REJOIN,
        commands: REJOINING,
    },
    Message {
        id: "other-cluster",
        text: "cluster ID mismatch",
        variants: &[],
        cause: "Members of different clusters are connecting to each other. One member was restored on its own or bootstrapped a new cluster on an empty data dir, or the members were restored with different tokens or member lists. Each cluster logs this message and may contain writes that are missing from the other clusters.",
        advice: "Keep every data dir, and run `etcdsnap doctor` on a copy of each. If a quorum still serves the correct data, only the mismatched member has to rejoin, for example with `etcdsnap node rejoin`. If no member responds, `etcdsnap doctor` prints instructions for recovering a single cluster.",
        commands: &[ALL_DIRS],
    },
    Message {
        id: "contents-differ",
        text: "found data inconsistency with peers",
        variants: &[
            "etcdserver: corrupt cluster",
            "alarm:CORRUPT",
            "\"alarm\":\"CORRUPT\"",
            "found different hash values",
        ],
        cause: "The members have different data at the same revision. The member that reports the mismatch may be the one with the correct data.",
        advice: "Run `etcdsnap doctor` on a copy of every member's data dir. The command identifies the member with incorrect data and prints repair or replacement instructions. Afterwards, disarm the CORRUPT alarm if it is active.",
        commands: &[ALL_DIRS],
    },
    Message {
        id: "not-added",
        text: "member count is unequal",
        variants: &["error validating peerURLs", "unmatched member while checking PeerURLs"],
        cause: "A new member is trying to join, but its --initial-cluster does not match the cluster's member list. Usually the member has not been added to the cluster yet.",
        advice: "If the member is not in the member list, add it. Then start the member with an --initial-cluster value that exactly matches the list.",
        commands: &[LIST, ADD],
    },
    Message {
        id: "no-peers",
        text: "cannot fetch cluster info from peer urls",
        variants: &["could not retrieve cluster information from the given"],
        cause: "The data dir is empty, so etcd is trying to join a cluster, but no other member responds. The other members are down, or their peer URLs or certificates are wrong.",
        advice: "Bring the other members back online first (run `etcdsnap doctor` for instructions). Do not change --initial-cluster-state to `new`, because that bootstraps an empty cluster.",
        commands: &["etcdsnap doctor OTHER-DATA-DIRS"],
    },
    Message {
        id: "name-unlisted",
        text: "couldn't find local name",
        variants: &[],
        cause: "--initial-cluster has no entry for the member name in --name. If --name is omitted, the name is `default`.",
        advice: OWN_ENTRY,
        commands: &["etcdsnap members BACKUP"],
    },
    Message {
        id: "peer-url-unlisted",
        text: "but missing from --initial-",
        variants: &[
            "--initial-cluster must include",
            "to match --initial-cluster",
            "has duplicate url",
            "has different advertised URLs",
            "member exists with identical ID",
        ],
        cause: "This member's --initial-cluster entry does not match --initial-advertise-peer-urls, the host name does not resolve, or two entries have the same URL.",
        advice: OWN_ENTRY,
        commands: &["etcdsnap members BACKUP"],
    },
    Message {
        id: "no-voters",
        text: "removed all voters",
        variants: &[],
        cause: "A WAL entry removes the last known voting member. Either the only voting member was removed, or the member list became incorrect after a restore or after etcd was started with --force-new-cluster.",
        advice: "The keys are not affected. Keep the old data dir and restore it to a new directory, specifying the correct member name and URLs.",
        commands: &["etcdsnap restore DATA-DIR --data-dir NEW-DIR"],
    },
];

/// Messages with which a running cluster refuses a request.
pub const REFUSALS: &[Message] = &[
    Message {
        id: "peer-url-taken",
        text: "Peer URLs already exists",
        variants: &[
            "peerURL exists",
            "member ID already exist",
            "membership: ID exists",
            "duplicate node name found",
        ],
        cause: "The cluster already lists this member. Either the member was added by an earlier attempt, or the node was reinstalled and its old member was never removed.",
        advice: "If the member is listed as unstarted, you only need to start it. If the member's data is lost, remove the old member before adding the new one.",
        commands: &[LIST],
    },
    Message {
        id: "member-not-found",
        text: "member not found",
        variants: &[
            "membership: ID not found",
            "membership: ID removed",
            "bad member ID arg",
            "No such member",
        ],
        cause: "The cluster has no member with this ID. The member was already removed, a restore has changed the IDs, or you passed an empty argument or a name instead of an ID.",
        advice: "Use the ID from the first column of the member list.",
        commands: &[LIST],
    },
    Message {
        id: "change-refused",
        text: "re-configuration failed due to not enough started members",
        variants: &[
            "etcdserver: unhealthy cluster",
            "rejecting member add",
            "rejecting member remove",
            "not healthy for reconfigure",
        ],
        cause: "etcd rejects membership changes that could cause the cluster to lose quorum. A member is down, was added but never started, or has been connected for less than five seconds.",
        advice: "Remove a dead member before you add its replacement, and change only one member at a time. Do not disable --strict-reconfig-check.",
        commands: &[LIST],
    },
    Message {
        id: "learner-behind",
        text: "can only promote a learner member",
        variants: &[],
        cause: "The learner has not started or has not caught up yet, or it is already a voting member.",
        advice: "Retry the promotion once the learner is running. If the learner never catches up, check that the leader can reach the learner's peer URL.",
        commands: &[LIST],
    },
    Message {
        id: "learner-asked",
        text: "rpc not supported for learner",
        variants: &[],
        cause: "The endpoint is a learner. Learners do not accept writes or membership changes.",
        advice: "Send the request to a voting member. Once the learner has caught up, promote it through a voting member.",
        commands: &[LIST],
    },
];
