//! Lists the buckets of a file with their pages.

use std::path::Path;

use serde::{Serialize, Serializer};

use super::map::{FilePages, WithinBucket, with_page_map};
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
    #[serde(flatten, serialize_with = "serialize_name")]
    pub name: KeyName,
    /// Nesting level; 1 for a top-level bucket.
    pub level: u64,
    /// Names of the parent buckets. Of a long path, only the last names are kept, so there may be
    /// fewer than `level` − 1.
    #[serde(rename = "withinBase64", serialize_with = "names_as_base64")]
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

fn serialize_name<S: Serializer>(name: &KeyName, serializer: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    #[serde(rename_all = "camelCase")]
    struct Name<'n> {
        #[serde(skip_serializing_if = "Option::is_none")]
        name: Option<&'n str>,
        name_base64: String,
    }
    Name { name: name.text(), name_base64: name.base64() }.serialize(serializer)
}

fn names_as_base64<S: Serializer>(names: &[KeyName], serializer: S) -> Result<S::Ok, S::Error> {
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
    with_page_map(path, &reading.without_hash_check(), false, progress, |db, map| {
        // The first one is the root bucket, which has no name and contains the top-level buckets.
        let named = map.buckets().iter().enumerate().skip(1);
        let buckets = named.map(|(number, pages)| Bucket::new(map, number, pages, db.page_size()));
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

    /// Describes the bucket with the given `number` in `map`, whose statistics are `pages`.
    fn new(map: &PageMap, number: usize, pages: &BucketPages, page_size: u64) -> Self {
        let mut within: Vec<KeyName> = map.path(number).into_iter().map(KeyName::from).collect();
        within.pop();
        Self {
            name: KeyName(pages.name.clone()),
            level: pages.level,
            within,
            root: pages.root,
            sequence: pages.sequence,
            depth: pages.depth,
            elements: pages.elements,
            buckets: pages.buckets,
            branch_pages: pages.branch_pages,
            branch_overflow: pages.branch_overflow,
            branch_bytes: (pages.branch_pages + pages.branch_overflow) * page_size,
            branch_bytes_used: pages.branch_used,
            leaf_pages: pages.leaf_pages,
            leaf_overflow: pages.leaf_overflow,
            leaf_bytes: (pages.leaf_pages + pages.leaf_overflow) * page_size,
            leaf_bytes_used: pages.leaf_used,
            damaged_pages: pages.damaged_pages,
        }
    }
}
