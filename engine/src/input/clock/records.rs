//! Reads what the records say about times.
//!
//! If an object changes, the API server reads its last revision and then adds the current time. So the new revision was written
//! not before that time, and the previous revision of the object not after it.

use std::time::Duration;

use hashbrown::HashMap;
use siphasher::sip::SipHasher13;

use super::{
    evidence::{Evidence, Source},
    nodes::{Nodes, lease},
    object::Stamps,
    requests::Processes,
};
use crate::{
    base::time::Time,
    input::replay::matching::{
        origins::{Revision, Wrote},
        writes::digest,
    },
    keyspace::mvcc::Record,
};

/// The size of the table of last revisions. If two keys use the same slot, the later one replaces the earlier one.
const REMEMBERED: usize = 1 << 16;
/// One second because the API server truncates times, and one for the delay until a watcher receives the change.
const SLACK: Duration = Duration::from_secs(2);

/// The required data of one record.
#[derive(Clone, Copy, Debug)]
pub(super) struct Found<'a> {
    main: i64,
    create_revision: i64,
    version: i64,
    lease: i64,
    /// A hash of the key, whose bytes have left the processor's cache when the records are taken in order.
    key: u64,
    stamps: Stamps,
    /// The name of the node and its own time, if this is a node's Lease.
    node: Option<(&'a [u8], Time)>,
    /// Only set if the log entry of this revision is needed.
    wrote: Option<Wrote<'a>>,
}

impl<'a> Found<'a> {
    /// Extracts the data of `record`, which has this `value`. Returns `None` if it has no times and is not newer than `floor`.
    pub(super) fn of(record: &Record<'a>, value: &[u8], floor: i64) -> Option<Self> {
        let (main, kv, deletes) = (record.key.revision.main, &record.kv, record.key.tombstone);
        let put = || (!deletes).then(|| digest(kv.key, kv.lease, value));
        let before = (!deletes && kv.version == 1).then_some(0);
        let wrote = (main > floor).then(|| Wrote { key: kv.key, put: put(), before });
        Self::with(record, times(kv.key, value), wrote)
    }

    /// Like [`Found::of`], if the times are known.
    pub(super) fn with(
        record: &Record<'a>,
        (stamps, node): Times<'a>,
        wrote: Option<Wrote<'a>>,
    ) -> Option<Self> {
        let (main, kv) = (record.key.revision.main, &record.kv);
        if stamps == Stamps::default() && kv.lease == 0 && wrote.is_none() {
            return None;
        }
        let (create_revision, version, lease) = (kv.create_revision, kv.version, kv.lease);
        let key = SipHasher13::new().hash(kv.key);
        Some(Self { main, create_revision, version, lease, key, stamps, node, wrote })
    }

    /// Extracts the times of a put in a log. [`Found::in_entry`] adds its place.
    pub(super) fn of_put(key: &'a [u8], value: &[u8], lease: i64) -> Self {
        let (stamps, node) = times(key, value);
        let key = SipHasher13::new().hash(key);
        // Nothing is known about the writes before the log, so this counts as the first version.
        Self { main: 0, create_revision: 0, version: 1, lease, key, stamps, node, wrote: None }
    }

    /// The same put in the log entry `index`. `created` is the first known entry that wrote the same object.
    pub(super) fn in_entry(self, index: i64, created: i64) -> Self {
        Self { main: index, create_revision: created, ..self }
    }
}

/// The times in an object, and the renewal if it is a node's Lease.
pub(super) type Times<'a> = (Stamps, Option<(&'a [u8], Time)>);

pub(super) fn times<'a>(key: &'a [u8], value: &[u8]) -> Times<'a> {
    let mut stamps = Stamps::of(value);
    let node = lease(key, value);
    // Up to Kubernetes 1.17, most objects have no `managedFields`.
    stamps.changed = stamps.changed.or(node.map(|(_, renewed)| renewed));
    (stamps, node)
}

/// The last revision of a key.
#[derive(Clone, Copy, Default)]
struct Remembered {
    key: u64,
    create_revision: i64,
    main: i64,
    changed: Option<Time>,
}

/// Collects evidence from the records, in revision order.
pub(super) struct Records<'p, 'a> {
    pub evidence: Evidence,
    pub nodes: Nodes,
    /// The newest revisions. They are consecutive.
    pub revisions: Vec<Revision<'a>>,
    /// The last of these revisions.
    pub newest: i64,
    /// The last of these revisions for each key.
    last_of: HashMap<u64, i64>,
    processes: &'p Processes,
    remembered: Vec<Remembered>,
}

impl<'p, 'a> Records<'p, 'a> {
    pub(super) fn new(processes: &'p Processes) -> Self {
        Self {
            evidence: Evidence::default(),
            nodes: Nodes::default(),
            revisions: Vec::new(),
            newest: 0,
            last_of: HashMap::new(),
            processes,
            remembered: vec![Remembered::default(); REMEMBERED],
        }
    }

    pub(super) fn take(&mut self, found: &Found<'a>) {
        if let Some(wrote) = found.wrote {
            self.wrote(found.main, found.key, wrote);
        }
        self.add_times(found);
    }

    /// Adds the times in a record.
    pub(super) fn add_times(&mut self, found: &Found<'_>) {
        if let Some(id) = self.processes.lease(found.lease) {
            self.evidence.not_before(found.main, id.time(), Source::Server);
        }
        if let Some(created) = found.stamps.created {
            self.evidence.not_before(found.create_revision, created, Source::Object);
        }
        if let Some(changed) = found.stamps.changed {
            self.changed(found, changed);
        }
    }

    fn wrote(&mut self, main: i64, key: u64, mut wrote: Wrote<'a>) {
        let last = self.last_of.insert(key, main);
        wrote.before = wrote.before.or(last);
        match self.revisions.last_mut() {
            Some(revision) if main == self.newest => revision.last = wrote,
            _ => {
                if main != self.newest.saturating_add(1) {
                    self.revisions.clear();
                }
                self.revisions.push(Revision { first: wrote, last: wrote });
            }
        }
        self.newest = main;
    }

    fn changed(&mut self, found: &Found<'_>, changed: Time) {
        self.evidence.not_before(found.main, changed, Source::Object);
        let key = found.key;
        let place = usize::try_from(key % REMEMBERED as u64).unwrap_or_default();
        let Some(remembered) = self.remembered.get_mut(place) else { return };
        let create_revision = found.create_revision;
        let now = Remembered { key, create_revision, main: found.main, changed: Some(changed) };
        let before = std::mem::replace(remembered, now);
        let same = (before.key, before.create_revision) == (key, create_revision);
        let read = if same && before.changed < Some(changed) {
            Some(before.main)
        } else {
            // A time after the creation belongs to a later change, so the object existed by then.
            let later = found.stamps.created.is_some_and(|created| created < changed);
            (!same && later && found.version > 1).then_some(create_revision)
        };
        if let Some(read) = read {
            self.evidence.not_after(read, changed.plus(SLACK), Source::Object);
            if let Some((node, renewed)) = found.node {
                self.nodes.add(node, renewed, changed);
            }
        }
    }
}
