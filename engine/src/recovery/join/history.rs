//! Merges the records of all dbs by revision, and decides between copies that differ.

use std::{cmp::Reverse, collections::BTreeMap};

use super::{
    copy::FileChecksum,
    family::{CopySet, RelatedCopy, SameHistoryCopies},
    slot::{
        FIRST_WRITE_REVISION, ItemContent, MissingRecords, RecordOrMarker, UnverifiedReason,
        are_consecutive_in_txn, is_on_txn_boundary, is_txn_marker, last_main_revision_before,
        last_main_revision_up_to, position_of, records_missing_after, sort_and_dedup,
        txn_marker_revision,
    },
};
use crate::{
    base::progress::{Interrupted, Progress},
    forensics::salvage::{GaplessRange, SalvagedRecord, SectorDamageSign},
    keyspace::schema::Revision,
};

const WORST_DAMAGE_SIGN: SectorDamageSign = SectorDamageSign::Torn;

/// Returns every record that a db has, in order. The first item marks the beginning.
///
/// No compaction of the family may have gone further than `max_compact_revision`.
pub(super) fn merge_db_records<'a>(
    inputs: &SameHistoryCopies<'a>,
    max_compact_revision: i64,
    progress: &dyn Progress,
) -> Result<Vec<RecordOrMarker<'a>>, Interrupted> {
    let mut merger = RecordMerger::with_placeholders_at(
        &revisions_of_records_and_txn_markers(inputs),
        max_compact_revision,
    );

    for (position, source) in inputs.copies.iter().enumerate() {
        for readable_range in &source.copy.db.gapless_ranges {
            progress.go_on()?;
            merger.add_readable_range(readable_range, source, CopySet::only(position));
        }
    }

    Ok(merger.resolve_conflicts(inputs))
}

/// The revisions of all records, and a boundary where a readable range ends between transactions.
fn revisions_of_records_and_txn_markers(inputs: &SameHistoryCopies<'_>) -> Vec<Revision> {
    let mut revisions = vec![txn_marker_revision(FIRST_WRITE_REVISION)];

    for source in &inputs.copies {
        let record_revisions = source.copy.db.records.iter().map(SalvagedRecord::revision);
        let range_ends = source.copy.db.gapless_ranges.iter().map(|range| range.revisions.end);
        let txn_boundaries = range_ends
            .filter(|end| is_on_txn_boundary(*end))
            .map(|end| txn_marker_revision(end.main));
        let is_shared = |revision: &Revision| {
            revision.main >= FIRST_WRITE_REVISION
                && last_main_revision_up_to(*revision) <= source.last_revision_of_common_history()
        };

        revisions.extend(record_revisions.chain(txn_boundaries).filter(is_shared));
        revisions.sort();
        revisions.dedup();
    }
    revisions
}

/// The content on which some copies of a record agree.
#[derive(Clone, Copy)]
struct IdenticalRecordCopies<'a> {
    encoded: &'a [u8],
    tombstone: bool,
    mildest_damage_sign: SectorDamageSign,
    found_in: CopySet,
}

impl IdenticalRecordCopies<'_> {
    fn member_votes(&self, inputs: &SameHistoryCopies<'_>) -> usize {
        inputs.count_distinct_members(self.found_in)
    }

    fn unverified_reason(&self, inputs: &SameHistoryCopies<'_>) -> Option<UnverifiedReason> {
        if inputs.is_only_source_a_file_with_bad_checksum(self.found_in) {
            return Some(UnverifiedReason::OnlyInFileWithBadChecksum);
        }

        let is_odd_content_confirmed_by_second_member = || self.member_votes(inputs) > 1;
        match self.mildest_damage_sign {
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
    history: Vec<RecordOrMarker<'a>>,
    mildest_damage_sign_by_position: Vec<SectorDamageSign>,
    conflicts_by_position: BTreeMap<usize, Vec<IdenticalRecordCopies<'a>>>,
    max_compact_revision: i64,
}

impl<'a> RecordMerger<'a> {
    fn with_placeholders_at(revisions: &[Revision], max_compact_revision: i64) -> Self {
        let mut history = Vec::with_capacity(revisions.len());
        for (position, &revision) in revisions.iter().enumerate() {
            let is_next_adjacent = revisions
                .get(position + 1)
                .is_some_and(|next| are_consecutive_in_txn(revision, *next));
            let missing_before_next =
                if is_next_adjacent { MissingRecords::NONE } else { MissingRecords::POSSIBLY_LOST };
            history.push(RecordOrMarker::without_record(revision, missing_before_next));
        }

        Self {
            history,
            mildest_damage_sign_by_position: vec![WORST_DAMAGE_SIGN; revisions.len()],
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
            range.revisions.end.min(txn_marker_revision(last_revision_of_common_history + 1));
        let compact_revision = self.known_upper_bound_of_compact_revision(range, source);
        let superseded_records_removed_up_to =
            last_compaction_applied_to_range(range, range_end).min(last_revision_of_common_history);
        let has_valid_checksum = source.copy.files.checksum == FileChecksum::Matches;

        let records = source.copy.db.records_of(range).iter();
        let mut records =
            records.skip_while(|record| record.revision().main < FIRST_WRITE_REVISION).peekable();
        let count_items_before =
            |revision| self.history.partition_point(|item| item.revision < revision);

        for position in count_items_before(range.revisions.start)..count_items_before(range_end) {
            let next_revision = self.history.get(position + 1).map(|next| next.revision);
            let item = &mut self.history[position];
            if let Some(next_revision) = next_revision
                && next_revision <= range_end
            {
                mark_gap_as_compacted_or_empty(item, next_revision, compact_revision);
            }

            if let Some(record) = records.next_if(|record| record.revision() == item.revision) {
                item.no_update_missing_until =
                    item.no_update_missing_until.max(superseded_records_removed_up_to);
                let variant = IdenticalRecordCopies {
                    encoded: record.encoded_key_value,
                    tombstone: record.tombstone,
                    mildest_damage_sign: if has_valid_checksum {
                        SectorDamageSign::None
                    } else {
                        record.damage_sign
                    },
                    found_in,
                };
                self.add_record(position, variant);
            } else if let Some(compact_revision) = compact_revision
                && item.revision.main <= compact_revision
            {
                item.dropped_by_compaction_at = item.dropped_by_compaction_at.min(compact_revision);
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
        let is_compaction_of_common_history =
            compact_revision <= source.last_revision_of_common_history();
        is_compaction_of_common_history.then_some(compact_revision)
    }

    fn add_record(&mut self, position: usize, record: IdenticalRecordCopies<'a>) {
        let item = &mut self.history[position];
        if !item.is_record() {
            item.content = ItemContent::FromDb(record.encoded);
            item.tombstone = record.tombstone;
        } else if *item.encoded_record() != *record.encoded {
            self.add_conflicting_record(position, record);
            return;
        }

        item.found_in_dbs.insert_all(record.found_in);
        let mildest_damage_sign = &mut self.mildest_damage_sign_by_position[position];
        *mildest_damage_sign = record.mildest_damage_sign.min(*mildest_damage_sign);
    }

    fn add_conflicting_record(&mut self, position: usize, record: IdenticalRecordCopies<'a>) {
        let variants = self.conflicts_by_position.entry(position).or_default();
        match variants.iter_mut().find(|variant| variant.encoded == record.encoded) {
            Some(equal) => {
                equal.found_in.insert_all(record.found_in);
                equal.mildest_damage_sign =
                    equal.mildest_damage_sign.min(record.mildest_damage_sign);
            }
            None => variants.push(record),
        }
    }

    fn resolve_conflicts(mut self, inputs: &SameHistoryCopies<'a>) -> Vec<RecordOrMarker<'a>> {
        for (position, item) in self.history.iter_mut().enumerate() {
            let ItemContent::FromDb(encoded) = item.content else { continue };
            let first_seen = IdenticalRecordCopies {
                encoded,
                tombstone: item.tombstone,
                mildest_damage_sign: self.mildest_damage_sign_by_position[position],
                found_in: item.found_in_dbs,
            };
            item.unverified_reason = first_seen.unverified_reason(inputs);

            if let Some(mut variants) = self.conflicts_by_position.remove(&position) {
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
        last_main_revision_before(range_end) >= scheduled_compact_revision;
    if range_reaches_compaction { scheduled_compact_revision } else { finished_compact_revision }
}

/// A db has nothing between `item` and `next_revision`: that was compacted, or never existed.
fn mark_gap_as_compacted_or_empty(
    item: &mut RecordOrMarker<'_>,
    next_revision: Revision,
    compact_revision: Option<i64>,
) {
    let Some(compact_revision) = compact_revision else { return };
    let may_be_compacted = last_main_revision_before(next_revision) <= compact_revision;
    let next_txn_follows =
        is_on_txn_boundary(next_revision) && next_revision.main - 1 == item.revision.main;
    let is_whole_txn_absent = is_txn_marker(item.revision);

    if may_be_compacted {
        item.missing_before_next =
            item.missing_before_next.min(MissingRecords::only_compacted_at(compact_revision));
    } else if next_txn_follows && !is_whole_txn_absent {
        item.missing_before_next = MissingRecords::NONE;
    }
}

fn store_best_variant<'a>(
    item: &mut RecordOrMarker<'a>,
    mut variants: Vec<IdenticalRecordCopies<'a>>,
    inputs: &SameHistoryCopies<'_>,
) {
    variants.sort_by_key(|variant| {
        let damage_sign_if_unverified =
            variant.unverified_reason(inputs).is_some().then_some(variant.mildest_damage_sign);
        (
            damage_sign_if_unverified,
            Reverse(variant.member_votes(inputs)),
            variant.mildest_damage_sign,
        )
    });
    let [best, runner_up, ..] = variants.as_slice() else { return };

    let is_runner_up_intact = runner_up.unverified_reason(inputs).is_none();
    let is_tie = is_runner_up_intact && !inputs.outvotes(best.found_in, runner_up.found_in);

    item.differs_in_another_intact_db = is_runner_up_intact;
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
pub(super) fn guess_lost_records_from_untrusted_sources<'a>(
    history: &mut Vec<RecordOrMarker<'a>>,
    inputs: &SameHistoryCopies<'a>,
) {
    let mut guesses = Vec::new();

    for (position, source) in inputs.copies.iter().enumerate() {
        if source.has_diverged() {
            continue;
        }
        let db = &source.copy.db;
        let possibly_of_other_history = db
            .records
            .iter()
            .filter(|record| record.revision().main > source.last_revision_of_common_history());

        for record in possibly_of_other_history
            .clone()
            .filter(|record| record.damage_sign == SectorDamageSign::None)
        {
            guess_content_if_damaged(history, record);
        }

        for record in possibly_of_other_history.chain(&db.puts_carved_from_broken_pages) {
            let revision = record.revision();
            let fills_gap = revision.main >= FIRST_WRITE_REVISION
                && records_missing_after(history, revision) == MissingRecords::POSSIBLY_LOST;
            if fills_gap {
                guesses.push(RecordOrMarker {
                    tombstone: record.tombstone,
                    content: ItemContent::FromDb(record.encoded_key_value),
                    found_in_dbs: CopySet::only(position),
                    unverified_reason: Some(UnverifiedReason::WriteIsGuessed),
                    ..RecordOrMarker::without_record(revision, MissingRecords::POSSIBLY_LOST)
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

fn guess_content_if_damaged<'a>(
    history: &mut [RecordOrMarker<'a>],
    replacement: &SalvagedRecord<'a>,
) {
    let Some(position) = position_of(history, replacement.revision()) else { return };
    let item = &mut history[position];

    let can_be_same_record_damaged_in_place = item.unverified_reason
        == Some(UnverifiedReason::ValueDamagedInAllCopies)
        && item.encoded_record().len() == replacement.encoded_key_value.len();
    if can_be_same_record_damaged_in_place {
        item.content = ItemContent::FromDb(replacement.encoded_key_value);
    }
}
