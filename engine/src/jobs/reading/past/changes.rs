//! Collects the changes of some keys from a WAL.

use std::{
    collections::{BTreeMap, HashMap},
    ops::Bound::{Excluded, Included, Unbounded},
};

use super::WalPeriod;
use crate::{
    base::parallel,
    base::{progress::Progress, time::Time},
    error::Error,
    formats::pb::wire::KeyValueRef,
    input::{
        clock::Bounds,
        member::{Opened, WalFacts},
        wal_changes::{BATCH, Branch, Effect, Outcome, Request, WalChanges, Write, WriteKind},
    },
    jobs::Input,
    keyspace::{
        mvcc::{KeySpace, Record},
        schema::{RecordKey, Revision},
    },
};

/// What the WAL shows about a change, apart from its record.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Logged<'a> {
    pub index: u64,
    pub written: Bounds,
    /// The number of entries before this one that have the same earliest time.
    #[cfg_attr(
        not(feature = "kube"),
        expect(dead_code, reason = "only audit events need one time")
    )]
    pub same_time_before: u64,
    /// [`Outcome::Unknown`] if the change may not have happened; otherwise the outcome of its request.
    pub outcome: Outcome,
    pub user: Option<&'a [u8]>,
    /// Whether the end of a lease deleted the key.
    pub revokes: bool,
    /// The `mod_revision` that the request required of the key.
    pub compared_revision: Option<i64>,
    /// See [`FromWal::branch`](crate::jobs::FromWal::branch).
    pub branch: Option<Branch>,
    /// See [`FromWal::nested_transaction`](crate::jobs::FromWal::nested_transaction).
    pub nested_transaction: Option<usize>,
    /// The revision of the change is above this one.
    pub after: i64,
    /// The revision of the change is below this one.
    pub before: i64,
    /// Its place in [`Past::runs`].
    pub run: usize,
    /// Not empty if this stands for the keys of a range deletion that cannot be named.
    pub range_end: &'a [u8],
    pub is_value_unknown: bool,
    pub is_lease_unknown: bool,
}

impl Logged<'_> {
    pub(crate) fn took_effect(&self) -> bool {
        self.outcome != Outcome::Unknown
    }
}

/// A change that took effect, or may have.
#[derive(Clone, Copy, Debug)]
pub(super) struct PastChange<'a> {
    /// Revisions and the version are 0 if they are not proven, and the sub revision is then −1.
    pub record: Record<'a>,
    pub logged: Logged<'a>,
    /// It is listed before the db's records from this revision on, even if [`Logged::before`] is later.
    pub listed_before: Option<i64>,
}

/// The proven revisions in consecutive entries of the WAL. Damage divides a WAL into several runs.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Run {
    pub first_revision: Option<i64>,
    pub last_revision: Option<i64>,
    /// Whether an entry may have removed keys that cannot be named.
    pub removes_unnamed_keys: bool,
}

/// The request that created a revision.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RevisionRequest<'a> {
    revision: i64,
    pub index: u64,
    pub user: Option<&'a [u8]>,
    pub revokes_lease: bool,
}

/// The changes of some keys in a WAL.
#[derive(Debug, Default)]
pub(crate) struct Past<'a> {
    pub(super) changes: Vec<PastChange<'a>>,
    pub(super) runs: Vec<Run>,
    /// The proven revisions of all keys in ascending order, with their times.
    pub(super) times: Vec<(i64, Bounds)>,
    /// The requests behind the proven revisions of these keys in ascending order, also where
    /// the db has the changes.
    requests: Vec<RevisionRequest<'a>>,
    /// Whether the first run begins with an empty store.
    pub(super) begins_empty: bool,
    /// Where the WAL begins; `None` without a WAL.
    pub period: Option<WalPeriod>,
}

impl<'a> Past<'a> {
    /// Reads the changes of the `wanted` keys. `space` must be the key space of `input`.
    ///
    /// # Errors
    /// If the work was interrupted.
    pub(crate) fn read(
        input: &'a Input,
        space: &KeySpace<'_>,
        wanted: &(dyn Fn(&'a [u8]) -> bool + Sync),
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let wal = WalChanges::read_keeping_extent(input, progress)?;
        let is_db_intact = !input.has_holes();
        let last_index = last_listed_index(input);
        let mut collector = Collector::default();
        let mut first = None;
        for start in (0..wal.len()).step_by(BATCH) {
            progress.go_on()?;
            let positions = Vec::from_iter(start..wal.len().min(start + BATCH));
            let requests = parallel::filter_map(&positions, |position| {
                Some(narrowed(wal.get_wanted(*position, wanted)?, wanted))
            });
            for request in requests {
                let is_left_out = last_index.is_some_and(|last| request.index > last);
                if request.outcome != Outcome::Overruled && !is_left_out {
                    first.get_or_insert((request.index, request.written));
                    collector.add(&request);
                }
            }
        }
        let mut past = collector.past;
        if is_db_intact {
            // The db has every change after its compaction, with a revision.
            let applied_to = input.report().map_or(u64::MAX, |report| report.applied_to());
            past.changes.retain(|PastChange { logged, .. }| {
                logged.after < space.compact_revision() || logged.index > applied_to
            });
        }
        if wal.ends_before_db() {
            past.list_before_db_end(space.current_revision());
        }
        let may_be_stored = |change: &PastChange<'_>| {
            change.record.key.revision.main == 0 && change.logged.before > space.compact_revision()
        };
        let may_repeat_db =
            !is_db_intact && !input.is_wal_only() && past.changes.iter().any(may_be_stored);
        past.begins_empty = input.wal().is_some_and(WalFacts::is_complete);
        let has_gap = past.runs.len() > 1
            || wal.ends_before_db()
            || input.report().is_some_and(|report| report.ends_at_damage());
        past.period = first.map(|(first_index, written)| WalPeriod {
            first_index,
            written,
            is_complete: past.begins_empty && !has_gap,
            contradicts_db: wal.contradicts_db(),
            may_repeat_db,
        });
        Ok(past)
    }

    /// Places the changes that no proven revision follows, for a db that has applied all of them and ends at `db_revision`.
    /// Each comes directly after the newest revision that a client had seen by then. That only decides the order of the rows.
    fn list_before_db_end(&mut self, db_revision: i64) {
        let mut seen = 0;
        for PastChange { logged, listed_before, .. } in &mut self.changes {
            let compared = logged.compared_revision.filter(|revision| *revision < db_revision);
            seen = seen.max(logged.after).max(compared.unwrap_or_default());
            if logged.before == i64::MAX {
                *listed_before = Some(seen.saturating_add(1));
            }
        }
    }

    /// Like [`Past::read`], but has no changes unless `is_wanted`.
    pub(crate) fn read_if(
        is_wanted: bool,
        input: &'a Input,
        space: &KeySpace<'_>,
        wanted: &(dyn Fn(&'a [u8]) -> bool + Sync),
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        if is_wanted { Self::read(input, space, wanted, progress) } else { Ok(Self::default()) }
    }

    pub(crate) fn request_of(&self, revision: i64) -> Option<&RevisionRequest<'a>> {
        self.requests.get(self.requests.binary_search_by_key(&revision, |it| it.revision).ok()?)
    }

    /// The keys of the changes, each as often as it changed.
    #[cfg(feature = "kube")]
    pub(crate) fn keys(&self) -> impl Iterator<Item = &'a [u8]> + '_ {
        let single = self.changes.iter().filter(|change| change.logged.range_end.is_empty());
        single.map(|change| change.record.kv.key)
    }

    /// Drops the range deletions without named keys, except those that `is_wanted` accepts by their key and range end.
    pub(crate) fn retain_ranges(&mut self, is_wanted: impl Fn(&[u8], &[u8]) -> bool) {
        self.changes.retain(|PastChange { record, logged, .. }| {
            logged.range_end.is_empty() || is_wanted(record.kv.key, logged.range_end)
        });
    }
}

/// The last entry that belongs to the requested state. Returns `None` if damage has ended that
/// state, because the readable entries after damage are evidence too.
pub(crate) fn last_listed_index(opened: &Opened) -> Option<u64> {
    let report = opened.report().filter(|report| !opened.has_holes() && !report.ends_at_damage());
    report.map(|report| report.applied_to())
}

/// Returns whether `key` is before the end of a range, as etcd's API writes it.
pub(crate) fn is_before_end(key: &[u8], range_end: &[u8]) -> bool {
    range_end == [0] || key < range_end
}

/// Drops the writes that changed nothing, or are about other keys.
fn narrowed<'a>(mut request: Request<'a>, wanted: &dyn Fn(&'a [u8]) -> bool) -> Request<'a> {
    request.writes.retain_mut(|write| {
        write.removed.retain(|removed| wanted(removed.key));
        let is_single = matches!(write.kind, WriteKind::Put | WriteKind::Delete);
        write.effect != Effect::Unchanged && (!is_single || wanted(write.key))
    });
    request
}

/// Takes the requests of a WAL in order.
#[derive(Default)]
struct Collector<'a> {
    past: Past<'a>,
    last_index: Option<u64>,
    /// The earliest time of the last entry, and the number of entries before it with the same.
    same_time: (Option<Time>, u64),
    /// The last proven revision.
    revision: i64,
    /// The changes from this position on have no proven revision behind them yet.
    unbounded_from: usize,
    /// The keys that may exist, each with its lease if that is certain.
    live: BTreeMap<&'a [u8], Option<i64>>,
    /// The keys that were put with each lease, or with an unknown one.
    leased: HashMap<Option<i64>, Vec<&'a [u8]>>,
}

impl<'a> Collector<'a> {
    fn add(&mut self, request: &Request<'a>) {
        if self.last_index.and_then(|last| last.checked_add(1)) != Some(request.index) {
            self.past.runs.push(Run::default());
        }
        self.last_index = Some(request.index);
        let time = request.written.not_before.map(|bound| bound.time);
        self.same_time = (time, if self.same_time.0 == time { self.same_time.1 + 1 } else { 0 });
        if let Some(revision) = request.revision {
            let unbounded = self.past.changes.iter_mut().skip(self.unbounded_from);
            unbounded.for_each(|change| change.logged.before = revision);
            self.past.times.push((revision, request.written));
            if let Some(write) = request.writes.first() {
                let revokes_lease = write.kind == WriteKind::RevokeLease;
                let Request { index, user, .. } = *request;
                self.past.requests.push(RevisionRequest { revision, index, user, revokes_lease });
            }
            if let Some(run) = self.past.runs.last_mut() {
                run.first_revision.get_or_insert(revision);
                run.last_revision = Some(revision);
            }
        }
        let may_write_on_failure = request.branch.is_none()
            && request.writes.iter().any(|write| write.branch == Some(Branch::Failure));
        for write in &request.writes {
            self.add_write(request, write, may_write_on_failure);
        }
        if let Some(revision) = request.revision {
            (self.revision, self.unbounded_from) = (revision, self.past.changes.len());
        }
    }

    fn add_write(&mut self, request: &Request<'a>, write: &Write<'a>, may_write_on_failure: bool) {
        let nested = write.nested.filter(|_| write.effect == Effect::Unknown);
        let logged = Logged {
            index: request.index,
            written: request.written,
            same_time_before: self.same_time.1,
            outcome: if write.effect == Effect::Changed {
                request.outcome
            } else {
                Outcome::Unknown
            },
            user: request.user,
            revokes: write.kind == WriteKind::RevokeLease,
            compared_revision: write.compared_revision,
            branch: nested.map(|it| it.branch).or(write.branch.filter(|_| may_write_on_failure)),
            nested_transaction: nested.map(|it| it.transaction),
            after: request.revision.map_or(self.revision, |revision| revision.saturating_sub(1)),
            before: request.revision.map_or(i64::MAX, |revision| revision.saturating_add(1)),
            run: self.past.runs.len().saturating_sub(1),
            ..Logged::default()
        };
        let main = request.revision.unwrap_or_default();
        let at = |sub: Option<i64>| Revision { main, sub: sub.unwrap_or(-1) };
        match write.kind {
            WriteKind::Put => self.put(write, at(write.sub), logged),
            WriteKind::Delete => self.delete(write.key, at(write.sub), logged),
            WriteKind::DeleteRange | WriteKind::RevokeLease => {
                let logged = Logged { compared_revision: None, ..logged };
                write.removed.iter().for_each(|it| self.delete(it.key, at(it.sub), logged));
                if write.may_remove_others || write.effect == Effect::Unknown {
                    self.remove_others(
                        write,
                        at(None),
                        Logged { outcome: Outcome::Unknown, ..logged },
                    );
                }
            }
        }
    }

    fn put(&mut self, write: &Write<'a>, revision: Revision, logged: Logged<'a>) {
        self.live.insert(write.key, write.lease.filter(|_| logged.took_effect()));
        if write.lease != Some(0) {
            self.leased.entry(write.lease).or_default().push(write.key);
        }
        let creates = write.compared_revision == Some(0);
        let kv = KeyValueRef {
            key: write.key,
            create_revision: write.create_revision.unwrap_or_default(),
            mod_revision: revision.main,
            version: write.version.unwrap_or(i64::from(creates)),
            value: write.value.unwrap_or_default(),
            lease: write.lease.unwrap_or_default(),
        };
        self.past.changes.push(PastChange {
            record: Record { key: RecordKey { revision, tombstone: false }, kv },
            logged: Logged {
                is_value_unknown: write.value.is_none(),
                is_lease_unknown: write.lease.is_none(),
                ..logged
            },
            listed_before: None,
        });
    }

    fn delete(&mut self, key: &'a [u8], revision: Revision, logged: Logged<'a>) {
        if logged.took_effect() {
            self.live.remove(key);
        }
        let kv = KeyValueRef { key, ..KeyValueRef::default() };
        let record = Record { key: RecordKey { revision, tombstone: true }, kv };
        self.past.changes.push(PastChange { record, logged, listed_before: None });
    }

    /// Adds a possible deletion of each key that a range deletion or the end of a lease may have removed.
    fn remove_others(&mut self, write: &Write<'a>, revision: Revision, logged: Logged<'a>) {
        if let Some(run) = self.past.runs.last_mut() {
            run.removes_unnamed_keys = true;
        }
        let mut keys = Vec::new();
        if logged.revokes {
            keys.extend(
                [write.lease, None].iter().filter_map(|it| self.leased.remove(it)).flatten(),
            );
            keys.retain(|key| {
                self.live.get(key).is_some_and(|it| it.is_none() || *it == write.lease)
            });
        } else if is_before_end(write.key, write.range_end) {
            let end = if write.range_end == [0] { Unbounded } else { Excluded(write.range_end) };
            keys.extend(
                self.live.range::<&[u8], _>((Included(write.key), end)).map(|(key, _)| *key),
            );
            self.delete(write.key, revision, Logged { range_end: write.range_end, ..logged });
        }
        for key in keys {
            // One possible deletion leaves the key in doubt until its next put, so later ones add nothing.
            if self.live.remove(key).is_some() {
                self.delete(key, revision, logged);
            }
        }
    }
}
