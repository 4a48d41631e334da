//! Jobs that look below the keys: pages, log records, and what damage has left.

pub mod carve;
pub mod pages;
pub mod redact;
pub mod salvage;
pub mod wal;
