//! Deleted Kubernetes objects, and whether a real API server takes them back.
//!
//! The danger guarded against: YAML that looks right and that `kubectl apply` refuses, in the hour when somebody needs it.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcdsnap_engine::kube::Object;
use serde_json::{Value, json};

use crate::support::{
    api_server::Cluster,
    fixtures::Fixture,
    gateway::{list, text},
    ours,
    peers::{Line, Needs},
    server::{Member, Spec, free_url},
    suite::Suite,
};

/// Objects of many kinds; what a namespace holds is in namespace `shop`.
pub const OBJECTS: &str = include_str!("undeleted.yaml");

pub fn trials(suite: &mut Suite) {
    suite.add(
        "undeleted::compacted_objects_are_found_in_the_wal_and_on_free_pages",
        Needs::lines(&[Line::V36]).and_fixtures(),
        compacted,
    );
    let needs = || Needs::lines(&[Line::V36]).and_fixtures().and_kube();
    suite.add("undeleted::objects_of_many_kinds_come_back", needs(), many_kinds);
    suite.add("undeleted::a_clean_export_is_accepted", needs(), exported);
    for name in ["kube-36", "kube-37-secretbox"] {
        let title =
            format!("undeleted::another_cluster_accepts_those_of_{}", name.replace('-', "_"));
        suite.add(title, needs(), move |dir| another_cluster(name, dir));
    }
}

/// `kube deleted` with the fixture's keys.
fn deleted(path: &Path, keys: &Path, more: &[&str]) -> Result<String> {
    let keys = keys.join("encryption.json");
    let keys = keys.to_str().context("a path in UTF-8")?;
    let more = [&["--encryption-config", keys], more].concat();
    Ok(ours::succeed(&ours::words(&["kube", "deleted"], path, &more))?.stdout_text())
}

/// The server compacts the history; the log still has it, and so have the pages that it freed.
fn compacted(dir: &Path) -> Result<()> {
    let fixture = Fixture::unpack("kube-36", dir)?;
    let data = fixture.root.join("data");
    let asked = ["-n", "monitoring", "--clean", "-o", "json"];
    let before: Value = serde_json::from_str(&deleted(&data, &fixture.root, &asked)?)?;
    ensure!(list(&before["items"]).len() > 20, "{before}");

    let member = Member::start(Spec::single(Line::V36, &data, &free_url()?))?;
    let gateway = member.gateway();
    let last = gateway.call("kv/put", &json!({"key": "eA==", "value": "eA=="}))?;
    let revision = text(&last["header"]["revision"]);
    gateway.call("kv/compaction", &json!({"revision": revision, "physical": true}))?;
    std::thread::sleep(Duration::from_millis(400));
    member.sigterm()?;

    let after: Value = serde_json::from_str(&deleted(&data, &fixture.root, &asked)?)?;
    ensure!(after == before, "the log has other objects: {after}");
    let table = deleted(&data, &fixture.root, &["-n", "monitoring"])?;
    ensure!(table.lines().skip(1).all(|line| line.ends_with("WAL")), "{table}");

    let db = data.join("member/snap/db");
    let asked = ["-n", "monitoring", "-w", "json", "--no-wal"];
    let answer: Value = serde_json::from_str(&deleted(&db, &fixture.root, &asked)?)?;
    let found = list(&answer["deleted"]).iter().filter(|one| one["foundIn"] == "free-pages");
    // The server writes to free pages at once, so some are lost.
    let found = found.count();
    eprintln!("conformance: {found} of {} objects on free pages", table.lines().count() - 1);
    ensure!(found > 20, "{answer}");
    Ok(())
}

/// Objects are created, deleted, found and applied again, in one cluster.
fn many_kinds(dir: &Path) -> Result<()> {
    let root = Fixture::unpack("kube-36", dir)?.root;
    fs::remove_dir_all(root.join("data"))?;
    let cluster = Cluster::start(&root)?;
    let file = root.join("objects.yaml");
    fs::write(&file, OBJECTS)?;
    apply(&cluster, &file)?;
    let before = shown(&cluster, &file)?;
    let name = file.to_str().context("a path in UTF-8")?;
    // Finalizers wait for controllers, and there are none here.
    for claim in ["pvc/data", "pv/disk"] {
        let patch = r#"{"metadata":{"finalizers":null}}"#;
        cluster.kubectl(&["patch", "-n", "shop", claim, "--type=merge", "-p", patch])?;
    }
    cluster.kubectl(&["delete", "--wait=false", "--ignore-not-found", "-f", name])?;
    cluster.kubectl(&["wait", "--for=delete", "crd/widgets.example.com", "--timeout=60s"])?;
    let mut namespace: Value =
        serde_json::from_str(&cluster.kubectl(&["get", "ns", "shop", "-o", "json"])?)?;
    namespace["spec"]["finalizers"] = json!([]);
    let finalized = root.join("namespace.json");
    fs::write(&finalized, namespace.to_string())?;
    let finalized = finalized.to_str().context("a path in UTF-8")?;
    cluster.kubectl(&["replace", "--raw", "/api/v1/namespaces/shop/finalize", "-f", finalized])?;
    cluster.stop()?;

    let yaml = deleted(&root.join("data"), &root, &["--clean"])?;
    let found = root.join("found.yaml");
    fs::write(&found, &yaml)?;
    let cluster = Cluster::start(&root)?;
    apply(&cluster, &found)?;
    let after = shown(&cluster, &file)?;
    cluster.stop()?;
    for (before, after) in before.iter().zip(&after) {
        ensure!(before == after, "before: {before}\nafter:  {after}");
    }
    ensure!(before.len() == after.len() && before.len() > 30, "{} objects", before.len());

    // Another `kubectl apply` would undo what people changed since.
    let table = deleted(&root.join("data"), &root, &["-n", "shop"])?;
    ensure!(table.lines().skip(1).all(|line| line.ends_with("exists again")), "{table}");
    ensure!(deleted(&root.join("data"), &root, &["-n", "shop", "--clean"])?.is_empty());
    let one = deleted(&root.join("data"), &root, &["-n", "shop", "--clean", "configmap/settings"])?;
    ensure!(one.contains("name: settings"), "{one}");
    Ok(())
}

/// What was deleted in the cluster of a fixture is applied in a new one.
fn another_cluster(name: &str, dir: &Path) -> Result<()> {
    let root = Fixture::unpack(name, dir)?.root;
    let yaml = deleted(&root.join("data"), &root, &["--clean"])?;
    let listed: Value =
        serde_json::from_str(&deleted(&root.join("data"), &root, &["--clean", "-o", "json"])?)?;
    let file = root.join("deleted.yaml");
    fs::write(&file, yaml)?;
    fs::remove_dir_all(root.join("data"))?;
    let cluster = Cluster::start(&root)?;
    let objects = list(&listed["items"]);
    let namespaces = objects.iter().filter_map(|one| one["metadata"]["namespace"].as_str());
    for namespace in namespaces.collect::<BTreeSet<_>>() {
        // Only some of them were deleted.
        let _exists = cluster.kubectl(&["create", "namespace", namespace]);
    }
    apply(&cluster, &file)?;
    cluster.stop()?;

    let (data, keys) = (root.join("data"), root.join("encryption.json").display().to_string());
    let more = ["-A", "--clean", "-o", "json", "--encryption-config", &keys];
    let ran = ours::succeed(&ours::words(&["kube", "get"], &data, &more))?;
    let after: Value = serde_json::from_str(&ran.stdout_text())?;
    let id = |object: &Value| {
        let metadata = &object["metadata"];
        [&object["kind"], &metadata["namespace"], &metadata["name"]].map(Value::clone)
    };
    ensure!(objects.len() > 20, "{} objects", objects.len());
    for before in objects {
        let after = list(&after["items"]).iter().find(|after| id(after) == id(before));
        ensure!(Some(before) == after, "deleted: {before}\napplied: {after:?}");
    }
    Ok(())
}

/// A whole cluster from `kube export --clean`.
fn exported(dir: &Path) -> Result<()> {
    let root = Fixture::unpack("kube-36", dir)?.root;
    let (data, tree, keys) = (root.join("data"), root.join("tree"), root.join("encryption.json"));
    let [tree_text, keys] = [&tree, &keys].map(|path| path.display().to_string());
    let more = [&tree_text, "--clean", "--encryption-config", &keys];
    ours::succeed(&ours::words(&["kube", "export"], &data, &more))?;
    fs::remove_dir_all(&data)?;
    let mut yaml = String::new();
    let mut directories = vec![tree];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory)? {
            let path = entry?.path();
            match path.is_dir() {
                true => directories.push(path),
                false => yaml += &format!("---\n{}", fs::read_to_string(path)?),
            }
        }
    }
    let file = root.join("all.yaml");
    fs::write(&file, yaml)?;
    let cluster = Cluster::start(&root)?;
    prepare(&cluster, &file)?;
    dry_run(&cluster, &file)?;
    cluster.stop()
}

/// Applies a file as the help of `kube deleted` says, after the server has checked all of it.
pub fn apply(cluster: &Cluster, file: &Path) -> Result<()> {
    prepare(cluster, file)?;
    dry_run(cluster, file)?;
    let name = file.to_str().context("a path in UTF-8")?;
    cluster.kubectl(&["apply", "--server-side", "-f", name])?;
    Ok(())
}

fn dry_run(cluster: &Cluster, file: &Path) -> Result<()> {
    let name = file.to_str().context("a path in UTF-8")?;
    // The API server itself made some objects of the cluster.
    let how = ["--server-side", "--dry-run=server", "--force-conflicts"];
    cluster.kubectl(&[&["apply"], &how[..], &["-f", name]].concat())?;
    Ok(())
}

/// Creates what the other objects of the file need to be checked: a dry run creates nothing.
fn prepare(cluster: &Cluster, file: &Path) -> Result<()> {
    let text = fs::read_to_string(file)?;
    for kind in ["Namespace", "CustomResourceDefinition", "ServiceAccount"] {
        let line = format!("kind: {kind}");
        let is_one = |document: &&str| document.lines().any(|one| one == line);
        let documents: Vec<&str> = text.split("---\n").filter(is_one).collect();
        if documents.is_empty() {
            continue;
        }
        let part = file.with_extension(kind);
        fs::write(&part, documents.join("---\n"))?;
        let name = part.to_str().context("a path in UTF-8")?;
        cluster.kubectl(&["apply", "--server-side", "--force-conflicts", "-f", name])?;
        if kind == "CustomResourceDefinition" {
            cluster.kubectl(&[
                "wait",
                "--for=condition=established",
                "--timeout=60s",
                "-f",
                name,
            ])?;
        }
    }
    Ok(())
}

/// The objects that a file names, as they are in the cluster, without what the API server sets.
fn shown(cluster: &Cluster, file: &Path) -> Result<Vec<Value>> {
    let name = file.to_str().context("a path in UTF-8")?;
    let found: Value = serde_json::from_str(&cluster.kubectl(&["get", "-f", name, "-o", "json"])?)?;
    let clean = |object: &Value| {
        let mut object = Object::decode(object.to_string().as_bytes())?;
        object.clean();
        Ok(object.into_json())
    };
    list(&found["items"]).iter().map(clean).collect()
}
