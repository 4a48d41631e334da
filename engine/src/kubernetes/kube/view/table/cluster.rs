//! Rows for nodes, namespaces, events, configuration and quotas.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{
    super::{
        age::{Now, is_zero},
        lookup::Lookup,
    },
    Kind,
    labels::{first, or_none},
    name,
};
use crate::base::collections::CollectTree;
use crate::kubernetes::kube::with_group;

pub(super) const KINDS: &[Kind] = &[
    Kind(
        "Node",
        "Name, Status, Roles, Age, Version, +Internal-IP, +External-IP, +OS-Image, +Kernel-Version, +Container-Runtime",
        node,
    ),
    Kind("Namespace", "Name, Status, Age", |o, now| {
        vec![name(o), o.word_or("status.phase", "Active"), now.age(o)]
    }),
    Kind(
        "Event",
        "Last Seen, Type, Reason, Object, +Subobject, +Source, Message, +First Seen, +Count, +Name",
        event,
    ),
    Kind("ConfigMap", "Name, Data, Age", |o, now| {
        vec![name(o), (o.count("data") + o.count("binaryData")).to_string(), now.age(o)]
    }),
    Kind("Secret", "Name, Type, Data, Age", |o, now| {
        vec![name(o), o.text("type").to_owned(), o.count("data").to_string(), now.age(o)]
    }),
    Kind("ServiceAccount", "Name, Age", age),
    Kind("ResourceQuota", "Name, Request, Limit, Age", |o, now| {
        let (limits, requests): (Vec<_>, Vec<_>) =
            o.entries("status.hard").partition(|(resource, _)| resource.starts_with("limits."));
        let shown = |resources: Vec<(&str, &Value)>| {
            let used = o.at("status.used");
            let texts = resources.into_iter().map(|(resource, hard)| {
                let used = used.get(resource).and_then(Value::as_str).unwrap_or("0");
                format!("{resource}: {used}/{}", hard.as_str().unwrap_or_default())
            });
            texts.collect::<Vec<_>>().join(", ")
        };
        vec![name(o), shown(requests), shown(limits), now.age(o)]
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
            |one: &Value| format!("{}={}", one.text("apiServerID"), one.text("encodingVersion"));
        let versions: Vec<String> = o.items("status.storageVersions").iter().map(version).collect();
        let versions = match versions.is_empty() {
            true => "<unset>".to_owned(),
            false => first(&versions, 3, ","),
        };
        vec![name(o), o.word_or("status.commonEncodingVersion", "<unset>"), versions, now.age(o)]
    }),
    Kind("StorageVersionMigration", "Name, Resource, Status", |o, _| {
        let group = o.text("spec.resource.group");
        let resource = with_group(o.text("spec.resource.resource"), group);
        let status = o.items("status.conditions").iter().rfind(|one| {
            let kind = one.text("type");
            one.text("status") == "True" && matches!(kind, "Running" | "Failed" | "Succeeded")
        });
        vec![name(o), resource, status.map_or("Unknown", |one| one.text("type")).to_owned()]
    }),
    Kind("APIService", "Name, Service, Available, Age", |o, now| {
        let service = o.at("spec.service");
        let service = match service.is_null() {
            true => "Local".to_owned(),
            false => format!("{}/{}", service.text("namespace"), service.text("name")),
        };
        vec![name(o), service, available(o), now.age(o)]
    }),
];

/// Name and age, for kinds without other columns.
pub(super) fn age(o: &Value, now: Now) -> Vec<String> {
    vec![name(o), now.age(o)]
}

fn node(o: &Value, now: Now) -> Vec<String> {
    let conditions = o.items("status.conditions");
    let ready = conditions.iter().rfind(|one| one.text("type") == "Ready");
    let mut status = match ready.map(|one| one.text("status")) {
        Some("True") => "Ready",
        Some(_) => "NotReady",
        None => "Unknown",
    }
    .to_owned();
    if o.is_true("spec.unschedulable") {
        status += ",SchedulingDisabled";
    }
    let address = |kind: &str| {
        let found = o.items("status.addresses").iter().find(|one| one.text("type") == kind);
        found.map_or("<none>", |one| one.text("address")).to_owned()
    };
    let info = o.at("status.nodeInfo");
    let known = |field: &str| match info.text(field) {
        "" => "<unknown>".to_owned(),
        text => text.to_owned(),
    };
    let mut kernel = known("kernelVersion");
    if !info.text("architecture").is_empty() {
        kernel = format!("{kernel} ({})", info.text("architecture"));
    }
    vec![
        name(o),
        status,
        roles(o),
        now.age(o),
        info.text("kubeletVersion").to_owned(),
        address("InternalIP"),
        address("ExternalIP"),
        known("osImage"),
        kernel,
        known("containerRuntimeVersion"),
    ]
}

fn roles(o: &Value) -> String {
    let roles: BTreeSet<&str> = o
        .entries("metadata.labels")
        .filter_map(|(label, value)| match label.strip_prefix("node-role.kubernetes.io/") {
            Some(role) => Some(role),
            None if label == "kubernetes.io/role" => value.as_str(),
            None => None,
        })
        .filter(|role| !role.is_empty())
        .collect_set();
    or_none(roles.into_iter().collect::<Vec<_>>().join(","))
}

fn event(o: &Value, now: Now) -> Vec<String> {
    let stamp = |field: &str| Some(o.text(field)).filter(|stamp| !is_zero(stamp));
    let first = stamp("firstTimestamp").unwrap_or_else(|| o.text("eventTime"));
    let series = o.at("series");
    let (last, count) = match (series.is_null(), o.int("count")) {
        (false, _) => (series.text("lastObservedTime"), series.int("count")),
        (true, count) => {
            (stamp("lastTimestamp").unwrap_or(first), count.max(i64::from(count == 0)))
        }
    };
    let about = o.at("involvedObject");
    let mut object = about.text("kind").to_lowercase();
    if !about.text("name").is_empty() {
        object = format!("{object}/{}", about.text("name"));
    }
    let either = |a: &str, b: &str| {
        let first = o.text(a);
        if first.is_empty() { o.text(b) } else { first }.to_owned()
    };
    let mut source = either("source.component", "reportingComponent");
    let instance = either("source.host", "reportingInstance");
    if !instance.is_empty() {
        source = format!("{source}, {instance}");
    }
    vec![
        now.since(last),
        o.text("type").to_owned(),
        o.text("reason").to_owned(),
        object,
        about.text("fieldPath").to_owned(),
        source,
        o.text("message").trim().to_owned(),
        now.since(first),
        count.to_string(),
        name(o),
    ]
}

fn available(o: &Value) -> String {
    let conditions = o.items("status.conditions");
    let Some(found) = conditions.iter().find(|one| one.text("type") == "Available") else {
        return "Unknown".to_owned();
    };
    match (found.text("status"), found.text("reason")) {
        (status, "") | (status @ "True", _) => status.to_owned(),
        (status, reason) => format!("{status} ({reason})"),
    }
}
