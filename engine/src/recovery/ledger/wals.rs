//! The lines of a log.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use super::{
    leases_and_auth::{
        RecordId, describe_leases_and_auth, has_write, is_write, lease_or_auth_record_changed_by,
    },
    line::{LedgerLine, TimelineRelation},
    log_entries::{WalEntries, decode_request, entries_up_to, is_force_new_cluster_entry},
    parts::DbAndWal,
    proof::{ContainedWal, ContainmentProof},
    reason::LedgerReason,
    requests::{deletes_key, highest_revision_seen_by_clients},
    wal_match::find_last_applied_write,
};
use crate::{
    base::collections::SharedSort,
    formats::pb::{kvpb::DeleteRangeRequest, requestpb::KeyWrite, wire::EntryRef},
    keyspace::mvcc::{Error, View},
};

/// The end of a log, which the recovered data is not shown to have.
struct UnprovenWalTail<'t> {
    wal: &'t WalEntries<'t>,
    index_before_tail: u64,
    entries: &'t [EntryRef<'t>],
    /// Whether the entries before it are those of the recovered data's own log.
    shares_log_entries: bool,
    /// The first entry that the recovered data's own log has in place of one of these.
    conflict: Option<EntryRef<'t>>,
    /// Whether the recovered data's own log has a forced start after the common entries.
    follows_forced_start: bool,
    /// Whether all of its entries can be read.
    is_readable: bool,
}

impl UnprovenWalTail<'_> {
    /// The raft index at which this end of a WAL departs from the recovered data: that of the first
    /// conflicting entry, or, without a conflict, the first one that the recovered data is not
    /// shown to have.
    fn first_differing_index(&self) -> u64 {
        let first_unproven_index = self.index_before_tail.saturating_add(1);
        self.conflict.map_or(first_unproven_index, |entry| entry.index)
    }
}

impl ContainmentProof<'_, '_> {
    /// Whether applying `entries` to the recovered data would change nothing. etcd 3.4 stores a
    /// lease without the index of its entry, so the recovered data may already have the leases that
    /// they grant, and lack those that they revoke.
    fn are_entries_no_ops(&self, entries: &[EntryRef<'_>]) -> bool {
        let mut should_exist_by_lease = BTreeMap::new();
        for request in entries.iter().filter_map(decode_request).filter(is_write) {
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

    /// The recovered data has the WAL of `input` as far as `contained` says. Returns whether that
    /// WAL also has every later entry up to the raft `index`, and none of these would change the
    /// recovered data.
    pub fn lacks_only_no_op_entries(
        &self,
        input: &DbAndWal<'_>,
        contained: ContainedWal,
        index: u64,
    ) -> bool {
        let Some(wal) = &input.wal else { return false };
        let lacking_entries = entries_up_to(wal.after(contained.last_index), index);
        let are_all_readable =
            lacking_entries.len() as u64 == index.saturating_sub(contained.last_index);
        are_all_readable && self.are_entries_no_ops(lacking_entries)
    }

    /// Checks whether the recovered data has the writes in `wal`, the WAL of `input`. `contained`
    /// says how far the recovered data is known to have that WAL, and `db_line` is the result for
    /// the db of the same input.
    ///
    /// If writes seem to be lacking and no intact db can speak for this WAL, it searches for more
    /// evidence, extends `contained`, and checks again.
    pub fn check_wal(
        &self,
        input: &DbAndWal<'_>,
        wal: &WalEntries<'_>,
        db_line: Option<&LedgerLine>,
        contained: &mut Option<ContainedWal>,
    ) -> Result<LedgerLine, Error> {
        // A db that is forked without a loss differs from the recovered data only by the
        // uncommitted entries that were replayed onto it.
        let has_diverged_revisions =
            db_line.is_some_and(|line| line.has_diverged() && !line.may_lack_writes());
        let line = self.check_wal_tail(wal, *contained, has_diverged_revisions)?;
        let is_decided_by_db = input.replayed_db().is_some();
        if !line.may_lack_writes() || is_decided_by_db {
            return Ok(line);
        }

        let further_proofs = [
            self.prove_by_matching_writes(wal)?,
            self.prove_by_member_removal(wal),
            self.prove_by_later_restore(wal)?,
        ];
        *contained = further_proofs.into_iter().fold(*contained, Option::max);
        self.check_wal_tail(wal, *contained, has_diverged_revisions)
    }

    /// Checks whether the recovered data has the writes in `wal`, and returns the result as a line
    /// of the ledger. `contained` says up to which entry that is already proven, so only the rest
    /// is in question.
    ///
    /// The rest is harmless if it changes nothing. It is also harmless if a later leader has
    /// replaced it with entries that are known to be committed; if they are not, the rest may still
    /// have been acknowledged. `has_diverged_revisions` is evidence for such a leader: the
    /// recovered data has other revisions than the rest would have made.
    fn check_wal_tail(
        &self,
        wal: &WalEntries<'_>,
        contained: Option<ContainedWal>,
        has_diverged_revisions: bool,
    ) -> Result<LedgerLine, Error> {
        let tail = self.unproven_tail_of(wal, contained);
        let changes_nothing = if contained.is_some() {
            self.are_entries_no_ops(tail.entries)
        } else {
            !has_write(tail.entries)
        };

        // Even a WAL without writes shows that entries are missing if it begins after the recovered
        // data ends.
        let begins_after_recovered_db = contained.is_none()
            && wal.restore_index.is_none()
            && tail.index_before_tail > self.recovered_db.applied_index;
        if changes_nothing && begins_after_recovered_db {
            let missing_range = (self.recovered_db.applied_index + 1, tail.index_before_tail);
            return Ok(LedgerLine {
                entries: Some(missing_range),
                ..LedgerLine::new(LedgerReason::BeginsAfterRecoveredData)
            });
        }

        // The recovered data has applied the unreadable entries too, if it has gone past them in
        // the same raft log.
        let is_recovered_db_past_tail = tail.shares_log_entries
            && !tail.follows_forced_start
            && tail.conflict.is_none()
            && wal.last_known_index <= self.recovered_db.applied_index;
        if changes_nothing && (tail.is_readable || is_recovered_db_past_tail) {
            let reason = match contained {
                Some(contained) => LedgerReason::EntriesContained(contained.evidence),
                None => LedgerReason::HasNoWrites,
            };
            let has_diverged = false;
            let timeline = TimelineRelation::new(tail.shares_log_entries, has_diverged);
            return Ok(LedgerLine { timeline, ..LedgerLine::new(reason) });
        }

        if tail.entries.is_empty() && contained.is_none() && tail.conflict.is_none() {
            return Ok(LedgerLine::new(LedgerReason::NoEntryReadable));
        }
        self.describe_missing_tail(&tail, has_diverged_revisions)
    }

    fn describe_missing_tail(
        &self,
        tail: &UnprovenWalTail<'_>,
        has_diverged_revisions: bool,
    ) -> Result<LedgerLine, Error> {
        let is_superseded = self.is_superseded_by_later_leader(tail, has_diverged_revisions);
        let reason = if !is_superseded {
            self.reason_for_missing_tail(tail)
        } else if self.is_entry_final(tail.first_differing_index()) {
            LedgerReason::OverruledByLaterLeader
        } else {
            LedgerReason::MissedByLaterLeader
        };
        let has_diverged = tail.conflict.is_some() && !is_superseded;

        let mut line = self.describe_missing_writes(reason, tail.entries)?;
        line.entries = Some((tail.index_before_tail.saturating_add(1), tail.wal.last_known_index));
        line.timeline = TimelineRelation::new(tail.shares_log_entries, has_diverged);
        if !tail.is_readable {
            line.writes = None;
        }
        Ok(line)
    }

    fn unproven_tail_of<'t>(
        &'t self,
        wal: &'t WalEntries<'t>,
        contained: Option<ContainedWal>,
    ) -> UnprovenWalTail<'t> {
        let index_before_wal = wal.entries.first().map_or(0, |entry| entry.index.saturating_sub(1));
        let index_before_tail = match contained {
            Some(contained) => contained.last_index,
            // The entries that a restore wrote only add members.
            None => index_before_wal.max(wal.restore_index.unwrap_or_default()),
        };

        let entries = wal.after(index_before_tail);
        let expected_entry_count = wal.last_known_index.saturating_sub(index_before_tail);
        let conflict = self.first_conflict_after(wal, index_before_tail);
        let follows_forced_start =
            self.forced_start_index().is_some_and(|index| index > index_before_tail)
                || conflict.as_ref().is_some_and(is_force_new_cluster_entry);

        UnprovenWalTail {
            wal,
            index_before_tail,
            entries,
            shares_log_entries: contained.is_some_and(|contained| contained.is_same_raft_log),
            conflict,
            follows_forced_start,
            is_readable: entries.len() as u64 >= expected_entry_count,
        }
    }

    /// Whether the entries of `tail`, the end of a member's WAL, were never known to be committed,
    /// and the recovered data comes from a leader of a later term that lacked them. A db of etcd
    /// 3.4 stores no term, so there it is enough that the recovered data has other revisions than these entries would have made.
    fn is_superseded_by_later_leader(
        &self,
        tail: &UnprovenWalTail<'_>,
        has_diverged_revisions: bool,
    ) -> bool {
        let logged_terms = self.recovered_log_slices().filter_map(|slice| Some(slice.last()?.term));
        let recovered_term = logged_terms.chain(self.recovered_db.term).max();
        let has_later_term =
            tail.entries.last().is_some_and(|entry| recovered_term > Some(entry.term));
        // If the recovered entry at that index is known, as a conflict, its term has been counted.
        let is_term_unknown = tail.conflict.is_none() && self.recovered_db.term.is_none();
        let has_later_leader = has_later_term || (has_diverged_revisions && is_term_unknown);

        let may_be_uncommitted = tail.first_differing_index() > tail.wal.commit_index;
        // A single voter may come from a forced start, whose higher term proves no election.
        let may_have_forced_start =
            tail.follows_forced_start || self.recovered_db.voters.len() <= 1;
        tail.shares_log_entries && has_later_leader && may_be_uncommitted && !may_have_forced_start
    }

    /// Why the recovered data lacks, or may lack, the entries of `tail`, the end of some member's
    /// WAL, if no election explains that.
    ///
    /// The recovered data's own raft log may have other entries at the same indexes, which is a
    /// `conflict`. Or the WAL goes on after the recovered data ends. Or only the revisions that its
    /// clients named show that it is ahead.
    fn reason_for_missing_tail(&self, tail: &UnprovenWalTail<'_>) -> LedgerReason {
        let recovered_db = self.recovered_db;
        if tail.conflict.is_some() {
            // A state whose raft log began above revision 1 comes from a restore. If the WAL's
            // clients only saw lower revisions, the WAL may simply be from before that restore.
            let revisions_before_restore = 1..recovered_db.min_revision_at_bootstrap();
            let is_before_restore = !tail.shares_log_entries
                && revisions_before_restore.contains(&highest_revision_seen_by_clients(tail.wal));
            return if is_before_restore {
                LedgerReason::FollowedByRestore
            } else {
                LedgerReason::DivergedTimeline
            };
        }

        // Raft indexes can only be compared if no restore has begun to count them anew.
        let are_indexes_comparable =
            tail.shares_log_entries || !recovered_db.is_known_to_be_restored();
        if are_indexes_comparable && tail.wal.last_known_index > recovered_db.applied_index {
            if tail.is_readable {
                LedgerReason::EntriesNotApplicable
            } else {
                LedgerReason::EntriesDamaged
            }
        } else if highest_revision_seen_by_clients(tail.wal) > recovered_db.revision {
            LedgerReason::ClientsSawHigherRevisions
        } else {
            LedgerReason::EntriesNotFound
        }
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
        if self.are_entries_no_ops(discarded) {
            return Ok(None);
        }

        let last_kept_index = first_discarded.index.saturating_sub(1);
        let wal_before_forced_start = WalEntries {
            entries: [wal.up_to(last_kept_index), discarded].concat(),
            ..WalEntries::default()
        };

        let last_shared_index = self
            .prove_by_shared_entries(&wal_before_forced_start)
            .map_or(0, |contained| contained.last_index);
        let matched_write =
            find_last_applied_write(self.recovered_db, &wal_before_forced_start.entries)?;
        let last_matched_index = matched_write.map_or(0, |write| write.raft_index);
        let last_applied_index = last_matched_index.max(last_shared_index).max(last_kept_index);

        // The recovered leases and users show directly whether a change to them was applied.
        let entries_since_forced_start = wal.after(last_kept_index);
        let mut missing_entries = wal_before_forced_start.after(last_applied_index).to_vec();
        missing_entries.retain(|entry| {
            let Some(request) = decode_request(entry) else { return true };
            !self.recovered_db.leases_and_auth.has_effect_of(&request, entries_since_forced_start)
        });
        if self.are_entries_no_ops(&missing_entries) {
            return Ok(Some(LedgerLine::new(LedgerReason::DiscardedButContained)));
        }

        // That the recovered data lacks them is only proven if it would show them otherwise.
        let was_never_compacted = self.recovered_db.compact_revision < 0;
        let are_later_revisions_visible =
            matched_write.is_some_and(|write| write.revision >= self.recovered_db.compact_revision);
        let is_loss_proven =
            self.is_rebuilt_from_wal || are_later_revisions_visible || was_never_compacted;
        let reason = if is_loss_proven {
            LedgerReason::DiscardedByForcedStart
        } else {
            LedgerReason::DiscardedAndCompacted
        };

        let mut line = self.describe_missing_writes(reason, &missing_entries)?;
        line.entries = Some((last_applied_index.saturating_add(1), last_discarded.index));
        Ok(Some(line))
    }

    /// A line of the ledger with this `reason`, for WAL `entries` that the recovered data lacks. It
    /// counts their writes, and names the keys, leases and users that they would change in the
    /// recovered data.
    fn describe_missing_writes(
        &self,
        reason: LedgerReason,
        entries: &[EntryRef<'_>],
    ) -> Result<LedgerLine, Error> {
        let at_latest_revision = None;
        let latest_view =
            View::at(&self.recovered_db.key_space, at_latest_revision, self.progress)?;
        let empty_prefix = b"";
        let live_keys = latest_view.keys(empty_prefix);
        let mut write_count = 0;
        let mut changed_keys = BTreeSet::new();
        let mut changed_leases_and_auth = BTreeSet::new();
        let mut deleted_ranges = Vec::new();

        for request in entries.iter().filter_map(decode_request).filter(is_write) {
            self.progress.go_on()?;
            write_count += 1;
            changed_leases_and_auth.extend(lease_or_auth_record_changed_by(&request));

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

        let line = LedgerLine::new(reason).with_affected_keys(&changed_keys);
        Ok(LedgerLine {
            writes: Some(write_count),
            others: describe_leases_and_auth(&changed_leases_and_auth),
            ..line
        })
    }
}

fn positions_deleted_by(delete: &DeleteRangeRequest, sorted_keys: &[&[u8]]) -> Range<usize> {
    let start = sorted_keys.partition_point(|key| *key < delete.key.as_slice());
    let count = sorted_keys[start..].partition_point(|key| deletes_key(delete, key));
    start..start + count
}

/// Many ranges can cover the same keys, so each key is visited only once.
fn insert_keys_in_ranges(
    target: &mut BTreeSet<Vec<u8>>,
    keys: &[&[u8]],
    mut ranges: Vec<Range<usize>>,
) {
    ranges.shared_sort_by_key(|range| range.start);

    let mut first_unvisited = 0;
    for range in ranges {
        let unvisited_keys =
            keys.get(range.start.max(first_unvisited)..range.end).unwrap_or_default();
        target.extend(unvisited_keys.iter().map(|key| key.to_vec()));
        first_unvisited = first_unvisited.max(range.end);
    }
}
