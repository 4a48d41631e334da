//! The continuous archive: base snapshots, and the committed entries of the log with their times.
//!
//! `docs/archive.md` describes the format. The names of the files are its index (`names`), so [`Run`] and [`Piece`] need no key.
//! [`Log`] reads the entries of a run, and [`Tail`] those of a running member. This module applies no entry and writes no file.
//!
//! Start at [`runs`].

pub mod block;
mod catalog;
mod clocks;
mod files;
mod log;
mod names;
mod order;
mod tail;

pub use catalog::{Contents, is_continuous, pieces, runs, uncovered};
pub use clocks::{Clocks, STEP};
pub use files::{crc_of, missing};
pub use log::{Log, Stop};
pub use names::{Base, End, FORMAT, Made, Piece, Run, Step, millis};
pub use order::disorder;
pub use tail::{Committed, Tail};
