//! Leaves that no tree reaches, recognised by their content.

use std::collections::BTreeMap;

use super::{record::record, small};
use crate::{
    base::parallel,
    base::progress::{Interrupted, Progress},
    formats::bolt::{
        Item,
        page_set::PageSet,
        salvage::{Candidate, Pages},
    },
    keyspace::{rewrite::Records, schema::RecordKey},
};

/// A leaf of the bucket `key` that no tree reaches.
#[derive(Clone, Copy, Debug)]
pub(super) struct LooseLeaf {
    pub(super) candidate: Candidate,
    /// The first and the last record.
    pub(super) first: RecordKey,
    pub(super) last: RecordKey,
    /// Whether the leaf is in its place and complete, and every element is a record. Only then does
    /// a missing record prove anything.
    pub(super) is_whole: bool,
    /// Whether the older tree reaches the leaf.
    pub(super) in_older: bool,
}

/// The contents of all leaves that no tree reaches.
#[derive(Debug)]
pub(super) struct LooseLeaves {
    /// Leaves of the bucket `key`.
    pub(super) leaves: Vec<LooseLeaf>,
    /// Records of the other buckets.
    pub(super) small: BTreeMap<&'static str, Records>,
    /// Whether every leaf could be recognised completely.
    pub(super) is_explained: bool,
}

/// The contents of one leaf.
#[derive(Default)]
struct LeafContents<'a> {
    leaf: Option<LooseLeaf>,
    items: Vec<(&'static str, Item<'a>)>,
    is_explained: bool,
}

impl LooseLeaves {
    /// Reads the leaves in `candidates`. `older` contains the pages of the older tree.
    pub(super) fn read(
        pages: &Pages<'_>,
        candidates: &[Candidate],
        older: Option<&PageSet>,
        progress: &dyn Progress,
    ) -> Result<Self, Interrupted> {
        let read = |candidate: &Candidate| {
            progress.go_on()?;
            Ok(LeafContents::of(pages, candidate, older))
        };
        let recognised = parallel::try_map(candidates, read)?;

        let mut loose = Self { leaves: Vec::new(), small: BTreeMap::new(), is_explained: true };
        for LeafContents { leaf, items, is_explained } in recognised {
            loose.is_explained &= is_explained;
            loose.leaves.extend(leaf);
            for (name, item) in items {
                small::insert_record(loose.small.entry(name).or_default(), &item);
            }
        }
        Ok(loose)
    }
}

impl<'a> LeafContents<'a> {
    /// Recognises a leaf as part of the bucket `key` if it has such a record, and otherwise assigns
    /// each of its items to a small bucket.
    fn of(pages: &Pages<'a>, candidate: &Candidate, older: Option<&PageSet>) -> Self {
        let leaf = candidate.open(pages);
        let is_whole = leaf.own_id && leaf.is_whole();
        let mut keys = leaf.items().filter_map(|item| record(&item).map(|(key, _)| key));
        if let Some(first) = keys.next() {
            let (last, count) = keys.fold((first, 1), |(_, count), key| (key, count + 1));
            let is_whole = is_whole && count == leaf.count();
            let in_older = older.is_some_and(|older| older.contains(candidate.page));
            let leaf = LooseLeaf { candidate: *candidate, first, last, is_whole, in_older };
            return Self { leaf: Some(leaf), is_explained: is_whole, ..Self::default() };
        }

        let lists_buckets = leaf.items().any(|item| item.is_bucket());
        let with_bucket = |item: Item<'a>| small::bucket_of(&item).map(|name| (name, item));
        let items: Vec<_> = leaf.items().filter_map(with_bucket).collect();
        let is_explained = is_whole && (lists_buckets || !items.is_empty());
        Self { leaf: None, items, is_explained }
    }
}
