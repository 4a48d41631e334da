//! Runs the examples, because they are the first code that users copy.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Output},
};

use crate::members::unpack;

/// Finds an example. Cargo builds the examples together with all tests, but not for this test alone.
fn program(name: &str) -> PathBuf {
    let own = std::env::current_exe().unwrap();
    let build_dir = own.ancestors().find(|dir| dir.ends_with("build")).unwrap();
    let program = build_dir.with_file_name("examples").join(name);
    if !program.exists() {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(["build", "--quiet", "--package", "etcdsnap-engine", "--examples"]);
        assert!(cargo.status().unwrap().success(), "{name} does not build");
    }
    program
}

fn example(name: &str, args: &[&Path]) -> Output {
    Command::new(program(name)).args(args).output().unwrap()
}

fn stdout(name: &str, args: &[&Path]) -> String {
    let output = example(name, args);
    assert!(output.status.success(), "{name}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_examples_work() {
    let dir = unpack("crashed-36");
    let (data, db) = (dir.path().join("data"), dir.path().join("copy.db"));
    fs::copy(data.join("member/snap/db"), &db).unwrap();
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
    assert!(verified.ends_with(": intact\n"), "{verified}");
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

/// The bodies of the README's blocks in a language.
fn blocks(language: &str) -> Vec<&'static str> {
    let fenced = include_str!("../../README.md").split("```").skip(1).step_by(2);
    fenced.filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n')).collect()
}

/// Each program is followed by its command line and its output, of which `…` leaves out the rest.
#[test]
fn the_programs_of_the_readme_print_what_it_shows() {
    let dir = unpack("kube-36");
    let (programs, runs) = (blocks("rust"), blocks("console"));
    assert_eq!([programs.len(), runs.len()], [6; 2]);
    for (code, run) in programs.into_iter().zip(runs) {
        let (line, shown) = run.strip_prefix("$ ").unwrap().split_once('\n').unwrap();
        let (name, args) = line.split_once(' ').unwrap();
        assert_eq!(source(name).split_once("\n\n").unwrap().1, code, "{name}");
        let ran =
            Command::new(program(name)).args(args.split(' ')).current_dir(&dir).output().unwrap();
        assert!(ran.status.success(), "{ran:?}");
        let printed = String::from_utf8(ran.stdout).unwrap();
        let fits =
            shown.strip_suffix("…\n").map_or(printed == shown, |start| printed.starts_with(start));
        assert!(fits, "{line} prints\n{printed}");
    }
}

#[test]
fn the_program_of_the_main_readme_reads_a_snapshot_that_was_made_from_given_keys() {
    let dir = tempfile::tempdir().unwrap();
    let snapshot = dir.path().join("small.db");

    stdout("make_snapshot", &[&snapshot, "/a=1".as_ref(), "/b=2".as_ref()]);

    assert_eq!(stdout("get_key", &[&snapshot, "/b".as_ref()]), "2\n");
    stdout("restore_member", &[&snapshot, &dir.path().join("restored")]);
    let program = source("get_key");
    assert!(include_str!("../../../README.md").contains(program.split_once("\n\n").unwrap().1));
}

#[test]
fn the_readme_names_every_feature() {
    let (_, rest) = include_str!("../../Cargo.toml").split_once("[features]\n").unwrap();
    for (name, _) in
        rest.lines().take_while(|line| !line.is_empty()).filter_map(|line| line.split_once(" = "))
    {
        assert!(
            name == "default" || include_str!("../../README.md").contains(&format!("`{name}`")),
            "{name}"
        );
    }
}

/// The limit counts allocated memory, and no mapped file.
#[test]
fn a_db_beyond_the_memory_limit_can_be_mapped_but_not_loaded() {
    let dir = unpack("kube-36");
    let db = dir.path().join("data/member/snap/db");
    let wanted = stdout("large_db", &[&db]);
    fs::File::options().write(true).open(&db).unwrap().set_len(256 << 20).unwrap();
    let limited = |name| {
        let mut shell = Command::new("sh");
        shell.args(["-ec", r#"ulimit -d 65536; exec "$0" "$1""#]).arg(program(name)).arg(&db);
        shell.env("RAYON_NUM_THREADS", "2").output().unwrap()
    };
    assert_eq!(String::from_utf8(limited("large_db").stdout).unwrap(), wanted);
    assert!(!limited("list_pods").status.success());
}

fn source(name: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("examples/{name}.rs")))
        .unwrap()
}

/// Limits the number of lines that a task needs, without documentation and imports.
#[test]
fn the_examples_are_short() {
    for name in ["keys_of_crashed_member", "verify", "diff", "snapshot_to_pipe", "three_questions"]
    {
        let text = source(name);
        let (_, body) = text.split_once("fn main()").unwrap();
        let lines = body.lines().skip(1).filter(|line| !matches!(line.trim(), "" | "}"));
        assert!(lines.count() <= 15, "{name}");
    }
}
