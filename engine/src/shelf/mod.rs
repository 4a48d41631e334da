//! Rules for a shelf of backups: which of them to keep, and how far each one has been verified.
//!
//! This module reads no backup. Start at [`Policy`] and [`State`].

mod policy;
mod state;

pub use policy::{Age, Policy};
pub use state::{Note, State};
