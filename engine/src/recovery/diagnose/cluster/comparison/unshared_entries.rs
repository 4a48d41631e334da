//! Finds the raft entries that one input has and another lacks.

use std::ops::RangeInclusive;

use super::{
    facts::Facts,
    survey::{Alone, Kinship, Survey, last_log_entry},
};
use crate::recovery::input_index::{InputIndex, PerInput};

impl Alone {
    pub(crate) fn entries_missing_from(
        lacking_input: InputIndex,
        holding_input: InputIndex,
        raft_indexes: RangeInclusive<u64>,
    ) -> Self {
        Self {
            place: holding_input.as_usize(),
            lacking: lacking_input.as_usize(),
            from: *raft_indexes.start(),
            to: *raft_indexes.end(),
        }
    }
}

impl Survey {
    /// Lists the ranges of raft entries that one input has and another lacks, to show what
    /// recovering from the other would lose.
    ///
    /// For two histories, these are the entries of each since they split. For one history, these
    /// are the entries that the input chosen for recovery lacks.
    pub fn alone(&self, facts: &[Facts]) -> Vec<Alone> {
        self.entry_ranges_missing_from_another_input(facts)
    }

    pub(crate) fn entry_ranges_missing_from_another_input(&self, facts: &[Facts]) -> Vec<Alone> {
        let mut unshared_entries = self.entry_ranges_since_history_splits(facts);

        if let Some(recovery_source) = self.recovery_source() {
            let is_backup_chosen =
                facts.for_input(recovery_source).is_some_and(Facts::is_backup_file);
            if is_backup_chosen {
                unshared_entries
                    .extend(post_restore_entries_missing_from_backup(facts, recovery_source));
            }
            unshared_entries
                .extend(self.entry_ranges_missing_from_recovery_source(facts, recovery_source));
        }

        unshared_entries
    }

    fn entry_ranges_since_history_splits(&self, facts: &[Facts]) -> Vec<Alone> {
        let Kinship::Histories { partings: splits, .. } = &self.kinship else { return Vec::new() };

        let mut ranges = Vec::new();
        for split in splits {
            let entries_since_split = |holding_input, lacking_input| {
                // Without a common beginning, each may lack all that clients wrote to the other.
                let known_split_index = split.at;
                let first_index = known_split_index
                    .or_else(|| first_index_that_clients_may_have_written(facts, holding_input))?;
                log_tail_missing_from_other_input(facts, holding_input, lacking_input, first_index)
            };

            let input_a = InputIndex::new(split.one);
            let input_b = InputIndex::new(split.other);
            ranges.extend(entries_since_split(input_a, input_b));
            ranges.extend(entries_since_split(input_b, input_a));
        }

        ranges
    }

    fn entry_ranges_missing_from_recovery_source(
        &self,
        facts: &[Facts],
        recovery_source: InputIndex,
    ) -> Vec<Alone> {
        let last_recovered_entry = match self.db_and_wal_to_combine() {
            Some(db_and_wal) => last_log_entry(facts, db_and_wal.wal_input()),
            None => facts.for_input(recovery_source).and_then(Facts::last_recoverable_entry),
        };
        let Some(last_recovered_entry) = last_recovered_entry else { return Vec::new() };

        let mut ranges = Vec::new();
        for (input, log_status) in self.log_status_per_input().with_input_indexes() {
            let Some(last_agreed_index) = log_status.last_index_shared_with_recovery_source()
            else {
                continue;
            };
            let first_missing_index =
                last_agreed_index.min(last_recovered_entry.index).saturating_add(1);
            ranges.extend(log_tail_missing_from_other_input(
                facts,
                input,
                recovery_source,
                first_missing_index,
            ));
        }

        ranges
    }
}

fn first_index_that_clients_may_have_written(facts: &[Facts], input: InputIndex) -> Option<u64> {
    let log = facts.for_input(input)?.log.as_ref()?;
    let index_after_restore = log.restored.map_or(0, |index| index.saturating_add(1));
    log.has_entries().then_some(log.first.max(index_after_restore))
}

/// The WAL of a restored member has what was written since the restore, even if its db is lost.
fn post_restore_entries_missing_from_backup(
    facts: &[Facts],
    chosen_backup: InputIndex,
) -> Vec<Alone> {
    let mut ranges = Vec::new();
    for (input, dir) in facts.with_input_indexes() {
        let is_db_unusable = dir.recoverable_state().is_none();
        if is_db_unusable && let Some(restore_index) = dir.log.as_ref().and_then(|log| log.restored)
        {
            let first_index = restore_index.saturating_add(1);
            ranges.extend(log_tail_missing_from_other_input(
                facts,
                input,
                chosen_backup,
                first_index,
            ));
        }
    }

    ranges
}

fn log_tail_missing_from_other_input(
    facts: &[Facts],
    holding_input: InputIndex,
    lacking_input: InputIndex,
    first_index: u64,
) -> Option<Alone> {
    let last_index = last_log_entry(facts, holding_input)?.index;
    if last_index < first_index {
        return None;
    }

    Some(Alone::entries_missing_from(lacking_input, holding_input, first_index..=last_index))
}
