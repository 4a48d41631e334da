//! Iterates over a bucket in key order. Detects cycles and pages that are referenced more than
//! once.

use std::ops::Range;

use super::{
    bucket::{Bucket, Root},
    db::Db,
    error::Error,
    page::{Branch, Item, Leaf, Node, PageId},
};

/// Part of a bucket: everything below some adjacent children of a page, everything below one page,
/// or an inline leaf.
#[derive(Clone, Debug)]
pub struct Subtree<'a> {
    pub(super) db: Db<'a>,
    pub(super) top: Top<'a>,
    /// The index of this part in a deferred check, which must pass before the first leaf is read.
    pub(super) deferred_index: Option<usize>,
}

/// The top of a subtree: an inline leaf, a whole page, or a range of the children of a branch.
#[derive(Clone, Debug)]
pub(super) enum Top<'a> {
    Inline(Leaf<'a>),
    Page(Reference<'a>),
    Children(Reference<'a>, Branch<'a>, Range<usize>),
}

/// A reference to a page of a tree, with the depth and the key range that its ancestors give it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reference<'a> {
    pub(super) page: PageId,
    /// Number of its ancestors.
    pub(super) depth: usize,
    /// Lower bound of its keys, or `None` for a root.
    pub(super) from: Option<&'a [u8]>,
    /// Exclusive upper bound of its keys, or `None` at the right edge of the tree.
    pub(super) to: Option<&'a [u8]>,
}

impl<'a> Reference<'a> {
    /// Returns the reference to child `index` of `branch`, which must be this page.
    #[inline]
    pub(super) fn child(&self, branch: &Branch<'a>, index: usize) -> Result<Self, Error> {
        let child = branch.child(index)?;
        let next = (index + 1 < branch.count()).then(|| branch.child(index + 1)).transpose()?;
        let to = next.map(|next| next.key).or(self.to);
        Ok(Self { page: child.page, depth: self.depth + 1, from: Some(child.key), to })
    }
}

impl<'a> Subtree<'a> {
    /// Returns the subtree that covers all of `bucket`.
    pub(super) fn of(bucket: &Bucket<'a>) -> Self {
        let top = match bucket.root() {
            Root::Inline(leaf) => Top::Inline(leaf),
            Root::Page(page) => Top::Page(Reference { page, depth: 0, from: None, to: None }),
        };
        Self { db: *bucket.db(), top, deferred_index: None }
    }

    /// Iterates over the leaves in key order.
    ///
    /// Inside [`check_during`](super::check::check_during), this first checks the subtree, and
    /// yields nothing if the check has failed.
    pub fn leaves(&self) -> Leaves<'a> {
        let check = self.db.deferred_check().zip(self.deferred_index);
        let is_refused = check.is_some_and(|(check, index)| !check.check_part(self, index));
        let (next, stack, depth) = match &self.top {
            _ if is_refused => (None, Vec::new(), 0),
            Top::Inline(leaf) => (Some(Root::Inline(*leaf)), Vec::new(), 0),
            Top::Page(top) => (Some(Root::Page(top.page)), Vec::new(), top.depth),
            Top::Children(top, branch, range) => (None, vec![(*branch, range.clone())], top.depth),
        };
        Leaves { db: self.db, next, stack, depth, budget: self.db.pages_in_file() }
    }

    /// Iterates over the elements in key order.
    pub fn items(&self) -> Items<'a> {
        Items { leaves: self.leaves(), leaf: None }
    }

    /// Splits this subtree into at least `wanted` smaller ones in key order, or fewer if it has
    /// fewer leaves. Calls `on_branch` once for each branch above them.
    ///
    /// A part that cannot be split because of damage stays whole, and reading it reports the error.
    /// If splitting reported it, the first error would depend on the number of parts, and therefore
    /// on the number of threads.
    pub(super) fn split(
        self,
        wanted: usize,
        on_branch: &mut dyn FnMut(Reference<'a>),
    ) -> Vec<Subtree<'a>> {
        let mut budget = self.db.pages_in_file();
        // A tree cannot have more leaves than the file has pages.
        let wanted = wanted.min(usize::try_from(budget).unwrap_or(usize::MAX));

        let mut parts = vec![self];
        while parts.len() < wanted {
            // Branches have hundreds of children. Splitting by all of them would create far too
            // many parts.
            let pieces_per_part = wanted.div_ceil(parts.len());
            let mut smaller_parts = Vec::with_capacity(wanted);
            let mut grew = false;
            for part in parts {
                let Some((top, branch, children)) = part.split_children(&mut budget, on_branch)
                else {
                    smaller_parts.push(part);
                    continue;
                };
                grew = true;
                let step = children.len().div_ceil(pieces_per_part).max(1);
                smaller_parts.extend(children.clone().step_by(step).map(|start| {
                    let end = start.saturating_add(step).min(children.end);
                    Subtree { top: Top::Children(top, branch, start..end), ..part }
                }));
            }
            parts = smaller_parts;
            if !grew {
                break;
            }
        }
        parts
    }

    /// Returns the children by which this subtree can be split, or `None` for a leaf or a damaged
    /// page. Each child of a newly opened branch reduces `budget` by one, which ends cycles.
    fn split_children(
        &self,
        budget: &mut u64,
        on_branch: &mut dyn FnMut(Reference<'a>),
    ) -> Option<(Reference<'a>, Branch<'a>, Range<usize>)> {
        let top = match &self.top {
            Top::Inline(_) => return None,
            Top::Page(top) => *top,
            Top::Children(top, branch, range) if range.len() > 1 => {
                return Some((*top, *branch, range.clone()));
            }
            Top::Children(top, branch, single_child) => {
                top.child(branch, single_child.start).ok()?
            }
        };

        let Ok(Node::Branch(branch)) = self.db.node(top.page) else { return None };
        if top.depth >= self.db.limits().max_depth {
            return None;
        }
        *budget = budget.checked_sub(u64::try_from(branch.count()).ok()?)?;
        on_branch(top);
        Some((top, branch, 0..branch.count()))
    }
}

/// A scan asks the processor to load the page that it will reach this many pages later.
pub(super) const PREFETCH_DISTANCE: usize = 3;

/// An iterator over the leaves of a subtree in key order. It ends after the first error.
#[derive(Debug)]
pub struct Leaves<'a> {
    db: Db<'a>,
    /// The top of the subtree, until it has been visited.
    next: Option<Root<'a>>,
    /// The branches on the path, each with the children that are still to be visited.
    stack: Vec<(Branch<'a>, Range<usize>)>,
    /// The number of ancestors of the subtree's top.
    depth: usize,
    /// How many physical pages may still be visited: a sound tree visits each page once. Overflow
    /// pages count too; otherwise a small file could make us read its largest page again and again.
    budget: u64,
}

impl<'a> Leaves<'a> {
    /// Continues the depth-first walk until it reaches a leaf. Returns `None` at the end of the
    /// subtree.
    fn next_leaf(&mut self) -> Result<Option<Leaf<'a>>, Error> {
        loop {
            let id = match self.next.take() {
                Some(Root::Inline(leaf)) => return require_disjoint(leaf).map(Some),
                Some(Root::Page(id)) => id,
                None => match self.next_child()? {
                    Some(id) => id,
                    None => return Ok(None),
                },
            };

            let page = self.db.page(id)?;
            self.budget = self
                .budget
                .checked_sub(page.physical())
                .ok_or(Error::TooManyPages { page: id, pages: self.db.pages_in_file() })?;

            match page.node()? {
                Node::Leaf(leaf) => return require_disjoint(leaf).map(Some),
                Node::Branch(branch) => {
                    let limit = self.db.limits().max_depth;
                    if self.depth + self.stack.len() >= limit {
                        return Err(Error::TooDeep { page: id, limit });
                    }
                    self.stack.push((branch, 0..branch.count()));
                }
            }
        }
    }

    /// Returns the next unvisited child of the deepest branch that has one, and pops the finished
    /// branches.
    fn next_child(&mut self) -> Result<Option<PageId>, Error> {
        while let Some((branch, children)) = self.stack.last_mut() {
            if let Some(index) = children.next() {
                self.db.prefetch_after(branch, index);
                return branch.child_page(index).map(Some);
            }
            self.stack.pop();
        }
        Ok(None)
    }
}

/// Refuses a leaf whose elements overlap, because reading it could cost more than its size.
fn require_disjoint(leaf: Leaf<'_>) -> Result<Leaf<'_>, Error> {
    let index = leaf.disjoint();
    if index < leaf.count() {
        return Err(Error::SharedBytes { page: leaf.page(), index });
    }
    Ok(leaf)
}

impl<'a> Iterator for Leaves<'a> {
    type Item = Result<Leaf<'a>, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        let result = self.next_leaf();
        if result.is_err() {
            self.stack.clear();
            self.budget = 0;
        }
        result.transpose()
    }
}

/// An iterator over the elements of a subtree in key order. It ends after a damaged page. After a
/// damaged element, it continues with the next leaf.
#[derive(Debug)]
pub struct Items<'a> {
    leaves: Leaves<'a>,
    /// The current leaf, and the index of its next element.
    leaf: Option<(Leaf<'a>, usize)>,
}

impl<'a> Iterator for Items<'a> {
    type Item = Result<Item<'a>, Error>;

    // Without the hint, inlining depends on the codegen units. A call for each record slows a scan
    // by up to 10%.
    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((leaf, index)) = &mut self.leaf {
                if *index < leaf.count() {
                    let item = leaf.item(*index);
                    *index = if item.is_ok() { *index + 1 } else { usize::MAX };
                    return Some(item);
                }
                self.leaf = None;
            }
            match self.leaves.next()? {
                Ok(leaf) => {
                    // Otherwise the scan waits for the memory once for each element.
                    leaf.prefetch();
                    self.leaf = Some((leaf, 0));
                }
                Err(error) => return Some(Err(error)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::{
        super::{
            Bucket, Db, Error, TxId,
            write::{BucketOptions, Options, PageSize, Writer},
        },
        *,
    };
    use crate::base::limits::Limits;

    /// A bucket with two levels of branch pages.
    fn deep_tree() -> Vec<u8> {
        let options = Options { page_size: PageSize::new(1024).unwrap(), ..Options::default() };
        let mut writer = Writer::new(Cursor::new(Vec::new()), options).unwrap();
        let mut bucket = writer.bucket(b"b", BucketOptions::default()).unwrap();
        for n in 0..4000u32 {
            bucket.put(&n.to_be_bytes(), &[7; 40]).unwrap();
        }
        bucket.close().unwrap();
        writer.finish().unwrap().seal(TxId(2)).unwrap().0.into_inner()
    }

    /// The pages of the bucket's tree, level by level from the root.
    fn levels(bucket: &Bucket<'_>) -> Vec<Vec<PageId>> {
        let Root::Page(root) = bucket.root() else { panic!("inline") };
        let mut levels = vec![vec![root]];
        loop {
            let mut next = Vec::new();
            for id in &levels[levels.len() - 1] {
                match bucket.db().node(*id).unwrap() {
                    Node::Leaf(_) => return levels,
                    Node::Branch(branch) => {
                        next.extend((0..branch.count()).map(|at| branch.child_page(at).unwrap()));
                    }
                }
            }
            levels.push(next);
        }
    }

    fn first_error(bytes: &[u8], wanted: usize) -> Option<String> {
        let db = Db::from_bytes(bytes, Limits::default()).unwrap();
        let bucket = db.root().bucket(b"b").unwrap().unwrap();
        let parts = bucket.subtrees(wanted);
        let walked = parts.iter().flat_map(Subtree::items).collect::<Result<Vec<_>, Error>>();
        walked.err().map(|error| error.bbolt_message())
    }

    #[test]
    fn the_first_error_in_key_order_does_not_depend_on_the_number_of_parts() {
        let mut bytes = deep_tree();
        let db = Db::from_bytes(&bytes, Limits::default()).unwrap();
        let levels = levels(&db.root().bucket(b"b").unwrap().unwrap());
        assert!(levels.len() >= 3, "{} levels", levels.len());
        let (branches, leaves) = (&levels[levels.len() - 2], &levels[levels.len() - 1]);
        // Damages an early leaf and a late branch. With many parts, the branch is read long before the leaf.
        for page in [leaves[3], branches[branches.len() - 1]] {
            bytes[page.0 as usize * 1024] ^= 0xff;
        }
        let first = first_error(&bytes, 1).unwrap();
        assert!(first.contains(&format!("expected to be: {},", leaves[3].0)), "{first}");
        for wanted in [2, 3, 16, 64, 1000, 100_000] {
            assert_eq!(first_error(&bytes, wanted).as_ref(), Some(&first), "{wanted} parts");
        }
    }
}
