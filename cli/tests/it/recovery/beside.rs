//! `doctor` with inputs beside each other: a log on another disk, several snapshots, a damaged member beside an intact
//! one. Guards against recommended commands that read less than `doctor` did, and against a choice by the order of the
//! paths.

use std::path::Path;

use serde_json::Value;

use crate::{
    inspect::crashed::codes,
    inspect::facts::{case, etcdsnap, json, text},
    recovery::doctor::{keys, run_next},
};

fn doctor(args: &[&str]) -> (Option<i32>, Value) {
    let output = etcdsnap(&[&["doctor", "-w", "json"], args].concat());
    (output.status.code(), serde_json::from_slice(&output.stdout).unwrap())
}

/// The first command that saves a snapshot, run as it is printed, and the number of keys in its output.
fn saved(found: &Value, dir: &Path) -> usize {
    let commands = run_next(found, dir);
    let save = commands.iter().find(|command| command.starts_with("etcdsnap save")).unwrap();
    keys(&dir.join(save.split(' ').next_back().unwrap())).len()
}

#[test]
fn commands_name_a_log_in_another_directory() {
    let dir = case("old-wal-beside");
    let (data, wal) = (dir.path().join("repro-11/restored"), dir.path().join("repro-11/old-wal"));
    let (exit, found) = doctor(&[text(&data), "--wal-dir", text(&wal)]);
    assert_eq!((exit, found["verdict"].as_str()), (Some(1), Some("recoverable-with-loss")));
    let save: Vec<&str> = found["next"].as_array().unwrap()[..2]
        .iter()
        .map(|step| step["command"].as_str().unwrap())
        .collect();
    assert!(save[0].contains("--no-wal") && save[1].contains("--wal-dir"), "{save:?}");
    // The db that was restored, and the old log alone.
    assert_eq!(saved(&found, dir.path()), 34);
    let from_log = dir.path().join(save[1].split(' ').next_back().unwrap());
    assert_eq!(keys(&from_log).len(), 34);
}

#[test]
fn the_majority_of_equal_snapshots_is_right_in_every_order() {
    let dir = case("differing-files");
    let file = |name: &str| dir.path().join("repro-5").join(name);
    for names in [["n1", "n2", "n3"], ["n2", "n1", "n3"], ["n3", "n2", "n1"]] {
        let paths = names.map(|name| file(&format!("{name}.db")));
        let (exit, found) = doctor(&[text(&paths[0]), text(&paths[1]), text(&paths[2])]);
        let from = found["recoverFrom"].as_str().unwrap();
        assert!(exit == Some(1) && !from.ends_with("n2.db"), "{names:?}: {found}");
    }
    let (exit, found) = doctor(&[text(&file("n1.db")), text(&file("n2.db"))]);
    assert_eq!((exit, &found["recoverFrom"]), (Some(1), &Value::Null));
    assert!(found["next"][0]["command"].as_str().unwrap().starts_with("etcdsnap diff "));
}

/// A restore test has the higher revision, but lacks what the cluster wrote since the backup.
#[test]
fn a_higher_revision_does_not_decide_between_two_histories() {
    let dir = case("snapshots-apart");
    let judged = |names: [&str; 2]| {
        let [one, other] = names.map(|name| dir.path().join(name));
        let (exit, found) = doctor(&[text(&one), text(&other)]);
        let codes = codes(&found).iter().map(|code| (*code).to_owned()).collect::<Vec<_>>();
        let from =
            found["recoverFrom"].as_str().map(|path| path.rsplit('/').next().unwrap().to_owned());
        (exit, codes, from)
    };
    for names in [["real.db", "restored.db"], ["restored.db", "real.db"]] {
        let (exit, codes, from) = judged(names);
        assert_eq!((exit, from), (Some(1), None), "{names:?}");
        assert!(codes.iter().any(|found| found == "snapshot-differs"), "{codes:?}");
    }
    // No client wrote to the drill.
    for names in [["real.db", "drill.db"], ["drill.db", "real.db"]] {
        let (exit, codes, from) = judged(names);
        assert_eq!((exit, from.as_deref()), (Some(0), Some("real.db")), "{names:?}");
        assert!(!codes.iter().any(|found| found == "snapshot-newer"), "{codes:?}");
    }
    for other in ["real.db", "restored.db"] {
        assert_eq!(judged(["before.db", other]).2.as_deref(), Some(other));
    }
}

/// All dirs are older copies, and the nodes may have newer ones.
#[test]
fn a_snapshot_that_is_newer_than_a_majority_is_restored_only_if_the_dirs_are_lost() {
    let dir = case("older-copies-of-all");
    let paths = ["m1", "m2", "m3", "new.db"].map(|name| dir.path().join(name));
    let (_, found) = doctor(&paths.each_ref().map(|path| text(path)));
    assert!(found["recoverFrom"].as_str().unwrap().ends_with("new.db"));
    let steps = found["next"].as_array().unwrap();
    let is_limited =
        |step: &Value| step["onlyIf"].as_str().is_some_and(|it| it.contains("newer data dirs"));
    assert!(!steps.is_empty() && steps.iter().all(is_limited), "{found}");
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_full_last_segment_shows_that_the_next_one_is_missing() {
    let dir = case("newest-segment-missing");
    let paths = ["m1", "m2"].map(|name| dir.path().join(name));
    let (exit, found) = doctor(&paths.each_ref().map(|path| text(path)));
    assert_eq!((exit, &found["verdict"]), (Some(1), &Value::from("recoverable-with-loss")));
    assert!(codes(&found["members"][0]).contains(&"next-segment-missing"), "{found}");
    assert!(!found.to_string().contains("acknowledged write is lost"), "{found}");
}

#[test]
fn a_damaged_member_beside_an_intact_one_gives_exit_code_1() {
    let dir = case("damaged-log-beside");
    let member = |name: &str| dir.path().join("repro-4").join(name);
    let (exit, found) = doctor(&[text(&member("n1-damaged-wal")), text(&member("n3"))]);
    assert_eq!(exit, Some(1), "{found}");
    assert_eq!(doctor(&[text(&member("n3"))]).0, Some(0));
}

#[test]
fn a_learner_that_is_not_known_to_be_committed_is_no_zombie() {
    let dir = case("learner-uncommitted");
    let (exit, found) = doctor(&[text(&dir.path().join("repro-3/n1"))]);
    assert_eq!(exit, Some(0));
    let codes = codes(&found["members"][0]);
    assert!(codes.contains(&"uncommitted-change"), "{codes:?}");
    assert!(!codes.contains(&"zombie-member"), "{codes:?}");
}

#[test]
fn a_voter_that_only_the_log_has_added_is_no_zombie() {
    let dir = case("restarted-without-files");
    let (exit, found) = doctor(&[text(&dir.path().join("added"))]);
    assert_eq!(exit, Some(0));
    assert!(!codes(&found["members"][0]).contains(&"zombie-member"), "{found}");
}

#[test]
fn a_later_releases_snapshot_restored_by_34_has_its_log() {
    let dir = case("restored-by-34");
    let data = dir.path().join("repro-2");
    assert_eq!(doctor(&[text(&data)]).0, Some(0));
    let status = json(&["status", text(&data), "-w", "json"]);
    assert_eq!((status["revision"].as_i64(), keys(&data).len()), (Some(37), 34));
}

#[test]
fn a_member_is_not_started_on_a_log_that_its_server_refuses() {
    let dir = case("big-entry-34");
    let data = std::fs::read_dir(dir.path()).unwrap().next().unwrap().unwrap().path();
    let (_, found) = doctor(&[text(&data)]);
    let first = found["next"][0]["command"].as_str().unwrap();
    assert!(first.starts_with("etcdsnap recover "), "{found}");
}

/// A compaction removed all revisions that both had. Only keys that did not change since show what happened.
#[test]
#[ignore = "slow: runs in the gate"]
fn histories_are_told_apart_after_a_compaction() {
    let dir = case("forced-and-compacted");
    let [n1, before, after] = ["n1", "before.db", "after.db"].map(|name| dir.path().join(name));
    for paths in [[&n1, &after], [&before, &after]] {
        let (exit, found) = doctor(&paths.map(|path| text(path)));
        assert_eq!((exit, &found["recoverFrom"]), (Some(1), &Value::Null), "{found}");
        assert!(codes(&found).contains(&"snapshot-differs"), "{found}");
    }
    assert_eq!(doctor(&[text(&n1), text(&before)]).0, Some(0));

    // An older copy of m2 and a member that was behind elected a leader, and their logs lost their beginning.
    let dir = case("older-copy-elected");
    let paths = ["m1", "m2", "m3"].map(|name| dir.path().join(name));
    let (exit, found) = doctor(&paths.each_ref().map(|path| text(path)));
    assert_eq!((exit, &found["recoverFrom"]), (Some(1), &Value::Null), "{found}");
    assert!(codes(&found).contains(&"two-histories"), "{found}");
    let checks: Vec<usize> = found["next"]
        .as_array()
        .unwrap()
        .iter()
        .map(|step| step["command"].as_str().unwrap().split(' ').count())
        .collect();
    assert_eq!(checks, [3, 4], "m1 alone, then m2 and m3");
}

/// One member ends before the changed value was written, so it agrees with both others.
#[test]
fn an_older_member_does_not_hide_a_changed_value() {
    let dir = case("changed-value-beside-older");
    let paths = ["m1", "m2", "m3"].map(|name| dir.path().join(name));
    let (exit, found) = doctor(&paths.each_ref().map(|path| text(path)));
    assert_eq!(exit, Some(1), "{found}");
    assert!(codes(&found).contains(&"content-differs"), "{found}");
    assert!(!found["recoverFrom"].as_str().is_some_and(|path| path.ends_with("m2")), "{found}");
}

#[test]
fn a_snapshot_reveals_a_changed_value() {
    let dir = case("changed-value-beside-snapshot");
    let (exit, found) = doctor(
        &["m1", "backup.db"].map(|name| dir.path().join(name)).each_ref().map(|path| text(path)),
    );
    assert_eq!((exit, &found["recoverFrom"]), (Some(1), &Value::Null), "{found}");
    assert!(found.to_string().contains("one of them is damaged"), "{found}");
}

/// In both cases m1 has the same log and the same last entry as the others, but its db differs. Its log has lost its beginning,
/// so it does not produce the state.
#[test]
fn after_the_same_entry_members_have_the_same_contents() {
    for (name, key) in
        [("index-ahead-of-revisions", "late0"), ("other-role-in-one-member", "auth/authEnabled")]
    {
        let dir = case(name);
        let [m0, m1, m2] = ["m0", "m1", "m2"].map(|name| dir.path().join(name));
        let (exit, found) = doctor(&[text(&m0), text(&m1), text(&m2)]);
        assert_eq!(exit, Some(1), "{name}");
        let message = found["findings"][0]["message"].as_str().unwrap();
        assert!(message.contains(&format!("{} is wrong", text(&m1))), "{message}");
        assert!(message.contains(key), "{message}");
        let commands = found["next"].as_array().unwrap().iter();
        let commands: Vec<&str> = commands.map(|step| step["command"].as_str().unwrap()).collect();
        assert_eq!(&commands[..2], ["systemctl start etcd"; 2], "{commands:?}");
        assert!(commands[2].contains("member remove"), "{commands:?}");
    }
    let dir = case("index-ahead-of-revisions");
    let [m0, m1] = ["m0", "m1"].map(|name| dir.path().join(name));
    assert!(codes(&doctor(&[text(&m1)]).1).contains(&"write-not-in-db"));
    let (exit, found) = doctor(&[text(&m1), text(&m0)]);
    assert_eq!((exit, found["recoverFrom"].as_str()), (Some(1), Some(text(&m0))), "{found}");
}
