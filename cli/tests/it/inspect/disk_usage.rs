//! `top` on a data dir is compared with `du`.

use std::{fs, os::unix::fs::symlink, path::Path};

use crate::{
    inspect::facts::case,
    recovery::recover::{said, shown},
    support::program::guarded_command,
};

fn du(dir: &Path, paths: &str) -> u64 {
    let script = format!("du -scB1 {paths} | tail -n 1 | cut -f 1");
    let output = guarded_command("sh").args(["-c", &script]).current_dir(dir).output().unwrap();
    String::from_utf8(output.stdout).unwrap().trim().parse().unwrap()
}

#[test]
fn every_file_counts_once_wherever_the_wal_is() {
    let dir = case("wal-gap-unreported");
    let dir = dir.path();
    fs::create_dir(dir.join("data/member.old")).unwrap();
    fs::write(dir.join("data/member.old/db"), [1; 50_000]).unwrap();
    fs::write(dir.join("data/member/snap/db.tmp.1"), [1; 20_000]).unwrap();
    fs::hard_link(dir.join("data/member/snap/db"), dir.join("data/db.link")).unwrap();
    fs::write(dir.join("data/member/wal/0.tmp"), [1; 90_000]).unwrap();

    let disk = said(dir, "top data", 0)["disk"].take();
    assert_eq!(disk["total"], du(dir, "data"));
    assert_eq!(disk["wal"], du(dir, "data/member/wal/*"));
    assert_eq!(disk["raftSnapshots"], du(dir, "data/member/snap/*.snap"));
    assert_eq!(disk["other"], du(dir, "data/member.old data/member/snap/db.tmp.1"));
    assert_eq!(disk["otherFiles"][0]["path"], "data/member.old");
    assert!(shown(dir, "top data", 0).contains("`etcdsnap defrag`"));

    fs::rename(dir.join("data/member/wal"), dir.join("wal")).unwrap();
    assert_eq!(said(dir, "top data --wal-dir wal", 0)["disk"], disk);
    assert!(said(dir, "top data/db.link", 0).get("disk").is_none());
}

#[test]
fn a_wal_dir_that_cannot_be_listed_is_reported() {
    let dir = case("wal-gap-unreported");
    let dir = dir.path();
    // Unlike missing permissions, a symlink to itself also stops root.
    fs::remove_dir_all(dir.join("data/member/wal")).unwrap();
    symlink("wal", dir.join("data/member/wal")).unwrap();

    let answer = said(dir, "top data --no-wal", 0);

    assert!(answer.get("disk").is_none());
    assert!(answer["diskError"].as_str().unwrap().contains("data/member/wal"), "{answer}");
    assert!(shown(dir, "top data --no-wal", 0).contains("the disk space was not measured"));
}

#[test]
fn keys_with_equal_figures_share_a_row() {
    let dir = case("wrong-client-named");
    let most_written = |line: &str| {
        let text = shown(dir.path(), line, 0);
        let list = text.split_once("since their creation:\n").unwrap().1.lines();
        let rows = list.take_while(|row| row.starts_with(' '));
        Vec::from_iter(rows.map(|row| row.trim().to_owned()))
    };

    let merged = [
        "72  /registry/leases/kube-node-lease/node1",
        "3  /registry/flowschemas/probes",
        "3  /registry/deployments/shop/shell",
        "3  /registry/configmaps/shop/payments",
        "2  /registry/servicecidrs/kubernetes (and at least 15 more)",
    ];
    assert_eq!(most_written("top data"), merged);
    assert_eq!(most_written("top data --verbose").len(), 20);
}
