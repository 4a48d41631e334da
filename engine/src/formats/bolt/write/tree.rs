//! Builds the tree of a bucket from left to right. Only one page per level is in memory.

use std::io::Write;

use super::{
    super::{layout, page::PageId},
    BucketName, Fill, Output, PageSize, WriteError,
    node::{OpenBranch, OpenLeaf, WrittenPage},
    output,
};
use crate::base::raw::is_less;

/// Maximum length of a page: the longest slice that bbolt creates from one (`MaxAllocSize`).
const MAX_PAGE_BYTES: usize = 0x7FFF_FFFF;

/// Two large elements share a leaf only if it has no more pages than this.
const MAX_SHARED_PAGES: usize = 16;

/// An inline bucket uses at most a quarter of a page.
pub(super) const INLINE_DIVISOR: usize = 4;

/// With [`Fill::TIGHT`], a leaf grows if it would leave more than a sixteenth of its pages unused.
const WASTE_DIVISOR: usize = 16;

/// A tree to which elements can still be appended.
#[derive(Debug)]
pub(in crate::formats::bolt) struct Tree {
    page_size: PageSize,
    /// The number of bytes to fill on each page.
    threshold: usize,
    is_tight: bool,
    leaf: OpenLeaf,
    /// The unfinished branch pages, starting with the parent of the leaves.
    levels: Vec<OpenBranch>,
    last_key: Vec<u8>,
}

impl Tree {
    /// Creates an empty tree.
    pub(in crate::formats::bolt) fn new(page_size: PageSize, fill: Fill) -> Self {
        Self::with_data_limit(page_size, fill, usize::MAX)
    }

    /// Like [`Tree::new`], but only computes where the pages will be. The output is not a valid
    /// tree.
    pub(in crate::formats::bolt) fn sizes_only(page_size: PageSize, fill: Fill) -> Self {
        Self::with_data_limit(page_size, fill, page_size.len() / INLINE_DIVISOR)
    }

    /// Creates an empty tree that only writes the leaves with at most `max_data_len` bytes of data.
    fn with_data_limit(page_size: PageSize, fill: Fill, max_data_len: usize) -> Self {
        Self {
            page_size,
            threshold: fill.threshold(page_size),
            is_tight: fill.is_tight(),
            leaf: OpenLeaf::new(max_data_len),
            levels: Vec::new(),
            last_key: Vec::new(),
        }
    }

    /// Validates the next key and the length of its value, and remembers the key.
    ///
    /// # Errors
    /// If bbolt cannot store the key or value, or if the key is not greater than the previous one.
    /// The tree then stays unchanged.
    #[inline]
    pub(in crate::formats::bolt) fn accept_key(
        &mut self,
        bucket: &BucketName,
        key: &[u8],
        value_len: usize,
    ) -> Result<(), WriteError> {
        check_key(bucket, key)?;
        check_value(bucket, key, value_len)?;
        if !self.last_key.is_empty() && !is_less(&self.last_key, key) {
            let (previous, key) = (self.last_key.clone(), key.to_vec());
            return Err(WriteError::Order { bucket: bucket.clone(), previous, key });
        }
        self.last_key.clear();
        self.last_key.extend_from_slice(key);
        Ok(())
    }

    /// Appends an element. Its key must have been passed to [`Tree::accept_key`].
    pub(in crate::formats::bolt) fn put<W: Write>(
        &mut self,
        out: &mut Output<W>,
        flags: u32,
        key: &[u8],
        value: &[u8],
    ) -> Result<(), WriteError> {
        self.leaf_for(out, key.len() + value.len()).map(|leaf| leaf.push(flags, key, value))
    }

    /// Returns the leaf for the next element, which has `size` bytes of key and value. If the
    /// element does not fit into the current leaf, that leaf is written first.
    pub(super) fn leaf_for<W: Write>(
        &mut self,
        out: &mut Output<W>,
        size: usize,
    ) -> Result<&mut OpenLeaf, WriteError> {
        let count_and_size = (self.leaf.count(), self.leaf.size());
        let capacity = LeafCapacity { page_size: self.page_size, threshold: self.threshold };
        let joins_leaf = capacity.has_room(count_and_size, size)
            || self.is_tight && capacity.would_waste(count_and_size, size);
        if count_and_size.0 > 0 && !joins_leaf {
            let written = self.leaf.write(out)?;
            self.add_child(out, 0, written)?;
        }
        Ok(&mut self.leaf)
    }

    /// Appends a leaf that exists already, with these `first` and `last` keys. `first` must have
    /// been passed to [`Tree::accept_key`].
    pub(super) fn add_existing_leaf<W: Write>(
        &mut self,
        out: &mut Output<W>,
        page: PageId,
        (first, last): (&[u8], &[u8]),
    ) -> Result<(), WriteError> {
        if self.leaf.count() > 0 {
            let written = self.leaf.write(out)?;
            self.add_child(out, 0, written)?;
        }
        last.clone_into(&mut self.last_key);
        self.add_child(out, 0, WrittenPage { first_key: first.to_vec(), page })
    }

    /// Adds a written page to the unfinished branch at `level`. Writes that branch if it is full,
    /// and continues one level up.
    fn add_child<W: Write>(
        &mut self,
        out: &mut Output<W>,
        level: usize,
        child: WrittenPage,
    ) -> Result<(), WriteError> {
        let (mut level, mut child) = (level, child);
        loop {
            if level == self.levels.len() {
                self.levels.push(OpenBranch::default());
            }
            let branch = &mut self.levels[level];
            branch.push(&child, self.threshold);
            let Some(count) = branch.full_page_count() else { return Ok(()) };
            child = branch.write(out, count)?;
            level += 1;
        }
    }

    /// Continues an existing tree: adds an element of an existing branch, given by `key` and
    /// `page`, to the unfinished branch `level` levels above the leaves. Do not add the last
    /// element of the branch.
    pub(in crate::formats::bolt) fn add_existing_child<W: Write>(
        &mut self,
        out: &mut Output<W>,
        level: usize,
        key: &[u8],
        page: PageId,
    ) -> Result<(), WriteError> {
        check_key(&BucketName::default(), key)?;
        if self.levels.len() <= level {
            self.levels.resize_with(level + 1, OpenBranch::default);
        }
        self.add_child(out, level, WrittenPage { first_key: key.to_vec(), page })
    }

    /// Returns the inline page of this bucket, if bbolt would store it inline: a single leaf
    /// without nested buckets that uses at most a quarter of a page.
    pub(in crate::formats::bolt) fn inline_image(&self) -> Option<Vec<u8>> {
        let is_small = self.leaf.size() <= self.page_size.len() / INLINE_DIVISOR;
        (self.levels.is_empty() && is_small && !self.leaf.has_buckets())
            .then(|| self.leaf.inline_image())
    }

    /// Writes all unfinished pages and returns the root page.
    pub(in crate::formats::bolt) fn finish<W: Write>(
        mut self,
        out: &mut Output<W>,
    ) -> Result<PageId, WriteError> {
        // A tree without entries is a single empty leaf. No other leaf may be empty.
        let mut unlinked = None;
        if self.levels.is_empty() || self.leaf.count() > 0 {
            unlinked = Some(self.leaf.write(out)?);
        }

        // Finish the levels from the bottom up. `unlinked` is the page that still needs a parent.
        let mut level = 0;
        while level < self.levels.len() {
            if let Some(child) = unlinked.take() {
                self.add_child(out, level, child)?;
            }
            let is_top = level + 1 == self.levels.len();
            let branch = &mut self.levels[level];
            if let (true, Some(page)) = (is_top, branch.only_child()) {
                return Ok(page);
            }

            if let Some(count) = branch.final_split(self.page_size.len()) {
                let written = branch.write(out, count)?;
                self.add_child(out, level + 1, written)?;
            }
            let branch = &mut self.levels[level];
            if branch.count() > 0 {
                unlinked = Some(branch.write(out, branch.count())?);
            }
            level += 1;
        }

        match unlinked {
            Some(root) => Ok(root.page),
            None => self.leaf.write(out).map(|root| root.page),
        }
    }
}

/// Decides when a leaf is full.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeafCapacity {
    pub(super) page_size: PageSize,
    pub(super) threshold: usize,
}

impl LeafCapacity {
    /// Whether the current leaf would leave more than a sixteenth unused, and is short enough to
    /// grow instead.
    fn would_waste(self, (count, used): (usize, usize), size: usize) -> bool {
        let allocated = output::page_count(used, self.page_size) * self.page_size.len();
        let joined_pages = output::page_count(used + layout::ELEMENT + size, self.page_size);
        allocated - used > allocated / WASTE_DIVISOR
            && joined_pages <= MAX_SHARED_PAGES
            && count < layout::MAX_COUNT
    }

    /// Whether an element with `size` bytes of key and value fits into the current leaf, which has
    /// `count` elements and `used` bytes.
    pub(super) fn has_room(self, (count, used): (usize, usize), size: usize) -> bool {
        let joined_size = used + layout::ELEMENT + size;
        if joined_size > MAX_PAGE_BYTES || count >= layout::MAX_COUNT {
            return false;
        }

        // If the leaf has overflow pages, fill them up.
        let current_pages = output::page_count(used, self.page_size);
        if joined_size <= current_pages.saturating_mul(self.threshold) {
            return true;
        }

        // As in bbolt, two large elements share a leaf if that needs fewer pages.
        let joined_pages = output::page_count(joined_size, self.page_size);
        let separate_pages = output::page_count(OpenLeaf::size_of(1, size), self.page_size);
        count == 1
            && joined_pages <= MAX_SHARED_PAGES
            && joined_pages < current_pages + separate_pages
    }
}

/// Refuses a key that is empty, or longer than bbolt allows.
fn check_key(bucket: &BucketName, key: &[u8]) -> Result<(), WriteError> {
    if key.is_empty() {
        return Err(WriteError::EmptyKey { bucket: bucket.clone() });
    }
    if key.len() > layout::MAX_KEY {
        return Err(WriteError::KeyTooLong { bucket: bucket.clone(), len: key.len() });
    }
    Ok(())
}

/// Refuses values that bbolt could not read back. The key is already checked.
fn check_value(bucket: &BucketName, key: &[u8], len: usize) -> Result<(), WriteError> {
    // bbolt's limit for values leaves no space for a key on the same page.
    let limit = layout::MAX_VALUE.min(MAX_PAGE_BYTES - OpenLeaf::size_of(1, key.len()));
    if len > limit {
        let (bucket, key) = (bucket.clone(), key.to_vec());
        return Err(WriteError::ValueTooLong { bucket, key, len, limit });
    }
    Ok(())
}
