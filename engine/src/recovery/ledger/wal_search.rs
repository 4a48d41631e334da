//! Proves that the recovered data has applied a WAL, by finding its writes among the revisions.

use super::{
    log_entries::{WalEntries, entries_after, entry_at},
    proof::{RecoveredPrefix, RecoveryEvidence},
    reason::WalEvidence,
    requests::highest_named_revision,
    wal_match::{WalMatch, find_last_applied_write, match_wal_with_db},
};
use crate::keyspace::mvcc::Error;

impl RecoveryEvidence<'_, '_> {
    /// Finds the WALs that have the recovered data's last entry, and records them as copies of its
    /// raft log.
    pub fn record_matching_wals(&mut self) -> Result<(), Error> {
        let applied_index = self.recovered_db.applied_index;
        for input in self.inputs {
            let Some(wal) = &input.wal else { continue };
            let is_already_recorded = self
                .recovered_prefix_of(input.input_index)
                .is_some_and(|recovered_prefix| recovered_prefix.last_index >= applied_index);

            if !is_already_recorded && self.has_last_recovered_entry(wal)? {
                let recovered_prefix = RecoveredPrefix::in_same_raft_log(
                    applied_index,
                    WalEvidence::LastWritesMatchRecoveredRevisions,
                );
                self.record_recovered_prefix(input.input_index, recovered_prefix);
            }
        }
        Ok(())
    }

    /// Whether `wal` has the last entry that the recovered data applied. The index and the term
    /// must fit, and the writes up to there must match the last recovered revisions.
    fn has_last_recovered_entry(&self, wal: &WalEntries<'_>) -> Result<bool, Error> {
        let applied_index = self.recovered_db.applied_index;
        let Some(entry) = entry_at(&wal.entries, applied_index) else { return Ok(false) };
        let has_same_term = self.recovered_db.term.is_none_or(|term| term == entry.term);
        if !has_same_term || !self.may_be_recovered_log(wal, applied_index) {
            return Ok(false);
        }

        let wal_match = match_wal_with_db(
            self.recovered_db,
            self.recovered_db.revision,
            wal.up_to(applied_index),
        )?;
        Ok(wal_match == WalMatch::Confirmed)
    }

    /// Looks for the last writes of `wal`, whose db is lost, among the revisions of the recovered
    /// data. If they are there in the same order, the recovered data has applied that WAL, and the
    /// result says up to which entry.
    pub fn prefix_by_matching_writes(
        &self,
        wal: &WalEntries<'_>,
    ) -> Result<Option<RecoveredPrefix>, Error> {
        let recovered_db = self.recovered_db;
        // A client can repeat the values of the backup, so the WAL of a restored cluster needs data
        // from after a restore.
        let only_wal_shows_restore =
            wal.restore_index.is_some() && !recovered_db.is_known_to_be_restored();
        if only_wal_shows_restore {
            return Ok(None);
        }

        let entries = wal.up_to(recovered_db.applied_index);
        let Some(last_entry) = entries.last() else { return Ok(None) };
        let Some(matched_write) = find_last_applied_write(recovered_db, entries)? else {
            return Ok(None);
        };

        // A match among partly compacted revisions is weak. Reject it if clients of this WAL named
        // a higher revision than the recovered data has.
        let is_match_weakened_by_compaction =
            matched_write.revision <= recovered_db.compact_revision;
        let do_clients_contradict_match = || {
            let should_whole_wal_be_applied = wal.last_known_index <= recovered_db.applied_index;
            should_whole_wal_be_applied && highest_named_revision(wal) > recovered_db.revision
        };
        if is_match_weakened_by_compaction && do_clients_contradict_match() {
            return Ok(None);
        }

        // The later entries may have made no revision, or a compaction may have removed it.
        let later_entries = entries_after(entries, matched_write.raft_index);
        let may_be_discarded =
            recovered_db.may_have_forced_new_cluster() && last_entry.index > wal.commit_index;
        let has_applied_later_entries = self
            .may_have_applied_invisibly(later_entries, matched_write.revision)?
            && !may_be_discarded
            && self.may_be_recovered_log(wal, last_entry.index);

        let last_index =
            if has_applied_later_entries { last_entry.index } else { matched_write.raft_index };
        let is_same_raft_log = self.may_be_recovered_log(wal, last_index);
        Ok(Some(RecoveredPrefix {
            last_index,
            is_same_raft_log,
            evidence: WalEvidence::LastWritesMatchRecoveredRevisions,
        }))
    }

    /// Whether `wal` can be a copy of the recovered data's own raft log up to the entry `index`: no
    /// entry conflicts, the recovered data lists its member, and its term is not later than the
    /// recovered data's.
    fn may_be_recovered_log(&self, wal: &WalEntries<'_>, index: u64) -> bool {
        let has_conflict = self.first_conflict(wal).is_some_and(|conflict| conflict.index <= index);
        let is_from_unknown_member =
            wal.owner.is_some_and(|owner| !self.recovered_db.members.contains(&owner));

        let wal_term = wal.up_to(index).last().map(|entry| entry.term);
        let has_later_term =
            self.recovered_db.term.is_some_and(|recovered_term| wal_term > Some(recovered_term));

        !has_conflict && !is_from_unknown_member && !has_later_term
    }
}
