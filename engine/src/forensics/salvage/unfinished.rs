//! Looks for traces of a commit that began after the newest meta and did not finish.
//!
//! Such a commit writes leaves with records that the database never had. It also writes a higher
//! consistent index, and often pages after the high water mark. If the server was killed, these
//! traces exist unless it died within the microseconds between two writes. After a loss of power,
//! the disk may have kept the leaves alone. Their records are still true history, because etcd
//! applies only entries that raft has committed.

use super::{followed::WalkedTree, record::revision, root::consistent_index};
use crate::{
    base::raw::Raw,
    formats::bolt::{
        Item,
        salvage::{Candidate, Found, Pages},
    },
    keyspace::schema::{bucket, meta},
};

/// Returns whether the leaves in `candidates` show that no commit followed that of the `newest`
/// tree.
pub(super) fn has_no_later_commit(
    pages: &Pages<'_>,
    newest: &WalkedTree<'_>,
    candidates: &[Candidate],
) -> bool {
    let records = newest.small.get(bucket::META.as_bytes()).map(|it| &it.records);
    let own_index = records.and_then(|records| records.get(meta::CONSISTENT_INDEX.as_bytes()));
    let Some(own_index) = own_index.and_then(|index| Raw::new(index).u64_be(0)) else {
        return false;
    };
    candidates.iter().all(|candidate| {
        candidate.page.0 < newest.root.high_water_mark
            && consistent_index_in(candidate.open(pages)).is_none_or(|index| index <= own_index)
    })
}

/// Returns the consistent index in a leaf of the bucket `meta`, or in a leaf of the root that
/// contains this bucket.
fn consistent_index_in(leaf: Found<'_>) -> Option<u64> {
    let is_inline = |item: &Item<'_>| item.is_bucket() && item.key == bucket::META.as_bytes();
    let inline =
        non_key_items(leaf).find(is_inline).and_then(|item| Found::inline(leaf.page, item.value));
    consistent_index(non_key_items(inline.unwrap_or(leaf)))
}

/// Returns the readable elements of a leaf, unless it belongs to the bucket `key`.
fn non_key_items(leaf: Found<'_>) -> impl Iterator<Item = Item<'_>> {
    leaf.items().take_while(|item| revision(item.key).is_none())
}
