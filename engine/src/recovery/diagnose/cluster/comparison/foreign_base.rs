//! Finds the dbs that a log can continue if its own db is lost.
//!
//! All members apply the same entries in the same order. If a db contains the entries up to N, and
//! a log has all entries from N + 1 on, both together give the state of the log's member.

use std::cmp::Reverse;

use super::{baseline::Baseline, facts::Facts, history::relate, pair::Pair, survey::Survey};
use crate::recovery::input_index::{InputIndex, PerInput};

impl Survey {
    /// Finds ways to recover more than the `baseline` holds, by replaying one member's WAL on the
    /// db of another input.
    ///
    /// A WAL qualifies if it ranks above that member: first by having every entry known to be
    /// committed, then by its last term and index. It is paired with each db that it can continue,
    /// and the best pair comes first. Empty if the inputs contradict each other.
    pub(crate) fn newer_wal_pairs(&self, facts: &[Facts], baseline: &Baseline) -> Vec<Pair> {
        if !self.has_single_history() || baseline.is_undecided {
            return Vec::new();
        }

        let wal_inputs = self.wals_ahead_of(facts, baseline.member);
        wal_inputs.into_iter().flat_map(|wal_input| pair_with_dbs(facts, wal_input)).collect()
    }

    /// Returns the inputs whose WAL ranks above what `member` can recover, the best first.
    fn wals_ahead_of(&self, facts: &[Facts], member: Option<InputIndex>) -> Vec<InputIndex> {
        let member_rank = member.and_then(|input| {
            let last_applied = facts.for_input(input)?.last_recoverable_entry()?;
            Some(self.rank_log_by_recency(facts, input, last_applied))
        });

        let mut ranked_inputs = Vec::new();
        for (input, dir) in facts.with_input_indexes() {
            if dir.wal_dir.is_some()
                && let Some(wal) = dir.wal_facts()
            {
                let rank = self.rank_log_by_recency(facts, input, wal.last());
                if Some(rank) > member_rank {
                    ranked_inputs.push((rank, input));
                }
            }
        }

        ranked_inputs.sort_by_key(|&(rank, input)| (Reverse(rank), input));
        ranked_inputs.into_iter().map(|(_, input)| input).collect()
    }
}

/// The state from which a log continues. Higher is better: a direct continuation is better than one
/// after another log, and then the one with more entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ReplayStart {
    /// A member's db with its own log applied.
    DbWithOwnWal { applied_index: u64 },
    /// A snapshot file or a db.
    DbAlone { applied_index: u64 },
}

/// Finds the state of `db_input` on which the WAL of `wal_input` can be replayed: preferably its db
/// as it is, or else its db with its own WAL applied first. Returns `None` if entries between them
/// are missing, the WAL adds nothing, or they have different histories.
fn find_replay_start(wal_input: &Facts, db_input: &Facts) -> Option<ReplayStart> {
    let wal = wal_input.log.as_ref()?;
    let db_state = db_input.recoverable_state()?;
    let wal_continues_from = |applied_index: u64| {
        let is_index_known = applied_index > 0;
        let leaves_no_gap = wal.first <= applied_index.saturating_add(1);
        let has_later_entries = applied_index < wal.last().index;
        is_index_known && leaves_no_gap && has_later_entries
    };

    if db_input.is_backup_file {
        // Whether the histories match is checked later, when the file is opened with the WAL.
        let applied_index = db_state.consistent_index;
        return wal_continues_from(applied_index).then_some(ReplayStart::DbAlone { applied_index });
    }

    let can_replay_from = |applied_index: u64| {
        wal_continues_from(applied_index)
            && relate(wal_input, db_input).is_some_and(|logs| logs.agrees_up_to(applied_index))
    };
    if let Some(log) = &db_input.log
        && can_replay_from(log.db.index)
    {
        return Some(ReplayStart::DbAlone { applied_index: log.db.index });
    }

    let applied_index = db_input.last_recoverable_entry()?.index;
    (db_input.is_recovered_from_own_db_and_wal() && can_replay_from(applied_index))
        .then_some(ReplayStart::DbWithOwnWal { applied_index })
}

/// A db on which another input's WAL can be replayed.
struct ReplayBase {
    db_input: InputIndex,
    start: ReplayStart,
}

/// Pairs the WAL of `wal_input` with each db of another input that it can continue, the best first.
fn pair_with_dbs(facts: &[Facts], wal_input: InputIndex) -> Vec<Pair> {
    let Some(wal_facts) = facts.for_input(wal_input) else { return Vec::new() };

    let mut bases = Vec::new();
    for (db_input, db_facts) in facts.with_input_indexes() {
        if db_input != wal_input
            && let Some(start) = find_replay_start(wal_facts, db_facts)
        {
            bases.push(ReplayBase { db_input, start });
        }
    }
    let best_start_first = |base: &ReplayBase| (Reverse(base.start), base.db_input);
    bases.sort_by_key(best_start_first);

    let to_pair = |base: &ReplayBase| Pair {
        wal_input,
        db_input: base.db_input,
        applies_own_wal_first: matches!(base.start, ReplayStart::DbWithOwnWal { .. }),
    };
    bases.iter().map(to_pair).collect()
}
