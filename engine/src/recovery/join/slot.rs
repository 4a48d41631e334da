//! A record of the joined history, and the gap of missing records that may follow it.

use std::borrow::Cow;

use super::family::CopySet;
pub(super) use crate::forensics::salvage::start_of_revision as start_of_txn;
use crate::{formats::pb::wire::KeyValueRef, keyspace::schema::Revision};

pub(super) const EMPTY_STORE_REVISION: i64 = 1;
pub(super) const FIRST_WRITE_REVISION: i64 = 2;
const FIRST_SUB_REVISION: i64 = 0;

/// As [`HistorySlot::gap_compacted_by`]: nothing is missing.
pub(super) const NO_GAP: i64 = 0;
/// No compaction is known to have removed the record, or the records of the gap.
pub(super) const NEVER_COMPACTED: i64 = i64::MAX;

#[derive(Clone, Debug)]
pub(super) enum SlotContent<'a> {
    /// No record: the slot only divides two gaps.
    Boundary,
    FromDb(&'a [u8]),
    FromWal(Box<KeyValueRef<'a>>),
}

/// Why a record, or the key that has it last, may be wrong. A later variant is worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RecordDoubt {
    /// The WAL proves its value, but the key's earlier records are gone.
    UnprovenVersion,
    IntactCopiesDiffer,
    AllCopiesDamaged,
    /// Only a file whose checksum fails has it.
    ChecksumFailed,
    ContradictsWal,
    /// It is the likeliest, but not proven.
    Guessed,
    /// A later record of its key may be missing.
    MaybeOutdated,
}

impl RecordDoubt {
    pub fn has_value_from_intact_source(self) -> bool {
        matches!(self, Self::UnprovenVersion | Self::IntactCopiesDiffer)
    }
}

#[derive(Clone, Debug)]
pub(super) struct HistorySlot<'a> {
    pub revision: Revision,
    pub tombstone: bool,
    pub content: SlotContent<'a>,
    /// A compaction to this revision removes every record that is missing before the next slot.
    pub following_gap_compacted_by: i64,
    /// Up to this revision, no later record of its key is missing.
    pub key_history_complete_until: i64,
    /// A compaction to this revision removes the record.
    pub compacted_by: i64,
    pub found_in_dbs: CopySet,
    pub doubt: Option<RecordDoubt>,
    /// Whether another intact copy differs, even if that was outvoted.
    pub differs_in_another_intact_db: bool,
}

impl<'a> HistorySlot<'a> {
    pub fn without_record(revision: Revision, gap_compacted_by: i64) -> Self {
        Self {
            revision,
            tombstone: false,
            content: SlotContent::Boundary,
            following_gap_compacted_by: gap_compacted_by,
            key_history_complete_until: revision.main,
            compacted_by: NEVER_COMPACTED,
            found_in_dbs: CopySet::EMPTY,
            doubt: None,
            differs_in_another_intact_db: false,
        }
    }

    pub fn is_record(&self) -> bool {
        !matches!(self.content, SlotContent::Boundary)
    }

    pub fn is_in_any_db(&self) -> bool {
        self.found_in_dbs != CopySet::EMPTY
    }

    pub fn is_followed_by_gap(&self) -> bool {
        self.following_gap_compacted_by != NO_GAP
    }

    pub fn clone_without_gap(&self) -> Self {
        Self { following_gap_compacted_by: NO_GAP, ..self.clone() }
    }

    pub fn key_value(&self) -> Option<KeyValueRef<'a>> {
        match &self.content {
            SlotContent::Boundary => None,
            SlotContent::FromDb(encoded) => KeyValueRef::decode(encoded).ok(),
            SlotContent::FromWal(kv) => Some(**kv),
        }
    }

    pub fn encoded_record(&self) -> Cow<'a, [u8]> {
        match &self.content {
            SlotContent::Boundary => Cow::default(),
            SlotContent::FromDb(encoded) => Cow::Borrowed(encoded),
            SlotContent::FromWal(kv) => Cow::Owned(kv.encode()),
        }
    }

    /// The WAL may overrule such a record.
    pub fn is_suspect(&self) -> bool {
        self.doubt.is_some() || self.differs_in_another_intact_db
    }

    /// Whether its key was written at its revision, even if the value or version may be wrong.
    pub fn is_write_certain(&self) -> bool {
        matches!(
            self.doubt,
            None | Some(
                RecordDoubt::UnprovenVersion
                    | RecordDoubt::IntactCopiesDiffer
                    | RecordDoubt::AllCopiesDamaged
            )
        )
    }
}

pub(super) fn is_start_of_txn(revision: Revision) -> bool {
    revision.sub < FIRST_SUB_REVISION
}

/// The highest transaction that can have a record before `revision`.
pub(super) fn last_txn_before(revision: Revision) -> i64 {
    let has_no_earlier_record_in_txn = revision.sub <= FIRST_SUB_REVISION;
    if has_no_earlier_record_in_txn { revision.main - 1 } else { revision.main }
}

/// The highest transaction that can have a record at or before `revision`.
pub(super) fn last_txn_up_to(revision: Revision) -> i64 {
    if is_start_of_txn(revision) { revision.main - 1 } else { revision.main }
}

pub(super) fn are_adjacent(revision: Revision, next: Revision) -> bool {
    revision.main == next.main && revision.sub + 1 == next.sub
}

pub(super) fn slots_between<'s, 'a>(
    slots: &'s [HistorySlot<'a>],
    after_revision: i64,
    last_revision: i64,
) -> &'s [HistorySlot<'a>] {
    let count_up_to = |main: i64| slots.partition_point(|slot| slot.revision.main <= main);
    slots.get(count_up_to(after_revision)..count_up_to(last_revision)).unwrap_or_default()
}

pub(super) fn slots_of_txn<'s, 'a>(
    slots: &'s [HistorySlot<'a>],
    revision: i64,
) -> &'s [HistorySlot<'a>] {
    slots_between(slots, revision - 1, revision)
}

pub(super) fn position_of(slots: &[HistorySlot<'_>], revision: Revision) -> Option<usize> {
    slots.binary_search_by_key(&revision, |slot| slot.revision).ok()
}

/// Keeps the first slot of each revision.
pub(super) fn sort_and_dedup(slots: &mut Vec<HistorySlot<'_>>) {
    slots.sort_by_key(|slot| slot.revision);
    slots.dedup_by_key(|slot| slot.revision);
}

/// What [`HistorySlot::gap_compacted_by`] would be for a slot at `revision`.
pub(super) fn compact_revision_covering_gap_at(
    slots: &[HistorySlot<'_>],
    revision: Revision,
) -> i64 {
    let (earlier, later) = slots.split_at(slots.partition_point(|slot| slot.revision <= revision));

    let is_next_adjacent = later.first().is_some_and(|next| are_adjacent(revision, next.revision));
    if is_start_of_txn(revision) && is_next_adjacent {
        return NO_GAP;
    }
    earlier.last().map_or(NEVER_COMPACTED, |slot| slot.following_gap_compacted_by)
}
