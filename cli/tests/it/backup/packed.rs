//! Backups as distributions pack and shelve them, and as terminals spoil them. The right values are those of etcd 3.5.35.

use std::{fs, path::Path};

use crate::{
    backup::parts::sh,
    inspect::facts::{case, unpack},
    recovery::recover::{said, shown},
};

/// Restores `input`, and compares the result with the server's revision, keys and HashKV.
fn restores(dir: &Path, input: &str, (revision, keys, hash): (u64, u64, u64)) {
    let restored = said(dir, &format!("restore {input} --data-dir restored --bump-revision 0"), 0);
    assert_eq!((&restored["revision"], &restored["keys"]), (&revision.into(), &keys.into()));
    assert_eq!(said(dir, "hashkv restored", 0)["hash"], hash);
    fs::remove_dir_all(dir.join("restored")).unwrap();
}

#[test]
fn the_one_database_in_an_archive_is_read_and_named() {
    for (name, file, entry) in [
        ("backup-in-tar-gz", "k0s-backup.tar.gz", "read the entry etcd-snapshot.db"),
        ("zip-with-second-file", "snapshot.zip", "read the entry backup/"),
    ] {
        let dir = case(name);
        let dir = dir.path();
        for command in ["verify", "status", "doctor --verbose"] {
            let told = shown(dir, &format!("{command} {file}"), 0);
            assert!(told.contains(entry), "{command}: {told}");
        }
        restores(dir, file, (121, 90, 1_704_179_599));
    }
}

#[test]
fn ruined_backups_without_a_suffix_turn_the_shelf_red() {
    let dir = case("shelf-hides-backups");
    let dir = dir.path();
    let listed = said(dir, "list snapshots", 1);
    let backups = listed["backups"].as_array().unwrap().iter();
    let backups: Vec<_> =
        backups.map(|one| (one["revision"].as_u64(), one["damaged"] == true)).collect();
    assert_eq!(backups, [(Some(46), false), (Some(88), false), (None, true), (None, true)]);
    let told = shown(dir, "verify snapshots --verbose", 2);
    assert_eq!(told.matches(": OK").count(), 2, "{told}");
    assert!(told.contains("empty (0 bytes)") && told.contains("nothing but zeros"), "{told}");

    // The two sound ones have different histories, and one copy gave them their times.
    let told = shown(dir, "restore snapshots --data-dir new", 2);
    assert!(told.ends_with("next: etcdsnap recover snapshots --data-dir new\n"), "{told}");
    fs::remove_file(dir.join(listed["backups"][0]["path"].as_str().unwrap())).unwrap();

    let newest_sound = listed["backups"][1]["path"].as_str().unwrap();
    let told = shown(dir, "restore snapshots --data-dir new", 2);
    assert!(told.contains("Newer, but unusable"), "{told}");
    assert!(
        told.ends_with(&format!("next: etcdsnap restore {newest_sound} --data-dir new\n")),
        "{told}"
    );
    let found = said(dir, "doctor snapshots", 1);
    assert!(found["recoverFrom"] == newest_sound && found["doubt"] == true, "{found}");
}

#[test]
fn a_ruined_backup_in_a_tar_is_a_doubt_however_it_was_packed() {
    let dir = unpack("kube-36");
    let dir = dir.path();
    shown(dir, "save data sound.db", 0);
    for name in ["ruined.db.gz", "ruined.db.lz4"] {
        fs::write(dir.join(name), [0; 9000]).unwrap();
        sh(dir, &format!("rm -f new.db; tar -cf backups.tar sound.db {name}"));
        let told = shown(dir, "recover backups.tar --output new.db", 1);
        assert!(told.contains(&format!("possible data loss: backups.tar/{name}")), "{told}");
    }
}

#[test]
fn an_archive_without_a_database_is_skipped_and_counted() {
    let dir = case("folder-with-other-archives");
    let dir = dir.path();
    let told = shown(dir, "verify backup", 0);
    assert!(
        told.contains("skipped 1 file") && told.contains(".tar.gz (contains no database)"),
        "{told}"
    );
    let listed = said(dir, "list backup", 0);
    let companion = listed["companions"][0]["path"].as_str().unwrap();
    assert!(
        shown(dir, &format!("verify {companion}"), 2).contains("no etcd database in this file")
    );
    restores(dir, listed["backups"][0]["path"].as_str().unwrap(), (46, 45, 2_444_676_012));
}

#[test]
fn the_line_ends_of_a_terminal_are_named_and_undone() {
    let dir = case("through-a-terminal");
    let dir = dir.path();
    for (line, code) in
        [("verify snapshot.db", 1), ("doctor snapshot.db", 0), ("convert snapshot.db whole.db", 0)]
    {
        let told = Vec::from_iter(shown(dir, line, code).split_whitespace()).join(" ");
        assert!(
            told.contains("passed through a terminal")
                && told.contains("result matches its SHA-256"),
            "{told}"
        );
    }
    let len = |name: &str| dir.join(name).metadata().unwrap().len();
    assert_eq!(len("snapshot.db") - len("whole.db"), 88);
    assert!(!shown(dir, "verify whole.db", 0).contains("terminal"));
    restores(dir, "snapshot.db", (46, 45, 2_444_676_012));

    // With another changed byte, nothing proves the repair.
    let mut bytes = fs::read(dir.join("snapshot.db")).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(dir.join("snapshot.db"), bytes).unwrap();
    let told = shown(dir, "convert snapshot.db wrong.db", 1);
    assert!(
        told.contains("could not verify the result") && !dir.join("wrong.db").exists(),
        "{told}"
    );
}
