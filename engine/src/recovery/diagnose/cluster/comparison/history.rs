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

/// Compares two members.
pub fn relate(a: &Facts, b: &Facts) -> Option<Relation> {
    let (log_a, log_b) = (a.log.as_ref()?, b.log.as_ref()?);
    if (log_a.from_db || log_b.from_db) && are_unrelated(&log_a.conf, &log_b.conf) {
        return Some(Relation::Split { at: None });
    }
    let committed = log_a.committed(a.member).min(log_b.committed(b.member));
    if let Some(at) = parting(log_a, log_b, committed) {
        return Some(Relation::Split { at: Some(at) });
    }
    let overlap = overlap(log_a, log_b);
    if overlap.is_empty() {
        // The entries that the longer log has dropped were committed, and so are those that the shorter one knows to be
        // committed.
        let same = plausible(a.state.as_ref(), b.state.as_ref()) && origins(log_a, log_b);
        return Some(match same {
            true => Relation::Same { to: committed, differ_from: None },
            false => Relation::Split { at: None },
        });
    }
    if !origins(log_a, log_b) {
        return Some(Relation::Split { at: None });
    }
    let agrees = |index: &u64| agree(log_a, log_b, *index);
    let differs = |index: &u64| differ(log_a, log_b, *index);
    let (lowest, last) = (*overlap.start(), *overlap.end());
    let known = known(log_a, log_b, overlap);
    Some(match known.iter().copied().rev().find(agrees) {
        Some(to) => {
            let differ_from = known.into_iter().find(|index| *index > to && differs(index));
            // A log may have lost entries that both know to be committed.
            Relation::Same { to: to.max(committed), differ_from }
        }
        None if known.iter().any(differs) => {
            Relation::Same { to: committed, differ_from: Some(lowest) }
        }
        // A db of 3.4 does not contain the term, and there is nothing else to compare.
        None => Relation::Same { to: last, differ_from: None },
    })
}

/// Whether an entry is in both logs. If so, both members applied the same entries up to there.
pub fn share_entries(a: &LogFacts, b: &LogFacts) -> bool {
    known(a, b, overlap(a, b)).into_iter().any(|index| agree(a, b, index))
}

/// The indexes that both logs cover.
fn overlap(a: &LogFacts, b: &LogFacts) -> RangeInclusive<u64> {
    a.lowest().max(b.lowest())..=a.tip().index.min(b.tip().index)
}

/// Whether both logs have the same term at `index`.
fn agree(a: &LogFacts, b: &LogFacts, index: u64) -> bool {
    a.term_at(index).is_some_and(|term| b.term_at(index) == Some(term))
}

/// All indexes in `overlap` at which at least one of the logs has information, ascending.
fn known(a: &LogFacts, b: &LogFacts, overlap: RangeInclusive<u64>) -> Vec<u64> {
    let of = |log: &LogFacts| {
        let (first, behind) = (log.first, log.first.saturating_add(log.marks.len() as u64));
        let entries = first.max(*overlap.start())..behind.min(overlap.end().saturating_add(1));
        entries.chain([log.start.index, log.db.index])
    };
    let mut known: Vec<u64> = of(a).chain(of(b)).filter(|index| overlap.contains(index)).collect();
    // The stable sort merges the two ascending runs in one pass.
    known.sort();
    known.dedup();
    known
}

/// Whether both logs have an entry at `index`, and the entries differ.
fn differ(a: &LogFacts, b: &LogFacts, index: u64) -> bool {
    let both = a.terms_at(index).zip(b.terms_at(index));
    both.is_some_and(|((least, most), (from, to))| most < from || to < least)
}

/// The lowest index at which both logs have different committed entries, or different entries of the same term.
fn parting(a: &LogFacts, b: &LogFacts, committed: u64) -> Option<u64> {
    let lowest = a.lowest().max(b.lowest());
    let last = a.tip().index.min(b.tip().index);
    let mut differing = None;
    for index in known(a, b, lowest..=last) {
        if differ(a, b, index) {
            differing = differing.or(Some(index));
            if index <= committed {
                return differing;
            }
            continue;
        }
        if a.term_at(index).is_none() || a.term_at(index) != b.term_at(index) {
            continue;
        }
        match (a.mark(index), b.mark(index)) {
            // A leader never appends two entries at the same index, and logs that agree at one index agree at all
            // earlier ones.
            (Some(one), Some(other)) if one != other => return differing.or(Some(index)),
            _ if differing.is_some() => return differing,
            _ => {}
        }
    }
    None
}

/// Whether both logs can have the same beginning. A restore starts a new log.
fn origins(a: &LogFacts, b: &LogFacts) -> bool {
    !(a.is_complete() && b.is_complete() && a.restored != b.restored)
}

/// Whether two memberships have no member in common. Member ids are unique to a cluster.
fn are_unrelated(a: &Conf, b: &Conf) -> bool {
    let ids = |conf: &Conf| [conf.voters.as_slice(), &conf.learners].concat();
    let (a, b) = (ids(a), ids(b));
    !a.is_empty() && !b.is_empty() && !a.iter().any(|id| b.contains(id))
}

/// Whether two states can have the same history: an entry creates at most one revision and never removes one. Only
/// committed revisions are compared, because others may have been overruled and replaced.
fn plausible(a: Option<&StateFacts>, b: Option<&StateFacts>) -> bool {
    let at = |state: Option<&StateFacts>| {
        let (state, applied) = (state?, state?.applied?);
        let revision = state.revision_committed.unwrap_or(state.revision);
        Some((applied.saturating_sub(state.entries_uncommitted), revision))
    };
    let (Some(a), Some(b)) = (at(a), at(b)) else { return true };
    let ((index, revision), (later, later_revision)) = (a.min(b), a.max(b));
    let entries = i64::try_from(later.saturating_sub(index)).unwrap_or(i64::MAX);
    (revision..=revision.saturating_add(entries)).contains(&later_revision)
}
