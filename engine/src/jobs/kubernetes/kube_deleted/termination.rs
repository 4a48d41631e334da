//! Finds the moment at which a namespace began to terminate. What was deleted before that is not
//! part of the loss.
//!
//! That moment is the write that gave the Namespace its `deletionTimestamp`. If neither the history
//! nor the log has this write, only times are left to compare.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    time::Duration,
};

use serde::Serialize;

use super::{
    lives::{FoundIn, Life, Value},
    show::{Item, Presenter, decode_item},
};
use crate::{
    base::time::Time,
    error::Error,
    input::wal_changes::EffectOnKeys,
    jobs::kubernetes::{
        kube::{decode, read_object},
        kube_read::Stored,
    },
    keyspace::mvcc::{
        self, Record,
        log::{Span, changes},
    },
    kubernetes::kube::{Object, with_group},
};

/// The deletion of a namespace. Objects are named as `RESOURCE/NAME`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Termination {
    /// The name of the namespace.
    pub namespace: String,
    /// When the deletion began, in whole seconds of the API server's clock; `None` if no version
    /// that shows it can be read.
    pub began: Option<Time>,
    /// The revision with which it began, if the history has it.
    pub revision: Option<i64>,
    /// Raft index of the entry with which it began, if only the log has it.
    pub raft_index: Option<u64>,
    /// Whether the namespace is still terminating. The objects that it still has are not returned.
    pub unfinished: bool,
    /// Whether it began before [`since`](super::Options::since), so that objects may be missing.
    pub partial: bool,
    /// With [`clean`](super::Options::clean), the objects that are left out because a client had
    /// deleted them before.
    pub earlier_left_out: Vec<String>,
    /// With `clean`, the objects that are returned although they may have been deleted before.
    pub maybe_earlier: Vec<String>,
    /// The uid of the Namespace; empty if it cannot be read.
    #[serde(skip)]
    uid: String,
}

/// The terminations, by the etcd key of their Namespace.
type Terminations<'k> = BTreeMap<&'k [u8], Termination>;

impl Termination {
    /// Describes the deletion of the namespace `name`, as far as its `last` version shows it.
    fn of(name: &str, last: Option<&Object>) -> Self {
        Self {
            namespace: name.to_owned(),
            began: last.and_then(Object::terminating_since),
            uid: last.map(Object::uid).unwrap_or_default().to_owned(),
            ..Self::default()
        }
    }

    /// Returns whether `version` is a version of this Namespace from after its deletion began.
    fn includes(&self, version: &Object) -> bool {
        version.uid() == self.uid && version.terminating_since().is_some()
    }
}

/// Returns whether the namespace controller has not yet reported on a terminating Namespace. It
/// does so after its first round of deletions.
fn is_newly_terminating(namespace: &Object) -> bool {
    let has = |pointer| namespace.json().pointer(pointer).is_some();
    has("/spec/finalizers/0") && !has("/status/conditions/0")
}

impl<'i> Presenter<'_, 'i> {
    /// Returns the last deletion of each namespace. With `clean`, it also resets the `chosen`
    /// objects to their state when that deletion began, and removes those that were deleted before.
    pub(super) fn terminations<'k>(
        &self,
        chosen: &mut Vec<Item<'k, 'i>>,
    ) -> Result<Vec<Termination>, Error>
    where
        'i: 'k,
    {
        let mut terminations = self.find_terminations(chosen)?;
        if terminations.is_empty() {
            return Ok(Vec::new());
        }

        self.find_start_in_history(&mut terminations)?;
        if terminations.values().any(|termination| termination.revision.is_none()) {
            self.find_start_in_wal(&mut terminations)?;
        }
        for termination in terminations.values_mut() {
            let began_before_since =
                termination.began.is_some() && termination.began < self.options.since;
            termination.partial = termination.revision.map_or(began_before_since, |revision| {
                revision.saturating_add(1) < self.first_revision
            });
        }

        if self.options.clean {
            self.rewind(&terminations, chosen)?;
            chosen.retain(|item| {
                self.namespace_key(&terminations, item)
                    .and_then(|key| terminations.get_mut(key))
                    .is_none_or(|termination| self.keep_or_report(termination, item))
            });
        }
        Ok(terminations.into_values().collect())
    }

    /// Returns the deleted namespaces among `chosen`, and the terminating ones that have lost an
    /// object in `chosen`.
    fn find_terminations<'k>(&self, chosen: &[Item<'k, 'i>]) -> Result<Terminations<'k>, Error>
    where
        'i: 'k,
    {
        let (search, mut terminations) = (self.search, Terminations::new());
        // The lives of a key are in order, so the last one stays.
        for item in chosen.iter().filter(|item| item.key.is_namespace()) {
            let last = decode_item(search, item, None).and_then(Result::ok);
            terminations.insert(item.etcd_key, Termination::of(item.key.name, last.as_ref()));
        }

        let affected: HashSet<&str> = chosen.iter().map(|item| item.key.namespace).collect();
        let existing = search.layout.objects().filter(|(_, key)| key.is_namespace());
        for (etcd_key, key) in existing.filter(|(_, key)| affected.contains(key.name)) {
            let found = read_object(search.view, etcd_key, key, search.configuration, None)?;
            let termination =
                Termination::of(key.name, found.and_then(|it| it.object.ok()).as_ref());
            if termination.began.is_some() {
                terminations.insert(etcd_key, Termination { unfinished: true, ..termination });
            }
        }
        Ok(terminations)
    }

    /// Returns the key of the Namespace to which `item` belongs, if `terminations` has it.
    fn namespace_key<'k>(
        &self,
        terminations: &Terminations<'k>,
        item: &Item<'_, '_>,
    ) -> Option<&'k [u8]> {
        let (prefix, key) = self.search.prefixes.find(item.etcd_key)?;
        let name = if key.is_namespace() { key.name } else { key.namespace };
        // OpenShift and aggregated API servers have prefixes without namespaces.
        let cluster = match self.search.layout.coverage.clusters.as_slice() {
            [only] => only.as_str(),
            _ => prefix,
        };
        terminations
            .get_key_value(format!("{cluster}/namespaces/{name}").as_bytes())
            .map(|(key, _)| *key)
    }

    /// Sets the revision of each termination to that of the first terminating version in the
    /// history. A version up to the compaction may not be the first, so it only counts if the
    /// controller has not reported on it.
    fn find_start_in_history(&self, terminations: &mut Terminations<'_>) -> Result<(), Error> {
        let (compact_revision, mut seen) = (self.search.space.compact_revision(), HashSet::new());
        for Record { kv, .. } in
            self.history_puts(&|record| terminations.contains_key(record.kv.key))?
        {
            if let Some((termination, version)) =
                terminations.get_mut(kv.key).zip(self.decode_value(kv.key, kv.value))
                && termination.includes(&version)
                && seen.insert(kv.key)
                && (kv.mod_revision > compact_revision || is_newly_terminating(&version))
            {
                termination.revision = Some(kv.mod_revision);
            }
        }
        Ok(())
    }

    /// Sets the raft index of each termination without a revision to that of the first entry that
    /// marked its Namespace as terminating.
    fn find_start_in_wal(&self, terminations: &mut Terminations<'_>) -> Result<(), Error> {
        for request in self.search.wal.requests() {
            self.search.progress.go_on()?;
            for write in
                request.writes.iter().filter(|write| write.effect != EffectOnKeys::Unchanged)
            {
                if let Some(termination) = terminations.get_mut(write.key)
                    && termination.revision.is_none()
                    && let Some(version) =
                        write.value.and_then(|value| self.decode_value(write.key, value))
                    && termination.includes(&version)
                    && is_newly_terminating(&version)
                {
                    termination.raft_index.get_or_insert(request.index);
                }
            }
        }
        Ok(())
    }

    /// Gives the objects their versions from before the termination, because controllers remove
    /// finalizers and scale down during it.
    fn rewind(
        &self,
        terminations: &Terminations<'_>,
        chosen: &mut [Item<'_, 'i>],
    ) -> Result<(), Error> {
        let changed = chosen.iter().enumerate().filter_map(|(position, item)| {
            let began = terminations.get(self.namespace_key(terminations, item)?)?.revision?;
            let created = item.life.created?;
            (created < began && began <= item.life.revision?)
                .then_some((item.etcd_key, (position, created..began)))
        });
        let changed: HashMap<_, _> = changed.collect();
        let position = |record: &Record<'_>| {
            let (position, revisions) = changed.get(record.kv.key)?;
            revisions.contains(&record.kv.mod_revision).then_some(*position)
        };
        for record in self.history_puts(&|record| position(record).is_some())? {
            if let Some(Item { life, .. }) =
                position(&record).and_then(|position| chosen.get_mut(position))
            {
                life.value = Some(Value { bytes: record.kv.value, found_in: FoundIn::History });
                (life.revision, life.older_revision) = (Some(record.kv.mod_revision), None);
            }
        }
        Ok(())
    }

    /// Returns whether to restore an object, because it may have existed when `termination` began.
    /// Unless it certainly did, its name is added to one of the lists in `termination`.
    fn keep_or_report(&self, termination: &mut Termination, item: &Item<'_, '_>) -> bool {
        if item.key.is_namespace() {
            return true;
        }
        let object = decode_item(self.search, item, None).and_then(Result::ok);
        // An object whose deletion had begun earlier was only kept by a finalizer.
        let was_ending = object.as_ref().and_then(Object::terminating_since).is_some()
            && item
                .life
                .revision
                .zip(termination.revision)
                .is_some_and(|(revision, began)| revision < began);
        let is_earlier =
            if was_ending { Some(true) } else { self.is_earlier(&item.life, termination) };
        let names = match is_earlier {
            Some(false) => return true,
            Some(true) => &mut termination.earlier_left_out,
            None => &mut termination.maybe_earlier,
        };
        if !item.key.is_event() && !object.is_some_and(|object| object.is_remade()) {
            names.push(full_name(item));
        }
        is_earlier.is_none()
    }

    /// Returns whether a life ended before `termination` began; `None` if that is unknown.
    fn is_earlier(&self, life: &Life<'_>, termination: &Termination) -> Option<bool> {
        let compact_revision = self.search.compact_revision();
        match (life.deleted, termination.revision, life.deleted_by.zip(termination.raft_index)) {
            (Some(deleted), Some(began), _) => return Some(deleted < began),
            // A later deletion would be in the history.
            (None, Some(began), _) if began > compact_revision => return Some(true),
            (Some(deleted), None, _)
                if deleted > compact_revision && termination.began.is_some() =>
            {
                return Some(false);
            }
            (.., Some((deleted, began))) => return Some(deleted < began),
            _ => {}
        }

        // Only the times are left to compare, and `began` is truncated to whole seconds.
        let (began, deleted) = (termination.began?, self.deletion_time(life));
        if deleted.not_after.is_some_and(|latest| latest.time < began) {
            return Some(true);
        }
        (deleted.not_before?.time >= began.plus(Duration::from_secs(1))).then_some(false)
    }

    /// Returns the `wanted` puts of the history, in the order of revisions.
    pub(super) fn history_puts(
        &self,
        wanted: &(dyn Fn(&Record<'i>) -> bool + Sync),
    ) -> Result<Vec<Record<'i>>, Error> {
        let (span, mut records) =
            (Span { from: None, to: Some(self.search.view.revision()) }, Vec::new());
        let read = |records: &mut dyn Iterator<Item = Result<Record<'i>, mvcc::Error>>| {
            records
                .filter(|it| it.as_ref().map_or(true, |it| !it.key.tombstone && wanted(it)))
                .collect()
        };
        changes(self.search.space, &span, self.search.progress, read, |found: Vec<_>| {
            records.extend(found);
            Ok::<_, Error>(())
        })?;
        Ok(records)
    }

    /// Decodes the value of a key; `None` if the key names no object or the value cannot be read.
    pub(super) fn decode_value(&self, etcd_key: &[u8], value: &[u8]) -> Option<Object> {
        let stored =
            Stored { key: self.search.object_key(etcd_key)?, etcd_key, value, revision: 0 };
        decode(&stored, self.search.configuration, None).ok()
    }
}

/// Returns the name of an object as `RESOURCE/NAME`.
fn full_name(item: &Item<'_, '_>) -> String {
    format!("{}/{}", with_group(item.key.resource, item.key.group), item.key.name)
}
