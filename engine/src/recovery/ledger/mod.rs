//! Accounts for every part of every input in a finished state: contained, left out, or unknown.
//!
//! The *state* is the recovered data. A *part* is a db, a WAL or another file of an input, and a *line* is the result for one part.
//!
//! A part is unknown until evidence shows more. This module does not know why the state was chosen, and shares no comparison with
//! `diagnose` or `replay`, so a wrong choice cannot confirm itself.
//!
//! | evidence | shows | file |
//! | --- | --- | --- |
//! | two logs have the same request at one index | that they are equal up to there, because request ids are unique | `log_entries` |
//! | a log's writes are a db's revisions, in order | that the db has applied that log | `align`, `unapplied` |
//! | two dbs share records, and no key contradicts | that one continues the other, unless a restore lies between | `records` |
//! | the entries lead from the keys of one db to those of the other | that nothing was lost between them | `forward`, `vanished` |
//! | the state lists its member as removed, or a bump follows its last revision | that an old log has nothing more | `ended` |
//!
//! Start at [`Ledger::of`]. `parts` reads the inputs, `applied_logs` checks the logs that were applied, and `proof` collects what the state is
//! known to have. `dbs`, `remains`, `logs`, `inside`, `strays` and `siblings` give each part a `Reason`, from which its status follows.
//! `abandoned` finds the histories that a restore has left on purpose. Only `sentences` has text for users.

mod abandoned;
mod account;
mod align;
mod applied_logs;
mod db_pair;
mod dbs;
mod ended;
mod folder;
mod forward;
mod inside;
mod leaves;
mod line;
pub(crate) mod log_entries;
mod logs;
mod member_lines;
mod parts;
mod proof;
mod reason;
mod records;
mod remains;
mod sentences;
mod siblings;
mod stored;
mod strays;
mod subjects;
#[cfg(test)]
mod tests;
mod unapplied;
mod vanished;

pub use account::{Ledger, State};
pub use applied_logs::AppliedLog;
pub use folder::{FallCause, Sibling, SiblingRole, SkipCause};
pub use line::LedgerLine;
pub(crate) use line::{Origin, Part};
pub use parts::{Error, Input};
pub use reason::LedgerStatus;
pub(crate) use reason::Reason;
