//! Checks whether the recovered data has the writes in a WAL.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use super::{
    leases_and_auth::has_write,
    line::{LedgerLine, RelationToRecoveredData},
    log_entries::{WalEntries, entries_up_to},
    parts::DbAndWal,
    proof::{RecoveredPrefix, RecoveryEvidence},
    reason::LossCheckOutcome,
    requests::{deletes_key, highest_named_revision},
    wal_match::find_last_applied_write,
};
use crate::{
    formats::pb::{kvpb::DeleteRangeRequest, requestpb::KeyWrite, wire::EntryRef},
    keyspace::mvcc::{Error, View},
    keyspace::schema::record_id::{RecordId, is_write, record_changed_by},
};

/// The last entries of a WAL, which the recovered data is not shown to have.
struct WalTail<'t> {
    wal: &'t WalEntries<'t>,
    index_before_tail: u64,
    entries: &'t [EntryRef<'t>],
    /// Whether the entries before it are those of the recovered data's own log.
    is_same_raft_log: bool,
    /// The first entry that the recovered data's own log has in place of one of these.
    conflict: Option<EntryRef<'t>>,
    /// Whether the recovered data's own log has a forced start after the common entries, which may
    /// have discarded these.
    may_be_discarded: bool,
    /// Whether all of its entries can be read.
    are_all_entries_readable: bool,
}

impl WalTail<'_> {
    /// The raft index at which this end of a WAL departs from the recovered data: that of the first
    /// conflicting entry, or, without a conflict, the first one that the recovered data is not
    /// shown to have.
    fn first_differing_index(&self) -> u64 {
        let first_unproven_index = self.index_before_tail.saturating_add(1);
        self.conflict.map_or(first_unproven_index, |entry| entry.index)
    }
}

impl RecoveryEvidence<'_, '_> {
    /// Whether applying `entries` to the recovered data would change nothing. etcd 3.4 stores a
    /// lease without the index of its entry, so the recovered data may already have the leases that
    /// they grant, and lack those that they revoke.
    fn are_no_ops(&self, entries: &[EntryRef<'_>]) -> bool {
        let mut should_exist_by_lease = BTreeMap::new();
        for request in entries.iter().filter_map(EntryRef::request).filter(is_write) {
            if let Some(grant) = request.lease_grant {
                should_exist_by_lease.insert(grant.id, true);
            } else if let Some(revoke) = request.lease_revoke {
                should_exist_by_lease.insert(revoke.id, false);
            } else {
                return false;
            }
        }

        should_exist_by_lease.into_iter().all(|(lease_id, should_exist)| {
            self.recovered_db.leases_and_auth.contains(&RecordId::for_lease(lease_id))
                == should_exist
        })
    }

    /// The recovered data has the WAL of `input` as far as `recovered_prefix` says. Returns whether
    /// that WAL also has every later entry up to the raft `index`, and none of these would change
    /// the recovered data.
    pub fn lacks_only_no_op_entries(
        &self,
        input: &DbAndWal<'_>,
        recovered_prefix: RecoveredPrefix,
        index: u64,
    ) -> bool {
        let Some(wal) = &input.wal else { return false };
        let lacking_entries = entries_up_to(wal.after(recovered_prefix.last_index), index);
        let are_all_readable =
            lacking_entries.len() as u64 == index.saturating_sub(recovered_prefix.last_index);
        are_all_readable && self.are_no_ops(lacking_entries)
    }

    /// Checks whether the recovered data has the writes in `wal`, the WAL of `input`.
    /// `recovered_prefix` says how far the recovered data is known to have that WAL, and
    /// `db_report` is the result for the db of the same input.
    ///
    /// If writes seem to be lacking and no intact db can speak for this WAL, it searches for more
    /// evidence, extends `recovered_prefix`, and checks again.
    pub fn check_wal(
        &self,
        input: &DbAndWal<'_>,
        wal: &WalEntries<'_>,
        db_report: Option<&LedgerLine>,
        recovered_prefix: &mut Option<RecoveredPrefix>,
    ) -> Result<LedgerLine, Error> {
        let has_tail_diverged = db_report.is_some_and(LedgerLine::has_only_tail_diverged);
        let report = self.check_wal_tail(wal, *recovered_prefix, has_tail_diverged)?;
        let is_compared_via_db = input.replayed_db().is_some();
        if !report.is_possible_loss() || is_compared_via_db {
            return Ok(report);
        }

        let other_proven_prefixes = [
            self.prefix_by_matching_writes(wal)?,
            self.prefix_by_member_removal(wal),
            self.prefix_by_later_restore(wal)?,
        ];
        *recovered_prefix = other_proven_prefixes.into_iter().fold(*recovered_prefix, Option::max);
        self.check_wal_tail(wal, *recovered_prefix, has_tail_diverged)
    }

    /// Checks whether the recovered data has the writes in `wal`, and returns the result as a
    /// report of the ledger. `recovered_prefix` says up to which entry that is already proven, so
    /// only the rest is in question.
    ///
    /// The rest is harmless if it changes nothing. It is also harmless if a later leader has
    /// replaced it with entries that are known to be committed; if they are not, the rest may still
    /// have been acknowledged. `has_tail_diverged` is evidence for such a
    /// leader: the recovered data has other revisions than the rest would have made.
    fn check_wal_tail(
        &self,
        wal: &WalEntries<'_>,
        recovered_prefix: Option<RecoveredPrefix>,
        has_tail_diverged: bool,
    ) -> Result<LedgerLine, Error> {
        let tail = self.tail_after_recovered_prefix(wal, recovered_prefix);
        let changes_nothing = if recovered_prefix.is_some() {
            self.are_no_ops(tail.entries)
        } else {
            !has_write(tail.entries)
        };

        // Even a WAL without writes shows that entries are missing if it begins after the recovered
        // data ends.
        let begins_after_recovered_db = recovered_prefix.is_none()
            && wal.restore_index.is_none()
            && tail.index_before_tail > self.recovered_db.applied_index;
        // A tail with writes is reported as a possible loss below anyway.
        if changes_nothing && begins_after_recovered_db {
            let missing_range = (self.recovered_db.applied_index + 1, tail.index_before_tail);
            return Ok(LedgerLine {
                entries: Some(missing_range),
                ..LedgerLine::new(LossCheckOutcome::BeginsAfterRecoveredData)
            });
        }

        // The recovered data has applied the unreadable entries too, if it has gone past them in
        // the same raft log.
        let is_recovered_db_past_tail = tail.is_same_raft_log
            && !tail.may_be_discarded
            && tail.conflict.is_none()
            && wal.last_known_index <= self.recovered_db.applied_index;
        if changes_nothing && (tail.are_all_entries_readable || is_recovered_db_past_tail) {
            let reason = match recovered_prefix {
                Some(recovered_prefix) => {
                    LossCheckOutcome::EntriesRecovered(recovered_prefix.evidence)
                }
                None => LossCheckOutcome::HasNoWrites,
            };
            let has_diverged = false;
            let timeline = RelationToRecoveredData::new(tail.is_same_raft_log, has_diverged);
            return Ok(LedgerLine { timeline, ..LedgerLine::new(reason) });
        }

        if tail.entries.is_empty() && recovered_prefix.is_none() && tail.conflict.is_none() {
            return Ok(LedgerLine::new(LossCheckOutcome::NoEntryReadable));
        }
        self.describe_missing_tail(&tail, has_tail_diverged)
    }

    /// Reports the entries and writes of `tail`, and why the recovered data lacks them. They are no
    /// loss if a later leader has replaced them with entries that no election can undo.
    fn describe_missing_tail(
        &self,
        tail: &WalTail<'_>,
        has_tail_diverged: bool,
    ) -> Result<LedgerLine, Error> {
        let is_superseded = self.is_superseded_by_later_leader(tail, has_tail_diverged);
        let reason = if !is_superseded {
            self.reason_for_missing_tail(tail)
        } else if self.is_safe_from_elections(tail.first_differing_index()) {
            LossCheckOutcome::OverruledByLaterLeader
        } else {
            LossCheckOutcome::MaybeAcknowledgedButMissedByLaterLeader
        };
        let has_diverged = tail.conflict.is_some() && !is_superseded;

        let mut report = self.describe_missing_writes(reason, tail.entries)?;
        report.entries =
            Some((tail.index_before_tail.saturating_add(1), tail.wal.last_known_index));
        report.timeline = RelationToRecoveredData::new(tail.is_same_raft_log, has_diverged);
        if !tail.are_all_entries_readable {
            report.writes = None;
        }
        Ok(report)
    }

    /// Collects the entries of `wal` after `recovered_prefix`, and how they relate to the recovered
    /// log. Without a prefix, these are all entries except those that a restore wrote.
    fn tail_after_recovered_prefix<'t>(
        &'t self,
        wal: &'t WalEntries<'t>,
        recovered_prefix: Option<RecoveredPrefix>,
    ) -> WalTail<'t> {
        let index_before_wal = wal.entries.first().map_or(0, |entry| entry.index.saturating_sub(1));
        let index_before_tail = match recovered_prefix {
            Some(recovered_prefix) => recovered_prefix.last_index,
            // The entries that a restore wrote only add members.
            None => index_before_wal.max(wal.restore_index.unwrap_or_default()),
        };

        let entries = wal.after(index_before_tail);
        let expected_entry_count = wal.last_known_index.saturating_sub(index_before_tail);
        let conflict = self.first_conflict_after(wal, index_before_tail);
        let may_be_discarded =
            self.force_new_cluster_index().is_some_and(|index| index > index_before_tail)
                || conflict.as_ref().is_some_and(EntryRef::is_forced_removal);

        WalTail {
            wal,
            index_before_tail,
            entries,
            is_same_raft_log: recovered_prefix
                .is_some_and(|recovered_prefix| recovered_prefix.is_same_raft_log),
            conflict,
            may_be_discarded,
            are_all_entries_readable: entries.len() as u64 >= expected_entry_count,
        }
    }

    /// Whether the entries of `tail`, the end of a member's WAL, were never known to be committed,
    /// and the recovered data comes from a leader of a later term that lacked them. A db of etcd
    /// 3.4 stores no term, so there it is enough that the recovered data has other revisions than
    /// these entries would have made.
    fn is_superseded_by_later_leader(&self, tail: &WalTail<'_>, has_tail_diverged: bool) -> bool {
        let logged_terms = self.recovered_log_slices().filter_map(|slice| Some(slice.last()?.term));
        let recovered_term = logged_terms.chain(self.recovered_db.term).max();
        let has_later_term =
            tail.entries.last().is_some_and(|entry| recovered_term > Some(entry.term));
        // If the recovered entry at that index is known, as a conflict, its term has been counted.
        let can_compare_terms = tail.conflict.is_some() || self.recovered_db.term.is_some();
        let has_later_leader = has_later_term || (!can_compare_terms && has_tail_diverged);

        let may_be_uncommitted = tail.first_differing_index() > tail.wal.commit_index;
        // A single voter may come from a forced start, whose higher term proves no election.
        let has_at_most_one_voter = self.recovered_db.voters.len() <= 1;
        let may_be_forced_term = tail.may_be_discarded || has_at_most_one_voter;
        tail.is_same_raft_log && has_later_leader && may_be_uncommitted && !may_be_forced_term
    }

    /// Why the recovered data lacks, or may lack, the entries of `tail`, the end of some member's
    /// WAL, if no election explains that.
    ///
    /// The recovered data's own raft log may have other entries at the same indexes, which is a
    /// conflict. Or the WAL goes on after the recovered data ends. Or only the
    /// revisions that its clients named show that it is ahead.
    fn reason_for_missing_tail(&self, tail: &WalTail<'_>) -> LossCheckOutcome {
        let recovered_db = self.recovered_db;
        if tail.conflict.is_some() {
            let is_before_restore =
                !tail.is_same_raft_log && self.do_requests_predate_restore(tail.wal);
            return if is_before_restore {
                LossCheckOutcome::FollowedByRestore
            } else {
                LossCheckOutcome::DivergedTimeline
            };
        }

        // Raft indexes can only be compared if no restore has begun to count them anew.
        let are_indexes_comparable =
            tail.is_same_raft_log || !recovered_db.is_known_to_be_restored();
        if are_indexes_comparable && tail.wal.last_known_index > recovered_db.applied_index {
            if tail.are_all_entries_readable {
                LossCheckOutcome::EntriesBeyondRecoveredData
            } else {
                LossCheckOutcome::EntriesDamaged
            }
        } else if highest_named_revision(tail.wal) > recovered_db.revision {
            LossCheckOutcome::ClientsSawHigherRevisions
        } else {
            LossCheckOutcome::EntriesNotFound
        }
    }

    /// Whether the clients of `wal` only named revisions below the one at which the recovered log
    /// began. That log then comes from a restore, and the WAL may simply be from before it.
    fn do_requests_predate_restore(&self, wal: &WalEntries<'_>) -> bool {
        let highest_revision = highest_named_revision(wal);
        let names_any_revision = highest_revision > 0;
        let min_restored_revision = self.recovered_db.min_start_revision();
        names_any_revision && highest_revision < min_restored_revision
    }

    /// Checks whether the recovered data has the writes of the entries that were `discarded` in
    /// `wal` when its member was started as a new cluster by force. Returns `None` if they change
    /// nothing. Clients may have seen them succeed, and the db may have applied some of them before
    /// that start.
    pub fn check_discarded_entries(
        &self,
        wal: &WalEntries<'_>,
        discarded: &[EntryRef<'_>],
    ) -> Result<Option<LedgerLine>, Error> {
        let Some(first_discarded) = discarded.first() else { return Ok(None) };
        let Some(last_discarded) = discarded.last() else { return Ok(None) };
        if self.are_no_ops(discarded) {
            return Ok(None);
        }

        let last_kept_index = first_discarded.index.saturating_sub(1);
        let original_wal = WalEntries {
            entries: [wal.up_to(last_kept_index), discarded].concat(),
            ..WalEntries::default()
        };

        // Find the last of these entries that the recovered data has applied.
        let last_shared_index = self
            .prefix_by_shared_entries(&original_wal)
            .map_or(0, |recovered_prefix| recovered_prefix.last_index);
        let matched_write = find_last_applied_write(self.recovered_db, &original_wal.entries)?;
        let last_matched_index = matched_write.map_or(0, |write| write.raft_index);
        let last_applied_index = last_matched_index.max(last_shared_index).max(last_kept_index);

        // The recovered leases and users show directly whether a change to them was applied.
        let later_entries = wal.after(last_kept_index);
        let mut missing_entries = original_wal.after(last_applied_index).to_vec();
        let is_change_recovered = |entry: &EntryRef<'_>| {
            entry.request().is_some_and(|request| {
                self.recovered_db.leases_and_auth.has_effect_of(&request, later_entries)
            })
        };
        missing_entries.retain(|entry| !is_change_recovered(entry));
        if self.are_no_ops(&missing_entries) {
            return Ok(Some(LedgerLine::new(LossCheckOutcome::DiscardedButRecovered)));
        }

        // That the recovered data lacks them is only proven if it would show them otherwise.
        let was_never_compacted = self.recovered_db.compact_revision < 0;
        let are_later_revisions_visible =
            matched_write.is_some_and(|write| write.revision >= self.recovered_db.compact_revision);
        let is_loss_proven =
            self.is_rebuilt_from_wal || are_later_revisions_visible || was_never_compacted;
        let reason = if is_loss_proven {
            LossCheckOutcome::DiscardedByForceNewCluster
        } else {
            LossCheckOutcome::DiscardedAndCompacted
        };

        let mut report = self.describe_missing_writes(reason, &missing_entries)?;
        report.entries = Some((last_applied_index.saturating_add(1), last_discarded.index));
        Ok(Some(report))
    }

    /// A report with this `reason`, for WAL `entries` that the recovered data lacks. It
    /// counts their writes, and names the keys, leases and users that they would change in the
    /// recovered data.
    fn describe_missing_writes(
        &self,
        reason: LossCheckOutcome,
        entries: &[EntryRef<'_>],
    ) -> Result<LedgerLine, Error> {
        let latest_view = View::latest(&self.recovered_db.key_space, self.progress)?;
        let live_keys = latest_view.all_keys();
        let mut write_count = 0;
        let mut changed_keys = BTreeSet::new();
        let mut changed_leases_and_auth = BTreeSet::new();
        let mut deleted_ranges = Vec::new();

        for request in entries.iter().filter_map(EntryRef::request).filter(is_write) {
            self.progress.go_on()?;
            write_count += 1;
            changed_leases_and_auth.extend(record_changed_by(&request));

            for write in request.writes() {
                match write {
                    KeyWrite::Put(put) => {
                        let recovered_record = latest_view.get(&put.key)?;
                        let already_has_value = recovered_record.is_some_and(|record| {
                            self.recovered_db.value_equals(&record.kv, &put.value)
                        });
                        if already_has_value {
                            changed_keys.remove(&put.key);
                        } else {
                            changed_keys.insert(put.key.clone());
                        }
                    }
                    KeyWrite::Delete(delete) => {
                        deleted_ranges.push(positions_deleted_by(delete, live_keys))
                    }
                }
            }
        }
        insert_keys_in_ranges(&mut changed_keys, live_keys, deleted_ranges);

        let report = LedgerLine::new(reason).with_affected_keys(&changed_keys);
        Ok(LedgerLine {
            writes: Some(write_count),
            ..report.with_affected_leases_and_auth(&changed_leases_and_auth)
        })
    }
}

/// The positions in `sorted_keys` of the keys that `delete` covers.
fn positions_deleted_by(delete: &DeleteRangeRequest, sorted_keys: &[&[u8]]) -> Range<usize> {
    let start = sorted_keys.partition_point(|key| *key < delete.key.as_slice());
    let count = sorted_keys[start..].partition_point(|key| deletes_key(delete, key));
    start..start + count
}

/// Adds the `keys` at the positions in `ranges` to `target`. Many ranges can cover the same keys,
/// so each key is visited only once.
fn insert_keys_in_ranges(
    target: &mut BTreeSet<Vec<u8>>,
    keys: &[&[u8]],
    mut ranges: Vec<Range<usize>>,
) {
    ranges.sort_by_key(|range| range.start);

    let mut first_unvisited = 0;
    for range in ranges {
        let unvisited_keys =
            keys.get(range.start.max(first_unvisited)..range.end).unwrap_or_default();
        target.extend(unvisited_keys.iter().map(|key| key.to_vec()));
        first_unvisited = first_unvisited.max(range.end);
    }
}
