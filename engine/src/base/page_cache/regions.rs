//! Loads the file ahead of a scan and evicts the pages behind it. The leaves must be in order.
//!
//! Without eviction, the scan would replace the whole page cache, including the part of the file that is already there. It
//! would also touch all free memory, which a virtual machine provides more slowly than a fast disk reads.

use std::collections::{BTreeSet, VecDeque};

use super::{BLOCK, Others};
use crate::base::collections::CollectTree;
use crate::base::source::{evict, is_cached, load};

/// The unit of loading and eviction, in bytes.
pub(super) const REGION: u64 = 16 * BLOCK;

/// Loads and evicts the regions of one file.
#[derive(Debug)]
pub(super) struct Window {
    /// The regions that were loaded or visited.
    known: BTreeSet<u64>,
    /// The regions that were not cached before the scan, and that it has not visited.
    cold: BTreeSet<u64>,
    /// The visited regions that were cold and are still cached, the oldest first.
    behind: VecDeque<u64>,
    /// How many of those the scan may still use.
    in_use: usize,
}

impl Window {
    /// Notes which regions of `bytes` are cached. The scan must not have begun.
    pub(super) fn of(bytes: &[u8]) -> Self {
        let regions = bytes.chunks(REGION as usize).zip(0..);
        let cold =
            regions.filter(|(region, _)| !region.get(region.len() / 2).is_some_and(is_cached));
        // The key index reads half a region for each thread in a wave, and may return to the previous wave.
        Self::new(
            cold.map(|(_, number)| number).collect_set(),
            8 + 2 * rayon::current_num_threads(),
        )
    }

    fn new(cold: BTreeSet<u64>, in_use: usize) -> Self {
        Self { known: BTreeSet::new(), cold, behind: VecDeque::new(), in_use }
    }

    /// Follows the scan of `bytes` through the `visited` regions.
    pub(super) fn follow(
        mut self,
        bytes: &[u8],
        visited: impl IntoIterator<Item = u64>,
        others: &Others,
    ) {
        let region = |number: u64| bytes.chunks(REGION as usize).nth(number as usize);
        for number in visited {
            self.visit(number).filter_map(region).for_each(load);
            let unused = std::iter::from_fn(|| self.unused(others.needed_from()));
            unused.filter_map(region).for_each(evict);
        }
    }

    /// Returns the regions to load. These are on both sides, because some scans run backwards.
    fn visit(&mut self, region: u64) -> impl Iterator<Item = u64> {
        self.known.insert(region);
        self.behind.extend(self.cold.take(&region));
        [region + 1, region.saturating_sub(1)].into_iter().filter(|it| self.known.insert(*it))
    }

    /// Returns the next region to evict. Other readers need the file from the offset `needed_from`.
    fn unused(&mut self, needed_from: u64) -> Option<u64> {
        let mut old = self.behind.iter().take(self.behind.len().saturating_sub(self.in_use));
        let place = old.position(|region| *region < needed_from / REGION)?;
        self.behind.remove(place)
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
        let mut evicted = |from| Vec::from_iter(std::iter::from_fn(|| window.unused(from)));
        assert_eq!(evicted(0), [0; 0]);
        assert_eq!(evicted(5 * REGION - 1), [0, 1]);
        assert_eq!(evicted(u64::MAX), [9, 4]);
    }

    #[cfg(all(target_os = "linux", not(miri)))]
    #[test]
    fn a_region_is_cold_unless_the_kernel_has_it_in_memory() {
        let mut memory = memmap2::MmapMut::map_anon(3 * REGION as usize).unwrap();
        memory[REGION as usize * 3 / 2] = 1;
        assert_eq!(Window::of(&memory).cold, [0, 2].into());
    }
}
