//! What etcd and etcdctl say about members and their releases.

use super::{ALL_DIRS, DOCTOR, LIST, Message};

const FOR_RELEASE: &str = "etcdsnap doctor DATA-DIR --for-etcd VERSION";
const MOVE: &str = "mv DATA-DIR DATA-DIR.old";
const ADD: &str = "etcdctl member add NAME --peer-urls=PEER-URL";
const REJOINING: &[&str] = &[LIST, "etcdctl member remove ID", MOVE, ADD];

const RELEASE: &str = "Start the etcd release that ran before. If you need the release that failed, pass it as VERSION to `etcdsnap doctor`, which prints how to convert the data for that release.";
const REPLACE: &str = "Do not restore while the other members are running, and do not just empty the data dir. Replace this member instead: remove it from the cluster, move its data dir away, add it again, and start it. `etcdsnap node rejoin` does all of this when you run it on the member's node, and `etcdsnap doctor` prints the steps.";
const OWN_ENTRY: &str = "Pass --name, --initial-advertise-peer-urls and --initial-cluster together, both to a restore and to etcd. --initial-cluster must contain an entry NAME=PEER-URL with exactly the values of the other two flags. `etcdsnap members` shows the names and URLs of the old cluster.";
const REJOIN: &str = "Stop the member that needs to rejoin the cluster. Run the following commands, with etcdctl connected to the other members. Then start the member with the settings that the last command prints. If etcd refuses a command, wait five seconds and try it again.";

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
        cause: "The db was written by a newer etcd release than the one that you are starting. A restore with etcdutl keeps this version in the db.",
        advice: RELEASE,
        commands: &[FOR_RELEASE],
    },
    Message {
        id: "v2-request",
        text: "unmarshal should never fail",
        variants: &[],
        cause: "etcd cannot decode an entry in its WAL. Usually this is etcd 3.7, and the WAL still contains requests that etcd 3.5 wrote, because no raft snapshot was taken between the two upgrades.",
        advice: RELEASE,
        commands: &[FOR_RELEASE],
    },
    Message {
        id: "v2-keys",
        text: "detected disallowed custom content in v2store",
        variants: &["illegal v2store content"],
        cause: "The member has keys of the v2 API, which etcd 3.6 no longer serves.",
        advice: "If clients still need these keys, start etcd 3.5 again. Otherwise, follow the steps that `etcdsnap doctor` prints. They export the v2 keys, and create a cluster without them.",
        commands: &[FOR_RELEASE],
    },
    Message {
        id: "v2-wal",
        text: "detected disallowed v2 WAL",
        variants: &[],
        cause: "After the last raft snapshot, the WAL contains a v2 API request, which etcd 3.6 cannot apply. This can happen even if there are no v2 keys left. The files are not damaged.",
        advice: RELEASE,
        commands: &[FOR_RELEASE],
    },
    Message {
        id: "member-unknown",
        text: "failed to update; member unknown",
        variants: &["unexpected removal of unknown…peer"],
        cause: "The db lists different members than the WAL. A restore with etcdctl 3.4 or older leaves the old members in the db, and etcd 3.6 trusts the db. etcd 3.5.0 also fails in this way on intact files, if it restarts after a member was removed.",
        advice: "Follow the steps that `etcdsnap doctor` prints. They write the same data with the correct members. VERSION is the etcd release that you want to start. If that is an early 3.5 release, first try the newest 3.5 release on the same data dir.",
        commands: &[FOR_RELEASE],
    },
    Message {
        id: "lost-promotion",
        text: "too many learner members in cluster",
        variants: &[],
        cause: "If etcd exits with this message after an upgrade to 3.6, its db still lists promoted members as learners, because etcd 3.5.0 to 3.5.19 did not store promotions there. If `member add` returns this message, it only means that you must promote another learner first.",
        advice: "Stop the member. Use the following commands to write a repaired data dir and to put it in place of the old one. Then start etcd.",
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
        cause: "The member has fewer raft entries than it had already acknowledged to the leader. Its data dir is an older copy or was emptied, or the disk lost writes.",
        advice: REPLACE,
        commands: &[DOCTOR],
    },
    Message {
        id: "bootstrapped",
        text: "has already been bootstrapped",
        variants: &[],
        cause: "The data dir is empty, but the cluster knows that this member has run before. If the only problem is that its volume is not mounted or that its path has changed, fix that instead of following the steps below.",
        advice: REJOIN,
        commands: REJOINING,
    },
    Message {
        id: "other-cluster",
        text: "cluster ID mismatch",
        variants: &[],
        cause: "Members of different clusters are talking to each other. One member was restored on its own or bootstrapped a new cluster on an empty data dir, or the members were restored with different tokens or member lists. Each of the clusters logs this message, and each may have writes that the others do not.",
        advice: "Keep every data dir, and run `etcdsnap doctor` on a copy of each. If a quorum still serves the correct data, only the member that differs has to rejoin, for example with `etcdsnap node rejoin`. If no member responds, `etcdsnap doctor` prints how to recover a single cluster.",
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
        cause: "The members have different data at the same revision. The member that reports this may be the one with the correct data.",
        advice: "Run `etcdsnap doctor` on a copy of the data dir of every member. It finds the member with the wrong data, and prints how to repair or replace it. Afterwards, disarm the CORRUPT alarm if it is active.",
        commands: &[ALL_DIRS],
    },
    Message {
        id: "not-added",
        text: "member count is unequal",
        variants: &["error validating peerURLs", "unmatched member while checking PeerURLs"],
        cause: "A new member is trying to join, but its --initial-cluster differs from the member list of the cluster. Usually the member has not been added to the cluster yet.",
        advice: "If the member is not in the member list, add it. Then start it with an --initial-cluster that contains exactly the members in that list.",
        commands: &[LIST, ADD],
    },
    Message {
        id: "no-peers",
        text: "cannot fetch cluster info from peer urls",
        variants: &["could not retrieve cluster information from the given"],
        cause: "The data dir is empty, so etcd is trying to join a cluster, but no other member responds. The other members are down, or their peer URLs or certificates are wrong.",
        advice: "Bring the other members back first. `etcdsnap doctor` shows how to do that. Do not change --initial-cluster-state to `new`, because that bootstraps an empty cluster.",
        commands: &["etcdsnap doctor OTHER-DATA-DIRS"],
    },
    Message {
        id: "name-unlisted",
        text: "couldn't find local name",
        variants: &[],
        cause: "--initial-cluster has no entry for the member name in --name. If you do not pass --name, the name is `default`.",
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
        cause: "The entry for this member in --initial-cluster differs from --initial-advertise-peer-urls, its host name does not resolve, or two entries have the same URL.",
        advice: OWN_ENTRY,
        commands: &["etcdsnap members BACKUP"],
    },
    Message {
        id: "no-voters",
        text: "removed all voters",
        variants: &[],
        cause: "An entry in the WAL removes the last voting member that this member knows of. Either the only voting member was removed, or a forced start or a restore left a wrong member list.",
        advice: "The keys are not affected. Keep the data dir, and restore from it to a new data dir, with the name and the URLs that the member should have.",
        commands: &["etcdsnap restore DATA-DIR --data-dir NEW-DIR"],
    },
];

/// A running cluster refuses a request.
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
        cause: "The cluster already lists this member. An earlier attempt added it, or the node was reinstalled and its old member was never removed.",
        advice: "If the member list shows the member as unstarted, you only need to start it. If its data is gone, remove the old member before you add the new one.",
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
        cause: "etcd refuses a membership change that could make the cluster lose quorum. A member is down, was added but never started, or has been connected for less than five seconds.",
        advice: "Remove a dead member before you add its replacement, and change only one member at a time. Do not disable --strict-reconfig-check.",
        commands: &[LIST],
    },
    Message {
        id: "learner-behind",
        text: "can only promote a learner member",
        variants: &[],
        cause: "The learner has not started or has not caught up yet, or it is already a voting member.",
        advice: "Try the promotion again when the learner is running. If the learner never catches up, check that the leader can reach its peer URL.",
        commands: &[LIST],
    },
    Message {
        id: "learner-asked",
        text: "rpc not supported for learner",
        variants: &[],
        cause: "The endpoint is a learner, and a learner does not accept writes or membership changes.",
        advice: "Send the request to a voting member. Once the learner has caught up, promote it through a voting member.",
        commands: &[LIST],
    },
];
