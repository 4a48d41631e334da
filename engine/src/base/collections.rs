//! Sorts slices and fills B-trees with little machine code.
//!
//! The standard library compiles its sort again for each element type and each closure, and
//! `collect` into a B-tree sorts too. These copies would be a large part of the build. Use this
//! module unless a profile shows that the call matters.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
};

/// Stable sorts that all share one compiled sort. They sort the positions of the elements, and then
/// move each element once.
pub(crate) trait StableSort<T> {
    fn stable_sort_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    fn stable_sort_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.stable_sort_by(|a, b| key(a).cmp(&key(b)));
    }

    fn stable_sort(&mut self)
    where
        T: Ord,
    {
        self.stable_sort_by(T::cmp);
    }
}

impl<T> StableSort<T> for [T] {
    fn stable_sort_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let order = sorted_positions(self.len(), &mut |a, b| compare(&self[a], &self[b]));
        move_into_order(order, &mut |a, b| self.swap(a, b));
    }
}

/// Returns the positions below `len` in the order that `compare` gives their elements.
#[inline(never)]
fn sorted_positions(len: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    let mut positions = Vec::from_iter(0..len);
    positions.sort_by(|a, b| compare(*a, *b));
    positions
}

/// Calls `swap` until each position has the element that was at `order[position]` before.
#[inline(never)]
fn move_into_order(mut order: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..order.len() {
        // Follow the cycle that begins here, and mark each of its positions as done.
        let mut position = start;
        loop {
            let source = std::mem::replace(&mut order[position], position);
            if source == start || source == position {
                break;
            }
            swap(position, source);
            position = source;
        }
    }
}

/// Like `BTreeMap::from_iter`. If a key occurs several times, its last value stays.
pub(crate) fn map_of<K: Ord, V>(entries: impl IntoIterator<Item = (K, V)>) -> BTreeMap<K, V> {
    let mut map = BTreeMap::new();
    for (key, value) in entries {
        map.insert(key, value);
    }
    map
}

/// Like `BTreeSet::from_iter`.
pub(crate) fn set_of<T: Ord>(items: impl IntoIterator<Item = T>) -> BTreeSet<T> {
    let mut set = BTreeSet::new();
    for item in items {
        set.insert(item);
    }
    set
}

/// [`map_of`] and [`set_of`] for the end of a chain of iterators.
pub(crate) trait CollectTree: Iterator + Sized {
    fn collect_map<K: Ord, V>(self) -> BTreeMap<K, V>
    where
        Self: Iterator<Item = (K, V)>,
    {
        map_of(self)
    }

    fn collect_set(self) -> BTreeSet<Self::Item>
    where
        Self::Item: Ord,
    {
        set_of(self)
    }
}

impl<I: Iterator> CollectTree for I {}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_results_are_those_of_the_standard_library(pairs: Vec<(u8, u16)>) {
            let (mut ours, mut theirs) = (pairs.clone(), pairs.clone());
            ours.stable_sort_by_key(|(key, _)| key % 8);
            theirs.sort_by_key(|(key, _)| key % 8);
            prop_assert_eq!(ours, theirs);
            prop_assert_eq!(map_of(pairs.clone()), BTreeMap::from_iter(pairs.clone()));
            prop_assert_eq!(set_of(&pairs), BTreeSet::from_iter(&pairs));
        }
    }
}
