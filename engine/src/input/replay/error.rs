//! Errors that stop a replay, and refusals that only affect a single entry.

use crate::{
    base::finding::{Finding, counted},
    base::ids::MemberId,
    base::progress::Interrupted,
    formats::{bolt, bolt::patch::PatchError},
    keyspace::{mvcc, schema, schema::Listed},
};

/// The reason why a replay could not apply the log.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The caller stopped the operation.
    #[error(transparent)]
    Interrupted(#[from] Interrupted),
    /// A page of the db is damaged.
    #[error(transparent)]
    Bolt(#[from] bolt::Error),
    /// A record of the key space is damaged.
    #[error(transparent)]
    KeySpace(#[from] mvcc::Error),
    /// A record outside the key space is damaged.
    #[error(transparent)]
    Schema(#[from] schema::Error),
    /// Records of a bucket are damaged.
    #[error("{} in the db cannot be decoded. The first is at {}: {}", counted(findings.len() as u64, "record", "records"), findings.first().map(|first| first.place.to_string()).unwrap_or_default(), findings.first().map(|first| first.message.as_str()).unwrap_or_default())]
    Records {
        /// One finding for each damaged record.
        findings: Vec<Finding>,
    },
    /// A server of this release line exits when it applies this entry, so it cannot have written
    /// later entries.
    #[error("entry {index} is {what}: etcd {line} exits when applying this entry")]
    ServerEnds {
        /// Raft index of the entry.
        index: u64,
        /// The release line.
        line: super::Line,
        /// A description of the entry.
        what: &'static str,
    },
    /// Puts that keep the old value copy it, and together these copies exceed the memory limit.
    #[error(
        "replaying the put requests that keep a key's existing value would copy {bytes} bytes, which exceeds the limit of {limit}"
    )]
    Copies {
        /// Total length of the copied values in bytes.
        bytes: u64,
        /// The limit in bytes.
        limit: u64,
    },
    /// The log cannot be applied to the db.
    #[error(transparent)]
    Boot(super::BootError),
    /// The changes could not be written to pages.
    #[error(transparent)]
    Patch(#[from] PatchError),
}

/// Returns the records of a bucket, or an error if one of them could not be decoded.
pub(super) fn require_intact<T>(listed: Listed<T>) -> Result<Vec<T>, Error> {
    if listed.findings.is_empty() {
        Ok(listed.records)
    } else {
        Err(Error::Records { findings: listed.findings })
    }
}

/// The reason why etcd refused an entry. The client received this error from etcd, and the entry
/// counts as applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The put should keep the value or lease of a key that does not exist.
    #[error("key not found")]
    KeyNotFound,
    /// The lease does not exist.
    #[error("requested lease not found: {lease:x}")]
    LeaseNotFound {
        /// The id of the lease.
        lease: i64,
    },
    /// The lease already exists.
    #[error("lease already exists: {lease:x}")]
    LeaseExists {
        /// The id of the lease.
        lease: i64,
    },
    /// The time to live is too long.
    #[error("too large lease TTL: {ttl}")]
    LeaseTtl {
        /// The requested time to live in seconds.
        ttl: i64,
    },
    /// The revision is compacted.
    #[error("required revision has been compacted: {revision}")]
    Compacted {
        /// The requested revision.
        revision: i64,
    },
    /// The revision is in the future.
    #[error("required revision is a future revision: {revision}")]
    FutureRevision {
        /// The requested revision.
        revision: i64,
    },
    /// The backend exceeds its quota.
    #[error("database space exceeded")]
    NoSpace,
    /// The members hold different data.
    #[error("corrupt cluster")]
    Corrupt,
    /// Authentication is enabled, but the request has no user.
    #[error("user name is empty")]
    UserEmpty,
    /// The user already exists.
    #[error("user name already exists")]
    UserExists,
    /// The user does not exist.
    #[error("user name not found")]
    UserNotFound,
    /// Authentication cannot be enabled because the user root does not exist.
    #[error("root user does not exist")]
    RootUserNotFound,
    /// Authentication cannot be enabled because the user root does not have the role root.
    #[error("root user does not have root role")]
    RootRoleNotFound,
    /// The password is not in a form that servers write.
    #[error("authentication failed, password was given for no password user")]
    Password,
    /// The role has no name.
    #[error("role name is empty")]
    RoleEmpty,
    /// The role already exists.
    #[error("role name already exists")]
    RoleExists,
    /// The role does not exist.
    #[error("role name not found")]
    RoleNotFound,
    /// The user does not have the role.
    #[error("role is not granted to the user")]
    RoleNotGranted,
    /// The request contains no permission.
    #[error("permission not given")]
    PermissionNotGiven,
    /// The role does not have the permission.
    #[error("permission is not granted to the role")]
    PermissionNotGranted,
    /// The user does not have permission for this request.
    #[error("permission denied")]
    PermissionDenied,
    /// Users or roles have changed since the user signed in.
    #[error("revision in header is old")]
    OldRevision,
    /// The request would change root while authentication is enabled, or contains an empty range.
    #[error("invalid auth management")]
    AuthManagement,
    /// The member does not exist.
    #[error("ID not found: {member}")]
    MemberNotFound {
        /// The id of the member.
        member: MemberId,
    },
    /// The member was removed, and its id cannot be used again.
    #[error("ID removed: {member}")]
    MemberRemoved {
        /// The id of the member.
        member: MemberId,
    },
    /// The member already exists.
    #[error("ID exists: {member}")]
    MemberExists {
        /// The id of the member.
        member: MemberId,
    },
    /// Another member already has this peer URL.
    #[error("peer URL exists: {url}")]
    PeerUrlExists {
        /// The URL.
        url: String,
    },
    /// The cluster already has the maximum number of learners.
    #[error("too many learner members in cluster")]
    TooManyLearners,
    /// The member cannot be promoted because it already votes.
    #[error("can only promote a learner member: {member}")]
    NotLearner {
        /// The id of the member.
        member: MemberId,
    },
    /// The data of the membership change cannot be decoded.
    #[error("cannot decode the member data in a configuration change")]
    MemberContext,
}
