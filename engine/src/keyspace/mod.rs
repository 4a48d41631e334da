//! What the records of one database mean, and how a snapshot of it is verified and rewritten. Nothing here reads a log.

pub mod mvcc;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod rewrite;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod schema;
pub mod snapshot;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod status_hash;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod synthetic;
