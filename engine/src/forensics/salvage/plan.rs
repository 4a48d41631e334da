//! Decides what to write and how far to trust it.

use std::collections::BTreeMap;

use super::{
    Error, Survey,
    adjacent::AdjacentPairs,
    buckets::assemble_buckets,
    followed::WalkedTree,
    headless::headless_puts,
    loose::LooseLeaves,
    proof::was_branch,
    record::{START, revision},
    report::{BucketFrom, BucketReport, LostPages, MisnamedPage, PageLosses, SourceFacts, Tree},
    sources::{Hidden, Sources, Trust},
    unfinished::has_no_later_commit,
    unknown::take_census,
};
use crate::{
    base::limits::Limits,
    base::progress::{Interrupted, Progress},
    formats::bolt::{
        PageId, TxId,
        salvage::{Candidate, Gap, Pages, Why, scan},
    },
    keyspace::rewrite::Records,
    keyspace::schema::{RecordKey, bucket, meta},
};

/// Describes what checksums say about sectors of zeros in a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Zeros {
    /// There are no checksums.
    #[default]
    Unknown,
    /// The checksums match, so zeros are data.
    Data,
    /// A checksum does not match, so even a single zero may be a hole.
    Holes,
}

/// The options of a salvage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// Whether to save records from free pages too, if no newer record of their key is known.
    pub include_freed: bool,
    /// Whether a WAL continues from the newest valid meta. If the other meta is lost, the WAL has
    /// any newer changes.
    pub log_follows: bool,
    /// How many entries that WAL has after those in the db. An unfinished commit may contain their
    /// changes.
    pub entries_after: u64,
    /// What checksums say about zeros in values.
    pub zeros: Zeros,
    /// Limits the lengths of the lists in the report.
    pub limits: Limits,
}

/// A plan says what to save from a file. The records stay in the file until they are written.
#[derive(Debug)]
pub struct Plan<'a> {
    pub(super) pages: Pages<'a>,
    pub(super) keys: Sources<'a>,
    /// Records of the other buckets.
    pub(super) small: BTreeMap<Vec<u8>, Records>,
    pub(super) buckets: Vec<BucketReport>,
    pub(super) source: SourceFacts,
    pub(super) losses: PageLosses,
    /// The number of pages that the main tree reaches.
    tree_pages: u64,
    /// Whether a history with holes keeps its own compaction mark.
    pub(super) keeps_history: bool,
}

impl<'a> Plan<'a> {
    /// Decides what to take from the trees of `survey`, and looks for leaves that fill their gaps.
    ///
    /// # Errors
    /// If the work was interrupted.
    pub fn new(
        mut survey: Survey<'a>,
        options: Options,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        if let Some(main_tree) = &mut survey.main_tree
            && !survey.has_both_metas
            && !options.log_follows
        {
            main_tree.root.tree = main_tree.root.tree.in_doubt();
        }

        let candidates = find_candidates(&mut survey, options, progress)?;
        let Survey { pages, mut main_tree, older, lost_root, .. } = survey;
        let reached = older.as_ref().map(|older| &older.reached);
        let loose = LooseLeaves::read(&pages, &candidates, reached, progress)?;
        let mut census =
            take_census(&pages, main_tree.as_ref(), older.as_ref(), &candidates, &lost_root);
        let losses = page_losses(&pages, main_tree.as_ref(), census.unknown(), &lost_root);
        let source = SourceFacts {
            page_size: pages.page_size(),
            sizing: pages.sizing(),
            metas: pages.metas().len(),
            tree: main_tree.as_ref().map_or(Tree::None, |main_tree| main_tree.root.tree),
            older_tree: older.as_ref().map(|older| older.root.tree),
        };

        // The part of a truncated file that remains can be a complete earlier database.
        let is_truncated =
            pages.metas().iter().any(|meta| meta.size_bytes() > pages.bytes().len() as u64);
        let all_explained = loose.is_explained
            && !is_truncated
            && main_tree
                .as_ref()
                .is_none_or(|main_tree| is_fully_found(&pages, main_tree, older.as_ref()));
        let is_last_commit = source.tree.is_newest()
            && main_tree
                .as_ref()
                .is_some_and(|main_tree| has_no_later_commit(&pages, main_tree, &candidates));

        let marks = MarkTrust::of(main_tree.as_ref(), older.as_ref());
        let own_buckets = main_tree
            .as_mut()
            .map(|main_tree| std::mem::take(&mut main_tree.small))
            .unwrap_or_default();
        let older_buckets = older.as_ref().map(|older| &older.small);
        let (small, buckets) = assemble_buckets(own_buckets, older_buckets, &loose.small);
        let mark = |name| compaction_mark(small.get(bucket::META.as_bytes())?, name);
        let (finished, scheduled_compaction) =
            (mark(meta::FINISHED_COMPACT), mark(meta::SCHEDULED_COMPACT));
        let trust = Trust {
            is_newest_commit: source.tree.is_newest(),
            has_meta_page: matches!(source.tree, Tree::OfMeta { .. }),
            finished_compaction: finished.or(scheduled_compaction.map(|_| -1)),
            scheduled_compaction: finished.max(scheduled_compaction).unwrap_or(-1),
            are_marks_certain: source.tree.is_newest() && marks.is_whole,
            marks_agree: marks.agree,
            hidden: Hidden::Anything,
            include_freed: options.include_freed,
            zeros: options.zeros,
            max_listed: options.limits.max_findings,
            committed_to: committed_to(&pages, source.tree, older.as_ref()),
            max_unfinished: is_last_commit.then_some(options.entries_after),
        };

        let adjacent = AdjacentPairs::of(&pages, older.as_ref(), main_tree.as_ref());
        let tree_pages = main_tree.as_ref().map_or(0, |main_tree| main_tree.reached.len());
        let tree = main_tree.map(|main_tree| main_tree.keys);
        let headless =
            tree.as_ref().map_or(Ok(Vec::new()), |it| headless_puts(&pages, it, progress))?;
        let mut keys = Sources::new(pages.clone(), tree, loose.leaves, headless, adjacent, trust);

        // A lost page that was a branch cannot hide records.
        for gap in &keys.tree.tree.gaps {
            progress.go_on()?;
            if was_branch(&keys, gap, older.as_ref().map(|older| &older.keys)) {
                census.explain(gap.page);
            }
        }
        if all_explained {
            keys.trust.hidden = census.hidden(&keys, &losses.lost);
        }
        Ok(Self { pages, keys, small, buckets, source, losses, tree_pages, keeps_history: false })
    }

    /// Adapts the plan for a db that no server starts on: all saved revisions stay readable, even
    /// if others are missing.
    pub(crate) fn keeping_all_revisions_readable(self) -> Self {
        Self { keeps_history: true, ..self }
    }

    /// Estimates the output size in bytes from the pages that contain the records. The output is
    /// smaller if these pages have free space or contain copies of the same records.
    pub fn size_bytes(&self) -> u64 {
        // The output always has metas, a freelist and a root.
        let pages = (self.tree_pages + self.keys.loose_pages()).saturating_add(4);
        pages.saturating_mul(self.pages.page_size() as u64)
    }

    /// Returns the transaction id for the new file: that of the source, if a meta has it.
    pub fn txid(&self) -> TxId {
        TxId(self.pages.metas().first().map_or(2, |meta| meta.txid.0.clamp(1, u64::MAX - 1)))
    }
}

/// Finds leaves that may contain records that the tree lacks. An intact newest tree lacks none.
fn find_candidates(
    survey: &mut Survey<'_>,
    options: Options,
    progress: &dyn Progress,
) -> Result<Vec<Candidate>, Interrupted> {
    let Some(main_tree) = &survey.main_tree else { return Ok(std::mem::take(&mut survey.leaves)) };
    if main_tree.is_whole() && main_tree.root.tree.is_newest() && !options.include_freed {
        return Ok(Vec::new());
    }
    scan(&survey.pages, &main_tree.reached_for_keys, progress)
}

/// Returns whether everything that `main_tree` refers to was found: no page after the end of the
/// file, no damaged leaf that had more elements. If no meta refers to the root, only an older tree
/// proves that any of it was committed.
fn is_fully_found(
    pages: &Pages<'_>,
    main_tree: &WalkedTree<'_>,
    older: Option<&WalkedTree<'_>>,
) -> bool {
    main_tree.root.high_water_mark <= pages.count()
        && main_tree.keys.tree.misnamed.is_empty()
        // A page with other keys can be an older version of the one that belongs there, whose write
        // was lost.
        && !main_tree.keys.tree.gaps.iter().any(|it| matches!(it.why, Why::Elements | Why::OtherKeys))
        && (older.is_some() || !matches!(main_tree.root.tree, Tree::Recognised { .. }))
}

/// Returns the last record of the tree that is known to be committed, or `None` if all are.
///
/// A root that no meta refers to may never have been committed. Only the records that it shares
/// with the previous tree certainly were.
fn committed_to(
    pages: &Pages<'_>,
    tree: Tree,
    older: Option<&WalkedTree<'_>>,
) -> Option<RecordKey> {
    let older = older.filter(|_| matches!(tree, Tree::Recognised { .. }))?;
    Some(older.keys.end(pages).unwrap_or(START))
}

/// Returns the revision of the compaction mark `name` in the `records` of the bucket `meta`.
pub(super) fn compaction_mark(records: &Records, name: &str) -> Option<i64> {
    Some(revision(records.get(name.as_bytes())?)?.revision.main)
}

/// How far the compaction marks of the main tree can be trusted.
struct MarkTrust {
    /// Whether the tree has the complete bucket `meta`.
    is_whole: bool,
    /// Whether the older tree also has the complete bucket, with the same compaction revision.
    agree: bool,
}

impl MarkTrust {
    fn of(main_tree: Option<&WalkedTree<'_>>, older: Option<&WalkedTree<'_>>) -> Self {
        let bucket = |tree: Option<&WalkedTree<'_>>| {
            let bucket = tree?.small.get(bucket::META.as_bytes())?;
            let mark = bucket.records.get(meta::FINISHED_COMPACT.as_bytes()).cloned();
            Some((bucket.from == BucketFrom::Tree, mark))
        };
        let (own_marks, older) = (bucket(main_tree), bucket(older));
        let mark = own_marks.as_ref().and_then(|(_, mark)| mark.clone());
        Self {
            is_whole: own_marks.is_some_and(|(is_whole, _)| is_whole),
            agree: older == Some((true, mark)),
        }
    }
}

/// Collects the pages that a tree refers to but that cannot be read. `unknown` is the number of
/// pages whose use is unknown.
fn page_losses(
    pages: &Pages<'_>,
    main_tree: Option<&WalkedTree<'_>>,
    unknown: u64,
    lost_root: &[Gap<'_>],
) -> PageLosses {
    let lost = |gap: &Gap<'_>, bucket: &str| LostPages {
        first: gap.page,
        count: 1,
        bucket: bucket.to_owned(),
        why: gap.why.as_str(),
    };
    let mut losses = PageLosses {
        lost: lost_root.iter().map(|gap| lost(gap, "")).collect(),
        misnamed: Vec::new(),
        unknown,
    };
    if let Some(main_tree) = main_tree {
        for (name, bucket) in &main_tree.small {
            let name = String::from_utf8_lossy(name);
            losses.lost.extend(bucket.gaps.iter().map(|gap| lost(gap, &name)));
        }
        losses.lost.extend(main_tree.root.gaps.iter().map(|gap| lost(gap, "")));
        losses.lost.extend(main_tree.keys.tree.gaps.iter().map(|gap| lost(gap, bucket::KEY)));
        if let Some(count @ 1..) = main_tree.root.high_water_mark.checked_sub(pages.count()) {
            let (first, why) = (PageId(pages.count()), "the file ends before them");
            losses.lost.push(LostPages { first, count, bucket: String::new(), why });
        }
        let misnamed = main_tree.root.misnamed.iter().chain(&main_tree.keys.tree.misnamed);
        losses
            .misnamed
            .extend(misnamed.map(|(page, names)| MisnamedPage { page: *page, names: *names }));
    }

    losses.lost.sort_by_key(|lost| (lost.first, lost.count));
    losses.lost.dedup();
    losses.misnamed.sort_unstable();
    losses
}
