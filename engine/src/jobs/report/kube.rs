//! Collects the facts about Kubernetes: the number of objects, their managers, deleted objects, and certificates.

use std::collections::{BTreeMap, BTreeSet};

use rayon::prelude::*;

use crate::{
    base::{progress::Progress, time::Time},
    error::Error,
    input::clock::Clock,
    jobs::{
        Input, Sink as _,
        kubernetes::kube_certs::{Gathered, open},
        kubernetes::kube_read::{BATCH, Closed, Stored, stored},
        kubernetes::kube_store::{Layout, Run},
    },
    keyspace::mvcc::{
        self, Record, View,
        log::{Span, changes},
    },
    kubernetes::kube::{
        Fields, Object, ObjectKey, Prefixes, certs::Certificate, changes::authors,
        encryption::Configuration, with_group,
    },
};

/// Maximum number of deleted objects in the list.
const LISTED: usize = 20;
/// Number of the newest deletions to consider for the list. An object that was created again can have several.
const LOOKED_AT: usize = 4096;
/// Maximum number of managers to count separately. Real clusters have a few dozen; a forged file may have any number.
const MANAGERS: usize = 1024;
/// Number of time intervals in which writes are counted.
const STRETCHES: usize = 60;
/// Names used instead of the manager for encrypted objects, and for objects without a manager.
const ENCRYPTED: &str = "(encrypted objects)";
const UNNAMED: &str = "(no manager)";
/// Name used for all managers beyond [`MANAGERS`].
const OTHERS: &str = "(others)";

/// The facts about the objects of a cluster.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct KubeFacts {
    /// Number of objects by resource with its group, then by namespace. The namespace of cluster-scoped objects is
    /// empty.
    pub objects: BTreeMap<String, BTreeMap<String, u64>>,
    /// The certificates in readable objects, in the order in which they expire. Their `state` is not meaningful,
    /// because it does not refer to the current time.
    pub certificates: Vec<Certificate>,
    /// The objects that could not be searched for certificates.
    pub closed: Vec<Closed>,
    /// The changes since the last compaction.
    pub history: History,
}

/// The changes since the last compaction. Older history is incomplete.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct History {
    /// Times of the first and the last change, if they are known.
    pub times: Option<(Time, Time)>,
    /// Number of writes by manager, in equal intervals between these times. If the times are unknown, the first
    /// interval has all writes.
    pub writes: BTreeMap<String, Vec<u64>>,
    /// Number of deletions, not including events.
    pub deletions: u64,
    /// Number of deleted events.
    pub events: u64,
    /// Objects that were deleted and not created again, the most recently deleted first.
    pub deleted: Vec<Deleted>,
}

/// A deleted object.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Deleted {
    /// Its resource, namespace and name, such as `pods/shop/web-0`.
    pub name: String,
    /// The revision that deleted it.
    pub revision: i64,
    /// Time of the deletion, if it is known.
    pub time: Option<Time>,
}

impl KubeFacts {
    /// Reads the objects of `input`. `clock` must have the times of its revisions. Returns `None` if there are no
    /// objects.
    ///
    /// # Errors
    /// If a page or record is damaged, or the work was interrupted.
    pub(super) fn read(
        input: &Input,
        clock: &Clock,
        keys: Option<&Configuration>,
        progress: &dyn Progress,
    ) -> Result<Option<Self>, Error> {
        let space = input.key_space(progress)?;
        let view = View::at(&space, None, progress)?;
        // Without a cluster, looking for objects would read every value.
        if ObjectKey::prefixes(view.keys(b"").iter().copied()).is_empty() {
            return Ok(None);
        }
        let Layout { prefixes, runs, .. } = Layout::of(input, &view, None, progress)?;
        let mut objects: BTreeMap<String, BTreeMap<String, u64>> = BTreeMap::new();
        let mut found = Gathered::default();
        for Run { prefix, keys: all } in runs {
            for batch in all.chunks(BATCH) {
                let looked = batch.par_iter().map(|key| {
                    let Some(named) = ObjectKey::parse(prefix, key) else { return Ok(None) };
                    let stored = stored(&view, key, named)?;
                    Ok(stored.map(|stored| (named, open(&stored, keys))))
                });
                let looked = looked.collect::<Result<Vec<_>, Error>>()?;
                for (key, piece) in looked.into_iter().flatten() {
                    let of = objects.entry(with_group(key.resource, key.group)).or_default();
                    let count = of.entry(key.namespace.to_owned()).or_default();
                    *count = count.saturating_add(1);
                    piece.into_iter().try_for_each(|piece| found.push(piece)).unwrap_or_default();
                }
                progress.go_on()?;
            }
        }
        let axis = Axis::new(clock, space.compact_revision(), space.current_revision());
        let mut history = Gathering::default();
        if axis.first <= axis.last {
            let span = Span { from: Some(axis.first), to: None };
            let fields = Fields::only(["metadata.managedFields"]);
            let manager = |stored: &Stored<'_>| manager(stored, keys, &fields);
            changes(
                &space,
                &span,
                progress,
                |records| {
                    let mut part = Gathering::default();
                    for record in records {
                        part.take(&record?, &prefixes, manager, &axis);
                    }
                    Ok(part)
                },
                |part| {
                    history.join(part);
                    Ok::<_, mvcc::Error>(())
                },
            )?;
        }
        let history = history.finish(&view, &prefixes, clock, axis.times);
        let (certificates, closed) = (found.certificates.finish(0, 0), found.closed.list());
        Ok(Some(Self { objects, certificates, closed, history }))
    }
}

/// The revisions whose writes are counted, and their times.
struct Axis<'c> {
    clock: &'c Clock,
    first: i64,
    last: i64,
    times: Option<(Time, Time)>,
}

impl<'c> Axis<'c> {
    fn new(clock: &'c Clock, compacted: i64, last: i64) -> Self {
        let first = compacted.saturating_add(1).max(1);
        // The time of the first revisions may have no lower bound.
        let from = clock.written(first).not_before.map(|bound| bound.time);
        let times = from.or(clock.earliest()).zip(written(clock, last));
        Self { clock, first, last, times: times.filter(|(from, to)| from <= to) }
    }

    /// Returns the index of the interval in which a revision was written.
    fn place(&self, revision: i64) -> usize {
        let Some((from, to)) = self.times else { return 0 };
        let whole = to.since(from).as_secs_f64();
        let time = self.clock.written(revision).not_before.map_or(from, |bound| bound.time);
        if whole <= 0.0 {
            return 0;
        }
        let share = time.since(from).as_secs_f64() / whole;
        ((share * STRETCHES as f64) as usize).min(STRETCHES - 1)
    }
}

/// Returns the earliest time at which a revision can have been written, or the latest if the earliest is unknown.
fn written(clock: &Clock, revision: i64) -> Option<Time> {
    let bounds = clock.written(revision);
    bounds.not_before.or(bounds.not_after).map(|bound| bound.time)
}

/// Counts from the records of a part of the history.
#[derive(Default)]
struct Gathering<'a> {
    writes: BTreeMap<String, Vec<u64>>,
    deletions: u64,
    events: u64,
    /// Keys and revisions of the newest deletions, in ascending order.
    deleted: Vec<(&'a [u8], i64)>,
}

impl<'a> Gathering<'a> {
    fn take(
        &mut self,
        record: &Record<'a>,
        prefixes: &Prefixes,
        manager: impl Fn(&Stored<'_>) -> String,
        axis: &Axis<'_>,
    ) {
        let (key, revision) = (record.kv.key, record.key.revision.main);
        let Some(object) = prefixes.parse(key) else {
            return;
        };
        if !record.key.tombstone {
            let stored = Stored { key: object, etcd_key: key, value: record.kv.value, revision };
            self.write(&manager(&stored), axis.place(revision), 1);
        } else if object.is_event() {
            // Events expire by themselves, so they are counted separately.
            self.events = self.events.saturating_add(1);
        } else {
            self.deletions = self.deletions.saturating_add(1);
            if !object.is_internal() {
                self.deleted.push((key, revision));
                self.forget();
            }
        }
    }

    fn write(&mut self, manager: &str, place: usize, count: u64) {
        let is_known = self.writes.len() < MANAGERS || self.writes.contains_key(manager);
        let manager = if is_known { manager } else { OTHERS };
        let stretches = self.writes.entry(manager.to_owned()).or_insert_with(|| vec![0; STRETCHES]);
        if let Some(stretch) = stretches.get_mut(place) {
            *stretch = stretch.saturating_add(count);
        }
    }

    /// Adds the counts of a later part of the history.
    fn join(&mut self, later: Self) {
        for (manager, stretches) in &later.writes {
            let written = stretches.iter().enumerate().filter(|(_, count)| **count > 0);
            written.for_each(|(place, count)| self.write(manager, place, *count));
        }
        self.deletions = self.deletions.saturating_add(later.deletions);
        self.events = self.events.saturating_add(later.events);
        self.deleted.extend(later.deleted);
        self.forget();
    }

    /// Drops all but the newest deletions once there are twice as many as needed.
    fn forget(&mut self) {
        if self.deleted.len() >= 2 * LOOKED_AT {
            self.deleted.drain(..self.deleted.len() - LOOKED_AT);
        }
    }

    fn finish(
        self,
        view: &View<'_>,
        prefixes: &Prefixes,
        clock: &Clock,
        times: Option<(Time, Time)>,
    ) -> History {
        let Self { writes, deletions, events, deleted } = self;
        let mut seen = BTreeSet::new();
        let is_gone = |key: &[u8]| view.keys(key).first().is_none_or(|found| *found != key);
        let newest = deleted.iter().rev().take(LOOKED_AT);
        let newest = newest.filter(|(key, _)| is_gone(key) && seen.insert(*key));
        let named = newest.take(LISTED).filter_map(|(key, revision)| {
            let object = prefixes.parse(key)?;
            let resource = with_group(object.resource, object.group);
            let parts = [resource.as_str(), object.namespace, object.name];
            let parts: Vec<&str> = parts.into_iter().filter(|part| !part.is_empty()).collect();
            let (name, revision) = (parts.join("/"), *revision);
            Some(Deleted { name, revision, time: written(clock, revision) })
        });
        History { times, writes, deletions, events, deleted: named.collect() }
    }
}

/// Returns the manager that wrote this value: the one with the newest entry in `managedFields`.
fn manager(stored: &Stored<'_>, keys: Option<&Configuration>, fields: &Fields) -> String {
    let Ok(value) = stored.plain(keys) else { return ENCRYPTED.to_owned() };
    let object = Object::decode_fields(&value, fields).ok();
    let newest = object.and_then(|object| authors(None, object.json()).pop());
    let name = newest.map(|author| author.manager).filter(|name| !name.is_empty());
    name.unwrap_or_else(|| UNNAMED.to_owned())
}
