//! Chooses the outcomes to try for the requests on which servers disagree.
//!
//! No file says which entries a server applied again after a crash, or whose client had stopped
//! waiting. A wrong guess shifts all later revisions, so it lies before the first record that
//! differs. The search goes on from the replay that came furthest.

use std::{cmp::Reverse, collections::BTreeSet};

use crate::base::collections::set_of;

/// Maximum number of guesses before a difference that are changed one by one.
const MAX_SUSPECTS: usize = 16;

/// When a replay accepts a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum AssumeEtcdApplied {
    #[default]
    IfDbHasItsRecordOrLikely,
    IfLikely,
    IfDbHasItsRecord,
    Always,
}

#[derive(Clone, Copy)]
pub(super) struct SignsOfBeingApplied {
    /// A later request may still have written that record.
    pub matches_db_record: bool,
    pub is_likely_applied: bool,
}

/// The outcomes for one replay.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct AppliedOrRefusedGuesses {
    rule: AssumeEtcdApplied,
    /// The entries that get the opposite outcome.
    indexes_with_opposite_guess: BTreeSet<u64>,
}

impl AppliedOrRefusedGuesses {
    pub fn assumes_etcd_applied(&self, index: u64, signs: SignsOfBeingApplied) -> bool {
        let is_applied_by_rule = match self.rule {
            AssumeEtcdApplied::IfDbHasItsRecordOrLikely => {
                signs.matches_db_record || signs.is_likely_applied
            }
            AssumeEtcdApplied::IfLikely => signs.is_likely_applied,
            AssumeEtcdApplied::IfDbHasItsRecord => signs.matches_db_record,
            AssumeEtcdApplied::Always => true,
        };

        if self.indexes_with_opposite_guess.contains(&index) {
            !is_applied_by_rule
        } else {
            is_applied_by_rule
        }
    }

    fn with_opposite_guess_for(&self, indexes: &BTreeSet<u64>) -> Self {
        Self {
            rule: self.rule,
            indexes_with_opposite_guess: &self.indexes_with_opposite_guess ^ indexes,
        }
    }
}

pub(super) struct GuessedEntry {
    pub index: u64,
    pub revision_before: i64,
}

/// A replay with a higher score came closer to the db.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ReplayScore {
    pub first_wrong_revision: i64,
    pub difference_count: Reverse<usize>,
}

/// The search begins with the default [`AppliedOrRefusedGuesses`].
#[derive(Default)]
pub(super) struct AppliedOrRefusedSearch {
    tried: BTreeSet<AppliedOrRefusedGuesses>,
    pending_stack: Vec<AppliedOrRefusedGuesses>,
    /// The entries for which flips have become pending.
    suspected_indexes: BTreeSet<u64>,
    best_score: Option<ReplayScore>,
}

impl AppliedOrRefusedSearch {
    pub fn next_guesses_after(
        &mut self,
        failed: AppliedOrRefusedGuesses,
        guessed_entries: &[GuessedEntry],
        score: ReplayScore,
    ) -> Option<AppliedOrRefusedGuesses> {
        let possibly_misguessed: Vec<u64> = guessed_entries
            .iter()
            .rev()
            .filter(|entry| entry.revision_before < score.first_wrong_revision)
            .map(|entry| entry.index)
            .take(MAX_SUSPECTS)
            .collect();

        // If a request is flipped, its record may match the next one.
        let has_new_suspect =
            possibly_misguessed.iter().any(|index| !self.suspected_indexes.contains(index));
        let is_promising =
            self.best_score.is_none_or(|best| score > best || (score == best && has_new_suspect));
        if is_promising {
            self.best_score = Some(score);
            for indexes in index_sets_to_flip(&possibly_misguessed).iter().rev() {
                self.pending_stack.push(failed.with_opposite_guess_for(indexes));
            }
            self.suspected_indexes.extend(possibly_misguessed);
        }

        if self.suspected_indexes.is_empty() {
            return None;
        }
        self.tried.insert(failed);
        self.next_untried_guesses()
    }

    fn next_untried_guesses(&mut self) -> Option<AppliedOrRefusedGuesses> {
        let rules = [
            AssumeEtcdApplied::IfLikely,
            AssumeEtcdApplied::IfDbHasItsRecord,
            AssumeEtcdApplied::Always,
        ];
        let without_flips = rules.map(|rule| AppliedOrRefusedGuesses {
            rule,
            indexes_with_opposite_guess: BTreeSet::new(),
        });
        let pending = std::iter::from_fn(|| self.pending_stack.pop());

        without_flips.into_iter().chain(pending).find(|guesses| !self.tried.contains(guesses))
    }
}

/// The likely sets come first. `possibly_misguessed` begins with the latest entry.
///
/// A crash flips consecutive suspects. A pair moves an accepted request to another place.
fn index_sets_to_flip(possibly_misguessed: &[u64]) -> Vec<BTreeSet<u64>> {
    let consecutive =
        |first: usize, last: usize| set_of(possibly_misguessed[first..=last].iter().copied());

    let mut index_sets = Vec::new();
    for (position, &suspect) in possibly_misguessed.iter().enumerate() {
        index_sets.push(consecutive(0, position));
        index_sets.push(set_of([suspect]));
    }

    for (last, &last_suspect) in possibly_misguessed.iter().enumerate() {
        for (first, &first_suspect) in possibly_misguessed[..last].iter().enumerate() {
            index_sets.push(consecutive(first, last));
            index_sets.push(set_of([first_suspect, last_suspect]));
        }
    }
    index_sets
}
