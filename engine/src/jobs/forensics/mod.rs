//! Jobs that work below the level of keys: on pages, WAL records, and the remains of a damaged db,
//! and the job that finds what stands out in them.

pub mod carve;
#[cfg(feature = "forensics")]
pub mod pages;
#[cfg(feature = "forensics")]
pub mod redact;
pub mod salvage;
#[cfg(feature = "forensics")]
pub mod wal;
#[cfg(feature = "forensics")]
pub mod what_happened;
