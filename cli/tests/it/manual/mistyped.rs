//! Mistypes each command that writes files, runs any suggestion, and looks at what has changed.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    process::Output,
};

use fastrand::Rng;

use crate::{
    inspect::facts::unpack,
    support::{
        program::{etcdsnap_command, guarded_command},
        sweep::{amount, sample_or, sampled},
    },
};

const COMMANDS: [&str; 16] = [
    "prune backups --keep-within 7d",
    "save data day-3.db --compact",
    "save data backups/ --keep-within 7d",
    "convert day-1.db day-3.db --compress",
    "compact day-1.db day-3.db --read-back",
    "redact day-1.db day-3.db --quiet",
    "restore day-1.db --data-dir new",
    "recover data day-2.db --output day-3.db",
    "salvage day-1.db --output new",
    "report day-1.db --output day-3.html",
    "verify day-1.db day-2.db --state state.json",
    "defrag --data-dir data --dry-run",
    "prune backups --keep-last 1 --dry-run",
    "prune backups --keep-last 3",
    "save data day-2.db --compact",
    "defrag --data-dir data",
];

const AGE_FLAGS: [&str; 6] =
    ["--older-than", "--max-age", "--retention", "--keep", "--keep-weeks", "--days"];
const PATH_FLAGS: [&str; 8] =
    ["-o", "--out", "--file", "--input", "--snapshot", "--backup", "--target", "--from"];

fn run(dir: &Path, words: &[impl AsRef<str>]) -> Output {
    etcdsnap_command()
        .args(words.iter().map(AsRef::as_ref))
        .current_dir(dir)
        .env_remove("COLUMNS")
        .output()
        .unwrap()
}

fn words_of(line: &str) -> Vec<String> {
    line.split(' ').map(str::to_owned).collect()
}

fn member_with_backups() -> tempfile::TempDir {
    let dir = unpack("crashed-36");
    fs::create_dir(dir.path().join("backups")).unwrap();
    for hour in 0..4 {
        let mut save = etcdsnap_command();
        save.args(["save", "data", "backups/"]).current_dir(&dir);
        save.env("SOURCE_DATE_EPOCH", (1_700_000_000 + 3600 * hour).to_string());
        assert!(save.output().unwrap().status.success());
    }
    assert!(run(dir.path(), &["save", "data", "day-1.db"]).status.success());
    fs::copy(dir.path().join("day-1.db"), dir.path().join("day-2.db")).unwrap();
    dir
}

/// The inode and the time of the last write of each file below `dir`.
fn file_stamps(dir: &Path) -> BTreeMap<PathBuf, String> {
    let mut stamps = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap().map(Result::unwrap) {
        let file = entry.metadata().unwrap();
        if file.is_dir() {
            stamps.extend(file_stamps(&entry.path()));
        } else {
            stamps.insert(entry.path(), format!("{} {:?}", file.ino(), file.modified()));
        }
    }
    stamps
}

struct Trial {
    suggestion: Option<Vec<String>>,
    changed_files: Vec<PathBuf>,
}

fn run_in_copy(original: &Path, words: &[String]) -> Trial {
    let dir = tempfile::tempdir().unwrap();
    assert!(
        guarded_command("cp").arg("-aT").args([original, dir.path()]).status().unwrap().success()
    );
    let before = file_stamps(dir.path());

    let output = run(dir.path(), words);

    let after = file_stamps(dir.path());
    let changed = before.keys().filter(|path| before.get(*path) != after.get(*path));
    let said = String::from_utf8_lossy(&output.stderr);
    Trial {
        suggestion: said
            .lines()
            .find_map(|line| line.strip_prefix("next: etcdsnap "))
            .map(words_of),
        changed_files: changed.map(|path| path.strip_prefix(&dir).unwrap().to_owned()).collect(),
    }
}

fn misspell_flag(words: &mut [String], random: &mut Rng) {
    let flag = words.iter_mut().rfind(|word| word.starts_with("--")).unwrap();
    let position = random.usize(3..flag.len());
    let letter = flag.remove(position);
    if random.bool() {
        flag.insert_str(position, &letter.to_string().repeat(2));
    }
}

fn mistype(words: &mut Vec<String>, random: &mut Rng) {
    let position = random.usize(1..words.len());
    let age = words.iter().position(|word| word == "--keep-within");
    match (random.u8(..6), age) {
        (0..4, Some(age)) => {
            words.truncate(age);
            words.extend([random.choice(AGE_FLAGS).unwrap(), "2"].map(str::to_owned));
        }
        (0..3, _) => words.insert(position, random.choice(PATH_FLAGS).unwrap().to_owned()),
        (3, _) => words.swap(position, position - 1),
        (4, _) => words[position] = words[position].trim_start_matches('-').to_owned(),
        _ => words.extend([random.choice(PATH_FLAGS).unwrap(), "day-2.db"].map(str::to_owned)),
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_suggestion_changes_no_file_that_the_intended_command_would_leave() {
    let dir = member_with_backups();
    let seed = amount(1, fastrand::u64(..));
    let mut random = Rng::with_seed(seed);

    for command in sampled(8, COMMANDS) {
        let intended = words_of(command);
        let allowed = run_in_copy(dir.path(), &intended).changed_files;

        let mut misspelt = intended.clone();
        misspell_flag(&mut misspelt, &mut random);
        let (flag, _) =
            intended.iter().zip(&misspelt).find(|(right, typed)| right != typed).unwrap();
        let said = String::from_utf8(run(dir.path(), &misspelt).stderr).unwrap();
        let tips = [format!("a similar argument exists: '{flag}'"), format!("tip: use {flag}\n")];
        assert!(tips.iter().any(|tip| said.contains(tip)), "seed {seed}: {misspelt:?}: {said}");

        for _ in 0..sample_or(3, amount(10, 100)) {
            let mut typed = intended.clone();
            mistype(&mut typed, &mut random);
            let Some(suggestion) = run_in_copy(dir.path(), &typed).suggestion else { continue };

            let changed = run_in_copy(dir.path(), &suggestion).changed_files;
            assert!(
                changed.iter().all(|path| allowed.contains(path)),
                "seed {seed}: {typed:?} led to {suggestion:?}, which changed {changed:?}"
            );
        }
    }
}

#[test]
fn an_output_is_not_corrected_to_the_name_of_an_earlier_backup() {
    let dir = tempfile::tempdir().unwrap();
    let typed = words_of("snapshot save etcd-31.db --endpoint 127.0.0.1:1");
    let in_empty_dir = run(dir.path(), &typed);

    fs::write(dir.path().join("etcd-30.db"), "").unwrap();

    assert_eq!(run(dir.path(), &typed), in_empty_dir);
}
