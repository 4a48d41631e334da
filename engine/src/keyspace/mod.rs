//! Interprets the records of one database, and verifies and rewrites its snapshots. This layer does
//! not read the WAL.

pub(crate) mod derived_id;
pub mod mvcc;
pub(crate) mod rewrite;
pub mod schema;
pub mod snapshot;
pub(crate) mod status_hash;
pub(crate) mod synthetic;
