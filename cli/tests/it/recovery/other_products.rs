//! Files that TiDB's PD, k3s and RKE2 keep beside those of etcd contain no lost writes.

use std::fs;

use crate::inspect::facts::{etcdsnap, text, unpack};

#[test]
#[ignore = "slow: runs in the gate"]
fn a_sqlite_database_and_its_journals_in_a_data_dir_are_no_loss() {
    let dir = unpack("crashed-36");
    let data = dir.path().join("data");
    let mut sqlite = b"SQLite format 3\0\x10\0\x01\x01".to_vec();
    sqlite.resize(32 << 10, 0);
    fs::write(data.join("dashboard.sqlite.db"), sqlite).unwrap();
    fs::write(data.join("dashboard.sqlite.db-wal"), b"\x37\x7f\x06\x82".repeat(8 << 10)).unwrap();

    let answer = etcdsnap(&["doctor", text(&data)]);

    assert_eq!(answer.status.code(), Some(0), "{answer:?}");
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_metadata_of_k3s_is_no_backup_but_a_ruined_backup_is_reported() {
    let dir = unpack("crashed-36");
    let backups = dir.path().join("backups");
    let name = "etcd-snapshot-cp1-1798000000";
    fs::create_dir_all(backups.join(".metadata")).unwrap();
    etcdsnap(&["save", text(&dir.path().join("data")), text(&backups.join(name))]);
    let metadata = r#"{"provisioning-cluster-spec":"H4sI"}"#;
    let output = dir.path().join("out.db");
    let recover = || etcdsnap(&["recover", text(&backups), "--output", text(&output), "--dry-run"]);

    fs::write(backups.join(".metadata").join(name), metadata).unwrap();
    assert_eq!(recover().status.code(), Some(0));

    fs::write(backups.join("etcd-snapshot-cp1-1798090000"), metadata).unwrap();
    assert_eq!(recover().status.code(), Some(1));
}
