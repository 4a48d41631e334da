//! What a root says about its commit: the raft index, the compaction, and the buckets other than `key`.

use std::collections::BTreeMap;

use super::{
    buckets::{SmallBucket, names},
    plan::compaction_mark,
    record::HIGHEST,
    report::BucketFrom,
    root::{Named, Root},
};
use crate::{
    base::collections::CollectTree,
    base::{progress::Interrupted, raw::Raw},
    formats::bolt::salvage::{Pages, Tree},
    keyspace::rewrite::Records,
    keyspace::schema::{bucket, meta},
};

/// How far some pages were compacted; 0 if they were not.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CompactionBounds {
    /// A compaction to this revision had finished.
    pub finished_revision: i64,
    /// One to this revision had begun.
    pub min_scheduled_revision: i64,
    /// None had gone further; `None` if that is unknown.
    pub scheduled_revision_upper_bound: Option<i64>,
}

impl CompactionBounds {
    pub(super) fn at_most(scheduled: Option<i64>) -> Self {
        Self {
            finished_revision: 0,
            min_scheduled_revision: 0,
            scheduled_revision_upper_bound: scheduled,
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

#[derive(Clone, Debug)]
pub(crate) struct SalvagedCommit {
    pub index: u64,
    /// From etcd 3.5 on.
    pub term: Option<u64>,
    /// `None` if the end of its tree is lost.
    pub revision: Option<i64>,
    pub compaction: CompactionBounds,
    pub non_key_buckets: BTreeMap<Vec<u8>, SalvagedBucket>,
    /// Whether its root is a free page, which may be from before a restore.
    pub has_freed_root: bool,
}

impl SalvagedCommit {
    /// Returns `None` if the bucket `meta` is damaged.
    pub(super) fn of(root: &Root<'_>, small: &BTreeMap<Vec<u8>, SmallBucket<'_>>) -> Option<Self> {
        let settings =
            small.get(bucket::META.as_bytes()).filter(|it| it.from == BucketFrom::Tree)?;
        let number = |name: &str| Raw::new(settings.records.get(name.as_bytes())?).u64_be(0);
        let mark = |name| compaction_mark(&settings.records, name).unwrap_or(0);
        let finished = mark(meta::FINISHED_COMPACT);
        let least = finished.max(mark(meta::SCHEDULED_COMPACT));
        let is_listed = |name: &&str| root.buckets.contains_key(name.as_bytes());
        let is_intact = root.is_whole() && bucket::ALL.iter().all(is_listed);
        let table = |(name, read): (&Vec<u8>, &SmallBucket<'_>)| {
            // A lost sector that has changed the end of an inline bucket has taken the next name too.
            let mut names = bucket::ALL.iter().skip_while(|it| it.as_bytes() != name).peekable();
            if !is_intact {
                names.peek()?;
            }
            let is_bounded = names.take(2).all(is_listed) && read.from != BucketFrom::Lost;
            let gaps = read.gaps.iter().map(|gap| (gap.from.to_vec(), gap.to.map(<[u8]>::to_vec)));
            let gaps = match is_bounded && !read.has_misfits {
                true => gaps.collect(),
                false => vec![(Vec::new(), None)],
            };
            Some((
                name.clone(),
                SalvagedBucket { records: read.records.clone(), lost_key_ranges: gaps },
            ))
        };
        Some(Self {
            index: number(meta::CONSISTENT_INDEX)
                .filter(|index| (1..HIGHEST.unsigned_abs()).contains(index) && least < HIGHEST)?,
            term: number(meta::TERM).filter(|term| *term > 0),
            revision: None,
            compaction: CompactionBounds {
                finished_revision: finished,
                min_scheduled_revision: least,
                scheduled_revision_upper_bound: Some(least),
            },
            non_key_buckets: small.iter().filter_map(table).collect_map(),
            has_freed_root: false,
        })
    }

    /// Only the inline buckets of a free root count: later commits may have used the pages of the others.
    pub(super) fn of_free_root<'a>(
        pages: &Pages<'a>,
        root: &Root<'a>,
    ) -> Result<Option<Self>, Interrupted> {
        let mut small = BTreeMap::new();
        for name in names(&root.buckets) {
            if matches!(root.buckets.get(&name), Some(Named::Inline(_))) {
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
