//! A record of the joined history, and the gap of missing records that may follow it.

use std::{
    borrow::Cow,
    cmp::{max_by_key, min_by_key},
};

use super::family::CopySet;
pub(super) use crate::forensics::salvage::start_of_revision;
use crate::{formats::pb::wire::KeyValueRef, input::member::Proof, keyspace::schema::Revision};

pub(super) const EMPTY_STORE_REVISION: i64 = 1;
pub(super) const FIRST_WRITE_REVISION: i64 = 2;
const FIRST_SUB_REVISION: i64 = 0;

/// No compaction is known to have removed the record.
pub(super) const NEVER_COMPACTED: i64 = i64::MAX;

/// What all dbs may lack between two items of the history: nothing, only compacted records, or
/// records that are lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct GapKind {
    /// A compaction to this revision removes all records that are missing in the gap.
    pub compacted_no_later_than: i64,
}

impl GapKind {
    pub const NO_GAP: Self = Self { compacted_no_later_than: 0 };
    pub const POSSIBLE_DATA_LOSS: Self = Self { compacted_no_later_than: NEVER_COMPACTED };

    pub fn left_by_compaction_at(compact_revision: i64) -> Self {
        Self { compacted_no_later_than: compact_revision }
    }

    pub fn worse_of(left: Self, right: Self) -> Self {
        max_by_key(left, right, |gap| gap.compacted_no_later_than)
    }

    pub fn milder_of(left: Self, right: Self) -> Self {
        min_by_key(left, right, |gap| gap.compacted_no_later_than)
    }

    /// Whether a record with this revision can be missing in the gap.
    pub fn may_hide_record_at(self, revision: i64) -> bool {
        revision <= self.compacted_no_later_than
    }

    pub fn is_explained_by_compaction_at(self, revision: i64) -> bool {
        self.compacted_no_later_than <= revision
    }
}

/// The record of a [`HistoryItem`]: encoded as a db has it, or rebuilt from a WAL entry.
#[derive(Clone, Debug)]
pub(super) enum ItemContent<'a> {
    /// The item only divides two gaps, at the start of a transaction.
    NoRecord,
    FromDb(&'a [u8]),
    FromWal(Box<KeyValueRef<'a>>),
}

/// Why a record, or the key that has it last, may be wrong. Among the reasons that are reported, a
/// later variant is worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum UnverifiedReason {
    /// The WAL proves its value, but the key's earlier records are gone.
    KeyVersionUnproven,
    IntactCopiesDiffer,
    ValueDamagedInAllCopies,
    /// Only a file whose checksum fails has it.
    OnlyInFileWithBadChecksum,
    ContradictsWal,
    /// The write or its content is likely, but not proven.
    RecordIsGuessed,
    /// A later record of the key may be missing. Only keys have this reason, never records.
    LaterWriteMayBeLost,
    /// A guessed record that does not by itself make its key unverified: a compacted one that
    /// affects no live key, or the deletion of a key that may have changed its lease in a gap.
    UnreportedGuess,
}

impl UnverifiedReason {
    pub fn has_value_from_intact_source(self) -> bool {
        matches!(self, Self::KeyVersionUnproven | Self::IntactCopiesDiffer)
    }
}

/// A record of the bucket `key`, or a sentinel that sorts before the records of a transaction.
#[derive(Clone, Debug)]
pub(super) struct HistoryItem<'a> {
    pub revision: Revision,
    pub tombstone: bool,
    pub content: ItemContent<'a>,
    pub gap_after: GapKind,
    /// Up to this revision, no later record of its key is missing.
    pub later_writes_known_to: i64,
    /// A compaction to this revision removes the record.
    pub compacted_no_later_than: i64,
    pub found_in_dbs: CopySet,
    pub unverified_reason: Option<UnverifiedReason>,
    /// Whether another intact copy differs, even if that was outvoted.
    pub do_intact_dbs_disagree: bool,
}

impl<'a> HistoryItem<'a> {
    pub fn without_record(revision: Revision, gap_after: GapKind) -> Self {
        Self {
            revision,
            tombstone: false,
            content: ItemContent::NoRecord,
            gap_after,
            later_writes_known_to: revision.main,
            compacted_no_later_than: NEVER_COMPACTED,
            found_in_dbs: CopySet::EMPTY,
            unverified_reason: None,
            do_intact_dbs_disagree: false,
        }
    }

    pub fn new_record(revision: Revision, content: ItemContent<'a>, tombstone: bool) -> Self {
        Self { content, tombstone, ..Self::without_record(revision, GapKind::NO_GAP) }
    }

    /// Creates an item without a record that sorts before the records of `main_revision`. Its
    /// `gap_after` can then say what is missing at the start of that transaction.
    pub fn sentinel_before(main_revision: i64) -> Self {
        Self::without_record(start_of_revision(main_revision), GapKind::NO_GAP)
    }

    /// Whether a db that was compacted to at most `revision` lacks the record.
    pub fn appears_compacted_by(&self, revision: i64) -> bool {
        self.compacted_no_later_than <= revision
    }

    pub fn are_later_writes_known_up_to(&self, revision: i64) -> bool {
        self.later_writes_known_to >= revision
    }

    pub fn is_record(&self) -> bool {
        !matches!(self.content, ItemContent::NoRecord)
    }

    pub fn is_in_any_db(&self) -> bool {
        self.found_in_dbs != CopySet::EMPTY
    }

    pub fn has_gap_after(&self) -> bool {
        self.gap_after != GapKind::NO_GAP
    }

    pub fn clone_without_gap(&self) -> Self {
        Self { gap_after: GapKind::NO_GAP, ..self.clone() }
    }

    pub fn key_value(&self) -> Option<KeyValueRef<'a>> {
        match &self.content {
            ItemContent::NoRecord => None,
            ItemContent::FromDb(encoded) => KeyValueRef::decode(encoded).ok(),
            ItemContent::FromWal(kv) => Some(**kv),
        }
    }

    pub fn encoded_record(&self) -> Cow<'a, [u8]> {
        match &self.content {
            ItemContent::NoRecord => Cow::default(),
            ItemContent::FromDb(encoded) => Cow::Borrowed(encoded),
            ItemContent::FromWal(kv) => Cow::Owned(kv.encode()),
        }
    }

    /// Translates `unverified_reason` into what is proven about the record, and what is assumed.
    pub fn proof(&self) -> Proof {
        match self.unverified_reason {
            None => Proof::Proven,
            Some(UnverifiedReason::KeyVersionUnproven) => Proof::VersionAssumed,
            Some(_) if self.is_in_any_db() => Proof::ValueAssumed,
            Some(_) => Proof::Assumed,
        }
    }

    /// Whether the record may be wrong, or another intact copy differs. The WAL may overrule it
    /// then.
    pub fn is_unverified_or_disputed(&self) -> bool {
        self.unverified_reason.is_some() || self.do_intact_dbs_disagree
    }

    /// Whether its key was written at its revision, even if the value or version may be wrong.
    pub fn are_key_and_revision_certain(&self) -> bool {
        matches!(
            self.unverified_reason,
            None | Some(
                UnverifiedReason::KeyVersionUnproven
                    | UnverifiedReason::IntactCopiesDiffer
                    | UnverifiedReason::ValueDamagedInAllCopies
            )
        )
    }
}

/// Whether `revision` is that of a sentinel, which sorts before all records of its transaction.
pub(super) fn is_start_of_revision(revision: Revision) -> bool {
    revision.sub < FIRST_SUB_REVISION
}

/// Whether no record of the same transaction can come before `revision`.
pub(super) fn is_on_txn_boundary(revision: Revision) -> bool {
    is_start_of_revision(revision) || revision.sub == FIRST_SUB_REVISION
}

/// The highest transaction that can have a record before `revision`.
pub(super) fn last_txn_before(revision: Revision) -> i64 {
    if is_on_txn_boundary(revision) { revision.main - 1 } else { revision.main }
}

/// The highest transaction that can have a record at or before `revision`.
pub(super) fn last_txn_up_to(revision: Revision) -> i64 {
    if is_start_of_revision(revision) { revision.main - 1 } else { revision.main }
}

pub(super) fn are_consecutive_in_txn(revision: Revision, next: Revision) -> bool {
    revision.main == next.main && revision.sub + 1 == next.sub
}

/// Returns the items whose main revision is above `after_revision` and at most `last_revision`.
pub(super) fn history_between<'s, 'a>(
    history: &'s [HistoryItem<'a>],
    after_revision: i64,
    last_revision: i64,
) -> &'s [HistoryItem<'a>] {
    let count_up_to = |main: i64| history.partition_point(|item| item.revision.main <= main);
    history.get(count_up_to(after_revision)..count_up_to(last_revision)).unwrap_or_default()
}

pub(super) fn history_of_txn<'s, 'a>(
    history: &'s [HistoryItem<'a>],
    revision: i64,
) -> &'s [HistoryItem<'a>] {
    history_between(history, revision - 1, revision)
}

pub(super) fn position_of(history: &[HistoryItem<'_>], revision: Revision) -> Option<usize> {
    history.binary_search_by_key(&revision, |item| item.revision).ok()
}

/// Sorts the items by revision, and keeps the first item of each.
pub(super) fn sort_and_dedup(history: &mut Vec<HistoryItem<'_>>) {
    history.sort_by_key(|item| item.revision);
    history.dedup_by_key(|item| item.revision);
}

/// What [`HistoryItem::gap_after`] would be for an item at `revision`.
pub(super) fn gap_after_revision(history: &[HistoryItem<'_>], revision: Revision) -> GapKind {
    let (earlier, later) =
        history.split_at(history.partition_point(|item| item.revision <= revision));

    let first_record_follows = is_start_of_revision(revision)
        && later.first().is_some_and(|next| are_consecutive_in_txn(revision, next.revision));
    if first_record_follows {
        return GapKind::NO_GAP;
    }
    earlier.last().map_or(GapKind::POSSIBLE_DATA_LOSS, |item| item.gap_after)
}
