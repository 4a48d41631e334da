//! Reads what the records say about times.
//!
//! If an object changes, the API server reads its last revision and then adds the current time. So
//! the new revision was written not before that time, and the previous revision of the object not
//! after it.

use std::time::Duration;

use hashbrown::HashMap;
use siphasher::sip::SipHasher13;

use super::{
    evidence::{Evidence, Source},
    nodes::{NodeClocks, node_renewal},
    object::Timestamps,
    requests::Processes,
};
use crate::{
    base::time::Time,
    input::replay::matching::{
        origins::{RecordContent, RevisionRecords},
        writes::digest,
    },
    keyspace::mvcc::Record,
};

/// The size of the table of last revisions. If two keys use the same slot, the later one replaces
/// the earlier one.
const RECENT_SLOTS: usize = 1 << 16;
/// The margin that is added to an upper bound: one second because the API server truncates times,
/// and one for the delay until a watcher receives the change.
const SLACK: Duration = Duration::from_secs(2);

/// The times in one record, and what else the clock needs to know about it.
#[derive(Clone, Copy, Debug)]
pub(super) struct RecordTimes<'a> {
    main: i64,
    create_revision: i64,
    version: i64,
    lease: i64,
    /// A hash of the key. The key itself is not used, because it has left the processor's cache by
    /// the time the records are added in order.
    key: u64,
    stamps: Timestamps,
    /// The name of the node and its own time, if this is a node's Lease.
    node: Option<(&'a [u8], Time)>,
    /// The content of the record. It is only set if the log entry of this revision is needed.
    content: Option<RecordContent<'a>>,
}

impl<'a> RecordTimes<'a> {
    /// Extracts the data of `record`, which has this `value`. Returns `None` if it has no times and
    /// is not newer than `floor`.
    pub(super) fn of(record: &Record<'a>, value: &[u8], floor: i64) -> Option<Self> {
        let (main, kv, is_tombstone) = (record.key.revision.main, &record.kv, record.key.tombstone);
        let put = || (!is_tombstone).then(|| digest(kv.key, kv.lease, value));
        let before = (!is_tombstone && kv.version == 1).then_some(0);
        let content = (main > floor).then(|| RecordContent { key: kv.key, put: put(), before });
        Self::with_times(record, read_times(kv.key, value), content)
    }

    /// Like [`RecordTimes::of`], for a record whose times have already been read.
    pub(super) fn with_times(
        record: &Record<'a>,
        (stamps, node): Times<'a>,
        content: Option<RecordContent<'a>>,
    ) -> Option<Self> {
        let (main, kv) = (record.key.revision.main, &record.kv);
        if stamps == Timestamps::default() && kv.lease == 0 && content.is_none() {
            return None;
        }
        let (create_revision, version, lease) = (kv.create_revision, kv.version, kv.lease);
        let key = SipHasher13::new().hash(kv.key);
        Some(Self { main, create_revision, version, lease, key, stamps, node, content })
    }

    /// Extracts the times of a put in a log. [`RecordTimes::in_entry`] adds its place.
    pub(super) fn of_put(key: &'a [u8], value: &[u8], lease: i64) -> Self {
        let (stamps, node) = read_times(key, value);
        let key = SipHasher13::new().hash(key);
        // Nothing is known about the writes before the log, so this counts as the first version.
        Self { main: 0, create_revision: 0, version: 1, lease, key, stamps, node, content: None }
    }

    /// The same put in the log entry `index`. `created` is the first known entry that wrote the
    /// same object.
    pub(super) fn in_entry(self, index: i64, created: i64) -> Self {
        Self { main: index, create_revision: created, ..self }
    }
}

/// The times in an object, and the renewal if it is a node's Lease.
pub(super) type Times<'a> = (Timestamps, Option<(&'a [u8], Time)>);

/// Reads the times in the `value` of `key`.
pub(super) fn read_times<'a>(key: &'a [u8], value: &[u8]) -> Times<'a> {
    let mut stamps = Timestamps::of(value);
    let node = node_renewal(key, value);
    // Up to Kubernetes 1.17, most objects have no `managedFields`.
    stamps.changed = stamps.changed.or(node.map(|(_, renewed)| renewed));
    (stamps, node)
}

/// The last revision of a key.
#[derive(Clone, Copy, Default)]
struct RecentChange {
    key: u64,
    create_revision: i64,
    main: i64,
    changed: Option<Time>,
}

/// Collects evidence from the records, in revision order.
pub(super) struct RecordScanner<'p, 'a> {
    pub evidence: Evidence,
    pub nodes: NodeClocks,
    /// The newest revisions. They are consecutive.
    pub revisions: Vec<RevisionRecords<'a>>,
    /// The last of these revisions.
    pub newest: i64,
    /// The last of these revisions for each key.
    last_revision_of: HashMap<u64, i64>,
    processes: &'p Processes,
    recent: Vec<RecentChange>,
}

impl<'p, 'a> RecordScanner<'p, 'a> {
    pub(super) fn new(processes: &'p Processes) -> Self {
        Self {
            evidence: Evidence::default(),
            nodes: NodeClocks::default(),
            revisions: Vec::new(),
            newest: 0,
            last_revision_of: HashMap::new(),
            processes,
            recent: vec![RecentChange::default(); RECENT_SLOTS],
        }
    }

    /// Adds the next record.
    pub(super) fn add(&mut self, record: &RecordTimes<'a>) {
        if let Some(content) = record.content {
            self.add_to_revisions(record.main, record.key, content);
        }
        self.add_times(record);
    }

    /// Adds the times in a record.
    pub(super) fn add_times(&mut self, record: &RecordTimes<'_>) {
        if let Some(id) = self.processes.lease(record.lease) {
            self.evidence.not_before(record.main, id.time(), Source::Server);
        }
        if let Some(created) = record.stamps.created {
            self.evidence.not_before(record.create_revision, created, Source::Object);
        }
        if let Some(changed) = record.stamps.changed {
            self.add_change_time(record, changed);
        }
    }

    /// Adds a record to `revisions`. A gap starts the list again, because only consecutive
    /// revisions can be matched with entries.
    fn add_to_revisions(&mut self, main: i64, key: u64, mut content: RecordContent<'a>) {
        let last = self.last_revision_of.insert(key, main);
        content.before = content.before.or(last);
        match self.revisions.last_mut() {
            Some(revision) if main == self.newest => revision.last = content,
            _ => {
                if main != self.newest.saturating_add(1) {
                    self.revisions.clear();
                }
                self.revisions.push(RevisionRecords { first: content, last: content });
            }
        }
        self.newest = main;
    }

    /// Adds the time at which an object was changed. It is a lower bound for this revision, and an
    /// upper bound for an earlier revision of the object.
    fn add_change_time(&mut self, record: &RecordTimes<'_>, changed: Time) {
        self.evidence.not_before(record.main, changed, Source::Object);

        let key = record.key;
        let slot = usize::try_from(key % RECENT_SLOTS as u64).unwrap_or_default();
        let Some(recent) = self.recent.get_mut(slot) else { return };
        let create_revision = record.create_revision;
        let current =
            RecentChange { key, create_revision, main: record.main, changed: Some(changed) };
        let previous = std::mem::replace(recent, current);

        let is_same_object = (previous.key, previous.create_revision) == (key, create_revision);
        let earlier_revision = if is_same_object && previous.changed < Some(changed) {
            Some(previous.main)
        } else {
            // A time after the creation belongs to a later change, so the object existed by then.
            let is_after_creation = record.stamps.created.is_some_and(|created| created < changed);
            (!is_same_object && is_after_creation && record.version > 1).then_some(create_revision)
        };
        if let Some(earlier_revision) = earlier_revision {
            self.evidence.not_after(earlier_revision, changed.plus(SLACK), Source::Object);
            if let Some((node, renewed)) = record.node {
                self.nodes.add(node, renewed, changed);
            }
        }
    }
}
