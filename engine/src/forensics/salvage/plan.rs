//! Decides what to write and how far to trust it.

use std::collections::BTreeMap;

use super::{
    Error, Survey,
    adjacent::Adjacent,
    buckets::assemble,
    followed::Followed,
    headless::headless,
    loose::Loose,
    proof::was_branch,
    record::{START, revision},
    report::{BucketFrom, BucketReport, LostPages, MisnamedPage, PageLosses, SourceFacts, Tree},
    sources::{Hidden, Sources, Trust},
    unfinished::has_no_trace,
    unknown::census,
};
use crate::{
    base::collections::StableSort,
    base::limits::Limits,
    base::progress::{Interrupted, Progress},
    formats::bolt::{
        PageId, TxId,
        salvage::{Candidate, Gap, Pages, Why, scan},
    },
    keyspace::rewrite::Records,
    keyspace::schema::{RecordKey, bucket, meta},
};

/// What checksums say about sectors of zeros in a file.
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

/// Options of a salvage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// Whether to save records from free pages too, if no newer record of their key is known.
    pub include_freed: bool,
    /// Whether a WAL continues from the newest valid meta. If the other meta is lost, the WAL has any newer changes.
    pub log_follows: bool,
    /// How many entries that WAL has after those in the db. An unfinished commit may contain their changes.
    pub entries_after: u64,
    /// What checksums say about zeros in values.
    pub zeros: Zeros,
    /// Limits the lengths of the lists in the report.
    pub limits: Limits,
}

/// What to save from a file. The records stay in the file until they are written.
#[derive(Debug)]
pub struct Plan<'a> {
    pub(super) pages: Pages<'a>,
    pub(super) keys: Sources<'a>,
    /// Records of the other buckets.
    pub(super) small: BTreeMap<Vec<u8>, Records>,
    pub(super) buckets: Vec<BucketReport>,
    pub(super) source: SourceFacts,
    pub(super) losses: PageLosses,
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
        if let Some(base) = &mut survey.base
            && !survey.both_metas
            && !options.log_follows
        {
            base.root.tree = base.root.tree.in_doubt();
        }
        let candidates = candidates(&mut survey, options, progress)?;
        let Survey { pages, mut base, older, lost_root, .. } = survey;
        let reached = older.as_ref().map(|older| &older.reached);
        let loose = Loose::read(&pages, &candidates, reached, progress)?;
        let mut census = census(&pages, base.as_ref(), older.as_ref(), &candidates, &lost_root);
        let losses = page_losses(&pages, base.as_ref(), census.unknown(), &lost_root);
        let source = SourceFacts {
            page_size: pages.page_size(),
            sizing: pages.sizing(),
            metas: pages.metas().len(),
            tree: base.as_ref().map_or(Tree::None, |base| base.root.tree),
            older_tree: older.as_ref().map(|older| older.root.tree),
        };
        // The part of a truncated file that remains can be a complete earlier database.
        let is_truncated =
            pages.metas().iter().any(|meta| meta.size_bytes() > pages.bytes().len() as u64);
        let all_explained = loose.explained
            && !is_truncated
            && base.as_ref().is_none_or(|base| is_explained(&pages, base, older.as_ref()));
        let is_last_commit = source.tree.is_newest()
            && base.as_ref().is_some_and(|base| has_no_trace(&pages, base, &candidates));
        let marks = Marks::of(base.as_ref(), older.as_ref());
        let own = base.as_mut().map(|base| std::mem::take(&mut base.small)).unwrap_or_default();
        let in_older = older.as_ref().map(|older| &older.small);
        let (small, buckets) = assemble(own, in_older, &loose.small);
        let mark = |name| compaction_mark(small.get(bucket::META.as_bytes())?, name);
        let (finished, scheduled) = (mark(meta::FINISHED_COMPACT), mark(meta::SCHEDULED_COMPACT));
        let trust = Trust {
            confirmed: source.tree.is_newest(),
            of_meta: matches!(source.tree, Tree::OfMeta { .. }),
            mark: finished.or(scheduled.map(|_| -1)),
            scheduled: finished.max(scheduled).unwrap_or(-1),
            mark_certain: source.tree.is_newest() && marks.whole,
            marks_agree: marks.agree,
            hidden: Hidden::Anything,
            include_freed: options.include_freed,
            zeros: options.zeros,
            most_told: options.limits.max_findings,
            committed_to: committed_to(&pages, source.tree, older.as_ref()),
            most_unfinished: is_last_commit.then_some(options.entries_after),
        };
        let adjacent = Adjacent::of(&pages, older.as_ref(), base.as_ref());
        let tree_pages = base.as_ref().map_or(0, |base| base.reached.len());
        let tree = base.map(|base| base.keys);
        let remains = tree.as_ref().map_or(Ok(Vec::new()), |it| headless(&pages, it, progress))?;
        let mut keys = Sources::new(pages.clone(), tree, loose.leaves, remains, adjacent, trust);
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

    /// The same plan for a db that no server starts on: all saved revisions stay readable, even if others are missing.
    pub(crate) fn keeping_all_revisions_readable(self) -> Self {
        Self { keeps_history: true, ..self }
    }

    /// Estimates the output size in bytes from the pages that contain the records. The output is smaller if these
    /// pages have free space or contain copies of the same records.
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
fn candidates(
    survey: &mut Survey<'_>,
    options: Options,
    progress: &dyn Progress,
) -> Result<Vec<Candidate>, Interrupted> {
    let Some(base) = &survey.base else { return Ok(std::mem::take(&mut survey.leaves)) };
    if base.is_whole() && base.root.tree.is_newest() && !options.include_freed {
        return Ok(Vec::new());
    }
    scan(&survey.pages, &base.reached_for_keys, progress)
}

/// Returns whether everything that `base` refers to was found: no page after the end of the file, no damaged leaf
/// that had more elements. If no meta refers to the root, only an older tree proves that any of it was committed.
fn is_explained(pages: &Pages<'_>, base: &Followed<'_>, older: Option<&Followed<'_>>) -> bool {
    base.root.high_water_mark <= pages.count()
        && base.keys.tree.misnamed.is_empty()
        // A page with other keys can be an older version of the one that belongs there, whose write was lost.
        && !base.keys.tree.gaps.iter().any(|gap| matches!(gap.why, Why::Elements | Why::OtherKeys))
        && (older.is_some() || !matches!(base.root.tree, Tree::Recognised { .. }))
}

/// Returns the last record of the tree that is known to be committed, or `None` if all are.
///
/// A root that no meta refers to may never have been committed. Only the records that it shares with the previous
/// tree certainly were.
fn committed_to(pages: &Pages<'_>, tree: Tree, older: Option<&Followed<'_>>) -> Option<RecordKey> {
    let older = older.filter(|_| matches!(tree, Tree::Recognised { .. }))?;
    Some(older.keys.end(pages).unwrap_or(START))
}

/// Returns the revision of the compaction mark `name` in the `records` of the bucket `meta`.
pub(super) fn compaction_mark(records: &Records, name: &str) -> Option<i64> {
    Some(revision(records.get(name.as_bytes())?)?.revision.main)
}

/// What the trees say about the last compaction.
struct Marks {
    /// Whether the tree has the complete bucket `meta`.
    whole: bool,
    /// Whether the older tree also has the complete bucket, with the same compaction revision.
    agree: bool,
}

impl Marks {
    fn of(base: Option<&Followed<'_>>, older: Option<&Followed<'_>>) -> Self {
        let bucket = |tree: Option<&Followed<'_>>| {
            let bucket = tree?.small.get(bucket::META.as_bytes())?;
            let mark = bucket.records.get(meta::FINISHED_COMPACT.as_bytes()).cloned();
            Some((bucket.from == BucketFrom::Tree, mark))
        };
        let (own, older) = (bucket(base), bucket(older));
        let mark = own.as_ref().and_then(|(_, mark)| mark.clone());
        Self { whole: own.is_some_and(|(whole, _)| whole), agree: older == Some((true, mark)) }
    }
}

/// Collects the pages that a tree refers to but that cannot be read.
fn page_losses(
    pages: &Pages<'_>,
    base: Option<&Followed<'_>>,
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
    if let Some(base) = base {
        for (name, bucket) in &base.small {
            let name = String::from_utf8_lossy(name);
            losses.lost.extend(bucket.gaps.iter().map(|gap| lost(gap, &name)));
        }
        losses.lost.extend(base.root.gaps.iter().map(|gap| lost(gap, "")));
        losses.lost.extend(base.keys.tree.gaps.iter().map(|gap| lost(gap, bucket::KEY)));
        if let Some(count @ 1..) = base.root.high_water_mark.checked_sub(pages.count()) {
            let (first, why) = (PageId(pages.count()), "the file ends before them");
            losses.lost.push(LostPages { first, count, bucket: String::new(), why });
        }
        let misnamed = base.root.misnamed.iter().chain(&base.keys.tree.misnamed);
        losses
            .misnamed
            .extend(misnamed.map(|(page, names)| MisnamedPage { page: *page, names: *names }));
    }
    losses.lost.stable_sort_by_key(|lost| (lost.first, lost.count));
    losses.lost.dedup();
    losses.misnamed.sort_unstable();
    losses
}
