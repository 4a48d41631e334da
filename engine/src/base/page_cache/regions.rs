//! Loads the file ahead of a scan and evicts the pages behind it. The leaves must be in order.
//!
//! Without eviction, the scan would replace the whole page cache, including the part of the file
//! that is already there. It would also touch all free memory, which a virtual machine provides
//! more slowly than a fast disk reads.

use std::collections::{BTreeSet, VecDeque};

use super::{BLOCK_BYTES, Others};
use crate::base::source::{evict, is_cached, load};

/// The unit of loading and eviction, in bytes.
pub(super) const REGION_BYTES: u64 = 16 * BLOCK_BYTES;

/// Loads and evicts the regions of one file.
#[derive(Debug)]
pub(super) struct Window {
    /// The regions that were loaded or visited.
    requested: BTreeSet<u64>,
    /// The regions that were not cached before the scan, and that it has not visited.
    cold: BTreeSet<u64>,
    /// The visited regions that were cold and are still cached, the oldest first.
    evictable: VecDeque<u64>,
    /// The number of the newest regions in `evictable` that the scan may still use.
    in_use: usize,
}

impl Window {
    /// Notes which regions of `bytes` are cached. The scan must not have begun.
    pub(super) fn of(bytes: &[u8]) -> Self {
        let regions = bytes.chunks(REGION_BYTES as usize).zip(0..);
        let cold =
            regions.filter(|(region, _)| !region.get(region.len() / 2).is_some_and(is_cached));
        // The key index reads half a region for each thread in a wave, and may return to the
        // previous wave.
        Self::new(
            cold.map(|(_, number)| number).collect::<BTreeSet<_>>(),
            8 + 2 * rayon::current_num_threads(),
        )
    }

    fn new(cold: BTreeSet<u64>, in_use: usize) -> Self {
        Self { requested: BTreeSet::new(), cold, evictable: VecDeque::new(), in_use }
    }

    /// Follows the scan of `bytes` through the `visited` regions. For each one, it loads the
    /// neighbours and evicts the regions that nobody needs any more.
    pub(super) fn follow(
        mut self,
        bytes: &[u8],
        visited: impl IntoIterator<Item = u64>,
        others: &Others,
    ) {
        let region = |number: u64| bytes.chunks(REGION_BYTES as usize).nth(number as usize);
        for number in visited {
            self.visit(number).filter_map(region).for_each(load);
            let unused = std::iter::from_fn(|| self.pop_unused(others.needed_from()));
            unused.filter_map(region).for_each(evict);
        }
    }

    /// Records that the scan has reached `region`, and returns the regions to load. These are on
    /// both sides, because some scans run backwards.
    fn visit(&mut self, region: u64) -> impl Iterator<Item = u64> {
        self.requested.insert(region);
        self.evictable.extend(self.cold.take(&region));
        [region + 1, region.saturating_sub(1)].into_iter().filter(|it| self.requested.insert(*it))
    }

    /// Removes and returns the oldest region that can be evicted. Other readers still need the file
    /// from the offset `needed_from` on.
    fn pop_unused(&mut self, needed_from: u64) -> Option<u64> {
        let mut old = self.evictable.iter().take(self.evictable.len().saturating_sub(self.in_use));
        let index = old.position(|region| *region < needed_from / REGION_BYTES)?;
        self.evictable.remove(index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_region_beside_the_scan_is_loaded_once() {
        let mut window = Window::new(BTreeSet::new(), 0);
        let loaded = [3, 3, 2, 1, 0, 4].map(|region| Vec::from_iter(window.visit(region)));
        assert_eq!(loaded.concat(), [4, 2, 1, 0, 5]);
    }

    #[test]
    fn only_cold_regions_that_nobody_uses_are_evicted_and_only_once() {
        let mut window = Window::new([0, 1, 4, 5, 6, 9].into(), 2);
        [9, 0, 1, 0, 2, 3, 4, 5, 6].into_iter().for_each(|region| drop(window.visit(region)));
        let mut evicted = |from| Vec::from_iter(std::iter::from_fn(|| window.pop_unused(from)));
        assert_eq!(evicted(0), [0; 0]);
        assert_eq!(evicted(5 * REGION_BYTES - 1), [0, 1]);
        assert_eq!(evicted(u64::MAX), [9, 4]);
    }

    #[cfg(all(target_os = "linux", not(miri)))]
    #[test]
    fn a_region_is_cold_unless_the_kernel_has_it_in_memory() {
        let mut memory = memmap2::MmapMut::map_anon(3 * REGION_BYTES as usize).unwrap();
        memory[REGION_BYTES as usize * 3 / 2] = 1;
        assert_eq!(Window::of(&memory).cold, [0, 2].into());
    }
}
