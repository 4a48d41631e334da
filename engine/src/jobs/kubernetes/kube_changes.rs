//! Reads all changes of objects that the history still has, in the order of revisions, each with
//! the object's previous version.

use std::sync::OnceLock;

use serde::Serialize;

use super::{
    kube_compared::{Compared, changed_values},
    kube_leases::LeaseLifetimes,
    kube_read::Stored,
    kube_store::Store,
    kube_versions::VersionTracker,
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

/// Bytes of values that are decoded in parallel before the caller gets the results. A larger value
/// is decoded alone.
const BATCH_BYTES: usize = 32 << 20;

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
    /// They are read on first use, because few answers need them and they cost a pass over the
    /// records.
    leases: OnceLock<Option<LeaseLifetimes>>,
}

impl<'a> Verbs<'a> {
    pub(super) fn new(store: &'a Store<'a>) -> Self {
        Self { store, leases: OnceLock::new() }
    }

    /// Returns the verb of a change. A tombstone does not say whether a client deleted the object
    /// or its lease expired, so the WAL decides that if it can, and else the lifetimes of the
    /// leases.
    pub(super) fn of(&self, change: &Change<'_>, clock: &Clock) -> Verb {
        if !change.record.key.tombstone {
            return if change.record.kv.version == 1 { Verb::Create } else { Verb::Update };
        }
        if let Some(wal_details) = change.wal_details {
            return if wal_details.revokes_lease { Verb::Expire } else { Verb::Delete };
        }
        if let Some(entry) = clock.entry_that_created_revision(change.revision()) {
            return if entry.revokes { Verb::Expire } else { Verb::Delete };
        }
        match change.before.map(|before| before.kv.lease) {
            None if change.key.is_event() => Verb::Remove,
            None | Some(0) => Verb::Delete,
            Some(lease) => {
                let leases = self.leases.get_or_init(|| LeaseLifetimes::read(self.store)).as_ref();
                leases.map_or(Verb::Remove, |leases| leases.removal_cause(change.revision(), lease))
            }
        }
    }
}

/// A change of an object.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Change<'a> {
    pub(crate) key: ObjectKey<'a>,
    /// The record that etcd stored. For a deletion, it only has a key.
    pub(crate) record: Record<'a>,
    /// The previous version. `None` if the object did not exist, or if that version is compacted or
    /// missing.
    pub(crate) before: Option<Record<'a>>,
    /// Minimum number of versions before this one that the db lacks, although no compaction removed
    /// them.
    pub(crate) missing_versions: u64,
    /// Whether the answer has an earlier version of the object. If not, `before` may still come
    /// from the WAL.
    pub(crate) has_earlier: bool,
    /// What the WAL shows about the change, if the answer includes the past.
    pub(crate) wal_details: Option<WalChangeDetails<'a>>,
    /// Whether the db has the record. If not, its numbers are 0 unless they are proven.
    pub(crate) is_in_db: bool,
}

impl<'a> Change<'a> {
    pub(crate) fn revision(&self) -> i64 {
        self.record.key.revision.main
    }

    /// Returns what the WAL shows about the change, if the db lacks it.
    pub(crate) fn wal_only_details(&self) -> Option<&WalChangeDetails<'a>> {
        self.wal_details.as_ref().filter(|_| !self.is_in_db)
    }

    /// Returns whether the change was certainly applied, which is true of every record in the db.
    pub(crate) fn took_effect(&self) -> bool {
        self.wal_only_details().is_none_or(WalChangeDetails::certainly_took_effect)
    }

    /// Returns whether the change comes from an entry that is not known to be committed.
    pub(crate) fn is_uncommitted(&self, committed: Committed) -> bool {
        match self.wal_only_details() {
            Some(wal_details) => wal_details.request_outcome == Outcome::PossiblyUncommitted,
            None => committed.lacks(self.revision()),
        }
    }

    /// Returns the earliest and the latest possible time of the change.
    pub(crate) fn written(&self, clock: &Clock) -> Bounds {
        let merged = MergedChange {
            record: self.record,
            wal_details: self.wal_details.as_ref(),
            is_in_db: self.is_in_db,
        };
        merged.write_time_bounds(|revision| clock.written(revision))
    }

    /// Returns what is known about the earlier versions. `before` is the previous one, if it can be
    /// read.
    pub(crate) fn earlier<'v>(&self, before: Option<&'v Object>) -> Earlier<'v> {
        match (before, self.record.kv.version) {
            (_, 1) => Earlier::Nothing,
            (Some(before), _) => Earlier::Version(before.json()),
            (None, _) if self.missing_versions > 0 => Earlier::Writes(0),
            (None, writes) => Earlier::Writes(writes),
        }
    }

    /// Decodes the object that this change stored; `None` for a deletion.
    pub(crate) fn object(
        &self,
        encryption: Option<&Configuration>,
    ) -> Option<Result<Object, kube::Error>> {
        (!self.record.key.tombstone).then(|| self.decode(&self.record, encryption))
    }

    /// Decodes the previous version; `None` if it is unknown.
    pub(crate) fn object_before(
        &self,
        encryption: Option<&Configuration>,
    ) -> Option<Result<Object, kube::Error>> {
        self.before.map(|before| self.decode(&before, encryption))
    }

    fn decode(
        &self,
        record: &Record<'a>,
        configuration: Option<&Configuration>,
    ) -> Result<Object, kube::Error> {
        Object::decode(&self.stored(record).plaintext(configuration)?)
    }

    /// Returns the object as it is stored in `record`, which is this change's record or the
    /// previous version.
    pub(crate) fn stored(&self, record: &Record<'a>) -> Stored<'a> {
        let (etcd_key, value, revision) = (record.kv.key, record.kv.value, record.kv.mod_revision);
        Stored { key: self.key, etcd_key, value, revision }
    }
}

/// Passes each change of the `wanted` objects below `prefixes` to `render`, and the results to
/// `consume`, from revision `first` up to the revision of `view`. Skips changes for which `render`
/// returns `None`.
///
/// Only keeps versions that a later one follows, so that memory grows with the history and not with
/// the number of objects.
///
/// # Errors
/// If a page or record is damaged, or `consume` returns an error.
pub(crate) fn walk<'a, T: Send>(
    (space, view): (&KeySpace<'a>, &View<'a>),
    prefixes: &Prefixes,
    first: i64,
    progress: &dyn Progress,
    wanted: impl Fn(&ObjectKey<'a>) -> bool + Sync,
    render: impl Fn(&Change<'a>) -> Option<T> + Sync,
    consume: impl FnMut(T) -> Result<(), Error>,
) -> Result<(), Error> {
    let past = WalHistory::default();
    let listed = ChangeFilter { first_revision: first, last_revision: 0, since: None, until: None };
    let scope = Scope { space, view, prefixes, past: &past, shows_wal: false, listed };
    scope.walk(progress, wanted, render, consume)
}

/// The changes that a job reads.
pub(super) struct Scope<'s, 'a> {
    pub space: &'s KeySpace<'a>,
    pub view: &'s View<'a>,
    pub prefixes: &'s Prefixes,
    /// The changes that were found in the WAL.
    pub past: &'s WalHistory<'a>,
    /// Whether to list the changes of `past`. Otherwise they only serve as previous versions.
    pub shows_wal: bool,
    /// The revisions and times of the changes to list.
    pub listed: ChangeFilter,
}

/// What a job needs to know about a store before it lists changes.
pub(super) struct HistoryContext<'a> {
    pub compared_with_wal: Compared,
    /// The values that were changed without etcd.
    pub changed_values: Vec<Finding>,
    pub past: WalHistory<'a>,
    pub clock: Clock,
}

impl<'a> HistoryContext<'a> {
    /// Reads the context for the `wanted` objects. `reading` must be the options that `store` was
    /// opened with.
    pub(super) fn read(
        store: &Store<'a>,
        reading: &member::Options,
        shows_wal: bool,
        wanted: &(dyn Fn(&ObjectKey<'a>) -> bool + Sync),
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        // Most of the inference of outcomes runs on one thread, so the other threads check the
        // values meanwhile.
        let (past, (compared, clock)) = parallel::join(
            || read_wal_history(store, shows_wal, wanted, &CancellationOnly(progress)),
            || (changed_values(store.input, reading, progress), Clock::read(store.input, progress)),
        );
        let (compared_with_wal, changed_values) = compared?;
        Ok(Self { compared_with_wal, changed_values, past: past?, clock: clock? })
    }
}

/// Reads the changes of the `wanted` objects from the WAL. Without `shows_wal`, they are only
/// needed after a compaction: the previous version of an object shows which client changed it.
fn read_wal_history<'a>(
    store: &Store<'a>,
    shows_wal: bool,
    wanted: &(dyn Fn(&ObjectKey<'a>) -> bool + Sync),
    progress: &dyn Progress,
) -> Result<WalHistory<'a>, Error> {
    let Store { input, space, layout, .. } = *store;
    let is_wanted = |key: &'a [u8]| layout.prefixes.parse(key).is_some_and(|key| wanted(&key));
    let is_needed = shows_wal || space.compact_revision() > 0;
    let mut history = WalHistory::read_if(is_needed, input, space, &is_wanted, progress)?;
    history.retain_range_deletions(|_, _| false);
    if !shows_wal {
        history.period = None;
    }
    Ok(history)
}

impl<'s, 'a> Scope<'s, 'a> {
    /// Like [`walk`], but merges the changes from the WAL into those from the db.
    pub(super) fn walk<T: Send>(
        &self,
        progress: &dyn Progress,
        wanted: impl Fn(&ObjectKey<'a>) -> bool + Sync,
        render: impl Fn(&Change<'a>) -> Option<T> + Sync,
        mut consume: impl FnMut(T) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let (space, view) = (self.space, self.view);
        let mut merger = ChangeMerger::new(self.past);
        let mut tracker = VersionTracker::new(space.compact_revision(), self.shows_wal);
        // `object_keys` has the parsed key of each change from the db, and whether that change is
        // the object's newest.
        let mut process_batch =
            |merged: Vec<MergedChange<'s, 'a>>, object_keys: Vec<(ObjectKey<'a>, bool)>| {
                let mut object_keys = object_keys.into_iter();
                let mut batch = Vec::with_capacity(merged.len());
                for change in merged {
                    let object = match change.is_in_db {
                        true => object_keys.next(),
                        false => self.prefixes.parse(change.record.kv.key).map(|key| (key, false)),
                    };
                    let Some((key, is_newest)) = object else { continue };
                    batch.extend(self.follow(&mut tracker, change, key, is_newest));
                }
                batch.retain(|change| change.is_in_db || wanted(&change.key));
                render_all(&batch, &render, &mut consume)
            };

        changes(
            space,
            &Span { from: None, to: Some(view.revision()) },
            progress,
            |records| {
                let (mut stored, mut object_keys) = (Vec::new(), Vec::new());
                for record in records {
                    let record = record?;
                    let Some(key) = self.prefixes.parse(record.kv.key).filter(&wanted) else {
                        continue;
                    };
                    // In a damaged db, the WAL may have later versions.
                    let is_newest = !self.shows_wal
                        && view.get(record.kv.key)?.is_some_and(|newest| newest.key == record.key);
                    stored.push(record);
                    object_keys.push((key, is_newest));
                }
                Ok((stored, object_keys))
            },
            |(stored, object_keys)| process_batch(merger.interleave_with(stored), object_keys),
        )?;
        process_batch(merger.remaining_wal_changes(), Vec::new())
    }

    /// Returns the change with its previous version, if it is listed.
    fn follow(
        &self,
        tracker: &mut VersionTracker<'s, 'a>,
        mut change: MergedChange<'s, 'a>,
        key: ObjectKey<'a>,
        is_newest: bool,
    ) -> Option<Change<'a>> {
        let previous = tracker.follow(&change, is_newest);
        if !self.shows_wal {
            change.wal_details = None;
        }
        let is_listed = (change.is_in_db || self.shows_wal) && self.listed.includes(&change);
        is_listed.then(|| Change {
            key,
            record: change.record,
            before: previous.record,
            missing_versions: previous.missing,
            has_earlier: previous.is_shown,
            wal_details: change.wal_details.copied(),
            is_in_db: change.is_in_db,
        })
    }
}

/// Renders changes in parallel, in batches of up to [`BATCH_BYTES`], and passes the results to
/// `consume` in order.
fn render_all<'a, T: Send>(
    mut rest: &[Change<'a>],
    render: &(impl Fn(&Change<'a>) -> Option<T> + Sync),
    consume: &mut impl FnMut(T) -> Result<(), Error>,
) -> Result<(), Error> {
    while !rest.is_empty() {
        let mut bytes = 0;
        let overflow = rest.iter().position(|change| {
            bytes += change.record.kv.value.len();
            bytes > BATCH_BYTES
        });
        let (batch, others) =
            rest.split_at(overflow.map_or(rest.len(), |overflow| overflow.max(1)));
        let rendered: Vec<Option<T>> = parallel::map(batch, render);
        rendered.into_iter().flatten().try_for_each(&mut *consume)?;
        rest = others;
    }
    Ok(())
}
