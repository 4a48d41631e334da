//! Collects the facts about Kubernetes: the number of objects, their managers, deleted objects, and
//! certificates.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    base::parallel,
    base::{progress::Progress, time::Time},
    error::Error,
    input::clock::{Bounds, Clock},
    jobs::{
        Input, Sink as _,
        kubernetes::kube_certs::{CertCollector, open},
        kubernetes::kube_changes::{Change, walk},
        kubernetes::kube_read::{BATCH, Closed, stored},
        kubernetes::kube_store::{Layout, Run},
        kubernetes::kube_writers::{counter, writer},
    },
    keyspace::mvcc::View,
    kubernetes::kube::{
        ObjectKey, Prefixes, certs::Certificate, encryption::Configuration, with_group,
    },
};

/// Maximum number of deleted objects in the list.
const MAX_LISTED: usize = 20;
/// Number of the newest deletions to consider for the list. An object that was created again can
/// have several.
const MAX_DELETIONS: usize = 4096;
/// Number of time intervals in which writes are counted.
const INTERVALS: usize = 60;

/// The facts about the objects of a cluster.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct KubeFacts {
    /// Number of objects by resource with its group, then by namespace. The namespace of
    /// cluster-scoped objects is empty.
    pub objects: BTreeMap<String, BTreeMap<String, u64>>,
    /// The certificates in readable objects, in the order in which they expire. Their `state` is
    /// not meaningful, because it does not refer to the current time.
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
    /// Number of writes by manager, in equal intervals between these times. If the times are
    /// unknown, the first interval has all writes.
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
    /// One end of [`Deleted::written`]: the earlier one, if it is known.
    pub time: Option<Time>,
    /// The times between which it was deleted.
    pub written: Bounds,
}

impl KubeFacts {
    /// Reads the objects of `input`. `clock` must have the times of its revisions. Returns `None`
    /// if there are no objects.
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
        let mut gathered = CertCollector::default();
        for Run { prefix, keys: run_keys } in runs {
            for batch in run_keys.chunks(BATCH) {
                progress.go_on()?;
                let opened = parallel::try_map(batch, |key| -> Result<_, Error> {
                    let Some(object_key) = ObjectKey::parse(prefix, key) else { return Ok(None) };
                    let stored = stored(&view, key, object_key)?;
                    Ok(stored.map(|stored| (object_key, open(&stored, keys))))
                })?;
                for (key, piece) in opened.into_iter().flatten() {
                    let by_namespace =
                        objects.entry(with_group(key.resource, key.group)).or_default();
                    let count = by_namespace.entry(key.namespace.to_owned()).or_default();
                    *count = count.saturating_add(1);
                    piece
                        .into_iter()
                        .try_for_each(|piece| gathered.push(piece))
                        .unwrap_or_default();
                }
                progress.go_on()?;
            }
        }

        let axis = TimeAxis::new(clock, space.compact_revision(), space.current_revision());
        let mut history = HistoryCounter::default();
        if axis.first <= axis.last {
            walk(
                (&space, &view),
                &prefixes,
                axis.first,
                progress,
                |_| true,
                |change| {
                    let not_before = clock.written(change.revision()).not_before;
                    Some((*change, writer(change, not_before.map(|bound| bound.time), keys)))
                },
                |(change, manager)| {
                    history.count(&change, manager, &axis);
                    Ok(())
                },
            )?;
        }

        let history = history.finish(&view, &prefixes, clock, axis.times);
        let (certificates, closed) = (gathered.certificates.finish(0, 0), gathered.closed.list());
        Ok(Some(Self { objects, certificates, closed, history }))
    }
}

/// The revisions whose writes are counted, and their times.
struct TimeAxis<'c> {
    clock: &'c Clock,
    first: i64,
    last: i64,
    times: Option<(Time, Time)>,
}

impl<'c> TimeAxis<'c> {
    /// Spans the revisions after `compacted`, up to `last`.
    fn new(clock: &'c Clock, compacted: i64, last: i64) -> Self {
        let first = compacted.saturating_add(1).max(1);
        // The time of the first revisions may have no lower bound.
        let from = clock.written(first).not_before.map(|bound| bound.time);
        let times = from.or(clock.earliest()).zip(write_time(clock, last));
        Self { clock, first, last, times: times.filter(|(from, to)| from <= to) }
    }

    /// Returns the index of the interval in which a revision was written.
    fn interval_of(&self, revision: i64) -> usize {
        let Some((from, to)) = self.times else { return 0 };
        let total_seconds = to.since(from).as_secs_f64();
        let time = self.clock.written(revision).not_before.map_or(from, |bound| bound.time);
        if total_seconds <= 0.0 {
            return 0;
        }
        let share = time.since(from).as_secs_f64() / total_seconds;
        ((share * INTERVALS as f64) as usize).min(INTERVALS - 1)
    }
}

/// Returns the earliest time at which a revision can have been written, or the latest if the
/// earliest is unknown.
fn write_time(clock: &Clock, revision: i64) -> Option<Time> {
    let bounds = clock.written(revision);
    bounds.not_before.or(bounds.not_after).map(|bound| bound.time)
}

/// Counts the writes and deletions in the history, and keeps the newest deletions.
#[derive(Default)]
struct HistoryCounter<'a> {
    writes: BTreeMap<String, Vec<u64>>,
    deletions: u64,
    events: u64,
    /// Keys and revisions of the newest deletions, in ascending order.
    deleted: Vec<(&'a [u8], i64)>,
}

impl<'a> HistoryCounter<'a> {
    /// Counts `change` as a write of `manager`, or as a deletion if there is no manager.
    fn count(&mut self, change: &Change<'a>, manager: Option<String>, axis: &TimeAxis<'_>) {
        let (key, object, revision) = (change.record.kv.key, change.key, change.revision());
        if let Some(manager) = manager {
            let intervals = counter(&mut self.writes, manager);
            intervals.resize(INTERVALS, 0);
            if let Some(interval) = intervals.get_mut(axis.interval_of(revision)) {
                *interval = interval.saturating_add(1);
            }
        } else if object.is_event() {
            // Most Events expire by themselves, so they are counted separately.
            self.events = self.events.saturating_add(1);
        } else {
            self.deletions = self.deletions.saturating_add(1);
            if !object.is_internal() {
                self.deleted.push((key, revision));
                self.drop_old_deletions();
            }
        }
    }

    /// Drops all but the newest deletions once there are twice as many as needed.
    fn drop_old_deletions(&mut self) {
        if self.deleted.len() >= 2 * MAX_DELETIONS {
            self.deleted.drain(..self.deleted.len() - MAX_DELETIONS);
        }
    }

    /// Returns the counts, and lists the most recently deleted objects that do not exist in `view`.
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
        let newest = deleted.iter().rev().take(MAX_DELETIONS);
        let newest = newest.filter(|(key, _)| is_gone(key) && seen.insert(*key));
        let listed = newest.take(MAX_LISTED).filter_map(|(key, revision)| {
            let object = prefixes.parse(key)?;
            let resource = with_group(object.resource, object.group);
            let parts = [resource.as_str(), object.namespace, object.name];
            let parts: Vec<&str> = parts.into_iter().filter(|part| !part.is_empty()).collect();
            let (name, revision) = (parts.join("/"), *revision);
            Some(Deleted {
                name,
                revision,
                time: write_time(clock, revision),
                written: clock.written(revision),
            })
        });
        History { times, writes, deletions, events, deleted: listed.collect() }
    }
}
