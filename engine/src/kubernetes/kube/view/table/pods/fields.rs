//! The fields of a pod that its row needs.

use super::super::super::age::Stamp;

/// A pod. Absent texts are empty.
#[derive(Debug, Default, PartialEq)]
pub(in crate::kubernetes::kube::view::table) struct Pod<'a> {
    pub(super) name: &'a str,
    pub(in crate::kubernetes::kube::view::table) namespace: &'a str,
    pub(super) created: Stamp,
    pub(super) is_deleted: bool,
    /// Number of containers, without init containers.
    pub(super) containers: usize,
    pub(super) init_containers: Vec<InitContainer<'a>>,
    pub(super) node: &'a str,
    /// The types of conditions that must be true before the pod is ready.
    pub(super) readiness_gates: Vec<&'a str>,
    pub(super) phase: &'a str,
    pub(super) reason: &'a str,
    pub(super) conditions: Vec<Condition<'a>>,
    pub(super) statuses: Vec<ContainerStatus<'a>>,
    pub(super) init_statuses: Vec<ContainerStatus<'a>>,
    pub(super) nominated_node: &'a str,
    /// The first address.
    pub(super) ip: &'a str,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct InitContainer<'a> {
    pub(super) name: &'a str,
    /// Whether it keeps running next to the others.
    pub(super) is_sidecar: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Condition<'a> {
    pub(super) kind: &'a str,
    pub(super) status: &'a str,
    pub(super) reason: &'a str,
}

/// The status of a container.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct ContainerStatus<'a> {
    pub(super) name: &'a str,
    pub(super) is_ready: bool,
    pub(super) is_started: bool,
    pub(super) restarts: i64,
    pub(super) state: ContainerState<'a>,
    /// When the previous container ended.
    pub(super) last_end: Stamp,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct ContainerState<'a> {
    /// The reason why the container waits.
    pub(super) waiting_reason: &'a str,
    pub(super) is_running: bool,
    pub(super) termination: Option<Termination<'a>>,
}

/// How and when a container has terminated.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Termination<'a> {
    pub(super) reason: &'a str,
    pub(super) exit_code: i64,
    pub(super) signal: i64,
    pub(super) finished: Stamp,
}
