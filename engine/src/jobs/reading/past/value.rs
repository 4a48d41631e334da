//! Finds the value of a key at a revision that the db no longer has.

use super::{WalHistory, changes::PastChange, is_before_range_end};
use crate::{
    base::text::visible,
    error::{Error, Hint},
    keyspace::mvcc::Record,
};

impl<'a> WalHistory<'a> {
    /// Returns the record of `key` at `revision`, or `None` if the key did not exist. The caller
    /// passes a `record_in_db` that nothing has replaced up to `revision`, if it knows one. Numbers
    /// in the record are 0 if they are not proven.
    ///
    /// # Errors
    /// If the files do not prove the answer.
    pub(crate) fn value_at(
        &self,
        key: &[u8],
        revision: i64,
        record_in_db: Option<Record<'a>>,
    ) -> Result<Option<Record<'a>>, Error> {
        let is_unchanged_since_revision =
            record_in_db.is_some_and(|record| record.key.revision.main <= revision);
        if is_unchanged_since_revision {
            return Ok(record_in_db);
        }

        self.record_from_wal(key, revision).map_err(|reason| {
            let message = format!(
                "cannot determine the state of {} at revision {revision}: {reason}",
                visible(key)
            );
            Error::refusal(message).hint(Hint::PastVersions)
        })
    }

    /// Finds the state of `key` at `revision` from the last change that certainly took effect by
    /// then. The error says why the WAL does not prove that state.
    fn record_from_wal(&self, key: &[u8], revision: i64) -> Result<Option<Record<'a>>, String> {
        let changes_of_key: Vec<_> =
            self.changes.iter().filter(|change| affects_key(change, key)).collect();

        let last_certain_position = changes_of_key.iter().rposition(|change| {
            change.wal_details.certainly_took_effect()
                && change.wal_details.highest_possible_revision() <= revision
        });
        let (earlier_changes, later_changes) =
            changes_of_key.split_at(last_certain_position.map_or(0, |position| position + 1));
        require_all_after_revision(later_changes, revision)?;

        let next_change = later_changes.first().copied();
        match earlier_changes.last() {
            Some(last_change) => self.record_left_by(last_change, revision),
            None if self.is_certainly_absent(revision, next_change) => Ok(None),
            None => Err(self.no_writes_reason().to_owned()),
        }
    }

    /// Returns the record that `last_change` wrote, or `None` for a deletion. Fails if changes up
    /// to `revision` may be missing after it, or if its value or lease is unknown.
    fn record_left_by(
        &self,
        last_change: &PastChange<'a>,
        revision: i64,
    ) -> Result<Option<Record<'a>>, String> {
        let PastChange { record, wal_details, .. } = last_change;
        let index = wal_details.index;

        if !self.part_reaches(wal_details.wal_part_index, revision) {
            return Err(format!("the WAL may be missing changes after entry {index}"));
        }
        if wal_details.is_value_unknown || wal_details.is_lease_unknown {
            return Err(format!(
                "WAL entry {index} reuses the key's previous value or lease, which is unknown"
            ));
        }

        Ok((!record.key.tombstone).then_some(*record))
    }

    fn no_writes_reason(&self) -> &'static str {
        if self.has_missing_entries() {
            "some WAL entries are missing, and the others contain no writes to the key up to that revision"
        } else {
            "the WAL contains no writes to the key up to that revision"
        }
    }

    /// Returns whether the WAL has every change from the empty store up to `revision`.
    pub(crate) fn has_all_changes_up_to(&self, revision: i64) -> bool {
        self.starts_from_empty_store && self.part_reaches(0, revision)
    }

    /// Whether the given gapless part of the WAL has a proven revision of at least `revision`.
    fn part_reaches(&self, wal_part_index: usize, revision: i64) -> bool {
        self.gapless_wal_parts
            .get(wal_part_index)
            .is_some_and(|wal_part| wal_part.last_revision >= Some(revision))
    }

    /// Whether a key that the WAL does not write up to `revision` certainly did not exist then.
    fn is_certainly_absent(
        &self,
        revision: i64,
        first_later_change: Option<&PastChange<'_>>,
    ) -> bool {
        if self.has_all_changes_up_to(revision) {
            return true;
        }

        // A later creation proves it, if nothing can have deleted the key in between.
        let Some(change) = first_later_change else { return false };
        let Some(wal_part) = self.gapless_wal_parts.get(change.wal_details.wal_part_index) else {
            return false;
        };

        let creates_key =
            change.wal_details.certainly_took_effect() && change.record.kv.version == 1;
        let covers_revision =
            wal_part.first_revision.is_some_and(|first| first.saturating_sub(1) <= revision);
        creates_key && covers_revision && !wal_part.may_have_unlisted_deletions
    }
}

/// Fails with the reason if any of `changes` may have taken effect at or before `revision`.
fn require_all_after_revision(changes: &[&PastChange<'_>], revision: i64) -> Result<(), String> {
    let Some(first_change) = changes.first() else { return Ok(()) };
    let Some(last_ambiguous_change) =
        changes.iter().rfind(|change| change.wal_details.exclusive_min_revision < revision)
    else {
        return Ok(());
    };

    let first_index = first_change.wal_details.index;
    let last_index = last_ambiguous_change.wal_details.index;
    if first_index != last_index {
        return Err(format!(
            "several WAL entries from {first_index} to {last_index} may have changed the key, and it is unknown which entries had taken effect at that revision"
        ));
    }

    let unknown_fact =
        if first_change.wal_details.certainly_took_effect() { "revision" } else { "outcome" };
    Err(format!("the {unknown_fact} of WAL entry {first_index} is unknown"))
}

fn affects_key(change: &PastChange<'_>, key: &[u8]) -> bool {
    match change.wal_details.range_end {
        [] => change.record.kv.key == key,
        range_end => change.record.kv.key <= key && is_before_range_end(key, range_end),
    }
}
