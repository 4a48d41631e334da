//! The cluster ID and the revision bump that a restore chooses. The dangers: members with different data or revisions get
//! one ID, and a second restore repeats the first one.

use std::{collections::BTreeSet, fs, path::Path};

use crate::{
    backup::parts::sh,
    inspect::facts::{case, unpack},
    recovery::recover::{said, shown},
    support::program::ETCDSNAP,
};

const BUMP: u64 = 1_000_000_000;

/// The cluster ID and the revision after `line`.
fn outcome(dir: &Path, line: &str) -> (String, u64) {
    let answer = said(dir, &format!("{line} --dry-run"), 0);
    (answer["clusterId"].as_str().unwrap().to_owned(), answer["revision"].as_u64().unwrap())
}

fn revision(dir: &Path) -> u64 {
    said(dir, "status snapshot.db", 0)["revision"].as_u64().unwrap()
}

#[test]
fn kubernetes_data_is_bumped_in_every_form_and_spelling() {
    let dir = unpack("kube-36");
    let dir = dir.path();
    shown(dir, "convert snapshot.db snapshot.zst", 0);
    shown(dir, "save snapshot.db compacted.db --compact", 0);
    sh(dir, "gzip -k snapshot.db");

    let wanted = outcome(dir, "restore snapshot.db");
    assert_eq!(wanted.1, revision(dir) + BUMP);
    for line in [
        "snapshot restore snapshot.db",
        "restore snapshot.zst",
        "restore snapshot.db.gz",
        "restore compacted.db",
        "restore snapshot.zst --keep-history",
        "restore snapshot.db --all-members all",
        "restore snapshot.db --bump-revision 1000000000 --mark-compacted",
    ] {
        assert_eq!(outcome(dir, line), wanted, "{line}");
    }
    let salvaged = said(dir, "salvage snapshot.db --output salvaged", 0);
    assert_eq!(salvaged["revision"], wanted.1);
    assert_ne!(salvaged["clusterId"], "cdf818194e3a8c32");

    let told = shown(dir, "restore snapshot.zst --data-dir new", 0);
    assert!(!told.contains("revision-lower") && !told.contains("same-cluster-id"), "{told}");
    assert_eq!(said(dir, "status new", 0)["compactRevision"], wanted.1);
}

#[test]
fn members_with_other_revisions_or_keys_get_other_ids() {
    let dir = unpack("kube-36");
    let dir = dir.path();
    let token = "--initial-cluster-token etcd-cluster";
    let flags = [
        "",
        "--bump-revision 0",
        "--bump-revision 7 --mark-compacted",
        "--drop-prefix /registry/events/",
        "--clear-alarms",
        token,
        &format!("{token} --bump-revision 0"),
    ];
    let outcomes = flags.map(|flags| outcome(dir, &format!("restore snapshot.db {flags}")));
    let ids = BTreeSet::from_iter(outcomes.iter().map(|(id, _)| id));
    assert_eq!(ids.len(), flags.len(), "{outcomes:?}");
    // This is the ID in the log of `etcdutl snapshot restore` without flags.
    assert_eq!(outcomes[6], ("cdf818194e3a8c32".to_owned(), revision(dir)));
}

#[test]
fn other_data_is_bumped_too_unless_that_is_turned_off() {
    let dir = unpack("clean-36");
    let dir = dir.path();
    let newest = revision(dir);
    assert_eq!(outcome(dir, "restore snapshot.db").1, newest + BUMP);
    assert_eq!(outcome(dir, "restore snapshot.db --mark-compacted").1, newest + BUMP);
    assert_eq!(outcome(dir, "restore snapshot.db --bump-revision 5").1, newest + 5);
    let earlier = format!("restore snapshot.db --orphan-leases keep --rev {}", newest - 1);
    assert_eq!(outcome(dir, &earlier).1, newest - 1 + BUMP);
    assert_eq!(outcome(dir, &format!("{earlier} --bump-revision 0")).1, newest - 1);
}

/// A later release must derive the same IDs, or it does not recognise the clusters that this one has restored.
/// These were computed from `engine/docs/restore.md` and the output of `etcdutl snapshot status` 3.5.
#[test]
fn the_derived_ids_never_change() {
    for (name, bump, id) in
        [("clean-36", 0, "577328ab9ed3a187"), ("kube-36", BUMP, "1cb22fd71950b88d")]
    {
        let line = format!("restore snapshot.db --bump-revision {bump}");
        assert_eq!(outcome(unpack(name).path(), &line).0, id, "{name}");
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_second_restore_of_a_node_exceeds_the_first_one() {
    for (name, first) in
        [("clean-36", ""), ("kube-36", ""), ("kube-36", "--bump-revision 5000000000")]
    {
        let dir = unpack(name);
        let dir = dir.path();
        let settings = format!("ETCD_DATA_DIR={}/node\n", dir.display());
        fs::write(dir.join("etcd.env"), settings).unwrap();
        let restore = "restore snapshot.db --manifest etcd.env";
        let first = said(dir, &format!("{restore} {first}"), 0);
        sh(dir, "mv node-restored node");

        let second = said(dir, restore, 0);
        assert_ne!(second["clusterId"], first["clusterId"]);
        let revision = |answer: &serde_json::Value| answer["revision"].as_u64().unwrap();
        assert_eq!(revision(&second), revision(&first) + BUMP, "{second}");
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_nightly_job_goes_on_under_the_new_id_without_an_alarm() {
    for name in ["clean-36", "kube-36"] {
        let dir = unpack(name);
        let dir = dir.path();
        sh(
            dir,
            &format!("mkdir b; SOURCE_DATE_EPOCH=1700000000 {ETCDSNAP} save data b/ > /dev/null"),
        );
        shown(dir, "verify b --max-age 26h", 1);

        shown(dir, "restore snapshot.db --data-dir restored", 0);
        let told = shown(dir, "save restored b/ --keep-last 3", 0);
        assert!(!told.contains("warning"), "{told}");
        shown(dir, "verify b --max-age 26h", 0);
    }
}

#[test]
fn a_corrupt_alarm_that_survives_gives_exit_code_1() {
    let dir = case("corrupt-alarm-stays");
    let dir = dir.path();
    let told = shown(dir, "restore cp1 --dry-run", 1);
    assert!(told.contains("alarm CORRUPT"), "{told}");
    shown(dir, "restore cp1 --dry-run --clear-alarms", 0);

    sh(
        dir,
        &format!("mkdir b; {ETCDSNAP} save cp1 s.db > /dev/null 2>&1 || true; cat s.db > b/s.db"),
    );
    assert!(!shown(dir, "restore b", 2).contains("the newest intact one"));
}
