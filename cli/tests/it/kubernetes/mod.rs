//! Kubernetes objects.

pub mod kube;
pub mod kube_changes;
pub mod kube_clients;
pub mod kube_report;
