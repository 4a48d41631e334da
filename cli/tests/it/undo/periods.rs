//! `--since` and `--until`. Guards against a change that is missing from a period, and against reading more than the question needs.

use std::path::Path;

use serde_json::Value;

use crate::{
    backup::parts::told,
    inspect::facts::case,
    recovery::recover::{run, said, shown},
};

fn lines(dir: &Path, line: &str) -> Vec<Value> {
    let output = run(dir, &format!("{line} -w json"));
    assert_eq!(output.status.code(), Some(0), "{line}: {output:?}");
    serde_json::Deserializer::from_slice(&output.stdout).into_iter().map(Result::unwrap).collect()
}

fn numbers(list: &Value, name: &str) -> Vec<i64> {
    list.as_array().unwrap().iter().map(|one| one[name].as_i64().unwrap()).collect()
}

#[test]
#[ignore = "slow: runs in the gate"]
fn every_list_of_changes_keeps_to_its_period() {
    let dir = case("namespace-older-deletions");
    let (dir, keys) = (dir.path(), "--encryption-config enc.json");
    // The ConfigMap was created at 04:23:23, changed at 04:24:35, and deleted at 04:24:43.
    let (since, until) = ("--since 2026-12-28T04:24:00Z", "--until 2026-12-28T04:24:40Z");
    let (key, both) = ("/registry/configmaps/team/cfg", format!("{since} {until}"));
    for (period, right) in [(since, &[613, 623][..]), (until, &[566, 613]), (&both, &[613])] {
        let history = said(dir, &format!("history a {key} {period}"), 0);
        assert_eq!(numbers(&history["changes"], "revision"), right);
        assert_eq!(history["inputFindings"], Value::Null);
        assert_eq!(
            numbers(&lines(dir, &format!("log a {key} {period}")).into(), "revision"),
            right
        );
        let versions = said(dir, &format!("kube history a cm/cfg -n team {period}"), 0);
        assert_eq!(numbers(&versions["versions"], "revision"), right);
        let events = lines(dir, &format!("kube audit a {keys} {period}"));
        let events = events
            .iter()
            .map(|it| &it["objectRef"])
            .filter(|it| it["namespace"] == "team" && it["name"] == "cfg");
        assert_eq!(
            Vec::from_iter(
                events.map(|it| it["resourceVersion"].as_str().unwrap().parse::<i64>().unwrap())
            ),
            right
        );
    }
    let first = said(dir, &format!("kube history a cm/cfg -n team {since}"), 0);
    assert_eq!(first["versions"][0]["fields"][0]["before"], "1", "{first}");
    let deleted = |period| {
        numbers(
            &said(dir, &format!("kube deleted a -n team {keys} {period}"), 0)["deleted"],
            "deletedRevision",
        )
    };
    assert_eq!((deleted(since), deleted(until)), (vec![627, 625, 623, 624, 622], vec![568]));
    assert!(
        shown(dir, &format!("history a {key} --since 2026-12-28T04:24:40Z"), 0)
            .contains("undo: etcdsnap kube deleted a configmaps cfg -n team --clean")
    );
    assert!(shown(dir, &format!("log a --since 2026-12-29T00:00:00Z {until}"), 2).contains("swap"));

    // A snapshot has only the times that its objects show.
    shown(dir, "save a snapshot.db", 0);
    let history = said(dir, &format!("history snapshot.db {key} {since}"), 0);
    assert_eq!(numbers(&history["changes"], "revision"), [613, 623]);
}

#[test]
fn a_period_that_the_input_does_not_cover_is_named_in_json() {
    let dir = case("namespace-older-deletions");
    let dir = dir.path();
    for command in [
        "history a /registry/namespaces/team",
        "log a /registry/namespaces/",
        "kube history a cm -n team",
        "kube deleted a cm",
    ] {
        let early = &lines(dir, &format!("{command} --since 2026-12-27T00:00:00Z"))[0];
        assert!(told(early, "moment-not-reached").contains("may be missing"), "{early}");
        let late = shown(dir, &format!("{command} --until 2026-12-29T00:00:00Z -w json"), 1);
        assert!(late.contains(r#""code":"archive-gap""#) && late.contains("ends at"), "{late}");
    }
    let after = said(dir, "kube deleted a --since 2026-12-29T00:00:00Z", 0);
    assert!(
        after["objects"] == 0 && told(&after, "moment-not-reached").contains("ends at"),
        "{after}"
    );

    let dir = case("put-back-learner");
    let timeless = &lines(dir.path(), "log backup.db --since 2026-12-29T00:00:00Z")[0];
    assert!(
        told(timeless, "moment-uncertain").contains("may include changes made before"),
        "{timeless}"
    );
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_chosen_objects_of_an_archive_are_those_of_its_snapshot() {
    let dir = case("namespace-older-deletions");
    let dir = dir.path();
    shown(dir, "save a snapshot.db", 0);
    for (command, list, chosen) in [
        ("deleted", "deleted", "-n team"),
        ("deleted", "deleted", "cm,ns -n team"),
        ("history", "versions", "-n team"),
        ("history", "versions", "ns/team"),
        ("history", "versions", "secret later -A"),
    ] {
        let [joined, whole] = ["a", "snapshot.db"].map(|input| {
            let answer = said(dir, &format!("kube {command} {input} {chosen} --since 2026-12-28T04:24:00Z --encryption-config enc.json"), 0);
            numbers(&answer[list], "revision")
        });
        assert!(!whole.is_empty() && joined == whole, "{chosen}: {joined:?}, {whole:?}");
    }
    // Its definition was deleted with it.
    let custom = said(dir, "kube deleted a ledger/books -n shop --until 2026-12-28T04:23:18Z", 0);
    assert_eq!(custom["objects"], 1);
}

#[test]
fn a_step_of_the_clock_hides_no_change() {
    // The revisions from 22 on were written at 04:13:27, while the archiver's clock was nine hours behind.
    let dir = case("archive-clock-behind");
    let changes = lines(dir.path(), "log a --since 2026-12-28T04:13:24Z");
    assert_eq!(numbers(&changes.clone().into(), "revision"), Vec::from_iter(22..=41));
    assert!(changes[0]["inputFindings"].is_array(), "{}", changes[0]);

    // Here it was 30 days ahead for a while, and the client had written some 455 keys by this time.
    let dir = case("archive-clock-ahead");
    let first = &lines(dir.path(), "log a --since 2026-12-28T04:13:45.303Z")[0];
    assert!((400..=460).contains(&first["revision"].as_i64().unwrap()), "{first}");
}
