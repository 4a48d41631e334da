//! Decides what it means that the records of two dbs differ: damage, lost writes, or a diverged
//! timeline.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    db_pair::OldAndNewDb,
    intact_db::{EMPTY_DB_REVISION, is_bump_marker_key},
    leaves::differs_by_disk_damage,
    line::{LedgerLine, RelationToRecoveredData},
    reason::LossCheckOutcome,
    records::RecordComparison,
};
use crate::{
    formats::{bolt::salvage::Pages, pb::wire::KeyValueRef},
    keyspace::schema::record_id::RecordId,
    keyspace::{
        mvcc::{Error, Record},
        schema::bucket,
    },
};

impl OldAndNewDb<'_> {
    /// Reports a loss if records differ, if the old db is ahead, or if the new db was restored from
    /// an earlier revision. Differing records do not count if the old db is shown to be the damaged
    /// one.
    pub fn find_loss_in_records(
        &self,
        comparison: &RecordComparison<'_>,
        last_old_write_revision: i64,
        may_dbs_share_raft_log: bool,
    ) -> Result<Option<LedgerLine>, Error> {
        if let Some(report) = self.explain_differing_records(comparison, may_dbs_share_raft_log)? {
            return Ok(Some(report));
        }

        if last_old_write_revision > self.new_db.revision {
            return self
                .describe_old_writes_after(
                    self.new_db.revision,
                    LossCheckOutcome::NewerThanRecoveredData,
                )
                .map(Some);
        }

        if let Some(restored_revision) = comparison.new_restored_from
            && restored_revision < last_old_write_revision
        {
            let reason = LossCheckOutcome::AfterRestoredRevision { revision: restored_revision };
            let report = self.describe_old_writes_after(restored_revision, reason)?;
            return Ok(Some(LedgerLine { timeline: RelationToRecoveredData::Diverged, ..report }));
        }
        Ok(None)
    }

    /// Reports a difference at a common revision as damage or as a diverged timeline. Returns
    /// `None` if there is none, or if the old db is shown to be the damaged one.
    fn explain_differing_records(
        &self,
        comparison: &RecordComparison<'_>,
        may_dbs_share_raft_log: bool,
    ) -> Result<Option<LedgerLine>, Error> {
        let Some(differing_revision) = comparison.first_differing_revision else { return Ok(None) };

        // On diverged timelines everything differs. One other value, with equal records after it,
        // is damage.
        let differs_in_one_value =
            !comparison.differs_in_more_than_values && comparison.differing_keys.len() == 1;
        let has_later_equal_records = differing_revision < comparison.newest_matching_revision;
        let has_same_index = self.old_db.applied_index == self.new_db.applied_index;
        let do_dbs_agree_otherwise =
            differs_in_one_value && (has_later_equal_records || has_same_index);
        let is_same_raft_log =
            self.new_has_old_entries() || (may_dbs_share_raft_log && do_dbs_agree_otherwise);
        if is_same_raft_log && self.are_new_records_confirmed(&comparison.differing_records)? {
            return Ok(None);
        }

        let is_isolated_difference = differs_in_one_value && has_later_equal_records;
        let is_damage = is_same_raft_log || is_isolated_difference;
        if is_damage {
            return self
                .describe_damaged_record(comparison, differing_revision, is_same_raft_log)
                .map(Some);
        }

        let diverged_after = self.last_revision_before_divergence(comparison, differing_revision);
        let diverged_after = diverged_after.max(self.last_revision_before_restore(comparison));
        let diverged_after = self.common_backup_after(diverged_after)?.unwrap_or(diverged_after);
        let report =
            self.describe_old_writes_after(diverged_after, LossCheckOutcome::DivergedTimeline)?;
        Ok(Some(LedgerLine { timeline: RelationToRecoveredData::Diverged, ..report }))
    }

    /// Returns a revision up to which the new db was restored from the old one's timeline, unless
    /// their records contradict that.
    fn last_revision_before_restore(&self, comparison: &RecordComparison<'_>) -> i64 {
        let is_common = |revision: &i64| {
            *revision < self.old_db.revision
                && comparison.newest_matching_revision > 0
                && comparison.first_conflicting_revision.is_none_or(|first| first > *revision)
        };
        self.estimate_restored_revision(comparison).filter(is_common).unwrap_or(EMPTY_DB_REVISION)
    }

    /// Returns the revision of the latest backup after `revision` that both dbs continue. Their
    /// compactions may have removed the records that they had in common up to there.
    fn common_backup_after(&self, revision: i64) -> Result<Option<i64>, Error> {
        let backups = self.new_db_evidence.inputs.iter().filter(|input| input.is_backup());
        let possible_forks = revision + 1..self.old_db.revision.min(self.new_db.revision + 1);

        let mut latest = None;
        for backup in backups.filter_map(|input| input.db.as_ref()) {
            let continues_backup = |db| {
                let progress = self.new_db_evidence.progress;
                let comparison = RecordComparison::between(backup, backup.revision, db, progress)?;
                let has_common_past = comparison.newest_matching_revision > 0;
                Ok::<_, Error>(has_common_past && comparison.first_differing_revision.is_none())
            };
            if possible_forks.contains(&backup.revision)
                && continues_backup(self.old_db)?
                && continues_backup(self.new_db)?
            {
                latest = latest.max(Some(backup.revision));
            }
        }
        Ok(latest)
    }

    /// The revision of the last equal record before the difference. It is always below the old db's
    /// revision, so that at least its last write counts as diverged.
    fn last_revision_before_divergence(
        &self,
        comparison: &RecordComparison<'_>,
        first_differing_revision: i64,
    ) -> i64 {
        let last_equal_revision = if comparison.newest_matching_revision < first_differing_revision
        {
            comparison.newest_matching_revision.max(EMPTY_DB_REVISION)
        } else {
            first_differing_revision - 1
        };
        let revision_before_last_old_write = self.old_db.revision - 1;
        last_equal_revision.min(revision_before_last_old_write)
    }

    /// Whether the new db has the right copy of every disputed record, in which it differs from the
    /// old db. For each record, the first evidence decides: the old db's page is visibly
    /// overwritten, a WAL has the put of only one of the two values, or the members vote.
    pub fn are_new_records_confirmed(
        &self,
        differing_records: &BTreeSet<RecordId>,
    ) -> Result<bool, Error> {
        let is_covered_by_wal_checksums =
            self.new_db_evidence.is_rebuilt_from_wal && self.new_has_old_entries();
        if is_covered_by_wal_checksums {
            return Ok(true);
        }

        for record_id in differing_records {
            if !self.is_new_record_correct(record_id)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether the new db has the right version of one disputed record. See
    /// [`Self::are_new_records_confirmed`] for the evidence.
    fn is_new_record_correct(&self, record_id: &RecordId) -> Result<bool, Error> {
        let old_value = self.old_db.normalized_value(record_id)?;
        let new_value = self.new_db.normalized_value(record_id)?;

        if record_id.bucket == bucket::KEY
            && let Some(old_value) = old_value
            && let Some(new_value) = new_value
        {
            let old_pages = self.old_input.unchecksummed_file.map(Pages::open);
            if old_pages.is_some_and(|pages| differs_by_disk_damage(&pages, old_value, new_value)) {
                return Ok(true);
            }

            if let Ok(old_kv) = KeyValueRef::decode(old_value)
                && let Ok(new_kv) = KeyValueRef::decode(new_value)
            {
                let is_old_in_wal = self.new_db_evidence.has_recovered_put(&old_kv);
                let is_new_in_wal = self.new_db_evidence.has_recovered_put(&new_kv);
                let wal_has_only_one_version = is_old_in_wal != is_new_in_wal;
                if wal_has_only_one_version {
                    return Ok(is_new_in_wal);
                }
            }
        }

        self.new_db_evidence.recovered_value_wins_vote(record_id, old_value)
    }

    /// Reports that the compared records first differ at `revision` because one of the two dbs is
    /// damaged, and nothing proves which. `is_same_raft_log` says whether both may come from one
    /// raft log. If the old db is an earlier backup and most files agree with the new db, that is
    /// only a possible loss, and otherwise a loss.
    fn describe_damaged_record(
        &self,
        comparison: &RecordComparison<'_>,
        revision: i64,
        is_same_raft_log: bool,
    ) -> Result<LedgerLine, Error> {
        let is_earlier_backup =
            self.old_input.is_backup() && self.old_db_position.revision <= self.new_db.revision;
        let is_old_superseded = is_same_raft_log && is_earlier_backup;

        let mut most_dbs_agree_with_new = true;
        for record_id in &comparison.differing_records {
            let old_value = self.old_db.normalized_value(record_id)?;
            most_dbs_agree_with_new &=
                self.new_db_evidence.recovered_value_has_more_dbs(record_id, old_value)?;
        }

        let reason = if is_old_superseded && most_dbs_agree_with_new {
            LossCheckOutcome::RecordDiffersFromMostFiles { revision }
        } else {
            LossCheckOutcome::RecordDiffers { revision }
        };
        Ok(LedgerLine::new(reason).with_affected_keys(&comparison.differing_keys))
    }

    /// Reports with this `reason` what the old db wrote after `revision`, and the new db lacks: the
    /// number of transactions, their keys, and the leases, users and roles that differ. The number
    /// is unknown if the old db has compacted some of those revisions.
    fn describe_old_writes_after(
        &self,
        revision: i64,
        reason: LossCheckOutcome,
    ) -> Result<LedgerLine, Error> {
        let mut last_records = BTreeMap::new();
        let mut transaction_count = 0;
        let mut last_counted_revision = revision;
        for item in self.old_db.raw_records() {
            let record = Record::decode(&item?)?;
            let record_revision = record.key.revision.main;
            if record_revision <= revision || is_bump_marker_key(record.kv.key) {
                continue;
            }

            last_records.insert(record.kv.key, record);
            // One transaction writes several records with the same revision.
            let starts_new_transaction = record_revision != last_counted_revision;
            if starts_new_transaction {
                last_counted_revision = record_revision;
                transaction_count += 1;
            }
        }

        // A key is only affected if the new db does not have the same value and lease anyway.
        let new_keys = self.new_db.latest_key_index(self.new_db_evidence.progress)?;
        let mut changed_keys = BTreeSet::new();
        for (key, old) in last_records {
            let is_unchanged = match new_keys.get(key)? {
                None => old.key.tombstone,
                Some(new) => {
                    let content =
                        KeyValueRef { value: old.kv.value, lease: old.kv.lease, ..new.kv };
                    !old.key.tombstone && self.old_db.kv_equals(content, self.new_db, new.kv)
                }
            };
            changed_keys.extend((!is_unchanged).then_some(key));
        }

        let mut lost_leases_and_auth =
            self.old_db.leases_and_auth.differences_from(&self.new_db.leases_and_auth);
        let has_new_db_continued = revision != self.new_db.revision;
        if has_new_db_continued {
            // What only the new db has is no loss.
            lost_leases_and_auth
                .retain(|record_id| self.old_db.leases_and_auth.contains(record_id));
        }

        let is_count_complete = self.old_db.compact_revision <= revision;
        Ok(LedgerLine {
            revisions: Some((revision.saturating_add(1), self.old_db.revision)),
            writes: is_count_complete.then_some(transaction_count),
            ..LedgerLine::new(reason)
                .with_affected_keys(&changed_keys)
                .with_affected_leases_and_auth(&lost_leases_and_auth)
        })
    }
}
