//! Reads what is left in a damaged db, and writes copies that can be shared.

pub mod redact;
pub mod salvage;
