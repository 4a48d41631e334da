//! Rows for resources that create pods.

use serde_json::Value;

use super::{
    super::{
        age::{Now, between},
        lookup::Lookup,
    },
    Kind,
    labels::{containers, labels, or_none, requirements, selector},
    name, pods,
};
use crate::base::time::Time;

pub(super) const KINDS: &[Kind] = &[
    Kind(
        "Pod",
        "Name, Ready, Status, Restarts, Age, +IP, +Node, +Nominated Node, +Readiness Gates",
        pods::pod,
    ),
    Kind("PodTemplate", "Name, Containers, Images, Pod Labels", |o, _| {
        let [names, images] = containers(o, "template");
        vec![name(o), names, images, labels(o, "template.metadata.labels")]
    }),
    Kind("ReplicationController", REPLICA_COLUMNS, |o, now| {
        replica_cells(o, now, labels(o, "spec.selector"))
    }),
    Kind("ReplicaSet", REPLICA_COLUMNS, |o, now| {
        replica_cells(o, now, selector(o, "spec.selector"))
    }),
    Kind(
        "DaemonSet",
        "Name, Desired, Current, Ready, Up-to-date, Available, Node Selector, Age, +Containers, +Images, +Selector",
        daemon_set_cells,
    ),
    Kind("StatefulSet", "Name, Ready, Age, +Containers, +Images", |o, now| {
        let [names, images] = containers(o, "spec.template");
        vec![name(o), ready_replicas(o), now.age(o), names, images]
    }),
    Kind(
        "Deployment",
        "Name, Ready, Up-to-date, Available, Age, +Containers, +Images, +Selector",
        |o, now| {
            let [names, images] = containers(o, "spec.template");
            let updated = o.int("status.updatedReplicas").to_string();
            let available = o.int("status.availableReplicas").to_string();
            let selector = requirements(o.at("spec.selector"));
            vec![
                name(o),
                ready_replicas(o),
                updated,
                available,
                now.age(o),
                names,
                images,
                selector,
            ]
        },
    ),
    Kind(
        "Job",
        "Name, Status, Completions, Duration, Age, +Containers, +Images, +Selector",
        job_cells,
    ),
    Kind(
        "CronJob",
        "Name, Schedule, Timezone, Suspend, Active, Last Schedule, Age, +Containers, +Images, +Selector",
        cron_job_cells,
    ),
    Kind("ControllerRevision", "Name, Controller, Revision, Age", |o, now| {
        let revision = o.int("revision").to_string();
        vec![name(o), controller(o), revision, now.age(o)]
    }),
    Kind(
        "PodDisruptionBudget",
        "Name, Min Available, Max Unavailable, Allowed Disruptions, Age",
        |o, now| {
            let min_available = o.display_or("spec.minAvailable", "N/A");
            let max_unavailable = o.display_or("spec.maxUnavailable", "N/A");
            let allowed = o.int("status.disruptionsAllowed").to_string();
            vec![name(o), min_available, max_unavailable, allowed, now.age(o)]
        },
    ),
];

const REPLICA_COLUMNS: &str = "Name, Desired, Current, Ready, Age, +Containers, +Images, +Selector";

/// Returns the cells of a ReplicaSet or ReplicationController, whose selectors have different
/// formats.
fn replica_cells(o: &Value, now: Now, selector: String) -> Vec<String> {
    let [desired, current, ready] = ["spec.replicas", "status.replicas", "status.readyReplicas"]
        .map(|path| o.int(path).to_string());
    let [names, images] = containers(o, "spec.template");
    vec![name(o), desired, current, ready, now.age(o), names, images, selector]
}

fn ready_replicas(o: &Value) -> String {
    format!("{}/{}", o.int("status.readyReplicas"), o.int("spec.replicas"))
}

fn daemon_set_cells(o: &Value, now: Now) -> Vec<String> {
    let mut cells = vec![name(o)];
    for field in [
        "desiredNumberScheduled",
        "currentNumberScheduled",
        "numberReady",
        "updatedNumberScheduled",
        "numberAvailable",
    ] {
        cells.push(o.at("status").int(field).to_string());
    }
    cells.extend([labels(o, "spec.template.spec.nodeSelector"), now.age(o)]);
    cells.extend(containers(o, "spec.template"));
    cells.push(selector(o, "spec.selector"));
    cells
}

/// Returns the cells of a Job. The duration of a Job without a completion time runs until `now`.
fn job_cells(o: &Value, now: Now) -> Vec<String> {
    let succeeded = o.int("status.succeeded");
    let completions = match (o.at("spec.completions").as_i64(), o.int("spec.parallelism")) {
        (Some(wanted), _) => format!("{succeeded}/{wanted}"),
        (None, parallelism) if parallelism > 1 => format!("{succeeded}/1 of {parallelism}"),
        (None, _) => format!("{succeeded}/1"),
    };
    let stamp = |field| Time::parse(o.at("status").text(field));
    let duration = stamp("startTime")
        .map(|start| between(start, stamp("completionTime").unwrap_or(now.0)))
        .unwrap_or_default();
    let [names, images] = containers(o, "spec.template");
    let selector = selector(o, "spec.selector");
    vec![name(o), job_status(o), completions, duration, now.age(o), names, images, selector]
}

/// Returns the status of a Job, which is the first of these cases that applies.
fn job_status(o: &Value) -> String {
    let is_true = |kind: &str| {
        let conditions = o.items("status.conditions");
        let condition = conditions.iter().find(|it| it.text("type") == kind);
        condition.is_some_and(|it| it.text("status") == "True")
    };
    let status = match () {
        () if is_true("Complete") => "Complete",
        () if is_true("Failed") => "Failed",
        () if o.has("metadata.deletionTimestamp") => "Terminating",
        () if is_true("Suspended") => "Suspended",
        () if is_true("FailureTarget") => "FailureTarget",
        () if is_true("SuccessCriteriaMet") => "SuccessCriteriaMet",
        () => "Running",
    };
    status.to_owned()
}

fn cron_job_cells(o: &Value, now: Now) -> Vec<String> {
    let suspended = match o.at("spec.suspend").as_bool() {
        Some(true) => "True",
        Some(false) => "False",
        None => "<unset>",
    };
    let last = o.text("status.lastScheduleTime");
    let last = if last.is_empty() { or_none(String::new()) } else { now.since(last) };
    let [names, images] = containers(o, "spec.jobTemplate.spec.template");
    vec![
        name(o),
        o.text("spec.schedule").to_owned(),
        o.display_or("spec.timeZone", "<none>"),
        suspended.to_owned(),
        o.count("status.active").to_string(),
        last,
        now.age(o),
        names,
        images,
        selector(o, "spec.jobTemplate.spec.selector"),
    ]
}

/// Returns kind and name of the owner that controls an object.
fn controller(o: &Value) -> String {
    let owners = o.items("metadata.ownerReferences");
    let Some(owner) = owners.iter().find(|owner| owner.is_true("controller")) else {
        return "<none>".to_owned();
    };
    let kind = owner.text("kind").to_lowercase();
    let name = owner.text("name");
    match owner.text("apiVersion").split_once('/') {
        Some((group, _)) => format!("{kind}.{group}/{name}"),
        None => format!("{kind}/{name}"),
    }
}
