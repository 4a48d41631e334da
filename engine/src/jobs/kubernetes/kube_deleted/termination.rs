//! Finds the moment at which a namespace began to terminate. What was deleted before that is not part of the loss.
//!
//! That moment is the write that gave the Namespace its `deletionTimestamp`. If neither the history nor the log has this write, only
//! times are left to compare.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    time::Duration,
};

use serde::Serialize;

use super::{
    lives::{FoundIn, Life, Value},
    show::{Item, Shower, object},
};
use crate::{
    base::time::Time,
    error::Error,
    input::wal_changes::EffectOnKeys,
    jobs::kubernetes::{
        kube::{decode, read},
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
    /// When it began, in whole seconds of the API server's clock; `None` if no version that shows it can be read.
    pub began: Option<Time>,
    /// The revision with which it began, if the history has it.
    pub revision: Option<i64>,
    /// Raft index of the entry with which it began, if only the log has it.
    pub raft_index: Option<u64>,
    /// Whether the namespace is still terminating. The objects that it still has are not returned.
    pub unfinished: bool,
    /// Whether it began before [`since`](super::Options::since), so that objects may be missing.
    pub partial: bool,
    /// With [`clean`](super::Options::clean), the objects that are left out because a client had deleted them before.
    pub earlier_left_out: Vec<String>,
    /// With `clean`, the objects that are returned although they may have been deleted before.
    pub maybe_earlier: Vec<String>,
    #[serde(skip)]
    uid: String,
}

/// By the key of the Namespace.
type Terminations<'k> = BTreeMap<&'k [u8], Termination>;

impl Termination {
    fn of(name: &str, last: Option<&Object>) -> Self {
        Self {
            namespace: name.to_owned(),
            began: last.and_then(Object::terminating_since),
            uid: last.map(Object::uid).unwrap_or_default().to_owned(),
            ..Self::default()
        }
    }

    fn has(&self, version: &Object) -> bool {
        version.uid() == self.uid && version.terminating_since().is_some()
    }
}

/// Whether the controller has yet to report on a terminating Namespace. It does so after its first round of deletions.
fn is_untouched(namespace: &Object) -> bool {
    let has = |pointer| namespace.json().pointer(pointer).is_some();
    has("/spec/finalizers/0") && !has("/status/conditions/0")
}

impl<'i> Shower<'_, 'i> {
    /// Returns the last deletion of each namespace. For `kubectl apply`, takes the `chosen` objects back to its beginning.
    pub(super) fn terminations<'k>(
        &self,
        chosen: &mut Vec<Item<'k, 'i>>,
    ) -> Result<Vec<Termination>, Error>
    where
        'i: 'k,
    {
        let mut all = self.terminated(chosen)?;
        if all.is_empty() {
            return Ok(Vec::new());
        }
        self.find_in_history(&mut all)?;
        if all.values().any(|one| one.revision.is_none()) {
            self.find_in_log(&mut all)?;
        }
        for one in all.values_mut() {
            let by_time = one.began.is_some() && one.began < self.options.since;
            one.partial = one.revision.map_or(by_time, |at| at.saturating_add(1) < self.first);
        }
        if self.options.clean {
            self.rewind(&all, chosen)?;
            chosen.retain(|item| {
                self.place(&all, item)
                    .and_then(|key| all.get_mut(key))
                    .is_none_or(|one| self.is_lost_in(one, item))
            });
        }
        Ok(all.into_values().collect())
    }

    /// The namespaces that are deleted or terminating.
    fn terminated<'k>(&self, chosen: &[Item<'k, 'i>]) -> Result<Terminations<'k>, Error>
    where
        'i: 'k,
    {
        let (search, mut all) = (self.search, Terminations::new());
        // The lives of a key are in order, so the last one stays.
        for item in chosen.iter().filter(|item| item.key.is_namespace()) {
            let last = object(search, item, None).and_then(Result::ok);
            all.insert(item.etcd_key, Termination::of(item.key.name, last.as_ref()));
        }
        let affected: HashSet<&str> = chosen.iter().map(|item| item.key.namespace).collect();
        let existing = search.layout.objects().filter(|(_, key)| key.is_namespace());
        for (etcd_key, key) in existing.filter(|(_, key)| affected.contains(key.name)) {
            let found = read(search.view, etcd_key, key, search.configuration, None)?;
            let one = Termination::of(key.name, found.and_then(|it| it.object.ok()).as_ref());
            if one.began.is_some() {
                all.insert(etcd_key, Termination { unfinished: true, ..one });
            }
        }
        Ok(all)
    }

    /// The key in `all` of the namespace of `item`.
    fn place<'k>(&self, all: &Terminations<'k>, item: &Item<'_, '_>) -> Option<&'k [u8]> {
        let (prefix, key) = self.search.prefixes.find(item.etcd_key)?;
        let name = if key.is_namespace() { key.name } else { key.namespace };
        // OpenShift and aggregated API servers have prefixes without namespaces.
        let cluster = match self.search.layout.coverage.clusters.as_slice() {
            [only] => only.as_str(),
            _ => prefix,
        };
        all.get_key_value(format!("{cluster}/namespaces/{name}").as_bytes()).map(|(key, _)| *key)
    }

    fn find_in_history(&self, all: &mut Terminations<'_>) -> Result<(), Error> {
        let (compacted, mut seen) = (self.search.space.compact_revision(), HashSet::new());
        for Record { kv, .. } in self.puts(&|record| all.contains_key(record.kv.key))? {
            if let Some((one, version)) = all.get_mut(kv.key).zip(self.decoded(kv.key, kv.value))
                && one.has(&version)
                && seen.insert(kv.key)
                && (kv.mod_revision > compacted || is_untouched(&version))
            {
                one.revision = Some(kv.mod_revision);
            }
        }
        Ok(())
    }

    fn find_in_log(&self, all: &mut Terminations<'_>) -> Result<(), Error> {
        for request in self.search.wal.requests() {
            self.search.progress.go_on()?;
            for write in
                request.writes.iter().filter(|write| write.effect != EffectOnKeys::Unchanged)
            {
                if let Some(one) = all.get_mut(write.key)
                    && one.revision.is_none()
                    && let Some(version) =
                        write.value.and_then(|value| self.decoded(write.key, value))
                    && one.has(&version)
                    && is_untouched(&version)
                {
                    one.raft_index.get_or_insert(request.index);
                }
            }
        }
        Ok(())
    }

    /// Gives the objects the versions from before the termination, during which controllers remove finalizers and scale down.
    fn rewind(&self, all: &Terminations<'_>, chosen: &mut [Item<'_, 'i>]) -> Result<(), Error> {
        let changed = chosen.iter().enumerate().filter_map(|(place, item)| {
            let began = all.get(self.place(all, item)?)?.revision?;
            let created = item.life.created?;
            (created < began && began <= item.life.revision?)
                .then_some((item.etcd_key, (place, created..began)))
        });
        let changed: HashMap<_, _> = changed.collect();
        let place = |record: &Record<'_>| {
            let (place, revisions) = changed.get(record.kv.key)?;
            revisions.contains(&record.kv.mod_revision).then_some(*place)
        };
        for record in self.puts(&|record| place(record).is_some())? {
            if let Some(Item { life, .. }) = place(&record).and_then(|place| chosen.get_mut(place))
            {
                life.value = Some(Value { bytes: record.kv.value, found_in: FoundIn::History });
                (life.revision, life.older) = (Some(record.kv.mod_revision), None);
            }
        }
        Ok(())
    }

    /// Returns whether an object may have been there when `termination` began, and names it there unless it certainly was.
    fn is_lost_in(&self, termination: &mut Termination, item: &Item<'_, '_>) -> bool {
        if item.key.is_namespace() {
            return true;
        }
        let object = object(self.search, item, None).and_then(Result::ok);
        // Only a finalizer had kept such an object.
        let was_ending = object.as_ref().and_then(Object::terminating_since).is_some()
            && item.life.revision.zip(termination.revision).is_some_and(|(own, began)| own < began);
        let is_earlier =
            if was_ending { Some(true) } else { self.is_earlier(&item.life, termination) };
        let names = match is_earlier {
            Some(false) => return true,
            Some(true) => &mut termination.earlier_left_out,
            None => &mut termination.maybe_earlier,
        };
        if !item.key.is_event() && !object.is_some_and(|object| object.is_remade()) {
            names.push(name(item));
        }
        is_earlier.is_none()
    }

    /// Returns whether a life ended before `termination` began; `None` if nothing tells.
    fn is_earlier(&self, life: &Life<'_>, termination: &Termination) -> Option<bool> {
        let compacted = self.search.compacted();
        match (life.deleted, termination.revision, life.deleted_by.zip(termination.raft_index)) {
            (Some(deleted), Some(began), _) => return Some(deleted < began),
            // A later deletion would be in the history.
            (None, Some(began), _) if began > compacted => return Some(true),
            (Some(deleted), None, _) if deleted > compacted && termination.began.is_some() => {
                return Some(false);
            }
            (.., Some((deleted, began))) => return Some(deleted < began),
            _ => {}
        }
        let (began, deleted) = (termination.began?, self.deleted(life));
        if deleted.not_after.is_some_and(|latest| latest.time < began) {
            return Some(true);
        }
        (deleted.not_before?.time >= began.plus(Duration::from_secs(1))).then_some(false)
    }

    /// The `wanted` puts of the history, in order.
    pub(super) fn puts(
        &self,
        wanted: &(dyn Fn(&Record<'i>) -> bool + Sync),
    ) -> Result<Vec<Record<'i>>, Error> {
        let (span, mut all) =
            (Span { from: None, to: Some(self.search.view.revision()) }, Vec::new());
        let read = |records: &mut dyn Iterator<Item = Result<Record<'i>, mvcc::Error>>| {
            records
                .filter(|it| it.as_ref().map_or(true, |it| !it.key.tombstone && wanted(it)))
                .collect()
        };
        changes(self.search.space, &span, self.search.progress, read, |found: Vec<_>| {
            all.extend(found);
            Ok::<_, Error>(())
        })?;
        Ok(all)
    }

    pub(super) fn decoded(&self, etcd_key: &[u8], value: &[u8]) -> Option<Object> {
        let stored = Stored { key: self.search.object(etcd_key)?, etcd_key, value, revision: 0 };
        decode(&stored, self.search.configuration, None).ok()
    }
}

fn name(item: &Item<'_, '_>) -> String {
    format!("{}/{}", with_group(item.key.resource, item.key.group), item.key.name)
}
