//! Follows a tree as far as it is intact.

use std::cell::Cell;

use super::{
    super::{PageId, layout, page_set::PageSet},
    Found, NodeAt, Pages,
};
use crate::base::progress::{Interrupted, Progress};

/// Maximum depth of a tree.
const MAX_DEPTH: usize = 64;
/// All walks together may examine this many times the size of the file.
const BUDGET_FACTOR: u64 = 4;
/// A walk checks for an interruption whenever it has visited this many pages.
const INTERRUPT_INTERVAL: u32 = 1024;

/// The intact part of a tree.
#[derive(Clone, Debug, Default)]
pub struct Tree<'a> {
    /// Its leaves in key order.
    pub leaves: Vec<PageId>,
    /// The missing parts, in key order.
    pub gaps: Vec<Gap<'a>>,
    /// Pages whose header has another page's id, and that id. They are used because their keys fit.
    pub misnamed: Vec<(PageId, u64)>,
    /// The key ranges of the leaves among the misnamed pages, in key order.
    pub misnamed_leaves: Vec<Gap<'a>>,
    /// The pages of the gaps that are less deep than all leaves, in ascending order. They must have
    /// been branches.
    pub lost_branches: Vec<PageId>,
}

/// A range of keys that the tree no longer reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap<'a> {
    /// How many leaves of the tree come before it.
    pub at: usize,
    /// Lowest key that may be missing, or empty if there is no lower bound.
    pub from: &'a [u8],
    /// First key after the gap, or `None` if there is no upper bound.
    pub to: Option<&'a [u8]>,
    /// The page that should lead to these keys.
    pub page: PageId,
    /// What is wrong with that page.
    pub why: Why,
}

/// The reason why a page could not be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Why {
    /// The file ends before it.
    BeyondEnd,
    /// It is a meta page or beyond the high water mark.
    OutOfBounds,
    /// It is not a tree page.
    NoNode,
    /// It is a tree page, but its keys belong elsewhere.
    OtherKeys,
    /// It is a leaf where the tree should have a branch, so everything below that branch is
    /// missing.
    Shallow,
    /// The tree refers to it twice.
    Again,
    /// Some of its elements are damaged. The others are used.
    Elements,
    /// It is deeper than any real tree.
    TooDeep,
    /// Too many pages were examined and refused.
    Costly,
}

impl Why {
    /// Returns a description for messages.
    pub fn as_str(self) -> &'static str {
        match self {
            Why::BeyondEnd => "the file ends before it",
            Why::OutOfBounds => "out of bounds",
            Why::NoNode => "neither branch nor leaf",
            Why::OtherKeys => "its keys belong elsewhere",
            Why::Shallow => "expected a branch page, found a leaf",
            Why::Again => "referenced twice",
            Why::Elements => "some elements are damaged",
            Why::TooDeep => "too deep",
            Why::Costly => "not examined: too many invalid references",
        }
    }
}

/// The number of bytes of pages that may still be examined. A sound tree needs each page once.
/// Refused pages count too, so a hostile file cannot make us examine a large page for each of many
/// references.
#[derive(Debug)]
pub struct Budget(Cell<u64>);

impl Budget {
    /// Creates a budget for all walks through one tree of buckets.
    pub fn of(pages: &Pages<'_>) -> Self {
        Self(Cell::new((pages.bytes().len() as u64).saturating_mul(BUDGET_FACTOR)))
    }

    fn take(&self, bytes: usize) -> Result<(), Why> {
        let left = self.0.get().checked_sub(bytes as u64).ok_or(Why::Costly)?;
        self.0.set(left);
        Ok(())
    }
}

/// The state of one [`walk`].
struct Walker<'p, 'a> {
    pages: &'p Pages<'a>,
    reached: &'p PageSet,
    budget: &'p Budget,
    within: (&'a [u8], Option<&'a [u8]>),
    high_water_mark: u64,
    tree: Tree<'a>,
    /// The depth of each leaf.
    depths: Vec<u8>,
    /// The page and the depth of each gap.
    gap_depths: Vec<(PageId, usize)>,
}

/// A page to visit, and the range of keys that it may contain.
#[derive(Clone, Copy)]
struct Visit<'a> {
    page: PageId,
    from: &'a [u8],
    to: Option<&'a [u8]>,
    depth: usize,
}

/// Follows the tree at `root` as far as it is intact. Ignores pages from `high_water_mark` on. Adds
/// the tree's pages, including overflow pages, to `reached`; a page that is already in the set
/// counts as referenced twice.
///
/// `within` limits the range of keys: pages outside it are neither visited nor reported as missing.
///
/// # Errors
/// Only [`Interrupted`].
pub fn walk<'a>(
    pages: &Pages<'a>,
    root: PageId,
    high_water_mark: u64,
    within: (&'a [u8], Option<&'a [u8]>),
    reached: &PageSet,
    budget: &Budget,
    progress: &dyn Progress,
) -> Result<Tree<'a>, Interrupted> {
    let mut walker = Walker {
        pages,
        reached,
        budget,
        within,
        high_water_mark,
        tree: Tree::default(),
        depths: Vec::new(),
        gap_depths: Vec::new(),
    };

    let mut stack = vec![Visit { page: root, from: &[], to: None, depth: 0 }];
    let mut visited = 0_u32;
    while let Some(visit) = stack.pop() {
        visited = visited.wrapping_add(1);
        if visited.is_multiple_of(INTERRUPT_INTERVAL) {
            progress.go_on()?;
        }
        if let Err(why) = walker.visit(visit, &mut stack) {
            walker.record_gap(visit, why);
        }
    }
    Ok(walker.remove_shallow_leaves())
}

impl<'a> Walker<'_, 'a> {
    fn overlaps_wanted_range(&self, from: &[u8], to: Option<&[u8]>) -> bool {
        let (low, high) = self.within;
        to.is_none_or(|to| to > low) && high.is_none_or(|high| from < high)
    }

    fn record_gap(&mut self, Visit { page, from, to, depth }: Visit<'a>, why: Why) {
        self.gap_depths.push((page, depth));
        self.tree.gaps.push(Gap { at: self.tree.leaves.len(), from, to, page, why });
    }

    /// Finishes the tree, and turns leaves that are less deep than the others into gaps. The
    /// reference to such a leaf was changed, so whatever it should have led to is missing. If all
    /// leaves have the same depth, this lists the lost branches instead.
    fn remove_shallow_leaves(mut self) -> Tree<'a> {
        let deepest = self.depths.iter().copied().max().unwrap_or(0);
        if self.depths.iter().all(|depth| *depth == deepest) {
            let shallow_gaps =
                self.gap_depths.iter().filter(|(_, depth)| *depth < usize::from(deepest));
            self.tree.lost_branches = shallow_gaps.map(|(page, _)| *page).collect();
            self.tree.lost_branches.sort_unstable();
            return self.tree;
        }

        let all_leaves = std::mem::take(&mut self.tree.leaves);
        let mut gaps = std::mem::take(&mut self.tree.gaps).into_iter().peekable();
        let key_range = |page: PageId| match self.pages.node(page, self.high_water_mark) {
            Some(NodeAt::Leaf(leaf)) => leaf.ends(),
            _ => None,
        };
        for (index, page) in all_leaves.iter().enumerate() {
            while let Some(gap) = gaps.next_if(|gap| gap.at <= index) {
                self.tree.gaps.push(Gap { at: self.tree.leaves.len(), ..gap });
            }
            if self.depths.get(index) == Some(&deepest) {
                self.tree.leaves.push(*page);
                continue;
            }

            if let Some(NodeAt::Leaf(leaf)) = self.pages.node(*page, self.high_water_mark) {
                for offset in 0..self.pages.pages_of(leaf.bytes().len()) {
                    self.reached.remove(PageId(page.0 + offset));
                }
            }
            let next_gap = gaps.peek().filter(|gap| gap.at == index + 1).map(|gap| gap.from);
            let to = next_gap
                .or_else(|| all_leaves.get(index + 1).and_then(|next| Some(key_range(*next)?.0)));
            // The leaf's own keys can be anywhere in the range, so use the keys of its neighbours.
            let previous_leaf = index.checked_sub(1).and_then(|previous| all_leaves.get(previous));
            self.tree.gaps.push(Gap {
                at: self.tree.leaves.len(),
                from: previous_leaf.and_then(|leaf| Some(key_range(*leaf)?.1)).unwrap_or_default(),
                to,
                page: *page,
                why: Why::Shallow,
            });
        }

        let leaf_count = self.tree.leaves.len();
        self.tree.gaps.extend(gaps.map(|gap| Gap { at: leaf_count, ..gap }));
        self.tree
    }

    /// Adds a leaf to the tree, or pushes the children of a branch onto `stack`. An error says why
    /// the page cannot be used, and the caller records a gap for it.
    fn visit(&mut self, visit: Visit<'a>, stack: &mut Vec<Visit<'a>>) -> Result<(), Why> {
        let Visit { page, from, to, depth } = visit;
        if page.0 < layout::META_PAGES || page.0 >= self.high_water_mark {
            return Err(Why::OutOfBounds);
        }
        if page.0 >= self.pages.count() {
            return Err(Why::BeyondEnd);
        }
        if depth > MAX_DEPTH {
            return Err(Why::TooDeep);
        }
        if self.reached.contains(page) {
            return Err(Why::Again);
        }

        let node = self.pages.node(page, self.high_water_mark);
        let node = node.filter(|_| !self.pages.are_displaced()).ok_or(Why::NoNode)?;
        let (own_id, id, bytes) = match &node {
            NodeAt::Leaf(leaf) => (leaf.own_id, leaf.page, leaf.bytes()),
            NodeAt::Branch(branch) => (branch.own_id, branch.page, branch.bytes()),
        };
        self.budget.take(bytes.len())?;

        // The keys of an intact page must fit. A damaged leaf must carry its own id instead.
        let keys_fit = match &node {
            NodeAt::Leaf(leaf) => {
                leaf.count() == 0 || leaf.ends().is_some_and(|ends| is_within(ends, from, to))
            }
            NodeAt::Branch(branch) => {
                let key = |index| branch.child(index).map(|(key, _)| key);
                key(0).zip(key(branch.count() - 1)).is_some_and(|ends| is_within(ends, from, to))
            }
        };
        let is_damaged = match &node {
            NodeAt::Leaf(leaf) => !leaf.is_whole(),
            NodeAt::Branch(_) => false,
        };
        if !keys_fit && !is_damaged || is_damaged && !own_id {
            return Err(Why::OtherKeys);
        }

        if !self.reached.insert(id) {
            return Err(Why::Again);
        }
        for offset in 1..self.pages.pages_of(bytes.len()) {
            self.reached.insert(PageId(id.0 + offset));
        }
        if !own_id {
            let header_id = self.pages.header(id).map_or(0, |header| header.id);
            self.tree.misnamed.push((id, header_id));
        }

        match node {
            NodeAt::Leaf(Found { .. }) => {
                if is_damaged {
                    self.record_gap(visit, Why::Elements);
                }
                if !own_id {
                    let (at, why) = (self.tree.leaves.len(), Why::OtherKeys);
                    self.tree.misnamed_leaves.push(Gap { at, from, to, page, why });
                }
                self.tree.leaves.push(id);
                self.depths.push(u8::try_from(depth).unwrap_or(u8::MAX));
            }
            NodeAt::Branch(branch) => {
                let mut to = to;
                for index in (0..branch.count()).rev() {
                    let Some((key, page)) = branch.child(index) else { return Err(Why::NoNode) };
                    // Nothing else covers the keys before the first child's key.
                    let low = if index == 0 { from } else { key };
                    if self.overlaps_wanted_range(low, to) {
                        stack.push(Visit { page, from: low, to, depth: depth + 1 });
                    }
                    to = Some(key);
                }
            }
        }
        Ok(())
    }
}

/// Whether the `first` and the `last` key of a page are in order, and lie in `from..to`.
fn is_within((first, last): (&[u8], &[u8]), from: &[u8], to: Option<&[u8]>) -> bool {
    first >= from && first <= last && to.is_none_or(|to| last < to)
}
