//! The fast check: says in parallel whether a file is sound, but not what is wrong.

use std::{
    ops::Range,
    sync::{
        Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

use rayon::prelude::*;

use crate::{
    base::page_cache::{self, Others, ReadAhead, VisitedPages},
    base::progress::{Interrupted, Progress},
    base::raw::is_less,
    base::source::will_need,
    formats::bolt::{
        Db, Error, PageId,
        bucket::{Bucket, Root},
        freelist::Freelist,
        layout,
        map::Totals,
        page::{Branch, Leaf, Node, Page},
        page_set::PageSet,
        read_ahead,
        walk::{PREFETCH_DISTANCE, Reference, Subtree, Top},
    },
};

/// The number of parts into which a tree is split, to keep all threads busy.
const PARTS_PER_TREE: usize = 256;

/// Something is irregular, so the exact check must run.
#[derive(Debug)]
pub(super) struct Irregular;

pub(super) type CheckResult = Result<(), Irregular>;

impl From<Error> for Irregular {
    fn from(_: Error) -> Self {
        Irregular
    }
}

/// Returns all pages that are not free, if the exact check would find nothing.
pub(super) fn used_pages(
    db: &Db<'_>,
    freelist: Option<&Freelist>,
    progress: &dyn Progress,
) -> Result<Option<PageSet>, Interrupted> {
    progress.begin("check", db.bytes_in_file());
    let result = page_cache::during(db.bytes(), &Others::default(), |read_ahead| {
        let state = CheckState::new(db, read_ahead);
        let checker = Checker { db: *db, state: &state, progress };
        checker
            .check_buckets(None)
            .and_then(|()| checker.check_remaining_pages(freelist))
            .map(|_| state.pages)
    });
    progress.go_on()?;
    Ok(result.ok())
}

/// What a check has seen so far. All of its threads share this state.
#[derive(Debug)]
pub(super) struct CheckState {
    /// The pages that have been reached.
    pub(super) pages: PageSet,
    /// The totals of the tree pages among them.
    totals: Mutex<Totals>,
    pub(super) read_ahead: ReadAhead,
    /// Whether [`Leaf::was_emptied`] is true for any leaf.
    pub(super) has_emptied_leaf: AtomicBool,
}

impl CheckState {
    pub(super) fn new(db: &Db<'_>, read_ahead: ReadAhead) -> Self {
        Self {
            pages: PageSet::new(db.pages_in_file()),
            totals: Mutex::default(),
            read_ahead,
            has_emptied_leaf: AtomicBool::new(false),
        }
    }

    fn totals(&self) -> MutexGuard<'_, Totals> {
        self.totals.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Checks pages, and records them in `state`.
pub(super) struct Checker<'a, 'c> {
    pub(super) db: Db<'a>,
    pub(super) state: &'c CheckState,
    pub(super) progress: &'c dyn Progress,
}

impl<'a> Checker<'a, '_> {
    /// Checks the metas and the freelist, after all trees: every page is either reached or free,
    /// and only once. Returns the totals of the file.
    pub(super) fn check_remaining_pages(
        &self,
        freelist: Option<&Freelist>,
    ) -> Result<Totals, Irregular> {
        let (mut totals, page_count) = (*self.state.totals(), self.db.meta().high_water_mark.0);
        // The two metas are marked like one page with one overflow page.
        self.mark_reached(PageId(0), 1)?;
        totals.pages.meta = layout::META_PAGES;

        if let Some(freelist) = freelist {
            self.mark_reached(freelist.page, freelist.overflow)?;
            totals.pages.freelist = u64::from(freelist.overflow) + 1;
            let used_or_free = self.state.pages.clone();
            ensure(
                freelist.ids.iter().all(|id| used_or_free.insert(*id))
                    && used_or_free.len() == page_count,
            )?;
        }

        totals.pages.free = page_count.saturating_sub(totals.pages.total());
        Ok(totals)
    }

    /// Marks `page` and its overflow pages as reached. Fails if one of them was reached before, or
    /// does not exist.
    fn mark_reached(&self, page: PageId, overflow: u32) -> CheckResult {
        for id in page.0..=page.0.saturating_add(u64::from(overflow)) {
            ensure(self.state.pages.insert(PageId(id)))?;
        }
        Ok(())
    }

    /// Checks all buckets, level by level, apart from the top-level bucket whose root page is
    /// `except`. Buckets can nest without limit, so this does not recurse.
    pub(super) fn check_buckets(&self, except: Option<PageId>) -> CheckResult {
        let mut level = self.check_bucket(&self.db.root())?;
        if let Some(except) = except {
            let is_excepted =
                |bucket: &Bucket<'_>| matches!(bucket.root(), Root::Page(root) if root == except);
            level.remove(level.iter().position(is_excepted).ok_or(Irregular)?);
        }

        while !level.is_empty() {
            let nested = level.par_iter().map(|bucket| self.check_bucket(bucket));
            level = nested.try_reduce(Vec::new, |mut buckets, more| {
                buckets.extend(more);
                Ok(buckets)
            })?;
        }
        Ok(())
    }

    /// Checks a bucket and returns the buckets in it.
    fn check_bucket(&self, bucket: &Bucket<'a>) -> Result<Vec<Bucket<'a>>, Irregular> {
        let (parts, leaf_depth) = (self.split(bucket, PARTS_PER_TREE)?, OnceLock::new());
        let nested: Result<Vec<_>, _> =
            parts.par_iter().map(|part| self.check_part(part, &leaf_depth)).collect();
        Ok(nested?.concat())
    }

    /// Splits a bucket as [`Bucket::subtrees`] does, and checks the branches above the parts.
    pub(super) fn split(
        &self,
        bucket: &Bucket<'a>,
        wanted: usize,
    ) -> Result<Vec<Subtree<'a>>, Irregular> {
        let check = |top: Reference<'a>| {
            let totals = &mut self.state.totals();
            match self.claim_page(top.page, totals)?.node()? {
                Node::Branch(branch) => self.check_branch(top, branch, totals),
                Node::Leaf(_) => Err(Irregular),
            }
        };
        let mut is_regular = true;
        let parts = Subtree::of(bucket)
            .split(wanted, &mut |top| is_regular = is_regular && check(top).is_ok());
        ensure(is_regular).map(|()| parts)
    }

    /// Checks a part from [`Checker::split`] and returns the buckets in it. All parts of a bucket
    /// share `leaf_depth`, because all of its leaves must have the same depth.
    pub(super) fn check_part(
        &self,
        part: &Subtree<'a>,
        leaf_depth: &OnceLock<usize>,
    ) -> Result<Vec<Bucket<'a>>, Irregular> {
        let mut nested = Vec::new();
        let (mut next, mut stack) = match &part.top {
            Top::Inline(leaf) => {
                return self.check_leaf(*leaf, None, None, &mut nested).map(|_| nested);
            }
            Top::Page(top) => (Some(*top), Vec::new()),
            Top::Children(top, branch, children) => {
                (None, vec![self.descend(*top, *branch, children.clone())])
            }
        };

        let (mut totals, mut visited, mut checked_bytes) =
            (Totals::default(), VisitedPages::default(), 0);
        loop {
            if let Some(top) = next.take() {
                ensure(!self.progress.interrupted())?;
                let page = self.claim_page(top.page, &mut totals)?;
                match page.node()? {
                    Node::Branch(branch) => {
                        self.check_branch(top, branch, &mut totals)?;
                        stack.push(self.descend(top, branch, 0..branch.count()));
                    }
                    Node::Leaf(leaf) => {
                        ensure(*leaf_depth.get_or_init(|| top.depth) == top.depth)?;
                        totals.content_bytes +=
                            self.check_leaf(leaf, top.from, top.to, &mut nested)?;
                        totals.pages.leaf += 1;
                    }
                }

                let bytes = page.bytes().len() as u64;
                let offset = page.id.0.saturating_mul(self.db.page_size());
                self.state.read_ahead.visit(&mut visited, offset, bytes);
                checked_bytes += bytes;
            }

            let Some((parent, branch, children)) = stack.last_mut() else { break };
            match children.next() {
                Some(index) => {
                    self.prefetch_after(branch, index);
                    next = Some(parent.child(branch, index)?);
                }
                None => {
                    stack.pop();
                    self.state.read_ahead.after_branch(self.db.bytes(), &mut visited);
                }
            }
        }

        // Progress is only reported once per part, because a report reads the clock.
        self.progress.advance(checked_bytes);
        self.state.totals().add_trees(&totals);
        Ok(nested)
    }

    /// Returns the stack entry for visiting the `children` of a branch. If the pages are scattered
    /// over the file, it first asks the kernel to read them.
    fn descend(
        &self,
        top: Reference<'a>,
        branch: Branch<'a>,
        children: Range<usize>,
    ) -> (Reference<'a>, Branch<'a>, Range<usize>) {
        if self.state.read_ahead.is_scattered() {
            read_ahead::children(&self.db, &branch, children.clone(), will_need);
        }
        (top, branch, children)
    }

    /// Prefetches in two steps: first the header of a child, later the keys that its element table
    /// refers to.
    fn prefetch_after(&self, branch: &Branch<'a>, index: usize) {
        self.db.prefetch_after(branch, index + PREFETCH_DISTANCE);
        let upcoming = branch
            .child_page(index + PREFETCH_DISTANCE)
            .and_then(|upcoming| self.db.node(upcoming));
        if let Ok(Node::Leaf(leaf)) = upcoming {
            leaf.prefetch();
        }
    }

    /// Reads page `id`, marks it as reached, and adds its header and overflow pages to `totals`.
    /// Fails if another reference has already reached it.
    fn claim_page(&self, id: PageId, totals: &mut Totals) -> Result<Page<'a>, Irregular> {
        let page = self.db.page(id)?;
        totals.pages.overflow += u64::from(page.header.overflow);
        totals.structure_bytes += layout::PAGE_HEADER as u64;
        self.mark_reached(id, page.header.overflow).map(|()| page)
    }

    /// Checks the depth, the layout and the key order of the branch at `top`, and adds it to
    /// `totals`.
    fn check_branch(
        &self,
        top: Reference<'a>,
        branch: Branch<'a>,
        totals: &mut Totals,
    ) -> CheckResult {
        ensure(top.depth < self.db.limits().max_depth && branch.unpacked().is_none())?;
        totals.pages.branch += 1;
        let keys = branch.children().map(|child| {
            let key = child?.key;
            totals.structure_bytes += (layout::ELEMENT + key.len()) as u64;
            Ok(key)
        });
        check_key_order(keys, top.from, top.to)
    }

    /// Checks the layout, the flags and the key order of a leaf, and adds its buckets to `nested`.
    /// Returns the size of its elements in bytes, with their keys and values.
    fn check_leaf(
        &self,
        leaf: Leaf<'a>,
        from: Option<&'a [u8]>,
        to: Option<&'a [u8]>,
        nested: &mut Vec<Bucket<'a>>,
    ) -> Result<u64, Irregular> {
        ensure(leaf.unpacked().is_none())?;
        if leaf.was_emptied() {
            self.state.has_emptied_leaf.store(true, Ordering::Relaxed);
        }

        let mut bytes = 0;
        let keys = leaf.items().map(|item| {
            let item = item?;
            ensure(item.flags & !layout::LEAF_FLAG_BUCKET == 0)?;
            if item.is_bucket() {
                nested.push(Bucket::from_item(self.db, &item)?);
            }
            bytes += (layout::ELEMENT + item.key.len() + item.value.len()) as u64;
            Ok(item.key)
        });
        check_key_order(keys, from, to).map(|()| bytes)
    }
}

/// Checks that none of the `keys` is empty, that they ascend, and that they lie between `from` and
/// the exclusive bound `to`.
fn check_key_order<'a>(
    keys: impl Iterator<Item = Result<&'a [u8], Irregular>>,
    from: Option<&[u8]>,
    to: Option<&[u8]>,
) -> CheckResult {
    let mut previous = None;
    for key in keys {
        let key = key?;
        let is_in_order = match previous.replace(key) {
            Some(previous) => is_less(previous, key),
            None => from.is_none_or(|from| !is_less(key, from)),
        };
        ensure(is_in_order && !key.is_empty())?;
    }
    ensure(previous.zip(to).is_none_or(|(last, to)| is_less(last, to)))
}

pub(super) fn ensure(condition: bool) -> CheckResult {
    if condition { Ok(()) } else { Err(Irregular) }
}
