//! Provides one function, called a job, for each task of a user.
//!
//! A job takes a path and its `Options`, and returns an answer or an [`Error`](crate::Error). An
//! answer is plain data; its JSON is what the program prints with `-w json`. If a running server
//! changes the files during the read, the job starts again, so an answer always describes one
//! state.
//!
//! Every job follows [`Options::moment`](crate::member::Options::moment) or refuses it. The jobs
//! that describe whole files, such as `verify`, `check` and `doctor`, refuse it.
//!
//! A long answer goes to a [`Sink`] piece by piece, so memory does not grow with it.
//! [`Reader`](crate::Reader) offers the jobs that read one input as methods, which open it once and
//! return a `Vec`.
//!
//! ```no_run
//! use etcdsnap_engine::{jobs::keys, progress::Silent};
//!
//! # fn main() -> Result<(), etcdsnap_engine::Error> {
//! let mut options = keys::Options::default();
//! options.which = keys::Which::Prefix(b"/registry/pods/".to_vec());
//! let answered =
//!     keys::keys("/var/lib/etcd".as_ref(), &options, &Silent, |kv| kv, |_| Vec::new())?;
//! for kv in &answered.answer.sink {
//!     println!("{} {}", kv.key.escape_ascii(), kv.mod_revision);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! Start with [`ask`], which every job uses to read its input, then read [`hashkv`](mod@hashkv),
//! the shortest job.

mod backup;
#[cfg(feature = "salvage")]
mod forensics;
mod inspect;
#[cfg(feature = "kube")]
mod kubernetes;
pub(crate) mod kv;
pub(crate) mod reader;
mod reading;
mod recovery;
#[cfg(feature = "forensics")]
pub mod report;
#[cfg(feature = "search")]
mod search;
#[cfg(feature = "serve")]
pub mod serve;
mod undo;
pub(crate) mod writing;

pub use crate::input::wal_changes::{Branch, CoveredRange, GapCause, HistoryGap, Outcome};
use crate::keyspace::mvcc::KeyName;
#[cfg(feature = "kube")]
pub(crate) use backup::node_files;
pub use backup::{compact, convert, defrag, list, moments, prune, save, verify, verify_many};
pub(crate) use backup::{metrics, receive};
#[cfg(feature = "salvage")]
pub use forensics::{carve, salvage};
#[cfg(feature = "forensics")]
pub use forensics::{pages, redact, wal, what_happened};
pub use inspect::{
    alarms, at, auth, check, diff, export_v2, hashkv, history, info, keys, leases, log, members,
    status, top,
};
#[cfg(all(feature = "kube", feature = "salvage"))]
pub use kubernetes::kube_deleted;
#[cfg(feature = "kube")]
pub use kubernetes::kube_read::Closed;
#[cfg(feature = "kube")]
pub use kubernetes::{
    kube, kube_access, kube_audit, kube_certs, kube_check, kube_diff, kube_encryption,
    kube_history, kube_top,
};
pub use reading::ask::{Answered, ask};
pub use reading::change::{Change, ChangeType, FromWal, Record};
pub use reading::history_coverage::HistoryCoverage;
pub use reading::input::Input;
pub use reading::memory::require_enough_memory;
pub use reading::past::WalPeriod;
pub use reading::secrets::ShownValues;
pub use reading::sink::{Long, Sink};
pub use reading::state::{StateRead, Topic};
#[cfg(all(feature = "kube", feature = "recovery"))]
pub(crate) use recovery::node;
pub(crate) use recovery::rehearsal;
pub use recovery::restore;
#[cfg(feature = "kube")]
pub use recovery::restore_nodes;
#[cfg(feature = "recovery")]
pub use recovery::{
    doctor, recover, repair_membership,
    wording::{PlainWords, Words},
};
#[cfg(feature = "search")]
pub use search::{find, trace};
#[cfg(feature = "archiver")]
pub use undo::archive;
#[cfg(feature = "forensics")]
pub use undo::{deletion, put_back};
pub use writing::{KeepReason, KeptBackup, Output, Packed, Packing, Planned, Removed};

use reading::ask::{ask_about_few, ask_without_decompressing, require_non_negative_revision};
use reading::input::refuse_moment;
