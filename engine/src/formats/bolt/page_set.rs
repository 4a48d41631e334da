//! A set of pages.

use std::{
    ops::Range,
    sync::atomic::{AtomicU64, Ordering},
};

use super::PageId;

/// A set of pages below a limit, with one bit per page. Several threads may add to it at the same
/// time.
#[derive(Debug)]
pub struct PageSet {
    words: Vec<AtomicU64>,
    pages: u64,
}

impl Clone for PageSet {
    fn clone(&self) -> Self {
        let word = |word: &AtomicU64| AtomicU64::new(word.load(Ordering::Relaxed));
        Self { words: self.words.iter().map(word).collect(), pages: self.pages }
    }
}

impl PartialEq for PageSet {
    fn eq(&self, other: &Self) -> bool {
        self.pages == other.pages && self.gaps().eq(other.gaps())
    }
}

impl Eq for PageSet {}

impl PageSet {
    /// Creates an empty set that can hold the page ids below `pages`.
    pub fn new(pages: u64) -> Self {
        let words = usize::try_from(pages.div_ceil(64)).unwrap_or(0);
        Self { words: (0..words).map(|_| AtomicU64::new(0)).collect(), pages }
    }

    /// Adds `id`. Returns false if it was already in the set or is not below the limit.
    pub fn insert(&self, id: PageId) -> bool {
        let bit = 1_u64 << (id.0 % 64);
        self.word(id).is_some_and(|word| word.fetch_or(bit, Ordering::Relaxed) & bit == 0)
    }

    /// Removes `id`.
    pub fn remove(&self, id: PageId) {
        if let Some(word) = self.word(id) {
            word.fetch_and(!(1_u64 << (id.0 % 64)), Ordering::Relaxed);
        }
    }

    /// Whether `id` is in the set.
    pub fn contains(&self, id: PageId) -> bool {
        self.word(id).is_some_and(|word| word.load(Ordering::Relaxed) & (1_u64 << (id.0 % 64)) != 0)
    }

    /// The number of pages in the set.
    pub fn len(&self) -> u64 {
        self.words.iter().map(|word| u64::from(word.load(Ordering::Relaxed).count_ones())).sum()
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The first page that the set cannot contain.
    pub fn limit(&self) -> PageId {
        PageId(self.pages)
    }

    /// The runs of pages below the limit that are not in the set, in order.
    pub fn gaps(&self) -> impl Iterator<Item = Range<u64>> {
        let mut end = 0;
        std::iter::from_fn(move || {
            let start = (end..self.pages).find(|id| !self.contains(PageId(*id)))?;
            end = (start..self.pages).find(|id| self.contains(PageId(*id))).unwrap_or(self.pages);
            Some(start..end)
        })
    }

    /// Returns the word that holds the bit of `id`, or `None` if `id` is not below the limit.
    fn word(&self, id: PageId) -> Option<&AtomicU64> {
        if id.0 >= self.pages {
            return None;
        }
        self.words.get(usize::try_from(id.0 / 64).ok()?)
    }
}
