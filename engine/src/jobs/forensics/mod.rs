//! Jobs that work below the level of keys: on pages, WAL records, and the remains of a damaged db.

pub mod carve;
pub mod pages;
pub mod redact;
pub mod salvage;
pub mod wal;
