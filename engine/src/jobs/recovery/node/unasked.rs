//! Tells the keys that Kubernetes writes by itself from those that somebody has asked for.
//!
//! A *routine* key is a heartbeat or an event. An *unasked* key is a routine key, or one of the
//! objects that Kubernetes creates in any empty store.

use crate::kubernetes::kube::ObjectKey;

/// Whether `key` is a heartbeat or an event, whose loss nobody notices. The record of a raised
/// revision has no key.
pub(super) fn is_routine(prefix: &str, key: &[u8]) -> bool {
    matches!(key, b"" | b"compact_rev_key")
        || ObjectKey::parse(prefix, key).is_some_and(|it| {
            matches!(it.resource, "leases" | "masterleases" | "events" | "peerserverleases")
        })
}

/// Whether the control plane and the kubelets write `key` into an empty store.
pub(super) fn is_unasked(prefix: &str, key: &[u8]) -> bool {
    is_routine(prefix, key) || ObjectKey::parse(prefix, key).is_some_and(is_default_object)
}

/// Whether Kubernetes creates this object in every new cluster, judging by its key alone.
fn is_default_object(ObjectKey { resource, namespace, name, .. }: ObjectKey<'_>) -> bool {
    match resource {
        "apiservices"
        | "certificatesigningrequests"
        | "csinodes"
        | "flowschemas"
        | "ipaddresses"
        | "nodes"
        | "prioritylevelconfigurations"
        | "ranges" => true,
        "namespaces" => {
            matches!(name, "default" | "kube-node-lease" | "kube-public" | "kube-system")
        }
        "clusterrolebindings" | "clusterroles" | "priorityclasses" | "rolebindings" | "roles" => {
            name.starts_with("system")
                || matches!(
                    name,
                    "admin"
                        | "cluster-admin"
                        | "edit"
                        | "extension-apiserver-authentication-reader"
                        | "view"
                )
        }
        "endpoints" | "endpointslices" | "servicecidrs" | "services" => name == "kubernetes",
        "configmaps" => matches!(
            name,
            "extension-apiserver-authentication"
                | "kube-apiserver-legacy-service-account-token-tracking"
                | "kube-root-ca.crt"
        ),
        "serviceaccounts" => name == "default" || namespace == "kube-system",
        // The mirrors of the static pods.
        "pods" => namespace == "kube-system",
        _ => false,
    }
}
