//! The ids that a release gave to new clusters. A later release reads from such an id which data the cluster began with.

use etcdsnap_engine::{ids::ClusterId, internal::node::Mark, time::Time};
use serde_json::Value;

use super::{
    desk::{Desk, untar},
    files::{Stored, assert_holds},
    record::{Program, sample, with_marked_backups, with_marks},
};
use crate::support::sweep::sampled;

#[test]
fn recover_derives_the_tokens_of_each_release() {
    let desk = Desk::new();
    for release in sample(with_marks()) {
        for line in release.lines("tokens.txt") {
            let (token, words) = line.split_once(": ").unwrap();
            words.split(' ').for_each(|word| desk.provide(word));
            let mut command = Program::today().command(desk.path());
            command.args(words.split(' ')).args(["--data-dir", "out", "--dry-run", "-w", "json"]);
            let printed = String::from_utf8(command.output().unwrap().stdout).unwrap();
            let flag = format!(r#""--initial-cluster-token","{token}""#);
            assert!(printed.contains(&flag), "{}: {line}: {printed}", release.0);
        }
    }
}

#[test]
fn restore_and_salvage_derive_the_ids_of_each_release() {
    for release in sample(with_marked_backups()) {
        let stored = Stored::of(release);
        for line in sampled(2, release.lines("cluster-ids.txt")) {
            let (recorded, words) = line.split_once(": ").unwrap();
            words.split(' ').for_each(|word| stored.0.provide(word));
            // Release 0.1.8 only bumped Kubernetes data and earlier revisions by default.
            let was_bumped =
                ["kube-", "--rev", "--bump-revision"].iter().any(|it| words.contains(it));
            let bump = if was_bumped { "" } else { " --bump-revision 0" };
            let planned = stored.run(0, &format!("{words} --dry-run{bump}"));
            let ids = [&planned["clusterId"], &planned["restored"][0]["memberId"]];
            assert_eq!(ids.map(|id| id.as_str().unwrap()).join(" "), recorded, "{words}");
        }
    }
}

#[test]
fn recover_reads_the_revision_bump_from_a_derived_cluster_id() {
    for release in sample(with_marked_backups()) {
        let stored = Stored::of(release);
        untar(&release.path("marked.tar.zst"), "", stored.0.path());
        // The member has lost its db, and no request in its WAL names a revision.
        let recovered = stored.run(0, "recover restored early.db --output recovered.db");
        assert_eq!(recovered["recovery"]["restoredWithBump"], 4321);
        assert_holds(&stored.run(0, "keys recovered.db"), &stored.read_json("restored.json"));
    }
}

#[test]
fn the_mark_in_a_cluster_id_says_where_the_old_history_was_left() {
    for release in with_marks() {
        let runs: Vec<Value> = serde_json::from_str(&release.lines("marks.json").concat()).unwrap();
        assert_eq!(Vec::from_iter(runs.iter().map(|run| &run["command"])), ["recover", "restore"]);
        for run in runs {
            let id = |name: &str| ClusterId(run[name].as_str().unwrap().parse().unwrap());
            let number = |name: &str| run[name].as_u64().unwrap();
            let time = |name: &str| Time::from_millis(1000 * number(name));
            // The reading node has gone further in the old cluster.
            let position = (number("term") + 3, number("index") + 1000);
            match Mark::of(id("new"), Some(id("old")), position, time("ended")) {
                Some(Mark::Recovered { index, term }) if run["command"] == "recover" => {
                    assert_eq!((index, term), (number("index"), Some(number("term"))));
                }
                Some(Mark::Restored { index, time: marked }) if run["command"] == "restore" => {
                    assert_eq!(index, number("index"));
                    assert!((time("began")..=time("ended")).contains(&marked), "{marked}");
                }
                other => panic!("{run}: {other:?}"),
            }
        }
    }
}
