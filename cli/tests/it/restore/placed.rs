//! Where restored data dirs are put, and who owns them. Guards against exit code 0 for a dir on which etcd cannot start.

use std::{
    fs,
    os::unix::fs::{MetadataExt as _, chown},
    path::Path,
};

use crate::{
    inspect::facts::case,
    recovery::recover::{said, shown},
};

const NOBODY: u32 = 65534;

fn owners(dir: &Path, names: &[&str]) -> Vec<u32> {
    names.iter().map(|name| fs::metadata(dir.join(name)).unwrap().uid()).collect()
}

#[test]
fn lost_and_found_is_no_obstacle_and_any_other_is_named() {
    let dir = case("lost-found-in-target");
    let dir = dir.path();
    shown(dir, "restore backup.db --data-dir volume --bump-revision 0", 0);
    assert_eq!(said(dir, "hashkv volume", 0)["hash"], 2_444_676_012_u64);
    assert!(
        shown(dir, "restore backup.db --data-dir volume", 2)
            .contains("volume/member is in the way")
    );
    fs::remove_dir_all(dir.join("volume/member")).unwrap();
    shown(
        dir,
        "restore backup.db --all-members volume --initial-cluster a=http://a:1,b=http://b:1",
        0,
    );
    assert!(
        ["lost+found", "a/member", "b/member"]
            .iter()
            .all(|name| dir.join("volume").join(name).is_dir())
    );
}

#[test]
#[ignore = "needs root"]
fn the_files_go_to_the_owner_of_an_empty_target() {
    let dir = case("owner-of-target");
    let dir = dir.path();
    for name in ["lib", "parent"] {
        fs::create_dir(dir.join(name)).unwrap();
        chown(dir.join(name), Some(NOBODY), Some(NOBODY)).unwrap();
    }
    assert_eq!(said(dir, "restore backup.db --data-dir lib", 0)["owner"]["uid"], NOBODY);
    assert_eq!(owners(dir, &["lib", "lib/member", "lib/member/snap/db"]), [NOBODY; 3]);
    assert!(said(dir, "doctor lib", 0)["next"].to_string().contains("--owner 65534:65534"));

    chown(dir.join("lib/member"), Some(0), Some(0)).unwrap();
    let told = shown(dir, "doctor lib", 0);
    assert!(told.starts_with("RECOVERABLE") && told.contains("to use lib/member"), "{told}");

    for line in ["restore backup.db --data-dir parent/default", "restore lib --data-dir beside"] {
        let told = shown(dir, &format!("{line} --verbose"), 0);
        assert!(
            told.contains("owner:     0:0 (root)") && told.contains("65534:65534 (--owner)"),
            "{told}"
        );
    }
}

#[test]
#[ignore = "needs root"]
fn the_given_owner_gets_the_target_but_not_its_parent() {
    let dir = case("owner-and-existing-dir");
    let dir = dir.path();
    for name in ["parent/new", "parent/wal"] {
        fs::create_dir_all(dir.join(name)).unwrap();
    }
    shown(dir, "restore snap.db --data-dir parent/new --wal-dir parent/wal --owner 65534:65534", 0);
    assert_eq!(
        owners(dir, &["parent", "parent/new", "parent/wal", "parent/new/member"]),
        [0, NOBODY, NOBODY, NOBODY]
    );
}

#[test]
fn a_restore_that_drops_members_prints_the_flags_that_keep_them() {
    let dir = case("members-dropped-silently");
    let dir = dir.path();
    let told = shown(dir, "snapshot restore three.db --data-dir one", 0);
    assert!(told.contains("3 members (db1 db2 db3)") && told.contains("member add"), "{told}");
    let flags = told.lines().find(|line| line.starts_with("  --all-members")).unwrap();
    let kept = said(dir, &format!("restore three.db {flags} --bump-revision 0"), 0);
    assert!(
        kept["members"].as_array().unwrap().len() == 3
            && !kept.to_string().contains("members-dropped"),
        "{kept}"
    );
    assert_eq!(said(dir, "hashkv ROOT/db2", 0)["hash"], 2_882_665_414_u64);
}
