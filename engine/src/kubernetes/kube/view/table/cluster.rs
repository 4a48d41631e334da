//! Rows for nodes, namespaces, events, configuration and quotas.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{
    super::{
        age::{Now, is_zero},
        lookup::Lookup,
    },
    Kind,
    labels::{join_first, or_none},
    name,
};
use crate::kubernetes::kube::with_group;

pub(super) const KINDS: &[Kind] = &[
    Kind(
        "Node",
        "Name, Status, Roles, Age, Version, +Internal-IP, +External-IP, +OS-Image, +Kernel-Version, +Container-Runtime",
        node_cells,
    ),
    Kind("Namespace", "Name, Status, Age", |o, now| {
        vec![name(o), o.display_or("status.phase", "Active"), now.age(o)]
    }),
    Kind(
        "Event",
        "Last Seen, Type, Reason, Object, +Subobject, +Source, Message, +First Seen, +Count, +Name",
        event_cells,
    ),
    Kind("ConfigMap", "Name, Data, Age", |o, now| {
        vec![name(o), (o.count("data") + o.count("binaryData")).to_string(), now.age(o)]
    }),
    Kind("Secret", "Name, Type, Data, Age", |o, now| {
        vec![name(o), o.text("type").to_owned(), o.count("data").to_string(), now.age(o)]
    }),
    Kind("ServiceAccount", "Name, Age", name_and_age),
    Kind("ResourceQuota", "Name, Request, Limit, Age", |o, now| {
        let (limits, requests): (Vec<_>, Vec<_>) =
            o.entries("status.hard").partition(|(resource, _)| resource.starts_with("limits."));
        let format_usage = |resources: Vec<(&str, &Value)>| {
            let used = o.at("status.used");
            let texts = resources.into_iter().map(|(resource, hard)| {
                let used = used.get(resource).and_then(Value::as_str).unwrap_or("0");
                format!("{resource}: {used}/{}", hard.as_str().unwrap_or_default())
            });
            texts.collect::<Vec<_>>().join(", ")
        };
        vec![name(o), format_usage(requests), format_usage(limits), now.age(o)]
    }),
    Kind("PriorityClass", "Name, Value, Global-Default, Age, PreemptionPolicy", |o, now| {
        vec![
            name(o),
            o.int("value").to_string(),
            o.is_true("globalDefault").to_string(),
            now.age(o),
            o.text("preemptionPolicy").to_owned(),
        ]
    }),
    Kind("RuntimeClass", "Name, Handler, Age", |o, now| {
        vec![name(o), o.text("handler").to_owned(), now.age(o)]
    }),
    Kind("Lease", "Name, Holder, Age", |o, now| {
        vec![name(o), o.text("spec.holderIdentity").to_owned(), now.age(o)]
    }),
    Kind("LeaseCandidate", "Name, LeaseName, BinaryVersion, EmulationVersion, Age", |o, now| {
        let [lease, binary, emulation] = ["leaseName", "binaryVersion", "emulationVersion"]
            .map(|field| o.at("spec").text(field).to_owned());
        vec![name(o), lease, binary, emulation, now.age(o)]
    }),
    Kind("StorageVersion", "Name, CommonEncodingVersion, StorageVersions, Age", |o, now| {
        let version =
            |it: &Value| format!("{}={}", it.text("apiServerID"), it.text("encodingVersion"));
        let versions: Vec<String> = o.items("status.storageVersions").iter().map(version).collect();
        let versions = match versions.is_empty() {
            true => "<unset>".to_owned(),
            false => join_first(&versions, 3, ","),
        };
        vec![name(o), o.display_or("status.commonEncodingVersion", "<unset>"), versions, now.age(o)]
    }),
    Kind("StorageVersionMigration", "Name, Resource, Status", |o, _| {
        let group = o.text("spec.resource.group");
        let resource = with_group(o.text("spec.resource.resource"), group);
        let status = o.items("status.conditions").iter().rfind(|it| {
            let kind = it.text("type");
            it.text("status") == "True" && matches!(kind, "Running" | "Failed" | "Succeeded")
        });
        vec![name(o), resource, status.map_or("Unknown", |it| it.text("type")).to_owned()]
    }),
    Kind("APIService", "Name, Service, Available, Age", |o, now| {
        let service = o.at("spec.service");
        let service = match service.is_null() {
            true => "Local".to_owned(),
            false => format!("{}/{}", service.text("namespace"), service.text("name")),
        };
        vec![name(o), service, availability(o), now.age(o)]
    }),
];

/// Returns the name and the age, for kinds without other columns.
pub(super) fn name_and_age(o: &Value, now: Now) -> Vec<String> {
    vec![name(o), now.age(o)]
}

fn node_cells(o: &Value, now: Now) -> Vec<String> {
    let conditions = o.items("status.conditions");
    let ready = conditions.iter().rfind(|it| it.text("type") == "Ready");
    let mut status = match ready.map(|it| it.text("status")) {
        Some("True") => "Ready",
        Some(_) => "NotReady",
        None => "Unknown",
    }
    .to_owned();
    if o.is_true("spec.unschedulable") {
        status += ",SchedulingDisabled";
    }

    let address = |kind: &str| {
        let found = o.items("status.addresses").iter().find(|it| it.text("type") == kind);
        found.map_or("<none>", |it| it.text("address")).to_owned()
    };
    let info = o.at("status.nodeInfo");
    let or_unknown = |field: &str| match info.text(field) {
        "" => "<unknown>".to_owned(),
        text => text.to_owned(),
    };
    let mut kernel = or_unknown("kernelVersion");
    if !info.text("architecture").is_empty() {
        kernel = format!("{kernel} ({})", info.text("architecture"));
    }
    vec![
        name(o),
        status,
        node_roles(o),
        now.age(o),
        info.text("kubeletVersion").to_owned(),
        address("InternalIP"),
        address("ExternalIP"),
        or_unknown("osImage"),
        kernel,
        or_unknown("containerRuntimeVersion"),
    ]
}

/// Formats the roles of a node, from its labels `node-role.kubernetes.io/ROLE` and
/// `kubernetes.io/role`.
fn node_roles(o: &Value) -> String {
    let roles: BTreeSet<&str> = o
        .entries("metadata.labels")
        .filter_map(|(label, value)| match label.strip_prefix("node-role.kubernetes.io/") {
            Some(role) => Some(role),
            None if label == "kubernetes.io/role" => value.as_str(),
            None => None,
        })
        .filter(|role| !role.is_empty())
        .collect::<BTreeSet<_>>();
    or_none(roles.into_iter().collect::<Vec<_>>().join(","))
}

/// Returns the cells of an Event. Times, count and source each have an older and a newer field. An
/// Event without a count has occurred once.
fn event_cells(o: &Value, now: Now) -> Vec<String> {
    let stamp = |field: &str| Some(o.text(field)).filter(|stamp| !is_zero(stamp));
    let first_seen = stamp("firstTimestamp").unwrap_or_else(|| o.text("eventTime"));
    let series = o.at("series");
    let (last_seen, count) = match (series.is_null(), o.int("count")) {
        (false, _) => (series.text("lastObservedTime"), series.int("count")),
        (true, count) => {
            (stamp("lastTimestamp").unwrap_or(first_seen), count.max(i64::from(count == 0)))
        }
    };

    let involved = o.at("involvedObject");
    let mut object = involved.text("kind").to_lowercase();
    if !involved.text("name").is_empty() {
        object = format!("{object}/{}", involved.text("name"));
    }

    let text_or = |path: &str, fallback: &str| {
        let text = o.text(path);
        if text.is_empty() { o.text(fallback) } else { text }.to_owned()
    };
    let mut source = text_or("source.component", "reportingComponent");
    let instance = text_or("source.host", "reportingInstance");
    if !instance.is_empty() {
        source = format!("{source}, {instance}");
    }
    vec![
        now.since(last_seen),
        o.text("type").to_owned(),
        o.text("reason").to_owned(),
        object,
        involved.text("fieldPath").to_owned(),
        source,
        o.text("message").trim().to_owned(),
        now.since(first_seen),
        count.to_string(),
        name(o),
    ]
}

/// Formats the condition `Available` of an APIService, with the reason unless it is true.
fn availability(o: &Value) -> String {
    let conditions = o.items("status.conditions");
    let Some(condition) = conditions.iter().find(|it| it.text("type") == "Available") else {
        return "Unknown".to_owned();
    };
    match (condition.text("status"), condition.text("reason")) {
        (status, "") | (status @ "True", _) => status.to_owned(),
        (status, reason) => format!("{status} ({reason})"),
    }
}
