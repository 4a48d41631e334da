//! Chooses the evidence for each run of entries, and uses less of it if it contradicts itself.

use super::{
    admission::{Admission, apply_replay_refusals},
    anchors::Puts,
    assume::Assumption,
    conclude::conclude,
    history::History,
    key_state::Span,
    model::Model,
    solve::{Contradiction, Solver},
};
use crate::{
    base::progress::{Interrupted, Progress},
    input::wal_changes::{
        committed::{Commitment, Entries},
        proofs::Proofs,
        replayed::Replayed,
        stored::StoredState,
    },
};

/// Only the last runs are inferred, because each costs a pass over the db.
const MAX_RUNS: usize = 4;

/// How much of the db is trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trust {
    /// Its records, and that it has no others.
    Everything,
    /// Only the records whose content is in the WAL.
    MatchingRecords,
    Nothing,
}

/// The attempts to solve a run, in order, each with whether it may use the [`Assumption`]. The
/// first one without a contradiction counts.
const ATTEMPTS: [(Trust, bool); 5] = [
    (Trust::Everything, true),
    (Trust::Everything, false),
    (Trust::MatchingRecords, true),
    (Trust::MatchingRecords, false),
    (Trust::Nothing, false),
];

/// The store had at least this `revision` after the entry `index`.
#[derive(Clone, Copy, Debug)]
struct LowerBound {
    index: u64,
    revision: i64,
}

/// One run, and what is known around it.
struct RunInference<'t, 'a> {
    entries: &'t Entries<'a>,
    positions: &'t [usize],
    stored: Option<&'t StoredState<'a>>,
    /// Whether the store was empty before the run.
    begins_empty: bool,
    assumption: Assumption,
    /// The lower bound for the revision before the next run, which was solved earlier.
    later_bound: Option<LowerBound>,
    progress: &'t dyn Progress,
}

/// Adds the results that replay has left open to `proofs`. Returns whether an intact db contradicts
/// the WAL.
pub(in crate::input::wal_changes) fn prove<'a>(
    entries: &Entries<'a>,
    stored: Option<&StoredState<'a>>,
    replayed: Replayed,
    assumption: Assumption,
    proofs: &mut Proofs<'a>,
    progress: &dyn Progress,
) -> Result<bool, Interrupted> {
    let (mut later_bound, mut contradicts_db) = (None, false);
    for (run_index, run) in entries.runs.iter().enumerate().rev().take(MAX_RUNS) {
        if run_index == 0 && replayed == Replayed::FirstRun {
            break;
        }

        let mut positions = run.positions.as_slice();
        let (first, last) =
            (entries.index(positions[0]), entries.index(positions[positions.len() - 1]));
        let stored =
            stored.filter(|it| it.index >= first.saturating_sub(1) && !run.precedes_forced_start);
        if stored.is_some_and(|stored| stored.index > last) {
            // The db may have applied other entries in place of those that are possibly
            // uncommitted.
            let is_committed =
                |position: &usize| entries.commitment[*position] == Commitment::Committed;
            positions = &positions[..positions.partition_point(is_committed)];
        }

        let begins_empty = run_index == 0 && replayed == Replayed::Partly;
        let mut inference = RunInference {
            entries,
            positions,
            stored,
            begins_empty,
            assumption,
            later_bound,
            progress,
        };
        let trust;
        (trust, later_bound) = inference.run(proofs)?;
        contradicts_db |=
            trust != Trust::Everything && stored.is_some_and(|it| it.revisions.is_some());
    }
    Ok(contradicts_db)
}

impl<'a> RunInference<'_, 'a> {
    /// Tries the [`ATTEMPTS`] until one has no contradiction, and adds its results to `proofs`.
    /// Returns how far the db could be trusted, and a lower bound for the revision before the run.
    fn run(&mut self, proofs: &mut Proofs<'a>) -> Result<(Trust, Option<LowerBound>), Interrupted> {
        let Some(mut model) = self.build_model() else { return Ok((Trust::Everything, None)) };
        let mut history = match self.stored {
            Some(stored) => History::read(stored, &model, self.progress)?,
            None => History::default(),
        };
        let puts = Puts::of(&model, &history);

        for (trust, may_assume) in ATTEMPTS {
            match trust {
                _ if may_assume && self.assumption == Assumption::Forbidden => continue,
                Trust::Everything if history.complete.is_none() => continue,
                Trust::Everything => {}
                Trust::MatchingRecords => {
                    // A record need not be the last one of its key in its revision, if the others
                    // can be lost.
                    let is_written_twice = model.keys_written_twice();
                    history.distrust(|it| {
                        !is_written_twice[it.key]
                            && puts.anchor(it).is_some_and(|it| !it.same_content.is_empty())
                    });
                    if history.versions().is_empty() {
                        continue;
                    }
                }
                Trust::Nothing => {
                    (history, self.stored, self.later_bound) = (History::default(), None, None)
                }
            }

            let mut solver = Solver::new(&mut model, &history);
            let solved = self.solve(&mut solver, &puts, may_assume);
            self.progress.go_on()?;
            if solved.is_ok() {
                conclude(&solver, self.entries, |index| self.servers_disagree_on(index), proofs);
                let index = self.entries.index(self.positions[0]).saturating_sub(1);
                return Ok((trust, Some(LowerBound { index, revision: solver.revisions[0].low })));
            }

            // The failed attempt has narrowed the model, so the next one needs a new model.
            let Some(fresh) = self.build_model() else { break };
            model = fresh;
        }
        Ok((Trust::Nothing, None))
    }

    /// Builds the model. If it would be too large, the run is shortened to its newer entries.
    fn build_model(&mut self) -> Option<Model<'a>> {
        while !self.positions.is_empty() {
            let model = Model::of(self.entries, self.positions, self.stored.map(|it| it.index));
            if model.is_some() {
                return model;
            }
            self.positions = &self.positions[self.positions.len().div_ceil(2)..];
            self.begins_empty = false;
        }
        None
    }

    /// Enters what is known into `solver`, and narrows the model as far as possible.
    fn solve(
        &self,
        solver: &mut Solver<'_, 'a>,
        puts: &Puts,
        may_assume: bool,
    ) -> Result<(), Contradiction> {
        self.add_known_states(solver)?;
        if let Some(report) = self.stored.and_then(|stored| stored.report) {
            apply_replay_refusals(solver, self.entries, report)?;
        }

        let mut admission = Admission::new(solver.model, self.entries, self.stored);
        let mut anchors = puts.anchors(solver.history);
        if may_assume {
            // An early bound saves passes. Once more failures are known, an earlier streak may
            // match too.
            admission.apply(solver)?;
            solver.propagate_revisions()?;
            solver.assume_first_streak(&anchors)?;
        }
        solver.propagate(&mut admission, &mut anchors, self.progress)?;
        if may_assume {
            solver.assume_first_streak(&anchors)?;
            solver.propagate(&mut admission, &mut anchors, self.progress)?;
            solver.assume_later_streaks(&anchors)?;
            solver.propagate(&mut admission, &mut anchors, self.progress)?;
        }
        Ok(())
    }

    /// Enters the revision and the keys of the db, and the revisions at both ends of the run.
    fn add_known_states(&self, solver: &mut Solver<'_, 'a>) -> Result<(), Contradiction> {
        if self.begins_empty {
            solver.narrow_revision(0, Span::exactly(1))?;
        }
        let (Some(stored), Some(last)) = (self.stored, self.positions.last()) else {
            return Ok(());
        };
        let history = solver.history;
        let newest = history.versions().iter().map(|version| version.revision).max();
        let revision = match history.complete {
            Some(complete) => Span::exactly(complete.current),
            None => Span::at_least(newest.unwrap_or(1)),
        };

        let Some(steps_in_db) = solver.model.steps_in_db else {
            // The db's last entry is outside the run. Each of the missing entries has created at
            // most one revision.
            let (last, end) = (self.entries.index(*last), solver.model.steps.len());
            let db_bound = LowerBound { index: stored.index, revision: revision.low };
            for bound in [db_bound].into_iter().chain(self.later_bound) {
                let missing = bound.index.checked_sub(last).and_then(|it| i64::try_from(it).ok());
                let low = missing.map_or(1, |missing| bound.revision.saturating_sub(missing));
                solver.narrow_revision(end, Span::at_least(low))?;
            }
            return if stored.index > last {
                solver.narrow_revision(end, Span::at_most(revision.high))
            } else {
                Ok(())
            };
        };

        solver.narrow_revision(steps_in_db, revision)?;
        for (key, state) in std::mem::take(&mut solver.model.states_in_db).into_iter().enumerate() {
            if let Some(stored) = history.state_at(key, revision) {
                solver.narrow_state(state, &stored)?;
            }
        }
        Ok(())
    }

    /// Whether the entry `index` was applied to the db in memory, although the server that answered
    /// it may have refused it.
    fn servers_disagree_on(&self, index: u64) -> bool {
        self.stored.and_then(|stored| stored.report).is_some_and(|report| {
            report
                .txns_writing_on_some_members_only
                .binary_search_by_key(&index, |divergent| divergent.index)
                .is_ok()
        })
    }
}
