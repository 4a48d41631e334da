//! Lists what one file proves about its history, so that the files of several members can be joined.
//!
//! A *row* is a range of revisions in which the file has every record that no compaction removed: an intact part of a tree,
//! or of a leaf that no tree reaches.

use std::ops::Range;

use super::{
    Error, Survey,
    commits::{CompactionBounds, SalvagedCommit},
    flaw::SectorDamageSign,
    followed::Followed,
    headless::headless,
    record::{HIGHEST, is_bump, record, revision},
    root::recognised,
    standing::Standing,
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

/// The place before all changes of the transaction `main`.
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
    fn new(key: RecordKey, message: &'a [u8], flaw: SectorDamageSign) -> Self {
        let Revision { main, sub } = key.revision;
        Self {
            main,
            sub: sub as u32,
            tombstone: key.tombstone,
            damage_sign: flaw,
            encoded_key_value: message,
        }
    }

    pub fn revision(&self) -> Revision {
        Revision { main: self.main, sub: self.sub.into() }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct GaplessRange {
    pub revisions: Range<Revision>,
    records: Range<usize>,
    pub compaction: CompactionBounds,
}

/// All that can be read in a file.
#[derive(Debug)]
pub(crate) struct SalvagedContents<'a> {
    pub pages: Pages<'a>,
    pub records: Vec<SalvagedRecord<'a>>,
    /// Those of the newest tree come first.
    pub gapless_ranges: Vec<GaplessRange>,
    /// The leaves of the newest tree, in order.
    pub newest_tree_leaves: Vec<PageId>,
    /// The puts on pages without an element table. They prove nothing.
    pub puts_carved_from_broken_pages: Vec<SalvagedRecord<'a>>,
    /// The newest comes first.
    pub bolt_commits: Vec<SalvagedCommit>,
    /// Whether this is salvaged data that a restore has given a new raft log. The commits describe the old log.
    pub has_new_raft_log: bool,
    /// The row that is being read.
    open: Option<GaplessRange>,
}

impl<'a> SalvagedContents<'a> {
    /// Reads `bytes`, which may have any content.
    pub fn of(bytes: &'a [u8], progress: &dyn Progress) -> Result<Self, Error> {
        let Survey { pages, base, older, both_metas, .. } = Survey::read(bytes, progress)?;
        let (records, rows, leaves, fragments, commits) = Default::default();
        let mut file = Self {
            pages: pages.clone(),
            records,
            gapless_ranges: rows,
            newest_tree_leaves: leaves,
            puts_carved_from_broken_pages: fragments,
            bolt_commits: commits,
            has_new_raft_log: false,
            open: None,
        };
        let all = scan(&pages, &PageSet::new(pages.count()), progress)?;
        let read = PageSet::new(pages.count());
        let index =
            |tree: &Followed<'_>| SalvagedCommit::of(&tree.root, &tree.small).map(|it| it.index);
        // A restore numbers the entries anew.
        let newest = base.as_ref().and_then(index);
        let older = older.filter(|older| newest.is_none() || index(older) <= newest);
        let mut ceiling = None;
        for (tree, newer) in
            base.iter().map(|it| (it, None)).chain(older.iter().map(|it| (it, base.as_ref())))
        {
            let is_newest = both_metas && tree.root.tree.is_newest();
            let standing = if is_newest {
                Some(Standing::NEWEST)
            } else {
                Standing::of(&pages, tree, newer, &all)
            };
            // A branch with a wrong id may be an older one.
            let walked = &tree.keys.tree;
            let Some(standing) =
                standing.filter(|_| walked.misnamed.len() == walked.misnamed_leaves.len())
            else {
                continue;
            };
            let commit = SalvagedCommit::of(&tree.root, &tree.small);
            let mut marks = commit
                .as_ref()
                .map_or(CompactionBounds::at_most(ceiling), |commit| commit.compaction);
            marks.scheduled_revision_upper_bound.take_if(|_| !standing.is_exact);
            ceiling = if is_newest { marks.scheduled_revision_upper_bound } else { ceiling };
            if standing.has_start {
                file.begin(start_of_revision(2), marks);
            }
            let revision = file.tree(tree, marks, &read, progress)?.filter(|_| standing.is_exact);
            file.bolt_commits.extend(commit.map(|commit| SalvagedCommit {
                revision,
                has_freed_root: !standing.is_exact,
                ..commit
            }));
        }
        let loose = all.into_iter().filter(|it| it.own_id && !read.contains(it.page));
        let loose = Vec::from_iter(loose);
        for leaf in &loose {
            progress.go_on()?;
            file.leaf(not_reused(&pages, leaf), CompactionBounds::at_most(ceiling), true);
            file.close(None);
        }
        for root in recognised(&pages, &loose) {
            let commit = SalvagedCommit::of_free_root(&pages, &root)?;
            file.bolt_commits
                .extend(commit.filter(|it| ceiling.is_none() || Some(it.index) < newest));
        }
        SectorDamageSign::excuse(file.records.iter_mut().map(|record| &mut record.damage_sign));
        file.apply_salvage_record();
        Ok(file)
    }

    pub fn records_of(&self, row: &GaplessRange) -> &[SalvagedRecord<'a>] {
        self.records.get(row.records.clone()).unwrap_or_default()
    }

    /// Adds the rows of `tree`, without the leaves that were `read`. Returns its revision, if its end is intact.
    fn tree(
        &mut self,
        tree: &Followed<'a>,
        marks: CompactionBounds,
        read: &PageSet,
        progress: &dyn Progress,
    ) -> Result<Option<i64>, Error> {
        let (keys, walked) = (&tree.keys, &tree.keys.tree);
        if self.gapless_ranges.is_empty() {
            self.newest_tree_leaves.clone_from(&walked.leaves);
            let found = headless(&self.pages, keys, progress)?.into_iter();
            self.puts_carved_from_broken_pages.extend(
                found.map(|it| SalvagedRecord::new(it.key, it.item.value, SectorDamageSign::Torn)),
            );
        }
        keys.inline.into_iter().for_each(|leaf| self.leaf(leaf, marks, false));
        let mut gaps = walked.gaps.iter().peekable();
        for (at, page) in walked.leaves.iter().enumerate() {
            progress.go_on()?;
            while let Some(gap) = gaps.next_if(|gap| gap.at <= at) {
                self.close(self.start_of(gap));
            }
            let is_new = read.insert(*page) || at + 1 == walked.leaves.len();
            if !is_new && self.open.is_none() {
                continue;
            }
            match self.pages.leaf(*page, keys.high_water_mark) {
                // It may be an older version of the leaf that belongs here.
                Some(leaf) if !leaf.own_id => {
                    self.close(None);
                    self.leaf(
                        leaf,
                        CompactionBounds::at_most(marks.scheduled_revision_upper_bound),
                        true,
                    );
                    self.close(None);
                }
                Some(leaf) if is_new => self.leaf(leaf, marks, true),
                leaf => self.close(leaf.and_then(|leaf| Some(revision(leaf.ends()?.0)?.revision))),
            }
        }
        gaps.for_each(|gap| self.close(self.start_of(gap)));
        let last =
            self.open.as_ref().map(|row| self.records_of(row).last().map_or(1, |it| it.main));
        let last = last.map(|last| last.max(marks.min_scheduled_revision));
        self.close(last.map(|last| start_of_revision(last.saturating_add(1))));
        Ok(last)
    }

    /// The first record of a lost page, which the branch above it names. If the page is intact, the branch is not.
    fn start_of(&self, gap: &Gap<'_>) -> Option<Revision> {
        let is_named = self.pages.header(gap.page).is_some_and(|it| it.id == gap.page.0);
        let is_sure = !is_named || matches!(gap.why, Why::NoNode | Why::Elements);
        let first = revision(gap.from)
            .filter(|it| it.revision.main < HIGHEST && is_sure && gap.why != Why::Shallow)?;
        // Nothing would show damage in the last bytes of a branch.
        Some(Revision { sub: 0, ..first.revision })
    }

    fn leaf(&mut self, leaf: Found<'a>, marks: CompactionBounds, has_pages: bool) {
        let file = self.pages.bytes();
        for piece in leaf.pieces() {
            let (Piece::Whole(item) | Piece::Cut(item)) = piece else {
                self.close(None);
                continue;
            };
            let next = self.open.as_ref().map(|row| row.revisions.end);
            let key = revision(item.key)
                .filter(|key| next <= Some(key.revision) && key.revision.main < HIGHEST);
            let flaw = SectorDamageSign::of(file, item.value, has_pages);
            let is_readable = piece == Piece::Whole(item)
                && (record(&item).is_some() || (is_bump(&item) && flaw == SectorDamageSign::None));
            // A deletion has nothing but its key, so a damaged one says nothing.
            match key
                .filter(|key| is_readable && (!key.tombstone || flaw == SectorDamageSign::None))
            {
                Some(key) => self.push(SalvagedRecord::new(key, item.value, flaw), marks),
                None => {
                    let follows = |at: &Revision| {
                        next.is_some_and(|it| (at.main - 1, at.sub) == (it.main, 0))
                    };
                    self.close(key.map(|key| key.revision).filter(follows));
                }
            }
        }
        if !leaf.is_whole() {
            self.close(None);
        }
    }

    pub(super) fn begin(&mut self, from: Revision, marks: CompactionBounds) -> &mut GaplessRange {
        let next = self.records.len();
        self.open.get_or_insert(GaplessRange {
            revisions: from..from,
            records: next..next,
            compaction: marks,
        })
    }

    pub(super) fn push(&mut self, record: SalvagedRecord<'a>, marks: CompactionBounds) {
        let at = record.revision();
        let row = self.begin(at, marks);
        row.revisions.end = Revision { sub: at.sub + 1, ..at };
        row.records.end += 1;
        self.records.push(record);
    }

    /// Ends the open row before `next`, or else after its last record.
    pub(super) fn close(&mut self, next: Option<Revision>) {
        if let Some(mut row) = self.open.take() {
            row.revisions.end = next.into_iter().fold(row.revisions.end, Ord::max);
            self.gapless_ranges.push(row);
        }
    }
}

/// A free leaf up to the first of its overflow pages that a later commit has used.
fn not_reused<'a>(pages: &Pages<'a>, leaf: &Candidate) -> Found<'a> {
    let is_reused = |more: &u32| {
        let id = leaf.page.0 + u64::from(*more);
        pages.header(PageId(id)).is_some_and(|it| it.id == id)
    };
    Candidate { pages: (1..leaf.pages).find(is_reused).unwrap_or(leaf.pages), ..*leaf }.open(pages)
}
