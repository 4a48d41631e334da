//! What the records of one database mean, and how a snapshot of it is verified and rewritten. Nothing here reads a log.

pub(crate) mod derived_id;
pub mod mvcc;
pub(crate) mod rewrite;
pub mod schema;
pub mod snapshot;
pub(crate) mod status_hash;
pub(crate) mod synthetic;
