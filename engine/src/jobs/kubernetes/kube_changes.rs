//! Reads all changes of objects that the history still has, in the order of revisions, each with the object's previous
//! version.

use std::{collections::HashMap, time::Duration};

use rayon::prelude::*;
use serde::Serialize;

use super::kube_read::Stored;
use crate::{
    base::progress::Progress,
    error::Error,
    input::clock::Clock,
    keyspace::mvcc::{
        KeySpace, Record, View,
        log::{Span, changes},
    },
    kubernetes::kube::{self, Object, ObjectKey, Prefixes, encryption::Configuration},
};

/// Bytes of values that are decoded in parallel before the caller gets the results. A larger value is decoded alone.
const AT_ONCE: usize = 32 << 20;

/// Minimum lifetime of an expired object. Events live for an hour by default, and no cluster is expected to use a
/// shorter `--event-ttl` than this.
const SHORTEST_LIFE: Duration = Duration::from_secs(300);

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
}

/// A change of an object.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Change<'a> {
    pub(crate) key: ObjectKey<'a>,
    /// The record that etcd stored. That of a deletion only has a key.
    pub(crate) record: Record<'a>,
    /// The previous version. `None` if the object did not exist, or if that version is compacted.
    pub(crate) before: Option<Record<'a>>,
}

impl<'a> Change<'a> {
    pub(crate) fn revision(&self) -> i64 {
        self.record.key.revision.main
    }

    /// Returns how the object changed. If the log does not show why an object with a lease was removed, it counts as
    /// expired, unless it was too new.
    pub(crate) fn verb(&self, clock: &Clock) -> Verb {
        match (self.record.key.tombstone, self.record.kv.version) {
            (true, _) => match clock.made_by(self.revision()) {
                Some(entry) if entry.revokes => Verb::Expire,
                None if self.may_expire(clock) => Verb::Expire,
                _ => Verb::Delete,
            },
            (false, 1) => Verb::Create,
            (false, _) => Verb::Update,
        }
    }

    fn may_expire(&self, clock: &Clock) -> bool {
        let Some(before) = self.before.filter(|before| before.kv.lease != 0) else { return false };
        let written = clock.written(before.kv.mod_revision).not_before;
        let ended = clock.written(self.revision()).not_after;
        let age = written.zip(ended).map(|(written, ended)| ended.time.since(written.time));
        age.is_none_or(|age| age >= SHORTEST_LIFE)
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
                all.extend(
                    Some(Change { key, record, before }).filter(|it| it.revision() >= first),
                );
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
