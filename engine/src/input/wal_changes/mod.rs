//! Turns a WAL into changes: what each request asked for, and what its result was.
//!
//! A WAL records requests, not their results. If it has every entry since the first, `replayed`
//! applies them to an empty store. Otherwise `infer` derives the results from the records of the
//! db. A result is *proven* if one of the two has determined it. Any other result is
//! [`Outcome::Unknown`] or `None`. `docs/wal.md` explains the rules.
//!
//! The *position* of an entry counts the entries in the order in which they were written. Unlike a
//! raft index, it is unique even if a later entry overwrote this one. A *run* is a sequence of
//! entries without a gap, which a server applies one after the other.
//!
//! Start at [`WalChanges::read`]; `request` has the types of the answer. Keys and values are
//! borrowed from the files. This module knows nothing about Kubernetes, and does not say whether
//! the WAL is damaged: [`Opened`](crate::input::member::Opened) does.

mod changes;
mod committed;
mod extent;
mod generations;
mod infer;
mod parse;
mod proofs;
mod replayed;
mod request;
mod stored;

pub(crate) use changes::WalChanges;
pub(crate) use committed::is_only_voter;
pub use extent::{CoveredRange, GapCause, HistoryGap};
pub(crate) use extent::{WalExtent, cause_of_gap};
pub(crate) use generations::DeletedKey;
#[cfg(feature = "search")]
pub(crate) use parse::named_keys;
pub(crate) use parse::operations;
pub use request::{Branch, Outcome};
pub(crate) use request::{EffectOnKeys, RemovedKey, Request, Write, WriteKind};

/// Number of entries that are decoded in parallel.
pub(crate) const BATCH: usize = 4096;
