//! Jobs that take, verify, convert, list and prune backups.
//!
//! A *shelf* is a directory, or a prefix in an object store, that holds backups. *Node files* are
//! the certificates and configuration of a kubeadm node, which are saved in an encrypted tar, the
//! *bundle*, beside a backup.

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
mod restored;
pub mod save;
pub mod verify;
pub mod verify_many;
