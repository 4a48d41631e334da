//! Draws files from recorded lives, damages some, and judges `recover` by the clients' record.
//!
//! It uses the engine's readers of pages and messages, and nothing of `replay` or `diagnose`. Start at [`run()`].
#![expect(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

mod draw;
mod judge;
mod life;
mod outcome;
mod run;
mod shown;
mod state;
mod tally;

pub use run::{Checks, run};
