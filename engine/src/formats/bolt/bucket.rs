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

/// Where a bucket's contents are.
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

    /// The bucket defined by the value of `item`.
    ///
    /// # Errors
    /// If the value is too short or its inline page is damaged.
    pub fn from_item(db: Db<'a>, item: &Item<'a>) -> Result<Self, Error> {
        let (root, sequence) = root_of(item)?;
        Ok(Self { db, root, sequence })
    }

    /// The page or inline leaf that holds its contents.
    pub fn root(&self) -> Root<'a> {
        self.root
    }

    /// The database that contains it.
    pub fn db(&self) -> &Db<'a> {
        &self.db
    }

    /// Its sequence number, which is 0 in etcd's files.
    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    /// The element with key `key`.
    ///
    /// # Errors
    /// If a page on the path to it is damaged.
    pub fn item(&self, key: &[u8]) -> Result<Option<Item<'a>>, Error> {
        let leaf = match self.root {
            Root::Inline(leaf) => leaf,
            Root::Page(id) => self.descend(id, key)?,
        };
        let index = leaf.lower_bound(key)?;
        if index >= leaf.count() {
            return Ok(None);
        }
        let item = leaf.item(index)?;
        Ok((item.key == key).then_some(item))
    }

    /// The value of `key`, or `None` if there is no such key or it is a bucket.
    ///
    /// # Errors
    /// If a page on the path to it is damaged.
    pub fn get(&self, key: &[u8]) -> Result<Option<&'a [u8]>, Error> {
        Ok(self.item(key)?.filter(|item| !item.is_bucket()).map(|item| item.value))
    }

    /// The nested bucket `name`.
    ///
    /// # Errors
    /// If a page on the path to it, or the bucket's value, is damaged.
    pub fn bucket(&self, name: &[u8]) -> Result<Option<Bucket<'a>>, Error> {
        match self.item(name)? {
            Some(item) if item.is_bucket() => Self::from_item(self.db, &item).map(Some),
            _ => Ok(None),
        }
    }

    /// The leaf that contains `key`, or would contain it.
    fn descend(&self, root: PageId, key: &[u8]) -> Result<Leaf<'a>, Error> {
        let mut id = root;
        for _ in 0..self.db.limits().max_depth {
            match self.db.node(id)? {
                Node::Leaf(leaf) => return Ok(leaf),
                Node::Branch(branch) => id = branch.child_page(branch.child_for(key)?)?,
            }
        }
        Err(Error::TooDeep { page: id, limit: self.db.limits().max_depth })
    }

    /// Its leaves in key order.
    pub fn leaves(&self) -> Leaves<'a> {
        Subtree::of(self).leaves()
    }

    /// Its elements in key order, including nested buckets.
    pub fn items(&self) -> Items<'a> {
        Subtree::of(self).items()
    }

    /// The last element, or `None` if the bucket is empty.
    ///
    /// # Errors
    /// If a page on the path to it is damaged.
    pub fn last(&self) -> Result<Option<Item<'a>>, Error> {
        Ok(self.last_items(1)?.pop())
    }

    /// The last elements, at most `count`, in descending order of their keys.
    ///
    /// # Errors
    /// If a page on the path to them is damaged.
    pub(crate) fn last_items(&self, count: usize) -> Result<Vec<Item<'a>>, Error> {
        self.items_before(None, count)
    }

    /// Like [`Bucket::last_items`], but only those with a lower key than `end`.
    pub(crate) fn items_before(
        &self,
        end: Option<&[u8]>,
        count: usize,
    ) -> Result<Vec<Item<'a>>, Error> {
        let mut items = Vec::new();
        let mut add = |leaf: &Leaf<'a>| -> Result<bool, Error> {
            let lower = end.map_or(Ok(leaf.count()), |end| leaf.lower_bound(end))?;
            for index in (0..lower).rev().take(count.saturating_sub(items.len())) {
                items.push(leaf.item(index)?);
            }
            Ok(items.len() >= count)
        };
        // From the rightmost leaf to the left. A sound tree visits each page at most once.
        let mut pending = match &self.root {
            Root::Inline(leaf) => {
                add(leaf)?;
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
                    if add(&leaf)? {
                        break;
                    }
                }
                Node::Branch(branch) => {
                    let last = end.map(|end| branch.child_for(end)).transpose()?;
                    for index in 0..last.map_or(branch.count(), |last| last + 1) {
                        pending.push(branch.child_page(index)?);
                    }
                }
            }
        }
        Ok(items)
    }

    /// Splits the bucket into at least `wanted` subtrees in key order, or fewer if it has fewer leaves. They can be
    /// read in parallel and joined in order. Damage is reported when a subtree is read.
    pub fn subtrees(&self, wanted: usize) -> Vec<Subtree<'a>> {
        let deferred = self.db.deferred_check().and_then(|check| check.split(self, wanted));
        deferred.unwrap_or_else(|| Subtree::of(self).split(wanted, &mut |_| {}))
    }
}

/// The root and the sequence number of the bucket defined by the value of `item`.
///
/// # Errors
/// If the value is too short or its inline page is damaged.
pub fn root_of<'a>(item: &Item<'a>) -> Result<(Root<'a>, u64), Error> {
    let short = Error::BucketValue { page: item.page, index: item.index, len: item.value.len() };
    let raw = Raw::new(item.value);
    let (Some(root), Some(sequence)) =
        (raw.u64_le(layout::BUCKET_ROOT), raw.u64_le(layout::BUCKET_SEQUENCE))
    else {
        return Err(short);
    };
    if root != 0 {
        return Ok((Root::Page(PageId(root)), sequence));
    }
    let inline = raw.tail(layout::BUCKET_HEADER).ok_or(short.clone())?;
    let header = PageHeader::parse(Raw::new(inline)).ok_or(short)?;
    let refused = Error::InlinePage {
        page: item.page,
        index: item.index,
        id: header.id,
        flags: header.flags,
    };
    if header.flags != PageFlags(layout::FLAG_LEAF) || header.id != 0 {
        return Err(refused);
    }
    match Page::new(item.page, header, inline).node()? {
        Node::Leaf(leaf) => Ok((Root::Inline(leaf), sequence)),
        Node::Branch(_) => Err(refused),
    }
}
