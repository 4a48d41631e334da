//! Reads the children of a branch from the disk before a scan needs them.
//!
//! After a page fault, the kernel also reads the pages around it. That is best for a file that fits into the page cache.
//! But compactions scatter the leaves over the file, and if it does not fit, the kernel evicts those pages before the scan
//! reaches them. It then reads the file many times. Asking for exactly the needed pages avoids the faults.

use std::ops::Range;

use super::{Db, PageId, page::Branch};
use crate::source::will_need;

/// Pages that are at most this far apart become one request, with the pages between them. Those are often their overflow.
const NEAR: u64 = 3;

/// Asks the disk for the `children` of `branch`, and then for their overflow pages.
pub(super) fn children(db: &Db<'_>, branch: &Branch<'_>, children: Range<usize>) {
    let mut ids: Vec<_> = children.filter_map(|index| branch.child_page(index).ok()).collect();
    ids.sort_unstable();
    let runs: Vec<_> = ids.chunk_by(|one, next| next.0 - one.0 <= NEAR).collect();
    // The kernel reads adjacent pages faster by itself, with larger pages in its cache.
    if runs.len() < 3 {
        return;
    }
    let offset = |id: u64| usize::try_from(id.saturating_mul(db.page_size())).unwrap_or(usize::MAX);
    let ends = || runs.iter().filter_map(|run| run.first().zip(run.last()));
    for (PageId(first), PageId(last)) in ends() {
        db.bytes()
            .get(offset(*first)..offset(last.saturating_add(1)))
            .into_iter()
            .for_each(will_need);
    }
    for page in ends().filter_map(|(_, last)| db.page(*last).ok()) {
        page.bytes()
            .get(offset(1)..)
            .filter(|overflow| !overflow.is_empty())
            .into_iter()
            .for_each(will_need);
    }
}
