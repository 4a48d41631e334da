//! Reads what is left in a damaged db, and writes copies that can be shared.

#[cfg(feature = "forensics")]
pub(crate) mod redact;
pub(crate) mod salvage;
