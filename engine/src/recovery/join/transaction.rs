//! Reconciles the effect of a WAL entry with the records that the dbs have of one transaction.

use std::collections::BTreeMap;

use super::{
    effects::{PredictedRecord, RequestEffect},
    family::CopySet,
    partial_keys::PartialKeySpace,
    slot::{
        GapKind, HistoryItem, ItemContent, UnverifiedReason, gap_after_revision, history_of_txn,
        position_of, start_of_revision,
    },
};
use crate::{
    formats::pb::{requestpb::InternalRaftRequest, wire::KeyValueRef},
    input::replay::matching::writes::can_have_written,
};

/// The records of one revision, combined from a WAL entry and the dbs.
#[derive(Clone)]
pub(super) struct RebuiltTxn<'a> {
    /// Ascending by revision.
    pub records: Vec<HistoryItem<'a>>,
    /// The records leave the right keys, but may have other deletions than the server wrote.
    pub has_guessed_tombstones: bool,
}

impl RebuiltTxn<'_> {
    pub fn has_same_records(&self, other: &Self) -> bool {
        let mut pairs = self.records.iter().zip(&other.records);
        self.records.len() == other.records.len()
            && pairs.all(|(left, right)| {
                left.key_value() == right.key_value()
                    && left.unverified_reason == right.unverified_reason
            })
    }
}

/// Which records of the dbs a WAL entry may replace if it differs from them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ConflictPolicy {
    /// This includes disputed records. A bad file checksum alone is not enough.
    WalOverrulesUnverifiedRecords,
    WalOverrulesAllRecords,
}

/// Checks the possible effects of an entry against what the dbs have at `revision`.
pub(super) struct TxnReconciler<'s, 'a> {
    /// The whole history, as the dbs have it.
    pub db_history: &'s [HistoryItem<'a>],
    pub revision: i64,
    pub conflict_policy: ConflictPolicy,
}

impl<'a> TxnReconciler<'_, 'a> {
    /// Combines `effect` with the records that the dbs have of this revision. Returns `None` if
    /// `effect` cannot be this transaction: a certain write must match a db's record or fall into a
    /// gap, and the request must explain every record that the dbs have.
    pub fn rebuild_txn(
        &self,
        effect: RequestEffect<'a>,
        request: &InternalRaftRequest,
        keys: &PartialKeySpace<'a>,
    ) -> Option<RebuiltTxn<'a>> {
        let txn_items = history_of_txn(self.db_history, self.revision);
        let gap_in_txn = self.worst_gap(txn_items);
        let are_sub_revisions_known = effect.are_sub_revisions_known();
        let mut unmatched_db_records = BTreeMap::from_iter(
            txn_items.iter().filter_map(|item| Some((item.key_value()?.key, item))),
        );
        let mut unused_sub_revisions = txn_items.last().map_or(0, |last| last.revision.sub + 1)..;

        let mut records = Vec::new();
        for PredictedRecord { item: mut from_wal, is_certainly_written } in effect.records {
            let key = from_wal.key_value()?.key;
            let at_same_revision =
                position_of(txn_items, from_wal.revision).map(|position| &txn_items[position]);

            let mut from_db = unmatched_db_records.remove(key);
            if from_db.is_none() && are_sub_revisions_known {
                // Damage can change the key too.
                let with_possibly_damaged_key =
                    at_same_revision.filter(|item| item.is_unverified_or_disputed());
                from_db = with_possibly_damaged_key
                    .and_then(|item| unmatched_db_records.remove(item.key_value()?.key));
            }
            if let Some(from_db) = from_db {
                let has_wrong_sub_revision =
                    are_sub_revisions_known && from_db.revision != from_wal.revision;
                if has_wrong_sub_revision {
                    return None;
                }
                records.push(self.merge_if_same_write(from_db, &from_wal)?);
                continue;
            }

            let gap_at_record = if are_sub_revisions_known {
                gap_after_revision(self.db_history, from_wal.revision)
            } else {
                gap_in_txn
            };
            from_wal.compacted_no_later_than = gap_at_record.compacted_no_later_than;
            let is_revision_taken = are_sub_revisions_known && at_same_revision.is_some();
            let may_dbs_lack_record = gap_at_record.may_hide_record_at(self.revision);
            let fits_into_gap = may_dbs_lack_record && !is_revision_taken;
            let is_key_unchanged = keys
                .latest_record(key)
                .is_some_and(|old| old.are_later_writes_known_up_to(self.revision));
            let may_be_lost_or_compacted = fits_into_gap && !is_key_unchanged;
            if may_be_lost_or_compacted {
                if !are_sub_revisions_known {
                    from_wal.revision.sub = unused_sub_revisions.next()?;
                }
                records.push(from_wal);
            } else if is_certainly_written {
                return None;
            }
        }

        for from_db in unmatched_db_records.into_values() {
            let is_deletion_of_unknown_key =
                effect.may_delete_unknown_keys && is_deletion_by(request, from_db);
            if !is_deletion_of_unknown_key {
                return None;
            }
            records.push(from_db.clone_without_gap());
        }
        let cannot_have_created_revision = records.is_empty() && !effect.may_delete_unknown_keys;
        if cannot_have_created_revision {
            return None;
        }

        records.sort_by_key(|item| item.revision);

        // Only deletions of keys that may not exist leave the sub revisions unknown.
        let has_uncertain_deletions = !are_sub_revisions_known;
        let dbs_have_whole_txn = gap_in_txn == GapKind::NO_GAP;
        let has_guessed_tombstones = has_uncertain_deletions && !dbs_have_whole_txn;
        Some(RebuiltTxn { records, has_guessed_tombstones })
    }

    /// Returns the worst of the gaps before and after the items of this transaction.
    fn worst_gap(&self, txn_items: &[HistoryItem<'_>]) -> GapKind {
        let gap_before_items =
            gap_after_revision(self.db_history, start_of_revision(self.revision));
        txn_items.iter().map(|item| item.gap_after).fold(gap_before_items, GapKind::worse_of)
    }

    /// The record that a db has, with what the checksum of the WAL proves about it. Returns `None`
    /// if the two are different writes.
    fn merge_if_same_write(
        &self,
        from_db: &HistoryItem<'a>,
        from_wal: &HistoryItem<'a>,
    ) -> Option<HistoryItem<'a>> {
        let stored = from_db.key_value()?;
        let mut expected = from_wal.key_value()?;
        if from_db.tombstone != from_wal.tombstone {
            return None;
        }

        let item = from_db.clone_without_gap();
        let can_wal_check_content =
            from_wal.unverified_reason != Some(UnverifiedReason::RecordIsGuessed);
        if !can_wal_check_content {
            return Some(item);
        }

        let wal_proves_version = from_wal.unverified_reason.is_none();
        if !wal_proves_version {
            expected.create_revision = stored.create_revision;
            expected.version = stored.version;
        }

        if stored == expected {
            // Copies can also differ in their versions, which no entry has.
            let is_version_intact_in_db = matches!(
                from_db.unverified_reason,
                None | Some(UnverifiedReason::ValueDamagedInAllCopies)
            );
            let is_version_proven = wal_proves_version || is_version_intact_in_db;
            let unverified_reason =
                if is_version_proven { None } else { Some(UnverifiedReason::KeyVersionUnproven) };
            return Some(HistoryItem { unverified_reason, ..item });
        }

        if !self.may_wal_overrule(from_db, stored, expected) {
            return None;
        }
        let content = ItemContent::FromWal(Box::new(expected));
        Some(HistoryItem { content, found_in_dbs: CopySet::EMPTY, unverified_reason: None, ..item })
    }

    /// Whether `stored`, the record of `from_db`, can be a corrupted form of the WAL's `expected`
    /// one, and the conflict policy lets the WAL overrule it.
    fn may_wal_overrule(
        &self,
        from_db: &HistoryItem<'_>,
        stored: KeyValueRef<'_>,
        expected: KeyValueRef<'_>,
    ) -> bool {
        let can_be_in_place_corruption =
            stored.key.len() == expected.key.len() && stored.value.len() == expected.value.len();
        if !can_be_in_place_corruption {
            return false;
        }
        if from_db.do_intact_dbs_disagree {
            return true;
        }

        let may_overrule_any_record =
            self.conflict_policy == ConflictPolicy::WalOverrulesAllRecords;
        let only_value_or_lease_differs =
            || KeyValueRef { value: expected.value, lease: expected.lease, ..stored } == expected;
        match from_db.unverified_reason {
            // Most records of such a file are right, but the damage can be in any field.
            Some(UnverifiedReason::OnlyInFileWithBadChecksum) => may_overrule_any_record,
            Some(
                UnverifiedReason::KeyVersionUnproven
                | UnverifiedReason::IntactCopiesDiffer
                | UnverifiedReason::ValueDamagedInAllCopies
                | UnverifiedReason::ContradictsWal
                | UnverifiedReason::RecordIsGuessed
                | UnverifiedReason::UnreportedGuess
                | UnverifiedReason::LaterWriteMayBeLost,
            ) => only_value_or_lease_differs(),
            None => may_overrule_any_record && only_value_or_lease_differs(),
        }
    }
}

/// Whether `item` is a tombstone that `request` can have written.
fn is_deletion_by(request: &InternalRaftRequest, item: &HistoryItem<'_>) -> bool {
    item.tombstone
        && item.key_value().is_some_and(|kv| can_have_written(request, item.tombstone, &kv))
}
