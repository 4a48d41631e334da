//! Decides which entries of a WAL are committed, and divides them into runs without a missing
//! entry.

use std::collections::{BTreeSet, HashSet};

use super::{Outcome, stored::StoredState};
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

/// Entries without a gap, which a server applies one after the other.
#[derive(Debug, Default)]
pub(super) struct Run {
    /// Positions in [`Entries::all`]. Never empty.
    pub positions: Vec<usize>,
    /// Whether a start with `--force-new-cluster` overwrote entries after this run. The db may then
    /// have applied entries that the indexes do not account for.
    pub precedes_forced_start: bool,
}

/// All entries of a WAL, in the order in which they were written.
#[derive(Default)]
pub(super) struct Entries<'a> {
    pub all: Vec<&'a LoggedEntry<'a>>,
    /// One item for each entry in `all`.
    pub commitment: Vec<Commitment>,
    pub runs: Vec<Run>,
}

impl<'a> Entries<'a> {
    /// Collects the entries of `log`, including those after damage, and finds their runs and which
    /// of them are committed.
    pub fn of(
        log: &'a Log<'a>,
        segments: &[Segment<'a>],
        stored: Option<&StoredState<'a>>,
    ) -> Self {
        let after_damage = log.behind.iter().flat_map(|behind| &behind.entries);
        let all: Vec<_> = log.entries.iter().chain(after_damage).collect();
        let commitment = vec![Commitment::Replaced(Outcome::Unknown); all.len()];
        let mut entries = Self { all, commitment, runs: Vec::new() };

        let report = stored.and_then(|stored| stored.report);
        let is_alone = report.map_or_else(|| is_only_voter(log), |report| report.target.alone);
        let forced_at = log.last_forced_overwrite(is_alone);
        let effective = entries.effective_positions();
        entries.split_into_runs(log, &effective, forced_at);

        let states = [Some(log.hard_state), log.behind.as_ref().and_then(|it| it.hard_state)];
        let commits = states.into_iter().flatten().map(|state| state.commit());
        let known_commit =
            commits.chain(stored.map(StoredState::committed_index)).max().unwrap_or_default();
        entries.mark_committed(log, segments, known_commit, is_alone);
        entries.mark_replaced(&effective, forced_at);

        if let Some((forced_at, skipped_to)) =
            forced_at.zip(log.last_force_discarded_index(is_alone))
        {
            // A server skips the new entries whose indexes its db seems to contain.
            let Self { all, runs, .. } = &mut entries;
            for run in runs {
                run.positions.retain(|position| {
                    *position < forced_at || all[*position].entry.index > skipped_to
                });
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
    fn effective_positions(&self) -> Vec<usize> {
        let mut effective: Vec<usize> = Vec::with_capacity(self.all.len());
        for position in 0..self.all.len() {
            while effective.pop_if(|last| self.index(*last) >= self.index(position)).is_some() {}
            effective.push(position);
        }
        effective
    }

    /// Splits the `effective` entries wherever an index is missing, entries may have been replaced
    /// in a lost part, or `--force-new-cluster` overwrote entries (at the position `forced_at`).
    fn split_into_runs(&mut self, log: &Log<'_>, effective: &[usize], forced_at: Option<usize>) {
        let gaps = log.behind.iter().flat_map(|behind| &behind.gaps);
        let lossy = gaps.filter(|gap| gap.lost != Some(0));
        let after_loss: HashSet<usize> =
            lossy.map(|gap| log.entries.len().saturating_add(gap.entries_before)).collect();
        let is_forced_between =
            |before, after| forced_at.is_some_and(|at| before < at && at <= after);
        let is_contiguous = |before: &usize, after: &usize| {
            let (first, second) = (self.all[*before].entry, self.all[*after].entry);
            // A new leader may have replaced entries in the part that is lost.
            let may_be_replaced = first.term != second.term && after_loss.contains(after);
            first.index.checked_add(1) == Some(second.index)
                && !may_be_replaced
                && !is_forced_between(*before, *after)
        };

        let run = |positions: &[usize]| Run {
            positions: positions.to_vec(),
            precedes_forced_start: forced_at.is_some_and(|at| positions[0] < at),
        };
        self.runs = effective.chunk_by(is_contiguous).map(run).collect();
    }

    /// Marks each entry of the runs as committed or uncertain. `known_commit` is the highest index
    /// that any file shows to be committed. The runs are visited from the last, because a committed
    /// entry also commits the earlier entries of its term.
    fn mark_committed(
        &mut self,
        log: &Log<'_>,
        segments: &[Segment<'_>],
        known_commit: u64,
        is_alone: bool,
    ) {
        let mut commits = None;
        let mut next_run_start: Option<usize> = None;
        for run in self.runs.iter().rev() {
            let (Some(&first), Some(&last)) = (run.positions.first(), run.positions.last()) else {
                continue;
            };
            let last_entry = self.all[last].entry;
            let committed_to = match next_run_start {
                // A server does not read the entries after damage, so it does not commit them
                // either.
                None if is_alone && last < log.entries.len() => last_entry.index,
                None if known_commit <= last_entry.index => known_commit,
                Some(next_run_start)
                    if self.commitment[next_run_start] == Commitment::Committed
                        && self.all[next_run_start].entry.term == last_entry.term =>
                {
                    last_entry.index
                }
                // A higher commit index may belong to a leader's entries that replaced these.
                _ => {
                    let commits = commits.get_or_insert_with(|| commit_indexes(log, segments));
                    commits.range(..=last_entry.index).next_back().copied().unwrap_or_default()
                }
            };

            for &position in &run.positions {
                let is_committed = self.all[position].entry.index <= committed_to;
                self.commitment[position] =
                    if is_committed { Commitment::Committed } else { Commitment::Uncertain };
            }
            next_run_start = Some(first);
        }
    }

    /// Decides the outcome of each entry that a later one replaced. It is only overruled if a
    /// committed entry excludes it, because otherwise another leader may still have it.
    fn mark_replaced(&mut self, effective: &[usize], forced_at: Option<usize>) {
        if effective.len() == self.all.len() {
            return;
        }
        let is_committed = |position: &usize| self.commitment[*position] == Commitment::Committed;
        let committed: Vec<usize> = effective.iter().copied().filter(is_committed).collect();
        for position in 0..self.all.len() {
            if !matches!(self.commitment[position], Commitment::Replaced(_)) {
                continue;
            }
            let entry = self.all[position].entry;
            let committed_count = committed.partition_point(|at| self.index(*at) <= entry.index);
            let newest = committed_count.checked_sub(1).map(|last| self.all[committed[last]].entry);
            // The db may have applied the entries that a forced start then dropped.
            let is_dropped_by_force =
                forced_at.is_some_and(|at| position < at && entry.index >= self.index(at));
            self.commitment[position] = Commitment::Replaced(match newest {
                _ if is_dropped_by_force => Outcome::Unknown,
                // The same entry was written twice.
                Some(newest) if (newest.index, newest.term) == (entry.index, entry.term) => {
                    Outcome::Unknown
                }
                Some(newest) if newest.index == entry.index || newest.term > entry.term => {
                    Outcome::Overruled
                }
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
    commits.collect()
}

/// Whether the WAL itself shows that its member is the only voter. Such a member commits every
/// entry that it has.
pub(crate) fn is_only_voter(log: &Log<'_>) -> bool {
    let snapshot = log.valid_snapshots().next_back();
    let start = snapshot.map_or(0, |snapshot| snapshot.index());
    let mut voters = match snapshot.and_then(|snapshot| snapshot.conf_state.as_ref()) {
        Some(conf) => BTreeSet::from_iter(conf.voters.iter().copied()),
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

    log.metadata.is_some_and(|own| voters == BTreeSet::from_iter([own.node_id()]))
}
