//! A map of the file: the type of every page, and the bucket that it belongs to.
//!
//! The map uses two bytes per page, or 52 MB for a file of 100 GB. [`PageMap::read`] walks all
//! trees: one bucket after the other, with the pages of each bucket in parallel. Every page has
//! exactly one [`PageUse`], even if the trees are damaged. If two buckets claim a page, the first
//! one gets it, and a reference to a page takes precedence over an overflow that covers it. So the
//! result does not depend on the number of threads.
//!
//! The map lists the problems that it met ([`PageMap::problems`]) but does not judge the file;
//! [`check`](super::check) does.

mod bare;
mod walk;

use serde::{Serialize, Serializer};

use super::{
    db::Db,
    error::Error,
    layout,
    page::{PageHeader, PageId},
};
use crate::base::progress::{Interrupted, Progress};

/// The use of a page. Bucket numbers are indexes into [`PageMap::buckets`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PageUse {
    /// One of the two metas.
    Meta,
    /// The stored freelist, including its overflow pages.
    Freelist,
    /// A branch page of this bucket.
    Branch(u16),
    /// A leaf page of this bucket.
    Leaf(u16),
    /// An overflow page of this bucket.
    Overflow(u16),
    /// A page that this bucket refers to but that cannot be read completely.
    Damaged(u16),
    /// A free page: the freelist contains it or, if none is stored, no tree reaches it.
    Free,
    /// A page that no tree reaches, but that is not known to be free: the stored freelist does not
    /// contain it, or part of a tree could not be read.
    Unreachable,
}

impl PageUse {
    /// Returns the bucket that the page belongs to.
    pub fn bucket(self) -> Option<u16> {
        match self {
            PageUse::Branch(bucket)
            | PageUse::Leaf(bucket)
            | PageUse::Overflow(bucket)
            | PageUse::Damaged(bucket) => Some(bucket),
            PageUse::Meta | PageUse::Freelist | PageUse::Free | PageUse::Unreachable => None,
        }
    }

    /// Returns a stable name for scripts.
    pub fn word(self) -> &'static str {
        match self {
            PageUse::Meta => "meta",
            PageUse::Freelist => "freelist",
            PageUse::Branch(_) => "branch",
            PageUse::Leaf(_) => "leaf",
            PageUse::Overflow(_) => "overflow",
            PageUse::Damaged(_) => "damaged",
            PageUse::Free => "free",
            PageUse::Unreachable => "unreachable",
        }
    }
}

impl Serialize for PageUse {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.word())
    }
}

/// The pages of one bucket, without those of its nested buckets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BucketPages {
    /// Its name, or empty for the root bucket.
    pub name: Vec<u8>,
    /// Index of the bucket that contains it, or `None` for the root bucket.
    pub parent: Option<usize>,
    /// Its nesting level: 0 for the root bucket, 1 for top-level buckets.
    pub level: u64,
    /// Root page of its tree, or `None` for an inline bucket.
    pub root: Option<PageId>,
    /// Its sequence number, which is 0 in etcd's files.
    pub sequence: u64,
    /// Number of levels in its tree: 1 for a single leaf, 0 for an inline bucket.
    pub depth: u64,
    /// Number of branch pages, without overflow pages.
    pub branch_pages: u64,
    /// Number of overflow pages of branches.
    pub branch_overflow: u64,
    /// Bytes used on branch pages: headers, elements and keys.
    pub branch_used: u64,
    /// Number of leaf pages, without overflow pages.
    pub leaf_pages: u64,
    /// Number of overflow pages of leaves.
    pub leaf_overflow: u64,
    /// Bytes used on leaf pages: headers, elements, keys and values. For an inline bucket, the
    /// length of its page.
    pub leaf_used: u64,
    /// Number of pages that could not be read completely. Partly readable pages also count as
    /// branches or leaves.
    pub damaged_pages: u64,
    /// Number of elements in its leaves, including nested buckets.
    pub elements: u64,
    /// Number of nested buckets.
    pub buckets: u64,
}

impl BucketPages {
    /// Whether this is an inline bucket, which has no page of its own.
    pub fn is_inline(&self) -> bool {
        self.root.is_none()
    }

    /// Returns the number of physical pages that could be read.
    pub fn physical(&self) -> u64 {
        self.branch_pages + self.branch_overflow + self.leaf_pages + self.leaf_overflow
    }

    /// Adds the counters of `other`, which describes another part of the same bucket.
    fn add(&mut self, other: &BucketPages) {
        self.branch_pages += other.branch_pages;
        self.branch_overflow += other.branch_overflow;
        self.branch_used += other.branch_used;
        self.leaf_pages += other.leaf_pages;
        self.leaf_overflow += other.leaf_overflow;
        self.leaf_used += other.leaf_used;
        self.damaged_pages += other.damaged_pages;
        self.elements += other.elements;
        self.buckets += other.buckets;
    }
}

/// The number of physical pages of each type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct PageCounts {
    /// Meta pages.
    pub meta: u64,
    /// Pages of the stored freelist.
    pub freelist: u64,
    /// Branch pages.
    pub branch: u64,
    /// Leaf pages.
    pub leaf: u64,
    /// Overflow pages.
    pub overflow: u64,
    /// Free pages.
    pub free: u64,
    /// Pages that are neither in use nor known to be free; see [`PageUse::Unreachable`].
    pub unreachable: u64,
    /// Pages that cannot be read completely; see [`PageUse::Damaged`].
    pub damaged: u64,
}

impl PageCounts {
    /// Returns the total number of pages.
    pub fn total(&self) -> u64 {
        let Self { meta, freelist, branch, leaf, overflow, damaged, free, unreachable } = *self;
        meta + freelist + branch + leaf + overflow + damaged + free + unreachable
    }
}

/// How the pages of a file and their bytes are used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// The number of pages of each type.
    pub pages: PageCounts,
    /// Bytes of the elements on leaf pages, with their keys and values.
    pub content_bytes: u64,
    /// Bytes of the headers of leaf pages, and the used bytes of branch pages.
    pub structure_bytes: u64,
}

impl Totals {
    /// Adds the pages of trees in `other`.
    pub(super) fn add_trees(&mut self, other: &Totals) {
        self.pages.branch += other.pages.branch;
        self.pages.leaf += other.pages.leaf;
        self.pages.overflow += other.pages.overflow;
        self.content_bytes += other.content_bytes;
        self.structure_bytes += other.structure_bytes;
    }
}

/// Adjacent pages with the same use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    /// The first page.
    pub first: PageId,
    /// The number of pages, at least 1.
    pub pages: u64,
    /// Their use.
    pub usage: PageUse,
}

/// The use of every page of a file.
#[derive(Clone, Debug)]
pub struct PageMap {
    /// The [`PageCode`] of each page, indexed by page id.
    codes: Vec<u16>,
    buckets: Vec<BucketPages>,
    problems: Vec<Error>,
    problems_dropped: u64,
    shared: u64,
    counts: PageCounts,
}

/// A [`PageUse`] packed into two bytes. From the highest bit down, it has four bits for the kind of
/// use, one that says whether the page has overflow pages, and eleven for the bucket.
#[derive(Clone, Copy, PartialEq, Eq)]
struct PageCode(u16);

impl PageCode {
    const KIND_SHIFT: u32 = 12;
    const HAS_OVERFLOW: u16 = 1 << 11;
    const BUCKET_BITS: u32 = 11;
    /// All buckets from this number on share it.
    const LAST_BUCKET: u16 = (1 << Self::BUCKET_BITS) - 1;
    /// The code of a page whose use is not known yet.
    const UNCLAIMED: PageCode = PageCode(0);

    fn new(usage: PageUse) -> Self {
        let kind: u16 = match usage {
            PageUse::Unreachable => 1,
            PageUse::Free => 2,
            PageUse::Overflow(_) => 3,
            PageUse::Leaf(_) => 4,
            PageUse::Branch(_) => 5,
            PageUse::Damaged(_) => 6,
            PageUse::Freelist => 7,
            PageUse::Meta => 8,
        };
        let bucket = usage.bucket().unwrap_or(0).min(Self::LAST_BUCKET);
        PageCode(kind << Self::KIND_SHIFT | bucket)
    }

    fn with_overflow(self, has_overflow: bool) -> Self {
        if has_overflow { PageCode(self.0 | Self::HAS_OVERFLOW) } else { self }
    }

    fn has_overflow(self) -> bool {
        self.0 & Self::HAS_OVERFLOW != 0
    }

    fn kind(self) -> u16 {
        self.0 >> Self::KIND_SHIFT
    }

    /// Unpacks the code. This is the inverse of [`PageCode::new`].
    fn usage(self) -> PageUse {
        let bucket = self.0 & Self::LAST_BUCKET;
        match self.kind() {
            2 => PageUse::Free,
            3 => PageUse::Overflow(bucket),
            4 => PageUse::Leaf(bucket),
            5 => PageUse::Branch(bucket),
            6 => PageUse::Damaged(bucket),
            7 => PageUse::Freelist,
            8 => PageUse::Meta,
            _ => PageUse::Unreachable,
        }
    }
}

impl PageMap {
    /// The number of buckets that have their own number. All later ones share the last number.
    pub const NUMBERED_BUCKETS: usize = PageCode::LAST_BUCKET as usize;

    /// Maps all pages that the trees of `db` reach. Reads headers and element tables, but no keys
    /// and values.
    ///
    /// # Errors
    /// Only [`Interrupted`]. Damage is recorded in the map.
    pub fn read(db: &Db<'_>, progress: &dyn Progress) -> Result<PageMap, Interrupted> {
        walk::read(db, progress)
    }

    /// Maps a database from [`Db::without_meta`], whose trees cannot be followed, by the headers of
    /// its pages. Tree pages do not belong to any known bucket. `why` explains the missing meta and
    /// is the only problem in the map.
    pub fn by_headers(db: &Db<'_>, why: Error) -> PageMap {
        bare::read(db, why)
    }

    /// Returns the number of pages in the file below the high water mark.
    pub fn len(&self) -> u64 {
        self.codes.len() as u64
    }

    /// Whether there are no pages. No valid database is empty.
    pub fn is_empty(&self) -> bool {
        self.codes.is_empty()
    }

    /// Returns the use of page `id`, or `None` beyond the last page.
    pub fn usage(&self, id: PageId) -> Option<PageUse> {
        let code = self.codes.get(usize::try_from(id.0).ok()?)?;
        Some(PageCode(*code).usage())
    }

    /// Iterates over the pages in file order, with adjacent pages of the same use grouped.
    pub fn runs(&self) -> impl Iterator<Item = Run> + '_ {
        let mut next = 0;
        self.codes.chunk_by(|a, b| PageCode(*a).usage() == PageCode(*b).usage()).map(move |run| {
            let first = PageId(next);
            next += run.len() as u64;
            let usage = PageCode(run.first().copied().unwrap_or_default()).usage();
            Run { first, pages: run.len() as u64, usage }
        })
    }

    /// Returns the page that overflow page `id` of `db` belongs to: the nearest earlier page that
    /// extends this far.
    pub fn owner(&self, db: &Db<'_>, id: PageId) -> Option<PageId> {
        if !matches!(self.usage(id)?, PageUse::Overflow(_)) {
            return None;
        }
        (0..id.0).rev().map(PageId).find(|head| {
            let is_head = !matches!(
                self.usage(*head),
                None | Some(PageUse::Overflow(_) | PageUse::Free | PageUse::Unreachable)
            );
            is_head && db.header(*head).is_ok_and(|header| overflow_covers(*head, header, id))
        })
    }

    /// Returns all buckets: the root bucket first, then the top-level buckets in key order, then
    /// nested buckets.
    pub fn buckets(&self) -> &[BucketPages] {
        &self.buckets
    }

    /// Returns the names of bucket `bucket` and its parents, from the top down. The root bucket has
    /// none. If the path is long, only its last part is returned: it is complete if it has as many
    /// names as the bucket's `level`.
    ///
    /// Buckets nest without limit, so the full paths of all buckets could take the square of the
    /// file's size.
    pub fn path(&self, bucket: usize) -> Vec<&[u8]> {
        const MAX_NAMES: usize = 256;
        const MAX_BYTES: usize = 4096;

        let (mut names, mut bytes): (Vec<&[u8]>, usize) = (Vec::new(), 0);
        let mut next = self.buckets.get(bucket);
        while let Some(bucket) = next
            && let Some(parent) = bucket.parent
            && names.len() < MAX_NAMES
        {
            bytes = bytes.saturating_add(bucket.name.len());
            // Always include the bucket's own name.
            if bytes > MAX_BYTES && !names.is_empty() {
                break;
            }
            names.push(bucket.name.as_slice());
            next = self.buckets.get(parent);
        }
        names.reverse();
        names
    }

    /// Returns the number of pages of each type.
    pub fn counts(&self) -> &PageCounts {
        &self.counts
    }

    /// Adds up the pages and bytes of all buckets. Inline buckets are already counted in the values
    /// that contain them.
    pub fn totals(&self) -> Totals {
        let mut totals = Totals { pages: self.counts, ..Totals::default() };
        for bucket in self.buckets.iter().filter(|bucket| !bucket.is_inline()) {
            let headers = bucket.leaf_pages * layout::PAGE_HEADER as u64;
            totals.content_bytes += bucket.leaf_used.saturating_sub(headers);
            totals.structure_bytes += headers + bucket.branch_used;
        }
        totals
    }

    /// Returns the errors for what could not be read, sorted by place. `Limits` sets the maximum
    /// length of the list.
    pub fn problems(&self) -> &[Error] {
        &self.problems
    }

    /// Returns how many problems were left out because the list is full.
    pub fn problems_dropped(&self) -> u64 {
        self.problems_dropped
    }

    /// Returns how many references led to a page that was already in use, because trees share pages
    /// or contain cycles.
    pub fn shared(&self) -> u64 {
        self.shared
    }

    /// Whether every page has one owner and everything could be read.
    pub fn is_whole(&self) -> bool {
        self.problems.is_empty() && self.problems_dropped == 0 && self.shared == 0
    }
}

/// Whether page `id` is an overflow page of `head`, according to the header of `head`.
fn overflow_covers(head: PageId, header: PageHeader, id: PageId) -> bool {
    header.id == head.0 && head.0.saturating_add(u64::from(header.overflow)) >= id.0
}
