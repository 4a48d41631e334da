//! The answers of `doctor`, `recover`, `list` and `prune` on every stored case. Guards against a change of an answer that nobody has
//! meant. `testdata/README.md` says how to read a difference.

use std::{
    fs,
    path::Path,
    process::Stdio,
    time::{Duration, SystemTime},
};

use rayon::prelude::*;

use crate::{
    inspect::facts::{case_into, testdata},
    support::answers::{assert_pinned, describe, keep},
    support::program::etcdsnap_command,
    support::sweep::sampled,
};

/// The names in `dir`, sorted. Keys and notes are no inputs.
pub fn inputs(dir: &Path) -> Vec<String> {
    let names = fs::read_dir(dir).unwrap().map(|it| it.unwrap().file_name().into_string().unwrap());
    let is_other = |name: &str| {
        [".txt", ".json", ".yaml", ".key", ".md", ".sh"].iter().any(|end| name.ends_with(end))
    };
    let mut names = Vec::from_iter(names.filter(|name| !is_other(name)));
    names.sort();
    names
}

fn commands(dir: &Path) -> Vec<String> {
    let names = inputs(dir);
    // Some cases only have a log for `explain`. Without a path, `doctor` would examine the host.
    if names.is_empty() {
        return Vec::new();
    }

    let all = names.join(" ");
    let mut commands =
        vec![format!("doctor {all}"), format!("recover {all} --dry-run --output ../out.db")];
    let is_folder =
        |name: &&String| dir.join(name).is_dir() && !dir.join(name).join("member").is_dir();
    for folder in names.iter().filter(is_folder).map(String::as_str).chain(["."]) {
        commands.push(format!("recover {folder} --dry-run --output ../out.db"));
        commands.push(format!("list {folder}"));
        commands.push(format!("prune {folder} --dry-run --keep-last 1 --by-file-time"));
    }
    // The only input may be a directory.
    commands.dedup();
    commands
}

/// Gives one fixed time to all at and below `path` that has got its time from the unpacking, which `began` then.
fn set_fixed_times(path: &Path, began: SystemTime) {
    let Ok(metadata) = path.symlink_metadata() else { return };
    if metadata.is_dir() {
        fs::read_dir(path).unwrap().for_each(|it| set_fixed_times(&it.unwrap().path(), began));
    }
    if !metadata.is_symlink() && (began..=SystemTime::now()).contains(&metadata.modified().unwrap())
    {
        let time = SystemTime::UNIX_EPOCH + Duration::from_secs(1_798_000_000);
        fs::File::open(path).unwrap().set_modified(time).unwrap();
    }
}

fn answers_of_case(name: &str) -> Vec<String> {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("case");
    fs::create_dir(&dir).unwrap();
    let began = root.path().metadata().unwrap().modified().unwrap();
    case_into(name, &dir);
    set_fixed_times(&dir, began);
    let without_root =
        |bytes: &[u8]| String::from_utf8_lossy(bytes).replace(root.path().to_str().unwrap(), "");
    let mut answers = Vec::new();
    for command in commands(&dir) {
        let ran = etcdsnap_command()
            .args(command.split_whitespace().chain(["-w", "json", "--threads", "1"]))
            .current_dir(&dir)
            .stdin(Stdio::null())
            .output()
            .unwrap();
        let title = format!("{name}: {command}");
        let output = without_root(&ran.stdout);
        let errors = without_root(&ran.stderr);
        keep(&title, &format!("{output}\n{errors}"));

        let code = ran.status.code().unwrap();
        let is_usage_error = errors.lines().any(|line| {
            ["usage:", "Usage:", "example:"].iter().any(|label| line.starts_with(label))
        });
        assert!(code <= 2 && !is_usage_error, "{title}: {errors}");

        let description = match output.is_empty() {
            true => describe_refusal(&errors),
            false => describe(&serde_json::from_str(&output).unwrap()),
        };
        answers.push(format!("{title}\n  exit {code}\n{description}"));
    }
    answers
}

/// A refusal has no JSON, so only its message shows a reviewer whether it is the intended one.
fn describe_refusal(errors: &str) -> String {
    let lines =
        errors.lines().filter(|line| line.starts_with("error:") || line.starts_with("next:"));
    String::from_iter(lines.map(|line| format!("  {line}\n")))
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_answers_on_the_stored_cases_stay_as_they_are() {
    let names = Vec::from_iter(sampled(12, inputs(&testdata().join("cases"))));

    let answers: Vec<String> =
        names.par_iter().flat_map_iter(|name| answers_of_case(name)).collect();

    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/answers.txt");
    assert_pinned(path.as_ref(), &answers);
}
