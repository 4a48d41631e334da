//! Unusual data dirs. Guards against ignoring a complete log, and against using a db that belongs to another history.

use std::{
    fs,
    path::{Path, PathBuf},
};

use etcdsnap_engine::pb::mvccpb::KeyValue;
use prost::Message as _;
use serde_json::Value;

use crate::{
    inspect::crashed::rewrite,
    inspect::facts::{case, etcdsnap, facts, json, text, unpack},
    recovery::histories::append_put,
    support::sweep::sampled,
};

fn hash(path: &Path, flags: &[&str]) -> (Option<i32>, Value) {
    let output = etcdsnap(&[&["hashkv", text(path), "-w", "json"], flags].concat());
    (output.status.code(), serde_json::from_slice(&output.stdout).unwrap_or_default())
}

pub fn doctor(path: &Path) -> (Option<i32>, String, Vec<String>) {
    let output = etcdsnap(&["doctor", text(path), "-w", "json"]);
    let said: Value = serde_json::from_slice(&output.stdout).unwrap();
    let member = said["members"][0].clone();
    let codes = member["findings"].as_array().unwrap().iter();
    let codes = codes.map(|one| one["code"].as_str().unwrap().to_owned()).collect();
    (output.status.code(), said["verdict"].as_str().unwrap().to_owned(), codes)
}

/// Returns the reason and the command of each step that `doctor` recommends.
pub fn next(path: &Path) -> Vec<(String, String)> {
    let output = etcdsnap(&["doctor", text(path), "-w", "json"]);
    let said: Value = serde_json::from_slice(&output.stdout).unwrap();
    let word = |step: &Value, name: &str| step[name].as_str().unwrap().to_owned();
    let steps = said["next"].as_array().unwrap().iter();
    steps.map(|step| (word(step, "why"), word(step, "command"))).collect()
}

pub fn code(args: &[&str]) -> Option<i32> {
    etcdsnap(args).status.code()
}

/// Returns the only data dir in `root`.
pub fn data_dir(root: &Path) -> PathBuf {
    fs::read_dir(root).unwrap().map(|entry| entry.unwrap().path()).next().unwrap()
}

/// The expected values come from etcd 3.6.16, after it had rebuilt the state from the log.
#[test]
fn a_complete_log_replaces_a_missing_or_blank_db() {
    for (name, hash_kv, revision) in [
        ("db-gone", 2_570_787_601_u64, 32),
        ("db-zeros", 2_570_787_601, 32),
        ("db-gone-snapfiles", 265_682_616, 41),
    ] {
        let dir = case(name);
        let data = data_dir(dir.path());
        let (exit, ours) = hash(&data, &[]);
        assert_eq!(exit, Some(0), "{name}");
        assert_eq!(
            (ours["hash"].as_u64(), ours["hashRevision"].as_i64()),
            (Some(hash_kv), Some(revision)),
            "{name}"
        );
        let (_, verdict, codes) = doctor(&data);
        assert_eq!(verdict, "recoverable", "{name}: {codes:?}");
        let ahead = codes.iter().any(|code| code == "snapshot-ahead");
        assert_eq!(ahead, name == "db-gone-snapfiles", "{name}: {codes:?}");
        let saved = dir.path().join("saved.db");
        assert_eq!(code(&["save", "--data-dir", text(&data), text(&saved)]), Some(0), "{name}");
        assert_eq!(hash(&saved, &[]).1["hash"], ours["hash"], "{name}");
        let fresh = dir.path().join("fresh");
        assert_eq!(
            code(&["restore", text(&data), "--data-dir", text(&fresh), "--bump-revision=0"]),
            Some(0),
            "{name}"
        );
        assert_eq!(hash(&fresh, &[]).1["hash"], ours["hash"], "{name}");
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_damaged_db_is_rebuilt_from_a_complete_log() {
    for name in sampled(4, ["crashed-34", "crashed-35", "crashed-36", "crashed-37"]) {
        let dir = unpack(name);
        let data = dir.path().join("data");
        let db = data.join("member/snap/db");
        let server = facts(name)["after_restart"]["hashkv"]["hash"].clone();
        let whole = fs::read(&db).unwrap();
        let damages: [(&str, Vec<u8>); 4] = [
            ("empty", Vec::new()),
            ("garbage", vec![0x5a; 8192]),
            ("metas", {
                let mut bytes = whole.clone();
                bytes[..8192].fill(0xff);
                bytes
            }),
            ("pages", {
                let mut bytes = whole.clone();
                let end = bytes.len();
                bytes[8192..end / 2].fill(0);
                bytes
            }),
        ];
        for (how, bytes) in damages {
            fs::write(&db, bytes).unwrap();
            let (exit, ours) = hash(&data, &[]);
            assert_eq!((exit, &ours["hash"]), (Some(0), &server), "{name} {how}");
            let (exit, verdict, codes) = doctor(&data);
            assert_eq!(verdict, "recoverable", "{name} {how}: {codes:?}");
            assert_eq!(exit, Some(1), "{name} {how}: {codes:?}");
        }
    }
}

#[test]
fn the_log_of_a_restored_member_does_not_replace_its_db() {
    let dir = case("db-gone");
    let data = data_dir(dir.path());
    let restored = dir.path().join("restored");
    assert_eq!(code(&["restore", text(&data), "--data-dir", text(&restored)]), Some(0));
    assert_eq!(doctor(&restored).1, "healthy");
    let snap = restored.join("member/snap");
    for entry in fs::read_dir(&snap).unwrap() {
        fs::remove_file(entry.unwrap().path()).unwrap();
    }
    let (exit, verdict, codes) = doctor(&restored);
    assert_eq!((exit, verdict.as_str()), (Some(1), "recoverable-with-loss"), "{codes:?}");
    assert!(codes.iter().any(|code| code == "restored-log"), "{codes:?}");
    let saved = dir.path().join("saved.db");
    assert_eq!(code(&["save", "--data-dir", text(&restored), text(&saved)]), Some(1));
    assert!(!saved.exists());
    assert_eq!(code(&["save", "--data-dir", text(&restored), "--from-wal", text(&saved)]), Some(0));
    let next = next(&restored);
    assert_eq!(next.len(), 1, "{next:?}");
    assert!(next[0].0.contains("specify that backup as an additional input"), "{next:?}");
    let command = format!("etcdsnap save --data-dir {} --from-wal ", text(&restored));
    assert!(next[0].1.starts_with(&command), "{next:?}");
}

#[test]
fn a_restored_db_with_the_old_log_is_refused_unless_one_is_chosen() {
    let dir = case("restored-db-under-old-log");
    let data = data_dir(dir.path());
    let (exit, verdict, codes) = doctor(&data);
    assert_eq!((exit, verdict.as_str()), (Some(1), "recoverable-with-loss"), "{codes:?}");
    assert!(codes.iter().any(|code| code == "restored-db"), "{codes:?}");
    let saved = dir.path().join("saved.db");
    assert_eq!(code(&["save", "--data-dir", text(&data), text(&saved)]), Some(1));
    assert_eq!(code(&["restore", text(&data), "--data-dir", text(&dir.path().join("x"))]), Some(1));
    assert_eq!(hash(&data, &["--no-wal"]).1["hashRevision"], 21);
    assert_eq!(hash(&data, &["--from-wal"]).0, Some(0));
    assert_eq!(code(&["save", "--data-dir", text(&data), "--no-wal", text(&saved)]), Some(0));
}

#[test]
fn old_files_in_a_restored_data_dir_are_reported() {
    let dir = case("db-gone-snapfiles");
    let data = data_dir(dir.path());
    let restored = dir.path().join("restored");
    assert_eq!(code(&["restore", text(&data), "--data-dir", text(&restored)]), Some(0));
    // This is the result of `rsync -a restored/ data/`.
    for part in ["member/snap", "member/wal"] {
        for entry in fs::read_dir(restored.join(part)).unwrap() {
            let path = entry.unwrap().path();
            fs::copy(&path, data.join(part).join(path.file_name().unwrap())).unwrap();
        }
    }
    let (exit, verdict, codes) = doctor(&data);
    assert_eq!((exit, verdict.as_str()), (Some(1), "recoverable"), "{codes:?}");
    assert!(codes.iter().any(|code| code == "mixed-histories"), "{codes:?}");
}

#[test]
fn the_data_dir_of_a_member_that_never_joined_is_empty() {
    let dir = case("failed-join-3.7.3");
    let data = data_dir(dir.path());
    let (_, verdict, codes) = doctor(&data);
    assert_eq!(verdict, "empty", "{codes:?}");
}

/// Adds a db that a leader sent, as in the data dir of a 3.6 member that was killed before it used its first snapshot.
fn receive(data: &Path) -> PathBuf {
    let sender = unpack("clean-37");
    let received = data.join("member/snap/0000000000001533.snap.db");
    fs::copy(sender.path().join("data/member/snap/db"), &received).unwrap();
    received
}

#[test]
fn a_db_that_a_leader_sent_to_an_empty_member_can_be_used() {
    let dir = case("failed-join-3.7.3");
    let data = data_dir(dir.path());
    let received = receive(&data);
    let bytes = fs::metadata(&received).unwrap().len();
    let output = etcdsnap(&["doctor", text(&data)]);
    let shown = String::from_utf8(output.stdout).unwrap();
    let flat = shown.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(flat.contains(&format!("({bytes} bytes)")), "{shown}");
    assert!(flat.contains("Do not remove it") && !flat.contains("rm -r"), "{shown}");
    let next = next(&data);
    assert!(next[0].1.starts_with(&format!("etcdsnap save {} ", text(&received))), "{next:?}");
    let out = dir.path().join("out.db");
    assert_eq!(code(&["save", text(&received), text(&out)]), Some(0));
    let revision = json(&["info", text(&out), "-w", "json"])["revision"].clone();
    assert!(flat.contains(&format!("revision {revision}, ")), "{shown}");
}

/// It has what the member's own db lacks. Servers do not start without a db, and delete the received one.
#[test]
fn a_received_db_is_not_to_be_removed_if_the_own_db_is_missing() {
    let dir = unpack("cluster3-36");
    let data = dir.path().join("n3");
    let snap = data.join("member/snap");
    let names = fs::read_dir(&snap).unwrap().map(|entry| entry.unwrap().file_name());
    let newest = names.filter_map(|name| Some(name.to_str()?.strip_suffix(".snap")?.to_owned()));
    let index = newest.max().unwrap()[17..].to_owned();
    fs::rename(snap.join("db"), snap.join(format!("{index}.snap.db"))).unwrap();
    let output = etcdsnap(&["doctor", text(&data), "--verbose"]);
    let shown = String::from_utf8(output.stdout).unwrap();
    let flat = shown.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(flat.contains("etcdsnap reads the received db, but etcd will not start"), "{shown}");
    assert!(!flat.contains("rm -r"), "{shown}");
}

/// Changes the value of every put in the db of `data`, except for the `spared` newest ones. The record key of a deletion
/// is longer.
pub fn change_values(data: &Path, spared: usize) {
    const PUT: usize = 17;
    rewrite(data, "key", |records| {
        for (_, value) in records.iter_mut().filter(|(key, _)| key.len() == PUT).rev().skip(spared)
        {
            *value.last_mut().unwrap() ^= 1;
        }
    });
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_list_of_keys_says_how_many_more_there_are() {
    let dir = case("db-gone");
    let data = data_dir(dir.path());
    let saved = dir.path().join("saved.db");
    assert_eq!(code(&["save", "--data-dir", text(&data), text(&saved)]), Some(0));
    let flat = |args: &[&str]| {
        let shown = String::from_utf8(etcdsnap(args).stdout).unwrap();
        shown.split_whitespace().collect::<Vec<_>>().join(" ")
    };
    // An older snapshot lacks most keys.
    let old = dir.path().join("old.db");
    assert_eq!(code(&["save", "--data-dir", text(&data), "--to", "5", text(&old)]), Some(0));
    let shown = flat(&["doctor", text(&data), text(&old), "--verbose"]);
    assert!(shown.contains(" more)"), "{shown}");
    // If the newest values differed too, the db would have another history.
    for number in 0..20 {
        append_put(&data.join("member/wal"), format!("more-{number}").as_bytes());
    }
    assert_eq!(code(&["save", "--data-dir", text(&data), text(&saved)]), Some(0));
    let bytes = fs::read(&saved).unwrap();
    fs::write(data.join("member/snap/db"), &bytes[..bytes.len() - 32]).unwrap();
    change_values(&data, 16);
    let shown = flat(&["doctor", text(&data)]);
    assert!(shown.contains(" records in the db differ from the WAL"), "{shown}");
    assert!(shown.contains(" more. The WAL is complete"), "{shown}");
}

/// An entry that was acknowledged, although no file proves that it was committed.
#[test]
fn uncommitted_entries_are_counted_and_can_be_excluded() {
    let dir = case("quorum-committed-37");
    let data = dir.path().join("n1");
    let key = |flags: &[&str]| {
        let output = etcdsnap(&[&["get", text(&data), "k8", "-w", "json"], flags].concat());
        assert_eq!(output.status.code(), Some(0));
        let quiet = flags.contains(&"-q");
        let warned = String::from_utf8_lossy(&output.stderr).contains("--commit known");
        let said: Value = serde_json::from_slice(&output.stdout).unwrap();
        (
            said["count"].as_i64().unwrap_or_default(),
            said["entriesUncommitted"].as_u64().unwrap(),
            warned,
            quiet,
        )
    };
    let (count, uncommitted, warned, _) = key(&["-q"]);
    assert_eq!((count, uncommitted > 0, warned), (1, true, true), "-q hides what decides");
    assert_eq!(key(&["--commit", "known"]).0, 0);
    assert_eq!(key(&["--commit", "known"]).1, 0);
    let info = json(&["info", text(&data), "-w", "json"]);
    assert!(info["revisionCommitted"].as_i64() < info["revision"].as_i64(), "{info}");
    let log = etcdsnap(&["log", text(&data), "-w", "json"]);
    let log = String::from_utf8(log.stdout).unwrap();
    let last: Value = serde_json::from_str(log.lines().last().unwrap()).unwrap();
    assert_eq!(last["uncommitted"], true, "{last}");
    assert_eq!(last["revisionCommitted"], info["revisionCommitted"]);
}

#[test]
fn the_state_at_an_earlier_entry_can_be_read() {
    let dir = case("db-gone");
    let data = data_dir(dir.path());
    let revision = |to: &str| {
        let info = json(&["info", text(&data), "-w", "json", "--to", to]);
        info["revision"].as_i64().unwrap()
    };
    assert_eq!(revision("35"), 32);
    assert!(revision("20") < 32 && revision("20") > revision("10"));
    assert_eq!(code(&["info", text(&data), "--to", "36"]), Some(2));
    // The db already contains entry 30, so the earlier state is built from the log alone.
    let whole = dir.path().join("whole");
    fs::create_dir_all(whole.join("member/snap")).unwrap();
    fs::create_dir_all(whole.join("member/wal")).unwrap();
    for entry in fs::read_dir(data.join("member/wal")).unwrap() {
        let path = entry.unwrap().path();
        fs::copy(&path, whole.join("member/wal").join(path.file_name().unwrap())).unwrap();
    }
    let saved = dir.path().join("saved.db");
    assert_eq!(code(&["save", "--data-dir", text(&data), text(&saved)]), Some(0));
    let bytes = fs::read(&saved).unwrap();
    fs::write(whole.join("member/snap/db"), &bytes[..bytes.len() - 32]).unwrap();
    let earlier = json(&["info", text(&whole), "-w", "json", "--to", "20"]);
    assert_eq!(earlier["revision"].as_i64(), Some(revision("20")));
}

#[test]
fn the_log_reveals_a_changed_value_in_the_db() {
    let dir = case("db-gone");
    let (data, mut bytes) = with_complete_log(dir.path());
    let kv = json(&["keys", text(&data), "-w", "json"])["kvs"][0].clone();
    let value = decoded(&kv["value"]);
    let at = bytes.windows(value.len()).rposition(|window| window == value).unwrap();
    bytes[at + value.len() - 1] ^= 1;
    fs::write(data.join("member/snap/db"), &bytes).unwrap();
    assert_eq!(code(&["verify", text(&data)]), Some(1));
    assert_eq!(code(&["verify", text(&data), "--no-wal"]), Some(0), "no page check sees it");
    assert_eq!(code(&["verify", text(&data), "--against-wal"]), Some(1));
    let (exit, verdict, codes) = doctor(&data);
    assert_eq!((exit, verdict.as_str()), (Some(1), "recoverable"), "{codes:?}");
    assert!(codes.iter().any(|code| code == "value-changed"), "{codes:?}");
}

/// A restore created this log, so it does not have every entry since the first.
#[test]
#[ignore = "slow: runs in the gate"]
fn a_log_without_its_beginning_reveals_a_changed_value_too() {
    let dir = case("older-copy-elected");
    let data = dir.path().join("m2");
    let db = data.join("member/snap/db");
    let mut bytes = fs::read(&db).unwrap();
    let kv = json(&["get", text(&data), "late2/2/00017", "-w", "json"])["kvs"][0].clone();
    let value = decoded(&kv["value"]);
    let at = bytes.windows(value.len()).position(|window| window == value).unwrap();
    bytes[at] ^= 1;
    let unchanged = ["verify", text(&data), "--against-wal"];
    assert_eq!(code(&unchanged), Some(0));
    fs::write(&db, &bytes).unwrap();
    assert_eq!(code(&unchanged), Some(1));
    let (exit, verdict, codes) = doctor(&data);
    assert_eq!((exit, verdict.as_str()), (Some(1), "recoverable"), "{codes:?}");
    assert!(codes.iter().any(|code| code == "write-not-in-db"), "{codes:?}");
}

/// `info` takes the count from the replay, and `keys` from the result.
#[test]
fn the_keys_are_counted_while_the_log_is_applied() {
    let dir = case("db-gone");
    let data = data_dir(dir.path());
    let last = json(&["info", text(&data), "-w", "json"])["walLastIndex"].as_u64().unwrap();
    for to in [last / 2, last].map(|to| to.to_string()) {
        let ask = |command| json(&[command, text(&data), "--to", &to, "-w", "json"]);
        assert_eq!(ask("info")["totalKey"], ask("keys")["kvs"].as_array().unwrap().len());
    }
}

/// The bytes of a key or value in JSON.
fn decoded(base64: &Value) -> Vec<u8> {
    use base64::Engine as _;
    base64::engine::general_purpose::STANDARD.decode(base64.as_str().unwrap()).unwrap()
}

/// Data dir of a member whose db and log have the same entries, and the bytes of its db.
fn with_complete_log(dir: &Path) -> (PathBuf, Vec<u8>) {
    let data = data_dir(dir);
    let saved = dir.join("saved.db");
    assert_eq!(code(&["save", "--data-dir", text(&data), text(&saved)]), Some(0));
    let mut bytes = fs::read(&saved).unwrap();
    bytes.truncate(bytes.len() - 32);
    fs::write(data.join("member/snap/db"), &bytes).unwrap();
    assert_eq!(doctor(&data).1, "healthy");
    (data, bytes)
}

#[test]
fn the_log_reveals_a_changed_key_in_the_db() {
    let dir = case("db-gone");
    let (data, mut bytes) = with_complete_log(dir.path());
    let kv = json(&["keys", text(&data), "-w", "json"])["kvs"][0].clone();
    let key = decoded(&kv["key"]);
    for at in 0..bytes.len() - key.len() {
        if bytes[at..].starts_with(&key) {
            bytes[at + key.len() - 1] ^= 0x40;
        }
    }
    fs::write(data.join("member/snap/db"), &bytes).unwrap();
    assert_eq!(code(&["verify", text(&data)]), Some(1));
    assert_eq!(code(&["verify", text(&data), "--no-wal"]), Some(0), "no page check sees it");
    let (exit, verdict, codes) = doctor(&data);
    assert_eq!((exit, verdict.as_str()), (Some(1), "recoverable"), "{codes:?}");
    assert!(codes.iter().any(|code| code == "value-changed"), "{codes:?}");
}

/// Etcd 3.5 can apply a transaction that other members refuse. The files do not show which state is right.
#[test]
fn a_db_with_a_revision_that_its_log_does_not_explain_is_not_healthy() {
    let dir = case("db-gone");
    let (data, _) = with_complete_log(dir.path());
    rewrite(&data, "key", |records| {
        let mut key = records.last_key_value().unwrap().0.clone();
        // The keys of tombstones are one byte longer.
        key.truncate(17);
        key[7] += 1;
        let revision = i64::from_be_bytes(key[..8].try_into().unwrap());
        let record = KeyValue {
            key: b"unexplained".to_vec(),
            create_revision: revision,
            mod_revision: revision,
            version: 1,
            ..KeyValue::default()
        };
        records.insert(key, record.encode_to_vec());
    });
    let (exit, verdict, codes) = doctor(&data);
    assert_eq!((exit, verdict.as_str()), (Some(1), "recoverable"), "{codes:?}");
    assert!(codes.iter().any(|code| code == "log-differs"), "{codes:?}");
    let commands: Vec<String> = next(&data).into_iter().map(|(_, command)| command).collect();
    let saves = |log: bool| {
        let saves = commands.iter().filter(|command| command.starts_with("etcdsnap save "));
        saves.filter(|command| command.contains("--from-wal") == log).count()
    };
    assert_eq!((saves(false), saves(true)), (1, 1), "{commands:?}");
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_log_reveals_a_changed_role_in_the_db() {
    let dir = unpack("authon-36");
    let data = dir.path().join("data");
    assert_eq!(doctor(&data).1, "healthy");
    let db = data.join("member/snap/db");
    let mut bytes = fs::read(&db).unwrap();
    // The role `reader` may read [/app/, /app0).
    let ends: Vec<usize> =
        bytes.windows(5).enumerate().filter(|(_, at)| *at == b"/app0").map(|(at, _)| at).collect();
    assert!(!ends.is_empty());
    for end in ends {
        bytes[end + 4] = b'z';
    }
    fs::write(&db, &bytes).unwrap();
    assert_eq!(code(&["verify", text(&data)]), Some(1));
    assert_eq!(code(&["verify", text(&data), "--no-wal"]), Some(0), "no page check detects it");
    let (exit, verdict, codes) = doctor(&data);
    assert_eq!((exit, verdict.as_str()), (Some(1), "recoverable"), "{codes:?}");
    assert!(codes.iter().any(|code| code == "value-changed"), "{codes:?}");
    let output = etcdsnap(&["verify", text(&data), "--against-wal"]);
    let shown = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.code() == Some(1) && shown.contains("reader"), "{shown}");
}

#[test]
fn after_a_restore_members_have_the_conf_state_of_the_log() {
    let dir = unpack("clean-36");
    let (data, restored) = (dir.path().join("data"), dir.path().join("restored"));
    let args = ["restore", text(&data), "--data-dir", text(&restored)];
    assert_eq!(code(&args), Some(0));
    let found = json(&["members", text(&restored), "-w", "json"]);
    assert_eq!(found["confState"]["voters"][0], found["members"][0]["id"], "{found}");
    // The db alone still has the copy of the old cluster.
    let alone = json(&["members", text(&restored), "--no-wal", "-w", "json"]);
    assert_ne!(alone["confState"]["voters"][0], found["members"][0]["id"], "{alone}");
}

#[test]
fn a_db_without_a_byte_is_called_empty() {
    let dir = unpack("crashed-36");
    let data = dir.path().join("data");
    fs::write(data.join("member/snap/db"), b"").unwrap();
    let found = String::from_utf8(etcdsnap(&["doctor", text(&data)]).stdout).unwrap();
    assert!(found.contains("the db is empty (0 bytes)") && !found.contains("all zeros"), "{found}");
}

/// Up to etcd 3.6, only the member that received the transaction refuses it. The key `r20` was acknowledged.
#[test]
fn a_refused_transaction_is_reported_until_a_server_applies_it() {
    let dir = case("refused-transaction");
    let at = |name: &str| dir.path().join(name);
    let (exit, verdict, codes) = doctor(&at("crashed"));
    assert_eq!((exit, verdict.as_str()), (Some(0), "recoverable"), "{codes:?}");
    assert!(codes.iter().any(|code| code == "refused-transaction"), "{codes:?}");
    assert!(next(&at("crashed"))[0].0.contains("refused transaction"));
    for name in ["stopped", "upgraded"] {
        let (exit, verdict, codes) = doctor(&at(name));
        assert_eq!((exit, verdict.as_str()), (Some(0), "healthy"), "{name}: {codes:?}");
        // The rules of the release before the upgrade give that db exactly.
        assert_eq!(
            codes.iter().any(|code| code == "log-differs"),
            name == "stopped",
            "{name}: {codes:?}"
        );
        assert_eq!(code(&["verify", text(&at(name)), "--against-wal"]), Some(0), "{name}");
    }
}
