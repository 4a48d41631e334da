//! Formats the row of a pod. The status combines the pod's phase, its conditions and the state of each container, in the
//! same order as `printPod` of Kubernetes 1.36.

use std::{borrow::Cow, collections::BTreeMap};

use super::{
    super::super::age::{Now, Stamp},
    Pod,
    fields::{End, Status},
};
use crate::base::collections::CollectTree;

const NONE: &str = "<none>";

impl<'a> Pod<'a> {
    /// Returns the cells: Name, Ready, Status, Restarts, Age, IP, Node, Nominated Node, Readiness Gates.
    pub(in crate::kubernetes::kube::view::table) fn cells(&self, now: Now) -> [Cow<'a, str>; 9] {
        let found = Containers::of(self);
        let restarts: Cow<'a, str> = match found.restarts {
            Restarts { count: 0, .. } => "0".into(),
            Restarts { count, last: Stamp::Unset } => count.to_string().into(),
            Restarts { count, last } => {
                [itoa::Buffer::new().format(count), " (", &now.of(last), " ago)"].concat().into()
            }
        };
        let or_none = |text: &'a str| Cow::Borrowed(if text.is_empty() { NONE } else { text });
        [
            self.name.into(),
            fraction(found.ready, found.total),
            self.shown_status(found.reason),
            restarts,
            now.of(self.created).into(),
            or_none(self.ip),
            or_none(self.node),
            or_none(self.nominated_node),
            self.open_gates(),
        ]
    }

    /// Returns the status of the pod itself, without its containers.
    fn own_status(&self) -> &'a str {
        let mut conditions = self.conditions.iter();
        let is_gated =
            conditions.any(|one| one.kind == "PodScheduled" && one.reason == "SchedulingGated");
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
    fn is(&self, kind: &str) -> bool {
        let condition = self.conditions.iter().find(|one| one.kind == kind);
        condition.is_some_and(|condition| condition.status == "True")
    }

    /// Returns the number of readiness gates whose condition is true, and of all.
    fn open_gates(&self) -> Cow<'a, str> {
        if self.readiness_gates.is_empty() {
            return NONE.into();
        }
        // The first condition of a type wins.
        let conditions: BTreeMap<&str, &str> =
            self.conditions.iter().rev().map(|one| (one.kind, one.status)).collect_map();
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
struct Containers<'a> {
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
    fn add(&mut self, container: &Status<'_>) {
        self.count = self.count.saturating_add(container.restarts);
        self.last = self.last.max(container.last_end);
    }
}

impl<'a> Containers<'a> {
    fn of(pod: &Pod<'a>) -> Self {
        let sidecars = pod.init_containers.iter().filter(|one| one.is_sidecar);
        let mut found = Self {
            total: pod.containers + sidecars.count(),
            ready: 0,
            restarts: Restarts::default(),
            reason: pod.own_status().into(),
        };
        let mut of_sidecars = Restarts::default();
        let is_initializing =
            !pod.init_statuses.is_empty() && found.initialize(pod, &mut of_sidecars);
        if !is_initializing || pod.is("Initialized") {
            found.restarts = of_sidecars;
            found.run(pod);
        }
        found
    }

    /// Reads the init containers up to the first that has not finished. Returns whether there is one.
    fn initialize(&mut self, pod: &Pod<'a>, of_sidecars: &mut Restarts) -> bool {
        let sidecars: BTreeMap<&str, bool> =
            pod.init_containers.iter().map(|one| (one.name, one.is_sidecar)).collect_map();
        for (at, container) in pod.init_statuses.iter().enumerate() {
            let is_sidecar = sidecars.get(container.name).is_some_and(|is_one| *is_one);
            self.restarts.add(container);
            if is_sidecar {
                of_sidecars.add(container);
            }
            let ended = container.state.end;
            if ended.is_some_and(|end| end.exit_code == 0) {
                continue;
            }
            if is_sidecar && container.is_started {
                self.ready += usize::from(container.is_ready);
                continue;
            }
            let waiting = container.state.waiting;
            self.reason = if let Some(ended) = ended {
                format!("Init:{}", end(&ended)).into()
            } else if !waiting.is_empty() && waiting != "PodInitializing" {
                format!("Init:{waiting}").into()
            } else {
                format!("Init:{at}/{}", pod.init_containers.len()).into()
            };
            return true;
        }
        false
    }

    /// Reads the containers in reverse order, so that the reason of the first one wins.
    fn run(&mut self, pod: &Pod<'a>) {
        let (mut is_running, mut failure) = (false, None);
        for container in pod.statuses.iter().rev() {
            self.restarts.add(container);
            let state = &container.state;
            if !state.waiting.is_empty() {
                self.reason = state.waiting.into();
            } else if let Some(ended) = &state.end {
                self.reason = end(ended);
                if ended.exit_code != 0 {
                    failure = Some(self.reason.clone());
                }
            } else if container.is_ready && state.is_running {
                is_running = true;
                self.ready += 1;
            }
        }
        if self.reason == "Completed" {
            if is_running && pod.is("Ready") {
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
fn end<'a>(ended: &End<'a>) -> Cow<'a, str> {
    match (ended.reason, ended.signal) {
        ("", 0) => format!("ExitCode:{}", ended.exit_code).into(),
        ("", signal) => format!("Signal:{signal}").into(),
        (reason, _) => reason.into(),
    }
}
