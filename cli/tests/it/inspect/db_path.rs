//! Guards against acknowledged writes that are left out because the user has named a crashed
//! member by the path of its db.

use std::{fs, os::unix::fs::symlink, path::Path};

use serde_json::Value;

use crate::{
    inspect::facts::{facts, unpack},
    recovery::recover::{said, shown},
};

const DB: &str = "data/member/snap/db";
const ONE_OF_TWO_WITH_TOKEN: &str = "--name a --initial-advertise-peer-urls http://127.0.0.1:1 \
    --initial-cluster a=http://127.0.0.1:1,b=http://127.0.0.1:2 --initial-cluster-token t";

fn keys(dir: &Path, input: &str, code: i32) -> Value {
    said(dir, &format!("keys {input}"), code)["kvs"].clone()
}

fn restarted_server() -> Value {
    facts("crashed-36")["after_restart_get_all"]["kvs"].clone()
}

/// The arguments of the command that follows `label`.
fn printed<'t>(told: &'t str, label: &str) -> &'t str {
    let start = format!("{label}: etcdsnap ");
    told.lines().find_map(|line| line.strip_prefix(&start)).unwrap_or_else(|| panic!("{told}"))
}

#[test]
#[ignore = "slow: runs in the gate"]
fn reads_and_saves_apply_the_wal_beside_a_db() {
    let dir = unpack("crashed-36");
    let dir = dir.path();
    let server = restarted_server();
    symlink(DB, dir.join("link.db")).unwrap();
    assert_eq!(keys(dir, DB, 0), server);
    assert_eq!(keys(dir, "link.db", 0), server);
    assert_eq!(keys(&dir.join("data/member/snap"), "db", 0), server);
    for command in ["save", "compact"] {
        shown(dir, &format!("{command} {DB} {command}.db"), 0);
        assert_eq!(keys(dir, &format!("{command}.db"), 0), server, "{command}");
    }

    fs::copy(dir.join(DB), dir.join("copy.db")).unwrap();
    let alone = keys(dir, "copy.db", 0);
    assert_ne!(alone, server);
    assert_eq!(keys(dir, &format!("{DB} --no-wal"), 0), alone);
    let told = shown(dir, &format!("save {DB} alone.db --no-wal"), 0);
    assert!(told.contains("the WAL was not applied"), "{told}");
    for command in ["status", "hashkv"] {
        let of = |file: &str| said(dir, &format!("{command} {file}"), 0);
        assert_eq!(of(DB), of("copy.db"), "{command}");
    }
}

#[test]
fn a_foreign_or_unreadable_wal_beside_a_db_is_reported() {
    let (dir, other) = (unpack("crashed-36"), unpack("kube-36"));
    let dir = dir.path();
    let alone = keys(dir, &format!("{DB} --no-wal"), 0);
    let wal = dir.join("data/member/wal");
    let answers_from_db = || {
        let answer = said(dir, &format!("keys {DB}"), 1);
        assert_eq!(answer["kvs"], alone);
        assert_eq!(answer["inputFindings"][0]["code"], "replay");
        assert!(shown(dir, &format!("save {DB} saved.db"), 1).contains("[replay]"));
        assert_eq!(keys(dir, "saved.db", 0), alone);

        let restore = format!("restore {DB} --skip-hash-check --dry-run");
        assert!(shown(dir, &restore, 1).contains("[replay]"));
        let told = shown(dir, &format!("{restore} {ONE_OF_TWO_WITH_TOKEN}"), 2);
        assert_eq!(printed(&told, "next"), "doctor data");
        shown(dir, printed(&told, "or"), 0);
    };

    fs::remove_dir_all(&wal).unwrap();
    fs::rename(other.path().join("data/member/wal"), &wal).unwrap();
    answers_from_db();

    for segment in fs::read_dir(&wal).unwrap() {
        fs::write(segment.unwrap().path(), [0xa5; 4096]).unwrap();
    }
    answers_from_db();
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_restore_of_a_db_behind_its_wal_prints_both_choices() {
    let dir = unpack("crashed-36");
    let dir = dir.path();
    let alone = keys(dir, &format!("{DB} --no-wal"), 0);
    let restore = format!("snapshot restore {DB} --data-dir new");
    assert!(shown(dir, &restore, 2).contains("has later writes"));
    let told = shown(dir, &format!("{restore} --skip-hash-check {ONE_OF_TWO_WITH_TOKEN}"), 2);
    assert!(!dir.join("new").exists());

    for (label, expected) in [("next", restarted_server()), ("or", alone)] {
        shown(dir, printed(&told, label), 0);
        assert_eq!(keys(dir, "new", 0), expected, "{label}");
        fs::remove_dir_all(dir.join("new")).unwrap();
    }
}
