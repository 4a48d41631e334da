//! Chooses the best state that the inputs give.
//!
//! `rules` builds each `candidate`, and the ledger turns it into a `proposal`. `choose` takes the
//! one with the best ledger. `final_checks` adds the bump and the quota, and describes the result
//! as the `best_state`.

pub(super) mod backup_standing;
pub(super) mod best_state;
mod candidate;
pub(super) mod choose;
pub(super) mod final_checks;
mod joined_candidates;
mod other_histories;
mod proposal;
pub(super) mod rules;
