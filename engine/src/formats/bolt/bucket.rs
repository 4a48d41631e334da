//! Buckets. A bucket is a tree of pages, or a single inline page inside the value that defines it.

use super::{
    db::Db,
    error::Error,
    layout,
    page::{Item, Leaf, Node, Page, PageFlags, PageHeader, PageId},
    walk::{Items, Leaves, Subtree},
};
use crate::base::raw::Raw;

/// A bucket: top-level, nested, or the root bucket that contains all others.
#[derive(Clone, Copy, Debug)]
pub struct Bucket<'a> {
    db: Db<'a>,
    root: Root<'a>,
    sequence: u64,
}

/// The location of a bucket's contents.
#[derive(Clone, Copy, Debug)]
pub enum Root<'a> {
    /// A tree of pages.
    Page(PageId),
    /// A leaf page inside the bucket's value.
    Inline(Leaf<'a>),
}

impl<'a> Bucket<'a> {
    pub(super) fn at_page(db: Db<'a>, root: PageId, sequence: u64) -> Self {
        Self { db, root: Root::Page(root), sequence }
    }

    /// Opens the bucket that is defined by the value of `item`.
    ///
    /// # Errors
    /// If the value is too short or its inline page is damaged.
    pub fn from_item(db: Db<'a>, item: &Item<'a>) -> Result<Self, Error> {
        let (root, sequence) = root_of(item)?;
        Ok(Self { db, root, sequence })
    }

    /// Returns the root page or the inline leaf that holds the bucket's contents.
    pub fn root(&self) -> Root<'a> {
        self.root
    }

    /// Returns the database that contains the bucket.
    pub fn db(&self) -> &Db<'a> {
        &self.db
    }

    /// Returns the bucket's sequence number, which is 0 in etcd's files.
    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Looks up the element with key `key`, which may be a nested bucket.
    ///
    /// # Errors
    /// If a page on the path to it is damaged.
    pub fn item(&self, key: &[u8]) -> Result<Option<Item<'a>>, Error> {
        let leaf = match self.root {
            Root::Inline(leaf) => leaf,
            Root::Page(id) => self.find_leaf(id, key)?,
        };
        let index = leaf.lower_bound(key)?;
        if index >= leaf.count() {
            return Ok(None);
        }
        let item = leaf.item(index)?;
        Ok((item.key == key).then_some(item))
    }

    /// Returns the value of `key`, or `None` if there is no such key or it is a bucket.
    ///
    /// # Errors
    /// If a page on the path to it is damaged.
    pub fn get(&self, key: &[u8]) -> Result<Option<&'a [u8]>, Error> {
        Ok(self.item(key)?.filter(|item| !item.is_bucket()).map(|item| item.value))
    }

    /// Opens the nested bucket `name`, if there is one.
    ///
    /// # Errors
    /// If a page on the path to it, or the bucket's value, is damaged.
    pub fn bucket(&self, name: &[u8]) -> Result<Option<Bucket<'a>>, Error> {
        match self.item(name)? {
            Some(item) if item.is_bucket() => Self::from_item(self.db, &item).map(Some),
            _ => Ok(None),
        }
    }

    /// Returns the leaf that contains `key`, or would contain it. The limit on the depth ends
    /// cycles.
    fn find_leaf(&self, root: PageId, key: &[u8]) -> Result<Leaf<'a>, Error> {
        let mut id = root;
        for _ in 0..self.db.limits().max_depth {
            match self.db.node(id)? {
                Node::Leaf(leaf) => return Ok(leaf),
                Node::Branch(branch) => id = branch.child_page(branch.child_for(key)?)?,
            }
        }
        Err(Error::TooDeep { page: id, limit: self.db.limits().max_depth })
    }

    /// Iterates over the bucket's leaves in key order.
    pub fn leaves(&self) -> Leaves<'a> {
        Subtree::of(self).leaves()
    }

    /// Iterates over the bucket's elements in key order, including those that define nested
    /// buckets.
    pub fn items(&self) -> Items<'a> {
        Subtree::of(self).items()
    }

    /// Returns the last element, or `None` if the bucket is empty.
    ///
    /// # Errors
    /// If a page on the path to it is damaged.
    pub fn last(&self) -> Result<Option<Item<'a>>, Error> {
        Ok(self.last_items(1)?.pop())
    }

    /// Returns the last `count` elements at most, in descending order of their keys.
    ///
    /// # Errors
    /// If a page on the path to them is damaged.
    pub(crate) fn last_items(&self, count: usize) -> Result<Vec<Item<'a>>, Error> {
        self.items_before(None, count)
    }

    /// Like [`Bucket::last_items`], but only returns elements whose key is less than `end`.
    pub(crate) fn items_before(
        &self,
        end: Option<&[u8]>,
        count: usize,
    ) -> Result<Vec<Item<'a>>, Error> {
        let mut items = Vec::new();
        // Returns whether enough elements have been collected.
        let mut collect_from = |leaf: &Leaf<'a>| -> Result<bool, Error> {
            let end_index = end.map_or(Ok(leaf.count()), |end| leaf.lower_bound(end))?;
            for index in (0..end_index).rev().take(count.saturating_sub(items.len())) {
                items.push(leaf.item(index)?);
            }
            Ok(items.len() >= count)
        };

        // Visit the leaves from right to left. An intact tree refers to each page once, so only a
        // damaged one can exceed the budget.
        let mut pending = match &self.root {
            Root::Inline(leaf) => {
                collect_from(leaf)?;
                return Ok(items);
            }
            Root::Page(id) => vec![*id],
        };
        let pages = self.db.pages_in_file();
        let mut budget = pages;
        while let Some(id) = pending.pop() {
            let page = self.db.page(id)?;
            budget = budget
                .checked_sub(page.physical())
                .ok_or(Error::TooManyPages { page: id, pages })?;
            match page.node()? {
                Node::Leaf(leaf) => {
                    if collect_from(&leaf)? {
                        break;
                    }
                }
                Node::Branch(branch) => {
                    let last_child = end.map(|end| branch.child_for(end)).transpose()?;
                    for index in 0..last_child.map_or(branch.count(), |last_child| last_child + 1) {
                        pending.push(branch.child_page(index)?);
                    }
                }
            }
        }
        Ok(items)
    }

    /// Splits the bucket into at least `wanted` subtrees in key order, or fewer if it has fewer
    /// leaves. They can be read in parallel and joined in order. Damage is reported when a subtree
    /// is read.
    pub fn subtrees(&self, wanted: usize) -> Vec<Subtree<'a>> {
        let deferred = self.db.deferred_check().and_then(|check| check.split(self, wanted));
        deferred.unwrap_or_else(|| Subtree::of(self).split(wanted, &mut |_| {}))
    }
}

/// Returns the root and the sequence number of the bucket defined by the value of `item`.
///
/// # Errors
/// If the value is too short or its inline page is damaged.
pub fn root_of<'a>(item: &Item<'a>) -> Result<(Root<'a>, u64), Error> {
    let too_short =
        Error::BucketValue { page: item.page, index: item.index, len: item.value.len() };
    let raw = Raw::new(item.value);
    let (Some(root), Some(sequence)) =
        (raw.u64_le(layout::BUCKET_ROOT), raw.u64_le(layout::BUCKET_SEQUENCE))
    else {
        return Err(too_short);
    };
    if root != 0 {
        return Ok((Root::Page(PageId(root)), sequence));
    }

    let inline = raw.tail(layout::BUCKET_HEADER).ok_or(too_short.clone())?;
    let header = PageHeader::parse(Raw::new(inline)).ok_or(too_short)?;
    let not_inline_leaf = Error::InlinePage {
        page: item.page,
        index: item.index,
        id: header.id,
        flags: header.flags,
    };
    if header.flags != PageFlags(layout::FLAG_LEAF) || header.id != 0 {
        return Err(not_inline_leaf);
    }
    match Page::new(item.page, header, inline).node()? {
        Node::Leaf(leaf) => Ok((Root::Inline(leaf), sequence)),
        Node::Branch(_) => Err(not_inline_leaf),
    }
}
