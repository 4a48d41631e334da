//! Finds the root bucket and reads the buckets that it lists.

use std::collections::BTreeMap;

use super::{record::revision, report::Tree};
use crate::{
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
const MAX_ROOTS: usize = 16;
/// Maximum number of elements in a leaf to search for a bucket name.
const MAX_SEARCHED_NAMES: usize = 64;
/// Maximum number of levels to descend in a tree, because damaged branches may form a cycle.
const MAX_DEPTH: usize = 64;

/// A bucket as its parent lists it.
#[derive(Clone, Copy, Debug)]
pub(super) enum ListedBucket<'a> {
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
    pub(super) buckets: BTreeMap<Vec<u8>, ListedBucket<'a>>,
    /// The missing parts of the root bucket.
    pub(super) gaps: Vec<Gap<'a>>,
    /// The pages whose header has another page's id, each with that id.
    pub(super) misnamed: Vec<(PageId, u64)>,
}

impl<'a> Root<'a> {
    /// Reads the root bucket at `page` as far as possible. Also returns the pages that it occupies.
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
                root.add_buckets(leaf);
            }
        }
        Ok((root, reached))
    }

    /// Adds the buckets that `leaf` lists. A bucket whose value is cut off counts as damaged.
    fn add_buckets(&mut self, leaf: Found<'a>) {
        for piece in leaf.pieces() {
            match piece {
                Piece::Whole(item) if item.is_bucket() => {
                    self.buckets.insert(item.key.to_vec(), parse_bucket(leaf.page, item.value));
                }
                Piece::Cut(item) if item.is_bucket() => {
                    self.buckets.insert(item.key.to_vec(), ListedBucket::Damaged);
                }
                _ => {}
            }
        }
    }

    /// Returns whether the root lists the key space.
    pub(super) fn has_key_bucket(&self) -> bool {
        matches!(
            self.buckets.get(bucket::KEY.as_bytes()),
            Some(ListedBucket::Tree(_) | ListedBucket::Inline(_))
        )
    }

    /// Returns whether the root is complete.
    pub(super) fn is_whole(&self) -> bool {
        self.gaps.is_empty()
            && !self.buckets.values().any(|bucket| matches!(bucket, ListedBucket::Damaged))
    }
}

/// Parses the `value` of a bucket on `page`. A root page of 0 means that the bucket is inline.
fn parse_bucket(page: PageId, value: &[u8]) -> ListedBucket<'_> {
    match Raw::new(value).u64_le(layout::BUCKET_ROOT) {
        Some(0) => Found::inline(page, value).map_or(ListedBucket::Damaged, ListedBucket::Inline),
        Some(root) if value.len() >= layout::BUCKET_HEADER => ListedBucket::Tree(PageId(root)),
        _ => ListedBucket::Damaged,
    }
}

/// Finds the leaves among `candidates` that list the bucket `key`, and so are roots. The one with
/// the highest consistent index, and then the highest revision, is first.
pub(super) fn recognise_roots<'a>(pages: &Pages<'a>, candidates: &[Candidate]) -> Vec<Root<'a>> {
    let mut roots = Vec::new();
    for candidate in candidates {
        let leaf = candidate.open(pages);
        let lists_key_bucket = leaf.pieces().take(MAX_SEARCHED_NAMES).any(|piece| {
            matches!(piece, Piece::Whole(item) if item.is_bucket() && item.key == bucket::KEY.as_bytes())
        });
        if !lists_key_bucket {
            continue;
        }

        let mut root = Root {
            tree: Tree::Recognised { root: candidate.page },
            high_water_mark: pages.count(),
            buckets: BTreeMap::new(),
            gaps: Vec::new(),
            misnamed: Vec::new(),
        };
        root.add_buckets(leaf);
        if root.has_key_bucket() {
            let rank = (consistent_index_below(pages, &root), last_revision_below(pages, &root));
            roots.push((std::cmp::Reverse(rank), candidate.page, root));
            // In a hostile file, every page may be a root.
            if roots.len() >= 2 * MAX_ROOTS {
                keep_best(&mut roots);
            }
        }
    }
    keep_best(&mut roots);
    roots.into_iter().map(|(_, _, root)| root).collect()
}

/// A root with its sort key: its consistent index and last revision, and then its page.
type Ranked<'a> = (std::cmp::Reverse<(u64, i64)>, PageId, Root<'a>);

fn keep_best(roots: &mut Vec<Ranked<'_>>) {
    roots.sort_by_key(|(rank, page, _)| (*rank, *page));
    roots.truncate(MAX_ROOTS);
}

/// Returns the consistent index below `root`, or 0 if it cannot be read.
fn consistent_index_below(pages: &Pages<'_>, root: &Root<'_>) -> u64 {
    let leaf = match root.buckets.get(bucket::META.as_bytes()) {
        Some(ListedBucket::Inline(leaf)) => *leaf,
        Some(ListedBucket::Tree(page)) => match pages.leaf(*page, pages.count()) {
            Some(leaf) => leaf,
            None => return 0,
        },
        _ => return 0,
    };
    consistent_index(leaf.items()).unwrap_or(0)
}

/// Returns the consistent index among the `items` of a leaf of the bucket `meta`.
pub(super) fn consistent_index<'a>(items: impl Iterator<Item = Item<'a>>) -> Option<u64> {
    let mut matching = items.filter(|item| item.key == meta::CONSISTENT_INDEX.as_bytes());
    matching.find_map(|item| Raw::new(item.value).u64_be(0))
}

/// Returns the highest revision below `root`, or 0 if the last leaf cannot be reached.
fn last_revision_below(pages: &Pages<'_>, root: &Root<'_>) -> i64 {
    let last_revision = |leaf: Found<'_>| {
        leaf.ends().and_then(|(_, last)| revision(last)).map_or(0, |key| key.revision.main)
    };
    let mut page = match root.buckets.get(bucket::KEY.as_bytes()) {
        Some(ListedBucket::Inline(leaf)) => return last_revision(*leaf),
        Some(ListedBucket::Tree(page)) => *page,
        _ => return 0,
    };

    for _ in 0..MAX_DEPTH {
        match pages.node(page, pages.count()) {
            Some(NodeAt::Leaf(leaf)) => return last_revision(leaf),
            Some(NodeAt::Branch(branch)) => match branch.child(branch.count() - 1) {
                Some((_, child)) => page = child,
                None => return 0,
            },
            None => return 0,
        }
    }
    0
}
