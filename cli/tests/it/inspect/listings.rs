//! `history`, `log`, `wal` and the diffs on a terminal and in a pipe. Guards against columns without a header, and against
//! headers or colours in what scripts read.

use std::path::Path;

use crate::{
    inspect::facts::unpack, manual::terminal::on_terminal, support::program::etcdsnap_command,
};

/// The key that the last entry of `kube-36` writes.
const KEY: &str = "/registry/endpointslices/default/kubernetes";
const WIDE: [(&str, &str); 1] = [("COLUMNS", "200")];

/// Returns standard output in a pipe. `COLUMNS` is set, which must not make it a terminal.
fn piped(dir: &Path, command: &str) -> String {
    let mut program = etcdsnap_command();
    program.args(command.split(' ')).current_dir(dir).env("COLUMNS", "40");
    String::from_utf8(program.output().unwrap().stdout).unwrap()
}

#[test]
fn a_terminal_has_a_header_above_each_column() {
    let dir = unpack("kube-36");
    let time = ("TIME (UTC, ESTIMATED)", "21:25:44 or later");
    for (command, columns) in [
        (format!("history data {KEY}"), vec![("REVISION", "792 "), time, ("OP", "put")]),
        ("log data --tail 3".to_owned(), vec![("REVISION", "792 "), time, ("KEY", KEY)]),
        (
            "wal data --tail 3".to_owned(),
            vec![("INDEX", "  817"), time, ("OUTCOME", "applied"), ("OP", "txn put"), ("KEY", KEY)],
        ),
    ] {
        let text = on_terminal(dir.path(), &format!("{command} -q"), &WIDE);
        let (header, last) = (text.lines().next().unwrap(), text.lines().last().unwrap());
        assert_eq!(text.matches("2026-11-23").count(), 1, "{text}");
        for (name, cell) in columns {
            let at = header.find(name).expect(&text);
            assert!(last[at..].starts_with(cell), "{name}:\n{text}");
        }
    }
}

#[test]
fn a_narrow_terminal_shows_whole_keys() {
    let dir = unpack("kube-36");
    for command in ["log data --tail 3 -q", "wal data --tail 3 -q"] {
        let text = on_terminal(dir.path(), command, &[]);
        assert!(text.ends_with(&format!("\n    {KEY}\n")), "{text}");
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
    }
}

#[test]
fn a_terminal_only_shows_the_json_of_a_request_with_verbose() {
    let dir = unpack("kube-36");
    let wal = |more: &str| on_terminal(dir.path(), &format!("wal data --tail 3{more}"), &WIDE);
    assert!(!wal("").contains('{'));
    let text = wal(" --verbose");
    for part in ["+0x014d950", "revision 792", "by ca17fdb0abfca854", r#"{"success":[{"put""#] {
        assert!(text.contains(part), "{text}");
    }
}

#[test]
fn a_pipe_has_one_line_for_each_record_and_no_header() {
    let dir = unpack("kube-36");
    let time = "2026-11-23T21:25:44Z..?";
    for (command, lines, last) in [
        (
            format!("history data {KEY}"),
            2,
            format!("792/0 {time} put version 2 created 202 371 bytes"),
        ),
        (
            "log data --tail 3".to_owned(),
            3,
            format!("792/0 {time} put {KEY} version 2 created 202"),
        ),
        (
            "wal data --tail 3".to_owned(),
            3,
            format!(
                "entry         817    2 applied           txn (success) put {KEY} revision 792 {time} by"
            ),
        ),
    ] {
        let text = piped(dir.path(), &command);
        assert_eq!(text.lines().count(), lines, "{text}");
        assert!(text.lines().last().unwrap().contains(&last), "{text}");
    }
    let events = on_terminal(dir.path(), "log data --tail 3 -o timesketch -q", &[]);
    assert!(events.lines().all(|line| line.starts_with('{')), "{events}");
}

#[test]
fn the_signs_of_a_diff_only_have_colours_on_a_terminal() {
    let dir = unpack("kube-36");
    for command in ["diff data --from 600", "kube diff data --from 600"] {
        let text = on_terminal(dir.path(), command, &[]);
        for sign in ["\x1b[32m+\x1b[0m ", "\x1b[33m~\x1b[0m ", "\x1b[31;1m-\x1b[0m "] {
            assert!(text.lines().any(|line| line.starts_with(sign)), "{command}: {sign:?}");
        }
        assert!(!piped(dir.path(), command).contains('\x1b'));
    }
}

#[test]
fn a_terminal_only_shows_hard_states_on_request() {
    let dir = unpack("kube-36");
    let wal = |more: &str| on_terminal(dir.path(), &format!("wal data --tail 6{more}"), &WIDE);
    assert_eq!(wal("").matches("applied").count(), 6);
    assert_eq!(wal(" --type state").matches("commit=").count(), 6);
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_table_keeps_its_answer_at_80_columns() {
    let dir = unpack("clean-36");
    std::fs::create_dir(dir.path().join("backups")).unwrap();
    for seconds in ["1700000000", "1700090000"] {
        let mut save = etcdsnap_command();
        save.args(["save", "data", "backups/"]).env("SOURCE_DATE_EPOCH", seconds);
        assert!(save.current_dir(&dir).output().unwrap().status.success());
    }

    for (command, headers) in [
        ("list backups", &["FILE", "SIZE", "VERIFIED"][..]),
        ("prune backups --keep-last 1 --dry-run", &["FILE", "ACTION"]),
        ("log data --tail 3 -w table", &["REVISION", "TYPE", "KEY"]),
        (
            "bench --size 1MB --rounds 1 --job restore",
            &["JOB", "OUR SECONDS", "PEER SECONDS", "RATIO"],
        ),
    ] {
        let text = on_terminal(dir.path(), &format!("{command} -q"), &[]);
        let header = text.lines().find(|line| line.contains(headers[0])).expect(&text);
        assert!(
            headers.iter().all(|name| header.contains(name)) && header.chars().count() <= 80,
            "{text}"
        );
    }
}
