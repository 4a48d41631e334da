//! Reads all changes of objects that the history still has, in the order of revisions, each with the object's previous
//! version.

use std::{collections::HashMap, sync::OnceLock};

use rayon::prelude::*;
use serde::Serialize;

use super::{kube_leases::Leases, kube_read::Stored, kube_store::Store};
use crate::{
    base::progress::Progress,
    error::Error,
    input::clock::Clock,
    jobs::reading::versions::{KeyVersion, missing_from_db},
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
        if let Some(entry) = clock.made_by(change.revision()) {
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
}

impl<'a> Change<'a> {
    pub(crate) fn revision(&self) -> i64 {
        self.record.key.revision.main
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
    mut take: impl FnMut(T) -> Result<(), Error>,
) -> Result<(), Error> {
    let object = |key: &'a [u8]| {
        let key = prefixes.parse(key)?;
        wanted(&key).then_some(key)
    };
    let mut last_of: HashMap<&'a [u8], Record<'a>> = HashMap::new();
    changes(
        space,
        &Span { from: None, to: Some(view.revision()) },
        progress,
        |records| {
            let mut found = Vec::new();
            for record in records {
                let record = record?;
                let Some(key) = object(record.kv.key) else { continue };
                let newest = view.get(record.kv.key)?;
                let is_newest = newest.is_some_and(|newest| newest.key == record.key);
                found.push((key, record, is_newest));
            }
            Ok(found)
        },
        |found| {
            let mut all = Vec::with_capacity(found.len());
            for (key, record, is_newest) in found {
                let is_last = is_newest || record.key.tombstone;
                let before = match is_last {
                    true => last_of.remove(record.kv.key),
                    false => last_of.insert(record.kv.key, record),
                };
                let previous = before.as_ref().map(KeyVersion::of);
                let missing = missing_from_db(previous, &record, space.compact_revision());
                if record.key.revision.main >= first {
                    let before = before.filter(|_| missing == 0);
                    all.push(Change { key, record, before, missing });
                }
            }
            let mut rest = all.as_slice();
            while !rest.is_empty() {
                let mut bytes = 0;
                let full = rest.iter().position(|change| {
                    bytes += change.record.kv.value.len();
                    bytes > AT_ONCE
                });
                let (batch, others) = rest.split_at(full.map_or(rest.len(), |full| full.max(1)));
                let made: Vec<Option<T>> = batch.par_iter().map(&render).collect();
                made.into_iter().flatten().try_for_each(&mut take)?;
                rest = others;
            }
            Ok(())
        },
    )
}
