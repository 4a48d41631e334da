//! What commands say about damaged files. Guards against describing the data that was rebuilt in memory as if it were on disk.

use std::{collections::BTreeMap, fs, path::Path};

use serde_json::{Value, json};

use crate::{
    inspect::crashed::codes,
    inspect::facts::{case, unpack},
    recovery::recover::{said, shown},
};

const REBUILT: &str = "rebuilt: data/member/snap/db is damaged, so the data was rebuilt in memory from data/member/wal (WAL entries 1 to 35)";

fn statuses(verified: &Value) -> BTreeMap<&str, &str> {
    let checks = verified["checks"].as_array().unwrap().iter();
    checks.map(|it| (it["name"].as_str().unwrap(), it["status"].as_str().unwrap())).collect()
}

fn outcomes(info: &Value) -> Vec<&str> {
    info["servers"].as_array().unwrap().iter().map(|it| it["outcome"].as_str().unwrap()).collect()
}

fn demo_files() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    shown(dir.path(), "demo --keep practice", 0);
    dir
}

fn flip_byte(file: &Path, from_end: usize) {
    let mut bytes = fs::read(file).unwrap();
    let at = bytes.len() - from_end;
    bytes[at] ^= 1;
    fs::write(file, bytes).unwrap();
}

#[test]
fn verify_and_the_report_blame_the_damaged_db_and_not_the_wal() {
    let dir = case("verify-blames-wal");
    let verified = said(dir.path(), "verify data", 1);
    let statuses = statuses(&verified);
    assert_eq!([statuses["pages"], statuses["wal"]], ["failed", "passed"]);
    assert_eq!(verified["rebuilt"]["entries"], json!([1, 35]));
    let text = shown(dir.path(), "verify data --verbose", 1);
    assert!(text.contains("pages    BAD") && text.contains("wal      ok"), "{text}");
    shown(dir.path(), "report data -o report.html", 1);
    let page = fs::read_to_string(dir.path().join("report.html")).unwrap();
    assert!(page.contains("data-pages=\"13\"") && page.contains("mark damage"));
    assert!(page.contains("Rebuilt: "));
}

#[test]
fn a_db_on_which_etcd_panics_is_not_said_to_start() {
    let dir = case("verify-blames-wal");
    let found = said(dir.path(), "doctor data", 1);
    let summary = found["summary"].as_str().unwrap();
    assert!(
        summary.ends_with("will not start until the damaged files are moved away"),
        "{summary}"
    );
    assert_eq!(found["members"][0]["start"]["outcome"], "fails");
    let info = said(dir.path(), "info data", 0);
    assert_eq!(outcomes(&info), ["unsupported", "fails", "fails", "fails"]);
    assert!(info["servers"].as_array().unwrap().iter().all(|it| it["starts"] == false));
    // etcd rebuilds a missing db.
    fs::remove_file(dir.path().join("data/member/snap/db")).unwrap();
    assert_eq!(said(dir.path(), "info data", 0)["servers"][2]["outcome"], "starts");
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn every_command_says_once_what_it_rebuilt() {
    let dir = case("verify-blames-wal");
    for (line, code) in [
        ("verify data", 1),
        ("info data", 0),
        ("doctor data", 1),
        ("report data -o OUT.html", 1),
        ("restore data --data-dir OUT-restored", 0),
        ("save data OUT-saved.db", 0),
        ("compact data OUT-compacted.db", 0),
        ("recover data --data-dir OUT-recovered", 0),
        ("recover data --output OUT-recovered.db", 0),
    ] {
        let text = shown(dir.path(), &line.replace("OUT", "text"), code);
        assert_eq!(text.matches(REBUILT).count(), 1, "{line}: {text}");
        let answer = said(dir.path(), &line.replace("OUT", "json"), code);
        let holder = if line.starts_with("doctor") { &answer["members"][0] } else { &answer };
        assert_eq!(holder["rebuilt"]["dbState"], "damaged", "{line}: {answer}");
    }
    let restored = said(dir.path(), "restore data --dry-run", 0);
    assert!(codes(&restored).contains(&"page-id"), "{restored}");
    assert_eq!(restored["checked"], json!(["structure", "wal-checksums"]));
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_checksum_of_a_snapshot_is_listed_when_a_wal_continues_it() {
    let dir = demo_files();
    let dir = &dir.path().join("practice");
    let lines = [
        "recover damaged old.db --data-dir new --dry-run",
        "restore old.db --source-wal-dir damaged/member/wal --dry-run",
    ];
    for line in lines {
        let written = said(dir, line, 0);
        let checked = written["checked"].as_array().unwrap();
        assert!(
            checked.starts_with(&["sha256", "structure", "wal-checksums"].map(Value::from)),
            "{written}"
        );
        assert!(!written["verified"].as_str().unwrap().contains("unnoticed"), "{written}");
    }
    let verified = said(dir, "verify old.db --wal-dir damaged/member/wal", 0);
    assert_eq!(statuses(&verified)["trailer"], "passed");
    flip_byte(&dir.join("old.db"), 1);
    assert!(shown(dir, lines[1], 1).contains("SHA-256"));
    assert!(!outcomes(&said(dir, "info old.db", 1)).contains(&"starts"));
}

#[test]
fn a_db_that_equals_its_wal_has_no_unnoticed_changes() {
    let dir = demo_files();
    let written = said(dir.path(), "recover practice/data --data-dir new --dry-run", 0);
    assert_eq!(written["checked"], json!(["structure", "wal-checksums", "against-wal"]));
    assert!(!written["verified"].as_str().unwrap().contains("unnoticed"), "{written}");
}

#[test]
fn a_downgrade_is_not_offered() {
    let dir = demo_files();
    let info = said(dir.path(), "info practice/old.db", 0);
    assert_eq!(outcomes(&info), ["unsupported", "unsupported", "starts", "starts"]);
}

#[test]
fn data_of_a_newer_release_is_not_judged_by_an_older_one() {
    let dir = case("newer-release-cannot-start");
    let found = said(dir.path(), "doctor data", 0);
    assert_eq!(found["verdict"], "healthy");
    assert!(
        found["summary"].as_str().unwrap().contains("not been tested with etcd 3.8"),
        "{found}"
    );
    assert!(codes(&found).contains(&"untested-release"), "{found}");
    assert_eq!(found["next"][0]["command"], "systemctl start etcd");
    assert_eq!(said(dir.path(), "hashkv data", 0)["hash"], 3_446_459_228_u32);
    let asked = said(dir.path(), "doctor data --for-etcd 3.7", 0);
    assert_eq!(asked["members"][0]["start"]["outcome"], "fails");
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_wal_that_was_cut_is_not_called_a_harmless_crash() {
    let dir = unpack("crashed-36");
    let segment =
        fs::read_dir(dir.path().join("data/member/wal")).unwrap().map(|it| it.unwrap().path());
    let segment =
        segment.filter(|path| path.extension().is_some_and(|it| it == "wal")).max().unwrap();
    fs::File::options().write(true).open(segment).unwrap().set_len(2_400_000).unwrap();
    for line in
        ["restore data --data-dir new", "save data new.db", "keys data", "verify data", "info data"]
    {
        let text = shown(dir.path(), line, 1);
        assert!(
            text.contains("incomplete copy") && !text.contains("by the crash; it was never"),
            "{text}"
        );
    }
    assert!(shown(dir.path(), "verify data", 1).starts_with("data: POSSIBLY INCOMPLETE"));
    shown(dir.path(), "keys data --to 2000", 0);
    let found = said(dir.path(), "doctor data", 1);
    assert_eq!(found["members"][0]["start"]["outcome"], "unknown");
    assert!(
        found["nextStep"].as_str().unwrap().starts_with("check that the WAL is complete"),
        "{found}"
    );
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_flag_that_leaves_a_file_out_gives_no_promise_of_a_start() {
    let dir = demo_files();
    let dir = &dir.path().join("practice");
    let db = dir.join("data/member/snap/db");
    let mut bytes = fs::read(&db).unwrap();
    let value = br#""change":181,"#;
    for at in 0..bytes.len() - value.len() {
        if bytes[at..].starts_with(value) {
            bytes[at + value.len() - 2] = b'7';
        }
    }
    fs::write(db, bytes).unwrap();
    assert_eq!(outcomes(&said(dir, "info data", 0))[2], "wrong-data");
    for flag in ["--no-wal", "--from-wal"] {
        assert_eq!(outcomes(&said(dir, &format!("info data {flag}"), 0))[2], "unknown");
    }
    assert_eq!(statuses(&said(dir, "verify data --from-wal", 0))["against-wal"], "skipped");
    let written = said(dir, "recover data --data-dir new --dry-run", 0);
    assert_eq!(written["checked"], json!(["structure", "wal-checksums"]));
    assert_eq!(written["rebuilt"]["dbState"], "damaged");
}
