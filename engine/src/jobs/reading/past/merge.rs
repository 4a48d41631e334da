//! Puts the changes of a WAL in order with the records of its db, and lists a change that both have
//! only once.

use std::collections::HashMap;

use super::{WalChangeDetails, WalHistory, changes::PastChange};
use crate::{input::clock::Bounds, keyspace::mvcc::Record};

/// A change from the db, from the WAL, or from both.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MergedChange<'p, 'a> {
    /// If only the WAL has it, revisions and the version are 0 unless they are proven, and the sub
    /// revision is −1.
    pub record: Record<'a>,
    pub wal_details: Option<&'p WalChangeDetails<'a>>,
    /// Whether the db has the record.
    pub is_in_db: bool,
}

impl<'p, 'a> MergedChange<'p, 'a> {
    /// What the WAL shows, if the db lacks the change.
    pub(crate) fn wal_only_details(&self) -> Option<&'p WalChangeDetails<'a>> {
        if self.is_in_db { None } else { self.wal_details }
    }

    pub(crate) fn certainly_took_effect(&self) -> bool {
        self.wal_only_details().is_none_or(WalChangeDetails::certainly_took_effect)
    }

    /// Returns when the change was written. If both the db and the WAL have it, their bounds are
    /// intersected, because the WAL has closer ones for compacted revisions.
    pub(crate) fn write_time_bounds(
        &self,
        db_bounds_of_revision: impl FnOnce(i64) -> Bounds,
    ) -> Bounds {
        if let Some(wal_details) = self.wal_only_details() {
            return wal_details.write_time;
        }

        let db_bounds = db_bounds_of_revision(self.record.key.revision.main);
        match self.wal_details {
            Some(wal_details) => db_bounds.intersect(wal_details.write_time).unwrap_or(db_bounds),
            None => db_bounds,
        }
    }
}

/// Takes the records of a db in order, and returns them with the changes of the WAL between them.
pub(crate) struct ChangeMerger<'p, 'a> {
    /// All positions below are indexes into this slice.
    wal_changes: &'p [PastChange<'a>],
    next_position: usize,
    is_also_in_db: Vec<bool>,
    /// The single-key changes with a proven revision, by that revision, their key, and whether they
    /// delete it. A transaction can put a key that its open-ended range deletes.
    position_by_record: HashMap<(i64, &'a [u8], bool), usize>,
    last_position_by_key: HashMap<&'a [u8], usize>,
    is_db_damaged: bool,
}

impl<'p, 'a> ChangeMerger<'p, 'a> {
    /// Indexes the changes of `wal_history`, so that they can be matched with records of the db.
    pub(crate) fn new(wal_history: &'p WalHistory<'a>) -> Self {
        let wal_changes = &wal_history.changes;
        let mut position_by_record = HashMap::new();
        let mut last_position_by_key = HashMap::new();

        for (position, change) in wal_changes.iter().enumerate() {
            let key = change.record.kv.key;
            let revision = change.record.key.revision.main;
            let is_revision_proven = revision > 0;
            let affects_single_key = change.wal_details.range_end.is_empty();
            if is_revision_proven && affects_single_key {
                position_by_record.insert((revision, key, change.record.key.tombstone), position);
            }
            last_position_by_key.insert(key, position);
        }

        // If the db has lost the key's last record, an earlier write may have left an equal one.
        for (position, change) in
            wal_changes.iter().enumerate().filter(|_| wal_history.is_db_damaged)
        {
            let key = change.record.kv.key;
            let is_repeated = |last: &usize| {
                *last != position && has_same_content(&change.record, &wal_changes[*last].record)
            };
            if last_position_by_key.get(key).is_some_and(is_repeated) {
                last_position_by_key.remove(key);
            }
        }

        Self {
            wal_changes,
            next_position: 0,
            is_also_in_db: vec![false; wal_changes.len()],
            position_by_record,
            last_position_by_key,
            is_db_damaged: wal_history.is_db_damaged,
        }
    }

    /// Returns `db_records`, each after the changes of the WAL that precede it.
    pub(crate) fn interleave_with(
        &mut self,
        db_records: impl IntoIterator<Item = Record<'a>>,
    ) -> Vec<MergedChange<'p, 'a>> {
        let mut merged = Vec::new();
        for record in db_records {
            self.emit_before_revision(record.key.revision.main, &mut merged);
            let wal_details = self.mark_matching_wal_change(&record, &mut merged);
            merged.push(MergedChange { record, wal_details, is_in_db: true });
        }
        merged
    }

    /// Returns the changes of the WAL after the last record.
    pub(crate) fn remaining_wal_changes(&mut self) -> Vec<MergedChange<'p, 'a>> {
        let mut merged = Vec::new();
        self.emit_before_revision(i64::MAX, &mut merged);
        merged
    }

    fn emit_before_revision(&mut self, revision: i64, merged: &mut Vec<MergedChange<'p, 'a>>) {
        let pending = self.wal_changes.iter().skip(self.next_position);
        let count = pending.take_while(|change| change.sorts_before(revision)).count();
        self.emit_up_to(self.next_position + count, merged);
    }

    /// Advances to the position `end`, and appends the changes that the db lacks to `merged`.
    fn emit_up_to(&mut self, end: usize, merged: &mut Vec<MergedChange<'p, 'a>>) {
        for change in self.wal_changes.get(self.next_position..end).unwrap_or_default() {
            let is_only_in_wal = self.is_also_in_db.get(self.next_position) == Some(&false);
            if is_only_in_wal {
                merged.push(MergedChange {
                    record: change.record,
                    wal_details: Some(&change.wal_details),
                    is_in_db: false,
                });
            }
            self.next_position += 1;
        }
    }

    /// Marks the change that wrote `db_record`, so that it is not listed twice. Returns its details
    /// only if its revision proves the match.
    fn mark_matching_wal_change(
        &mut self,
        db_record: &Record<'a>,
        merged: &mut Vec<MergedChange<'p, 'a>>,
    ) -> Option<&'p WalChangeDetails<'a>> {
        let is_exhausted = self.next_position == self.wal_changes.len();
        if is_exhausted {
            return None;
        }

        let key = db_record.kv.key;
        let revision = db_record.key.revision.main;
        if let Some(&position) =
            self.position_by_record.get(&(revision, key, db_record.key.tombstone))
        {
            // The same transaction may have made earlier changes that the db lacks.
            self.emit_up_to(position, merged);
            *self.is_also_in_db.get_mut(position)? = true;
            return self.wal_changes.get(position).map(|change| &change.wal_details);
        }

        // An equal value alone proves nothing, because a later put may have repeated it.
        let last_position = *self.last_position_by_key.get(key)?;
        let last_change = self.wal_changes.get(last_position)?;
        // Beside an intact db, an unconditional write has made this record, or was refused.
        let took_effect = last_change.wal_details.certainly_took_effect();
        let is_likely =
            took_effect || (!self.is_db_damaged && !last_change.wal_details.is_conditional);
        if is_likely && could_have_written(last_change, db_record) {
            *self.is_also_in_db.get_mut(last_position)? = true;
            if !took_effect {
                self.emit_up_to(last_position, merged);
            }
        }
        None
    }
}

/// Whether `change` has the content of `db_record`, and can have its revision.
fn could_have_written(change: &PastChange<'_>, db_record: &Record<'_>) -> bool {
    let PastChange { record, wal_details, .. } = change;
    let revision = db_record.key.revision.main;

    let is_revision_possible = wal_details.exclusive_min_revision < revision
        && revision < wal_details.exclusive_max_revision;
    has_same_content(record, db_record) && is_revision_possible
}

fn has_same_content(first: &Record<'_>, second: &Record<'_>) -> bool {
    first.key.tombstone == second.key.tombstone && first.kv.value == second.kv.value
}
