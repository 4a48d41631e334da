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
    /// Logs that contain more than the chosen path but cannot be saved alone, each with a db to which it can be
    /// applied. The best pair comes first.
    pub fn pairs(&self, facts: &[Facts]) -> Vec<Pair> {
        if self.is_contradictory() {
            return Vec::new();
        }
        let chosen = self.chosen.and_then(|place| {
            let reach = facts.get(place)?.reach()?;
            Some((self.floor.is_under(facts, place, reach.index), reach))
        });
        let ranked = |place: usize| {
            let one = facts.get(place).filter(|one| one.wal_dir.is_some())?;
            let last = one.log.as_ref().filter(|log| !log.from_db)?.last();
            let rank = Some((self.floor.is_under(facts, place, last.index), last));
            (rank > chosen).then_some((rank, place))
        };
        let mut logs: Vec<_> = (0..facts.len()).filter_map(ranked).collect();
        logs.shared_sort_by_key(|(rank, place)| (std::cmp::Reverse(*rank), *place));
        let mut pairs = Vec::new();
        for (_, log) in logs {
            let base = |db: usize| Some((base(facts.get(log)?, facts.get(db)?)?, db));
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

/// The state of `db` from which the log of `log` can continue. Returns `None` if entries between them are missing, or
/// they have different histories.
fn base(log: &Facts, db: &Facts) -> Option<Base> {
    let lent = log.log.as_ref()?;
    let (first, last) = (lent.first, lent.last().index);
    let state = db.usable()?;
    let meets =
        |contained: u64| contained > 0 && first <= contained.saturating_add(1) && contained < last;
    if db.is_file {
        // Whether the histories match is checked later, when the file is opened with the log.
        return meets(state.contained).then_some(Base::Db(state.contained));
    }
    let agrees = |contained: u64| match relate(log, db) {
        Some(Relation::Same { differ_from, .. }) => differ_from.is_none_or(|from| from > contained),
        Some(Relation::Split { .. }) | None => false,
    };
    let fits = |contained: &u64| meets(*contained) && agrees(*contained);
    let alone = db.log.as_ref().map(|log| log.db.index).filter(fits).map(Base::Db);
    let plain = db.ways().first() == Some(&Way::Plain);
    let own = db.reach().filter(|_| plain).map(|reach| reach.index).filter(fits);
    alone.or(own.map(Base::AfterOwn))
}
