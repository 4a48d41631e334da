//! Finds Kubernetes clients that set one field of an object back and forth.

use hashbrown::HashMap;

use super::{
    super::{
        EventKind, Keys,
        candidate::{Candidate, add_name},
        groups::{Effect, Groups, Observed},
        history::History,
    },
    KeyDetector,
};
use crate::kubernetes::kube::{
    Object,
    changes::{Earlier, FieldChange, Shown, compare, writer},
};

const MIN_REVERSALS: u64 = 6;
/// Decoding is slow, so an object is only examined from this update on.
const FIRST_EXAMINED: u64 = 3;
/// After this many updates without a reversal, only a few of each [`PERIOD`] updates are examined.
const PATIENCE: u64 = 8;
const PERIOD: u64 = 32;
/// Once a conflict has this many reversals, its further updates are sampled too.
const ENOUGH_REVERSALS: u64 = 64;
const MAX_CONFLICTS: usize = 200;

/// The updates of one object.
#[derive(Default)]
struct Updates {
    count: u64,
    since_reversal: u64,
    /// The last examined update that changed a field.
    last: Option<Box<Update>>,
    /// The place of its conflict in [`Conflicts::all`].
    conflict: Option<usize>,
}

struct Update {
    request: u64,
    manager: String,
    fields: Vec<FieldChange>,
}

struct Conflict {
    keys: Keys,
    field: String,
    managers: Vec<String>,
    reversals: u64,
    first: u64,
    last: u64,
}

#[derive(Default)]
pub(super) struct Conflicts<'a> {
    objects: HashMap<&'a [u8], Updates>,
    all: Vec<Conflict>,
}

impl<'a> KeyDetector<'a> for Conflicts<'a> {
    fn add(&mut self, _: &History<'a>, observed: &Observed<'_, 'a>) {
        let change = observed.change;
        if change.object.is_none() || change.is_background() || change.is_baseline {
            return;
        }
        if observed.effect != Effect::Updated {
            self.objects.remove(change.key());
            return;
        }
        let updates = self.objects.entry(change.key()).or_default();
        (updates.count, updates.since_reversal) = (updates.count + 1, updates.since_reversal + 1);
        let reversals = updates.conflict.map_or(0, |place| self.all[place].reversals);
        let is_promising = updates.since_reversal <= PATIENCE && reversals < ENOUGH_REVERSALS;
        if updates.count < FIRST_EXAMINED || !is_promising && updates.count % PERIOD >= 4 {
            updates.last = None;
            return;
        }

        let before = observed.before.filter(|_| change.is_proven());
        let Some(update) = before.and_then(|it| Update::of(change.request, it, change.value()))
        else {
            return;
        };
        let Some(previous) = updates.last.replace(Box::new(update)) else { return };
        let Some(update) = updates.last.as_ref().filter(|it| it.manager != previous.manager) else {
            return;
        };
        let is_reversed = |field: &&FieldChange| {
            previous.fields.iter().any(|it| it.path == field.path && it.before == field.after)
        };
        let Some(field) = update.fields.iter().find(is_reversed) else { return };

        updates.since_reversal = 0;
        if updates.conflict.is_none() && self.all.len() < MAX_CONFLICTS {
            updates.conflict = Some(self.all.len());
            self.all.push(Conflict {
                keys: Keys::one(change.key(), change.object),
                field: field.path.clone(),
                managers: vec![previous.manager],
                reversals: 0,
                first: previous.request,
                last: 0,
            });
        }
        if let Some(conflict) = updates.conflict.map(|place| &mut self.all[place]) {
            add_name(&mut conflict.managers, &update.manager);
            (conflict.reversals, conflict.last) = (conflict.reversals + 1, change.request);
        }
    }

    fn finish(&mut self, _: &Groups<'a>) -> Vec<Candidate> {
        let conflicts = self.all.drain(..).filter(|conflict| conflict.reversals >= MIN_REVERSALS);
        let candidate = |Conflict { keys, field, managers, first, last, .. }| {
            Candidate::new(EventKind::Conflict { field, managers }, 110)
                .selecting(keys, first..=last)
        };
        conflicts.map(candidate).collect()
    }
}

impl Update {
    /// Returns `None` unless a known client has changed a field outside the status.
    fn of(request: u64, before: &[u8], after: &[u8]) -> Option<Self> {
        let (before, after) = (Object::decode(before).ok()?, Object::decode(after).ok()?);
        let author = writer(Earlier::Version(before.json()), after.json(), None)?;
        if author.subresource == "status" {
            return None;
        }
        // The values are only compared, and never shown.
        let shown = Shown { all_fields: false, secrets: true };
        let mut fields =
            compare(Some(before.into_json()), Some(after.into_json()), shown, false).fields;
        fields.retain(|field| !field.path.starts_with("status"));
        (!fields.is_empty()).then_some(Self { request, manager: author.manager, fields })
    }
}
