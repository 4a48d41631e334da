//! Runs the examples, because they are the first code that users copy.

use std::{
    fs,
    path::Path,
    process::{Command, Output},
};

use crate::members::unpack;

/// Runs an example. Cargo builds the examples together with all tests, but not for this test alone.
fn example(name: &str, args: &[&Path]) -> Output {
    let own = std::env::current_exe().unwrap();
    let program = own.parent().unwrap().parent().unwrap().join("examples").join(name);
    if !program.exists() {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(["build", "--quiet", "--package", "etcdsnap-engine", "--examples"]);
        assert!(cargo.status().unwrap().success(), "{name} does not build");
    }
    Command::new(program).args(args).output().unwrap()
}

fn stdout(name: &str, args: &[&Path]) -> String {
    let output = example(name, args);
    assert!(output.status.success(), "{name}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn the_examples_work() {
    let dir = unpack("crashed-36");
    let (data, db) = (dir.path().join("data"), dir.path().join("data/member/snap/db"));
    let all = stdout("keys_of_crashed_member", &[&data, Path::new("")]);
    let some = stdout("keys_of_crashed_member", &[&data, Path::new("/app/key-001")]);
    let expected: Vec<&str> = all.lines().filter(|line| line.starts_with("/app/key-001")).collect();
    assert_eq!(some.lines().collect::<Vec<_>>(), expected);
    assert!(all.lines().count() > expected.len() && !expected.is_empty(), "{all}");
    let (asked, keys) = (stdout("three_questions", &[&data]), all.lines().count());
    assert!(
        asked.starts_with(&format!("intact: true\n{keys} keys"))
            && asked.lines().count() == keys + 2,
        "{asked}"
    );
    let verified = stdout("verify", &[&data]);
    assert!(verified.ends_with(": sound\n"), "{verified}");
    // The db alone lacks the changes from the log.
    let differences = stdout("diff", &[&db, &data]);
    assert!(differences.lines().count() > 10 && differences.contains("added, "), "{differences}");
    let snapshot = dir.path().join("night.db");
    let piped = example("snapshot_to_pipe", &[&data]);
    assert!(piped.status.success(), "{:?}", String::from_utf8_lossy(&piped.stderr));
    fs::write(&snapshot, piped.stdout).unwrap();
    let alike = stdout("diff", &[&snapshot, &data]);
    assert_eq!(alike, "0 added, 0 changed, 0 removed\n");
    let fresh = dir.path().join("fresh");
    stdout("restore_member", &[&snapshot, &fresh]);
    let restored = stdout("keys_of_crashed_member", &[&fresh, Path::new("")]);
    assert_eq!(restored, all);
    // A damaged file must be reported as damaged.
    let mut bytes = fs::read(&snapshot).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&snapshot, bytes).unwrap();
    assert_eq!(example("verify", &[&snapshot]).status.code(), Some(1));
}

#[test]
fn the_readme_shows_an_example_that_runs_here() {
    let (_, code) = include_str!("../../examples/three_questions.rs").split_once("\n\n").unwrap();
    let readme = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../README.md")).unwrap();
    assert!(readme.contains(&format!("```rust\n{code}```")), "the README lacks\n{code}");
}

/// Limits the number of lines that a task needs, without documentation and imports.
#[test]
fn the_examples_are_short() {
    for name in ["keys_of_crashed_member", "verify", "diff", "snapshot_to_pipe", "three_questions"]
    {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("examples/{name}.rs"));
        let text = fs::read_to_string(path).unwrap();
        let (_, body) = text.split_once("fn main()").unwrap();
        let lines = body.lines().skip(1).filter(|line| !matches!(line.trim(), "" | "}"));
        assert!(lines.count() <= 15, "{name}");
    }
}
