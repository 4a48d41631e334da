//! Data that no server reads. Guards against calling a member healthy or empty while its data is in another file.

use crate::{
    inspect::facts::{case, etcdsnap, json, text, unpack},
    recovery::histories::append_put,
    recovery::odd_dirs::{code, data_dir, doctor, next},
    support::program::guarded_command,
};

#[test]
#[ignore = "slow: runs in the gate"]
fn entries_that_a_server_cut_off_are_found() {
    for (name, entries) in
        [("log-cut-by-server", "15 to 35"), ("wal-with-other-name", "508 to 708")]
    {
        let dir = case(name);
        let data = data_dir(dir.path());
        let (exit, verdict, codes) = doctor(&data);
        assert_eq!((exit, verdict.as_str()), (Some(1), "recoverable-with-loss"), "{codes:?}");
        let output = etcdsnap(&["doctor", text(&data), "-w", "json"]);
        let said = String::from_utf8(output.stdout).unwrap();
        assert!(said.contains(&format!("entries {entries}, which")), "{said}");
        assert!(!said.contains("rm -r"), "{said}");
        let steps = next(&data);
        let copied = guarded_command("sh").args(["-c", &steps[0].1]).status().unwrap();
        assert!(copied.success(), "{steps:?}");
        let whole = data.with_extension("whole");
        assert!(steps[1].1.ends_with(text(&whole)), "{steps:?}");
        let codes = doctor(&whole).2;
        assert!(!codes.iter().any(|code| code == "stray-data"), "{codes:?}");
        assert_eq!(code(&["wal", text(&whole)]) == Some(0), name == "wal-with-other-name");
    }
}

#[test]
fn a_data_dir_inside_another_one_is_checked_first() {
    let dir = case("data-dir-inside");
    let data = data_dir(dir.path());
    let first = &next(&data)[0].1;
    assert!(first.ends_with(text(&data.join("member/member"))), "{first}");
}

#[test]
fn a_member_with_raft_snapshots_is_not_empty() {
    let dir = case("only-snapfiles-left");
    let (exit, verdict, codes) = doctor(&data_dir(dir.path()));
    assert_eq!((exit, verdict.as_str()), (Some(1), "salvage-only"), "{codes:?}");
}

#[test]
fn a_log_that_ends_within_a_record_may_be_an_incomplete_copy() {
    let dir = case("log-cut-short");
    let data = data_dir(dir.path());
    let (_, _, codes) = doctor(&data);
    assert!(codes.iter().any(|code| code == "torn-wal"), "{codes:?}");
    let first = &next(&data)[0].0;
    assert!(first.contains("may be missing"), "{first}");
}

#[test]
fn only_the_content_of_a_raft_snapshot_counts() {
    let dir = case("misnamed-snapfile");
    let data = data_dir(dir.path());
    let saved = dir.path().join("saved.db");
    assert_eq!(code(&["save", text(&data), text(&saved)]), Some(0));
    assert_eq!(doctor(&data).1, "recoverable");
}

#[test]
fn bytes_after_the_last_page_of_a_db_do_no_harm() {
    let dir = case("newline-after-db");
    let (exit, verdict, codes) = doctor(&data_dir(dir.path()));
    assert_eq!((exit, verdict.as_str()), (Some(0), "healthy"), "{codes:?}");
    assert!(codes.iter().any(|code| code == "odd-length"), "{codes:?}");
}

#[test]
fn a_data_dir_without_its_log_is_not_sound() {
    let dir = unpack("clean-36");
    let data = dir.path().join("data");
    assert_eq!(code(&["verify", text(&data)]), Some(0));
    std::fs::remove_dir_all(data.join("member/wal")).unwrap();
    assert_eq!(code(&["verify", text(&data)]), Some(1));
    assert_eq!(code(&["verify", text(&data), "--no-wal"]), Some(0));
}

#[test]
fn a_data_dir_one_level_below_is_checked_with_the_others() {
    let dir = case("quorum-committed-37");
    let at = |name: &str| dir.path().join(name);
    std::fs::create_dir(at("from-n2")).unwrap();
    std::fs::rename(at("n2"), at("from-n2/n2")).unwrap();
    let output = etcdsnap(&["doctor", text(&at("n1")), text(&at("from-n2")), "-w", "json"]);
    let found: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let wanted = format!("etcdsnap doctor {} {}", text(&at("n1")), text(&at("from-n2/n2")));
    assert_eq!(found["next"][0]["command"], wanted, "{found}");
}

#[test]
#[ignore = "needs root"]
fn a_db_that_belongs_to_another_user_is_reported() {
    let dir = unpack("clean-36");
    let data = dir.path().join("data");
    let db = data.join("member/snap/db");
    assert_eq!(doctor(&data).1, "healthy");
    std::os::unix::fs::chown(&db, Some(4711), None).unwrap();
    let (exit, verdict, codes) = doctor(&data);
    assert_eq!((exit, verdict.as_str()), (Some(0), "recoverable"), "{codes:?}");
    assert!(codes.iter().any(|code| code == "file-owner"), "{codes:?}");
}

/// A member that was killed while its leader sent it a snapshot has one with a temporary name.
#[test]
fn a_partly_received_db_is_not_the_first_concern_if_others_have_its_data() {
    let dir = case("quorum-committed-37");
    let at = |name: &str| dir.path().join(name);
    for name in ["n2", "n3"] {
        append_put(&at(name).join("member/wal"), b"newer");
    }
    let received = at("n1").join("member/snap/tmp123456789");
    assert_eq!(code(&["save", text(&at("n2")), text(&received)]), Some(0));
    let first = |names: &[&str]| {
        let paths: Vec<_> = names.iter().map(|name| at(name)).collect();
        let mut args = vec!["doctor", "-w", "json"];
        args.extend(paths.iter().map(|path| text(path)));
        let found: serde_json::Value = serde_json::from_slice(&etcdsnap(&args).stdout).unwrap();
        found["next"][0]["command"].as_str().unwrap().to_owned()
    };
    assert_eq!(first(&["n1", "n2", "n3"]), "systemctl start etcd");
    assert_eq!(json(&["doctor", text(&at("n1")), "-w", "json"])["recoverFrom"], text(&received));
}

/// The member was killed after it had received the leader's db, but before its log named the file.
#[test]
fn a_newer_db_that_no_log_names_is_not_removed() {
    let dir = case("newer-received-db");
    let data = data_dir(dir.path());
    let output = etcdsnap(&["doctor", text(&data), "-w", "json"]);
    let said = String::from_utf8(output.stdout).unwrap();
    assert!(said.contains("Do not remove it until a running member has its data"), "{said}");
    let received = data.join("member/snap/0000000000000156.snap.db");
    assert_eq!(json(&["doctor", text(&data), "-w", "json"])["recoverFrom"], text(&received));
}

#[test]
fn a_new_member_with_the_leaders_db_has_its_data() {
    let dir = case("received-by-new-member");
    let data = data_dir(dir.path());
    assert_eq!(doctor(&data).1, "empty");
    let received = data.join("member/snap/0000000000000247.snap.db");
    let (_, first) = next(&data)[0].clone();
    assert!(first.contains(text(&received)), "{first}");
    // The exit code is 1, because a member without data is missing.
    let both = etcdsnap(&["doctor", text(&data), text(&received), "-w", "json"]);
    let said: serde_json::Value = serde_json::from_slice(&both.stdout).unwrap();
    assert_eq!(said["recoverFrom"], text(&received));
}
