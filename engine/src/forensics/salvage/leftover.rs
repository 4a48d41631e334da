//! Recognises the rest of a large leaf on free pages.
//!
//! bbolt allocates from the beginning of a run of free pages. So a large leaf that was freed loses
//! its first pages first, and keeps its last one. These pages have no header, like those of a
//! destroyed leaf, which could hide changes.
//!
//! The rest of a leaf ends with a complete record or with bbolt's padding of zeros. None of its
//! pages begins with zeros, as a lost sector would. And it has no record that the history would
//! lack without a visible gap.
//!
//! A leaf whose beginning was overwritten with other bytes than zeros can pass these tests too.
//! `unknown` decides when that risk is acceptable.

use std::ops::Range;

use super::{fragment::fragments, record::START, sources::Sources};
use crate::{
    formats::bolt::{PageId, layout::PAGE_HEADER},
    keyspace::schema::RecordKey,
};

/// How many zeros count as padding. One leaf in two thousand has fewer.
const PADDING: [u8; 2] = [0; 2];

/// Tells the rest of a leaf from damage.
pub(super) struct Leftovers<'s, 'a> {
    sources: &'s Sources<'a>,
    /// For each loose leaf, the highest record of that leaf and all earlier ones.
    highest_so_far: Vec<RecordKey>,
    /// The highest record of the tree and the loose leaves.
    last: RecordKey,
}

impl<'s, 'a> Leftovers<'s, 'a> {
    pub(super) fn new(sources: &'s Sources<'a>) -> Self {
        let running_max = |highest_so_far: &mut RecordKey, last: RecordKey| {
            *highest_so_far = last.max(*highest_so_far);
            Some(*highest_so_far)
        };
        let highest_so_far: Vec<_> =
            sources.loose.iter().map(|leaf| leaf.last).scan(START, running_max).collect();
        let last =
            highest_so_far.last().copied().max(sources.tree.end(&sources.pages)).unwrap_or(START);
        Self { sources, highest_so_far, last }
    }

    /// Returns whether the pages `run`, which have no known use, look like the rest of one or more
    /// freed leaves.
    pub(super) fn is_leftover(&self, run: &Range<u64>) -> bool {
        let pages = &self.sources.pages;
        let bytes = pages.from(PageId(run.start), run.end - run.start);
        let mut records_end = 0;
        for (offset, key, len, message) in fragments(bytes) {
            if self.could_vanish(key) {
                return false;
            }
            records_end = if message.complete { offset + len + message.len } else { 0 };
        }
        (bytes.ends_with(&PADDING) || records_end + PADDING.len() > bytes.len())
            && bytes.chunks(pages.page_size()).all(|page| !page.starts_with(&[0; PAGE_HEADER]))
    }

    /// Returns whether the history could lack the record `key` without a gap in its main revisions:
    /// it comes after all known records, or continues the last transaction of the leaves before it.
    fn could_vanish(&self, key: RecordKey) -> bool {
        let before = self.sources.loose.partition_point(|leaf| leaf.first <= key).checked_sub(1);
        let highest_so_far = before.and_then(|leaf| self.highest_so_far.get(leaf));
        key > self.last
            || highest_so_far.is_some_and(|it| *it < key && it.revision.main == key.revision.main)
    }
}
