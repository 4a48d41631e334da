//! `report` of a Kubernetes store. The dangers: a count that no list confirms, a value of a Secret, and a name that the page obeys.

use std::{collections::BTreeMap, fs};

use serde_json::Value;

use crate::{
    faults::hostile::{database, puts},
    inspect::facts::{etcdsnap, json, text, unpack},
    support::html::{is_alone, report, shown},
};

#[test]
fn counts_of_objects_deletions_and_certificates_are_those_of_the_lists() {
    let dir = unpack("kube-36");
    let (snapshot, out) = (dir.path().join("snapshot.db"), dir.path().join("report.html"));
    let (code, html) = report(&snapshot, &out, &[]);
    assert_eq!(code, Some(0));
    is_alone(&html);
    let shown = shown(&html).replace(',', "");

    let listed =
        etcdsnap(&["kube", "get", text(&snapshot), "all", "-A", "-o", "name", "--show-secrets"]);
    let listed = String::from_utf8(listed.stdout).unwrap();
    let mut resources: BTreeMap<&str, usize> = BTreeMap::new();
    for (resource, _) in listed.lines().filter_map(|line| line.split_once('/')) {
        *resources.entry(resource).or_default() += 1;
    }
    let lead = format!("{} objects of ", listed.lines().count());
    assert!(shown.contains(&lead), "{lead:?} is not in {shown}");
    assert!(resources.len() >= 40, "{resources:?}");

    let log = etcdsnap(&["log", text(&snapshot), "/registry/", "-w", "json"]);
    let log = String::from_utf8(log.stdout).unwrap();
    let info = json(&["info", text(&snapshot), "-w", "json"]);
    let changes = log.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let since = changes.filter(|one| one["revision"].as_i64() > info["compactRevision"].as_i64());
    let since: Vec<Value> = since.collect();
    let deletions = since.iter().filter(|one| one["type"] == "delete");
    let (events, others): (Vec<_>, Vec<_>) =
        deletions.partition(|one| one["key"].as_str().unwrap().starts_with("/registry/events/"));
    let lead = format!("{} deletion", others.len());
    assert!(
        shown.contains(&lead) && !others.is_empty(),
        "{lead}, {} events: {shown}",
        events.len()
    );
    let writes = since.iter().filter(|one| one["type"] == "put").count();
    assert!(shown.contains(&format!("{writes} writes to objects")), "{writes}: {shown}");

    let certificates = etcdsnap(&["kube", "certs", text(&snapshot), "-w", "json"]);
    let certificates: Value = serde_json::from_slice(&certificates.stdout).unwrap();
    let count = certificates["certificates"].as_array().unwrap().len();
    assert!(shown.contains(&format!("{count} certificate")), "{count}: {shown}");
    for manager in ["kube-controller-manager", "kube-apiserver", "(encrypted objects)"] {
        assert!(shown.contains(manager), "{manager} is not in {shown}");
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_page_of_many_objects_with_hostile_names_stays_small() {
    let dir = tempfile::tempdir().unwrap();
    let (input, out) = (dir.path().join("many.db"), dir.path().join("report.html"));
    let hostile = "<img src=x onerror=alert(1)>\u{202e}\u{1b}[2J";
    let keys = (0..20_000).map(|number| {
        format!("/registry/{hostile}{}/{hostile}{}/{number}", number % 700, number % 3000)
    });
    let keys = ["/registry/namespaces/default".to_owned()].into_iter().chain(keys);
    fs::write(&input, database(vec![("key", puts(keys)), ("meta", Vec::new())])).unwrap();
    let (code, html) = report(&input, &out, &[]);
    assert_eq!(code, Some(0));
    is_alone(&html);
    assert!(shown(&html).contains("20,001 objects of 701 resources in 3,000 namespaces"));
    assert!(!html.contains('\u{202e}') && !html.contains('\u{1b}'));
    assert!(html.len() < 400_000, "{} bytes", html.len());
}
