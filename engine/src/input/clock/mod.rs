//! Determines when revisions were written.
//!
//! etcd does not store times, but a file contains evidence of them. [`Clock::read`] collects it in
//! one pass over the records and the log. [`Clock::written`] returns the interval in which a
//! revision was written, with the [`Source`] of each end. Nothing is estimated: without evidence,
//! an end is unknown.
//!
//! `docs/clock.md` explains the evidence. `requests` decodes the ids of requests and leases,
//! `object` reads the times in Kubernetes objects, `replay::matching` finds the log entry that
//! created a revision, and `evidence` calculates the intervals. `log` calculates them for log
//! entries whose revisions are compacted, from the requests that `wal_changes` passes to it.

#[cfg(feature = "kube")]
mod cbor;
mod entries;
mod evidence;
mod log;
mod nodes;
mod noted;
mod object;
mod read;
mod records;
mod requests;

pub use evidence::{Bound, Bounds, Source};
pub(crate) use log::{LogClock, LogTimes, PutTimes};
pub(crate) use noted::note;
pub use read::Clock;
pub(crate) use requests::Processes;
pub use requests::Start;
