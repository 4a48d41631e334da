//! Files of two histories, and files that show what is lost. Guards against calling such data complete.

use std::{fs, path::Path};

use etcdsnap_engine::{
    pb::{
        kvpb::{CompactionRequest, PutRequest},
        raftpb::{Entry, HardState},
        requestpb::InternalRaftRequest,
    },
    snapfile,
    wal::{Encoder, Payload, records},
};
use prost::Message as _;

use crate::{
    inspect::crashed,
    inspect::facts::{case, etcdsnap, json, text},
    recovery::odd_dirs::{change_values, code, data_dir, doctor, next},
    recovery::recover::values,
};

/// Says that the restore used the given backup.
const VOUCHED: &str = "--restored-with-bump=0";

/// The db of one run under the complete log of another. Ids, terms and indexes are the same, the values are not.
#[test]
fn a_db_with_values_that_its_log_never_wrote_is_refused_unless_one_is_chosen() {
    let dir = case("db-gone");
    let data = data_dir(dir.path());
    let own = dir.path().join("own.db");
    assert_eq!(code(&["save", "--data-dir", text(&data), text(&own)]), Some(0));
    let bytes = fs::read(&own).unwrap();
    fs::write(data.join("member/snap/db"), &bytes[..bytes.len() - 32]).unwrap();
    assert_eq!(doctor(&data).1, "healthy");
    change_values(&data, 0);
    let (exit, verdict, codes) = doctor(&data);
    assert_eq!((exit, verdict.as_str()), (Some(1), "recoverable-with-loss"), "{codes:?}");
    assert!(codes.iter().any(|code| code == "restored-db"), "{codes:?}");
    let saved = dir.path().join("saved.db");
    assert_eq!(code(&["save", "--data-dir", text(&data), text(&saved)]), Some(1));
    let commands: String = next(&data).into_iter().map(|(_, command)| command + "\n").collect();
    assert!(commands.contains(" --no-wal ") && commands.contains(" --from-wal "), "{commands}");
}

/// The restore used a new token, so the ids show that db and log do not belong together.
#[test]
fn the_log_of_a_restored_member_is_not_left_out_if_its_db_was_replaced() {
    let dir = case("backup-over-restored-member");
    let data = dir.path().join("m1");
    let (exit, verdict, codes) = doctor(&data);
    assert_eq!((exit, verdict.as_str()), (Some(1), "recoverable-with-loss"), "{codes:?}");
    let commands: String = next(&data).into_iter().map(|(_, command)| command + "\n").collect();
    assert!(commands.contains(" --no-wal ") && commands.contains(" --from-wal "), "{commands}");
}

/// Ten updates have conditions on restored data, and ten restored keys were deleted.
#[test]
fn a_log_without_the_restored_data_does_not_pretend_to_be_complete() {
    let dir = case("restored-log-with-conditions");
    let (data, snapshot) = (dir.path().join("m1"), dir.path().join("s.db"));
    let (why, _) =
        next(&data).into_iter().find(|(_, command)| command.contains("--from-wal")).unwrap();
    assert!(why.contains("20 conditional updates and deletions"), "{why}");
    let whole = dir.path().join("whole.db");
    // Its compares would fit a later backup too, so only the user can confirm this one.
    let recover = ["recover", text(&data), text(&snapshot), "--output", text(&whole)];
    assert_eq!((code(&recover), whole.exists()), (Some(1), true));
    assert_eq!(code(&[&recover[..], &[VOUCHED]].concat()), Some(0));
    let out = dir.path().join("out.db");
    let saved = etcdsnap(&["save", "-q", "--from-wal", text(&data), text(&out)]);
    let told = String::from_utf8(saved.stderr).unwrap();
    assert!(told.contains("20 conditional updates and deletions"), "{told}");
}

/// Consistent index, ids and terms fit in all of these. Only the values show that db and log have different histories.
#[test]
fn a_db_of_another_history_is_never_healthy() {
    // A raw copy of the backup, over the db of a member that was restored from it. Its server then wrote the first
    // entries again.
    // A restored db under the old log. Leases raised its consistent index, which creates no revisions.
    // Two lives of a member with the same ids that wrote one value in common.
    for name in ["backup-over-restored-db", "restored-db-with-leases", "one-value-in-common"] {
        let dir = case(name);
        let data = dir.path().join("member");
        let (exit, verdict, codes) = doctor(&data);
        assert_eq!((exit, verdict.as_str()), (Some(1), "recoverable-with-loss"), "{name}");
        assert!(codes.iter().any(|code| code == "restored-db"), "{name}: {codes:?}");
        let saved = dir.path().join("saved.db");
        assert_eq!(code(&["save", text(&data), text(&saved)]), Some(1), "{name}");
        let commands: String = next(&data).into_iter().map(|(_, command)| command + "\n").collect();
        assert!(commands.contains(" --no-wal ") && commands.contains(" --from-wal "), "{commands}");
    }
}

/// The disk lost the last write to a page of the db.
#[test]
fn revisions_that_only_the_log_has_are_reported() {
    let dir = case("lost-page");
    let data = dir.path().join("member");
    let (exit, verdict, codes) = doctor(&data);
    assert_eq!((exit, verdict.as_str()), (Some(1), "recoverable"), "{codes:?}");
    assert!(codes.iter().any(|code| code == "revisions-lost"), "{codes:?}");
    assert_eq!(code(&["verify", text(&data), "--against-wal"]), Some(1));
    assert_eq!(code(&["verify", text(&data)]), Some(1));
    let recovered =
        json(&["recover", text(&data), "--output", text(&dir.path().join("s.db")), "-w", "json"]);
    assert_eq!(
        recovered["revision"],
        json(&["status", text(&data), "--from-wal", "-w", "json"])["revision"]
    );
}

/// The log has what follows the db. The segments before it are gone, and there is no raft snapshot.
#[test]
fn a_log_without_its_beginning_continues_the_db() {
    let dir = case("first-segment-missing");
    let (data, saved) = (dir.path().join("member"), dir.path().join("saved.db"));
    let (exit, verdict, codes) = doctor(&data);
    assert_eq!((exit, verdict.as_str()), (Some(1), "recoverable"), "{codes:?}");
    assert_eq!(code(&["save", text(&data), text(&saved)]), Some(0));
    assert_eq!(json(&["status", text(&saved), "-w", "json"])["revision"], 53);
}

/// The own db and the log have everything.
#[test]
fn an_unreadable_db_from_a_leader_does_not_hide_the_own_one() {
    let dir = case("received-db-unreadable");
    let (data, saved) = (dir.path().join("member"), dir.path().join("saved.db"));
    assert_eq!(doctor(&data).1, "recoverable");
    assert_eq!(code(&["save", text(&data), text(&saved)]), Some(0));
    assert_eq!(json(&["keys", text(&saved), "--count-only", "-w", "json"])["count"], 32);
}

/// A restore numbers its entries from 1 again, so the index in the snapshot says nothing about them.
#[test]
fn the_log_of_a_restored_member_is_applied_to_its_snapshot_from_its_first_entry() {
    let dir = case("log-of-restored-member");
    let (data, snapshot) = (dir.path().join("member"), dir.path().join("restored-from.db"));
    let (saved, wal) = (dir.path().join("saved.db"), data.join("member/wal"));
    let args = ["save", text(&snapshot), "--wal-dir", text(&wal), text(&saved)];
    assert_eq!(code(&args), Some(1));
    let recovered = json(&[
        "recover",
        VOUCHED,
        text(&data),
        text(&snapshot),
        "--output",
        text(&saved),
        "-w",
        "json",
    ]);
    assert_eq!(recovered["recovery"]["rule"], "restored-log");
    let since = dir.path().join("since.db");
    assert_eq!(code(&["save", "--from-wal", text(&data), text(&since)]), Some(0));
    let (mut right, later) = (values(&snapshot), values(&since));
    right.extend(later);
    assert_eq!(values(&saved), right);
}

/// It holds an older page of another place, so later changes may be missing.
#[test]
fn keys_on_a_misplaced_page_are_doubtful() {
    let dir = case("misplaced-page");
    let (data, saved) = (dir.path().join("member"), dir.path().join("saved.db"));
    let output =
        etcdsnap(&["salvage", text(&data), "--no-wal", "--output", text(&saved), "-w", "json"]);
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let doubtful = report["doubtful"].as_array().unwrap();
    assert!(doubtful.iter().any(|key| key["key"] == "/b/1"), "{report}");
}

/// Its log has v2 requests of 3.4 and 3.5, at which etcd 3.7.3 stops.
#[test]
fn the_log_of_an_upgraded_member_replaces_its_db() {
    let dir = case("upgraded-to-37");
    let data = dir.path().join("member");
    let (kept, made) = (dir.path().join("kept.db"), dir.path().join("made.db"));
    assert_eq!(doctor(&data).1, "healthy");
    assert_eq!(code(&["save", text(&data), text(&kept)]), Some(0));
    let output = etcdsnap(&["verify", text(&data), "--against-wal"]);
    let shown = String::from_utf8(output.stdout).unwrap();
    assert!(shown.contains("the db matches the data rebuilt from the WAL"), "{shown}");
    fs::remove_file(data.join("member/snap/db")).unwrap();
    let (exit, verdict, codes) = doctor(&data);
    assert_eq!((exit, verdict.as_str()), (Some(1), "recoverable"), "{codes:?}");
    assert_eq!(code(&["save", text(&data), text(&made)]), Some(0));
    assert_eq!(code(&["diff", text(&kept), text(&made)]), Some(0));
}

/// A member writes a snapfile only for entries in its log.
#[test]
fn a_newer_snapfile_shows_that_the_end_of_the_log_is_lost() {
    let dir = case("db-gone-snapfiles");
    let data = data_dir(dir.path());
    let snap = data.join("member/snap");
    let newest = fs::read_dir(&snap).unwrap().map(|entry| entry.unwrap().path()).max().unwrap();
    let mut content = snapfile::decode(&fs::read(&newest).unwrap()).unwrap();
    content.metadata.as_mut().unwrap().index = Some(0xff);
    // The name of a snapfile ends with the index of its last entry.
    let name = newest.file_name().unwrap().to_str().unwrap();
    let ahead = snap.join(format!("{}00000000000000ff.snap", &name[..17]));
    fs::write(&ahead, snapfile::encode(&content)).unwrap();
    let (exit, verdict, codes) = doctor(&data);
    assert_eq!((exit, verdict.as_str()), (Some(1), "recoverable-with-loss"), "{codes:?}");
    assert!(codes.iter().any(|code| code == "wal-damaged"), "{codes:?}");
    let saved = dir.path().join("saved.db");
    assert_eq!(code(&["save", "--data-dir", text(&data), text(&saved)]), Some(1));
    let recovered = etcdsnap(&["recover", text(&data), "--output", text(&saved)]);
    assert!(recovered.status.code() == Some(1) && saved.exists(), "{recovered:?}");
    // A member that receives a snapshot writes the snapfile before its log.
    fs::write(snap.join("00000000000000ff.snap.db"), b"received").unwrap();
    let (_, verdict, codes) = doctor(&data);
    assert_eq!(verdict, "recoverable", "{codes:?}");
    assert!(!codes.iter().any(|code| code == "mixed-histories"), "{codes:?}");
}

/// After a restore, the snapshot has everything from before, and the log has everything since.
#[test]
fn writes_since_a_restore_are_recovered_with_the_snapshot() {
    let dir = case("db-gone");
    let data = data_dir(dir.path());
    let snapshot = dir.path().join("snapshot.db");
    assert_eq!(code(&["save", "--data-dir", text(&data), text(&snapshot)]), Some(0));
    let restored = dir.path().join("restored");
    assert_eq!(code(&["restore", text(&snapshot), "--data-dir", text(&restored)]), Some(0));
    append_put(&restored.join("member/wal"), b"since");
    for db in [None, Some(&b""[..])] {
        let path = restored.join("member/snap/db");
        match db {
            Some(bytes) => fs::write(&path, bytes).unwrap(),
            None => fs::remove_file(&path).unwrap(),
        }
        let out = dir.path().join("out.db");
        assert_eq!(
            code(&["recover", VOUCHED, text(&restored), text(&snapshot), "--output", text(&out)]),
            Some(0)
        );
        let mut right = values(&snapshot);
        right.insert("since".into(), "value".into());
        assert_eq!(values(&out), right);
    }
}

/// Appends an entry that puts `key` to the first segment in `wal`.
pub fn append_put(wal: &Path, key: &[u8]) {
    let put = PutRequest { key: key.to_vec(), value: b"value".to_vec(), ..Default::default() };
    append(wal, &[InternalRaftRequest { put: Some(put), ..Default::default() }]);
}

/// Appends an entry for each of `requests` to the first segment in `wal`.
pub fn append(wal: &Path, requests: &[InternalRaftRequest]) {
    let files = fs::read_dir(wal).unwrap().map(|file| file.unwrap().path());
    let path = files.filter(|path| path.extension().unwrap() == "wal").min().unwrap();
    let segment = fs::read(&path).unwrap();
    let mut encoder = Encoder::new(0);
    let mut last = Entry::default();
    for record in records(&segment) {
        match record.unwrap().payload().unwrap() {
            Payload::Metadata(owner) => encoder.metadata(&owner),
            Payload::Entry(entry) => {
                encoder.entry(&entry);
                last = entry;
            }
            Payload::State(state) => encoder.state(&state),
            Payload::Snapshot(snapshot) => encoder.snapshot(&snapshot),
            Payload::Crc => {}
        }
    }
    for (index, request) in (last.index() + 1..).zip(requests) {
        let (term, index) = (last.term, Some(index));
        encoder.entry(&Entry { r#type: Some(0), term, index, data: Some(request.encode_to_vec()) });
        encoder.state(&HardState { term, vote: None, commit: index });
    }
    fs::write(&path, encoder.finish().0).unwrap();
    // A segment without its preallocated space would count as cut off.
    fs::File::options().write(true).open(&path).unwrap().set_len(64_000_000).unwrap();
}

/// The old members have compacted the two revisions at which the restored cluster wrote a key.
#[test]
fn compaction_does_not_hide_the_writes_of_a_restored_member() {
    let dir = case("restored-and-compacted");
    let [restored, n2, n3] = ["restored", "n2", "n3"].map(|name| dir.path().join(name));

    let (_, answer) = crashed::doctor(&[&restored, &n2, &n3]);

    assert_eq!(answer["verdict"], "recoverable-with-loss", "{answer}");
    assert!(answer["recoverFrom"].is_null(), "{answer}");
}

#[test]
fn compaction_does_not_hide_the_writes_in_a_snapshot_of_a_restored_cluster() {
    let dir = case("restored-and-compacted");
    let [restored, n2, n3] = ["restored", "n2", "n3"].map(|name| dir.path().join(name));
    let [restored_snapshot, n3_snapshot] = [&restored, &n3].map(|member| {
        let snapshot = member.with_extension("db");
        assert_eq!(code(&["save", "--data-dir", text(member), text(&snapshot)]), Some(0));
        snapshot
    });

    for old_cluster in [&[n2.as_path(), &n3][..], &[&n3], &[&n3_snapshot]] {
        let (_, answer) = crashed::doctor(&[&[restored_snapshot.as_path()], old_cluster].concat());

        let report = &answer["recovery"]["ledger"][0];
        assert_eq!(report["path"], text(&restored_snapshot), "{old_cluster:?}: {answer}");
        assert_eq!(report["status"], "unknown", "{old_cluster:?}: {report}");
    }
}

/// The restored member's raft index then suggests that its cluster began at an earlier revision.
#[test]
fn entries_without_a_revision_do_not_hide_the_writes_of_a_restored_member() {
    let dir = case("restored-and-compacted");
    let [restored, n3, n3_snapshot] = ["restored", "n3", "n3.db"].map(|name| dir.path().join(name));
    assert_eq!(code(&["save", "--data-dir", text(&n3), text(&n3_snapshot)]), Some(0));
    let compactions = Vec::from_iter((30..50).map(|revision| InternalRaftRequest {
        compaction: Some(CompactionRequest { revision, ..Default::default() }),
        ..Default::default()
    }));
    append(&restored.join("member/wal"), &compactions);

    let (_, answer) = crashed::doctor(&[&restored, &n3_snapshot]);

    let report = &answer["recovery"]["ledger"][0];
    assert_eq!(report["path"], text(&restored), "{answer}");
    assert_eq!(report["status"], "unknown", "{report}");
}
