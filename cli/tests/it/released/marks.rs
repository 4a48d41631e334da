//! Reads the marks that a release gave to its backups, which `engine/docs/marks.md` describes. Guards against taking a salvaged,
//! redacted or suspect backup for a good one after an upgrade.

use std::{fs, path::PathBuf};

use rustix::fs::{XattrFlags, setxattr};
use serde_json::{Value, json};

use super::{
    desk::untar,
    files::{Stored, assert_holds},
    record::{sample, with_marked_backups},
};

/// The public key of `identity.txt`.
const RECIPIENT: &str = "age1z0ncryqnxrsfzn3xfxgvahqck7dk58pg7m7x5dw0x54gvq528s4sv8jwhw";

/// The flaws for which the existing backup is kept. Each is also the name of a stored file, and a `reason` in `keptBackup`.
const FLAWS: [&str; 4] = ["corrupt", "diverged", "partial-salvage", "repaired"];

/// Runs `test` on the content of each `marked.tar.zst`. The unpacked files have no extended attributes.
fn each_release(test: impl Fn(&Stored)) {
    for release in sample(with_marked_backups()) {
        let stored = Stored::of(release);
        untar(&release.path("marked.tar.zst"), "", stored.0.path());
        test(&stored);
    }
}

fn path(stored: &Stored, name: &str) -> PathBuf {
    stored.0.path().join(name)
}

/// Returns how `convert` with these `words` would keep the file that it replaces.
fn kept_backup(stored: &Stored, words: &str) -> Value {
    stored.run(0, &format!("convert {words} --dry-run"))["keptBackup"].take()
}

/// Returns the reasons for which `prune` keeps each backup in `dir`.
fn reasons_to_keep(stored: &Stored, dir: &str) -> Vec<String> {
    let pruned = stored.run(0, &format!("prune {dir} --keep-last 1 --identity identity.txt"));
    let backups = pruned["backups"].as_array().unwrap();
    assert!(backups.iter().all(|backup| backup["removed"] == false), "{pruned}");
    backups.iter().map(|backup| backup["reasons"].to_string()).collect()
}

#[test]
fn a_salvage_record_names_the_missing_revisions() {
    each_release(|stored| {
        let finding = &stored.run(1, "verify named/partial-salvage.db")["findings"][0];
        assert_eq!(finding["code"], "partial-salvage");
        assert!(finding["message"].as_str().unwrap().contains("16 to 30"), "{finding}");
    });
}

#[test]
fn a_redacted_copy_is_recognised() {
    each_release(|stored| {
        let verified = stored.run(0, "verify named/redacted.db");
        assert_holds(&verified["findings"], &json!([{ "code": "redacted" }]));
    });
}

#[test]
fn the_label_of_an_encrypted_backup_is_read_without_the_key() {
    each_release(|stored| {
        let replaced = |name: &str| {
            let words = format!("early.db labelled/{name}.db.zst.age --encrypt {RECIPIENT}");
            kept_backup(stored, &words)
        };
        for (flaw, revision) in FLAWS.into_iter().zip([69, 66, 62, 69]) {
            let expected = json!({ "revision": revision, "reason": "revision-dropped" });
            assert_holds(&replaced(flaw), &expected);
        }
        assert_eq!(replaced("redacted"), Value::Null, "a redacted copy is not worth keeping");
    });
}

#[test]
fn the_label_tells_that_a_member_had_diverged() {
    each_release(|stored| {
        let words = "labelled/diverged.db.zst.age named/intact.db --identity identity.txt";
        assert_eq!(kept_backup(stored, words)["reason"], "diverged");
    });
}

#[test]
#[ignore = "needs a file system with extended attributes"]
fn an_extended_attribute_tells_the_flaw_of_a_backup() {
    each_release(|stored| {
        let attributes = String::from_utf8(stored.read("attributes.txt")).unwrap();
        for flaw in FLAWS {
            let file = format!("named/{flaw}.db ");
            let attribute = attributes.lines().find_map(|line| line.strip_prefix(&file));
            let (name, value) = attribute.unwrap().split_once(' ').unwrap();
            // On a copy of the intact backup, nothing but the attribute shows the flaw.
            let copy = path(stored, flaw);
            fs::write(&copy, stored.read("named/intact.db")).unwrap();
            setxattr(&copy, name, value.as_bytes(), XattrFlags::empty()).unwrap();
            assert_eq!(kept_backup(stored, &format!("{flaw} named/intact.db"))["reason"], flaw);
        }
    });
}

#[test]
fn a_generated_name_tells_the_flaw_of_a_backup() {
    each_release(|stored| {
        // With the content of the intact backup, nothing but its name shows the flaw of a file.
        for entry in fs::read_dir(path(stored, "generated")).unwrap() {
            fs::write(entry.unwrap().path(), stored.read("labelled/intact.db.zst.age")).unwrap();
        }
        let reasons = reasons_to_keep(stored, "generated");
        assert_eq!(reasons.len(), 4);
        for words in ["before a repair", "a quorum contradicts", "a CORRUPT alarm"] {
            assert!(reasons.iter().any(|reason| reason.contains(words)), "{words}: {reasons:?}");
        }
    });
}

#[test]
fn a_kept_backup_of_unknown_revision_is_not_pruned() {
    each_release(|stored| {
        let reasons = reasons_to_keep(stored, "kept");
        assert!(reasons.iter().any(|reason| reason.contains("replaced by")), "{reasons:?}");
    });
}
