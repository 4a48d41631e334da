//! The unknowns of a run of entries, and the requests that connect them.

use std::{collections::BTreeMap, ops::Range};

use hashbrown::{HashMap, HashSet};

use super::{
    key_state::KeyState,
    paths::{PathSet, Paths, REFUSED},
};
use crate::{
    formats::pb::kvpb::CompareResult,
    input::replay::{kv::Interval, lease::MAX_TTL},
    input::wal_changes::{
        Branch, WriteKind,
        committed::Entries,
        parse::{Kind, Operation, ParsedRequest, Target},
    },
};

/// A model may have this many touches for each entry, plus [`SPARE_TOUCHES`].
const TOUCHES_PER_ENTRY: usize = 4;
const SPARE_TOUCHES: usize = 1 << 18;

/// The number of a key, in the order in which the run first names the keys.
pub(super) type KeyId = usize;

/// A compact range of positions in one of the lists of [`Model`].
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct IndexRange {
    start: u32,
    end: u32,
}

impl IndexRange {
    fn new(start: usize, end: usize) -> Option<Self> {
        Some(Self { start: start.try_into().ok()?, end: end.try_into().ok()? })
    }

    pub fn range(self) -> Range<usize> {
        self.start as usize..self.end as usize
    }
}

/// A key that a step reads or may write, with its positions in [`Model::states`] before and after
/// the step.
#[derive(Clone, Copy, Debug)]
pub(super) struct Touch {
    pub key: KeyId,
    pub before: usize,
    pub after: usize,
}

/// What an action does to a key.
#[derive(Clone, Copy, Debug)]
pub(super) enum Change<'a> {
    /// Writes the key. A field that is `None` keeps the old value or lease.
    Put {
        value: Option<&'a [u8]>,
        lease: Option<i64>,
    },
    Delete,
    /// Deletes the key if it has this lease.
    Revoke(i64),
}

/// A change of one key on some paths of a step.
#[derive(Clone, Copy, Debug)]
pub(super) struct Action<'a> {
    /// Position among the touches of the step.
    pub touch: usize,
    pub paths: PathSet,
    /// Whether it happens on all of these paths. Otherwise it only may happen on them.
    pub is_certain: bool,
    pub change: Change<'a>,
}

/// A comparison of a transaction. All comparisons of one transaction are adjacent, and have the
/// same paths.
#[derive(Clone, Copy, Debug)]
pub(super) struct Test<'a> {
    /// Position among the touches of the step, and the comparison; `None` if it is not evaluated.
    pub on: Option<(usize, (Target<'a>, CompareResult))>,
    /// The paths on which it is true.
    pub success: PathSet,
    /// The paths on which it or another comparison of its transaction is false.
    pub failure: PathSet,
}

/// Where a step comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// The entry at this position of the WAL.
    Entry(usize),
    /// Since the last step with this key, a lease was revoked that the key may have had since
    /// before the run.
    OldLease {
        /// Whether a put may have kept that lease, so that even a key written in the run can have
        /// it.
        may_be_kept: bool,
    },
}

/// One transition from the state before it to the state after it.
#[derive(Clone, Debug)]
pub(super) struct Step {
    pub origin: Origin,
    pub kind: Kind,
    /// Its part of [`Model::touches`], which is sorted by key.
    pub touches: IndexRange,
    pub actions: IndexRange,
    pub tests: IndexRange,
    /// The paths that are not excluded yet, with [`REFUSED`].
    pub possible: PathSet,
    /// The paths that may delete keys for which the step has no touch.
    pub deletes_unnamed: PathSet,
    /// The paths that a server may refuse for a reason that is not modelled.
    pub always_refusable: PathSet,
    /// The paths that a server may refuse although alarms and permissions allow the request.
    pub refusable: PathSet,
    /// Whether alarms and permissions are proven to allow it.
    pub is_admitted: bool,
    /// Whether it has a put outside nested transactions. Every alarm refuses such a request.
    pub has_direct_put: bool,
    /// Whether its header cannot pass authentication.
    pub is_anonymous: bool,
    /// Whether it creates a revision, if that is proven.
    pub creates_revision: Option<bool>,
    /// Set if it is a transaction as Kubernetes writes them: one write, which needs this
    /// `mod_revision` of its key.
    pub required_mod_revision: Option<i64>,
}

/// The steps of a run, and the possible states of the keys between them.
#[derive(Default)]
pub(super) struct Model<'a> {
    pub steps: Vec<Step>,
    pub touches: Vec<Touch>,
    pub actions: Vec<Action<'a>>,
    pub tests: Vec<Test<'a>>,
    pub states: Vec<KeyState<'a>>,
    pub keys: Vec<&'a [u8]>,
    pub key_ids: HashMap<&'a [u8], KeyId>,
    /// The number of steps that the db contains, if its last entry is in the run or directly before
    /// it.
    pub steps_in_db: Option<usize>,
    /// For each key that those steps name, its position in `states` after them.
    pub states_in_db: Vec<usize>,
}

impl<'a> Model<'a> {
    /// Builds the model of the entries at `positions`. `db_index` is the last entry in the db.
    /// Returns `None` if ranges and leases touch so many keys that the model would be much larger
    /// than the WAL.
    pub fn of(entries: &Entries<'a>, positions: &[usize], db_index: Option<u64>) -> Option<Self> {
        let max_touches =
            positions.len().saturating_mul(TOUCHES_PER_ENTRY).saturating_add(SPARE_TOUCHES);
        let mut builder = Builder::default();
        builder.model.steps.reserve(positions.len());

        for &position in positions {
            let entry = entries.all[position].entry;
            if db_index.is_some_and(|index| index.checked_add(1) == Some(entry.index)) {
                builder.mark_db_position()?;
            }
            builder.add_entry(position, &ParsedRequest::of(&entry))?;
            if builder.model.touches.len() > max_touches {
                return None;
            }
        }

        if db_index.is_some() && db_index == positions.last().map(|last| entries.index(*last)) {
            builder.mark_db_position()?;
        }
        Some(builder.model)
    }

    pub fn touches_of(&self, step: &Step) -> &[Touch] {
        &self.touches[step.touches.range()]
    }

    pub fn actions_of(&self, step: &Step) -> &[Action<'a>] {
        &self.actions[step.actions.range()]
    }

    /// The puts of `step` that are not excluded, each with its key.
    pub fn possible_puts(&self, step: &Step) -> impl Iterator<Item = (KeyId, &Action<'a>)> {
        let (touches, possible) = (self.touches_of(step), step.possible);
        let actions = self.actions_of(step).iter();
        actions
            .filter(move |it| it.paths & possible != 0 && matches!(it.change, Change::Put { .. }))
            .map(move |action| (touches[action.touch].key, action))
    }

    /// For each key, whether a request can change it again after putting it.
    pub fn keys_written_twice(&self) -> Vec<bool> {
        let mut is_written_twice = vec![false; self.keys.len()];
        for step in self.steps.iter().filter(|step| step.actions.range().len() > 1) {
            let touches = self.touches_of(step);
            let mut paths_with_put: Vec<PathSet> = vec![0; touches.len()];
            for action in self.actions_of(step) {
                is_written_twice[touches[action.touch].key] |=
                    paths_with_put[action.touch] & action.paths != 0;
                if matches!(action.change, Change::Put { .. }) {
                    paths_with_put[action.touch] |= action.paths;
                }
            }
        }
        is_written_twice
    }

    /// Whether a path of `step` that is not excluded has a write.
    pub fn may_write(&self, step: &Step) -> bool {
        step.deletes_unnamed & step.possible != 0
            || self.actions_of(step).iter().any(|action| action.paths & step.possible != 0)
    }

    /// The key of a step with [`Step::required_mod_revision`], and that revision.
    pub fn guard(&self, step: &Step) -> Option<(KeyId, i64)> {
        Some((self.touches_of(step).first()?.key, step.required_mod_revision?))
    }
}

/// What the builder knows about a key.
#[derive(Clone, Copy)]
struct LatestState {
    /// Position of its current state.
    state: usize,
    /// The number of revocations of old leases that this state accounts for.
    old_revocations: usize,
    may_keep_lease: bool,
}

#[derive(Default)]
struct Builder<'a> {
    model: Model<'a>,
    latest: Vec<LatestState>,
    /// The keys in key order. It is only brought up to date when a range deletion needs it.
    sorted: BTreeMap<&'a [u8], KeyId>,
    /// The keys that were put with each lease.
    leased: HashMap<i64, Vec<KeyId>>,
    /// The leases that cannot have existed before the run.
    new_leases: HashSet<i64>,
    /// The number of revocations so far of leases that may be older than the run.
    old_revocations: usize,
}

impl<'a> Builder<'a> {
    /// Adds the step for the entry at `position`, with its actions and comparisons. Returns `None`
    /// if a list outgrows [`IndexRange`].
    fn add_entry(&mut self, position: usize, parsed: &ParsedRequest<'a>) -> Option<()> {
        let paths = Paths::of(parsed);
        let mut step = Step::new(Origin::Entry(position), paths.all | REFUSED);
        (step.kind, step.is_anonymous) = (parsed.kind, parsed.auth_revision <= 1);
        for read in parsed.reads.iter().filter(|read| read.revision != 0) {
            step.always_refusable |= paths.through(Some(read.place));
        }
        if let Kind::Grant(lease) = parsed.kind {
            if lease == 0 || parsed.ttl > MAX_TTL {
                step.possible = REFUSED;
            } else if is_chosen_by_server(lease, parsed.id) {
                self.new_leases.insert(lease);
            } else {
                step.always_refusable = paths.all;
            }
        }

        // A range must cover the keys that this request is the first to name.
        let single_key_writes = parsed
            .operations
            .iter()
            .filter(|it| matches!(it.kind, WriteKind::Put | WriteKind::Delete));
        if parsed.operations.iter().any(|it| it.kind == WriteKind::DeleteRange) {
            for key in
                single_key_writes.map(|it| it.key).chain(parsed.comparisons.iter().map(|it| it.key))
            {
                self.key_id(key);
            }
        }

        // Until the touches are known, actions and tests have the id of their key in place of a
        // touch.
        let (first_action, first_test) = (self.model.actions.len(), self.model.tests.len());
        for operation in &parsed.operations {
            self.add_actions(&mut step, operation, &paths);
        }
        for comparison in parsed.comparisons.iter().filter(|it| paths.decides(it.txn)) {
            let on = comparison.test.map(|test| (self.key_id(comparison.key), test));
            let success = paths.branch(comparison.txn, Branch::Success);
            let failure = paths.branch(comparison.txn, Branch::Failure);
            self.model.tests.push(Test { on, success, failure });
        }
        step.actions = IndexRange::new(first_action, self.model.actions.len())?;
        step.tests = IndexRange::new(first_test, self.model.tests.len())?;

        if let ([operation], [_], [_]) =
            (&parsed.operations[..], &parsed.comparisons[..], &parsed.txns[..])
            && operation.kind != WriteKind::DeleteRange
        {
            step.required_mod_revision = parsed.required_mod_revision(operation);
        }
        self.push_step(step)
    }

    /// Adds an action for each known key that `operation` can change, and notes in `step` whether
    /// it may be refused or delete other keys.
    fn add_actions(&mut self, step: &mut Step, operation: &Operation<'a>, paths: &Paths) {
        let (through, is_certain) =
            (paths.through(operation.place), paths.is_certain(operation.place));
        let action = |touch, change| Action { touch, paths: through, is_certain, change };
        match operation.kind {
            WriteKind::Put => {
                let (key, Operation { value, lease, .. }) =
                    (self.key_id(operation.key), *operation);
                match lease {
                    Some(0) => {}
                    Some(lease) => self.leased.entry(lease).or_default().push(key),
                    None => self.latest[key].may_keep_lease = true,
                }
                if operation.keeps_value_or_lease() {
                    step.always_refusable |= through;
                }
                step.has_direct_put |= operation.place.is_none_or(|place| place.txn == 0);
                self.model.actions.push(action(key, Change::Put { value, lease }));
            }
            WriteKind::Delete => {
                let key = self.key_id(operation.key);
                self.model.actions.push(action(key, Change::Delete));
            }
            WriteKind::DeleteRange => {
                let unsorted = self.model.keys.iter().copied().enumerate().skip(self.sorted.len());
                self.sorted.extend(unsorted.map(|(id, key)| (key, id)));
                let range = Interval::new(operation.key, operation.range_end);
                let keys = self.sorted.range(operation.key..).take_while(|it| range.contains(it.0));
                self.model.actions.extend(keys.map(|(_, key)| action(*key, Change::Delete)));
                step.deletes_unnamed |= through;
            }
            WriteKind::RevokeLease => {
                let lease = operation.lease.unwrap_or_default();
                let keys = self.leased.entry(lease).or_default();
                keys.sort_unstable();
                keys.dedup();
                self.model
                    .actions
                    .extend(keys.iter().map(|key| action(*key, Change::Revoke(lease))));
                if !self.new_leases.contains(&lease) {
                    step.deletes_unnamed |= through;
                }
            }
        }
    }

    /// Adds a touch for each key that `step` reads or writes, makes its actions and tests refer to
    /// these touches, and then adds the step.
    fn push_step(&mut self, mut step: Step) -> Option<()> {
        let written = self.model.actions[step.actions.range()].iter().map(|action| action.touch);
        let read = self.model.tests[step.tests.range()].iter().filter_map(|test| Some(test.on?.0));
        let mut keys: Vec<KeyId> = written.chain(read).collect();
        keys.sort_unstable();
        keys.dedup();
        let touch_of = |key: KeyId| keys.partition_point(|other| *other < key);
        for action in &mut self.model.actions[step.actions.range()] {
            action.touch = touch_of(action.touch);
        }
        for (touch, _) in self.model.tests[step.tests.range()].iter_mut().flat_map(|it| &mut it.on)
        {
            *touch = touch_of(*touch);
        }

        for key in &keys {
            self.account_for_old_leases(*key)?;
        }
        if matches!(step.kind, Kind::Revoke(_)) && step.deletes_unnamed != 0 {
            self.old_revocations += 1;
        }
        step.touches = self.add_touches(&keys)?;
        step.refusable = step.possible & !REFUSED;
        if !self.model.may_write(&step) {
            step.creates_revision = Some(false);
        }
        self.model.steps.push(step);
        Some(())
    }

    /// Adds a step in which `key` may expire, if a lease from before the run was revoked since the
    /// last step with this key.
    fn account_for_old_leases(&mut self, key: KeyId) -> Option<()> {
        let LatestState { old_revocations, may_keep_lease, .. } = self.latest[key];
        if old_revocations < self.old_revocations {
            let mut step = Step::new(Origin::OldLease { may_be_kept: may_keep_lease }, 1);
            (step.touches, step.creates_revision) = (self.add_touches(&[key])?, Some(false));
            self.model.steps.push(step);
        }
        Some(())
    }

    /// Adds a touch for each of `keys`, which leads from its latest state to a new, unconstrained
    /// one.
    fn add_touches(&mut self, keys: &[KeyId]) -> Option<IndexRange> {
        let first = self.model.touches.len();
        for &key in keys {
            let (latest, after) = (&mut self.latest[key], self.model.states.len());
            self.model.touches.push(Touch { key, before: latest.state, after });
            self.model.states.push(KeyState::ANY);
            (latest.state, latest.old_revocations) = (after, self.old_revocations);
        }
        IndexRange::new(first, self.model.touches.len())
    }

    /// Returns the id of `key`. A new key gets an unconstrained first state.
    fn key_id(&mut self, key: &'a [u8]) -> KeyId {
        let Model { key_ids, keys, states, .. } = &mut self.model;
        *key_ids.entry(key).or_insert_with(|| {
            let (state, old_revocations) = (states.len(), self.old_revocations);
            self.latest.push(LatestState { state, old_revocations, may_keep_lease: false });
            states.push(KeyState::ANY);
            keys.push(key);
            keys.len() - 1
        })
    }

    /// Records that the db contains exactly the steps so far, and which state each key has there.
    fn mark_db_position(&mut self) -> Option<()> {
        for key in 0..self.latest.len() {
            self.account_for_old_leases(key)?;
        }
        self.model.steps_in_db = Some(self.model.steps.len());
        self.model.states_in_db = self.latest.iter().map(|latest| latest.state).collect();
        Some(())
    }
}

impl Step {
    fn new(origin: Origin, possible: PathSet) -> Self {
        Self {
            origin,
            kind: Kind::Other,
            touches: IndexRange::default(),
            actions: IndexRange::default(),
            tests: IndexRange::default(),
            possible,
            deletes_unnamed: 0,
            always_refusable: 0,
            refusable: 0,
            is_admitted: false,
            has_direct_put: false,
            is_anonymous: false,
            creates_revision: None,
            required_mod_revision: None,
        }
    }
}

/// Whether the server chose the id of `lease`, so that the lease did not exist before. A server
/// takes that id from the counter of its request ids, shortly before the id of the request. Source:
/// etcd `v3_server.go`, `LeaseGrant`.
fn is_chosen_by_server(lease: i64, request_id: u64) -> bool {
    const CONCURRENT_REQUESTS: i64 = 4096;
    let distance = (request_id.cast_signed() & i64::MAX).checked_sub(lease);
    distance.is_some_and(|distance| (1..CONCURRENT_REQUESTS).contains(&distance))
}
