//! What an answer with `--past` or `--salvage` says about the history that it covers.

use serde_json::{Value, json};

use super::damaged_member::{overwrite, zero_page};
use crate::{
    inspect::facts::case,
    kubernetes::kube_clients::json_lines,
    recovery::recover::{run, said, shown},
};

#[test]
#[ignore = "slow: runs in the gate"]
fn the_entries_that_a_snapshot_has_replaced_are_named() {
    let dir = case("wal-gap-unreported");
    let dir = dir.path();

    let coverage = said(dir, "history data /tmp --past", 0)["coverage"].take();
    assert_eq!(coverage[0]["entries"], json!({"first": 1, "last": 326}));
    let gap = &coverage[0]["gaps"][1];
    assert_eq!(
        json!([gap["cause"], gap["firstEntry"], gap["lastEntry"]]),
        json!(["leader-snapshot", 80, 273])
    );
    // A watcher saw the key's put and its deletion at these revisions.
    assert!(
        gap["firstRevision"].as_i64() <= Some(120) && gap["lastRevision"].as_i64() >= Some(208)
    );

    for line in ["log data", "log data /tmp", "get data /a/1 --rev 280", "find data /a/"] {
        let answer = json_lines(dir, &format!("{line} --past -w json"));
        assert_eq!(answer.last().unwrap()["coverage"], coverage, "{line}");
        let text = shown(dir, &format!("{line} --past --quiet"), 0);
        assert!(
            text.contains("WAL entries 80 to 273") && text.contains("Another member"),
            "{text}"
        );
    }
    assert!(
        shown(dir, "history data /tmp --past", 0).contains("of this key in the covered history")
    );
    for command in ["verify data", "info data"] {
        assert!(shown(dir, command, 0).contains("except 80 to 273"), "{command}");
    }
}

#[test]
fn a_complete_wal_has_no_gap_and_a_log_gets_no_further_line() {
    let dir = case("expiry-blamed-on-root");

    let lines = json_lines(dir.path(), "log data --past -w json");
    assert_eq!(lines.len(), 5);
    assert_eq!(lines[4]["coverage"][0]["gaps"], json!([]));
    assert_eq!(lines[4]["coverage"][0]["revisions"], json!({"first": 1, "last": 6}));
    assert!(json_lines(dir.path(), "log data /other --past -w json").is_empty());
}

#[test]
fn a_zeroed_block_in_the_wal_is_a_gap() {
    let dir = case("wrong-client-named");
    let dir = dir.path();
    let intact = json_lines(dir, "log data --past -w json");
    let entry = json_lines(dir, "wal data --type entry --from 540 --to 540 -w json").remove(0);
    overwrite(
        &dir.join("data/member/wal").join(entry["segment"].as_str().unwrap()),
        entry["offset"].as_u64().unwrap().next_multiple_of(4096),
        &[0; 4096],
    );

    let output = String::from_utf8(run(dir, "log data --past -w json").stdout).unwrap();
    let last: Value = serde_json::from_str(output.lines().last().unwrap()).unwrap();
    let gaps = last["coverage"][0]["gaps"].as_array().unwrap();
    let gap = gaps.iter().find(|gap| gap["cause"] == "lost-entries").unwrap();
    let named = gap["firstEntry"].as_u64().unwrap()..=gap["lastEntry"].as_u64().unwrap();

    let from_wal = intact.iter().filter(|change| change["source"] == "wal");
    let mut lost = Vec::from_iter(from_wal.map(|change| change["raftIndex"].as_u64().unwrap()));
    lost.retain(|index| !output.contains(&format!("\"raftIndex\":{index},")));
    assert!(!lost.is_empty() && lost.iter().all(|index| named.contains(index)), "{lost:?} {gap}");
}

#[test]
fn without_a_db_no_command_presents_an_empty_store() {
    let (intact, dir) = (case("wrong-client-named"), case("updates-hidden-without-db"));
    let other = intact.path().join("data").display().to_string();

    for line in
        ["top data".to_owned(), format!("diff {other} data"), format!("kube diff data {other}")]
    {
        let output = run(dir.path(), &format!("{line} --salvage"));
        assert_eq!((output.status.code(), output.stdout.len()), (Some(1), 0), "{line}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("revision are unknown"));
    }
}

#[test]
fn a_change_that_is_only_likely_is_omitted() {
    let dir = case("wrong-client-named");
    // This page has version 3 of a key whose creation is older than the WAL.
    zero_page(dir.path(), 2);

    let text = shown(dir.path(), "log data --salvage", 1);
    assert!(!text.contains("520/0") && text.contains("1 inferred change is omitted"), "{text}");
}

#[test]
fn damage_in_the_first_entry_is_named_without_a_db() {
    let dir = case("updates-hidden-without-db");
    let segment = dir.path().join("data/member/wal/0000000000000001-0000000000000125.wal");
    let line = "log data --past --salvage";

    overwrite(&segment, 32 << 10, &[0; 4096]);
    assert!(shown(dir.path(), line, 1).contains("changes in WAL entry 293 may be missing"));
    assert!(shown(dir.path(), "verify data", 1).contains("before entries 294 to 602"));

    overwrite(&segment, 32 << 10, &vec![0; 2 << 20]);
    assert_eq!(said(dir.path(), line, 1)["coverage"][0]["gaps"][1]["firstEntry"], 293);
}

#[test]
fn the_notices_of_a_salvaged_history_are_short_and_name_every_loss() {
    let dir = case("wrong-client-named");
    zero_page(dir.path(), 40);
    let line = "history data /registry/configmaps/shop/payments --past --salvage";

    let text = shown(dir.path(), line, 1);
    for loss in [
        "page 40 of the db cannot be read",
        "keys written before the last compaction may be missing",
        "anything absent from this output may still have existed",
        "revisions 515 to 596. Changes before 2026-12-31T09:07:47Z may be missing",
    ] {
        assert!(text.contains(loss), "{loss}: {text}");
    }
    let mut warnings = text.lines().filter(|line| line.starts_with("warning: "));
    assert!(warnings.all(|line| line.len() <= 80), "{text}");

    let verbose = shown(dir.path(), &format!("{line} --verbose"), 1);
    assert!(verbose.contains("The first entry was written between "), "{verbose}");
}
