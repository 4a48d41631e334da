//! Diagnoses members, and writes the data dirs that bring a cluster back. Start at `diagnose`, then
//! `restore`.

pub(crate) mod diagnose;
pub(crate) mod input_index;
pub(crate) mod join;
pub(crate) mod ledger;
pub(crate) mod repair;
pub(crate) mod restore;
pub(crate) mod start_command;
pub(crate) mod voters;
