//! Records that were next to each other in the older tree.

use super::{followed::WalkedTree, record::revision};
use crate::{
    formats::bolt::{PageId, salvage::Pages},
    keyspace::schema::RecordKey,
};

/// The last record of a leaf in the older tree and the first record of the next leaf, for all
/// neighbours that the newest tree does not share.
#[derive(Debug, Default)]
pub(super) struct AdjacentPairs(Vec<(RecordKey, RecordKey)>);

impl AdjacentPairs {
    /// Collects the pairs from the leaves of `older` that have no gap between them.
    pub(super) fn of(
        pages: &Pages<'_>,
        older: Option<&WalkedTree<'_>>,
        main_tree: Option<&WalkedTree<'_>>,
    ) -> Self {
        let Some(older) = older else { return Self::default() };
        let tree = &older.keys.tree;
        let ends = |page: PageId| {
            let leaf = pages.leaf(page, older.root.high_water_mark).filter(|leaf| leaf.own_id)?;
            let (first, last) = leaf.ends()?;
            Some((revision(first)?, revision(last)?))
        };
        let has_gap_before =
            |index: usize| tree.gaps.binary_search_by_key(&index, |gap| gap.at).is_ok();
        let is_shared =
            |page: PageId| main_tree.is_some_and(|main_tree| main_tree.reached.contains(page));

        let mut pairs = Vec::new();
        for (index, &[before, after]) in tree.leaves.array_windows().enumerate() {
            if is_shared(before) && is_shared(after) || has_gap_before(index + 1) {
                continue;
            }
            if let (Some((_, last)), Some((first, _))) = (ends(before), ends(after)) {
                pairs.push((last, first));
            }
        }
        pairs.sort_unstable();
        Self(pairs)
    }

    /// Returns whether `after` directly followed `before`.
    pub(super) fn contains(&self, before: RecordKey, after: RecordKey) -> bool {
        self.0.binary_search(&(before, after)).is_ok()
    }
}
