//! Shows which keys use the most space, and how much compaction and defragmentation would free.

mod disk_usage;

use std::{cmp::Reverse, path::Path};

use serde::{Serialize, Serializer, ser::SerializeStruct as _};

pub use self::disk_usage::{DiskUsage, OtherFile};
use crate::{
    base::progress::Progress,
    error::Error,
    formats::bolt::{
        Db, Passes,
        map::{PageCounts, PageMap},
    },
    input::{in_place::StreamingScanNeeds, member},
    jobs::{Answered, Input, KeyName, ask, at, require_non_negative_revision},
    keyspace::mvcc::stats::{self, Account, Grouping, KeyUse, Tally, usage},
    keyspace::schema::Store,
};

/// Selects what to measure.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// How the input is read.
    pub reading: member::Options,
    /// How to group keys by prefix.
    pub grouping: Grouping,
    /// The revision to read; 0 is the latest.
    pub revision: i64,
    /// The revision of the compaction to predict; `None` for the latest.
    pub compaction: Option<i64>,
    /// The maximum number of prefixes, and of keys in each list.
    pub limit: usize,
}

impl Default for Options {
    /// Lists 20 of each, and groups keys by their first two parts, which `/` separates.
    fn default() -> Self {
        Self {
            reading: member::Options::default(),
            grouping: Grouping::default(),
            revision: 0,
            compaction: None,
            limit: 20,
        }
    }
}

/// The space usage of a database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Top {
    /// The revision that was read.
    pub revision: i64,
    /// Revision of the last compaction; −1 if the history was never compacted.
    pub compact_revision: i64,
    /// Number of live keys.
    pub keys: u64,
    /// Number of records in bucket `key`.
    pub records: Records,
    /// How the bytes of the database are used.
    pub bytes: Account,
    /// Number of pages of each type.
    pub pages: Pages,
    /// Number of key parts in a listed prefix. This is lower than requested if there would be too
    /// many prefixes.
    pub depth: usize,
    /// The prefixes that use the most bytes, the largest first.
    pub prefixes: Vec<Prefix>,
    /// Totals of all other prefixes.
    pub other_prefixes: OtherPrefixes,
    /// The keys with the largest values, the largest first.
    pub largest: Vec<Key>,
    /// The keys with the most writes since their creation, the most frequently written first.
    pub rewritten: Vec<Key>,
    /// Size of the database after a compaction and a defragmentation.
    pub prediction: Prediction,
    /// The disk space of all files, if the input is a data dir or a member dir.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk: Option<DiskUsage>,
    /// Why `disk` is missing, if the files of a data dir or a member dir could not be listed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk_error: Option<String>,
}

/// Number of records in bucket `key`, by state of their key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Records {
    /// The latest records of live keys.
    pub live: u64,
    /// Older records of live keys.
    pub superseded: u64,
    /// Records of deleted keys, including the deletions.
    pub deleted: u64,
    /// Records of revisions after the requested one.
    pub later: u64,
}

/// Number of pages of each type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Pages {
    /// Size of a page in bytes.
    pub size: u64,
    /// All pages.
    pub total: u64,
    /// Meta pages.
    pub meta: u64,
    /// Pages of the stored freelist.
    pub freelist: u64,
    /// Branch pages.
    pub branch: u64,
    /// Leaf pages.
    pub leaf: u64,
    /// Overflow pages.
    pub overflow: u64,
    /// Free pages.
    pub free: u64,
    /// Pages that are neither reachable from the tree nor in the freelist.
    pub unreachable: u64,
}

/// The space usage of all keys with a prefix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Prefix {
    /// The prefix. JSON has `prefixBase64`, and also `prefix` if it is UTF-8.
    #[serde(flatten, serialize_with = "serialize_prefix")]
    pub prefix: KeyName,
    /// Totals of the keys and their records.
    #[serde(flatten)]
    pub sums: Sums,
}

fn serialize_prefix<S: Serializer>(prefix: &KeyName, serializer: S) -> Result<S::Ok, S::Error> {
    let mut map = serializer.serialize_struct("Prefix", 2)?;
    match prefix.text() {
        Some(text) => map.serialize_field("prefix", text)?,
        None => map.skip_field("prefix")?,
    }
    map.serialize_field("prefixBase64", &prefix.base64())?;
    map.end()
}

/// Totals of the prefixes that are not listed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct OtherPrefixes {
    /// Number of these prefixes.
    pub prefixes: u64,
    /// Totals of their keys and records.
    #[serde(flatten)]
    pub sums: Sums,
}

/// Number of keys and records, and the bytes that the records use in their pages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
#[expect(missing_docs, reason = "the names are those of `Records` and their bytes")]
pub struct Sums {
    /// Number of live keys.
    pub keys: u64,
    /// Bytes of all records.
    pub bytes: u64,
    pub live_bytes: u64,
    pub superseded_records: u64,
    pub superseded_bytes: u64,
    pub deleted_records: u64,
    pub deleted_bytes: u64,
    pub later_records: u64,
    pub later_bytes: u64,
}

/// A live key and its latest record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Key {
    /// The key.
    #[serde(flatten)]
    pub key: KeyName,
    /// Length of the value in bytes.
    pub value_bytes: u64,
    /// Number of writes since the key was created.
    pub version: i64,
    /// Revision that created the key.
    pub create_revision: i64,
    /// Revision of the last write.
    pub mod_revision: i64,
}

/// Size of the database after a compaction and a defragmentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Prediction {
    /// Current size in bytes.
    #[serde(skip)]
    pub bytes: u64,
    /// Size after a defragmentation alone.
    pub defragmentation: After,
    /// Size after both; `None` if the history is already compacted to the latest revision.
    pub compaction: Option<Compaction>,
}

/// Size of a defragmented database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct After {
    /// Size in bytes after etcd's defragmentation.
    pub defragmented_bytes: u64,
    /// Size in bytes after this engine's `compact`.
    pub compacted_bytes: u64,
}

/// The effect of a compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Compaction {
    /// The revision of the compaction.
    pub revision: i64,
    /// Number of records that it removes.
    pub records_removed: u64,
    /// Bytes of these records.
    pub bytes_removed: u64,
    /// Size after a defragmentation that follows the compaction.
    #[serde(flatten)]
    pub after: After,
}

/// Measures which keys use the most space.
///
/// # Errors
/// If the input cannot be read, a page or record is damaged, or a revision is compacted or in the
/// future.
pub fn top(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Answered<Top>, Error> {
    let (reading, revision) =
        at::resolve(path, &options.reading, options.revision, at::Reach::Db, progress)?;
    let options = &Options { reading, revision, ..options.clone() };
    let stats_options = stats::Options {
        grouping: options.grouping.clone(),
        revision: Some(require_non_negative_revision(options.revision)?),
        compaction: options.compaction,
        most: options.limit,
    };
    let reading = options.reading.leaving_db_compressed(StreamingScanNeeds::default());
    ask(path, &reading.at_revision(options.revision), progress, |input| {
        let summarize = |usage: &stats::Usage<'_>| Top::of(usage, options.limit);
        let (top, bytes, pages) = measure(input, &stats_options, progress, summarize)?;
        let top = Top { bytes, pages, ..top };

        // The figures about the db remain useful if another directory is unreadable.
        Ok(match DiskUsage::measure(input, &options.reading, options.limit) {
            Ok(disk) => Top { disk, ..top },
            Err(error) => {
                let message_with_causes = format!("{:?}", Error::new(error));
                Top { disk_error: Some(message_with_causes), ..top }
            }
        })
    })
}

/// Computes the use of the key space and passes it to `summarize`. Also returns the use of all
/// bytes and pages, which is only known afterwards.
///
/// # Errors
/// As [`top`].
pub(crate) fn measure<T>(
    input: &Input,
    options: &stats::Options,
    progress: &dyn Progress,
    summarize: impl Fn(&stats::Usage<'_>) -> T,
) -> Result<(T, Account, Pages), Error> {
    input.require_db_records()?;
    let compute_usage = |db: &Db<'_>| {
        usage(&Store::new(*db), options, progress).map(|usage| (summarize(&usage), usage.total))
    };

    // The prediction for an older revision reads the records again.
    let is_newest = options.revision.is_none_or(|it| it == 0) && options.compaction.is_none();
    let passes = if is_newest { Passes::One } else { Passes::Several };
    let (result, totals) = match input.try_checked_scan(passes, progress, compute_usage)? {
        Some(scanned) => {
            input.note_regular_pages(&scanned, passes, progress)?;
            (scanned.result, scanned.totals)
        }
        None => {
            let db = input.sound_db(progress)?;
            input.look_for_missing_records(progress)?;
            (compute_usage(&db), PageMap::read(&db, progress)?.totals())
        }
    };

    // For a compressed snapshot, the scan saw only an outline, whose pages are not the original
    // ones.
    let totals = input.still_compressed_db().map_or(totals, |outline| outline.tree_summary.totals);
    let ((summary, tally), page_size) = (result?, input.db()?.page_size());
    Ok((summary, Account::new(&tally, &totals, page_size), Pages::of(totals.pages, page_size)))
}

impl Top {
    /// Lists the `limit` largest prefixes of `usage`, and sums up the others. The caller fills in
    /// `bytes`, `pages` and the disk usage.
    fn of(usage: &stats::Usage<'_>, limit: usize) -> Self {
        let mut prefixes = usage.prefixes.clone();
        prefixes.sort_by_key(|prefix_use| (Reverse(prefix_use.tally.bytes()), prefix_use.prefix));
        let rest = prefixes.split_off(limit.min(prefixes.len()));
        let mut others = Tally::default();
        rest.iter().for_each(|prefix_use| others.add(&prefix_use.tally));

        let listed = prefixes.iter();
        let prefixes = listed.map(|prefix_use| Prefix {
            prefix: prefix_use.prefix.into(),
            sums: (&prefix_use.tally).into(),
        });
        Self {
            revision: usage.revision,
            compact_revision: usage.compact_revision,
            keys: usage.total.live.records,
            records: (&usage.total).into(),
            bytes: Account::default(),
            pages: Pages::default(),
            depth: usage.depth,
            prefixes: prefixes.collect(),
            other_prefixes: OtherPrefixes { prefixes: rest.len() as u64, sums: (&others).into() },
            largest: usage.largest.iter().map(Key::from).collect(),
            rewritten: usage.rewritten.iter().map(Key::from).collect(),
            prediction: (&usage.prediction).into(),
            disk: None,
            disk_error: None,
        }
    }
}

impl From<&Tally> for Records {
    fn from(tally: &Tally) -> Self {
        Self {
            live: tally.live.records,
            superseded: tally.superseded.records,
            deleted: tally.deleted.records,
            later: tally.later.records,
        }
    }
}

impl From<&Tally> for Sums {
    fn from(tally: &Tally) -> Self {
        Self {
            keys: tally.live.records,
            bytes: tally.bytes(),
            live_bytes: tally.live.bytes,
            superseded_records: tally.superseded.records,
            superseded_bytes: tally.superseded.bytes,
            deleted_records: tally.deleted.records,
            deleted_bytes: tally.deleted.bytes,
            later_records: tally.later.records,
            later_bytes: tally.later.bytes,
        }
    }
}

impl From<&KeyUse<'_>> for Key {
    fn from(key_use: &KeyUse<'_>) -> Self {
        Self {
            key: key_use.key.into(),
            value_bytes: key_use.value_bytes,
            version: key_use.version,
            create_revision: key_use.create_revision,
            mod_revision: key_use.mod_revision,
        }
    }
}

impl Pages {
    fn of(counts: PageCounts, size: u64) -> Self {
        let PageCounts { meta, freelist, branch, leaf, overflow, free, unreachable, .. } = counts;
        let total = counts.total();
        Self { size, total, meta, freelist, branch, leaf, overflow, free, unreachable }
    }
}

impl From<&stats::Prediction> for Prediction {
    fn from(prediction: &stats::Prediction) -> Self {
        let after = |after: stats::Rewritten| After {
            defragmented_bytes: after.defragmented,
            compacted_bytes: after.compacted,
        };
        Self {
            bytes: prediction.bytes,
            defragmentation: after(prediction.rewritten),
            compaction: prediction.compaction.map(|revision| Compaction {
                revision,
                records_removed: prediction.removed.records,
                bytes_removed: prediction.removed.bytes,
                after: after(prediction.compacted),
            }),
        }
    }
}
