//! Finds the records of leaves whose header and element table are destroyed.

use super::{
    followed::KeyTree,
    fragment::fragments,
    record::{START, has_hole, revision},
    tree_records::StoredRecord,
};
use crate::{
    base::progress::{Interrupted, Progress},
    formats::bolt::{
        Item, PageId,
        salvage::{Gap, Pages, Why},
    },
};

/// Returns the puts in the remains of the pages that `tree` has lost, in revision order.
///
/// Without a table, a part of a client's value can look like a record. These records are therefore
/// always doubtful and prove nothing. Deletions are left out, because a false one would remove a
/// key without any mark.
pub(super) fn headless_puts<'a>(
    pages: &Pages<'a>,
    tree: &KeyTree<'a>,
    progress: &dyn Progress,
) -> Result<Vec<StoredRecord<'a>>, Interrupted> {
    let mut gaps: Vec<_> = tree.tree.gaps.iter().filter(|gap| gap.why == Why::NoNode).collect();
    gaps.sort_by_key(|gap| gap.page);
    let page_limit = tree.high_water_mark.min(pages.count());
    let mut found = Vec::new();
    for (index, gap) in gaps.iter().enumerate() {
        progress.go_on()?;
        // The remains end at the next lost page at the latest, so no byte is searched twice.
        let next = gaps.get(index + 1).map_or(page_limit, |next| next.page.0);
        let has_header = |id: &u64| pages.header(PageId(*id)).is_some_and(|it| it.id == *id);
        let end = (gap.page.0 + 1..next).find(has_header).unwrap_or(next);
        found.extend(puts_in_gap(pages, gap, end.saturating_sub(gap.page.0)));
    }

    found.sort_by_key(|record| record.key);
    found.dedup_by_key(|record| record.key);
    Ok(found)
}

/// Returns the complete puts that belong into `gap`, from the `count` pages that begin with its
/// lost one.
fn puts_in_gap<'a>(
    pages: &Pages<'a>,
    gap: &Gap<'_>,
    count: u64,
) -> impl Iterator<Item = StoredRecord<'a>> {
    let (from, to) = (revision(gap.from).unwrap_or(START), gap.to.and_then(revision));
    let bytes = pages.from(gap.page, count);
    fragments(bytes).filter_map(move |(at, key, len, message)| {
        let (stored, rest) = bytes.get(at..)?.split_at_checked(len)?;
        // A message has no length, so a hole directly after it may have taken its last fields.
        let is_whole = message.complete && !has_hole(pages.bytes(), rest.get(..=message.len)?);
        let is_in_gap = from <= key && to.is_none_or(|to| key < to);
        let value = rest.get(..message.len)?;
        let item = Item { page: gap.page, index: 0, flags: 0, key: stored, value };
        (is_whole && is_in_gap && !key.tombstone).then_some(StoredRecord { key, item })
    })
}
