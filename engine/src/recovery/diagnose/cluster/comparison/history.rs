//! Determines whether two logs have the same history, and up to which entry.

use std::ops::RangeInclusive;

use super::facts::{Conf, Facts, LogFacts, StateFacts};

/// The relation between two logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    /// They have the same history.
    Same {
        /// Index up to which their entries are equal.
        to: u64,
        /// First index at which they are known to differ. From there on, the leader of a later term overruled the
        /// entries of the less up-to-date log. Between the two indexes, one of the logs is incomplete.
        differ_from: Option<u64>,
    },
    /// They have different histories: different entries were committed in each.
    Split {
        /// Lowest index at which they are known to differ. `None` if the logs have no index in common, and only the
        /// revisions show the difference.
        at: Option<u64>,
    },
}

/// Compares the raft logs of two members: whether they belong to one history, and up to which index they agree.
///
/// Uncommitted entries that a later leader replaced still give `Same`. `Split` means that raft cannot have produced both, as
/// after a restore or `--force-new-cluster`. Returns `None` if either input has no log facts.
pub fn relate(a: &Facts, b: &Facts) -> Option<Relation> {
    let (log_a, log_b) = (a.log.as_ref()?, b.log.as_ref()?);
    if (log_a.from_db || log_b.from_db) && are_unrelated(&log_a.conf, &log_b.conf) {
        return Some(Relation::Split { at: None });
    }
    let common_commit_index = log_a.committed(a.member).min(log_b.committed(b.member));
    if let Some(at) = split_index(log_a, log_b, common_commit_index) {
        return Some(Relation::Split { at: Some(at) });
    }
    let overlap = overlap(log_a, log_b);
    if overlap.is_empty() {
        // The entries that the longer log has dropped were committed, and so are those that the shorter one knows to be
        // committed.
        let same = revisions_fit_one_history(a.state.as_ref(), b.state.as_ref())
            && may_share_origin(log_a, log_b);
        return Some(match same {
            true => Relation::Same { to: common_commit_index, differ_from: None },
            false => Relation::Split { at: None },
        });
    }
    if !may_share_origin(log_a, log_b) {
        return Some(Relation::Split { at: None });
    }
    let agrees = |index: &u64| terms_agree(log_a, log_b, *index);
    let differs = |index: &u64| terms_differ(log_a, log_b, *index);
    let (lowest, last) = (*overlap.start(), *overlap.end());
    let indexes = recorded_indexes(log_a, log_b, overlap);
    Some(match indexes.iter().copied().rev().find(agrees) {
        Some(to) => {
            let differ_from = indexes.into_iter().find(|index| *index > to && differs(index));
            // A log may have lost entries that both know to be committed.
            Relation::Same { to: to.max(common_commit_index), differ_from }
        }
        None if indexes.iter().any(differs) => {
            Relation::Same { to: common_commit_index, differ_from: Some(lowest) }
        }
        // A db of 3.4 does not contain the term, and there is nothing else to compare.
        None => Relation::Same { to: last, differ_from: None },
    })
}

/// Whether both logs have an entry with the same index and term. By raft's log matching, they then agree up to that entry.
pub fn share_entries(a: &LogFacts, b: &LogFacts) -> bool {
    recorded_indexes(a, b, overlap(a, b)).into_iter().any(|index| terms_agree(a, b, index))
}

/// The indexes that both logs cover.
fn overlap(a: &LogFacts, b: &LogFacts) -> RangeInclusive<u64> {
    a.lowest().max(b.lowest())..=a.tip().index.min(b.tip().index)
}

/// Whether both logs have the same term at `index`.
fn terms_agree(a: &LogFacts, b: &LogFacts, index: u64) -> bool {
    a.term_at(index).is_some_and(|term| b.term_at(index) == Some(term))
}

/// The raft indexes in `overlap` at which two logs are worth comparing, ascending: those at which either has a WAL entry, the
/// raft snapshot that it starts from, or the last entry applied to its db.
fn recorded_indexes(a: &LogFacts, b: &LogFacts, overlap: RangeInclusive<u64>) -> Vec<u64> {
    let indexes_of = |log: &LogFacts| {
        // `marks` has one element for each WAL entry, from the index `first` on.
        let (first, end) = (log.first, log.first.saturating_add(log.marks.len() as u64));
        let entries = first.max(*overlap.start())..end.min(overlap.end().saturating_add(1));
        entries.chain([log.start.index, log.db.index])
    };
    let mut indexes: Vec<u64> =
        indexes_of(a).chain(indexes_of(b)).filter(|index| overlap.contains(index)).collect();
    // The stable sort merges the two ascending runs in one pass.
    indexes.sort();
    indexes.dedup();
    indexes
}

/// Whether the two logs certainly have different terms at `index`. For a lost entry only a range of terms is known, so the
/// ranges must not overlap. False if either log knows nothing about the index.
fn terms_differ(a: &LogFacts, b: &LogFacts, index: u64) -> bool {
    let term_ranges = a.terms_at(index).zip(b.terms_at(index));
    term_ranges.is_some_and(|((min_a, max_a), (min_b, max_b))| max_a < min_b || max_b < min_a)
}

/// Returns the first index at which two logs differ, if they differ in a way that raft rules out within one history.
///
/// There are three such ways: different terms at or below `commit_index`, different entries with the same index and term, and
/// equal terms after an earlier difference. `None` means that the logs agree, or differ only in an uncommitted tail.
fn split_index(a: &LogFacts, b: &LogFacts, commit_index: u64) -> Option<u64> {
    let lowest = a.lowest().max(b.lowest());
    let last = a.tip().index.min(b.tip().index);
    let mut first_difference = None;
    for index in recorded_indexes(a, b, lowest..=last) {
        if terms_differ(a, b, index) {
            first_difference = first_difference.or(Some(index));
            if index <= commit_index {
                return first_difference;
            }
            continue;
        }
        if a.term_at(index).is_none() || a.term_at(index) != b.term_at(index) {
            continue;
        }
        // A mark is an entry's term and a hash of its type and data.
        match (a.mark(index), b.mark(index)) {
            // A leader never appends two entries at the same index, and logs that agree at one index agree at all
            // earlier ones.
            (Some(one), Some(other)) if one != other => return first_difference.or(Some(index)),
            _ if first_difference.is_some() => return first_difference,
            _ => {}
        }
    }
    None
}

/// Whether both logs can have the same beginning. A restore starts a new log, so they cannot if both reach back to entry 1 and
/// disagree on whether, or at which index, a restore created them.
fn may_share_origin(a: &LogFacts, b: &LogFacts) -> bool {
    !(a.is_complete() && b.is_complete() && a.restored != b.restored)
}

/// Whether two memberships have no member in common. Member ids are unique to a cluster.
fn are_unrelated(a: &Conf, b: &Conf) -> bool {
    let ids = |conf: &Conf| [conf.voters.as_slice(), &conf.learners].concat();
    let (a, b) = (ids(a), ids(b));
    !a.is_empty() && !b.is_empty() && !a.iter().any(|id| b.contains(id))
}

/// Whether the revisions of two members fit their raft indexes in one history: an entry creates at most one revision and never
/// removes one. Only committed revisions are compared, because a later leader may have replaced the others. True if a state or
/// its applied index is unknown.
fn revisions_fit_one_history(a: Option<&StateFacts>, b: Option<&StateFacts>) -> bool {
    let committed_index_and_revision = |state: Option<&StateFacts>| {
        let (state, applied) = (state?, state?.applied?);
        let revision = state.revision_committed.unwrap_or(state.revision);
        Some((applied.saturating_sub(state.entries_uncommitted), revision))
    };
    let (Some(a), Some(b)) = (committed_index_and_revision(a), committed_index_and_revision(b))
    else {
        return true;
    };
    let ((index, revision), (later_index, later_revision)) = (a.min(b), a.max(b));
    let entries_between = i64::try_from(later_index.saturating_sub(index)).unwrap_or(i64::MAX);
    (revision..=revision.saturating_add(entries_between)).contains(&later_revision)
}
