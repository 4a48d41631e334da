//! Draws files from recorded lives, damages some, and judges `recover` by the clients' record.
//!
//! It uses the engine's readers of pages and messages, and nothing of `replay` or `diagnose`. Start at [`run()`].
#![expect(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

pub mod draw;
mod judge;
pub mod life;
pub mod outcome;
pub mod run;
pub mod shown;
pub mod state;
mod tally;

pub use run::{Checks, run};
