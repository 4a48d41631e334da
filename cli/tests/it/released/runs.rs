//! Runs the command lines of `runs.txt`, and compares their exit codes and JSON fields with those of the release.

use std::{collections::HashMap, fs, process::Output};

use super::{
    desk::Desk,
    fields::Fields,
    record::{Program, Release, recorded_by_running},
};
use crate::support::sweep::sample_or;

/// The README's command checks only a few groups of runs.
fn selected_lines(release: &Release, record: &str) -> Vec<String> {
    let groups: &[&str] = sample_or(&["get: ", "hashkv: ", "members: "], &[""]);
    let mut lines = release.lines(record);
    lines.retain(|line| groups.iter().any(|group| line.starts_with(group)));
    lines
}

/// Returns the fields that `program` prints in the runs of `release`, and the runs that end differently. Releases share
/// most of their lines, so `done` keeps the output of each.
fn run_all(
    release: &Release,
    program: &Program,
    done: &mut HashMap<String, Output>,
) -> (Fields, Vec<String>) {
    let (desk, mut fields, mut breaks) = (Desk::new(), Fields::default(), Vec::new());
    let out = desk.path().join("out");
    for line in selected_lines(release, "runs.txt") {
        let (group, run) = line.split_once(": exit ").unwrap();
        let (code, words) = run.split_once(": ").unwrap();
        let ran = done.entry(words.to_owned()).or_insert_with(|| {
            words.split(' ').for_each(|word| desk.provide(word));
            fs::create_dir(&out).unwrap();
            let ran = program.command(desk.path()).args(words.split(' ')).output().unwrap();
            fs::remove_dir_all(&out).unwrap();
            ran
        });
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
    let mut done = HashMap::new();
    for release in recorded_by_running() {
        release.record("fields.txt", |program| {
            let (fields, wrong) = run_all(release, program, &mut HashMap::new());
            assert_eq!(wrong, [""; 0], "runs.txt does not describe the release");
            fields.lines()
        });
        let (fields, mut breaks) = run_all(release, &Program::today(), &mut done);
        breaks.extend(fields.breaks(&selected_lines(release, "fields.txt")));
        release.assert_kept(&breaks);
    }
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
    for release in recorded_by_running() {
        let runs = release.lines("runs.txt");
        let lines = release.lines("commands.txt");
        let commands = lines.iter().filter_map(|line| line.strip_prefix("etcdsnap"));
        let commands = commands.filter(|line| !line.contains(" -") && !line.contains('<'));
        for command in commands.map(str::trim).filter(|command| !others.contains(command)) {
            let start = format!(": {command} ");
            assert!(runs.iter().any(|run| run.contains(&start)), "{}: {command}", release.0);
        }
    }
}
