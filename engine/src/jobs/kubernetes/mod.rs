//! Jobs about Kubernetes objects. They join the key space with the module `kube`.

pub mod kube;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod kube_access;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod kube_audit;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod kube_certs;
pub(super) mod kube_changes;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod kube_deleted;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod kube_diff;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod kube_encryption;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod kube_history;
pub(super) mod kube_read;
pub(super) mod kube_store;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod kube_top;
