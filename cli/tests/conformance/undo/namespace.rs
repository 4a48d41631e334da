//! Follows the chapter's recipes for Kubernetes with a real API server, its controllers and Helm.
//!
//! The danger: everything is accepted, but a volume is empty, a password is new, or a revoked binding is back.

use std::{fs, path::Path};

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::{
    caught_up,
    chapter::{at, blocks, start},
    eventually, put, serve,
};
use crate::support::{
    api_server::{Cluster, case},
    peers::{Line, Needs, tool},
    suite::Suite,
    workdir::Desk,
};

/// The next version of the chart that the case has installed.
const TEMPLATE: &str = "apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec: {replicas: 2, selector: {matchLabels: {app: web}}, template: {metadata: {labels: {app: web}}, spec: {containers: [{name: web, image: 'web:3'}]}}}
";

const STATE: &str = "kubectl -n shop get deploy,sts,svc,secret,ledger,rolebinding,pvc,cm --no-headers \
    -o custom-columns=K:.kind,N:.metadata.name,P:.status.phase,V:.spec.volumeName,D:.data.password,M:.data.made
    kubectl -n shop get pod queue-0 -o jsonpath={..claimName}";

pub fn trials(suite: &mut Suite) {
    let needs = Needs::lines(&[Line::V36]).and_tools(&["zstd", "helm"]).and_kube();
    suite.add("undo::a_namespace_comes_back_as_the_chapter_says", needs, night);
}

/// A shell in which kubectl and Helm use the test's cluster.
struct Shell<'s> {
    desk: &'s Desk,
    functions: String,
}

impl Shell<'_> {
    fn ok(&self, script: &str) -> Result<String> {
        self.desk.ok(&format!("{}; {script}", self.functions))
    }
}

fn night(dir: &Path) -> Result<()> {
    let (mut desk, [keep, _, _, back, change, _]) =
        (case("namespace-owned-data-left-out", dir)?, blocks()?);
    desk.ok("mv enc.json encryption.json; etcdsnap restore backup.db.zst --data-dir data")?;
    let member = serve(Line::V36, &mut desk, &[])?;
    let archiver = start(&desk, &keep.replace("--keep", "--base-every 5s --keep"))?;
    let cluster = Cluster::above(dir, &member.client_url)?;
    let _controllers = cluster.controller_manager()?;
    let helm = format!(
        "helm() {{ env -i HOME=\"$PWD\" {:?} --kubeconfig kubeconfig \"$@\"; }}",
        tool("helm")?
    );
    let shell = Shell { desk: &desk, functions: format!("{}; {helm}", cluster.kubectl_function()) };
    let time = caught_up(&desk, "a")?;
    shell.ok("kubectl -n shop delete rolebinding dev; kubectl -n shop create configmap recent --from-literal=made=today")?;
    let before = eventually(|| shell.ok(STATE))?;
    ensure!(
        before.matches("Bound").count() == 3 && before.contains("Z2VuZXJhdGVkLW9uY2U="),
        "{before}"
    );
    // As an operator would while it cleans up, this changes an object during the termination.
    shell.ok(
        r#"kubectl -n shop patch cm recent -p '{"metadata":{"finalizers":["example.com/hold"]}}'
        kubectl delete namespace shop --wait=false
        kubectl -n shop patch cm recent -p '{"data":{"made":"while-ending"}}'
        kubectl -n shop patch cm recent -p '{"metadata":{"finalizers":null}}'
        kubectl wait --for=delete namespace/shop --timeout=300s"#,
    )?;
    let revision = put(&member.gateway(), "x", "")?;
    member.gateway().call("kv/compaction", &json!({"revision": revision, "physical": true}))?;
    let bases = || archiver.said().matches("its HashKV matches the member's").count();
    let so_far = bases();
    shell.ok("kubectl create configmap newer")?;
    eventually(|| (bases() > so_far + 1).then_some(()).with_context(|| archiver.said()))?;

    let notes = shell.ok(&format!("exec 2>&1; {}", at(&back, time)))?;
    for (_, release) in notes.lines().filter_map(|line| line.split_once("Released, run: ")) {
        shell.ok(release)?;
    }
    eventually(|| shell.ok(STATE).and_then(|now| (now == before).then_some(()).context(now)))
        .with_context(|| format!("{notes}{before}"))?;
    shell.ok("kubectl get configmap newer")?;
    upgrade(&shell, &notes)?;
    undo_changes(&shell, &change)?;
    archiver.stop()?;
    cluster.stop()?;
    member.sigterm()?;
    // Only the WAL of the member still shows the last version of an object, and when the termination began.
    let deleted = "etcdsnap kube deleted data -n shop --clean --encryption-config encryption.json";
    desk.expect(&format!("{deleted} configmap/recent"), 0, &["made: while-ending"])?;
    let ran = desk.run(deleted)?;
    let omitted = "deleted before the namespace started terminating: rolebindings.rbac.authorization.k8s.io/dev.";
    ensure!(ran.stderr_text().contains(omitted), "{ran}");
    // An object from the backup is in no WAL entry, and etcd may have reused its page since the compaction.
    let lacks_an_object = ran.stdout_text().contains("found in: nowhere");
    ensure!(ran.code == Some(lacks_an_object.into()), "{ran}");
    Ok(())
}

/// Upgrades the release and rolls it back, with the commands of the `notes`.
fn upgrade(shell: &Shell<'_>, notes: &str) -> Result<()> {
    let chart = shell.desk.dir.join("chart");
    fs::create_dir_all(chart.join("templates"))?;
    fs::write(chart.join("Chart.yaml"), "{apiVersion: v2, name: web, version: 0.3.0}")?;
    fs::write(chart.join("templates/a.yaml"), TEMPLATE)?;
    for (verb, to, image) in [("helm upgrade", "./chart", "web:3"), ("helm rollback", "2", "web:2")]
    {
        let command =
            notes.split('`').find(|part| part.starts_with(verb)).context("no note on Helm")?;
        let now = shell.ok(&format!(
            "{command} -n shop web {to}; kubectl -n shop get deploy web -o jsonpath={{..image}}"
        ))?;
        ensure!(now.ends_with(image), "{now}");
    }
    Ok(())
}

/// Undoes a change by the `recipe`, and a change and a deletion by the advice of `put-back`.
fn undo_changes(shell: &Shell<'_>, recipe: &str) -> Result<()> {
    let state = || {
        shell.ok("kubectl -n shop get deploy/web cm/cfg cm/books-notes -o jsonpath={..data}{..containers}")
    };
    let (before, time) = (state()?, caught_up(shell.desk, "a")?);
    shell.ok(
        r#"kubectl -n shop set env deploy/web BROKEN=1; kubectl -n shop delete cm books-notes
        kubectl -n shop patch cm cfg -p '{"data":{"extra":"bad"}}'"#,
    )?;
    caught_up(shell.desk, "a")?;
    ensure!(shell.ok(&at(recipe, time))?.contains("BROKEN"));
    for words in ["cfg --overwrite", "books-notes"] {
        let refused = shell.desk.run(&format!(
            "etcdsnap put-back a --prefix /registry/configmaps/shop/{words} --before {time} $E"
        ))?;
        shell.ok(refused
            .stderr_text()
            .split_once("next: ")
            .with_context(|| refused.to_string())?
            .1)?;
    }
    ensure!(state()? == before);
    Ok(())
}
