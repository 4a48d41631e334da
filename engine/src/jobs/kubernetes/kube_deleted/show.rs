//! Selects, sorts and decodes deleted objects.

use std::collections::{HashMap, HashSet};

use super::{
    Deleted, Missing, Options, Summary,
    lives::Life,
    search::{Objects, Search},
};
use crate::{
    base::parallel,
    error::Error,
    input::clock::{Bounds, Clock},
    jobs::{
        Sink,
        kubernetes::kube::{
            Caveats, Claim, Explicitness, KeysByResource, Omission, decode, read_object, resources,
            view_error,
        },
        kubernetes::kube_read::{BATCH, Stored},
        kubernetes::kube_wanted::names,
        reading::sink::sink_error,
    },
    kubernetes::kube::{
        Fields, Object, ObjectKey,
        view::{ResourceRequest, Resources},
        with_group,
    },
};

/// A deleted object.
#[derive(Clone, Copy)]
pub(super) struct Item<'k, 'i> {
    pub(super) etcd_key: &'k [u8],
    pub(super) key: ObjectKey<'k>,
    pub(super) life: Life<'i>,
}

/// Converts deleted objects to [`Deleted`].
pub(super) struct Presenter<'s, 'i> {
    pub(super) search: &'s Search<'i>,
    pub(super) objects: &'s Objects<'i>,
    pub(super) options: &'s Options,
    clock: &'s Clock,
    /// The first revision that may have been written at [`Options::since`] or later.
    pub(super) first_revision: i64,
    resources: Resources,
}

/// Passes the objects that `options` select to `sink`.
///
/// # Errors
/// If an argument is invalid, a page or record is damaged, the work was interrupted, or the sink
/// fails.
pub(super) fn show<'i, T: Send, S: Sink<T>>(
    search: &Search<'i>,
    objects: &Objects<'i>,
    options: &Options,
    (clock, first_revision): (&Clock, i64),
    render: &(impl Fn(Deleted) -> T + Sync),
    sink: &mut S,
) -> Result<Summary, Error> {
    let item = |(etcd_key, life)| Some(Item { etcd_key, key: search.object_key(etcd_key)?, life });
    let ended = objects.ended.iter().map(|(key, life)| (key.as_ref(), *life));
    let items: Vec<Item<'_, '_>> = ended.filter_map(item).collect();
    let presenter = Presenter {
        search,
        objects,
        options,
        clock,
        first_revision,
        resources: requestable_resources(search, &items)?,
    };
    let requests =
        ResourceRequest::parse(&options.arguments, &presenter.resources).map_err(view_error)?;
    let mut chosen: Vec<Item<'_, '_>> = items
        .into_iter()
        .filter(|item| options.includes(item.key, &requests) && presenter.is_recent(&item.life))
        .collect();
    chosen.sort_by_key(|item| item.key.apply_order());

    let mut summary = Summary {
        missing: missing(search, options, &requests, &chosen),
        events_left_out: objects.lacks_events,
        left_out_to: objects.dropped_to,
        ..Summary::default()
    };
    if options.clean {
        keep_newest(&mut chosen);
    }
    if !options.names_type() {
        summary.terminations = presenter.terminations(&mut chosen)?;
    }
    let mut interrupted = HashSet::new();
    if options.clean {
        summary.existing_left_out = leave_out_existing(search, objects, &requests, &mut chosen)?;
        interrupted = presenter.interrupted_uids(&chosen)?;
        summary.has_definitions = has_definitions(&chosen);
    }

    let volumes = chosen.iter().filter(|item| item.key.resource == "persistentvolumes");
    let volumes: HashSet<&str> = volumes.map(|item| item.key.name).collect();
    for batch in chosen.chunks(BATCH) {
        search.progress.go_on()?;
        let shown = parallel::try_map(batch, |item| -> Result<_, Error> {
            let explicitness = Explicitness::for_key(&requests, &item.key);
            let (deleted, caveats) = presenter.describe(item, explicitness, &interrupted)?;
            let mut deleted = match deleted {
                Ok(deleted) => deleted,
                Err(omission) => return Ok((Err(omission), caveats)),
            };
            let hides = explicitness.hides(&item.key, &options.objects, options.clean);
            let hidden = deleted.object.take_if(|_| hides).map(|_| deleted.resource.clone());
            let facts = (deleted.reason.clone(), deleted.found_in.is_none(), deleted.exists_again);
            let claim = deleted.object.as_ref().filter(|_| options.clean).and_then(Claim::of);
            Ok((Ok((facts, claim, hidden, render(deleted))), caveats))
        });
        for (shown, caveats) in shown? {
            summary.caveats.add(caveats);
            let ((reason, is_lost, exists_again), claim, hidden, rendered) = match shown {
                Ok(shown) => shown,
                Err(omission) => {
                    summary.remade_left_out += u64::from(omission == Omission::Remade);
                    continue;
                }
            };
            if let Some(resource) = hidden {
                *summary.secrets_left_out.entry(resource).or_default() += 1;
            }
            summary.objects += 1;
            summary.claims.extend(claim.filter(|claim| !volumes.contains(claim.volume.as_str())));
            summary.lost += u64::from(is_lost);
            summary.existing += u64::from(exists_again);
            if let Some(reason) = reason {
                *summary.unreadable.entry(reason).or_default() += 1;
            }
            sink.push(rendered).map_err(sink_error)?;
        }
    }
    Ok(summary)
}

/// Returns the resources that can be requested, including those whose definitions were deleted.
fn requestable_resources(search: &Search<'_>, items: &[Item<'_, '_>]) -> Result<Resources, Error> {
    let mut places = KeysByResource::new();
    for (etcd_key, key) in search.layout.objects().filter(|(_, key)| key.is_definition()) {
        places.entry((key.group, key.resource)).or_default().push((etcd_key, key));
    }
    let ended: HashMap<&[u8], &Item<'_, '_>> =
        items.iter().map(|item| (item.etcd_key, item)).collect();
    for Item { etcd_key, key, .. } in items {
        places.entry((key.group, key.resource)).or_default().push((etcd_key, *key));
    }
    resources(&places, |(etcd_key, key), fields| {
        let found = read_object(search.view, etcd_key, *key, search.configuration, fields)?;
        let existing = found.and_then(|found| found.object.ok());
        let ended = || decode_item(search, ended.get(etcd_key)?, fields)?.ok();
        Ok(existing.or_else(ended))
    })
}

/// Decodes the version that was found; `None` if only the name is left.
pub(super) fn decode_item(
    search: &Search<'_>,
    Item { etcd_key, key, life }: &Item<'_, '_>,
    fields: Option<&Fields>,
) -> Option<Result<Object, crate::kubernetes::kube::Error>> {
    let value = life.value?.bytes;
    let revision = life.older_revision.or(life.revision).unwrap_or_default();
    let stored = Stored { key: *key, etcd_key, value, revision };
    Some(decode(&stored, search.configuration, fields))
}

impl Options {
    /// Returns whether the arguments name a type.
    pub(super) fn names_type(&self) -> bool {
        self.arguments.iter().any(|argument| argument != "all")
    }

    /// Returns whether the requests and the namespace select an object.
    fn includes(&self, key: ObjectKey<'_>, requests: &[ResourceRequest]) -> bool {
        let is_requested = |request: &ResourceRequest| names(request, &key);
        let is_in_namespace = |namespace: &str| match key.namespace {
            // Without a type, the namespace itself is the only cluster-scoped object to return.
            "" => self.names_type() || key.belongs_to(namespace),
            object_namespace => object_namespace == namespace,
        };
        // Clients cannot create the objects that API servers use internally.
        let is_internal = key.is_internal() && (self.clean || self.arguments.is_empty());
        !is_internal
            && self.namespace.as_deref().is_none_or(is_in_namespace)
            && requests.iter().any(is_requested)
    }
}

/// Keeps only the newest object with each name. Otherwise `kubectl apply` would change one into the
/// other.
fn keep_newest(chosen: &mut Vec<Item<'_, '_>>) {
    chosen.dedup_by(|newer, older| {
        let is_same = newer.etcd_key == older.etcd_key;
        if is_same && newer.life.value.is_some() {
            *older = *newer;
        }
        is_same
    });
}

/// Removes objects that exist again, unless the arguments name them, and returns their number.
/// `kubectl apply` would revert them to their old state.
fn leave_out_existing(
    search: &Search<'_>,
    objects: &Objects<'_>,
    requests: &[ResourceRequest],
    chosen: &mut Vec<Item<'_, '_>>,
) -> Result<u64, Error> {
    let is_named = |key: ObjectKey<'_>| {
        requests.iter().any(|request| request.name.as_deref() == Some(key.name))
    };
    let mut kept = Vec::with_capacity(chosen.len());
    for item in chosen.iter() {
        if is_named(item.key) || !search.exists_again(objects, item.etcd_key)? {
            kept.push(*item);
        }
    }
    let left_out = chosen.len() - kept.len();
    *chosen = kept;
    Ok(left_out as u64)
}

/// Returns whether the objects include custom resources and their definition.
fn has_definitions(chosen: &[Item<'_, '_>]) -> bool {
    let keys = || chosen.iter().map(|item| item.key);
    let defined: HashSet<&str> =
        keys().filter(ObjectKey::is_definition).map(|key| key.name).collect();
    keys().any(|key| defined.contains(with_group(key.resource, key.group).as_str()))
}

/// Returns the requested names that are not among the chosen objects, and whether such objects
/// exist.
fn missing(
    search: &Search<'_>,
    options: &Options,
    requests: &[ResourceRequest],
    chosen: &[Item<'_, '_>],
) -> Vec<Missing> {
    let mut missing = Vec::new();
    for request in requests {
        let Some(name) = &request.name else { continue };
        let is_requested =
            |key: ObjectKey<'_>| options.includes(key, std::slice::from_ref(request));
        if chosen.iter().any(|item| item.life.value.is_some() && is_requested(item.key)) {
            continue;
        }
        let exists = search.layout.objects().any(|(_, key)| is_requested(key));
        missing.push(Missing { name: format!("{}/{name}", request.resource.full_name()), exists });
    }

    if let Some(namespace) = options.namespace.as_ref().filter(|_| chosen.is_empty())
        && missing.is_empty()
    {
        let exists = search.layout.objects().any(|(_, key)| key.belongs_to(namespace));
        missing.push(Missing { name: format!("namespaces/{namespace}"), exists });
    }
    missing
}

impl Presenter<'_, '_> {
    /// Decodes and describes a deleted object, or returns why it is left out. `interrupted` has the
    /// uids of the Pods and Jobs that were stopped by their deletion.
    fn describe(
        &self,
        item: &Item<'_, '_>,
        explicitness: Explicitness,
        interrupted: &HashSet<String>,
    ) -> Result<(Result<Deleted, Omission>, Caveats), Error> {
        let Item { key, life, .. } = *item;
        // `clean` needs the managed fields to learn who made an object, and removes them itself.
        let fields = Fields::without((!self.options.clean).then_some("metadata.managedFields"));
        let decoded = decode_item(self.search, item, Some(&fields)).transpose();
        let reason = decoded.as_ref().err().map(ToString::to_string);
        let mut object = decoded.ok().flatten();
        let uid = object.as_ref().map(|object| object.uid().to_owned());

        let mut caveats = Caveats::default();
        if let Some(object) = object.as_mut().filter(|_| self.options.clean) {
            if interrupted.contains(object.uid())
                && let Some(fields) = object.json_mut().as_object_mut()
            {
                fields.remove("status");
            }
            if let Some(omission) = Omission::of(object, explicitness) {
                return Ok((Err(omission), Caveats::of_omitted(object, omission)));
            }
            caveats = Caveats::of(object);
            object.clean();
        }

        let resource = self.resources.of(key.group, key.resource);
        let entry =
            life.deleted.and_then(|revision| self.clock.entry_that_created_revision(revision));
        let committed = self.search.input.committed();
        let exists_again = self.search.exists_again(self.objects, item.etcd_key)?;
        let deleted = Deleted {
            resource: with_group(key.resource, key.group),
            kind: resource
                .map_or_else(|| key.resource.to_owned(), |resource| resource.short_kind()),
            namespace: key.namespace.to_owned(),
            name: key.name.to_owned(),
            uid: uid.filter(|uid| !uid.is_empty()),
            found_in: life.found_in(),
            revision: life.older_revision.or(life.revision).filter(|_| life.value.is_some()),
            outdated: life.older_revision.is_some(),
            deleted_revision: life.deleted,
            deleted: self.deletion_time(&life),
            raft_index: life.deleted_by.or(entry.map(|entry| entry.index)),
            uncommitted: life.deleted.is_some_and(|revision| committed.lacks(revision)),
            unverified: life.is_unverified,
            exists_again,
            reason,
            object,
        };
        Ok((Ok(deleted), caveats))
    }

    /// Returns whether an object may have been deleted at [`Options::since`] or later.
    fn is_recent(&self, life: &Life<'_>) -> bool {
        let Some(since) = self.options.since else { return true };
        let compact_revision = self.search.compact_revision();
        match life.deleted {
            Some(revision) if revision > compact_revision => revision >= self.first_revision,
            _ => {
                compact_revision >= self.first_revision
                    && self.deletion_time(life).not_after.is_none_or(|latest| latest.time >= since)
            }
        }
    }

    /// Returns the earliest and the latest time at which an object may have been deleted.
    pub(super) fn deletion_time(&self, life: &Life<'_>) -> Bounds {
        let compact_revision = self.search.compact_revision();
        match (life.deleted, life.deleted_by) {
            (Some(revision), _) if revision > compact_revision => self.clock.written(revision),
            (_, Some(index)) => self.search.wal.write_time_bounds(index),
            (Some(revision), None) => self.clock.written(revision),
            // A later deletion would be in the history.
            (None, None) => Bounds {
                not_before: life.revision.and_then(|last| self.clock.written(last).not_before),
                not_after: self.clock.written(compact_revision).not_after,
            },
        }
    }
}
