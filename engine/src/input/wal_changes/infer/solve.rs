//! Narrows the unknowns of a model until nothing changes.

use super::{
    admission::Admission,
    anchors::Anchor,
    history::History,
    key_state::{KeyState, Span},
    model::{Model, Origin, Step},
    paths::{self, PathSet, REFUSED},
    transition::{KeyChange, KeyPlan, Transition, plan_path},
};
use crate::base::progress::Progress;

/// The maximum number of passes in each direction. Stopping early only leaves more outcomes
/// unknown.
const MAX_ROUNDS: usize = 24;

/// No sequence of results fits both the WAL and the db.
#[derive(Clone, Copy, Debug)]
pub(super) struct Contradiction;

/// A model while it is solved.
pub(super) struct Solver<'s, 'a> {
    pub model: &'s mut Model<'a>,
    pub history: &'s History<'a>,
    /// The revision before each step, and the one after the last.
    pub revisions: Vec<Span>,
    /// For each state, the steps before and after it.
    neighbours: Vec<[Option<u32>; 2]>,
    /// The steps that must be visited again, because something that they depend on has changed.
    is_pending: Vec<bool>,
    has_changed: bool,
}

/// The buffers for visiting a step.
struct Buffers<'a> {
    /// What was known before the visit.
    known: Transition<'a>,
    /// The states that choose the current path.
    chosen: Transition<'a>,
    trial: Transition<'a>,
    /// The union of the trials that were possible.
    result: Transition<'a>,
    plans: Vec<KeyPlan<'a>>,
}

/// The cases of a step that turned out to be possible.
#[derive(Default)]
struct PossibleCases {
    paths: PathSet,
    with_revision: bool,
    without_revision: bool,
}

impl<'s, 'a> Solver<'s, 'a> {
    pub fn new(model: &'s mut Model<'a>, history: &'s History<'a>) -> Self {
        let mut neighbours = vec![[None; 2]; model.states.len()];
        for (step, number) in model.steps.iter().zip(0..=u32::MAX) {
            for touch in model.touches_of(step) {
                neighbours[touch.after][0] = Some(number);
                neighbours[touch.before][1] = Some(number);
            }
        }
        let steps = model.steps.len();
        Self {
            model,
            history,
            revisions: vec![Span::at_least(1); steps + 1],
            neighbours,
            is_pending: vec![true; steps],
            has_changed: true,
        }
    }

    /// Repeats all rules until none of them changes anything, or the work is interrupted.
    pub fn propagate(
        &mut self,
        admission: &mut Admission,
        anchors: &mut Vec<Anchor<'_>>,
        progress: &dyn Progress,
    ) -> Result<(), Contradiction> {
        let empty = Transition::empty;
        let (known, chosen, trial, result) = (empty(), empty(), empty(), empty());
        let mut buffers = Buffers { known, chosen, trial, result, plans: Vec::new() };

        for _ in 0..MAX_ROUNDS {
            if !std::mem::take(&mut self.has_changed) || progress.go_on().is_err() {
                break;
            }
            admission.apply(self)?;
            self.propagate_revisions()?;
            self.apply_anchors(anchors)?;
            self.propagate_revisions()?;
            self.limit_first_states()?;
            for step_index in (0..self.model.steps.len()).rev() {
                self.visit(step_index, &mut buffers)?;
            }
            self.limit_first_states()?;
            for step_index in 0..self.model.steps.len() {
                self.visit(step_index, &mut buffers)?;
            }
        }
        Ok(())
    }

    /// Limits the revision before a step. If that narrows it, the steps on both sides become
    /// pending.
    pub fn narrow_revision(&mut self, step_index: usize, limit: Span) -> Result<(), Contradiction> {
        let narrowed = self.revisions[step_index].intersect(limit).ok_or(Contradiction)?;
        if narrowed != self.revisions[step_index] {
            self.revisions[step_index] = narrowed;
            self.mark_pending(step_index);
            self.mark_pending(step_index.wrapping_sub(1));
        }
        Ok(())
    }

    /// Limits one of the model's states. If that narrows it, the steps on both sides become
    /// pending.
    pub fn narrow_state(
        &mut self,
        state_index: usize,
        limit: &KeyState<'a>,
    ) -> Result<(), Contradiction> {
        let narrowed = self.model.states[state_index].intersect(limit).ok_or(Contradiction)?;
        if self.model.states[state_index].is_wider_than(&narrowed) {
            self.model.states[state_index] = narrowed;
            for step in self.neighbours[state_index].into_iter().flatten() {
                self.mark_pending(step as usize);
            }
        }
        Ok(())
    }

    /// Excludes all paths of a step that are not in `paths`.
    pub fn restrict_paths(
        &mut self,
        step_index: usize,
        paths: PathSet,
    ) -> Result<(), Contradiction> {
        let possible = &mut self.model.steps[step_index].possible;
        if *possible & paths == 0 {
            return Err(Contradiction);
        }
        if *possible & !paths != 0 {
            *possible &= paths;
            if !self.model.may_write(&self.model.steps[step_index]) {
                self.model.steps[step_index].creates_revision = Some(false);
            }
            self.mark_pending(step_index);
        }
        Ok(())
    }

    /// Schedules another visit of a step. An index outside the model only causes another round.
    pub fn mark_pending(&mut self, step_index: usize) {
        self.has_changed = true;
        if let Some(is_pending) = self.is_pending.get_mut(step_index) {
            *is_pending = true;
        }
    }

    /// Passes the bounds of the revisions on to their neighbours, backwards and then forwards.
    /// Visiting the steps does that too, but costs much more.
    pub fn propagate_revisions(&mut self) -> Result<(), Contradiction> {
        let created = |step: &Step| match step.creates_revision {
            Some(creates) => Span::exactly(i64::from(creates)),
            None => Span { low: 0, high: 1 },
        };
        for step_index in (0..self.model.steps.len()).rev() {
            let (after, created) =
                (self.revisions[step_index + 1], created(&self.model.steps[step_index]));
            self.narrow_revision(
                step_index,
                after.plus(-created.high).union(after.plus(-created.low)),
            )?;
        }
        for step_index in 0..self.model.steps.len() {
            let (before, created) =
                (self.revisions[step_index], created(&self.model.steps[step_index]));
            self.narrow_revision(
                step_index + 1,
                before.plus(created.low).union(before.plus(created.high)),
            )?;
        }
        Ok(())
    }

    /// Limits the first state of each key: before its first step, a key was last written before the
    /// run.
    fn limit_first_states(&mut self) -> Result<(), Contradiction> {
        let old = KeyState::ANY.written_up_to(self.revisions[0].high).ok_or(Contradiction)?;
        for state in 0..self.neighbours.len() {
            if self.neighbours[state][0].is_none() {
                self.narrow_state(state, &old)?;
            }
        }
        Ok(())
    }

    /// Narrows the revisions and key states around a step to those that one of its cases allows.
    fn visit(&mut self, step_index: usize, buffers: &mut Buffers<'a>) -> Result<(), Contradiction> {
        let origin = self.model.steps[step_index].origin;
        // An expiry is always visited. Its result depends on the revision before the run, and a
        // change of that revision does not make it pending.
        if !self.is_pending[step_index] && matches!(origin, Origin::Entry(_)) {
            return Ok(());
        }

        match origin {
            Origin::Entry(_) => self.try_paths(step_index, buffers)?,
            Origin::OldLease { may_be_kept } => {
                self.try_expiry(step_index, may_be_kept, &mut buffers.result)?
            }
        }

        let result = &buffers.result;
        let revisions = (self.revisions[step_index], self.revisions[step_index + 1]);
        self.narrow_revision(step_index, result.before)?;
        self.narrow_revision(step_index + 1, result.after)?;
        for (touch, key) in self.model.steps[step_index].touches.range().zip(&result.keys) {
            let touch = self.model.touches[touch];
            self.narrow_state(touch.before, &key.before)?;
            self.narrow_state(touch.after, &key.after)?;
        }
        // With new revisions, the db may have more to say about the keys.
        self.is_pending[step_index] =
            revisions != (result.before, result.after) && !result.keys.is_empty();
        Ok(())
    }

    /// Leaves the possible cases of an [`Origin::OldLease`] step in `result`: its key has either
    /// expired or not changed.
    fn try_expiry(
        &self,
        step_index: usize,
        may_be_kept: bool,
        result: &mut Transition<'a>,
    ) -> Result<(), Contradiction> {
        // The entry that revokes the lease has already counted the revision.
        let revision = self.revisions[step_index]
            .intersect(self.revisions[step_index + 1])
            .ok_or(Contradiction)?;
        (result.before, result.after) = (revision, revision);
        result.keys.clear();
        let max_mod_revision = if may_be_kept { i64::MAX } else { self.revisions[0].high };
        for touch in self.model.touches_of(&self.model.steps[step_index]) {
            let (before, after) = (self.model.states[touch.before], self.model.states[touch.after]);
            let key = KeyChange { before, after }.possibly_expired(max_mod_revision);
            result.keys.push(key.ok_or(Contradiction)?);
        }
        Ok(())
    }

    /// Tries each remaining path of a step, and excludes the impossible ones. Leaves the union of
    /// all possible cases in `buffers.result`.
    fn try_paths(
        &mut self,
        step_index: usize,
        buffers: &mut Buffers<'a>,
    ) -> Result<(), Contradiction> {
        self.load_known(step_index, &mut buffers.known).ok_or(Contradiction)?;
        let Buffers { known, chosen, trial, result, plans } = buffers;
        let step = &self.model.steps[step_index];
        let (tests, actions) = (&self.model.tests[step.tests.range()], self.model.actions_of(step));
        let may_be_refused = step.possible & REFUSED != 0;
        let mut possible = PossibleCases::default();

        if may_be_refused && !step.is_admitted {
            trial.copy_from(known);
            if trial.without_revision(&[]).is_some() {
                possible.add(REFUSED, false, trial, result);
            }
        }

        // An admitted request is only refused because of an operation on the path that its
        // comparisons choose.
        let refusable = if may_be_refused && step.is_admitted { step.refusable } else { 0 };
        for path in paths::each((step.possible | refusable) & !REFUSED) {
            chosen.copy_from(known);
            if chosen.choose(tests, path).is_none() {
                continue;
            }
            if refusable & path != 0 {
                trial.copy_from(chosen);
                if trial.without_revision(&[]).is_some() {
                    possible.add(REFUSED, false, trial, result);
                }
            }
            if step.possible & path == 0 {
                continue;
            }

            let has_put = plan_path(actions, path, known.keys.len(), plans);
            if !has_put {
                trial.copy_from(chosen);
                if trial.without_revision(plans).is_some() {
                    possible.add(path, false, trial, result);
                }
            }
            if chosen.with_revision(plans, step.deletes_unnamed & path != 0).is_some() {
                possible.add(path, true, chosen, result);
            }
        }

        self.restrict_paths(step_index, possible.paths)?;
        if possible.with_revision != possible.without_revision {
            self.model.steps[step_index].creates_revision = Some(possible.with_revision);
        }
        Ok(())
    }

    /// Fills `known` with what the model and the db say around a step. Returns `None` if they
    /// contradict each other.
    fn load_known(&self, step_index: usize, known: &mut Transition<'a>) -> Option<()> {
        (known.before, known.after) = (self.revisions[step_index], self.revisions[step_index + 1]);
        known.keys.clear();
        for touch in self.model.touches_of(&self.model.steps[step_index]) {
            let state = |position: usize, revisions: Span| {
                let state = self.model.states[position].written_up_to(revisions.high)?;
                match self.history.state_at(touch.key, revisions) {
                    Some(stored) => state.intersect(&stored),
                    None => Some(state),
                }
            };
            let (before, after) =
                (state(touch.before, known.before)?, state(touch.after, known.after)?);
            known.keys.push(KeyChange { before, after });
        }
        Some(())
    }
}

impl PossibleCases {
    /// Notes a possible `case` of `path`, and adds it to `union`.
    fn add<'a>(
        &mut self,
        path: PathSet,
        creates_revision: bool,
        case: &Transition<'a>,
        union: &mut Transition<'a>,
    ) {
        if self.paths == 0 {
            union.copy_from(case);
        } else {
            union.add(case);
        }
        self.paths |= path;
        self.with_revision |= creates_revision;
        self.without_revision |= !creates_revision;
    }
}
