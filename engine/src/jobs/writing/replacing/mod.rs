//! The rule that decides whether an output may replace an existing file.
//!
//! The rule has two steps. [`require_replaceable`] compares the kinds of both files, before any
//! input is read. If both are backups, [`Replacement::write`] then compares their data, and keeps
//! the old file if it is better in any way.

mod compare;
mod keep;
mod kinds;
mod standing;

pub use compare::{KeepReason, KeptBackup};
pub(crate) use compare::{LowerRevision, Replacement};
pub use kinds::{OutputKind, require_replaceable};
pub(crate) use standing::{Flaw, Standing};
