//! Describes how the key space of a db differs from the one that its complete WAL produces.

use std::{cmp::Ordering, ops::RangeInclusive};

use super::{Difference, compare, compare::are_equal_except_value, paired::pair_sorted};
use crate::{
    base::finding::{Code, Finding, Place, counted, join_first_of_total},
    base::progress::{CancellationOnly, Progress},
    formats::bolt::{Bucket, Item},
    formats::pb::wire::KeyValueRef,
    keyspace::mvcc::{self, KeySpace, Record, View},
    keyspace::schema::{RecordKey, Revision, Store, bucket},
};

pub(super) const MAX_LISTED_RECORDS: usize = 20;

pub(super) struct KeySpaceDifference {
    /// The first revision that differs, or `None` if it is compacted.
    pub first_revision: Option<i64>,
    pub finding: Finding,
}

/// Compares the bucket `key` of a db with that of the db rebuilt from its WAL. Reports only one
/// difference: in the keys, or else in the current revision, or else in a compacted record.
pub(super) fn find_key_space_difference(
    from_db: &Store<'_>,
    from_wal: &Store<'_>,
    progress: &dyn Progress,
) -> Result<Option<KeySpaceDifference>, mvcc::Error> {
    // The number of passes is not known beforehand.
    let progress = &CancellationOnly(progress);
    let db_keys = KeySpace::open(from_db)?;
    let wal_keys = KeySpace::open(from_wal)?;
    let db_revision = db_keys.current_revision();
    let wal_revision = wal_keys.current_revision();

    let higher_compact_revision =
        compact_revision_or_zero(&db_keys).max(compact_revision_or_zero(&wal_keys));
    let have_common_revision = higher_compact_revision <= db_revision.min(wal_revision);
    if have_common_revision && let Some(difference) = compare(&db_keys, &wal_keys, progress)? {
        let finding = describe_difference(&db_keys, &wal_keys, &difference, progress)?;
        return Ok(Some(KeySpaceDifference { first_revision: difference.first_revision, finding }));
    }

    let misplaced_record = find_misplaced_record(&db_keys, &wal_keys)?
        .map(|finding| KeySpaceDifference { first_revision: None, finding });
    Ok(compare_current_revisions(db_revision, wal_revision).or(misplaced_record))
}

fn compact_revision_or_zero(keys: &KeySpace<'_>) -> i64 {
    keys.compact_revision().max(0)
}

/// Turns `difference` into a finding. If both sides have the same revisions, records have changed
/// in the db (`ValueChanged`). Otherwise the files do not show which side is right (`LogDiffers`).
fn describe_difference(
    db_keys: &KeySpace<'_>,
    wal_keys: &KeySpace<'_>,
    difference: &Difference,
    progress: &dyn Progress,
) -> Result<Finding, mvcc::Error> {
    let last_revision = difference.compared_to;
    let db_compaction = compact_revision_or_zero(db_keys);
    let wal_compaction = compact_revision_or_zero(wal_keys);

    // An interrupted compaction may still have left other records.
    let have_same_compaction = db_compaction == wal_compaction;
    if have_same_compaction
        && let Some(changed) = find_changed_values(db_keys, wal_keys, 0..=last_revision)?
        && changed.count > 0
    {
        return Ok(changed.into_finding());
    }

    let higher_compact_revision = db_compaction.max(wal_compaction);
    let uncompacted_revisions = higher_compact_revision.saturating_add(1)..=last_revision;
    let changed_since_compaction = find_changed_values(db_keys, wal_keys, uncompacted_revisions)?;
    let keys =
        inspect_differing_keys(db_keys, wal_keys, difference, higher_compact_revision, progress)?;

    if let Some(changed_records) = changed_since_compaction
        && keys.old_metadata_matches
    {
        let differing_key_count = difference.count;
        let omits_keys = changed_records.count < differing_key_count;
        let most_complete_list = if omits_keys {
            ChangedValues { count: differing_key_count, first_records: keys.descriptions }
        } else {
            changed_records
        };
        return Ok(most_complete_list.into_finding());
    }

    let message = format!(
        "the db differs from the data rebuilt from its WAL. The differences start at {} \
         and affect {}: {}",
        difference
            .describe_start()
            .unwrap_or_else(|| format!("revision {last_revision} or earlier")),
        counted(difference.count, "key", "keys"),
        join_first_of_total(difference.count, &keys.descriptions)
    );
    Ok(Finding::damage(Code::LogDiffers, Place::File, message))
}

struct InspectedKeys {
    descriptions: Vec<String>,
    /// Whether the keys that were last modified up to the compaction differ only in their values.
    /// The comparison of the records since the compaction covers the other keys.
    old_metadata_matches: bool,
}

/// Looks up the keys that `difference` lists on both sides, and describes each with its last
/// revision.
fn inspect_differing_keys(
    db_keys: &KeySpace<'_>,
    wal_keys: &KeySpace<'_>,
    difference: &Difference,
    higher_compact_revision: i64,
    progress: &dyn Progress,
) -> Result<InspectedKeys, mvcc::Error> {
    let compared_revision = Some(difference.keys_at);
    let db_view = View::at(db_keys, compared_revision, progress)?;
    let wal_view = View::at(wal_keys, compared_revision, progress)?;

    let mut descriptions = Vec::new();
    let mut old_metadata_matches = true;
    for key in &difference.keys {
        let records = [db_view.get(key)?, wal_view.get(key)?];
        let mod_revisions = records.iter().flatten().map(|record| record.kv.mod_revision);
        let last_modified = mod_revisions.max().unwrap_or_default();
        descriptions.push(describe_record(key, last_modified));

        if last_modified <= higher_compact_revision {
            old_metadata_matches &= match records {
                [Some(from_db), Some(from_wal)] => {
                    are_equal_except_value(&from_db.kv, &from_wal.kv)
                }
                [None, _] | [_, None] => false,
            };
        }
    }
    Ok(InspectedKeys { descriptions, old_metadata_matches })
}

/// Finds a put from before the compaction that the db stores under another revision than the WAL.
/// Such a record changes no key, but it can change HashKV. [`compare()`] covers later revisions.
fn find_misplaced_record(
    db_keys: &KeySpace<'_>,
    wal_keys: &KeySpace<'_>,
) -> Result<Option<Finding>, mvcc::Error> {
    let compacted_in_both =
        compact_revision_or_zero(db_keys).min(compact_revision_or_zero(wal_keys));
    let Some(mut db_items) = db_keys.bucket().map(Bucket::items) else { return Ok(None) };
    let Some(mut wal_items) = wal_keys.bucket().map(Bucket::items) else { return Ok(None) };

    // `pair_sorted` does not fit, because this compares the next records even if their keys differ.
    let mut next_from_db = db_items.next().transpose()?;
    let mut next_from_wal = wal_items.next().transpose()?;
    while let Some(from_db) = next_from_db
        && let Some(from_wal) = next_from_wal
    {
        let Record { key, kv } = Record::decode(&from_wal)?;
        if key.revision.main > compacted_in_both {
            break;
        }

        // The value of a put has its revision. All deletions of a key have the same value.
        let is_put = kv.version > 0;
        let revision_order = from_db.key.cmp(from_wal.key);
        let is_misplaced = revision_order.is_ne() && from_db.value == from_wal.value && is_put;
        if is_misplaced {
            let changed = ChangedValues {
                count: 1,
                first_records: vec![describe_record(kv.key, key.revision.main)],
            };
            let place = Place::Record { bucket: bucket::KEY, key: from_db.key.to_vec() };
            return Ok(Some(Finding { place, ..changed.into_finding() }));
        }

        // A compaction need not have removed the same records from both.
        if revision_order.is_le() {
            next_from_db = db_items.next().transpose()?;
        }
        if revision_order.is_ge() {
            next_from_wal = wal_items.next().transpose()?;
        }
    }
    Ok(None)
}

/// Reports the revisions at the end that only the db or only the WAL has.
pub(super) fn compare_current_revisions(
    db_revision: i64,
    wal_revision: i64,
) -> Option<KeySpaceDifference> {
    let first = db_revision.min(wal_revision).saturating_add(1);
    let last = db_revision.max(wal_revision);
    let revisions = counted(db_revision.abs_diff(wal_revision), "revision", "revisions");

    let finding = match db_revision.cmp(&wal_revision) {
        Ordering::Equal => return None,
        Ordering::Less => {
            let message = format!(
                "the db is missing the last {revisions} recorded in its WAL ({first} to {last}). \
                 The WAL is complete back to entry 1"
            );
            Finding::damage(Code::RevisionsLost, Place::File, message)
        }
        Ordering::Greater => {
            let message =
                format!("the db contains {revisions} not recorded in its WAL ({first} to {last})");
            Finding::damage(Code::LogDiffers, Place::File, message)
        }
    };
    Some(KeySpaceDifference { first_revision: Some(first), finding })
}

/// Records that have the revision that the WAL gave them, but not the contents.
#[derive(Default)]
struct ChangedValues {
    count: u64,
    first_records: Vec<String>,
}

impl ChangedValues {
    fn add(&mut self, from_wal: &Item<'_>) {
        self.count += 1;
        if self.first_records.len() < MAX_LISTED_RECORDS {
            let revision = RecordKey::parse(from_wal.key).map_or(0, |key| key.revision.main);
            let key = KeyValueRef::decode(from_wal.value).map_or(&[][..], |record| record.key);
            self.first_records.push(describe_record(key, revision));
        }
    }

    fn into_finding(self) -> Finding {
        let message = format!(
            "{} from the WAL: {}. The WAL is complete back to entry 1",
            counted(self.count, "record in the db differs", "records in the db differ"),
            join_first_of_total(self.count, &self.first_records)
        );
        Finding::damage(Code::ValueChanged, Place::File, message)
    }
}

pub(super) fn describe_record(key: &[u8], revision: i64) -> String {
    format!("{} at revision {revision}", key.escape_ascii())
}

/// Finds the records in `revisions` whose contents differ. Returns `None` if the two sides do not
/// have the same revision keys, which means that the server did not do what the replay did.
fn find_changed_values(
    db_keys: &KeySpace<'_>,
    wal_keys: &KeySpace<'_>,
    revisions: RangeInclusive<i64>,
) -> Result<Option<ChangedValues>, mvcc::Error> {
    let first_key = Revision { main: *revisions.start(), sub: 0 }.encode();
    let last_revision = *revisions.end();
    let is_in_range = |item: &Item<'_>| {
        item.key >= first_key.as_slice()
            && RecordKey::parse(item.key).is_ok_and(|key| key.revision.main <= last_revision)
    };
    let items_in_range = |keys| {
        let items = KeySpace::bucket(keys).map(Bucket::items).into_iter().flatten();
        items.filter(move |item| item.as_ref().map_or(true, is_in_range))
    };
    let db_items = items_in_range(db_keys);
    let wal_items = items_in_range(wal_keys);

    let mut changed = ChangedValues::default();
    for pair in pair_sorted(db_items, wal_items, |a, b| a.key.cmp(b.key)) {
        let (Some(from_db), Some(from_wal)) = pair? else { return Ok(None) };
        if from_db.value != from_wal.value {
            changed.add(&from_wal);
        }
    }
    Ok(Some(changed))
}
