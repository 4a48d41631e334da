//! Merges the records of all dbs by revision, and decides between copies that differ.

use std::{cmp::Reverse, collections::BTreeMap};

use super::{
    copy::FileChecksum,
    family::{CopySet, MIN_VOTES_OF_INTACT_COPY, RelatedCopy, SameHistoryCopies},
    slot::{
        FIRST_WRITE_REVISION, HistorySlot, NEVER_COMPACTED, NO_GAP, RecordDoubt, SlotContent,
        are_adjacent, compact_revision_covering_gap_at, is_start_of_txn, last_txn_before,
        last_txn_up_to, position_of, sort_and_dedup, start_of_txn,
    },
};
use crate::{
    base::progress::{Interrupted, Progress},
    forensics::salvage::{GaplessRange, SalvagedRecord, SectorDamageSign},
    keyspace::schema::Revision,
};

/// Returns every record that a db has, in order. The first slot marks the beginning.
///
/// No compaction of the family may have gone further than `max_compact_revision`.
pub(super) fn merge_db_records<'a>(
    family: &SameHistoryCopies<'a>,
    max_compact_revision: i64,
    progress: &dyn Progress,
) -> Result<Vec<HistorySlot<'a>>, Interrupted> {
    let mut merger = RecordMerger::with_empty_slots(&slot_revisions(family), max_compact_revision);

    for (position, source) in family.copies.iter().enumerate() {
        for readable_range in &source.copy.db.gapless_ranges {
            progress.go_on()?;
            merger.add_readable_range(readable_range, source, CopySet::only(position));
        }
    }

    Ok(merger.resolve_conflicts(family))
}

/// The revisions of all records, and a boundary where a readable range ends between transactions.
fn slot_revisions(family: &SameHistoryCopies<'_>) -> Vec<Revision> {
    let mut revisions = vec![start_of_txn(FIRST_WRITE_REVISION)];

    for source in &family.copies {
        let record_revisions = source.copy.db.records.iter().map(SalvagedRecord::revision);
        let range_ends = source.copy.db.gapless_ranges.iter().map(|range| range.revisions.end);
        let txn_boundaries =
            range_ends.filter(|end| end.sub <= 0).map(|end| start_of_txn(end.main));
        let is_shared = |revision: &Revision| {
            revision.main >= FIRST_WRITE_REVISION
                && last_txn_up_to(*revision) <= source.last_shared_revision()
        };

        revisions.extend(record_revisions.chain(txn_boundaries).filter(is_shared));
        revisions.sort();
        revisions.dedup();
    }
    revisions
}

/// The content on which some copies of a record agree.
#[derive(Clone, Copy)]
struct RecordVariant<'a> {
    encoded: &'a [u8],
    tombstone: bool,
    /// The mildest among these copies.
    flaw: SectorDamageSign,
    found_in: CopySet,
}

impl RecordVariant<'_> {
    fn member_votes(&self, family: &SameHistoryCopies<'_>) -> usize {
        family.count_distinct_members(self.found_in)
    }

    fn doubt(&self, family: &SameHistoryCopies<'_>) -> Option<RecordDoubt> {
        if family.is_single_file_with_bad_checksum(self.found_in) {
            return Some(RecordDoubt::ChecksumFailed);
        }

        let do_two_members_agree = || self.member_votes(family) > 1;
        match self.flaw {
            SectorDamageSign::None => None,
            SectorDamageSign::Zeros | SectorDamageSign::Noise if do_two_members_agree() => None,
            SectorDamageSign::Zeros | SectorDamageSign::Noise | SectorDamageSign::Torn => {
                Some(RecordDoubt::AllCopiesDamaged)
            }
        }
    }
}

struct RecordMerger<'a> {
    slots: Vec<HistorySlot<'a>>,
    mildest_flaw_by_slot: Vec<SectorDamageSign>,
    conflicts_by_slot: BTreeMap<usize, Vec<RecordVariant<'a>>>,
    max_compact_revision: i64,
}

impl<'a> RecordMerger<'a> {
    fn with_empty_slots(revisions: &[Revision], max_compact_revision: i64) -> Self {
        let mut slots = Vec::with_capacity(revisions.len());
        for (position, &revision) in revisions.iter().enumerate() {
            let is_next_adjacent =
                revisions.get(position + 1).is_some_and(|next| are_adjacent(revision, *next));
            let gap_compacted_by = if is_next_adjacent { NO_GAP } else { NEVER_COMPACTED };
            slots.push(HistorySlot::without_record(revision, gap_compacted_by));
        }

        Self {
            slots,
            mildest_flaw_by_slot: vec![SectorDamageSign::Torn; revisions.len()],
            conflicts_by_slot: BTreeMap::new(),
            max_compact_revision,
        }
    }

    /// Within `range`, the db lacks only the records that a compaction has removed.
    fn add_readable_range(
        &mut self,
        range: &GaplessRange,
        source: &RelatedCopy<'a>,
        found_in: CopySet,
    ) {
        let last_shared_revision = source.last_shared_revision();
        let range_end = range.revisions.end.min(start_of_txn(last_shared_revision + 1));
        let compact_revision = self.highest_possible_compaction(range, source);
        let key_complete_until =
            last_compaction_applied_to_range(range, range_end).min(last_shared_revision);
        let has_valid_checksum = source.copy.files.checksum == FileChecksum::Matches;

        let records = source.copy.db.records_of(range).iter();
        let mut records =
            records.skip_while(|record| record.revision().main < FIRST_WRITE_REVISION).peekable();
        let count_slots_before =
            |revision| self.slots.partition_point(|slot| slot.revision < revision);

        for position in count_slots_before(range.revisions.start)..count_slots_before(range_end) {
            let next_revision = self.slots.get(position + 1).map(|next| next.revision);
            let slot = &mut self.slots[position];
            if let Some(next_revision) = next_revision
                && next_revision <= range_end
            {
                mark_gap_as_compacted_or_empty(slot, next_revision, compact_revision);
            }

            if let Some(record) = records.next_if(|record| record.revision() == slot.revision) {
                slot.key_history_complete_until =
                    slot.key_history_complete_until.max(key_complete_until);
                let variant = RecordVariant {
                    encoded: record.encoded_key_value,
                    tombstone: record.tombstone,
                    flaw: if has_valid_checksum {
                        SectorDamageSign::None
                    } else {
                        record.damage_sign
                    },
                    found_in,
                };
                self.add_record(position, variant);
            } else if let Some(compact_revision) = compact_revision
                && slot.revision.main <= compact_revision
            {
                slot.compacted_by = slot.compacted_by.min(compact_revision);
            }
        }
    }

    /// Returns `None` if it may be a compaction of another history, which removes other records.
    fn highest_possible_compaction(
        &self,
        range: &GaplessRange,
        source: &RelatedCopy<'_>,
    ) -> Option<i64> {
        let compact_revision = match range.compaction.max_scheduled_revision {
            Some(scheduled) => scheduled,
            None if source.shares_raft_log() => self.max_compact_revision,
            None => return None,
        };
        (compact_revision <= source.last_shared_revision()).then_some(compact_revision)
    }

    fn add_record(&mut self, position: usize, record: RecordVariant<'a>) {
        let slot = &mut self.slots[position];
        if !slot.is_record() {
            slot.content = SlotContent::FromDb(record.encoded);
            slot.tombstone = record.tombstone;
        } else if *slot.encoded_record() != *record.encoded {
            self.add_conflicting_record(position, record);
            return;
        }

        slot.found_in_dbs.insert_all(record.found_in);
        let mildest_flaw = &mut self.mildest_flaw_by_slot[position];
        *mildest_flaw = record.flaw.min(*mildest_flaw);
    }

    fn add_conflicting_record(&mut self, position: usize, record: RecordVariant<'a>) {
        let variants = self.conflicts_by_slot.entry(position).or_default();
        match variants.iter_mut().find(|variant| variant.encoded == record.encoded) {
            Some(equal) => {
                equal.found_in.insert_all(record.found_in);
                equal.flaw = equal.flaw.min(record.flaw);
            }
            None => variants.push(record),
        }
    }

    fn resolve_conflicts(mut self, family: &SameHistoryCopies<'a>) -> Vec<HistorySlot<'a>> {
        for (position, slot) in self.slots.iter_mut().enumerate() {
            let SlotContent::FromDb(encoded) = slot.content else { continue };
            let first_seen = RecordVariant {
                encoded,
                tombstone: slot.tombstone,
                flaw: self.mildest_flaw_by_slot[position],
                found_in: slot.found_in_dbs,
            };
            slot.doubt = first_seen.doubt(family);

            if let Some(mut variants) = self.conflicts_by_slot.remove(&position) {
                variants.insert(0, first_seen);
                store_best_variant(slot, variants, family);
            }
        }
        self.slots
    }
}

/// A compaction works in the order of revisions, so a record goes before the one that replaces it.
fn last_compaction_applied_to_range(range: &GaplessRange, range_end: Revision) -> i64 {
    let started_compaction = range.compaction.min_scheduled_revision;
    let finished_compaction = range.compaction.finished_revision;

    let range_reaches_compaction = last_txn_before(range_end) >= started_compaction;
    if range_reaches_compaction { started_compaction } else { finished_compaction }
}

/// A db has nothing between `slot` and `next_revision`: that was compacted, or never existed.
fn mark_gap_as_compacted_or_empty(
    slot: &mut HistorySlot<'_>,
    next_revision: Revision,
    compact_revision: Option<i64>,
) {
    let Some(compact_revision) = compact_revision else { return };
    let may_be_compacted = last_txn_before(next_revision) <= compact_revision;
    let next_txn_follows = next_revision.sub <= 0 && next_revision.main - 1 == slot.revision.main;

    if may_be_compacted {
        slot.following_gap_compacted_by = slot.following_gap_compacted_by.min(compact_revision);
    } else if next_txn_follows && !is_start_of_txn(slot.revision) {
        slot.following_gap_compacted_by = NO_GAP;
    }
}

fn store_best_variant<'a>(
    slot: &mut HistorySlot<'a>,
    mut variants: Vec<RecordVariant<'a>>,
    family: &SameHistoryCopies<'_>,
) {
    variants.sort_by_key(|variant| {
        let flaw_if_suspect = variant.doubt(family).is_some().then_some(variant.flaw);
        (flaw_if_suspect, Reverse(variant.member_votes(family)), variant.flaw)
    });
    let [best, runner_up, ..] = variants.as_slice() else { return };

    let is_runner_up_intact = runner_up.doubt(family).is_none();
    let is_tie = is_runner_up_intact
        && best.member_votes(family)
            <= runner_up.member_votes(family).max(MIN_VOTES_OF_INTACT_COPY);

    slot.differs_in_another_intact_db = is_runner_up_intact;
    slot.doubt = if is_tie { Some(RecordDoubt::IntactCopiesDiffer) } else { best.doubt(family) };
    slot.content = SlotContent::FromDb(best.encoded);
    slot.tombstone = best.tombstone;
    slot.found_in_dbs = best.found_in;
}

/// Puts the records that prove nothing into the gaps that are left, and in place of damaged ones.
/// The doubts stay.
pub(super) fn add_unproven_records<'a>(
    slots: &mut Vec<HistorySlot<'a>>,
    family: &SameHistoryCopies<'a>,
) {
    let mut guesses = Vec::new();

    for (position, source) in family.copies.iter().enumerate() {
        if source.has_diverged() {
            continue;
        }
        let db = &source.copy.db;
        let beyond_shared_history = db
            .records
            .iter()
            .filter(|record| record.revision().main > source.last_shared_revision());

        for record in beyond_shared_history
            .clone()
            .filter(|record| record.damage_sign == SectorDamageSign::None)
        {
            replace_if_damaged(slots, record);
        }

        for record in beyond_shared_history.chain(&db.fragments) {
            let revision = record.revision();
            let fills_gap = revision.main >= FIRST_WRITE_REVISION
                && compact_revision_covering_gap_at(slots, revision) == NEVER_COMPACTED;
            if fills_gap {
                guesses.push(HistorySlot {
                    tombstone: record.tombstone,
                    content: SlotContent::FromDb(record.encoded_key_value),
                    found_in_dbs: CopySet::only(position),
                    doubt: Some(RecordDoubt::Guessed),
                    ..HistorySlot::without_record(revision, NEVER_COMPACTED)
                });
            }
        }
    }

    if !guesses.is_empty() {
        slots.reserve_exact(guesses.len());
        slots.append(&mut guesses);
        sort_and_dedup(slots);
    }
}

fn replace_if_damaged<'a>(slots: &mut [HistorySlot<'a>], replacement: &SalvagedRecord<'a>) {
    let Some(position) = position_of(slots, replacement.revision()) else { return };
    let slot = &mut slots[position];

    let is_damaged = slot.doubt == Some(RecordDoubt::AllCopiesDamaged);
    if is_damaged && slot.encoded_record().len() == replacement.encoded_key_value.len() {
        slot.content = SlotContent::FromDb(replacement.encoded_key_value);
    }
}
