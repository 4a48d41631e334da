//! The interface for scripts, before any file is opened: exit codes, output streams, help, and the set of commands
//! and flags.

use std::fs::File;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Output, Stdio};

use crate::{support::golden::assert_golden, support::program::etcdsnap_command};

fn etcdsnap(args: &[&str]) -> Command {
    let mut command = etcdsnap_command();
    command.args(args).env_remove("COLUMNS").stdin(Stdio::null());
    command
}

fn run(args: &[&str]) -> (Option<i32>, String, String) {
    let Output { status, stdout, stderr } = etcdsnap(args).output().unwrap();
    (status.code(), String::from_utf8(stdout).unwrap(), String::from_utf8(stderr).unwrap())
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn help_of_every_command_is_on_stdout_with_code_0_and_has_an_example() {
    let commands = [
        "",
        "save",
        "status",
        "verify",
        "restore",
        "compact",
        "defrag",
        "hashkv",
        "check",
        "info",
        "members",
        "demo",
        "archive",
        "put-back",
        "explain",
        "bench",
        "keys",
        "get",
        "find",
        "leases",
        "auth",
        "alarms",
        "wal",
        "doctor",
        "snapshot",
        "history",
        "log",
        "what-happened",
        "diff",
        "top",
        "pages",
        "page",
        "buckets",
        "redact",
        "report",
        "carve",
        "salvage",
        "export-v2",
        "repair-membership",
        "kube",
        "kube get",
        "kube deleted",
        "kube check",
        "kube top",
        "kube export",
        "kube history",
        "kube diff",
        "kube audit",
        "kube certs",
        "kube who-can",
        "kube can-i",
        "kube encryption",
        "kube up",
        "serve",
        "node",
        "node stop",
        "node start",
        "node rejoin",
    ];
    for command in commands {
        let args: Vec<&str> = command.split_whitespace().chain(["--help"]).collect();
        let (code, stdout, stderr) = run(&args);
        assert_eq!((code, stderr.as_str()), (Some(0), ""), "{command}");
        assert!(stdout.contains("Example:\n  etcdsnap "), "{stdout}");
        assert_golden(
            &format!(
                "help/{}.txt",
                if command.is_empty() { "etcdsnap" } else { command }.replace(' ', "-")
            ),
            &stdout,
        );
    }
}

#[test]
fn both_spellings_have_the_same_flags() {
    for command in ["save", "status", "restore"] {
        let (plain, nested) =
            (run(&[command, "--help"]).1, run(&["snapshot", command, "--help"]).1);
        assert_eq!(plain, nested.replace("etcdsnap snapshot ", "etcdsnap "));
    }
}

#[test]
fn the_version_is_on_stdout_with_code_0() {
    let (code, stdout, stderr) = run(&["--version"]);
    assert_eq!((code, stderr.as_str()), (Some(0), ""));
    let (version, commit) = (env!("CARGO_PKG_VERSION"), env!("COMMIT"));
    assert_eq!(stdout, format!("etcdsnap {version} (commit {commit})\n"));
    assert_eq!(run(&["version"]).1, stdout);
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn usage_errors_are_on_stderr_with_code_2() {
    let cases: &[&[&str]] = &[
        &[],
        &["frobnicate"],
        &["snapshot"],
        &["snapshot", "frobnicate"],
        &["status"],
        &["status", "a.db", "b.db"],
        &["status", "a.db", "--frobnicate"],
        &["status", "a.db", "-w", "protobuf"],
        &["status", "a.db", "--threads", "0"],
        &["status", "a.db", "--threads", "1000000"],
        &["status", "a.db", "--progress", "sometimes"],
        &["status", "a.db", "--rev", "5"],
        &["verify"],
        &["page", "a.db"],
        &["page", "a.db", "x"],
        &["history", "a.db"],
        &["log", "a.db", "--from", "0"],
        &["diff"],
        &["diff", "a.db", "b.db", "c.db"],
        &["top", "a.db", "--limit", "100001"],
        &["save", "out.db"],
        &["save", "--data-dir", "d"],
        &["hashkv", "a.db", "--rev", "-1"],
        &["hashkv", "a.db", "--rev", "9223372036854775808"],
        &["hashkv", "a.db", "--rev", "5", "--at", "-2h"],
        &["hashkv", "a.db", "--at", "yesterday"],
        &["restore"],
        &["restore", "a.db", "--bump-revision", "5"],
        &["restore", "a.db", "--mark-compacted"],
        &["snapshot", "restore", "a.db", "--mark-compacted=true"],
        &["restore", "a.db", "--bump-revision", "-5", "--mark-compacted"],
        &["restore", "a.db", "--skip-hash-check=perhaps"],
        &["demo", "a.db"],
        &["explain", "page-di"],
    ];
    for args in cases {
        let (code, stdout, stderr) = run(args);
        assert_eq!((code, stdout.as_str()), (Some(2), ""), "{args:?}");
        assert!(!stderr.is_empty(), "{args:?}");
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn demo_keeps_its_files_only_in_a_new_private_directory() {
    let dir = tempfile::tempdir().unwrap();
    let (code, stdout, stderr) = run(&["demo", "--keep", dir.path().to_str().unwrap()]);
    assert_eq!((code, stdout.as_str()), (Some(2), ""), "{stderr}");
    assert_eq!(dir.path().read_dir().unwrap().count(), 0);
    let new = dir.path().join("new");
    assert_eq!(run(&["demo", "--keep", new.to_str().unwrap()]).0, Some(0));
    assert_eq!(new.metadata().unwrap().permissions().mode() & 0o777, 0o700);
    for file in ["data/member/snap/db", "backup.db", "restored/member/snap/db", "clients.txt"] {
        assert!(new.join(file).is_file(), "{file}");
    }
}

#[test]
fn demo_recovers_on_one_screen_and_leaves_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let ran = etcdsnap(&["demo"]).current_dir(&dir).env("TMPDIR", ".").output().unwrap();
    let screen = String::from_utf8([ran.stdout, ran.stderr].concat()).unwrap();
    assert!(ran.status.success(), "{screen}");
    for words in [
        "cause: ",
        "RECOVERED: 228 keys, with every write found in these files",
        "from:      old.db with the WAL of damaged",
        "verified:  the snapshot's SHA-256 checksum",
        "old.db     148 correct, 80 missing, 4 outdated",
        "recovered  228 correct, 0 missing, 0 outdated",
    ] {
        assert!(screen.contains(words), "{screen}");
    }
    assert!(screen.lines().count() <= 24, "{screen}");
    assert!(screen.lines().all(|line| line.chars().count() <= 100), "{screen}");
    assert_eq!(dir.path().read_dir().unwrap().count(), 0);
}

#[test]
fn a_closed_pipe_ends_the_program_quietly() {
    let mut child = etcdsnap(&["restore", "--help"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    drop(child.stdout.take());
    let output = child.wait_with_output().unwrap();
    assert_eq!(
        (output.status.code(), String::from_utf8(output.stderr).unwrap().as_str()),
        (Some(0), "")
    );
}

#[test]
fn a_closed_or_full_stderr_does_not_cause_a_panic() {
    let full = File::options().write(true).open("/dev/full").unwrap();
    let status = etcdsnap(&["frobnicate"]).stderr(full).status().unwrap();
    assert_eq!(status.code(), Some(2));
}
