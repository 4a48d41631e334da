//! Queries for a few records of a member whose log can replace its db. Guards against answers from a damaged db
//! although the log has the right one, and against reading everything unnecessarily.

use std::{
    fs,
    path::{Path, PathBuf},
};

use etcdsnap_engine::{
    member::{self, DbState},
    progress::Silent,
    snapshot::Depth,
    source::Access,
};
use serde_json::Value;

use crate::inspect::facts::{etcdsnap, json, text, unpack};

/// Returns a key, and the beginning of its record in the db: field 1 with the key.
fn some_record(data: &Path) -> (String, Vec<u8>) {
    let keys = json(&["keys", text(data), "-w", "json"]);
    let count = keys["kvs"].as_array().unwrap().len();
    let listed = etcdsnap(&["keys", text(data)]);
    let listed = String::from_utf8(listed.stdout).unwrap();
    let key = listed.lines().nth(count / 2).unwrap().to_owned();
    let mut record = vec![0x0a, u8::try_from(key.len()).unwrap()];
    record.extend(key.as_bytes());
    (key, record)
}

/// Changes one byte of every record that begins with `record`.
fn spoil(db: &Path, record: &[u8], at: usize) {
    let mut bytes = fs::read(db).unwrap();
    let places: Vec<usize> = (0..bytes.len() - record.len())
        .filter(|start| bytes[*start..].starts_with(record))
        .collect();
    assert!(!places.is_empty());
    places.iter().for_each(|start| bytes[start + at] ^= 1);
    fs::write(db, bytes).unwrap();
}

fn db_of(data: &Path) -> PathBuf {
    data.join("member/snap/db")
}

/// The answers without the field that says where they come from.
fn answers(data: &Path, key: &str) -> [Value; 4] {
    let data = text(data);
    [vec!["get", data, key], vec!["hashkv", data], vec!["members", data], vec!["keys", data]].map(
        |args| {
            let mut answer = json(&[args, vec!["-w", "json"]].concat());
            answer.as_object_mut().unwrap().remove("rebuilt");
            answer
        },
    )
}

fn total(data: &Path) -> Value {
    json(&["info", text(data), "-w", "json"])["totalKey"].clone()
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn a_record_that_cannot_be_decoded_is_read_from_the_log() {
    let dir = unpack("clean-36");
    let data = dir.path().join("data");
    let (key, record) = some_record(&data);
    let (before, keys) = (answers(&data, &key), total(&data));
    // The first byte is the tag of the key.
    spoil(&db_of(&data), &record, 0);
    assert_eq!(etcdsnap(&["get", text(&db_of(&data)), &key, "--no-wal"]).status.code(), Some(1));
    assert!(answers(&data, &key) == before);
    assert_eq!(total(&data), keys);
    // The message must appear once, although the query runs twice.
    let output = etcdsnap(&["get", text(&data), &key]);
    let said = String::from_utf8(output.stderr).unwrap();
    assert_eq!(said.matches("rebuilt: ").count(), 1, "{said}");
}

#[test]
#[ignore = "slow: runs in the gate"]
fn an_absent_key_is_searched_in_the_log() {
    let dir = unpack("clean-36");
    let data = dir.path().join("data");
    let (key, record) = some_record(&data);
    let before = answers(&data, &key);
    // The last letter of the key. One history then begins with its second version, and another key appears that never
    // existed.
    spoil(&db_of(&data), &record, record.len() - 1);
    assert!(answers(&data, &key) == before);
}

#[test]
#[ignore = "slow: runs in the gate"]
fn only_queries_that_need_it_verify_all_records() {
    let dir = unpack("clean-36");
    let data = dir.path().join("data");
    let (_, record) = some_record(&data);
    let state = |depth: Depth| {
        let mut options = member::Options::new(Access::Read);
        options.depth = depth;
        let opened = member::open(&data, &options, &Silent).unwrap();
        (opened.db_state().unwrap(), opened.is_replaceable(), opened.known_pages().is_some())
    };
    assert_eq!(state(Depth::All), (DbState::Sound, true, true));
    spoil(&db_of(&data), &record, 0);
    assert_eq!(state(Depth::Small), (DbState::Sound, true, true));
    assert_eq!(state(Depth::All), (DbState::Damaged, false, true));
}
