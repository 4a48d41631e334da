//! An old member whose db is damaged. Guards against one damaged file that hides the others.

use std::{fs, os::unix::fs::FileExt as _, path::Path};

use serde_json::{Value, json};

use crate::{
    inspect::facts::case,
    kubernetes::kube_clients::json_lines,
    recovery::recover::{run, said, shown},
};

const DB: &str = "data/member/snap/db";

pub fn overwrite(file: &Path, offset: u64, bytes: &[u8]) {
    fs::File::options().write(true).open(file).unwrap().write_all_at(bytes, offset).unwrap();
}

pub fn zero_page(dir: &Path, page: u64) {
    overwrite(&dir.join(DB), page * 4096, &[0; 4096]);
}

/// An old member whose db is damaged, as step 6 of `forensics.md` describes it.
fn member_of_the_guide() -> tempfile::TempDir {
    let dir = case("wrong-client-named");
    zero_page(dir.path(), 40);
    dir
}

#[test]
fn info_shows_what_the_damaged_page_does_not_hide() {
    let intact = said(case("wrong-client-named").path(), "info data", 0);
    let dir = member_of_the_guide();

    let info = said(dir.path(), "info data", 1);
    for field in ["memberId", "walLastIndex", "compactRevision", "members", "leases", "buckets"] {
        assert_eq!(info[field], intact[field], "{field}");
    }
    assert_eq!(json!([info["totalKey"], info["unknown"]]), json!([null, ["totalKey"]]));
    assert!(shown(dir.path(), "info data -w fields", 1).contains("\"Keys\" : unknown"));
}

#[test]
fn a_db_that_cannot_be_opened_does_not_hide_the_wal() {
    let dir = case("verify-stops-at-empty-db");
    let dir = dir.path();

    for content in [Some(Vec::new()), Some([[0; 8192], [7; 8192]].concat()), None] {
        content
            .map_or_else(|| fs::remove_file(dir.join(DB)), |it| fs::write(dir.join(DB), it))
            .unwrap();

        let checks = said(dir, "verify data", 1)["checks"].take();
        let status = |name| {
            &checks.as_array().unwrap().iter().find(|it| it["name"] == name).unwrap()["status"]
        };
        assert_eq!(["pages", "wal", "snap"].map(status), ["failed", "passed", "passed"]);
        assert!(shown(dir, "verify data", 1).contains("next: etcdsnap doctor data"));

        let info = said(dir, "info data", 1);
        assert_eq!(
            json!([info["walLastIndex"], info["revision"], info["users"]]),
            json!([737, null, null])
        );
    }
}

#[test]
fn without_a_db_the_history_shows_what_each_request_contained() {
    let dir = case("updates-hidden-without-db");
    let line = "kube history data cm/payments -n shop --past --salvage";

    let requests = said(dir.path(), line, 1)["unproven"].take();
    let summary = |request: &Value| {
        let fields = request["requested"].as_array().unwrap();
        let endpoint = fields.iter().find(|field| field["path"] == "data.endpoint").unwrap();
        json!([request["raftIndex"], request["outcome"], endpoint["after"]])
    };
    assert_eq!(summary(&requests[0]), json!([522, "unknown", "https://elsewhere.example"]));
    assert_eq!(summary(&requests[1]), json!([525, "unknown", "https://pay.example"]));
    assert!(shown(dir.path(), line, 1).contains("https://elsewhere.example"));
}

#[test]
fn a_refusal_names_the_page_and_one_next_step() {
    let dir = member_of_the_guide();

    for (line, next) in [
        ("auth data", "doctor data"),
        ("status data", "doctor data"),
        ("save data out.db", "doctor data"),
        ("defrag --data-dir data --dry-run", "doctor data"),
        ("kube get data cm", "kube get data cm --salvage"),
    ] {
        let text = shown(dir.path(), line, 1);
        assert!(
            text.contains("page 40 of the db is damaged") && !text.contains("assertion"),
            "{text}"
        );
        assert!(text.ends_with(&format!("next: etcdsnap {next}\n")), "{text}");
        assert_eq!(text.matches("etcdsnap ").count(), 1, "{text}");
    }
    assert!(!shown(dir.path(), "report data -o - --salvage", 1).contains("assertion failed"));
}

#[test]
#[ignore = "slow: runs in the gate"]
fn each_command_of_the_guide_answers_on_the_damaged_member() {
    let dir = member_of_the_guide();
    assert!(shown(dir.path(), "verify data", 1).contains("entries 293 to"));

    for (line, code, answer) in [
        ("info data", 1, "293 to"),
        ("log data --tail 3", 1, "596/0"),
        ("wal data --tail 2 --no-values", 0, "kube-node-lease/node1"),
        ("kube history data cm/payments -n shop", 1, "kubectl-edit"),
        ("kube history data -A --past", 1, "support"),
        ("kube get data cm/payments -n shop --past --rev 517 -o yaml", 1, "elsewhere.example"),
        ("kube audit data", 1, "payments"),
        ("find data elsewhere.example --past", 2, "payments"),
        ("kube who-can data get secrets", 1, "system:masters"),
        ("kube deleted data clusterrolebindings --past", 1, "support"),
        ("kube deleted data clusterrolebinding/support --clean", 1, "kind: ClusterRoleBinding"),
    ] {
        let output = run(dir.path(), &format!("{line} --salvage"));
        assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
        assert!(String::from_utf8_lossy(&output.stdout).contains(answer), "{line}: {output:?}");
    }
}

#[test]
fn a_committed_record_is_not_called_unacknowledged() {
    let dir = case("wal-gap-unreported");
    let entry =
        json_lines(dir.path(), "wal data --type entry --from 310 --to 310 -w json").remove(0);
    let segment = dir.path().join("data/member/wal").join(entry["segment"].as_str().unwrap());
    let file = fs::File::options().write(true).open(segment).unwrap();
    file.set_len(entry["offset"].as_u64().unwrap() + 16).unwrap();

    let text = shown(dir.path(), "verify data", 1);
    assert!(text.contains("were committed") && !text.contains("never acknowledged"), "{text}");
}
