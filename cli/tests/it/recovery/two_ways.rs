//! The danger: a db that passes every check of its own has lost writes, and an older db with the log since shows that.

use std::{fs, path::Path};

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::{
    inspect::facts::case,
    recovery::accounted::gives_the_record,
    recovery::recover::{NOTHING_LEFT_OUT, said, shown, values},
};

const STALE: &str = "db-lacks-logged-transactions";
const EMPTIED: &str = "key-gone-without-deletion";

fn recovery(dir: &Path, paths: &str, code: i32) -> Value {
    if dir.join("out").exists() {
        fs::remove_dir_all(dir.join("out")).unwrap();
    }
    said(dir, &format!("recover {paths} --all-members out"), code)["recovery"].take()
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn a_db_that_lost_a_page_gives_the_same_state_as_no_db() {
    for (name, cause) in [(STALE, "/registry/pods/p073"), (EMPTIED, "is an emptied leaf")] {
        let (dir, without) = (case(name), case(name));
        let (dir, without) = (dir.path(), without.path());
        fs::remove_file(without.join("cp1/member/snap/db")).unwrap();
        recovery(without, "cp1 last.db", NOTHING_LEFT_OUT);

        shown(dir, "convert last.db last.db.zst", 0);
        let backup = fs::read(dir.join("last.db")).unwrap();
        fs::create_dir_all(dir.join("cp2/member/snap")).unwrap();
        fs::write(dir.join("cp2/member/snap/db"), &backup[..backup.len() - 32]).unwrap();
        for paths in ["cp1 last.db", "last.db.zst cp1", "cp1 cp2"] {
            let found = recovery(dir, paths, NOTHING_LEFT_OUT);
            assert_eq!(
                json!([found["revision"], found["keys"]]),
                json!([676, 169]),
                "{name}: {paths}"
            );
            assert_eq!(values(&dir.join("out/cp1")), values(&without.join("out/cp1")));
            let told = said(dir, &format!("doctor {paths}"), 1);
            assert!(told["members"].to_string().contains(cause), "{told}");
            assert_eq!(told["recovery"]["revision"], 676);
        }
    }
}

#[test]
fn the_records_of_a_db_show_that_it_lacks_transactions() {
    let dir = case(STALE);
    for command in ["verify cp1", "doctor cp1", "recover cp1 --all-members out"] {
        let told = said(dir.path(), command, 1).to_string();
        assert!(told.contains("/registry/pods/p073 (entry 783)"), "{told}");
    }
}

#[test]
fn an_emptied_leaf_is_a_doubt_if_no_log_reaches_the_backup() {
    let dir = case(EMPTIED);
    // The leaf is older than the last compaction, so it leaves no gap in the history.
    assert!(shown(dir.path(), "verify cp1", 1).contains("is an emptied leaf"));
    shown(dir.path(), "save cp1 later.db", 1);

    // etcd itself would save the db as it is.
    let db = fs::read(dir.path().join("cp1/member/snap/db")).unwrap();
    fs::write(dir.path().join("later.db"), [&db, &Sha256::digest(&db)[..]].concat()).unwrap();
    assert!(shown(dir.path(), "verify later.db", 0).contains("is an emptied leaf"));
    let found = recovery(dir.path(), "later.db last.db", 1);
    assert!(found["ledger"].to_string().contains("/registry/secrets/s037"), "{found}");
}

#[test]
fn the_log_since_a_restore_shows_its_source() {
    let dir = case("restore-source-is-unknown");
    let dir = dir.path();
    shown(dir, "convert source.db source.db.zst", 0);
    for paths in ["cp1 source.db", "source.db.zst cp1"] {
        let found = recovery(dir, paths, 0);
        assert_eq!(json!([found["revision"], found["keys"]]), json!([293, 111]));
        assert_eq!(said(dir, &format!("doctor {paths}"), 0)["verdict"], "healthy");
    }
}

#[test]
fn a_user_stays_whose_entry_a_forced_start_overrode() {
    let dir = case("forced-start-user-removed");
    let found = gives_the_record(dir.path(), "cp1", 0);
    assert_eq!(json!([found["recovery"]["keys"], found["recovery"]["repairs"]]), json!([48, []]));
}
