//! Decides by records and WAL entries whether an old copy predates the last restore of the
//! recovered data.

use super::{
    db_pair::MIN_SHARED_RECORDS,
    intact_db::{IntactDb, is_bump_marker, revision_of},
    parts::{DbAndWal, LedgerError},
    proof::RecoveryEvidence,
    records::RecordComparison,
};
use crate::keyspace::mvcc::{self, Record};

impl RecoveryEvidence<'_, '_> {
    /// Whether the recovered data's raft log began with a restore, and `old_member` has
    /// nothing of that log, so that it is from before the restore. This finds a restore that has
    /// kept the member ids and the revision.
    pub fn predates_restored_log(&self, old_member: &DbAndWal<'_>) -> Result<bool, LedgerError> {
        let Some(old_wal) = &old_member.wal else { return Ok(false) };
        let has_recovered_entries = || self.prefix_by_shared_entries(old_wal).is_some();
        let is_restored = self.restore_index().is_some();
        if !is_restored || has_recovered_entries() {
            return Ok(false);
        }

        // Such a WAL would share entries with the recovered raft log if it were a copy of it.
        let has_start_of_log = old_wal.has_entry(1) || old_wal.restore_index.is_some();
        if has_start_of_log {
            return Ok(true);
        }

        // A purged WAL may just have lost the common entries. Then look at the newest record that
        // both dbs share: if the recovered raft log never put it, it came through the restore, and
        // the old member has nothing from after that.
        let Some(old_db) = &old_member.db else { return Ok(false) };
        let newest_matching_revision =
            RecordComparison::between(old_db, old_db.revision, self.recovered_db, self.progress)?
                .newest_matching_revision;
        let newest_shared_record = old_db.first_record_at(newest_matching_revision)?;
        let shares_write_after_restore =
            newest_shared_record.is_some_and(|record| self.has_recovered_put(&record.kv));
        Ok(!shares_write_after_restore)
    }

    /// Whether the records allow that `old_db` is from before a restore, and the recovered data
    /// from after it. Both must have a common past, and `old_db` must have nothing that the
    /// recovered data's cluster wrote since its last restore.
    pub fn may_db_predate_last_restore(&self, old_db: &IntactDb<'_>) -> Result<bool, LedgerError> {
        let shares_write_after_restore = self.shares_record_after_restore(old_db)?;
        let comparison =
            RecordComparison::between(old_db, old_db.revision, self.recovered_db, self.progress)?;

        // A cluster that has started empty creates its first keys at the same revisions again.
        // After a bump, the versions that the restore has brought back differ too.
        let first_difference = match comparison.new_restored_from {
            Some(_) => comparison.first_conflicting_revision,
            None => comparison.first_differing_revision,
        };
        let differs_only_at_end =
            first_difference.is_none_or(|revision| revision > comparison.newest_matching_revision);
        let has_common_past = comparison.equal_records >= MIN_SHARED_RECORDS
            || (comparison.equal_records > 0 && differs_only_at_end);

        Ok(has_common_past && !shares_write_after_restore)
    }

    /// Whether `old_db` has a record that the recovered data's cluster wrote after its last
    /// restore. The bump marker of that restore shows where it was. Without one, only the very last
    /// recovered record is sure to be from after it.
    pub fn shares_record_after_restore(&self, old_db: &IntactDb<'_>) -> Result<bool, LedgerError> {
        let mut is_after_last_restore = false;
        let mut shares_record_after_bump = false;
        let mut shares_current_record = false;

        for item in self.recovered_db.raw_records() {
            let item = item?;
            if is_bump_marker(&item) {
                let is_bump_of_earlier_restore =
                    revision_of(&item)? < self.recovered_db.min_start_revision();
                is_after_last_restore = !is_bump_of_earlier_restore;
                shares_record_after_bump = false;
                shares_current_record = false;
                continue;
            }

            let old_item = old_db.raw_record(item.key)?;
            shares_current_record = old_item
                .is_some_and(|old_item| self.recovered_db.record_equals(&item, old_db, &old_item));
            shares_record_after_bump |= is_after_last_restore && shares_current_record;
        }

        let is_newest_record_shared = shares_current_record;
        Ok(shares_record_after_bump || is_newest_record_shared)
    }

    /// Whether `old_db` and the recovered data had already diverged before the recovered data's
    /// last restore, for example because a machine was set back to a disk image. That restore then
    /// does not explain why the recovered data lacks the writes of `old_db`.
    ///
    /// The recovered data's records up to its `min_start_revision` came from the
    /// restored backup. If `old_db` continues that backup, it had each of them too. Records from
    /// before the raft log of `old_db` are not compared, because `old_db` may itself come from a
    /// restore.
    pub fn diverged_before_last_restore(&self, old_db: &IntactDb<'_>) -> Result<bool, LedgerError> {
        let last_restored_revision = self.recovered_db.min_start_revision().min(old_db.revision);
        // Building this index reads the whole db, so it waits until a compacted record needs it.
        let mut cached_old_keys = None;

        for item in self.recovered_db.raw_records() {
            self.progress.go_on().map_err(mvcc::Error::from)?;
            let item = item?;
            let revision = revision_of(&item)?;
            if revision > last_restored_revision {
                break;
            }
            let predates_old_log = revision <= old_db.min_start_revision();
            if is_bump_marker(&item) || predates_old_log {
                continue;
            }

            let is_uncompacted_in_old = revision > old_db.compact_revision;
            let old_may_have_had_record = match old_db.raw_record(item.key)? {
                Some(old_item) => self.recovered_db.record_equals(&item, old_db, &old_item),
                None if is_uncompacted_in_old => false,
                // A compaction only removes a record if a later one has overwritten or deleted its
                // key.
                None => {
                    let old_keys = match &mut cached_old_keys {
                        Some(old_keys) => old_keys,
                        unbuilt @ None => {
                            unbuilt.insert(old_db.key_index_at(old_db.revision, self.progress)?)
                        }
                    };
                    let latest_version = old_keys.get(Record::decode(&item)?.kv.key)?;
                    let was_deleted_later = latest_version.is_none();
                    let was_overwritten_later =
                        latest_version.is_some_and(|latest| latest.kv.mod_revision > revision);
                    was_deleted_later || was_overwritten_later
                }
            };
            if !old_may_have_had_record {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
