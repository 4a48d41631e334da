//! Backups under other names, in other folders and in a tar. Guards against an answer that depends on how the files were named or packed.

use std::path::Path;

use crate::{
    backup::parts::sh,
    inspect::facts::case,
    recovery::inventory::state,
    recovery::recover::{run, said, shown},
    support::sweep::sampled,
};

const NAMES: [&str; 10] = [
    "etcd-20261230.db",
    "etcd-20261230.age",
    "backup-20261230.age",
    "backup-20261230",
    "snapshot-2026-12-30.db.zst",
    "k8s-2026-12-30.tar.gz",
    "nightly.tar.gz.age",
    "etcd-with-certs-20261230.tar.gz.age",
    "etcd-2026-12-30.backup",
    "cluster.snapshot",
];

/// The exit code of each command, beside a folder with an intact backup and the later file `late` under each of the names.
fn exit_codes(dir: &Path, late: &str, commands: &[&str]) -> Vec<Vec<i32>> {
    let with_name = |name: &str| {
        sh(
            dir,
            &format!(
                "rm -rf job; mkdir job; cp early.db job/first-20261229.db; cp {late} job/{name}
             touch -d 2026-12-29T03:00 job/first*; touch -d 2026-12-30T03:00 job/{name}"
            ),
        );
        commands.iter().map(|command| run(dir, command).status.code().unwrap()).collect()
    };
    NAMES.map(with_name).into()
}

#[test]
#[ignore = "slow: runs in the gate"]
fn an_encrypted_or_ruined_backup_has_the_same_exit_codes_under_any_usual_name() {
    let dir = case("encrypted-backup-by-name");
    let dir = dir.path();
    // Nobody has the key of this recipient.
    let recipient = "age1jnh0gjhjewhq64stxfqgtxzfqyuh8c3uhje8n29hsmh6c02n6ykshylsyl";
    shown(dir, &format!("save late.db encrypted.age --encrypt {recipient}"), 0);
    sh(
        dir,
        "find copy -exec touch -d 2026-12-29T12:00 {} +
        : > empty; head -c 24608 /dev/zero > zeros; echo 'Access denied' > text
        cp late.db headless; dd if=/dev/zero of=headless bs=4096 count=2 conv=notrunc status=none
        (printf Salted__; cat encrypted.age) > openssl",
    );
    let commands = [
        "recover job --dry-run --output o.db",
        "recover copy job --dry-run --output o.db",
        "doctor copy job",
    ];
    for late in sampled(6, ["encrypted.age", "openssl", "empty", "zeros", "text", "headless"]) {
        let codes = exit_codes(dir, late, &commands);
        assert!(codes.iter().all(|it| *it == codes[0]), "{late}: {codes:?}");
        assert_eq!(codes[0][0], 1, "{late}");
        if matches!(late, "encrypted.age" | "openssl") {
            assert_eq!(codes[0][1], 1, "{late} has writes that the copy lacks");
        }
    }

    exit_codes(dir, "encrypted.age", &[]);
    let refusal = shown(dir, "restore job --data-dir new", 2);
    assert!(refusal.contains("the newest one is job/cluster.snapshot"), "{refusal}");
}

#[test]
fn dates_in_folder_names_order_a_copy_without_times() {
    let dir = case("day-first-folders");
    let dir = dir.path();
    sh(dir, "gzip */*/snapshot.db; touch */*/snapshot.db.gz");
    for (folder, revision) in [("all-keys-replaced", 41), ("once-restored", 34)] {
        let answer = said(dir, &format!("recover {folder} --dry-run --output o.db"), 0);
        assert_eq!(state(&answer).0, revision, "{folder}");
    }
    // Without dates, the first backups could be the last ones, from after a restore. Nothing may claim that they are.
    sh(dir, "cd once-restored; mv 28-* sat; mv 29-* sun; mv 30-* mon; mv 01-* tue; mv 02-* wed");
    let answer = said(dir, "recover once-restored --dry-run --output o.db", 1);
    assert_eq!(state(&answer).0, 34);
    assert!(answer.to_string().contains("backup may postdate a restore"), "{answer}");
}

#[test]
#[ignore = "slow: runs in the gate"]
fn an_old_data_dir_raises_no_alarm_in_a_tar_or_two_recoveries_later() {
    for (name, others) in [("old-dir-in-tar", ""), ("log-of-two-recoveries-ago", " backups")] {
        let dir = case(name);
        sh(dir.path(), "tar cSf data.tar data");
        let recover = |data: &str| {
            said(dir.path(), &format!("recover {data}{others} --dry-run --output o.db"), 0)
        };
        assert_eq!(state(&recover("data.tar")), state(&recover("data")), "{name}");
    }
}

#[test]
fn a_backup_that_has_overwritten_an_old_write_of_the_state_has_another_history() {
    let dir = case("set-back-overwrites");
    let answer = said(dir.path(), "recover backups --dry-run --output o.db", 1);
    assert_eq!(state(&answer).0, 1_000_000_247);
    let ledger = answer["recovery"]["ledger"].to_string();
    assert!(ledger.contains("the later backups are on a diverged timeline"), "{ledger}");
}

#[test]
fn a_later_restore_does_not_excuse_the_backup_of_a_history_that_was_lost_before_it() {
    let dir = case("set-back-then-restored");
    let answer = said(dir.path(), "recover data backups --dry-run --output o.db", 1);
    assert_eq!(state(&answer).0, 1_000_000_240);
    let lines = answer["recovery"]["ledger"].as_array().unwrap();
    let line = lines.iter().find(|line| line["path"] == "backups/etcd.db.4").unwrap();
    assert_eq!(line["status"], "unknown", "{line}");

    std::fs::remove_file(dir.path().join("backups/etcd.db.4")).unwrap();
    said(dir.path(), "recover data backups --dry-run --output o.db", 0);
}

#[test]
fn a_wal_does_not_excuse_a_truncated_backup_that_was_compacted_at_a_higher_revision() {
    let dir = case("set-back-truncated-backup");
    let answer = said(dir.path(), "recover data backups --dry-run --output o.db", 1);
    assert_eq!(state(&answer).0, 112);
    assert_eq!(answer["recovery"]["highestRevision"], 125);

    // Without its root page, the file shows nothing, and the WAL is complete.
    let path = dir.path().join("backups/etcd.db.1");
    let file = std::fs::File::options().write(true).open(path).unwrap();
    let modified = file.metadata().unwrap().modified().unwrap();
    file.set_len(2 * 4096).unwrap();
    file.set_modified(modified).unwrap();
    said(dir.path(), "recover data backups --dry-run --output o.db", 0);
}
