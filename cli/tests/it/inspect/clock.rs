//! Times on the command line. Guards against choosing another revision than the one that is printed, and against
//! Secrets in a file that is meant to be shared.

use serde_json::Value;

use crate::inspect::facts::{etcdsnap, json, text, unpack};

#[test]
fn a_time_selects_the_printed_revision() {
    let dir = unpack("kube-36");
    let data = dir.path().join("data");
    for time in ["2026-11-23T21:25:10Z", "2026-11-23T22:25:10+01:00"] {
        let output = etcdsnap(&["hashkv", text(&data), "--at", time, "-w", "json"]);
        let mut by_time: Value = serde_json::from_slice(&output.stdout).unwrap();
        let revision = by_time["hashRevision"].to_string();
        let said = String::from_utf8(output.stderr).unwrap();
        let named = format!("at 2026-11-23T21:25:10Z: revision {revision}, written between 2026-");
        assert!(said.contains(&named) && said.contains("\nnext revision: "), "{said}");
        assert!(said.contains("\nuncertain: revisions "), "{said}");
        let by_revision = json(&["hashkv", text(&data), "--rev", &revision, "-w", "json"]);
        let doubts = by_time.as_object_mut().unwrap().remove("inputFindings").unwrap();
        assert_eq!(doubts[0]["code"], "moment-uncertain");
        assert_eq!(by_time, by_revision);
        assert!((300..700).contains(&revision.parse().unwrap()), "{revision}");
    }
    let objects = etcdsnap(&["kube", "get", text(&data), "ns", "--at", "2026-11-23T21:24:59Z"]);
    let objects = String::from_utf8(objects.stdout).unwrap();
    assert!(objects.contains("kube-system") && !objects.contains("shop"), "{objects}");
    let newest = json(&["hashkv", text(&data), "--at", "-1s", "-w", "json"]);
    assert_eq!(newest["hashRevision"], 792);
    let before = etcdsnap(&["get", text(&data), "a", "--at", "2020-01-01T00:00:00Z"]);
    let said = String::from_utf8(before.stderr).unwrap();
    assert!(before.status.code() == Some(2) && said.contains("no revision at 2020-"), "{said}");
}

#[test]
fn timesketch_events_have_times_and_no_secrets() {
    let dir = unpack("kube-36");
    let log = ["log", text(&dir.path().join("data")), "-o", "timesketch"].map(str::to_owned);
    let events = |more: &[&str]| -> Vec<Value> {
        let args: Vec<&str> = log.iter().map(String::as_str).chain(more.iter().copied()).collect();
        let lines = String::from_utf8(etcdsnap(&args).stdout).unwrap();
        lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    };
    let all = events(&[]);
    assert_eq!(all.len(), 791);
    for event in &all {
        let text = |name: &str| event[name].as_str().unwrap_or_default().to_owned();
        assert!(text("datetime").starts_with("2026-11-23T21:2"), "{event}");
        assert!(!text("message").is_empty() && !text("timestamp_desc").is_empty(), "{event}");
        assert!(event["value"].is_null(), "{event}");
    }
    let of = |event: &&Value| event["key"].as_str().unwrap().starts_with("/registry/secrets/");
    let with_values = events(&["--values"]);
    let (secrets, others): (Vec<&Value>, Vec<&Value>) = with_values.iter().partition(of);
    assert!(secrets.len() > 5 && secrets.iter().all(|event| event["value"].is_null()));
    assert!(others.iter().any(|event| event["value"].is_string()));
}
