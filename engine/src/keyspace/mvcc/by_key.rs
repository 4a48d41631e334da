//! Sorts records by their keys.
//!
//! The keys are spread over the whole file, so each comparison of two keys would wait twice for the
//! memory. Instead, each item carries 16 bytes of its key. Only items with the same 16 bytes read
//! the next 16.

use rayon::prelude::*;

use crate::base::source::prefetch;

/// How many bytes of its key an item carries.
const PIECE_BYTES: usize = 16;
/// How many items ahead the next piece is requested from memory.
const PREFETCH_DISTANCE: usize = 12;
/// Up to this many items, comparing whole keys is faster.
const MAX_WHOLE_KEY_ITEMS: usize = 8;
/// Up to this many items, one thread is faster than several.
const MAX_SERIAL_ITEMS: usize = 4096;
/// After this many pieces, whole keys are compared. This limits the recursion.
const MAX_PIECES: usize = 32;

/// A record to sort.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Keyed<'a> {
    /// The bytes of the key that are compared next. After sorting, they say whether it is the first
    /// item of its key.
    piece: (u64, u64),
    pub key: &'a [u8],
    /// Its position among all records, which also decides between records of the same key.
    pub position: usize,
}

impl<'a> Keyed<'a> {
    pub fn new(key: &'a [u8], position: usize) -> Self {
        Self { piece: piece(key, 0), key, position }
    }

    /// Whether a sorted item is the first one with its key.
    pub fn is_first(&self) -> bool {
        self.piece.0 == 1
    }

    fn set_first(&mut self, is_first: bool) {
        self.piece.0 = is_first.into();
    }
}

/// Returns the 16 bytes of `key` at offset `from` as two numbers that sort like the bytes. Missing
/// bytes are zeros.
fn piece(key: &[u8], from: usize) -> (u64, u64) {
    let rest = key.get(from..).unwrap_or_default();
    let number = match rest.first_chunk() {
        Some(whole) => u128::from_be_bytes(*whole),
        None => (0..PIECE_BYTES)
            .rev()
            .zip(rest)
            .map(|(shift, byte)| u128::from(*byte) << (8 * shift))
            .sum(),
    };
    ((number >> 64) as u64, number as u64)
}

/// Gives each item the piece of its key that starts at `from`.
fn refill(items: &mut [Keyed<'_>], from: usize) {
    let mut items = items.iter_mut();
    while let Some(item) = items.next() {
        if let Some(upcoming) =
            items.as_slice().get(PREFETCH_DISTANCE).and_then(|upcoming| upcoming.key.get(from..))
        {
            prefetch(upcoming);
        }
        item.piece = piece(item.key, from);
    }
}

/// Sorts new items by their keys, and those with the same key by their positions.
pub(super) fn sort(items: &mut [Keyed<'_>]) {
    sort_from(items, 0);
}

/// Sorts items whose keys have the same first `from` bytes, and whose pieces start there.
fn sort_from(items: &mut [Keyed<'_>], from: usize) {
    let end = from.saturating_add(PIECE_BYTES);
    if items.len() <= MAX_WHOLE_KEY_ITEMS || from >= MAX_PIECES * PIECE_BYTES {
        items.sort_unstable_by(|one, other| {
            let compare_rest = || {
                (one.key.get(from..), one.position).cmp(&(other.key.get(from..), other.position))
            };
            one.piece.cmp(&other.piece).then_with(compare_rest)
        });
        let mut last = None;
        for item in items {
            let current = (item.piece, item.key);
            item.set_first(last.replace(current) != Some(current));
        }
        return;
    }

    // If a key ends within the piece, the zeros in it may be its own or missing bytes. So the
    // length decides between equal pieces.
    let sort_key = |item: &Keyed<'_>| (item.piece, item.key.len().min(end.saturating_add(1)));
    // A run of items with equal pieces is either one key, or is sorted by its next pieces.
    let sort_run = |run: &mut [Keyed<'_>]| {
        if run.len() == 1 || run.first().is_some_and(|item| item.key.len() <= end) {
            run.sort_unstable_by_key(|item| item.position);
            run.iter_mut().enumerate().for_each(|(index, item)| item.set_first(index == 0));
        } else {
            match run.len() {
                ..=MAX_SERIAL_ITEMS => refill(run, end),
                _ => run.par_chunks_mut(MAX_SERIAL_ITEMS).for_each(|items| refill(items, end)),
            }
            sort_from(run, end);
        }
    };

    if items.len() <= MAX_SERIAL_ITEMS {
        items.sort_unstable_by_key(sort_key);
        items.chunk_by_mut(|one, other| sort_key(one) == sort_key(other)).for_each(sort_run);
    } else {
        items.par_sort_unstable_by_key(sort_key);
        items.par_chunk_by_mut(|one, other| sort_key(one) == sort_key(other)).for_each(sort_run);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn check(keys: &[Vec<u8>]) {
        let mut items: Vec<Keyed<'_>> =
            keys.iter().enumerate().map(|(at, key)| Keyed::new(key, at)).collect();
        sort(&mut items);
        let mut wanted: Vec<(&[u8], usize)> =
            keys.iter().enumerate().map(|(at, key)| (key.as_slice(), at)).collect();
        wanted.sort_unstable();
        let first = |at: usize| at == 0 || wanted[at - 1].0 != wanted[at].0;
        assert!((0..items.len()).all(|at| items[at].is_first() == first(at)));
        assert!(items.iter().map(|item| (item.key, item.position)).eq(wanted));
    }

    proptest! {
        #[test]
        fn the_order_is_that_of_the_keys(
            keys in prop::collection::vec(prop::collection::vec(0_u8..3, 0..40), 0..300),
            common in 0_usize..40,
        ) {
            let keys: Vec<_> = keys.iter().map(|key| [&vec![0; common], &key[..]].concat()).collect();
            check(&keys);
        }
    }

    #[test]
    fn many_keys_with_long_common_beginnings_are_sorted() {
        let key = |number: usize| {
            let length = [1, 9, 200, 300][number % 4];
            [vec![b'k'; length], (number * 7919 % 5000).to_string().into_bytes()].concat()
        };
        check(&(0..20_000).map(key).collect::<Vec<_>>());
        check(&vec![vec![0; 10_000]; 100]);
    }
}
