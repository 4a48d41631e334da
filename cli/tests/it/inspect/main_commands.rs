//! What the main commands print on a terminal with 80 columns, for an intact and for a damaged member. Guards against a layout that
//! drifts apart between commands, and against a diagnosis that scrolls off the screen.

use std::{
    fs::{self, File},
    os::unix::fs::FileExt as _,
    path::Path,
    process::Stdio,
};

use tempfile::TempDir;

use crate::{
    inspect::facts::unpack, recovery::recover::shown, support::golden::assert_golden,
    support::program::etcdsnap_command,
};

const ROWS: usize = 24;
const COLUMNS: usize = 80;
const PAGE_BYTES: usize = 4096;

const COMMANDS: [&str; 6] = [
    "doctor PATH",
    "verify PATH",
    "info PATH",
    "restore PATH --data-dir restored",
    "recover PATH --data-dir recovered",
    "save PATH backup.db",
];

/// A directory with `bad`, a member whose db has zeros in pages 100 to 102. etcd panics on it.
fn damaged() -> TempDir {
    let dir = unpack("kube-36");
    fs::rename(dir.path().join("data"), dir.path().join("bad")).unwrap();
    let db = File::options().write(true).open(dir.path().join("bad/member/snap/db")).unwrap();
    db.write_all_at(&[0; 3 * PAGE_BYTES], 100 * PAGE_BYTES as u64).unwrap();
    dir
}

/// Returns standard output, standard error and the exit code of a command that wraps its output as on a terminal.
fn on_screen(dir: &Path, line: &str) -> (String, String, i32) {
    let mut program = etcdsnap_command();
    program.args(line.split(' ')).current_dir(dir).stdin(Stdio::null());
    let ran = program.env("COLUMNS", COLUMNS.to_string()).env("TZ", "UTC").output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (text(ran.stdout), text(ran.stderr), ran.status.code().unwrap())
}

/// Replaces everything in `text` that depends on the machine.
fn anywhere(dir: &Path, text: &str) -> String {
    let masked = |line: &str| match line.split_once(" needed, ") {
        Some((needed, _)) => format!("{needed} needed, SO MUCH free\n"),
        None if line.starts_with("  owner: ") => "  owner:     THIS USER\n".to_owned(),
        None if line.ends_with("B/s\n") => {
            format!("{} in SO MANY s, SO MUCH/s\n", line.rsplit_once(" in ").unwrap().0)
        }
        None => line.replace(dir.to_str().unwrap(), "DIR"),
    };
    text.split_inclusive('\n').map(masked).collect()
}

fn transcript(dir: &Path, path: &str) -> String {
    let one = |command: &str| {
        let line = command.replace("PATH", path);
        let (stdout, stderr, code) = on_screen(dir, &line);
        let stderr = if stderr.is_empty() { stderr } else { format!("[stderr]\n{stderr}") };
        anywhere(dir, &format!("$ etcdsnap {line}\n{stdout}{stderr}[exit code {code}]\n\n"))
    };
    COMMANDS.map(one).concat()
}

#[test]
fn the_main_commands_on_an_intact_member() {
    assert_golden("main/intact.txt", &transcript(unpack("kube-36").path(), "data"));
}

#[test]
fn the_main_commands_on_a_damaged_member() {
    assert_golden("main/damaged.txt", &transcript(damaged().path(), "bad"));
}

#[test]
fn the_diagnosis_of_one_damaged_member_fits_one_screen() {
    let (stdout, stderr, code) = on_screen(damaged().path(), "doctor bad");
    let screen = stdout + &stderr;
    assert_eq!(code, 1, "{screen}");
    assert!(screen.lines().count() <= ROWS, "{screen}");
    assert!(screen.lines().all(|line| line.chars().count() <= COLUMNS), "{screen}");
}

#[test]
#[ignore = "slow: runs in the gate"]
fn details_that_need_no_action_need_verbose() {
    let dir = damaged();
    let recover = "recover bad --data-dir new --dry-run";
    for (line, code, detail) in [
        ("verify bad", 1, "\n  records "),
        ("verify bad", 1, "etcdsnap explain CODE"),
        (recover, 0, "\n  quota: "),
        (recover, 0, "[leases]"),
        ("restore snapshot.db --dry-run", 0, "\n  WAL: "),
    ] {
        assert!(!shown(dir.path(), line, code).contains(detail), "{line}: {detail}");
        let verbose = shown(dir.path(), &format!("{line} --verbose"), code);
        assert!(verbose.contains(detail), "{line}: {verbose}");
    }
}

#[test]
fn a_real_save_or_restore_states_its_duration_and_rate() {
    let dir = unpack("clean-36");
    for (line, label) in [
        ("save snapshot.db plain.db", "  size: "),
        ("save snapshot.db packed.zst", "  format: "),
        ("restore snapshot.db --data-dir new", "  db size: "),
    ] {
        assert!(!shown(dir.path(), &format!("{line} --dry-run"), 0).contains("B/s"), "{line}");
        let told = shown(dir.path(), line, 0);
        let fact = told.lines().find(|fact| fact.starts_with(label)).expect(&told);
        let (seconds, rate) = fact.split_once(" in ").expect(&told).1.split_once(" s, ").unwrap();
        assert!(seconds.parse::<f64>().is_ok() && rate.ends_with("B/s"), "{told}");
    }
}

#[test]
fn a_plain_restore_mentions_apply_only_on_request_or_beside_a_running_etcd() {
    let dir = unpack("clean-36");
    for (flags, is_said) in [
        ("--data-dir new", false),
        ("--data-dir more -v", true),
        ("--dry-run -v", false),
        ("--data-dir other -v -w json", false),
    ] {
        let told = shown(dir.path(), &format!("restore snapshot.db {flags}"), 0);
        assert_eq!(told.contains("does not affect a running etcd"), is_said, "{told}");
        assert_eq!(told.contains("--apply"), is_said, "{told}");
    }
}

#[test]
fn the_command_after_an_error_wraps_only_on_a_terminal() {
    let dir = unpack("kube-36");
    let flags = "--initial-cluster-token a-rather-long-token --data-dir a-rather-long-name";
    let line = format!("restore data/member/snap {flags}");
    let last_line = |text: &str| text.rsplit_once("\nnext: ").unwrap().1.to_owned();
    let piped = last_line(&shown(dir.path(), &line, 2));
    assert!(piped.ends_with(&format!("{flags}\n")) && piped.lines().count() == 1, "{piped}");
    let wrapped = last_line(&on_screen(dir.path(), &line).1);
    assert!(wrapped.contains(" \\\n"), "{wrapped}");
    let words = wrapped.split_whitespace().filter(|word| *word != "\\");
    assert!(words.eq(piped.split_whitespace()), "{wrapped}");
}
