//! Chooses how the kernel reads a file from the disk during a scan of all pages.
//!
//! The kernel reads several times faster in blocks of 2 MiB than in small pages. Blocks are best if the file fits into the
//! page cache, or if its leaves are in order. But compactions scatter the leaves over the file. If such a file does not fit,
//! the kernel evicts a block before the scan needs the rest of it, and reads the file many times. So the scan then asks for
//! exactly the pages that it needs.
//!
//! This module knows no file format. Start at [`during`].

mod others;
mod regions;

pub(crate) use others::Sequential;
pub use others::{Others, Passes};

use std::{
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
        mpsc::{SyncSender, sync_channel},
    },
    thread,
};

use self::regions::{REGION, Window};
use crate::base::source::{exceeds_cache, read_in_blocks, read_single_pages};

/// Up to this length in bytes, the kernel's own choice is good enough.
const SMALL: usize = 64 << 20;
/// The size of a huge page on x86-64 and aarch64, in bytes.
const BLOCK: u64 = 2 << 20;
/// Pages are in order if this many bytes of them lie in at most [`MOST_BLOCKS`] blocks.
const SAMPLE: u64 = 256 << 20;
const MOST_BLOCKS: usize = (SAMPLE / BLOCK * 3 / 2) as usize;

/// Runs a `scan` of all pages of the mapped `bytes`.
pub fn during<T>(bytes: &[u8], others: &Others, scan: impl FnOnce(ReadAhead) -> T) -> T {
    if bytes.len() <= SMALL {
        return scan(ReadAhead(None));
    }
    if !exceeds_cache(bytes.len() as u64) {
        read_in_blocks(bytes, true);
        return scan(ReadAhead(None));
    }
    let result = thread::scope(|scope| {
        let (window, (visited, regions)) = (Window::of(bytes), sync_channel(16));
        // Without this thread, the scan only waits longer.
        let _refused =
            thread::Builder::new().spawn_scoped(scope, || window.follow(bytes, regions, others));
        scan(ReadAhead(Some(Tight {
            recent: Mutex::default(),
            is_in_order: false.into(),
            visited,
            others: others.clone(),
        })))
    });
    // A later lookup of one page must not read a whole block into a full cache.
    read_in_blocks(bytes, false);
    read_single_pages(bytes, false);
    result
}

/// The state of one scan. [`during`] waits until it is dropped.
#[derive(Debug)]
pub struct ReadAhead(Option<Tight>);

/// The state for a file that does not fit into the page cache.
#[derive(Debug)]
struct Tight {
    /// The pages since the last decision.
    recent: Mutex<Trail>,
    is_in_order: AtomicBool,
    /// The regions that the scan has reached.
    visited: SyncSender<u64>,
    others: Others,
}

impl ReadAhead {
    /// Whether the scan should ask for the pages that it needs next.
    pub fn is_scattered(&self) -> bool {
        self.0.as_ref().is_some_and(|tight| !tight.is_in_order.load(Ordering::Relaxed))
    }

    /// Called if the job only looks up single records after its scan. Their pages may have left the cache. With
    /// one block for each record, the kernel would read the file many times.
    pub fn before_lookups(&self, bytes: &[u8]) {
        if self.0.as_ref().is_some_and(|tight| tight.others.passes == Passes::One) {
            read_in_blocks(bytes, false);
            read_single_pages(bytes, true);
        }
    }

    /// Adds a page of `bytes` at `offset` to `trail`, unless the file fits into the page cache.
    #[inline]
    pub fn visit(&self, trail: &mut Trail, offset: u64, bytes: u64) {
        if self.0.is_some() {
            trail.add(offset, bytes);
        }
    }

    /// Called after the scan has visited the pages of `trail`. Empties it. May wait for another reader.
    pub fn after(&self, bytes: &[u8], trail: &mut Trail) {
        let Some(tight) = &self.0 else { return };
        if tight.judge(bytes, trail)
            && let Some(offset) = trail.blocks.last().map(|block| block * BLOCK)
        {
            // If the queue is full, the disk is busy anyway.
            let _full = tight.visited.try_send(offset / REGION);
            tight.others.wait_at(offset);
        }
        trail.clear();
    }
}

impl Tight {
    /// Returns whether the pages are in order, including those of `trail`. Tells the kernel if that has changed.
    fn judge(&self, bytes: &[u8], trail: &Trail) -> bool {
        let mut recent = self.recent.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(is_in_order) = recent.judge(trail)
            && self.is_in_order.swap(is_in_order, Ordering::Relaxed) != is_in_order
        {
            read_in_blocks(bytes, is_in_order);
        }
        self.is_in_order.load(Ordering::Relaxed)
    }
}

/// Some visited pages: the blocks in which they begin, and their size.
#[derive(Debug, Default)]
pub struct Trail {
    blocks: Vec<u64>,
    bytes: u64,
}

impl Trail {
    /// Adds a page of `bytes` at `offset`.
    fn add(&mut self, offset: u64, bytes: u64) {
        if self.blocks.last() != Some(&(offset / BLOCK)) {
            self.blocks.push(offset / BLOCK);
        }
        self.bytes += bytes;
    }

    /// Adds `more`. With enough pages, returns whether they are in order, and forgets them.
    fn judge(&mut self, more: &Trail) -> Option<bool> {
        self.blocks.extend(&more.blocks);
        self.blocks.sort_unstable();
        self.blocks.dedup();
        self.bytes += more.bytes;
        let is_in_order = self.blocks.len() <= MOST_BLOCKS;
        (!is_in_order || self.bytes >= SAMPLE).then(|| {
            self.clear();
            is_in_order
        })
    }

    fn clear(&mut self) {
        self.blocks.clear();
        self.bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the decisions during a scan of 1 GiB, in branches of 100 leaves. `place` gives the page of each leaf.
    fn decisions(place: impl Fn(u64) -> u64) -> Vec<bool> {
        let mut recent = Trail::default();
        let branch = |first: u64| {
            let mut trail = Trail::default();
            (first..first + 100).for_each(|leaf| trail.add(place(leaf) * 4096, 4096));
            recent.judge(&trail)
        };
        (0..1 << 18).step_by(100).filter_map(branch).collect()
    }

    #[test]
    fn only_leaves_that_fill_their_blocks_are_in_order() {
        assert_eq!(decisions(|leaf| leaf), [true; 3]);
        assert_eq!(decisions(|leaf| (1 << 20) - leaf), [true; 3]);
        let is_scattered = |all: Vec<bool>| all.len() > 3 && !all.contains(&true);
        assert!(is_scattered(decisions(|leaf| leaf * 2)));
        assert!(is_scattered(decisions(|leaf| leaf / 100 * 7919 + leaf % 100)));
    }

    #[test]
    fn the_first_scattered_branches_end_the_order() {
        let found = decisions(|leaf| if leaf < 70_000 { leaf } else { leaf * 7919 });
        assert_eq!(found[..2], [true, false]);
        assert!(found.len() > 900, "a decision every two branches: {}", found.len());
    }
}
