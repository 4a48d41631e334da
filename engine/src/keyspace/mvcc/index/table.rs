//! The hash table of one shard.
//!
//! The tables of a large index do not fit into the processor's cache, and waiting for memory would take a fifth of a
//! scan. This table can prefetch the place of a fingerprint, which general hash tables cannot. It uses linear probing;
//! fingerprints are random, so no input can cause long runs.

use super::{Fingerprint, Slot};
use crate::base::source::prefetch_value;

/// How many slots before their use the places of fingerprints are prefetched.
pub(super) const AHEAD: usize = 12;
/// The tag of an empty slot.
const EMPTY: u8 = 0;

/// Slots with different fingerprints.
#[derive(Clone, Default)]
pub(super) struct Table<K> {
    /// A byte of each slot's fingerprint, so that a search passes other slots without loading them. At least one is
    /// [`EMPTY`], unless there is none.
    tags: Vec<u8>,
    slots: Vec<Slot<K>>,
    len: usize,
}

/// The position in a table at which a fingerprint is, or belongs.
pub(super) struct Entry<'t, K> {
    table: &'t mut Table<K>,
    at: usize,
}

impl<K: Copy + Default> Table<K> {
    /// A table that takes `keys` fingerprints before it grows.
    pub(super) fn with_capacity(keys: usize) -> Self {
        let size = (keys * 3 / 2).max(8);
        Self { tags: vec![EMPTY; size], slots: vec![Slot::default(); size], len: 0 }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Slot<K>> {
        self.tags.iter().zip(&self.slots).filter(|(tag, _)| **tag != EMPTY).map(|(_, slot)| slot)
    }

    pub(super) fn get(&self, print: Fingerprint) -> Option<&Slot<K>> {
        self.used(self.position(print))
    }

    /// Asks the processor to load the place of `print`.
    pub(super) fn prefetch(&self, print: Fingerprint) {
        let home = self.home(print);
        self.tags.get(home).into_iter().for_each(prefetch_value);
        self.slots.get(home).into_iter().for_each(prefetch_value);
    }

    pub(super) fn entry(&mut self, print: Fingerprint) -> Entry<'_, K> {
        // Between 53 and 80 percent of the slots are in use.
        if (self.len + 1) * 5 > self.slots.len() * 4 {
            self.grow();
        }
        Entry { at: self.position(print), table: self }
    }

    #[cold]
    fn grow(&mut self) {
        let new = Self::with_capacity(self.slots.len());
        for slot in std::mem::replace(self, new).iter() {
            Entry { at: self.position(slot.fingerprint), table: self }.set(*slot);
        }
    }

    /// Where the search for a fingerprint begins. Its first word gives the shard and the tag, so this leaves it out.
    fn home(&self, [_, second, third]: Fingerprint) -> usize {
        let hash = u64::from(third) << 32 | u64::from(second);
        ((u128::from(hash) * self.slots.len() as u128) >> 64) as usize
    }

    fn position(&self, print: Fingerprint) -> usize {
        let (mut at, wanted) = (self.home(print), tag(print));
        while let Some(&tag) = self.tags.get(at).filter(|tag| **tag != EMPTY) {
            if tag == wanted && self.slots.get(at).is_some_and(|slot| slot.fingerprint == print) {
                break;
            }
            at = self.after(at);
        }
        at
    }

    fn used(&self, at: usize) -> Option<&Slot<K>> {
        self.slots.get(at).filter(|_| self.tags.get(at) != Some(&EMPTY))
    }

    fn after(&self, at: usize) -> usize {
        if at + 1 < self.tags.len() { at + 1 } else { 0 }
    }

    fn put(&mut self, at: usize, slot: Slot<K>) {
        if let Some(places) = self.tags.get_mut(at).zip(self.slots.get_mut(at)) {
            (*places.0, *places.1) = (tag(slot.fingerprint), slot);
        }
    }
}

impl<K: Copy + Default> Entry<'_, K> {
    pub(super) fn get(&self) -> Option<&Slot<K>> {
        self.table.used(self.at)
    }

    /// Stores `slot`, which must have the fingerprint of this entry.
    pub(super) fn set(self, slot: Slot<K>) {
        self.table.len += usize::from(self.get().is_none());
        self.table.put(self.at, slot);
    }

    /// Removes the slot if there is one. Later slots move up, so that no search stops at the gap (Knuth's algorithm R).
    pub(super) fn remove(self) {
        let Self { table, at: mut gap } = self;
        if table.used(gap).is_none() {
            return;
        }
        let (mut at, size) = (table.after(gap), table.slots.len());
        while let Some(&slot) = table.used(at) {
            let steps_from =
                |start: usize| if start <= at { at - start } else { at + size - start };
            if steps_from(table.home(slot.fingerprint)) >= steps_from(gap) {
                table.put(gap, slot);
                gap = at;
            }
            at = table.after(at);
        }
        table.tags.get_mut(gap).into_iter().for_each(|tag| *tag = EMPTY);
        table.len -= 1;
    }
}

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
                let print = [first << 22, 0, u32::MAX / 4 * home];
                let entry = table.entry(print);
                let before = match place {
                    Some(place) => map.insert(print, place),
                    None => map.remove(&print),
                };
                prop_assert_eq!(entry.get().map(|slot| slot.place().0), before);
                match place {
                    Some(place) => entry.set(Slot::new(print, RecordRef(place), ())),
                    None => entry.remove(),
                }
                prop_assert_eq!((table.iter().count(), table.len), (map.len(), map.len()));
                for (print, place) in &map {
                    prop_assert_eq!(table.get(*print).map(|slot| slot.place().0), Some(*place));
                }
            }
        }
    }
}
