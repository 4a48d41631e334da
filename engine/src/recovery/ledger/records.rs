//! Compares the key space of an earlier db with that of a later one, whatever each has compacted.

use std::collections::BTreeSet;

use super::{
    intact_db::{EMPTY_DB_REVISION, IntactDb, is_bump_marker, is_bump_marker_key, revision_of},
    line::MAX_LISTED,
};
use crate::{
    base::{parallel, progress::Progress},
    formats::{
        bolt::{self, Item},
        pb::wire::KeyValueRef,
    },
    keyspace::mvcc::{Error, KeyIndex, ROUND_BUMP_UNIT, Record, is_round_bump},
    keyspace::schema::record_id::RecordId,
};

/// The key of the record that marks the revision bump of a restore.
const BUMP_MARKER_KEY: &[u8] = b"";

/// What two key spaces share, and where they contradict each other.
#[derive(Default)]
pub struct RecordComparison<'a> {
    pub equal_records: u64,
    /// Number of keys that the new db has updated since, with the same `create_revision` in both.
    pub equal_creations: u64,
    /// The newest revision among the equal records and the equal creations.
    pub newest_matching_revision: i64,
    /// The revision of the old db's last bump marker.
    pub old_bumped_to: Option<i64>,
    /// The revision of the restored backup, if a restore with a bump lies between the dbs. It is
    /// estimated on the assumption that the bump was round.
    pub new_restored_from: Option<i64>,
    /// The revision of the bump marker that this restore wrote.
    pub new_bumped_to: Option<i64>,
    /// The keys on which the dbs disagree.
    pub differing_keys: BTreeSet<&'a [u8]>,
    /// The first few records on which they disagree.
    pub differing_records: BTreeSet<RecordId>,
    /// The lowest revision at which they disagree.
    pub first_differing_revision: Option<i64>,
    /// The lowest revision under which both have different records, or only one has a record that
    /// the other cannot have compacted.
    pub first_conflicting_revision: Option<i64>,
    /// Whether more differs than the value of a record.
    pub differs_in_more_than_values: bool,
}

/// Estimates the revision of the backup that a restore has bumped to the revision `bumped`. People
/// choose round bumps, so it is the first revision from `lowest_possible` on whose distance to
/// `bumped` is a multiple of a million.
pub fn revision_before_round_bump(lowest_possible: i64, bumped: i64) -> i64 {
    let revisions_not_from_bump = (bumped - lowest_possible) % ROUND_BUMP_UNIT;
    lowest_possible + revisions_not_from_bump
}

impl<'a> RecordComparison<'a> {
    /// Compares `old_db`, up to `old_revision`, with `new_db`, and returns what they share and
    /// where they contradict each other.
    ///
    /// The records are compared revision by revision. If a compaction has left that incomplete, the
    /// live keys are compared too, provided that `old_db` can still be read at `old_revision`.
    pub fn between(
        old_db: &IntactDb<'a>,
        old_revision: i64,
        new_db: &IntactDb<'a>,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let mut comparison = Self::default();
        let has_compared_everything =
            comparison.compare_revisions(old_db, old_revision, new_db, progress)?;

        comparison.first_conflicting_revision = comparison.first_differing_revision;

        let old_end = old_revision.max(old_db.key_space.last_record());
        let is_old_revision_readable = old_db.compact_revision <= old_end;
        if !has_compared_everything && is_old_revision_readable {
            let is_old_db_ahead = old_revision > new_db.revision;
            if is_old_db_ahead {
                comparison.compare_live_keys(new_db, new_db.revision, old_db, progress)?;
            } else {
                comparison.compare_live_keys(old_db, old_revision, new_db, progress)?;
            }
        }

        comparison.differing_keys.retain(|key| !is_bump_marker_key(key));
        Ok(comparison)
    }

    /// Notes a record that only one of the dbs has.
    fn add_unpaired_record(&mut self, record: &Record<'a>) {
        self.add_difference(record, None);
    }

    /// Notes that one db has `record` where the other db has `counterpart`, or nothing. If only the
    /// value differs, that may be damage. Any other difference marks the two histories as forked.
    fn add_difference(&mut self, record: &Record<'a>, counterpart: Option<KeyValueRef<'_>>) {
        let revision = record.key.revision.main;
        self.differing_keys.insert(record.kv.key);
        if self.first_differing_revision.is_none_or(|first| revision < first) {
            self.first_differing_revision = Some(revision);
        }

        let differs_only_in_value = counterpart
            .is_some_and(|other| KeyValueRef { value: other.value, ..record.kv } == other);
        self.differs_in_more_than_values |= !differs_only_in_value;

        // Keep the first few differing records, to look up later which version the other dbs have.
        if self.differing_records.len() < MAX_LISTED {
            self.differing_records.insert(RecordId::for_revision(record.key.encode()));
        }
    }

    /// Compares the records of `old_db` and `new_db` revision by revision, up to `old_revision`. It
    /// counts the equal ones, and notes the differences and the revision bumps of restores. A
    /// record that one db lacks is no difference if that db may have compacted it.
    ///
    /// Returns whether the comparison is complete, which means that no compaction has hidden
    /// anything from it.
    fn compare_revisions(
        &mut self,
        old_db: &IntactDb<'a>,
        old_revision: i64,
        new_db: &IntactDb<'a>,
        progress: &dyn Progress,
    ) -> Result<bool, Error> {
        // The records after `old_revision` are only searched for a bump, which cannot lie after the
        // last compaction.
        let last_common_revision = old_revision.min(new_db.revision);
        let last_possible_bump_revision = new_db.compact_revision;
        let last_relevant_revision = last_common_revision.max(last_possible_bump_revision);
        let mut has_compared_everything = new_db.compact_revision <= old_revision;
        let mut previous_revision_in_new = EMPTY_DB_REVISION;

        for (pair, are_equal) in compare_record_pairs(old_db, new_db) {
            progress.go_on()?;
            let RecordPair { in_old, in_new } = pair?;
            let Some(item) = in_old.or(in_new) else { break };
            let revision = revision_of(&item)?;
            if revision > last_relevant_revision {
                break;
            }

            if revision <= old_revision {
                let may_be_compacted_in_old = revision <= old_db.compact_revision;
                let may_be_compacted_in_new = revision <= new_db.compact_revision;
                match (in_old, in_new) {
                    (Some(_), Some(_)) if are_equal => {
                        self.equal_records += 1;
                        self.newest_matching_revision = revision;
                    }
                    (Some(old_item), Some(new_item)) => {
                        let old_record = Record::decode(&old_item)?;
                        let new_record = Record::decode(&new_item)?;
                        self.add_difference(&old_record, Some(new_record.kv));
                    }
                    (Some(_only_in_old), None) if may_be_compacted_in_new => {
                        has_compared_everything = false
                    }
                    (None, Some(_only_in_new)) if may_be_compacted_in_old => {
                        has_compared_everything = false
                    }
                    _ => self.add_unpaired_record(&Record::decode(&item)?),
                }
                if in_old.is_some() && is_bump_marker(&item) {
                    self.old_bumped_to = Some(revision);
                }
            } else if in_old.is_none() && is_bump_marker(&item) {
                self.new_restored_from =
                    Some(revision_before_round_bump(previous_revision_in_new, revision));
                self.new_bumped_to = Some(revision);
                break;
            }

            if in_new.is_some() {
                previous_revision_in_new = revision;
            }
        }
        Ok(has_compared_everything)
    }

    /// Compares the keys that `old_db` had at `old_revision` with those of `new_db`, and notes the
    /// matches and the differences. This works after a compaction too.
    ///
    /// Each key of `new_db` that was created by `old_revision` must be in `old_db`: unchanged, or
    /// with the same `create_revision` and a lower version. Each key of `old_db` must be in
    /// `new_db`, unless a compaction may have hidden its deletion.
    fn compare_live_keys(
        &mut self,
        old_db: &IntactDb<'a>,
        old_revision: i64,
        new_db: &IntactDb<'a>,
        progress: &dyn Progress,
    ) -> Result<(), Error> {
        let old_keys = old_db.key_index_at(old_revision, progress)?;
        let nearest_readable_revision = old_revision.max(new_db.compact_revision);
        let new_keys = new_db.key_index_at(nearest_readable_revision, progress)?;

        for_each_live_key(&new_keys, |new_record| {
            let new_kv = new_record.kv;
            let was_created_later = new_kv.create_revision > old_revision;
            if was_created_later {
                return Ok(());
            }
            let Some(Record { kv: old_kv, .. }) = old_keys.get(new_kv.key)? else {
                self.add_unpaired_record(new_record);
                return Ok(());
            };

            let was_updated_later = new_kv.mod_revision > old_revision
                && old_kv.create_revision == new_kv.create_revision
                && old_kv.version < new_kv.version;
            if was_updated_later {
                // Agreement on when a key was created is evidence of a common timeline.
                self.equal_creations += 1;
                self.newest_matching_revision =
                    self.newest_matching_revision.max(new_kv.create_revision);
            } else if !old_db.kv_equals(old_kv, new_db, new_kv) {
                self.add_difference(new_record, Some(old_kv));
            }
            Ok(())
        })?;

        if self.may_compaction_hide_deletions(old_revision, new_db, &new_keys)? {
            return Ok(());
        }
        for_each_live_key(&old_keys, |old_record| {
            if new_keys.get(old_record.kv.key)?.is_none() {
                self.add_unpaired_record(old_record);
            }
            Ok(())
        })
    }

    /// Whether `new_db` may have compacted the tombstones of keys that were deleted after
    /// `old_revision`. Any later compaction may have, except the one that a restore of the old db
    /// sets at its bump marker.
    fn may_compaction_hide_deletions(
        &self,
        old_revision: i64,
        new_db: &IntactDb<'_>,
        new_keys: &KeyIndex<'_>,
    ) -> Result<bool, Error> {
        let has_all_later_tombstones = new_db.compact_revision <= old_revision;
        if has_all_later_tombstones {
            return Ok(false);
        }

        let may_be_bump_compaction = self.new_restored_from == Some(old_revision)
            && is_round_bump(old_revision, new_db.compact_revision);
        if !may_be_bump_compaction {
            return Ok(true);
        }

        let bump_record = new_keys.get(BUMP_MARKER_KEY)?;
        let is_compacted_only_by_bump =
            bump_record.is_some_and(|bump| bump.key.revision.main == new_db.compact_revision);
        Ok(!is_compacted_only_by_bump)
    }
}

/// What the earlier and the later db have under one revision.
struct RecordPair<'a> {
    in_old: Option<Item<'a>>,
    in_new: Option<Item<'a>>,
}

/// Walks the records of both dbs in the order of their revisions, and pairs those with the same
/// one.
fn pair_records_by_revision<'a>(
    old_db: &IntactDb<'a>,
    new_db: &IntactDb<'a>,
) -> impl Iterator<Item = Result<RecordPair<'a>, bolt::Error>> {
    let mut old_items = old_db.raw_records().peekable();
    let mut new_items = new_db.raw_records().peekable();

    std::iter::from_fn(move || {
        // An error has no key, and so comes first.
        let key_of = |item: &Result<Item<'a>, _>| item.as_ref().ok().map(|item| item.key);
        let lowest_key = old_items.peek().into_iter().chain(new_items.peek()).map(key_of).min()?;

        let in_old = old_items.next_if(|item| key_of(item) == lowest_key).transpose();
        let in_new = new_items.next_if(|item| key_of(item) == lowest_key).transpose();
        Some(in_old.and_then(|in_old| Ok(RecordPair { in_old, in_new: in_new? })))
    })
}

/// Yields each pair, and whether its records are equal. Comparing reads every value, so it is done
/// in parallel, in batches.
fn compare_record_pairs<'a>(
    old_db: &IntactDb<'a>,
    new_db: &IntactDb<'a>,
) -> impl Iterator<Item = (Result<RecordPair<'a>, bolt::Error>, bool)> {
    const BATCH_SIZE: usize = 4096;

    let old_encoding = old_db.key_space.value_encoding();
    let new_encoding = new_db.key_space.value_encoding();
    let are_equal = move |pair: &Result<RecordPair<'a>, bolt::Error>| match pair {
        Ok(RecordPair { in_old: Some(old_item), in_new: Some(new_item) }) => {
            old_encoding.are_records_equal(old_item.value, (new_encoding, new_item.value))
        }
        _ => false,
    };

    let mut pairs = pair_records_by_revision(old_db, new_db);
    let batches = std::iter::from_fn(move || {
        let batch = Vec::from_iter(pairs.by_ref().take(BATCH_SIZE));
        let equality_results = parallel::map(&batch, are_equal);
        (!batch.is_empty()).then(|| batch.into_iter().zip(equality_results))
    });
    batches.flatten()
}

/// Calls `visit` on the newest record of each live key in `key_index` that a client can read. After
/// the first error, it skips the rest and returns that error.
pub fn for_each_live_key<'a>(
    key_index: &KeyIndex<'a>,
    mut visit: impl FnMut(&Record<'a>) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut result = Ok(());
    key_index.for_each_live(|record| {
        if result.is_ok() && !is_bump_marker_key(record.kv.key) {
            result = visit(record);
        }
    })?;
    result
}
