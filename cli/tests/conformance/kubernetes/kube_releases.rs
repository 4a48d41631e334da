//! Objects that several releases of Kubernetes write, with their controllers. Only long runs have these releases.
//!
//! The danger: an older API server stores a field differently, and its objects are shown wrong.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use etcdsnap_engine::kube::Object;
use serde_json::Value;

use crate::{
    kubernetes::{
        kube_namespace::{back_up_and_bring_back, wait_for},
        kube_objects::{EVENTS, compare},
        undeleted::{OBJECTS, apply},
    },
    support::{
        api_server::Cluster,
        fixtures::Fixture,
        gateway::{list, text},
        peers::{Line, Needs, kube_release},
        suite::Suite,
        workdir::Desk,
    },
};

pub fn trials(suite: &mut Suite) {
    for minor in [21, 29, 34] {
        let needs = Needs::lines(&[Line::V36]).and_fixtures().and_kube_release(minor);
        let name = format!("kube_releases::objects_of_1_{minor}_equal_kubectls_and_come_back");
        suite.add(name, needs, move |dir| release(minor, dir));
    }
}

fn release(minor: u32, dir: &Path) -> Result<()> {
    let root = Fixture::unpack("kube-36", dir)?.root;
    fs::remove_dir_all(root.join("data"))?;
    let (cluster, desk) = (Cluster::of(&root, kube_release(minor)?)?, Desk::new(&root));
    let file = root.join("objects.yaml");
    let scaler = if minor < 23 { "autoscaling/v2beta2" } else { "autoscaling/v2" };
    // An API server before 1.24 refuses a Pod until a controller has made a token for its account.
    let controllers = cluster.controller_manager()?;
    for objects in [OBJECTS.replace("autoscaling/v2", scaler), EVENTS.to_owned()] {
        fs::write(&file, objects)?;
        apply(&cluster, &file)?;
    }
    // Two of the Deployment, one each of the StatefulSet and the Job, and one that is alone.
    wait_for(&cluster, |(pods, claims)| *pods == 5 && claims[0] == "data Bound disk")?;
    desk.ok("mkdir saved; cp encryption.json saved")?;
    let saved = Desk::new(&root.join("saved"));
    let mut shown = in_stored_versions(&cluster, &saved)?;
    cluster.save(&saved, "data")?;
    if minor < 34 {
        drop_unset_creation_times(&mut shown);
    }
    compare(&shown, &saved.dir)?;

    // Nothing answers this webhook, which checks new Deployments.
    cluster.kubectl(&["delete", "validatingwebhookconfiguration", "shop"])?;
    back_up_and_bring_back(&cluster, &desk)?;
    drop(controllers);
    cluster.stop()
}

/// Removes `creationTimestamp: null`, which older API servers show in templates. It is not stored.
fn drop_unset_creation_times(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(drop_unset_creation_times),
        Value::Object(fields) => {
            fields.retain(|name, value| name != "creationTimestamp" || !value.is_null());
            // A ControllerRevision stores its data as JSON, with the null.
            let typed = fields.iter_mut().filter(|(name, _)| *name != "data");
            typed.for_each(|(_, value)| drop_unset_creation_times(value));
        }
        _ => {}
    }
}

/// Returns all objects as kubectl shows them in the versions in which they are stored. Only an API server converts versions.
/// Objects in a version that it stores but does not serve are compared here, after `--clean` has converted them.
fn in_stored_versions(cluster: &Cluster, desk: &Desk) -> Result<Value> {
    let served = cluster.objects()?;
    cluster.save(desk, "data")?;
    let stored =
        desk.json("kube get data -A --show-secrets --encryption-config encryption.json")?;
    let stored = list(&stored["items"]).iter().filter(|one| one["kind"] != "RangeAllocation");
    let versions = cluster.kubectl(&["api-versions"])?;
    let stored = stored.filter(|one| versions.lines().any(|version| one["apiVersion"] == version));
    let types = stored.map(|one| {
        let api_version = text(&one["apiVersion"]);
        let (group, version) = api_version.split_once('/').unwrap_or(("", &api_version));
        format!("{}.{version}.{group}", text(&one["kind"]))
    });
    let types = Vec::from_iter(types.collect::<BTreeSet<_>>()).join(",");
    let shown = cluster.kubectl(&["get", &types, "-A", "-o", "json", "--show-managed-fields"])?;
    let shown: Value = serde_json::from_str(&shown)?;
    let uid = |one: &Value| text(&one["metadata"]["uid"]);
    let uids: BTreeSet<_> = list(&shown["items"]).iter().map(uid).collect();
    for other in list(&served["items"]).iter().filter(|one| !uids.contains(&uid(one))) {
        let kind = text(&other["kind"]);
        let cleaned = desk.json(&format!(
            "kube get data {kind} -A --clean -o json --encryption-config encryption.json"
        ))?;
        let mut object = Object::decode(other.to_string().as_bytes())?;
        object.clean();
        ensure!(list(&cleaned["items"]).contains(object.json()), "missing or different: {other}");
    }
    Ok(shown)
}
