//! Finds evidence that the recovered data has the writes of a WAL that has no db and ended long
//! ago: its member was removed, or its cluster was restored from its end.

use std::{
    collections::{BTreeMap, HashSet},
    ops::Range,
};

use super::{
    intact_db::{EMPTY_DB_REVISION, RevisionRange, is_bump_marker, revision_of},
    leases_and_auth::changes_auth,
    log_entries::{WalEntries, are_consecutive},
    proof::{RecoveredPrefix, RecoveryEvidence},
    reason::WalEvidence,
    records::revision_before_round_bump,
    requests::{
        RevisionCondition, deletes_key, highest_named_revision, may_write_keys, revision_conditions,
    },
    wal_match::{WalMatch, find_raft_index_of_revision, match_wal_with_db},
};
use crate::keyspace::mvcc::MAX_PLAUSIBLE_REVISION;
use crate::{
    formats::pb::{
        kvpb::DeleteRangeRequest,
        requestpb::{InternalRaftRequest, KeyWrite},
        wire::{EntryRef, KeyValueRef},
    },
    keyspace::mvcc::ROUND_BUMP_UNIT,
    keyspace::mvcc::{Error, Record},
};

impl RecoveryEvidence<'_, '_> {
    /// Returns all of `wal`, which has no db, as recovered if the cluster has removed its member in
    /// an orderly way and gone on. Raft has then kept each of its acknowledged entries.
    pub fn prefix_by_member_removal(&self, wal: &WalEntries<'_>) -> Option<RecoveredPrefix> {
        let recovered_db = self.recovered_db;
        let last_entry = wal.entries.last()?;
        let is_member_removed = recovered_db.removed_members.contains(&wal.owner?);

        // A restore forgets the removed members, but one with the old token gives their ids again.
        let highest_seen_revision = highest_named_revision(wal);
        let may_predate_restore =
            highest_seen_revision.max(EMPTY_DB_REVISION) < recovered_db.min_start_revision();
        let is_same_raft_log = !may_predate_restore
            && highest_seen_revision <= recovered_db.revision
            && recovered_db.term.is_none_or(|term| last_entry.term <= term);
        let has_cluster_continued =
            wal.last_known_index < recovered_db.applied_index && self.first_conflict(wal).is_none();

        // A forced start of a new cluster keeps only one voter, and can drop entries. Two common
        // voters rule that out, and so do ordinary removals.
        let have_several_voters_survived =
            wal.voters.intersection(&recovered_db.voters).count() > 1;
        let rules_out_force_new_cluster = have_several_voters_survived
            || (!wal.voters.is_empty() && self.were_voters_removed_normally(&wal.voters));

        let has_kept_all_entries = is_member_removed
            && is_same_raft_log
            && has_cluster_continued
            && rules_out_force_new_cluster;
        has_kept_all_entries.then(|| {
            RecoveredPrefix::in_same_raft_log(wal.last_known_index, WalEvidence::MemberRemoved)
        })
    }

    /// Returns all of `wal`, which has no db, as recovered if a restore in the recovered data's
    /// past began at the very revision at which this WAL ends, and so kept all of its writes.
    pub fn prefix_by_later_restore(
        &self,
        wal: &WalEntries<'_>,
    ) -> Result<Option<RecoveredPrefix>, Error> {
        let Some(last_entry) = wal.entries.last() else { return Ok(None) };
        let whole_wal = |evidence| RecoveredPrefix {
            last_index: last_entry.index,
            is_same_raft_log: false,
            evidence,
        };

        // Users and roles have no revisions, so a revision does not show that the restore had the
        // last changes of them.
        let requests_newest_first = wal.entries.iter().rev().filter_map(EntryRef::request);
        let mut after_last_key_write =
            requests_newest_first.take_while(|request| !may_write_keys(request));
        let ends_with_auth_change = after_last_key_write.any(|request| changes_auth(&request));
        if ends_with_auth_change {
            return Ok(None);
        }

        let mut previous_revision = EMPTY_DB_REVISION;
        for item in self.recovered_db.raw_records() {
            let item = item?;
            let revision = revision_of(&item)?;
            if is_bump_marker(&item)
                && self.was_restored_from_end_of(wal, previous_revision..revision)?
            {
                return Ok(Some(whole_wal(WalEvidence::RestoredFromItsEnd)));
            }

            // The next restore compacts the bump marker away, so only the jump in the revisions
            // remains.
            let is_bump_sized_gap = revision - previous_revision > ROUND_BUMP_UNIT;
            let may_bump_marker_be_compacted = revision <= self.recovered_db.compact_revision;
            if is_bump_sized_gap
                && may_bump_marker_be_compacted
                && self.is_superseded_after_bump(wal, previous_revision..revision)?
            {
                return Ok(Some(whole_wal(WalEvidence::RestoredAndOverwritten)));
            }
            previous_revision = revision;
        }
        Ok(None)
    }

    /// Whether `wal` made the recovered data's revisions before the gap of
    /// a revision bump, and the recovered data would be the same with and without its remaining
    /// writes.
    fn is_superseded_after_bump(
        &self,
        wal: &WalEntries<'_>,
        gap_between_records: Range<i64>,
    ) -> Result<bool, Error> {
        let Some(last_matched_index) = find_raft_index_of_revision(
            self.recovered_db,
            gap_between_records.start,
            &wal.entries,
        )?
        else {
            return Ok(false);
        };
        let remaining_requests =
            Vec::from_iter(wal.after(last_matched_index).iter().filter_map(EntryRef::request));
        let has_auth_change = remaining_requests.iter().any(changes_auth);
        if has_auth_change {
            return Ok(false);
        }

        // With a round bump, the gap shows how many more revisions the restored db can have had.
        let Range { start: last_revision_before_gap, end: first_revision_after_gap } =
            gap_between_records;
        let gap_end_without_bump =
            revision_before_round_bump(last_revision_before_gap, first_revision_after_gap);
        let max_compacted_writes_in_gap = gap_end_without_bump - last_revision_before_gap - 1;
        let puts_outside_txns =
            remaining_requests.iter().filter(|request| request.put.is_some()).count();
        let do_puts_fit_into_gap = puts_outside_txns as i64 <= max_compacted_writes_in_gap;
        if !do_puts_fit_into_gap {
            return Ok(false);
        }

        let mut unexplained_changes = KeyChanges::from_requests(&remaining_requests);
        for item in self.recovered_db.raw_records() {
            let record = Record::decode(&item?)?;
            let is_written_after_restore = record.key.revision.main >= first_revision_after_gap;
            if is_written_after_restore {
                unexplained_changes.put_keys.remove(record.kv.key);
                continue;
            }

            // The compaction would have removed this record if the write had been applied.
            let proves_write_was_not_applied = unexplained_changes.would_replace(&record.kv);
            if proves_write_was_not_applied {
                return Ok(false);
            }
        }

        self.remove_keys_deleted_after_restore(&mut unexplained_changes, first_revision_after_gap)?;
        Ok(unexplained_changes.put_keys.is_empty())
    }

    /// Removes the keys that the restored cluster deleted from `changes`. The compaction has
    /// removed their tombstones, so only that cluster's WAL shows these deletions.
    fn remove_keys_deleted_after_restore(
        &self,
        changes: &mut KeyChanges<'_>,
        revision_after_restore: i64,
    ) -> Result<(), Error> {
        let Some(restored_wal) = self.find_restored_wal_with_revision(revision_after_restore)?
        else {
            return Ok(());
        };

        for request in restored_wal.entries.iter().filter_map(EntryRef::request) {
            if let Some(delete) = &request.delete_range {
                changes.put_keys.retain(|key| !deletes_key(delete, key));
            }
        }
        Ok(())
    }

    /// Finds the input whose WAL began with a restore, and has the put of the recovered data's
    /// `revision`.
    fn find_restored_wal_with_revision(
        &self,
        revision: i64,
    ) -> Result<Option<&WalEntries<'_>>, Error> {
        let Some(Record { kv, .. }) = self.recovered_db.first_record_at(revision)? else {
            return Ok(None);
        };
        let is_matching_put = |write: KeyWrite<'_>| match write {
            KeyWrite::Put(put) => {
                put.key == kv.key && self.recovered_db.value_equals(&kv, &put.value)
            }
            KeyWrite::Delete(_) => false,
        };

        let wals = self.inputs.iter().filter_map(|input| input.wal.as_ref());
        let mut wals_begun_by_restore = wals.filter(|wal| wal.restore_index.is_some());
        Ok(wals_begun_by_restore.find(|wal| {
            let mut requests = wal.entries.iter().filter_map(EntryRef::request);
            requests.any(|request| request.writes().any(is_matching_put))
        }))
    }

    /// Whether a restored backup had exactly the writes of `wal`. The bump of that restore has left
    /// `gap_between_records` in the recovered revisions, from the last older record to the bumped
    /// revision.
    ///
    /// People choose round bumps, so the last digits of the bumped revision give the restored one.
    /// The WAL's last writes must not contradict the recovered data's records up to that revision.
    /// The revisions that clients named in their requests may also give a range for the WAL's last
    /// revision. The restored one must then not lie above it. Without such a range, the last writes
    /// must match.
    fn was_restored_from_end_of(
        &self,
        wal: &WalEntries<'_>,
        gap_between_records: Range<i64>,
    ) -> Result<bool, Error> {
        let Range { start: last_surviving_revision, end: bumped_revision } = gap_between_records;
        let possible_final_revisions = estimate_final_revision(wal);
        let lowest_final_revision =
            possible_final_revisions.map_or(last_surviving_revision, |range| range.first);
        let restored_revision = revision_before_round_bump(lowest_final_revision, bumped_revision);

        // Without a write after the bump, nothing shows that the restored cluster was ever used.
        let was_restored_cluster_used = bumped_revision < self.recovered_db.revision;
        let does_round_bump_explain_gap = gap_between_records.contains(&restored_revision);
        if !does_round_bump_explain_gap || !was_restored_cluster_used {
            return Ok(false);
        }

        let wal_match = match_wal_with_db(self.recovered_db, restored_revision, &wal.entries)?;
        // The revision of a later WAL of the same cluster may end in the same digits by chance.
        let may_be_later_wal = wal_match == WalMatch::Unknown && !self.has_wal_of_recovered_db();
        if wal_match == WalMatch::Contradicted || may_be_later_wal {
            return Ok(false);
        }

        Ok(match possible_final_revisions {
            Some(range) => restored_revision <= range.last,
            None => wal_match == WalMatch::Confirmed,
        })
    }
}

/// Estimates the revision at the end of `wal`, if its last writes succeeded.
///
/// It looks backwards for a put whose revision a later transaction has named in a compare, and
/// counts the writes since. The result is a range, because revoking a lease makes a revision only
/// if the lease had keys.
fn estimate_final_revision(wal: &WalEntries<'_>) -> Option<RevisionRange> {
    let last_contiguous_entries = wal.entries.chunk_by(are_consecutive).next_back()?;
    let mut revisions_seen_by_clients = BTreeMap::<Vec<u8>, i64>::new();
    let mut later_writes = 0;
    let mut later_lease_revokes = 0;

    for request in last_contiguous_entries.iter().rev().filter_map(EntryRef::request) {
        let seen_revision = request.writes().find_map(|write| match write {
            KeyWrite::Put(put) => revisions_seen_by_clients.get(&put.key),
            KeyWrite::Delete(_) => None,
        });
        if let Some(revision) = seen_revision {
            let min_revision = revision + later_writes;
            let max_revision = min_revision + later_lease_revokes;
            return Some(RevisionRange { first: min_revision, last: max_revision });
        }

        later_writes += i64::from(may_write_keys(&request));
        later_lease_revokes += i64::from(request.lease_revoke.is_some());
        for RevisionCondition { revision, key } in revision_conditions(&request) {
            if (1..MAX_PLAUSIBLE_REVISION).contains(&revision) {
                revisions_seen_by_clients.insert(key.to_vec(), revision);
            }
        }
    }
    None
}

/// What some requests do to keys, if all of them succeed.
#[derive(Default)]
struct KeyChanges<'r> {
    put_keys: HashSet<&'r [u8]>,
    deletions: Vec<&'r DeleteRangeRequest>,
    revoked_leases: Vec<i64>,
}

impl<'r> KeyChanges<'r> {
    /// Collects the changes of `requests` in order, so that a deletion cancels the earlier puts of
    /// its keys.
    fn from_requests(requests: &'r [InternalRaftRequest]) -> Self {
        let mut changes = Self::default();
        for request in requests {
            if let Some(revoke) = &request.lease_revoke {
                changes.revoked_leases.push(revoke.id);
            }

            for write in request.writes() {
                match write {
                    KeyWrite::Put(put) => {
                        changes.put_keys.insert(&put.key);
                    }
                    KeyWrite::Delete(delete) => {
                        changes.put_keys.retain(|key| !deletes_key(delete, key));
                        changes.deletions.push(delete);
                    }
                }
            }
        }
        changes
    }

    /// Whether these changes would overwrite or delete `kv`.
    fn would_replace(&self, kv: &KeyValueRef<'_>) -> bool {
        self.put_keys.contains(kv.key)
            || self.revoked_leases.contains(&kv.lease)
            || self.deletions.iter().any(|delete| deletes_key(delete, kv.key))
    }
}
