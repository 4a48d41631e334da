//! Builds one state from damaged copies of one history. It does not judge whether that state is the newest; the ledger does.
//!
//! A record never changes, and only a compaction removes it. An entry is the same in every log that has its index and term.
//!
//! | file | question |
//! | --- | --- |
//! | `copy` | what can be read of one input? |
//! | `family` | which inputs have one history, and number their entries alike? |
//! | `chain` | which entries does raft's log matching allow? |
//! | `history` | which records exist, and what may be missing between them? |
//! | `outlook`, `anchors`, `effects`, `made`, `fill` | which entry made a revision, and with which records? |
//! | `cut` | which records does the state at a revision have, and which keys are in doubt? |
//! | `tables` | which copy has the leases, the users and the members? |
//! | `plan` | from which revision does the log lead furthest? |
//! | `build` | the db: the intact leaves of one file stay in place |
//!
//! Start at [`Family::join`] in `joined`.

mod anchors;
mod build;
mod chain;
mod copy;
mod cut;
mod effects;
mod family;
mod fill;
mod history;
mod joined;
mod made;
mod outlook;
mod plan;
mod slot;
mod tables;
#[cfg(test)]
mod tests;

pub(crate) use copy::{Copy, Digest, Files};
pub(crate) use family::Family;
pub use joined::Taken;
pub(crate) use joined::{Joined, Mending};
