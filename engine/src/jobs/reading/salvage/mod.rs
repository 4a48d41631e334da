//! Salvages a damaged input, for the job that writes a copy and for the jobs that only read.
//!
//! Both take the same `steps`: save the readable records, and then use the member's WAL. `wal`
//! applies it if it continues from the db, `rebuilt` uses a complete WAL instead of the db, and
//! `filled` takes lost records from any other WAL.
//!
//! The rest serves [`Options::salvage`](crate::member::Options::salvage). Start reading at `open`.
//! `damage` decides whether an input needs a salvage, `history` keeps the old versions that
//! `filled` drops, `tail` finds where replayed revisions cease to be proven, and `losses` says what
//! is missing.

mod damage;
mod filled;
mod history;
mod losses;
mod open;
mod rebuilt;
mod steps;
mod tail;
mod wal;

pub(crate) use filled::DbFilledFromWal;
pub(super) use open::open_or_salvage;
pub(crate) use steps::{PlannedSalvage, SalvageContext, WalRepair};
pub(crate) use wal::{ApplicableWal, MemberWal, WalMismatch};
