//! Reads what is left in a damaged db, and writes copies that can be shared.

pub(crate) mod redact;
pub(crate) mod salvage;
