//! `doctor` on a cluster of which only a part runs or has data. Guards against an answer that passes
//! over a member, and against a start that forms a quorum with an empty voter.

use serde_json::Value;

use super::{
    health::as_if_running,
    recover::{said, shown},
};
use crate::{
    backup::parts::sh,
    inspect::{crashed::codes, facts::case},
};

fn steps(found: &Value) -> &[Value] {
    found["next"].as_array().unwrap()
}

/// The position of the first step that has these words in any of its fields.
fn position(found: &Value, words: &str) -> Option<usize> {
    steps(found).iter().position(|step| step.to_string().contains(words))
}

#[test]
fn a_member_that_is_down_is_named_and_has_steps() {
    let dir = case("quorum-committed-37");
    let dir = dir.path();
    let _locks = ["n1", "n2"].map(|name| as_if_running(&dir.join(name)));

    let text = shown(dir, "doctor n1 n2 n3", 0);
    let headline = "NEEDS ATTENTION: 2 members are running. etcd is not running on n3\n";
    assert!(text.starts_with(headline) && text.contains(" Start n3 on its node"), "{text}");
    assert!(text.contains("If the member does not start"), "{text}");

    let found = said(dir, "doctor n1 n2 n3", 0);
    assert_eq!(found["down"], serde_json::json!(["n3"]));
    let start = position(&found, "start n3").unwrap();
    let removal = position(&found, "member remove").unwrap();
    let condition = steps(&found)[removal]["onlyIf"].as_str().unwrap();
    assert!(start < removal && condition.contains("tocommit is out of range"), "{found:#}");
}

#[test]
fn a_member_is_not_replaced_without_a_running_quorum() {
    let dir = case("quorum-committed-37");
    let _locks = as_if_running(&dir.path().join("n1"));
    let found = said(dir.path(), "doctor n1 n2 n3", 0);
    assert_eq!(found["down"], serde_json::json!(["n2", "n3"]));
    assert!(position(&found, "start n2").is_some() && position(&found, "start n3").is_some());
    assert_eq!(position(&found, "member remove"), None);
}

#[test]
fn running_members_get_a_short_report_and_their_copies_are_not_down() {
    let dir = case("quorum-committed-37");
    let dir = dir.path();
    sh(dir, "cp -r n3 copy");
    let _locks = ["n1", "n2", "n3"].map(|name| as_if_running(&dir.join(name)));

    let text = shown(dir, "doctor n1 n2 n3", 0);
    assert!(text.starts_with("HEALTHY: 3 members are running\n"), "{text}");
    assert!(text.lines().count() <= 10, "{text}");
    assert_eq!(said(dir, "doctor n1 n2 n3 copy", 0)["down"], Value::Null);
}

#[test]
fn a_warning_about_several_members_is_printed_once() {
    let dir = case("started-empty");
    let _locks = ["n1", "n3"].map(|name| as_if_running(&dir.path().join(name)));
    let text = shown(dir.path(), "doctor n1 n2 n3", 1);
    assert_eq!(text.matches("[running]").count(), 1, "{text}");
    assert!(text.contains("\nwarning: n1, n3: a server is running"), "{text}");
}

#[test]
fn a_voter_with_only_its_bootstrap_entries_rejoins() {
    let dir = case("started-empty");
    let text = shown(dir.path(), "doctor n2", 1);
    assert!(text.starts_with("EMPTY: ") && !text.contains("HEALTHY"), "{text}");

    let found = said(dir.path(), "doctor n2", 1);
    assert!(codes(&found).contains(&"only-bootstrapped"), "{found}");
    assert_eq!(found["quorum"]["intact"], 0);
    assert!(position(&found, "member remove").is_some(), "{found:#}");
    assert!(position(&found, "doctor n2 OTHER").is_some(), "{found:#}");
    assert_eq!(position(&found, "systemctl start"), None);
}

#[test]
fn a_running_empty_voter_is_stopped_before_any_start() {
    let dir = case("started-empty");
    let _locks = as_if_running(&dir.path().join("n2"));

    let found = said(dir.path(), "doctor n1 n2 n3", 1);
    assert_eq!(position(&found, "stop n2"), Some(0), "{found:#}");
    assert!(position(&found, "start n1").is_some(), "{found:#}");

    // n1 lacks writes of n3, and n2 would elect it.
    let found = said(dir.path(), "doctor n1 n2", 1);
    assert_eq!((position(&found, "stop n2"), position(&found, "start n1")), (Some(0), None));
}

/// n2 was started empty and elected n1, whose later term would override the writes of n3.
#[test]
fn a_voter_is_not_started_after_a_wrong_election() {
    let dir = case("started-empty-elected");
    let found = said(dir.path(), "doctor n1 n2", 1);
    assert_eq!(position(&found, "systemctl start"), None, "{found:#}");
    assert_eq!(position(&found, "etcdsnap recover"), Some(0));
}

#[test]
fn an_intact_voter_is_started_if_the_absent_one_still_runs() {
    for name in ["changed-value-of-one-of-two", "started-empty"] {
        let dir = case(name);
        let found = said(dir.path(), "doctor n1 n2", 1);
        let order = ["the revision of n3", "start n1", "remove n2", "etcdsnap recover"];
        let order = order.map(|words| position(&found, words).unwrap());
        assert!(order[0] == 0 && order.is_sorted(), "{found:#}");
        assert_eq!(position(&found, "start n2 on its node with its existing"), None);

        let text = shown(dir.path(), "doctor n1 n2", 1);
        assert!(text.contains("node rejoin") && text.contains("etcdsnap recover n1 n2"), "{text}");
    }
}
