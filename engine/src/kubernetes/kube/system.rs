//! Recognises the objects with which a cluster describes itself. Another cluster has its own, and
//! applying the old ones conflicts with them.

use serde_json::Value;

use super::Object;

/// The kinds in which components report their current state, by group.
const STATE_KINDS: [(&str, &[&str]); 5] = [
    ("certificates.k8s.io", &["CertificateSigningRequest", "PodCertificateRequest"]),
    ("coordination.k8s.io", &["LeaseCandidate"]),
    ("internal.apiserver.k8s.io", &["StorageVersion"]),
    ("resource.k8s.io", &["ResourceSlice"]),
    ("storage.k8s.io", &["CSINode", "CSIStorageCapacity", "VolumeAttachment"]),
];
/// The objects that every API server creates, by kind, namespace and name.
const BUILT_IN_OBJECTS: [(&str, &str, &str); 8] = [
    ("ConfigMap", "kube-system", "extension-apiserver-authentication"),
    ("ConfigMap", "kube-system", "kube-apiserver-legacy-service-account-token-tracking"),
    ("EndpointSlice", "default", "kubernetes"),
    ("Endpoints", "default", "kubernetes"),
    ("PriorityClass", "", "system-cluster-critical"),
    ("PriorityClass", "", "system-node-critical"),
    ("Service", "default", "kubernetes"),
    ("ServiceCIDR", "", "kubernetes"),
];
/// The clients that maintain the default roles and bindings.
const ROLE_MANAGERS: [&str; 3] =
    ["clusterrole-aggregation-controller", "kube-apiserver", "kube-controller-manager"];

impl Object {
    /// Returns whether the API server, a kubelet or another component creates this object for
    /// itself.
    pub(super) fn is_system_object(&self) -> bool {
        let group = self.api_version().split_once('/').unwrap_or_default().0;
        let has = |pointer| self.text_at(pointer).is_some_and(|text| !text.is_empty());
        match (group, self.kind()) {
            ("", "Node") => has("/status/nodeInfo/kubeletVersion"),
            ("coordination.k8s.io", "Lease") => {
                has("/spec/renewTime") || self.namespace() == "kube-node-lease"
            }
            ("flowcontrol.apiserver.k8s.io", _) => {
                self.text_at("/metadata/annotations/apf.kubernetes.io~1autoupdate-spec")
                    == Some("true")
            }
            ("rbac.authorization.k8s.io", _) => self.is_default_rbac(),
            (group, kind) => {
                let is_kubernetes = group.is_empty() || group.ends_with(".k8s.io");
                STATE_KINDS
                    .iter()
                    .any(|(state_group, kinds)| *state_group == group && kinds.contains(&kind))
                    || (is_kubernetes
                        && BUILT_IN_OBJECTS.contains(&(kind, self.namespace(), self.name())))
            }
        }
    }

    /// Returns whether this is a default role or binding that only the control plane has written.
    /// One that somebody has changed is part of the cluster's configuration.
    fn is_default_rbac(&self) -> bool {
        let autoupdate = "/metadata/annotations/rbac.authorization.kubernetes.io~1autoupdate";
        let managers = self.json().pointer("/metadata/managedFields").and_then(Value::as_array);
        let is_role_manager =
            |entry: &Value| ROLE_MANAGERS.iter().any(|name| entry["manager"] == *name);
        self.text_at("/metadata/labels/kubernetes.io~1bootstrapping") == Some("rbac-defaults")
            && self.text_at(autoupdate) == Some("true")
            && managers.into_iter().flatten().all(is_role_manager)
    }
}
