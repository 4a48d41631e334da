//! Keys and names with control characters. Guards against output that a terminal obeys, and against a printed command that
//! writes or deletes another key than the one that it is shown for.

use std::{
    collections::BTreeSet,
    ffi::OsStr,
    fs::{self, File},
    os::unix::ffi::OsStrExt as _,
    path::Path,
    time::{Duration, UNIX_EPOCH},
};

use serde_json::Value;
use tempfile::TempDir;

use crate::{
    inspect::facts::{case, json},
    manual::terminal::on_terminal,
    support::program::{etcdsnap_command, guarded_command},
};

/// The names in the case, and whether a command line can pass them. Each is the end of several keys, and names a user and a role.
const NAMES: [(&[u8], bool); 11] = [
    (b"0\x1b[2J\n", false),
    (b"1\x1b[2J", true),
    (b"2\n", false),
    (b"3\0x", false),
    (b"4\x7f", true),
    ("5\u{9b}2J".as_bytes(), true),
    ("6\u{202e}exe".as_bytes(), true),
    (b"7\xff\n", false),
    (b"8\xff", true),
    ("9\u{3164}".as_bytes(), true),
    (b"a\r'a' \"b\" !c", true),
];

/// Stand-ins for the programs, which print their arguments with a NUL byte after each.
const PROGRAMS: &str =
    r#"etcdsnap() { printf '%s\0' "$@"; }; etcdctl() { etcdsnap "$@"; }; kubectl() { cat; }"#;

/// A member in `data`, and two snapshots in `backups`. The later one lacks most of the keys.
fn files() -> TempDir {
    let dir = case("escape-in-undo-line");
    for (name, seconds) in [("backups/1.db", 1_700_000_000), ("backups/2.db", 1_700_100_000)] {
        let time = UNIX_EPOCH + Duration::from_secs(seconds);
        File::open(dir.path().join(name)).unwrap().set_modified(time).unwrap();
    }
    dir
}

fn is_raw(c: char) -> bool {
    (c.is_control() && c != '\n') || matches!(c, '\u{202e}' | '\u{3164}')
}

/// Returns both outputs of a command, which must have nothing that a terminal obeys or hides.
fn shown<W: AsRef<OsStr>>(dir: &Path, words: impl IntoIterator<Item = W>) -> String {
    let mut command = etcdsnap_command();
    let ran = command.args(words).current_dir(dir).env_remove("COLUMNS").output().unwrap();
    let text = String::from_utf8([ran.stdout, ran.stderr].concat());
    let text = text.unwrap_or_else(|_| panic!("{command:?} prints invalid UTF-8"));
    assert!(!text.contains(is_raw) && !text.contains("Usage:"), "{command:?}: {text:?}");
    text
}

/// Types the command after `lead` on each line of `text` into two shells. Returns the argument at `position` of each.
fn typed(text: &str, lead: &str, position: usize) -> BTreeSet<Vec<u8>> {
    let argument = |line: &str| {
        let [first, second] = ["sh", "bash"].map(|shell| {
            let script = format!("{PROGRAMS}\n{}", line.trim_start_matches("undo: "));
            let ran = guarded_command(shell).args(["-c", &script]).output().unwrap();
            assert!(ran.status.success() && ran.stderr.is_empty(), "{line}: {ran:?}");
            ran.stdout.split(|byte| *byte == 0).nth(position).unwrap().to_vec()
        });
        assert_eq!(first, second, "{line}");
        first
    };
    text.lines().map(str::trim_start).filter(|line| line.starts_with(lead)).map(argument).collect()
}

/// `prefix` with each name that a command line can pass.
fn passable(prefix: &str) -> BTreeSet<Vec<u8>> {
    let names = NAMES.iter().filter(|(_, is_passable)| *is_passable);
    names.map(|(name, _)| [prefix.as_bytes(), name].concat()).collect()
}

#[test]
fn the_undo_of_a_key_in_a_folder_names_that_key_or_is_left_out() {
    let dir = files();
    for prefix in ["/app/", "-"] {
        let text = shown(dir.path(), ["history", "backups", "--prefix", "--", prefix]);
        assert_eq!(typed(&text, "undo: etcdsnap put-back", 3), passable(prefix), "{text}");
        assert_eq!(text.matches("no command is shown").count(), 4, "{text}");
    }
}

#[test]
fn the_undo_of_an_object_in_a_folder_names_that_object_or_is_left_out() {
    let dir = files();
    let text = shown(dir.path(), "kube history backups configmaps -n ns".split(' '));
    let mut expected = passable("configmaps/");
    // A key that is not UTF-8 holds no object.
    expected.retain(|name| str::from_utf8(name).is_ok());
    assert_eq!(typed(&text, "undo: etcdsnap kube get", 3), expected, "{text}");
}

#[test]
fn the_undo_of_a_deletion_in_the_wal_names_that_key_or_is_left_out() {
    let dir = files();
    for (name, is_passable) in NAMES.into_iter().filter(|(name, _)| !name.contains(&0)) {
        let key = [b"/app/", name].concat();
        let text = shown(dir.path(), ["get".as_ref(), "data".as_ref(), OsStr::from_bytes(&key)]);
        let expected = BTreeSet::from_iter(is_passable.then_some(key));
        assert_eq!(typed(&text, "undo: etcdsnap put-back", 3), expected, "{text}");
        assert_eq!(text.contains("no command is shown"), !is_passable, "{text}");
    }
}

#[test]
fn the_repair_of_an_object_deletes_that_key_or_has_no_command() {
    let dir = files();
    assert!(!shown(dir.path(), "kube check backups/2.db".split(' ')).contains("etcdctl del"));
    let text = shown(dir.path(), "kube check backups/2.db --verbose".split(' '));
    let mut expected = passable("/registry/pods/bad/");
    expected.retain(|key| str::from_utf8(key).is_ok());
    assert_eq!(typed(&text, "etcdctl del", 1), expected, "{text}");
}

#[test]
fn a_printed_command_names_exactly_its_file() {
    let dir = files();
    let path = b"backups/1\x1b[2J\xff\n";
    fs::rename(dir.path().join("backups/1.db"), dir.path().join(OsStr::from_bytes(path))).unwrap();
    let text = shown(dir.path(), "history backups /app/1 --prefix".split(' '));
    assert_eq!(typed(&text, "undo: etcdsnap put-back", 1), [path.to_vec()].into(), "{text}");
}

#[test]
#[ignore = "slow: runs in the gate"]
fn text_for_people_has_no_control_character_even_in_a_pipe() {
    let dir = files();
    for line in [
        "auth backups/1.db",
        "members backups/1.db",
        "doctor data --verbose",
        "restore backups/1.db --data-dir out --dry-run",
        "recover data --data-dir out --dry-run",
        "diff backups/1.db backups/2.db",
        "wal data",
        "history backups / --prefix",
        "kube history backups -A",
        "kube check backups/1.db",
        "kube top backups/1.db",
        "kube deleted data -A",
        "kube encryption backups/1.db",
    ] {
        for format in crate::support::sweep::amount(&["simple"][..], &["simple", "table", "fields"])
        {
            shown(dir.path(), line.split(' ').chain(["-w", format]));
        }
    }
}

#[test]
fn json_and_yaml_are_escaped_on_a_terminal_and_the_json_means_the_same() {
    let dir = files();
    let env = [("NO_COLOR", "1")];
    for line in ["kube audit data", "kube deleted data all -n ns --clean"] {
        let text = on_terminal(dir.path(), line, &env);
        assert!(text.contains(r"6\u202eexe") && !text.contains(is_raw), "{line}: {text:?}");
    }
    let text = on_terminal(dir.path(), "auth backups/1.db -w json", &env);
    let piped = json(&["auth", dir.path().join("backups/1.db").to_str().unwrap(), "-w", "json"]);
    assert!(!text.contains(is_raw), "{text:?}");
    assert_eq!(serde_json::from_str::<Value>(&text).unwrap()["users"], piped["users"]);
    assert!(piped["users"].to_string().contains('\u{202e}'));
}

#[test]
fn a_line_break_in_an_object_begins_no_line_on_a_terminal() {
    let dir = files();
    let get = "kube get backups/1.db configmaps -n ns -q --no-headers -o";
    for (format, prefix) in [
        ("name", "configmap/"),
        ("custom-columns=NAME:.metadata.name", ""),
        (r#"jsonpath={range.items[*]}{.metadata.name}{"\n"}{end}"#, ""),
    ] {
        let line = format!("{get} {format}");
        let text = on_terminal(dir.path(), &line, &[]);
        assert!(text.contains(&format!("\n{prefix}2\\n\n")), "{format}: {text:?}");
        assert!(!text.contains("\n\n") && !text.contains(is_raw), "{format}: {text:?}");

        let piped = etcdsnap_command().args(line.split(' ')).current_dir(&dir).output().unwrap();
        let piped = String::from_utf8(piped.stdout).unwrap();
        assert!(piped.contains(&format!("\n{prefix}2\n\n")), "{format}: {piped:?}");
    }
}

#[test]
fn a_line_break_in_an_argument_begins_no_line_of_a_usage_error() {
    for line in [
        "a\nforged",
        "status a.db b\nforged",
        "status a.db --a\nforged",
        "status a.db -w a\nforged",
        "keys a.db --rev=1\nforged",
        "keys a.db --at 1\nforged",
        "status a.db AGE-SECRET-KEY-1sesame00\nsesame",
    ] {
        let ran = etcdsnap_command().args(line.split(' ')).output().unwrap();
        let said = String::from_utf8(ran.stderr).unwrap();
        assert_eq!(ran.status.code(), Some(2), "{line:?}");
        assert!(!said.contains("\nforged") && !said.contains("sesame"), "{said}");
        assert_eq!(said.contains(r"\nforged"), line.contains("forged"), "{said}");
    }
}
