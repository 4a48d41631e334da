//! `bench`. Guards against results for jobs that did not run, and against losing hours of measurements to Ctrl-C.

use std::{
    fs,
    io::{BufRead as _, BufReader, Read as _},
    os::unix::{fs::PermissionsExt as _, process::CommandExt as _},
    path::Path,
    process::Stdio,
};

use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::Value;

use crate::{
    inspect::facts::{etcdsnap, json, state, text, unpack},
    support::program::etcdsnap_command,
};

#[test]
#[ignore = "slow: runs in the gate"]
fn levels_of_compression_are_compared_by_size() {
    let dir = unpack("kube-36");
    let (code, printed, said) = bench_in(dir.path(), "snapshot.db --compress=1,19 -w json");
    assert_eq!(code, Some(0), "{said}");
    let answer: Value = serde_json::from_str(&printed).unwrap();
    let [fast, small] = answer["files"][0]["jobs"].as_array().unwrap().as_array().unwrap();
    assert_eq!([&fast["level"], &small["level"]], [1, 19]);
    assert!(small["savedBytes"].as_u64().unwrap() < fast["savedBytes"].as_u64().unwrap());

    let (code, _, said) = bench_in(dir.path(), "snapshot.db --compress=1,19 --job save");
    assert!(code == Some(2) && said.contains("one level"), "{said}");
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn bench_measures_a_synthetic_file() {
    let dir = tempfile::tempdir().unwrap();
    let made = dir.path().join("made.db");
    let said = json(&["bench", "--size", "1MiB", "--make", text(&made), "-w", "json"]);
    assert_eq!(fs::metadata(&made).unwrap().len(), said["bytes"].as_u64().unwrap());
    assert_eq!(json(&["verify", text(&made), "-w", "json"])["sound"], true);
    let before = state(&made);
    let work = dir.path().join("work");
    fs::create_dir(&work).unwrap();
    let all = "status,status-skip-hash,hashkv,hashkv-skip-hash,check,verify,top,carve,diff,save,restore,restore-all,compact,compress";
    let args = ["bench", text(&made), "--rounds=2", "--job", all, "--dir", text(&work), "-w=json"];
    // The conformance tests measure the other programs.
    let ran = etcdsnap_command().args(args).env("PATH", "").output().unwrap();
    assert!(ran.status.success(), "{ran:?}");
    let said: Value = serde_json::from_slice(&ran.stdout).unwrap();
    let warns = String::from_utf8_lossy(&ran.stderr).contains("this build is not optimised");
    assert_eq!(warns, cfg!(debug_assertions), "{ran:?}");
    let jobs = said["files"][0]["jobs"].as_array().unwrap();
    let names: Vec<&str> = jobs.iter().map(|job| job["name"].as_str().unwrap()).collect();
    assert_eq!(names.join(","), all);
    for job in jobs {
        assert_eq!(job["seconds"].as_array().unwrap().len(), 2, "{job}");
        assert!(job["medianSeconds"].as_f64().unwrap() > 0.0, "{job}");
    }
    assert_eq!(said["files"][0]["path"], text(&made));
    assert!(said["machine"]["cores"].as_u64().unwrap() > 0);
    assert!(before == state(&made), "the input changed");
    assert_eq!(fs::read_dir(&work).unwrap().count(), 0, "something is left behind");
    for (args, why) in [
        (["bench", text(&made), "--job", "nothing"].as_slice(), "no job nothing"),
        (&["bench", "--size", "1", "--make", text(&made)], "64KiB"),
        (&["bench", text(&made), "--etcd", text(&work)], "a directory with etcd"),
        (&["bench", "--compare", text(&made), text(&made)], "the JSON of a benchmark"),
    ] {
        let refused = etcdsnap(args);
        let said = String::from_utf8_lossy(&refused.stderr);
        assert_eq!(refused.status.code(), Some(2), "{args:?}: {said}");
        assert!(said.contains(why), "{args:?}: {said}");
    }
}

#[test]
fn an_interrupted_bench_prints_the_finished_rounds() {
    let dir = tempfile::tempdir().unwrap();
    let (made, work) = (dir.path().join("made.db"), dir.path().join("work"));
    fs::create_dir(&work).unwrap();
    json(&["bench", "--size", "1MiB", "--make", text(&made), "-w", "json"]);
    let mut bench = etcdsnap_command()
        .args(["bench", text(&made), "--dir", text(&work), "--rounds", "255", "-w", "json"])
        .env("PATH", "")
        .process_group(0)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut said = BufReader::new(bench.stderr.take().unwrap()).lines().map(Result::unwrap);
    said.find(|line| line.contains("round 3: verify by etcdsnap")).unwrap();
    // A terminal also sends the signal to the command that is being measured.
    kill_process_group(Pid::from_child(&bench), Signal::INT).unwrap();
    let said: Vec<String> = said.collect();
    let mut answer = String::new();
    bench.stdout.take().unwrap().read_to_string(&mut answer).unwrap();
    assert_eq!(bench.wait().unwrap().code(), Some(2), "{said:?}");
    assert!(said.contains(&"error: interrupted".to_owned()), "{said:?}");
    let answer: Value = serde_json::from_str(&answer).unwrap();
    let jobs = answer["files"][0]["jobs"].as_array().unwrap();
    assert_eq!(jobs.len(), 1, "{answer}");
    let rounds = jobs[0]["seconds"].as_array().unwrap().len();
    assert!((2..200).contains(&rounds), "{answer}");
    assert_eq!(fs::read_dir(&work).unwrap().count(), 0, "something is left behind");
}

/// Runs one round of `bench` in `dir`, which is also the only place with other programs. Returns the exit code and both outputs.
fn bench_in(dir: &Path, words: &str) -> (Option<i32>, String, String) {
    let mut bench = etcdsnap_command();
    bench.args(["bench", "--rounds=1"]).args(words.split(' ')).current_dir(dir);
    let ran = bench.env("PATH", dir).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (ran.status.code(), text(ran.stdout), text(ran.stderr))
}

fn measured_in(dir: &Path, words: &str) -> Value {
    let (code, answer, said) = bench_in(dir, &format!("{words} -w json"));
    assert_eq!(code, Some(0), "{said}");
    serde_json::from_str(&answer).unwrap()
}

/// Installs an etcdutl of this version that notes its arguments in `calls`, and copies its input to `seen.db`.
fn spying_etcdutl(dir: &Path, version: &str) {
    let script = format!(
        "#!/bin/sh\n[ $1 = version ] && echo etcdutl version: {version} && exit\necho \"$@\" >> calls\nPATH=/usr/bin:/bin cp $3 seen.db\n"
    );
    fs::write(dir.join("etcdutl"), script).unwrap();
    fs::set_permissions(dir.join("etcdutl"), fs::Permissions::from_mode(0o755)).unwrap();
}

#[test]
fn the_default_output_fits_80_columns_and_has_the_jobs_of_an_operator() {
    let dir = unpack("clean-36");
    spying_etcdutl(dir.path(), "3.6.16");
    let (code, table, said) = bench_in(dir.path(), "snapshot.db");
    assert_eq!(code, Some(0), "{said}");
    assert!(table.lines().all(|line| line.chars().count() <= 80), "{table}");
    assert!(table.contains("save is limited by the stage "), "{table}");

    let answer = measured_in(dir.path(), "snapshot.db");
    let jobs = answer["files"][0]["jobs"].as_array().unwrap();
    assert!(jobs.iter().map(|job| &job["name"]).eq(["verify", "save", "restore"]), "{answer}");
}

#[test]
fn etcdutl_gets_the_bump_if_it_has_that_flag() {
    for (version, has_flag) in [("3.5.10", true), ("3.5.9", false)] {
        let dir = unpack("clean-36");
        spying_etcdutl(dir.path(), version);
        measured_in(dir.path(), "snapshot.db --job restore,restore-all,recover");
        let calls = fs::read_to_string(dir.path().join("calls")).unwrap();
        let bumps = calls.matches("--bump-revision 1000000000 --mark-compacted").count();
        assert_eq!(bumps, if has_flag { 5 } else { 0 }, "{calls}");
    }
}

#[test]
fn a_scaled_snapshot_is_intact_and_has_the_shape_of_its_input() {
    for (member, factor) in [("kube-36", 4), ("clean-34", 3), ("clean-36", 1)] {
        let dir = unpack(member);
        spying_etcdutl(dir.path(), "3.6.16");
        let answer = measured_in(dir.path(), &format!("snapshot.db --job status --scale {factor}"));
        assert_eq!(answer["files"][0]["scale"], factor);

        let (input, scaled) = (dir.path().join("snapshot.db"), dir.path().join("seen.db"));
        assert_eq!(json(&["verify", text(&scaled), "-w", "json"])["sound"], true, "{member}");
        let [one, many] = [&input, &scaled].map(|file| json(&["status", text(file), "-w", "json"]));
        for field in ["totalKey", "totalSize"] {
            let growth = many[field].as_f64().unwrap() / one[field].as_f64().unwrap();
            assert!((growth / f64::from(factor) - 1.0).abs() < 0.05, "{member}: {one} {many}");
        }
    }
}

#[test]
fn a_save_uses_the_options_and_leaves_the_destination_as_it_was() {
    let dir = unpack("clean-36");
    let (backups, input) = (dir.path().join("backups"), dir.path().join("snapshot.db"));
    fs::create_dir(&backups).unwrap();
    fs::write(backups.join("last.db"), "a backup").unwrap();

    for (flags, is_compressed) in [
        ("--destination backups/", true),
        ("--destination backups/last.db", false),
        ("--compress=3", true),
    ] {
        let answer = measured_in(dir.path(), &format!("snapshot.db --job save {flags}"));
        let job = &answer["files"][0]["jobs"][0];
        let saved_bytes = job["savedBytes"].as_u64().unwrap();
        assert_eq!(saved_bytes < fs::metadata(&input).unwrap().len(), is_compressed, "{job}");

        let stages = job["stages"].as_array().unwrap();
        let seconds = |stage: &Value| stage["seconds"].as_f64().unwrap();
        let limiting = stages.iter().find(|stage| stage["name"] == job["limitingStage"]).unwrap();
        assert!(
            stages.len() > 1 && stages.iter().all(|it| seconds(it) <= seconds(limiting)),
            "{job}"
        );
        assert_eq!(fs::read_dir(&backups).unwrap().count(), 1, "something is left behind");
        assert_eq!(fs::read(backups.join("last.db")).unwrap(), b"a backup");
    }

    for (words, why) in [
        ("snapshot.db --job verify --compress", "only the jobs save, save-live and save-direct"),
        ("snapshot.db --destination missing/", "missing/"),
        ("snapshot.db --scale 2 --job kube-get", "no Kubernetes objects"),
        ("snapshot.db --endpoints 127.0.0.1:1", "either a running member or a file"),
    ] {
        let (code, _, said) = bench_in(dir.path(), words);
        assert!(code == Some(2) && said.contains(why), "{words}: {said}");
    }
}

/// Five rounds with little noise.
const STEADY: [f64; 5] = [1.0, 1.001, 1.002, 1.003, 1.004];

/// Returns a result with one job, without the fields that an earlier release may lack.
fn recorded(seconds: &[f64]) -> Value {
    let peers = serde_json::json!([{ "who": "cat", "seconds": STEADY }]);
    let jobs = serde_json::json!([{ "name": "status", "seconds": seconds, "peers": peers }]);
    serde_json::json!({
        "machine": { "cores": 2, "memoryBytes": 1_000_000 },
        "files": [{ "bytes": 4096, "revision": 7, "jobs": jobs }],
    })
}

fn compared(a: &Value, b: &Value) -> (Option<i32>, Value, String) {
    let dir = tempfile::tempdir().unwrap();
    let (first, second) = (dir.path().join("a"), dir.path().join("b"));
    fs::write(&first, a.to_string()).unwrap();
    fs::write(&second, b.to_string()).unwrap();
    let ran = etcdsnap(&["bench", "--compare", text(&first), text(&second), "-w", "json"]);
    let answer = serde_json::from_slice(&ran.stdout).unwrap_or_default();
    (ran.status.code(), answer, String::from_utf8(ran.stderr).unwrap())
}

#[test]
fn only_a_change_beyond_noise_is_faster_or_slower() {
    for (seconds, verdict, code) in [
        (STEADY.as_slice(), "within-noise", 0),
        (&[1.1; 5], "slower", 1),
        (&[0.9; 5], "faster", 0),
        (&[1.04; 5], "within-noise", 0),
        (&[0.9, 0.95, 1.1, 1.5, 9.0], "within-noise", 0),
        (&[0.9, 1.3, 1.4, 1.5, 9.0], "slower", 1),
        (&[2.0; 4], "slower", 1),
        (&[1.02; 3], "too-few-rounds", 0),
    ] {
        let (exit, answer, said) = compared(&recorded(&STEADY), &recorded(seconds));
        assert_eq!((exit, said.as_str()), (Some(code), ""), "{seconds:?}");
        assert_eq!(answer["jobs"][0]["verdict"], verdict, "{seconds:?}");
    }
}

#[test]
fn a_slowdown_never_passes_a_comparison() {
    for (before, after, code, advice) in [
        (&[1.0, 1.1, 0.9][..], &[10.0, 11.0, 9.0][..], 1, ""),
        (&[1.0, 1.0, 1.0, 1.0, 12.0], &[10.0; 5], 1, ""),
        (&[1.0], &[10.0], 2, "--job status --rounds 5"),
        (&[1.0; 3], &[1.2; 3], 2, "--job status --rounds 6"),
        (&[1.0, 1.0, 1.0, 12.0, 12.0], &[10.0; 5], 2, "--job status --rounds 10"),
        (&[1.0], &[1.0], 0, ""),
        (&[1.0, 1.0, 30.0], &[1.0, 1.0, 30.0], 0, ""),
        (&[10.0], &[1.0], 0, ""),
    ] {
        let (exit, _, said) = compared(&recorded(before), &recorded(after));
        assert_eq!(exit, Some(code), "{before:?} {after:?}: {said}");
        assert!(said.contains(advice) && said.is_empty() == advice.is_empty(), "{said}");
    }
}

#[test]
fn a_comparison_fails_if_the_new_result_lacks_a_measurement() {
    let less = recorded(&STEADY);
    let [mut job, mut threads, mut input] = [less.clone(), less.clone(), less.clone()];
    let restore = serde_json::json!({ "name": "restore", "seconds": STEADY, "peers": [] });
    job["files"][0]["jobs"].as_array_mut().unwrap().push(restore);
    threads["files"][0]["jobs"][0]["scaling"] =
        serde_json::json!([{ "threads": 2, "seconds": STEADY }]);
    let mut larger = less["files"][0].clone();
    larger["bytes"] = 8192.into();
    input["files"].as_array_mut().unwrap().push(larger);

    for (more, missing) in [(job, "--job restore"), (threads, "--threads 2"), (input, "8192 bytes")]
    {
        let (exit, answer, said) = compared(&more, &less);
        assert_eq!(exit, Some(2), "{said}");
        assert!(said.contains(missing), "{said}");
        assert!(answer["undecided"][0].as_str().unwrap().contains(missing), "{answer}");
        assert_eq!(compared(&less, &more).0, Some(0), "{missing}");
    }
}

#[test]
fn a_comparison_warns_of_other_inputs_and_machines() {
    let mut a = recorded(&STEADY);
    a["files"][0]["sha256"] = "aa".into();
    a["files"][0]["jobs"][0]["cache"] = "warm".into();
    for (field, value, wanted) in [
        ("/machine/cores", Value::from(4), "cores is 2 in A, 4 in B"),
        ("/machine/memoryBytes", 2_000_000.into(), "memoryBytes"),
        ("/machine/memoryBytes", 1_000_100.into(), ""),
        ("/files/0/sha256", "\x1b[2J".into(), "the inputs differ"),
        ("/files/0/jobs/0/peers/0/seconds", vec![2.0; 5].into(), "the time of cat changed"),
        ("/files/0/jobs/0/cache", "cold".into(), "no job in common"),
    ] {
        let mut b = a.clone();
        *b.pointer_mut(field).unwrap() = value;
        let (_, _, said) = compared(&a, &b);
        assert!(said.contains(wanted) && said.is_empty() == wanted.is_empty(), "{field}: {said}");
        assert!(!said.contains('\x1b'), "{said:?}");
    }
}
