//! Decides which requests a server can have refused, and which must have failed because an equal
//! comparison came first.
//!
//! The db only has the alarms, users and leases after its last entry. They hold back to the last
//! entry that can have changed them. Before that, a put that is proven to be applied shows that no
//! alarm was active then.

use hashbrown::{HashMap, HashSet};

use super::{
    model::{Change, Model, Origin, Step},
    paths::{PathSet, REFUSED},
    permissions::prove_earlier_permissions,
    solve::{Contradiction, Solver},
};
use crate::{
    input::replay::{Line, Report, auth::Auth},
    input::wal_changes::{committed::Entries, parse::Kind, stored::StoredState},
    keyspace::schema::small,
};

/// What is known about alarms, permissions and leases during a run. These decide whether a server
/// refuses a request.
pub(super) struct Admission {
    /// For each period between two entries about alarms, whether an alarm was active.
    has_alarm: Vec<Option<bool>>,
    /// For each period between two entries that switch authentication, whether it is proven to be
    /// off.
    is_auth_off: Vec<bool>,
    /// For each step, whether its user had the permissions.
    is_permitted: Vec<Option<bool>>,
    /// Leases that are proven to exist before the run.
    initial_leases: Vec<i64>,
}

/// The periods that a step is in.
#[derive(Clone, Copy, Default)]
struct Periods {
    alarm: usize,
    auth: usize,
}

impl Periods {
    /// Enters the next period if `step` changes an alarm or switches authentication.
    fn advance(&mut self, step: &Step) {
        self.alarm += usize::from(matches!(step.kind, Kind::RaiseAlarm | Kind::DisarmAlarm));
        self.auth += usize::from(step.kind == Kind::SwitchAuth);
    }
}

impl Admission {
    /// Reads the settings from `stored`, if its last entry is within the run.
    pub fn new(model: &Model<'_>, entries: &Entries<'_>, stored: Option<&StoredState<'_>>) -> Self {
        let mut admission = Self {
            has_alarm: vec![None],
            is_auth_off: vec![false],
            is_permitted: vec![None; model.steps.len()],
            initial_leases: Vec::new(),
        };
        for step in &model.steps {
            match step.kind {
                Kind::RaiseAlarm => admission.has_alarm.push(Some(true)),
                Kind::DisarmAlarm => admission.has_alarm.push(None),
                Kind::SwitchAuth => admission.is_auth_off.push(false),
                _ => {}
            }
        }
        if let Some((stored, steps_in_db)) = stored.zip(model.steps_in_db) {
            admission.read_alarms(model, stored, steps_in_db);
            admission.read_auth(model, entries, stored, steps_in_db);
            admission.read_leases(model, stored);
        }
        admission
    }

    /// Records that no alarm was active in the last period, if the db has none.
    fn read_alarms(&mut self, model: &Model<'_>, stored: &StoredState<'_>, steps_in_db: usize) {
        // A db of etcd 3.4 can have the settings of entries after its consistent index.
        let changes_alarm = |step: &Step| matches!(step.kind, Kind::RaiseAlarm | Kind::DisarmAlarm);
        let alarms = small::alarms(&stored.store);
        if !model.steps[steps_in_db..].iter().any(changes_alarm)
            && alarms.is_ok_and(|it| it.records.is_empty() && it.findings.is_empty())
            && let Some(last) = self.has_alarm.last_mut()
        {
            last.get_or_insert(false);
        }
    }

    /// Uses the users and roles in the db to decide which steps were permitted. Does nothing if an
    /// entry after the db's last one changes the settings that are in force.
    fn read_auth(
        &mut self,
        model: &Model<'_>,
        entries: &Entries<'_>,
        stored: &StoredState<'_>,
        steps_in_db: usize,
    ) {
        let Ok(auth) = Auth::load(&stored.store) else { return };
        let changes_auth = |step: &Step| {
            step.kind == Kind::SwitchAuth || (step.kind == Kind::ChangeAuth && auth.is_enabled())
        };
        let unchanged_from = model.steps.iter().rposition(changes_auth).map_or(0, |last| last + 1);
        if unchanged_from > steps_in_db {
            return;
        }

        // Users and roles can also change while authentication is off.
        let is_change = |step: &Step| matches!(step.kind, Kind::SwitchAuth | Kind::ChangeAuth);
        let last_change = model.steps.iter().rposition(is_change);
        if let Some(last_change) = last_change.filter(|last| *last < steps_in_db) {
            let steps = &model.steps[..=last_change];
            prove_earlier_permissions(auth.clone(), steps, entries, &mut self.is_permitted);
        }

        if !auth.is_enabled() {
            self.is_auth_off.pop();
            self.is_auth_off.push(true);
            return;
        }
        for (step, is_permitted) in
            model.steps.iter().zip(&mut self.is_permitted).skip(unchanged_from)
        {
            if let (Origin::Entry(position), Kind::Keys | Kind::Revoke(_)) =
                (step.origin, step.kind)
            {
                let request = entries.all[position].request();
                *is_permitted = request.and_then(|request| auth.permits_in_every_release(&request));
            }
        }
    }

    /// Collects the leases that the db has and the run does not grant. They existed before the run.
    fn read_leases(&mut self, model: &Model<'_>, stored: &StoredState<'_>) {
        let granted = model.steps.iter().filter_map(|step| match step.kind {
            Kind::Grant(lease) => Some(lease),
            _ => None,
        });
        let granted: HashSet<i64> = granted.collect();
        let leases = small::leases(&stored.store).map(|listed| listed.records).unwrap_or_default();
        self.initial_leases
            .extend(leases.iter().map(|it| it.id).filter(|id| !granted.contains(id)));
    }

    /// Excludes the refusals that cannot have happened, and everything else where a refusal is
    /// certain.
    pub fn apply(&mut self, solver: &mut Solver<'_, '_>) -> Result<(), Contradiction> {
        self.learn_from_applied_puts(solver.model);
        let mut leases = Leases(self.initial_leases.iter().map(|lease| (*lease, true)).collect());
        let (mut periods, mut compactions) = (Periods::default(), Compactions::default());
        for step_index in 0..solver.model.steps.len() {
            let step = &solver.model.steps[step_index];
            periods.advance(step);
            let has_alarm = self.has_alarm[periods.alarm];
            let is_permitted = if self.is_auth_off[periods.auth] {
                Some(true)
            } else {
                self.is_permitted[step_index]
            };
            let is_admitted = match (step.kind, has_alarm) {
                (Kind::NeverRefused | Kind::RaiseAlarm | Kind::DisarmAlarm, _) => Some(true),
                (Kind::Keys, Some(true)) if step.has_direct_put => Some(false),
                (Kind::Grant(_), Some(true)) => Some(false),
                // Up to 3.5, an alarm can switch the checks of permissions off.
                (Kind::Keys | Kind::Revoke(_), Some(false)) => is_permitted,
                (Kind::Grant(_), Some(false)) => Some(true),
                (Kind::Compaction(revision), _) => {
                    compactions.is_accepted(solver, step_index, revision, has_alarm == Some(false))
                }
                _ => None,
            };

            let (refusable, impossible) = leases.paths_lacking_lease(solver.model, step);
            let refusable = step.refusable & (step.always_refusable | refusable);
            let mut allowed = !impossible;
            match is_admitted {
                Some(false) => allowed = REFUSED,
                Some(true) if refusable == 0 && step.possible != REFUSED => allowed &= !REFUSED,
                Some(true) if !step.is_admitted || step.refusable != refusable => {
                    let step = &mut solver.model.steps[step_index];
                    (step.is_admitted, step.refusable) = (step.refusable != 0, refusable);
                    if refusable != 0 {
                        solver.mark_pending(step_index);
                    }
                }
                _ => {}
            }
            solver.restrict_paths(step_index, allowed)?;
            leases.advance(
                solver.model,
                &solver.model.steps[step_index],
                is_admitted == Some(true),
            );
        }
        exclude_repeated_comparisons(solver)
    }

    /// A put that was not refused shows that no alarm was active in its period. If it was
    /// anonymous, it also shows that authentication was off.
    fn learn_from_applied_puts(&mut self, model: &Model<'_>) {
        let mut periods = Periods::default();
        for step in &model.steps {
            periods.advance(step);
            if step.has_direct_put && step.possible & REFUSED == 0 {
                self.has_alarm[periods.alarm].get_or_insert(false);
                self.is_auth_off[periods.auth] |= step.is_anonymous;
            }
        }
    }
}

/// Takes over from `report` which entries were refused when the WAL was applied to the db in
/// memory.
pub(super) fn apply_replay_refusals(
    solver: &mut Solver<'_, '_>,
    entries: &Entries<'_>,
    report: &Report,
) -> Result<(), Contradiction> {
    let has_all_refusals = report.refusals.len() as u64 == report.refused;
    for step_index in 0..solver.model.steps.len() {
        let step = &solver.model.steps[step_index];
        let Origin::Entry(position) = step.origin else { continue };
        let index = entries.index(position);
        // etcd 3.4 applies requests without a revision again that its db already contains, and then
        // refuses them.
        let is_reliable =
            step.kind == Kind::Keys || (report.line > Line::V3_4 && step.kind != Kind::V2);
        if index <= report.consistent_index || index > report.applied_to() || !is_reliable {
            continue;
        }
        if report.refusals.binary_search_by_key(&index, |(index, _)| *index).is_ok() {
            solver.restrict_paths(step_index, REFUSED)?;
        } else if has_all_refusals {
            solver.restrict_paths(step_index, !REFUSED)?;
        }
    }
    Ok(())
}

/// Whether each lease exists, as far as that is proven.
struct Leases(HashMap<i64, bool>);

impl Leases {
    /// The paths of `step` that need a lease which may be missing, and those that need one which is
    /// missing.
    fn paths_lacking_lease(&self, model: &Model<'_>, step: &Step) -> (PathSet, PathSet) {
        let (mut refusable, mut impossible) = (0, 0);
        let mut require_lease = |lease: i64, paths: PathSet, is_certain: bool| {
            let exists = self.0.get(&lease).copied();
            if exists != Some(true) {
                refusable |= paths;
            }
            if exists == Some(false) && is_certain {
                impossible |= paths;
            }
        };
        if let Kind::Revoke(lease) = step.kind {
            require_lease(lease, !REFUSED, true);
        }
        for action in model.actions_of(step) {
            match action.change {
                Change::Put { lease: Some(lease), .. } if lease != 0 => {
                    require_lease(lease, action.paths, action.is_certain);
                }
                _ => {}
            }
        }
        (refusable, impossible)
    }

    /// Updates the leases with what `step` proves: a grant or a revocation changes a lease, and an
    /// applied put shows that its lease exists.
    fn advance(&mut self, model: &Model<'_>, step: &Step, is_admitted: bool) {
        let (lease, exists) = match step.kind {
            Kind::Grant(lease) => (lease, true),
            Kind::Revoke(lease) => (lease, false),
            _ => {
                for (_, put) in model.possible_puts(step) {
                    if let Change::Put { lease: Some(lease), .. } = put.change
                        && lease != 0
                        && put.is_certain
                        && step.possible & !put.paths == 0
                    {
                        self.0.insert(lease, true);
                    }
                }
                return;
            }
        };
        if step.possible == REFUSED {
            return;
        }
        // An admitted request is only refused if the lease is already as the request wants it.
        if is_admitted || step.possible & REFUSED == 0 {
            self.0.insert(lease, exists);
        } else if self.0.get(&lease) != Some(&exists) {
            self.0.remove(&lease);
        }
    }
}

/// The revisions of the compactions so far.
#[derive(Default)]
struct Compactions {
    highest_applied: i64,
    highest_possible: i64,
}

impl Compactions {
    /// Whether the server accepted the compaction to `revision` in this step, or `None` if that is
    /// not proven. It refuses a future revision, and one that is already compacted.
    fn is_accepted(
        &mut self,
        solver: &Solver<'_, '_>,
        step_index: usize,
        revision: i64,
        has_no_alarm: bool,
    ) -> Option<bool> {
        let current = solver.revisions[step_index];
        if revision > current.high || (revision > 0 && revision <= self.highest_applied) {
            return Some(false);
        }
        let is_uncompacted = revision > self.highest_possible.max(solver.revisions[0].high);
        self.highest_possible = self.highest_possible.max(revision);
        if !(has_no_alarm && is_uncompacted && revision <= current.low) {
            return None;
        }
        self.highest_applied = revision;
        Some(true)
    }
}

/// Excludes the success of a transaction that compares with a `mod_revision` which an earlier one
/// has used up.
///
/// After a transaction that needs revision `r` of its key and writes it, the key does not have `r`,
/// whatever the result was. Only a put that needs a lower revision, or none, can give it `r` later.
/// So a second comparison with `r` fails.
fn exclude_repeated_comparisons(solver: &mut Solver<'_, '_>) -> Result<(), Contradiction> {
    // For each key, the ascending revisions that it cannot have.
    let mut excluded: Vec<Vec<i64>> = vec![Vec::new(); solver.model.keys.len()];
    for step_index in 0..solver.model.steps.len() {
        let (model, step) = (&*solver.model, &solver.model.steps[step_index]);
        let Some((key, revision)) = model.guard(step).filter(|(_, revision)| *revision > 0) else {
            model.possible_puts(step).for_each(|(key, _)| excluded[key].clear());
            continue;
        };

        let success = model.actions_of(step).iter().fold(0, |paths, action| paths | action.paths);
        match excluded[key].binary_search(&revision) {
            Ok(_) => solver.restrict_paths(step_index, !success)?,
            Err(_) if step.possible & success == 0 => {}
            Err(lower) => {
                excluded[key].truncate(lower);
                if step.possible & REFUSED == 0 {
                    excluded[key].push(revision);
                }
            }
        }
    }
    Ok(())
}
