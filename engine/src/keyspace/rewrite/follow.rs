//! Verifies a new database while it is being written. A [`Follower`] reads the pages in the order
//! of the file, and at the end knows whether the database is sound and what it contains.
//!
//! [`bolt::write`] writes children before their parents, one tree after the
//! other, and the root bucket last. So each page can be verified when it arrives: the children of a
//! branch must be the oldest pages of a level that have no parent yet. At the end, only the root
//! page remains. Only pages without a parent are kept in memory.

use crate::{
    base::{
        limits::Limits,
        raw::{Raw, is_less},
    },
    formats::bolt::{
        self, Db, PageId,
        bucket::{Root, root_of},
        layout,
        page::{Branch, Leaf, Node, Page, PageHeader},
    },
    keyspace::status_hash::Sum,
};

/// Why a database that is being written is invalid.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FollowError {
    /// A page cannot be read.
    #[error(transparent)]
    Bolt(#[from] bolt::Error),
    /// The data does not continue where the previous data ended.
    #[error("received data at offset {found}, expected offset {expected}")]
    Offset {
        /// The expected offset.
        expected: u64,
        /// The actual offset.
        found: u64,
    },
    /// Keys are out of order, or elements are not where bbolt puts them.
    #[error("page {page}: keys are out of order or do not follow the bbolt page layout")]
    Elements {
        /// The page.
        page: PageId,
    },
    /// A page refers to a child that is not the next page without a parent.
    #[error(
        "page {page} refers to child page {child}, but that page is out of sequence or already has a parent"
    )]
    Child {
        /// The page that refers to it.
        page: PageId,
        /// The child.
        child: PageId,
    },
    /// The metas do not match the written pages, or some pages have no parent.
    #[error(
        "the meta pages specify {pages} pages and root page {root}, but {expected} pages with a single root were expected"
    )]
    Metas {
        /// The root page in the metas.
        root: PageId,
        /// The number of pages according to the metas.
        pages: u64,
        /// The actual number of pages.
        expected: u64,
    },
}

/// A tree that has no parent yet.
struct Tree {
    page: PageId,
    /// Its lowest key.
    first: Vec<u8>,
    /// Its highest key.
    last: Vec<u8>,
    /// Its contribution to the status hash if it is part of a normal bucket.
    content_sum: Sum,
    /// Its contribution if it is part of the root bucket: the names and the contents of its
    /// buckets.
    root_sum: Sum,
}

/// Verifies a database while it is being written; see the [module](self).
pub(super) struct Follower {
    page_size: u64,
    /// The id of the next page.
    next: u64,
    /// The offset of the next byte.
    offset: u64,
    /// The beginning of an incomplete page.
    partial_page: Vec<u8>,
    /// The trees without a parent, by height and then in page order.
    levels: Vec<Vec<Tree>>,
    metas: Vec<u8>,
    /// The page of the freelist, which is empty in a new file.
    freelist: Option<PageId>,
}

impl Follower {
    /// Creates a verifier for a file with pages of `page_size` bytes.
    pub(super) fn new(page_size: u32) -> Self {
        let page_size = u64::from(page_size);
        // The two meta pages are passed separately.
        let (next, offset) = (2, 2 * page_size);
        Self {
            page_size,
            next,
            offset,
            partial_page: Vec::new(),
            levels: Vec::new(),
            metas: Vec::new(),
            freelist: None,
        }
    }

    /// Accepts the bytes at `offset`. They must continue the previous ones, or be the metas at
    /// offset 0.
    pub(super) fn feed(&mut self, offset: u64, mut bytes: &[u8]) -> Result<(), FollowError> {
        if offset == 0 {
            self.metas = bytes.to_vec();
            return Ok(());
        }
        if offset != self.offset {
            return Err(FollowError::Offset { expected: self.offset, found: offset });
        }
        self.offset += bytes.len() as u64;

        while !bytes.is_empty() {
            if self.partial_page.is_empty()
                && let Some(len) = self.page_len(bytes)
                && let Some((page, rest)) = bytes.split_at_checked(len)
            {
                self.check_page(page)?;
                bytes = rest;
                continue;
            }

            // Complete the header first, because it contains the length of the page.
            let wanted_len = self
                .page_len(&self.partial_page)
                .unwrap_or(layout::PAGE_HEADER)
                .max(self.partial_page.len() + 1);
            let (more, rest) =
                bytes.split_at(bytes.len().min(wanted_len - self.partial_page.len()));
            self.partial_page.extend_from_slice(more);
            bytes = rest;
            if self.page_len(&self.partial_page).is_some_and(|len| len == self.partial_page.len()) {
                let page = std::mem::take(&mut self.partial_page);
                self.check_page(&page)?;
            }
        }
        Ok(())
    }

    /// The length of the page whose header is at the start of `bytes`.
    fn page_len(&self, bytes: &[u8]) -> Option<usize> {
        let header = PageHeader::parse(Raw::new(bytes))?;
        let pages = 1 + u64::from(header.overflow);
        usize::try_from(pages.checked_mul(self.page_size)?).ok()
    }

    /// Checks the next page of the file. `bytes` includes its overflow pages.
    fn check_page(&mut self, bytes: &[u8]) -> Result<(), FollowError> {
        let id = PageId(self.next);
        let page = Page::alone(id, bytes)?;
        self.next += page.physical();
        if (page.header.flags.0, page.header.count, self.freelist)
            == (layout::FLAG_FREELIST, 0, None)
        {
            self.freelist = Some(id);
            return Ok(());
        }

        match page.node()? {
            Node::Leaf(leaf) => self.check_leaf(id, &leaf),
            Node::Branch(branch) => self.check_branch(id, &branch),
        }
    }

    /// Checks the layout and the key order of a leaf, and adds it as a tree of height 0. The trees
    /// of the buckets that it refers to are consumed.
    fn check_leaf(&mut self, id: PageId, leaf: &Leaf<'_>) -> Result<(), FollowError> {
        let invalid_elements = FollowError::Elements { page: id };
        if leaf.unpacked().is_some() {
            return Err(invalid_elements);
        }

        let (mut content_sum, mut root_sum) = (Sum::default(), Sum::default());
        content_sum.add_leaf(leaf)?;
        let (mut first, mut last): (Option<&[u8]>, &[u8]) = (None, &[]);
        for item in leaf.items() {
            let item = item?;
            // This also refuses empty keys, because an empty key is never greater than another one.
            if !is_less(last, item.key) || item.flags & !layout::LEAF_FLAG_BUCKET != 0 {
                return Err(invalid_elements);
            }
            first = first.or(Some(item.key));
            last = item.key;
            if item.is_bucket() {
                root_sum.crc.update(item.key);
                root_sum.join(&self.take_bucket(id, root_of(&item)?.0)?);
            }
        }

        let first = first.unwrap_or_default().to_vec();
        self.push(0, Tree { page: id, first, last: last.to_vec(), content_sum, root_sum });
        Ok(())
    }

    /// Returns the hash of a bucket that page `id` refers to. Its tree then has a parent, and is
    /// removed. An inline bucket has no tree, so it is checked here.
    fn take_bucket(&mut self, id: PageId, root: Root<'_>) -> Result<Sum, FollowError> {
        match root {
            Root::Page(child) => {
                let (level, index) =
                    self.find(child).ok_or(FollowError::Child { page: id, child })?;
                let tree = self.levels.get_mut(level).map(|trees| trees.remove(index));
                tree.map(|tree| tree.content_sum).ok_or(FollowError::Child { page: id, child })
            }
            Root::Inline(leaf) => {
                let mut sum = Sum::default();
                let mut last: &[u8] = &[];
                if leaf.unpacked().is_some() {
                    return Err(FollowError::Elements { page: id });
                }
                for item in leaf.items() {
                    let item = item?;
                    if item.key <= last || item.flags != 0 {
                        return Err(FollowError::Elements { page: id });
                    }
                    last = item.key;
                }
                sum.add_leaf(&leaf)?;
                Ok(sum)
            }
        }
    }

    /// Checks that the children of a branch are consecutive trees of one level, with ascending
    /// keys. Replaces them with one tree on the next level.
    fn check_branch(&mut self, id: PageId, branch: &Branch<'_>) -> Result<(), FollowError> {
        if branch.unpacked().is_some() {
            return Err(FollowError::Elements { page: id });
        }

        let first = branch.child_page(0)?;
        let (level, index) =
            self.find(first).ok_or(FollowError::Child { page: id, child: first })?;
        let trees = self.levels.get_mut(level).map(std::mem::take).unwrap_or_default();
        let mut trees = trees.into_iter();
        let mut unclaimed: Vec<Tree> = trees.by_ref().take(index).collect();

        let mut joined: Option<Tree> = None;
        for child in branch.children() {
            let child = child?;
            let wrong_child = FollowError::Child { page: id, child: child.page };
            let tree = trees.next().filter(|tree| tree.page == child.page).ok_or(wrong_child)?;
            if tree.first != child.key {
                return Err(FollowError::Elements { page: id });
            }
            match &mut joined {
                None => joined = Some(Tree { page: id, ..tree }),
                Some(joined) => {
                    if joined.last >= tree.first {
                        return Err(FollowError::Elements { page: id });
                    }
                    joined.last = tree.last;
                    joined.content_sum.join(&tree.content_sum);
                    joined.root_sum.join(&tree.root_sum);
                }
            }
        }

        unclaimed.extend(trees);
        if let Some(level_trees) = self.levels.get_mut(level) {
            *level_trees = unclaimed;
        }
        if let Some(tree) = joined {
            self.push(level + 1, tree);
        }
        Ok(())
    }

    fn push(&mut self, level: usize, tree: Tree) {
        if self.levels.len() <= level {
            self.levels.resize_with(level + 1, Vec::new);
        }
        // Pages arrive in the order of their ids, so the new tree is the last one.
        if let Some(trees) = self.levels.get_mut(level) {
            trees.push(tree);
        }
    }

    /// Returns the level and the index of the tree whose root is `page`.
    fn find(&self, page: PageId) -> Option<(usize, usize)> {
        self.levels.iter().enumerate().find_map(|(level, trees)| {
            trees.binary_search_by_key(&page, |tree| tree.page).ok().map(|index| (level, index))
        })
    }

    /// Returns the status hash of the whole database, after checking that the meta pages describe
    /// the one remaining tree. Call this after all data has arrived.
    pub(super) fn finish(&self) -> Result<Sum, FollowError> {
        let metas = Db::from_bytes(&self.metas, Limits::default())?;
        let meta = metas.meta();
        let mut trees = self.levels.iter().flatten();
        let root = trees.next().filter(|tree| tree.page == meta.root);
        match (root, trees.next()) {
            (Some(root), None)
                if self.partial_page.is_empty()
                    && (meta.high_water_mark.0, meta.freelist) == (self.next, self.freelist) =>
            {
                Ok(root.root_sum)
            }
            _ => Err(FollowError::Metas {
                root: meta.root,
                pages: meta.high_water_mark.0,
                expected: self.next,
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use proptest::prelude::*;

    use super::*;
    use crate::{
        base::progress::Silent,
        formats::bolt::{
            TxId,
            check::check,
            write::{BucketOptions, Options, PageSize, Writer},
        },
        keyspace::status_hash::status_hash,
    };

    /// Creates a database with inline and nested buckets. Its values have the given sizes.
    fn made(page_size: u32, sizes: &[usize]) -> Vec<u8> {
        let options =
            Options { page_size: PageSize::new(page_size).unwrap(), ..Options::default() };
        let mut writer = Writer::new(Cursor::new(Vec::new()), options).unwrap();
        for (name, share) in [(b"a", 1), (b"b", 7), (b"c", 1000)] {
            let mut bucket = writer.bucket(name, BucketOptions::default()).unwrap();
            for (n, size) in sizes.iter().enumerate().step_by(share) {
                let key = u32::try_from(n).unwrap().to_be_bytes();
                if n % 50 == 49 {
                    let mut nested = bucket.bucket(&key, BucketOptions::default()).unwrap();
                    nested.put(b"k", &vec![1; *size]).unwrap();
                    nested.close().unwrap();
                } else {
                    bucket.put(&key, &vec![u8::try_from(n % 251).unwrap(); *size]).unwrap();
                }
            }
            bucket.close().unwrap();
        }
        writer.finish().unwrap().seal(TxId(2)).unwrap().0.into_inner()
    }

    /// Passes the data in the order of writing, with the metas last.
    fn followed(bytes: &[u8], page_size: u32, step: usize) -> Result<Sum, FollowError> {
        let (metas, pages) = bytes.split_at(2 * page_size as usize);
        let mut follower = Follower::new(page_size);
        let mut offset = metas.len() as u64;
        for piece in pages.chunks(step) {
            follower.feed(offset, piece)?;
            offset += piece.len() as u64;
        }
        follower.feed(0, metas)?;
        follower.finish()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(crate::sweep::sample_or(4, 40)))]
        /// Compares the result with the check and the hash of the finished file.
        #[test]
        fn what_is_followed_is_what_the_finished_file_holds(
            sizes in proptest::collection::vec(prop_oneof![5 => 0_usize..200, 1 => 0_usize..9000], 0..600),
            page_size in prop_oneof![Just(1024), Just(4096)],
            step in prop_oneof![Just(1), 2_usize..5000, Just(1 << 20)],
            at: prop::sample::Index,
            bit in 0_u8..8,
        ) {
            let mut bytes = made(page_size, &sizes);
            let sum = followed(&bytes, page_size, step).unwrap();
            let db = Db::from_bytes(&bytes, Limits::default()).unwrap();
            let (hash, _) = status_hash(&db, &Silent).unwrap();
            prop_assert_eq!(sum.crc.value(), hash);
            // A flipped bit must be detected, unless the check and the hash of the finished file do not detect it
            // either.
            let start = 2 * page_size as usize;
            let place = start + at.index(bytes.len() - start);
            bytes[place] ^= 1_u8 << bit;
            let db = Db::from_bytes(&bytes, Limits::default()).unwrap();
            let sound = check(&db, &Silent).unwrap().is_empty();
            let same = sound && status_hash(&db, &Silent).is_ok_and(|(found, _)| found == hash);
            let told = followed(&bytes, page_size, step).map_or(true, |found| found.crc.value() != hash);
            prop_assert!(told || same, "a flip at {place} was missed");
        }
    }

    #[test]
    fn pages_in_another_order_and_metas_of_another_file_are_told() {
        let bytes = made(1024, &[100; 300]);
        let other = made(1024, &[100; 200]);
        assert!(followed(&bytes, 1024, 999).is_ok());
        let mut swapped = bytes.clone();
        let (first, second) = swapped[2048..4096].split_at_mut(1024);
        first[16..].swap_with_slice(&mut second[16..]);
        assert!(matches!(followed(&swapped, 1024, 999), Err(FollowError::Elements { .. })));
        let mut mixed = bytes.clone();
        mixed[..2048].copy_from_slice(&other[..2048]);
        assert!(matches!(followed(&mixed, 1024, 999), Err(FollowError::Metas { .. })));
        let short = &bytes[..bytes.len() - 1024];
        assert!(matches!(followed(short, 1024, 999), Err(FollowError::Metas { .. })));
        let mut follower = Follower::new(1024);
        assert!(matches!(follower.feed(4096, &[0]), Err(FollowError::Offset { .. })));
    }
}
