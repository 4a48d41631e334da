//! Chooses the outcomes to try for the requests on which servers disagree.
//!
//! No file says which entries a server applied again after a crash, or whose client had stopped
//! waiting. A wrong guess shifts all later revisions, so it lies before the first record that
//! differs. The search goes on from the replay that came furthest.

use std::{cmp::Reverse, collections::BTreeSet};

use crate::base::collections::set_of;

/// Maximum number of guesses before a difference that are changed one by one.
const MAX_SUSPECTS: usize = 16;

/// When a replay lets a request with an ambiguous outcome succeed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum AssumeRequestSucceeded {
    #[default]
    IfDbHasItsRecordOrSimulationSucceeds,
    IfSimulationSucceeds,
    IfDbHasItsRecord,
    Always,
}

#[derive(Clone, Copy)]
pub(super) struct SignsOfSuccess {
    /// A later request may still have written that record.
    pub matches_db_record: bool,
    pub succeeds_in_simulation: bool,
}

/// The outcomes for one replay.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RequestOutcomeGuesses {
    rule: AssumeRequestSucceeded,
    /// The entries that get the opposite outcome.
    indexes_with_opposite_guess: BTreeSet<u64>,
}

impl RequestOutcomeGuesses {
    pub fn assumes_request_succeeded(&self, index: u64, signs: SignsOfSuccess) -> bool {
        let succeeded_by_rule = match self.rule {
            AssumeRequestSucceeded::IfDbHasItsRecordOrSimulationSucceeds => {
                signs.matches_db_record || signs.succeeds_in_simulation
            }
            AssumeRequestSucceeded::IfSimulationSucceeds => signs.succeeds_in_simulation,
            AssumeRequestSucceeded::IfDbHasItsRecord => signs.matches_db_record,
            AssumeRequestSucceeded::Always => true,
        };

        if self.indexes_with_opposite_guess.contains(&index) {
            !succeeded_by_rule
        } else {
            succeeded_by_rule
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

/// How close the result of a replay is to the db. Greater is closer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SimilarityToDb {
    pub first_revision_differing_from_db: i64,
    pub difference_count: Reverse<usize>,
}

/// The search begins with the default [`RequestOutcomeGuesses`].
#[derive(Default)]
pub(super) struct RequestOutcomeSearch {
    tried: BTreeSet<RequestOutcomeGuesses>,
    guesses_to_try: Vec<RequestOutcomeGuesses>,
    /// The entries whose opposite outcome has been added to `guesses_to_try`.
    suspected_indexes: BTreeSet<u64>,
    best_similarity: Option<SimilarityToDb>,
}

impl RequestOutcomeSearch {
    pub fn next_guesses_after_failed_replay(
        &mut self,
        failed: RequestOutcomeGuesses,
        guessed_entries: &[GuessedEntry],
        similarity: SimilarityToDb,
    ) -> Option<RequestOutcomeGuesses> {
        let possibly_misguessed: Vec<u64> = guessed_entries
            .iter()
            .rev()
            .filter(|entry| entry.revision_before < similarity.first_revision_differing_from_db)
            .map(|entry| entry.index)
            .take(MAX_SUSPECTS)
            .collect();

        // If a request is flipped, its record may match the next one.
        let has_new_suspect =
            possibly_misguessed.iter().any(|index| !self.suspected_indexes.contains(index));
        let is_promising = self
            .best_similarity
            .is_none_or(|best| similarity > best || (similarity == best && has_new_suspect));
        if is_promising {
            self.best_similarity = Some(similarity);
            for indexes in
                entry_sets_whose_assumed_success_to_flip(&possibly_misguessed).iter().rev()
            {
                self.guesses_to_try.push(failed.with_opposite_guess_for(indexes));
            }
            self.suspected_indexes.extend(possibly_misguessed);
        }

        let can_wrong_guess_explain_difference = !self.suspected_indexes.is_empty();
        if !can_wrong_guess_explain_difference {
            return None;
        }
        self.tried.insert(failed);
        self.next_untried_guesses()
    }

    fn next_untried_guesses(&mut self) -> Option<RequestOutcomeGuesses> {
        let rules = [
            AssumeRequestSucceeded::IfSimulationSucceeds,
            AssumeRequestSucceeded::IfDbHasItsRecord,
            AssumeRequestSucceeded::Always,
        ];
        let rules_without_exceptions = rules.map(|rule| RequestOutcomeGuesses {
            rule,
            indexes_with_opposite_guess: BTreeSet::new(),
        });
        let pending = std::iter::from_fn(|| self.guesses_to_try.pop());

        rules_without_exceptions
            .into_iter()
            .chain(pending)
            .find(|guesses| !self.tried.contains(guesses))
    }
}

/// Returns sets of raft indexes, the most likely first.
///
/// A crash changes the outcome of consecutive requests. Two outcomes are swapped if a record was
/// attributed to the wrong request.
fn entry_sets_whose_assumed_success_to_flip(
    suspect_indexes_newest_first: &[u64],
) -> Vec<BTreeSet<u64>> {
    let consecutive_suspects = |first: usize, last: usize| {
        set_of(suspect_indexes_newest_first[first..=last].iter().copied())
    };

    let mut likeliest_first = Vec::new();
    for (position, &index) in suspect_indexes_newest_first.iter().enumerate() {
        likeliest_first.push(consecutive_suspects(0, position));
        likeliest_first.push(set_of([index]));
    }

    for (last, &older_index) in suspect_indexes_newest_first.iter().enumerate() {
        for (first, &newer_index) in suspect_indexes_newest_first[..last].iter().enumerate() {
            let pair_with_swapped_outcomes = set_of([newer_index, older_index]);
            likeliest_first.push(consecutive_suspects(first, last));
            likeliest_first.push(pair_with_swapped_outcomes);
        }
    }
    likeliest_first
}
