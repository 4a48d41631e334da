//! The paths through a request. A path chooses one branch in each transaction that it reaches.

use crate::input::wal_changes::{
    Branch,
    parse::{ParsedRequest, TxnBranch},
};

/// A set of paths, with one bit for each.
pub(super) type PathSet = u16;

/// Stands for the refusal of the whole request.
pub(super) const REFUSED: PathSet = 1 << 15;

/// Iterates over the single paths in `set`.
pub(super) fn each(mut set: PathSet) -> impl Iterator<Item = PathSet> {
    std::iter::from_fn(move || {
        let lowest = set.isolate_lowest_one();
        set ^= lowest;
        (lowest != 0).then_some(lowest)
    })
}

/// The paths of one request.
pub(super) struct Paths {
    pub all: PathSet,
    /// For each transaction, the paths through its success branch and through its failure branch.
    branches: Vec<[PathSet; 2]>,
    /// The transactions from this one on are not told apart, because the request has too many
    /// paths.
    distinguished: usize,
}

impl Paths {
    /// Enumerates the paths of a request. A transaction with comparisons doubles the paths that
    /// reach it, as long as they fit into a [`PathSet`].
    pub fn of(parsed: &ParsedRequest<'_>) -> Self {
        let mut paths = Self { all: 1, branches: Vec::new(), distinguished: 0 };
        for (txn, parent) in parsed.txns.iter().enumerate() {
            let reached = paths.through(*parent);
            let has_choice = !parsed.comparisons_of(txn).is_empty();
            let needed_bits =
                paths.all.count_ones() + if has_choice { reached.count_ones() } else { 0 };
            if paths.distinguished < txn || needed_bits > REFUSED.trailing_zeros() {
                paths.branches.push([reached; 2]);
                continue;
            }

            let failure = if has_choice { paths.duplicate(reached) } else { 0 };
            paths.branches.push([reached, failure]);
            paths.distinguished += 1;
        }
        paths
    }

    /// Adds a copy of each path in `set`, and returns the copies.
    fn duplicate(&mut self, set: PathSet) -> PathSet {
        let before = self.all;
        for path in each(set) {
            let copy = self.all + 1;
            self.all |= copy;
            for branch in self.branches.iter_mut().flatten().filter(|it| **it & path != 0) {
                *branch |= copy;
            }
        }
        self.all ^ before
    }

    /// The paths on which an operation at `place` may run.
    pub fn through(&self, place: Option<TxnBranch>) -> PathSet {
        place.map_or(self.all, |place| self.branch(place.txn, place.branch))
    }

    /// The paths through one branch of the transaction `txn`.
    pub fn branch(&self, txn: usize, branch: Branch) -> PathSet {
        let both = self.branches.get(txn);
        both.map_or(0, |both| both[usize::from(branch == Branch::Failure)])
    }

    /// Whether the path decides which branch of the transaction `txn` runs.
    pub fn decides(&self, txn: usize) -> bool {
        txn < self.distinguished
    }

    /// Whether an operation at `place` runs on every path through it.
    pub fn is_certain(&self, place: Option<TxnBranch>) -> bool {
        place.is_none_or(|place| self.decides(place.txn))
    }
}
