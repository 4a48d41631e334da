//! Collects the buckets other than `key` from the tree, the older tree, and leaves that no tree
//! reaches.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    report::{BucketFrom, BucketReport},
    root::{ListedBucket, Root},
    small::fits_bucket,
};
use crate::{
    base::progress::Interrupted,
    formats::bolt::{
        PageId,
        salvage::{Found, Gap, Pages, Piece, Tree},
    },
    keyspace::{rewrite::Records, schema::bucket},
};

/// A bucket other than `key`, as far as it can be read from a tree.
#[derive(Clone, Debug, Default)]
pub(super) struct SmallBucket<'a> {
    pub(super) records: Records,
    pub(super) from: BucketFrom,
    pub(super) gaps: Vec<Gap<'a>>,
    /// Whether a leaf has a damaged record.
    pub(super) has_damaged_records: bool,
}

/// Returns the names of all buckets other than `key`: etcd's own, and those in `listed`, which a
/// root lists.
pub(super) fn small_bucket_names(
    listed: &BTreeMap<Vec<u8>, ListedBucket<'_>>,
) -> BTreeSet<Vec<u8>> {
    let known = bucket::always_present().map(|name| name.as_bytes().to_vec());
    let mut names: BTreeSet<_> = known.chain(listed.keys().cloned()).collect();
    names.remove(bucket::KEY.as_bytes());
    names
}

impl<'a> SmallBucket<'a> {
    /// Reads the bucket `name` below `root`, using `follow` to walk its tree.
    pub(super) fn read(
        pages: &Pages<'a>,
        root: &Root<'a>,
        name: &[u8],
        follow: &dyn Fn(PageId) -> Result<Tree<'a>, Interrupted>,
    ) -> Result<Self, Interrupted> {
        let mut bucket = Self::default();
        let leaves: Vec<Found<'a>> = match root.buckets.get(name) {
            Some(ListedBucket::Inline(leaf)) => vec![*leaf],
            Some(ListedBucket::Tree(page)) => {
                let tree = follow(*page)?;
                bucket.gaps = tree.gaps;
                let leaf = |page| pages.leaf(page, root.high_water_mark);
                tree.leaves.into_iter().filter_map(leaf).collect()
            }
            Some(ListedBucket::Damaged) => return Ok(bucket),
            None => {
                // An intact root that does not list the bucket proves that there was none.
                bucket.from = if root.is_whole() { BucketFrom::Tree } else { BucketFrom::Lost };
                return Ok(bucket);
            }
        };

        for piece in leaves.into_iter().flat_map(Found::pieces) {
            match piece {
                Piece::Whole(item) if fits_bucket(name, &item) => {
                    bucket.records.insert(item.key.to_vec(), item.value.to_vec());
                }
                _ => bucket.has_damaged_records = true,
            }
        }
        let is_whole = bucket.gaps.is_empty() && !bucket.has_damaged_records;
        bucket.from = if is_whole { BucketFrom::Tree } else { BucketFrom::PartOfTree };
        Ok(bucket)
    }

    /// Adds the records that are missing here but present in `older`, which is the same bucket in
    /// the older tree, or in `loose` leaves.
    fn fill_gaps(self, older: Option<&Self>, loose: Option<&Records>) -> (Records, BucketFrom) {
        let Self { mut records, from, .. } = self;
        if from == BucketFrom::Tree {
            return (records, from);
        }
        if let Some(older) = older.filter(|older| older.from == BucketFrom::Tree) {
            // If both have a record, the one from the newer tree wins.
            return (
                older.records.clone().into_iter().chain(records).collect::<BTreeMap<_, _>>(),
                BucketFrom::OlderTree,
            );
        }

        let Some(loose) = loose else { return (records, from) };
        let from = match records.is_empty() {
            true => BucketFrom::Content,
            false => BucketFrom::TreeAndContent,
        };
        for (key, value) in loose {
            records.entry(key.clone()).or_insert_with(|| value.clone());
        }
        (records, from)
    }
}

/// Assembles all buckets other than `key`, in name order, and a report about each. Starts with
/// `own`, the buckets from the tree, and fills their gaps from the `older` tree and `loose` leaves.
pub(super) fn assemble_buckets(
    mut own: BTreeMap<Vec<u8>, SmallBucket<'_>>,
    older: Option<&BTreeMap<Vec<u8>, SmallBucket<'_>>>,
    loose: &BTreeMap<&'static str, Records>,
) -> (BTreeMap<Vec<u8>, Records>, Vec<BucketReport>) {
    for name in small_bucket_names(&BTreeMap::new()) {
        own.entry(name).or_default();
    }

    let mut buckets = BTreeMap::new();
    let mut reports = Vec::new();
    for (raw_name, bucket) in own {
        let name = String::from_utf8_lossy(&raw_name).into_owned();
        let older = older.and_then(|older| older.get(&raw_name));
        let (records, from) = bucket.fill_gaps(older, loose.get(name.as_str()));
        reports.push(BucketReport { name, from, records: records.len() as u64 });
        buckets.insert(raw_name, records);
    }
    (buckets, reports)
}
