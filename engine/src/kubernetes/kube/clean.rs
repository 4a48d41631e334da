//! Removes from objects what an API server sets, rejects or would act upon, so that they can be
//! applied again.

use serde_json::{Map, Value};

use super::Object;

/// Metadata that the API server sets. Owner references must go because they contain a uid that does
/// not exist in another cluster, where the garbage collector would delete the object.
const SERVER_METADATA: [&str; 9] = [
    "creationTimestamp",
    "deletionGracePeriodSeconds",
    "deletionTimestamp",
    "generation",
    "managedFields",
    "ownerReferences",
    "resourceVersion",
    "selfLink",
    "uid",
];
/// An annotation that `kubectl apply` writes.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// Finalizers that a deletion in progress adds. In a new object, another deletion would act upon
/// them.
const DELETION_FINALIZERS: [&str; 3] =
    ["customresourcecleanup.apiextensions.k8s.io", "foregroundDeletion", "orphan"];
/// Annotations of a claim that is bound. A new claim with them would count as lost, or wait for a
/// node that may be gone.
const BINDING_ANNOTATIONS: [&str; 3] = [
    "pv.kubernetes.io/bind-completed",
    "pv.kubernetes.io/bound-by-controller",
    "volume.kubernetes.io/selected-node",
];
/// The type of Secrets with the token of a service account, and the annotation with the uid of that
/// account.
const TOKEN_SECRET: (&str, &str) =
    ("kubernetes.io/service-account-token", "kubernetes.io/service-account.uid");
/// Labels and annotations that only objects of the control plane have.
const CONTROL_PLANE_MARKS: [&str; 9] = [
    "apiserver.kubernetes.io/identity",
    "endpoints.kubernetes.io/last-change-trigger-time",
    "endpoints.kubernetes.io/managed-by",
    "ipaddress.kubernetes.io/managed-by",
    "kube-aggregator.kubernetes.io/automanaged",
    "kubernetes.io/config.mirror",
    "openshift.io/internal-registry-auth-token.service-account",
    "openshift.io/token-secret.name",
    "service.beta.openshift.io/originating-service-name",
];
/// The built-in controllers, by group and kind, with the kinds that they make from their own
/// specification. The old runs of a CronJob or BuildConfig count too: they would run a second time.
const CONTROLLERS: [(&str, &str, &[&str]); 12] = [
    ("", "Node", &["Pod"]),
    ("", "Pod", &["ResourceClaim"]),
    ("", "ReplicationController", &["Pod"]),
    ("apps", "DaemonSet", &["ControllerRevision", "Pod"]),
    ("apps", "Deployment", &["ReplicaSet"]),
    ("apps", "ReplicaSet", &["Pod"]),
    ("apps", "StatefulSet", &["ControllerRevision", "Pod"]),
    ("apps.openshift.io", "DeploymentConfig", &["ReplicationController"]),
    ("batch", "CronJob", &["Job"]),
    ("batch", "Job", &["Pod"]),
    ("build.openshift.io", "Build", &["Pod"]),
    ("build.openshift.io", "BuildConfig", &["Build"]),
];
/// The JSON pointer to the label that names the manager of an EndpointSlice, and its values for the
/// built-in controllers.
const SLICE_MANAGERS: (&str, [&str; 2]) = (
    "/metadata/labels/endpointslice.kubernetes.io~1managed-by",
    ["endpointslice-controller.k8s.io", "endpointslicemirroring-controller.k8s.io"],
);
/// ConfigMaps that the control plane puts into every namespace.
const ROOT_CAS: [&str; 2] = ["kube-root-ca.crt", "openshift-service-ca.crt"];
/// Labels with the uid of a Job. The API server adds them to the Job's pods, and rejects them in
/// new objects.
const JOB_UID_LABELS: [&str; 2] = ["batch.kubernetes.io/controller-uid", "controller-uid"];
/// The conditions of a Job whose outcome is decided. The last two are set while its Pods are still
/// terminating.
const JOB_END_CONDITIONS: [&str; 4] = ["Complete", "Failed", "FailureTarget", "SuccessCriteriaMet"];

impl Object {
    /// Removes everything that `kubectl apply` would reject, or that would make another cluster
    /// delete or ignore the object.
    pub fn clean(&mut self) {
        let (kind, is_core) = (self.kind().to_owned(), !self.api_version().contains('/'));
        let is_discovery = self.api_version().starts_with("discovery.k8s.io/");
        let Some(object) = self.json_mut().as_object_mut() else { return };
        object.remove("status");
        if let Some(metadata) = map_at(object, &["metadata"]) {
            SERVER_METADATA.iter().for_each(|name| drop(metadata.remove(*name)));
            remove_entries(metadata, "annotations", &[LAST_APPLIED]);
            remove_deletion_finalizers(metadata);
        }

        match kind.as_str() {
            "Job" => clean_job(object),
            "EndpointSlice" if is_discovery => clean_slice(object),
            "Service" if is_core => clean_service(object),
            "Secret" if is_core => clean_token(object),
            "Pod" if is_core => {
                if let Some(spec) = map_at(object, &["spec"]) {
                    // The node may be gone, and then the pod is deleted again.
                    spec.remove("nodeName");
                    // Ephemeral containers can only be added to a pod that exists.
                    spec.remove("ephemeralContainers");
                }
            }
            // A controller writes the rules, and a second `kubectl apply` would conflict with it.
            "ClusterRole" if object.get("aggregationRule").is_some_and(Value::is_object) => {
                object.remove("rules");
            }
            "PersistentVolumeClaim" if is_core => {
                let metadata = map_at(object, &["metadata"]);
                metadata
                    .into_iter()
                    .for_each(|meta| remove_entries(meta, "annotations", &BINDING_ANNOTATIONS));
            }
            "PersistentVolume" if is_core => {
                if let Some(claim) = map_at(object, &["spec", "claimRef"]) {
                    ["uid", "resourceVersion"].iter().for_each(|name| drop(claim.remove(*name)));
                }
            }
            _ => {}
        }
    }

    /// Returns the group and the kind of the owner that controls this object.
    pub(crate) fn controller(&self) -> Option<(&str, &str)> {
        let mut owners = self.metadata()?.get("ownerReferences")?.as_array()?.iter();
        let owner = owners.find(|owner| owner.get("controller") == Some(&Value::Bool(true)))?;
        let text = |name| owner.get(name).and_then(Value::as_str).unwrap_or_default();
        Some((text("apiVersion").split_once('/').unwrap_or_default().0, text("kind")))
    }

    /// Returns whether this is a Job or a Pod that has succeeded or failed.
    pub(crate) fn is_finished(&self) -> bool {
        match (self.api_version(), self.kind()) {
            ("v1", "Pod") => matches!(self.text_at("/status/phase"), Some("Succeeded" | "Failed")),
            ("batch/v1", "Job") => {
                let conditions =
                    self.json().pointer("/status/conditions").and_then(Value::as_array);
                let is_end = |condition: &Value| {
                    condition["status"] == "True"
                        && JOB_END_CONDITIONS.iter().any(|end| condition["type"] == *end)
                };
                conditions.into_iter().flatten().any(is_end)
            }
            _ => false,
        }
    }

    /// Returns whether a built-in controller or the control plane recreates this object if it is
    /// deleted. An owner alone does not show that: an operator would generate another password, and
    /// a StatefulSet would claim an empty volume.
    pub fn is_remade(&self) -> bool {
        let Some(metadata) = self.metadata() else { return false };
        let (controller, slice_manager) = (self.controller(), self.text_at(SLICE_MANAGERS.0));
        let has_mark = |name: &str| {
            let maps = ["labels", "annotations"].into_iter().filter_map(|map| metadata.get(map));
            maps.into_iter().any(|map| map.get(name).is_some())
        };

        CONTROLLERS.iter().any(|&(group, kind, created_kinds)| controller == Some((group, kind)) && created_kinds.contains(&self.kind()))
            || (self.kind() == "EndpointSlice" && slice_manager.is_some_and(|manager| SLICE_MANAGERS.1.contains(&manager)))
            || self.is_system_object()
            || CONTROL_PLANE_MARKS.iter().any(|name| has_mark(name))
            || (self.kind() == "ConfigMap" && ROOT_CAS.contains(&self.name()))
            // Before 1.33, no label marks the Endpoints of a Service with a selector.
            || (self.kind() == "Endpoints" && is_managed_by(metadata, "kube-controller-manager"))
    }
}

/// Returns whether a client with this name has set fields of an object.
fn is_managed_by(metadata: &Map<String, Value>, manager: &str) -> bool {
    let entries = metadata.get("managedFields").and_then(Value::as_array);
    entries
        .into_iter()
        .flatten()
        .any(|entry| entry.get("manager").is_some_and(|name| name == manager))
}

/// Removes the finalizers that a deletion in progress has added, and the list if it is then empty.
fn remove_deletion_finalizers(metadata: &mut Map<String, Value>) {
    let Some(Value::Array(finalizers)) = metadata.get_mut("finalizers") else { return };
    finalizers.retain(|finalizer| {
        !finalizer.as_str().is_some_and(|name| DELETION_FINALIZERS.contains(&name))
    });
    if finalizers.is_empty() {
        metadata.remove("finalizers");
    }
}

/// Removes the token of a service account, which is only valid for the account with its uid. A
/// controller writes a new one.
fn clean_token(secret: &mut Map<String, Value>) {
    let (token_type, uid_annotation) = TOKEN_SECRET;
    if secret.get("type").is_some_and(|found| found == token_type) {
        secret.remove("data");
        let metadata = map_at(secret, &["metadata"]);
        metadata
            .into_iter()
            .for_each(|metadata| remove_entries(metadata, "annotations", &[uid_annotation]));
    }
}

/// Converts an EndpointSlice to `v1`. API servers such as 1.29 store `v1beta1`, which they do not
/// serve.
fn clean_slice(slice: &mut Map<String, Value>) {
    slice.insert("apiVersion".to_owned(), "discovery.k8s.io/v1".into());
    let endpoints = slice.entry("endpoints").or_insert(Value::Null);
    // kubectl takes null for a missing field, and refuses the whole list of objects.
    if endpoints.is_null() {
        *endpoints = Value::Array(Vec::new());
    }

    for endpoint in endpoints.as_array_mut().into_iter().flatten().filter_map(Value::as_object_mut)
    {
        // An API server ignores the rest of the topology in `v1`.
        let topology = endpoint.remove("topology").unwrap_or_default();
        if let Some(zone) = topology.get("topology.kubernetes.io/zone") {
            endpoint.insert("zone".to_owned(), zone.clone());
        }
    }
}

/// Removes the selector of a Job, unless the user chose it.
fn clean_job(job: &mut Map<String, Value>) {
    let Some(spec) = map_at(job, &["spec"]) else { return };
    if spec.get("manualSelector").is_some_and(|manual| *manual == true) {
        return;
    }
    spec.remove("selector");
    if let Some(pod) = map_at(spec, &["template", "metadata"]) {
        remove_entries(pod, "labels", &JOB_UID_LABELS);
    }
    if let Some(metadata) = map_at(job, &["metadata"]) {
        remove_entries(metadata, "labels", &JOB_UID_LABELS);
    }
}

/// Removes the addresses of a Service, which another one may use by now. Keeps `None`, which is a
/// setting and not an address.
fn clean_service(service: &mut Map<String, Value>) {
    let Some(spec) = map_at(service, &["spec"]) else { return };
    if spec.get("clusterIP").is_some_and(|address| address != "None") {
        spec.remove("clusterIP");
        spec.remove("clusterIPs");
    }
}

/// Returns the JSON object at a path of field names.
fn map_at<'o>(
    object: &'o mut Map<String, Value>,
    path: &[&str],
) -> Option<&'o mut Map<String, Value>> {
    path.iter().try_fold(object, |parent, name| parent.get_mut(*name)?.as_object_mut())
}

/// Removes `entries` from the map in the field `name`, and the map itself if that empties it.
fn remove_entries(object: &mut Map<String, Value>, name: &str, entries: &[&str]) {
    let Some(map) = map_at(object, &[name]) else { return };
    let had_entries = !map.is_empty();
    entries.iter().for_each(|entry| drop(map.remove(*entry)));
    if had_entries && map.is_empty() {
        object.remove(name);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn cleaned(object: Value) -> Value {
        let mut object = Object::decode(&serde_json::to_vec(&object).unwrap()).unwrap();
        object.clean();
        object.into_json()
    }

    #[test]
    fn what_the_api_server_sets_goes_and_what_people_wrote_stays() {
        let uid =
            json!({ "controller-uid": "a", "batch.kubernetes.io/controller-uid": "a", "x": "y" });
        let job = cleaned(json!({
            "apiVersion": "batch/v1", "kind": "Job", "status": { "active": 1 },
            "metadata": { "name": "a", "uid": "u", "resourceVersion": "4", "annotations": { LAST_APPLIED: "{}" },
                          "ownerReferences": [{ "uid": "o" }], "labels": uid },
            "spec": { "selector": { "matchLabels": uid }, "template": { "metadata": { "labels": uid } } },
        }));
        assert_eq!(
            job,
            json!({
                "apiVersion": "batch/v1", "kind": "Job",
                "metadata": { "name": "a", "labels": { "x": "y" } },
                "spec": { "template": { "metadata": { "labels": { "x": "y" } } } },
            })
        );
        let service = |address: &str| {
            let spec =
                json!({ "clusterIP": address, "clusterIPs": [address], "type": "ClusterIP" });
            cleaned(json!({ "apiVersion": "v1", "kind": "Service", "spec": spec }))["spec"].take()
        };
        let metadata = |kind: &str, object: Value| {
            let mut object = object;
            (object["apiVersion"], object["kind"]) = ("v1".into(), kind.into());
            cleaned(object)
        };
        let token = metadata(
            "Secret",
            json!({ "type": TOKEN_SECRET.0, "data": { "token": "eA==" },
                    "metadata": { "annotations": { TOKEN_SECRET.1: "u", "kubernetes.io/service-account.name": "a" } } }),
        );
        assert_eq!(token["data"], Value::Null);
        assert_eq!(
            token["metadata"]["annotations"],
            json!({ "kubernetes.io/service-account.name": "a" })
        );
        let claim = json!({ "metadata": { "finalizers": ["orphan", "kubernetes.io/pvc-protection"],
                                          "annotations": { BINDING_ANNOTATIONS[0]: "yes" } } });
        assert_eq!(
            metadata("PersistentVolumeClaim", claim)["metadata"],
            json!({ "finalizers": ["kubernetes.io/pvc-protection"] })
        );
        assert_eq!(service("10.0.0.1"), json!({ "type": "ClusterIP" }));
        assert_eq!(service("None")["clusterIP"], "None");
    }

    #[test]
    fn an_endpoint_slice_gets_the_version_that_is_served() {
        let slice = |version: &str, endpoints: Value| {
            let api_version = format!("discovery.k8s.io/{version}");
            json!({ "apiVersion": api_version, "kind": "EndpointSlice", "endpoints": endpoints })
        };
        let old = json!([{ "topology": { "topology.kubernetes.io/zone": "a" } }]);
        assert_eq!(cleaned(slice("v1beta1", old)), slice("v1", json!([{ "zone": "a" }])));
        assert_eq!(cleaned(slice("v1", Value::Null)), slice("v1", json!([])));
    }
}
