//! A path that cannot be examined may still exist, so no message may call it missing.

use std::fs;

use crate::{
    inspect::facts::unpack,
    support::permissions::{set_mode, unprivileged_prefix},
    support::program::{copy_etcdsnap, guarded_command},
};

/// Saves a snapshot as a user who cannot search the directory `closed`, and returns standard error.
fn save_beside_closed_dir(arguments: &str, expected_exit_code: i32) -> String {
    let dir = unpack("clean-36");
    let dir = dir.path();
    copy_etcdsnap(&dir.join("etcdsnap"));
    fs::create_dir_all(dir.join("closed/inner")).unwrap();
    set_mode(dir, 0o777);
    set_mode(&dir.join("snapshot.db"), 0o644);

    let drop_root = unprivileged_prefix().join(" ");
    let script = format!("{drop_root} ./etcdsnap save snapshot.db {arguments}");

    set_mode(&dir.join("closed"), 0);
    let output = guarded_command("sh").args(["-c", &script]).current_dir(dir).output().unwrap();
    set_mode(&dir.join("closed"), 0o700);

    assert_eq!(output.status.code(), Some(expected_exit_code), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn an_inaccessible_backup_dir_is_not_called_missing() {
    let error = save_beside_closed_dir("closed/inner/", 2);

    assert!(error.contains("closed/inner/") && error.contains("Permission denied"), "{error}");
}

#[test]
fn an_inaccessible_metrics_dir_does_not_prevent_the_backup() {
    let warning = save_beside_closed_dir("new.db --metrics closed/inner/m.prom", 0);

    assert!(warning.contains("closed/inner") && warning.contains("Permission denied"), "{warning}");
}

#[test]
fn an_inaccessible_recipient_is_explained_without_its_name() {
    let error = save_beside_closed_dir("new.db.zst.age --encrypt closed/maybe-a-secret", 2);

    assert!(error.contains("closed/") && error.contains("Permission denied"), "{error}");
    assert!(!error.contains("maybe-a-secret"), "{error}");
}

#[test]
fn an_unreadable_old_backup_is_kept_under_another_name() {
    let dir = unpack("clean-36");
    let dir = dir.path();
    copy_etcdsnap(&dir.join("etcdsnap"));
    fs::write(dir.join("last.db"), "saved by root").unwrap();
    set_mode(dir, 0o777);
    set_mode(&dir.join("snapshot.db"), 0o644);
    set_mode(&dir.join("last.db"), 0);

    let script = format!("{} ./etcdsnap save snapshot.db last.db", unprivileged_prefix().join(" "));
    let output = guarded_command("sh").args(["-c", &script]).current_dir(dir).output().unwrap();

    assert!(output.status.success(), "{output:?}");
    set_mode(&dir.join("last.kept-unknown.db"), 0o600);
    assert_eq!(fs::read(dir.join("last.kept-unknown.db")).unwrap(), b"saved by root");
    assert_eq!(fs::read(dir.join("last.db")).unwrap(), fs::read(dir.join("snapshot.db")).unwrap());
}
