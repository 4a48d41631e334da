//! Chooses how the kernel reads a file from the disk during a scan of all pages.
//!
//! The kernel reads several times faster in blocks of 2 MiB than in small pages. Blocks are best if
//! the file fits into the page cache, or if its leaves are in order. But compactions scatter the
//! leaves over the file. If such a file does not fit, the kernel evicts a block before the scan
//! needs the rest of it, and reads the file many times. So the scan then asks for exactly the pages
//! that it needs.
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

use self::regions::{REGION_BYTES, Window};
use crate::base::source::{exceeds_cache, read_in_blocks, read_single_pages};

/// Up to this length in bytes, the kernel's own choice is good enough.
const SMALL_FILE_BYTES: usize = 64 << 20;
/// The size of a huge page on x86-64 and aarch64, in bytes.
const BLOCK_BYTES: u64 = 2 << 20;
/// Pages are in order if this many bytes of them lie in at most [`MAX_SAMPLE_BLOCKS`] blocks.
const SAMPLE_BYTES: u64 = 256 << 20;
const MAX_SAMPLE_BLOCKS: usize = (SAMPLE_BYTES / BLOCK_BYTES * 3 / 2) as usize;
/// The number of visited regions that may wait for the thread that loads and evicts them.
const QUEUED_REGIONS: usize = 16;

/// Runs a `scan` of all pages of the mapped `bytes`, and tells the kernel how to read them. If the
/// file exceeds the page cache, a second thread loads regions ahead of the scan and evicts those
/// behind it.
pub fn during<T>(bytes: &[u8], others: &Others, scan: impl FnOnce(ReadAhead) -> T) -> T {
    if bytes.len() <= SMALL_FILE_BYTES {
        return scan(ReadAhead(None));
    }
    if !exceeds_cache(bytes.len() as u64) {
        read_in_blocks(bytes, true);
        return scan(ReadAhead(None));
    }

    let result = thread::scope(|scope| {
        let (window, (visited, regions)) = (Window::of(bytes), sync_channel(QUEUED_REGIONS));
        // If the thread cannot be started, the scan only waits longer for the disk.
        let _refused =
            thread::Builder::new().spawn_scoped(scope, || window.follow(bytes, regions, others));
        scan(ReadAhead(Some(LargeFileScan {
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
pub struct ReadAhead(Option<LargeFileScan>);

/// The state for a file that does not fit into the page cache.
#[derive(Debug)]
struct LargeFileScan {
    /// The pages that were visited since `is_in_order` was last decided.
    recent: Mutex<VisitedPages>,
    is_in_order: AtomicBool,
    /// Sends the regions that the scan has reached to the [`Window`].
    visited: SyncSender<u64>,
    others: Others,
}

impl ReadAhead {
    /// Whether the scan should ask for the pages that it needs next.
    pub fn is_scattered(&self) -> bool {
        self.0.as_ref().is_some_and(|scan| !scan.is_in_order.load(Ordering::Relaxed))
    }

    /// Makes the kernel read single pages, for a job that only looks up single records after its
    /// scan. Their pages may have left the cache. With one block for each record, the kernel would
    /// read the file many times.
    pub fn before_lookups(&self, bytes: &[u8]) {
        if self.0.as_ref().is_some_and(|scan| scan.others.passes == Passes::One) {
            read_in_blocks(bytes, false);
            read_single_pages(bytes, true);
        }
    }

    /// Adds a page of `bytes` at `offset` to `pages`, unless the file fits into the page cache.
    #[inline]
    pub fn visit(&self, pages: &mut VisitedPages, offset: u64, bytes: u64) {
        if self.0.is_some() {
            pages.add(offset, bytes);
        }
    }

    /// Takes note of the `pages` that the scan has visited below a branch, and clears them. If the
    /// pages are in order, this moves the window on, and may wait for the sequential reader.
    pub fn after_branch(&self, bytes: &[u8], pages: &mut VisitedPages) {
        let Some(scan) = &self.0 else { return };
        if scan.update_order(bytes, pages)
            && let Some(offset) = pages.blocks.last().map(|block| block * BLOCK_BYTES)
        {
            // If the queue is full, the disk is busy anyway.
            let _full = scan.visited.try_send(offset / REGION_BYTES);
            scan.others.wait_for_reader(offset);
        }
        pages.clear();
    }
}

impl LargeFileScan {
    /// Returns whether the pages are in order, including those of `pages`. Tells the kernel if that
    /// has changed.
    fn update_order(&self, bytes: &[u8], pages: &VisitedPages) -> bool {
        let mut recent = self.recent.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(is_in_order) = recent.add_to_sample(pages)
            && self.is_in_order.swap(is_in_order, Ordering::Relaxed) != is_in_order
        {
            read_in_blocks(bytes, is_in_order);
        }
        self.is_in_order.load(Ordering::Relaxed)
    }
}

/// A summary of visited pages: the blocks in which they begin, and their total size.
#[derive(Debug, Default)]
pub struct VisitedPages {
    blocks: Vec<u64>,
    bytes: u64,
}

impl VisitedPages {
    /// Adds a page of `bytes` at `offset`.
    fn add(&mut self, offset: u64, bytes: u64) {
        if self.blocks.last() != Some(&(offset / BLOCK_BYTES)) {
            self.blocks.push(offset / BLOCK_BYTES);
        }
        self.bytes += bytes;
    }

    /// Adds the pages of `more`. Once the sample is complete or spans too many blocks, returns
    /// whether its pages are in order, and starts a new one.
    fn add_to_sample(&mut self, more: &VisitedPages) -> Option<bool> {
        self.blocks.extend(&more.blocks);
        self.blocks.sort_unstable();
        self.blocks.dedup();
        self.bytes += more.bytes;

        let is_in_order = self.blocks.len() <= MAX_SAMPLE_BLOCKS;
        (!is_in_order || self.bytes >= SAMPLE_BYTES).then(|| {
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
        let mut recent = VisitedPages::default();
        let branch = |first: u64| {
            let mut pages = VisitedPages::default();
            (first..first + 100).for_each(|leaf| pages.add(place(leaf) * 4096, 4096));
            recent.add_to_sample(&pages)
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
