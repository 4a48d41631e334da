//! The rule that decides whether an output may replace an existing file.
//!
//! The rule has two steps. [`require_replaceable`] compares the kinds of both files, before any
//! input is read. If both are backups, a [`Replacement`] then compares their data, and keeps the
//! old file if it is better in any way. The module `publish` repeats both steps if another file has
//! taken the name by the time the output is complete.

mod compare;
mod keep;
mod kinds;
mod publish;
mod standing;

pub use compare::{KeepReason, KeptBackup};
pub(crate) use compare::{LowerRevision, Replacement};
pub(super) use kinds::may_be_backup;
pub use kinds::{OutputKind, require_replaceable};
pub use publish::publish;
pub(crate) use standing::{Flaw, Standing};
