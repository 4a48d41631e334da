//! `--past`. Guards against a history that ends at the last compaction in silence, and against old states that the files do not
//! prove.

use serde_json::{Value, json};

use crate::{
    inspect::facts::{case, unpack},
    kubernetes::kube_clients::{json_lines, versions},
    recovery::recover::{run, said, shown},
    support::sweep::sampled,
};

const PAYMENTS: &str = "/registry/configmaps/shop/payments";

fn column<'v>(rows: &'v [Value], pointer: &str) -> Vec<&'v Value> {
    rows.iter().map(|row| row.pointer(pointer).unwrap_or(&Value::Null)).collect()
}

#[test]
fn without_the_flag_each_command_says_where_its_history_begins() {
    let dir = case("wrong-client-named");
    for line in [
        "kube history data clusterrolebindings",
        "kube audit data -n shop",
        "log data /registry/pods",
    ] {
        let text = shown(dir.path(), line, 0);
        assert!(
            text.contains("compacted to revision 572") && text.contains("--past to include"),
            "{text}"
        );
        assert!(!text.contains("support"), "{text}");
    }
    assert!(
        shown(dir.path(), &format!("history data {PAYMENTS}"), 0).contains("--past to include")
    );
    assert!(!shown(dir.path(), &format!("history data {PAYMENTS} --no-wal"), 0).contains("--past"));
    assert!(shown(dir.path(), &format!("get data {PAYMENTS} --rev 518"), 2).contains("--past"));
    // The previous version in the WAL proves the client, but is no row.
    let [only] = versions(dir.path(), "data cm/payments -n shop").try_into().unwrap();
    assert_eq!(json!([only["author"]["manager"], only["fields"]]), json!(["kubectl-edit", null]));
}

#[test]
fn a_binding_that_came_and_went_before_the_compaction_is_listed() {
    let dir = case("wrong-client-named");
    let found = versions(dir.path(), "data clusterrolebinding/support --past");
    assert_eq!(json!(column(&found, "/verb")), json!(["create", "delete"]));
    assert_eq!(json!(column(&found, "/raftIndex")), json!([520, 527]));
    assert_eq!(json!(column(&found, "/revision")), json!([515, 522]));
    assert!(found[0]["fields"].to_string().contains("cluster-admin"));
    let mut events = json_lines(dir.path(), "kube audit data --past");
    events.retain(|event| event["objectRef"]["name"] == "support");
    assert_eq!(json!(column(&events, "/verb")), json!(["create", "delete"]));
    assert_eq!(events[0]["annotations"]["etcdsnap/outcome"], "applied");
}

#[test]
fn a_value_that_was_set_and_taken_back_is_shown() {
    let dir = case("wrong-client-named");
    let dir = dir.path();
    let found = versions(dir, "data cm/payments -n shop --past");
    assert_eq!(json!(column(&found, "/revision")), json!([517, 520]));
    assert_eq!(json!(column(&found, "/source")), json!(["wal", null]));
    let change = json!({"path": "data.endpoint", "before": "https://elsewhere.example", "after": "https://pay.example"});
    assert_eq!(found[1]["fields"], json!([change]));
    let history = said(dir, &format!("history data {PAYMENTS} --past"), 0);
    let changes = history["changes"].as_array().unwrap();
    assert_eq!(json!(column(changes, "/version")), json!([2, 3]));
    assert_eq!(history["wal"]["firstIndex"], 293);

    let object = said(dir, "kube get data cm/payments -n shop --past --rev 519", 0);
    assert_eq!(object["data"]["endpoint"], "https://elsewhere.example");
    assert_eq!(object["metadata"]["resourceVersion"], "517");
    let key = said(dir, &format!("get data {PAYMENTS} --past --rev 519"), 0);
    assert_eq!(key["kvs"][0]["value"], changes[0]["valueBase64"]);
    assert_eq!(
        said(dir, &format!("get data {PAYMENTS} --past --rev 520"), 0)["kvs"][0]["version"],
        3
    );
}

#[test]
fn a_state_that_the_files_do_not_prove_is_refused() {
    let dir = case("wrong-client-named");
    // The first version is in a purged segment.
    for line in [format!("get data {PAYMENTS}"), "kube get data cm/payments -n shop".to_owned()] {
        let output = run(dir.path(), &format!("{line} --past --rev 516"));
        assert_eq!((output.status.code(), output.stdout.len()), (Some(2), 0), "{output:?}");
        assert!(
            String::from_utf8_lossy(&output.stderr).contains("cannot determine the state"),
            "{output:?}"
        );
    }
    let deleted = shown(dir.path(), "kube get data clusterrolebinding/support --past --rev 530", 1);
    assert!(deleted.contains("support not found"), "{deleted}");
}

#[test]
fn periods_and_ranges_reach_before_the_compaction() {
    let dir = case("wrong-client-named");
    let revisions = |flags: &str| {
        let lines = json_lines(dir.path(), &format!("log data --past --no-values -w json {flags}"));
        Vec::from_iter(lines.iter().map(|line| line["revision"].as_i64().unwrap()))
    };
    assert_eq!(revisions("--from 515 --to 520"), Vec::from_iter(515..=520));
    assert_eq!(revisions("--from 570 --to 575"), Vec::from_iter(570..=575));
    assert_eq!(revisions("--to 520 --tail 2"), [519, 520]);
    assert_eq!(revisions("--tail 2"), [595, 596]);
    assert_eq!(revisions(&format!("{PAYMENTS} --until 2026-12-31T09:08:14Z")), [517]);
    assert_eq!(revisions(&format!("{PAYMENTS} --since 2026-12-31T09:08:14Z")), [520]);
}

#[test]
fn an_intact_member_with_a_purged_wal_is_not_sent_to_salvage() {
    let dir = case("versions-in-purged-wal");
    let question = "kube history m1 configmap/settings -n shop";
    let text = shown(dir.path(), &format!("{question} --from-wal"), 2);
    assert!(
        text.contains("--past") && !text.contains("salvage") && !text.contains("no usable db"),
        "{text}"
    );
    let text = shown(dir.path(), &format!("{question} --past"), 0);
    for change in ["+ data.host: db-first", "db-first → db-second", "db-second → db-wrong"] {
        assert!(text.contains(change), "{text}");
    }
}

#[test]
fn without_a_db_changes_without_a_revision_have_their_own_list() {
    let dir = case("versions-in-purged-wal");
    std::fs::remove_file(dir.path().join("m1/member/snap/db")).unwrap();
    let line = "history m1 /registry/configmaps/shop/settings --past --salvage";
    let answer = said(dir.path(), line, 1);
    assert_eq!(answer["changes"], json!([]));
    let unproven = answer["unproven"].as_array().unwrap();
    assert_eq!(json!(column(unproven, "/revision")), json!([null, null, null]));
    assert_eq!(json!(column(unproven, "/outcome")), json!(["unknown", "unknown", "unknown"]));
    assert_eq!(shown(dir.path(), line, 1).matches("(outcome unknown)").count(), 3);
    let objects = said(dir.path(), "kube history m1 cm/settings -n shop --past --salvage", 1);
    let unproven = objects["unproven"].as_array().unwrap();
    assert_eq!(json!(column(unproven, "/outcome")), json!(["unknown", "unknown", "unknown"]));
}

#[test]
fn a_wal_adds_nothing_to_a_history_that_is_complete() {
    let dir = unpack("kube-36");
    let changes = |flag| {
        let lines = json_lines(dir.path(), &format!("log data --no-values -w json {flag}"));
        Vec::from_iter(lines.iter().map(|it| json!([it["revision"], it["key"], it["version"]])))
    };
    assert_eq!(changes("--past"), changes(""));
}

#[test]
fn a_change_whose_fields_are_unknown_says_so() {
    let dir = case("purged-incidents");
    for (object, row) in [
        ("cm/configmap-0", "entry 229: configmaps shop/configmap-0 changed (outcome unknown)"),
        ("secret/secret-1", "revision 230: secrets shop/secret-1 changed by curl"),
    ] {
        let text =
            shown(dir.path(), &format!("kube history kubernetes {object} -n shop --past"), 0);
        let reason = "The previous version is not known. The request contained:";
        assert!(text.contains(&format!("{row}\n    {reason}\n")), "{text}");
    }
}

#[test]
fn a_compacted_time_points_to_the_flag_if_there_is_a_wal() {
    let dir = case("purged-incidents");
    let line = "kube history kubernetes cm/configmap-0 -n shop --until 2026-12-31T11:37:17Z";
    assert!(shown(dir.path(), line, 2).contains("with --past"));
    assert!(!shown(dir.path(), &format!("{line} --no-wal"), 2).contains("--past"));
    assert!(shown(dir.path(), &format!("{line} --past"), 0).contains("revision 254"));
}

#[test]
fn the_command_that_an_audit_log_names_lists_what_it_left_out() {
    let dir = case("purged-incidents");
    let notes = String::from_utf8(run(dir.path(), "kube audit kubernetes").stderr).unwrap();
    let (_, advice) = notes.split_once("left out: 7 objects were removed").unwrap();
    assert!(advice.contains("does not show whether they were deleted or expired"), "{notes}");
    let command = advice.split('`').nth(1).unwrap().replace("PATH", "kubernetes");
    let listed = shown(dir.path(), command.strip_prefix("etcdsnap ").unwrap(), 0);
    assert_eq!(listed.matches("deleted or expired").count(), 7);
}

#[test]
fn a_compacted_revision_of_a_key_that_exists_again_offers_no_undo() {
    let dir = case("purged-incidents");
    let text = shown(dir.path(), "get plain /a/0 --rev 50", 2);
    assert!(text.contains("--past") && !text.contains("put-back"), "{text}");
}

#[test]
fn changes_that_exclude_each_other_name_their_branch() {
    let dir = case("purged-incidents");
    let text = shown(dir.path(), "log plain --past", 0);
    for (entry, change, branch) in [
        (105, "put /b/0", "success branch"),
        (105, "put /c/1", "failure branch"),
        (100, "put /c/4", "success branch of nested transaction 4"),
        (100, "delete /c/4", "failure branch of nested transaction 4"),
    ] {
        let parts = [format!("entry {entry} "), change.to_owned(), format!("if the {branch} ran")];
        assert!(text.lines().any(|row| parts.iter().all(|part| row.contains(part))), "{parts:?}");
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_past_of_a_secret_stays_hidden() {
    let dir = case("purged-incidents");
    // The beginning of every value, in clear and in base64.
    let shows_value = |line: &str| {
        let output = run(dir.path(), line);
        assert!(!output.stdout.is_empty(), "{line}: {output:?}");
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        text.contains("top-secret-word") || text.contains("dG9wLXNlY3JldC13b3Jk")
    };
    for has_db in [true, false] {
        if !has_db {
            std::fs::remove_file(dir.path().join("kubernetes/member/snap/db")).unwrap();
        }
        for question in [
            "kube history kubernetes secret/secret-1 -n shop --all-fields",
            "kube audit kubernetes -n shop",
            "find kubernetes secret-wor",
        ] {
            for format in sampled(2, ["simple", "json"]) {
                let line = format!("{question} --past --salvage -w {format}");
                assert!(!shows_value(&line), "{line}");
                assert!(shows_value(&format!("{line} --show-secrets")), "{line}");
            }
        }
    }
}
