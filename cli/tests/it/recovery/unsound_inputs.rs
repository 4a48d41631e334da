//! Inputs that look like complete backups or members, but are not: salvaged data, redacted copies, and members with
//! v2 keys, the CORRUPT alarm or an incomplete WAL. Guards against a loss with exit code 0.

use std::{fs, path::Path};

use serde_json::Value;

use crate::{
    inspect::crashed::codes,
    inspect::facts::{case, unpack},
    recovery::doctor::keys,
    recovery::recover::{said, shown, values},
};

/// `damaged.db` has lost a page with 14 of its 320 keys. `backups/night.db` has those, but lacks the last 20.
fn damaged_db_with_backup() -> tempfile::TempDir {
    let dir = case("salvaged-file-hides-backup");
    assert_eq!(said(dir.path(), "recover damaged.db backups --output whole.db", 0)["keys"], 320);
    dir
}

/// Checks that `recover` gets every key from `inputs`.
fn assert_recovers_every_key(dir: &Path, inputs: &str) {
    said(dir, &format!("recover {inputs} --output result.db"), 0);
    assert!(values(&dir.join("result.db")) == values(&dir.join("whole.db")), "{inputs}");
    assert_eq!(codes(&said(dir, "verify result.db", 0)), [""; 0], "{inputs}");
    fs::remove_file(dir.join("result.db")).unwrap();
}

fn omissions(written: &Value) -> Vec<&str> {
    let omissions = written["recovery"]["omissions"].as_array().into_iter().flatten();
    omissions.map(|finding| finding["code"].as_str().unwrap()).collect()
}

#[test]
fn a_salvaged_file_among_the_backups_does_not_hide_their_keys() {
    let dir = damaged_db_with_backup();
    let dir = dir.path();
    said(dir, "salvage damaged.db --output backups/saved.db", 1);

    assert_recovers_every_key(dir, "damaged.db backups");
    assert_recovers_every_key(dir, "backups");
    assert!(shown(dir, "restore backups --data-dir new", 2).contains("etcdsnap recover"));
}

#[test]
#[ignore = "slow: runs in the gate"]
fn every_form_of_salvaged_data_keeps_its_gaps() {
    let dir = damaged_db_with_backup();
    let dir = dir.path();
    for (line, code, output) in [
        ("salvage damaged.db --output", 1, "saved.db"),
        ("salvage damaged.db --output", 1, "saved-dir"),
        ("recover damaged.db --salvage --output", 1, "joined.db"),
        ("recover damaged.db --salvage --data-dir", 1, "joined-dir"),
        ("convert saved.db", 0, "saved.db.zst"),
        ("restore saved.db --skip-hash-check --data-dir", 0, "restored-dir"),
    ] {
        shown(dir, &format!("{line} {output}"), code);

        let verified = said(dir, &format!("verify {output}"), 1);
        assert!(codes(&verified).contains(&"partial-salvage"), "{output}: {verified}");
        shown(dir, &format!("recover {output} --data-dir new --dry-run"), 1);
        assert_recovers_every_key(dir, &format!("damaged.db {output} backups"));
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_redacted_copy_can_be_read_but_is_no_backup() {
    let dir = unpack("clean-36");
    let dir = dir.path();
    fs::create_dir(dir.join("backups")).unwrap();
    said(dir, "redact snapshot.db backups/shared.db", 0);
    said(dir, "convert backups/shared.db backups/shared.db.zst", 0);

    for copy in ["backups/shared.db", "backups/shared.db.zst"] {
        said(dir, &format!("keys {copy} --count-only"), 0);
        assert!(
            shown(dir, &format!("restore {copy} --data-dir new"), 2).contains("--allow-redacted")
        );
        shown(dir, &format!("recover {copy} --data-dir new"), 2);
        assert_eq!(said(dir, &format!("doctor {copy}"), 1)["next"], Value::Array(Vec::new()));
        assert!(!dir.join("new").exists());
    }
    assert!(shown(dir, "list backups", 0).contains("a redacted copy, not a backup"));
    assert!(!shown(dir, "restore backups --data-dir new", 2).contains("next:"));
    assert!(shown(dir, "verify backups --max-age 1d", 2).contains("no intact backup"));

    fs::copy(dir.join("snapshot.db"), dir.join("backups/night.db")).unwrap();
    for (inputs, output) in [("backups", "one.db"), ("backups/shared.db snapshot.db", "other.db")] {
        said(dir, &format!("recover {inputs} --output {output}"), 0);
        assert!(keys(&dir.join(output)) == keys(&dir.join("snapshot.db")), "{inputs}");
    }
    said(dir, "restore backups/shared.db --data-dir new --allow-redacted", 0);
}

#[test]
fn recover_exits_with_1_for_what_it_drops_or_cannot_vouch_for() {
    for (name, input, omission) in [
        ("v2store-35", "d", &["v2-data"][..]),
        ("lost-wal-new-cluster", "etcd-0", &["wal-missing"]),
        ("corrupt-alarm-stays", "cp3", &["no-majority", "corrupt"]),
    ] {
        let dir = case(name);
        let written = said(dir.path(), &format!("recover {input} --all-members new"), 1);
        assert_eq!(omissions(&written), omission, "{name}");
    }
}

#[test]
fn a_corrupt_alarm_without_a_member_is_no_loss_if_a_quorum_agrees() {
    let dir = case("corrupt-alarm-stays");
    said(dir.path(), "recover cp1 cp2 cp3 --all-members new", 0);
}

#[test]
fn a_wal_that_was_cut_off_is_not_taken_for_complete() {
    let dir = case("log-cut-short");
    let dir = dir.path();

    assert!(shown(dir, "save n1 saved.db", 1).contains("--to "));
    assert!(shown(dir, "restore n1 --data-dir restored", 1).contains("--to "));
    assert!(!dir.join("saved.db").exists() && !dir.join("restored").exists());
    assert!(!omissions(&said(dir, "recover n1 --data-dir new", 1)).is_empty());
}
