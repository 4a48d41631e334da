//! Looks for writes of a log that the recovered data has missed, where the log's last writes do not
//! lead to the recovered data's last revision.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
};

use super::{
    log_entries::WalEntries,
    proof::RecoveryEvidence,
    records::for_each_live_key,
    requests::{NO_LEASE, RevisionCondition, deletes_key, may_put_key, revision_conditions},
    simulation::{SimulationResult, simulate_and_compare},
    wal_match::find_last_applied_write,
};
use crate::{
    formats::pb::{
        requestpb::{InternalRaftRequest, KeyWrite},
        wire::{EntryRef, KeyValueRef},
    },
    keyspace::mvcc::{Error, Record},
};

impl RecoveryEvidence<'_, '_> {
    /// Whether the recovered data can have applied the WAL `entries` right after
    /// `revision_before_entries`, although a search has found none of their puts in it.
    ///
    /// If it has not compacted the later revisions, each revision that a simulation of the entries
    /// gives must be a tombstone. Otherwise the compaction must cover all their puts, and the live
    /// keys must not contradict them.
    pub fn may_have_applied_invisibly(
        &self,
        entries: &[EntryRef<'_>],
        revision_before_entries: i64,
    ) -> Result<bool, Error> {
        let are_later_revisions_uncompacted =
            revision_before_entries >= self.recovered_db.compact_revision;
        if are_later_revisions_uncompacted {
            return self.made_only_tombstones(entries, revision_before_entries);
        }

        let requests = Vec::from_iter(entries.iter().filter_map(EntryRef::request));
        let put_count = requests.iter().filter(|request| may_put_key(request)).count() as u64;
        let last_put_revision = revision_before_entries.saturating_add_unsigned(put_count);
        let put_revisions = revision_before_entries + 1..=last_put_revision;

        let are_all_puts_compacted = last_put_revision <= self.recovered_db.compact_revision;
        let is_contradicted = self.do_live_keys_contradict(&requests, put_revisions)?;
        Ok(are_all_puts_compacted
            && !is_contradicted
            && !self.has_outdated_value(entries, revision_before_entries)?)
    }

    /// Whether the recovered data has a tombstone at each revision that a simulation of `entries`
    /// makes after `start_revision`.
    fn made_only_tombstones(
        &self,
        entries: &[EntryRef<'_>],
        start_revision: i64,
    ) -> Result<bool, Error> {
        let db = self.recovered_db;
        let revision_of_initial_keys = start_revision;
        // Only the number of revisions matters here, not how the keys compare.
        let SimulationResult { final_revision, .. } = simulate_and_compare(
            db,
            revision_of_initial_keys,
            start_revision,
            entries,
            db,
            self.progress,
        )?;

        for previous_revision in start_revision..final_revision {
            let record = db.first_record_at(previous_revision + 1)?;
            let is_tombstone = record.is_some_and(|record| record.key.tombstone);
            if !is_tombstone {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether the recovered data lacks a key that the `requests` put and that must still exist, or
    /// has any other key with one of `put_revisions`, which are the revisions that they would have
    /// made.
    fn do_live_keys_contradict(
        &self,
        requests: &[InternalRaftRequest],
        put_revisions: RangeInclusive<i64>,
    ) -> Result<bool, Error> {
        let must_exist_by_put_key = expected_put_keys(requests);
        let live_keys = self.recovered_db.latest_key_index(self.progress)?;

        let mut has_unexpected_key = false;
        for_each_live_key(&live_keys, |Record { kv, .. }| {
            let has_revision_of_a_put = put_revisions.contains(&kv.mod_revision)
                || put_revisions.contains(&kv.create_revision);
            has_unexpected_key |=
                has_revision_of_a_put && !must_exist_by_put_key.contains_key(kv.key);
            Ok(())
        })?;

        let mut lacks_expected_key = false;
        for (key, must_exist) in must_exist_by_put_key {
            lacks_expected_key |= must_exist && live_keys.get(key)?.is_none();
        }

        Ok(has_unexpected_key || lacks_expected_key)
    }

    /// Whether the recovered data has the last writes of `wal`, but has missed an earlier one, so
    /// that a key still has an outdated value. Returns `false` if the last writes are not found.
    pub fn has_skipped_write(&self, wal: &WalEntries<'_>) -> Result<bool, Error> {
        let entries = wal.up_to(self.recovered_db.applied_index);
        let Some(last_applied) = find_last_applied_write(self.recovered_db, entries)? else {
            return Ok(false);
        };
        let supposedly_applied_entries = wal.up_to(last_applied.raft_index);
        self.has_outdated_value(supposedly_applied_entries, last_applied.revision)
    }

    /// Whether a key in the recovered data is outdated: one of the WAL `entries` must have
    /// overwritten or deleted it, but it still has its old value. Keys that changed after
    /// `max_mod_revision` are not checked.
    ///
    /// The entries are read from the newest to the oldest. A key is up to date once the put of its
    /// present value is found. If another write to it is found first, and cannot have failed, the
    /// recovered data has missed that write. The search ends where authentication or an alarm may
    /// have made etcd refuse requests.
    fn has_outdated_value(
        &self,
        entries: &[EntryRef<'_>],
        max_mod_revision: i64,
    ) -> Result<bool, Error> {
        let live_keys = self.recovered_db.latest_key_index(self.progress)?;
        let mut up_to_date_keys = BTreeSet::new();

        for request in entries.iter().rev().filter_map(EntryRef::request) {
            let earlier_writes_may_be_refused = self.recovered_db.has_auth_or_alarm
                || request.alarm.is_some()
                || request.auth_disable.is_some();
            if earlier_writes_may_be_refused {
                break;
            }
            self.progress.go_on()?;

            for write in request.writes() {
                let key = match write {
                    KeyWrite::Put(put) => &put.key,
                    KeyWrite::Delete(delete) => &delete.key,
                };
                let Some(Record { kv, .. }) = live_keys.get(key)? else { continue };
                let was_changed_later = kv.mod_revision > max_mod_revision;
                if was_changed_later || up_to_date_keys.contains(kv.key) {
                    continue;
                }

                if let KeyWrite::Put(put) = write {
                    let is_consistent_with_current_value =
                        put.ignore_value || self.recovered_db.value_equals(&kv, &put.value);
                    if is_consistent_with_current_value {
                        up_to_date_keys.insert(kv.key);
                        continue;
                    }
                    let may_fail_on_expired_lease = put.lease != NO_LEASE;
                    if may_fail_on_expired_lease {
                        continue;
                    }
                }

                if is_sure_to_succeed_on(&request, &kv) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}

/// Whether `request` must have succeeded on `kv`. A transaction must have if it only compares the
/// revision that the key still has, as Kubernetes does.
fn is_sure_to_succeed_on(request: &InternalRaftRequest, kv: &KeyValueRef<'_>) -> bool {
    let Some(txn) = &request.txn else { return true };
    let key_is_unchanged = RevisionCondition { revision: kv.mod_revision, key: kv.key };
    txn.outermost().compare.len() == 1 && revision_conditions(request).eq([key_is_unchanged])
}

/// Maps each key that the `requests` put to whether it must exist after them. It need not if it has
/// a lease, which can expire, or if a later request may have deleted it.
fn expected_put_keys(requests: &[InternalRaftRequest]) -> BTreeMap<&[u8], bool> {
    let mut must_exist_by_key = BTreeMap::new();
    for write in requests.iter().flat_map(|request| request.writes()) {
        match write {
            KeyWrite::Put(put) => {
                let can_expire = put.lease != NO_LEASE;
                must_exist_by_key.insert(put.key.as_slice(), !can_expire);
            }
            KeyWrite::Delete(delete) => {
                for (key, must_exist) in must_exist_by_key.range_mut(delete.key.as_slice()..) {
                    if !deletes_key(delete, key) {
                        break;
                    }
                    *must_exist = false;
                }
            }
        }
    }
    must_exist_by_key
}
