//! Reads the fields of a pod from JSON.

use serde_json::Value;

use super::{
    super::super::{age::Stamp, lookup::Lookup},
    Pod,
    fields::{Condition, End, InitContainer, State, Status},
};

/// The fields that [`Pod::of`] reads, and labels. They are a tenth of most pods.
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
    pub(super) fn of(pod: &'a Value) -> Self {
        let list = |path: &str| pod.items(path).iter();
        let statuses = |path: &str| list(path).map(Status::of).collect();
        Self {
            name: pod.text("metadata.name"),
            namespace: pod.text("metadata.namespace"),
            created: Stamp::parse(pod.text("metadata.creationTimestamp")),
            is_deleted: pod.has("metadata.deletionTimestamp"),
            containers: pod.count("spec.containers"),
            init_containers: list("spec.initContainers").map(InitContainer::of).collect(),
            node: pod.text("spec.nodeName"),
            readiness_gates: list("spec.readinessGates")
                .map(|one| one.text("conditionType"))
                .collect(),
            phase: pod.text("status.phase"),
            reason: pod.text("status.reason"),
            conditions: list("status.conditions").map(Condition::of).collect(),
            statuses: statuses("status.containerStatuses"),
            init_statuses: statuses("status.initContainerStatuses"),
            nominated_node: pod.text("status.nominatedNodeName"),
            ip: list("status.podIPs").next().map_or("", |one| one.text("ip")),
        }
    }
}

impl<'a> InitContainer<'a> {
    fn of(container: &'a Value) -> Self {
        let is_sidecar = container.text("restartPolicy") == "Always";
        Self { name: container.text("name"), is_sidecar }
    }
}

impl<'a> Condition<'a> {
    fn of(one: &'a Value) -> Self {
        Self { kind: one.text("type"), status: one.text("status"), reason: one.text("reason") }
    }
}

impl<'a> Status<'a> {
    fn of(container: &'a Value) -> Self {
        let state = |path| State::of(container.at(path));
        Self {
            name: container.text("name"),
            is_ready: container.is_true("ready"),
            is_started: container.is_true("started"),
            restarts: container.int("restartCount"),
            state: state("state"),
            last_end: state("lastState").end.map_or(Stamp::Unset, |end| end.finished),
        }
    }
}

impl<'a> State<'a> {
    fn of(state: &'a Value) -> Self {
        let end = Some(state.at("terminated")).filter(|end| !end.is_null());
        Self {
            waiting: state.text("waiting.reason"),
            is_running: state.has("running"),
            end: end.map(|end| End {
                reason: end.text("reason"),
                exit_code: end.int("exitCode"),
                signal: end.int("signal"),
                finished: Stamp::parse(end.text("finishedAt")),
            }),
        }
    }
}
