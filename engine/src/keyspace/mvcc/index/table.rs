//! Implements the hash table of one shard.
//!
//! The tables of a large index do not fit into the processor's cache, and waiting for memory would
//! take a fifth of a scan. This table can prefetch the place of a fingerprint, which general hash
//! tables cannot. It uses linear probing; fingerprints are random, so no input can cause long runs.

use super::{Fingerprint, Slot};
use crate::base::source::prefetch_value;

/// How many slots before their use the places of fingerprints are prefetched.
pub(super) const PREFETCH_DISTANCE: usize = 12;
/// The tag of an empty slot.
const EMPTY: u8 = 0;

/// A hash table with at most one slot for each fingerprint.
#[derive(Clone, Default)]
pub(super) struct Table<K> {
    /// A byte of each slot's fingerprint, so that a search passes other slots without loading them.
    /// At least one is [`EMPTY`], unless there is none.
    tags: Vec<u8>,
    slots: Vec<Slot<K>>,
    len: usize,
}

/// The position in a table at which a fingerprint is, or belongs.
pub(super) struct Entry<'t, K> {
    table: &'t mut Table<K>,
    index: usize,
}

impl<K: Copy + Default> Table<K> {
    /// Creates a table that takes `keys` fingerprints before it grows.
    pub(super) fn with_capacity(keys: usize) -> Self {
        let size = (keys * 3 / 2).max(8);
        Self { tags: vec![EMPTY; size], slots: vec![Slot::default(); size], len: 0 }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Slot<K>> {
        self.tags.iter().zip(&self.slots).filter(|(tag, _)| **tag != EMPTY).map(|(_, slot)| slot)
    }

    pub(super) fn get(&self, fingerprint: Fingerprint) -> Option<&Slot<K>> {
        self.occupied(self.position(fingerprint))
    }

    /// Asks the processor to load the place of `fingerprint`.
    pub(super) fn prefetch(&self, fingerprint: Fingerprint) {
        let home = self.home(fingerprint);
        self.tags.get(home).into_iter().for_each(prefetch_value);
        self.slots.get(home).into_iter().for_each(prefetch_value);
    }

    /// Returns the position for `fingerprint`. The table grows first if one more slot would
    /// overfill it.
    pub(super) fn entry(&mut self, fingerprint: Fingerprint) -> Entry<'_, K> {
        // Between 53 and 80 percent of the slots are in use.
        if (self.len + 1) * 5 > self.slots.len() * 4 {
            self.grow();
        }
        Entry { index: self.position(fingerprint), table: self }
    }

    #[cold]
    fn grow(&mut self) {
        let new = Self::with_capacity(self.slots.len());
        for slot in std::mem::replace(self, new).iter() {
            Entry { index: self.position(slot.fingerprint), table: self }.set(*slot);
        }
    }

    /// Returns the index at which the search for a fingerprint begins. It ignores the first word,
    /// which already gives the shard and the tag.
    fn home(&self, [_, second, third]: Fingerprint) -> usize {
        let hash = u64::from(third) << 32 | u64::from(second);
        ((u128::from(hash) * self.slots.len() as u128) >> 64) as usize
    }

    /// Returns the index of the slot with `fingerprint`, or of the empty slot at which the search
    /// ends.
    fn position(&self, fingerprint: Fingerprint) -> usize {
        let (mut index, wanted) = (self.home(fingerprint), tag(fingerprint));
        while let Some(&tag) = self.tags.get(index).filter(|tag| **tag != EMPTY) {
            if tag == wanted
                && self.slots.get(index).is_some_and(|slot| slot.fingerprint == fingerprint)
            {
                break;
            }
            index = self.next_index(index);
        }
        index
    }

    fn occupied(&self, index: usize) -> Option<&Slot<K>> {
        self.slots.get(index).filter(|_| self.tags.get(index) != Some(&EMPTY))
    }

    /// Returns the next index to probe, which wraps around at the end.
    fn next_index(&self, index: usize) -> usize {
        if index + 1 < self.tags.len() { index + 1 } else { 0 }
    }

    fn put(&mut self, index: usize, slot: Slot<K>) {
        if let Some(places) = self.tags.get_mut(index).zip(self.slots.get_mut(index)) {
            (*places.0, *places.1) = (tag(slot.fingerprint), slot);
        }
    }
}

impl<K: Copy + Default> Entry<'_, K> {
    pub(super) fn get(&self) -> Option<&Slot<K>> {
        self.table.occupied(self.index)
    }

    /// Stores `slot`, which must have the fingerprint of this entry.
    pub(super) fn set(self, slot: Slot<K>) {
        self.table.len += usize::from(self.get().is_none());
        self.table.put(self.index, slot);
    }

    /// Removes the slot if there is one. Later slots move up, so that no search stops at the gap
    /// (Knuth's algorithm R).
    pub(super) fn remove(self) {
        let Self { table, index: mut gap } = self;
        if table.occupied(gap).is_none() {
            return;
        }

        let (mut index, size) = (table.next_index(gap), table.slots.len());
        while let Some(&slot) = table.occupied(index) {
            let steps_from =
                |start: usize| if start <= index { index - start } else { index + size - start };
            if steps_from(table.home(slot.fingerprint)) >= steps_from(gap) {
                table.put(gap, slot);
                gap = index;
            }
            index = table.next_index(index);
        }

        table.tags.get_mut(gap).into_iter().for_each(|tag| *tag = EMPTY);
        table.len -= 1;
    }
}

/// Returns a byte of the fingerprint that is never [`EMPTY`].
fn tag([first, ..]: Fingerprint) -> u8 {
    ((first >> 24) as u8).max(EMPTY + 1)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::{super::RecordRef, *};

    proptest! {
        /// Most of these fingerprints have the same few homes, among them the last slot.
        #[test]
        fn a_table_has_what_a_map_has(
            steps in prop::collection::vec((0..12_u32, 0..5_u32, prop::option::of(0..99_u64)), 0..300),
        ) {
            let (mut table, mut map) = (Table::<()>::default(), BTreeMap::new());
            for (first, home, place) in steps {
                let fingerprint = [first << 22, 0, u32::MAX / 4 * home];
                let entry = table.entry(fingerprint);
                let before = match place {
                    Some(place) => map.insert(fingerprint, place),
                    None => map.remove(&fingerprint),
                };
                prop_assert_eq!(entry.get().map(|slot| slot.place().0), before);
                match place {
                    Some(place) => entry.set(Slot::new(fingerprint, RecordRef(place), ())),
                    None => entry.remove(),
                }
                prop_assert_eq!((table.iter().count(), table.len), (map.len(), map.len()));
                for (fingerprint, place) in &map {
                    prop_assert_eq!(table.get(*fingerprint).map(|slot| slot.place().0), Some(*place));
                }
            }
        }
    }
}
