//! The records that the db has for the keys of a run, and the states of keys that follow from them.

use rayon::prelude::*;

use super::{
    key_state::{Fields, KeyState, Span},
    model::{KeyId, Model},
};
use crate::{
    base::parallel,
    base::progress::{Interrupted, Progress},
    formats::bolt::walk::Subtree,
    input::wal_changes::stored::{Revisions, StoredState},
    keyspace::mvcc::Record,
    keyspace::schema::bucket,
};

/// An intact tree is read in this many parts. In a damaged one each leaf is a part, because a part
/// ends at its first error.
const PARTS: usize = 256;
/// The number of parts that are read in parallel between two checks of the limits.
const PARTS_PER_BATCH: usize = PARTS / 8;
/// A record takes at least this many bytes of the file, with its leaf element and its key.
const MIN_ITEM_BYTES: u64 = 32;

/// A record of the db.
#[derive(Clone, Copy, Debug)]
pub(super) struct Version<'a> {
    pub key: KeyId,
    pub revision: i64,
    pub sub: i64,
    /// `None` for a tombstone.
    pub value: Option<&'a [u8]>,
    pub lease: i64,
    create_revision: i64,
    version: i64,
}

/// A tombstone of any key.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tombstone<'a> {
    pub revision: i64,
    pub sub: i64,
    pub key: &'a [u8],
}

/// What a db says about the keys of a run.
#[derive(Default)]
pub(super) struct History<'a> {
    /// Sorted by key and revision.
    versions: Vec<Version<'a>>,
    /// For each key the position of its first version, followed by the number of all versions.
    starts: Vec<usize>,
    /// Sorted by revision.
    tombstones: Vec<Tombstone<'a>>,
    /// Set if the db has every record that no compaction removed.
    pub complete: Option<Revisions>,
}

/// The records in one part of the tree.
#[derive(Default)]
struct ScannedRecords<'a> {
    versions: Vec<Version<'a>>,
    tombstones: Vec<Tombstone<'a>>,
    /// The number of revisions after the compaction.
    revision_count: i64,
    items: usize,
    has_errors: bool,
}

impl<'a> History<'a> {
    /// Reads the records of the model's keys and all tombstones from the db, as far as they can be
    /// read. The history is complete if there was no error and no revision since the compaction is
    /// missing.
    pub fn read(
        stored: &StoredState<'a>,
        model: &Model<'a>,
        progress: &dyn Progress,
    ) -> Result<Self, Interrupted> {
        let Ok(Some(bucket)) = stored.store.bucket(bucket::KEY) else { return Ok(Self::default()) };
        let parts = bucket.subtrees(if stored.report.is_some() { PARTS } else { usize::MAX });
        let compacted = stored.revisions.map_or(0, |it| it.compacted.max(1));
        // In a damaged tree, many parts can lead to the same pages.
        let max_items =
            usize::try_from(bucket.db().bytes_in_file() / MIN_ITEM_BYTES).unwrap_or(usize::MAX);

        let mut total = ScannedRecords::default();
        for batch in parts.chunks(PARTS_PER_BATCH) {
            progress.go_on()?;
            let scanned = parallel::map(batch, |part| scan(part, model, compacted));
            for part in scanned {
                total.versions.extend(part.versions);
                total.tombstones.extend(part.tombstones);
                total.revision_count += part.revision_count;
                total.items += part.items;
                total.has_errors |= part.has_errors;
            }
            if total.items > max_items {
                return Ok(Self::default());
            }
        }

        let ScannedRecords { mut versions, mut tombstones, revision_count, has_errors, .. } = total;
        versions.par_sort_unstable_by_key(|it| (it.key, it.revision, it.sub));
        tombstones.sort_unstable_by_key(|it| (it.revision, it.sub));
        let has_all_revisions =
            |it: &Revisions| !has_errors && it.current - compacted == revision_count;
        let complete = stored.revisions.filter(has_all_revisions);
        let mut history = Self { versions, starts: Vec::new(), tombstones, complete };
        history.index_keys(model.keys.len());
        Ok(history)
    }

    /// Recomputes `starts` from `versions`.
    fn index_keys(&mut self, key_count: usize) {
        let start = |key| self.versions.partition_point(|version| version.key < key);
        self.starts = (0..=key_count).map(start).collect();
    }

    /// Stops trusting the db to be complete, and keeps only the versions that `is_trusted` accepts.
    pub fn distrust(&mut self, is_trusted: impl Fn(&Version<'a>) -> bool) {
        self.complete = None;
        self.versions.retain(is_trusted);
        self.index_keys(self.starts.len().saturating_sub(1));
    }

    pub fn versions(&self) -> &[Version<'a>] {
        &self.versions
    }

    pub fn versions_of(&self, key: KeyId) -> &[Version<'a>] {
        match self.starts.get(key..=key + 1) {
            Some(&[start, end]) => &self.versions[start..end],
            _ => &[],
        }
    }

    /// The tombstones of `revision`, in order.
    pub fn tombstones_at(&self, revision: i64) -> &[Tombstone<'a>] {
        let start = self.tombstones.partition_point(|it| it.revision < revision);
        let end = self.tombstones.partition_point(|it| it.revision <= revision);
        &self.tombstones[start..end]
    }

    /// Whether the db has every record of `revision`.
    pub fn has_all_of(&self, revision: i64) -> bool {
        self.complete.is_some_and(|it| it.compacted < revision && revision <= it.current)
    }

    /// The state of `key`, if the db shows that it was the same at all of `revisions`.
    pub fn state_at(&self, key: KeyId, revisions: Span) -> Option<KeyState<'a>> {
        let versions = self.versions_of(key);
        let earlier = versions.partition_point(|version| version.revision <= revisions.low);
        let (last, next) = (versions[..earlier].last(), versions.get(earlier));
        if next.is_some_and(|next| next.revision <= revisions.high) {
            return None;
        }

        let Some(last) = last else {
            let complete = self.complete?;
            let is_covered =
                complete.compacted <= revisions.low && revisions.high <= complete.current;
            return is_covered.then_some(KeyState::ABSENT);
        };

        // A compaction keeps the newest record of a key up to its revision. One that is unfinished
        // may have left older ones.
        let is_newest = self.complete.is_some_and(|complete| {
            revisions.high <= complete.current
                && next.is_none_or(|next| next.revision > complete.compacted)
        });
        let is_known = is_newest
            || revisions.exact() == Some(last.revision)
            || next.is_some_and(|next| next.directly_follows(last));
        is_known.then(|| last.state())
    }
}

impl<'a> Version<'a> {
    /// Whether this is the next version of the same generation of the key, so that no record can
    /// lie between the two.
    fn directly_follows(&self, earlier: &Self) -> bool {
        self.value.is_some()
            && earlier.value.is_some()
            && self.create_revision == earlier.create_revision
            && earlier.version.checked_add(1) == Some(self.version)
    }

    fn state(&self) -> KeyState<'a> {
        if self.value.is_none() {
            return KeyState::ABSENT;
        }
        KeyState::present(Fields {
            mod_revision: Span::exactly(self.revision),
            create_revision: Span::exactly(self.create_revision),
            version: Span::exactly(self.version),
            lease: Some(self.lease),
            value: self.value,
        })
    }
}

/// Collects the tombstones in `part` and the records of the model's keys, and counts the revisions
/// after `compacted`.
fn scan<'a>(part: &Subtree<'a>, model: &Model<'a>, compacted: i64) -> ScannedRecords<'a> {
    let mut scanned = ScannedRecords::default();
    for item in part.items() {
        scanned.items += 1;
        let Some(Record { key, kv }) = item.ok().and_then(|item| Record::decode(&item).ok()) else {
            scanned.has_errors = true;
            continue;
        };
        let (revision, sub) = (key.revision.main, key.revision.sub);
        if revision < 1 || (!key.tombstone && kv.mod_revision != revision) {
            // The record with which a restore raises the revision has no key.
            scanned.has_errors |= !kv.key.is_empty();
            continue;
        }

        scanned.revision_count += i64::from(revision > compacted && sub == 0);
        if key.tombstone {
            scanned.tombstones.push(Tombstone { revision, sub, key: kv.key });
        }
        if let Some(&id) = model.key_ids.get(kv.key) {
            scanned.versions.push(Version {
                key: id,
                revision,
                sub,
                value: (!key.tombstone).then_some(kv.value),
                lease: kv.lease,
                create_revision: kv.create_revision,
                version: kv.version,
            });
        }
    }
    scanned
}
