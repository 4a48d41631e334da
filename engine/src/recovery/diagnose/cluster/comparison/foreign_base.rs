//! Finds the dbs that a log can continue if its own db is lost.
//!
//! All members apply the same entries in the same order. If a db contains the entries up to N, and a log has all
//! entries from N + 1 on, both together give the state of the log's member.

use super::{
    facts::Facts,
    history::{Relation, relate},
    pair::Pair,
    survey::Survey,
};
use crate::base::collections::SharedSort;
use crate::recovery::diagnose::Way;

impl Survey {
    /// Finds ways to recover more than the chosen input holds, by replaying one member's WAL on the db of another input.
    ///
    /// A WAL qualifies if it ranks above the chosen state: first by having every entry known to be committed, then by its
    /// last term and index. It is paired with each db that it can continue, and the best pair comes first. Empty if the
    /// inputs contradict each other.
    ///
    /// `self.floor` is the highest proven commit index. A `Pair` holds two indexes into `facts`, and `after_own` says that
    /// the db's own WAL must be replayed first.
    pub fn pairs(&self, facts: &[Facts]) -> Vec<Pair> {
        if self.is_contradictory() {
            return Vec::new();
        }
        let chosen_rank = self.chosen.and_then(|place| {
            let last_applied = facts.get(place)?.reach()?;
            Some((self.floor.is_covered_by(facts, place, last_applied.index), last_applied))
        });
        let rank_if_better = |place: usize| {
            let input = facts.get(place).filter(|input| input.wal_dir.is_some())?;
            let last = input.log.as_ref().filter(|log| !log.from_db)?.last();
            let rank = Some((self.floor.is_covered_by(facts, place, last.index), last));
            (rank > chosen_rank).then_some((rank, place))
        };
        let mut logs: Vec<_> = (0..facts.len()).filter_map(rank_if_better).collect();
        logs.shared_sort_by_key(|(rank, place)| (std::cmp::Reverse(*rank), *place));
        let mut pairs = Vec::new();
        for (_, log) in logs {
            let base = |db: usize| Some((base_for_log(facts.get(log)?, facts.get(db)?)?, db));
            let mut bases: Vec<_> =
                (0..facts.len()).filter(|db| *db != log).filter_map(base).collect();
            bases.shared_sort_by_key(|(base, place)| (std::cmp::Reverse(*base), *place));
            pairs.extend(bases.into_iter().map(|(base, db)| {
                let after_own = matches!(base, Base::AfterOwn(_));
                Pair { log, db, after_own }
            }));
        }
        pairs
    }
}

/// The state from which a log continues. Higher is better: a direct continuation is better than one after another log,
/// and then the one with more entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Base {
    /// A member's db with its own log applied, up to this entry.
    AfterOwn(u64),
    /// A snapshot file or a db, up to this entry.
    Db(u64),
}

/// Finds the state of `db_input` on which the WAL of `log_input` can be replayed: preferably its db as it is, or else its db
/// with its own WAL applied first. Returns `None` if entries between them are missing, the WAL adds nothing, or they have
/// different histories.
fn base_for_log(log_input: &Facts, db_input: &Facts) -> Option<Base> {
    let wal = log_input.log.as_ref()?;
    let (first, last) = (wal.first, wal.last().index);
    let state = db_input.usable()?;
    let wal_continues_from = |applied_index: u64| {
        applied_index > 0 && first <= applied_index.saturating_add(1) && applied_index < last
    };
    if db_input.is_file {
        // Whether the histories match is checked later, when the file is opened with the log.
        return wal_continues_from(state.contained).then_some(Base::Db(state.contained));
    }
    let logs_agree_up_to = |applied_index: u64| match relate(log_input, db_input) {
        Some(Relation::Same { differ_from, .. }) => {
            differ_from.is_none_or(|from| from > applied_index)
        }
        Some(Relation::Split { .. }) | None => false,
    };
    let fits = |applied_index: &u64| {
        wal_continues_from(*applied_index) && logs_agree_up_to(*applied_index)
    };
    let db_alone = db_input.log.as_ref().map(|log| log.db.index).filter(fits).map(Base::Db);
    let replays_normally = db_input.ways().first() == Some(&Way::Plain);
    let index_after_own_wal =
        db_input.reach().filter(|_| replays_normally).map(|reach| reach.index).filter(fits);
    db_alone.or(index_after_own_wal.map(Base::AfterOwn))
}
