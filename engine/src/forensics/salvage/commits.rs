//! What a root says about its commit: the raft index, the compaction, and the buckets other than
//! `key`.

use std::collections::BTreeMap;

use super::{
    buckets::{SmallBucket, small_bucket_names},
    plan::compaction_mark,
    record::MAX_PLAUSIBLE,
    report::BucketFrom,
    root::{ListedBucket, Root},
};
use crate::{
    base::{progress::Interrupted, raw::Raw},
    formats::bolt::salvage::{Pages, Tree},
    keyspace::rewrite::Records,
    keyspace::schema::{bucket, meta},
};

/// What is known about how far some pages were compacted. A revision is 0 if there was no
/// compaction.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CompactionBounds {
    /// A compaction to this revision had finished.
    pub finished_revision: i64,
    /// A compaction to this revision had begun.
    pub min_scheduled_revision: i64,
    /// No compaction had gone beyond this revision; `None` if that is unknown.
    pub scheduled_revision_upper_bound: Option<i64>,
}

impl CompactionBounds {
    /// Returns the bounds of pages for which only an upper limit may be known.
    pub(super) fn at_most(scheduled_compaction: Option<i64>) -> Self {
        Self {
            finished_revision: 0,
            min_scheduled_revision: 0,
            scheduled_revision_upper_bound: scheduled_compaction,
        }
    }
}

/// A bucket other than `key`, as far as it can be read.
#[derive(Clone, Debug, Default)]
pub(crate) struct SalvagedBucket {
    pub records: Records,
    /// The ranges of keys that it may lack, each with its exclusive end if it has one.
    pub lost_key_ranges: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

/// A bbolt commit, as its root describes it.
#[derive(Clone, Debug)]
pub(crate) struct SalvagedCommit {
    /// The consistent index.
    pub index: u64,
    /// The raft term, which etcd stores from 3.5 on.
    pub term: Option<u64>,
    /// The revision of the store; `None` if the end of its tree is lost.
    pub revision: Option<i64>,
    pub compaction: CompactionBounds,
    pub non_key_buckets: BTreeMap<Vec<u8>, SalvagedBucket>,
    /// Whether its root is a free page, which may be from before a restore.
    pub has_freed_root: bool,
}

impl SalvagedCommit {
    /// Describes the commit of `root`, whose buckets other than `key` are `small`. Returns `None`
    /// if the bucket `meta` is damaged or has no plausible consistent index.
    pub(super) fn of(root: &Root<'_>, small: &BTreeMap<Vec<u8>, SmallBucket<'_>>) -> Option<Self> {
        let settings =
            small.get(bucket::META.as_bytes()).filter(|it| it.from == BucketFrom::Tree)?;
        let number = |name: &str| Raw::new(settings.records.get(name.as_bytes())?).u64_be(0);
        let mark = |name| compaction_mark(&settings.records, name).unwrap_or(0);
        let finished = mark(meta::FINISHED_COMPACT);
        let min_scheduled = finished.max(mark(meta::SCHEDULED_COMPACT));

        let is_listed = |name: &str| root.buckets.contains_key(name.as_bytes());
        let is_intact = root.is_whole() && bucket::always_present().all(is_listed);
        let salvage_bucket = |(name, small_bucket): (&Vec<u8>, &SmallBucket<'_>)| {
            // A lost sector that has changed the end of an inline bucket has taken the next name
            // too.
            let mut names =
                bucket::always_present().skip_while(|it| it.as_bytes() != name).peekable();
            if !is_intact {
                names.peek()?;
            }
            let is_bounded = names.take(2).all(is_listed) && small_bucket.from != BucketFrom::Lost;
            let gaps =
                small_bucket.gaps.iter().map(|gap| (gap.from.to_vec(), gap.to.map(<[u8]>::to_vec)));
            let gaps = match is_bounded && !small_bucket.has_damaged_records {
                true => gaps.collect(),
                false => vec![(Vec::new(), None)],
            };
            Some((
                name.clone(),
                SalvagedBucket { records: small_bucket.records.clone(), lost_key_ranges: gaps },
            ))
        };

        Some(Self {
            index: number(meta::CONSISTENT_INDEX).filter(|index| {
                (1..MAX_PLAUSIBLE.unsigned_abs()).contains(index) && min_scheduled < MAX_PLAUSIBLE
            })?,
            term: number(meta::TERM).filter(|term| *term > 0),
            revision: None,
            compaction: CompactionBounds {
                finished_revision: finished,
                min_scheduled_revision: min_scheduled,
                scheduled_revision_upper_bound: Some(min_scheduled),
            },
            non_key_buckets: small.iter().filter_map(salvage_bucket).collect(),
            has_freed_root: false,
        })
    }

    /// Like [`SalvagedCommit::of`], for a root on a free page. Only its inline buckets count,
    /// because later commits may have used the pages of the others.
    pub(super) fn of_free_root<'a>(
        pages: &Pages<'a>,
        root: &Root<'a>,
    ) -> Result<Option<Self>, Interrupted> {
        let mut small = BTreeMap::new();
        for name in small_bucket_names(&root.buckets) {
            if matches!(root.buckets.get(&name), Some(ListedBucket::Inline(_))) {
                let read = SmallBucket::read(pages, root, &name, &|_| Ok(Tree::default()))?;
                small.insert(name, read);
            }
        }
        Ok(Self::of(root, &small).map(|commit| Self { has_freed_root: true, ..commit }))
    }

    pub fn non_key_bucket(&self, name: &str) -> Option<&SalvagedBucket> {
        self.non_key_buckets.get(name.as_bytes())
    }
}
