//! Merges the records of all dbs by revision, and decides between copies that differ.

use std::{cmp::Reverse, collections::BTreeMap};

use super::{
    copy::FileChecksum,
    family::{CopySet, RelatedCopy, SameHistoryCopies},
    slot::{
        FIRST_WRITE_REVISION, GapKind, HistoryItem, ItemContent, UnverifiedReason,
        are_consecutive_in_txn, gap_after_revision, is_on_txn_boundary, is_start_of_revision,
        last_txn_before, last_txn_up_to, position_of, sort_and_dedup, start_of_revision,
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
    let mut merger =
        RecordMerger::expecting_revisions(&collect_revisions(inputs), max_compact_revision);

    for (copy_position, source) in inputs.copies.iter().enumerate() {
        for readable_range in &source.copy.db.gapless_ranges {
            progress.go_on()?;
            merger.add_readable_range(readable_range, source, CopySet::only(copy_position));
        }
    }

    Ok(merger.resolve_conflicts(inputs))
}

/// Returns, in order, the revisions of all records in the common history, and of a sentinel
/// wherever a readable range ends between transactions.
fn collect_revisions(inputs: &SameHistoryCopies<'_>) -> Vec<Revision> {
    let mut revisions = vec![start_of_revision(FIRST_WRITE_REVISION)];

    for source in &inputs.copies {
        let record_revisions = source.copy.db.records.iter().map(SalvagedRecord::revision);
        let range_ends = source.copy.db.gapless_ranges.iter().map(|range| range.revisions.end);
        let txn_boundaries = range_ends
            .filter(|end| is_on_txn_boundary(*end))
            .map(|end| start_of_revision(end.main));
        let is_in_common_history = |revision: &Revision| {
            revision.main >= FIRST_WRITE_REVISION
                && last_txn_up_to(*revision) <= source.last_shared_revision()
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
    /// The least sign of damage among the copies. It depends on the bytes around the record, so
    /// equal copies can differ in it.
    least_damage: SectorDamageSign,
    found_in: CopySet,
}

impl RecordVariant<'_> {
    fn count_members(&self, inputs: &SameHistoryCopies<'_>) -> usize {
        inputs.count_distinct_members(self.found_in)
    }

    /// Returns why this content may be wrong. Zeros or noise in a record count as real data if a
    /// second member has the same.
    fn unverified_reason(&self, inputs: &SameHistoryCopies<'_>) -> Option<UnverifiedReason> {
        if inputs.is_single_corrupt_file(self.found_in) {
            return Some(UnverifiedReason::OnlyInFileWithBadChecksum);
        }

        let is_confirmed = || self.count_members(inputs) > 1;
        match self.least_damage {
            SectorDamageSign::None => None,
            SectorDamageSign::Zeros | SectorDamageSign::Noise if is_confirmed() => None,
            SectorDamageSign::Zeros | SectorDamageSign::Noise | SectorDamageSign::Torn => {
                Some(UnverifiedReason::ValueDamagedInAllCopies)
            }
        }
    }
}

/// Collects the records of all copies in one history, with the variants where they differ.
struct RecordMerger<'a> {
    history: Vec<HistoryItem<'a>>,
    least_damage_by_position: Vec<SectorDamageSign>,
    conflicts_by_position: BTreeMap<usize, Vec<RecordVariant<'a>>>,
    max_compact_revision: i64,
}

impl<'a> RecordMerger<'a> {
    /// Starts with an item without a record for each of the `revisions`. Data counts as lost
    /// between them, unless they are consecutive in one transaction.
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
            least_damage_by_position: vec![WORST_SECTOR_DAMAGE; revisions.len()],
            conflicts_by_position: BTreeMap::new(),
            max_compact_revision,
        }
    }

    /// Adds the records of `range`, and narrows the gaps that it covers: within it, the db lacks
    /// only the records that a compaction has removed.
    fn add_readable_range(
        &mut self,
        range: &GaplessRange,
        source: &RelatedCopy<'a>,
        found_in: CopySet,
    ) {
        let last_shared_revision = source.last_shared_revision();
        let range_end = range.revisions.end.min(start_of_revision(last_shared_revision + 1));
        let compact_revision_bound = self.compact_revision_bound(range, source);
        let compacted_up_to = last_applied_compaction(range, range_end).min(last_shared_revision);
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
                narrow_gap(item, next_revision, compact_revision);
            }

            if let Some(record) = records.next_if(|record| record.revision() == item.revision) {
                // The compaction would have removed this record if a later one had replaced it.
                item.later_writes_known_to = item.later_writes_known_to.max(compacted_up_to);
                let variant = RecordVariant {
                    encoded: record.encoded_key_value,
                    tombstone: record.tombstone,
                    least_damage: if has_valid_checksum {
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

    /// Returns the highest revision to which `range` can have been compacted. Returns `None` if
    /// that may be a compaction of another history, which removes other records.
    fn compact_revision_bound(
        &self,
        range: &GaplessRange,
        source: &RelatedCopy<'_>,
    ) -> Option<i64> {
        let compact_revision = match range.compaction.scheduled_revision_upper_bound {
            Some(scheduled) => scheduled,
            None if source.shares_raft_log() => self.max_compact_revision,
            None => return None,
        };
        let may_be_other_history = compact_revision > source.last_shared_revision();
        if may_be_other_history { None } else { Some(compact_revision) }
    }

    /// Adds one copy of a record. The first content stays in the item, and others become conflicts.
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
        let least_damage = &mut self.least_damage_by_position[history_position];
        *least_damage = record.least_damage.min(*least_damage);
    }

    fn add_conflicting_record(&mut self, history_position: usize, record: RecordVariant<'a>) {
        let variants = self.conflicts_by_position.entry(history_position).or_default();
        match variants.iter_mut().find(|variant| variant.encoded == record.encoded) {
            Some(equal) => {
                equal.found_in.insert_all(record.found_in);
                equal.least_damage = equal.least_damage.min(record.least_damage);
            }
            None => variants.push(record),
        }
    }

    /// Marks the records that may be wrong, and chooses a variant wherever the copies differ.
    fn resolve_conflicts(mut self, inputs: &SameHistoryCopies<'a>) -> Vec<HistoryItem<'a>> {
        for (history_position, item) in self.history.iter_mut().enumerate() {
            let ItemContent::FromDb(encoded) = item.content else { continue };
            let first_seen = RecordVariant {
                encoded,
                tombstone: item.tombstone,
                least_damage: self.least_damage_by_position[history_position],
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

/// Returns the revision of the last compaction that is known to have processed `range`. A
/// compaction works in the order of revisions, so a record goes before the one that replaces it.
fn last_applied_compaction(range: &GaplessRange, range_end: Revision) -> i64 {
    let scheduled_compact_revision = range.compaction.min_scheduled_revision;
    let finished_compact_revision = range.compaction.finished_revision;

    let range_reaches_compaction = last_txn_before(range_end) >= scheduled_compact_revision;
    if range_reaches_compaction { scheduled_compact_revision } else { finished_compact_revision }
}

/// Narrows the gap after `item`, given a db that has nothing between it and `next_revision`. What
/// that db lacks there was compacted, or never existed.
fn narrow_gap(item: &mut HistoryItem<'_>, next_revision: Revision, compact_revision: i64) {
    let may_be_compacted = last_txn_before(next_revision) <= compact_revision;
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

/// Puts the verified variants first, and the others by increasing damage. Among equals, the variant
/// that more members have comes first.
fn sort_most_trusted_first(variants: &mut [RecordVariant<'_>], inputs: &SameHistoryCopies<'_>) {
    variants.sort_by_key(|variant| {
        let is_unverified = variant.unverified_reason(inputs).is_some();
        let damage = variant.least_damage;
        let damage_if_unverified = is_unverified.then_some(damage);
        let most_members_first = Reverse(variant.count_members(inputs));
        (damage_if_unverified, most_members_first, damage)
    });
}

/// Stores the most trusted variant in `item`. It is unverified if it does not outvote an intact
/// runner-up.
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

/// Fills the remaining gaps with records that may not belong to this history: those after a copy's
/// common history, and those carved from broken pages. The former can also replace damaged records.
/// They all remain unverified.
pub(super) fn add_unverified_records<'a>(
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
            .filter(|record| record.revision().main > source.last_shared_revision());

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

/// Uses `replacement` for the record at its revision, if that is damaged in all copies and has the
/// same length.
fn guess_content_if_damaged<'a>(history: &mut [HistoryItem<'a>], replacement: &SalvagedRecord<'a>) {
    let Some(history_position) = position_of(history, replacement.revision()) else { return };
    let item = &mut history[history_position];

    let may_be_same_record = item.unverified_reason
        == Some(UnverifiedReason::ValueDamagedInAllCopies)
        && item.encoded_record().len() == replacement.encoded_key_value.len();
    if may_be_same_record {
        item.content = ItemContent::FromDb(replacement.encoded_key_value);
    }
}
