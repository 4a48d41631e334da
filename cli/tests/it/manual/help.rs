//! The help as a person reads it. Guards against a list in which the way out of an emergency is hard to find, and against a
//! `-h` that scrolls its examples off the screen.

use std::{collections::BTreeSet, fs};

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

/// Returns the long flags that `help` describes. A description is indented further than its flag.
fn described(help: &str) -> Vec<&str> {
    let has_short = |line: &str| line.starts_with("  -") && line.get(4..6) == Some(", ");
    let labels = help.lines().filter(|line| has_short(line) || line.starts_with("      --"));
    labels.filter_map(|it| it.split([' ', '[']).find(|word| word.starts_with("--"))).collect()
}

/// Returns the long flags that `help` only names, in the section whose heading begins with `heading`.
fn named<'h>(help: &'h str, heading: &str) -> Vec<&'h str> {
    let section = help.split("\n\n").find(|section| section.starts_with(heading));
    let lines = section.unwrap_or_default().lines().skip(1);
    let words = lines.flat_map(|line| line.split([' ', ',', '/']));
    words.filter(|word| word.starts_with("--")).collect()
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
    assert!(help.contains("\n  put-back ") && help.contains("\n  bench "), "{help}");
    assert!(help.ends_with(" commands: etcdsnap --help\n"), "{help}");
}

#[test]
fn the_short_help_of_restore_shows_how_to_bump_the_revision() {
    let help = run("restore -h", "80").1;
    assert!(help.contains("\n  --bump-revision <N> "), "{help}");
}

#[test]
fn the_help_of_restore_fits_240_lines() {
    let (code, help, stderr) = run("restore --help", "80");
    assert_eq!((code, stderr.as_str()), (Some(0), ""));
    let rows = help.lines().count();
    assert!(rows <= 240 && help.lines().all(|it| it.chars().count() <= 80), "{rows}: {help}");
}

#[test]
#[ignore = "slow: runs in the extended checks"]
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
    let topic = run("help connection", "100").1;
    for flag in ["--endpoints <URL>", "--cacert <FILE>", "--cert <FILE>", "--key <FILE>"] {
        assert!(topic.lines().any(|line| line.trim() == flag), "{flag}: {topic}");
    }
    for command in connecting.split(',') {
        let help = run(&format!("{command} --help"), "100").1;
        assert_eq!(named(&help, "Connection options"), described(&topic), "{command}");
        assert!(help.contains(" etcdsnap help connection\n"), "{help}");
        assert!(!described(&help).contains(&"--endpoints"), "{help}");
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
#[ignore = "slow: runs in the extended checks"]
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
    assert_eq!(described(&run("help global", "100").1), global);
    for command in commands() {
        let help = run(&format!("{command} --help"), "100").1;
        let (own, rest) = help.split_once("\nGlobal options:\n").expect(&command);
        assert_eq!(named(&help, "Global options"), global, "{command}");
        assert!(rest.contains(" etcdsnap help global\n"), "{help}");
        assert!(own.contains("\nOptions:\n") && !described(own).contains(&"--threads"), "{help}");
    }
}

/// The man pages come from the definition of the parser, so they have every flag that is not hidden.
#[test]
#[ignore = "slow: runs in the extended checks"]
fn every_flag_of_a_man_page_is_described_in_the_help_or_in_a_topic() {
    let dir = tempfile::tempdir().unwrap();
    assert!(etcdsnap_command().arg("man").arg(dir.path()).output().unwrap().status.success());
    let topics = run("help connection", "100").1 + &run("help global", "100").1;
    for command in commands() {
        let path = dir.path().join(format!("etcdsnap-{}.1", command.replace(' ', "-")));
        let page = fs::read_to_string(path).unwrap().replace("\\-", "-");
        // The label of a flag is a line such as `\fB-q\fR, \fB--quiet\fR`.
        let labels = page.lines().filter(|line| line.starts_with("\\fB-"));
        let words = labels.flat_map(|label| label.split("\\fB"));
        let flags = words.filter_map(|word| Some(word.split_once("\\fR")?.0));
        let in_page = BTreeSet::from_iter(flags.filter(|flag| flag.starts_with("--")));

        let help = run(&format!("{command} --help"), "100").1;
        let shared = [named(&help, "Connection options"), named(&help, "Global options")].concat();
        let in_topics = described(&topics);
        assert!(shared.iter().all(|flag| in_topics.contains(flag)), "{command}: {shared:?}");
        let in_help = BTreeSet::from_iter(described(&help).into_iter().chain(shared));
        assert_eq!(in_help, in_page, "{command}");
    }
}

#[test]
fn a_topic_explains_its_flags_and_is_not_a_command() {
    for (topic, description) in [("global", "- json: "), ("connection", "The password of --user")] {
        let (code, page, stderr) = run(&format!("help {topic}"), "80");
        assert_eq!((code, stderr.as_str()), (Some(0), ""), "{topic}");
        assert!(page.contains(description) && page.lines().all(|it| it.len() <= 80), "{page}");
        assert_eq!(run(&format!("-q help {topic}"), "80").1, page);
        assert!(run("--help", "80").1.contains(&format!("etcdsnap help {topic}")), "{topic}");
        assert_eq!(run(topic, "80").0, Some(2), "{topic}");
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
