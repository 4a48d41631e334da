//! Objects that real servers write during the test. Guards against a field that differs from kubectl's, and against showing a
//! write as certain that no majority had.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::{
    kubernetes::undeleted::{OBJECTS, apply},
    support::{
        api_server::Cluster,
        defaults::without_defaults,
        fixtures::Fixture,
        gateway::{Gateway, key, list, text},
        peers::{Line, Needs},
        server::{Member, Spec, start_cluster},
        suite::Suite,
        workdir::Desk,
    },
};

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
    for (name, test) in [
        ("objects_that_selectors_exclude_cause_no_warning", excluded as fn(&Desk) -> Result<()>),
        ("a_report_uses_the_keys_of_the_api_server", report),
        ("certificates_behind_a_wrong_key_are_no_success", wrong_key),
        ("rules_for_events_apply_to_their_own_group", event_rules),
        ("a_subresource_in_place_of_a_name_gets_a_warning", subresource),
        ("objects_are_found_without_the_default_namespace", without_namespaces),
        ("log_entries_have_the_times_of_their_revisions", entry_times),
    ] {
        suite.add(format!("kube_objects::{name}"), Needs::default().and_fixtures(), move |dir| {
            test(&Desk::new(&Fixture::unpack("kube-36", dir)?.root))
        });
    }
}

/// Compares the result of [`Cluster::objects`] with the objects in `root/data`, by their `resourceVersion` and `apiVersion`.
pub fn compare(shown: &Value, root: &Path) -> Result<()> {
    let at = |revision: &str| {
        let get = "etcdsnap kube get data all,events.events.k8s.io -A -o json --show-secrets --show-managed-fields --encryption-config encryption.json";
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
                .find(|one| {
                    one["metadata"]["resourceVersion"] == *version
                        && one["apiVersion"] == object["apiVersion"]
                })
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

/// An Event of each view.
pub const EVENTS: &str = "
apiVersion: v1
kind: Event
metadata: {name: old, namespace: default}
involvedObject: {kind: Pod, name: a, namespace: default}
message: pulled
count: 2
source: {component: kubelet}
firstTimestamp: '2026-01-01T00:00:00Z'
---
apiVersion: events.k8s.io/v1
kind: Event
metadata: {name: new, namespace: default}
regarding: {kind: Pod, name: a, namespace: default}
related: {kind: Node, name: b}
eventTime: '2026-01-01T00:00:00.000001Z'
series: {count: 2, lastObservedTime: '2026-01-01T00:00:01.000001Z'}
reportingController: example.com/scheduler
reportingInstance: one
action: Binding
reason: Scheduled
type: Normal
";

fn new_cluster(dir: &Path) -> Result<()> {
    let root = Fixture::unpack("kube-36", dir)?.root;
    std::fs::remove_dir_all(root.join("data"))?;
    let (cluster, file) = (Cluster::start(&root)?, root.join("objects.yaml"));
    std::fs::write(&file, OBJECTS)?;
    apply(&cluster, &file)?;
    std::fs::write(&file, EVENTS)?;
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
            (format!("kube history {data} namespace/{name}"), "(possibly uncommitted)"),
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
        &["before 2026-11-23T21:25:10Z: revision"],
    )
    .map(drop)
}

fn excluded(desk: &Desk) -> Result<()> {
    for objects in ["hpa.v1.autoscaling -l no=such", "secrets --field-selector metadata.name=none"]
    {
        let got = desk.json(&format!("kube get data {objects} -A"))?;
        ensure!(got["items"] == json!([]), "{got}");
    }
    let said = desk.expect("etcdsnap kube get data hpa.v1.autoscaling -A 2>&1", 1, &[])?;
    ensure!(!said.contains("note:"), "{said}");
    // The labels of an encrypted object are unknown.
    desk.expect(
        "etcdsnap kube get data secrets -A -l a=b",
        1,
        &["8 objects", "--encryption-config"],
    )
    .map(drop)
}

fn report(desk: &Desk) -> Result<()> {
    let report = "etcdsnap report snapshot.db --encryption-config encryption.json";
    let page =
        desk.expect(&format!("{report} -o -"), 0, &["3 certificates", "Secret/shop/web-tls"])?;
    ensure!(!page.contains("(encrypted objects)") && !page.contains("could not be searched"));
    let secrets = desk.json("kube get data secrets -A --encryption-config encryption.json")?;
    for secret in list(&secrets["items"]) {
        let mut values = secret["data"].as_object().context("data")?.values();
        ensure!(values.all(|value| !page.contains(&text(value))), "{secret}");
    }
    desk.expect(&format!("{report} -o encryption.json"), 2, &[])?;
    let wrong = format!("sed -i s/key1/key2/ encryption.json; {report} -o -");
    desk.expect(&wrong, 0, &["8 objects could not be searched", "key1"]).map(drop)
}

fn wrong_key(desk: &Desk) -> Result<()> {
    desk.ok("sed -i s/key1/key2/ encryption.json")?;
    desk.expect("etcdsnap kube certs data --encryption-config encryption.json", 1, &["key1"])
        .map(drop)
}

fn event_rules(desk: &Desk) -> Result<()> {
    let who = |events| desk.ok(&format!("etcdsnap kube who-can data watch {events}"));
    // Its role only names the core group.
    let binder = "persistent-volume-binder";
    ensure!(who("events")?.contains(binder) && !who("events.events.k8s.io")?.contains(binder));
    Ok(())
}

fn subresource(desk: &Desk) -> Result<()> {
    desk.expect("etcdsnap kube who-can data create pods/exec", 0, &["--subresource exec"]).map(drop)
}

fn without_namespaces(desk: &Desk) -> Result<()> {
    desk.ok("etcdsnap restore snapshot.db --keep-prefix /registry/configmaps/ --data-dir part")?;
    let get = |data| desk.ok(&format!("etcdsnap kube get {data} configmaps -A -o yaml"));
    ensure!(get("part")? == get("snapshot.db")?);
    desk.expect("etcdsnap kube top part", 0, &["configmaps"])?;
    desk.expect("etcdsnap kube diff part part", 0, &["0 changed"]).map(drop)
}

/// The log alone has the same evidence as the db.
fn entry_times(desk: &Desk) -> Result<()> {
    let lines = |command| {
        let lines = desk.ok(&format!("etcdsnap {command} -w json --no-values"))?;
        lines.lines().map(|line| Ok(serde_json::from_str(line)?)).collect::<Result<Vec<Value>>>()
    };
    let (entries, changes) = (lines("wal data/member/wal --type entry")?, lines("log data")?);
    ensure!(changes.len() == 791);
    for change in changes {
        let entry = entries.iter().find(|entry| entry["index"] == change["raftIndex"]);
        let entry = entry.with_context(|| format!("no entry of {change}"))?;
        ensure!(
            ["notBefore", "notAfter"].iter().all(|end| entry[end] == change[end]),
            "{entry}\n{change}"
        );
    }
    desk.expect(
        "etcdsnap wal data --key-prefix /registry/namespaces/shop",
        0,
        &["2026-11-23T21:25:00Z..21:25:03Z"],
    )
    .map(drop)
}
