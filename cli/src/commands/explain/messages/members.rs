//! What etcd and etcdctl say about members and their releases.

use super::{ALL_DIRS, DOCTOR, LIST, Message};

const FOR_RELEASE: &str = "etcdsnap doctor DATA-DIR --for-etcd VERSION";
const MOVE: &str = "mv DATA-DIR DATA-DIR.old";
const ADD: &str = "etcdctl member add NAME --peer-urls=PEER-URL";
const REJOINING: &[&str] = &[LIST, "etcdctl member remove ID", MOVE, ADD];

const RELEASE: &str = "Start the release that ran before. To run this one, give it as VERSION: doctor prints how to write the data for it.";
const REPLACE: &str = "Do not restore while the other members run, and do not just empty the data dir. Replace this member: remove it, move its data dir away, add it and start it. `etcdsnap node rejoin` does that on its node, and doctor prints the steps.";
const OWN_ENTRY: &str = "Give --name, --initial-advertise-peer-urls and --initial-cluster together, to a restore as to etcd. The list needs NAME=PEER-URL with exactly these values. members shows those of the old cluster.";
const REJOIN: &str = "Stop the member that is to join the others, and direct etcdctl at them. After these commands, start it with the \
                      settings that the last one prints. If etcd refuses a command, repeat it after five seconds.";

pub const RELEASES: &[Message] = &[
    Message {
        id: "downgrade",
        text: "invalid downgrade",
        variants: &["cluster cannot be downgraded", "incompatible with current running cluster"],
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
        id: "v2-wal",
        text: "detected disallowed v2 WAL",
        variants: &[],
        cause: "Since its last raft snapshot, the log has a request of the v2 API, which etcd 3.6 cannot apply. That can happen although no v2 key is left. The files are not damaged.",
        advice: RELEASE,
        commands: &[FOR_RELEASE],
    },
    Message {
        id: "member-unknown",
        text: "failed to update; member unknown",
        variants: &["unexpected removal of unknown…peer"],
        cause: "The db lists other members than the log. A restore by etcdctl 3.4 or older leaves the old ones there, and etcd 3.6 believes the db. etcd 3.5.0 also fails on intact files, if it restarts after the removal of a member.",
        advice: "Follow doctor: it writes the same data with the right members. VERSION is the release that you start. If that is an early 3.5, first try the newest 3.5 on the same data dir.",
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
        cause: "Members of different clusters talk to each other. One was restored alone or founded a new cluster on an empty data dir, or each was restored with another token or list of members. All sides log this, and each may have writes of its own.",
        advice: "Keep every data dir, and give doctor a copy of each. If a majority still serves the right data, only the odd member must join it again, as with `etcdsnap node rejoin`. If no member answers, doctor prints how to recover one cluster.",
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
        cause: "Members have different contents at the same revision. The one that reports it may be the right one.",
        advice: "Give doctor a copy of the data dir of every member. It finds the wrong one, and prints how to mend or replace it. Afterwards, disarm the alarm CORRUPT if it is active.",
        commands: &[ALL_DIRS],
    },
    Message {
        id: "not-added",
        text: "member count is unequal",
        variants: &["error validating peerURLs", "unmatched member while checking PeerURLs"],
        cause: "A new member wants to join, but its --initial-cluster is not the list that the cluster has. Usually nobody has added it.",
        advice: "Add the member if the list lacks it. Start it with exactly the members of that list in --initial-cluster.",
        commands: &[LIST, ADD],
    },
    Message {
        id: "no-peers",
        text: "cannot fetch cluster info from peer urls",
        variants: &["could not retrieve cluster information from the given"],
        cause: "The data dir is empty, so etcd wants to join, and no other member answers. They are down, or their peer URLs or certificates are wrong.",
        advice: "Bring the other members back first; doctor says how. Do not change --initial-cluster-state to new: that founds an empty cluster.",
        commands: &["etcdsnap doctor OTHER-DATA-DIRS"],
    },
    Message {
        id: "name-unlisted",
        text: "couldn't find local name",
        variants: &[],
        cause: "--initial-cluster has no entry for --name. Without that flag, the name is `default`.",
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
        cause: "The entry of this member in --initial-cluster differs from --initial-advertise-peer-urls, its host does not resolve, or two entries have one URL.",
        advice: OWN_ENTRY,
        commands: &["etcdsnap members BACKUP"],
    },
    Message {
        id: "no-voters",
        text: "removed all voters",
        variants: &[],
        cause: "The log removes the last voter that this member knows. The only member was removed, or a forced start or a restore left a wrong list of members.",
        advice: "The keys are not affected. Keep the data dir, and restore from it to a new one, with the name and the URLs that the member should have.",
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
        advice: "If the list shows it as unstarted, only start it. If its data is gone, remove the old member before you add the new one.",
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
        cause: "The cluster has no member with this id. It is already removed, a restore has changed the ids, or the argument is empty or a name.",
        advice: "Take the id from the first column of the list.",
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
        cause: "etcd refuses a change of members that could cost it the majority. A member is down, was added and never started, or has been connected for less than five seconds.",
        advice: "Remove a dead member before you add its replacement, and change one member at a time. Do not turn --strict-reconfig-check off.",
        commands: &[LIST],
    },
    Message {
        id: "learner-behind",
        text: "can only promote a learner member",
        variants: &[],
        cause: "The learner has not started or has not caught up, or the member is a voter already.",
        advice: "Repeat the promotion when the learner runs. If it never catches up, check that the leader can reach its peer URL.",
        commands: &[LIST],
    },
    Message {
        id: "learner-asked",
        text: "rpc not supported for learner",
        variants: &[],
        cause: "The endpoint is a learner, which serves neither writes nor changes of members.",
        advice: "Ask a voter. Promote the learner there once it has caught up.",
        commands: &[LIST],
    },
];
