//! The help as a person reads it. Guards against a list in which the way out of an emergency is hard to find, and against a
//! `-h` that scrolls its examples off the screen.

use crate::support::program::etcdsnap_command;

fn run(words: &str, columns: &str) -> (Option<i32>, String, String) {
    let mut command = etcdsnap_command();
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

/// Returns every command, such as `get`, `kube` and `kube get`.
fn commands() -> Vec<String> {
    let names = |listing: &str| {
        let names = listing.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        Vec::from_iter(names.filter(|name| !["", "help"].contains(name)).map(str::to_owned))
    };
    let mut commands = names(&overview("--help", "100"));
    for parent in ["kube", "node", "snapshot"] {
        let inner = names(&overview(&format!("{parent} --help"), "100"));
        commands.extend(inner.iter().map(|name| format!("{parent} {name}")));
    }
    assert!(commands.len() > 60, "{commands:?}");
    commands
}

#[test]
fn the_short_help_shows_the_main_commands_in_30_lines() {
    let (code, help, stderr) = run("-h", "80");
    assert_eq!((code, stderr.as_str()), (Some(0), ""));
    assert!(help.lines().count() <= 30 && help.lines().all(|line| line.len() <= 80), "{help}");
    assert!(
        help.contains("\n\nWhen etcd is down:\n  doctor ") && !help.contains("hashkv"),
        "{help}"
    );
    assert!(help.ends_with(" commands: etcdsnap --help\n"), "{help}");
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_short_help_of_a_command_begins_with_examples_and_fits_40_lines() {
    for command in commands() {
        let (code, help, stderr) = run(&format!("{command} -h"), "80");
        assert_eq!((code, stderr.as_str()), (Some(0), ""), "{command}");
        let lines = Vec::from_iter(help.lines());
        assert!(lines.len() <= 40 && lines.iter().all(|it| it.chars().count() <= 80), "{help}");
        assert!(lines[2].starts_with("Example") && lines[3].starts_with("  etcdsnap "), "{help}");
        assert!(!help.contains("--threads") && !help.contains("--no-wal"), "{help}");
        assert!(help.ends_with(&format!(": etcdsnap {command} --help\n")), "{help}");
    }
}

#[test]
fn the_commands_that_connect_list_the_connection_flags() {
    let connecting = "save,archive,put-back,doctor,recover,restore,node stop,node start,node rejoin,snapshot save,snapshot restore";
    for command in connecting.split(',') {
        let help = run(&format!("{command} --help"), "100").1;
        for flag in ["--endpoints <URL>", "--cacert <FILE>", "--cert <FILE>", "--key <FILE>"] {
            assert!(help.lines().any(|line| line.trim() == flag), "{command}: {flag}");
        }
    }
    assert!(!run("get --help", "100").1.contains("--endpoints"));
}

#[test]
fn the_overview_begins_with_doctor_and_has_one_short_line_for_each_command() {
    let wide = overview("--help", "200");
    assert!(wide.starts_with("When etcd is down:\n  doctor "), "{wide}");
    assert!(wide.lines().all(|line| line.len() < 80), "{wide}");
    for words in ["--help", "help", "-q --help"] {
        assert_eq!(overview(words, "80"), wide, "{words}");
    }
}

#[test]
fn a_narrow_terminal_gets_the_whole_overview() {
    let (narrow, wide) = (overview("--help", "40"), overview("--help", "80"));
    assert!(narrow.lines().all(|line| line.len() <= 40), "{narrow}");
    assert!(narrow.split_whitespace().eq(wide.split_whitespace()), "{narrow}");
}

#[test]
#[ignore = "slow: runs in the gate"]
fn own_flags_come_before_the_global_ones() {
    let global = [
        "--write-out",
        "--threads",
        "--quiet",
        "--verbose",
        "--progress",
        "--no-mmap",
        "--identity",
        "--allow-plaintext-temp",
        "--no-plaintext-temp",
        "--entry",
        "--max-unpacked",
    ];
    for command in commands() {
        let help = run(&format!("{command} --help"), "100").1;
        let (own, rest) = help.split_once("\nGlobal options:\n").expect(&command);
        // A description is indented further than its flag.
        let listed = rest.lines().filter(|it| it.starts_with("  -") || it.starts_with("      --"));
        let flags = listed.filter_map(|it| it.split(' ').find(|word| word.starts_with("--")));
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
    let example = "\n  etcdsnap prune /backups --keep-daily 7 --keep-weekly 4 --dry-run\n";
    assert!(run("prune -h", "30").1.contains(example));
}

#[test]
fn a_missing_command_gets_the_short_help_as_an_error() {
    for (words, asked) in [("", "-h"), ("-q", "-h"), ("kube", "kube -h")] {
        assert_eq!(run(words, "80"), (Some(2), String::new(), run(asked, "80").1), "{words}");
    }
}

#[test]
fn a_narrow_command_names_the_better_one() {
    let overview = overview("--help", "80");
    for (command, better) in
        [("check", "`verify`"), ("status", "`verify`"), ("salvage", "`recover`")]
    {
        let help = run(&format!("{command} -h"), "100").1;
        assert!(help.lines().next().unwrap().contains(better), "{help}");
        let line = overview.lines().find(|it| it.starts_with(&format!("  {command} "))).unwrap();
        assert!(line.contains(better), "{line}");
    }
}
