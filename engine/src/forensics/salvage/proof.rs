//! Proofs that no record is missing: between two neighbours in the merged records, below a lost
//! page, or in a log.
//!
//! They rely on how servers write: a record never changes, records are added in revision order, and
//! only compaction removes them. A record that a compaction removed does not count as missing.
//!
//! bbolt's pages have no checksum and no transaction id, so the proofs also assume two things about
//! the file. Damage does not turn a page into another valid page with the right id. And the file
//! has the pages of at most one unfinished commit. The module `unfinished` looks for traces of such
//! a commit. The module `unknown` judges pages without a header.

use super::{
    followed::KeyTree,
    loose::LooseLeaf,
    loose_records::RecordCopy,
    record::{END, START, revision},
    report::{Doubt, Report},
    sources::{Hidden, RecordRange, Sources},
};
use crate::{
    base::progress::Progress,
    formats::bolt::{
        Db,
        layout::PAGE_HEADER,
        salvage::{Gap, Why},
    },
    keyspace::mvcc::{self, KeySpace},
    keyspace::schema::{MetaRecords, RecordKey, Revision, Store, bucket},
};

/// A record and the previous one. Most methods are proofs that no record is missing between the
/// two.
pub(super) struct RecordPair<'m, 'a> {
    pub(super) sources: &'m Sources<'a>,
    /// The previous record, and whether the tree has it; `None` at the beginning of the history.
    pub(super) before: Option<(RecordKey, bool)>,
    pub(super) key: RecordKey,
    /// Whether the tree has the record.
    pub(super) in_tree: bool,
    /// Whether the tree had damaged records before this one.
    pub(super) has_lost_record: bool,
    /// The first gap of the tree that ends after the previous record.
    pub(super) gap: Option<RecordRange>,
    /// Copies of the record in leaves that no tree reaches.
    pub(super) copies: &'m [RecordCopy<'a>],
}

impl RecordPair<'_, '_> {
    /// Returns whether nothing is missing between the two records. One proof is enough.
    pub(super) fn is_proven(&self) -> bool {
        self.is_next_in_tree()
            || self.is_next_change()
            || self.is_first_of_all()
            || self.is_next_in_leaf()
            || self.was_next_in_older_tree()
            || self.begins_gap()
            || self.is_complete_by_numbers()
    }

    /// Returns whether damage lies between the two.
    pub(super) fn has_damage_between(&self) -> bool {
        self.crosses_gap() || self.has_lost_record || !self.misplaced_leaves_fit()
    }

    /// Returns whether revisions between the two are certainly missing: there is a damaged record,
    /// or a number was skipped.
    pub(super) fn lacks_revisions(&self) -> bool {
        !self.starts_next_revision() || self.has_lost_record
    }

    /// Returns whether the tree skips a revision that no compaction can have removed. One of its
    /// pages is then from another commit, although it looks intact.
    pub(super) fn skips_in_tree(&self) -> bool {
        let is_above = self.last_revision().main > self.sources.trust.scheduled_compaction.max(0);
        is_above && !self.starts_next_revision() && !self.is_next_change() && self.is_next_in_tree()
    }

    /// Returns whether the tree has both records, with no gap and no damage between them.
    fn is_next_in_tree(&self) -> bool {
        self.in_tree && self.before_is_in_tree() && !self.has_damage_between()
    }

    /// A leaf with a wrong id may be an older version of the one that belongs there. Returns
    /// whether such a leaf lacks nothing between the two records.
    ///
    /// Proof: no version of a leaf lacks a record between two of its own. It lacks none at its
    /// beginning if it begins with the key that the branch has for it. Its end only grows when a
    /// compaction joins it with the next leaf, or while it is the last leaf. The first is
    /// impossible if it begins above every compaction. In the second case, the older version ends
    /// with a complete transaction, so it lacks nothing if the next transaction follows.
    fn misplaced_leaves_fit(&self) -> bool {
        let Sources { trust, .. } = self.sources;
        let left = self.before.and_then(|(last, _)| self.sources.misplaced_at(last));
        let right = self.sources.misplaced_at(self.key);
        let has_complete_end = |left: RecordRange| {
            trust.are_marks_certain
                && left.from.revision.main > trust.scheduled_compaction
                && self.starts_next_revision()
        };
        left == right
            || left.is_none_or(has_complete_end) && right.is_none_or(|it| it.from == self.key)
    }

    /// Returns whether both are consecutive changes of one transaction, whose sub revisions have no
    /// gaps.
    fn is_next_change(&self) -> bool {
        let (last, key) = (self.last_revision(), self.key.revision);
        key.main == last.main && last.sub.checked_add(1) == Some(key.sub)
    }

    /// Returns whether this is the first change ever. An empty store is at revision 1, so that
    /// change is 2/0.
    fn is_first_of_all(&self) -> bool {
        self.before.is_none() && self.key.revision == Revision { main: 2, sub: 0 }
    }

    /// Returns whether the two are neighbours in an intact leaf, which would also have any record
    /// between them.
    fn is_next_in_leaf(&self) -> bool {
        let Some((last, _)) = self.before else { return false };
        self.copies.iter().any(|copy| copy.leaf.is_whole && copy.previous == Some(last))
    }

    /// Returns whether the two were neighbours in the older tree. Servers never insert records
    /// between existing ones.
    fn was_next_in_older_tree(&self) -> bool {
        self.sources.adjacent.contains(self.last(), self.key)
    }

    /// Returns whether this record was the first of a lost page, and the tree has everything before
    /// it. The branch above a lost page contains the first key of that page.
    fn begins_gap(&self) -> bool {
        self.before_is_in_tree()
            && !self.has_damage_between()
            && self.gap.is_some_and(|gap| gap.from == self.key)
    }

    /// Returns whether the two belong to consecutive transactions, and nothing can be hidden
    /// between them. Only a later change of the first transaction could be missing, so every page
    /// that may have contained it must have been read.
    fn is_complete_by_numbers(&self) -> bool {
        // A branch that names a record between the two shows that a page has such changes.
        let (last, key) = (self.last_revision(), self.key.revision);
        let is_named = self.gap.is_some_and(|it| last < it.from.revision && it.from.revision < key);
        self.sources.trust.hidden != Hidden::Anything
            && self.starts_next_revision()
            && !self.has_lost_record
            && !is_named
    }

    fn last(&self) -> RecordKey {
        self.before.map_or(START, |(last, _)| last)
    }

    fn last_revision(&self) -> Revision {
        self.last().revision
    }

    /// Returns whether the tree has the previous record. The beginning of the history counts as
    /// part of the tree.
    fn before_is_in_tree(&self) -> bool {
        self.before.is_none_or(|(_, in_tree)| in_tree)
    }

    fn crosses_gap(&self) -> bool {
        self.gap.is_some_and(|gap| gap.from < self.key)
    }

    /// Returns whether this record is the first change of the revision after the previous record's.
    fn starts_next_revision(&self) -> bool {
        let key = self.key.revision;
        self.last_revision().main.checked_add(1) == Some(key.main) && key.sub == 0
    }
}

/// Returns a record up to which the history was certainly committed, judging by `leaves`, which
/// must be ordered by their first record.
///
/// Proof: the leaves that one commit writes do not overlap. So two intact leaves that overlap come
/// from two commits, and only one of them can be the unfinished one. The other committed its last
/// record, and with it all earlier ones. It is unknown which, so the lower end counts. No finished
/// commit wrote a leaf at or above `high_water_mark`.
pub(super) fn committed_by_overlap(leaves: &[LooseLeaf], high_water_mark: u64) -> RecordKey {
    let (mut committed, mut highest_end) = (START, START);
    for leaf in leaves.iter().filter(|it| it.is_whole && it.candidate.page.0 < high_water_mark) {
        if leaf.first <= highest_end {
            committed = committed.max(highest_end.min(leaf.last));
        }
        highest_end = highest_end.max(leaf.last);
    }
    committed
}

/// Returns whether the unreadable page of `gap` was a branch, provided that the use of all other
/// pages is known. A branch has no records, so every record is then in a leaf that was read.
///
/// If the tree has other leaves, their depth decides, because all leaves have the same.
///
/// Otherwise, suppose that it was a leaf. The next page has another use, so the leaf had one page.
/// It had every committed record in the range of the gap that no compaction can have reached. If
/// intact leaves show more such records than fit into a page, that is impossible. Leaves that
/// overlap count once.
pub(super) fn was_branch(
    sources: &Sources<'_>,
    gap: &Gap<'_>,
    older: Option<&KeyTree<'_>>,
) -> bool {
    let Sources { pages, loose, trust, committed, .. } = sources;
    if gap.why != Why::NoNode || !trust.are_marks_certain || may_be_unwritten(sources, gap, older) {
        return false;
    }
    let tree = &sources.tree.tree;
    if !tree.leaves.is_empty() {
        return tree.lost_branches.binary_search(&gap.page).is_ok();
    }

    let RecordRange { from, to } = RecordRange::of(gap);
    let to = to.unwrap_or(END);
    let inside = loose.iter().skip(loose.partition_point(|leaf| leaf.first < from));
    let (mut bytes, mut highest_end) = (0, START);
    for leaf in inside.take_while(|leaf| leaf.first < to) {
        let is_kept =
            leaf.first.revision.main > trust.scheduled_compaction && leaf.last <= *committed;
        if leaf.is_whole && is_kept && leaf.first > highest_end && leaf.last < to {
            bytes += leaf.candidate.open(pages).end().saturating_sub(PAGE_HEADER);
            highest_end = leaf.last;
            if bytes > pages.page_size() {
                return true;
            }
        }
    }
    false
}

/// Returns whether there is a sign that the disk dropped writes of the last commit. Its leaves may
/// then be missing too, while their pages look like any other free page.
fn may_be_unwritten(sources: &Sources<'_>, gap: &Gap<'_>, older: Option<&KeyTree<'_>>) -> bool {
    let Some(older) = older else { return true };
    let older_gap = older.tree.gaps.get(older.tree.gaps.partition_point(|it| it.from < gap.from));
    if older_gap.is_some_and(|older_gap| older_gap.page == gap.page) {
        // The last commit did not write this page, nor any below it.
        return false;
    }

    let pages = &sources.pages;
    let is_blank = gap.page.0 >= older.high_water_mark
        && pages.from(gap.page, 1).iter().all(|byte| *byte == 0);
    let last = || sources.loose.iter().map(|leaf| leaf.last).max();
    is_blank || gap.to.is_none() && last() <= older.end(pages)
}

/// Returns whether `rebuilt`, the state of an intact log with every entry since the first, has all
/// that a damaged db had. `saved` is what remains of that db, as `report` describes it.
///
/// Proof: a db contains nothing but the result of its log's entries, and a server logs an entry
/// before it commits its result. It remains to show that this is the db's log, and not an older
/// copy of it. So the log must reach the consistent index that was found, and must produce every
/// saved record, unless it compacts that record. A record with a hole only needs to exist. Unless
/// the log `is_own`, in the member's directory, at least one record must be compared.
///
/// # Errors
/// If a page is damaged or the work was interrupted.
pub fn is_continued_by(
    saved: &Db<'_>,
    report: &Report,
    rebuilt: &Db<'_>,
    is_own: bool,
    progress: &dyn Progress,
) -> Result<bool, mvcc::Error> {
    let (saved, rebuilt) = (Store::new(*saved), Store::new(*rebuilt));
    let index = |store| MetaRecords::read(store).map(|(meta, _)| meta.consistent_index);
    let compacted = KeySpace::open(&rebuilt)?.compact_revision();
    let buckets = saved.bucket(bucket::KEY)?.zip(rebuilt.bucket(bucket::KEY)?);
    let Some((saved_keys, rebuilt_keys)) = buckets else { return Ok(false) };

    let mut is_compared = false;
    for item in saved_keys.items() {
        progress.go_on()?;
        let item = item?;
        let Some(key) = revision(item.key) else { return Ok(false) };
        match rebuilt_keys.get(item.key)? {
            Some(value) if value == item.value => is_compared = true,
            Some(_) if report.keys.doubt(key) == Some(Doubt::Zeros) => {}
            None if key.revision.main <= compacted => {}
            _ => return Ok(false),
        }
    }
    Ok((is_own || is_compared) && index(&saved)? <= index(&rebuilt)?)
}
