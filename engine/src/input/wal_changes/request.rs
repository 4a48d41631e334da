//! A request in a WAL, with what is proven about its result.

use std::fmt;

use serde::Serialize;

use crate::input::clock::Bounds;

/// The result of a request in a WAL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Outcome {
    /// etcd executed the request or, for a transaction, its success branch. It may still have
    /// changed nothing, like the deletion of a key that does not exist.
    Applied,
    /// A comparison of the transaction was false, so etcd executed the failure branch. That branch
    /// may have writes too.
    ComparisonFailed,
    /// etcd answered with an error, such as "permission denied", and changed nothing.
    Refused,
    /// The request was never committed: a later leader replaced the entry.
    Overruled,
    /// The files do not prove that the entry was committed.
    PossiblyUncommitted,
    /// The files do not prove any of the other outcomes.
    #[default]
    Unknown,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Applied => "applied",
            Self::ComparisonFailed => "comparison failed",
            Self::Refused => "refused",
            Self::Overruled => "overruled",
            Self::PossiblyUncommitted => "possibly uncommitted",
            Self::Unknown => "unknown",
        })
    }
}

/// One of the two lists of operations in a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Branch {
    /// The operations that run if all comparisons are true.
    Success,
    /// The operations that run if a comparison is false.
    Failure,
}

impl Branch {
    pub(super) fn of(succeeded: bool) -> Self {
        if succeeded { Self::Success } else { Self::Failure }
    }
}

impl fmt::Display for Branch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Success => "success",
            Self::Failure => "failure",
        })
    }
}

/// A branch of a transaction inside another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NestedBranch {
    /// The nested transactions of a request are counted from 1, in the order in which they begin.
    pub transaction: usize,
    pub branch: Branch,
}

/// An entry of the WAL.
///
/// For [`Outcome::PossiblyUncommitted`], the branch, the revision and the writes say what happens
/// if the entry is committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Request<'a> {
    /// Raft index. An overruled entry has the same index as the one that replaced it.
    pub index: u64,
    /// Raft term.
    pub term: u64,
    /// The etcd user or the common name of the client certificate, if the server recorded one.
    /// `None` also if the request may be the expiry of a lease, which no client sends.
    pub user: Option<&'a [u8]>,
    /// Whether it is a transaction with a comparison.
    pub is_conditional: bool,
    /// When the entry was written. Both ends are unknown if it was overruled.
    pub write_time_bounds: Bounds,
    pub outcome: Outcome,
    /// The branch that ran, if the request is a transaction and that is proven.
    pub branch: Option<Branch>,
    /// The revision that the request created; `None` if it created none, or the number is not
    /// proven.
    pub revision: Option<i64>,
    /// All writes that the request contains, in both branches, in the order of execution.
    /// [`Write::effect`] says which of them changed something.
    pub writes: Vec<Write<'a>>,
}

/// The kinds of writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteKind {
    Put,
    /// Deletes one key.
    Delete,
    /// Deletes the keys from `key` up to `range_end`.
    DeleteRange,
    /// Revokes `lease` and deletes its keys. The WAL does not say whether a client asked for that
    /// or the lease expired.
    RevokeLease,
}

/// Whether a write changed the key space.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum EffectOnKeys {
    /// It is proven to have written or deleted a key.
    Changed,
    /// It is proven to have changed nothing: it did not run, or found nothing to delete.
    Unchanged,
    #[default]
    Unknown,
}

/// A put, a deletion or the revocation of a lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Write<'a> {
    pub kind: WriteKind,
    /// The key, or the first key of the range. Empty for a revocation.
    pub key: &'a [u8],
    /// The end of the range, as in etcd's API. Empty for the other kinds.
    pub range_end: &'a [u8],
    /// The value of a put. `None` for the other kinds, and if the put keeps an old value that is
    /// unknown.
    pub value: Option<&'a [u8]>,
    /// The lease of a put (0 for none), or the revoked lease. `None` for deletions, and if the put
    /// keeps an old lease that is unknown.
    pub lease: Option<i64>,
    /// The branch of the outermost transaction that contains the write; `None` outside a
    /// transaction.
    pub branch: Option<Branch>,
    /// The innermost branch that contains the write, if that belongs to a nested transaction.
    pub nested: Option<NestedBranch>,
    /// The `mod_revision` that the key must have for this write to run; 0 if the key must not
    /// exist. The client chose this number, so it is only a fact if the effect is
    /// [`EffectOnKeys::Changed`].
    pub required_mod_revision: Option<i64>,
    pub effect: EffectOnKeys,
    /// The sub revision of a put or of the deletion of one key, if it is proven.
    pub sub: Option<i64>,
    /// The version that a put gave the key, if it is proven.
    pub version: Option<i64>,
    /// The create revision of the key after a put, if it is proven.
    pub create_revision: Option<i64>,
    /// The keys that a range deletion or a revocation is proven to have removed, in key order.
    pub removed: Vec<RemovedKey<'a>>,
    /// Whether a range deletion or a revocation may have removed other keys than `removed`.
    pub may_remove_others: bool,
}

/// A key that a range deletion or the revocation of a lease removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RemovedKey<'a> {
    pub key: &'a [u8],
    /// The sub revision of its tombstone, if it is proven.
    pub sub: Option<i64>,
}
