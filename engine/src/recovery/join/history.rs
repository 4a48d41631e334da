//! Merges the records of all dbs by revision, and decides between copies that differ.

use std::{cmp::Reverse, collections::BTreeMap};

use super::{
    copy::FileChecksum,
    family::{CopySet, RelatedCopy, SameHistoryCopies},
    slot::{
        FIRST_WRITE_REVISION, GapKind, HistoryItem, ItemContent, UnverifiedReason,
        are_consecutive_in_txn, gap_after_revision, is_on_txn_boundary, is_start_of_revision,
        last_txn_with_records_before, last_txn_with_records_up_to, position_of, sort_and_dedup,
        start_of_revision,
    },
};
use crate::{
    base::progress::{Interrupted, Progress},
    forensics::salvage::{GaplessRange, SalvagedRecord, SectorDamageSign},
    keyspace::schema::Revision,
};

const WORST_SECTOR_DAMAGE: SectorDamageSign = SectorDamageSign::Torn;

/// Returns every record that a db has, in order. The first item marks the beginning.
///
/// No compaction of the family may have gone further than `max_compact_revision`.
pub(super) fn merge_db_records<'a>(
    inputs: &SameHistoryCopies<'a>,
    max_compact_revision: i64,
    progress: &dyn Progress,
) -> Result<Vec<HistoryItem<'a>>, Interrupted> {
    let mut merger = RecordMerger::expecting_revisions(
        &revisions_of_records_and_range_ends(inputs),
        max_compact_revision,
    );

    for (copy_position, source) in inputs.copies.iter().enumerate() {
        for readable_range in &source.copy.db.gapless_ranges {
            progress.go_on()?;
            merger.add_readable_range(readable_range, source, CopySet::only(copy_position));
        }
    }

    Ok(merger.resolve_conflicts(inputs))
}

/// The revisions of all records, and a sentinel where a readable range ends between transactions.
fn revisions_of_records_and_range_ends(inputs: &SameHistoryCopies<'_>) -> Vec<Revision> {
    let mut revisions = vec![start_of_revision(FIRST_WRITE_REVISION)];

    for source in &inputs.copies {
        let record_revisions = source.copy.db.records.iter().map(SalvagedRecord::revision);
        let range_ends = source.copy.db.gapless_ranges.iter().map(|range| range.revisions.end);
        let txn_boundaries = range_ends
            .filter(|end| is_on_txn_boundary(*end))
            .map(|end| start_of_revision(end.main));
        let is_in_common_history = |revision: &Revision| {
            revision.main >= FIRST_WRITE_REVISION
                && last_txn_with_records_up_to(*revision)
                    <= source.last_revision_of_common_history()
        };

        revisions.extend(record_revisions.chain(txn_boundaries).filter(is_in_common_history));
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
    /// It depends on the bytes around the record, so equal copies can differ in it.
    sector_damage_of_best_copy: SectorDamageSign,
    found_in: CopySet,
}

impl RecordVariant<'_> {
    fn count_members_that_have_it(&self, inputs: &SameHistoryCopies<'_>) -> usize {
        inputs.count_distinct_members(self.found_in)
    }

    fn unverified_reason(&self, inputs: &SameHistoryCopies<'_>) -> Option<UnverifiedReason> {
        if inputs.is_only_source_a_file_with_bad_checksum(self.found_in) {
            return Some(UnverifiedReason::OnlyInFileWithBadChecksum);
        }

        let is_odd_content_confirmed_by_second_member =
            || self.count_members_that_have_it(inputs) > 1;
        match self.sector_damage_of_best_copy {
            SectorDamageSign::None => None,
            SectorDamageSign::Zeros | SectorDamageSign::Noise
                if is_odd_content_confirmed_by_second_member() =>
            {
                None
            }
            SectorDamageSign::Zeros | SectorDamageSign::Noise | SectorDamageSign::Torn => {
                Some(UnverifiedReason::ValueDamagedInAllCopies)
            }
        }
    }
}

struct RecordMerger<'a> {
    history: Vec<HistoryItem<'a>>,
    sector_damage_of_best_copies: Vec<SectorDamageSign>,
    conflicts_by_position: BTreeMap<usize, Vec<RecordVariant<'a>>>,
    max_compact_revision: i64,
}

impl<'a> RecordMerger<'a> {
    fn expecting_revisions(revisions: &[Revision], max_compact_revision: i64) -> Self {
        let mut history = Vec::with_capacity(revisions.len());
        for (history_position, &revision) in revisions.iter().enumerate() {
            let is_next_adjacent = revisions
                .get(history_position + 1)
                .is_some_and(|next| are_consecutive_in_txn(revision, *next));
            let gap_after =
                if is_next_adjacent { GapKind::NO_GAP } else { GapKind::POSSIBLE_DATA_LOSS };
            history.push(HistoryItem::without_record(revision, gap_after));
        }

        Self {
            history,
            sector_damage_of_best_copies: vec![WORST_SECTOR_DAMAGE; revisions.len()],
            conflicts_by_position: BTreeMap::new(),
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
        let last_revision_of_common_history = source.last_revision_of_common_history();
        let range_end =
            range.revisions.end.min(start_of_revision(last_revision_of_common_history + 1));
        let compact_revision_bound = self.known_upper_bound_of_compact_revision(range, source);
        let superseded_records_removed_up_to =
            last_compaction_applied_to_range(range, range_end).min(last_revision_of_common_history);
        let has_valid_checksum = source.copy.files.checksum == FileChecksum::Matches;

        let records = source.copy.db.records_of(range).iter();
        let mut records =
            records.skip_while(|record| record.revision().main < FIRST_WRITE_REVISION).peekable();
        let count_items_before =
            |revision| self.history.partition_point(|item| item.revision < revision);

        for history_position in
            count_items_before(range.revisions.start)..count_items_before(range_end)
        {
            let next_revision = self.history.get(history_position + 1).map(|next| next.revision);
            let item = &mut self.history[history_position];
            if let Some(next_revision) = next_revision
                && next_revision <= range_end
                && let Some(compact_revision) = compact_revision_bound
            {
                mark_gap_as_compacted_or_empty(item, next_revision, compact_revision);
            }

            if let Some(record) = records.next_if(|record| record.revision() == item.revision) {
                // The compaction would have removed this record if a later one had replaced it.
                item.no_later_write_missing_up_to =
                    item.no_later_write_missing_up_to.max(superseded_records_removed_up_to);
                let variant = RecordVariant {
                    encoded: record.encoded_key_value,
                    tombstone: record.tombstone,
                    sector_damage_of_best_copy: if has_valid_checksum {
                        SectorDamageSign::None
                    } else {
                        record.damage_sign
                    },
                    found_in,
                };
                self.add_record(history_position, variant);
            } else if let Some(compact_revision) = compact_revision_bound
                && item.revision.main <= compact_revision
            {
                item.compacted_no_later_than = item.compacted_no_later_than.min(compact_revision);
            }
        }
    }

    /// Returns `None` if it may be a compaction of another history, which removes other records.
    fn known_upper_bound_of_compact_revision(
        &self,
        range: &GaplessRange,
        source: &RelatedCopy<'_>,
    ) -> Option<i64> {
        let compact_revision = match range.compaction.scheduled_revision_upper_bound {
            Some(scheduled) => scheduled,
            None if source.shares_raft_log() => self.max_compact_revision,
            None => return None,
        };
        let may_be_compaction_of_other_history =
            compact_revision > source.last_revision_of_common_history();
        if may_be_compaction_of_other_history { None } else { Some(compact_revision) }
    }

    fn add_record(&mut self, history_position: usize, record: RecordVariant<'a>) {
        let item = &mut self.history[history_position];
        let is_first_copy_of_record = !item.is_record();
        if is_first_copy_of_record {
            item.content = ItemContent::FromDb(record.encoded);
            item.tombstone = record.tombstone;
        } else if *item.encoded_record() != *record.encoded {
            self.add_conflicting_record(history_position, record);
            return;
        }

        item.found_in_dbs.insert_all(record.found_in);
        let least_damage = &mut self.sector_damage_of_best_copies[history_position];
        *least_damage = record.sector_damage_of_best_copy.min(*least_damage);
    }

    fn add_conflicting_record(&mut self, history_position: usize, record: RecordVariant<'a>) {
        let variants = self.conflicts_by_position.entry(history_position).or_default();
        match variants.iter_mut().find(|variant| variant.encoded == record.encoded) {
            Some(equal) => {
                equal.found_in.insert_all(record.found_in);
                equal.sector_damage_of_best_copy =
                    equal.sector_damage_of_best_copy.min(record.sector_damage_of_best_copy);
            }
            None => variants.push(record),
        }
    }

    fn resolve_conflicts(mut self, inputs: &SameHistoryCopies<'a>) -> Vec<HistoryItem<'a>> {
        for (history_position, item) in self.history.iter_mut().enumerate() {
            let ItemContent::FromDb(encoded) = item.content else { continue };
            let first_seen = RecordVariant {
                encoded,
                tombstone: item.tombstone,
                sector_damage_of_best_copy: self.sector_damage_of_best_copies[history_position],
                found_in: item.found_in_dbs,
            };
            item.unverified_reason = first_seen.unverified_reason(inputs);

            if let Some(mut variants) = self.conflicts_by_position.remove(&history_position) {
                variants.insert(0, first_seen);
                store_best_variant(item, variants, inputs);
            }
        }
        self.history
    }
}

/// A compaction works in the order of revisions, so a record goes before the one that replaces it.
fn last_compaction_applied_to_range(range: &GaplessRange, range_end: Revision) -> i64 {
    let scheduled_compact_revision = range.compaction.min_scheduled_revision;
    let finished_compact_revision = range.compaction.finished_revision;

    let range_reaches_compaction =
        last_txn_with_records_before(range_end) >= scheduled_compact_revision;
    if range_reaches_compaction { scheduled_compact_revision } else { finished_compact_revision }
}

/// A db has nothing between `item` and `next_revision`: that was compacted, or never existed.
fn mark_gap_as_compacted_or_empty(
    item: &mut HistoryItem<'_>,
    next_revision: Revision,
    compact_revision: i64,
) {
    let may_be_compacted = last_txn_with_records_before(next_revision) <= compact_revision;
    let next_txn_follows =
        is_on_txn_boundary(next_revision) && next_revision.main - 1 == item.revision.main;
    let is_last_record_of_txn = next_txn_follows && !is_start_of_revision(item.revision);

    if may_be_compacted {
        item.gap_after =
            GapKind::milder_of(item.gap_after, GapKind::left_by_compaction_at(compact_revision));
    } else if is_last_record_of_txn {
        item.gap_after = GapKind::NO_GAP;
    }
}

fn sort_most_trusted_first(variants: &mut [RecordVariant<'_>], inputs: &SameHistoryCopies<'_>) {
    variants.sort_by_key(|variant| {
        let is_unverified = variant.unverified_reason(inputs).is_some();
        let damage = variant.sector_damage_of_best_copy;
        let verified_first_then_least_damaged = is_unverified.then_some(damage);
        let most_members_first = Reverse(variant.count_members_that_have_it(inputs));
        (verified_first_then_least_damaged, most_members_first, damage)
    });
}

fn store_best_variant<'a>(
    item: &mut HistoryItem<'a>,
    mut variants: Vec<RecordVariant<'a>>,
    inputs: &SameHistoryCopies<'_>,
) {
    sort_most_trusted_first(&mut variants, inputs);
    let [best, runner_up, ..] = variants.as_slice() else { return };

    let is_runner_up_intact = runner_up.unverified_reason(inputs).is_none();
    let is_tie = is_runner_up_intact && !inputs.outvotes(best.found_in, runner_up.found_in);

    item.do_intact_dbs_disagree = is_runner_up_intact;
    item.unverified_reason = if is_tie {
        Some(UnverifiedReason::IntactCopiesDiffer)
    } else {
        best.unverified_reason(inputs)
    };
    item.content = ItemContent::FromDb(best.encoded);
    item.tombstone = best.tombstone;
    item.found_in_dbs = best.found_in;
}

/// Puts the records that prove nothing into the gaps that are left, and in place of damaged ones.
/// They all remain unverified.
pub(super) fn fill_gaps_with_unverified_db_records<'a>(
    history: &mut Vec<HistoryItem<'a>>,
    inputs: &SameHistoryCopies<'a>,
) {
    let mut guesses = Vec::new();

    for (copy_position, source) in inputs.copies.iter().enumerate() {
        if source.has_diverged() {
            continue;
        }
        let db = &source.copy.db;
        let after_common_history = db
            .records
            .iter()
            .filter(|record| record.revision().main > source.last_revision_of_common_history());

        let intact_records = after_common_history
            .clone()
            .filter(|record| record.damage_sign == SectorDamageSign::None);
        for record in intact_records {
            guess_content_if_damaged(history, record);
        }

        for record in after_common_history.chain(&db.puts_carved_from_broken_pages) {
            let revision = record.revision();
            let fills_gap = revision.main >= FIRST_WRITE_REVISION
                && gap_after_revision(history, revision) == GapKind::POSSIBLE_DATA_LOSS;
            if fills_gap {
                guesses.push(HistoryItem {
                    gap_after: GapKind::POSSIBLE_DATA_LOSS,
                    found_in_dbs: CopySet::only(copy_position),
                    unverified_reason: Some(UnverifiedReason::RecordIsGuessed),
                    ..HistoryItem::new_record(
                        revision,
                        ItemContent::FromDb(record.encoded_key_value),
                        record.tombstone,
                    )
                });
            }
        }
    }

    if !guesses.is_empty() {
        history.reserve_exact(guesses.len());
        history.append(&mut guesses);
        sort_and_dedup(history);
    }
}

fn guess_content_if_damaged<'a>(history: &mut [HistoryItem<'a>], replacement: &SalvagedRecord<'a>) {
    let Some(history_position) = position_of(history, replacement.revision()) else { return };
    let item = &mut history[history_position];

    let can_be_same_record_damaged_in_place = item.unverified_reason
        == Some(UnverifiedReason::ValueDamagedInAllCopies)
        && item.encoded_record().len() == replacement.encoded_key_value.len();
    if can_be_same_record_damaged_in_place {
        item.content = ItemContent::FromDb(replacement.encoded_key_value);
    }
}
