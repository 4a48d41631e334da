//! Reads and writes the record that says what salvaged data lacks. `docs/marks.md` describes its
//! format.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::{MetaRecords, RecordKey, Store, bucket, members};
use crate::{
    base::finding::{Code, Finding, Place, Severity, comma_list_up_to, joined_with_and},
    formats::bolt::{
        self, Bucket, Db, Item,
        patch::{Patch, PatchError, Patched},
        write::BucketOptions,
    },
};

/// The key of the record in the bucket `meta`.
pub(crate) const KEY: &str = "etcdsnapSalvage";

/// The maximum number of ranges in a list. Beyond that, neighbours are merged, so that the record
/// stays small.
const MAX_RANGES: usize = 1024;
/// The maximum number of ranges that a message names.
const MAX_LISTED_RANGES: usize = 5;
/// How many of the last records are searched for a write. Each restore may have appended the empty
/// record of a revision bump.
const MAX_BUMPS: usize = 8;

/// Ranges of main revisions, each with its first and its last one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RevisionRanges(Vec<(i64, i64)>);

impl RevisionRanges {
    /// Adds `ranges`, and keeps the list sorted and without overlaps. If there are more than
    /// [`MAX_RANGES`], it merges ever more distant neighbours, and so covers additional revisions.
    pub fn add(&mut self, ranges: impl IntoIterator<Item = RangeInclusive<i64>>) {
        let added = ranges.into_iter().map(RangeInclusive::into_inner);
        self.0.extend(added.filter(|(first, last)| first <= last));
        self.0.sort_unstable();

        let mut max_distance: i64 = 1;
        loop {
            self.0.dedup_by(|next, kept| {
                let is_near = next.0.saturating_sub(kept.1) <= max_distance;
                if is_near {
                    kept.1 = kept.1.max(next.1);
                }
                is_near
            });
            if self.0.len() <= MAX_RANGES {
                return;
            }
            max_distance = max_distance.saturating_mul(2);
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = RangeInclusive<i64>> {
        self.0.iter().map(|(first, last)| *first..=*last)
    }

    pub fn contains(&self, revision: i64) -> bool {
        let position = self.0.partition_point(|(_, last)| *last < revision);
        self.0.get(position).is_some_and(|(first, _)| *first <= revision)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// What a salvage could not save, and the state of the db that it wrote.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct SalvageRecord {
    /// The latest revision of the salvaged data.
    pub revision: i64,
    pub consistent_index: Option<u64>,
    pub term: Option<u64>,
    /// Number of records in the bucket `key`. If fewer are left, some were dropped later.
    pub records: u64,
    /// The source had finished a compaction to this revision, before it lost any record.
    pub finished_compaction: i64,
    /// No compaction of the source had gone further. The db's own marks hide the gaps instead.
    pub scheduled_compaction: i64,
    /// The revisions that may lack records. A range that ends after `revision` has no known end.
    pub missing: RevisionRanges,
    /// The revisions whose records the cluster may never have had in this form.
    pub unverified: RevisionRanges,
    /// The other buckets that may lack records, or have outdated ones.
    pub incomplete_buckets: Vec<String>,
}

impl SalvageRecord {
    /// Returns the record of `store`, unless there is none or etcd has run on the data since.
    ///
    /// etcd carries the record along, but a cluster that has gone on with this data has accepted
    /// its gaps. A db that cannot be read has no record either, because it is damaged anyway.
    pub fn read(store: &Store<'_>) -> Option<Self> {
        let mut record: Self =
            serde_json::from_slice(store.value(bucket::META, KEY).ok()??).ok()?;

        // The file may have been edited, so sort and merge the ranges.
        record.missing.add([]);
        record.unverified.add([]);

        let is_unchanged = !record.was_restored_as(store) || is_restored_but_not_started(store);
        (is_unchanged && !record.has_later_write(store).ok()?).then_some(record)
    }

    /// Whether a restore has given `store`, which has this record, a new raft log.
    pub fn was_restored_as(&self, store: &Store<'_>) -> bool {
        MetaRecords::read(store)
            .is_ok_and(|(meta, _)| meta.consistent_index != self.consistent_index)
    }

    /// Whether a client has written to `store` since the salvage. A revision bump does not count.
    fn has_later_write(&self, store: &Store<'_>) -> Result<bool, bolt::Error> {
        let Some(keys) = store.bucket(bucket::KEY)? else { return Ok(false) };
        let is_later_write = |item: &Item<'_>| {
            let is_revision_bump = item.value.is_empty();
            !is_revision_bump
                && RecordKey::parse(item.key).is_ok_and(|key| key.revision.main > self.revision)
        };
        Ok(keys.last_items(MAX_BUMPS)?.iter().any(is_later_write))
    }

    /// Whether there is nothing to record.
    pub fn is_empty(&self) -> bool {
        self.missing.is_empty() && self.unverified.is_empty() && self.incomplete_buckets.is_empty()
    }

    /// Whether the source may have gone on after `revision`, or may have numbered it differently.
    pub fn is_end_unknown(&self) -> bool {
        self.missing.contains(self.revision.saturating_add(1))
            || self.unverified.contains(self.revision)
    }

    /// Adds what an earlier salvage of the same data has lost.
    pub fn include(&mut self, earlier: Self) {
        self.finished_compaction = self.finished_compaction.min(earlier.finished_compaction);
        self.scheduled_compaction = self.scheduled_compaction.min(earlier.scheduled_compaction);
        self.missing.add(earlier.missing.iter());
        self.unverified.add(earlier.unverified.iter());
        self.incomplete_buckets.extend(earlier.incomplete_buckets);
        self.incomplete_buckets.sort_unstable();
        self.incomplete_buckets.dedup();
    }

    /// Returns the patch that stores this record in `db`, whose latest revision is `revision`. It
    /// first fills in the fields that describe the state of `db`.
    pub fn store_in(mut self, db: &Db<'_>, revision: i64) -> Result<Patched, PatchError> {
        let store = Store::new(*db);
        let (meta, _) = MetaRecords::read(&store)?;
        (self.revision, self.consistent_index, self.term) =
            (revision, meta.consistent_index, meta.term);
        self.records = 0;
        for leaf in store.bucket(bucket::KEY)?.iter().flat_map(Bucket::leaves) {
            self.records += leaf?.count() as u64;
        }

        let encoded = serde_json::to_vec(&self).expect("numbers and strings are valid in JSON");
        let mut entries = vec![(KEY.as_bytes(), encoded.as_slice())];
        for item in store.bucket(bucket::META)?.iter().flat_map(Bucket::items) {
            let Item { key, value, .. } = item?;
            if key != KEY.as_bytes() {
                entries.push((key, value));
            }
        }
        entries.sort_unstable();

        let mut patch = Patch::new(db)?;
        patch.replace_bucket(bucket::META.as_bytes(), BucketOptions::default(), entries)?;
        patch.finish()
    }

    /// Returns a finding that says what the data lacks. `subject` names the data in the message.
    pub fn finding(&self, severity: Severity, subject: &str) -> Finding {
        let mut gaps = Vec::new();
        if !self.missing.is_empty() {
            gaps.push(format!("may lack the writes at {}", self.describe(&self.missing)));
        }
        if !self.unverified.is_empty() {
            gaps.push(format!("has unverified records at {}", self.describe(&self.unverified)));
        }
        if !self.incomplete_buckets.is_empty() {
            let noun = if self.incomplete_buckets.len() == 1 { "bucket" } else { "buckets" };
            let names = joined_with_and(&self.incomplete_buckets);
            gaps.push(format!("may lack records of the {noun} {names}"));
        }

        let message =
            format!("{subject} was salvaged from damaged files, and {}", joined_with_and(&gaps));
        Finding::new(severity, Code::PartialSalvage, Place::File, message)
    }

    /// Lists `ranges` for a message. A range that ends after the latest revision has an open end.
    fn describe(&self, ranges: &RevisionRanges) -> String {
        let texts = ranges.0.iter().map(|&(first, last)| {
            if last > self.revision {
                format!("{first} and later")
            } else if first == last {
                first.to_string()
            } else {
                format!("{first} to {last}")
            }
        });
        let is_single = matches!(ranges.0[..], [(first, last)] if first == last);
        let noun = if is_single { "revision" } else { "revisions" };
        format!("{noun} {}", comma_list_up_to(texts, MAX_LISTED_RANGES))
    }
}

/// Whether no etcd has served from this restored db yet. Every restore writes members without
/// client URLs, and etcd publishes its own before it serves.
fn is_restored_but_not_started(store: &Store<'_>) -> bool {
    members::members(store)
        .is_ok_and(|listed| listed.records.iter().all(|member| member.client_urls.is_empty()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_sorted_and_merged() {
        let mut ranges = RevisionRanges::default();
        ranges.add([20..=30, 5..=6, 7..=9, 25..=26]);

        assert_eq!(ranges.0, [(5, 9), (20, 30)]);
        assert_eq!(
            [4, 5, 9, 10, 30].map(|it| ranges.contains(it)),
            [false, true, true, false, true]
        );
    }

    #[test]
    fn too_many_ranges_grow_together_and_lose_no_revision() {
        let revisions = || (1..5000).map(|number| number * number);
        let mut ranges = RevisionRanges::default();
        ranges.add(revisions().map(|revision| revision..=revision));

        assert!((2..=MAX_RANGES).contains(&ranges.0.len()));
        assert!(revisions().all(|revision| ranges.contains(revision)));
    }
}
