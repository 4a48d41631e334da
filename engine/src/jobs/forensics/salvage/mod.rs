//! Saves the readable data of a damaged database into a db file, or into data dirs on which a server starts.
//!
//! Start reading at [`salvage()`]. `log` applies the member's WAL if it continues from the saved db, and `rebuilt`
//! uses a complete WAL instead of the db. `filled` takes lost records from any other WAL. `place` handles the output location.

mod answer;
mod filled;
mod judged;
mod log;
mod named;
mod place;
mod rebuilt;
mod run;

pub use answer::{KeyCounts, LogUse, Salvaged};
pub use place::Destination;
pub use run::{Options, salvage};
