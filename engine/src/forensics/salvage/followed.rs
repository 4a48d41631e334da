//! Follows a tree of buckets as far as it can be read.

use std::collections::BTreeMap;

use super::{
    buckets::{SmallBucket, small_bucket_names},
    record::revision,
    root::{ListedBucket, Root},
};
use crate::{
    base::progress::{Interrupted, Progress},
    formats::bolt::{
        PageId,
        page_set::PageSet,
        salvage::{self, Budget, Found, Pages, walk},
    },
    keyspace::schema::{RecordKey, bucket},
};

/// The readable part of the bucket `key`.
#[derive(Clone, Debug, Default)]
pub(super) struct KeyTree<'a> {
    pub(super) tree: salvage::Tree<'a>,
    /// The only leaf, if the bucket is inline.
    pub(super) inline: Option<Found<'a>>,
    pub(super) high_water_mark: u64,
}

impl<'a> KeyTree<'a> {
    /// Returns the first record.
    pub(super) fn start(&self, pages: &Pages<'a>) -> Option<RecordKey> {
        let first = || pages.leaf(*self.tree.leaves.first()?, self.high_water_mark);
        revision(self.inline.or_else(first)?.ends()?.0)
    }

    /// Returns the last record.
    pub(super) fn end(&self, pages: &Pages<'a>) -> Option<RecordKey> {
        let last = || pages.leaf(*self.tree.leaves.last()?, self.high_water_mark);
        let (_, last) = self.inline.or_else(last)?.ends()?;
        revision(last)
    }
}

/// A root and everything that can be reached from it.
#[derive(Debug)]
pub(super) struct WalkedTree<'a> {
    pub(super) root: Root<'a>,
    pub(super) keys: KeyTree<'a>,
    /// The other buckets: etcd's own, and those that the root lists.
    pub(super) small: BTreeMap<Vec<u8>, SmallBucket<'a>>,
    /// All pages of the tree.
    pub(super) reached: PageSet,
    /// Pages of the root and of the bucket `key`. Only these need not be examined again, because a
    /// damaged root may have assigned a leaf of `key` to another bucket.
    pub(super) reached_for_keys: PageSet,
}

impl<'a> WalkedTree<'a> {
    /// Walks all buckets that `root` lists. The root's own pages must already be in `reached`.
    pub(super) fn follow(
        pages: &Pages<'a>,
        root: Root<'a>,
        reached: PageSet,
        budget: &Budget,
        progress: &dyn Progress,
    ) -> Result<Self, Interrupted> {
        let high_water_mark = root.high_water_mark;
        let follow = |page: PageId| {
            walk(pages, page, high_water_mark, (&[], None), &reached, budget, progress)
        };
        let mut keys = KeyTree { high_water_mark, ..KeyTree::default() };
        match root.buckets.get(bucket::KEY.as_bytes()) {
            Some(ListedBucket::Tree(page)) => keys.tree = follow(*page)?,
            Some(ListedBucket::Inline(leaf)) => keys.inline = Some(*leaf),
            _ => {}
        }

        let reached_for_keys = reached.clone();
        let mut small = BTreeMap::new();
        for name in small_bucket_names(&root.buckets) {
            let bucket = SmallBucket::read(pages, &root, &name, &follow)?;
            small.insert(name, bucket);
        }
        Ok(Self { root, keys, small, reached, reached_for_keys })
    }

    /// Returns whether every record of the bucket `key` can be reached.
    pub(super) fn is_whole(&self) -> bool {
        self.root.is_whole() && self.keys.tree.gaps.is_empty() && self.root.has_key_bucket()
    }

    /// Returns whether `other` has the same records in the bucket `key`, because it has the same
    /// pages.
    pub(super) fn has_keys_of(&self, other: &Self) -> bool {
        let key_root = |tree: &Self| match tree.root.buckets.get(bucket::KEY.as_bytes()) {
            Some(ListedBucket::Tree(page)) => Some(*page),
            _ => None,
        };
        key_root(self).is_some_and(|own| key_root(other) == Some(own))
    }
}
