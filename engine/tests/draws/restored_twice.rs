//! The danger: an old input has writes that the first of two restores discarded, and `recover`
//! assumes that the backup of the second restore had them.

use etcdsnap_engine::{
    jobs::{PlainWords, doctor::Options, recover},
    progress::Silent,
};
use serde_json::Value;

use crate::harness::{draw::Drawn, life::Life, outcome::Outcome};

const DIR_BEFORE_FIRST_RESTORE: &str = "53/cp1";
const DIR_BETWEEN_RESTORES: &str = "57/cp1";
const FIRST_BACKUP_BETWEEN_RESTORES: &str = "56";
const SECOND_BACKUP_BETWEEN_RESTORES: &str = "60";
const CURRENT_DIR: &str = "87/cp3";

struct RecoveryOfFirstInput {
    exit_code: usize,
    /// The statuses that the per-file summary gives to the parts of the first input.
    statuses: Vec<String>,
    finding_codes: Vec<String>,
}

#[expect(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]
fn recover_from(names: &[&str]) -> RecoveryOfFirstInput {
    let life = Life::kubernetes();
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &&str| Drawn::sound(life.input(name)).write(dir.path());
    let paths = Vec::from_iter(names.iter().map(write));

    let outcome = Outcome(recover::find(&paths, &Options::default(), &Silent, &PlainWords));

    let answer: Value = serde_json::from_str(&outcome.json()).unwrap();
    let reports = answer["recovery"]["ledger"].as_array().unwrap().iter();
    let statuses = reports
        .filter(|report| report["path"] == paths[0].to_str().unwrap())
        .map(|report| report["status"].as_str().unwrap().to_owned())
        .collect();
    let findings = answer["findings"].as_array().unwrap().iter();
    let finding_codes =
        findings.map(|finding| finding["code"].as_str().unwrap().to_owned()).collect();
    RecoveryOfFirstInput { exit_code: outcome.exit(), statuses, finding_codes }
}

#[test]
fn a_dir_with_discarded_writes_is_a_possible_loss() {
    let life = Life::kubernetes();
    let old_moment = life.input(DIR_BEFORE_FIRST_RESTORE).moment;
    assert!(!life.contains(life.input(CURRENT_DIR).moment, old_moment));

    let recovery = recover_from(&[DIR_BEFORE_FIRST_RESTORE, CURRENT_DIR]);

    assert_eq!(recovery.statuses, ["unknown"]);
    assert_eq!(recovery.exit_code, 1);
    assert!(recovery.finding_codes.iter().any(|code| code == "two-histories"));
}

#[test]
fn an_unproven_backup_does_not_prove_that_an_older_dir_is_contained() {
    let recovery =
        recover_from(&[DIR_BETWEEN_RESTORES, SECOND_BACKUP_BETWEEN_RESTORES, CURRENT_DIR]);

    assert_eq!(recovery.statuses, ["unknown"]);
}

#[test]
fn old_backups_are_skipped_without_an_alarm() {
    let recovery =
        recover_from(&[FIRST_BACKUP_BETWEEN_RESTORES, SECOND_BACKUP_BETWEEN_RESTORES, CURRENT_DIR]);

    assert_eq!(recovery.statuses, ["skipped"]);
    assert_eq!(recovery.exit_code, 0);
}
