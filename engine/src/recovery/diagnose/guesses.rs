//! Chooses the outcomes to try for the requests on which servers disagree.
//!
//! No file says which entries a server applied again after a crash, or whose client had stopped waiting. A wrong guess shifts all
//! later revisions, so it lies before the first record that differs. The search goes on from the replay that came furthest.

use std::{cmp::Reverse, collections::BTreeSet};

use crate::base::collections::{CollectTree, set_of};

/// Maximum number of guesses before a difference that are changed one by one.
const DEPTH: usize = 16;

/// How a replay guesses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Rule {
    /// A request is accepted if a record fits it, or if that is its likely outcome.
    #[default]
    FitsOrLikely,
    Likely,
    Fits,
    Always,
}

/// The outcomes for one replay.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Guesses {
    rule: Rule,
    /// The entries that get the opposite outcome.
    turned: BTreeSet<u64>,
}

impl Guesses {
    /// Whether to accept the entry at `index`. If the db has a record that `fits` it, a later request may still have written that.
    pub fn accepts(&self, index: u64, fits: bool, is_likely: bool) -> bool {
        let by_rule = match self.rule {
            Rule::FitsOrLikely => fits || is_likely,
            Rule::Likely => is_likely,
            Rule::Fits => fits,
            Rule::Always => true,
        };
        by_rule != self.turned.contains(&index)
    }
}

/// The state of the search. It begins with the default [`Guesses`].
#[derive(Default)]
pub(super) struct Search {
    tried: BTreeSet<Guesses>,
    /// The next one is the last.
    pending: Vec<Guesses>,
    /// The entries whose changes have become pending.
    suspected: BTreeSet<u64>,
    best: Option<(i64, Reverse<usize>)>,
}

impl Search {
    /// Returns what to try after a replay with `last`, which has `differences` from the revision `wrong_at` on. `open` has the
    /// index of each entry that it guessed, and the revision before that entry.
    pub fn after(
        &mut self,
        last: Guesses,
        open: &[(u64, i64)],
        wrong_at: i64,
        differences: usize,
    ) -> Option<Guesses> {
        let score = Some((wrong_at, Reverse(differences)));
        let before = open.iter().rev().filter(|(_, revision)| *revision < wrong_at);
        let suspects = Vec::from_iter(before.map(|(index, _)| *index).take(DEPTH));
        // If a request is turned, its record may fit the next one.
        let has_new = suspects.iter().any(|index| !self.suspected.contains(index));
        if score > self.best || (score == self.best && has_new) {
            self.best = score;
            let turned = |change| Guesses { rule: last.rule, turned: &last.turned ^ &change };
            self.pending.extend(changes(&suspects).into_iter().rev().map(turned));
            self.suspected.extend(suspects);
        }
        self.suspected.first()?;
        self.tried.insert(last);
        let plain = [Rule::Likely, Rule::Fits, Rule::Always]
            .map(|rule| Guesses { rule, turned: BTreeSet::new() });
        let mut all = plain.into_iter().chain(std::iter::from_fn(|| self.pending.pop()));
        all.find(|next| !self.tried.contains(next))
    }
}

/// The sets of `suspects` to turn, the likely ones first. The latest suspect is the first.
///
/// A crash turns a row of neighbours. A pair moves an accepted request to another place.
fn changes(suspects: &[u64]) -> Vec<BTreeSet<u64>> {
    let row =
        |from: usize, to: usize| suspects.iter().take(to + 1).skip(from).copied().collect_set();
    let mut all = Vec::from_iter((0..suspects.len()).flat_map(|to| [row(0, to), row(to, to)]));
    for (to, earlier) in suspects.iter().enumerate() {
        for (from, later) in suspects.iter().enumerate().take(to) {
            all.extend([row(from, to), set_of([*earlier, *later])]);
        }
    }
    all
}
