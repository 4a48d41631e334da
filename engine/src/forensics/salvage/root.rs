//! Finds the root bucket and reads the buckets that it lists.

use std::collections::BTreeMap;

use super::{record::revision, report::Tree};
use crate::{
    base::collections::StableSort,
    base::progress::{Interrupted, Progress},
    base::raw::Raw,
    formats::bolt::{
        Item, PageId, layout,
        page_set::PageSet,
        salvage::{Budget, Candidate, Found, Gap, NodeAt, Pages, Piece, walk},
    },
    keyspace::schema::{bucket, meta},
};

/// Maximum number of recognised roots to examine. The last commits leave only a few.
const ROOTS: usize = 16;
/// Maximum number of elements in a leaf to search for a bucket name.
const NAMES: usize = 64;

/// A bucket as its parent lists it.
#[derive(Clone, Copy, Debug)]
pub(super) enum Named<'a> {
    /// A bucket with its own pages.
    Tree(PageId),
    /// An inline bucket.
    Inline(Found<'a>),
    /// The bucket's header is invalid.
    Damaged,
}

/// The contents of the root bucket.
#[derive(Clone, Debug)]
pub(super) struct Root<'a> {
    pub(super) tree: Tree,
    pub(super) high_water_mark: u64,
    pub(super) buckets: BTreeMap<Vec<u8>, Named<'a>>,
    /// The missing parts of the root bucket.
    pub(super) gaps: Vec<Gap<'a>>,
    pub(super) misnamed: Vec<(PageId, u64)>,
}

impl<'a> Root<'a> {
    /// Reads the root bucket at `page` as far as possible, and adds its pages.
    pub(super) fn read(
        pages: &Pages<'a>,
        page: PageId,
        high_water_mark: u64,
        tree: Tree,
        budget: &Budget,
        progress: &dyn Progress,
    ) -> Result<(Self, PageSet), Interrupted> {
        let reached = PageSet::new(pages.count());
        let walked = walk(pages, page, high_water_mark, (&[], None), &reached, budget, progress)?;
        let mut root = Self {
            tree,
            high_water_mark,
            buckets: BTreeMap::new(),
            gaps: walked.gaps,
            misnamed: walked.misnamed,
        };
        for leaf in &walked.leaves {
            if let Some(leaf) = pages.leaf(*leaf, high_water_mark) {
                root.take(leaf);
            }
        }
        Ok((root, reached))
    }

    fn take(&mut self, leaf: Found<'a>) {
        for piece in leaf.pieces() {
            match piece {
                Piece::Whole(item) if item.is_bucket() => {
                    self.buckets.insert(item.key.to_vec(), named(leaf.page, item.value));
                }
                Piece::Cut(item) if item.is_bucket() => {
                    self.buckets.insert(item.key.to_vec(), Named::Damaged);
                }
                _ => {}
            }
        }
    }

    /// Returns whether the root lists the key space.
    pub(super) fn is_useful(&self) -> bool {
        matches!(self.buckets.get(bucket::KEY.as_bytes()), Some(Named::Tree(_) | Named::Inline(_)))
    }

    /// Returns whether the root is complete.
    pub(super) fn is_whole(&self) -> bool {
        self.gaps.is_empty() && !self.buckets.values().any(|named| matches!(named, Named::Damaged))
    }
}

fn named(page: PageId, value: &[u8]) -> Named<'_> {
    match Raw::new(value).u64_le(layout::BUCKET_ROOT) {
        Some(0) => Found::inline(page, value).map_or(Named::Damaged, Named::Inline),
        Some(root) if value.len() >= layout::BUCKET_HEADER => Named::Tree(PageId(root)),
        _ => Named::Damaged,
    }
}

/// Finds roots by their content. The most advanced one is first.
pub(super) fn recognised<'a>(pages: &Pages<'a>, candidates: &[Candidate]) -> Vec<Root<'a>> {
    let mut roots = Vec::new();
    for candidate in candidates {
        let leaf = candidate.open(pages);
        let names_key = leaf.pieces().take(NAMES).any(|piece| {
            matches!(piece, Piece::Whole(item) if item.is_bucket() && item.key == bucket::KEY.as_bytes())
        });
        if !names_key {
            continue;
        }
        let mut root = Root {
            tree: Tree::Recognised { root: candidate.page },
            high_water_mark: pages.count(),
            buckets: BTreeMap::new(),
            gaps: Vec::new(),
            misnamed: Vec::new(),
        };
        root.take(leaf);
        if root.is_useful() {
            let rank = (index_of(pages, &root), last_of(pages, &root));
            roots.push((std::cmp::Reverse(rank), candidate.page, root));
            // In a hostile file, every page may be a root.
            if roots.len() >= 2 * ROOTS {
                keep_best(&mut roots);
            }
        }
    }
    keep_best(&mut roots);
    roots.into_iter().map(|(_, _, root)| root).collect()
}

type Ranked<'a> = (std::cmp::Reverse<(u64, i64)>, PageId, Root<'a>);

fn keep_best(roots: &mut Vec<Ranked<'_>>) {
    roots.stable_sort_by_key(|(rank, page, _)| (*rank, *page));
    roots.truncate(ROOTS);
}

/// Returns the consistent index below `root`, or 0 if it cannot be read.
fn index_of(pages: &Pages<'_>, root: &Root<'_>) -> u64 {
    let leaf = match root.buckets.get(bucket::META.as_bytes()) {
        Some(Named::Inline(leaf)) => *leaf,
        Some(Named::Tree(page)) => match pages.leaf(*page, pages.count()) {
            Some(leaf) => leaf,
            None => return 0,
        },
        _ => return 0,
    };
    consistent_index(leaf.items()).unwrap_or(0)
}

/// Returns the consistent index among the `items` of a leaf of the bucket `meta`.
pub(super) fn consistent_index<'a>(items: impl Iterator<Item = Item<'a>>) -> Option<u64> {
    let mut named = items.filter(|item| item.key == meta::CONSISTENT_INDEX.as_bytes());
    named.find_map(|item| Raw::new(item.value).u64_be(0))
}

/// Returns the highest revision below `root`, or 0 if the last leaf cannot be reached.
fn last_of(pages: &Pages<'_>, root: &Root<'_>) -> i64 {
    let last = |leaf: Found<'_>| {
        leaf.ends().and_then(|(_, last)| revision(last)).map_or(0, |key| key.revision.main)
    };
    let mut page = match root.buckets.get(bucket::KEY.as_bytes()) {
        Some(Named::Inline(leaf)) => return last(*leaf),
        Some(Named::Tree(page)) => *page,
        _ => return 0,
    };
    for _ in 0..64 {
        match pages.node(page, pages.count()) {
            Some(NodeAt::Leaf(leaf)) => return last(leaf),
            Some(NodeAt::Branch(branch)) => match branch.child(branch.count() - 1) {
                Some((_, child)) => page = child,
                None => return 0,
            },
            None => return 0,
        }
    }
    0
}
