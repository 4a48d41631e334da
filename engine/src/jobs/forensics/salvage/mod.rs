//! Saves the readable data of a damaged database into a db file, or into data dirs on which a
//! server starts.
//!
//! Start reading at [`salvage()`]. The steps that it shares with the reading jobs are in
//! `jobs/reading/salvage`. `log` describes how the member's WAL was used, `judged` verifies the
//! result, and `place` handles the output location.

mod answer;
mod gaps;
mod judged;
mod log;
mod named;
mod place;
mod run;

pub use answer::{KeyCounts, LogUse, Salvaged};
pub use place::Destination;
pub use run::{Options, salvage};
