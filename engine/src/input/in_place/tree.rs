//! Follows and checks the trees in the summaries, and writes their records to the outline.
//!
//! This is stricter than `bolt::check`: a branch must name each child by its first key, as bbolt does. The writer refuses
//! keys that are out of order, and so the keys of the branches are in order too.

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

/// What the trees of a snapshot show, and those of its outline do not.
#[derive(Debug, Default)]
pub(crate) struct PageTreeSummary {
    pub totals: Totals,
    /// The status hash.
    pub status_hash: Sum,
    /// The elements that define the buckets, in order.
    pub buckets: Vec<Place>,
}

pub(super) struct Trees<'s> {
    summaries: &'s Summaries,
    meta: Meta,
    wanted: StreamingScanNeeds,
    /// The pages that something refers to. Each is read only once, so a hostile tree ends.
    used: PageSet,
    shape: PageTreeSummary,
    progress: &'s dyn Progress,
}

/// A leaf of any tree.
enum Content<'s> {
    /// With the page that holds it.
    Leaf(Leaf<'s>, Page<'s>),
    Records(Records<'s>),
}

/// A walk through one tree.
struct Walk<'s> {
    /// The pages that are still to come, the next one last. Each has its depth, and the key by which its parent names it.
    pending: Vec<(PageId, usize, Option<&'s [u8]>)>,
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
        Self { summaries, meta, wanted, used, shape: PageTreeSummary::default(), progress }
    }

    /// Writes all buckets.
    pub fn write(mut self, writer: &mut Writer<Buffer>) -> Result<PageTreeSummary, Stop> {
        let mut walk = Walk::from(self.meta.root);
        while let Some(content) = self.next(&mut walk)? {
            let Content::Leaf(leaf, page) = content else { return Err(Stop::Doubt) };
            leaf.items().try_for_each(|item| self.bucket(&item?, page, writer))?;
        }
        self.other_pages().map(|()| self.shape)
    }

    /// Writes the bucket that `item` on `page` defines.
    fn bucket(
        &mut self,
        item: &Item<'s>,
        page: Page<'s>,
        writer: &mut Writer<Buffer>,
    ) -> Result<(), Stop> {
        Stop::unless(item.flags == layout::LEAF_FLAG_BUCKET)?;
        let ((root, sequence), is_key) = (root_of(item)?, item.key == bucket::KEY.as_bytes());
        let out = &mut writer.bucket(item.key, BucketOptions { fill: Fill::FULL, sequence })?;
        self.shape.buckets.push(Place::Element { page: item.page.0, index: item.index });
        self.shape.status_hash.crc.update(item.key);
        let mut walk = match root {
            Root::Inline(leaf) => return self.put(Content::Leaf(leaf, page), is_key, out),
            Root::Page(root) => Walk::from(root),
        };
        while let Some(content) = self.next(&mut walk)? {
            self.put(content, is_key, out)?;
        }
        Ok(())
    }

    fn put(
        &mut self,
        content: Content<'_>,
        is_key: bool,
        out: &mut BucketWriter<'_, Buffer>,
    ) -> Result<(), Stop> {
        match content {
            Content::Records(mut records) => {
                Stop::unless(is_key)?;
                self.shape.status_hash.join(&records.sum);
                (0..records.sum.entries).try_for_each(|_| {
                    let (key, record) = records.take()?;
                    Ok(key.with_bytes(|key| out.put(key, record))?)
                })
            }
            // The pass does not look into an inline bucket.
            Content::Leaf(leaf, page) if is_key && leaf.count() > 0 => {
                let (offset, mut bytes) = (page.id.0 * u64::from(self.meta.page_size), Vec::new());
                let rank = Summariser::new(self.wanted).records(leaf, &page, offset, &mut bytes);
                match rank.map(|_| Summary::decode(page.id, &bytes)).transpose()? {
                    Some(Summary::Records(records)) => {
                        self.put(Content::Records(records), true, out)
                    }
                    _ => Err(Stop::Doubt),
                }
            }
            Content::Leaf(leaf, _) => {
                Stop::unless(leaf.unpacked().is_none())?;
                self.shape.status_hash.add_leaf(&leaf)?;
                leaf.items().try_for_each(|item| {
                    let item = item?;
                    Stop::unless(item.flags == 0)?;
                    Ok(out.put(item.key, item.value)?)
                })
            }
        }
    }

    /// The next leaf in the order of the keys.
    fn next(&mut self, walk: &mut Walk<'s>) -> Result<Option<Content<'s>>, Stop> {
        while let Some((id, depth, name)) = walk.pending.pop() {
            let content = match self.enter(id)? {
                Summary::Records(records) => Content::Records(records),
                Summary::Page(page) => match page.node()? {
                    Node::Leaf(leaf) => Content::Leaf(leaf, page),
                    Node::Branch(branch) => {
                        self.branch(branch, (depth, name), walk)?;
                        continue;
                    }
                },
            };
            Stop::unless(*walk.leaf_depth.get_or_insert(depth) == depth)?;
            return self.leaf(&content, name).map(|()| Some(content));
        }
        Ok(None)
    }

    fn branch(
        &mut self,
        branch: Branch<'s>,
        (depth, name): (usize, Option<&[u8]>),
        walk: &mut Walk<'s>,
    ) -> Result<(), Stop> {
        self.progress.go_on()?;
        let first = branch.child(0)?.key;
        Stop::unless(name.is_none_or(|name| name == first))?;
        Stop::unless(depth < Limits::default().max_depth && branch.unpacked().is_none())?;
        self.shape.totals.pages.branch += 1;
        for index in (0..branch.count()).rev() {
            let child = branch.child(index)?;
            self.shape.totals.structure_bytes += (layout::ELEMENT + child.key.len()) as u64;
            self.summaries.prefetch(child.page);
            walk.pending.push((child.page, depth + 1, Some(child.key)));
        }
        Ok(())
    }

    fn leaf(&mut self, content: &Content<'_>, name: Option<&[u8]>) -> Result<(), Stop> {
        let (is_named, count, bytes) = match *content {
            Content::Records(mut records) => {
                let ((first, _), Sum { crc, entries }) = (records.take()?, records.sum);
                self.summaries.release_before(first.revision.main);
                (first.with_bytes(|first| name == Some(first)), entries, crc.len_bytes())
            }
            Content::Leaf(leaf, _) => {
                Stop::unless(leaf.unpacked().is_none())?;
                let first = leaf.items().next().transpose()?.map(|item| item.key);
                let sizes =
                    leaf.items().map(|it| it.map(|it| (it.key.len() + it.value.len()) as u64));
                (name == first, leaf.count() as u64, sizes.sum::<Result<u64, _>>()?)
            }
        };
        self.shape.totals.pages.leaf += 1;
        self.shape.totals.content_bytes += count * layout::ELEMENT as u64 + bytes;
        Stop::unless(is_named || name.is_none())
    }

    /// Returns a page of a tree that nothing else has referred to.
    fn enter(&mut self, id: PageId) -> Result<Summary<'s>, Stop> {
        let summary = self.summaries.get(id)?;
        let overflow = match &summary {
            Summary::Page(page) => page.header.overflow.into(),
            Summary::Records(records) => records.overflow,
        };
        self.shape.totals.pages.overflow += overflow;
        self.shape.totals.structure_bytes += layout::PAGE_HEADER as u64;
        self.claim(id, 1 + overflow).map(|()| summary)
    }

    fn claim(&self, first: PageId, pages: u64) -> Result<(), Stop> {
        Stop::unless((first.0..first.0 + pages).all(|id| self.used.insert(PageId(id))))
    }

    /// Checks the metas and the freelist after all trees: every page is either used or free, and only once.
    fn other_pages(&mut self) -> Result<(), Stop> {
        self.claim(PageId(0), 2)?;
        self.shape.totals.pages.meta = 2;
        if let Some(id) = self.meta.freelist {
            let Summary::Page(page) = self.summaries.get(id)? else { return Err(Stop::Doubt) };
            self.claim(id, page.physical())?;
            self.shape.totals.pages.freelist = page.physical();
            let free = self.used.gaps().flatten().map(PageId);
            Stop::unless(Freelist::of(&page)?.ids.into_iter().eq(free))?;
        }
        self.shape.totals.pages.free = self.meta.high_water_mark.0 - self.used.len();
        Ok(())
    }
}
