//! Runs the command lines of `runs.txt`, and compares their exit codes and JSON fields with those of the release.

use std::fs;

use super::{
    breaks::promised,
    desk::Desk,
    fields::Fields,
    record::{LAST, Program},
};
use crate::support::sweep::sample_or;

/// The README's command checks only a few groups of runs.
fn selected_lines(record: &str) -> Vec<String> {
    let groups: &[&str] = sample_or(&["get: ", "hashkv: ", "members: "], &[""]);
    let mut lines = promised(record);
    lines.retain(|line| groups.iter().any(|group| line.starts_with(group)));
    lines
}

/// Returns the fields that `program` prints in the runs, and the runs that end differently.
fn run_all(program: &Program) -> (Fields, Vec<String>) {
    let (desk, mut fields, mut breaks) = (Desk::new(), Fields::default(), Vec::new());
    let out = desk.path().join("out");
    for line in selected_lines("runs.txt") {
        let (group, run) = line.split_once(": exit ").unwrap();
        let (code, words) = run.split_once(": ").unwrap();
        words.split(' ').for_each(|word| desk.provide(word));
        fs::create_dir(&out).unwrap();
        let ran = program.command(desk.path()).args(words.split(' ')).output().unwrap();
        fs::remove_dir_all(&out).unwrap();
        let stderr = String::from_utf8_lossy(&ran.stderr);
        if ran.status.code() != Some(code.parse().unwrap()) {
            breaks
                .push(format!("`{words}` had exit code {code}, and has {}: {stderr}", ran.status));
        }
        if let Err(error) = fields.add(group, &ran.stdout) {
            breaks.push(format!("`{words}` prints no JSON: {error}"));
        }
        for event in stderr.lines().filter(|line| line.starts_with('{')) {
            fields.add("--progress json", event.as_bytes()).unwrap();
        }
    }
    (fields, breaks)
}

#[test]
fn every_released_exit_code_and_json_field_stays() {
    LAST.record("fields.txt", |program| {
        let (fields, wrong) = run_all(program);
        assert_eq!(wrong, [""; 0], "runs.txt does not describe the release");
        fields.lines()
    });
    let (fields, mut breaks) = run_all(&Program::today());
    breaks.extend(fields.breaks(&selected_lines("fields.txt")));
    LAST.assert_kept(&breaks);
}

#[test]
fn every_released_command_has_a_run() {
    // `served.rs` runs `serve` and `put-back`, and the drills run `node`. The others print no JSON, or only lead to their subcommands.
    let others = [
        "",
        "archive",
        "completion",
        "demo",
        "help",
        "kube",
        "kube help",
        "kube up",
        "node",
        "node help",
        "node rejoin",
        "node start",
        "node stop",
        "put-back",
        "serve",
        "snapshot",
        "snapshot help",
    ];
    let (runs, lines) = (LAST.lines("runs.txt"), LAST.lines("commands.txt"));
    let commands = lines.iter().filter_map(|line| line.strip_prefix("etcdsnap"));
    let commands = commands.filter(|line| !line.contains(" -") && !line.contains('<'));
    for command in commands.map(str::trim).filter(|command| !others.contains(command)) {
        let start = format!(": {command} ");
        assert!(runs.iter().any(|run| run.contains(&start)), "{command}");
    }
}
