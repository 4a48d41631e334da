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
    family::BASE_DB_POSITION,
    slot::{GapKind, HistoryItem, UnverifiedReason, last_txn_before, start_of_revision},
};

/// Consecutive transactions that may lack records.
pub(super) struct HistoryGap {
    first_incomplete_revision: i64,
    last_incomplete_revision: i64,
    pub kind: GapKind,
}

/// Returns the gaps in `history` up to and including the transaction `revision`.
pub(super) fn gaps_up_to(
    history: &[HistoryItem<'_>],
    revision: i64,
) -> impl Iterator<Item = HistoryGap> {
    let limit = start_of_revision(revision.saturating_add(1));
    let next_revisions = history.iter().skip(1).map(|next| next.revision).chain([limit]);

    history
        .iter()
        .take_while(move |item| item.revision < limit)
        .zip(next_revisions)
        .filter(|(item, _)| item.has_gap_after())
        .map(move |(item, next_revision)| HistoryGap {
            first_incomplete_revision: item.revision.main,
            last_incomplete_revision: last_txn_before(next_revision.min(limit)),
            kind: item.gap_after,
        })
}

/// The record that follows another one of the same key.
#[derive(Clone, Copy)]
struct NextRecordOfKey {
    mod_revision: i64,
    create_revision: i64,
}

/// The records that the joined db has at one revision, and what is missing or unverified in them.
#[derive(Default)]
pub(super) struct RecordSelection<'a> {
    recovery_revision: i64,
    last_incomplete_revision: i64,
    /// Ascending.
    pub history_positions: Vec<usize>,
    /// No record is selected that a compaction to this revision removes.
    pub compact_revision: i64,
    /// Whether nothing is missing above `compact_revision`.
    pub has_full_history: bool,
    pub incomplete_revisions: Vec<RangeInclusive<i64>>,
    pub unverified_keys_by_reason: BTreeMap<UnverifiedReason, BTreeSet<&'a [u8]>>,
}

impl<'a> RecordSelection<'a> {
    /// Selects the records of a db at `revision` that is compacted to `min_compact_revision`, or
    /// further if that is needed to explain a gap.
    pub fn at_revision(
        history: &[HistoryItem<'a>],
        revision: i64,
        min_compact_revision: i64,
        is_lease_revoked: &dyn Fn(i64) -> bool,
    ) -> Self {
        let mut selection = Self {
            recovery_revision: revision,
            compact_revision: min_compact_revision,
            has_full_history: true,
            ..Self::default()
        };

        for gap in gaps_up_to(history, revision) {
            selection.add_gap(&gap);
        }
        selection.select_records(history, is_lease_revoked);

        selection.has_full_history &= selection.has_all_live_keys();
        selection
    }

    /// Whether no revision has lost records, and each key has a value that an intact copy has.
    pub fn has_all_live_keys(&self) -> bool {
        self.incomplete_revisions.is_empty()
            && self
                .unverified_keys_by_reason
                .keys()
                .all(|unverified_reason| unverified_reason.has_value_from_intact_source())
    }

    /// Raises the compact revision if a compaction explains `gap`, and otherwise records its
    /// revisions as incomplete.
    fn add_gap(&mut self, gap: &HistoryGap) {
        self.last_incomplete_revision = gap.last_incomplete_revision;

        if gap.kind.is_explained_by_compaction_at(self.recovery_revision) {
            self.compact_revision = self.compact_revision.max(gap.kind.compacted_no_later_than);
        } else if let Some(previous) = self.incomplete_revisions.last_mut()
            && *previous.end() >= gap.first_incomplete_revision - 1
        {
            *previous = *previous.start()..=gap.last_incomplete_revision;
        } else {
            self.incomplete_revisions
                .push(gap.first_incomplete_revision..=gap.last_incomplete_revision);
        }
    }

    /// Selects the records and marks the unverified keys. It goes from the newest record to the
    /// oldest, so that the next record of each key is known.
    fn select_records(
        &mut self,
        history: &[HistoryItem<'a>],
        is_lease_revoked: &dyn Fn(i64) -> bool,
    ) {
        let mut next_record_by_key = HashMap::new();

        for (position, item) in history.iter().enumerate().rev() {
            let mod_revision = item.revision.main;
            if mod_revision > self.recovery_revision {
                continue;
            }
            let Some(kv) = item.key_value() else { continue };
            let next = next_record_by_key.insert(
                kv.key,
                NextRecordOfKey { mod_revision, create_revision: kv.create_revision },
            );

            let belongs_in_db = self.belongs_in_compacted_db(item, next);
            let is_unverified_superseded_put =
                next.is_some() && !item.tombstone && item.unverified_reason.is_some();
            let is_selected = belongs_in_db && !is_unverified_superseded_put;
            let is_after_compaction = mod_revision > self.compact_revision;
            let is_needed_for_full_history = belongs_in_db || is_after_compaction;
            if is_needed_for_full_history && !is_selected {
                self.has_full_history = false;
            }

            // A restore raises the revision by writing a record with an empty key.
            let only_bumps_revision = kv.key.is_empty();
            let may_be_outdated = is_selected
                && is_latest_put(item, next)
                && self.may_later_write_be_missing(item)
                && !only_bumps_revision;
            // The key went with its lease, or a missing record has given it another one.
            let was_likely_deleted_with_lease =
                may_be_outdated && kv.lease != 0 && is_lease_revoked(kv.lease);
            if was_likely_deleted_with_lease {
                self.has_full_history &= !is_after_compaction;
                continue;
            }

            if is_selected {
                self.history_positions.push(position);
            }
            if let Some(reason) = self.unverified_key_reason(item, next) {
                self.mark_key_as_unverified(kv.key, reason);
            }
            if may_be_outdated {
                self.mark_key_as_unverified(kv.key, UnverifiedReason::LaterWriteMayBeLost);
            }
        }

        self.history_positions.reverse();
    }

    fn mark_key_as_unverified(&mut self, key: &'a [u8], reason: UnverifiedReason) {
        self.unverified_keys_by_reason.entry(reason).or_default().insert(key);
    }

    fn may_later_write_be_missing(&self, item: &HistoryItem<'_>) -> bool {
        !item.are_later_writes_known_up_to(self.last_incomplete_revision)
    }

    /// Whether a copy lacks the record, although nothing can have replaced it.
    fn is_missing_while_live(&self, item: &HistoryItem<'_>, next: Option<NextRecordOfKey>) -> bool {
        let known_live_until_revision = if self.may_later_write_be_missing(item) {
            item.later_writes_known_to
        } else {
            self.recovery_revision
        };
        let may_never_have_existed = matches!(
            item.unverified_reason,
            Some(UnverifiedReason::RecordIsGuessed | UnverifiedReason::UnreportedGuess)
        );

        is_latest_put(item, next)
            && item.appears_compacted_by(known_live_until_revision)
            && !may_never_have_existed
    }

    /// Whether a copy lacks the record, and a compaction can explain that.
    fn is_compacted_in_some_db(
        &self,
        item: &HistoryItem<'_>,
        next: Option<NextRecordOfKey>,
    ) -> bool {
        item.appears_compacted_by(self.recovery_revision) && !self.is_missing_while_live(item, next)
    }

    /// Whether a db that is compacted to `compact_revision` has the record. `next` is the following
    /// record of the same key.
    fn belongs_in_compacted_db(
        &self,
        item: &HistoryItem<'_>,
        next: Option<NextRecordOfKey>,
    ) -> bool {
        let mod_revision = item.revision.main;
        let is_compacted = self.is_compacted_in_some_db(item, next);

        if mod_revision > self.compact_revision {
            let would_revive_deleted_key = is_compacted && is_latest_put(item, next);
            return !would_revive_deleted_key;
        }

        if item.tombstone {
            // Newer servers keep a deletion at the compact revision.
            let did_base_db_keep_tombstone = mod_revision == self.compact_revision
                && item.found_in_dbs.contains(BASE_DB_POSITION);
            return did_base_db_keep_tombstone && !is_compacted;
        }

        let Some(next) = next else { return !is_compacted };
        let is_superseded_at_compaction = next.mod_revision <= self.compact_revision;
        let was_deleted_by_lost_tombstone = next.create_revision > mod_revision;
        let survives_compaction =
            !is_compacted || item.compacted_no_later_than > self.compact_revision;
        !is_superseded_at_compaction && !was_deleted_by_lost_tombstone && survives_compaction
    }

    /// Returns the reason why `item` makes the current state of its key doubtful, if it does.
    fn unverified_key_reason(
        &self,
        item: &HistoryItem<'_>,
        next: Option<NextRecordOfKey>,
    ) -> Option<UnverifiedReason> {
        let is_latest = next.is_none();
        let may_be_live = || !self.is_compacted_in_some_db(item, next);
        let affects_current_key = item.unverified_reason.is_some_and(|reason| match reason {
            UnverifiedReason::KeyVersionUnproven | UnverifiedReason::ValueDamagedInAllCopies => {
                is_latest && self.belongs_in_compacted_db(item, next)
            }
            UnverifiedReason::RecordIsGuessed => is_latest,
            // The record may belong to another key.
            UnverifiedReason::IntactCopiesDiffer
            | UnverifiedReason::OnlyInFileWithBadChecksum
            | UnverifiedReason::ContradictsWal => may_be_live(),
            // `select_records` derives lost writes from the gaps.
            UnverifiedReason::UnreportedGuess | UnverifiedReason::LaterWriteMayBeLost => false,
        });
        if affects_current_key {
            return item.unverified_reason;
        }

        let is_existence_disputed = self.is_missing_while_live(item, next);
        is_existence_disputed.then_some(UnverifiedReason::IntactCopiesDiffer)
    }
}

fn is_latest_put(item: &HistoryItem<'_>, next: Option<NextRecordOfKey>) -> bool {
    next.is_none() && !item.tombstone
}
