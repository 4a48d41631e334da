//! Accounts for every byte of the database.

use serde::Serialize;

use super::Tally;
use crate::formats::bolt::map::Totals;

/// How the bytes of a database are used. The other fields add up to `total`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Account {
    /// The size of the database: pages × page size.
    pub total: u64,
    /// Newest records of live keys.
    pub live: u64,
    /// Older records of live keys.
    pub superseded: u64,
    /// Records of deleted keys.
    pub deleted: u64,
    /// Records after the requested revision.
    pub later: u64,
    /// Content of all other buckets.
    pub other_buckets: u64,
    /// Page headers, branch pages, meta pages and the stored freelist.
    pub structure: u64,
    /// Unused space on pages that are in use.
    pub slack: u64,
    /// Free pages.
    pub free: u64,
    /// Pages that neither the trees nor the freelist contain.
    pub unreachable: u64,
}

impl Account {
    /// Computes the account from the `total` of bucket `key` and the `totals` of all pages.
    /// `page_size` is in bytes.
    pub fn new(total: &Tally, totals: &Totals, page_size: u64) -> Self {
        let counts = &totals.pages;
        let pages = |count: u64| count.saturating_mul(page_size);
        let in_trees = pages(counts.branch + counts.leaf + counts.overflow + counts.damaged);
        Self {
            total: pages(counts.total()),
            live: total.live.bytes,
            superseded: total.superseded.bytes,
            deleted: total.deleted.bytes,
            later: total.later.bytes,
            other_buckets: totals.content_bytes.saturating_sub(total.bytes()),
            structure: totals.structure_bytes.saturating_add(pages(counts.meta + counts.freelist)),
            slack: in_trees.saturating_sub(totals.content_bytes + totals.structure_bytes),
            free: pages(counts.free),
            unreachable: pages(counts.unreachable),
        }
    }
}
