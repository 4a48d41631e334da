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
enum AcceptanceRule {
    #[default]
    IfRecordMatchesOrLikely,
    IfLikely,
    IfRecordMatches,
    Always,
}

#[derive(Clone, Copy)]
pub(super) struct AcceptanceHints {
    /// A later request may still have written that record.
    pub matches_db_record: bool,
    pub is_likely_accepted: bool,
}

/// The outcomes for one replay.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct OutcomeGuesses {
    rule: AcceptanceRule,
    /// The entries that get the opposite outcome.
    flipped_indexes: BTreeSet<u64>,
}

impl OutcomeGuesses {
    pub fn accepts_entry(&self, index: u64, hints: AcceptanceHints) -> bool {
        let rule_accepts = match self.rule {
            AcceptanceRule::IfRecordMatchesOrLikely => {
                hints.matches_db_record || hints.is_likely_accepted
            }
            AcceptanceRule::IfLikely => hints.is_likely_accepted,
            AcceptanceRule::IfRecordMatches => hints.matches_db_record,
            AcceptanceRule::Always => true,
        };

        if self.flipped_indexes.contains(&index) { !rule_accepts } else { rule_accepts }
    }

    fn with_flipped(&self, indexes: &BTreeSet<u64>) -> Self {
        Self { rule: self.rule, flipped_indexes: &self.flipped_indexes ^ indexes }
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

/// The search begins with the default [`OutcomeGuesses`].
#[derive(Default)]
pub(super) struct OutcomeSearch {
    tried: BTreeSet<OutcomeGuesses>,
    pending_stack: Vec<OutcomeGuesses>,
    /// The entries for which flips have become pending.
    suspected_indexes: BTreeSet<u64>,
    best_score: Option<ReplayScore>,
}

impl OutcomeSearch {
    pub fn next_guesses_after(
        &mut self,
        failed: OutcomeGuesses,
        guessed_entries: &[GuessedEntry],
        score: ReplayScore,
    ) -> Option<OutcomeGuesses> {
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
                self.pending_stack.push(failed.with_flipped(indexes));
            }
            self.suspected_indexes.extend(possibly_misguessed);
        }

        if self.suspected_indexes.is_empty() {
            return None;
        }
        self.tried.insert(failed);
        self.next_untried_guesses()
    }

    fn next_untried_guesses(&mut self) -> Option<OutcomeGuesses> {
        let rules =
            [AcceptanceRule::IfLikely, AcceptanceRule::IfRecordMatches, AcceptanceRule::Always];
        let without_flips =
            rules.map(|rule| OutcomeGuesses { rule, flipped_indexes: BTreeSet::new() });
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
