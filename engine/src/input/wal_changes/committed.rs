//! Decides which entries of a WAL are committed, and divides them into runs without a missing entry.

use std::collections::{BTreeSet, HashSet};

use super::{Outcome, stored::StoredState};
use crate::base::collections::{CollectTree, set_of};
use crate::formats::{
    pb::{entry::Decoded, raftpb::ConfChangeType},
    wal::{Kind, Log, LoggedEntry, Payload, Segment},
};

/// Whether an entry is part of the cluster's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Commitment {
    Committed,
    /// It is in the member's log, but nothing proves that it is committed.
    Uncertain,
    /// A later record of the WAL replaced it, which gives it this outcome.
    Replaced(Outcome),
}

/// Entries that a server applies one after the other.
#[derive(Debug, Default)]
pub(super) struct Run {
    /// Positions in [`Entries::all`]. Never empty.
    pub positions: Vec<usize>,
    /// Whether the db may have applied entries after this run that the indexes do not account for.
    pub precedes_forced_start: bool,
}

/// All entries of a WAL, in the order in which they were written.
#[derive(Default)]
pub(super) struct Entries<'a> {
    pub all: Vec<&'a LoggedEntry<'a>>,
    pub commitment: Vec<Commitment>,
    pub runs: Vec<Run>,
}

impl<'a> Entries<'a> {
    pub fn of(
        log: &'a Log<'a>,
        segments: &[Segment<'a>],
        stored: Option<&StoredState<'a>>,
    ) -> Self {
        let behind = log.behind.iter().flat_map(|behind| &behind.entries);
        let all: Vec<_> = log.entries.iter().chain(behind).collect();
        let commitment = vec![Commitment::Replaced(Outcome::Unknown); all.len()];
        let mut entries = Self { all, commitment, runs: Vec::new() };
        let report = stored.and_then(|stored| stored.report);
        let is_alone = report.map_or_else(|| is_only_voter(log), |report| report.target.alone);
        let forced_at = log.position_of_last_overwrite_by_force_new_cluster(is_alone);
        let effective = entries.effective();
        entries.divide(log, &effective, forced_at);

        let states = [Some(log.hard_state), log.behind.as_ref().and_then(|it| it.hard_state)];
        let commits = states.into_iter().flatten().map(|state| state.commit());
        let known = commits.chain(stored.map(StoredState::committed)).max().unwrap_or_default();
        entries.mark_committed(log, segments, known, is_alone);
        entries.mark_replaced(&effective, forced_at);

        if let Some((forced_at, skipped_to)) =
            forced_at.zip(log.last_index_discarded_by_force_new_cluster(is_alone))
        {
            // A server skips the new entries whose indexes its db seems to contain.
            let Self { all, runs, .. } = &mut entries;
            for run in runs {
                run.positions.retain(|at| *at < forced_at || all[*at].entry.index > skipped_to);
            }
        }
        entries.runs.retain(|run| !run.positions.is_empty());
        entries
    }

    /// The raft index of the entry at `position`.
    pub fn index(&self, position: usize) -> u64 {
        self.all[position].entry.index
    }

    /// The positions of the entries that no later one replaced.
    fn effective(&self) -> Vec<usize> {
        let mut effective: Vec<usize> = Vec::with_capacity(self.all.len());
        for position in 0..self.all.len() {
            while effective.pop_if(|last| self.index(*last) >= self.index(position)).is_some() {}
            effective.push(position);
        }
        effective
    }

    fn divide(&mut self, log: &Log<'_>, effective: &[usize], forced_at: Option<usize>) {
        let gaps = log.behind.iter().flat_map(|behind| &behind.gaps);
        let lossy = gaps.filter(|gap| gap.lost != Some(0));
        let after_loss: HashSet<usize> =
            lossy.map(|gap| log.entries.len().saturating_add(gap.entries_before)).collect();
        let is_forced = |before, after| forced_at.is_some_and(|at| before < at && at <= after);
        let follows = |before: &usize, after: &usize| {
            let (first, second) = (self.all[*before].entry, self.all[*after].entry);
            // A new leader may have replaced entries in the part that is lost.
            let may_be_replaced = first.term != second.term && after_loss.contains(after);
            first.index.checked_add(1) == Some(second.index)
                && !may_be_replaced
                && !is_forced(*before, *after)
        };
        let run = |positions: &[usize]| Run {
            positions: positions.to_vec(),
            precedes_forced_start: forced_at.is_some_and(|at| positions[0] < at),
        };
        self.runs = effective.chunk_by(follows).map(run).collect();
    }

    /// `known` is the highest index that any file shows to be committed.
    fn mark_committed(
        &mut self,
        log: &Log<'_>,
        segments: &[Segment<'_>],
        known: u64,
        is_alone: bool,
    ) {
        let mut commits = None;
        let mut next: Option<usize> = None;
        for run in self.runs.iter().rev() {
            let (Some(&first), Some(&last)) = (run.positions.first(), run.positions.last()) else {
                continue;
            };
            let end = self.all[last].entry;
            let committed_to = match next {
                // A server does not read the entries after damage, so it does not commit them either.
                None if is_alone && last < log.entries.len() => end.index,
                None if known <= end.index => known,
                Some(next)
                    if self.commitment[next] == Commitment::Committed
                        && self.all[next].entry.term == end.term =>
                {
                    end.index
                }
                // A higher commit index may belong to a leader's entries that replaced these.
                _ => {
                    let commits = commits.get_or_insert_with(|| commit_indexes(log, segments));
                    commits.range(..=end.index).next_back().copied().unwrap_or_default()
                }
            };
            for &position in &run.positions {
                let is_committed = self.all[position].entry.index <= committed_to;
                self.commitment[position] =
                    if is_committed { Commitment::Committed } else { Commitment::Uncertain };
            }
            next = Some(first);
        }
    }

    /// A replaced entry is only overruled for good if a committed entry excludes it. Another leader may still have it.
    fn mark_replaced(&mut self, effective: &[usize], forced_at: Option<usize>) {
        if effective.len() == self.all.len() {
            return;
        }
        let is_committed = |at: &usize| self.commitment[*at] == Commitment::Committed;
        let committed: Vec<usize> = effective.iter().copied().filter(is_committed).collect();
        for position in 0..self.all.len() {
            if !matches!(self.commitment[position], Commitment::Replaced(_)) {
                continue;
            }
            let entry = self.all[position].entry;
            let up_to = committed.partition_point(|at| self.index(*at) <= entry.index);
            let newest = up_to.checked_sub(1).map(|last| self.all[committed[last]].entry);
            // The db may have applied the entries that a forced start then dropped.
            let is_dropped_by_force =
                forced_at.is_some_and(|at| position < at && entry.index >= self.index(at));
            self.commitment[position] = Commitment::Replaced(match newest {
                _ if is_dropped_by_force => Outcome::Unknown,
                // The same entry was written twice.
                Some(it) if (it.index, it.term) == (entry.index, entry.term) => Outcome::Unknown,
                Some(it) if it.index == entry.index || it.term > entry.term => Outcome::Overruled,
                _ => Outcome::PossiblyUncommitted,
            });
        }
    }
}

/// The commit indexes in all hard states before the first damage.
fn commit_indexes(log: &Log<'_>, segments: &[Segment<'_>]) -> BTreeSet<u64> {
    let records = log.stretches.iter().flat_map(|stretch| stretch.records(segments));
    let states = records.filter(|record| record.kind == Kind::STATE);
    let commits = states.filter_map(|record| match record.payload() {
        Ok(Payload::State(state)) => Some(state.commit()),
        _ => None,
    });
    commits.collect_set()
}

/// Whether the WAL itself shows that its member is the only voter. Such a member commits every entry that it has.
pub(crate) fn is_only_voter(log: &Log<'_>) -> bool {
    let mark = log.valid_snapshots().next_back();
    let start = mark.map_or(0, |mark| mark.index());
    let mut voters = match mark.and_then(|mark| mark.conf_state.as_ref()) {
        Some(conf) => set_of(conf.voters.iter().copied()),
        None if start == 0 => BTreeSet::new(),
        None => return false,
    };
    let Ok(entries) = log.entries_behind(start) else { return false };
    for LoggedEntry { entry, .. } in entries {
        if entry.is_normal() {
            continue;
        }
        let Decoded::ConfChange(change) = Decoded::from_entry(&entry) else { return false };
        if change.r#type() == ConfChangeType::AddNode {
            voters.insert(change.node_id());
        } else if change.r#type() == ConfChangeType::RemoveNode
            && entry.index <= log.hard_state.commit()
        {
            voters.remove(&change.node_id());
        }
    }
    log.metadata.is_some_and(|own| voters == set_of([own.node_id()]))
}
