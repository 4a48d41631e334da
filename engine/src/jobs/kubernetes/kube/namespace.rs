//! Selects the objects that bring a namespace or a whole cluster back, and tells what else they
//! need.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::{
    base::{progress::Progress, time::Time},
    error::{Cause, Error},
    jobs::{
        kubernetes::kube::{Caveats, Explicitness, Omission, decode},
        kubernetes::kube_read::{self, Stored},
        kubernetes::kube_store::Store,
    },
    kubernetes::kube::{
        Object, ObjectKey, encryption::Configuration, view::ResourceRequest, with_group,
    },
};

/// What is left out of the output for `kubectl apply`, and what its objects need from the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Restoring {
    /// Number of objects that are left out because the cluster recreates them.
    pub remade_left_out: u64,
    /// Number of Events, which are left out.
    pub events_left_out: u64,
    /// The names of the definitions that the custom resources need, such as `widgets.example.com`,
    /// unless they are included.
    pub definitions: Vec<String>,
    /// Whether the objects include custom resources and their definition. `kubectl apply` must then
    /// run twice, because it looks up all kinds first.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_definitions: bool,
    /// The claims that were bound to a volume that is not included.
    pub claims: Vec<Claim>,
    /// What does not come back as it was.
    #[serde(flatten)]
    pub caveats: Caveats,
    /// When the deletion of the namespace began, if this state is later. It may then lack objects.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub terminating_since: Option<Time>,
    /// For a whole cluster, the namespaces whose deletion had begun.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub terminating_namespaces: Vec<String>,
}

/// A PersistentVolumeClaim that names its volume. It stays pending until that volume exists and is
/// free.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Claim {
    /// The name of the claim.
    pub name: String,
    /// The name of the PersistentVolume.
    pub volume: String,
    /// The volume's reclaim policy, such as `Retain` or `Delete`; `None` if the input has no such
    /// volume, or it cannot be read.
    pub reclaim_policy: Option<String>,
}

/// An etcd key, and the object that it names.
pub(super) type KeyPair<'k> = (&'k [u8], ObjectKey<'k>);

/// Returns the keys of a namespace and of the objects in it.
///
/// # Errors
/// If there are none.
pub(super) fn namespace_keys<'k>(
    store: &Store<'k>,
    namespace: &str,
) -> Result<Vec<KeyPair<'k>>, Error> {
    let objects = store.layout.objects().filter(|(_, key)| key.belongs_to(namespace));
    let keys: Vec<_> = objects.collect();
    if !keys.is_empty() {
        return Ok(keys);
    }
    let message = format!(
        "no namespace {namespace:?}: choose an older backup or revision, or look for deleted objects"
    );
    Err(Error::new(Cause::Option(message.into())).at(&store.input.located().path))
}

/// The objects to bring back.
pub(super) struct Scope<'s> {
    /// `None` for the whole cluster.
    pub(super) namespace: Option<&'s str>,
    /// The requests, of which some may name a type or an object beside `all`.
    pub(super) requests: &'s [ResourceRequest],
    /// Whether an object matches the selectors.
    pub(super) matches: &'s (dyn Fn(&Object) -> bool + Sync),
}

impl Scope<'_> {
    /// Returns the keys in this scope, in the order in which their objects can be created. A
    /// namespace comes with the cluster-scoped objects that were requested explicitly.
    fn keys<'k>(&self, store: &Store<'k>) -> Result<Vec<KeyPair<'k>>, Error> {
        let mut keys = match self.namespace {
            Some(namespace) => {
                let is_requested_extra = |key: &ObjectKey<'_>| {
                    key.namespace.is_empty()
                        && !key.belongs_to(namespace)
                        && self.explicitness(key) != Explicitness::All
                };
                let mut keys = namespace_keys(store, namespace)?;
                keys.extend(store.layout.objects().filter(|(_, key)| is_requested_extra(key)));
                keys
            }
            None => store.layout.objects().collect(),
        };
        keys.retain(|(_, key)| !key.is_internal());
        keys.sort_by_key(|(_, key)| key.apply_order_by_resource());
        Ok(keys)
    }

    fn explicitness(&self, key: &ObjectKey<'_>) -> Explicitness {
        Explicitness::for_key(self.requests, key)
    }
}

/// Whether an object that could be read is restored.
enum Outcome {
    /// It does not match the selectors.
    Unselected,
    /// It is left out for this reason.
    Omitted(Omission, Caveats),
    /// It is restored.
    Kept { caveats: Caveats, claim: Option<Claim>, terminating_since: Option<Time> },
}

/// Returns the keys of the objects in `scope`, in the order in which they can be created. Leaves
/// out Events and what [`Omission`] describes. Objects that cannot be read stay.
///
/// # Errors
/// As [`namespace_keys`], if the scope has several clusters, or if a page or record is damaged.
pub(super) fn restorable<'k>(
    store: &Store<'k>,
    scope: &Scope<'_>,
    configuration: Option<&Configuration>,
    progress: &dyn Progress,
) -> Result<(Vec<KeyPair<'k>>, Restoring), Error> {
    let is_omitted_event =
        |(_, key): &KeyPair<'_>| key.is_event() && scope.explicitness(key) == Explicitness::All;
    let (events, keys): (Vec<_>, Vec<_>) =
        scope.keys(store)?.into_iter().partition(is_omitted_event);
    let outcomes = map_objects(store, &keys, configuration, progress, |key, object| {
        match Omission::of(&object, scope.explicitness(key)) {
            _ if !(scope.matches)(&object) => Outcome::Unselected,
            Some(omission) => Outcome::Omitted(omission, Caveats::of_omitted(&object, omission)),
            None => Outcome::Kept {
                caveats: Caveats::of(&object),
                claim: Claim::of(&object),
                terminating_since: object.terminating_since().filter(|_| key.is_namespace()),
            },
        }
    })?;

    let mut restoring = Restoring { events_left_out: events.len() as u64, ..Restoring::default() };
    let mut kept = Vec::new();
    for (key_pair @ (_, key), outcome) in keys.into_iter().zip(outcomes) {
        match outcome {
            None => kept.push(key_pair),
            Some(Outcome::Unselected) => {}
            Some(Outcome::Omitted(omission, caveats)) => {
                restoring.remade_left_out += u64::from(omission == Omission::Remade);
                restoring.caveats.add(caveats);
            }
            Some(Outcome::Kept { caveats, claim, terminating_since }) => {
                restoring.caveats.add(caveats);
                restoring.claims.extend(claim);
                if scope.namespace == Some(key.name) && key.is_namespace() {
                    restoring.terminating_since = terminating_since;
                } else if terminating_since.is_some() {
                    restoring.terminating_namespaces.push(key.name.to_owned());
                }
                kept.push(key_pair);
            }
        }
    }

    // Report the volumes and definitions that the kept objects need.
    let names_of = |resource: &str| -> BTreeSet<&str> {
        let keys = kept.iter().filter(|(_, key)| key.resource == resource);
        keys.map(|(_, key)| key.name).collect::<BTreeSet<_>>()
    };
    let (volumes, definitions) =
        (names_of("persistentvolumes"), names_of("customresourcedefinitions"));
    restoring.claims.retain(|claim| !volumes.contains(claim.volume.as_str()));
    add_reclaim_policies(store, &mut restoring.claims, configuration, progress)?;
    let resources: BTreeSet<_> =
        kept.iter().map(|(_, key)| with_group(key.resource, key.group)).collect();
    let defined = store.layout.objects().filter(|(_, key)| key.is_definition());
    for (_, key) in defined.filter(|(_, key)| resources.contains(key.name)) {
        match definitions.contains(key.name) {
            true => restoring.has_definitions = true,
            false => restoring.definitions.push(key.name.to_owned()),
        }
    }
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
pub(in crate::jobs) fn add_reclaim_policies(
    store: &Store<'_>,
    claims: &mut [Claim],
    configuration: Option<&Configuration>,
    progress: &dyn Progress,
) -> Result<(), Error> {
    if claims.is_empty() {
        return Ok(());
    }
    let names: BTreeSet<&str> = claims.iter().map(|claim| claim.volume.as_str()).collect();
    let volumes = store.layout.objects().filter(|(_, key)| {
        (key.group, key.resource) == ("", "persistentvolumes") && names.contains(key.name)
    });
    let volumes: Vec<_> = volumes.collect();
    let policies = map_objects(store, &volumes, configuration, progress, |_, volume| {
        Some(volume.json().pointer("/spec/persistentVolumeReclaimPolicy")?.as_str()?.to_owned())
    })?;
    let policies: BTreeMap<_, _> = volumes.iter().map(|(_, key)| key.name).zip(policies).collect();
    for claim in claims {
        claim.reclaim_policy = policies.get(claim.volume.as_str()).cloned().flatten().flatten();
    }
    Ok(())
}

/// Decodes the objects at `keys`, and returns the result of `convert` for each; `None` for one that
/// cannot be read.
fn map_objects<T: Send>(
    store: &Store<'_>,
    keys: &[KeyPair<'_>],
    configuration: Option<&Configuration>,
    progress: &dyn Progress,
    convert: impl Fn(&ObjectKey<'_>, Object) -> T + Sync,
) -> Result<Vec<Option<T>>, Error> {
    let stored = keys.iter().map(|(etcd_key, key)| kube_read::stored(store.view, etcd_key, *key));
    let stored: Vec<Option<Stored<'_>>> = stored.collect::<Result<_, _>>()?;
    let converted = store.input.values().map(
        &stored,
        |stored| stored.map(|stored| stored.value).unwrap_or_default(),
        progress,
        |stored, value| {
            let stored = Stored { value, ..(*stored)? };
            Some(convert(&stored.key, decode(&stored, configuration, None).ok()?))
        },
    );
    Ok(converted?)
}
