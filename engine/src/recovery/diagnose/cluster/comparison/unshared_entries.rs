//! Finds the raft entries that one input has and another lacks.

use super::{
    facts::Facts,
    survey::{Alone, Kinship, Survey, last_log_entry},
};
use crate::recovery::input_index::{InputIndex, PerInput};

impl Survey {
    /// Lists the ranges of raft entries that one input has and another lacks, to show what
    /// recovering from the other would lose.
    ///
    /// For two histories, these are the entries of each since they split. For one history, these
    /// are the entries that the input chosen for recovery lacks.
    pub fn alone(&self, facts: &[Facts]) -> Vec<Alone> {
        let mut unshared_entries = self.entries_since_history_splits(facts);

        if let Some(chosen_input) = self.chosen_input() {
            let is_backup_chosen = facts.for_input(chosen_input).is_some_and(|input| input.is_file);
            if is_backup_chosen {
                unshared_entries.extend(entries_since_restore(facts, chosen_input));
            }
            unshared_entries.extend(self.entries_missing_from_chosen(facts, chosen_input));
        }

        unshared_entries
    }

    fn entries_since_history_splits(&self, facts: &[Facts]) -> Vec<Alone> {
        let Kinship::Histories { partings: splits, .. } = &self.kinship else { return Vec::new() };

        let mut ranges = Vec::new();
        for split in splits {
            let entries_since_split = |holding_input, lacking_input| {
                // Without a common beginning, each may lack all that clients wrote to the other.
                let first_index =
                    split.at.or_else(|| first_index_after_any_restore(facts, holding_input))?;
                unshared_log_tail(facts, holding_input, lacking_input, first_index)
            };

            let input_a = InputIndex::new(split.one);
            let input_b = InputIndex::new(split.other);
            ranges.extend(entries_since_split(input_a, input_b));
            ranges.extend(entries_since_split(input_b, input_a));
        }

        ranges
    }

    fn entries_missing_from_chosen(&self, facts: &[Facts], chosen_input: InputIndex) -> Vec<Alone> {
        let last_recovered_entry = match self.pair {
            Some(db_and_wal) => last_log_entry(facts, db_and_wal.wal_input()),
            None => facts.for_input(chosen_input).and_then(Facts::reach),
        };
        let Some(last_recovered_entry) = last_recovered_entry else { return Vec::new() };

        let mut ranges = Vec::new();
        for (input, standing) in self.standings.with_input_indexes() {
            let Some(last_agreed_index) = standing.agrees_to else { continue };
            let first_missing_index =
                last_agreed_index.min(last_recovered_entry.index).saturating_add(1);
            ranges.extend(unshared_log_tail(facts, input, chosen_input, first_missing_index));
        }

        ranges
    }
}

fn first_index_after_any_restore(facts: &[Facts], input: InputIndex) -> Option<u64> {
    let log = facts.for_input(input)?.log.as_ref()?;
    let has_entries = !log.marks.is_empty();
    let index_after_restore = log.restored.map_or(0, |index| index.saturating_add(1));
    has_entries.then_some(log.first.max(index_after_restore))
}

/// The WAL of a restored member has what was written since the restore, even if its db is lost.
fn entries_since_restore(facts: &[Facts], chosen_backup: InputIndex) -> Vec<Alone> {
    let mut ranges = Vec::new();
    for (input, dir) in facts.with_input_indexes() {
        let is_db_unusable = dir.usable().is_none();
        if is_db_unusable && let Some(restore_index) = dir.log.as_ref().and_then(|log| log.restored)
        {
            let first_index = restore_index.saturating_add(1);
            ranges.extend(unshared_log_tail(facts, input, chosen_backup, first_index));
        }
    }

    ranges
}

fn unshared_log_tail(
    facts: &[Facts],
    holding_input: InputIndex,
    lacking_input: InputIndex,
    first_index: u64,
) -> Option<Alone> {
    let last_index = last_log_entry(facts, holding_input)?.index;
    if last_index < first_index {
        return None;
    }

    Some(Alone {
        place: holding_input.as_usize(),
        lacking: lacking_input.as_usize(),
        from: first_index,
        to: last_index,
    })
}
