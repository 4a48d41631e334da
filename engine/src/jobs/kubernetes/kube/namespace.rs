//! Selects the objects that bring one namespace back, and tells what else they need.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::{
    base::collections::CollectTree,
    base::{progress::Progress, time::Time},
    error::{Cause, Error},
    jobs::{
        kubernetes::kube::{Caveats, decode},
        kubernetes::kube_read::{self, Stored},
        kubernetes::kube_store::Store,
    },
    kubernetes::kube::{Object, ObjectKey, encryption::Configuration, with_group},
};

/// What is left out of a namespace for `kubectl apply`, and what its objects need from the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Restoring {
    /// Number of objects that are left out because the cluster recreates them.
    pub remade_left_out: u64,
    /// Number of Events, which are left out.
    pub events_left_out: u64,
    /// The names of the definitions that the custom resources need, such as `widgets.example.com`.
    pub definitions: Vec<String>,
    /// The claims that were bound to a volume.
    pub claims: Vec<Claim>,
    /// What does not come back as it was.
    #[serde(flatten)]
    pub caveats: Caveats,
    /// When the deletion of the namespace began, if this state is later. It may then lack objects.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub terminating_since: Option<Time>,
}

/// A PersistentVolumeClaim that names its volume. It stays pending until that volume exists and is free.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Claim {
    /// The name of the claim.
    pub name: String,
    /// The name of the PersistentVolume.
    pub volume: String,
    /// The volume's reclaim policy, such as `Retain` or `Delete`; `None` if the input has no such volume, or it cannot be read.
    pub reclaim_policy: Option<String>,
}

/// An etcd key, and the object that it names.
pub(super) type Named<'k> = (&'k [u8], ObjectKey<'k>);

/// Returns the keys of a namespace and of the objects in it, in the order in which they can be created.
///
/// # Errors
/// If there are none, or several clusters have the namespace.
pub(super) fn keys<'k>(store: &Store<'k>, namespace: &str) -> Result<Vec<Named<'k>>, Error> {
    let objects = store.layout.objects().filter(|(_, key)| key.belongs_to(namespace));
    let mut keys: Vec<_> = objects.collect();
    keys.sort_by_key(|(_, key)| key.apply_order());
    let message = match keys.iter().filter(|(_, key)| key.is_namespace()).count() {
        _ if keys.is_empty() => format!(
            "no namespace {namespace:?}: choose an older backup or revision, or look for deleted objects"
        ),
        0 | 1 => return Ok(keys),
        _ => format!(
            "several clusters contain the namespace {namespace:?}: choose one of the prefixes {:?}",
            store.layout.coverage.clusters
        ),
    };
    Err(Error::new(Cause::Option(message.into())).at(&store.input.located().path))
}

/// Like [`keys`], without Events and without the objects that the cluster recreates. Objects that cannot be read stay.
///
/// # Errors
/// As [`keys`], and if a page or record is damaged.
pub(super) fn restorable<'k>(
    store: &Store<'k>,
    namespace: &str,
    configuration: Option<&Configuration>,
    progress: &dyn Progress,
) -> Result<(Vec<Named<'k>>, Restoring), Error> {
    let (events, keys): (Vec<_>, Vec<_>) =
        keys(store, namespace)?.into_iter().partition(|(_, key)| key.is_event());
    let facts = read(store, &keys, configuration, progress, |object| {
        let is_remade = object.is_remade();
        let caveats = if is_remade { Caveats::of_remade(&object) } else { Caveats::of(&object) };
        (is_remade, Claim::of(&object), caveats, object.terminating_since())
    })?;
    let mut restoring = Restoring { events_left_out: events.len() as u64, ..Restoring::default() };
    let mut kept = Vec::new();
    for (named, facts) in keys.into_iter().zip(facts) {
        let (is_remade, claim, caveats, terminating_since) = facts.unwrap_or_default();
        restoring.caveats.add(caveats);
        restoring.claims.extend(claim);
        restoring.remade_left_out += u64::from(is_remade);
        if named.1.is_namespace() {
            restoring.terminating_since = terminating_since;
        }
        kept.extend((!is_remade).then_some(named));
    }
    add_policies(store, &mut restoring.claims, configuration, progress)?;
    let resources: BTreeSet<_> =
        kept.iter().map(|(_, key)| with_group(key.resource, key.group)).collect_set();
    let defined = store.layout.objects().filter(|(_, key)| key.is_definition());
    let needed = defined.filter(|(_, key)| resources.contains(key.name));
    restoring.definitions = needed.map(|(_, key)| key.name.to_owned()).collect();
    Ok((kept, restoring))
}

impl Claim {
    /// Returns `object` as a claim without a reclaim policy, if it is a claim that names a volume.
    pub(in crate::jobs) fn of(object: &Object) -> Option<Self> {
        let is_claim = (object.api_version(), object.kind()) == ("v1", "PersistentVolumeClaim");
        let volume = object.json().pointer("/spec/volumeName").filter(|_| is_claim)?.as_str()?;
        let name = object.name().to_owned();
        Some(Self { name, volume: volume.to_owned(), reclaim_policy: None })
    }
}

/// Looks up the reclaim policies of the volumes of `claims`.
///
/// # Errors
/// If a page or record is damaged.
pub(in crate::jobs) fn add_policies(
    store: &Store<'_>,
    claims: &mut [Claim],
    configuration: Option<&Configuration>,
    progress: &dyn Progress,
) -> Result<(), Error> {
    if claims.is_empty() {
        return Ok(());
    }
    let names: BTreeSet<&str> = claims.iter().map(|claim| claim.volume.as_str()).collect_set();
    let volumes = store.layout.objects().filter(|(_, key)| {
        (key.group, key.resource) == ("", "persistentvolumes") && names.contains(key.name)
    });
    let volumes: Vec<_> = volumes.collect();
    let policies = read(store, &volumes, configuration, progress, |volume| {
        Some(volume.json().pointer("/spec/persistentVolumeReclaimPolicy")?.as_str()?.to_owned())
    })?;
    let policies: BTreeMap<_, _> =
        volumes.iter().map(|(_, key)| key.name).zip(policies).collect_map();
    for claim in claims {
        claim.reclaim_policy = policies.get(claim.volume.as_str()).cloned().flatten().flatten();
    }
    Ok(())
}

/// Decodes the objects at `keys`, and returns what `take` makes of each; `None` for one that cannot be read.
fn read<T: Send>(
    store: &Store<'_>,
    keys: &[Named<'_>],
    configuration: Option<&Configuration>,
    progress: &dyn Progress,
    take: impl Fn(Object) -> T + Sync,
) -> Result<Vec<Option<T>>, Error> {
    let stored = keys.iter().map(|(etcd_key, key)| kube_read::stored(store.view, etcd_key, *key));
    let stored: Vec<Option<Stored<'_>>> = stored.collect::<Result<_, _>>()?;
    let taken = store.input.values().map(
        &stored,
        |one| one.map(|one| one.value).unwrap_or_default(),
        progress,
        |one, value| Some(take(decode(&Stored { value, ..(*one)? }, configuration, None).ok()?)),
    );
    Ok(taken?)
}
