//! Counts the keys of a range without visiting all of them again.
//!
//! Each page of a list reports how many keys are left, so counting them one by one would make the
//! whole list quadratic.

use std::{
    collections::VecDeque,
    ops::Range,
    sync::{Mutex, PoisonError},
};

/// How many neighbouring positions of the index share one count.
const BLOCK_LEN: usize = 1024;
/// The counts are kept for this many revisions. All pages of a list read the same one.
const KEPT_REVISIONS: usize = 16;

/// The revisions that were read last, with the number of keys in each block that was counted.
#[derive(Debug, Default)]
pub(super) struct KeyCounts(Mutex<VecDeque<(i64, Vec<Option<usize>>)>>);

impl KeyCounts {
    /// Returns the number of keys at the index positions `places` that exist at `revision`. The
    /// result of `count`, which counts keys one by one, is cached for each whole block.
    pub fn count(
        &self,
        revision: i64,
        places: Range<usize>,
        count: impl Fn(Range<usize>) -> usize,
    ) -> usize {
        let blocks = places.start.div_ceil(BLOCK_LEN)..places.end / BLOCK_LEN;
        if blocks.is_empty() {
            return count(places);
        }
        let mut total = count(places.start..blocks.start * BLOCK_LEN)
            + count(blocks.end * BLOCK_LEN..places.end);

        let mut recent = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let cached = recent.iter().position(|(counted_at, _)| *counted_at == revision);
        let (_, mut counts) = cached.and_then(|index| recent.remove(index)).unwrap_or_default();
        counts.resize(counts.len().max(blocks.end), None);
        for block in blocks {
            let start = block * BLOCK_LEN;
            total += *counts[block].get_or_insert_with(|| count(start..start + BLOCK_LEN));
        }

        recent.push_front((revision, counts));
        recent.truncate(KEPT_REVISIONS);
        total
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn counts_are_right_at_each_revision() {
        let (counts, mut rng) = (KeyCounts::default(), fastrand::Rng::with_seed(1));
        for _ in 0..500 {
            let revision = rng.usize(1..2 * KEPT_REVISIONS);
            let count = |places: Range<usize>| places.filter(|at| at % revision == 0).count();
            let start = rng.usize(..8) * BLOCK_LEN / 2 + rng.usize(..2);
            let places = start..start + rng.usize(..8) * BLOCK_LEN / 2 + rng.usize(..2);
            assert_eq!(counts.count(revision as i64, places.clone(), count), count(places));
        }
    }

    #[test]
    fn paging_visits_each_key_a_few_times() {
        const KEYS: usize = 1_000_000;
        let (counts, visited) = (KeyCounts::default(), Cell::new(0));
        let count = |places: Range<usize>| {
            visited.set(visited.get() + places.len());
            places.len()
        };

        for start in (0..KEYS).step_by(500) {
            assert_eq!(counts.count(1, start..KEYS, count), KEYS - start);
        }

        assert!(visited.get() < 5 * KEYS, "{}", visited.get());
    }
}
