//! `doctor` on one member. Guards against HEALTHY for files on which the user's etcd does not start, and against a new cluster
//! where the old one still runs. The tests `troubles::` follow these steps with real servers.

use std::{
    fs::{self, File},
    path::Path,
};

use serde_json::Value;

use crate::{
    inspect::crashed::codes,
    inspect::facts::case,
    recovery::recover::{said, shown},
};

fn lock(path: &Path) -> File {
    let file = File::open(path).unwrap();
    rustix::fs::flock(&file, rustix::fs::FlockOperation::LockExclusive).unwrap();
    file
}

/// Locks the db and the log, as a server does.
pub fn as_if_running(data_dir: &Path) -> Vec<File> {
    let log = data_dir.join("member/wal").read_dir().unwrap().map(|entry| entry.unwrap().path());
    log.chain([data_dir.join("member/snap/db")]).map(|path| lock(&path)).collect()
}

/// The first step for the situation that no other member runs.
pub fn first_if_down(found: &Value) -> &Value {
    let others_run = |step: &Value| step["onlyIf"].to_string().contains("other members still run");
    found["next"].as_array().unwrap().iter().find(|step| !others_run(step)).unwrap()
}

/// Asserts that the first commands have these words, one each.
#[track_caller]
fn assert_begins(found: &Value, words: &[&str]) {
    for (number, word) in words.iter().enumerate() {
        assert!(found["next"][number]["command"].to_string().contains(word), "{word}: {found:#}");
    }
}

#[test]
fn a_db_with_the_members_of_an_old_cluster_is_not_healthy() {
    let dir = case("healthy-but-panics");
    let found = said(dir.path(), "doctor data", 0);
    assert_eq!(found["verdict"], "recoverable");
    assert!(codes(&found).contains(&"refusing-release"), "{found}");
    assert_begins(&found, &["etcdsnap recover "]);
    let info = said(dir.path(), "info data", 0);
    assert_eq!(
        [1, 2, 3].map(|at| &info["servers"][at]["outcome"]),
        ["unsupported", "fails", "fails"]
    );
    assert!(!shown(dir.path(), "explain zombie-member", 0).contains("repair-membership"));
}

#[test]
fn the_neighbouring_releases_that_refuse_a_dir_are_named() {
    let dir = case("refusing-release-unnamed");
    assert!(!shown(dir.path(), "doctor data", 0).contains("refused by"));
    let text = shown(dir.path(), "doctor data --verbose", 0);
    for words in ["HEALTHY", "3.5 (the cluster version is 3.6.0)", "3.7.3 (WAL entry 3 ", "recover"]
    {
        assert!(text.contains(words), "{words}: {text}");
    }
    let found = said(dir.path(), "doctor data", 0);
    assert_eq!(found["members"][0]["refusedBy"].as_array().unwrap().len(), 2);
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_release_comes_from_a_flag_or_from_the_image() {
    let dir = case("refusing-release-unnamed");
    let dir = dir.path();
    let manifest = |image: &str| {
        let pod = format!("kind: Pod\nspec:\n  containers:\n  - name: etcd\n    image: {image}\n");
        fs::write(dir.join("etcd.yaml"), pod).unwrap();
    };
    for (tag, verdict) in [
        ("3.5.21-0", "recoverable"),
        ("v3.6.4-k3s1", "healthy"),
        ("3.7", "recoverable"),
        ("3.7.3-0", "recoverable"),
        ("3.7.4-0", "healthy"),
    ] {
        manifest(&format!("localhost:5000/etcd:{tag}@sha256:00"));
        let found = said(dir, "doctor data --manifest etcd.yaml", 0);
        let by_flag = said(dir, &format!("doctor data --for-etcd {tag}"), 0);
        assert_eq!(found["members"], by_flag["members"]);
        assert_eq!(found["verdict"], verdict, "{tag}");
        assert_begins(&found, &[if verdict == "healthy" { "node start" } else { "--for-etcd" }]);
    }
    for image in ["etcd:latest", "etcd@sha256:00", "etcd:3.50.1"] {
        manifest(image);
        assert!(shown(dir, "doctor data --manifest etcd.yaml", 2).contains("--for-etcd"));
    }
    assert!(shown(dir, "doctor data --for-etcd 3.3", 2).contains("from 3.4 to 3.7"));
}

#[test]
fn a_lock_on_the_db_alone_is_no_running_member() {
    let dir = case("lock-without-server");
    let _lock = lock(&dir.path().join("v-etcd-1/member/snap/db"));
    let text = shown(dir.path(), "doctor v-etcd-1", 0);
    assert!(text.contains(" 100 keys"), "{text}");
    assert!(text.starts_with("RECOVERABLE: ") && !text.contains("snapshot save"), "{text}");
    assert!(text.contains(&format!("locked by process {} (", std::process::id())), "{text}");
}

#[test]
fn a_removed_member_is_added_again_before_any_new_cluster() {
    let dir = case("one-member-down");
    let back = [
        "mv gw-etcd-0/ gw-etcd-0.damaged",
        "member add gw-etcd-0 ",
        "etcd --name gw-etcd-0 ",
        "member promote",
        "recover",
    ];
    let alone = said(dir.path(), "doctor gw-etcd-0/", 0);
    assert_begins(&alone, &[&["endpoint status", "member remove"], &back[..]].concat());
    let all = said(dir.path(), "doctor gw-etcd-0/ gw-etcd-1 gw-etcd-2", 0);
    assert_begins(&all, &[&["systemctl start"; 2], &back[..]].concat());
}

#[test]
fn a_member_without_a_log_is_replaced_only_if_the_others_are_a_majority() {
    for (name, member, of_three) in
        [("quorum-committed-37", "n1", true), ("one-member-down", "gw-etcd-1", false)]
    {
        let dir = case(name);
        fs::remove_dir_all(dir.path().join(member).join("member/wal")).unwrap();
        let text = shown(dir.path(), &format!("doctor {member}"), 1);
        assert_eq!(text.contains("Replace the member of"), of_three, "{text}");
        let text = shown(dir.path(), &format!("doctor {member} --verbose"), 1);
        assert_eq!(text.contains("member remove ID"), of_three, "{text}");
    }
}

#[test]
fn nospace_comes_first_for_running_members() {
    let dir = case("nospace-while-running");
    let _locks = ["n1", "n2", "n3"].map(|name| as_if_running(&dir.path().join(name)));
    for line in ["doctor n1", "doctor n1 n2 n3"] {
        let found = said(dir.path(), line, 0);
        assert_begins(
            &found,
            &[
                " compact ",
                "21143,http://127.0.0.1:21145 --command-timeout=10m defrag",
                "alarm disarm",
            ],
        );
        assert_eq!(found["next"].to_string().matches("alarm disarm").count(), 1);
    }
}
