//! Jobs about Kubernetes objects. They read records from etcd's key space, and decode their values
//! with the `kubernetes` layer.

pub mod kube;
pub mod kube_access;
pub mod kube_audit;
pub mod kube_certs;
pub(super) mod kube_changes;
pub mod kube_check;
mod kube_compared;
#[cfg(feature = "salvage")]
pub mod kube_deleted;
pub mod kube_diff;
pub mod kube_encryption;
pub mod kube_history;
mod kube_leases;
pub(super) mod kube_read;
pub(super) mod kube_store;
pub mod kube_top;
mod kube_versions;
pub(super) mod kube_wanted;
pub(super) mod kube_writers;
