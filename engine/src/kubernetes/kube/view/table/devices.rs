//! Rows for devices, claims for them, and groups of pods that are scheduled together.

use serde_json::Value;

use super::{
    super::{age::Now, lookup::Lookup},
    Kind,
    cluster::name_and_age,
    labels::or_none,
    name,
};

pub(super) const KINDS: &[Kind] = &[
    Kind("DeviceClass", "Name, Age", name_and_age),
    Kind("ResourceClaimTemplate", "Name, Age", name_and_age),
    Kind("Workload", "Name, Age", name_and_age),
    Kind("ResourceClaim", "Name, State, Age", |o, now| vec![name(o), claim_state(o), now.age(o)]),
    Kind("ResourceSlice", "Name, Node, Driver, Pool, Age", |o, now| {
        let [node, driver, pool] =
            ["nodeName", "driver", "pool.name"].map(|field| o.at("spec").text(field).to_owned());
        vec![name(o), node, driver, pool, now.age(o)]
    }),
    Kind("DeviceTaintRule", "Name, Key, Value, Effect, TimeAdded, Age", |o, now| {
        let taint = o.at("spec.taint");
        let [key, value, effect] =
            ["key", "value", "effect"].map(|field| taint.text(field).to_owned());
        let added = match taint.text("timeAdded") {
            "" => String::new(),
            stamp => now.since(stamp),
        };
        vec![name(o), key, value, effect, added, now.age(o)]
    }),
    Kind(
        "ResourcePoolStatusRequest",
        "Name, Driver, Total, Available, Allocated, Unavailable, Errors, Pools, Status, Completed",
        pool_request_cells,
    ),
    Kind("PodGroup", "Name, Policy, Workload, Status, Age", |o, now| {
        let policy = if o.has("spec.schedulingPolicy.gang") { "Gang" } else { "Basic" };
        let workload = o.text("spec.podGroupTemplateRef.workload.workloadName");
        let workload = if o.has("spec.podGroupTemplateRef") { workload } else { "<none>" };
        vec![name(o), policy.to_owned(), workload.to_owned(), group_status(o), now.age(o)]
    }),
];

/// Formats all states that apply to a ResourceClaim, such as `allocated,reserved`.
fn claim_state(o: &Value) -> String {
    let is_deleted = o.has("metadata.deletionTimestamp");
    let is_allocated = o.has("status.allocation");
    let states = [
        (is_deleted, "deleted"),
        (!is_deleted && !is_allocated, "pending"),
        (is_allocated, "allocated"),
        (is_allocated && o.count("status.reservedFor") > 0, "reserved"),
    ];
    states.iter().filter(|(holds, _)| *holds).map(|(_, state)| *state).collect::<Vec<_>>().join(",")
}

/// Formats the status of a PodGroup. A disruption takes precedence over the result of scheduling.
fn group_status(o: &Value) -> String {
    let condition = |kind| o.items("status.conditions").iter().rfind(|it| it.text("type") == kind);
    let status = match (condition("DisruptionTarget"), condition("PodGroupScheduled")) {
        (Some(target), _) => target.text("reason"),
        (None, Some(scheduled)) if scheduled.text("status") == "True" => "Scheduled",
        (None, Some(_)) => "Unschedulable",
        (None, None) => "Pending",
    };
    status.to_owned()
}

/// Shows the number of devices in the pools of a driver. There is no number before the status is
/// set, or after a failure.
fn pool_request_cells(o: &Value, now: Now) -> Vec<String> {
    let pools = o.items("status.pools");
    let outcome = o
        .items("status.conditions")
        .iter()
        .find(|it| matches!(it.text("type"), "Complete" | "Failed") && it.text("status") == "True");
    let state = outcome.map_or("Pending", |it| it.text("type"));

    let is_counted = o.has("status") && state != "Failed";
    let sum = |field: &str| match is_counted {
        true => pools.iter().map(|pool| pool.int(field)).fold(0, i64::saturating_add).to_string(),
        false => "-".to_owned(),
    };
    let errors = pools.iter().filter(|pool| pool.has("validationError")).count();
    let errors = if is_counted { errors.to_string() } else { "-".to_owned() };

    let (count, listed) = (o.int("status.poolCount"), pools.len());
    let is_truncated =
        state == "Complete" && usize::try_from(count).is_ok_and(|count| count > listed);
    let status =
        if is_truncated { format!("Complete ({listed}/{count} pools)") } else { state.to_owned() };
    let completed = outcome.filter(|_| state == "Complete").map(|it| it.text("lastTransitionTime"));

    let mut cells = vec![name(o), o.text("spec.driver").to_owned()];
    cells.extend(
        ["totalDevices", "availableDevices", "allocatedDevices", "unavailableDevices"].map(sum),
    );
    cells.extend([errors, count.to_string(), status]);
    cells.push(or_none(completed.map_or_else(String::new, |stamp| now.since(stamp))));
    cells
}
