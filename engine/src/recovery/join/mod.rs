//! Builds one db from damaged copies of one history. It does not judge whether the result is the
//! newest data; `recovery::ledger` does, by checking it for the writes of every input.
//!
//! A record never changes, and only a compaction removes it. An entry is the same in every WAL that
//! has its index and term.
//!
//! | term | meaning |
//! | --- | --- |
//! | copy | What can be read of one input. |
//! | family | The copies that have one history. They are joined into one db. |
//! | base copy | The copy of a family whose leaf pages stay in place in the joined db. |
//! | history | In `slot` and its users, the records of the bucket `key` in the order of their revisions, with the gaps between them. |
//! | transaction, txn | The records of one main revision. |
//! | bbolt commit | One state of a db file, with the raft index that it had applied. A file can contain several. |
//! | proven, guessed | A revision or record is proven if the dbs and WALs allow no other, and guessed if it is only the likeliest. |
//! | unverified | A record or key that may be wrong, for an `UnverifiedReason`. |
//! | plan | The revision at which the joined records end, and the WAL entries to replay from there. |
//!
//! | file | question |
//! | --- | --- |
//! | `copy` | what can be read of one input? |
//! | `relation`, `family` | which inputs have one history, and the same raft indexes? |
//! | `chain` | which entries does raft's log matching allow? |
//! | `slot`, `history` | which records exist, and what may be missing between them? |
//! | `requests`, `prediction`, `anchors` | which entry created a revision? |
//! | `partial_keys`, `effects`, `transaction`, `fill` | which records did that entry write? |
//! | `cut` | which records does the db at a revision have, and which keys are unverified? |
//! | `tables` | which copy has the leases, the users and the members? |
//! | `plan` | from which revision does the WAL lead furthest? |
//! | `build` | which leaves of one file can stay in place in the new db? |
//! | `report` | what came from which input, and what is missing? |
//! | `gaps` | what must an incomplete db record about itself? |
//!
//! Start at the method `join` in `joined`.

mod anchors;
mod build;
mod chain;
mod copy;
mod cut;
mod effects;
mod family;
mod fill;
mod gaps;
mod history;
mod joined;
mod partial_keys;
mod plan;
mod prediction;
mod relation;
mod report;
mod requests;
mod slot;
mod tables;
#[cfg(test)]
mod tests;
mod transaction;

pub(crate) use copy::{FileChecksum, InputFiles, ReadableCopy};
pub(crate) use family::SameHistoryCopies;
pub(crate) use joined::JoinedDb;
pub(crate) use report::JoinReport;
pub use report::Taken;
