//! Builds the longest state that the members' logs give: a db, and each log that continues it.

use std::path::Path;

use super::{
    contents::Contents,
    examined::state,
    facts::{Facts, LogFacts, StateFacts},
    file::belongs,
    history::{Relation, relate},
    inputs::{Inputs, space},
    pair::Pair,
    states::States,
    survey::Survey,
};
use crate::{
    base::finding::{Code, Finding, Severity},
    input::clock::Clock,
    input::member::{self, Opened, Options},
    input::replay::{
        self, Base,
        restored::{self, Origin, Unsure},
    },
    keyspace::mvcc::{self, View},
    keyspace::schema::Store,
    recovery::diagnose::{AgainstError, Diagnosis, Verdict, Way, compare},
};

/// A state, and how it was built.
pub(super) struct Lead {
    /// The input whose db it begins with.
    pub base: usize,
    /// The inputs whose logs were applied to another db than their own, in order.
    pub lent: Vec<usize>,
    /// Whether the first of them continues the base's own log.
    pub after_own: bool,
    /// The state and its facts, unless they are those of `base` as it was examined.
    pub built: Option<(Opened, Facts)>,
    /// Number of entries that were applied to the db.
    pub applied: u64,
    /// What the first log continues, if a restore created it.
    pub origin: Option<Origin>,
    /// The damage that the state does not have.
    pub repairs: Vec<Finding>,
    /// The damage that it still has.
    pub unsettled: Vec<Finding>,
}

/// The state that a restored log gives, or the place of that log and why it gives none.
type Restored = Result<Lead, (usize, Unsure)>;

/// The findings about a db that no longer matter if the log takes its place.
const REPLACED: [Code; 7] = [
    Code::DbBlank,
    Code::DbDamaged,
    Code::DbMissing,
    Code::DbUnreadable,
    Code::LogDiffers,
    Code::RevisionsLost,
    Code::ValueChanged,
];

impl Lead {
    /// The input at `place` as it was examined.
    pub fn of(inputs: &Inputs<'_>, place: usize) -> Self {
        Self {
            base: place,
            lent: Vec::new(),
            after_own: false,
            built: None,
            applied: inputs.opened(place).and_then(Opened::entries_applied).unwrap_or_default(),
            origin: None,
            repairs: Vec::new(),
            unsettled: Vec::new(),
        }
    }

    /// The input with the last log, or the base.
    pub fn place(&self) -> usize {
        self.lent.last().copied().unwrap_or(self.base)
    }

    pub fn pair(&self) -> Option<Pair> {
        self.lent.last().map(|log| Pair { log: *log, db: self.base, after_own: self.after_own })
    }

    pub fn opened<'s>(&'s self, inputs: &Inputs<'s>) -> Option<&'s Opened> {
        self.built.as_ref().map(|(opened, _)| opened).or(inputs.opened(self.base))
    }

    pub fn facts<'s>(&'s self, inputs: &'s Inputs<'_>) -> Option<&'s Facts> {
        self.built.as_ref().map(|(_, facts)| facts).or(inputs.facts.get(self.base))
    }

    /// The member at `place` with its own log, and with the values that this log proves.
    pub fn of_member(
        inputs: &Inputs<'_>,
        states: &mut States,
        place: usize,
    ) -> Result<Self, AgainstError> {
        let mut lead = Self::of(inputs, place);
        let (Some(one), Some(examined)) = (inputs.facts.get(place), inputs.opened(place)) else {
            return Ok(lead);
        };
        let opened = match (states.take(place), one.ways()) {
            (Some(proven), _) => {
                (lead.repairs, lead.unsettled) = (proven.repairs, proven.unsettled);
                let state = Some(state_of(&proven.opened, inputs)?);
                Some((proven.opened, Facts { state, ..one.clone() }))
            }
            (None, [Way::NoWal]) => {
                let alone = Options { no_wal: true, ..inputs.given.reading.for_file() };
                Some((member::open(&one.path, &alone, inputs.progress)?, one.clone()))
            }
            (None, _) => None,
        };
        let report = opened.as_ref().map_or(examined, |(opened, _)| opened).report();
        if report.is_some_and(|report| report.base != Base::Db) {
            let replaced =
                |it: &&Finding| it.severity == Severity::Damage && REPLACED.contains(&it.code);
            lead.repairs.extend(one.findings().iter().filter(replaced).cloned());
        }
        (lead.applied, lead.built) = (report.map_or(0, |report| report.applied), opened);
        Ok(lead)
    }

    /// The most up-to-date log that has lost its db, on the db of another input. Returns `None` if no such log has more than
    /// the member that `survey` has chosen.
    pub fn of_pair(
        inputs: &Inputs<'_>,
        survey: &Survey,
        contents: &Contents,
    ) -> Result<Option<Self>, AgainstError> {
        let is_outvoted = |place: usize| {
            let is_compared = contents.groups.iter().flatten().any(|one| *one == place);
            is_compared && contents.right().is_some_and(|right| !right.contains(&place))
        };
        for pair in survey.pairs(&inputs.facts) {
            let (Some(db), Some(own)) = (inputs.facts.get(pair.db), inputs.opened(pair.db)) else {
                continue;
            };
            let Some(wal_dir) = wal_dir(inputs, pair.log) else { continue };
            if db.differs_from_log() || is_outvoted(pair.db) {
                continue;
            }
            let options = inputs.options(pair.db);
            let mut lead = Self { after_own: pair.after_own, ..Self::of(inputs, pair.db) };
            let opened = if db.is_file || pair.after_own {
                own.extended(wal_dir, &options, inputs.progress)?
            } else {
                lead.applied = 0;
                let options = Options { wal_dir: Some(wal_dir.to_owned()), ..options };
                member::open(&db.path, &options, inputs.progress)?
            };
            if lead.take(inputs, pair.log, opened)? {
                return Ok(Some(lead));
            }
        }
        Ok(None)
    }

    /// The most up-to-date log of a restored cluster, on the backup that it was restored from. Returns `None` if there is no
    /// such log, no backup from before it, or a backup that has all of it. The error names the log.
    pub fn of_restore(inputs: &Inputs<'_>) -> Result<Option<Restored>, AgainstError> {
        let restored =
            |one: &Facts| one.log.as_ref().filter(|log| log.restored.is_some()).map(LogFacts::last);
        let logs =
            inputs.all().filter_map(|(place, one, opened)| Some((restored(one)?, place, opened)));
        let newest = logs.max_by_key(|(last, place, _)| (*last, std::cmp::Reverse(*place)));
        let Some((_, place, holder)) = newest else { return Ok(None) };
        let (Some(raft), Some(wal_dir)) = (holder.raft_files(), wal_dir(inputs, place)) else {
            return Ok(None);
        };
        let log = raft.log();
        let mut backups: Vec<(usize, &Opened)> = Vec::new();
        for (number, one, opened) in inputs.backups() {
            if belongs(one, opened, &log, inputs.progress) {
                return Ok(None);
            }
            let mut is_new = true;
            for (_, known) in &backups {
                is_new &= !are_equal(known, opened, inputs)?;
            }
            backups.extend(is_new.then_some((number, opened)));
        }
        let dbs: Vec<_> = backups.iter().filter_map(|(_, opened)| opened.database().ok()).collect();
        let origin =
            match restored::origin(&dbs, &log, inputs.given.restored_with_bump, inputs.progress) {
                Ok(Ok(origin)) => origin,
                Ok(Err(unsure)) if !dbs.is_empty() => return Ok(Some(Err((place, unsure)))),
                Err(replay::Error::Interrupted(stop)) => return Err(mvcc::Error::from(stop).into()),
                // The check counts the entries of a log that cannot be applied.
                Ok(Err(_)) | Err(_) => return Ok(None),
            };
        let Some((base, backup)) = backups.get(origin.backup) else { return Ok(None) };
        let opened =
            backup.restored(wal_dir, origin.start, &inputs.options(*base), inputs.progress)?;
        let mut lead = Self { origin: Some(origin), ..Self::of(inputs, *base) };
        let is_taken = opened.map(|opened| lead.take(inputs, place, opened)).transpose()?;
        Ok((is_taken == Some(true)).then_some(Ok(lead)))
    }

    /// Applies every other log that continues this state and has more.
    pub fn extended(mut self, inputs: &Inputs<'_>) -> Result<Self, AgainstError> {
        let mut logs: Vec<_> = inputs
            .all()
            .filter_map(|(place, one, _)| Some((one.log.as_ref()?, place, one)))
            .collect();
        logs.sort_by_key(|(log, place, _)| (log.last(), *place));
        for (log, place, one) in logs {
            let (Some(own), Some(opened)) = (self.facts(inputs), self.opened(inputs)) else {
                break;
            };
            let (Some(reach), Some(wal_dir)) = (own.reach(), wal_dir(inputs, place)) else {
                continue;
            };
            let agrees = matches!(relate(one, own),
                Some(Relation::Same { differ_from, .. }) if differ_from.is_none_or(|from| from > reach.index));
            let continues =
                log.first <= reach.index.saturating_add(1) && log.last().index > reach.index;
            if place != self.place() && !log.from_db && agrees && continues {
                let longer = opened.extended(wal_dir, &inputs.options(place), inputs.progress)?;
                let is_first = self.lent.is_empty();
                self.after_own |= self.take(inputs, place, longer)? && is_first;
            }
        }
        Ok(self)
    }

    /// Makes `opened` the state, if it has all entries of the log of the input at `place`.
    fn take(
        &mut self,
        inputs: &Inputs<'_>,
        place: usize,
        opened: Opened,
    ) -> Result<bool, AgainstError> {
        opened.check()?;
        let (Some(report), Some(own), Some(db), Some(wal_dir)) = (
            opened.report(),
            inputs.facts.get(place),
            inputs.facts.get(self.base),
            wal_dir(inputs, place),
        ) else {
            return Ok(false);
        };
        let last = own.log.as_ref().map_or(u64::MAX, |log| log.last().index);
        // A member stops at the entry that removes it.
        if report.base != Base::Db || (report.applied_to() < last && report.removed_self.is_none())
        {
            return Ok(false);
        }
        let to =
            report.broken.as_ref().filter(|broken| !broken.bridged).map(|broken| broken.good_to);
        let verdict =
            if to.is_some() { Verdict::RecoverableWithLoss } else { Verdict::Recoverable };
        let ways = vec![Way::LogOf { wal_dir: wal_dir.to_owned(), after_own: self.after_own, to }];
        let facts = Facts {
            path: db.path.clone(),
            given_wal_dir: db.given_wal_dir.clone(),
            state: Some(state_of(&opened, inputs)?),
            judged: Ok(Diagnosis { verdict, findings: own.findings().to_vec(), ways }),
            ..own.clone()
        };
        self.applied += report.applied;
        self.lent.push(place);
        self.built = Some((opened, facts));
        Ok(true)
    }
}

fn wal_dir<'i>(inputs: &Inputs<'i>, place: usize) -> Option<&'i Path> {
    Some(&inputs.opened(place)?.files()?.wal_dir)
}

/// The facts about a state that was built here, without the times of its revisions.
fn state_of(opened: &Opened, inputs: &Inputs<'_>) -> Result<StateFacts, mvcc::Error> {
    let view = space(opened)?.map(|space| View::at(&space, None, inputs.progress)).transpose()?;
    let keys = view.map(|view| view.keys(b"").len() as u64);
    state(&Store::new(opened.database()?), opened, keys, &Clock::default())
}

/// Whether two backups have the same revision and the same keys.
fn are_equal(one: &Opened, other: &Opened, inputs: &Inputs<'_>) -> Result<bool, mvcc::Error> {
    let (Some(one), Some(other)) = (space(one)?, space(other)?) else { return Ok(false) };
    Ok(one.current_revision() == other.current_revision()
        && compare(&one, &other, inputs.progress)?.is_none())
}
