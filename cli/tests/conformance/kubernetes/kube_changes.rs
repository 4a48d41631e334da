//! Reconstructed audit logs beside those that API servers write, and their code that reads them.
//!
//! The danger: an examiner accuses the wrong client, or a program drops the log because one field is wrong.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::support::{
    api_server::Cluster,
    fixtures::Fixture,
    ours::{succeed, words},
    peers::{Line, Needs, audit_events},
    suite::Suite,
};

pub fn trials(suite: &mut Suite) {
    let needs = Needs::default().and_fixtures().and_kube_audit();
    suite.add("kube_changes::kubernetes_reads_reconstructed_logs", needs, read_by_kubernetes);
    let needs = Needs::lines(&[Line::V36]).and_fixtures().and_kube();
    suite.add("kube_changes::events_are_those_of_the_api_server", needs, as_the_api_server_says);
}

/// The events of a file.
fn audit(path: &Path, root: &Path) -> Result<Vec<u8>> {
    let config = root.join("encryption.json");
    let config = config.to_str().context("a path in UTF-8")?;
    Ok(succeed(&words(&["kube", "audit"], path, &["--encryption-config", config]))?.stdout)
}

fn read_by_kubernetes(dir: &Path) -> Result<()> {
    for name in ["kube-36", "kube-37-secretbox"] {
        let fixture = Fixture::unpack(name, &dir.join(name))?;
        let (whole, compacted) = (fixture.root.join("data"), fixture.root.join("compacted.db"));
        let target = compacted.to_str().context("a path in UTF-8")?;
        succeed(&words(
            &["compact"],
            &fixture.root.join("snapshot.db"),
            &[target, "--compaction", "600"],
        ))?;
        for path in [whole, compacted] {
            let (events, log) = (audit(&path, &fixture.root)?, dir.join("audit.jsonl"));
            fs::write(&log, &events)?;
            let lines = events.iter().filter(|byte| **byte == b'\n').count();
            ensure!(lines > 500, "only {lines} events in {}", path.display());
            ensure!(audit_events(&log)? == lines, "lines of {} are missing", path.display());
        }
    }
    Ok(())
}

/// What clients do, as `kubectl` takes it.
const REQUESTS: [&[&str]; 9] = [
    &["create", "configmap", "story", "--from-literal=a=1", "--field-manager=alice"],
    &["create", "deployment", "web", "--image=registry.example/web:1", "--field-manager=bob"],
    &["set", "image", "deployment/web", "*=registry.example/web:2", "--field-manager=mallory"],
    &["scale", "deployment/web", "--replicas=3"],
    &["label", "configmap", "story", "b=2", "--field-manager=carol"],
    &["annotate", "configmap", "story", "c=3", "--field-manager=dave"],
    &[
        "create",
        "secret",
        "generic",
        "token",
        "--from-literal=password=xyzzy",
        "--field-manager=eve",
    ],
    &["delete", "configmap", "story"],
    &["delete", "deployment", "web", "--cascade=orphan", "--wait=false"],
];

/// Each write in the API server's own log has its event here: the same verb but for patches, object and client, within the times that are
/// claimed.
fn as_the_api_server_says(dir: &Path) -> Result<()> {
    let fixture = Fixture::unpack("kube-36", dir)?;
    let cluster = Cluster::start(&fixture.root)?;
    for request in REQUESTS {
        cluster.kubectl(request)?;
    }
    cluster.stop()?;
    let ours = String::from_utf8(audit(&fixture.root.join("data"), &fixture.root)?)?;
    ensure!(!ours.contains("xyzzy") && !ours.contains("eHl6enk="), "a Secret in the log");
    let parse = |line: &str| serde_json::from_str::<Value>(line);
    let ours = ours.lines().map(parse).collect::<Result<Vec<_>, _>>()?;
    let by_revision: BTreeMap<&str, &Value> = ours
        .iter()
        .filter_map(|event| Some((event["annotations"]["etcdsnap/revision"].as_str()?, event)))
        .collect();
    let mut compared = 0;
    for line in fs::read_to_string(fixture.root.join("audit.log"))?.lines() {
        let real = parse(line)?;
        let response = &real["responseObject"]["metadata"];
        let is_write =
            ["create", "update", "patch"].contains(&real["verb"].as_str().unwrap_or_default());
        let is_done = real["stage"] == "ResponseComplete"
            && real["responseStatus"]["code"].as_i64().is_some_and(|code| code / 100 == 2);
        let revision = response["resourceVersion"].as_str().unwrap_or_default();
        let Some(event) = by_revision.get(revision).filter(|_| is_write && is_done) else {
            continue;
        };
        // A request that changes nothing gets the revision of an earlier one.
        let is_later = real["requestReceivedTimestamp"].as_str()
            > event["annotations"]["etcdsnap/not-after"].as_str()
            && !event["annotations"]["etcdsnap/not-after"].is_null();
        if is_later {
            continue;
        }
        let differs = |what: &str| format!("{what} differs:\n{event}\n--- the API server\n{real}");
        let verb = if real["verb"] == "patch" {
            "update"
        } else {
            real["verb"].as_str().unwrap_or_default()
        };
        ensure!(event["verb"] == verb, differs("the verb"));
        for name in ["resource", "subresource", "namespace", "name", "apiGroup", "apiVersion"] {
            ensure!(event["objectRef"][name] == real["objectRef"][name], differs(name));
        }
        ensure!(event["objectRef"]["uid"] == response["uid"], differs("uid"));
        let manager = real["requestURI"].as_str().and_then(|uri| uri.split_once("fieldManager="));
        let manager = manager.and_then(|(_, rest)| rest.split('&').next());
        let agent = real["userAgent"].as_str().and_then(|agent| agent.split('/').next());
        if let Some(client) = event["userAgent"].as_str() {
            ensure!(Some(client) == manager.or(agent), differs("the client"));
        }
        let time =
            |value: &Value| value.as_str().unwrap_or_default().trim_end_matches('Z').to_owned();
        let not_before = time(&event["annotations"]["etcdsnap/not-before"]);
        ensure!(time(&real["stageTimestamp"]) >= not_before, differs("the time"));
        compared += 1;
    }
    ensure!(compared >= 7, "only {compared} events were compared");
    for (name, clients) in
        [("story", vec!["alice", "carol", "dave"]), ("web", vec!["bob", "mallory"])]
    {
        let of = ours.iter().filter(|event| event["objectRef"]["name"] == name);
        let found: Vec<&str> = of.filter_map(|event| event["userAgent"].as_str()).collect();
        ensure!(clients.iter().all(|client| found.contains(client)), "{name}: {found:?}");
        let deleted =
            |event: &&Value| event["objectRef"]["name"] == name && event["verb"] == "delete";
        ensure!(ours.iter().any(|event| deleted(&event)), "{name} was deleted");
    }
    Ok(())
}
