//! Follows and checks the trees in the summaries, and writes their records to the outline.
//!
//! This is stricter than `bolt::check`: a branch must name each child by its first key, as bbolt
//! does. The writer refuses keys that are out of order, and so the keys of the branches are in
//! order too.

use super::{
    StreamingScanNeeds,
    buffer::Buffer,
    stop::Stop,
    summaries::Summaries,
    summary::{Records, Summariser, Summary},
};
use crate::{
    base::{finding::Place, limits::Limits, progress::Progress},
    formats::bolt::{
        Item, Leaf, PageId,
        bucket::{Root, root_of},
        freelist::Freelist,
        layout,
        map::Totals,
        meta::Meta,
        page::{Branch, Node, Page},
        page_set::PageSet,
        write::{BucketOptions, BucketWriter, Fill, Writer},
    },
    keyspace::schema::bucket,
    keyspace::status_hash::Sum,
};

/// The facts about a snapshot's page trees that differ from those of its outline.
#[derive(Debug, Default)]
pub(crate) struct PageTreeSummary {
    pub totals: Totals,
    /// The status hash.
    pub status_hash: Sum,
    /// The elements that define the buckets, in order.
    pub buckets: Vec<Place>,
}

/// Walks all trees of a snapshot in its summaries.
pub(super) struct Trees<'s> {
    summaries: &'s Summaries,
    meta: Meta,
    wanted: StreamingScanNeeds,
    /// The pages that something refers to. Each is read only once, so a hostile tree ends.
    used: PageSet,
    tree_summary: PageTreeSummary,
    progress: &'s dyn Progress,
}

/// A leaf of any tree.
enum LeafContent<'s> {
    /// A leaf that was kept as it is, with the page that holds it.
    Leaf(Leaf<'s>, Page<'s>),
    /// A leaf of the key space, whose values were removed.
    Records(Records<'s>),
}

/// A walk through one tree.
struct Walk<'s> {
    /// The pages that are still to come, the next one last. Each has its depth, and the key by
    /// which its parent names it.
    pending: Vec<(PageId, usize, Option<&'s [u8]>)>,
    /// The depth of the first leaf, which all others must have too.
    leaf_depth: Option<usize>,
}

impl Walk<'_> {
    fn from(root: PageId) -> Self {
        Self { pending: vec![(root, 0, None)], leaf_depth: None }
    }
}

impl<'s> Trees<'s> {
    pub fn new(
        summaries: &'s Summaries,
        meta: Meta,
        wanted: StreamingScanNeeds,
        progress: &'s dyn Progress,
    ) -> Self {
        let used = PageSet::new(meta.high_water_mark.0);
        Self { summaries, meta, wanted, used, tree_summary: PageTreeSummary::default(), progress }
    }

    /// Writes all buckets.
    pub fn write(mut self, writer: &mut Writer<Buffer>) -> Result<PageTreeSummary, Stop> {
        let mut walk = Walk::from(self.meta.root);
        while let Some(content) = self.next_leaf(&mut walk)? {
            let LeafContent::Leaf(leaf, page) = content else { return Err(Stop::Doubt) };
            leaf.items().try_for_each(|item| self.write_bucket(&item?, page, writer))?;
        }
        self.check_other_pages().map(|()| self.tree_summary)
    }

    /// Writes the bucket that `item` on `page` defines.
    fn write_bucket(
        &mut self,
        item: &Item<'s>,
        page: Page<'s>,
        writer: &mut Writer<Buffer>,
    ) -> Result<(), Stop> {
        Stop::unless(item.flags == layout::LEAF_FLAG_BUCKET)?;
        let ((root, sequence), is_key_bucket) =
            (root_of(item)?, item.key == bucket::KEY.as_bytes());
        let out = &mut writer.bucket(item.key, BucketOptions { fill: Fill::FULL, sequence })?;
        self.tree_summary.buckets.push(Place::Element { page: item.page.0, index: item.index });
        self.tree_summary.status_hash.crc.update(item.key);

        let mut walk = match root {
            Root::Inline(leaf) => {
                return self.write_leaf(LeafContent::Leaf(leaf, page), is_key_bucket, out);
            }
            Root::Page(root) => Walk::from(root),
        };
        while let Some(content) = self.next_leaf(&mut walk)? {
            self.write_leaf(content, is_key_bucket, out)?;
        }
        Ok(())
    }

    /// Copies the records of a leaf to `out`, and adds them to the status hash. Only the bucket
    /// `key` may have abridged records, and it may have no others.
    fn write_leaf(
        &mut self,
        content: LeafContent<'_>,
        is_key_bucket: bool,
        out: &mut BucketWriter<'_, Buffer>,
    ) -> Result<(), Stop> {
        match content {
            LeafContent::Records(mut records) => {
                Stop::unless(is_key_bucket)?;
                self.tree_summary.status_hash.join(&records.sum);
                (0..records.sum.entries).try_for_each(|_| {
                    let (key, record) = records.take()?;
                    Ok(key.with_bytes(|key| out.put(key, record))?)
                })
            }
            // The pass does not look into an inline bucket.
            LeafContent::Leaf(leaf, page) if is_key_bucket && leaf.count() > 0 => {
                let (offset, mut bytes) = (page.id.0 * u64::from(self.meta.page_size), Vec::new());
                let rank =
                    Summariser::new(self.wanted).summarise_records(leaf, &page, offset, &mut bytes);
                match rank.map(|_| Summary::decode(page.id, &bytes)).transpose()? {
                    Some(Summary::Records(records)) => {
                        self.write_leaf(LeafContent::Records(records), true, out)
                    }
                    _ => Err(Stop::Doubt),
                }
            }
            LeafContent::Leaf(leaf, _) => {
                Stop::unless(leaf.unpacked().is_none())?;
                self.tree_summary.status_hash.add_leaf(&leaf)?;
                leaf.items().try_for_each(|item| {
                    let item = item?;
                    Stop::unless(item.flags == 0)?;
                    Ok(out.put(item.key, item.value)?)
                })
            }
        }
    }

    /// Returns the next leaf in the order of the keys, and checks the pages on the way to it.
    fn next_leaf(&mut self, walk: &mut Walk<'s>) -> Result<Option<LeafContent<'s>>, Stop> {
        while let Some((id, depth, parent_key)) = walk.pending.pop() {
            let content = match self.enter_page(id)? {
                Summary::Records(records) => LeafContent::Records(records),
                Summary::Page(page) => match page.node()? {
                    Node::Leaf(leaf) => LeafContent::Leaf(leaf, page),
                    Node::Branch(branch) => {
                        self.visit_branch(branch, (depth, parent_key), walk)?;
                        continue;
                    }
                },
            };
            Stop::unless(*walk.leaf_depth.get_or_insert(depth) == depth)?;
            return self.visit_leaf(&content, parent_key).map(|()| Some(content));
        }
        Ok(None)
    }

    /// Checks and counts a branch page, and queues its children.
    fn visit_branch(
        &mut self,
        branch: Branch<'s>,
        (depth, parent_key): (usize, Option<&[u8]>),
        walk: &mut Walk<'s>,
    ) -> Result<(), Stop> {
        self.progress.go_on()?;
        let first = branch.child(0)?.key;
        Stop::unless(parent_key.is_none_or(|parent_key| parent_key == first))?;
        Stop::unless(depth < Limits::default().max_depth && branch.unpacked().is_none())?;

        self.tree_summary.totals.pages.branch += 1;
        for index in (0..branch.count()).rev() {
            let child = branch.child(index)?;
            self.tree_summary.totals.structure_bytes += (layout::ELEMENT + child.key.len()) as u64;
            self.summaries.prefetch(child.page);
            walk.pending.push((child.page, depth + 1, Some(child.key)));
        }
        Ok(())
    }

    /// Counts a leaf page, and checks that it begins with the key in its parent. Also frees the
    /// summaries of earlier revisions.
    fn visit_leaf(
        &mut self,
        content: &LeafContent<'_>,
        parent_key: Option<&[u8]>,
    ) -> Result<(), Stop> {
        let (matches_parent, count, bytes) = match *content {
            LeafContent::Records(mut records) => {
                let ((first, _), Sum { crc, entries }) = (records.take()?, records.sum);
                self.summaries.release_before(first.revision.main);
                (first.with_bytes(|first| parent_key == Some(first)), entries, crc.len_bytes())
            }
            LeafContent::Leaf(leaf, _) => {
                Stop::unless(leaf.unpacked().is_none())?;
                let first = leaf.items().next().transpose()?.map(|item| item.key);
                let sizes =
                    leaf.items().map(|it| it.map(|it| (it.key.len() + it.value.len()) as u64));
                (parent_key == first, leaf.count() as u64, sizes.sum::<Result<u64, _>>()?)
            }
        };

        self.tree_summary.totals.pages.leaf += 1;
        self.tree_summary.totals.content_bytes += count * layout::ELEMENT as u64 + bytes;
        Stop::unless(matches_parent || parent_key.is_none())
    }

    /// Returns the summary of a page of a tree, and marks the page as used. A second reference to
    /// it is a doubt.
    fn enter_page(&mut self, id: PageId) -> Result<Summary<'s>, Stop> {
        let summary = self.summaries.get(id)?;
        let overflow = match &summary {
            Summary::Page(page) => page.header.overflow.into(),
            Summary::Records(records) => records.overflow,
        };
        self.tree_summary.totals.pages.overflow += overflow;
        self.tree_summary.totals.structure_bytes += layout::PAGE_HEADER as u64;
        self.claim(id, 1 + overflow).map(|()| summary)
    }

    /// Marks this many `pages` from `first` on as used, and stops if one of them already is.
    fn claim(&self, first: PageId, pages: u64) -> Result<(), Stop> {
        Stop::unless((first.0..first.0 + pages).all(|id| self.used.insert(PageId(id))))
    }

    /// Checks the metas and the freelist after all trees: every page is either used or free, and
    /// only once.
    fn check_other_pages(&mut self) -> Result<(), Stop> {
        self.claim(PageId(0), 2)?;
        self.tree_summary.totals.pages.meta = 2;
        if let Some(id) = self.meta.freelist {
            let Summary::Page(page) = self.summaries.get(id)? else { return Err(Stop::Doubt) };
            self.claim(id, page.physical())?;
            self.tree_summary.totals.pages.freelist = page.physical();
            let free = self.used.gaps().flatten().map(PageId);
            Stop::unless(Freelist::of(&page)?.ids.into_iter().eq(free))?;
        }
        self.tree_summary.totals.pages.free = self.meta.high_water_mark.0 - self.used.len();
        Ok(())
    }
}
