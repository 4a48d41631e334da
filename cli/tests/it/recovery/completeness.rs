//! Results that may lack data although no file is damaged. Guards against exit code 0 for them, and
//! against a first line that contradicts the exit code.

use std::path::Path;

use crate::{inspect::facts::case, support::program::etcdsnap_command};

/// Runs `line` in `dir`, and returns its exit code and its output.
fn run(dir: &Path, line: &str) -> (Option<i32>, String) {
    let ran = etcdsnap_command().args(line.split(' ')).current_dir(dir).output().unwrap();
    (ran.status.code(), String::from_utf8([ran.stdout, ran.stderr].concat()).unwrap())
}

#[track_caller]
fn expect(dir: &Path, line: &str, code: i32, words: &str) {
    let (actual, said) = run(dir, line);
    assert!(actual == Some(code) && said.contains(words), "{line}: {actual:?}: {said}");
}

#[test]
fn every_copy_that_omits_v2_keys_exits_with_1() {
    let dir = case("v2store-35");
    for line in [
        "save d saved.db",
        "compact d compacted.db",
        "restore d --data-dir restored",
        "salvage d --output salvaged.db",
        "recover d --output recovered.db",
    ] {
        expect(dir.path(), line, 1, "v2");
        expect(
            dir.path(),
            &format!("{line}2.db --dry-run -w json"),
            1,
            r#""integrity":"incomplete""#,
        );
    }
    // These make no copy.
    expect(dir.path(), "verify d", 0, "OK");
    expect(dir.path(), "keys d", 0, "");
}

#[test]
fn a_recovery_needs_the_data_dirs_of_a_quorum() {
    let dir = case("one-behind-35");
    expect(dir.path(), "recover n3 --output lagging.db", 1, "other members may have later writes");
    expect(dir.path(), "recover n1 n3 --output quorum.db", 0, "with every write found");

    expect(dir.path(), "recover n3 --rev 2 --output chosen.db", 0, "as requested");
    expect(dir.path(), "recover quorum.db --output from-backup.db", 0, "RECOVERED");
    expect(dir.path(), "doctor n3", 0, "HEALTHY");
    expect(dir.path(), "verify n3", 0, "OK");
}

#[test]
fn a_report_prints_ok_only_with_exit_code_0() {
    let dir = case("archive-newest-history-is-empty");
    expect(dir.path(), "report a -o lost.html", 1, "a: RECOVERABLE WITH LOSS;");
    let dir = case("one-behind-35");
    expect(dir.path(), "report n1 -o intact.html", 0, "n1: OK;");
}
