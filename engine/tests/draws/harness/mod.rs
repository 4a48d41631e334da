//! Draws files from recorded lives, damages some, and judges `recover` by the clients' record.
//!
//! It uses the engine's readers of pages and messages, and nothing of `replay` or `diagnose`. Start at [`run()`].

pub mod draw;
mod judge;
mod layout;
pub mod life;
pub mod outcome;
mod permissions;
pub mod run;
pub mod shown;
mod stale;
pub mod state;
mod tally;

pub use run::{Checks, run};
