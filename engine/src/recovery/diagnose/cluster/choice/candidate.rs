//! Builds a state: a db, and each log that continues it.

use std::path::Path;

use super::best_state::Rule;
use crate::{
    base::collections::SharedSort,
    base::finding::{Code, Finding, Severity},
    input::clock::Clock,
    input::member::{self, Opened, Options},
    input::replay::{
        self, Base,
        restored::{self, Origin, Unsure},
    },
    keyspace::mvcc::{self, View},
    keyspace::schema::Store,
    recovery::diagnose::cluster::comparison::{
        contents::Contents,
        examined::state,
        facts::{Facts, StateFacts},
        inputs::{Inputs, space},
        pair::Pair,
        states::States,
    },
    recovery::diagnose::{AgainstError, Diagnosis, Verdict, Way, compare},
    recovery::join::Mending,
    recovery::ledger::AppliedLog,
};

/// A state, and how it was built.
pub(crate) struct Candidate {
    /// The input whose db it begins with.
    pub base: usize,
    /// The logs that were applied to another db than their own, in order.
    pub applied_logs: Vec<AppliedLog>,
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
    /// Set if it is joined from several copies. `base` then only stands for it.
    pub mending: Option<Mending>,
}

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

impl Candidate {
    /// The input at `place` as it was examined.
    pub fn of(inputs: &Inputs<'_>, place: usize) -> Self {
        Self {
            base: place,
            applied_logs: Vec::new(),
            after_own: false,
            built: None,
            applied: inputs.opened(place).and_then(Opened::entries_applied).unwrap_or_default(),
            origin: None,
            repairs: Vec::new(),
            unsettled: Vec::new(),
            mending: None,
        }
    }

    /// The input with the last log, or the base.
    pub fn place(&self) -> usize {
        self.applied_logs.last().map_or(self.base, |last| last.place)
    }

    /// The rule that proposes such a state.
    pub fn rule(&self, inputs: &Inputs<'_>) -> Rule {
        let has_data = |one: &Facts| !one.is_file && one.usable().is_some_and(|it| it.revision > 1);
        let is_member = self
            .opened(inputs)
            .is_some_and(|it| it.located().member.is_some() || it.report().is_some());
        if self.mending.is_some() {
            Rule::JoinedCopies
        } else if self.origin.is_some() {
            Rule::RestoredLog
        } else if !self.applied_logs.is_empty() {
            Rule::ContinuedLog
        } else if is_member {
            Rule::NewestMember
        } else if inputs.facts.iter().any(has_data) {
            Rule::NewerBackup
        } else {
            Rule::NewestBackup
        }
    }

    pub fn pair(&self) -> Option<Pair> {
        self.applied_logs.last().map(|last| Pair {
            log: last.place,
            db: self.base,
            after_own: self.after_own,
        })
    }

    pub fn opened<'s>(&'s self, inputs: &Inputs<'s>) -> Option<&'s Opened> {
        self.built.as_ref().map(|(opened, _)| opened).or(inputs.opened(self.base))
    }

    pub fn facts<'s>(&'s self, inputs: &'s Inputs<'_>) -> Option<&'s Facts> {
        self.built.as_ref().map(|(_, facts)| facts).or(inputs.facts.get(self.base))
    }

    /// The input at `place` with its own log, and with the values that this log proves.
    pub fn of_input(
        inputs: &Inputs<'_>,
        states: &mut States,
        place: usize,
    ) -> Result<Self, AgainstError> {
        let mut candidate = Self::of(inputs, place);
        let (Some(one), Some(examined)) = (inputs.facts.get(place), inputs.opened(place)) else {
            return Ok(candidate);
        };
        let opened = match (states.take(place), one.ways()) {
            (Some(proven), _) => {
                (candidate.repairs, candidate.unsettled) = (proven.repairs, proven.unsettled);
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
            candidate.repairs.extend(one.findings().iter().filter(replaced).cloned());
        }
        (candidate.applied, candidate.built) =
            (report.map_or(candidate.applied, |report| report.applied), opened);
        Ok(candidate)
    }

    /// A log that has lost its db, on the db of another input.
    pub fn of_pair(
        inputs: &Inputs<'_>,
        pair: Pair,
        contents: &Contents,
    ) -> Result<Option<Self>, AgainstError> {
        let is_compared = contents.groups.iter().flatten().any(|one| *one == pair.db);
        let is_outvoted =
            is_compared && contents.right().is_some_and(|right| !right.contains(&pair.db));
        let db = inputs.facts.get(pair.db).filter(|db| !db.differs_from_log() && !is_outvoted);
        let (Some(db), Some(wal_dir)) = (db, wal_dir(inputs, pair.log)) else { return Ok(None) };
        let candidate = Self::of(inputs, pair.db);
        if db.is_file || pair.after_own {
            return candidate.continued(inputs, pair.log);
        }
        let options = Options { wal_dir: Some(wal_dir.to_owned()), ..inputs.options(pair.db) };
        let opened = member::open(&db.path, &options, inputs.progress)?;
        Self { applied: 0, ..candidate }.with_log(inputs, pair.log, opened)
    }

    /// The log of the restored member at `place`, on the backup that it was restored from, or why it is unsure which that is.
    /// Returns `None` if there is no backup.
    pub fn of_restore(
        inputs: &Inputs<'_>,
        place: usize,
    ) -> Result<Option<Result<Self, Unsure>>, AgainstError> {
        let (Some(raft), Some(wal_dir)) =
            (inputs.opened(place).and_then(Opened::raft_files), wal_dir(inputs, place))
        else {
            return Ok(None);
        };
        let log = raft.log();
        let mut backups: Vec<(usize, &Opened)> = Vec::new();
        let mut all = Vec::from_iter(inputs.backups());
        all.shared_sort_by_key(|(_, one, _)| {
            (std::cmp::Reverse(one.usable().map(|it| it.contained)), &one.path)
        });
        for (number, _, opened) in all {
            let mut is_new = true;
            for (_, known) in &backups {
                is_new &= !are_equal(known, opened, inputs)?;
            }
            backups.extend(is_new.then_some((number, opened)));
        }
        let dbs: Vec<_> = backups.iter().filter_map(|(_, opened)| opened.database().ok()).collect();
        let origin = match restored::origin(&dbs, &log, inputs.given.bump(), inputs.progress) {
            Ok(Ok(origin)) => origin,
            Ok(Err(unsure)) if !dbs.is_empty() => return Ok(Some(Err(unsure))),
            Err(replay::Error::Interrupted(stop)) => return Err(mvcc::Error::from(stop).into()),
            // The ledger counts the entries of a log that cannot be applied.
            Ok(Err(_)) | Err(_) => return Ok(None),
        };
        let Some((base, backup)) = backups.get(origin.backup) else { return Ok(None) };
        let opened =
            backup.restored(wal_dir, origin.start, &inputs.options(*base), inputs.progress)?;
        let candidate = Self { origin: Some(origin), ..Self::of(inputs, *base) };
        Ok(opened
            .map(|opened| candidate.with_log(inputs, place, opened))
            .transpose()?
            .flatten()
            .map(Ok))
    }

    /// This state with the later entries of the member or the archive at `place`, or `None` if it has none that follow.
    pub fn continued(
        &self,
        inputs: &Inputs<'_>,
        place: usize,
    ) -> Result<Option<Self>, AgainstError> {
        let (Some(opened), Some(own), Some(other), Some(holder)) = (
            self.opened(inputs),
            self.facts(inputs),
            inputs.facts.get(place),
            inputs.opened(place),
        ) else {
            return Ok(None);
        };
        let Some(state) =
            own.state.as_ref().filter(|_| place != self.place() && own.ways().len() < 2)
        else {
            return Ok(None);
        };
        let mut candidate = Self {
            applied_logs: self.applied_logs.clone(),
            after_own: self.after_own || (self.applied_logs.is_empty() && !own.is_file),
            built: None,
            repairs: self.repairs.clone(),
            unsettled: self.unsettled.clone(),
            mending: None,
            ..*self
        };
        let (options, after) = (inputs.options(place), state.contained);
        if let Some(wal_dir) = wal_dir(inputs, place) {
            let longer = opened.extended(wal_dir, &options, inputs.progress)?;
            return candidate.with_log(inputs, place, longer);
        }
        let log = holder.run_log(true, &options)?;
        let longer = log.map(|log| log.applied_to(opened, after, inputs.progress)).transpose()?;
        let Some(longer) = longer.flatten() else { return Ok(None) };
        let reached = state_of(&longer, inputs)?;
        candidate.applied += reached.contained.saturating_sub(after);
        candidate.applied_logs.push(AppliedLog {
            place,
            index_before: after,
            revision_before: state.revision,
            last_index: reached.contained,
        });
        let judged = Diagnosis {
            verdict: Verdict::Recoverable,
            findings: Vec::new(),
            ways: vec![Way::Plain],
        };
        candidate.built =
            Some((longer, Facts { state: Some(reached), judged: Ok(judged), ..other.clone() }));
        Ok(Some(candidate))
    }

    /// Makes `opened` the state, if it has all entries of the log of the input at `place`, and some of them are new.
    fn with_log(
        mut self,
        inputs: &Inputs<'_>,
        place: usize,
        opened: Opened,
    ) -> Result<Option<Self>, AgainstError> {
        opened.check()?;
        let (Some(report), Some(own), Some(db), Some(wal_dir)) = (
            opened.report(),
            inputs.facts.get(place),
            inputs.facts.get(self.base),
            wal_dir(inputs, place),
        ) else {
            return Ok(None);
        };
        let last = own.log.as_ref().map_or(u64::MAX, |log| log.last().index);
        // A member stops at the entry that removes it.
        if report.base != Base::Db
            || report.applied == 0
            || (report.applied_to() < last && report.removed_self.is_none())
        {
            return Ok(None);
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
        self.applied_logs.extend(AppliedLog::of(place, &opened));
        self.built = Some((opened, facts));
        Ok(Some(self))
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
