//! Guards against a client, an outcome or a quotation that the files do not show.

use std::fs;

use serde_json::{Value, json};

use crate::{
    inspect::facts::case,
    kubernetes::kube_clients::{json_lines, versions},
    recovery::recover::{said, shown},
};

#[test]
fn the_expiry_of_a_lease_has_no_client() {
    let dir = case("expiry-blamed-on-root");

    let changes = json_lines(dir.path(), "log data --past -w json");
    let causes = Value::from_iter(changes.iter().map(|it| json!([it["user"], it["leaseEnded"]])));
    assert_eq!(
        causes,
        json!([["pg1", null], [null, true], ["pg1", null], ["root", null], ["pg1", null]])
    );
    let text = shown(dir.path(), "history data /service/pg/leader --past", 0);
    assert!(text.lines().nth(1).unwrap().ends_with("delete (lease ended)"), "{text}");
}

#[test]
fn a_restored_object_does_not_name_its_earlier_clients() {
    let dir = case("restored-object-wrong-client");

    for name in ["once", "edited"] {
        let history = json!(versions(dir.path(), &format!("backup.db deploy/{name}")));
        let mut events = json_lines(dir.path(), "kube audit backup.db -n default");
        events.retain(|event| event["objectRef"]["name"] == name);
        let clients = Value::from_iter(events.iter().map(|event| event["userAgent"].clone()));
        let named = format!("{history} {clients}");
        assert!(
            !events.is_empty() && !named.contains("helm") && !named.contains("kubectl-edit"),
            "{named}"
        );
    }
    let control = versions(dir.path(), "backup.db deploy/control");
    assert_eq!(control[0]["author"]["manager"], "kubectl-edit");
}

#[test]
fn a_failed_creation_is_neither_applied_nor_the_origin_of_its_key() {
    let dir = case("repeated-create-called-applied");
    let dir = dir.path();

    let transactions = json_lines(dir, "wal data --type txn -w json");
    assert_eq!(transactions.len(), 20);
    assert!(transactions.iter().all(|it| it["outcome"] != "applied"));
    assert!(
        json_lines(dir, "wal data --type put -w json").iter().all(|it| it["outcome"] == "applied")
    );

    let old = said(dir, "history data /config/19", 0)["changes"][0].take();
    assert_eq!(json!([old["raftIndex"], old["notBefore"]]), json!([null, null]));
    assert_eq!(said(dir, "history data /later/0", 0)["changes"][0]["raftIndex"], 24);
}

#[test]
fn explain_quotes_the_wording_that_it_found() {
    let dir = case("explain-misquotes-log");
    let text = shown(dir.path(), "explain etcd.log", 0);

    assert!(text.contains("message: failed to publish local member to cluster through raft ("));
    assert!(
        text.contains("message: repaired WAL (") && text.contains("end before its db"),
        "{text}"
    );

    fs::write(dir.path().join("etcd.log"), "\n").unwrap();
    assert!(shown(dir.path(), "explain etcd.log", 2).contains("the input is empty"));
}

#[test]
fn every_quotation_occurs_in_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let messages = said(dir.path(), "explain --messages", 0);
    let variants = messages.as_array().unwrap().iter().map(|it| it["variants"].as_array().unwrap());

    for number in 0..variants.clone().map(Vec::len).max().unwrap() {
        let wordings = variants.clone().filter_map(|all| all.get(number)?.as_str());
        let line = |wording: &str| {
            json!({"msg": wording.replace('…', " 7 ").to_uppercase()}).to_string() + "\n"
        };
        let log = String::from_iter(wordings.map(line));
        fs::write(dir.path().join("etcd.log"), &log).unwrap();

        for seen in said(dir.path(), "explain etcd.log", 0)["messages"].as_array().unwrap() {
            let line = log.lines().nth(seen["lastLine"].as_u64().unwrap() as usize - 1).unwrap();
            let quote = seen["quote"].as_str().unwrap();
            assert!(
                !quote.is_empty() && quote.split('…').all(|part| line.contains(part)),
                "{seen}"
            );
        }
    }
}
