//! Members whose log is damaged while their db has everything. Guards against comparing only the part of a log before its damage.

use std::{fs, os::unix::fs::FileExt as _, path::Path};

use serde_json::Value;

use crate::inspect::facts::{case, etcdsnap, text};

const SEGMENT: &str = "member/wal/0000000000000000-0000000000000000.wal";

fn doctor(dirs: [&Path; 2]) -> Value {
    serde_json::from_slice(
        &etcdsnap(&["doctor", text(dirs[0]), text(dirs[1]), "-w", "json"]).stdout,
    )
    .unwrap()
}

/// Changes a byte, zeroes a sector and overwrites a sector at each of `offsets` in the log of `dir`, and calls `check` each time.
fn damaged(dir: &Path, offsets: impl IntoIterator<Item = usize>, check: impl Fn(&str)) {
    let sound = fs::read(dir.join(SEGMENT)).unwrap();
    let file = fs::File::options().write(true).open(dir.join(SEGMENT)).unwrap();
    for offset in offsets {
        let sector = offset / 512 * 512;
        for (at, bytes) in
            [(offset, vec![sound[offset] ^ 4]), (sector, vec![0; 512]), (sector, vec![0xa5; 512])]
        {
            file.write_all_at(&bytes, at as u64).unwrap();
            check(&format!("{} times {:#x} at {at}", bytes.len(), bytes[0]));
            file.write_all_at(&sound[sector..sector + 512], sector as u64).unwrap();
        }
    }
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn a_member_that_is_behind_is_never_chosen() {
    let dir = case("one-behind-35");
    let [newer, behind] = ["n1", "n3"].map(|name| dir.path().join(name));
    let check = |damage: &str| {
        let said = doctor([&behind, &newer]);
        assert_eq!(said["recoverFrom"], text(&newer), "{damage}: {said}");
        assert_eq!(said["members"][0]["entriesBehind"], 50, "{damage}: {said}");
        assert!(!said.to_string().contains("zombie-member"), "{damage}: {said}");
    };
    damaged(&newer, [0, 40, 600, 1400, 4000, 7000, 9000], check);
    for (name, bytes) in
        [("empty", vec![]), ("zeros", vec![0; 4096]), ("garbage", vec![0xa5; 4096])]
    {
        fs::write(newer.join(SEGMENT), bytes).unwrap();
        check(name);
    }
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn two_histories_are_found_behind_the_damage() {
    let dir = case("forced-and-restored-36");
    let dirs = ["n1", "n2"].map(|name| dir.path().join(name));
    for one in &dirs {
        damaged(one, [40, 0x36c0], |damage| {
            let said = doctor([&dirs[0], &dirs[1]]);
            let findings = said["findings"].to_string();
            assert!(said["recoverFrom"].is_null(), "{damage}: {said}");
            assert!(
                findings.contains("from index 366") && findings.contains("(forced)"),
                "{damage}: {said}"
            );
        });
    }
}

#[test]
fn a_restore_with_the_old_token_is_named_with_what_it_lacks() {
    let dir = case("forced-and-restored-36");
    crate::recovery::histories::append_put(&dir.path().join("restored/member/wal"), b"since");
    let findings =
        doctor([&dir.path().join("restored"), &dir.path().join("n2")])["findings"].to_string();
    assert!(
        findings.contains("a restore with the old token")
            && findings.contains("affecting 1 key (since)"),
        "{findings}"
    );
}

#[test]
fn a_changed_peer_url_is_not_healthy() {
    let dir = case("forced-and-restored-36");
    let said = doctor([&dir.path().join("changed-url"), &dir.path().join("n2")]);
    assert_eq!(said["members"][0]["verdict"], "recoverable");
    assert!(said["members"][0]["findings"].to_string().contains(":16029"), "{said}");
}
