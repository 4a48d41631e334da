//! Every subcommand and flag, with its help.
//!
//! Start reading at [`Command`]. The arguments of the subcommands are in one file for each group;
//! `reading` has those that many of them share. A new command also needs a line in `overview`.
//! `summary` writes the help for `-h`, `topics` the help for the shared flags, and `mistakes` the
//! tips for a wrong command line.

mod bench;
mod cobra;
mod code;
mod command;
mod connection;
mod defrag;
mod find;
mod global;
mod inside;
mod judging;
pub mod kube;
mod line;
mod members;
mod mistakes;
mod node;
mod overview;
mod owner;
mod parse;
mod reading;
mod recover;
pub mod secrets;
#[cfg(feature = "serve")]
mod serve;
mod shelf;
mod snapshots;
mod summary;
mod time;
mod topics;
mod undo;
mod wal;
mod what_happened;

pub use bench::Bench;
pub use code::Question;
pub use command::{Arguments, Command, Snapshot};
pub use connection::{Connection, documented};
pub use defrag::Defrag;
pub use find::Find;
pub use global::{Format, Global, ProgressKind};
pub use inside::{
    Carve, Choosing, Diff, Events, Get, HashKv, History, Keys, Log, Page, Showing, Top, Values,
};
pub use judging::{Doctor, Evidence, Explain, Report, Verify};
pub use members::{OrphanLeases, RepairMembership, Restore, RestoreContents, Salvage};
pub use node::{Apply, Machine, Node};
#[cfg(feature = "live")]
pub use node::{Rejoin, Start, Stop};
pub use owner::owner;
pub use parse::{accepted_words, parse, tip_after_failure};
pub use reading::{
    File, Hashing, Input, InputAt, Inputs, Reading, ReadingWhole, Salvaging, Sides, Until, Which,
};
pub use recover::Recover;
#[cfg(feature = "serve")]
pub use serve::{Clients, Serve};
pub use shelf::{Keep, List, Prune};
pub use snapshots::{Compact, Convert, Packing, Redact, Save};
pub use time::{At, Period, When};
pub use undo::{Archive, PutBack};
pub use wal::Wal;
pub use what_happened::WhatHappened;
