//! Reads all changes of objects that the history still has, in the order of revisions, each with the object's previous
//! version.

use std::sync::OnceLock;

use serde::Serialize;

use super::{
    kube_compared::{Compared, changed_values},
    kube_leases::Leases,
    kube_read::Stored,
    kube_store::Store,
    kube_versions::Chains,
};
use crate::{
    base::parallel,
    base::{
        finding::Finding,
        progress::{CancellationOnly, Progress},
    },
    error::Error,
    input::{
        clock::{Bounds, Clock},
        member::{self, Committed},
        wal_changes::Outcome,
    },
    jobs::reading::past::{ChangeFilter, ChangeMerger, MergedChange, WalChangeDetails, WalHistory},
    keyspace::mvcc::{
        KeySpace, Record, View,
        log::{Span, changes},
    },
    kubernetes::kube::{
        self, Object, ObjectKey, Prefixes, changes::Earlier, encryption::Configuration,
    },
};

/// Bytes of values that are decoded in parallel before the caller gets the results. A larger value is decoded alone.
const AT_ONCE: usize = 32 << 20;

/// How an object changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Verb {
    /// The object was created.
    Create,
    /// The object was updated.
    Update,
    /// A client deleted the object.
    Delete,
    /// The object expired with its lease, as Events do. No client deleted it.
    Expire,
    /// The object was deleted or expired. The files do not show which.
    Remove,
}

/// Determines the verbs of changes.
pub(super) struct Verbs<'a> {
    store: &'a Store<'a>,
    /// Few answers need these, and they cost a pass over the records.
    leases: OnceLock<Option<Leases>>,
}

impl<'a> Verbs<'a> {
    pub(super) fn new(store: &'a Store<'a>) -> Self {
        Self { store, leases: OnceLock::new() }
    }

    pub(super) fn of(&self, change: &Change<'_>, clock: &Clock) -> Verb {
        if !change.record.key.tombstone {
            return if change.record.kv.version == 1 { Verb::Create } else { Verb::Update };
        }
        if let Some(logged) = change.logged {
            return if logged.revokes_lease { Verb::Expire } else { Verb::Delete };
        }
        if let Some(entry) = clock.entry_that_created_revision(change.revision()) {
            return if entry.revokes { Verb::Expire } else { Verb::Delete };
        }
        match change.before.map(|before| before.kv.lease) {
            None if change.key.is_event() => Verb::Remove,
            None | Some(0) => Verb::Delete,
            Some(lease) => {
                let leases = self.leases.get_or_init(|| Leases::read(self.store)).as_ref();
                leases.map_or(Verb::Remove, |leases| leases.cause(change.revision(), lease))
            }
        }
    }
}

/// A change of an object.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Change<'a> {
    pub(crate) key: ObjectKey<'a>,
    /// The record that etcd stored. That of a deletion only has a key.
    pub(crate) record: Record<'a>,
    /// The previous version. `None` if the object did not exist, or if that version is compacted or missing.
    pub(crate) before: Option<Record<'a>>,
    /// Minimum number of versions before this one that the db lacks, although no compaction removed them.
    pub(crate) missing: u64,
    /// Whether the answer has an earlier version of the object. If not, `before` may still come from the WAL.
    pub(crate) has_earlier: bool,
    /// What the WAL shows about the change, if the answer includes the past.
    pub(crate) logged: Option<WalChangeDetails<'a>>,
    /// Whether the db has the record. If not, its numbers are 0 unless they are proven.
    pub(crate) is_stored: bool,
}

impl<'a> Change<'a> {
    pub(crate) fn revision(&self) -> i64 {
        self.record.key.revision.main
    }

    /// What the WAL shows, if the db lacks the change.
    pub(crate) fn only_logged(&self) -> Option<&WalChangeDetails<'a>> {
        self.logged.as_ref().filter(|_| !self.is_stored)
    }

    pub(crate) fn took_effect(&self) -> bool {
        self.only_logged().is_none_or(WalChangeDetails::certainly_took_effect)
    }

    pub(crate) fn is_uncommitted(&self, committed: Committed) -> bool {
        match self.only_logged() {
            Some(logged) => logged.request_outcome == Outcome::PossiblyUncommitted,
            None => committed.lacks(self.revision()),
        }
    }

    pub(crate) fn written(&self, clock: &Clock) -> Bounds {
        let merged = MergedChange {
            record: self.record,
            wal_details: self.logged.as_ref(),
            is_in_db: self.is_stored,
        };
        merged.write_time_bounds(|revision| clock.written(revision))
    }

    /// Returns what is known about the earlier versions. `before` is the previous one, if it can be read.
    pub(crate) fn earlier<'v>(&self, before: Option<&'v Object>) -> Earlier<'v> {
        match (before, self.record.kv.version) {
            (_, 1) => Earlier::Nothing,
            (Some(before), _) => Earlier::Version(before.json()),
            (None, _) if self.missing > 0 => Earlier::Writes(0),
            (None, writes) => Earlier::Writes(writes),
        }
    }

    /// Decodes the object that this change stored; `None` for a deletion.
    pub(crate) fn object(&self, by: Option<&Configuration>) -> Option<Result<Object, kube::Error>> {
        (!self.record.key.tombstone).then(|| self.decode(&self.record, by))
    }

    /// Decodes the previous version; `None` if it is unknown.
    pub(crate) fn object_before(
        &self,
        by: Option<&Configuration>,
    ) -> Option<Result<Object, kube::Error>> {
        self.before.map(|before| self.decode(&before, by))
    }

    fn decode(
        &self,
        record: &Record<'a>,
        configuration: Option<&Configuration>,
    ) -> Result<Object, kube::Error> {
        Object::decode(&self.stored(record).plain(configuration)?)
    }

    /// Returns the object as one of the two records stores it.
    pub(crate) fn stored(&self, record: &Record<'a>) -> Stored<'a> {
        let (etcd_key, value, revision) = (record.kv.key, record.kv.value, record.kv.mod_revision);
        Stored { key: self.key, etcd_key, value, revision }
    }
}

/// Passes each change of the `wanted` objects below `prefixes` to `render`, and the results to `take`, from revision `first` up to the
/// revision of `view`. Skips changes for which `render` returns `None`.
///
/// Only keeps versions that a later one follows, so that memory grows with the history and not with the number of
/// objects.
///
/// # Errors
/// If a page or record is damaged, or `take` returns an error.
pub(crate) fn walk<'a, T: Send>(
    (space, view): (&KeySpace<'a>, &View<'a>),
    prefixes: &Prefixes,
    first: i64,
    progress: &dyn Progress,
    wanted: impl Fn(&ObjectKey<'a>) -> bool + Sync,
    render: impl Fn(&Change<'a>) -> Option<T> + Sync,
    take: impl FnMut(T) -> Result<(), Error>,
) -> Result<(), Error> {
    let past = WalHistory::default();
    let listed = ChangeFilter { first_revision: first, last_revision: 0, since: None, until: None };
    let scope = Scope { space, view, prefixes, past: &past, shows_wal: false, listed };
    scope.walk(progress, wanted, render, take)
}

/// The changes that a job reads.
pub(super) struct Scope<'s, 'a> {
    pub space: &'s KeySpace<'a>,
    pub view: &'s View<'a>,
    pub prefixes: &'s Prefixes,
    pub past: &'s WalHistory<'a>,
    /// Whether to list the changes of `past`. Otherwise they only serve as previous versions.
    pub shows_wal: bool,
    pub listed: ChangeFilter,
}

/// What a job needs to know about a store before it lists changes.
pub(super) struct Background<'a> {
    pub compared_with_wal: Compared,
    /// The values that were changed without etcd.
    pub changed_values: Vec<Finding>,
    pub past: WalHistory<'a>,
    pub clock: Clock,
}

impl<'a> Background<'a> {
    /// Reads it for the `wanted` objects. `reading` must be the options that `store` was opened with.
    pub(super) fn read(
        store: &Store<'a>,
        reading: &member::Options,
        shows_wal: bool,
        wanted: &(dyn Fn(&ObjectKey<'a>) -> bool + Sync),
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        // Most of the inference of outcomes runs on one thread, so the other threads check the values meanwhile.
        let (past, (compared, clock)) = parallel::join(
            || read_past(store, shows_wal, wanted, &CancellationOnly(progress)),
            || (changed_values(store.input, reading, progress), Clock::read(store.input, progress)),
        );
        let (compared_with_wal, changed_values) = compared?;
        Ok(Self { compared_with_wal, changed_values, past: past?, clock: clock? })
    }
}

/// Reads the changes of the `wanted` objects from the WAL. Without `shows_wal`, they are only needed after a compaction: the
/// previous version of an object shows which client changed it.
fn read_past<'a>(
    store: &Store<'a>,
    shows_wal: bool,
    wanted: &(dyn Fn(&ObjectKey<'a>) -> bool + Sync),
    progress: &dyn Progress,
) -> Result<WalHistory<'a>, Error> {
    let Store { input, space, layout, .. } = *store;
    let is_wanted = |key: &'a [u8]| layout.prefixes.parse(key).is_some_and(|key| wanted(&key));
    let is_needed = shows_wal || space.compact_revision() > 0;
    let mut found = WalHistory::read_if(is_needed, input, space, &is_wanted, progress)?;
    found.retain_range_deletions(|_, _| false);
    if !shows_wal {
        found.period = None;
    }
    Ok(found)
}

impl<'s, 'a> Scope<'s, 'a> {
    /// Like [`walk`].
    pub(super) fn walk<T: Send>(
        &self,
        progress: &dyn Progress,
        wanted: impl Fn(&ObjectKey<'a>) -> bool + Sync,
        render: impl Fn(&Change<'a>) -> Option<T> + Sync,
        mut take: impl FnMut(T) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let (space, view) = (self.space, self.view);
        let mut merge = ChangeMerger::new(self.past);
        let mut chains = Chains::new(space.compact_revision(), self.shows_wal);
        let mut pass = |merged: Vec<MergedChange<'s, 'a>>, found: Vec<(ObjectKey<'a>, bool)>| {
            let mut found = found.into_iter();
            let mut all = Vec::with_capacity(merged.len());
            for change in merged {
                let object = match change.is_in_db {
                    true => found.next(),
                    false => self.prefixes.parse(change.record.kv.key).map(|key| (key, false)),
                };
                let Some((key, is_newest)) = object else { continue };
                all.extend(self.follow(&mut chains, change, key, is_newest));
            }
            all.retain(|change| change.is_stored || wanted(&change.key));
            render_all(&all, &render, &mut take)
        };
        changes(
            space,
            &Span { from: None, to: Some(view.revision()) },
            progress,
            |records| {
                let (mut stored, mut found) = (Vec::new(), Vec::new());
                for record in records {
                    let record = record?;
                    let Some(key) = self.prefixes.parse(record.kv.key).filter(&wanted) else {
                        continue;
                    };
                    // In a damaged db, the WAL may have later versions.
                    let is_newest = !self.shows_wal
                        && view.get(record.kv.key)?.is_some_and(|newest| newest.key == record.key);
                    stored.push(record);
                    found.push((key, is_newest));
                }
                Ok((stored, found))
            },
            |(stored, found)| pass(merge.interleave_with(stored), found),
        )?;
        pass(merge.remaining_wal_changes(), Vec::new())
    }

    /// Returns the change with its previous version, if it is listed.
    fn follow(
        &self,
        chains: &mut Chains<'s, 'a>,
        mut change: MergedChange<'s, 'a>,
        key: ObjectKey<'a>,
        is_newest: bool,
    ) -> Option<Change<'a>> {
        let previous = chains.follow(&change, is_newest);
        if !self.shows_wal {
            change.wal_details = None;
        }
        let is_listed = (change.is_in_db || self.shows_wal) && self.listed.includes(&change);
        is_listed.then(|| Change {
            key,
            record: change.record,
            before: previous.record,
            missing: previous.missing,
            has_earlier: previous.is_shown,
            logged: change.wal_details.copied(),
            is_stored: change.is_in_db,
        })
    }
}

/// Renders changes in parallel, and passes the results to `take` in order.
fn render_all<'a, T: Send>(
    mut rest: &[Change<'a>],
    render: &(impl Fn(&Change<'a>) -> Option<T> + Sync),
    take: &mut impl FnMut(T) -> Result<(), Error>,
) -> Result<(), Error> {
    while !rest.is_empty() {
        let mut bytes = 0;
        let full = rest.iter().position(|change| {
            bytes += change.record.kv.value.len();
            bytes > AT_ONCE
        });
        let (batch, others) = rest.split_at(full.map_or(rest.len(), |full| full.max(1)));
        let made: Vec<Option<T>> = parallel::map(batch, render);
        made.into_iter().flatten().try_for_each(&mut *take)?;
        rest = others;
    }
    Ok(())
}
