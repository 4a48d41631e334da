//! Rows for volumes, claims and storage classes.

use serde_json::Value;

use super::{
    super::lookup::{Lookup, joined},
    Kind, name,
};

pub(super) const KINDS: &[Kind] = &[
    Kind(
        "PersistentVolume",
        "Name, Capacity, Access Modes, Reclaim Policy, Status, Claim, StorageClass, VolumeAttributesClass, Reason, Age, +VolumeMode",
        |o, now| {
            let claim = o.at("spec.claimRef");
            let claim = match claim.is_null() {
                true => String::new(),
                false => format!("{}/{}", claim.text("namespace"), claim.text("name")),
            };
            vec![
                name(o),
                o.display_or("spec.capacity.storage", "0"),
                access_modes(o, "spec.accessModes"),
                o.text("spec.persistentVolumeReclaimPolicy").to_owned(),
                phase(o),
                claim,
                storage_class(o),
                attributes_class(o),
                o.text("status.reason").to_owned(),
                now.age(o),
                o.display_or("spec.volumeMode", "<unset>"),
            ]
        },
    ),
    Kind(
        "PersistentVolumeClaim",
        "Name, Status, Volume, Capacity, Access Modes, StorageClass, VolumeAttributesClass, Age, +VolumeMode",
        |o, now| {
            let volume = o.text("spec.volumeName");
            let (capacity, modes) = match volume.is_empty() {
                true => (String::new(), String::new()),
                false => (
                    o.display_or("status.capacity.storage", "0"),
                    access_modes(o, "status.accessModes"),
                ),
            };
            vec![
                name(o),
                phase(o),
                volume.to_owned(),
                capacity,
                modes,
                storage_class(o),
                attributes_class(o),
                now.age(o),
                o.display_or("spec.volumeMode", "<unset>"),
            ]
        },
    ),
    Kind(
        "StorageClass",
        "Name, Provisioner, ReclaimPolicy, VolumeBindingMode, AllowVolumeExpansion, Age",
        |o, now| {
            let annotations = o.at("metadata.annotations");
            let is_default = DEFAULT_CLASS_ANNOTATIONS
                .iter()
                .any(|annotation| annotations.get(annotation).is_some_and(|value| value == "true"));
            vec![
                name(o) + if is_default { " (default)" } else { "" },
                o.text("provisioner").to_owned(),
                o.display_or("reclaimPolicy", "Delete"),
                o.display_or("volumeBindingMode", "Immediate"),
                o.display_or("allowVolumeExpansion", "false"),
                now.age(o),
            ]
        },
    ),
    Kind("VolumeAttributesClass", "Name, DriverName, Age", |o, now| {
        vec![name(o), o.text("driverName").to_owned(), now.age(o)]
    }),
    Kind("VolumeAttachment", "Name, Attacher, PV, Node, Attached, Age", |o, now| {
        vec![
            name(o),
            o.text("spec.attacher").to_owned(),
            o.text("spec.source.persistentVolumeName").to_owned(),
            o.text("spec.nodeName").to_owned(),
            o.is_true("status.attached").to_string(),
            now.age(o),
        ]
    }),
    Kind("CSINode", "Name, Drivers, Age", |o, now| {
        vec![name(o), o.count("spec.drivers").to_string(), now.age(o)]
    }),
    Kind(
        "CSIDriver",
        "Name, AttachRequired, PodInfoOnMount, StorageCapacity, TokenRequests, RequiresRepublish, Modes, Age",
        |o, now| {
            let tokens = o.items("spec.tokenRequests").iter().map(|it| it.text("audience"));
            let tokens = match o.at("spec.tokenRequests").is_null() {
                true => "<unset>".to_owned(),
                false => tokens.collect::<Vec<_>>().join(","),
            };
            vec![
                name(o),
                o.display_or("spec.attachRequired", "true"),
                o.display_or("spec.podInfoOnMount", "false"),
                o.display_or("spec.storageCapacity", "false"),
                tokens,
                o.display_or("spec.requiresRepublish", "false"),
                super::labels::or_none(joined(o.items("spec.volumeLifecycleModes"))),
                now.age(o),
            ]
        },
    ),
];

/// The annotations that mark the default storage class.
const DEFAULT_CLASS_ANNOTATIONS: [&str; 2] = [
    "storageclass.kubernetes.io/is-default-class",
    "storageclass.beta.kubernetes.io/is-default-class",
];

/// Formats access modes with kubectl's abbreviations, which are always in this order.
fn access_modes(o: &Value, path: &str) -> String {
    let modes = o.items(path);
    let abbreviations = [
        ("ReadWriteOnce", "RWO"),
        ("ReadOnlyMany", "ROX"),
        ("ReadWriteMany", "RWX"),
        ("ReadWriteOncePod", "RWOP"),
    ];
    let found = abbreviations.iter().filter(|(mode, _)| modes.iter().any(|it| it == mode));
    found.map(|(_, abbreviation)| *abbreviation).collect::<Vec<_>>().join(",")
}

fn phase(o: &Value) -> String {
    match o.has("metadata.deletionTimestamp") {
        true => "Terminating".to_owned(),
        // A claim that no controller has processed has no phase in etcd. An API server then returns
        // `Pending`.
        false => o.display_or("status.phase", "Pending"),
    }
}

/// Returns the storage class of a volume or claim. The beta annotation takes precedence over the
/// field.
fn storage_class(o: &Value) -> String {
    let annotation = o.at("metadata.annotations").get("volume.beta.kubernetes.io/storage-class");
    let class = annotation.and_then(Value::as_str);
    class.unwrap_or_else(|| o.text("spec.storageClassName")).to_owned()
}

fn attributes_class(o: &Value) -> String {
    o.display_or("spec.volumeAttributesClassName", "<unset>")
}
