//! The objects and the manifests of Kubernetes. Nothing here knows etcd's files.

pub mod kube;
pub mod manifest;
#[cfg(feature = "search")]
pub(crate) mod search;
pub mod yaml;
