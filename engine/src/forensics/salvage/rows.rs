//! Lists what one file proves about its history, so that the files of several members can be
//! joined.
//!
//! The result is a list of [`GaplessRange`]s. Each comes from an intact part of a tree, or of a
//! leaf that no tree reaches.

use std::ops::Range;

use super::{
    Error, Survey,
    commits::{CompactionBounds, SalvagedCommit},
    flaw::SectorDamageSign,
    followed::WalkedTree,
    headless::headless_puts,
    record::{MAX_PLAUSIBLE, is_bump, record, revision},
    root::recognise_roots,
    standing::TreeTrust,
};
use crate::{
    base::progress::Progress,
    formats::bolt::{
        PageId,
        page_set::PageSet,
        salvage::{Candidate, Found, Gap, Pages, Piece, Why, scan},
    },
    keyspace::schema::{RecordKey, Revision},
};

/// Returns a revision that sorts before all changes of the transaction `main`.
pub(crate) const fn start_of_revision(main: i64) -> Revision {
    Revision { main, sub: -1 }
}

/// A record in a file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SalvagedRecord<'a> {
    main: i64,
    sub: u32,
    pub tombstone: bool,
    pub damage_sign: SectorDamageSign,
    pub encoded_key_value: &'a [u8],
}

impl<'a> SalvagedRecord<'a> {
    fn new(key: RecordKey, message: &'a [u8], damage_sign: SectorDamageSign) -> Self {
        let Revision { main, sub } = key.revision;
        Self {
            main,
            sub: sub as u32,
            tombstone: key.tombstone,
            damage_sign,
            encoded_key_value: message,
        }
    }

    pub fn revision(&self) -> Revision {
        Revision { main: self.main, sub: self.sub.into() }
    }
}

/// A range of revisions in which the file has every record that no compaction removed.
#[derive(Clone, Debug)]
pub(crate) struct GaplessRange {
    pub revisions: Range<Revision>,
    records: Range<usize>,
    pub compaction: CompactionBounds,
}

/// Everything that can be read in a file.
#[derive(Debug)]
pub(crate) struct SalvagedContents<'a> {
    pub pages: Pages<'a>,
    pub records: Vec<SalvagedRecord<'a>>,
    /// The ranges of the newest tree come first.
    pub gapless_ranges: Vec<GaplessRange>,
    /// The leaves of the newest tree, in order.
    pub newest_tree_leaves: Vec<PageId>,
    /// The puts on pages without an element table. They prove nothing.
    pub puts_carved_from_broken_pages: Vec<SalvagedRecord<'a>>,
    /// The commits whose roots were found, the newest first.
    pub bolt_commits: Vec<SalvagedCommit>,
    /// Whether this is salvaged data that a restore has given a new raft log. The commits describe
    /// the old log.
    pub has_new_raft_log: bool,
    /// The range that is being read.
    open_range: Option<GaplessRange>,
}

impl<'a> SalvagedContents<'a> {
    /// Reads `bytes`, which may have any content: first the trees that can be trusted, and then all
    /// other leaves one by one.
    pub fn of(bytes: &'a [u8], progress: &dyn Progress) -> Result<Self, Error> {
        let Survey { pages, main_tree, older, has_both_metas, .. } = Survey::read(bytes, progress)?;
        let (records, ranges, leaves, fragments, commits) = Default::default();
        let mut file = Self {
            pages: pages.clone(),
            records,
            gapless_ranges: ranges,
            newest_tree_leaves: leaves,
            puts_carved_from_broken_pages: fragments,
            bolt_commits: commits,
            has_new_raft_log: false,
            open_range: None,
        };

        let all_leaves = scan(&pages, &PageSet::new(pages.count()), progress)?;
        let read_leaves = PageSet::new(pages.count());
        let index_of =
            |tree: &WalkedTree<'_>| SalvagedCommit::of(&tree.root, &tree.small).map(|it| it.index);
        // A restore numbers the entries anew.
        let newest_index = main_tree.as_ref().and_then(index_of);
        let older = older.filter(|older| newest_index.is_none() || index_of(older) <= newest_index);
        // No page of the file is compacted further than the newest tree.
        let mut max_compaction = None;
        for (tree, newer) in main_tree
            .iter()
            .map(|it| (it, None))
            .chain(older.iter().map(|it| (it, main_tree.as_ref())))
        {
            let is_newest = has_both_metas && tree.root.tree.is_newest();
            let trust = if is_newest {
                Some(TreeTrust::NEWEST)
            } else {
                TreeTrust::of(&pages, tree, newer, &all_leaves)
            };
            // A branch with a wrong id may be an older one.
            let walked = &tree.keys.tree;
            let Some(trust) =
                trust.filter(|_| walked.misnamed.len() == walked.misnamed_leaves.len())
            else {
                continue;
            };

            let commit = SalvagedCommit::of(&tree.root, &tree.small);
            let mut compaction = commit
                .as_ref()
                .map_or(CompactionBounds::at_most(max_compaction), |commit| commit.compaction);
            compaction.scheduled_revision_upper_bound.take_if(|_| !trust.is_exact);
            max_compaction =
                if is_newest { compaction.scheduled_revision_upper_bound } else { max_compaction };
            if trust.has_start {
                file.open_range_at(start_of_revision(2), compaction);
            }
            let revision =
                file.add_tree(tree, compaction, &read_leaves, progress)?.filter(|_| trust.is_exact);
            file.bolt_commits.extend(commit.map(|commit| SalvagedCommit {
                revision,
                has_freed_root: !trust.is_exact,
                ..commit
            }));
        }

        let loose = all_leaves.into_iter().filter(|it| it.own_id && !read_leaves.contains(it.page));
        let loose = Vec::from_iter(loose);
        for leaf in &loose {
            progress.go_on()?;
            file.add_leaf(
                open_unreused_part(&pages, leaf),
                CompactionBounds::at_most(max_compaction),
                true,
            );
            file.close_range(None);
        }
        for root in recognise_roots(&pages, &loose) {
            let commit = SalvagedCommit::of_free_root(&pages, &root)?;
            file.bolt_commits.extend(
                commit.filter(|it| max_compaction.is_none() || Some(it.index) < newest_index),
            );
        }

        SectorDamageSign::excuse_chance_zeros(
            file.records.iter_mut().map(|record| &mut record.damage_sign),
        );
        file.apply_salvage_record();
        Ok(file)
    }

    pub fn records_of(&self, range: &GaplessRange) -> &[SalvagedRecord<'a>] {
        self.records.get(range.records.clone()).unwrap_or_default()
    }

    /// Adds the ranges of `tree`, without the leaves that are already in `read_leaves`. Returns its
    /// revision, if its end is intact.
    fn add_tree(
        &mut self,
        tree: &WalkedTree<'a>,
        compaction: CompactionBounds,
        read_leaves: &PageSet,
        progress: &dyn Progress,
    ) -> Result<Option<i64>, Error> {
        let (keys, walked) = (&tree.keys, &tree.keys.tree);
        if self.gapless_ranges.is_empty() {
            self.newest_tree_leaves.clone_from(&walked.leaves);
            let found = headless_puts(&self.pages, keys, progress)?.into_iter();
            self.puts_carved_from_broken_pages.extend(
                found.map(|it| SalvagedRecord::new(it.key, it.item.value, SectorDamageSign::Torn)),
            );
        }

        keys.inline.into_iter().for_each(|leaf| self.add_leaf(leaf, compaction, false));
        let mut gaps = walked.gaps.iter().peekable();
        for (index, page) in walked.leaves.iter().enumerate() {
            progress.go_on()?;
            while let Some(gap) = gaps.next_if(|gap| gap.at <= index) {
                self.close_range(self.start_of_gap(gap));
            }
            let is_new = read_leaves.insert(*page) || index + 1 == walked.leaves.len();
            if !is_new && self.open_range.is_none() {
                continue;
            }
            match self.pages.leaf(*page, keys.high_water_mark) {
                // It may be an older version of the leaf that belongs here.
                Some(leaf) if !leaf.own_id => {
                    self.close_range(None);
                    self.add_leaf(
                        leaf,
                        CompactionBounds::at_most(compaction.scheduled_revision_upper_bound),
                        true,
                    );
                    self.close_range(None);
                }
                Some(leaf) if is_new => self.add_leaf(leaf, compaction, true),
                leaf => {
                    self.close_range(leaf.and_then(|leaf| Some(revision(leaf.ends()?.0)?.revision)))
                }
            }
        }
        gaps.for_each(|gap| self.close_range(self.start_of_gap(gap)));
        let last = self
            .open_range
            .as_ref()
            .map(|range| self.records_of(range).last().map_or(1, |it| it.main));
        let last = last.map(|last| last.max(compaction.min_scheduled_revision));
        self.close_range(last.map(|last| start_of_revision(last.saturating_add(1))));
        Ok(last)
    }

    /// Returns the revision at which a lost page began, as the branch above it says. Returns `None`
    /// if the branch itself may be wrong, which is the case if the page is intact.
    fn start_of_gap(&self, gap: &Gap<'_>) -> Option<Revision> {
        let is_named = self.pages.header(gap.page).is_some_and(|it| it.id == gap.page.0);
        let is_sure = !is_named || matches!(gap.why, Why::NoNode | Why::Elements);
        let first = revision(gap.from)
            .filter(|it| it.revision.main < MAX_PLAUSIBLE && is_sure && gap.why != Why::Shallow)?;
        // Nothing would show damage in the last bytes of a branch.
        Some(Revision { sub: 0, ..first.revision })
    }

    /// Adds the records of `leaf` to the open range, and closes the range at each record that is
    /// damaged or out of order. `is_on_page` is false for an inline bucket.
    fn add_leaf(&mut self, leaf: Found<'a>, compaction: CompactionBounds, is_on_page: bool) {
        let file = self.pages.bytes();
        for piece in leaf.pieces() {
            let (Piece::Whole(item) | Piece::Cut(item)) = piece else {
                self.close_range(None);
                continue;
            };
            let next = self.open_range.as_ref().map(|range| range.revisions.end);
            let key = revision(item.key)
                .filter(|key| next <= Some(key.revision) && key.revision.main < MAX_PLAUSIBLE);
            let damage_sign = SectorDamageSign::of(file, item.value, is_on_page);
            let is_readable = piece == Piece::Whole(item)
                && (record(&item).is_some()
                    || (is_bump(&item) && damage_sign == SectorDamageSign::None));
            // A deletion has nothing but its key, so a damaged one says nothing.
            match key.filter(|key| {
                is_readable && (!key.tombstone || damage_sign == SectorDamageSign::None)
            }) {
                Some(key) => {
                    self.push_record(SalvagedRecord::new(key, item.value, damage_sign), compaction)
                }
                None => {
                    let follows = |revision: &Revision| {
                        next.is_some_and(|it| (revision.main - 1, revision.sub) == (it.main, 0))
                    };
                    self.close_range(key.map(|key| key.revision).filter(follows));
                }
            }
        }
        if !leaf.is_whole() {
            self.close_range(None);
        }
    }

    /// Returns the open range. If there is none, opens an empty one at `from`.
    pub(super) fn open_range_at(
        &mut self,
        from: Revision,
        compaction: CompactionBounds,
    ) -> &mut GaplessRange {
        let next = self.records.len();
        self.open_range.get_or_insert(GaplessRange {
            revisions: from..from,
            records: next..next,
            compaction,
        })
    }

    /// Appends `record` to the open range, or to a new one if none is open.
    pub(super) fn push_record(&mut self, record: SalvagedRecord<'a>, compaction: CompactionBounds) {
        let revision = record.revision();
        let range = self.open_range_at(revision, compaction);
        range.revisions.end = Revision { sub: revision.sub + 1, ..revision };
        range.records.end += 1;
        self.records.push(record);
    }

    /// Ends the open range before `next`, or else after its last record.
    pub(super) fn close_range(&mut self, next: Option<Revision>) {
        if let Some(mut range) = self.open_range.take() {
            range.revisions.end = next.into_iter().fold(range.revisions.end, Ord::max);
            self.gapless_ranges.push(range);
        }
    }
}

/// Opens a free leaf up to the first of its overflow pages that a later commit has reused.
fn open_unreused_part<'a>(pages: &Pages<'a>, leaf: &Candidate) -> Found<'a> {
    let is_reused = |overflow_index: &u32| {
        let id = leaf.page.0 + u64::from(*overflow_index);
        pages.header(PageId(id)).is_some_and(|it| it.id == id)
    };
    Candidate { pages: (1..leaf.pages).find(is_reused).unwrap_or(leaf.pages), ..*leaf }.open(pages)
}
