//! Checks whether the new db of a pair has the leases, users and roles of the old one.

use std::collections::BTreeSet;

use super::{
    db_pair::OldAndNewDb, leases_and_auth::remove_differences_explained_by, line::LedgerLine,
    log_entries::BEFORE_FIRST_INDEX, reason::LossCheckOutcome,
};
use crate::{keyspace::mvcc::Error, keyspace::schema::record_id::RecordId};

/// What is known about the order of two dbs whose records agree.
#[derive(Clone, Copy)]
pub(super) struct OldToNewRelation {
    /// Whether both have one raft log.
    pub is_same_raft_log: bool,
    /// Whether the old db is shown to be the earlier one.
    pub is_old_proven_earlier: bool,
    /// Whether the new db was restored from the old one's revision, and has taken writes since.
    pub is_restored_and_written: bool,
}

impl OldAndNewDb<'_> {
    /// Reports the leases, users and roles of the old db that the new db lacks or may lack. Returns
    /// `None` if there are none. These have no revisions, so only WAL entries, or the `relation`
    /// that the keys of both dbs have shown, tell which of two differing versions is the newer.
    pub fn find_loss_in_leases_and_auth(
        &self,
        relation: OldToNewRelation,
    ) -> Result<Option<LedgerLine>, Error> {
        let differences = self.unexplained_differences(relation);
        if differences.is_empty() {
            return Ok(None);
        }

        // If the new db has every entry of the old one, only damage explains a difference, and
        // other copies can show whose it is.
        let is_old_damaged =
            self.new_has_old_entries() && self.are_new_records_confirmed(&differences)?;
        if is_old_damaged {
            return Ok(None);
        }

        let is_proven_loss =
            self.new_lacks_auth_changes() || self.is_new_db_behind() || self.new_has_old_entries();
        let reason = if is_proven_loss {
            LossCheckOutcome::LeaseOrAuthChangesLost
        } else {
            LossCheckOutcome::LeasesOrUsersDiffer
        };
        let report = LedgerLine::new(reason).with_affected_leases_and_auth(&differences);
        Ok(Some(LedgerLine { keys_written: Some(0), ..report }))
    }

    /// The leases, users and roles in which the old and the new db differ, without those that later
    /// changes explain or may explain. `relation` is what their keys have shown about the two dbs.
    fn unexplained_differences(&self, relation: OldToNewRelation) -> BTreeSet<RecordId> {
        let old_db = self.old_db;
        let mut differences = old_db.leases_and_auth.differences_from(&self.new_db.leases_and_auth);
        self.remove_uncommitted_differences(&mut differences);

        let may_be_explained = !self.new_lacks_auth_changes();
        if !may_be_explained {
            return differences;
        }

        let has_all_later_entries = self
            .new_db_evidence
            .remove_differences_explained_after(&mut differences, self.end_of_old_db(relation));
        let may_have_added_records = relation.is_restored_and_written && !has_all_later_entries;
        if may_have_added_records {
            // The writes since the restore may have added anything, so only what the old db has
            // counts. Leases do not: one with keys would have shown as a difference in the keys,
            // and one without holds no data.
            differences.retain(|record_id| {
                let is_covered_by_key_comparison = record_id.is_lease();
                !is_covered_by_key_comparison && old_db.leases_and_auth.contains(record_id)
            });
        }

        // The entries between the old db and a later restore are unknown too.
        let has_gap_in_log = relation.is_same_raft_log && !has_all_later_entries;
        let is_old_from_before_restore =
            !relation.is_same_raft_log && relation.is_old_proven_earlier;
        let unknown_entries_may_explain_all = has_gap_in_log || is_old_from_before_restore;
        if unknown_entries_may_explain_all { BTreeSet::new() } else { differences }
    }

    /// Removes the differences that the uncommitted entries in the old db explain. Those entries
    /// are checked with its WAL, and not with the db.
    fn remove_uncommitted_differences(&self, differences: &mut BTreeSet<RecordId>) {
        let last_compared_index = self.old_db_position.applied_index;
        let last_replayed_index = self.old_db.applied_index;
        let uncommitted_entries =
            self.old_input.wal.iter().flat_map(|wal| wal.after(last_compared_index));
        for entry in uncommitted_entries.take_while(|entry| entry.index <= last_replayed_index) {
            remove_differences_explained_by(differences, entry);
        }
    }

    /// Whether the auth revision shows that the old db has changes of users or roles that the new
    /// db lacks. It shows nothing if it includes uncommitted entries, or if the new db has applied
    /// all entries of the old one anyway.
    fn new_lacks_auth_changes(&self) -> bool {
        let last_compared_index = self.old_db_position.applied_index;
        let old_has_uncommitted_entries = last_compared_index < self.old_db.applied_index;
        !old_has_uncommitted_entries
            && !self.new_has_old_entries()
            && !self.old_db.leases_and_auth.may_precede(&self.new_db.leases_and_auth)
    }

    /// Whether the new db has the same revision as the old one, but ends earlier in the same raft
    /// log. Any difference in leases, users or roles is then a loss, because nothing later can have
    /// changed them in the new db. etcd 3.4 does not record its last entry reliably.
    fn is_new_db_behind(&self) -> bool {
        let Self { old_db, new_db, .. } = *self;
        let is_new_index_reliable = new_db.is_from_etcd_3_5_or_later();
        old_db.revision == new_db.revision
            && new_db.applied_index < old_db.applied_index
            && is_new_index_reliable
            && new_db.may_be_earlier_state_of(old_db)
    }

    /// The raft index in the new db's own log after which its entries may have changed the leases
    /// and users of the old db.
    ///
    /// If both have one raft log, which `relation` tells, that is the end of the old db, or the
    /// last entry that the new one is known to have of it. If a restore began the new log, all of
    /// its entries are later, so the index is 0. Otherwise a forced start of a new cluster may have
    /// replaced the old db's last entries, and the index is not after that start.
    fn end_of_old_db(&self, relation: OldToNewRelation) -> u64 {
        let mut last_old_index = self.old_db_position.applied_index;
        if let Some(shared_prefix) = self.old_wal_prefix
            && self.new_has_old_entries()
        {
            last_old_index = last_old_index.min(shared_prefix.last_index);
        }
        if relation.is_same_raft_log {
            return last_old_index;
        }

        let new_log_began_with_restore = self.new_db_evidence.restore_index().is_some();
        if new_log_began_with_restore {
            return BEFORE_FIRST_INDEX;
        }

        match self.new_db_evidence.force_new_cluster_index() {
            Some(force_new_cluster_index) => force_new_cluster_index.min(last_old_index),
            None => last_old_index,
        }
    }
}
