//! Guards against tests whose results depend on the etcd of their host.

use crate::support::program::{ETCDSNAP, guarded_command};

/// The missing manifest keeps the command away from the host even if the guard is broken.
#[test]
#[cfg_attr(not(debug_assertions), ignore = "a release build has no guard")]
fn a_script_of_a_test_cannot_examine_the_host() {
    let dir = tempfile::tempdir().unwrap();
    let script = r#""$0" doctor $NO_INPUTS --manifest missing.yaml"#;

    let mut shell = guarded_command("sh");
    let ran = shell.args(["-c", script, ETCDSNAP]).current_dir(&dir).output().unwrap();

    assert_eq!(ran.status.code(), Some(99), "{ran:?}");
}

#[test]
fn every_process_is_started_through_the_guard() {
    let mut grep = guarded_command("grep");
    grep.args(["-rlE", "Command::new[(]|CARGO_BIN_[E]XE", "tests/it"]);

    let found = grep.current_dir(env!("CARGO_MANIFEST_DIR")).output().unwrap();

    assert_eq!(String::from_utf8_lossy(&found.stdout), "tests/it/support/program.rs\n");
}
