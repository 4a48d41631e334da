//! The answers of `doctor`, `recover`, `list` and `prune` on every stored case. Guards against a change of an answer that nobody has
//! meant. `testdata/README.md` says how to read a difference.

use std::{
    fs,
    path::Path,
    process::{Command, Stdio},
    time::{Duration, SystemTime},
};

use serde_json::Value;

use crate::{
    inspect::facts::{case_into, testdata},
    support::answers::{describe, keep},
    support::golden::assert_golden,
};

/// The names in `dir`, sorted. Keys and notes are no inputs.
fn inputs(dir: &Path) -> Vec<String> {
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

fn answers_of_case(name: &str) -> String {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("case");
    fs::create_dir(&dir).unwrap();
    let began = root.path().metadata().unwrap().modified().unwrap();
    case_into(name, &dir);
    set_fixed_times(&dir, began);
    let without_root =
        |bytes: &[u8]| String::from_utf8_lossy(bytes).replace(root.path().to_str().unwrap(), "");
    let mut lines = String::new();
    for command in commands(&dir) {
        let ran = Command::new(env!("CARGO_BIN_EXE_etcdsnap"))
            .args(command.split_whitespace().chain(["-w", "json", "--threads", "1"]))
            .current_dir(&dir)
            .stdin(Stdio::null())
            .output()
            .unwrap();
        let text = without_root(&ran.stdout);
        let values = serde_json::Deserializer::from_str(&text).into_iter::<Value>();
        let answer = Value::Array(values.map(Result::unwrap).collect());
        let title = format!("{name}: {command}");
        let errors = without_root(&ran.stderr);
        keep(&title, &format!("{answer:#}\n{errors}"));
        lines += &format!("{title}: exit {} {}\n", ran.status.code().unwrap(), describe(&answer));
    }
    lines
}

#[test]
fn the_answers_on_the_stored_cases_stay_as_they_are() {
    let names = inputs(&testdata().join("cases"));
    let (first, second) = names.split_at(names.len() / 2);
    let of = |names: &[String]| String::from_iter(names.iter().map(|name| answers_of_case(name)));
    let found = std::thread::scope(|scope| {
        let other = scope.spawn(|| of(second));
        of(first) + &other.join().unwrap()
    });
    assert_golden("answers.txt", &found);
}
