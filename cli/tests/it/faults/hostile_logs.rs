//! Logs that are slow to apply or deeply nested. Guards against commands that never end, and against reporting damage
//! in a log that a server reads.

use std::path::Path;

use serde_json::Value;

use crate::{
    inspect::facts::{case, etcdsnap, json, text},
    support::program::{ETCDSNAP, guarded_command},
};

fn entries(data: &Path, flags: &[&str]) -> Vec<Value> {
    let mut args = vec!["wal", text(data), "-w", "json"];
    args.extend(flags);
    let output = etcdsnap(&args);
    let lines = String::from_utf8(output.stdout).unwrap();
    lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Returns the data dir of a fuzzer's case, after giving its WAL the size that etcd allocates.
fn with_whole_segment(dir: &Path) -> std::path::PathBuf {
    let data = dir.join("data-dir");
    let segment = data.join("member/wal/0000000000000000-0000000000000000.wal");
    std::fs::File::options().write(true).open(segment).unwrap().set_len(64_000_000).unwrap();
    data
}

/// 1,200 changes of one password in clear text. Hashing each of them took minutes.
#[test]
fn a_password_that_changes_often_is_hashed_once() {
    let dir = case("fuzz-bcrypt-time");
    let data = with_whole_segment(dir.path());
    // One hash takes 50 ms of CPU time.
    let script = r#"ulimit -t 20; exec "$0" auth "$1" -w json"#;
    let ran = guarded_command("sh").args(["-ec", script, ETCDSNAP, text(&data)]).output().unwrap();
    assert!(ran.status.success(), "{ran:?}");
    let users: Value = serde_json::from_slice(&ran.stdout).unwrap();
    assert_eq!(users["users"].as_array().unwrap().len(), 1, "{users}");
}

/// A transaction with 60 levels, which etcd 3.5.35 applies. Its revision is then 2.
#[test]
fn a_deeply_nested_transaction_is_applied_and_shown() {
    let dir = case("fuzz-nested-txn");
    let data = with_whole_segment(dir.path());
    let info = json(&["info", text(&data), "-w", "json"]);
    assert_eq!(info["revision"], 2, "{info}");
    let shown = entries(&data, &[]);
    let txn = shown.iter().find(|one| one.to_string().contains("notShown"));
    let txn = txn.unwrap_or_else(|| panic!("{shown:?}"));
    assert!(txn.to_string().contains("nested too deeply"), "{txn}");
    // The key of the innermost put is found, even if the output does not show it.
    let key = json(&["keys", text(&data), "-w", "json"])["kvs"][0]["key"].clone();
    assert!(key.is_string());
}
