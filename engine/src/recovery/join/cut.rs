//! Selects the records of the key space at one revision of the joined history.
//!
//! A compaction removes a deletion together with the records before it. So a record from an older
//! copy is only live if a copy that was compacted since has it too, or if nothing is missing after
//! it.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
};

use hashbrown::HashMap;

use super::{
    family::BASE_COPY,
    slot::{HistorySlot, RecordDoubt, last_txn_before, start_of_txn},
};

/// Consecutive transactions that may lack records.
pub(super) struct HistoryGap {
    first_revision: i64,
    last_revision: i64,
    /// See [`HistorySlot::gap_compacted_by`].
    pub compacted_by: i64,
}

pub(super) fn gaps_up_to(
    slots: &[HistorySlot<'_>],
    revision: i64,
) -> impl Iterator<Item = HistoryGap> {
    let limit = start_of_txn(revision.saturating_add(1));
    let next_revisions = slots.iter().skip(1).map(|next| next.revision).chain([limit]);

    slots
        .iter()
        .take_while(move |slot| slot.revision < limit)
        .zip(next_revisions)
        .filter(|(slot, _)| slot.is_followed_by_gap())
        .map(move |(slot, next_revision)| HistoryGap {
            first_revision: slot.revision.main,
            last_revision: last_txn_before(next_revision.min(limit)),
            compacted_by: slot.following_gap_compacted_by,
        })
}

/// The record that follows another one of the same key.
#[derive(Clone, Copy)]
struct NextRecordOfKey {
    mod_revision: i64,
    create_revision: i64,
}

#[derive(Default)]
pub(super) struct RecordSelection<'a> {
    revision: i64,
    last_gap_revision: i64,
    /// Ascending.
    pub slot_positions: Vec<usize>,
    /// No record is selected that a compaction to this revision removes.
    pub compact_revision: i64,
    /// Whether nothing is missing above `compact_revision`.
    pub has_full_history: bool,
    pub incomplete_revisions: Vec<RangeInclusive<i64>>,
    pub keys_by_doubt: BTreeMap<RecordDoubt, BTreeSet<&'a [u8]>>,
}

impl<'a> RecordSelection<'a> {
    pub fn at_revision(
        slots: &[HistorySlot<'a>],
        revision: i64,
        min_compact_revision: i64,
        is_lease_revoked: &dyn Fn(i64) -> bool,
    ) -> Self {
        let mut selection = Self {
            revision,
            compact_revision: min_compact_revision,
            has_full_history: true,
            ..Self::default()
        };

        for gap in gaps_up_to(slots, revision) {
            selection.add_gap(&gap);
        }
        selection.select_records(slots, is_lease_revoked);

        selection.has_full_history &= selection.has_all_live_keys();
        selection
    }

    /// Each key must have a value that an intact copy has.
    pub fn has_all_live_keys(&self) -> bool {
        self.incomplete_revisions.is_empty()
            && self.keys_by_doubt.keys().all(|doubt| doubt.has_value_from_intact_source())
    }

    fn add_gap(&mut self, gap: &HistoryGap) {
        self.last_gap_revision = gap.last_revision;

        let can_compaction_hide_gap = gap.compacted_by <= self.revision;
        if can_compaction_hide_gap {
            self.compact_revision = self.compact_revision.max(gap.compacted_by);
        } else if let Some(previous) = self.incomplete_revisions.last_mut()
            && *previous.end() >= gap.first_revision - 1
        {
            *previous = *previous.start()..=gap.last_revision;
        } else {
            self.incomplete_revisions.push(gap.first_revision..=gap.last_revision);
        }
    }

    fn select_records(
        &mut self,
        slots: &[HistorySlot<'a>],
        is_lease_revoked: &dyn Fn(i64) -> bool,
    ) {
        let mut next_record_by_key = HashMap::new();

        for (position, slot) in slots.iter().enumerate().rev() {
            let mod_revision = slot.revision.main;
            if mod_revision > self.revision {
                continue;
            }
            let Some(kv) = slot.key_value() else { continue };
            let next = next_record_by_key.insert(
                kv.key,
                NextRecordOfKey { mod_revision, create_revision: kv.create_revision },
            );

            let is_needed = self.is_record_needed(slot, next);
            let is_unverified_old_put = next.is_some() && !slot.tombstone && slot.doubt.is_some();
            let is_selected = is_needed && !is_unverified_old_put;
            let is_after_compaction = mod_revision > self.compact_revision;
            if !is_selected && (is_needed || is_after_compaction) {
                self.has_full_history = false;
            }

            let may_be_outdated = is_selected
                && is_latest_put(slot, next)
                && self.may_gap_hide_update(slot)
                && !kv.key.is_empty();
            // The key went with its lease, or a missing record has given it another one.
            let was_likely_deleted_with_lease =
                may_be_outdated && kv.lease != 0 && is_lease_revoked(kv.lease);
            if was_likely_deleted_with_lease {
                self.has_full_history &= !is_after_compaction;
                continue;
            }

            if is_selected {
                self.slot_positions.push(position);
            }
            if let Some(doubt) = self.doubt_affecting_key(slot, next) {
                self.keys_by_doubt.entry(doubt).or_default().insert(kv.key);
            }
            if may_be_outdated {
                self.keys_by_doubt.entry(RecordDoubt::MaybeOutdated).or_default().insert(kv.key);
            }
        }

        self.slot_positions.reverse();
    }

    fn may_gap_hide_update(&self, slot: &HistorySlot<'_>) -> bool {
        slot.key_history_complete_until < self.last_gap_revision
    }

    /// Whether a copy lacks the record, although nothing can have replaced it.
    fn is_live_but_missing_from_a_copy(
        &self,
        slot: &HistorySlot<'_>,
        next: Option<NextRecordOfKey>,
    ) -> bool {
        let live_until = if self.may_gap_hide_update(slot) {
            slot.key_history_complete_until
        } else {
            self.revision
        };
        let is_guess =
            matches!(slot.doubt, Some(RecordDoubt::Guessed | RecordDoubt::MaybeOutdated));

        is_latest_put(slot, next) && slot.compacted_by <= live_until && !is_guess
    }

    fn is_compacted_in_a_copy(
        &self,
        slot: &HistorySlot<'_>,
        next: Option<NextRecordOfKey>,
    ) -> bool {
        slot.compacted_by <= self.revision && !self.is_live_but_missing_from_a_copy(slot, next)
    }

    fn is_record_needed(&self, slot: &HistorySlot<'_>, next: Option<NextRecordOfKey>) -> bool {
        let mod_revision = slot.revision.main;
        let is_compacted = self.is_compacted_in_a_copy(slot, next);

        if mod_revision > self.compact_revision {
            let would_revive_deleted_key = is_compacted && is_latest_put(slot, next);
            return !would_revive_deleted_key;
        }

        if slot.tombstone {
            // Newer servers keep a deletion at the compact revision.
            let did_server_keep_tombstone_at_compaction =
                mod_revision == self.compact_revision && slot.found_in_dbs.contains(BASE_COPY);
            return did_server_keep_tombstone_at_compaction && !is_compacted;
        }

        let Some(next) = next else { return !is_compacted };
        let is_superseded = next.mod_revision <= self.compact_revision;
        let was_key_recreated = next.create_revision > mod_revision;
        let survives_compaction = !is_compacted || slot.compacted_by > self.compact_revision;
        !is_superseded && !was_key_recreated && survives_compaction
    }

    fn doubt_affecting_key(
        &self,
        slot: &HistorySlot<'_>,
        next: Option<NextRecordOfKey>,
    ) -> Option<RecordDoubt> {
        let is_latest = next.is_none();
        let doubt_affects_key = slot.doubt.is_some_and(|doubt| match doubt {
            RecordDoubt::UnprovenVersion | RecordDoubt::AllCopiesDamaged => {
                is_latest && self.is_record_needed(slot, next)
            }
            RecordDoubt::Guessed => is_latest,
            // The record may belong to another key.
            RecordDoubt::IntactCopiesDiffer
            | RecordDoubt::ChecksumFailed
            | RecordDoubt::ContradictsWal => !self.is_compacted_in_a_copy(slot, next),
            RecordDoubt::MaybeOutdated => false,
        });

        if doubt_affects_key {
            return slot.doubt;
        }
        self.is_live_but_missing_from_a_copy(slot, next).then_some(RecordDoubt::IntactCopiesDiffer)
    }
}

fn is_latest_put(slot: &HistorySlot<'_>, next: Option<NextRecordOfKey>) -> bool {
    next.is_none() && !slot.tombstone
}
