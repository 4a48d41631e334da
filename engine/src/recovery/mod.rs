//! Diagnoses members, and writes the data dirs that bring a cluster back. Start at `diagnose`, then
//! `restore`.

pub(crate) mod diagnose;
pub(crate) mod distribution;
#[cfg(feature = "salvage")]
pub(crate) mod input_index;
#[cfg(feature = "salvage")]
pub(crate) mod join;
#[cfg(feature = "recovery")]
pub(crate) mod ledger;
#[cfg(feature = "recovery")]
pub(crate) mod repair;
pub(crate) mod restore;
pub(crate) mod start_command;
pub(crate) mod voters;
