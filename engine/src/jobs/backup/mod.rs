//! Jobs that take, verify, convert and shelve backups.

pub mod compact;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod convert;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod list;
pub(super) mod manifest_facts;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod metrics;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod prune;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod receive;
pub mod save;
pub(super) mod shelved;
pub mod verify;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod verify_many;
