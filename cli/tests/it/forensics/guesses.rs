//! A guess never appears as a fact, and an ordinary crash raises no alarm. The right values come from
//! a watcher and from the clients.

use std::{fs, io, path::Path};

use etcdsnap_engine::{
    jobs::{keys::Which, put_back},
    pb::{rpcpb::TxnResponse, txnpb::TxnRequest},
    progress::Silent,
};
use serde_json::{Value, json};

use super::damaged_member::zero_page;
use crate::{
    inspect::facts::{case, unpack},
    recovery::recover::{TOO_FEW_MEMBERS, run, said, shown},
};

fn rows(dir: &Path, line: &str) -> Vec<Value> {
    let output = run(dir, &format!("{line} -w json"));
    let lines = output.stdout.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
    lines.map(|line| serde_json::from_slice(line).unwrap()).collect()
}

fn revisions_of(rows: &[Value], key: &str) -> Vec<i64> {
    let of_key = rows.iter().filter(|row| row["key"] == key);
    of_key.filter_map(|row| row["revision"].as_i64()).collect()
}

#[test]
fn a_lost_page_gives_no_row_a_guessed_revision() {
    let dir = case("guessed-revision-as-fact");
    let dir = dir.path();
    zero_page(dir, 2);

    let past = rows(dir, "log data --past --salvage");
    assert_eq!(revisions_of(&past, "/config/db/password"), [239, 248]);
    assert_eq!(revisions_of(&past, "/locks/job/441"), [514, 515]);
    assert!(revisions_of(&rows(dir, "log data --salvage"), "/config/db/password").is_empty());

    let old = shown(dir, "get data /config/db/password --past --salvage --rev 243", 1);
    assert!(old.contains("hunter2-leak") && !old.contains("third-pw"), "{old}");

    let newest = "get data /config/db/password --salvage";
    assert_eq!(said(dir, newest, 1)["kvs"][0]["assumed"], true);
    assert!(shown(dir, newest, 1).contains("are assumed: /config/db/password"));
}

#[test]
fn writes_that_need_lost_leases_are_not_dropped_silently() {
    let dir = case("lost-leases-drop-writes");
    let dir = dir.path();
    zero_page(dir, 2);

    let past = rows(dir, "log data --past --salvage");
    assert_eq!(revisions_of(&past, "/cfg/0"), [2]);
    let text = shown(dir, "log data --past --salvage --tail 6", 1);
    assert_eq!(text.matches("put /services/n").count(), 3, "{text}");
    assert!(!text.contains("no record is missing"), "{text}");
    assert_eq!(said(dir, "get data /cfg/0 --salvage", 1)["losses"][0]["complete"], false);

    let saved = said(dir, "salvage data --output saved.db", 1);
    let missing = saved["possiblyMissing"].as_array().unwrap().iter().map(|key| &key["key"]);
    assert_eq!(
        json!(Vec::from_iter(missing)),
        json!(["/services/n0", "/services/n1", "/services/n2"])
    );
    assert!(shown(dir, "verify saved.db", 1).contains("[partial-salvage]"));
}

/// A server without keys, which accepts every transaction.
struct Empty;

impl put_back::Target for Empty {
    fn txn(&self, _: &TxnRequest) -> io::Result<TxnResponse> {
        Ok(TxnResponse { succeeded: true, ..TxnResponse::default() })
    }

    fn has_lease(&self, _: i64) -> io::Result<bool> {
        Ok(false)
    }
}

#[test]
fn a_write_that_etcd_may_have_denied_is_only_put_back_on_request() {
    let dir = case("guessed-revision-as-fact");
    let skipped = |include_unproven| {
        let mut options = put_back::Options::default();
        options.which = Which::Prefix(b"/config/flags/".into());
        (options.reading.from_wal, options.reading.to) = (true, Some(380));
        options.include_unproven = include_unproven;

        let taken = put_back::take(&dir.path().join("data"), &options, &Silent).unwrap().answer;
        let mut keys = Vec::new();
        // The skipped keys are reported before the server is asked.
        let _ = taken.put_back(&Empty, &options, &Silent, &mut |done| {
            keys.extend((done.outcome == put_back::Outcome::Uncertain).then_some(done.key.0));
        });
        keys
    };
    assert_eq!(skipped(false), [b"/config/flags/f03", b"/config/flags/f20"]);
    assert_eq!(skipped(true), [b"/config/flags/f20"]);
}

#[test]
fn a_deletion_without_a_value_gets_no_undo() {
    let dir = case("guessed-revision-as-fact");
    let text = shown(dir.path(), "get data /config/flags/f10", 0);
    assert!(text.contains("entry 381 of the WAL may have deleted /config/flags/f10"), "{text}");
    assert!(text.contains("older backup") && !text.contains("undo:"), "{text}");
    assert!(!shown(dir.path(), "get data /misspelt", 0).contains("of the WAL"));
}

#[test]
fn a_db_from_the_leader_counts_as_an_input() {
    let dir = case("received-db-called-loss");
    let dir = dir.path();
    assert_eq!(said(dir, "doctor data", 0)["recovery"]["revision"], 888);
    assert_eq!(said(dir, "recover data --output out.db", TOO_FEW_MEMBERS)["revision"], 888);

    let received = dir.join("data/member/snap/00000000000004d8.snap.db");
    let beginning = &fs::read(&received).unwrap()[..200_000];
    fs::write(received.with_file_name("tmp123456"), beginning).unwrap();
    fs::remove_file(received).unwrap();
    assert_eq!(said(dir, "doctor data", 0)["verdict"], "healthy");
}

#[test]
fn a_page_of_zeros_is_not_blamed_on_a_copy() {
    let dir = case("guessed-revision-as-fact");
    zero_page(dir.path(), 2);
    let text = shown(dir.path(), "doctor data --verbose", 1);
    assert!(text.contains("--salvage") && !text.contains("hot-copy"), "{text}");
}

#[test]
fn a_db_that_has_lost_unused_space_has_no_checksum() {
    let dir = unpack("clean-36");
    let db = fs::File::options().write(true).open(dir.path().join("data/member/snap/db")).unwrap();
    db.set_len(db.metadata().unwrap().len() + 8192 + 32).unwrap();
    shown(dir.path(), "verify data", 0);
}

#[test]
fn salvage_answers_from_the_db_of_a_member_without_a_wal() {
    let dir = case("lost-leases-drop-writes");
    fs::remove_dir_all(dir.path().join("data/member/wal")).unwrap();
    let text = shown(dir.path(), "get data /cfg/5 --salvage", 1);
    assert!(text.starts_with("/cfg/5\nxxx") && text.contains("the WAL is missing"), "{text}");
}
