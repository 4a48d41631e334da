//! Finds the raft entries that one input has and another lacks.

use std::ops::RangeInclusive;

use super::{
    facts::Facts,
    survey::{Kinship, Survey, UnsharedEntries, last_log_entry},
};
use crate::recovery::input_index::{InputIndex, PerInput};

impl UnsharedEntries {
    pub(crate) fn entries_missing_from(
        lacking_input: InputIndex,
        holding_input: InputIndex,
        raft_indexes: RangeInclusive<u64>,
    ) -> Self {
        Self { holding_input, lacking_input, from: *raft_indexes.start(), to: *raft_indexes.end() }
    }
}

impl Survey {
    /// Lists the raft entries that each of two histories has since they split, to show what
    /// recovering from the other would lose.
    pub fn entries_since_splits(&self, facts: &[Facts]) -> Vec<UnsharedEntries> {
        let Kinship::Histories { partings: splits, .. } = self.kinship() else { return Vec::new() };

        let mut ranges = Vec::new();
        for split in splits {
            let entries_since_split = |holding_input, lacking_input| {
                // Without a common beginning, each may lack all that clients wrote to the other.
                let first_index = split.at.or_else(|| first_client_index(facts, holding_input))?;
                unshared_tail(facts, holding_input, lacking_input, first_index)
            };

            ranges.extend(entries_since_split(split.one, split.other));
            ranges.extend(entries_since_split(split.other, split.one));
        }

        ranges
    }
}

/// Returns the first index in the WAL of `input` that a client may have written, which excludes the
/// entries of a restore. Returns `None` if the WAL has no entries.
fn first_client_index(facts: &[Facts], input: InputIndex) -> Option<u64> {
    let log = facts.for_input(input)?.log.as_ref()?;
    let index_after_restore = log.restored.map_or(0, |index| index.saturating_add(1));
    log.has_entries().then_some(log.first.max(index_after_restore))
}

/// Describes the entries of `holding_input` from `first_index` on as missing from `lacking_input`.
/// Returns `None` if its log ends before that index.
fn unshared_tail(
    facts: &[Facts],
    holding_input: InputIndex,
    lacking_input: InputIndex,
    first_index: u64,
) -> Option<UnsharedEntries> {
    let last_index = last_log_entry(facts, holding_input)?.index;
    if last_index < first_index {
        return None;
    }

    Some(UnsharedEntries::entries_missing_from(
        lacking_input,
        holding_input,
        first_index..=last_index,
    ))
}
