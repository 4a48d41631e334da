//! The objects and the manifests of Kubernetes. Nothing here knows etcd's files.

pub mod kube;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod manifest;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod yaml;
