//! Guards against a salvage that misses the pages in a disk image, or makes a cluster without the warnings of a restore.

use std::fs;

use crate::{
    inspect::facts::case,
    recovery::recover::{said, shown},
};

#[test]
#[ignore = "slow: runs in the gate"]
fn a_db_is_found_at_any_offset_in_an_image() {
    let dir = case("disk-image");
    let dir = dir.path();
    let image = fs::read(dir.join("fs.img")).unwrap();
    // The deleted db begins with block 1552.
    let (start, db) = (&image[..9 << 20], &image[1552 * 4096..9 << 20]);
    let blocks = [1, 2, 3, 7, 100, 300].map(|blocks| (blocks * 4096, db, 4096));
    for (offset, bytes, size) in
        [(0, start, 4096), (4 << 20, start, 4096), (63 * 512, db, 512)].into_iter().chain(blocks)
    {
        fs::write(dir.join("disk.img"), [&vec![0; offset], bytes].concat()).unwrap();
        let saved = said(dir, "salvage disk.img --output o.db", 1);
        assert_eq!([&saved["keys"]["live"], &saved["pageSize"]], [2000, size], "{offset}");
    }
    assert!(shown(dir, "doctor fs.img", 2).contains("etcdsnap salvage"));
    fs::write(dir.join("none.img"), &image[..1552 * 4096]).unwrap();
    assert!(!shown(dir, "doctor none.img", 2).contains("salvage"));
}

#[test]
fn salvage_warns_like_a_restore() {
    let dir = case("salvage-lacks-restore-warnings");
    let answer = |line: &str, flags: &str| {
        let told =
            said(dir.path(), &format!("{line} new data --source-wal-dir wal --dry-run {flags}"), 0);
        let codes = told["findings"].as_array().unwrap().iter().map(|it| it["code"].to_string());
        (String::from_iter(codes), told["oldCluster"].clone(), told["restored"].clone())
    };
    for (flags, auth) in
        [("", "auth-enabled"), ("--disable-auth --for-etcd 3.5.x", "auth-disabled")]
    {
        let saved = answer("salvage --output", flags);
        assert!(
            ["members-dropped", "old-wal-dir", auth].iter().all(|it| saved.0.contains(it)),
            "{saved:?}"
        );
        assert_eq!(saved, answer("restore --data-dir", flags));
    }
    let merged =
        "--all-members --initial-cluster a=http://127.0.0.1:34073,a=http://127.0.0.1:37297";
    assert!(
        shown(dir.path(), &format!("salvage data --no-wal --output s {merged}"), 2)
            .contains("a separate name for each member")
    );
    let told = shown(
        case("restore-kubernetes-unbumped").path(),
        "salvage backup.db --output s --dry-run --bump-revision 0",
        0,
    );
    assert!(told.contains("is not bumped"), "{told}");
}
