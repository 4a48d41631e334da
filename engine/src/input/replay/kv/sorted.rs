//! A sorted list of keys from which keys can be removed.

use std::cell::Cell;

/// A sorted list of keys. Iteration skips any number of removed keys at once, because each removed
/// key refers to a later position, and these references are shortened whenever they are followed.
#[derive(Debug)]
pub(super) struct SortedKeys<'a> {
    keys: Vec<&'a [u8]>,
    /// For each key its own index, or a later one if the key was removed.
    next: Vec<Cell<usize>>,
}

impl<'a> SortedKeys<'a> {
    /// Wraps `keys`, which must be sorted.
    pub(super) fn new(keys: Vec<&'a [u8]>) -> Self {
        let next = (0..keys.len()).map(Cell::new).collect();
        Self { keys, next }
    }

    /// Removes `key` if it is in the list.
    pub(super) fn remove(&self, key: &[u8]) {
        if let Ok(index) = self.keys.binary_search(&key)
            && let Some(next) = self.next.get(index)
            && next.get() == index
        {
            next.set(index.saturating_add(1));
        }
    }

    /// The remaining keys, starting at `key`.
    pub(super) fn iter_from(&self, key: &[u8]) -> impl Iterator<Item = &'a [u8]> {
        let mut index = self.keys.partition_point(|listed| *listed < key);
        std::iter::from_fn(move || {
            let remaining = self.next_remaining(index);
            index = remaining.saturating_add(1);
            self.keys.get(remaining).copied()
        })
    }

    /// The index of the first remaining key at or after `index`.
    fn next_remaining(&self, mut index: usize) -> usize {
        while let Some(next) = self.next.get(index) {
            let ahead = next.get();
            if ahead == index {
                break;
            }
            // Shorten the reference, so that the next call skips twice as far.
            if let Some(further) = self.next.get(ahead) {
                next.set(further.get());
            }
            index = ahead;
        }
        index
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_struck_out_are_passed_over() {
        let names: Vec<Vec<u8>> = (0..100_u8).map(|n| vec![n]).collect();
        let sorted = SortedKeys::new(names.iter().map(Vec::as_slice).collect());
        let left = |from: u8| sorted.iter_from(&[from]).map(|key| key[0]).collect::<Vec<_>>();
        assert_eq!(left(97), [97, 98, 99]);
        for n in (1..99).rev().chain(10..20) {
            sorted.remove(&[n]);
        }
        sorted.remove(b"none");
        assert_eq!(
            (left(0), left(1), left(99), left(100)),
            (vec![0, 99], vec![99], vec![99], vec![])
        );
    }

    #[test]
    fn a_long_row_struck_out_is_not_walked_again_and_again() {
        let names: Vec<[u8; 4]> = (0..100_000_u32).map(u32::to_be_bytes).collect();
        let sorted = SortedKeys::new(names.iter().map(<[u8; 4]>::as_slice).collect());
        names.iter().for_each(|name| sorted.remove(name));
        // Without shortened references, this would take ten billion steps.
        for name in &names {
            assert_eq!(sorted.iter_from(name).next(), None);
        }
    }
}
