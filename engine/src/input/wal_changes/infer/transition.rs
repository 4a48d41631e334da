//! Tries one path of a step, and keeps only the states before and after it that fit this path.

use super::{
    key_state::{Fields, KeyState, Span},
    model::{Action, Change, Test},
    paths::PathSet,
};

/// The possible states of a key before and after a step.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeyChange<'a> {
    pub before: KeyState<'a>,
    pub after: KeyState<'a>,
}

/// The possible revisions and states around a step.
#[derive(Clone, Debug)]
pub(super) struct Transition<'a> {
    pub before: Span,
    pub after: Span,
    /// One for each touch of the step.
    pub keys: Vec<KeyChange<'a>>,
}

/// What a path does to a key.
#[derive(Clone, Copy, Debug)]
pub(super) enum KeyPlan<'a> {
    Nothing,
    One(Change<'a>),
    /// Several changes, or one that may not happen. These are not followed.
    Anything,
}

/// Fills `plans` with what `path` does to each of `touch_count` keys. Returns whether the path
/// certainly has a put.
pub(super) fn plan_path<'a>(
    actions: &[Action<'a>],
    path: PathSet,
    touch_count: usize,
    plans: &mut Vec<KeyPlan<'a>>,
) -> bool {
    plans.clear();
    plans.resize(touch_count, KeyPlan::Nothing);
    let mut has_put = false;
    for action in actions.iter().filter(|action| action.paths & path != 0) {
        has_put |= action.is_certain && matches!(action.change, Change::Put { .. });
        plans[action.touch] = match plans[action.touch] {
            KeyPlan::Nothing if action.is_certain => KeyPlan::One(action.change),
            _ => KeyPlan::Anything,
        };
    }
    has_put
}

impl<'a> Transition<'a> {
    pub fn empty() -> Self {
        Self { before: Span::exactly(0), after: Span::exactly(0), keys: Vec::new() }
    }

    /// Like `clone_from`, without an allocation.
    pub fn copy_from(&mut self, other: &Self) {
        (self.before, self.after) = (other.before, other.after);
        self.keys.clone_from(&other.keys);
    }

    /// Adds the possibilities of `other`.
    pub fn add(&mut self, other: &Self) {
        (self.before, self.after) =
            (self.before.union(other.before), self.after.union(other.after));
        for (own, other) in self.keys.iter_mut().zip(&other.keys) {
            *own = own.union(other);
        }
    }

    /// Keeps the states in which the comparisons choose `path`. Returns `None` if there are none.
    pub fn choose(&mut self, tests: &[Test<'a>], path: PathSet) -> Option<()> {
        for txn in tests.chunk_by(|a, b| (a.success, a.failure) == (b.success, b.failure)) {
            if txn[0].success & path != 0 {
                for (touch, test) in txn.iter().filter_map(|test| test.on) {
                    self.keys[touch].before = self.keys[touch].before.assuming(test, true)?;
                }
            } else if txn[0].failure & path != 0 && txn.iter().all(|test| test.on.is_some()) {
                // At least one comparison is false. A state can only be narrowed if just one can
                // be.
                let mut may_be_false = txn.iter().filter_map(|test| {
                    let (touch, test) = test.on?;
                    Some((touch, self.keys[touch].before.assuming(test, false)?))
                });
                let (touch, state) = may_be_false.next()?;
                if may_be_false.next().is_none() {
                    self.keys[touch].before = state;
                }
            }
        }
        Some(())
    }

    /// Keeps the states in which the step changes nothing: it has no `plans`, or they find nothing
    /// to delete.
    pub fn without_revision(&mut self, plans: &[KeyPlan<'a>]) -> Option<()> {
        self.before = self.before.intersect(self.after)?;
        self.after = self.before;
        for (touch, key) in self.keys.iter_mut().enumerate() {
            *key = match plans.get(touch) {
                Some(KeyPlan::One(change)) => key.not_deleted(*change)?,
                _ => key.unchanged()?,
            };
        }
        self.relate_keys_to_revisions()
    }

    /// Keeps the states in which `plans` create a revision. `may_delete_others` is whether keys
    /// without a plan may do that.
    pub fn with_revision(&mut self, plans: &[KeyPlan<'a>], may_delete_others: bool) -> Option<()> {
        self.require_one_revision()?;
        let may_write = |plan: &KeyPlan<'_>| {
            matches!(plan, KeyPlan::Anything | KeyPlan::One(Change::Put { .. }))
        };
        let has_other_cause = may_delete_others || plans.iter().any(may_write);
        let can_delete = |(key, plan): &(&KeyChange<'a>, &KeyPlan<'a>)| matches!(plan, KeyPlan::One(change) if key.deleted(*change).is_some());
        let deletable = self.keys.iter().zip(plans).filter(can_delete).count();
        if !has_other_cause && deletable == 0 {
            return None;
        }

        for (key, plan) in self.keys.iter_mut().zip(plans) {
            *key = match *plan {
                KeyPlan::Nothing => key.unchanged()?,
                KeyPlan::Anything => *key,
                KeyPlan::One(Change::Put { value, lease }) => {
                    let put = key.put(value, lease, self.after)?;
                    self.after = self.after.intersect(put.after.fields?.mod_revision)?;
                    put
                }
                KeyPlan::One(change) => match key.deleted(change) {
                    Some(deleted) if !has_other_cause && deletable == 1 => deleted,
                    deleted => union_of(deleted, key.not_deleted(change))?,
                },
            };
        }

        self.require_one_revision()?;
        self.relate_keys_to_revisions()?;
        self.require_one_revision()
    }

    /// Narrows the revisions before and after the step so that they differ by exactly one.
    fn require_one_revision(&mut self) -> Option<()> {
        self.before = self.before.intersect(self.after.plus(-1))?;
        self.after = self.after.intersect(self.before.plus(1))?;
        Some(())
    }

    /// Narrows the keys and the revisions by the rule that no key is newer than the store.
    fn relate_keys_to_revisions(&mut self) -> Option<()> {
        for key in &mut self.keys {
            key.before = key.before.written_up_to(self.before.high)?;
            key.after = key.after.written_up_to(self.after.high)?;
            if let Some(fields) = key.before.existing_fields() {
                self.before = self.before.intersect(Span::at_least(fields.mod_revision.low))?;
            }
        }
        self.after = self.after.intersect(Span::at_least(self.before.low))?;
        Some(())
    }
}

impl<'a> KeyChange<'a> {
    fn union(&self, other: &Self) -> Self {
        Self { before: self.before.union(&other.before), after: self.after.union(&other.after) }
    }

    fn unchanged(&self) -> Option<Self> {
        let both = self.before.intersect(&self.after)?;
        Some(Self { before: both, after: both })
    }

    /// The cases in which `change` deletes the key.
    fn deleted(&self, change: Change<'_>) -> Option<Self> {
        let mut fields = self.before.fields.filter(|_| self.after.may_be_absent)?;
        match change {
            Change::Delete => {}
            Change::Revoke(lease) if *fields.lease.get_or_insert(lease) == lease => {}
            Change::Revoke(_) | Change::Put { .. } => return None,
        }
        Some(Self { before: KeyState::present(fields), after: KeyState::ABSENT })
    }

    /// The cases in which `change` finds nothing to delete.
    fn not_deleted(&self, change: Change<'_>) -> Option<Self> {
        let both = self.before.intersect(&self.after)?;
        let fields = match change {
            Change::Delete => None,
            Change::Revoke(lease) => both.fields.filter(|fields| fields.lease != Some(lease)),
            Change::Put { .. } => return None,
        };
        let both = KeyState::new(both.may_be_absent, fields)?;
        Some(Self { before: both, after: both })
    }

    /// The cases in which a put creates or updates the key at one of `revisions`. A `value` or
    /// `lease` of `None` keeps the old one.
    fn put(&self, value: Option<&'a [u8]>, lease: Option<i64>, revisions: Span) -> Option<Self> {
        let written = Fields { mod_revision: revisions, value, lease, ..Fields::ANY };
        let written = written.intersect(self.after.fields.as_ref()?)?;

        let created = || {
            if !self.before.may_be_absent || value.is_none() || lease.is_none() {
                return None;
            }
            let revision = written.mod_revision.intersect(written.create_revision)?;
            let version = written.version.intersect(Span::exactly(1))?;
            let new =
                Fields { mod_revision: revision, create_revision: revision, version, ..written };
            Some(Self { before: KeyState::ABSENT, after: KeyState::present(new) })
        };

        let updated = || {
            let old = self.before.fields?.written_up_to(written.mod_revision.plus(-1).high)?;
            let old = old.intersect(&Fields {
                create_revision: written.create_revision,
                version: written.version.plus(-1),
                value: if value.is_none() { written.value } else { None },
                lease: if lease.is_none() { written.lease } else { None },
                ..Fields::ANY
            })?;
            let new = written.intersect(&Fields {
                mod_revision: Span::at_least(old.mod_revision.low.saturating_add(1)),
                create_revision: old.create_revision,
                version: old.version.plus(1),
                value: value.or(old.value),
                lease: lease.or(old.lease),
            })?;
            Some(Self { before: KeyState::present(old), after: KeyState::present(new) })
        };

        union_of(created(), updated())
    }

    /// The cases in which a lease from before the run may have deleted the key, if it was written
    /// up to `revision`.
    pub fn possibly_expired(&self, revision: i64) -> Option<Self> {
        let leased = self.before.fields.filter(|fields| fields.lease != Some(0));
        let old = leased.and_then(|fields| fields.written_up_to(revision));
        let expired = old.and_then(|old| {
            Self { before: KeyState::present(old), after: self.after }.deleted(Change::Delete)
        });
        union_of(self.unchanged(), expired)
    }
}

/// Returns the union of two sets of cases, where `None` is the empty set.
fn union_of<'a>(one: Option<KeyChange<'a>>, other: Option<KeyChange<'a>>) -> Option<KeyChange<'a>> {
    match (one, other) {
        (Some(one), Some(other)) => Some(one.union(&other)),
        (one, other) => one.or(other),
    }
}
