//! Objects that real servers write during the test. Guards against a field that differs from kubectl's, and against showing a
//! write as certain that no majority had.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::defaults::without_defaults;
use crate::desk::Desk;
use crate::fixtures::Fixture;
use crate::gateway::{Gateway, key, list, text};
use crate::kubernetes::Cluster;
use crate::peers::{Line, Needs};
use crate::server::{Member, Spec, start_cluster};
use crate::suite::Suite;
use crate::undeleted::{OBJECTS, apply};

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&[Line::V36]).and_fixtures();
    suite.add(
        "kube_objects::all_objects_of_a_new_cluster_equal_kubectls",
        needs().and_kube(),
        new_cluster,
    );
    suite.add("kube_objects::uncommitted_objects_are_marked", needs(), uncommitted);
    suite.add(
        "kube_objects::nothing_is_left_out_without_a_word",
        Needs::default().and_fixtures(),
        left_out,
    );
}

/// Compares the result of [`Cluster::objects`] with the objects in `root/data`, by their `resourceVersion`.
pub fn compare(shown: &Value, root: &Path) -> Result<()> {
    let at = |revision: &str| {
        let get = "etcdsnap kube get data all -A -o json --show-managed-fields --encryption-config encryption.json";
        anyhow::Ok(serde_json::from_str::<Value>(
            &Desk::new(root).ok(&format!("{get} --rev {revision}"))?,
        )?)
    };
    let (latest, objects) = (at("0")?, list(&shown["items"]));
    for object in objects {
        let version = &object["metadata"]["resourceVersion"];
        let find = |all: &Value| {
            list(&all["items"])
                .iter()
                .find(|one| one["metadata"]["resourceVersion"] == *version)
                .cloned()
        };
        let ours = find(&latest).or_else(|| find(&at(&text(version)).ok()?));
        let ours = ours.with_context(|| format!("missing: {object}"))?;
        ensure!(
            ours == without_defaults(object.clone(), &ours),
            "kube get: {ours}\nkubectl:  {object}"
        );
    }
    ensure!(objects.len() > 200, "only {} objects", objects.len());
    eprintln!("conformance: {} objects equal kubectl's", objects.len());
    Ok(())
}

fn new_cluster(dir: &Path) -> Result<()> {
    let root = Fixture::unpack("kube-36", dir)?.root;
    std::fs::remove_dir_all(root.join("data"))?;
    let (cluster, file) = (Cluster::start(&root)?, root.join("objects.yaml"));
    std::fs::write(&file, OBJECTS)?;
    apply(&cluster, &file)?;
    let shown = cluster.objects()?;
    cluster.stop()?;
    compare(&shown, &root)
}

/// The leader of two members appends an entry while the other one is stopped.
fn uncommitted(dir: &Path) -> Result<()> {
    let mut members = start_cluster(Spec::cluster(Line::V36, dir, 2)?)?;
    let status = members[0].gateway().call("maintenance/status", &json!({}))?;
    members.rotate_left(usize::from(status["leader"] != status["header"]["member_id"]));
    let namespace = |name: &str| {
        let object = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
            .to_string();
        json!({"key": key(format!("/registry/namespaces/{name}").as_bytes()), "value": key(object.as_bytes())})
    };
    members[0].gateway().call("kv/put", &namespace("default"))?;
    members.pop().map_or(Ok(()), Member::sigkill)?;
    let impatient = Gateway::with_timeout(&members[0].client_url, Duration::from_secs(3));
    ensure!(impatient.call("kv/put", &namespace("late")).is_err(), "one of two members committed");
    let (desk, data) = (Desk::new(dir), members[0].spec.name.clone());
    members.pop().map_or(Ok(()), Member::sigkill)?;
    for (name, is_marked) in [("default", false), ("late", true)] {
        for (command, mark) in [
            (format!("kube history {data} namespace/{name}"), "not known to be committed"),
            (format!("kube audit {data} | grep '\"{name}\"'"), "etcdsnap/uncommitted"),
            (format!("log {data} /registry/namespaces/{name} -w json"), "\"uncommitted\":true"),
        ] {
            let shown = desk.ok(&format!("etcdsnap {command}"))?;
            ensure!(shown.contains(mark) == is_marked, "{command}: {shown}");
        }
    }
    Ok(())
}

fn left_out(dir: &Path) -> Result<()> {
    let desk = Desk::new(&Fixture::unpack("kube-36", dir)?.root);
    desk.expect("etcdsnap kube get data hpa.v1.autoscaling -A", 1, &["stored as autoscaling/v2"])?;
    desk.expect(
        "etcdsnap kube get data namespace/shop -o yaml --show-managed-fields",
        0,
        &["fieldsV1"],
    )?;
    desk.ok(
        "etcdsnap kube export data out --show-managed-fields --encryption-config encryption.json
        grep fieldsV1 out/cluster/namespaces/shop.yaml",
    )?;
    desk.expect(
        "etcdsnap kube diff data --from 2026-11-23T21:25:10Z --to -1s",
        1,
        &["at 2026-11-23T21:25:10Z: revision"],
    )
    .map(drop)
}
