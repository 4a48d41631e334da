//! A folder of backups as an input of `doctor` and `recover`. Guards against a choice by time alone, and against false alarms.

use std::{fs, path::Path};

use serde_json::Value;

use crate::{
    backup::parts::sh,
    inspect::facts::{case, case_into},
    recovery::inventory::{arguments, state, statuses},
    recovery::recover::{said, shown},
};

const OLDEST: &str = "backups/etcd-20261229T050907Z-76bea7b931ac0e62-r232.db.zst";
const MIDDLE: &str = "backups/etcd-20261229T050910Z-76bea7b931ac0e62-r413.db.zst";
const NEWEST: &str = "backups/etcd-20261229T050912Z-76bea7b931ac0e62-r594.db.zst";

fn recover(dir: &Path, paths: &str, code: i32) -> Value {
    said(dir, &format!("recover {paths} --output o.db"), code)
}

/// Saves each input as a plain snapshot in `plain`, one a day.
fn nightly(dir: &Path, inputs: &[&str]) {
    sh(dir, "rm -rf plain; mkdir plain");
    for (day, input) in (1..).zip(inputs) {
        shown(dir, &format!("save {input} plain/{day}.db"), 0);
        sh(dir, &format!("touch -d 2026-01-0{day} plain/{day}.db"));
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_log_continues_the_newest_backup_and_earlier_ones_are_not_read() {
    let dir = case("backup-folder-refused");
    let dir = dir.path();
    sh(
        dir,
        &format!(
            "truncate -s 3000 {OLDEST}; echo ok > backups/cron.log; head -c 99 {NEWEST} > backups/next.db.part"
        ),
    );
    assert_eq!(said(dir, "doctor cp1 backups", 1)["verdict"], "recoverable");
    assert!(
        shown(dir, "recover cp1 backups --output o.db", 0).contains(&format!("chose {NEWEST}"))
    );
    assert_eq!(state(&recover(dir, "backups", 0)), (594, 160));
    sh(dir, "tar cf backups.tar backups");
    let url = format!("cp1 file://{}/backups", dir.display());
    for paths in ["cp1 backups", "backups cp1 --wal-dir cp1/member/wal", "cp1 backups.tar", &url] {
        let answer = recover(dir, paths, 0);
        assert_eq!((state(&answer), statuses(&answer, OLDEST)), ((635, 163), vec!["skipped"]));
    }
    sh(dir, "rm backups/*.part; mv backups cp1");
    assert_eq!(state(&recover(dir, "cp1 cp1/backups", 0)), (635, 163));
    assert_eq!(statuses(&recover(dir, &format!("cp1 cp1/{NEWEST}"), 0), OLDEST), ["skipped"]);
}

#[test]
fn a_damaged_later_backup_is_a_doubt_unless_a_log_has_passed_it() {
    let dir = case("backup-folder-refused");
    let dir = dir.path();
    let whole = fs::read(dir.join(NEWEST)).unwrap();
    for bytes in [5000, 0] {
        fs::write(dir.join(NEWEST), &whole[..bytes]).unwrap();
        let answer = recover(dir, "cp1 backups", 0);
        assert!(state(&answer) == (635, 163) && answer["recovery"]["base"] == MIDDLE, "{answer}");
        assert!(answer["warnings"].to_string().contains(NEWEST), "{answer}");
        assert_eq!(state(&recover(dir, "backups", 1)).0, 413);
    }
}

#[test]
fn the_revision_outranks_the_time() {
    let dir = case("backup-folder-refused");
    let dir = dir.path();
    nightly(dir, &[NEWEST, OLDEST, MIDDLE]);
    let answer = recover(dir, "cp1 plain", 0);
    assert_eq!(answer["recovery"]["base"], "plain/1.db");
    assert_eq!((state(&answer), statuses(&answer, "3.db")), ((635, 163), vec!["contained"]));
}

#[test]
fn a_damaged_backup_in_a_copied_folder_is_not_called_compared() {
    let dir = case("backup-folder-refused");
    let dir = dir.path();
    nightly(dir, &[MIDDLE, NEWEST]);
    let mut bytes = fs::read(dir.join("plain/1.db")).unwrap();
    // The first meta page. The other one still states the revision.
    bytes[..4096].fill(0);
    fs::write(dir.join("plain/1.db"), bytes).unwrap();
    sh(dir, "touch plain/1.db plain/2.db");
    let told = shown(dir, "recover plain --output o.db", 0);
    assert!(told.contains("based only on its revision (this db is damaged"), "{told}");
}

#[test]
fn a_fallen_revision_is_a_doubt() {
    let dir = case("member-set-aside-no-backup");
    let dir = dir.path();
    sh(dir, "mv data/member.bak full");
    nightly(dir, &["full", "data", "data"]);
    for (paths, revision, other) in [
        ("plain", 61, "plain/3.db"),
        ("full plain", 61, "plain/3.db"),
        ("data plain", 3, "plain/1.db"),
    ] {
        let found = said(dir, &format!("doctor {paths}"), 1);
        assert_eq!((state(&found).0, statuses(&found, other)), (revision, vec!["unknown"]));
        assert!(
            found["doubt"] == true && found.to_string().contains("went backwards from 61 to 3"),
            "{found}"
        );
        // Without the folder, the printed recovery would hide the doubt.
        assert!(found["next"].to_string().contains(&format!("recover {paths} --")), "{found}");
        assert_eq!(arguments(&found["settle"][0]), format!("doctor {other}"));
        assert_eq!(state(&said(dir, arguments(&found["settle"][1]), 0)).0, revision);
    }
}

#[test]
fn another_cluster_is_passed_over_but_a_recovered_one_is_not() {
    let dir = case("backup-folder-refused");
    let dir = dir.path();
    case_into("member-set-aside", dir);
    nightly(dir, &[MIDDLE, NEWEST, "backup.db"]);
    let answer = recover(dir, "cp1 plain", 0);
    assert_eq!((state(&answer), statuses(&answer, "3.db")), ((635, 163), vec!["skipped"]));
    assert!(shown(dir, "doctor plain", 2).contains("plain/3.db, plain/2.db"));

    let moved = "--name new --initial-cluster new=http://127.0.0.9:2380 --initial-advertise-peer-urls http://127.0.0.9:2380";
    shown(dir, &format!("recover cp1 backups --data-dir new {moved}"), 0);
    nightly(dir, &[MIDDLE, NEWEST, "new"]);
    assert_eq!(state(&recover(dir, "plain", 0)), (1_000_000_635, 163));
}

/// An empty start brings the first cluster id back.
#[test]
fn a_recovered_cluster_between_two_lives_of_one_id_is_no_stranger() {
    let dir = case("member-set-aside-no-backup");
    let dir = dir.path();
    sh(dir, "mv data/member.bak full; mkdir all");
    shown(dir, "recover full --data-dir recovered", 0);
    for (day, input) in (1..).zip(["full", "recovered", "data"]) {
        shown(dir, &format!("save {input} all/{day}.db.zst"), 0);
    }
    assert_eq!(state(&recover(dir, "all", 1)), (1_000_000_061, 60));
    assert_eq!(statuses(&recover(dir, "data all", 1), "2.db.zst"), ["unknown"]);
    assert_eq!(statuses(&recover(dir, "recovered all", 1), "3.db.zst"), ["unknown"]);
}

#[test]
fn a_cut_backup_in_a_tar_does_not_spoil_another() {
    let dir = case("backup-folder-refused");
    let dir = dir.path();
    sh(dir, &format!("truncate -s 3000 {OLDEST}; tar cf all.tar backups"));
    assert_eq!(state(&recover(dir, &format!("all.tar/{NEWEST}"), 0)), (594, 160));
}

#[test]
fn the_headline_has_the_written_revision_and_agrees_with_the_warnings() {
    let dir = case("backup-folder-refused");
    for (words, number, headline) in [
        ("cp1 backups --rev 630", 2, "revision:   630"),
        ("backups", 0, "later writes may be missing"),
    ] {
        let told = shown(dir.path(), &format!("recover {words} --output o.db"), 0);
        assert!(told.lines().nth(number).unwrap().contains(headline), "{told}");
    }
}
