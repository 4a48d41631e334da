//! Describes how the objects that `kubectl apply` brings back differ from the originals.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::Value;

use super::Omission;
use crate::kubernetes::kube::Object;

/// Lists what `kubectl apply` does not bring back as it was. Objects are named as `NAMESPACE/NAME`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Caveats {
    /// The kinds of the objects that are left out because the cluster recreates them.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub remade_kinds: BTreeSet<String>,
    /// The Jobs and Pods that are left out because they had finished, each after its kind.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub finished_left_out: Vec<String>,
    /// The objects that lose the reference to their controller, each after its kind.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub without_owner: Vec<String>,
    /// The claims of ephemeral volumes. A Pod of the former name does not start beside a claim that
    /// it does not own.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ephemeral_claims: Vec<String>,
    /// The releases of Helm. Their fields get another manager, with which Helm 4 conflicts.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub helm_releases: BTreeSet<String>,
    /// The Services that lose an address that a client may have chosen, each with that address.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub chosen_addresses: BTreeMap<String, String>,
}

impl Caveats {
    /// Returns the caveats of an object that is left out.
    pub(in crate::jobs) fn of_omitted(object: &Object, omission: Omission) -> Self {
        let (mut caveats, kind) = (Self::default(), object.kind());
        match omission {
            Omission::Finished => {
                caveats.finished_left_out.push(format!("{kind} {}", full_name(object)))
            }
            Omission::Remade => caveats.remade_kinds.extend([kind.to_owned()]),
        }
        caveats
    }

    /// Returns the caveats of an object that is restored. It must still have all its metadata.
    pub(in crate::jobs) fn of(object: &Object) -> Self {
        let name = full_name(object);
        let mut caveats = Self::default();
        caveats.helm_releases.extend(helm_release(object));
        caveats
            .chosen_addresses
            .extend(chosen_address(object).map(|address| (name.clone(), address.to_owned())));
        match (object.kind(), object.controller()) {
            ("PersistentVolumeClaim", Some(("", "Pod"))) => caveats.ephemeral_claims.push(name),
            (kind, Some(_)) => caveats.without_owner.push(format!("{kind} {name}")),
            (_, None) => {}
        }
        caveats
    }

    pub(in crate::jobs) fn add(&mut self, other: Self) {
        self.remade_kinds.extend(other.remade_kinds);
        self.finished_left_out.extend(other.finished_left_out);
        self.without_owner.extend(other.without_owner);
        self.ephemeral_claims.extend(other.ephemeral_claims);
        self.helm_releases.extend(other.helm_releases);
        self.chosen_addresses.extend(other.chosen_addresses);
    }
}

/// Returns `NAMESPACE/NAME`, or `NAME` for a cluster-scoped object.
fn full_name(object: &Object) -> String {
    [object.namespace(), object.name()].join("/").trim_start_matches('/').to_owned()
}

/// Returns the object's Helm release as `NAMESPACE/NAME`. Helm annotates every object of a release,
/// wherever it stores the release itself.
fn helm_release(object: &Object) -> Option<String> {
    let name = object.text_at("/metadata/annotations/meta.helm.sh~1release-name")?;
    let namespace = object.text_at("/metadata/annotations/meta.helm.sh~1release-namespace");
    Some(format!("{}/{name}", namespace.unwrap_or(object.namespace())))
}

/// Returns the cluster IP of a Service if a client may have chosen it. An address that the API
/// server has allocated has no field manager. Without `managedFields`, the two cannot be told
/// apart.
fn chosen_address(object: &Object) -> Option<&str> {
    let is_service = (object.api_version(), object.kind()) == ("v1", "Service");
    let address = object.text_at("/spec/clusterIP").filter(|it| is_service && *it != "None")?;
    let has_chosen = |manager: &Value| {
        ["/fieldsV1/f:spec/f:clusterIP", "/fieldsV1/f:spec/f:clusterIPs"]
            .iter()
            .any(|field| manager.pointer(field).is_some())
    };
    let managers = object.json().pointer("/metadata/managedFields").and_then(Value::as_array);
    managers.is_none_or(|managers| managers.iter().any(has_chosen)).then_some(address)
}
