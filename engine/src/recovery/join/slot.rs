//! A record of the joined history, and the gap of missing records that may follow it.

use std::borrow::Cow;

use super::family::CopySet;
pub(super) use crate::forensics::salvage::start_of_revision as txn_marker_revision;
use crate::{formats::pb::wire::KeyValueRef, keyspace::schema::Revision};

pub(super) const EMPTY_STORE_REVISION: i64 = 1;
pub(super) const FIRST_WRITE_REVISION: i64 = 2;
const FIRST_SUB_REVISION: i64 = 0;

/// No compaction is known to have removed the record.
pub(super) const NEVER_COMPACTED: i64 = i64::MAX;

/// The records that all dbs may lack between two items of the history. A greater value is worse.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct MissingRecords {
    /// A compaction to this revision removes all of them.
    pub dropped_by_compaction_at: i64,
}

impl MissingRecords {
    pub const NONE: Self = Self { dropped_by_compaction_at: 0 };
    pub const POSSIBLY_LOST: Self = Self { dropped_by_compaction_at: NEVER_COMPACTED };

    pub fn only_compacted_at(compact_revision: i64) -> Self {
        Self { dropped_by_compaction_at: compact_revision }
    }

    pub fn are_all_compacted_at(self, revision: i64) -> bool {
        self.dropped_by_compaction_at <= revision
    }
}

#[derive(Clone, Debug)]
pub(super) enum ItemContent<'a> {
    /// No record: the item only divides two gaps.
    TxnStartMarker,
    FromDb(&'a [u8]),
    FromWal(Box<KeyValueRef<'a>>),
}

/// Why a record, or the key that has it last, may be wrong. A later variant is worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum UnverifiedReason {
    /// The WAL proves its value, but the key's earlier records are gone.
    KeyVersionUnproven,
    IntactCopiesDiffer,
    ValueDamagedInAllCopies,
    /// Only a file whose checksum fails has it.
    OnlyInFileWithBadChecksum,
    ContradictsWal,
    /// It is the likeliest, but not proven.
    WriteIsGuessed,
    /// A later record of its key may be missing.
    LaterWriteMayBeLost,
}

impl UnverifiedReason {
    pub fn has_value_from_intact_source(self) -> bool {
        matches!(self, Self::KeyVersionUnproven | Self::IntactCopiesDiffer)
    }
}

/// An item of the history: a record of the bucket `key`, or a marker before a transaction.
#[derive(Clone, Debug)]
pub(super) struct RecordOrMarker<'a> {
    pub revision: Revision,
    pub tombstone: bool,
    pub content: ItemContent<'a>,
    pub missing_before_next: MissingRecords,
    /// Up to this revision, no later record of its key is missing.
    pub no_update_missing_until: i64,
    /// A compaction to this revision removes the record.
    pub dropped_by_compaction_at: i64,
    pub found_in_dbs: CopySet,
    pub unverified_reason: Option<UnverifiedReason>,
    /// Whether another intact copy differs, even if that was outvoted.
    pub differs_in_another_intact_db: bool,
}

impl<'a> RecordOrMarker<'a> {
    pub fn without_record(revision: Revision, missing_before_next: MissingRecords) -> Self {
        Self {
            revision,
            tombstone: false,
            content: ItemContent::TxnStartMarker,
            missing_before_next,
            no_update_missing_until: revision.main,
            dropped_by_compaction_at: NEVER_COMPACTED,
            found_in_dbs: CopySet::EMPTY,
            unverified_reason: None,
            differs_in_another_intact_db: false,
        }
    }

    pub fn marker_before_txn(main_revision: i64) -> Self {
        Self::without_record(txn_marker_revision(main_revision), MissingRecords::NONE)
    }

    pub fn is_absent_from_a_db_compacted_up_to(&self, revision: i64) -> bool {
        self.dropped_by_compaction_at <= revision
    }

    pub fn is_record(&self) -> bool {
        !matches!(self.content, ItemContent::TxnStartMarker)
    }

    pub fn is_in_any_db(&self) -> bool {
        self.found_in_dbs != CopySet::EMPTY
    }

    pub fn may_precede_missing_records(&self) -> bool {
        self.missing_before_next != MissingRecords::NONE
    }

    pub fn clone_with_nothing_missing_after(&self) -> Self {
        Self { missing_before_next: MissingRecords::NONE, ..self.clone() }
    }

    pub fn key_value(&self) -> Option<KeyValueRef<'a>> {
        match &self.content {
            ItemContent::TxnStartMarker => None,
            ItemContent::FromDb(encoded) => KeyValueRef::decode(encoded).ok(),
            ItemContent::FromWal(kv) => Some(**kv),
        }
    }

    pub fn encoded_record(&self) -> Cow<'a, [u8]> {
        match &self.content {
            ItemContent::TxnStartMarker => Cow::default(),
            ItemContent::FromDb(encoded) => Cow::Borrowed(encoded),
            ItemContent::FromWal(kv) => Cow::Owned(kv.encode()),
        }
    }

    /// The WAL may overrule such a record.
    pub fn is_unverified_or_disputed(&self) -> bool {
        self.unverified_reason.is_some() || self.differs_in_another_intact_db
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

pub(super) fn is_txn_marker(revision: Revision) -> bool {
    revision.sub < FIRST_SUB_REVISION
}

pub(super) fn is_on_txn_boundary(revision: Revision) -> bool {
    is_txn_marker(revision) || revision.sub == FIRST_SUB_REVISION
}

/// The highest transaction that can have a record before `revision`.
pub(super) fn last_main_revision_before(revision: Revision) -> i64 {
    if is_on_txn_boundary(revision) { revision.main - 1 } else { revision.main }
}

/// The highest transaction that can have a record at or before `revision`.
pub(super) fn last_main_revision_up_to(revision: Revision) -> i64 {
    if is_txn_marker(revision) { revision.main - 1 } else { revision.main }
}

pub(super) fn are_consecutive_in_txn(revision: Revision, next: Revision) -> bool {
    revision.main == next.main && revision.sub + 1 == next.sub
}

pub(super) fn history_between<'s, 'a>(
    history: &'s [RecordOrMarker<'a>],
    after_revision: i64,
    last_revision: i64,
) -> &'s [RecordOrMarker<'a>] {
    let count_up_to = |main: i64| history.partition_point(|item| item.revision.main <= main);
    history.get(count_up_to(after_revision)..count_up_to(last_revision)).unwrap_or_default()
}

pub(super) fn history_of_txn<'s, 'a>(
    history: &'s [RecordOrMarker<'a>],
    revision: i64,
) -> &'s [RecordOrMarker<'a>] {
    history_between(history, revision - 1, revision)
}

pub(super) fn position_of(history: &[RecordOrMarker<'_>], revision: Revision) -> Option<usize> {
    history.binary_search_by_key(&revision, |item| item.revision).ok()
}

/// Keeps the first item of each revision.
pub(super) fn sort_and_dedup(history: &mut Vec<RecordOrMarker<'_>>) {
    history.sort_by_key(|item| item.revision);
    history.dedup_by_key(|item| item.revision);
}

/// What [`RecordOrMarker::missing_before_next`] would be for an item at `revision`.
pub(super) fn records_missing_after(
    history: &[RecordOrMarker<'_>],
    revision: Revision,
) -> MissingRecords {
    let (earlier, later) =
        history.split_at(history.partition_point(|item| item.revision <= revision));

    let does_first_record_of_txn_follow = is_txn_marker(revision)
        && later.first().is_some_and(|next| are_consecutive_in_txn(revision, next.revision));
    if does_first_record_of_txn_follow {
        return MissingRecords::NONE;
    }
    earlier.last().map_or(MissingRecords::POSSIBLY_LOST, |item| item.missing_before_next)
}
