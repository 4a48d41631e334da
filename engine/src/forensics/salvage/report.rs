//! The report of a salvage: where the data was found, and what is lost or doubtful.

use std::fmt;

use serde::{Serialize, Serializer};

use super::json;
use crate::{
    formats::bolt::{PageId, salvage::Sizing},
    keyspace::mvcc::KeyName,
    keyspace::schema::{RecordKey, Revision},
};

/// The report says where the data was found, and what is lost or doubtful. It is part of the
/// program's `salvage -w json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Report {
    /// Number of records in the bucket `key`, by origin.
    pub records: RecordCounts,
    /// How the records were located.
    #[serde(flatten)]
    pub source: SourceFacts,
    /// All buckets, in name order.
    pub buckets: Vec<BucketReport>,
    /// Pages that a tree refers to but that could not be read.
    #[serde(flatten)]
    pub pages: PageLosses,
    /// Losses and doubts in the key space.
    #[serde(flatten)]
    pub keys: KeyLosses,
    /// The highest revision that was found; 0 for none.
    #[serde(skip)]
    pub revision: i64,
    /// The compaction revision that was found; −1 for none.
    #[serde(skip)]
    pub compact_revision: i64,
    /// The compaction revision that was written. It is higher than the one found if the history may
    /// have holes, so that a watcher gets an error instead of silently missing changes.
    #[serde(skip)]
    pub compaction: i64,
}

/// The numbers of records in the bucket `key`, by their origin.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct RecordCounts {
    /// Records from the tree.
    pub tree: u64,
    /// Records from leaves that no tree reaches.
    pub found: u64,
    /// Records on free pages that were not saved, because they were superseded or compacted.
    pub superseded: u64,
    /// Damaged records of the tree.
    pub lost: u64,
}

/// Describes how the records were located.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SourceFacts {
    /// Page size in bytes.
    pub page_size: usize,
    /// How the page size was determined.
    #[serde(rename = "pageSizeFrom", serialize_with = "json::sizing")]
    pub sizing: Sizing,
    /// Number of valid meta pages.
    pub metas: usize,
    /// The main tree.
    pub tree: Tree,
    /// The tree that helped to fill gaps.
    pub older_tree: Option<Tree>,
}

/// A tree in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum Tree {
    /// The tree of a valid meta page.
    OfMeta {
        /// The meta page, 0 or 1.
        #[serde(rename = "meta")]
        slot: u8,
        /// Id of the meta page's transaction.
        txid: u64,
        /// Whether this is certainly the newest meta. False if the other one is lost.
        newest: bool,
    },
    /// A tree whose root was recognised by its content.
    #[serde(serialize_with = "json::recognised")]
    Recognised {
        /// The root page.
        root: PageId,
    },
    /// No tree was found, so every record was recognised individually.
    None,
}

impl Tree {
    /// Returns whether this is the tree of the newest commit.
    pub fn is_newest(self) -> bool {
        matches!(self, Tree::OfMeta { newest: true, .. })
    }

    /// Returns the same tree, marked as possibly not the newest, because a meta page is lost.
    pub(super) fn in_doubt(self) -> Self {
        match self {
            Tree::OfMeta { slot, txid, .. } => Tree::OfMeta { slot, txid, newest: false },
            tree => tree,
        }
    }
}

impl fmt::Display for Tree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Tree::OfMeta { slot, txid, newest } => {
                write!(f, "the tree of meta {slot}, transaction {txid}")?;
                f.write_str(if *newest { "" } else { ", which may not be the newest" })
            }
            Tree::Recognised { root } => write!(
                f,
                "the tree at page {root}, which was detected as a root page from its content (a newer tree may exist)"
            ),
            Tree::None => {
                f.write_str("individual pages, identified by their content (no tree was used)")
            }
        }
    }
}

/// A bucket and the origin of its records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct BucketReport {
    /// The bucket's name. Bytes that are not UTF-8 are replaced.
    pub name: String,
    /// The origin of its records.
    pub from: BucketFrom,
    /// Number of records in the result.
    pub records: u64,
}

/// The origin of a bucket's records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BucketFrom {
    /// The records come from the tree, which is intact.
    Tree,
    /// The records come from the readable part of the tree.
    PartOfTree,
    /// The older tree supplied the missing records.
    OlderTree,
    /// The records come from leaves that were recognised by their content.
    Content,
    /// The records come from the readable part of the tree, and from leaves that were recognised by
    /// their content.
    TreeAndContent,
    /// Nothing was found, so the saved bucket is empty.
    #[default]
    Lost,
}

impl BucketFrom {
    /// Returns a stable name for scripts.
    pub fn as_str(self) -> &'static str {
        match self {
            BucketFrom::Tree => "tree",
            BucketFrom::PartOfTree => "part-of-tree",
            BucketFrom::OlderTree => "older-tree",
            BucketFrom::Content => "content",
            BucketFrom::TreeAndContent => "tree-and-content",
            BucketFrom::Lost => "lost",
        }
    }
}

impl Serialize for BucketFrom {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

/// Pages that a tree refers to but that could not be read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PageLosses {
    /// Unreadable pages, in page order.
    #[serde(rename = "lostPages")]
    pub lost: Vec<LostPages>,
    /// Pages whose header has another page number. They were used because their keys fit.
    #[serde(rename = "misnamedPages")]
    pub misnamed: Vec<MisnamedPage>,
    /// Number of pages whose use is unknown.
    #[serde(rename = "unknownPages")]
    pub unknown: u64,
}

/// Consecutive pages that a tree refers to but that could not be read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LostPages {
    /// The first page.
    pub first: PageId,
    /// Number of pages.
    pub count: u64,
    /// The bucket whose tree refers to the pages; empty for the root bucket, or if unknown.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub bucket: String,
    /// Describes the damage.
    pub why: &'static str,
}

/// A page whose header has another page number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct MisnamedPage {
    /// The real page number.
    pub page: PageId,
    /// The page number in the header.
    pub names: u64,
}

/// Losses in the key space, and its doubtful records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyLosses {
    /// The first damaged records of the tree.
    pub lost_records: Vec<LostRecord>,
    /// The first places where the history may have holes.
    pub holes: Vec<Hole>,
    /// Number of all such places.
    pub hole_count: u64,
    /// Keys whose newest record is older than this are doubtful, because of a hole after it; `None`
    /// if there is no such hole.
    #[serde(skip)]
    pub doubt_below: Option<RecordKey>,
    /// Like `doubt_below`, for revisions that an intact tree skips. They are not listed as holes,
    /// because the verification of the result reports them.
    #[serde(skip)]
    pub skipped_below: Option<RecordKey>,
    /// Whether records at or below the compaction revision may be missing. Their keys are lost, but
    /// this does not make other keys doubtful.
    #[serde(skip)]
    pub missing_below_mark: bool,
    /// Doubtful records, in revision order.
    #[serde(skip)]
    pub runs: Vec<Run>,
    /// Pairs of records between which others may be missing, in order.
    #[serde(skip)]
    pub(crate) unproven: Vec<(RecordKey, RecordKey)>,
    /// The highest revision that a compaction of the source is known to have reached; −1 for none.
    #[serde(skip)]
    pub(crate) scheduled_compaction: i64,
}

/// A record of a tree that could not be read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LostRecord {
    /// The page that contains the record.
    pub page: PageId,
    /// Index of the element in the page.
    #[serde(rename = "element")]
    pub index: usize,
    /// The record's revision, if it can be read.
    #[serde(flatten, serialize_with = "json::known_revision")]
    pub revision: Option<Revision>,
    /// The record's key, if it can be read.
    #[serde(flatten)]
    pub key: Option<KeyName>,
}

/// A place in the history where records may be missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Hole {
    /// The previous record; `None` at the beginning of the history.
    #[serde(serialize_with = "json::text_or_null")]
    pub after: Option<Revision>,
    /// The next record; `None` at the end of the history.
    #[serde(serialize_with = "json::text_or_null")]
    pub before: Option<Revision>,
    /// Whether revisions between them are certainly missing.
    pub certain: bool,
}

impl fmt::Display for Hole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let after =
            self.after.map_or_else(|| "the beginning".to_owned(), |after| after.to_string());
        match self.before {
            Some(before) => write!(f, "revisions between {after} and {before}")?,
            None => write!(f, "revisions after {after}")?,
        }
        f.write_str(if self.certain { " are lost" } else { " may be lost" })
    }
}

/// Consecutive records that are doubtful for the same reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    /// The first record.
    pub first: RecordKey,
    /// The last record.
    pub last: RecordKey,
    /// Why they are doubtful.
    pub doubt: Doubt,
}

/// The reason why a key may differ from the undamaged file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Doubt {
    /// Revisions after its newest record are lost, so the key may have had a newer value or may
    /// have been deleted.
    LaterLost,
    /// Its record comes from a page that may not belong to the tree, so it may have been compacted
    /// or never committed.
    Unattached,
    /// Its record comes from a free page, which the caller asked to include.
    Freed,
    /// Two copies of its record differ.
    Conflict,
    /// Its value contains a block of zeros, which may be a hole in the file.
    Zeros,
    /// The WAL was applied to an incomplete db.
    Replayed,
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Doubt::LaterLost => {
                "later-lost: newer records are lost, so the key may have been changed or deleted"
            }
            Doubt::Unattached => {
                "unattached: the page may not belong to the tree, so the record may be compacted or uncommitted"
            }
            Doubt::Freed => "freed: found on a free page, so the record was superseded or deleted",
            Doubt::Conflict => "conflict: two copies of the record differ",
            Doubt::Zeros => {
                "zeros: the value contains a block of zeros, which may be a hole in the file"
            }
            Doubt::Replayed => "replayed: the WAL was applied to an incomplete db",
        })
    }
}

impl Report {
    /// Describes a damaged db whose content was replaced by that of `rebuilt`: the damage stays,
    /// but no key is in doubt.
    pub(crate) fn replaced_by(self, rebuilt: &Self) -> Self {
        let Self { revision, compaction, .. } = *rebuilt;
        Self {
            keys: KeyLosses::default(),
            revision,
            compaction,
            compact_revision: compaction,
            ..self
        }
    }

    /// Returns whether nothing is lost or doubtful.
    pub fn is_whole(&self) -> bool {
        self.pages.lost.is_empty()
            && self.pages.misnamed.is_empty()
            && self.source.tree.is_newest()
            && self.records.lost == 0
            && self.keys.has_no_holes()
            && self.buckets.iter().all(|bucket| bucket.from == BucketFrom::Tree)
    }

    /// Returns the ranges of revisions in which the db may lack records. The last range may have no
    /// end.
    pub(crate) fn incomplete_revisions(
        &self,
    ) -> impl Iterator<Item = std::ops::RangeInclusive<i64>> {
        let gaps = if self.keys_are_whole() { &[] } else { self.keys.unproven.as_slice() };
        gaps.iter().map(|(after, before)| {
            // A transaction may have lost its last records.
            let last = before.revision.main - i64::from(before.revision.sub == 0);
            after.revision.main.max(2)..=last
        })
    }

    /// Returns whether nothing in the key space is lost or doubtful.
    pub fn keys_are_whole(&self) -> bool {
        self.keys.is_lossless(self.records, self.source.tree)
    }
}

impl KeyLosses {
    fn has_no_holes(&self) -> bool {
        self.hole_count == 0 && self.doubt_below.is_none() && self.runs.is_empty()
    }

    /// Returns whether nothing is lost, for `records` that come from `tree`.
    pub(super) fn is_lossless(&self, records: RecordCounts, tree: Tree) -> bool {
        records.lost == 0
            && records.found == 0
            && self.has_no_holes()
            && !self.missing_below_mark
            && tree.is_newest()
    }

    /// Returns the record that follows the last change that may be lost. Older keys are doubtful.
    pub(super) fn lost_below(&self) -> Option<RecordKey> {
        self.doubt_below.max(self.skipped_below)
    }

    /// Takes the newest record `key` of a client's key, and returns why that key is doubtful, or
    /// `None` if it is not.
    pub fn doubt(&self, key: RecordKey) -> Option<Doubt> {
        let index = self.runs.partition_point(|run| run.last < key);
        let run = self.runs.get(index).filter(|run| run.first <= key).map(|run| run.doubt);
        run.or_else(|| self.lost_below().filter(|below| key < *below).map(|_| Doubt::LaterLost))
    }
}
