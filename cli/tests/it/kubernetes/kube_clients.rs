//! Guards against answers that blame the wrong client, or claim a cause that the files do not show.

use serde_json::{Value, json};

use crate::{
    inspect::facts::case,
    recovery::recover::{run, said, shown},
};

/// Returns the JSON on each line that a command prints.
pub fn json_lines(dir: &std::path::Path, line: &str) -> Vec<Value> {
    let output = run(dir, line);
    assert_eq!(output.status.code(), Some(0), "{line}: {output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Returns the versions of an answer of `kube history`.
pub fn versions(dir: &std::path::Path, line: &str) -> Vec<Value> {
    said(dir, &format!("kube history {line}"), 0)["versions"].as_array().unwrap().clone()
}

#[test]
fn the_owner_of_an_emptied_parent_did_not_remove_its_field() {
    let dir = case("wrong-client-named");
    let versions = versions(dir.path(), "data deployments -n shop");
    let events = json_lines(dir.path(), "kube audit data -n shop");
    for revision in [575, 577] {
        let version = versions.iter().find(|version| version["revision"] == revision).unwrap();
        assert_eq!(version["author"], Value::Null, "{version}");
        let is_it =
            |event: &&Value| event["annotations"]["etcdsnap/revision"] == *revision.to_string();
        assert_eq!(events.iter().find(is_it).unwrap()["userAgent"], Value::Null);
    }
    assert_eq!(versions[0]["author"]["manager"], "helm");
    let writers = said(dir.path(), "kube top data -n shop", 0)["writers"].to_string();
    assert!(writers.contains("(unknown)") && !writers.contains("helm"), "{writers}");
}

#[test]
fn no_subresource_creates_an_object() {
    let dir = case("wrong-client-named");
    let events = json_lines(dir.path(), "kube audit data -n shop");
    let of_shell = events.iter().filter(|event| event["objectRef"]["name"] == "shell");
    let found =
        of_shell.map(|it| json!([it["verb"], it["userAgent"], it["objectRef"]["subresource"]]));
    let expected = [
        json!(["create", "kubectl-create", null]),
        json!(["update", "kube-controller-manager", "status"]),
        json!(["update", "kubectl-label", null]),
    ];
    assert_eq!(Vec::from_iter(found), expected);
}

#[test]
fn the_owner_of_a_parent_did_not_write_its_fields() {
    let dir = case("wrong-client-named");
    let owned = &versions(dir.path(), "data cm/payments -n shop")[0]["owned"];
    assert_eq!(owned.as_array().unwrap().len(), 1, "{owned}");
    assert_eq!(owned[0]["manager"], "kubectl-edit");
    assert_eq!(
        owned[0]["fields"],
        json!([{"path": "data.endpoint", "after": "https://pay.example"}])
    );
}

#[test]
fn events_whose_lease_still_exists_were_deleted() {
    let dir = case("deleted-events-expired");
    let verbs = versions(dir.path(), "snapshot.db events -n shop");
    let verbs = Vec::from_iter(verbs.iter().map(|version| version["verb"].as_str().unwrap()));
    assert_eq!(verbs, [["create"; 6], ["delete"; 6]].concat());
    let events = json_lines(dir.path(), "kube audit snapshot.db -n shop");
    let is_deletion =
        |it: &&Value| it["verb"] == "delete" && it["objectRef"]["resource"] == "events";
    assert_eq!(events.iter().filter(is_deletion).count(), 6);
}

#[test]
fn a_jump_in_the_version_of_a_key_is_reported_and_credited_to_nobody() {
    let dir = case("version-lost-in-salvage");
    let (dir, key) = (dir.path(), "/registry/configmaps/default/app");
    let [first, third] = versions(dir, "saved.db cm/app").try_into().unwrap();
    assert_eq!(
        (&first["author"]["manager"], &first["missingVersions"]),
        (&json!("helm"), &Value::Null)
    );
    let found = json!([third["missingVersions"], third["author"], third["fields"]]);
    assert_eq!(found, json!([1, null, null]));
    assert_eq!(
        said(dir, &format!("history saved.db {key}"), 0)["changes"][1]["missingVersions"],
        1
    );
    assert_eq!(json_lines(dir, &format!("log saved.db {key} -w json"))[1]["missingVersions"], 1);
    for line in [
        "kube history saved.db".to_owned(),
        format!("history saved.db {key}"),
        "log saved.db".to_owned(),
    ] {
        let text = shown(dir, &line, 0);
        assert_eq!(
            text.matches("at least 1 version is missing from the history before this change")
                .count(),
            1,
            "{text}"
        );
    }
    let events = json_lines(dir, "kube audit saved.db");
    let event = events.iter().rfind(|event| event["objectRef"]["name"] == "app").unwrap();
    assert_eq!(
        json!([event["annotations"]["etcdsnap/missing-versions"], event["userAgent"]]),
        json!(["1", null])
    );
}
