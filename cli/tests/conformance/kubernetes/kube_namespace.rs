//! One namespace from a backup, and what a real cluster makes of it.
//!
//! The danger: the objects are accepted, but every Pod runs twice, a claim waits for ever, or objects of the cluster are set back.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::support::{
    api_server::{Cluster, case},
    gateway::{list, text},
    peers::{Line, Needs},
    suite::Suite,
    workdir::Desk,
};

/// Prints the namespace to a file, and returns how kubectl is to read it.
const WAYS: [(&str, &str); 2] = [
    ("kube get backup.db all -n shop --clean > shop.yaml", "shop.yaml"),
    ("kube export backup.db shop -n shop --clean", "shop"),
];

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::default().and_tools(&["zstd"]);
    suite.add("kube_namespace::only_what_people_created_is_printed", needs(), selected);
    let needs = Needs::lines(&[Line::V36]).and_tools(&["zstd"]).and_kube();
    suite.add(
        "kube_namespace::it_comes_back_without_a_second_pod_or_pending_claim",
        needs,
        applied,
    );
}

fn backup(dir: &Path) -> Result<Desk> {
    let desk = case("namespace-from-backup", dir)?;
    desk.ok("mv enc.json encryption.json")?;
    Ok(desk)
}

fn selected(dir: &Path) -> Result<()> {
    let desk = backup(dir)?;
    let keys = "--encryption-config encryption.json";
    let expected = "namespace/shop serviceaccount/app serviceaccount/default configmap/settings \
        deployment.apps/web job.batch/migrate persistentvolumeclaim/data secret/db service/web \
        widget.example.com/w1";
    let notes = ["7 objects are omitted", "4 Events", "widgets.example.com", "patch pv vol1"];
    desk.ok("etcdsnap convert backup.db packed.db.zst")?;
    for input in ["backup.db all", "packed.db.zst"] {
        let get = format!("etcdsnap kube get {input} -n shop --clean -o name {keys}");
        let names = desk.expect(&get, 0, &notes)?;
        ensure!(names.lines().eq(expected.split(' ')), "{names}");
    }
    let export = format!("etcdsnap kube export backup.db -n shop {keys}");
    desk.expect(&format!("{export} --clean clean"), 0, &[&notes[..], &["10 objects"]].concat())?;
    ensure!(desk.ok("find clean/cluster -type f")? == "clean/cluster/namespaces/shop.yaml\n");
    desk.expect(&format!("{export} all"), 0, &["21 objects"])?;
    // A type selects objects as before, and a Secret that is missing is no success.
    let pods = desk.json("kube get backup.db pods -n shop --clean -o json")?;
    ensure!(list(&pods["items"]).len() == 3, "{pods}");
    desk.expect("etcdsnap kube get backup.db all -n shop --clean", 1, &["encrypted"])?;
    desk.expect("etcdsnap kube export backup.db none -n shoop", 2, &["no namespace \"shoop\""])?;
    desk.ok("test ! -e none").map(drop)
}

fn applied(dir: &Path) -> Result<()> {
    let desk = backup(dir)?;
    desk.ok("etcdsnap restore backup.db --data-dir data")?;
    let cluster = Cluster::start(dir)?;
    let controllers = cluster.controller_manager()?;
    let before = state(&cluster)?;
    ensure!(before == (3, vec!["data Bound vol1".to_owned()]), "{before:?}");
    for way in WAYS {
        bring_back(&cluster, &desk, way)?;
    }
    drop(controllers);
    cluster.stop()
}

/// Like [`bring_back`], for a namespace `shop` that is not yet in a backup.
pub fn back_up_and_bring_back(cluster: &Cluster, desk: &Desk) -> Result<()> {
    cluster.save(desk, "backup.db")?;
    bring_back(cluster, desk, WAYS[0])
}

/// Deletes the namespace `shop`, applies it from `backup.db`, follows the notes, and waits until it is as before.
fn bring_back(cluster: &Cluster, desk: &Desk, (command, output): (&str, &str)) -> Result<()> {
    let before = state(cluster)?;
    cluster.kubectl(&["delete", "namespace", "shop", "--timeout=100s"])?;
    let printed = desk.run(&format!("etcdsnap {command} --encryption-config encryption.json"))?;
    ensure!(printed.code == Some(0), "{printed}");
    let notes = printed.stderr_text();
    let (_, release) =
        notes.split_once("If the volume is Released, run: ").context("no note on volumes")?;
    let release = release.lines().next().unwrap_or_default();
    let kubectl = cluster.kubectl_function();
    desk.ok(&format!("{kubectl}; kubectl apply --server-side -R -f {output}; {release}"))?;
    wait_for(cluster, |now| *now == before)?;
    // Controllers delete a surplus Pod soon, but its creation or deletion would show in the Events.
    let events = cluster.kubectl(&["get", "events", "-n", "shop", "-o", "json"])?;
    ensure!(!events.contains("SuccessfulDelete"), "{events}");
    let pods = cluster.kubectl(&["get", "pods", "-n", "shop", "-o", "json"])?;
    let pods: Value = serde_json::from_str(&pods)?;
    let is_orphan = |pod: &&Value| {
        pod["metadata"]["generateName"].is_string() && pod["metadata"]["ownerReferences"].is_null()
    };
    ensure!(!list(&pods["items"]).iter().any(|pod| is_orphan(&pod)), "{pods}");
    Ok(())
}

/// The number of Pods in `shop`, and name, phase and volume of each claim.
pub type State = (usize, Vec<String>);

fn state(cluster: &Cluster) -> Result<State> {
    let all = cluster.kubectl(&["get", "pods,pvc", "-n", "shop", "-o", "json"])?;
    let all: Value = serde_json::from_str(&all)?;
    let (pods, claims): (Vec<_>, Vec<_>) =
        list(&all["items"]).iter().partition(|one| one["kind"] == "Pod");
    let claim = |one: &Value| {
        let words = [&one["metadata"]["name"], &one["status"]["phase"], &one["spec"]["volumeName"]];
        words.map(text).join(" ")
    };
    Ok((pods.len(), claims.into_iter().map(claim).collect()))
}

/// Waits until the controllers have brought `shop` into a state that `is_done` accepts.
pub fn wait_for(cluster: &Cluster, is_done: impl Fn(&State) -> bool) -> Result<()> {
    let start = Instant::now();
    loop {
        let now = state(cluster)?;
        if is_done(&now) {
            return Ok(());
        }
        ensure!(start.elapsed() < Duration::from_secs(90), "the namespace stays at {now:?}");
        std::thread::sleep(Duration::from_millis(500));
    }
}
