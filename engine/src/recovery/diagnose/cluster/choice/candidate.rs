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
    /// Creates a candidate for recovery from the input with the index `place` as it is: no other input's WAL is applied, no
    /// db is rebuilt, and no damage is recorded. `applied` counts the raft entries that were replayed when the input was
    /// opened.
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

    /// The index of the input in which this state ends: the one whose WAL was applied last, or else the one with its db.
    pub fn place(&self) -> usize {
        self.applied_logs.last().map_or(self.base, |last| last.place)
    }

    /// Classifies this state by how it was built, for the report. A plain backup is `NewerBackup` if some member has data too, and
    /// `NewestBackup` otherwise.
    pub fn rule(&self, inputs: &Inputs<'_>) -> Rule {
        let is_member_with_data =
            |input: &Facts| !input.is_file && input.usable().is_some_and(|it| it.revision > 1);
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
        } else if inputs.facts.iter().any(is_member_with_data) {
            Rule::NewerBackup
        } else {
            Rule::NewestBackup
        }
    }

    /// If another input's WAL was applied to this state's db, returns the indexes of the inputs with that db and with the
    /// last such WAL.
    ///
    /// `after_own` says that the db's own WAL was applied before the other input's.
    pub fn pair(&self) -> Option<Pair> {
        self.applied_logs.last().map(|last| Pair {
            log: last.place,
            db: self.base,
            after_own: self.after_own,
        })
    }

    /// The data of this state: the db that was built for it, or else that of its unchanged base input.
    pub fn opened<'s>(&'s self, inputs: &Inputs<'s>) -> Option<&'s Opened> {
        self.built.as_ref().map(|(opened, _)| opened).or(inputs.opened(self.base))
    }

    /// The facts about this state: those of the db that was built for it, or else those of its unchanged base input.
    pub fn facts<'s>(&'s self, inputs: &'s Inputs<'_>) -> Option<&'s Facts> {
        self.built.as_ref().map(|(_, facts)| facts).or(inputs.facts.get(self.base))
    }

    /// The best state that the input with the index `place` gives on its own. That is its db as repaired from its WAL, if `states` has one;
    /// or its db alone, if the WAL cannot be used; or else the input as it was examined. If the replay did not start from the db file, the
    /// damage in that file is listed as repaired.
    pub fn of_input(
        inputs: &Inputs<'_>,
        states: &mut States,
        place: usize,
    ) -> Result<Self, AgainstError> {
        let mut candidate = Self::of(inputs, place);
        let (Some(facts), Some(examined)) = (inputs.facts.get(place), inputs.opened(place)) else {
            return Ok(candidate);
        };
        let opened = match (states.take(place), facts.ways()) {
            (Some(repaired), _) => {
                (candidate.repairs, candidate.unsettled) = (repaired.repairs, repaired.unsettled);
                let state = Some(state_of(&repaired.opened, inputs)?);
                Some((repaired.opened, Facts { state, ..facts.clone() }))
            }
            (None, [Way::NoWal]) => {
                let without_wal = Options { no_wal: true, ..inputs.given.reading.for_file() };
                Some((member::open(&facts.path, &without_wal, inputs.progress)?, facts.clone()))
            }
            (None, _) => None,
        };
        let report = opened.as_ref().map_or(examined, |(opened, _)| opened).report();
        if report.is_some_and(|report| report.base != Base::Db) {
            let is_db_damage = |finding: &&Finding| {
                finding.severity == Severity::Damage && REPLACED.contains(&finding.code)
            };
            candidate.repairs.extend(facts.findings().iter().filter(is_db_damage).cloned());
        }
        (candidate.applied, candidate.built) =
            (report.map_or(candidate.applied, |report| report.applied), opened);
        Ok(candidate)
    }

    /// Applies the WAL of the input `pair.log`, which cannot be recovered alone, to the db of the input `pair.db`. A member's own WAL is
    /// applied first only with `pair.after_own`.
    ///
    /// Returns `None` if the WAL does not continue that db, or if the db is known to be wrong: it contradicts its own WAL, or `contents`
    /// shows that other members have the right data.
    pub fn of_pair(
        inputs: &Inputs<'_>,
        pair: Pair,
        contents: &Contents,
    ) -> Result<Option<Self>, AgainstError> {
        let is_compared = contents.groups.iter().flatten().any(|place| *place == pair.db);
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

    /// The member with the index `place` was created by a snapshot restore. Finds the restored backup among the `inputs`, and applies the
    /// member's WAL to it. Backups with equal contents count as one.
    ///
    /// The inner error says why the backup or the revision bump cannot be determined. Returns `None` if there is no backup, or if the WAL
    /// cannot be applied.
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
        all.shared_sort_by_key(|(_, facts, _)| {
            (std::cmp::Reverse(facts.usable().map(|it| it.contained)), &facts.path)
        });
        for (backup_place, _, opened) in all {
            let mut is_new = true;
            for (_, known) in &backups {
                is_new &= !are_equal(known, opened, inputs)?;
            }
            if is_new {
                backups.push((backup_place, opened));
            }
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

    /// Returns a new candidate: this state, with the later entries of the input with the index `place` applied to it. That
    /// input is a member with a WAL, or a continuous archive.
    ///
    /// Returns `None` if its entries do not continue this state, if this state already ends in that input, or if this state
    /// is ambiguous because its own db and WAL disagree.
    ///
    /// A continuous archive is a backup that also stores the later raft entries. `ways()` lists the methods of recovering a
    /// state, so more than one means that it is ambiguous.
    pub fn continued(
        &self,
        inputs: &Inputs<'_>,
        place: usize,
    ) -> Result<Option<Self>, AgainstError> {
        let (Some(opened), Some(own_facts), Some(log_facts), Some(log_input)) = (
            self.opened(inputs),
            self.facts(inputs),
            inputs.facts.get(place),
            inputs.opened(place),
        ) else {
            return Ok(None);
        };
        if place == self.place() || own_facts.ways().len() > 1 {
            return Ok(None);
        }
        let Some(state) = &own_facts.state else {
            return Ok(None);
        };
        let mut candidate = Self {
            applied_logs: self.applied_logs.clone(),
            after_own: self.after_own || (self.applied_logs.is_empty() && !own_facts.is_file),
            built: None,
            repairs: self.repairs.clone(),
            unsettled: self.unsettled.clone(),
            mending: None,
            ..*self
        };
        let (options, applied_index) = (inputs.options(place), state.contained);
        if let Some(wal_dir) = wal_dir(inputs, place) {
            let longer = opened.extended(wal_dir, &options, inputs.progress)?;
            return candidate.with_log(inputs, place, longer);
        }
        // Without a WAL dir, only a continuous archive has entries.
        let log = log_input.run_log(true, &options)?;
        let longer =
            log.map(|log| log.applied_to(opened, applied_index, inputs.progress)).transpose()?;
        let Some(longer) = longer.flatten() else { return Ok(None) };
        let new_state = state_of(&longer, inputs)?;
        candidate.applied += new_state.contained.saturating_sub(applied_index);
        candidate.applied_logs.push(AppliedLog {
            place,
            index_before: applied_index,
            revision_before: state.revision,
            last_index: new_state.contained,
        });
        let judged = Diagnosis {
            verdict: Verdict::Recoverable,
            findings: Vec::new(),
            ways: vec![Way::Plain],
        };
        candidate.built = Some((
            longer,
            Facts { state: Some(new_state), judged: Ok(judged), ..log_facts.clone() },
        ));
        Ok(Some(candidate))
    }

    /// `opened` is the result of replaying the WAL of the input with the index `place` on this candidate's db. Makes it the
    /// candidate's state, and records that replay. If the WAL breaks off at damage, the state is marked as having a loss.
    ///
    /// Returns `None` if the replay did not start from that db, applied nothing, or stopped before the end of the WAL.
    ///
    /// Damage is `bridged` if it cost no entry. `ways` records how to repeat the replay, and `after_own` says that the db's
    /// own WAL comes first.
    fn with_log(
        mut self,
        inputs: &Inputs<'_>,
        place: usize,
        opened: Opened,
    ) -> Result<Option<Self>, AgainstError> {
        opened.check()?;
        let (Some(report), Some(log_facts), Some(db_facts), Some(wal_dir)) = (
            opened.report(),
            inputs.facts.get(place),
            inputs.facts.get(self.base),
            wal_dir(inputs, place),
        ) else {
            return Ok(None);
        };
        let last_index = log_facts.log.as_ref().map_or(u64::MAX, |log| log.last().index);
        // A member stops at the entry that removes it.
        if report.base != Base::Db
            || report.applied == 0
            || (report.applied_to() < last_index && report.removed_self.is_none())
        {
            return Ok(None);
        }
        let last_intact_index =
            report.broken.as_ref().filter(|broken| !broken.bridged).map(|broken| broken.good_to);
        let verdict = if last_intact_index.is_some() {
            Verdict::RecoverableWithLoss
        } else {
            Verdict::Recoverable
        };
        let ways = vec![Way::LogOf {
            wal_dir: wal_dir.to_owned(),
            after_own: self.after_own,
            to: last_intact_index,
        }];
        let facts = Facts {
            path: db_facts.path.clone(),
            given_wal_dir: db_facts.given_wal_dir.clone(),
            state: Some(state_of(&opened, inputs)?),
            judged: Ok(Diagnosis { verdict, findings: log_facts.findings().to_vec(), ways }),
            ..log_facts.clone()
        };
        self.applied += report.applied;
        self.applied_logs.extend(AppliedLog::of(place, &opened));
        self.built = Some((opened, facts));
        Ok(Some(self))
    }
}

/// The WAL directory of the input with the index `place`, or `None` if that is no member.
fn wal_dir<'i>(inputs: &Inputs<'i>, place: usize) -> Option<&'i Path> {
    Some(&inputs.opened(place)?.files()?.wal_dir)
}

/// Summarizes the db in `opened`, which a replay or repair has produced: its revision, raft index, members and number of
/// live keys. The empty `Clock` skips the estimate of when its revisions were written.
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
