//! Allowed and forbidden output locations. Guards against overwriting the input, and against errors that do not say
//! what to do.

use std::{fs, os::unix::fs::symlink, path::Path};

use crate::inspect::facts::{etcdsnap, json, state, text, unpack};

fn refused(args: &[&str], why: &str) {
    let out = etcdsnap(args);
    let said = String::from_utf8_lossy(&out.stderr);
    assert_eq!(out.status.code(), Some(2), "{args:?}: {said}");
    assert!(said.contains(why), "{args:?}: {said}");
}

#[test]
fn outputs_inside_the_input_are_refused() {
    let dir = unpack("clean-36");
    let data = dir.path().join("data");
    let snapshot = dir.path().join("snapshot.db");
    let link = dir.path().join("link.db");
    symlink(&snapshot, &link).unwrap();
    let before = state(dir.path());
    let inside = |path: &str| text(&data.join(path)).to_owned();
    let (data, snapshot, link) = (text(&data), text(&snapshot), text(&link));
    let why = "which etcdsnap never modifies";
    for out in [inside("backup.db"), inside("member/snap/db"), inside("member/snap/b.db")] {
        refused(&["save", "--data-dir", data, &out], why);
        refused(&["compact", data, &out], why);
    }
    let db = inside("member/snap/db");
    for out in [inside("member/snap/b.db"), inside("member/wal/b.db"), inside("member/b.db")] {
        refused(&["save", "--data-dir", &db, &out], why);
        refused(&["report", &db, "-o", &out], why);
    }
    refused(&["compact", snapshot, snapshot], why);
    refused(&["compact", snapshot, link], why);
    refused(&["compact", link, snapshot], why);
    refused(&["restore", data, "--data-dir", &inside("new/dir")], why);
    refused(&["restore", data, "--data-dir", &inside("../data/new"), "--dry-run"], why);
    refused(&["restore", data, "--all-members", &inside("new")], why);
    let beside = text(&dir.path().join("beside")).to_owned();
    refused(&["restore", data, "--data-dir", &beside, "--wal-dir", &inside("wal")], why);
    assert_eq!(before, state(dir.path()));
}

#[test]
fn compact_warns_against_replacing_the_db_of_a_member_but_not_for_a_snapshot() {
    let dir = unpack("clean-36");
    let warns = |input: &str, flags: &[&str]| {
        let (input, out) = (dir.path().join(input), dir.path().join("out.db"));
        let ran = etcdsnap(&[&["compact", text(&input), text(&out), "--dry-run"], flags].concat());
        let said = String::from_utf8_lossy(&ran.stderr);
        assert!(ran.status.success(), "{said}");
        said.contains("do not replace a member's db")
    };
    assert!(warns("data", &[]));
    assert!(warns("data", &["--no-wal"]));
    assert!(warns("data/member/snap/db", &[]));
    assert!(!warns("snapshot.db", &[]));
}

#[test]
fn compact_replaces_an_existing_file_and_writes_no_db_to_standard_output() {
    let dir = unpack("clean-36");
    let snapshot = dir.path().join("snapshot.db");
    let out = dir.path().join("out.db");
    fs::write(&out, "yesterday's").unwrap();
    let said = json(&["compact", text(&snapshot), text(&out), "-w", "json"]);
    assert_eq!(said["kind"], "snapshot");
    assert_eq!(fs::metadata(&out).unwrap().len(), said["bytes"].as_u64().unwrap());
    let verified = json(&["verify", text(&out), "-w", "json"]);
    assert_eq!(verified["sound"], true);
    refused(
        &["compact", text(&dir.path().join("data/member/snap/db")), "-"],
        "pass the name of a file",
    );
    refused(
        &["save", "--data-dir", text(&snapshot), "-", "--dry-run"],
        "needs the name of the output file",
    );
    assert!(!Path::new("-").exists());
}

#[test]
fn files_of_a_killed_restore_are_reported() {
    let dir = unpack("clean-36");
    let snapshot = dir.path().join("snapshot.db");
    let (data, wal) = (dir.path().join("new"), dir.path().join("wal"));
    // This is the state after a kill that follows the rename of the WAL dir.
    fs::create_dir_all(dir.path().join("new.tmp-7/member/snap")).unwrap();
    fs::create_dir(&wal).unwrap();
    fs::write(wal.join("0000000000000000-0000000000000000.wal"), "").unwrap();
    let out =
        etcdsnap(&["restore", text(&snapshot), "--data-dir", text(&data), "--wal-dir", text(&wal)]);
    let said = String::from_utf8_lossy(&out.stderr);
    assert_eq!(out.status.code(), Some(2), "{said}");
    assert!(said.contains("rm -r -- ") && said.contains("new.tmp-7"), "{said}");
    assert!(said.contains("a killed restore may have left"), "{said}");
}

#[test]
fn a_dry_run_describes_the_restore() {
    let dir = unpack("kube-36");
    let snapshot = dir.path().join("snapshot.db");
    let root = dir.path().join("root");
    let before = state(dir.path());
    let out = etcdsnap(&[
        "restore",
        text(&snapshot),
        "--all-members",
        text(&root),
        "--initial-cluster",
        "a=http://10.0.0.1:2380,b=http://10.0.0.2:2380",
        "--drop-prefix",
        "/registry/events/",
        "--drop-prefix",
        "/nothing/",
        "--dry-run",
        "--verbose",
    ]);
    let said = String::from_utf8_lossy(&out.stdout);
    assert_eq!(out.status.code(), Some(0), "{said}");
    for part in [
        "WOULD BE RESTORED: ",
        "root/a (member a, ",
        "root/b (member b, ",
        "left out: 46 keys",
        "left out: 1 lease,",
        "no key has the prefix /nothing/",
        "root/b/member/snap/db",
        "64 MB",
        "space: ",
        "--initial-advertise-peer-urls http://10.0.0.2:2380",
        "nothing was written: repeat",
    ] {
        assert!(said.contains(part), "{part} in {said}");
    }
    assert_eq!(before, state(dir.path()));
}

#[test]
fn keys_with_missing_leases_are_listed() {
    let dir = unpack("kube-36");
    let snapshot = dir.path().join("snapshot.db");
    let data = dir.path().join("new");
    let out = etcdsnap(&["restore", text(&snapshot), "--data-dir", text(&data), "--rev", "400"]);
    let said = String::from_utf8_lossy(&out.stderr);
    assert_eq!(out.status.code(), Some(2), "{said}");
    for part in ["/registry/masterleases/192.0.2.2  lease ", "2 keys", "--orphan-leases", "detach"]
    {
        assert!(said.contains(part), "{part} in {said}");
    }
    assert!(!data.exists());
    refused(&["restore", text(&snapshot), "--data-dir", text(&data), "--rev", "793"], "792");
    refused(&["restore", text(&snapshot), "--data-dir", text(&data), "--drop-prefix", ""], "empty");
}

#[test]
fn paths_with_links_and_dots_are_resolved() {
    let dir = unpack("clean-36");
    let snapshot = dir.path().join("snapshot.db");
    let (link, behind) = (dir.path().join("link"), dir.path().join("behind"));
    fs::create_dir(&behind).unwrap();
    symlink(&behind, &link).unwrap();
    let three = "a=http://h:1,b=http://h:2";
    let args =
        ["restore", text(&snapshot), "--all-members", text(&link), "--initial-cluster", three];
    let said = json(&[&args[..], &["-w", "json"]].concat());
    assert!(link.is_symlink() && behind.join("b/member/snap/db").is_file(), "{said}");
    let odd = dir.path().join("not/../yet/there");
    json(&["restore", text(&snapshot), "--data-dir", text(&odd), "-w", "json"]);
    assert!(dir.path().join("yet/there/member/snap/db").is_file());
}
