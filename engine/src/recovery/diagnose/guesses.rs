//! Chooses the outcomes to try for the requests on which servers disagree.
//!
//! No file says which entries a server applied again after a crash, or whose client had stopped
//! waiting. A wrong guess shifts all later revisions, so it lies before the first record that
//! differs. The search goes on from the replay that came furthest.

use std::{cmp::Reverse, collections::BTreeSet};

/// Maximum number of guesses before a difference that are changed one by one.
const MAX_SUSPECTS: usize = 16;

/// The rule by which a replay decides that a request with an ambiguous outcome succeeded. The
/// variants refer to the [`SignsOfSuccess`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum AssumeRequestSucceeded {
    #[default]
    IfEitherSign,
    IfSimulationSucceeds,
    IfDbHasItsRecord,
    Always,
}

/// The evidence that the server accepted an ambiguous request.
#[derive(Clone, Copy)]
pub(super) struct SignsOfSuccess {
    /// Whether the db's next record matches the request. A later request may still have written it.
    pub matches_db_record: bool,
    /// Whether the request succeeds by the replay's model of the server.
    pub succeeds_in_simulation: bool,
}

/// The outcomes that one replay assumes for the ambiguous requests: a rule, and its exceptions.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RequestOutcomeGuesses {
    rule: AssumeRequestSucceeded,
    /// The entries that get the opposite outcome.
    flipped_indexes: BTreeSet<u64>,
}

impl RequestOutcomeGuesses {
    pub fn assumes_request_succeeded(&self, index: u64, signs: SignsOfSuccess) -> bool {
        let succeeded_by_rule = match self.rule {
            AssumeRequestSucceeded::IfEitherSign => {
                signs.matches_db_record || signs.succeeds_in_simulation
            }
            AssumeRequestSucceeded::IfSimulationSucceeds => signs.succeeds_in_simulation,
            AssumeRequestSucceeded::IfDbHasItsRecord => signs.matches_db_record,
            AssumeRequestSucceeded::Always => true,
        };

        if self.flipped_indexes.contains(&index) { !succeeded_by_rule } else { succeeded_by_rule }
    }

    /// Returns a copy in which the outcome of each entry in `indexes` is reversed.
    fn with_flipped(&self, indexes: &BTreeSet<u64>) -> Self {
        Self { rule: self.rule, flipped_indexes: &self.flipped_indexes ^ indexes }
    }
}

/// An entry whose outcome a replay had to guess.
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

/// The search for guesses with which a replay reproduces the db. It begins with the default
/// [`RequestOutcomeGuesses`].
#[derive(Default)]
pub(super) struct RequestOutcomeSearch {
    tried: BTreeSet<RequestOutcomeGuesses>,
    guesses_to_try: Vec<RequestOutcomeGuesses>,
    /// The entries whose opposite outcome has been added to `guesses_to_try`.
    suspected_indexes: BTreeSet<u64>,
    best_similarity: Option<SimilarityToDb>,
}

impl RequestOutcomeSearch {
    /// Records that the replay with the guesses `failed` did not reproduce the db, and returns the
    /// guesses to try next. Returns `None` if none are left, or if no guess precedes the
    /// difference.
    ///
    /// Variations of `failed` are only queued if that replay came at least as close as any before.
    pub fn next_guesses(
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
            for indexes in index_sets_to_flip(&possibly_misguessed).iter().rev() {
                self.guesses_to_try.push(failed.with_flipped(indexes));
            }
            self.suspected_indexes.extend(possibly_misguessed);
        }

        if self.suspected_indexes.is_empty() {
            return None;
        }
        self.tried.insert(failed);
        self.next_untried_guesses()
    }

    /// Returns the next untried guesses: first each other rule without exceptions, and then the
    /// variation that was queued last.
    fn next_untried_guesses(&mut self) -> Option<RequestOutcomeGuesses> {
        let rules = [
            AssumeRequestSucceeded::IfSimulationSucceeds,
            AssumeRequestSucceeded::IfDbHasItsRecord,
            AssumeRequestSucceeded::Always,
        ];
        let rules_without_exceptions =
            rules.map(|rule| RequestOutcomeGuesses { rule, flipped_indexes: BTreeSet::new() });
        let pending = std::iter::from_fn(|| self.guesses_to_try.pop());

        rules_without_exceptions
            .into_iter()
            .chain(pending)
            .find(|guesses| !self.tried.contains(guesses))
    }
}

/// Returns the sets of raft indexes whose outcomes to reverse together, the most likely first.
/// `suspects` must be ordered from the newest to the oldest.
///
/// A crash changes the outcome of consecutive requests. Two outcomes are swapped if a record was
/// attributed to the wrong request.
fn index_sets_to_flip(suspects: &[u64]) -> Vec<BTreeSet<u64>> {
    let consecutive_suspects =
        |first: usize, last: usize| BTreeSet::from_iter(suspects[first..=last].iter().copied());

    let mut likeliest_first = Vec::new();
    for (position, &index) in suspects.iter().enumerate() {
        likeliest_first.push(consecutive_suspects(0, position));
        likeliest_first.push(BTreeSet::from_iter([index]));
    }

    for (last, &older_index) in suspects.iter().enumerate() {
        for (first, &newer_index) in suspects[..last].iter().enumerate() {
            let swapped_pair = BTreeSet::from_iter([newer_index, older_index]);
            likeliest_first.push(consecutive_suspects(first, last));
            likeliest_first.push(swapped_pair);
        }
    }
    likeliest_first
}
