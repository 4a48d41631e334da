//! One function for each task of a user.
//!
//! A job takes a path and its `Options`, and returns an answer or an [`Error`](crate::Error). An answer is plain data; its JSON
//! is what the program prints with `-w json`. If a running server changes the files during the read, the job starts again, so
//! an answer always describes one state.
//!
//! A long answer goes to a [`Sink`] piece by piece, so memory does not grow with it. `|item| item` and `|_| Vec::new()` collect
//! it in a `Vec`.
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
//! Start with [`ask`], which every job uses to read its input, then read [`hashkv`](mod@hashkv), the shortest job.

pub mod alarms;
mod ask;
pub mod at;
pub mod auth;
pub mod carve;
mod change;
pub mod check;
pub mod compact;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod convert;
mod described;
pub mod diff;
pub mod doctor;
mod examine;
pub mod export_v2;
pub mod hashkv;
pub mod history;
pub mod info;
mod input;
mod json;
pub mod keys;
#[cfg(feature = "kube")]
pub mod kube;
#[cfg(feature = "kube")]
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod kube_access;
#[cfg(feature = "kube")]
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod kube_audit;
#[cfg(feature = "kube")]
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod kube_certs;
#[cfg(feature = "kube")]
mod kube_changes;
#[cfg(feature = "kube")]
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod kube_deleted;
#[cfg(feature = "kube")]
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod kube_diff;
#[cfg(feature = "kube")]
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod kube_encryption;
#[cfg(feature = "kube")]
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod kube_history;
#[cfg(feature = "kube")]
mod kube_read;
#[cfg(feature = "kube")]
mod kube_store;
#[cfg(feature = "kube")]
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod kube_top;
pub mod leases;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod list;
pub mod log;
mod meant;
pub mod members;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod metrics;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod pages;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod prune;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod receive;
pub mod recover;
pub mod redact;
pub mod repair_membership;
pub mod report;
pub mod restore;
#[cfg(feature = "kube")]
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod restore_nodes;
pub mod salvage;
pub mod save;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod serve;
mod shelved;
mod sink;
pub mod status;
mod timesketch;
pub mod top;
pub mod verify;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod verify_many;
pub mod wal;
mod words;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod writing;

pub use crate::{mvcc::KeyName, schema::compacted};
pub use ask::{Answered, StateRead, ask, ask_about_few};
pub use change::{Change, ChangeType, Record};
pub use input::Input;
#[cfg(feature = "kube")]
pub use kube_read::Closed;
pub use sink::{Long, Sink};
pub use words::Words;
pub use writing::{Output, Planned, Removed};

use ask::{ask_container, not_negative};
