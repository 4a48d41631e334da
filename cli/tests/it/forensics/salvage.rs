//! `salvage` and `carve` in scripts. Guards against ignoring the WAL of a damaged member, applying a WAL that does
//! not match, and deleted keys that control a terminal.

use std::{fs, path::Path};

use serde_json::Value;

use crate::{
    backup::parts::sh,
    inspect::facts::{case, etcdsnap, json, state, text, unpack},
    recovery::recover::shown,
    support::program::{ETCDSNAP, guarded_command},
};

fn salvage(path: &Path, output: &Path) -> (Option<i32>, Value) {
    let ran = etcdsnap(&["salvage", text(path), "--output", text(output), "-w", "json", "-q"]);
    (ran.status.code(), serde_json::from_slice(&ran.stdout).unwrap_or_default())
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_wal_is_applied_to_the_salvaged_db() {
    let dir = unpack("crashed-36");
    let data = dir.path().join("data");
    let before = state(&data);
    let saved = dir.path().join("saved.db");
    let (code, said) = salvage(&data, &saved);
    assert_eq!((code, &said["whole"]), (Some(0), &Value::Bool(true)), "{said}");
    assert!(said["wal"]["entriesReplayed"].as_u64().unwrap() > 1000, "{said}");
    let hash = |path| json(&["hashkv", text(path), "-w", "json", "-q"]);
    assert_eq!(hash(&saved), hash(&data));
    assert_eq!(state(&data), before, "the input changed");
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_wal_replaces_a_lost_newer_meta_or_a_warning_appears() {
    let dir = unpack("crashed-35");
    let data = dir.path().join("data");
    let whole = json(&["hashkv", text(&data), "-w", "json", "-q"]);
    let db = data.join("member/snap/db");
    let mut bytes = fs::read(&db).unwrap();
    bytes[..4096].fill(0);
    fs::write(&db, &bytes).unwrap();
    let saved = dir.path().join("saved.db");
    let (code, said) = salvage(&data, &saved);
    assert_eq!((code, &said["keys"]["doubtful"]), (Some(0), &0.into()), "{said}");
    assert_eq!(json(&["hashkv", text(&saved), "-w", "json", "-q"]), whole);
    // Without a log, only the data of that commit that is still in the file can be saved.
    let alone = dir.path().join("alone.db");
    let copy = dir.path().join("copy");
    fs::copy(&db, &copy).unwrap();
    let (code, said) = salvage(&copy, &alone);
    assert_eq!((code, &said["whole"]), (Some(1), &Value::Bool(false)), "{said}");
    assert!(said["records"]["found"].as_u64().unwrap() > 50, "{said}");
    assert!(said["keys"]["doubtful"].as_u64().unwrap() > 0, "{said}");
    // Remove the log, as if it were lost.
    fs::remove_dir_all(data.join("member/wal")).unwrap();
    fs::create_dir(data.join("member/wal")).unwrap();
    let without = dir.path().join("without.db");
    let (code, said) = salvage(&data, &without);
    assert_eq!(code, Some(1), "{said}");
    assert!(fs::read(&without).unwrap() == fs::read(&alone).unwrap());
}

#[test]
fn another_members_wal_does_not_replace_a_lost_meta() {
    let (dir, other) = (unpack("crashed-35"), unpack("crashed-36"));
    let data = dir.path().join("data");
    let db = data.join("member/snap/db");
    let mut bytes = fs::read(&db).unwrap();
    bytes[..4096].fill(0);
    fs::write(&db, &bytes).unwrap();
    let [alone, saved] = ["alone.db", "saved.db"].map(|name| dir.path().join(name));
    let copy = dir.path().join("copy");
    fs::copy(&db, &copy).unwrap();
    salvage(&copy, &alone);
    let wal = other.path().join("data/member/wal");
    let args = ["salvage", text(&data), "--source-wal-dir", text(&wal), "--output", text(&saved)];
    let ran = etcdsnap(&[&args[..], &["-w", "json", "-q"]].concat());
    let said: Value = serde_json::from_slice(&ran.stdout).unwrap_or_default();
    assert_eq!(
        (ran.status.code(), &said["wal"]["entriesReplayed"]),
        (Some(1), &0.into()),
        "{said}"
    );
    assert!(
        said["wal"]["notApplied"].as_str().unwrap().contains("comes from another member"),
        "{said}"
    );
    // Only the data of the lost commit that is still in the file was saved.
    assert!(fs::read(&saved).unwrap() == fs::read(&alone).unwrap());
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn a_complete_wal_replaces_a_truncated_db_but_no_other_wal_does() {
    let (dir, other) = (unpack("crashed-36"), unpack("crashed-35"));
    let (data, saved) = (dir.path().join("data"), dir.path().join("saved.db"));
    let hash = |path| json(&["hashkv", text(path), "-w", "json", "-q"]);
    let whole = hash(&data);
    let db = data.join("member/snap/db");
    fs::write(&db, &fs::read(&db).unwrap()[..100 * 4096]).unwrap();
    let (code, said) = salvage(&data, &saved);
    assert_eq!((code, &said["keys"]["doubtful"]), (Some(1), &0.into()), "{said}");
    assert_eq!(said["wal"]["replacesDb"], true);
    assert_eq!(hash(&saved), whole);
    let is_refused = |more: &[&str]| {
        let args = ["salvage", text(&data), "--output", text(&saved), "-w", "json"];
        let said = json_of(&[&args, more].concat());
        assert!(said["wal"]["replacesDb"].is_null(), "{more:?}: {said}");
        assert!(said["keys"]["doubtful"].as_u64().unwrap() > 0, "{more:?}: {said}");
    };
    is_refused(&["--no-wal"]);
    is_refused(&["--source-wal-dir", text(&other.path().join("data/member/wal"))]);
    damage_wal(&data);
    is_refused(&[]);
}

#[test]
fn a_free_root_that_points_to_one_leaf_hides_no_other_leaf() {
    let dir = unpack("crashed-36");
    let [db, saved] = ["s.db", "saved.db"].map(|name| dir.path().join(name));
    json(&["save", text(&dir.path().join("data")), text(&db), "-w", "json", "-q"]);
    let wanted = json(&["status", text(&db), "-w", "json", "-q"]);
    let mut bytes = fs::read(&db).unwrap();
    let number = |at: usize| usize::from_le_bytes(bytes[at..][..8].try_into().unwrap());
    let root = 4096 * number(32);
    let pointer = root + bytes[root..].windows(3).position(|name| name == b"key").unwrap() + 3;
    let mut last = number(pointer);
    while bytes[4096 * last + 8] == 1 {
        last = number(4096 * last + 16 * usize::from(bytes[4096 * last + 10]) + 8);
    }
    bytes[pointer..][..8].copy_from_slice(&last.to_le_bytes());
    bytes[..2 * 4096].fill(0);
    fs::write(&db, bytes).unwrap();
    let (code, said) = salvage(&db, &saved);
    assert_eq!(
        (code, &said["keys"]["live"]),
        (Some(1), &wanted["totalKey"]),
        "{}",
        said["records"]
    );
}

/// Changes bytes near the end of the WAL, so that it can no longer replace the db.
fn damage_wal(data: &Path) {
    let files = fs::read_dir(data.join("member/wal")).unwrap().map(|file| file.unwrap().path());
    let last = files.filter(|file| text(file).ends_with(".wal")).max().unwrap();
    let mut bytes = fs::read(&last).unwrap();
    let end = bytes.chunks(4096).rposition(|page| page != &[0; 4096][..page.len()]).unwrap();
    bytes[(end - 2) * 4096..][..16].iter_mut().for_each(|byte| *byte ^= 0x55);
    fs::write(last, bytes).unwrap();
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn a_wal_finds_its_position_by_the_records_if_both_metas_are_lost() {
    let dir = unpack("crashed-36");
    let data = dir.path().join("data");
    let db = data.join("member/snap/db");
    let mut bytes = fs::read(&db).unwrap();
    bytes[..2 * 4096].fill(0);
    fs::write(&db, bytes).unwrap();
    damage_wal(&data);
    let (code, said) = salvage(&data, &dir.path().join("saved.db"));
    assert_eq!(code, Some(1), "{said}");
    // The server had revision 5316, and the damage takes one write.
    assert_eq!(said["revision"], 5315, "{}", said["wal"]);
    assert!(
        said["findings"].to_string().contains("no WAL contains entry 5973"),
        "{}",
        said["findings"]
    );
    assert!(said["keys"]["live"].as_u64().unwrap() > 200, "{said}");
    // Without a log, only a salvage is possible.
    fs::remove_dir_all(data.join("member/wal")).unwrap();
    let doctor = json_of(&["doctor", text(&data), "-w", "json", "-q"]);
    let next = doctor["next"].as_array().unwrap();
    assert!(
        next.iter().any(|step| step["command"].as_str().unwrap().starts_with("etcdsnap salvage")),
        "{next:?}"
    );
}

fn json_of(args: &[&str]) -> Value {
    serde_json::from_slice(&etcdsnap(args).stdout).unwrap()
}

#[test]
fn other_bytes_are_refused_with_exit_code_2() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("noise");
    for bytes in [Vec::new(), vec![7; 100_000], vec![0; 100_000]] {
        fs::write(&path, bytes).unwrap();
        let (code, said) = salvage(&path, &dir.path().join("out.db"));
        assert_eq!((code, said), (Some(2), Value::Null));
        assert!(!dir.path().join("out.db").exists());
        let carved = etcdsnap(&["carve", text(&path), "-q"]);
        assert_eq!((carved.status.code(), carved.stdout.len()), (Some(0), 0));
    }
}

#[test]
fn a_carved_key_cannot_disturb_a_terminal() {
    // A file with a single record: a put of a key that would clear the screen.
    let key = b"\x1b[2J\xff\xe2\x80\xae";
    let mut bytes = vec![0; 8192];
    bytes.extend([0, 0, 0, 0, 0, 0, 0, 9, b'_', 0, 0, 0, 0, 0, 0, 0, 0, 0x0a, key.len() as u8]);
    bytes.extend(key);
    bytes.extend([0x10, 9, 0x18, 9, 0x20, 1, 0x2a, 2, b'o', b'k']);
    bytes.resize(16_384, 0);
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("one.db");
    fs::write(&path, bytes).unwrap();
    let shown = String::from_utf8(etcdsnap(&["carve", text(&path)]).stdout).unwrap();
    assert!(
        shown.starts_with("9/0  \\x1b[2J\\xff\\u{202e}  2 bytes  page 2 offset 0x2000"),
        "{shown}"
    );
    let record = json(&["carve", text(&path), "-w", "json"]);
    assert_eq!(record["keyBase64"], "G1sySv/igK4=");
    assert_eq!((&record["source"], &record["complete"]), (&"fragment".into(), &true.into()));
}

#[test]
fn flags_that_do_not_apply_to_a_db_are_refused() {
    let dir = unpack("crashed-36");
    let (data, out) = (dir.path().join("data"), dir.path().join("out.db"));
    for flags in [
        &["--bump-revision", "10", "--mark-compacted"][..],
        &["--mark-compacted"],
        &["--all-members"],
        &["--clear-alarms"],
        &["--wal-dir", "elsewhere"],
    ] {
        let args = [&["salvage", text(&data), "--output", text(&out)], flags].concat();
        let ran = etcdsnap(&args);
        assert_eq!(ran.status.code(), Some(2), "{flags:?}");
        let said = String::from_utf8(ran.stderr).unwrap();
        assert!(said.contains(flags[0]) && !out.exists(), "{said}");
    }
}

#[test]
fn the_db_of_a_member_is_salvaged_with_the_wal_beside_it() {
    let dir = unpack("crashed-36");
    let data = dir.path().join("data");
    let [of_dir, of_db] =
        [(data.clone(), "dir.db"), (data.join("member/snap/db"), "db.db")].map(|(input, name)| {
            let (code, said) = salvage(&input, &dir.path().join(name));
            (code, said["revision"].clone(), said["wal"].clone())
        });
    assert!(of_db.2["entriesReplayed"].as_u64() > Some(0));
    assert_eq!(of_db, of_dir);
}

#[test]
fn a_wal_dir_without_a_member_is_refused() {
    let dir = unpack("crashed-36");
    let (data, out) = (dir.path().join("data"), dir.path().join("out.db"));
    let (db, wal) = (dir.path().join("copy"), data.join("member/wal"));
    fs::copy(data.join("member/snap/db"), &db).unwrap();
    for flags in [["--source-wal-dir", text(&wal)], ["--commit", "known"]] {
        let ran = etcdsnap(&[&["salvage", text(&db), "--output", text(&out)], &flags[..]].concat());
        assert_eq!(ran.status.code(), Some(2), "{flags:?}");
        assert!(!out.exists());
    }
}

#[test]
fn the_free_space_check_uses_the_size_of_the_output() {
    let dir = unpack("crashed-36");
    let db = dir.path().join("data/member/snap/db");
    let file = fs::OpenOptions::new().append(true).open(&db).unwrap();
    file.set_len(1 << 30).unwrap();
    for (out, times, wal_bytes) in [("out.db", 1, 0), ("out", 2, 64_000_000)] {
        let out = dir.path().join(out);
        let (code, said) = salvage(&db, &out);
        assert_eq!(code, Some(0), "{said}");
        let bytes = said["files"][0]["bytes"].as_u64().unwrap();
        assert!(bytes < 2 << 20, "{said}");
        // The db of a restored member may be some pages larger than the saved one.
        let needed = said["space"][0]["needed"].as_u64().unwrap() - wal_bytes;
        assert!((times * (bytes - 32_768)..=times * bytes).contains(&needed), "{said}");
    }
}

#[test]
fn salvage_refuses_standard_output() {
    let dir = unpack("crashed-36");
    let program = std::path::absolute(ETCDSNAP).unwrap();
    let ran = guarded_command(program)
        .args(["salvage", "data", "--output", "-"])
        .current_dir(dir.path())
        .output()
        .unwrap();
    assert_eq!(ran.status.code(), Some(2));
    assert!(!dir.path().join("-").exists());
    assert!(String::from_utf8(ran.stderr).unwrap().contains("pass a directory"));
}

#[test]
fn the_name_of_a_packed_file_does_not_become_a_data_dir() {
    let dir = case("flag-before-command");
    for name in ["saved.db.zst", "saved.db.zst.age", "saved.db.gz", "saved.db.tgz", "saved.tar"] {
        let said = shown(dir.path(), &format!("salvage backup.db --output {name}"), 2);
        assert!(said.contains("ends in .db") && !dir.path().join(name).exists(), "{said}");
    }
}

#[test]
fn a_tar_file_that_ends_before_the_db_is_called_truncated() {
    let dir = case("changed-value-of-one-of-two");
    sh(dir.path(), "tar -cf - n1/member/wal n1/member/snap | head -c 20000 > cut.tar");
    let told = shown(dir.path(), "salvage cut.tar --output saved.db", 1);
    assert!(told.contains("the db is missing") && told.contains("the tar file ends"), "{told}");
}

#[test]
fn intact_pages_are_not_whole_if_the_wal_shows_a_loss() {
    for (name, member) in
        [("lost-page", "member"), ("changed-value-of-one-of-two", "n2"), ("log-cut-short", "n1")]
    {
        let dir = case(name);
        sh(dir.path(), &format!("tar -cf packed.tar -C {member} member"));
        for (input, output) in [(member, "saved.db"), ("packed.tar", "unpacked.db")] {
            let told = shown(dir.path(), &format!("salvage {input} --output {output}"), 1);
            assert!(
                (told.contains("damage: ") || told.contains("[torn-wal]"))
                    && !told.contains("nothing is lost"),
                "{name}, {input}: {told}"
            );
        }
    }
}
