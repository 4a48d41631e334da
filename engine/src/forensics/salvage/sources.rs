//! The sources for the bucket `key`: a tree with gaps, and leaves that no tree reaches.

use super::{
    Zeros,
    adjacent::AdjacentPairs,
    followed::KeyTree,
    loose::LooseLeaf,
    proof::committed_by_overlap,
    record::{END, START, revision},
    tree_records::StoredRecord,
};
use crate::{
    formats::bolt::salvage::{Gap, Pages},
    keyspace::schema::{RecordKey, Revision},
};

/// What is known about the tree, and how reliable it is.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trust {
    /// Whether the tree belongs to the newest commit.
    pub(super) is_newest_commit: bool,
    /// Whether a meta page refers to the tree.
    pub(super) has_meta_page: bool,
    /// The revision of the last finished compaction that was found; −1 if none has finished.
    pub(super) finished_compaction: Option<i64>,
    /// The highest revision that a compaction, finished or not, can have reached; −1 if there was
    /// none.
    pub(super) scheduled_compaction: i64,
    /// Whether both compaction revisions are those of the newest commit.
    pub(super) are_marks_certain: bool,
    /// Whether the older tree has the same finished compaction.
    pub(super) marks_agree: bool,
    /// Which records may have been on pages that could not be read.
    pub(super) hidden: Hidden,
    /// Whether to save records from free pages.
    pub(super) include_freed: bool,
    pub(super) zeros: Zeros,
    /// Maximum number of records and of holes to list. The others are only counted.
    pub(super) max_listed: usize,
    /// The last record of the tree that is known to be committed; `None` if all are.
    pub(super) committed_to: Option<RecordKey>,
    /// How many of the last main revisions in loose leaves may come from an unfinished commit;
    /// `None` if all may.
    pub(super) max_unfinished: Option<u64>,
}

/// Which records the pages of unknown use may have had. A lost leaf is visible anyway if it had a
/// whole transaction and a later one follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hidden {
    /// They cannot have had a record.
    Nothing,
    /// They may have had records after the last one that was found.
    End,
    /// They may have had any record.
    Anything,
}

/// A range of records that the tree may lack. `to` is exclusive, and `None` for the end of the
/// history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RecordRange {
    pub(super) from: RecordKey,
    pub(super) to: Option<RecordKey>,
}

impl RecordRange {
    pub(super) fn of(gap: &Gap<'_>) -> Self {
        Self { from: revision(gap.from).unwrap_or(START), to: gap.to.and_then(revision) }
    }
}

/// The sources of the bucket `key`.
#[derive(Debug)]
pub(super) struct Sources<'a> {
    pub(super) pages: Pages<'a>,
    pub(super) tree: KeyTree<'a>,
    /// Ranges that the tree may lack. The last one may overlap the others.
    pub(super) gaps: Vec<RecordRange>,
    /// Leaves that may contain the missing records, ordered by their first record.
    pub(super) loose: Vec<LooseLeaf>,
    /// Records from the remains of lost leaves, in order.
    pub(super) headless: Vec<StoredRecord<'a>>,
    /// The history was certainly committed up to this record.
    pub(super) committed: RecordKey,
    pub(super) adjacent: AdjacentPairs,
    pub(super) trust: Trust,
}

impl<'a> Sources<'a> {
    /// Finds the ranges that `tree` may lack, keeps the `loose` leaves that may fill them, and
    /// determines up to which record the history was certainly committed.
    pub(super) fn new(
        pages: Pages<'a>,
        tree: Option<KeyTree<'a>>,
        mut loose: Vec<LooseLeaf>,
        headless: Vec<StoredRecord<'a>>,
        adjacent: AdjacentPairs,
        trust: Trust,
    ) -> Self {
        let mut gaps: Vec<RecordRange> =
            tree.iter().flat_map(|tree| &tree.tree.gaps).map(RecordRange::of).collect();
        let end = tree.as_ref().and_then(|tree| tree.end(&pages));
        let committed_in_tree = match trust.has_meta_page {
            true => gaps.iter().map(|gap| gap.from).chain(end).max(),
            false => trust.committed_to.min(end),
        };

        // A free root can point to a page that has since become a small part of a later tree.
        let start =
            tree.as_ref().filter(|_| !trust.has_meta_page).and_then(|tree| tree.start(&pages));
        if let Some(start) = start
            .filter(|it| it.revision.main > trust.scheduled_compaction.max(1).saturating_add(1))
            && gaps.first().is_none_or(|gap| start < gap.from)
        {
            gaps.insert(0, RecordRange { from: START, to: Some(start) });
        }

        let newest = tree.as_ref().filter(|_| trust.is_newest_commit);
        let high_water_mark = newest.map_or(u64::MAX, |tree| tree.high_water_mark);
        match &tree {
            None => gaps.push(RecordRange { from: START, to: None }),
            // An older tree lacks the changes of the newest commit.
            Some(_) if !trust.is_newest_commit => {
                let last = end.unwrap_or(START);
                gaps.push(RecordRange { from: RecordKey { tombstone: true, ..last }, to: None });
            }
            Some(_) => {}
        }

        let may_fill = |leaf: &LooseLeaf, gap: &RecordRange| {
            gap.from <= leaf.last && gap.to.is_none_or(|to| leaf.first < to)
        };
        loose.retain(|leaf| trust.include_freed || gaps.iter().any(|gap| may_fill(leaf, gap)));
        loose.sort_by_key(|leaf| (leaf.first, leaf.candidate.page));

        let last = loose.iter().filter(|leaf| leaf.is_whole).map(|leaf| leaf.last).max();
        let committed_in_loose = last.zip(trust.max_unfinished).map(|(last, unfinished)| {
            let main = last.revision.main.saturating_sub_unsigned(unfinished);
            last.min(RecordKey { revision: Revision { main, ..END.revision }, ..END })
        });
        let committed = committed_by_overlap(&loose, high_water_mark)
            .max(committed_in_tree.max(committed_in_loose).unwrap_or(START));
        let tree = tree.unwrap_or_default();
        Self { pages, tree, gaps, loose, headless, committed, adjacent, trust }
    }

    /// Returns the range of the leaf with a wrong id that should contain `key`, if there is one.
    pub(super) fn misplaced_at(&self, key: RecordKey) -> Option<RecordRange> {
        let leaves = &self.tree.tree.misnamed_leaves;
        let index =
            leaves.partition_point(|leaf| RecordRange::of(leaf).from <= key).checked_sub(1)?;
        leaves.get(index).map(RecordRange::of).filter(|range| range.to.is_none_or(|to| key < to))
    }

    /// Returns the number of pages in the leaves that no tree reaches.
    pub(super) fn loose_pages(&self) -> u64 {
        self.loose.iter().map(|leaf| u64::from(leaf.candidate.pages)).sum()
    }

    /// Returns whether any damage is known.
    pub(super) fn is_damaged(&self) -> bool {
        !self.gaps.is_empty() || !self.trust.is_newest_commit || !self.tree.tree.misnamed.is_empty()
    }
}
