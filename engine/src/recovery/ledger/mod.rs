//! Checks whether the recovered data has the writes of every input file. The result is the
//! *ledger*, which lists each file as contained, left out, or unknown.
//!
//! | term | meaning |
//! | --- | --- |
//! | recovered data | The db that a recovery proposes to restore. The *recovered log* is the raft log that led to it. |
//! | base | The input whose db the recovery starts from, before any WAL is applied. |
//! | part | A db, a WAL or another file of an input. |
//! | report | The result for one part ([`LedgerLine`]). The ledger is the list of all reports. |
//! | contained | The recovered data has all writes of the part. |
//! | proven | Shown by records or WAL entries, as in the table below. A result is only *assumed* if it rests on what is usual, such as the order of two backups. |
//! | possible loss | Writes that the recovered data is proven to lack, or about which nothing is known. |
//! | forced start | A start of etcd with `--force-new-cluster`, which removes all other members and discards uncommitted entries. |
//! | bump | The number that a restore adds to the revision (`--bump-revision`). |
//! | bump marker | The empty record that such a restore writes at the bumped revision. |
//!
//! A part is unknown until evidence shows more. This module does not know why the recovered data
//! was chosen, and shares no comparison with `diagnose` or `replay`, so a wrong choice cannot
//! confirm itself.
//!
//! | evidence | shows | file |
//! | --- | --- | --- |
//! | two logs have the same request at one index | that they are equal up to there, because request ids are unique | `log_entries` |
//! | a log's writes are a db's revisions, in order | that the db has applied that log | `wal_match`, `missed_writes` |
//! | two dbs share records, and no key contradicts | that one continues the other, unless a restore lies between | `records` |
//! | the entries lead from the keys of one db to those of the other | that nothing was lost between them | `simulation`, `vanished` |
//! | the recovered data lists its member as removed, or a bump follows its last revision | that an old log has nothing more | `old_wals` |
//!
//! Start at [`DataLossLedger::check_inputs`]. `parts` reads the inputs, `applied_wals` checks the
//! logs that were applied, and `proof` collects what the recovered data is known to have. `dbs`,
//! `damaged_db`, `wals`, `unused_parts`, `nearby_files` and `siblings` give each part a
//! `LossCheckOutcome`, from which its status follows. `abandoned` finds the histories that a
//! restore has left on purpose. Only `sentences` has text for users.

mod abandoned;
mod account;
mod applied_wals;
mod damaged_db;
mod db_pair;
mod db_pair_auth;
mod db_pair_entries;
mod db_pair_records;
mod dbs;
mod folder;
mod intact_db;
mod leases_and_auth;
mod leaves;
mod line;
pub(crate) mod log_entries;
mod member_lines;
mod missed_writes;
mod nearby_files;
mod old_wals;
mod parts;
mod proof;
mod raw_files;
mod reason;
mod records;
mod replay_checks;
mod requests;
mod restore_evidence;
mod sentences;
mod siblings;
mod simulation;
#[cfg(test)]
mod tests;
mod unused_parts;
mod vanished;
mod wal_match;
mod wal_search;
mod wals;

pub use account::{DataLossLedger, RecoveredData};
pub use applied_wals::AppliedWal;
pub use folder::{RevisionDropCause, SkipCause, UnchosenBackupFile, WhyNotChosen};
pub(crate) use line::ReportedFileOrigin;
pub use line::{LedgerLine, LedgerPart};
pub use parts::{LedgerError, RecoveryInput};
pub use reason::LedgerStatus;
pub(crate) use reason::LossCheckOutcome;
