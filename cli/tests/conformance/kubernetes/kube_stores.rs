//! Stores of distributions, which have other prefixes and other kinds than that of kubeadm.
//!
//! The danger: a command leaves objects out and ends with 0, and somebody takes its output for the whole cluster.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::support::{
    api_server::case,
    gateway::{key, list},
    ours,
    peers::{Line, Needs, kube},
    server::{Member, Spec, free_url},
    serving::Serving,
    suite::Suite,
    workdir::Desk,
};

pub fn trials(suite: &mut Suite) {
    let plain = || Needs::default().and_tools(&["zstd"]);
    let with_etcd = || Needs::lines(&[Line::V36]).and_tools(&["zstd"]);
    suite.add("kube_stores::routes_of_openshift_are_listed_and_exported", plain(), routes);
    suite.add("kube_stores::a_chosen_prefix_counts_the_other_objects", plain(), chosen);
    suite.add("kube_stores::nanoseconds_in_a_lease_are_cut_off", plain(), old_lease);
    suite.add("kube_stores::deleted_routes_are_found", with_etcd(), deleted_routes);
    suite.add("kube_stores::every_object_is_read_or_counted", with_etcd(), shared);
    suite.add("kube_stores::values_of_an_unknown_kms_plugin_give_exit_code_1", with_etcd(), kms);
    suite.add("kube_stores::kube_up_finds_the_prefix_and_explains_scratch", plain().and_kube(), up);
}

fn routes(dir: &Path) -> Result<()> {
    let desk = case("openshift-objects", dir)?;
    desk.ok("etcdsnap convert snapshot.db packed.db.zst")?;
    for file in ["snapshot.db", "packed.db.zst"] {
        let table = desk.ok(&format!("etcdsnap kube get {file} routes -n shop"))?;
        let expected = "\
NAME    HOST/PORT                PATH   SERVICES   PORT    TERMINATION   WILDCARD
admin   admin.apps.example.com          web        <all>                 None
web     web.apps.example.com            web        <all>                 None
";
        ensure!(table == expected, "{table}");
    }
    let route = desk.json("kube get snapshot.db route.route.openshift.io/web -n shop")?;
    let to = json!({"kind": "Service", "name": "web", "weight": 100});
    let spec = json!({"host": "web.apps.example.com", "to": to, "wildcardPolicy": "None"});
    ensure!(route["spec"] == spec, "{route}");
    desk.expect("etcdsnap kube export snapshot.db out", 0, &["58 objects written"])?;
    let file = "out/namespaces/shop/routes.route.openshift.io/admin.yaml";
    desk.expect(&format!("cat {file}"), 0, &["host: admin.apps.example.com"])?;
    for command in ["top snapshot.db", "history snapshot.db -n shop", "diff snapshot.db --from 2"] {
        let shown = desk.run(&format!("etcdsnap kube {command}"))?;
        ensure!(shown.stdout_text().contains("routes.route.openshift.io"), "{shown}");
    }
    desk.expect("etcdsnap report snapshot.db -o -", 0, &["routes.route.openshift.io"]).map(drop)
}

fn chosen(dir: &Path) -> Result<()> {
    let desk = case("openshift-objects", dir)?;
    let export = "kube export snapshot.db out --dry-run --etcd-prefix";
    for (prefix, objects, skipped) in [("/openshift.io/", 2, 56), ("kubernetes.io", 56, 2)] {
        let answer = desk.json(&format!("{export} {prefix}"))?;
        ensure!(answer["objects"] == objects && answer["skipped"] == skipped, "{answer}");
    }
    let get = "etcdsnap kube get snapshot.db -A -o name --show-secrets --etcd-prefix";
    let names = desk.expect(&format!("{get} /openshift.io"), 0, &["56 objects are below /kub"])?;
    ensure!(names.lines().count() == 2, "{names}");
    let found =
        [r#"under "/registry", but there are some under "/kubernetes.io" and "/openshift.io""#];
    for command in ["get", "top", "certs", "deleted", "diff --from 70"] {
        let command = format!("etcdsnap kube {command} snapshot.db --etcd-prefix /registry");
        desk.expect(&command, 2, &found)?;
    }
    Ok(())
}

fn old_lease(dir: &Path) -> Result<()> {
    let desk = case("lease-of-kubernetes-121", dir)?;
    let leases = desk.json("kube get snapshot.db leases -n kube-system")?;
    let spec = &leases["items"][0]["spec"];
    ensure!(spec["acquireTime"] == "2026-12-26T10:01:52.680115Z", "{leases}");
    ensure!(spec["renewTime"] == "2026-12-26T10:02:32.983139Z", "{leases}");
    Ok(())
}

/// No live key shows the prefix of OpenShift's API servers any more.
fn deleted_routes(dir: &Path) -> Result<()> {
    let desk = case("openshift-objects", dir)?;
    desk.ok("etcdsnap restore snapshot.db --data-dir data")?;
    let member = Member::start(Spec::single(Line::V36, &dir.join("data"), &free_url()?))?;
    let range = json!({"key": key(b"/openshift.io/"), "range_end": key(b"/openshift.io0")});
    member.gateway().call("kv/deleterange", &range)?;
    member.sigterm()?;
    let hosts = ["host: web.apps.example.com", "host: admin.apps.example.com"];
    desk.expect("etcdsnap kube deleted data -n shop --clean", 0, &hosts).map(drop)
}

/// Writes the data dir `data` with these keys and values.
pub fn store(dir: &Path, pairs: &[(impl AsRef<str>, String)]) -> Result<Desk> {
    let member = Member::start(Spec::single(Line::V36, &dir.join("data"), &free_url()?))?;
    for (name, value) in pairs {
        let put = json!({"key": key(name.as_ref().as_bytes()), "value": key(value.as_bytes())});
        member.gateway().call("kv/put", &put)?;
    }
    member.sigterm()?;
    Ok(Desk::new(dir))
}

pub fn object(api_version: &str, kind: &str, namespace: &str, name: &str) -> String {
    let metadata = json!({"name": name, "namespace": namespace});
    format!("{}\n", json!({"apiVersion": api_version, "kind": kind, "metadata": metadata}))
}

/// Two clusters, two aggregated API servers, and another program share an etcd.
fn shared(dir: &Path) -> Result<()> {
    let default = || object("v1", "Namespace", "", "default");
    let desk = store(
        dir,
        &[
            ("/registry/namespaces/default", default()),
            ("/registry/a.io/a.io/cats/default/tom", object("a.io/v1", "Cat", "default", "tom")),
            ("/second/namespaces/default", default()),
            ("/zoo/b.io/dogs/rex", object("b.io/v1", "Dog", "", "rex")),
            ("/app/users/ann", r#"{"name": "Ann"}"#.to_owned()),
            ("/saved/web", object("v1", "Pod", "default", "web")),
        ],
    )?;
    let said = [
        "may combine the clusters under the prefixes /registry, /second",
        "1 object is omitted",
        "/saved/web",
    ];
    let names = desk.expect("etcdsnap kube get data -A -o name", 0, &said)?;
    let expected = "namespace/default\nnamespace/default\ncat.a.io/tom\ndog.b.io/rex\n";
    ensure!(names == expected, "{names}");
    desk.expect("etcdsnap kube export data out -w json", 1, &[r#""objects":4"#, r#""skipped":1"#])?;
    let whole = "etcdsnap kube get data all -n default --clean";
    desk.expect(whole, 2, &["several clusters"])?;
    desk.expect(&format!("{whole} --etcd-prefix /second"), 0, &["kind: Namespace"])?;
    desk.expect("etcdsnap kube up data --apiserver /bin/false", 2, &["--etcd-prefix"]).map(drop)
}

fn kms(dir: &Path) -> Result<()> {
    let desk = store(
        dir,
        &[
            ("/registry/namespaces/default", object("v1", "Namespace", "", "default")),
            ("/registry/secrets/default/a", "k8s:enc:kms:v2:vault:x".to_owned()),
        ],
    )?;
    let plugin = |version, name| json!({"kms": {"apiVersion": version, "name": name}});
    let plain = || json!({"identity": {}});
    for (providers, code, state) in [
        (vec![plugin("v2", "vault"), plain()], 0, "unknown"),
        (vec![plain(), plugin("v2", "vault")], 1, "outdated"),
        (vec![plugin("v2", "cloud")], 1, "closed"),
        (vec![plugin("v1", "vault")], 1, "closed"),
        (vec![plain()], 1, "closed"),
    ] {
        let rule = json!({"resources": ["secrets"], "providers": providers});
        let file = json!({"kind": "EncryptionConfiguration", "resources": [rule]});
        std::fs::write(dir.join("enc.json"), file.to_string())?;
        let command = "etcdsnap kube encryption data --encryption-config enc.json -w json";
        let answer: Value = serde_json::from_str(&desk.expect(command, code, &[])?)?;
        let secrets = list(&answer["storage"]).iter().find(|one| one["resource"] == "secrets");
        ensure!(secrets.context("no secrets")?["state"] == state, "{file}: {answer}");
    }
    Ok(())
}

/// The API server that wrote the file did not store the roles that this one needs.
fn up(dir: &Path) -> Result<()> {
    let (desk, programs) = (case("openshift-objects", dir)?, kube()?);
    let command = format!("etcdsnap kube up snapshot.db --apiserver {:?}", programs.apiserver);
    desk.expect(&command, 2, &["must write built-in objects", "--scratch"])?;

    let file = dir.join("snapshot.db");
    let mut args = ours::words(&["kube", "up"], &file, &["--scratch", "--apiserver"]);
    args.push(programs.apiserver.as_os_str());
    let (running, export) = Serving::run(&args, &file)?;
    let get = format!("{export}HOME=. {:?} get configmaps -n shop -o name", programs.kubectl);
    desk.expect(&get, 0, &["configmap/settings"])?;
    running.stop(Signal::INT)
}
