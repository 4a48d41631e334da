//! Builds the tree of a bucket from left to right. Only one page per level is in memory.

use std::io::Write;

use super::{
    super::{layout, page::PageId},
    BucketName, Fill, Output, PageSize, WriteError,
    node::{OpenBranch, OpenLeaf, Written},
    output,
};
use crate::base::raw::is_less;

/// Maximum length of a page: the longest slice that bbolt creates from one (`MaxAllocSize`).
const MAX_PAGE: usize = 0x7FFF_FFFF;

/// Two large elements share a leaf only if it has no more pages than this.
const MAX_SHARED_PAGES: usize = 16;

/// An inline bucket uses at most a quarter of a page.
const INLINE_SHARE: usize = 4;

/// A tree to which elements can still be appended.
#[derive(Debug)]
pub(in crate::formats::bolt) struct Tree {
    page_size: PageSize,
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
        Self::begin(page_size, fill, usize::MAX)
    }

    /// Like [`Tree::new`], but only computes where the pages will be. The output is not a valid tree.
    pub(in crate::formats::bolt) fn of_sizes(page_size: PageSize, fill: Fill) -> Self {
        Self::begin(page_size, fill, page_size.len() / INLINE_SHARE)
    }

    fn begin(page_size: PageSize, fill: Fill, most: usize) -> Self {
        Self {
            page_size,
            threshold: fill.threshold(page_size),
            is_tight: fill.is_tight(),
            leaf: OpenLeaf::new(most),
            levels: Vec::new(),
            last_key: Vec::new(),
        }
    }

    /// Validates the next key and the length of its value, and remembers the key.
    ///
    /// # Errors
    /// If bbolt cannot store the key or value, or if the key is not greater than the previous one. The tree then stays
    /// unchanged.
    #[inline]
    pub(in crate::formats::bolt) fn accept(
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

    /// Appends an element. Its key must have been passed to [`Tree::accept`].
    pub(in crate::formats::bolt) fn put<W: Write>(
        &mut self,
        out: &mut Output<W>,
        flags: u32,
        key: &[u8],
        value: &[u8],
    ) -> Result<(), WriteError> {
        self.leaf_for(out, key.len() + value.len()).map(|leaf| leaf.push(flags, key, value))
    }

    /// The leaf that takes the next element, with `size` bytes of key and value.
    pub(super) fn leaf_for<W: Write>(
        &mut self,
        out: &mut Output<W>,
        size: usize,
    ) -> Result<&mut OpenLeaf, WriteError> {
        let open = (self.leaf.count(), self.leaf.size());
        let room = Room { page_size: self.page_size, threshold: self.threshold };
        let joins = room.takes(open, size) || self.is_tight && room.would_waste(open, size);
        if open.0 > 0 && !joins {
            let written = self.leaf.write(out)?;
            self.add_child(out, 0, written)?;
        }
        Ok(&mut self.leaf)
    }

    /// Appends a leaf that exists already, with these `first` and `last` keys. `first` must have been passed to [`Tree::accept`].
    pub(super) fn adopt<W: Write>(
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
        self.add_child(out, 0, Written { first_key: first.to_vec(), page })
    }

    /// Adds a written page to the unfinished branch at `level`. Writes that branch if it is full, and continues one
    /// level up.
    fn add_child<W: Write>(
        &mut self,
        out: &mut Output<W>,
        level: usize,
        child: Written,
    ) -> Result<(), WriteError> {
        let (mut level, mut child) = (level, child);
        loop {
            if level == self.levels.len() {
                self.levels.push(OpenBranch::default());
            }
            let branch = &mut self.levels[level];
            branch.push(&child, self.threshold);
            let Some(count) = branch.full() else { return Ok(()) };
            child = branch.write(out, count)?;
            level += 1;
        }
    }

    /// Continues an existing tree: adds an element of an existing branch, given by `key` and `page`, to the unfinished
    /// branch `level` levels above the leaves. Do not add the last element of the branch.
    pub(in crate::formats::bolt) fn resume_branch<W: Write>(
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
        self.add_child(out, level, Written { first_key: key.to_vec(), page })
    }

    /// The inline page of this bucket, if bbolt would store it inline: a single leaf without nested buckets that uses
    /// at most a quarter of a page.
    pub(in crate::formats::bolt) fn inline_image(&self) -> Option<Vec<u8>> {
        let small = self.leaf.size() <= self.page_size.len() / INLINE_SHARE;
        (self.levels.is_empty() && small && !self.leaf.has_buckets())
            .then(|| self.leaf.inline_image())
    }

    /// Writes all unfinished pages and returns the root page.
    pub(in crate::formats::bolt) fn finish<W: Write>(
        mut self,
        out: &mut Output<W>,
    ) -> Result<PageId, WriteError> {
        // A tree without entries is a single empty leaf. No other leaf may be empty.
        let mut open = None;
        if self.levels.is_empty() || self.leaf.count() > 0 {
            open = Some(self.leaf.write(out)?);
        }
        let mut level = 0;
        while level < self.levels.len() {
            if let Some(child) = open.take() {
                self.add_child(out, level, child)?;
            }
            let is_top = level + 1 == self.levels.len();
            let branch = &mut self.levels[level];
            if let (true, Some(page)) = (is_top, branch.only_child()) {
                return Ok(page);
            }
            if let Some(count) = branch.last_cut(self.page_size.len()) {
                let written = branch.write(out, count)?;
                self.add_child(out, level + 1, written)?;
            }
            let branch = &mut self.levels[level];
            if branch.count() > 0 {
                open = Some(branch.write(out, branch.count())?);
            }
            level += 1;
        }
        match open {
            Some(root) => Ok(root.page),
            None => self.leaf.write(out).map(|root| root.page),
        }
    }
}

/// Decides when a leaf is full.
#[derive(Clone, Copy, Debug)]
pub(super) struct Room {
    pub(super) page_size: PageSize,
    pub(super) threshold: usize,
}

impl Room {
    /// Whether the current leaf would leave more than a sixteenth unused, and is short enough to grow instead.
    fn would_waste(self, (count, used): (usize, usize), size: usize) -> bool {
        let len = output::pages(used, self.page_size) * self.page_size.len();
        let together = output::pages(used + layout::ELEMENT + size, self.page_size);
        len - used > len / 16 && together <= MAX_SHARED_PAGES && count < layout::MAX_COUNT
    }

    /// Whether an element with `size` bytes of key and value fits into the current leaf, which has `count` elements and
    /// `used` bytes.
    pub(super) fn takes(self, (count, used): (usize, usize), size: usize) -> bool {
        let joined = used + layout::ELEMENT + size;
        if joined > MAX_PAGE || count >= layout::MAX_COUNT {
            return false;
        }
        // If the leaf has overflow pages, fill them up.
        let taken = output::pages(used, self.page_size);
        if joined <= taken.saturating_mul(self.threshold) {
            return true;
        }
        // As in bbolt, two large elements share a leaf if that needs fewer pages.
        let together = output::pages(joined, self.page_size);
        let alone = output::pages(OpenLeaf::size_of(1, size), self.page_size);
        count == 1 && together <= MAX_SHARED_PAGES && together < taken + alone
    }
}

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
    let limit = layout::MAX_VALUE.min(MAX_PAGE - OpenLeaf::size_of(1, key.len()));
    if len > limit {
        let (bucket, key) = (bucket.clone(), key.to_vec());
        return Err(WriteError::ValueTooLong { bucket, key, len, limit });
    }
    Ok(())
}
