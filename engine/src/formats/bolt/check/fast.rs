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
    base::page_cache::{self, Others, ReadAhead, Trail},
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
        walk::{AHEAD, Reference, Subtree, Top},
    },
};

/// Into how many parts a tree is split, to keep all threads busy.
const PARTS: usize = 256;

/// Something is irregular, so the exact check must run.
#[derive(Debug)]
pub(super) struct Irregular;

pub(super) type Verdict = Result<(), Irregular>;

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
    let verdict = page_cache::during(db.bytes(), &Others::default(), |ahead| {
        let reached = Reached::new(db, ahead);
        let checker = Checker { db: *db, reached: &reached, progress };
        checker.buckets(None).and_then(|()| checker.other_pages(freelist)).map(|_| reached.pages)
    });
    progress.go_on()?;
    Ok(verdict.ok())
}

/// The pages that have been checked.
#[derive(Debug)]
pub(super) struct Reached {
    pub(super) pages: PageSet,
    /// Only counts the pages of trees.
    totals: Mutex<Totals>,
    pub(super) ahead: ReadAhead,
    pub(super) has_emptied_leaf: AtomicBool,
}

impl Reached {
    pub(super) fn new(db: &Db<'_>, ahead: ReadAhead) -> Self {
        Self {
            pages: PageSet::new(db.pages_in_file()),
            totals: Mutex::default(),
            ahead,
            has_emptied_leaf: AtomicBool::new(false),
        }
    }

    fn totals(&self) -> MutexGuard<'_, Totals> {
        self.totals.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Checks pages, and adds them to `reached`.
pub(super) struct Checker<'a, 'c> {
    pub(super) db: Db<'a>,
    pub(super) reached: &'c Reached,
    pub(super) progress: &'c dyn Progress,
}

impl<'a> Checker<'a, '_> {
    /// Checks the metas and the freelist, after all trees: every page is either reached or free, and only once. Returns
    /// the totals of the file.
    pub(super) fn other_pages(&self, freelist: Option<&Freelist>) -> Result<Totals, Irregular> {
        let (mut totals, all) = (*self.reached.totals(), self.db.meta().high_water_mark.0);
        self.reach(PageId(0), 1)?;
        totals.pages.meta = 2;
        if let Some(freelist) = freelist {
            self.reach(freelist.page, freelist.overflow)?;
            totals.pages.freelist = u64::from(freelist.overflow) + 1;
            let known = self.reached.pages.clone();
            ensure(freelist.ids.iter().all(|id| known.insert(*id)) && known.len() == all)?;
        }
        totals.pages.free = all.saturating_sub(totals.pages.total());
        Ok(totals)
    }

    fn reach(&self, page: PageId, overflow: u32) -> Verdict {
        for id in page.0..=page.0.saturating_add(u64::from(overflow)) {
            ensure(self.reached.pages.insert(PageId(id)))?;
        }
        Ok(())
    }

    /// Checks all buckets, level by level, but not one top-level bucket with the root page `except`. Buckets can nest
    /// without limit, so this does not recurse.
    pub(super) fn buckets(&self, except: Option<PageId>) -> Verdict {
        let mut level = self.bucket(&self.db.root())?;
        if let Some(except) = except {
            let is_it = |it: &Bucket<'_>| matches!(it.root(), Root::Page(root) if root == except);
            level.remove(level.iter().position(is_it).ok_or(Irregular)?);
        }
        while !level.is_empty() {
            let nested = level.par_iter().map(|bucket| self.bucket(bucket));
            level = nested.try_reduce(Vec::new, |mut all, more| {
                all.extend(more);
                Ok(all)
            })?;
        }
        Ok(())
    }

    /// Checks a bucket and returns the buckets in it.
    fn bucket(&self, bucket: &Bucket<'a>) -> Result<Vec<Bucket<'a>>, Irregular> {
        let (parts, leaf_depth) = (self.split(bucket, PARTS)?, OnceLock::new());
        let nested: Result<Vec<_>, _> =
            parts.par_iter().map(|part| self.part(part, &leaf_depth)).collect();
        Ok(nested?.concat())
    }

    /// Splits a bucket as [`Bucket::subtrees`] does, and checks the branches above the parts.
    pub(super) fn split(
        &self,
        bucket: &Bucket<'a>,
        wanted: usize,
    ) -> Result<Vec<Subtree<'a>>, Irregular> {
        let check = |top: Reference<'a>| {
            let totals = &mut self.reached.totals();
            match self.enter(top.page, totals)?.node()? {
                Node::Branch(branch) => self.branch(top, branch, totals),
                Node::Leaf(_) => Err(Irregular),
            }
        };
        let mut is_regular = true;
        let parts = Subtree::of(bucket)
            .split(wanted, &mut |top| is_regular = is_regular && check(top).is_ok());
        ensure(is_regular).map(|()| parts)
    }

    /// Checks a part from [`Checker::split`] and returns the buckets in it. All parts of a bucket share `leaf_depth`.
    pub(super) fn part(
        &self,
        part: &Subtree<'a>,
        leaf_depth: &OnceLock<usize>,
    ) -> Result<Vec<Bucket<'a>>, Irregular> {
        let mut nested = Vec::new();
        let (mut next, mut stack) = match &part.top {
            Top::Inline(leaf) => return self.leaf(*leaf, None, None, &mut nested).map(|_| nested),
            Top::Page(top) => (Some(*top), Vec::new()),
            Top::Children(top, branch, children) => {
                (None, vec![self.descend(*top, *branch, children.clone())])
            }
        };
        let (mut totals, mut trail, mut done) = (Totals::default(), Trail::default(), 0);
        loop {
            if let Some(top) = next.take() {
                ensure(!self.progress.interrupted())?;
                let page = self.enter(top.page, &mut totals)?;
                match page.node()? {
                    Node::Branch(branch) => {
                        self.branch(top, branch, &mut totals)?;
                        stack.push(self.descend(top, branch, 0..branch.count()));
                    }
                    Node::Leaf(leaf) => {
                        ensure(*leaf_depth.get_or_init(|| top.depth) == top.depth)?;
                        totals.content_bytes += self.leaf(leaf, top.from, top.to, &mut nested)?;
                        totals.pages.leaf += 1;
                    }
                }
                let bytes = page.bytes().len() as u64;
                let offset = page.id.0.saturating_mul(self.db.page_size());
                self.reached.ahead.visit(&mut trail, offset, bytes);
                done += bytes;
            }
            let Some((parent, branch, children)) = stack.last_mut() else { break };
            match children.next() {
                Some(index) => {
                    self.prefetch_after(branch, index);
                    next = Some(parent.child(branch, index)?);
                }
                None => {
                    stack.pop();
                    self.reached.ahead.after(self.db.bytes(), &mut trail);
                }
            }
        }
        // Only once per part, because reporting progress reads the clock.
        self.progress.advance(done);
        self.reached.totals().add_trees(&totals);
        Ok(nested)
    }

    /// Prepares the visit of the `children` of a branch, and returns an entry for the stack.
    fn descend(
        &self,
        top: Reference<'a>,
        branch: Branch<'a>,
        children: Range<usize>,
    ) -> (Reference<'a>, Branch<'a>, Range<usize>) {
        if self.reached.ahead.is_scattered() {
            read_ahead::children(&self.db, &branch, children.clone(), will_need);
        }
        (top, branch, children)
    }

    /// Prefetches in two steps: first the header of a child, later the keys that its element table refers to.
    fn prefetch_after(&self, branch: &Branch<'a>, index: usize) {
        self.db.prefetch_after(branch, index + AHEAD);
        let soon = branch.child_page(index + AHEAD).and_then(|soon| self.db.node(soon));
        if let Ok(Node::Leaf(leaf)) = soon {
            leaf.prefetch();
        }
    }

    /// Returns a page that no other reference has reached.
    fn enter(&self, id: PageId, totals: &mut Totals) -> Result<Page<'a>, Irregular> {
        let page = self.db.page(id)?;
        totals.pages.overflow += u64::from(page.header.overflow);
        totals.structure_bytes += layout::PAGE_HEADER as u64;
        self.reach(id, page.header.overflow).map(|()| page)
    }

    fn branch(&self, top: Reference<'a>, branch: Branch<'a>, totals: &mut Totals) -> Verdict {
        ensure(top.depth < self.db.limits().max_depth && branch.unpacked().is_none())?;
        totals.pages.branch += 1;
        let keys = branch.children().map(|child| {
            let key = child?.key;
            totals.structure_bytes += (layout::ELEMENT + key.len()) as u64;
            Ok(key)
        });
        in_order(keys, top.from, top.to)
    }

    /// Returns the bytes of the elements, with their keys and values.
    fn leaf(
        &self,
        leaf: Leaf<'a>,
        from: Option<&'a [u8]>,
        to: Option<&'a [u8]>,
        nested: &mut Vec<Bucket<'a>>,
    ) -> Result<u64, Irregular> {
        ensure(leaf.unpacked().is_none())?;
        if leaf.was_emptied() {
            self.reached.has_emptied_leaf.store(true, Ordering::Relaxed);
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
        in_order(keys, from, to).map(|()| bytes)
    }
}

/// Checks that `keys` are not empty, that they ascend, and that they lie between `from` and the exclusive bound `to`.
fn in_order<'a>(
    keys: impl Iterator<Item = Result<&'a [u8], Irregular>>,
    from: Option<&[u8]>,
    to: Option<&[u8]>,
) -> Verdict {
    let mut previous = None;
    for key in keys {
        let key = key?;
        let follows = match previous.replace(key) {
            Some(previous) => is_less(previous, key),
            None => from.is_none_or(|from| !is_less(key, from)),
        };
        ensure(follows && !key.is_empty())?;
    }
    ensure(previous.zip(to).is_none_or(|(last, to)| is_less(last, to)))
}

pub(super) fn ensure(holds: bool) -> Verdict {
    if holds { Ok(()) } else { Err(Irregular) }
}
