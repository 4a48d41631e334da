//! Chooses the best state that the inputs give.
//!
//! `rules` builds each `candidate`, and the ledger turns it into a `proposal`. `choose` takes the
//! one with the best ledger. `final_checks` adds the bump and the quota, and describes the result
//! as the `best_state`.
//!
//! - A *state* is the content of a db, possibly with WAL entries applied to it.
//! - Its *ledger* has a line for each db, WAL or other file of the inputs, which says whether the
//!   state has the writes of that file. A loss is *proven* if the file is shown to have writes that
//!   the state lacks, and *possible* if it is proven or cannot be ruled out.
//! - A *history* is a raft log that several inputs share. A restore begins a new one.
//! - A *joined* or *merged* state is pieced together from the intact pages and WAL entries of
//!   damaged inputs.
//! - The *bump* is the amount by which a restore raises the revision.

pub(super) mod backup_standing;
pub(super) mod best_state;
pub(super) mod candidate;
pub(super) mod choose;
pub(super) mod final_checks;
mod joined_candidates;
mod other_histories;
mod proposal;
pub(super) mod rules;
