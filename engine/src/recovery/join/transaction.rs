//! Reconciles the effect of a WAL entry with the records that the dbs have of one transaction.

use super::{
    effects::{PredictedRecord, RequestEffect},
    family::CopySet,
    partial_keys::PartialKeySpace,
    requests::can_have_written,
    slot::{
        HistorySlot, NO_GAP, RecordDoubt, SlotContent, compact_revision_covering_gap_at,
        position_of, slots_of_txn, start_of_txn,
    },
};
use crate::{
    base::collections::map_of,
    formats::pb::{requestpb::InternalRaftRequest, wire::KeyValueRef},
};

#[derive(Clone)]
pub(super) struct RebuiltTxn<'a> {
    /// Ascending by revision.
    pub records: Vec<HistorySlot<'a>>,
    /// The records leave the right keys, but may have other deletions than the server wrote.
    pub has_inexact_deletions: bool,
}

impl RebuiltTxn<'_> {
    pub fn has_same_records(&self, other: &Self) -> bool {
        let mut pairs = self.records.iter().zip(&other.records);
        self.records.len() == other.records.len()
            && pairs.all(|(left, right)| {
                left.key_value() == right.key_value() && left.doubt == right.doubt
            })
    }
}

/// The records of the dbs whose values the WAL may overrule.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RepairScope {
    SuspectRecords,
    AllRecords,
}

pub(super) struct TxnReconciler<'s, 'a> {
    /// The whole history, as the dbs have it.
    pub db_slots: &'s [HistorySlot<'a>],
    pub revision: i64,
    pub repair_scope: RepairScope,
}

impl<'a> TxnReconciler<'_, 'a> {
    /// Returns `None` if `effect` cannot be this transaction.
    pub fn reconcile_effect_with_dbs(
        &self,
        effect: RequestEffect<'a>,
        request: &InternalRaftRequest,
        keys: &PartialKeySpace<'a>,
    ) -> Option<RebuiltTxn<'a>> {
        let txn_slots = slots_of_txn(self.db_slots, self.revision);
        let gaps_compacted_by = self.compact_revision_covering_all_gaps(txn_slots);
        let are_sub_revisions_known = effect.are_sub_revisions_known();
        let mut unmatched_by_key =
            map_of(txn_slots.iter().filter_map(|slot| Some((slot.key_value()?.key, slot))));
        let mut unused_sub_revisions = txn_slots.last().map_or(0, |last| last.revision.sub + 1)..;

        let mut records = Vec::new();
        for PredictedRecord { slot: mut from_wal, is_certainly_written } in effect.records {
            let key = from_wal.key_value()?.key;
            let at_same_revision =
                position_of(txn_slots, from_wal.revision).map(|position| &txn_slots[position]);

            let mut from_db = unmatched_by_key.remove(key);
            if from_db.is_none() && are_sub_revisions_known {
                // Damage can change the key too.
                let with_possibly_damaged_key = at_same_revision.filter(|slot| slot.is_suspect());
                from_db = with_possibly_damaged_key
                    .and_then(|slot| unmatched_by_key.remove(slot.key_value()?.key));
            }
            if let Some(from_db) = from_db {
                if are_sub_revisions_known && from_db.revision != from_wal.revision {
                    return None;
                }
                records.push(self.confirm_or_repair(from_db, &from_wal)?);
                continue;
            }

            from_wal.compacted_by = if are_sub_revisions_known {
                compact_revision_covering_gap_at(self.db_slots, from_wal.revision)
            } else {
                gaps_compacted_by
            };
            let is_revision_taken = are_sub_revisions_known && at_same_revision.is_some();
            let may_dbs_lack_record = from_wal.compacted_by >= self.revision;
            let fits_into_gap = may_dbs_lack_record && !is_revision_taken;
            let do_dbs_show_key_unchanged = keys
                .latest_record(key)
                .is_some_and(|old| old.key_history_complete_until >= self.revision);
            if fits_into_gap && !do_dbs_show_key_unchanged {
                if !are_sub_revisions_known {
                    from_wal.revision.sub = unused_sub_revisions.next()?;
                }
                records.push(from_wal);
            } else if is_certainly_written {
                return None;
            }
        }

        for from_db in unmatched_by_key.into_values() {
            if !effect.may_delete_unknown_keys || !is_deletion_by(request, from_db) {
                return None;
            }
            records.push(from_db.clone_without_gap());
        }
        if records.is_empty() && !effect.may_delete_unknown_keys {
            return None;
        }

        records.sort_by_key(|slot| slot.revision);
        let has_inexact_deletions = !are_sub_revisions_known && gaps_compacted_by != NO_GAP;
        Some(RebuiltTxn { records, has_inexact_deletions })
    }

    fn compact_revision_covering_all_gaps(&self, txn_slots: &[HistorySlot<'_>]) -> i64 {
        let of_leading_gap =
            compact_revision_covering_gap_at(self.db_slots, start_of_txn(self.revision));
        txn_slots.iter().map(|slot| slot.following_gap_compacted_by).fold(of_leading_gap, i64::max)
    }

    /// The record that a db has, with what the checksum of the WAL proves about it. Returns `None`
    /// if the two are different writes.
    fn confirm_or_repair(
        &self,
        from_db: &HistorySlot<'a>,
        from_wal: &HistorySlot<'a>,
    ) -> Option<HistorySlot<'a>> {
        let stored = from_db.key_value()?;
        let mut expected = from_wal.key_value()?;
        if from_db.tombstone != from_wal.tombstone {
            return None;
        }

        let slot = from_db.clone_without_gap();
        if from_wal.doubt == Some(RecordDoubt::Guessed) {
            return Some(slot);
        }

        let wal_proves_version = from_wal.doubt.is_none();
        if !wal_proves_version {
            expected.create_revision = stored.create_revision;
            expected.version = stored.version;
        }

        if stored == expected {
            // Copies can also differ in their versions, which no entry has.
            let db_proves_version =
                matches!(from_db.doubt, None | Some(RecordDoubt::AllCopiesDamaged));
            let is_version_proven = wal_proves_version || db_proves_version;
            let doubt = if is_version_proven { None } else { Some(RecordDoubt::UnprovenVersion) };
            return Some(HistorySlot { doubt, ..slot });
        }

        if !self.may_replace_with_wal_record(from_db, stored, expected) {
            return None;
        }
        let content = SlotContent::FromWal(Box::new(expected));
        Some(HistorySlot { content, found_in_dbs: CopySet::EMPTY, doubt: None, ..slot })
    }

    fn may_replace_with_wal_record(
        &self,
        from_db: &HistorySlot<'_>,
        stored: KeyValueRef<'_>,
        expected: KeyValueRef<'_>,
    ) -> bool {
        let can_be_in_place_corruption =
            stored.key.len() == expected.key.len() && stored.value.len() == expected.value.len();
        if !can_be_in_place_corruption {
            return false;
        }
        if from_db.differs_in_another_intact_db {
            return true;
        }

        let may_repair_all = self.repair_scope == RepairScope::AllRecords;
        let only_value_or_lease_differs =
            || KeyValueRef { value: expected.value, lease: expected.lease, ..stored } == expected;
        match from_db.doubt {
            Some(RecordDoubt::ChecksumFailed) => may_repair_all,
            Some(
                RecordDoubt::UnprovenVersion
                | RecordDoubt::IntactCopiesDiffer
                | RecordDoubt::AllCopiesDamaged
                | RecordDoubt::ContradictsWal
                | RecordDoubt::Guessed
                | RecordDoubt::MaybeOutdated,
            ) => only_value_or_lease_differs(),
            None => may_repair_all && only_value_or_lease_differs(),
        }
    }
}

fn is_deletion_by(request: &InternalRaftRequest, slot: &HistorySlot<'_>) -> bool {
    slot.tombstone
        && slot.key_value().is_some_and(|kv| can_have_written(request, slot.tombstone, &kv))
}
