//! Compares the key space of an earlier db with that of a later one, whatever each has compacted.

use std::collections::BTreeSet;

use super::{line::MAX_LISTED, stored::Stored, subjects::Subject};
use crate::{
    base::parallel,
    base::progress::Progress,
    formats::{
        bolt::{self, Item},
        pb::wire::KeyValueRef,
    },
    keyspace::mvcc::{Error, KeyIndex, Record, is_readable as is_client_key},
    keyspace::schema::bucket,
};

/// People choose a multiple of this as a large bump, and no accident gives one.
pub const ROUND: i64 = 1_000_000;

/// What two key spaces share, and where they contradict each other.
#[derive(Default)]
pub struct Compared<'a> {
    /// Number of equal records.
    pub equal_records: u64,
    /// Number of other keys with the same `create_revision`.
    pub creations: u64,
    /// The newest revision among both.
    pub newest_shared_revision: i64,
    /// The last revision that a bump gave the earlier db.
    pub old_bumped_revision: Option<i64>,
    /// If a bump lies between them, the revision of the restored backup, as far as a round bump shows it.
    pub restored_revision: Option<i64>,
    /// The revision that this bump gave.
    pub bumped_revision: Option<i64>,
    /// The keys that contradict.
    pub differing_keys: BTreeSet<&'a [u8]>,
    /// The first records that contradict.
    pub disputed: BTreeSet<Subject>,
    /// The lowest revision that contradicts.
    pub first_difference: Option<i64>,
    /// Whether more differs than the value of a record.
    pub is_forked: bool,
}

/// Estimates the revision of the backup that a restore has bumped to the revision `bumped`. People choose round bumps, so it is the first
/// revision from `lowest_possible` on whose distance to `bumped` is a multiple of a million.
pub fn restored_revision_for(lowest_possible: i64, bumped: i64) -> i64 {
    lowest_possible + (bumped - lowest_possible) % ROUND
}

impl<'a> Compared<'a> {
    /// Compares the db `old`, up to `old_revision`, with the db `new`, and returns what they share and where they contradict each other.
    ///
    /// The records are compared revision by revision. If a compaction has left that incomplete, the live keys are compared too, provided
    /// that `old` can still be read at `old_revision`.
    pub fn of(
        old: &Stored<'a>,
        old_revision: i64,
        new: &Stored<'a>,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let mut comparison = Self::default();
        let is_complete = comparison.compare_revisions(old, old_revision, new, progress)?;
        if !is_complete && old.compacted <= old_revision.max(old.space.last_record()) {
            comparison.compare_live_keys(old, old_revision, new, progress)?;
        }
        comparison.differing_keys.retain(|key| is_client_key(key));
        Ok(comparison)
    }

    /// Notes that one db has `record` where the other db has `other`, or nothing. If only the value differs, that may be damage. Any other
    /// difference marks the two histories as forked.
    fn add_difference(&mut self, record: &Record<'a>, other: Option<KeyValueRef<'_>>) {
        let revision = record.key.revision.main;
        self.differing_keys.insert(record.kv.key);
        self.first_difference =
            Some(self.first_difference.map_or(revision, |first| first.min(revision)));
        self.is_forked |=
            other.is_none_or(|other| KeyValueRef { value: other.value, ..record.kv } != other);
        // Keep the first few differing records, to look up later which version the other dbs have.
        if self.disputed.len() < MAX_LISTED {
            self.disputed.insert((bucket::KEY, record.key.encode()));
        }
    }

    /// Compares the records of the dbs `old` and `new` revision by revision, up to `old_revision`. It counts the equal ones, and notes the
    /// differences and the revision bumps of restores. A record that one db lacks is no difference if that db may have compacted it.
    ///
    /// Returns whether the comparison is complete, which means that no compaction has hidden anything from it.
    fn compare_revisions(
        &mut self,
        old: &Stored<'a>,
        old_revision: i64,
        new: &Stored<'a>,
        progress: &dyn Progress,
    ) -> Result<bool, Error> {
        let revision_of = |item: &Item<'_>| Record::key_of(item).map(|key| key.revision.main);
        let (mut is_complete, mut previous_in_new) = (new.compacted <= old_revision, 1);
        for (pair, is_equal) in paired_records(old, new) {
            progress.go_on()?;
            let (in_old, in_new) = pair?;
            let Some(either_item) = in_old.or(in_new) else { break };
            let revision = revision_of(&either_item)?;
            // A bump leaves an empty record, and marks its revision as compacted.
            let is_bump = either_item.value.is_empty();
            match (in_old, in_new) {
                // The records after `old_revision` are only searched for a bump, which cannot lie after the last compaction.
                _ if revision > old_revision.min(new.revision).max(new.compacted) => break,
                (None, Some(_)) if revision > old_revision && is_bump => {
                    (self.restored_revision, self.bumped_revision) =
                        (Some(restored_revision_for(previous_in_new, revision)), Some(revision));
                    break;
                }
                _ if revision > old_revision => {}
                _ if is_equal => {
                    (self.equal_records, self.newest_shared_revision) =
                        (self.equal_records + 1, revision);
                }
                (Some(old_item), Some(new_item)) => self.add_difference(
                    &Record::decode(&old_item)?,
                    Some(Record::decode(&new_item)?.kv),
                ),
                (Some(_), None) if revision <= new.compacted => is_complete = false,
                (None, Some(_)) if revision <= old.compacted => is_complete = false,
                _ => self.add_difference(&Record::decode(&either_item)?, None),
            }
            if in_old.is_some() && is_bump && revision <= old_revision {
                self.old_bumped_revision = Some(revision);
            }
            if in_new.is_some() {
                previous_in_new = revision;
            }
        }
        Ok(is_complete)
    }

    /// Compares the keys that the db `old` had at `old_revision` with those of the db `new`, and notes the matches and the differences.
    /// This works after a compaction too.
    ///
    /// Each key of `new` that was created by `old_revision` must be in `old`: unchanged, or with the same `create_revision` and a lower
    /// version. Each key of `old` must be in `new`, unless a compaction may have hidden its deletion.
    fn compare_live_keys(
        &mut self,
        old: &Stored<'a>,
        old_revision: i64,
        new: &Stored<'a>,
        progress: &dyn Progress,
    ) -> Result<(), Error> {
        // If `old` is ahead, it takes the role of the later one.
        let (old, old_revision, new) = if old_revision > new.revision {
            (new, new.revision, old)
        } else {
            (old, old_revision, new)
        };
        let old_keys = KeyIndex::build(old.space.bucket(), old_revision, progress)?;
        let new_keys =
            KeyIndex::build(new.space.bucket(), old_revision.max(new.compacted), progress)?;
        each_live(&new_keys, |record| {
            let kv = record.kv;
            if kv.create_revision > old_revision {
                return Ok(());
            }
            let earlier = old_keys.get(kv.key)?.map(|it| it.kv);
            let is_earlier_version = |it: KeyValueRef<'_>| {
                kv.mod_revision > old_revision
                    && it.create_revision == kv.create_revision
                    && it.version < kv.version
            };
            if earlier.is_some_and(is_earlier_version) {
                // Both dbs agree on when this key was created. `creations` counts such keys as evidence of a common history.
                (self.creations, self.newest_shared_revision) =
                    (self.creations + 1, self.newest_shared_revision.max(kv.create_revision));
            } else if earlier.map(|it| old.space.form().comparable(it))
                != Some(new.space.form().comparable(kv))
            {
                self.add_difference(record, earlier);
            }
            Ok(())
        })?;
        // A later compaction may hide deletions. The exception is the one that a restore of `old` marks at its bump, where it leaves a
        // record with an empty key.
        let is_restored_from_old = self.restored_revision == Some(old_revision)
            && restored_revision_for(old_revision, new.compacted) == old_revision;
        if new.compacted > old_revision
            && !(is_restored_from_old
                && new_keys.get(b"")?.is_some_and(|it| it.key.revision.main == new.compacted))
        {
            return Ok(());
        }
        each_live(&old_keys, |record| {
            if new_keys.get(record.kv.key)?.is_none() {
                self.add_difference(record, None);
            }
            Ok(())
        })
    }
}

/// What the earlier and the later db have under one revision.
type Pair<'a> = Result<(Option<Item<'a>>, Option<Item<'a>>), bolt::Error>;

/// Merges the records of the dbs `old` and `new` by revision. For each, it yields the record of either db, if there is one, and whether
/// both are equal. Comparing reads every value, so it is done in parallel, in batches.
fn paired_records<'a>(
    old: &Stored<'a>,
    new: &Stored<'a>,
) -> impl Iterator<Item = (Pair<'a>, bool)> {
    const BATCH: usize = 4096;
    let (mut old_items, mut new_items) = (old.items().peekable(), new.items().peekable());
    let mut merged = std::iter::from_fn(move || -> Option<Pair<'a>> {
        // An error has no key, and so comes first.
        let key = |item: &Result<Item<'a>, _>| item.as_ref().ok().map(|item| item.key);
        let lowest_key = old_items.peek().into_iter().chain(new_items.peek()).map(key).min()?;
        let [in_old, in_new] = [&mut old_items, &mut new_items]
            .map(|it| it.next_if(|it| key(it) == lowest_key).transpose());
        Some(in_old.and_then(|in_old| Ok((in_old, in_new?))))
    });
    let (form, new_form) = (old.space.form(), new.space.form());
    let is_equal = move |pair: &Pair<'a>| match pair {
        Ok((Some(in_old), Some(in_new))) => form.is_same(in_old.value, (new_form, in_new.value)),
        _ => false,
    };
    let batches = std::iter::from_fn(move || {
        let batch = Vec::from_iter(merged.by_ref().take(BATCH));
        let equal = parallel::map(&batch, is_equal);
        (!batch.is_empty()).then(|| batch.into_iter().zip(equal))
    });
    batches.flatten()
}

/// Calls `visit` on the newest record of each live key in `index` that a client can read. After the first error, it skips the rest and
/// returns that error.
pub fn each_live<'a>(
    index: &KeyIndex<'a>,
    mut visit: impl FnMut(&Record<'a>) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut result = Ok(());
    index.for_each_live(|record| {
        if result.is_ok() && is_client_key(record.kv.key) {
            result = visit(record);
        }
    })?;
    result
}
