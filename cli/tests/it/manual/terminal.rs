//! Output on terminals with 60 and 80 columns, in pipes, with `-q`, and with and without colours. Guards against
//! broken tables, lines that are too wide, and colours in files.

use std::{
    fs::File,
    io::Read as _,
    path::Path,
    process::{Command, Stdio},
};

use nix::pty::{OpenptyResult, Winsize, openpty};
use tempfile::TempDir;

use crate::{
    inspect::facts::case_into, support::golden::assert_golden, support::program::etcdsnap_command,
};

/// Typical commands of an administrator with a broken cluster.
const COMMANDS: [&str; 20] = [
    "doctor n1",
    "doctor flip",
    "doctor n1 n2 n4",
    "info n1",
    "info flip -w table",
    "keys n1",
    "members n1",
    "members n1 -w table",
    "status n1 -w table",
    "verify n1",
    "verify flip",
    "verify n1 -w table",
    "history n1 k3",
    "log n1 --from 7",
    "top n1 --limit 2",
    "save n1 out.db --dry-run",
    "save flip out.db",
    "restore n1 --data-dir out --dry-run",
    "info n4",
    "explain two-histories",
];

/// The commands with the most colours.
const FEW: [&str; 2] = ["doctor flip", "verify n1"];

/// Returns three members whose last entry is not known to be committed in any log, and one with a damaged log.
fn members() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    case_into("quorum-committed-37", dir.path());
    case_into("wal-length-flip-35", dir.path());
    std::fs::rename(dir.path().join("d-flip3"), dir.path().join("flip")).unwrap();
    dir
}

fn program(dir: &Path, command: &str, more: &[&str], env: &[(&str, &str)]) -> Command {
    let mut program = etcdsnap_command();
    program.args(command.split(' ')).args(more).current_dir(dir).stdin(Stdio::null());
    program.env_remove("COLUMNS").env_remove("NO_COLOR").env("TERM", "xterm");
    program.envs(env.iter().copied());
    program
}

/// Returns standard output, followed by standard error.
fn piped(dir: &Path, command: &str, more: &[&str], env: &[(&str, &str)]) -> String {
    let ran = program(dir, command, more, env).output().unwrap();
    [ran.stdout, ran.stderr].map(|bytes| String::from_utf8(bytes).unwrap()).join("")
}

/// Returns the output on a terminal with 80 columns.
pub fn on_terminal(dir: &Path, command: &str, env: &[(&str, &str)]) -> String {
    run_on_terminal(program(dir, command, &["--progress", "none"], env))
}

fn run_on_terminal(mut program: Command) -> String {
    let size = Winsize { ws_row: 24, ws_col: 80, ws_xpixel: 0, ws_ypixel: 0 };
    let OpenptyResult { master: screen, slave: line } = openpty(&size, None).unwrap();
    let mut child = program.stdout(line.try_clone().unwrap()).stderr(line).spawn().unwrap();
    // This closes the program's ends of the terminal. Otherwise the reading below would never end.
    drop(program);
    let (mut screen, mut said) = (File::from(screen), Vec::new());
    let mut buffer = [0; 4096];
    // On Linux, reading fails when the other end is closed.
    while let Ok(count @ 1..) = screen.read(&mut buffer) {
        said.extend_from_slice(&buffer[..count]);
    }
    child.wait().unwrap();
    String::from_utf8(said).unwrap().replace("\r\n", "\n")
}

fn all(run: impl Fn(&str) -> String) -> String {
    let said = |command: &&str| format!("$ etcdsnap {command}\n{}\n", anywhere(&run(command)));
    COMMANDS.iter().map(said).collect()
}

/// Returns the lines that are wider than `columns`. Commands to paste and rows of lists may have any width.
fn too_wide(text: &str, columns: usize) -> Vec<&str> {
    let is_whole = |line: &&str| {
        let word = line.trim_start();
        let starts = |words: &[&str]| words.iter().any(|start| word.starts_with(start));
        let command = starts(&[
            "$ ",
            "next: ",
            "etcdsnap ",
            "etcd ",
            "etcdctl ",
            "for try ",
            "--all-members ",
        ]);
        let member = word.chars().take(16).all(|c| c.is_ascii_hexdigit());
        let change = word.split_once(" put ").is_some_and(|(at, _)| at.contains('/'));
        let file = word.split_once("B  ").is_some_and(|(size, _)| size.len() < 8);
        command || member || change || file
    };
    let own = text
        .lines()
        .zip([""].into_iter().chain(text.lines()))
        .filter(|(_, before)| !before.ends_with('\\'));
    own.map(|(line, _)| line)
        .filter(|line| !is_whole(line) && line.chars().count() > columns)
        .collect()
}

/// Removes everything from `said` that depends on the machine.
fn anywhere(said: &str) -> String {
    let free = |line: &str| match line.split_once(" needed, ") {
        Some((needed, _)) => format!("{needed} needed, SO MUCH free\n"),
        None => line.to_owned(),
    };
    let said: String = said.split_inclusive('\n').map(free).collect();
    // The disk space of a file depends on the file system.
    let parts = said.split_inclusive("\n\n");
    parts.map(|part| if part.starts_with("Disk space") { "DISK SPACE\n\n" } else { part }).collect()
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn only_commands_and_records_are_wider_than_the_terminal() {
    let dir = members();
    for columns in ["60", "80"] {
        let text = all(|command| piped(dir.path(), command, &[], &[("COLUMNS", columns)]));
        assert_golden(&format!("terminal/{columns}.txt"), &text);
        assert_eq!(too_wide(&text, columns.parse().unwrap()), [""; 0]);
        assert!(!text.contains('\x1b'));
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_pipe_has_whole_lines_and_no_colours() {
    let dir = members();
    let text = all(|command| piped(dir.path(), command, &[], &[]));
    assert_golden("terminal/pipe.txt", &text);
    assert!(!text.contains('\x1b'));
    for command in FEW {
        let plain = piped(dir.path(), command, &[], &[("NO_COLOR", "1")]);
        assert_eq!(plain, piped(dir.path(), command, &[], &[]));
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn quiet_only_keeps_important_messages_on_standard_error() {
    let dir = members();
    let text = all(|command| piped(dir.path(), command, &["-q"], &[]));
    assert_golden("terminal/quiet.txt", &text);
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_terminal_has_colours_by_default() {
    let dir = members();
    let colours = all(|command| on_terminal(dir.path(), command, &[]));
    assert_golden("terminal/colours.txt", &colours.replace('\x1b', "<ESC>"));
    for (env, command) in [("NO_COLOR", "1"), ("TERM", "dumb")].into_iter().zip(FEW) {
        let plain = on_terminal(dir.path(), command, &[env]);
        assert_eq!(too_wide(&plain, 80), [""; 0]);
        let colours = on_terminal(dir.path(), command, &[]);
        let mut parts = colours.split('\x1b');
        let first = parts.next().unwrap_or_default().to_owned();
        let without = parts.map(|part| part.split_once('m').unwrap().1);
        assert_eq!(first + &without.collect::<String>(), plain);
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn an_unoptimised_build_names_the_fast_one_for_a_large_input_on_a_terminal() {
    let dir = members();
    let dir = dir.path();
    piped(dir, "bench --make large.db --size 300MB --value-size 10000-10000", &[], &[]);
    let notes = |output: String| output.matches("cargo install --locked --path cli").count();

    let expected = usize::from(env!("BUILD_OPT_LEVEL") == "0");
    assert_eq!(notes(run_on_terminal(program(dir, "status large.db", &[], &[]))), expected);
    assert_eq!(notes(run_on_terminal(program(dir, "verify n1", &[], &[]))), 0);
    assert_eq!(notes(piped(dir, "status large.db", &[], &[])), 0);
}
