//! `doctor` with a member that belongs to another cluster than the quorum that lists it. Guards
//! against advice that leaves the split as it is, or that gives up the wanted data unasked.

use std::path::Path;

use serde_json::Value;

use crate::{inspect::facts::case, recovery::recover::values, support::program::etcdsnap_command};

const KEEP_QUORUM: &str = "only if you want to keep the data of m2 and m3";

fn doctor(dir: &Path, paths: &[&str]) -> Value {
    let mut program = etcdsnap_command();
    let ran = program.args(["doctor", "-w", "json"]).args(paths).current_dir(dir).output().unwrap();
    assert_eq!(ran.status.code(), Some(1), "{ran:?}");
    serde_json::from_slice(&ran.stdout).unwrap()
}

/// The condition and the command of each step in `list`. The condition is empty if there is none.
fn steps(list: &Value) -> Vec<(&str, &str)> {
    let all = list.as_array().unwrap().iter();
    all.map(|step| (step["onlyIf"].as_str().unwrap_or_default(), step["command"].as_str().unwrap()))
        .collect()
}

/// Checks that the steps save m1, rejoin it under one condition, and end with the check of each
/// cluster. Returns that condition.
fn condition_of_rejoin<'f>(found: &'f Value, old_id: &str) -> &'f str {
    let remove = format!("member remove {old_id}");
    let expected = [
        "etcdsnap save --data-dir m1 ",
        "systemctl start etcd",
        "systemctl start etcd",
        remove.as_str(),
        "mv m1 m1.damaged",
        "member add m1 --learner --peer-urls=http://127.0.0.1:12883",
        "etcd --name m1 --data-dir m1 ",
        "member promote",
        "etcdsnap doctor m1",
        "etcdsnap doctor m2 m3",
    ];
    let manual = steps(&found["next"]);
    assert_eq!(manual.len(), expected.len(), "{found:#}");
    for ((_, command), part) in manual.iter().zip(expected) {
        assert!(command.contains(part), "{part}: {found:#}");
    }

    let condition = manual[1].0;
    assert_eq!(manual[0].0, "", "{found:#}");
    assert!(manual[1..8].iter().all(|(only_if, _)| *only_if == condition), "{found:#}");
    assert!(manual[8..].iter().all(|(only_if, _)| only_if.contains("other data")), "{found:#}");

    let short = steps(&found["nextShort"]);
    let rejoin = (condition, "etcdsnap node rejoin --endpoints http://127.0.0.1:12884");
    assert_eq!((short[0], short[2]), (manual[0], rejoin), "{found:#}");
    condition
}

#[test]
fn a_member_that_bootstrapped_its_own_cluster_is_saved_and_rejoins() {
    let dir = case("split-member");
    let found = doctor(dir.path(), &["m1", "m2", "m3"]);

    let summary = "the member m1 has split off from m2 and m3 as a cluster of its own";
    assert_eq!(found["summary"], summary);
    assert_eq!(condition_of_rejoin(&found, "683123661ab2a445"), "");
    assert!(!found["next"].to_string().contains("No data"), "{found:#}");

    let save = Vec::from_iter(steps(&found["next"])[0].1.split(' ').skip(1));
    let saved = etcdsnap_command().args(&save).current_dir(dir.path()).output().unwrap();
    assert!(saved.status.success(), "{saved:?}");
    assert_eq!(values(&dir.path().join(save.last().unwrap()))["/app/only-here"], "x");
}

#[test]
fn a_restored_member_rejoins_only_if_the_restore_is_not_wanted() {
    let dir = case("split-member-restored");
    let found = doctor(dir.path(), &["m1", "m2", "m3"]);

    assert!(found["summary"].as_str().unwrap().contains("m1 has split off"), "{found:#}");
    assert!(condition_of_rejoin(&found, "683123661ab2a445").starts_with(KEEP_QUORUM));
}

#[test]
fn the_only_old_member_is_not_given_up_for_a_wiped_majority() {
    let dir = case("split-member-wiped-majority");
    let found = doctor(dir.path(), &["m1", "m2", "m3"]);

    assert_eq!(found["summary"], "the member m1 is in a different cluster than m2 and m3");
    assert!(condition_of_rejoin(&found, "c7af14624c1f0f36").starts_with(KEEP_QUORUM));
}

#[test]
fn without_a_quorum_among_the_inputs_no_member_rejoins() {
    let dir = case("split-member");
    let found = doctor(dir.path(), &["m1", "m2"]);

    assert_eq!(steps(&found["next"]), [("", "etcdsnap doctor m1"), ("", "etcdsnap doctor m2")]);
}
