//! Creates the page map: one bucket after the other, the pages of each in parallel.

use std::{
    collections::VecDeque,
    sync::atomic::{AtomicU16, AtomicU64, Ordering},
};

use super::{BucketPages, PageCode, PageCounts, PageMap, PageUse};
use crate::{
    base::parallel,
    base::progress::{Interrupted, Progress},
    formats::bolt::{
        Bucket, Db, Error, PageId,
        bucket::Root,
        freelist::Freelist,
        layout,
        page::{Branch, Leaf, Node},
        page_set::PageSet,
        walk::PREFETCH_DISTANCE,
    },
};

/// A bucket is processed in parallel from the first level of its tree that has this many pages.
const MIN_SUBTREES: usize = 512;

/// Maps the metas, the freelist and all trees, then their overflow pages, and finally the pages
/// that nothing has claimed.
pub(super) fn read(db: &Db<'_>, progress: &dyn Progress) -> Result<PageMap, Interrupted> {
    let pages = usize::try_from(db.pages_in_file()).unwrap_or(usize::MAX);
    progress.begin("map", db.bytes_in_file());
    let walk = Walk {
        db: *db,
        codes: (0..pages).map(|_| AtomicU16::new(PageCode::UNCLAIMED.0)).collect(),
        referenced: PageSet::new(pages as u64),
        shared: AtomicU64::new(0),
        progress,
    };
    let mut problems = Problems::new(db.limits().max_findings);
    for meta in [PageId(0), PageId(1)] {
        walk.referenced.insert(meta);
        walk.claim(meta, PageUse::Meta, false);
    }

    let freelist = match Freelist::read(db) {
        Ok(freelist) => freelist,
        Err(error) => {
            problems.add(error);
            None
        }
    };
    if let Some(freelist) = &freelist {
        for id in freelist.page.0..=freelist.page.0.saturating_add(u64::from(freelist.overflow)) {
            walk.referenced.insert(PageId(id));
            walk.claim(PageId(id), PageUse::Freelist, false);
        }
    }

    let buckets = walk.map_buckets(&mut problems);
    progress.go_on()?;
    let mut codes: Vec<u16> = walk.codes.into_iter().map(AtomicU16::into_inner).collect();
    let shared = walk.shared.into_inner() + assign_overflow_pages(db, &mut codes);

    let free = PageCode::new(PageUse::Free).0;
    // bbolt treats every page that no tree reaches as free. That is not valid if part of a tree is
    // unreadable.
    let unclaimed_code = match &freelist {
        Some(freelist) => {
            for id in &freelist.ids {
                if let Some(code) = usize::try_from(id.0).ok().and_then(|id| codes.get_mut(id))
                    && *code == PageCode::UNCLAIMED.0
                {
                    *code = free;
                }
            }
            PageCode::new(PageUse::Unreachable).0
        }
        None if problems.is_empty() => free,
        None => PageCode::new(PageUse::Unreachable).0,
    };
    codes
        .iter_mut()
        .filter(|code| **code == PageCode::UNCLAIMED.0)
        .for_each(|code| *code = unclaimed_code);

    let counts = count_pages(&codes);
    let (problems, problems_dropped) = problems.finish();
    Ok(PageMap { codes, buckets, problems, problems_dropped, shared, counts })
}

/// Assigns overflow pages to their owners. Returns how many of them were already in use.
///
/// This is a single pass in file order. A page's header may claim overflow up to the end of the
/// file; if each such page were handled separately, a hostile file could cost the square of its
/// size.
fn assign_overflow_pages(db: &Db<'_>, codes: &mut [u16]) -> u64 {
    // The end and the use of each open overflow range. The farthest end is first, the nearest last.
    let mut open_ranges: Vec<(u64, PageUse)> = Vec::new();
    let mut shared = 0;
    for (id, slot) in codes.iter_mut().enumerate() {
        let (id, code) = (PageId(id as u64), PageCode(*slot));
        while open_ranges.last().is_some_and(|(end, _)| *end < id.0) {
            open_ranges.pop();
        }
        if let Some((_, usage)) = open_ranges.last() {
            if code == PageCode::UNCLAIMED {
                *slot = PageCode::new(*usage).0;
            } else {
                shared += 1;
            }
        }

        if code.has_overflow()
            && let Some(bucket) = code.usage().bucket()
            && let Ok(header) = db.header(id)
        {
            let end = id.0.saturating_add(u64::from(header.overflow));
            // This range hides all that end no later than it does.
            while open_ranges.last().is_some_and(|(other_end, _)| *other_end <= end) {
                open_ranges.pop();
            }
            open_ranges.push((end, PageUse::Overflow(bucket)));
        }
    }
    shared
}

pub(super) fn count_pages(codes: &[u16]) -> PageCounts {
    let mut counts = PageCounts::default();
    for code in codes {
        let counter = match PageCode(*code).usage() {
            PageUse::Meta => &mut counts.meta,
            PageUse::Freelist => &mut counts.freelist,
            PageUse::Branch(_) => &mut counts.branch,
            PageUse::Leaf(_) => &mut counts.leaf,
            PageUse::Overflow(_) => &mut counts.overflow,
            PageUse::Damaged(_) => &mut counts.damaged,
            PageUse::Free => &mut counts.free,
            PageUse::Unreachable => &mut counts.unreachable,
        };
        *counter += 1;
    }
    counts
}

/// A bounded list of errors. It keeps the first `limit` errors in the order of their places, and
/// counts the others.
struct Problems {
    kept: Vec<Error>,
    limit: usize,
    dropped: u64,
}

impl Problems {
    /// A list that is shorter than this is not worth sorting and truncating yet.
    const MIN_TRUNCATED_LEN: usize = 64;

    fn new(limit: usize) -> Self {
        Self { kept: Vec::new(), limit, dropped: 0 }
    }

    fn is_empty(&self) -> bool {
        self.kept.is_empty()
    }

    fn add(&mut self, error: Error) {
        self.kept.push(error);
        // The overall first problems are also among the first of their part, so the result does not
        // depend on how the work is split.
        if self.kept.len() >= self.limit.saturating_mul(2).max(Self::MIN_TRUNCATED_LEN) {
            self.sort_and_truncate();
        }
    }

    fn sort_and_truncate(&mut self) {
        self.kept.sort_by_cached_key(|error| (error.place(), error.to_string()));
        self.dropped += self.kept.len().saturating_sub(self.limit) as u64;
        self.kept.truncate(self.limit);
    }

    fn merge(&mut self, other: Problems) {
        self.dropped += other.dropped;
        other.kept.into_iter().for_each(|error| self.add(error));
    }

    fn finish(mut self) -> (Vec<Error>, u64) {
        self.sort_and_truncate();
        (self.kept, self.dropped)
    }
}

/// The state that all threads share while they map the trees.
struct Walk<'a, 'p> {
    db: Db<'a>,
    codes: Vec<AtomicU16>,
    /// Pages that a tree refers to. Each is visited once, so the walk always ends.
    referenced: PageSet,
    /// The number of references to pages that were already referenced.
    shared: AtomicU64,
    progress: &'p dyn Progress,
}

/// A bucket that is still to be processed.
struct Pending<'a> {
    bucket: Bucket<'a>,
    name: &'a [u8],
    parent: Option<usize>,
    /// Its nesting level.
    level: u64,
}

/// What one part of a bucket's tree contributes.
struct PartSummary<'a> {
    pages: BucketPages,
    nested: Vec<(&'a [u8], Bucket<'a>)>,
    problems: Problems,
}

impl<'a> Walk<'a, '_> {
    /// Maps all buckets breadth-first, and returns them in that order.
    fn map_buckets(&self, problems: &mut Problems) -> Vec<BucketPages> {
        let mut mapped: Vec<BucketPages> = Vec::new();
        let root = Pending { bucket: self.db.root(), name: b"", parent: None, level: 0 };
        let mut pending = VecDeque::from([root]);
        // Each bucket is in the file once. Buckets can nest without limit, so this uses a queue
        // instead of recursion.
        while let Some(Pending { bucket, name, parent, level }) = pending.pop_front() {
            if self.progress.interrupted() {
                break;
            }
            let number = u16::try_from(mapped.len()).unwrap_or(u16::MAX).min(PageCode::LAST_BUCKET);
            let mut summary = self.map_bucket(&bucket, number);

            // In a damaged tree, the order in which threads reach a leaf is random.
            summary.nested.sort_by_key(|(name, bucket)| (*name, root_page(bucket)));
            let parent_of_nested = Some(mapped.len());
            pending.extend(summary.nested.into_iter().map(|(name, bucket)| Pending {
                bucket,
                name,
                parent: parent_of_nested,
                level: level + 1,
            }));

            problems.merge(summary.problems);
            let (root, sequence, name) = (root_page(&bucket), bucket.sequence(), name.to_vec());
            let depth = root.map_or(0, |root| self.depth(root));
            mapped.push(BucketPages {
                name,
                parent,
                level,
                root,
                sequence,
                depth,
                ..summary.pages
            });
        }
        mapped
    }

    /// Returns the number of levels from the root to the first leaf.
    fn depth(&self, root: PageId) -> u64 {
        let (mut id, mut depth) = (root, 1);
        while let Ok(Node::Branch(branch)) = self.db.node(id)
            && let Ok(child) = branch.child_page(0)
            && depth < self.db.limits().max_depth as u64
        {
            (id, depth) = (child, depth + 1);
        }
        depth
    }

    /// Maps the pages of one bucket under its `number`. Nested buckets are only collected.
    fn map_bucket(&self, bucket: &Bucket<'a>, number: u16) -> PartSummary<'a> {
        let mut summary = self.empty_summary();
        let mut frontier = match bucket.root() {
            Root::Inline(leaf) => {
                self.read_leaf(leaf, &mut summary);
                return summary;
            }
            Root::Page(root) => {
                let mut frontier = Vec::new();
                self.enqueue(root, &mut frontier, &mut summary.problems);
                frontier
            }
        };

        // Descend level by level until there are enough pages for all threads. This only reads
        // pages near the root.
        while !frontier.is_empty() && frontier.len() < MIN_SUBTREES {
            let mut next = Vec::new();
            for id in frontier {
                self.map_page(id, number, &mut next, &mut summary);
            }
            frontier = next;
        }

        let parts: Vec<PartSummary<'a>> = parallel::map(&frontier, |root| {
            let mut summary = self.empty_summary();
            let (mut stack, mut children) = (vec![*root], Vec::new());
            while let Some(id) = stack.pop() {
                if self.progress.interrupted() {
                    break;
                }
                if let Some(upcoming) = stack.iter().rev().nth(PREFETCH_DISTANCE - 1) {
                    self.db.prefetch(*upcoming);
                }
                self.map_page(id, number, &mut children, &mut summary);
                stack.extend(children.drain(..).rev());
            }
            self.progress.advance(summary.pages.physical().saturating_mul(self.db.page_size()));
            summary
        });

        for part in parts {
            summary.pages.add(&part.pages);
            summary.nested.extend(part.nested);
            summary.problems.merge(part.problems);
        }
        summary
    }

    fn empty_summary(&self) -> PartSummary<'a> {
        PartSummary {
            pages: BucketPages::default(),
            nested: Vec::new(),
            problems: Problems::new(self.db.limits().max_findings),
        }
    }

    /// Adds a referenced page to `queue`, unless it does not exist or another reference already led
    /// to it.
    fn enqueue(&self, id: PageId, queue: &mut Vec<PageId>, problems: &mut Problems) {
        let high_water_mark = self.db.meta().high_water_mark;
        if id >= high_water_mark {
            problems.add(Error::OutOfBounds { page: id, high_water_mark });
        } else if id.0 >= self.codes.len() as u64 {
            let (offset, len) = (id.0.saturating_mul(self.db.page_size()), self.db.bytes().len());
            problems.add(Error::BeyondEnd { page: id, offset, len: len as u64 });
        } else if self.referenced.insert(id) {
            queue.push(id);
        } else {
            self.shared.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Records the use of page `id`, counts it in `summary`, and adds its unvisited children to
    /// `children`.
    fn map_page(
        &self,
        id: PageId,
        bucket: u16,
        children: &mut Vec<PageId>,
        summary: &mut PartSummary<'a>,
    ) {
        let (page, node) = match self.db.page(id).and_then(|page| Ok((page, page.node()?))) {
            Ok(parsed) => parsed,
            Err(error) => {
                summary.problems.add(error);
                summary.pages.damaged_pages += 1;
                self.claim(id, PageUse::Damaged(bucket), false);
                return;
            }
        };

        let overflow = u64::from(page.header.overflow);
        let (usage, is_intact) = match node {
            Node::Branch(branch) => {
                summary.pages.branch_pages += 1;
                summary.pages.branch_overflow += overflow;
                (PageUse::Branch(bucket), self.read_branch(branch, children, summary))
            }
            Node::Leaf(leaf) => {
                summary.pages.leaf_pages += 1;
                summary.pages.leaf_overflow += overflow;
                (PageUse::Leaf(bucket), self.read_leaf(leaf, summary))
            }
        };
        if !is_intact {
            summary.pages.damaged_pages += 1;
        }
        self.claim(id, if is_intact { usage } else { PageUse::Damaged(bucket) }, overflow > 0);
    }

    /// Counts the bytes of a branch and enqueues its children. Returns whether all elements could
    /// be read.
    fn read_branch(
        &self,
        branch: Branch<'a>,
        children: &mut Vec<PageId>,
        summary: &mut PartSummary<'a>,
    ) -> bool {
        let readable = branch.disjoint();
        let mut used = (layout::PAGE_HEADER + branch.count() * layout::ELEMENT) as u64;
        let mut is_intact = readable == branch.count();
        if !is_intact {
            summary.problems.add(Error::SharedBytes { page: branch.page(), index: readable });
        }

        for index in 0..branch.count() {
            match branch.child(index) {
                Ok(child) => used += child.key.len() as u64,
                Err(error) => {
                    is_intact = false;
                    summary.problems.add(error);
                }
            }
            if let Ok(child) = branch.child_page(index) {
                self.enqueue(child, children, &mut summary.problems);
            }
        }
        summary.pages.branch_used += used;
        is_intact
    }

    /// Counts the elements and collects nested buckets. Returns whether all elements could be read.
    fn read_leaf(&self, leaf: Leaf<'a>, summary: &mut PartSummary<'a>) -> bool {
        let readable = leaf.disjoint();
        let mut used = (layout::PAGE_HEADER + leaf.count() * layout::ELEMENT) as u64;
        let mut is_intact = readable == leaf.count();
        if !is_intact {
            summary.problems.add(Error::SharedBytes { page: leaf.page(), index: readable });
        }

        summary.pages.elements += leaf.count() as u64;
        for item in leaf.items().take(readable) {
            let bucket = item.and_then(|item| {
                used += (item.key.len() + item.value.len()) as u64;
                let nested = item.is_bucket().then(|| Bucket::from_item(self.db, &item));
                Ok(nested.transpose()?.map(|bucket| (item.key, bucket)))
            });
            match bucket {
                Ok(Some(nested)) => {
                    summary.pages.buckets += 1;
                    summary.nested.push(nested);
                }
                Ok(None) => {}
                Err(error) => {
                    is_intact = false;
                    summary.problems.add(error);
                }
            }
        }
        summary.pages.leaf_used += used;
        is_intact
    }

    /// Records the use of a page. Each page is recorded once, except for pages that no tree may
    /// refer to.
    fn claim(&self, id: PageId, usage: PageUse, has_overflow: bool) {
        let code = usize::try_from(id.0).ok().and_then(|id| self.codes.get(id));
        if let Some(code) = code {
            code.store(PageCode::new(usage).with_overflow(has_overflow).0, Ordering::Relaxed);
        }
    }
}

fn root_page(bucket: &Bucket<'_>) -> Option<PageId> {
    match bucket.root() {
        Root::Page(id) => Some(id),
        Root::Inline(_) => None,
    }
}
