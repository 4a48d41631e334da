//! Predicts how many pages a bucket will need, from the sizes of its elements.

use super::{
    super::layout,
    Fill, PageSize,
    node::OpenLeaf,
    output,
    tree::{INLINE_DIVISOR, LeafCapacity},
};

/// The writer whose output is estimated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// [`Writer`](super::Writer), with this fill percentage.
    Packed(Fill),
    /// etcd's defragmentation: bbolt with 10,001 elements per transaction and pages that are split
    /// at 90 percent. Source: etcd `backend.go` `defragdb`, bbolt `node.go` `split_batch`.
    Defragmented,
}

/// Number of elements in one transaction of etcd's defragmentation.
const DEFRAG_BATCH_LEN: usize = 10_001;
/// Pages of a new file that its first transaction replaces: the freelist and the root.
const INITIAL_PAGES: u64 = 2;
/// bbolt puts at least two elements on a page, however large they are.
const MIN_KEYS: usize = 2;

/// Estimates the pages of a bucket. Elements are added in key order. Stores the sizes of at most
/// one transaction.
#[derive(Debug)]
pub struct Estimate {
    page_size: PageSize,
    style: Style,
    threshold: usize,
    /// Number of elements and bytes used in the current leaf, for [`Style::Packed`].
    open_leaf: (usize, usize),
    /// Key length and total size of the elements in the current transaction, for
    /// [`Style::Defragmented`].
    batch: Vec<(u32, u32)>,
    /// Number of elements since the last commit.
    uncommitted: usize,
    commits: u64,
    leaves: u64,
    leaf_pages: u64,
    /// Total length of the first keys of all leaves.
    first_key_bytes: u64,
    has_buckets: bool,
}

/// The predicted size of a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Estimated {
    /// Number of physical pages; 0 for an inline bucket.
    pub pages: u64,
    /// Length in bytes of the value that defines the bucket.
    pub value_len: usize,
    /// Number of free pages that etcd's defragmentation leaves behind.
    pub left_free: u64,
}

impl Estimate {
    /// Starts with an empty bucket.
    pub fn new(page_size: PageSize, style: Style) -> Self {
        let fill = match style {
            Style::Packed(fill) => fill,
            Style::Defragmented => Fill::DENSE,
        };
        Self {
            page_size,
            style,
            threshold: fill.threshold(page_size),
            open_leaf: (0, 0),
            batch: Vec::new(),
            uncommitted: 0,
            commits: 0,
            leaves: 0,
            leaf_pages: 0,
            first_key_bytes: 0,
            has_buckets: false,
        }
    }

    /// Adds an element with the given lengths of key and value.
    pub fn put(&mut self, key_len: usize, value_len: usize) {
        let size = key_len.saturating_add(value_len);
        match self.style {
            Style::Packed(_) => {
                let capacity =
                    LeafCapacity { page_size: self.page_size, threshold: self.threshold };
                if self.open_leaf.0 > 0 && !capacity.has_room(self.open_leaf, size) {
                    self.close_leaf(self.open_leaf.1);
                    self.open_leaf = (0, 0);
                }
                if self.open_leaf.0 == 0 {
                    self.first_key_bytes += key_len as u64;
                    self.open_leaf.1 = layout::PAGE_HEADER;
                }
                self.open_leaf = (self.open_leaf.0 + 1, self.open_leaf.1 + layout::ELEMENT + size);
            }
            Style::Defragmented => {
                if self.uncommitted == DEFRAG_BATCH_LEN {
                    self.commit();
                }
                let to_u32 = |len| u32::try_from(len).unwrap_or(u32::MAX);
                self.batch.push((to_u32(key_len), to_u32(size)));
                self.uncommitted += 1;
            }
        }
    }

    /// Adds a nested bucket.
    pub fn put_bucket(&mut self, name_len: usize, bucket: &Estimated) {
        self.has_buckets = true;
        self.put(name_len, bucket.value_len);
    }

    fn close_leaf(&mut self, used: usize) {
        self.leaves += 1;
        self.leaf_pages += output::page_count(used, self.page_size) as u64;
    }

    /// Assigns the elements of a transaction to pages. The last leaf stays open for the next
    /// transaction.
    fn commit(&mut self) {
        self.commits += 1;
        self.uncommitted = 0;
        let last_leaf_start = self.split_batch();
        self.batch.drain(..last_leaf_start);
    }

    /// Splits the batch into leaves as bbolt does, and counts all but the last. Returns the index
    /// at which the last one starts.
    fn split_batch(&mut self) -> usize {
        let element_size = |(_, size): &(u32, u32)| layout::ELEMENT + *size as usize;
        let mut remaining_bytes: usize = self.batch.iter().map(element_size).sum();
        let mut start = 0;
        loop {
            let remaining = self.batch.get(start..).unwrap_or_default();
            let fits = layout::PAGE_HEADER + remaining_bytes < self.page_size.len();
            if remaining.len() <= MIN_KEYS * 2 || fits {
                return start;
            }

            let (mut used, mut taken) = (layout::PAGE_HEADER, 0);
            for element in remaining.iter().take(remaining.len() - MIN_KEYS) {
                if taken >= MIN_KEYS && used + element_size(element) > self.threshold {
                    break;
                }
                used += element_size(element);
                taken += 1;
            }

            // bbolt's split index is the last element that it examined, and that element goes to
            // the second page.
            let taken = taken.min(remaining.len() - MIN_KEYS - 1).max(1);
            let used: usize = remaining.iter().take(taken).map(element_size).sum();
            self.first_key_bytes += remaining.first().map_or(0, |(key, _)| u64::from(*key));
            self.close_leaf(layout::PAGE_HEADER + used);
            remaining_bytes -= used;
            start += taken;
        }
    }

    /// Returns the estimate, once all elements are added.
    pub fn finish(mut self) -> Estimated {
        let open_leaf = match self.style {
            Style::Packed(_) => self.open_leaf,
            Style::Defragmented => {
                let last_leaf_start = self.split_batch();
                let remaining = self.batch.get(last_leaf_start..).unwrap_or_default();
                let size: usize = remaining.iter().map(|(_, size)| *size as usize).sum();
                self.first_key_bytes += remaining.first().map_or(0, |(key, _)| u64::from(*key));
                (remaining.len(), OpenLeaf::size_of(remaining.len(), size))
            }
        };

        // A small bucket is stored inline.
        let used = open_leaf.1.max(layout::PAGE_HEADER);
        if self.leaves == 0 && !self.has_buckets && used <= self.page_size.len() / INLINE_DIVISOR {
            return Estimated { pages: 0, value_len: layout::BUCKET_HEADER + used, left_free: 0 };
        }

        if self.leaves == 0 || open_leaf.0 > 0 {
            self.close_leaf(used);
        }
        let (branch_pages, depth) = self.branch_pages();
        // The pages that the last transactions replaced: the last leaf, the branches above it, and
        // the page with the bucket's name.
        let left_free = match self.style {
            Style::Packed(_) => 0,
            Style::Defragmented if self.commits == 0 => INITIAL_PAGES,
            Style::Defragmented => depth + 2,
        };
        Estimated {
            pages: self.leaf_pages + branch_pages,
            value_len: layout::BUCKET_HEADER,
            left_free,
        }
    }

    /// Estimates the number of branch pages and of branch levels, from the average length of the
    /// leaves' first keys.
    fn branch_pages(&self) -> (u64, u64) {
        let average_key_len = self.first_key_bytes / self.leaves.max(1);
        let room = self.threshold.saturating_sub(layout::PAGE_HEADER) as u64;
        let fanout = (room / (layout::ELEMENT as u64 + average_key_len)).max(MIN_KEYS as u64);
        let (mut level_pages, mut pages, mut depth) = (self.leaves, 0, 0);
        while level_pages > 1 {
            level_pages = level_pages.div_ceil(fanout);
            pages += level_pages;
            depth += 1;
        }
        (pages, depth)
    }
}
