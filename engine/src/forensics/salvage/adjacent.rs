//! Records that were next to each other in the older tree.

use super::{followed::Followed, record::revision};
use crate::{
    formats::bolt::{PageId, salvage::Pages},
    keyspace::schema::RecordKey,
};

/// The last record of a leaf in the older tree and the first record of the next leaf, for all neighbours that the newest
/// tree does not share.
#[derive(Debug, Default)]
pub(super) struct Adjacent(Vec<(RecordKey, RecordKey)>);

impl Adjacent {
    /// Collects the pairs from the leaves of `older` that have no gap between them.
    pub(super) fn of(
        pages: &Pages<'_>,
        older: Option<&Followed<'_>>,
        base: Option<&Followed<'_>>,
    ) -> Self {
        let Some(older) = older else { return Self::default() };
        let tree = &older.keys.tree;
        let ends = |page: PageId| {
            let leaf = pages.leaf(page, older.root.high_water_mark).filter(|leaf| leaf.own_id)?;
            let (first, last) = leaf.ends()?;
            Some((revision(first)?, revision(last)?))
        };
        let gap_before = |at: usize| tree.gaps.binary_search_by_key(&at, |gap| gap.at).is_ok();
        let shared = |page: PageId| base.is_some_and(|base| base.reached.contains(page));
        let mut pairs = Vec::new();
        for (at, pair) in tree.leaves.windows(2).enumerate() {
            let [before, behind] = *pair else { continue };
            if shared(before) && shared(behind) || gap_before(at + 1) {
                continue;
            }
            if let (Some((_, last)), Some((first, _))) = (ends(before), ends(behind)) {
                pairs.push((last, first));
            }
        }
        pairs.sort_unstable();
        Self(pairs)
    }

    /// Returns whether `behind` directly followed `before`.
    pub(super) fn contains(&self, before: RecordKey, behind: RecordKey) -> bool {
        self.0.binary_search(&(before, behind)).is_ok()
    }
}
