//! Determines whether two logs have the same history, and up to which entry.

use std::ops::RangeInclusive;

use super::facts::{Conf, Facts, LogFacts};
use crate::recovery::input_index::{InputIndex, PerInput};

/// The relation between two logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    /// They have the same history.
    Same {
        /// Index up to which their entries are equal.
        to: u64,
        /// First index at which they are known to differ. From there on, the leader of a later term
        /// overruled the entries of the less up-to-date log. Between the two indexes, one of the
        /// logs is incomplete.
        differ_from: Option<u64>,
    },
    /// They have different histories: different entries were committed in each.
    Split {
        /// Lowest index at which they are known to differ. `None` if the logs have no index in
        /// common, and only the revisions show the difference.
        at: Option<u64>,
    },
}

impl Relation {
    fn same_history_up_to(last_agreeing_index: u64) -> Self {
        Self::Same { to: last_agreeing_index, differ_from: None }
    }

    /// Whether the logs have one history, and no known difference at or below `raft_index`.
    pub(super) fn agrees_up_to(self, raft_index: u64) -> bool {
        match self {
            Self::Same { differ_from: first_differing_index, .. } => {
                first_differing_index.is_none_or(|index| index > raft_index)
            }
            Self::Split { .. } => false,
        }
    }
}

/// Compares the raft logs of two members: whether they belong to one history, and up to which index
/// they agree.
///
/// Uncommitted entries that a later leader replaced still give `Same`. `Split` means that raft
/// cannot have produced both, as after a restore or `--force-new-cluster`. Returns `None` if either
/// input has no log facts.
pub fn relate(a: &Facts, b: &Facts) -> Option<Relation> {
    let log_a = a.log.as_ref()?;
    let log_b = b.log.as_ref()?;
    let split_at_unknown_index = Relation::Split { at: None };

    let is_either_wal_missing = log_a.is_wal_missing || log_b.is_wal_missing;
    if is_either_wal_missing && have_disjoint_members(&log_a.conf, &log_b.conf) {
        return Some(split_at_unknown_index);
    }

    let common_commit_index = a.proven_commit_index()?.min(b.proven_commit_index()?);
    if let Some(split_index) = find_split_index(log_a, log_b, common_commit_index) {
        return Some(Relation::Split { at: Some(split_index) });
    }
    if !may_share_beginning(log_a, log_b) {
        return Some(split_at_unknown_index);
    }

    if !overlapping_indexes(log_a, log_b).is_empty() {
        Some(find_agreement(log_a, log_b, common_commit_index))
    } else if revisions_fit_one_history(a, b) {
        // The entries that the longer log has dropped were committed, and so are those that the
        // shorter one knows to be committed.
        Some(Relation::same_history_up_to(common_commit_index))
    } else {
        Some(split_at_unknown_index)
    }
}

pub(super) fn relate_inputs(facts: &[Facts], a: InputIndex, b: InputIndex) -> Option<Relation> {
    relate(facts.for_input(a)?, facts.for_input(b)?)
}

/// Finds how far two logs of one history agree.
fn find_agreement(a: &LogFacts, b: &LogFacts, common_commit_index: u64) -> Relation {
    let overlap = overlapping_indexes(a, b);
    let indexes = indexes_to_compare(a, b);

    if let Some(last_agreeing_index) =
        indexes.iter().copied().rfind(|&index| terms_agree(a, b, index))
    {
        let differ_from = indexes
            .into_iter()
            .find(|&index| index > last_agreeing_index && terms_differ(a, b, index));
        // A log may have lost entries that both know to be committed.
        return Relation::Same { to: last_agreeing_index.max(common_commit_index), differ_from };
    }

    if indexes.iter().any(|&index| terms_differ(a, b, index)) {
        // The logs overlap only in their conflicting uncommitted tails.
        return Relation::Same { to: common_commit_index, differ_from: Some(*overlap.start()) };
    }

    // A db of 3.4 does not contain the term, and there is nothing else to compare. So the logs are
    // assumed to agree.
    Relation::same_history_up_to(*overlap.end())
}

/// Whether both logs have an entry with the same index and term. By raft's log matching, they then
/// agree up to that entry.
pub fn share_entries(a: &LogFacts, b: &LogFacts) -> bool {
    indexes_to_compare(a, b).into_iter().any(|index| terms_agree(a, b, index))
}

/// Returns the raft indexes that both logs cover, including entries that only a db still has.
fn overlapping_indexes(a: &LogFacts, b: &LogFacts) -> RangeInclusive<u64> {
    let first_common_index = a.first_comparable_index().max(b.first_comparable_index());
    let last_common_index =
        a.last_entry_in_wal_or_db().index.min(b.last_entry_in_wal_or_db().index);
    first_common_index..=last_common_index
}

fn terms_agree(a: &LogFacts, b: &LogFacts, index: u64) -> bool {
    a.term_at(index).is_some_and(|term| b.term_at(index) == Some(term))
}

/// The raft indexes in both logs at which they are worth comparing, ascending: those at which
/// either has a WAL entry, the raft snapshot that it starts from, or the last entry applied to its
/// db.
fn indexes_to_compare(a: &LogFacts, b: &LogFacts) -> Vec<u64> {
    let overlap = overlapping_indexes(a, b);
    let indexes_of = |log: &LogFacts| {
        let wal_indexes = log.wal_entry_indexes();
        let first_index = wal_indexes.start.max(*overlap.start());
        let end_index = wal_indexes.end.min(overlap.end().saturating_add(1));
        let raft_snapshot_index = log.start.index;
        let db_applied_index = log.db.index;
        (first_index..end_index).chain([raft_snapshot_index, db_applied_index])
    };
    let mut indexes: Vec<u64> =
        indexes_of(a).chain(indexes_of(b)).filter(|index| overlap.contains(index)).collect();

    // The stable sort merges the two ascending runs in one pass.
    indexes.sort();
    indexes.dedup();
    indexes
}

/// Whether the two logs certainly have different terms at `index`. For a lost entry only a range of
/// terms is known, so the ranges must not overlap. False if either log knows nothing about the
/// index.
fn terms_differ(a: &LogFacts, b: &LogFacts, index: u64) -> bool {
    let Some((min_term_a, max_term_a)) = a.terms_at(index) else { return false };
    let Some((min_term_b, max_term_b)) = b.terms_at(index) else { return false };
    max_term_a < min_term_b || max_term_b < min_term_a
}

/// Returns the first index at which two logs differ, if they differ in a way that raft rules out
/// within one history.
///
/// There are three such ways: different terms at or below `commit_index`, different entries with
/// the same index and term, and equal terms after an earlier difference. `None` means that the logs
/// agree, or differ only in an uncommitted tail.
fn find_split_index(a: &LogFacts, b: &LogFacts, commit_index: u64) -> Option<u64> {
    let mut first_difference = None;
    for index in indexes_to_compare(a, b) {
        if terms_differ(a, b, index) {
            first_difference = first_difference.or(Some(index));
            let differs_in_committed_entry = index <= commit_index;
            if differs_in_committed_entry {
                return first_difference;
            }
        } else if terms_agree(a, b, index) {
            // Logs that agree at one index agree at all earlier ones.
            let violates_log_matching = first_difference.is_some();
            if violates_log_matching {
                return first_difference;
            }

            // A leader never appends two entries at the same index.
            if let Some(mark_a) = a.mark(index)
                && let Some(mark_b) = b.mark(index)
                && mark_a != mark_b
            {
                return Some(index);
            }
        }
    }

    None
}

/// Whether both logs can have the same beginning. A restore starts a new log, so they cannot if
/// both reach back to entry 1 and disagree on whether, or at which index, a restore created them.
fn may_share_beginning(a: &LogFacts, b: &LogFacts) -> bool {
    let both_begin_at_first_entry = a.is_complete() && b.is_complete();
    let have_same_restore_index = a.restored == b.restored;
    !both_begin_at_first_entry || have_same_restore_index
}

/// Whether the two have no member in common, and so are different clusters: member ids are unique
/// to a cluster. False if either membership is unknown.
fn have_disjoint_members(a: &Conf, b: &Conf) -> bool {
    let ids_a = a.sorted_member_ids();
    let ids_b = b.sorted_member_ids();
    !ids_a.is_empty() && !ids_b.is_empty() && !ids_a.iter().any(|id| ids_b.contains(id))
}

/// Whether the revisions of two members fit their raft indexes in one history: an entry creates at
/// most one revision and never removes one. Only committed revisions are compared, because a later
/// leader may have replaced the others. True if a state or its applied index is unknown.
fn revisions_fit_one_history(a: &Facts, b: &Facts) -> bool {
    let Some(commit_a) = last_commit(a) else { return true };
    let Some(commit_b) = last_commit(b) else { return true };
    let earlier = commit_a.min(commit_b);
    let later = commit_a.max(commit_b);

    let entries_between = later.raft_index.saturating_sub(earlier.raft_index);
    let max_new_revisions = i64::try_from(entries_between).unwrap_or(i64::MAX);
    let possible_revisions = earlier.revision..=earlier.revision.saturating_add(max_new_revisions);

    possible_revisions.contains(&later.revision)
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct CommitPoint {
    raft_index: u64,
    revision: i64,
}

/// Returns the raft index and revision of the last applied entry that is known to be committed.
fn last_commit(input: &Facts) -> Option<CommitPoint> {
    let state = input.state.as_ref()?;
    Some(CommitPoint {
        raft_index: state.applied?.saturating_sub(state.entries_uncommitted),
        revision: state.revision_committed.unwrap_or(state.revision),
    })
}
