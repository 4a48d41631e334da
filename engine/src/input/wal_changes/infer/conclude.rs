//! Reads the results of requests from a solved model.

use hashbrown::HashSet;

use super::{
    history::Tombstone,
    model::{Origin, Step, Touch},
    paths::{PathSet, Paths, REFUSED},
    solve::Solver,
};
use crate::{
    base::parallel,
    input::replay::kv::Interval,
    input::wal_changes::{
        BATCH, Branch, EffectOnKeys, Outcome, RemovedKey, WriteKind,
        committed::Entries,
        parse::{Operation, ParsedRequest},
        proofs::{Proofs, RequestProof, WriteDetails, WriteProof},
    },
};

/// Adds the results of all entries to `proofs`, except those whose raft index `is_undecided`
/// accepts.
pub(super) fn conclude<'a>(
    solver: &Solver<'_, 'a>,
    entries: &Entries<'a>,
    is_undecided: impl Fn(u64) -> bool + Sync,
    proofs: &mut Proofs<'a>,
) {
    let steps = &solver.model.steps;
    let read = |step_index: usize| {
        let Origin::Entry(position) = steps[step_index].origin else { return None };
        if is_undecided(entries.index(position)) {
            return None;
        }
        Some((
            position,
            read_step(solver, step_index, &ParsedRequest::of(&entries.all[position].entry)),
        ))
    };
    for first in (0..steps.len()).step_by(BATCH) {
        let batch = parallel::map_numbers(first..steps.len().min(first + BATCH), read);
        for (position, (request, writes)) in batch.into_iter().flatten() {
            proofs.add(position, request, writes);
        }
    }
}

/// Reads the results of one step, whose request is `parsed`. An outcome is proven if all remaining
/// paths agree on it.
fn read_step<'a>(
    solver: &Solver<'_, 'a>,
    step_index: usize,
    parsed: &ParsedRequest<'a>,
) -> (RequestProof, Vec<WriteProof<'a>>) {
    let (step, paths) = (&solver.model.steps[step_index], Paths::of(parsed));
    let is_within = |set: PathSet| step.possible & !set == 0;
    let mut branches = [Branch::Success, Branch::Failure].into_iter();
    let branch = branches.find(|branch| is_within(paths.branch(0, *branch)));
    let outcome = match branch {
        Some(Branch::Failure) => Outcome::ComparisonFailed,
        Some(Branch::Success) => Outcome::Applied,
        None if is_within(REFUSED) => Outcome::Refused,
        None if is_within(paths.all) && parsed.txns.is_empty() => Outcome::Applied,
        None => Outcome::Unknown,
    };

    let creates_revision = step.creates_revision == Some(true);
    let revision = if creates_revision { solver.revisions[step_index + 1].exact() } else { None };
    let writes = WriteReader::new(solver, step, revision).read(parsed, &paths);
    (RequestProof { outcome, branch, revision }, writes)
}

/// Reads the results of the writes of one step, in their order.
struct WriteReader<'r, 'a> {
    solver: &'r Solver<'r, 'a>,
    step: &'r Step,
    revision: Option<i64>,
    /// For each touch, the number of actions that may have run.
    action_counts: Vec<usize>,
    /// The next sub revision, as long as the number of records of all earlier writes is known.
    next_sub: Option<u32>,
    /// The keys whose tombstones earlier writes account for.
    removed: HashSet<&'a [u8]>,
}

impl<'r, 'a> WriteReader<'r, 'a> {
    fn new(solver: &'r Solver<'r, 'a>, step: &'r Step, revision: Option<i64>) -> Self {
        let mut action_counts = vec![0; step.touches.range().len()];
        for action in solver.model.actions_of(step) {
            action_counts[action.touch] += usize::from(action.paths & step.possible != 0);
        }
        Self { solver, step, revision, action_counts, next_sub: Some(0), removed: HashSet::new() }
    }

    /// Returns a proof for each operation of the request.
    fn read(mut self, parsed: &ParsedRequest<'a>, paths: &Paths) -> Vec<WriteProof<'a>> {
        let step = self.step;
        // This gives `None` if the remaining paths do not decide it.
        let has_run = |operation: &Operation<'_>| {
            let through = paths.through(operation.place);
            if step.possible & through == 0 || step.creates_revision == Some(false) {
                return Some(false);
            }
            (step.possible & !through == 0 && paths.is_certain(operation.place)).then_some(true)
        };
        let possible_writes =
            parsed.operations.iter().filter(|it| has_run(it) != Some(false)).count();

        // A tombstone can only be assigned to a deletion if no other one may have made it instead.
        let is_path_known = parsed.operations.iter().all(|it| has_run(it).is_some());
        let tombstones = match self.revision {
            Some(revision) if is_path_known => Some(self.solver.history.tombstones_at(revision)),
            _ => None,
        };
        // If the request also puts a deleted key, the tombstone may belong to a deletion after that
        // put.
        let tombstones = tombstones.filter(|tombstones| {
            let deleted: HashSet<&[u8]> = tombstones.iter().map(|it| it.key).collect();
            let mut puts = parsed.operations.iter().filter(|it| it.kind == WriteKind::Put);
            !puts.any(|put| deleted.contains(put.key) && has_run(put) == Some(true))
        });

        // If the step created a revision and only one write can have run, that write changed a key.
        let is_only_cause = possible_writes == 1 && step.creates_revision == Some(true);
        let proof = |operation: &Operation<'a>| match (has_run(operation), operation.kind) {
            (Some(false), _) => WriteProof::of(EffectOnKeys::Unchanged),
            (None, _) => {
                self.next_sub = None;
                WriteProof::of(if is_only_cause {
                    EffectOnKeys::Changed
                } else {
                    EffectOnKeys::Unknown
                })
            }
            (Some(true), WriteKind::Put) => self.prove_put(operation),
            (Some(true), _) => self.prove_delete(operation, tombstones, is_only_cause),
        };
        parsed.operations.iter().map(proof).collect()
    }

    /// The touch of `key`, if only one action of the step can have changed it.
    fn only_touch(&self, key: &[u8]) -> Option<Touch> {
        let model = &self.solver.model;
        let (touches, key) = (model.touches_of(self.step), model.key_ids.get(key)?);
        let index = touches.binary_search_by_key(key, |touch| touch.key).ok()?;
        (self.action_counts[index] == 1).then_some(touches[index])
    }

    /// Reserves the next `count` sub revisions, and returns the first if it is known.
    fn take_subs(&mut self, count: usize) -> Option<u32> {
        let first = self.next_sub;
        self.next_sub = first.and_then(|first| first.checked_add(count.try_into().ok()?));
        first
    }

    /// Returns the proof of a put that has run, with those fields of the key that are known
    /// exactly.
    fn prove_put(&mut self, put: &Operation<'a>) -> WriteProof<'a> {
        let mut proof =
            WriteProof { sub: self.take_subs(1), ..WriteProof::of(EffectOnKeys::Changed) };
        let touch = self.only_touch(put.key);
        if let Some(fields) = touch.and_then(|touch| self.solver.model.states[touch.after].fields) {
            proof.version = fields.version.exact().unwrap_or_default();
            proof.create_revision = fields.create_revision.exact().unwrap_or_default();
            if put.keeps_value_or_lease() {
                let details = WriteDetails {
                    value: fields.value,
                    lease: fields.lease,
                    ..WriteDetails::default()
                };
                proof.details = Some(Box::new(details));
            }
        }
        proof
    }

    /// Returns the proof of a deletion or a revocation that has run. The removed keys come from
    /// `tombstones`, the db's tombstones of this revision, and from the model's states if the db
    /// may lack some.
    fn prove_delete(
        &mut self,
        operation: &Operation<'a>,
        tombstones: Option<&[Tombstone<'a>]>,
        is_only_cause: bool,
    ) -> WriteProof<'a> {
        let keys = match operation.kind {
            WriteKind::RevokeLease => Interval::ALL,
            _ => Interval::new(operation.key, operation.range_end),
        };
        let mut removed = Vec::new();
        for tombstone in tombstones.unwrap_or_default() {
            if keys.contains(tombstone.key) && self.removed.insert(tombstone.key) {
                removed.push(RemovedKey { key: tombstone.key, sub: Some(tombstone.sub) });
            }
        }
        let is_in_db = tombstones.is_some()
            && self.revision.is_some_and(|revision| self.solver.history.has_all_of(revision));
        let is_complete = is_in_db || self.add_removed_by_states(operation, keys, &mut removed);
        removed.sort_unstable_by_key(|removed| removed.key);

        let effect = match removed.is_empty() {
            false => EffectOnKeys::Changed,
            true if is_only_cause => EffectOnKeys::Changed,
            true if is_complete => EffectOnKeys::Unchanged,
            true => EffectOnKeys::Unknown,
        };
        let mut proof = WriteProof::of(effect);
        if operation.kind == WriteKind::Delete {
            match effect {
                EffectOnKeys::Changed => {
                    let stored_sub = removed.first().and_then(|it| u32::try_from(it.sub?).ok());
                    proof.sub = self.take_subs(1).or(stored_sub);
                }
                EffectOnKeys::Unchanged => {}
                EffectOnKeys::Unknown => self.next_sub = None,
            }
            return proof;
        }

        if !is_complete {
            self.next_sub = None;
        }
        if let Some(first) = self.take_subs(removed.len()) {
            for (removed, sub) in removed.iter_mut().zip(i64::from(first)..) {
                removed.sub.get_or_insert(sub);
            }
        }
        proof.details =
            Some(Box::new(WriteDetails { removed, is_complete, ..WriteDetails::default() }));
        proof
    }

    /// Adds the `keys` that existed before the step and not after it. Returns whether no other key
    /// can have been removed.
    fn add_removed_by_states(
        &mut self,
        operation: &Operation<'a>,
        keys: Interval<'_>,
        removed: &mut Vec<RemovedKey<'a>>,
    ) -> bool {
        let model = &*self.solver.model;
        let touches: Vec<Option<Touch>> = match operation.kind {
            WriteKind::Delete => vec![self.only_touch(operation.key)],
            _ => {
                let counted = model.touches_of(self.step).iter().zip(&self.action_counts);
                let within = counted.filter(|(touch, _)| keys.contains(model.keys[touch.key]));
                within.map(|(touch, count)| (*count == 1).then_some(*touch)).collect()
            }
        };
        let mut is_complete = match operation.kind {
            WriteKind::DeleteRange => false,
            WriteKind::RevokeLease => self.step.deletes_unnamed == 0,
            WriteKind::Put | WriteKind::Delete => true,
        };

        for touch in touches {
            let Some(touch) = touch else {
                is_complete = false;
                continue;
            };
            let (before, after) = (&model.states[touch.before], &model.states[touch.after]);
            let key = model.keys[touch.key];
            if before.existing_fields().is_some() && after.fields.is_none() {
                if self.removed.insert(key) {
                    removed.push(RemovedKey { key, sub: None });
                }
            } else if before.fields.is_some() && after.may_be_absent {
                is_complete = false;
            }
        }
        is_complete
    }
}
