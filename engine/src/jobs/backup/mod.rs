//! Jobs that take, verify, convert and shelve backups.

mod agreement;
pub(super) mod catalog;
pub mod compact;
pub mod convert;
pub mod defrag;
mod empty;
mod freshness;
pub mod list;
mod listing;
pub(crate) mod metrics;
pub mod moments;
mod naming;
#[cfg(feature = "kube")]
pub(crate) mod node_files;
pub mod prune;
pub(crate) mod receive;
pub mod save;
pub mod verify;
pub mod verify_many;
