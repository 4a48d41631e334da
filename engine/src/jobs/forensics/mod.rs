//! Jobs that look below the keys: pages, log records, and what damage has left.

pub mod carve;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod pages;
pub mod redact;
pub mod salvage;
pub mod wal;
