//! Decides how far the tree of an earlier commit can be trusted.
//!
//! A commit uses the pages that the one before it has freed, even if a crash interrupts it. An
//! older root can then lead to a newer leaf, which looks like a whole tree.

use super::{commits::SalvagedCommit, followed::WalkedTree, record::revision, report::Tree};
use crate::{
    formats::bolt::{
        PageId,
        salvage::{Candidate, Pages, Why},
    },
    keyspace::schema::RecordKey,
};

/// What the structure of a tree proves, beyond the contents of its leaves.
#[derive(Clone, Copy)]
pub(super) struct TreeTrust {
    /// Whether no record comes before its first leaf.
    pub has_start: bool,
    /// Whether its leaves are those of its root's commit, and of no later one.
    pub is_exact: bool,
}

impl TreeTrust {
    pub const NEWEST: Self = Self { has_start: true, is_exact: true };

    /// Judges `tree`. Returns `None` if it may mix the pages of several commits, so that its leaves
    /// only count one by one. `all_leaves` are the leaves of the file, and `newer` is the next
    /// commit's tree.
    pub fn of(
        pages: &Pages<'_>,
        tree: &WalkedTree<'_>,
        newer: Option<&WalkedTree<'_>>,
        all_leaves: &[Candidate],
    ) -> Option<Self> {
        if tree.keys.inline.is_some() {
            return Some(Self::NEWEST);
        }
        let walked = &tree.keys.tree;
        let last_records = Vec::from_iter(
            all_leaves.iter().filter_map(|leaf| revision(leaf.open(pages).ends()?.1)),
        );
        let has_later_leaf = |it: &WalkedTree<'_>| {
            let has_end = it.keys.tree.gaps.iter().all(|gap| gap.to.is_some());
            has_end && last_records.iter().any(|end| Some(*end) > it.keys.end(pages))
        };
        let is_recognised = matches!(tree.root.tree, Tree::Recognised { .. });
        let is_mixed = walked
            .gaps
            .iter()
            .any(|gap| matches!(gap.why, Why::OtherKeys | Why::Shallow | Why::Again));
        let (first, commit) =
            (first_record(pages, tree), SalvagedCommit::of(&tree.root, &tree.small));
        let skips_first_revisions = first.zip(commit).is_some_and(|(first, it)| {
            first.revision.main - 1 > it.compaction.min_scheduled_revision.max(1)
        });

        if is_mixed
            || skips_first_revisions
            || newer.is_some_and(has_later_leaf)
            || (is_recognised && (newer.is_some() || has_later_leaf(tree)))
        {
            return None;
        }

        let earlier_leaves = last_records.iter().filter(|end| Some(**end) < first).count();
        Some(Self {
            has_start: earlier_leaves < walked.leaves.len(),
            is_exact: !is_recognised || !may_hide_roots(pages, tree),
        })
    }
}

/// The first record, unless a gap comes before it.
fn first_record(pages: &Pages<'_>, tree: &WalkedTree<'_>) -> Option<RecordKey> {
    let walked = &tree.keys.tree;
    let page = walked.leaves.first().filter(|_| walked.gaps.iter().all(|gap| gap.at > 0))?;
    revision(pages.leaf(*page, tree.keys.high_water_mark)?.ends()?.0)
}

/// Whether two pages without a header may have been later roots. The first later commit leaves the
/// pages of `tree` alone.
fn may_hide_roots(pages: &Pages<'_>, tree: &WalkedTree<'_>) -> bool {
    let has_header = |id: &u64| pages.header(PageId(*id)).is_some_and(|it| it.id == *id);
    let end = (2..pages.count()).rfind(has_header).unwrap_or_default();
    (2..end).filter(|id| !has_header(id) && !tree.reached.contains(PageId(*id))).nth(1).is_some()
}
