//! Reads what is left in a damaged db, and writes copies that can be shared.

#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod redact;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod salvage;
