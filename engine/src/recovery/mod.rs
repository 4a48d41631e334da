//! Judges members, and writes the data dirs that bring a cluster back. Start at `diagnose`, then `restore`.

pub mod diagnose;
pub(crate) mod input_index;
pub(crate) mod join;
pub(crate) mod ledger;
pub mod repair;
pub mod restore;
pub mod start_command;
pub(crate) mod voters;
