//! Narrows the unknowns of a model until nothing changes.

use super::{
    admission::Admission,
    anchors::Anchor,
    history::History,
    key_state::{KeyState, Span},
    model::{Model, Origin, Step},
    paths::{self, PathSet, REFUSED},
    transition::{KeyChange, Plan, Transition, plan},
};
use crate::base::progress::Progress;

/// The maximum number of passes in each direction. Stopping early only leaves more outcomes unknown.
const ROUNDS: usize = 24;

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
    plans: Vec<Plan<'a>>,
}

/// The cases of a step that turned out to be possible.
#[derive(Default)]
struct Possible {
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
    pub fn settle(
        &mut self,
        admission: &mut Admission,
        anchors: &mut Vec<Anchor<'_>>,
        progress: &dyn Progress,
    ) -> Result<(), Contradiction> {
        let empty = Transition::empty;
        let (known, chosen, trial, result) = (empty(), empty(), empty(), empty());
        let mut buffers = Buffers { known, chosen, trial, result, plans: Vec::new() };
        for _ in 0..ROUNDS {
            if !std::mem::take(&mut self.has_changed) || progress.go_on().is_err() {
                break;
            }
            admission.apply(self)?;
            self.count_revisions()?;
            self.apply_anchors(anchors)?;
            self.count_revisions()?;
            self.limit_first_states()?;
            for at in (0..self.model.steps.len()).rev() {
                self.visit(at, &mut buffers)?;
            }
            self.limit_first_states()?;
            for at in 0..self.model.steps.len() {
                self.visit(at, &mut buffers)?;
            }
        }
        Ok(())
    }

    /// Limits the revision before the step `at`.
    pub fn narrow_revision(&mut self, at: usize, limit: Span) -> Result<(), Contradiction> {
        let narrowed = self.revisions[at].intersect(limit).ok_or(Contradiction)?;
        if narrowed != self.revisions[at] {
            self.revisions[at] = narrowed;
            self.visit_again(at);
            self.visit_again(at.wrapping_sub(1));
        }
        Ok(())
    }

    /// Limits one of the model's states.
    pub fn narrow_state(&mut self, at: usize, limit: &KeyState<'a>) -> Result<(), Contradiction> {
        let narrowed = self.model.states[at].intersect(limit).ok_or(Contradiction)?;
        if self.model.states[at].is_wider_than(&narrowed) {
            self.model.states[at] = narrowed;
            for step in self.neighbours[at].into_iter().flatten() {
                self.visit_again(step as usize);
            }
        }
        Ok(())
    }

    /// Excludes all other paths of the step `at`.
    pub fn restrict(&mut self, at: usize, paths: PathSet) -> Result<(), Contradiction> {
        let possible = &mut self.model.steps[at].possible;
        if *possible & paths == 0 {
            return Err(Contradiction);
        }
        if *possible & !paths != 0 {
            *possible &= paths;
            if !self.model.may_write(&self.model.steps[at]) {
                self.model.steps[at].creates_revision = Some(false);
            }
            self.visit_again(at);
        }
        Ok(())
    }

    pub fn visit_again(&mut self, at: usize) {
        self.has_changed = true;
        if let Some(is_pending) = self.is_pending.get_mut(at) {
            *is_pending = true;
        }
    }

    /// Passes the known revisions on to their neighbours. Visiting the steps does that too, but costs much more.
    pub fn count_revisions(&mut self) -> Result<(), Contradiction> {
        let created = |step: &Step| match step.creates_revision {
            Some(creates) => Span::exactly(i64::from(creates)),
            None => Span { low: 0, high: 1 },
        };
        for at in (0..self.model.steps.len()).rev() {
            let (after, created) = (self.revisions[at + 1], created(&self.model.steps[at]));
            self.narrow_revision(at, after.plus(-created.high).union(after.plus(-created.low)))?;
        }
        for at in 0..self.model.steps.len() {
            let (before, created) = (self.revisions[at], created(&self.model.steps[at]));
            self.narrow_revision(
                at + 1,
                before.plus(created.low).union(before.plus(created.high)),
            )?;
        }
        Ok(())
    }

    /// Before its first step, a key was last written before the run.
    fn limit_first_states(&mut self) -> Result<(), Contradiction> {
        let old = KeyState::ANY.written_by(self.revisions[0].high).ok_or(Contradiction)?;
        for state in 0..self.neighbours.len() {
            if self.neighbours[state][0].is_none() {
                self.narrow_state(state, &old)?;
            }
        }
        Ok(())
    }

    fn visit(&mut self, at: usize, buffers: &mut Buffers<'a>) -> Result<(), Contradiction> {
        let origin = self.model.steps[at].origin;
        // The result of the other steps depends on the revision before the run, which is none of their neighbours.
        if !self.is_pending[at] && matches!(origin, Origin::Entry(_)) {
            return Ok(());
        }
        match origin {
            Origin::Entry(_) => self.try_paths(at, buffers)?,
            Origin::OldLease { may_be_kept } => {
                self.try_expiry(at, may_be_kept, &mut buffers.result)?
            }
        }
        let result = &buffers.result;
        let revisions = (self.revisions[at], self.revisions[at + 1]);
        self.narrow_revision(at, result.before)?;
        self.narrow_revision(at + 1, result.after)?;
        for (touch, key) in self.model.steps[at].touches.range().zip(&result.keys) {
            let touch = self.model.touches[touch];
            self.narrow_state(touch.before, &key.before)?;
            self.narrow_state(touch.after, &key.after)?;
        }
        // With new revisions, the db may have more to say about the keys.
        self.is_pending[at] = revisions != (result.before, result.after) && !result.keys.is_empty();
        Ok(())
    }

    fn try_expiry(
        &self,
        at: usize,
        may_be_kept: bool,
        result: &mut Transition<'a>,
    ) -> Result<(), Contradiction> {
        // The entry that revokes the lease has already counted the revision.
        let revision = self.revisions[at].intersect(self.revisions[at + 1]).ok_or(Contradiction)?;
        (result.before, result.after) = (revision, revision);
        result.keys.clear();
        let written_by = if may_be_kept { i64::MAX } else { self.revisions[0].high };
        for touch in self.model.touches_of(&self.model.steps[at]) {
            let (before, after) = (self.model.states[touch.before], self.model.states[touch.after]);
            let key = KeyChange { before, after }.maybe_expired(written_by);
            result.keys.push(key.ok_or(Contradiction)?);
        }
        Ok(())
    }

    /// Leaves the union of all possible cases of the step `at` in `buffers.result`.
    fn try_paths(&mut self, at: usize, buffers: &mut Buffers<'a>) -> Result<(), Contradiction> {
        self.load(at, &mut buffers.known).ok_or(Contradiction)?;
        let Buffers { known, chosen, trial, result, plans } = buffers;
        let step = &self.model.steps[at];
        let (tests, actions) = (&self.model.tests[step.tests.range()], self.model.actions_of(step));
        let may_be_refused = step.possible & REFUSED != 0;
        let mut possible = Possible::default();
        if may_be_refused && !step.is_admitted {
            trial.copy_from(known);
            if trial.without_revision(&[]).is_some() {
                possible.add(REFUSED, false, trial, result);
            }
        }
        // An admitted request is only refused because of an operation on the path that its comparisons choose.
        let risky = if may_be_refused && step.is_admitted { step.risky } else { 0 };
        for path in paths::each((step.possible | risky) & !REFUSED) {
            chosen.copy_from(known);
            if chosen.choose(tests, path).is_none() {
                continue;
            }
            if risky & path != 0 {
                trial.copy_from(chosen);
                if trial.without_revision(&[]).is_some() {
                    possible.add(REFUSED, false, trial, result);
                }
            }
            if step.possible & path == 0 {
                continue;
            }
            let has_put = plan(actions, path, known.keys.len(), plans);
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
        self.restrict(at, possible.paths)?;
        if possible.with_revision != possible.without_revision {
            self.model.steps[at].creates_revision = Some(possible.with_revision);
        }
        Ok(())
    }

    /// Collects what is known around the step `at`, also from the db.
    fn load(&self, at: usize, known: &mut Transition<'a>) -> Option<()> {
        (known.before, known.after) = (self.revisions[at], self.revisions[at + 1]);
        known.keys.clear();
        for touch in self.model.touches_of(&self.model.steps[at]) {
            let state = |position: usize, revisions: Span| {
                let state = self.model.states[position].written_by(revisions.high)?;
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

impl Possible {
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
