//! Jobs that work below the level of keys: on pages, WAL records, and the remains of a damaged db,
//! and the job that finds what stands out in them.

pub mod carve;
pub mod pages;
pub mod redact;
pub mod salvage;
pub mod wal;
pub mod what_happened;
