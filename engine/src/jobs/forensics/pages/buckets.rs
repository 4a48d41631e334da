//! Lists the buckets of a file with their pages.

use std::path::Path;

use serde::{Serialize, Serializer};

use super::map::{FilePages, WithinBucket, mapped};
use crate::{
    base::progress::Progress,
    error::Error,
    formats::bolt::{
        PageId,
        map::{BucketPages, PageMap},
    },
    input::member::Options,
    jobs::{Answered, KeyName},
};

/// The buckets of a file.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Buckets {
    /// All buckets, first the top-level ones in name order, then nested ones.
    pub buckets: Vec<Bucket>,
    /// Totals of the file's pages.
    #[serde(skip)]
    pub file: FilePages,
}

/// A bucket and its pages, without those of nested buckets.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Bucket {
    /// The bucket's name. JSON has `nameBase64`, and also `name` if it is UTF-8.
    #[serde(flatten, serialize_with = "name")]
    pub name: KeyName,
    /// Nesting level; 1 for a top-level bucket.
    pub level: u64,
    /// Names of the parent buckets. Of a long path, only the last names are kept, so there may be fewer than `level` −
    /// 1.
    #[serde(rename = "withinBase64", serialize_with = "base64")]
    pub within: Vec<KeyName>,
    /// Root page; `None` for an inline bucket.
    pub root: Option<PageId>,
    /// bbolt's sequence number, which etcd leaves at 0.
    pub sequence: u64,
    /// Depth of the tree; 0 for an inline bucket.
    pub depth: u64,
    /// Number of elements, including nested buckets.
    pub elements: u64,
    /// Number of nested buckets.
    pub buckets: u64,
    /// Number of branch pages, without overflow pages.
    pub branch_pages: u64,
    /// Number of overflow pages of branches.
    pub branch_overflow: u64,
    /// Bytes of all these branch and overflow pages.
    pub branch_bytes: u64,
    /// Bytes in use of `branch_bytes`.
    pub branch_bytes_used: u64,
    /// Number of leaf pages, without overflow pages.
    pub leaf_pages: u64,
    /// Number of overflow pages of leaves.
    pub leaf_overflow: u64,
    /// Bytes of all these leaf and overflow pages.
    pub leaf_bytes: u64,
    /// Bytes in use of `leaf_bytes`.
    pub leaf_bytes_used: u64,
    /// Number of pages that cannot be read completely.
    pub damaged_pages: u64,
}

fn name<S: Serializer>(name: &KeyName, serializer: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    #[serde(rename_all = "camelCase")]
    struct Name<'n> {
        #[serde(skip_serializing_if = "Option::is_none")]
        name: Option<&'n str>,
        name_base64: String,
    }
    Name { name: name.text(), name_base64: name.base64() }.serialize(serializer)
}

fn base64<S: Serializer>(names: &[KeyName], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(names.iter().map(KeyName::base64))
}

/// Lists the buckets of the file at `path`.
///
/// # Errors
/// If the file cannot be read or is not a bbolt file.
pub fn buckets(
    path: &Path,
    reading: &Options,
    progress: &dyn Progress,
) -> Result<Answered<Buckets>, Error> {
    mapped(path, &reading.without_hash_check(), false, progress, |db, map| {
        // The first one is the root bucket, which has no name and contains the top-level buckets.
        let named = map.buckets().iter().enumerate().skip(1);
        let buckets = named.map(|(number, of)| Bucket::new(map, number, of, db.page_size()));
        Ok(Buckets { buckets: buckets.collect(), file: FilePages::new(db, map) })
    })
}

impl Bucket {
    /// Returns the path of the bucket.
    pub fn path(&self) -> WithinBucket {
        let names = self.within.iter().chain([&self.name]).cloned();
        WithinBucket::path(names.collect(), self.level)
    }

    /// Returns the number of readable pages, including overflow pages.
    pub fn pages(&self) -> u64 {
        self.branch_pages + self.branch_overflow + self.leaf_pages + self.leaf_overflow
    }

    fn new(map: &PageMap, number: usize, of: &BucketPages, page_size: u64) -> Self {
        let mut within: Vec<KeyName> = map.path(number).into_iter().map(KeyName::from).collect();
        within.pop();
        Self {
            name: KeyName(of.name.clone()),
            level: of.level,
            within,
            root: of.root,
            sequence: of.sequence,
            depth: of.depth,
            elements: of.elements,
            buckets: of.buckets,
            branch_pages: of.branch_pages,
            branch_overflow: of.branch_overflow,
            branch_bytes: (of.branch_pages + of.branch_overflow) * page_size,
            branch_bytes_used: of.branch_used,
            leaf_pages: of.leaf_pages,
            leaf_overflow: of.leaf_overflow,
            leaf_bytes: (of.leaf_pages + of.leaf_overflow) * page_size,
            leaf_bytes_used: of.leaf_used,
            damaged_pages: of.damaged_pages,
        }
    }
}
