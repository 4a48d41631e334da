//! The help as a person reads it. Guards against a list in which the way out of an emergency is hard to find.

use std::{fs, path::Path, process::Command};

fn run(words: &str, columns: &str) -> (Option<i32>, String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_etcdsnap"));
    let ran = command.args(words.split_whitespace()).env("COLUMNS", columns).output().unwrap();
    let [stdout, stderr] = [ran.stdout, ran.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    (ran.status.code(), stdout, stderr)
}

/// Returns the headings and commands that `words` list on a terminal with `columns`.
fn overview(words: &str, columns: &str) -> String {
    let (code, help, stderr) = run(words, columns);
    assert_eq!((code, stderr.as_str()), (Some(0), ""), "{words}");
    let (_, rest) = help.split_once("<COMMAND>\n\n").unwrap();
    rest.split_once("\nOptions:\n").unwrap().0.to_owned()
}

#[test]
fn the_overview_begins_with_doctor_and_has_one_short_line_for_each_command() {
    let wide = overview("--help", "200");
    assert!(wide.starts_with("When etcd is down:\n  doctor "), "{wide}");
    assert!(wide.lines().all(|line| line.len() < 80), "{wide}");
    for words in ["--help", "-h", "help", "-q --help"] {
        assert_eq!(overview(words, "80"), wide, "{words}");
    }
}

#[test]
fn a_narrow_terminal_gets_the_whole_overview() {
    let (narrow, wide) = (overview("-h", "40"), overview("-h", "80"));
    assert!(narrow.lines().all(|line| line.len() <= 40), "{narrow}");
    assert!(narrow.split_whitespace().eq(wide.split_whitespace()), "{narrow}");
}

#[test]
fn own_flags_come_before_the_global_ones() {
    let global = [
        "--write-out",
        "--threads",
        "--quiet",
        "--progress",
        "--no-mmap",
        "--identity",
        "--no-plaintext-temp",
        "--entry",
        "--max-unpacked",
    ];
    let golden = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/help"));
    let names = golden.unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    for name in names.filter(|name| name != "etcdsnap.txt") {
        let command =
            name.trim_end_matches(".txt").replace("kube-", "kube ").replace("node-", "node ");
        let help = run(&format!("{command} -h"), "100").1;
        let (own, rest) = help.split_once("\nGlobal options:\n").expect(&command);
        let (listed, _) = rest.split_once("\n\n").unwrap();
        let flags = listed.split_whitespace().filter(|word| word.starts_with("--"));
        assert_eq!(Vec::from_iter(flags), global, "{command}");
        assert!(own.contains("\nOptions:\n"), "{command}");
    }
}

#[test]
fn help_with_a_command_is_the_help_of_that_command() {
    for command in ["doctor", "kube get", "snapshot save"] {
        let help = run(&format!("help {command}"), "100");
        assert!(help.1.contains(&format!("Usage: etcdsnap {command} ")), "{help:?}");
        assert_eq!(help, run(&format!("{command} --help"), "100"));
    }
}

#[test]
fn a_word_for_a_task_suggests_its_command() {
    for (words, suggested) in [
        ("backup", "exists: 'save'\n"),
        ("-w json backup /var/lib/etcd out.db", "exists: 'save'\n"),
        ("help backup", "exists: 'save'\n"),
        ("snapshot backup out.db", "exists: 'save'\n"),
        ("kube backup", "exists: 'export'\n"),
        ("shrink", "exist: 'defrag', 'compact'\n"),
        ("fix", "exist: 'doctor', 'recover', 'salvage'\n"),
        ("undo", "'put-back'"),
        ("docter", "'doctor'"),
    ] {
        let (code, stdout, stderr) = run(words, "100");
        assert_eq!((code, stdout.as_str()), (Some(2), ""), "{words}");
        assert!(stderr.contains(suggested), "{words}: {stderr}");
    }
    assert!(!run("snapshot shrink", "100").2.contains("compact"));
}

/// The first half of a wrapped `prune … --dry-run` would remove backups.
#[test]
fn no_example_is_wrapped() {
    for command in ["", "prune", "restore", "salvage", "kube certs", "snapshot restore"] {
        let examples = |columns| {
            let help = run(&format!("{command} --help"), columns).1;
            help.split_once("\n\nExample:\n").expect(command).1.to_owned()
        };
        assert_eq!(examples("30"), examples("100"), "{command}");
    }
}

#[test]
fn no_command_at_all_leads_to_doctor() {
    let (code, stdout, stderr) = run("", "80");
    assert_eq!((code, stdout.as_str()), (Some(2), ""));
    assert!(stderr.contains("etcdsnap doctor") && !stderr.contains("hashkv"), "{stderr}");
    assert!(stderr.contains("recover BACKUP --apply"), "{stderr}");
    assert!(stderr.lines().count() <= 24 && stderr.lines().all(|it| it.len() <= 80), "{stderr}");
}

#[test]
fn a_narrow_command_names_the_better_one() {
    let overview = overview("--help", "80");
    for (command, better) in
        [("check", "`verify`"), ("status", "`verify`"), ("salvage", "`recover`")]
    {
        let help = run(&format!("{command} -h"), "100").1;
        assert!(help.split_once("Usage:").unwrap().0.contains(better), "{help}");
        let line = overview.lines().find(|it| it.starts_with(&format!("  {command} "))).unwrap();
        assert!(line.contains(better), "{line}");
    }
}
