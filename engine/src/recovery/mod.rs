//! Judges members, and writes the data dirs that bring a cluster back. Start at `diagnose`, then `restore`.

#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod diagnose;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod repair;
pub mod restore;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod start_command;
