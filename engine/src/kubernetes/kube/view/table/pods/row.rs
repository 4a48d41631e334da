//! Formats the row of a pod. The status combines the pod's phase, its conditions and the state of
//! each container, in the same order as `printPod` of Kubernetes 1.36.

use std::{borrow::Cow, collections::BTreeMap, fmt::NumBuffer};

use super::{
    super::super::age::{Now, Stamp},
    Pod,
    fields::{ContainerStatus, Termination},
};

const NONE: &str = "<none>";

impl<'a> Pod<'a> {
    /// Returns the cells: Name, Ready, Status, Restarts, Age, IP, Node, Nominated Node, Readiness
    /// Gates.
    pub(in crate::kubernetes::kube::view::table) fn cells(&self, now: Now) -> [Cow<'a, str>; 9] {
        let summary = ContainerSummary::of(self);
        let restarts: Cow<'a, str> = match summary.restarts {
            Restarts { count: 0, .. } => "0".into(),
            Restarts { count, last: Stamp::Unset } => count.to_string().into(),
            Restarts { count, last } => {
                [count.format_into(&mut NumBuffer::new()), " (", &now.of(last), " ago)"]
                    .concat()
                    .into()
            }
        };
        let or_none = |text: &'a str| Cow::Borrowed(if text.is_empty() { NONE } else { text });
        [
            self.name.into(),
            fraction(summary.ready, summary.total),
            self.shown_status(summary.reason),
            restarts,
            now.of(self.created).into(),
            or_none(self.ip),
            or_none(self.node),
            or_none(self.nominated_node),
            self.readiness_gates_cell(),
        ]
    }

    /// Returns the status of the pod itself, without its containers.
    fn own_status(&self) -> &'a str {
        let mut conditions = self.conditions.iter();
        let is_gated = conditions.any(|condition| {
            condition.kind == "PodScheduled" && condition.reason == "SchedulingGated"
        });
        match self.reason {
            _ if is_gated => "SchedulingGated",
            "" => self.phase,
            reason => reason,
        }
    }

    /// Returns the status to show: that of the containers, unless the pod is being deleted.
    fn shown_status(&self, reason: Cow<'a, str>) -> Cow<'a, str> {
        let is_over = matches!(self.phase, "Succeeded" | "Failed");
        match self.reason {
            _ if !self.is_deleted => reason,
            "NodeLost" => "Unknown".into(),
            _ if is_over => reason,
            _ => "Terminating".into(),
        }
    }

    /// Returns whether a condition is true.
    fn has_condition(&self, kind: &str) -> bool {
        let condition = self.conditions.iter().find(|condition| condition.kind == kind);
        condition.is_some_and(|condition| condition.status == "True")
    }

    /// Formats how many of the readiness gates have a true condition, such as `1/2`.
    fn readiness_gates_cell(&self) -> Cow<'a, str> {
        if self.readiness_gates.is_empty() {
            return NONE.into();
        }
        // The first condition of a type wins.
        let conditions: BTreeMap<&str, &str> = self
            .conditions
            .iter()
            .rev()
            .map(|condition| (condition.kind, condition.status))
            .collect();
        let open =
            self.readiness_gates.iter().filter(|gate| conditions.get(*gate) == Some(&"True"));
        fraction(open.count(), self.readiness_gates.len())
    }
}

/// Formats `part/all`. Nearly every row has a small fraction, which needs no allocation.
fn fraction(part: usize, all: usize) -> Cow<'static, str> {
    const SMALL: [&[&str]; 5] = [
        &["0/0"],
        &["0/1", "1/1"],
        &["0/2", "1/2", "2/2"],
        &["0/3", "1/3", "2/3", "3/3"],
        &["0/4", "1/4", "2/4", "3/4", "4/4"],
    ];
    match SMALL.get(all).and_then(|fractions| fractions.get(part)) {
        Some(small) => Cow::Borrowed(small),
        None => format!("{part}/{all}").into(),
    }
}

/// The combined state of a pod's containers.
struct ContainerSummary<'a> {
    total: usize,
    ready: usize,
    restarts: Restarts,
    reason: Cow<'a, str>,
}

/// The restarts of containers.
#[derive(Clone, Copy, Default)]
struct Restarts {
    count: i64,
    /// When a container last ended.
    last: Stamp,
}

impl Restarts {
    fn add(&mut self, container: &ContainerStatus<'_>) {
        self.count = self.count.saturating_add(container.restarts);
        self.last = self.last.max(container.last_end);
    }
}

impl<'a> ContainerSummary<'a> {
    /// Combines the states of the containers. The main containers count only once the pod is
    /// initialised, and then the restarts of init containers other than sidecars are left out.
    fn of(pod: &Pod<'a>) -> Self {
        let sidecars = pod.init_containers.iter().filter(|init| init.is_sidecar);
        let mut summary = Self {
            total: pod.containers + sidecars.count(),
            ready: 0,
            restarts: Restarts::default(),
            reason: pod.own_status().into(),
        };
        let mut sidecar_restarts = Restarts::default();
        let is_initializing = !pod.init_statuses.is_empty()
            && summary.add_init_containers(pod, &mut sidecar_restarts);
        if !is_initializing || pod.has_condition("Initialized") {
            summary.restarts = sidecar_restarts;
            summary.add_containers(pod);
        }
        summary
    }

    /// Reads the init containers up to the first that has not finished. Returns whether there is
    /// one.
    fn add_init_containers(&mut self, pod: &Pod<'a>, sidecar_restarts: &mut Restarts) -> bool {
        let sidecars: BTreeMap<&str, bool> =
            pod.init_containers.iter().map(|init| (init.name, init.is_sidecar)).collect();
        for (index, container) in pod.init_statuses.iter().enumerate() {
            let is_sidecar = sidecars.get(container.name).is_some_and(|is_sidecar| *is_sidecar);
            self.restarts.add(container);
            if is_sidecar {
                sidecar_restarts.add(container);
            }
            let ended = container.state.termination;
            if ended.is_some_and(|ended| ended.exit_code == 0) {
                continue;
            }
            if is_sidecar && container.is_started {
                self.ready += usize::from(container.is_ready);
                continue;
            }
            let waiting = container.state.waiting_reason;
            self.reason = if let Some(ended) = ended {
                format!("Init:{}", termination_reason(&ended)).into()
            } else if !waiting.is_empty() && waiting != "PodInitializing" {
                format!("Init:{waiting}").into()
            } else {
                format!("Init:{index}/{}", pod.init_containers.len()).into()
            };
            return true;
        }
        false
    }

    /// Reads the containers in reverse order, so that the reason of the first one wins.
    fn add_containers(&mut self, pod: &Pod<'a>) {
        let (mut is_running, mut failure) = (false, None);
        for container in pod.statuses.iter().rev() {
            self.restarts.add(container);
            let state = &container.state;
            if !state.waiting_reason.is_empty() {
                self.reason = state.waiting_reason.into();
            } else if let Some(ended) = &state.termination {
                self.reason = termination_reason(ended);
                if ended.exit_code != 0 {
                    failure = Some(self.reason.clone());
                }
            } else if container.is_ready && state.is_running {
                is_running = true;
                self.ready += 1;
            }
        }
        if self.reason == "Completed" {
            if is_running && pod.has_condition("Ready") {
                self.reason = "Running".into();
            } else if let Some(failure) = failure {
                self.reason = failure;
            } else if is_running {
                self.reason = "NotReady".into();
            }
        }
    }
}

/// Formats the reason why a container ended.
fn termination_reason<'a>(ended: &Termination<'a>) -> Cow<'a, str> {
    match (ended.reason, ended.signal) {
        ("", 0) => format!("ExitCode:{}", ended.exit_code).into(),
        ("", signal) => format!("Signal:{signal}").into(),
        (reason, _) => reason.into(),
    }
}
