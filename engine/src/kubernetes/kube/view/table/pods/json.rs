//! Reads the fields of a pod from JSON.

use serde_json::Value;

use super::{
    super::super::{age::Stamp, lookup::Lookup},
    Pod,
    fields::{Condition, ContainerState, ContainerStatus, InitContainer, Termination},
};

/// The fields that [`Pod::from_json`] reads, and labels. They are a tenth of most pods.
pub(in crate::kubernetes::kube::view::table) const FIELDS: [&str; 22] = [
    "metadata.name",
    "metadata.namespace",
    "metadata.labels",
    "metadata.creationTimestamp",
    "metadata.deletionTimestamp",
    "spec.containers.name",
    "spec.initContainers.name",
    "spec.initContainers.restartPolicy",
    "spec.nodeName",
    "spec.readinessGates",
    "status.phase",
    "status.reason",
    "status.podIPs",
    "status.nominatedNodeName",
    "status.conditions.type",
    "status.conditions.status",
    "status.conditions.reason",
    "status.initContainerStatuses",
    "status.containerStatuses.ready",
    "status.containerStatuses.restartCount",
    "status.containerStatuses.state",
    "status.containerStatuses.lastState",
];

impl<'a> Pod<'a> {
    /// Reads a pod. Fields of another type count as absent.
    pub(super) fn from_json(pod: &'a Value) -> Self {
        let list = |path: &str| pod.items(path).iter();
        let statuses = |path: &str| list(path).map(ContainerStatus::from_json).collect();
        Self {
            name: pod.text("metadata.name"),
            namespace: pod.text("metadata.namespace"),
            created: Stamp::parse(pod.text("metadata.creationTimestamp")),
            is_deleted: pod.has("metadata.deletionTimestamp"),
            containers: pod.count("spec.containers"),
            init_containers: list("spec.initContainers").map(InitContainer::from_json).collect(),
            node: pod.text("spec.nodeName"),
            readiness_gates: list("spec.readinessGates")
                .map(|gate| gate.text("conditionType"))
                .collect(),
            phase: pod.text("status.phase"),
            reason: pod.text("status.reason"),
            conditions: list("status.conditions").map(Condition::from_json).collect(),
            statuses: statuses("status.containerStatuses"),
            init_statuses: statuses("status.initContainerStatuses"),
            nominated_node: pod.text("status.nominatedNodeName"),
            ip: list("status.podIPs").next().map_or("", |entry| entry.text("ip")),
        }
    }
}

impl<'a> InitContainer<'a> {
    fn from_json(container: &'a Value) -> Self {
        let is_sidecar = container.text("restartPolicy") == "Always";
        Self { name: container.text("name"), is_sidecar }
    }
}

impl<'a> Condition<'a> {
    fn from_json(condition: &'a Value) -> Self {
        Self {
            kind: condition.text("type"),
            status: condition.text("status"),
            reason: condition.text("reason"),
        }
    }
}

impl<'a> ContainerStatus<'a> {
    fn from_json(container: &'a Value) -> Self {
        let state = |path| ContainerState::from_json(container.at(path));
        Self {
            name: container.text("name"),
            is_ready: container.is_true("ready"),
            is_started: container.is_true("started"),
            restarts: container.int("restartCount"),
            state: state("state"),
            last_end: state("lastState")
                .termination
                .map_or(Stamp::Unset, |termination| termination.finished),
        }
    }
}

impl<'a> ContainerState<'a> {
    fn from_json(state: &'a Value) -> Self {
        let termination = Some(state.at("terminated")).filter(|termination| !termination.is_null());
        Self {
            waiting_reason: state.text("waiting.reason"),
            is_running: state.has("running"),
            termination: termination.map(|termination| Termination {
                reason: termination.text("reason"),
                exit_code: termination.int("exitCode"),
                signal: termination.int("signal"),
                finished: Stamp::parse(termination.text("finishedAt")),
            }),
        }
    }
}
