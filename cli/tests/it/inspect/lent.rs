//! A file with a WAL that continues it. Guards against applying the WAL of another history to a complete snapshot.

use std::{fs, path::PathBuf};

use crate::{
    inspect::facts::{etcdsnap, json, text, unpack},
    support::program::{ETCDSNAP, guarded_command},
};

/// Returns a member whose db lacks entries of its log: its data dir, its log, and a snapshot of the db alone.
fn crashed(name: &str) -> (tempfile::TempDir, PathBuf, PathBuf) {
    let dir = unpack(name);
    let data = fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().path()).next().unwrap();
    let snapshot = dir.path().join("snapshot.db");
    json(&["save", "--no-wal", "--data-dir", text(&data), text(&snapshot), "-w", "json"]);
    (dir, data, snapshot)
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_log_can_be_applied_to_a_snapshot() {
    let (_dir, data, snapshot) = crashed("crashed-36");
    let wal = data.join("member/wal");
    let own = json(&["hashkv", text(&data), "-w", "json"]);
    let alone = json(&["hashkv", text(&snapshot), "-w", "json"]);
    assert_ne!(own["hash"], alone["hash"]);
    let lent = json(&["hashkv", text(&snapshot), "--wal-dir", text(&wal), "-w", "json"]);
    assert_eq!(lent, own);
    let out = data.with_extension("saved");
    json(&["save", text(&snapshot), "--wal-dir", text(&wal), text(&out), "-w", "json"]);
    let saved = json(&["hashkv", text(&out), "-w", "json"]);
    assert_eq!((&saved["hash"], &saved["hashRevision"]), (&own["hash"], &own["hashRevision"]));
    // An earlier entry of the log.
    let info = json(&["info", text(&data), "-w", "json"]);
    let last = info["walLastIndex"].as_u64().unwrap_or_else(|| panic!("{info:#}"));
    let to = (last - 1).to_string();
    let flags = ["--wal-dir", text(&wal), "--to", &to, "-w", "json"];
    let earlier = json(&[&["hashkv", text(&snapshot)][..], &flags].concat());
    assert_eq!(earlier["hash"], json(&[&["hashkv", text(&data)][..], &flags].concat())["hash"]);
}

#[test]
fn a_log_of_another_history_or_a_damaged_snapshot_is_refused() {
    let (_dir, data, snapshot) = crashed("crashed-36");
    let (_other, other, _) = crashed("crashed-35");
    let wal = other.join("member/wal");
    let refused = etcdsnap(&["hashkv", text(&snapshot), "--wal-dir", text(&wal)]);
    assert_eq!(refused.status.code(), Some(1), "{refused:?}");
    // A value in a page was changed, but not the digest.
    let mut bytes = fs::read(&snapshot).unwrap();
    let at = bytes.len() / 2;
    bytes[at] ^= 1;
    fs::write(&snapshot, bytes).unwrap();
    let wal = data.join("member/wal");
    let refused = etcdsnap(&["hashkv", text(&snapshot), "--wal-dir", text(&wal)]);
    assert_eq!(refused.status.code(), Some(1), "{refused:?}");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("SHA-256"), "{refused:?}");
}

#[test]
fn a_member_with_very_many_files_can_be_read() {
    let (_dir, data, _) = crashed("crashed-36");
    let own = json(&["hashkv", text(&data), "-w", "json"]);
    let snap = data.join("member/snap");
    for number in 1..=1500 {
        // Snapfiles without a record in the log. A server ignores them.
        fs::write(snap.join(format!("00000000000000ff-{number:016x}.snap")), b"x").unwrap();
    }
    let line = "ulimit -Sn 256; exec \"$0\" hashkv \"$1\" -w json";
    let mut shell = guarded_command("sh");
    shell.args(["-c", line, ETCDSNAP, text(&data)]);
    let output = shell.output().unwrap();
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    assert_eq!(serde_json::from_slice::<serde_json::Value>(&output.stdout).unwrap(), own);
}

/// Returns where the records of a segment begin. Source: etcd `wal/encoder.go`: the word before a record contains its
/// length, and the number of padding bytes in the top byte.
fn records(segment: &[u8]) -> Vec<usize> {
    let (mut starts, mut at) = (Vec::new(), 0);
    while let Some(word) = segment.get(at..at + 8) {
        let word = u64::from_le_bytes(word.try_into().unwrap());
        let fill = if word >> 63 == 1 { (word >> 56) & 7 } else { 0 };
        let len = word & ((1 << 56) - 1);
        if len == 0 {
            break;
        }
        starts.push(at);
        at += 8 + usize::try_from(len + fill).unwrap();
    }
    starts
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn a_log_damaged_before_the_end_of_the_db_loses_nothing() {
    for name in ["clean-34", "clean-35", "clean-36", "clean-37"] {
        let dir = unpack(name);
        let data = dir.path().join("data");
        let own = json(&["hashkv", text(&data), "-w", "json"]);
        let wal = fs::read_dir(data.join("member/wal")).unwrap();
        let segments = wal.map(|entry| entry.unwrap().path());
        let last = segments.filter(|path| path.extension().is_some_and(|end| end == "wal")).max();
        let last = last.unwrap();
        let mut bytes = fs::read(&last).unwrap();
        // The db of a stopped server has all entries. Remove the last ones from its log.
        let starts = records(&bytes);
        bytes[starts[starts.len() - 200] + 19..].fill(0);
        fs::write(&last, bytes).unwrap();
        let advice = etcdsnap(&["doctor", text(&data), "-w", "json"]);
        assert_eq!(advice.status.code(), Some(1), "{name}");
        let advice: serde_json::Value = serde_json::from_slice(&advice.stdout).unwrap();
        let save = advice["next"][0]["command"].as_str().unwrap();
        assert!(save.starts_with("etcdsnap recover "), "{name}: {save}");
        let saved = dir.path().join("recovered.db");
        // The files cannot show that the lost end of the WAL had no later write.
        let recovered = etcdsnap(&["recover", text(&data), "--output", text(&saved)]);
        assert_eq!(recovered.status.code(), Some(1), "{name}: {recovered:?}");
        let kept = json(&["hashkv", text(&saved), "-w", "json"]);
        assert_eq!(kept["hash"], own["hash"], "{name}: {save}");
        assert_eq!(kept["hashRevision"], own["hashRevision"], "{name}: {save}");
    }
}
