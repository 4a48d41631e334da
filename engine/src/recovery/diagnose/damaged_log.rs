//! Finds changed values in a db whose WAL is damaged, using the entries before the damage.

use super::{AgainstError, against::force_new_cluster_position, compare::are_equal_except_value};
use crate::{
    base::progress::Progress,
    input::member::{Opened, Options},
    input::replay::Report,
    keyspace::mvcc::{self, KeySpace, Record},
    keyspace::schema::{RecordKey, Store},
};

/// A record of the db that the WAL wrote differently.
pub(super) struct RecordDifferingFromWal {
    pub revision_key: RecordKey,
    pub key: Vec<u8>,
    /// The encoded record as the WAL wrote it, if only the value differs. A changed key is not
    /// repaired, because repairing it here and not after the damage would split its history.
    pub with_repaired_value: Option<Vec<u8>>,
}

/// The records that both the db and the intact part of its WAL have.
#[derive(Default)]
pub(super) struct CommonRecords {
    pub count: usize,
    pub changed: Vec<RecordDifferingFromWal>,
}

/// Rebuilds a db from the intact beginning of the WAL, and compares the records that both dbs have.
/// Returns no records if the WAL cannot show a change, for example because its beginning is
/// missing.
pub(super) fn compare_with_wal_prefix(
    opened: &Opened,
    options: &Options,
    progress: &dyn Progress,
) -> Result<CommonRecords, AgainstError> {
    // The damage may be such that no entry can be applied. The diagnosis has reported it.
    let rebuilt = last_comparable_index(opened)
        .and_then(|index| opened.rebuild_from_wal(index, options, progress).ok());
    progress.go_on().map_err(mvcc::Error::from)?;
    let Some(rebuilt) = rebuilt else { return Ok(CommonRecords::default()) };
    if !rebuilt.wal_replay().is_some_and(is_replay_deterministic) {
        return Ok(CommonRecords::default());
    }

    let common_records = compare_common_records(opened, &rebuilt);
    rebuilt.check()?;
    Ok(common_records?)
}

/// Whether every server gets the same result from the replayed entries.
pub(super) fn is_replay_deterministic(replay: &Report) -> bool {
    let has_member_dependent_txn = !replay.txns_writing_on_some_members_only.is_empty();
    let has_restart_dependent_entry = replay.first_request_with_ambiguous_outcome.is_some();
    !has_member_dependent_txn && !has_restart_dependent_entry
}

/// Returns the last committed entry that the db has applied, and up to which the WAL has no gap.
/// Returns `None` if the WAL cannot rebuild the db, or `--force-new-cluster` has overwritten
/// entries.
fn last_comparable_index(opened: &Opened) -> Option<u64> {
    let wal = opened.raft_files()?.as_log();
    let replay = opened.wal_replay()?;
    if !opened.wal()?.can_rebuild_db() || force_new_cluster_position(opened, replay).is_some() {
        return None;
    }

    let indexes = wal.effective().into_iter().map(|logged| logged.entry.index);
    let (last_before_gap, _) =
        indexes.zip(1..).take_while(|(index, expected)| index == expected).last()?;
    Some(last_before_gap.min(replay.consistent_index).min(wal.hard_state.commit?))
}

/// Finds the records of `opened` that differ from those of `rebuilt`. Compares only the records
/// that both have, because a lost entry may have been a compaction.
fn compare_common_records(opened: &Opened, rebuilt: &Opened) -> Result<CommonRecords, mvcc::Error> {
    let db_keys = KeySpace::open(&Store::new(opened.database()?))?;
    let wal_keys = KeySpace::open(&Store::new(rebuilt.database()?))?;
    let Some(db_bucket) = db_keys.bucket() else { return Ok(CommonRecords::default()) };
    let Some(wal_bucket) = wal_keys.bucket() else { return Ok(CommonRecords::default()) };

    let mut count = 0;
    let mut changed = Vec::new();
    let mut confirmed_change_count = 0;
    let mut pending_mismatches = 0_usize;
    for from_wal in wal_bucket.items() {
        let from_wal = from_wal?;
        let Some(from_db) = db_bucket.item(from_wal.key)? else { continue };
        count += 1;

        let mut is_same_write = db_keys
            .value_encoding()
            .are_records_equal(from_db.value, (wal_keys.value_encoding(), from_wal.value));
        if !is_same_write {
            let Record { key: revision_key, kv } = Record::decode(&from_wal)?;
            is_same_write = Record::decode(&from_db)
                .is_ok_and(|stored| are_equal_except_value(&stored.kv, &kv));
            let with_repaired_value = is_same_write.then(|| from_wal.value.to_vec());
            changed.push(RecordDifferingFromWal {
                revision_key,
                key: kv.key.to_vec(),
                with_repaired_value,
            });
        }

        // Another write at this revision may mean that the server numbered its writes differently
        // from here on. As many matching writes after it rule that out.
        if is_same_write {
            pending_mismatches = pending_mismatches.saturating_sub(1);
        } else {
            pending_mismatches += 1;
        }
        let is_revision_shift_ruled_out = pending_mismatches == 0;
        if is_revision_shift_ruled_out {
            confirmed_change_count = changed.len();
        }
    }

    changed.truncate(confirmed_change_count);
    Ok(CommonRecords { count, changed })
}
