//! The log of a restored member whose db is lost. Guards against a wrong guess of the backup or the bump, which turns
//! transactions around.

use std::{fs, path::Path};

use etcdsnap_engine::pb::{
    kvpb::{Compare, CompareTarget, PutRequest, TargetUnion},
    requestpb::InternalRaftRequest,
    txnpb::{Request, RequestOp, Txn, TxnRequest},
};

use crate::{
    inspect::facts::case,
    recovery::histories::append,
    recovery::recover::{said, shown, values},
};

/// The revision of `lastweek.db`, in which `/obj/000` has revision 2, and each later key the next.
const BACKUP: i64 = 101;
const BUMP: i64 = 1_000_000_000;

fn put(key: &str, value: &str) -> InternalRaftRequest {
    let put = PutRequest { key: key.into(), value: value.into(), ..Default::default() };
    InternalRaftRequest { put: Some(put), ..Default::default() }
}

/// Puts the value if the key has this revision.
fn swap(key: &str, revision: i64, value: &str) -> InternalRaftRequest {
    let (target, target_union) =
        (CompareTarget::Mod as i32, Some(TargetUnion::ModRevision(revision)));
    let compare = vec![Compare { key: key.into(), target, target_union, ..Default::default() }];
    let success = vec![RequestOp { request: put(key, value).put.map(Request::Put) }];
    let txn = TxnRequest::from(Txn { compare, success, failure: Vec::new() });
    InternalRaftRequest { txn: Some(txn), ..Default::default() }
}

/// Restores `lastweek.db` as `m`, with this bump and these later requests, and loses its db. `older.db` lacks the last ten
/// keys of that backup.
fn night(bump: i64, requests: &[InternalRaftRequest]) -> tempfile::TempDir {
    let dir = case("restored-cluster-db-lost");
    let flags = format!("--bump-revision {bump}");
    // This gives the cluster ID of etcdutl, which shows neither the backup nor the bump.
    let token = "--initial-cluster-token etcd-cluster";
    shown(dir.path(), &format!("restore lastweek.db --data-dir m {token} {flags}"), 0);
    shown(dir.path(), "restore lastweek.db --data-dir older --rev 91 --bump-revision 0", 0);
    shown(dir.path(), "save older older.db", 0);
    append(&dir.path().join("m/member/wal"), requests);
    fs::remove_file(dir.path().join("m/member/snap/db")).unwrap();
    dir
}

fn asks(dir: &Path, inputs: &str) {
    let told = shown(dir, &format!("recover {inputs} --output s.db"), 1);
    assert!(
        told.contains("--restored-with-bump N") && !dir.join("s.db").exists(),
        "{inputs}: {told}"
    );
}

#[test]
#[ignore = "slow: runs in the gate"]
fn stale_compares_fail_again() {
    for bump in [0, 5000, BUMP] {
        let start = BACKUP + bump;
        let requests = [
            // A client of the old cluster saw a write that the backup lacks.
            swap("/obj/000", BACKUP + 40, "stale"),
            put("a", "1"),
            put("b", "1"),
            swap("a", start + 1, "2"),
            swap("a", start + 1, "stale"),
            swap("b", start + 2, "2"),
            swap("/obj/001", 3, "2"),
            swap("/obj/001", 3, "stale"),
            swap("a", start + 3, "3"),
        ];
        let dir = night(bump, &requests);
        let written = said(dir.path(), "recover m lastweek.db --output s.db", 0);
        assert_eq!(
            (&written["revision"], &written["recovery"]["restoredWithBump"]),
            (&(start + 6).into(), &bump.into())
        );
        let values = values(&dir.path().join("s.db"));
        assert_eq!([&values["a"], &values["b"], &values["/obj/001"]], ["3", "2", "2"], "{bump}");
        assert!(values.values().all(|value| value != "stale"), "{bump}");
    }
}

#[test]
fn a_compare_that_may_have_been_stale_needs_the_bump() {
    let dir = night(BUMP, &[put("a", "1"), put("a", "2"), swap("a", BACKUP + BUMP + 1, "3")]);
    asks(dir.path(), "m lastweek.db");
    for (bump, value) in [(BUMP, "2"), (BUMP - 1, "3")] {
        said(
            dir.path(),
            &format!("recover m lastweek.db --restored-with-bump {bump} --output s.db"),
            0,
        );
        assert_eq!(values(&dir.path().join("s.db"))["a"], value);
    }
}

#[test]
fn an_unknown_bump_that_nothing_depends_on_is_passed_by_far() {
    let dir = night(BUMP, &[put("a", "1"), swap("/obj/001", 3, "2")]);
    let written = said(dir.path(), "recover m lastweek.db --data-dir new", 1);
    assert_eq!(written["recovery"]["ledger"][0]["status"], "unknown", "any later backup fits too");
    assert!(
        written["recovery"]["restoredWithBump"].is_null()
            && written["revision"].as_i64() > Some(1000 * BUMP),
        "{written}"
    );
    assert_eq!(values(&dir.path().join("new"))["/obj/001"], "2");
    // A snapshot would have other revisions than the cluster had.
    shown(dir.path(), "save lastweek.db --wal-dir m/member/wal s.db", 1);
    asks(dir.path(), "m lastweek.db older.db");
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_wrong_backup_is_refused_and_the_right_one_is_found() {
    for bump in [0, BUMP] {
        let start = BACKUP + bump;
        let first = (0..5).map(|number| swap(&format!("/obj/09{number}"), 92 + number, "1"));
        let again = (0..5).map(|number| swap(&format!("/obj/09{number}"), start + 1 + number, "2"));
        let dir = night(bump, &first.chain(again).collect::<Vec<_>>());
        asks(dir.path(), "m older.db");
        let insisted = shown(
            dir.path(),
            &format!("recover m older.db --restored-with-bump {bump} --output insisted.db"),
            1,
        );
        assert!(insisted.contains("[restore-unknown]"), "{insisted}");
        let written = said(dir.path(), "recover older.db m lastweek.db --output s.db", 0);
        assert_eq!(
            (&written["recovery"]["base"], &written["revision"]),
            (&"lastweek.db".into(), &(start + 10).into())
        );
    }
}

#[test]
fn a_given_bump_that_fits_worse_is_not_settled() {
    let dir = night(BUMP, &[put("a", "1"), swap("a", BACKUP + BUMP + 1, "2")]);
    let told = shown(dir.path(), "recover m lastweek.db --restored-with-bump 0 --output s.db", 1);
    assert!(told.contains("suggest a revision bump of 1000000000 instead"), "{told}");
}

#[test]
fn a_failed_creation_of_a_restored_key_gets_no_note() {
    let dir = night(0, &[swap("/obj/099", 0, "<default>")]);
    let dir = dir.path();
    shown(dir, "recover m lastweek.db --restored-with-bump 0 --output s.db", 0);
    let db = fs::read(dir.join("s.db")).unwrap();
    fs::write(dir.join("m/member/snap/db"), &db[..db.len() - 32]).unwrap();
    let told = shown(dir, "verify m --verbose", 0);
    assert!(!told.contains("write-not-in-db"), "{told}");
}

#[test]
fn a_changed_value_of_the_first_entry_is_named() {
    let dir = night(0, &[swap("/obj/001", 3, "<first>"), put("a", "1"), put("b", "1")]);
    let dir = dir.path();
    shown(dir, "recover m lastweek.db --restored-with-bump 0 --output s.db", 0);
    let mut db = fs::read(dir.join("s.db")).unwrap();
    let at = db.windows(7).position(|window| window == b"<first>").unwrap();
    db[at + 1] ^= 0x20;
    fs::write(dir.join("m/member/snap/db"), &db[..db.len() - 32]).unwrap();
    let told = shown(dir, "recover m --output t.db", 0);
    assert!(told.contains("a different value for 1 record: /obj/001"), "{told}");
}

#[test]
fn the_empty_db_of_a_failed_start_does_not_hide_the_log() {
    let dir = case("restarted-without-files");
    let (dir, recover) = (dir.path(), "recover restored restored-from.db");
    let told = shown(dir, &format!("{recover} --output unproven.db"), 1);
    assert!(told.contains("--restored-with-bump N"), "{told}");
    shown(dir, &format!("{recover} --output s.db --restored-with-bump {BUMP}"), 0);
    assert!(values(&dir.join("s.db")).contains_key("m1"));
}

#[test]
fn a_log_that_etcd_began_beside_a_db_is_no_rival_unless_it_has_writes() {
    let dir = case("restarted-without-files");
    let dir = dir.path();
    // A WAL that ends before its db may have been cut off.
    for (member, keys, code) in [("behind", 5, 1), ("caught-up", 2, 0), ("other-ids", 7, 0)] {
        let told = shown(dir, &format!("recover {member} --output {member}.db"), code);
        assert!(
            told.contains(&format!("from:       {member}\n")) && !told.contains("  WAL: "),
            "{told}"
        );
        assert!(told.contains("writes may be missing"), "{told}");
        assert_eq!(values(&dir.join(format!("{member}.db"))).len(), keys);
    }
    for member in ["caught-up", "other-ids"] {
        append(&dir.join(member).join("member/wal"), &[put("only-in-the-log", "1")]);
        shown(dir, &format!("recover {member} --output {member}-2.db"), 1);
    }
}
