//! Reads the objects and the manifests of Kubernetes. Nothing here knows about etcd's files.

pub(crate) mod kube;
pub(crate) mod manifest;
#[cfg(feature = "search")]
pub(crate) mod search;
pub(crate) mod yaml;
