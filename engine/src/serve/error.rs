//! The errors that a request can return.

use crate::{
    base::progress::Interrupted,
    formats::bolt,
    input::{member, replay},
    keyspace::{mvcc, snapshot},
};

/// The reason why a request is refused. If etcd refuses it too, the message is etcd's.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The request has no key.
    #[error("etcdserver: key is not provided")]
    EmptyKey,
    /// An operation of a transaction is empty, or a put should keep the value or lease of a key
    /// that does not exist.
    #[error("etcdserver: key not found")]
    NoKey,
    /// A put has a value, but also asks to keep the old one.
    #[error("etcdserver: value is provided")]
    ValueProvided,
    /// A put has a lease, but also asks to keep the old one.
    #[error("etcdserver: lease is provided")]
    LeaseProvided,
    /// A transaction would change a key twice.
    #[error("etcdserver: duplicate key given in txn request")]
    DuplicateKey,
    /// The lease does not exist.
    #[error("etcdserver: requested lease not found")]
    NoLease,
    /// The lease already exists.
    #[error("etcdserver: lease already exists")]
    LeaseExists,
    /// The time to live of a lease is too long.
    #[error("etcdserver: too large lease TTL")]
    LeaseTtl,
    /// The sort order or its target does not exist.
    #[error("etcdserver: invalid sort option")]
    SortOption,
    /// A transaction has too many conditions or operations.
    #[error("etcdserver: too many operations in txn request")]
    TooManyOperations,
    /// etcd does not support an option of this request.
    #[error("{0}")]
    Unsupported(&'static str),
    /// The revision is compacted.
    #[error("etcdserver: mvcc: required revision has been compacted")]
    Compacted,
    /// The revision does not exist yet.
    #[error("etcdserver: mvcc: required revision is a future revision")]
    Future,
    /// There is no such user.
    #[error("etcdserver: user name not found")]
    NoUser,
    /// There is no such role.
    #[error("etcdserver: role name not found")]
    NoRole,
    /// The client must sign in first.
    #[error("etcdserver: user name is empty")]
    UserEmpty,
    /// The user's roles do not permit the request.
    #[error("etcdserver: permission denied")]
    PermissionDenied,
    /// There is no such user, or the password is wrong.
    #[error("etcdserver: authentication failed, invalid user ID or password")]
    Password,
    /// The user signs in with a certificate only.
    #[error("auth: authentication failed, password was given for no password user")]
    NoPassword,
    /// The client has a token that was not issued here.
    #[error("etcdserver: invalid auth token")]
    Token,
    /// Users cannot sign in, because every client may send every request.
    #[error("etcdserver: authentication is not enabled")]
    AuthNotEnabled,
    /// Users and roles should be enforced, but the store has authentication disabled.
    #[error("authentication is disabled in this store, so its users and roles are not enforced")]
    NoUsers,
    /// The request would write, but the store does not accept such a write.
    #[error("the store is served from a file and cannot be changed")]
    ReadOnly,
    /// A snapshot contains all revisions, but only earlier ones are served.
    #[error("snapshots are not available when serving an earlier revision")]
    PastSnapshot,
    /// A file changed since it was opened, or could not be read.
    #[error("the file can no longer be trusted: {0}")]
    Moved(#[source] member::Error),
    /// The request needs the pages of a compressed snapshot, which cannot be unpacked.
    #[error(transparent)]
    Unpack(member::Error),
    /// A page or record is damaged.
    #[error("the file is damaged: {0}")]
    Damaged(mvcc::Error),
    /// What clients have written could not be added to the database.
    #[error(transparent)]
    Changes(#[from] replay::Error),
    /// The snapshot could not be sent.
    #[error("cannot send the snapshot: {0}")]
    Snapshot(#[from] snapshot::Error),
    /// A write is larger than etcd's limit.
    #[error("etcdserver: request is too large")]
    TooLarge,
    /// The ranges of a transaction return more than a server may keep in memory.
    #[error(
        "the ranges of a transaction may return up to 256 MiB in addition to the largest one: read them in separate requests"
    )]
    LargeAnswer,
}

impl From<mvcc::Error> for Error {
    fn from(error: mvcc::Error) -> Self {
        match error {
            mvcc::Error::Compacted { .. } => Self::Compacted,
            mvcc::Error::Future { .. } => Self::Future,
            error => Self::Damaged(error),
        }
    }
}

impl From<bolt::Error> for Error {
    fn from(error: bolt::Error) -> Self {
        Self::Damaged(error.into())
    }
}

impl From<Interrupted> for Error {
    fn from(interrupted: Interrupted) -> Self {
        Self::Damaged(interrupted.into())
    }
}

impl From<replay::Refusal> for Error {
    fn from(refusal: replay::Refusal) -> Self {
        use replay::Refusal;
        match refusal {
            Refusal::LeaseNotFound { .. } => Self::NoLease,
            Refusal::LeaseExists { .. } => Self::LeaseExists,
            Refusal::LeaseTtl { .. } => Self::LeaseTtl,
            Refusal::Compacted { .. } => Self::Compacted,
            Refusal::FutureRevision { .. } => Self::Future,
            Refusal::UserEmpty => Self::UserEmpty,
            Refusal::UserNotFound => Self::NoUser,
            Refusal::PermissionDenied | Refusal::OldRevision => Self::PermissionDenied,
            // Only requests for keys and leases are applied here.
            _ => Self::NoKey,
        }
    }
}
