//! Looks up keys and evaluates comparisons in a key space whose history has gaps.

use std::collections::{BTreeMap, BTreeSet};

use super::slot::{
    FIRST_WRITE_REVISION, GapKind, HistoryItem, UnverifiedReason, history_of_txn, last_txn_before,
};
use crate::{
    formats::pb::{
        kvpb::{Compare, CompareTarget},
        writes::compared_mod_revision,
    },
    input::replay::kv::{Condition, Interval},
};

/// The last known state of a key, and whether a missing record can have changed it.
pub(super) struct KeyLookup<'k, 'a> {
    pub live_record: Option<&'k HistoryItem<'a>>,
    pub is_certain_despite_gaps: bool,
}

/// The result of one comparison of a transaction.
pub(super) struct CompareOutcome {
    pub likely_holds: bool,
    pub is_certain: bool,
}

/// The history up to some revision, indexed by key and lease. It may have gaps.
#[derive(Default)]
pub(super) struct PartialKeySpace<'a> {
    pub history: Vec<HistoryItem<'a>>,
    /// For each item, the position of the one that its key had before.
    previous_positions: Vec<Option<usize>>,
    latest_position_by_key: BTreeMap<&'a [u8], usize>,
    all_keys_by_lease: BTreeMap<i64, BTreeSet<&'a [u8]>>,
    last_incomplete_revision: i64,
    worst_gap: GapKind,
}

impl<'a> PartialKeySpace<'a> {
    /// Appends `item`, and notes the gap before it, if there is one.
    pub fn push(&mut self, item: HistoryItem<'a>) {
        if let Some(last) = self.history.last()
            && last.has_gap_after()
        {
            self.last_incomplete_revision = last_txn_before(item.revision);
            self.worst_gap = GapKind::worse_of(self.worst_gap, last.gap_after);
        }

        let mut previous_position = None;
        if let Some(kv) = item.key_value() {
            previous_position = self.latest_position_by_key.insert(kv.key, self.history.len());
            let has_lease = kv.lease != 0;
            if has_lease {
                self.all_keys_by_lease.entry(kv.lease).or_default().insert(kv.key);
            }
        }

        self.previous_positions.push(previous_position);
        self.history.push(item);
    }

    /// Removes the items from position `history_len` on. Nothing may be missing before or between
    /// them, because the notes about gaps are not rolled back.
    pub fn roll_back_to(&mut self, history_len: usize) {
        let removed =
            self.history.drain(history_len..).zip(self.previous_positions.drain(history_len..));

        for (item, previous_position) in removed.rev() {
            let Some(kv) = item.key_value() else { continue };
            match previous_position {
                Some(position) => self.latest_position_by_key.insert(kv.key, position),
                None => self.latest_position_by_key.remove(kv.key),
            };
        }
    }

    pub fn latest_record(&self, key: &[u8]) -> Option<&HistoryItem<'a>> {
        self.history.get(*self.latest_position_by_key.get(key)?)
    }

    /// Returns the keys from `first_key` on, in order, including deleted ones.
    pub fn keys_from(&self, first_key: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
        self.latest_position_by_key.range(first_key..).map(|(key, _)| *key)
    }

    pub fn keys_ever_attached_to(&self, lease: i64) -> impl Iterator<Item = &'a [u8]> {
        self.all_keys_by_lease.get(&lease).into_iter().flatten().copied()
    }

    /// Whether a gap may hide a record that was still live just before `revision`.
    pub fn may_lack_live_keys(&self, revision: i64) -> bool {
        let are_missing_records_obsolete = self.worst_gap.compacted_no_later_than < revision;
        !are_missing_records_obsolete
    }

    /// Looks up `key` as the transaction `revision`, the next to be appended, would see it.
    pub fn look_up_before(&self, key: &[u8], revision: i64) -> KeyLookup<'_, 'a> {
        let are_all_keys_known = !self.may_lack_live_keys(revision);
        let Some(last_known) = self.latest_record(key) else {
            return KeyLookup { live_record: None, is_certain_despite_gaps: are_all_keys_known };
        };

        let was_superseded_and_compacted = last_known.compacted_no_later_than < revision;
        let is_live = !last_known.tombstone && !was_superseded_and_compacted;
        let is_certain_despite_gaps = if last_known.are_key_and_revision_certain() {
            let is_up_to_date =
                last_known.are_later_writes_known_up_to(self.last_incomplete_revision);
            is_up_to_date || (!is_live && are_all_keys_known)
        } else {
            let is_certainly_superseded = was_superseded_and_compacted
                && last_known.unverified_reason == Some(UnverifiedReason::UnreportedGuess);
            is_certainly_superseded && are_all_keys_known
        };

        KeyLookup { live_record: is_live.then_some(last_known), is_certain_despite_gaps }
    }

    /// Evaluates a comparison of the transaction `txn_revision`. One on a range of keys is only
    /// guessed to hold.
    pub fn evaluate_compare(&self, compare: &Compare, txn_revision: i64) -> CompareOutcome {
        let single_key = Interval::new(&compare.key, &compare.range_end).single();
        let guess_for_key_range = CompareOutcome { likely_holds: true, is_certain: false };
        let Some(key) = single_key else { return guess_for_key_range };

        let condition = Condition::new(compare);
        let lookup = self.look_up_before(key, txn_revision);
        let likely_holds = match lookup.live_record.and_then(HistoryItem::key_value) {
            Some(kv) => condition.holds_for(&kv),
            None => condition.holds_for_missing_key(),
        };

        if lookup.is_certain_despite_gaps {
            let compares_mod_revision = compare.target == CompareTarget::Mod as i32;
            let are_value_and_version_certain =
                lookup.live_record.is_none_or(|item| item.unverified_reason.is_none());
            return CompareOutcome {
                likely_holds,
                is_certain: compares_mod_revision || are_value_and_version_certain,
            };
        }

        let expects_existing_key = |mod_revision: &i64| *mod_revision > 0;
        match compared_mod_revision(compare).filter(expects_existing_key) {
            Some(expected_revision) => {
                self.evaluate_mod_revision(key, expected_revision, txn_revision, likely_holds)
            }
            None => CompareOutcome { likely_holds, is_certain: false },
        }
    }

    /// Evaluates the comparison that `key` has the mod revision `expected_revision`, when records
    /// of the key may be lost. `holds_for_known_records` is the result without those.
    fn evaluate_mod_revision(
        &self,
        key: &[u8],
        expected_revision: i64,
        txn_revision: i64,
        holds_for_known_records: bool,
    ) -> CompareOutcome {
        let can_lost_record_match =
            (FIRST_WRITE_REVISION..txn_revision).contains(&expected_revision);
        if !can_lost_record_match {
            return CompareOutcome { likely_holds: holds_for_known_records, is_certain: true };
        }

        // The client may have read a missing record, but none before the key's last known one.
        let later_record_of_key =
            self.latest_record(key).filter(|record| record.revision.main > expected_revision);
        if let Some(later_record) = later_record_of_key {
            let is_expected_record_superseded = later_record.are_key_and_revision_certain();
            return CompareOutcome {
                likely_holds: holds_for_known_records,
                is_certain: is_expected_record_superseded,
            };
        }

        let may_match_lost_record =
            !history_of_txn(&self.history, expected_revision).iter().any(HistoryItem::is_record);
        CompareOutcome {
            likely_holds: holds_for_known_records || may_match_lost_record,
            is_certain: false,
        }
    }
}
