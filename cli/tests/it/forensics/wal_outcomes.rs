//! What came of the requests in a WAL. Guards against a failed request that looks like a change, and against answers that need
//! a db although the WAL has them.

use std::{
    fs,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use serde_json::{Value, json};

use crate::inspect::facts::{case, etcdsnap, text};

/// Standard output, standard error and the exit code.
fn run(args: &[&str]) -> (String, String, Option<i32>) {
    let output = etcdsnap(args);
    let [stdout, stderr] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
    (stdout, stderr, output.status.code())
}

fn records(path: &Path, flags: &[&str]) -> Vec<Value> {
    let (stdout, ..) = run(&[&["wal", text(path), "-w", "json"], flags].concat());
    stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn results(path: &Path, flags: &[&str]) -> Vec<Value> {
    let result = |it: &Value| json!([it["index"], it["outcome"], it["branch"], it["revision"]]);
    records(path, flags).iter().map(result).collect()
}

fn only_segment(data: &Path) -> PathBuf {
    fs::read_dir(data.join("member/wal")).unwrap().next().unwrap().unwrap().path()
}

/// Two transactions try to take one lock. Then two users delete `/app/`, of whom the first may only read.
#[test]
fn equal_requests_are_told_apart_by_their_outcome() {
    let dir = case("wal-hides-outcome");
    let (data, types) = (dir.path().join("data"), ["--type", "txn,delete-range"]);
    let expected = [
        json!([5, "applied", "success", 2]),
        json!([6, "comparison-failed", "failure", null]),
        json!([26, "refused", null, null]),
        json!([27, "applied", null, 8]),
    ];
    assert_eq!(results(&data, &types), expected);
    assert_eq!(results(&only_segment(&data), &types), expected);

    let (stdout, _, code) = run(&[&["wal", text(&data)], &types[..]].concat());
    assert_eq!(code, Some(0));
    let words = Vec::from_iter(stdout.split_whitespace()).join(" ");
    for line in [
        "entry 5 2 applied txn (success) put /lock revision 2 ",
        "entry 6 2 comparison failed txn (failure) /lock ",
        "entry 26 2 refused delete-range /app/ up to /app0 user user1 ",
        "entry 27 2 applied delete-range /app/ up to /app0 user user2 revision 8 ",
    ] {
        assert!(words.contains(line), "{line}\n{stdout}");
    }
    for format in ["simple", "fields"] {
        let (stdout, ..) = run(&["wal", text(&data), "-w", format]);
        assert!(stdout.contains(r#""value":"mine""#) && !stdout.contains("Base64"), "{stdout}");
    }
}

#[test]
fn tail_lists_the_last_selected_records() {
    let dir = case("wal-hides-outcome");
    let data = dir.path().join("data");
    for filter in [&[][..], &["--type", "put"], &["--to", "6"]] {
        let all = records(&data, filter);
        for count in [0, 3, 1000] {
            let tail = records(&data, &[filter, &["--tail", &count.to_string()]].concat());
            assert_eq!(tail, all[all.len().saturating_sub(count)..], "{filter:?} {count}");
        }
    }
}

/// The last entries become zeros, which looks like a normal end. The db has applied some of them.
#[test]
fn a_wal_that_ends_before_its_db_is_damage() {
    let dir = case("wal-hides-outcome");
    let data = dir.path().join("data");
    let offset = records(&data, &["--from", "18", "--to", "18"])[0]["offset"].as_u64().unwrap();
    let segment = fs::File::options().write(true).open(only_segment(&data)).unwrap();
    segment.write_all_at(&[0; 8192], offset).unwrap();
    let (stdout, stderr, code) = run(&["wal", text(&data), "--type", "entry"]);
    assert_eq!((stdout.lines().count(), code), (17, Some(1)), "{stderr}");
    assert!(stderr.contains("damage: the WAL ends at entry 17, but entries up to 2"), "{stderr}");
}

/// A binding was created and deleted before the last compaction, so the db has no record of it.
#[test]
fn a_purged_wal_gets_its_outcomes_from_the_db() {
    let dir = case("wrong-client-named");
    let data = dir.path().join("data");
    let binding = ["--key-prefix", "/registry/clusterrolebindings/support"];
    assert_eq!(
        results(&data, &binding),
        [json!([520, "applied", "success", 515]), json!([527, "applied", "success", 522])]
    );
    fs::remove_file(data.join("member/snap/db")).unwrap();
    assert_eq!(
        results(&data, &binding),
        [json!([520, "unknown", null, null]), json!([527, "unknown", null, null])]
    );
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn deleted_objects_and_matches_are_found_without_a_usable_db() {
    for code in ["db-missing", "db-blank", "db-unreadable", "db-damaged"] {
        let dir = case("wrong-client-named");
        let (data, db) = (dir.path().join("data"), dir.path().join("data/member/snap/db"));
        let file = fs::File::options().write(true).open(&db).unwrap();
        match code {
            "db-missing" => fs::remove_file(&db).unwrap(),
            "db-blank" => file.set_len(0).unwrap(),
            "db-unreadable" => file.write_all_at(&[0; 2 * 4096], 0).unwrap(),
            _ => file.write_all_at(&vec![0; 100 * 4096], 2 * 4096).unwrap(),
        }
        let (stdout, stderr, exit) = run(&["kube", "deleted", text(&data), "-w", "json"]);
        assert_eq!(exit, Some(1), "{code}: {stderr}");
        let answer: Value = serde_json::from_str(&stdout).unwrap();
        assert_eq!(answer["inputFindings"][0]["code"], code);
        let [deleted] = &answer["deleted"].as_array().unwrap()[..] else { panic!("{answer}") };
        let found = json!([deleted["name"], deleted["foundIn"], deleted["raftIndex"]]);
        assert_eq!(found, json!(["support", "wal", 527]), "{code}");
        if code != "db-damaged" {
            assert_eq!(deleted["unverified"], true, "{code}");
        }

        let find = |pattern| run(&["find", text(&data), pattern, "--past"]);
        let (stdout, stderr, exit) = find("clusterrolebindings/support");
        assert_eq!(exit, Some(2), "{code}: {stderr}");
        assert!(stdout.contains("(WAL entry 520") && stderr.contains(code), "{stdout}{stderr}");
        // Exit code 1 would claim that the text was never stored.
        assert_eq!(find("no-such-text").2, Some(2), "{code}");
    }
}
