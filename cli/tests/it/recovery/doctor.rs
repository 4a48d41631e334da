//! `doctor` with several members. Guards against recommended commands that lose an acknowledged write, a choice where
//! none is right, and commands that cannot be pasted.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
};

use serde_json::Value;

use crate::{
    inspect::crashed::{codes, doctor, rewrite},
    inspect::facts::{case, etcdsnap, json, text, unpack},
    recovery::odd_dirs::data_dir,
    recovery::recover::{NOTHING_LEFT_OUT, assert_exit},
    support::program::{ETCDSNAP, etcdsnap_command, guarded_command},
};

fn copy(from: &Path, to: &Path) {
    let status = guarded_command("cp").arg("-a").args([from, to]).status().unwrap();
    assert!(status.success());
}

/// Runs every `etcdsnap` command in `next`, exactly as it is printed, in `dir`.
pub fn run_next(found: &Value, dir: &Path) -> Vec<String> {
    let mut ran = Vec::new();
    for step in found["next"].as_array().unwrap() {
        let command = step["command"].as_str().unwrap();
        if !command.starts_with("etcdsnap ") {
            continue;
        }
        let program = ETCDSNAP;
        let script = format!("etcdsnap() {{ {program} -q \"$@\"; }}\n{command}");
        let output = guarded_command("sh").arg("-c").arg(script).current_dir(dir).output().unwrap();
        let code = if found["quorum"]["complete"] == false { NOTHING_LEFT_OUT } else { 0 };
        assert_exit(command, &output, code);
        ran.push(command.to_owned());
    }
    ran
}

/// Runs the commands in `next`, which must be one `recover`, in a new directory. Returns that directory, and the one
/// with the data dirs.
pub fn recovered(found: &Value) -> (tempfile::TempDir, PathBuf) {
    let work = tempfile::tempdir().unwrap();
    let ran = run_next(found, work.path());
    assert!(matches!(&ran[..], [only] if only.starts_with("etcdsnap recover ")), "{ran:?}");
    let root = work.path().join(ran[0].rsplit(' ').next().unwrap());
    (work, root)
}

/// The recommended commands, in order.
fn commands(found: &Value) -> Vec<&str> {
    let steps = found["next"].as_array().unwrap().iter();
    steps.map(|step| step["command"].as_str().unwrap()).collect()
}

pub fn keys(path: &Path) -> Vec<Value> {
    json(&["keys", text(path), "-w", "json", "-q"])["kvs"].as_array().unwrap().clone()
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_recommended_commands_keep_every_acknowledged_write() {
    let dir = case("quorum-committed-37");
    let member = |name: &str| dir.path().join(name);
    for given in [["n1", "n2", "n3"].as_slice(), &["n3", "n1"], &["n2"]] {
        let paths: Vec<PathBuf> = given.iter().map(|name| member(name)).collect();
        let paths: Vec<&Path> = paths.iter().map(PathBuf::as_path).collect();
        let (exit, found) = doctor(&paths);
        assert_eq!((exit, &found["verdict"]), (Some(0), &"healthy".into()), "{found}");
        assert_eq!(found["recoverFrom"], text(paths[0]));
        assert_eq!(found["entriesUncommitted"], 1);
        let quorum = &found["quorum"];
        assert_eq!((&quorum["voters"], &quorum["here"]), (&3.into(), &given.len().into()));
        assert_eq!(quorum["intact"], given.len());
        let majority = given.len() > 1;
        assert_eq!(quorum["complete"], majority, "{found}");
        assert_eq!(codes(&found).contains(&"no-majority"), !majority, "{found}");
        let first = crate::recovery::health::first_if_down(&found);
        assert_eq!(first["command"] == "systemctl start etcd", majority, "{found}");
        assert_eq!(found["recovery"]["bumpRevision"], 1_000_000_000);
        assert!(
            found["recovery"]["initialCluster"]
                .as_str()
                .unwrap()
                .contains("n1=http://127.0.0.1:13011")
        );
        let (_work, restored) = recovered(&found);
        for name in ["n1", "n2", "n3"] {
            let last = keys(&restored.join(name)).pop().unwrap();
            // The key is k8.
            assert_eq!(last["key"], "azg=", "{given:?}");
        }
    }
}

/// A path that begins with a dash looks like a flag.
#[test]
fn commands_can_be_pasted_if_a_path_begins_with_a_dash() {
    let dir = case("quorum-committed-37");
    let at = |name: &str| dir.path().join(name);
    fs::rename(at("n1"), at("-n1")).unwrap();
    fs::write(at("-n1/member/snap/db.tmp.1"), "left").unwrap();
    let doctor = |paths: &[&str]| -> Value {
        let mut doctor = etcdsnap_command();
        doctor.args(["doctor", "-w", "json", "-q", "--"]).args(paths).current_dir(dir.path());
        serde_json::from_slice(&doctor.output().unwrap().stdout).unwrap()
    };
    let found = doctor(&["-n1"]);
    assert_eq!(run_next(&found, dir.path()).len(), 1);
    // A snapshot is restored as it is, and two histories are compared.
    let saved = json(&["save", text(&at("-n1")), text(&at("-saved.db")), "-w", "json", "-q"]);
    assert_eq!(saved["revision"], 9, "{saved}");
    assert_eq!(run_next(&doctor(&["-saved.db"]), dir.path()).len(), 1);
    alter(&at("n2"), 2);
    fs::copy(at("n2/member/snap/db"), at("-other.db")).unwrap();
    json(&["save", text(&at("-n1")), "--no-wal", text(&at("-saved.db")), "-w", "json", "-q"]);
    let found = doctor(&["-saved.db", "-other.db"]);
    assert_eq!(found["next"][0]["command"], "etcdsnap diff ./-saved.db ./-other.db");
    let found = doctor(&["-n1", "n2"]);
    assert!(found.to_string().contains("rm -r -- -n1/member/snap/db.tmp.1"), "{found}");
    fs::rename(at("n2"), at("-n2")).unwrap();
    let moved = doctor(&["-n1", "-n2", "n3"]).to_string();
    assert!(!moved.contains("mv -n"), "{moved}");
}

#[test]
fn an_unreadable_dir_only_affects_its_own_verdict() {
    let dir = case("quorum-committed-37");
    let n1 = dir.path().join("n1");
    let (empty, missing) = (dir.path().join("empty"), dir.path().join("missing"));
    fs::create_dir(&empty).unwrap();
    let (exit, found) = doctor(&[&empty, &n1, &missing]);
    assert_eq!((exit, found["recoverFrom"].as_str()), (Some(1), Some(text(&n1))), "{found}");
    let verdicts: Vec<&Value> =
        found["members"].as_array().unwrap().iter().map(|member| &member["verdict"]).collect();
    assert_eq!(verdicts[1], "healthy");
    assert_eq!(verdicts[2], "unreadable");
    assert_ne!(verdicts[0], "healthy");
    let output = etcdsnap(&["doctor", text(&missing), text(&dir.path().join("nor-this"))]);
    assert_eq!((output.status.code(), output.stdout.len()), (Some(2), 0), "{output:?}");
}

#[test]
fn members_of_several_clusters_are_not_compared() {
    let dir = case("quorum-committed-37");
    let other = case("learner-promotion-3515");
    let (one, two) = (dir.path().join("n1"), other.path().join("n1"));
    let (exit, found) = doctor(&[&one, &two]);
    assert_eq!((exit, &found["recoverFrom"]), (Some(1), &Value::Null), "{found}");
    assert_eq!(found["findings"][0]["code"], "several-clusters");
    assert_eq!(found["differences"], Value::Array(Vec::new()));
    let commands = commands(&found);
    let doctors =
        [format!("etcdsnap doctor {}", text(&one)), format!("etcdsnap doctor {}", text(&two))];
    assert_eq!(commands, doctors);
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_count_of_differing_keys_is_a_lower_bound_after_a_compaction() {
    // The two have no key in common, and the member has compacted all revisions of the snapshot.
    let (member, other) = (unpack("crashed-34"), unpack("kube-36"));
    let (exit, found) = doctor(&[&member.path().join("data"), &other.path().join("snapshot.db")]);
    let findings = found["findings"].to_string();
    assert_eq!(exit, Some(1), "{findings}");
    let expected = "or are from different clusters: up to revision 792, at least 4 keys differ";
    assert!(findings.contains(expected), "{findings}");
    // The member has more leases than a message lists.
    assert!(findings.contains(", and possibly more: "), "{findings}");
}

/// Changes bits in the value of the latest record in the bucket `key`.
fn alter(data: &Path, bits: u8) {
    rewrite(data, "key", |records| {
        let (_, value) = records.iter_mut().next_back().unwrap();
        *value.last_mut().unwrap() ^= bits;
    });
}

#[test]
fn the_majority_determines_the_right_contents() {
    let dir = case("quorum-committed-37");
    let member = |name: &str| dir.path().join(name);
    alter(&member("n1"), 1);
    let (exit, found) = doctor(&[&member("n1"), &member("n2"), &member("n3")]);
    assert_eq!((exit, found["recoverFrom"].as_str()), (Some(1), Some(text(&member("n2")))));
    let difference = &found["differences"][0];
    assert_eq!(difference["path"], text(&member("n1")), "{found}");
    assert_eq!(
        (&difference["keysDiffering"], &difference["keys"][0]["key"]),
        (&1.into(), &"k7".into())
    );
    assert_eq!(difference["firstRevision"], 8);
    // The wrong member is replaced after the others have started.
    let next = found["next"].to_string();
    assert!(next.contains("member remove"), "{next}");
    // Each of the other two differs from its own log, which has the right value.
    alter(&member("n2"), 2);
    let (exit, found) = doctor(&[&member("n1"), &member("n2")]);
    assert_eq!(exit, Some(1), "{found}");
    let (_work, root) = recovered(&found);
    assert_eq!(keys(&root.join("n1")), keys(&member("n3")));
}

#[test]
fn a_damaged_member_is_replaced_once_the_others_run() {
    let dir = case("quorum-committed-37");
    let member = |name: &str| dir.path().join(name);
    fs::remove_dir_all(member("n2").join("member/wal")).unwrap();
    let (exit, found) = doctor(&[&member("n1"), &member("n2"), &member("n3")]);
    assert_eq!(exit, Some(1), "{found}");
    assert_eq!((&found["quorum"]["voters"], &found["quorum"]["intact"]), (&3.into(), &2.into()));
    let commands = commands(&found);
    assert_eq!(commands[..2], ["systemctl start etcd"; 2]);
    let endpoints = "--endpoints=http://127.0.0.1:13001,http://127.0.0.1:13003";
    let remove = format!("etcdctl {endpoints} member remove 36f16b5659794bc0");
    assert!(commands[2].contains(&remove), "{commands:?}");
    let add =
        format!("etcdctl {endpoints} member add n2 --learner --peer-urls=http://127.0.0.1:13012");
    assert!(commands[3..].iter().any(|command| command.contains(&add)), "{commands:?}");
    assert!(commands.iter().any(|command| command.ends_with("--initial-cluster-state existing")));
    assert!(commands.iter().any(|command| command.contains("member promote")));
}

/// A script continues after these commands, so it must notice that all tries have failed.
#[test]
fn a_command_that_retries_fails_if_every_try_fails() {
    let dir = case("quorum-committed-37");
    let (n1, n2) = (dir.path().join("n1"), dir.path().join("n2"));
    let (_, found) = doctor(&[&n1, &n2]);
    let steps = found["next"].as_array().unwrap().iter();
    let retries: Vec<&str> = steps
        .map(|step| step["command"].as_str().unwrap())
        .filter(|command| command.starts_with("for try"))
        .collect();
    assert_eq!(retries.len(), 3, "{found}");
    for command in retries {
        for (tries, code) in [("false", 1), ("true", 0)] {
            let script = format!("etcdctl() {{ {tries}; }}; sleep() {{ true; }}; {command}");
            for flags in ["-c", "-ec"] {
                let status = guarded_command("sh").args([flags, &script]).status().unwrap();
                assert_eq!(status.code(), Some(code), "{script}");
            }
        }
    }
}

/// In `--initial-cluster`, two members with the same name are one member with two URLs.
#[test]
fn several_old_members_do_not_become_one() {
    let dir = case("quorum-committed-37");
    let (n1, new) = (dir.path().join("n1"), dir.path().join("new"));
    let restore = |cluster: &str| {
        let args =
            ["restore", text(&n1), "--all-members", text(&new), "--initial-cluster", cluster];
        etcdsnap(&[args.as_slice(), &["--initial-cluster-token", "new"]].concat())
    };
    let output = restore("etcd=http://127.0.0.1:13011,etcd=http://127.0.0.1:13012");
    let message = String::from_utf8(output.stderr).unwrap();
    assert_eq!((output.status.code(), new.exists()), (Some(2), false), "{message}");
    assert!(
        message.contains("belonged to 2 members: use a separate name for each member"),
        "{message}"
    );
    // A member can have several URLs of its own.
    let output = restore("etcd=http://127.0.0.1:13011,etcd=http://10.0.0.1:13011");
    assert_eq!(output.status.code(), Some(0), "{output:?}");
}

/// A server with `--wal-dir` keeps its log outside its data dir. Without the log, the db lacks acknowledged writes.
#[test]
fn missing_logs_are_looked_for_first() {
    let dir = case("quorum-committed-37");
    let names = ["n1", "n2", "n3"];
    for name in names {
        let wal = dir.path().join(name).join("member/wal");
        fs::rename(wal, dir.path().join(format!("wal-{name}"))).unwrap();
    }
    let doctor = |args: &[&str]| {
        let mut doctor = etcdsnap_command();
        doctor.args(["doctor", "-w", "json", "-q"]).args(args).current_dir(dir.path());
        doctor.output().unwrap()
    };
    let json = |output: Vec<u8>| serde_json::from_slice::<Value>(&output).unwrap();
    let found = json(doctor(&names).stdout);
    let first = found["next"][0]["command"].as_str().unwrap();
    let wanted = "etcdsnap doctor n1 n2 n3 --wal-dir /path/to/wal-1 --wal-dir /path/to/wal-2 --wal-dir /path/to/wal-3";
    assert_eq!(first, wanted);
    assert!(
        found["next"][1]["why"].as_str().unwrap().contains("only if the missing WALs are lost")
    );
    let completed = first.replace("/path/to/wal-", "wal-n");
    let args: Vec<&str> = completed.split(' ').skip(2).collect();
    let output = doctor(&args);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let found = json(output.stdout);
    assert_eq!(found["quorum"]["intact"], 3);
    assert_eq!(found["next"][0]["command"], "systemctl start etcd");
    let work = dir.path();
    assert!(run_next(&found, work)[0].starts_with("etcdsnap recover n1 n2 n3 --wal-dir wal-n1 "));
    // The log of another member than the first is elsewhere.
    fs::rename(work.join("wal-n1"), work.join("n1/member/wal")).unwrap();
    let found = json(doctor(&["n1", "n2"]).stdout);
    let first = found["next"][0]["command"].as_str().unwrap();
    assert_eq!(first, "etcdsnap doctor n1 n2 --wal-dir n1/member/wal --wal-dir /path/to/wal-2");
    // Each data dir needs one.
    let output = doctor(&["n1", "n2", "n3", "--wal-dir", "wal-n2"]);
    let message = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert!(message.contains("1 WAL directory was given for 3 data dirs"), "{message}");
}

#[test]
fn two_dirs_of_one_member_count_once_and_the_newer_is_used() {
    let dir = case("quorum-committed-37");
    let (n1, old) = (dir.path().join("n1"), dir.path().join("old n1's"));
    copy(&n1, &old);
    // Without its last record, the copy ends at entry 18.
    cut_before(&old, 19);
    let (exit, found) = doctor(&[&old, &n1]);
    assert_eq!((exit, found["recoverFrom"].as_str()), (Some(0), Some(text(&n1))), "{found}");
    assert_eq!((&found["quorum"]["here"], &found["quorum"]["intact"]), (&1.into(), &1.into()));
    assert!(codes(&found).contains(&"older-copy"), "{found}");
    assert_eq!(found["members"][0]["entriesBehind"], 1);
    // A path with a quote must be pasteable too.
    let (_, found) = doctor(&[&old]);
    let work = tempfile::tempdir().unwrap();
    assert_eq!(run_next(&found, work.path()).len(), 1);
}

fn json_lines(args: &[&str]) -> Vec<Value> {
    let output = etcdsnap(args);
    let text = String::from_utf8(output.stdout).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn snapshots_are_compared_with_data_dirs() {
    let dir = case("quorum-committed-37");
    let (n1, n2) = (dir.path().join("n1"), dir.path().join("n2"));
    let (old, new) = (dir.path().join("old.db"), dir.path().join("new.db"));
    for (out, flags) in [(&old, ["--to", "18"].as_slice()), (&new, &[])] {
        let mut args = vec!["save", "--data-dir", text(&n1), text(out), "-q"];
        args.extend(flags);
        assert_eq!(etcdsnap(&args).status.code(), Some(0));
    }
    let (exit, found) = doctor(&[&n2, &old]);
    assert_eq!((exit, found["recoverFrom"].as_str()), (Some(0), Some(text(&n2))), "{found}");
    assert!(codes(&found).contains(&"snapshot-older"), "{found}");
    let lacking = &found["lacking"][0];
    assert_eq!((&lacking["path"], &lacking["keys"][0]["key"]), (&text(&old).into(), &"k8".into()));
    let (exit, found) = doctor(&[&old, &new]);
    assert_eq!((exit, found["recoverFrom"].as_str()), (Some(0), Some(text(&new))), "{found}");
    assert_eq!(found["quorum"], Value::Null);
    let (_, found) = doctor(&[&new]);
    assert_eq!(found["verdict"], "recoverable");
    let work = tempfile::tempdir().unwrap();
    assert_eq!(run_next(&found, work.path()).len(), 1);
}

#[test]
fn the_membership_comes_from_raft() {
    let dir = case("learner-promotion-3515");
    let member = |name: &str| dir.path().join(name);
    let (exit, found) = doctor(&[&member("n1"), &member("n2"), &member("n3")]);
    assert_eq!(exit, Some(0), "{found}");
    assert_eq!((&found["quorum"]["voters"], &found["quorum"]["intact"]), (&3.into(), &3.into()));
    let members = found["members"].as_array().unwrap();
    assert!(members.iter().all(|member| member["role"] == "voter"), "{found}");
    assert!(members.iter().all(|member| member["verdict"] == "recoverable"), "{found}");
    assert_eq!(members[1]["name"], "n2", "the name is in the log alone");
    let codes = codes(&found);
    assert!(codes.contains(&"learner-flag"), "{found}");
    let said = found.to_string();
    assert!(said.contains("latest 3.5") && said.contains("etcd 3.6"), "{said}");
    // A restore turns them into voters, with their own names.
    let (_work, restored) = recovered(&found);
    assert!(restored.join("n3").is_dir());
    let n2 = restored.join("n2");
    let listed = json(&["members", text(&n2), "-w", "json", "-q"]);
    let learners =
        listed["members"].as_array().unwrap().iter().filter(|one| one["isLearner"] == true);
    assert_eq!(learners.count(), 0, "{listed}");
}

#[test]
fn a_history_without_a_majority_is_not_chosen() {
    // A learner, two voters and a removed member. The removed one ends earlier and does not vote.
    let dir = unpack("cluster3-36");
    let member = |name: &str| dir.path().join(name);
    let (exit, found) = doctor(&[&member("n2"), &member("n3"), &member("n0"), &member("n1")]);
    assert_eq!(exit, Some(0), "{found}");
    let roles: Vec<&str> = found["members"]
        .as_array()
        .unwrap()
        .iter()
        .map(|member| member["role"].as_str().unwrap())
        .collect();
    assert_eq!(roles, ["former", "learner", "voter", "voter"]);
    assert_eq!((&found["quorum"]["voters"], &found["quorum"]["intact"]), (&2.into(), &2.into()));
}

/// It joins as a learner again, and nobody makes it a voter.
#[test]
#[ignore = "slow: runs in the gate"]
fn a_damaged_learner_is_replaced() {
    let dir = unpack("cluster3-36");
    let member = |name: &str| dir.path().join(name);
    for entry in fs::read_dir(member("n3").join("member/wal")).unwrap() {
        let path = entry.unwrap().path();
        let mut bytes = fs::read(&path).unwrap();
        bytes[4096..8192].fill(0xa5);
        fs::write(&path, bytes).unwrap();
    }
    let (_, found) = doctor(&[&member("n0"), &member("n1"), &member("n3")]);
    let commands = commands(&found);
    let asked = |words: &str| commands.iter().filter(|command| command.contains(words)).count();
    assert_eq!((asked("member remove"), asked("member add n3 --learner")), (1, 1), "{found}");
    assert_eq!(asked("member promote"), 0, "{found}");
}

#[test]
fn for_a_running_member_doctor_recommends_a_snapshot_from_its_server() {
    let dir = case("quorum-committed-37");
    let n1 = dir.path().join("n1");
    let _locks = crate::recovery::health::as_if_running(&n1);
    let (_, found) = doctor(&[&n1]);
    let first = &found["next"][0];
    assert!(first["why"].as_str().unwrap().contains("stop the member instead"), "{found}");
    let command = first["command"].as_str().unwrap();
    assert!(
        command.starts_with("etcdctl --endpoints=http://127.0.0.1:13001 snapshot save "),
        "{command}"
    );
    assert_eq!(found["members"][0]["running"], true);
}

#[test]
fn a_running_majority_needs_no_recovery() {
    let dir = case("quorum-committed-37");
    let members = ["n1", "n2", "n3"].map(|name| dir.path().join(name));
    let locks: Vec<File> = members[..2]
        .iter()
        .flat_map(|member| crate::recovery::health::as_if_running(member))
        .collect();
    let paths: Vec<&Path> = members.iter().map(PathBuf::as_path).collect();
    let (_, found) = doctor(&paths);
    let all = commands(&found);
    assert!(all[0].ends_with(" endpoint health"), "{all:?}");
    assert!(all.iter().all(|command| !command.contains("etcdsnap recover")), "{all:?}");
    assert!(all.last().unwrap().starts_with("etcdsnap doctor "), "{all:?}");
    drop(locks);
    let (_, found) = doctor(&paths);
    assert!(commands(&found).iter().any(|command| command.contains("etcdsnap recover")), "{found}");
}

/// The log of n2 ends before n1 was started with --force-new-cluster, so n2 can continue with either of the others.
#[test]
fn a_member_that_fits_two_histories_is_checked_with_both() {
    let dir = case("forced-36");
    let member = |name: &str| dir.path().join(name);
    let (n1, n2, n3) = (member("n1"), member("n2"), member("n3"));
    for order in [[&*n1, &n2, &n3], [&n3, &n2, &n1], [&n2, &n1, &n3]] {
        let (exit, found) = doctor(&order);
        assert_eq!((exit, &found["findings"][0]["code"]), (Some(1), &"two-histories".into()));
        let commands = commands(&found);
        assert_eq!(commands.len(), 2, "{found}");
        assert!(commands.iter().all(|command| command.contains(text(&n2))), "{commands:?}");
    }
    let (exit, found) = doctor(&[&n2, &n3]);
    assert_eq!((exit, &found["quorum"]["intact"]), (Some(0), &2.into()), "{found}");
}

/// n2 was started once with an empty data dir. n1 is behind, and n3 has everything.
#[test]
fn a_member_that_was_started_empty_does_not_vote() {
    let dir = case("started-empty");
    let member = |name: &str| dir.path().join(name);
    let (exit, found) = doctor(&[&member("n1"), &member("n2")]);
    assert_eq!((exit, &found["quorum"]["intact"]), (Some(1), &1.into()), "{found}");
    assert!(codes(&found).contains(&"rolled-back"), "{found}");
    // The others are a majority, and n1 is only behind.
    let (exit, found) = doctor(&[&member("n1"), &member("n2"), &member("n3")]);
    assert_eq!((exit, &found["quorum"]["intact"]), (Some(1), &2.into()), "{found}");
    let accused = found["findings"].as_array().unwrap().iter();
    let accused = accused.filter(|finding| finding["code"] == "rolled-back").count();
    assert_eq!((accused, &found["next"][0]["command"]), (1, &"systemctl start etcd".into()));
}

/// n2 was started empty, and then elected by n1, which lagged behind. They agree with each other.
#[test]
fn a_member_that_was_started_empty_does_not_vote_after_an_election() {
    let dir = case("started-empty-elected");
    let (exit, found) = doctor(&[&dir.path().join("n1"), &dir.path().join("n2")]);
    assert_eq!((exit, &found["quorum"]["intact"]), (Some(1), &1.into()), "{found}");
    assert!(codes(&found).contains(&"rolled-back"), "{found}");
}

/// A new member has no history that could differ from that of the others.
#[test]
fn a_member_that_was_started_empty_is_no_second_history() {
    let dir = case("started-empty-restored");
    let member = |name: &str| dir.path().join(name);
    let (exit, found) = doctor(&[&member("n1"), &member("n2"), &member("n3")]);
    assert_eq!((exit, &found["quorum"]["intact"]), (Some(1), &2.into()), "{found}");
    assert_eq!(codes(&found).iter().filter(|code| **code == "rolled-back").count(), 1, "{found}");
}

/// The other members may have had more.
#[test]
fn a_forced_new_cluster_is_named_without_the_other_members() {
    let dir = case("forced-36");
    let (exit, found) = doctor(&[&dir.path().join("n1")]);
    assert_eq!((exit, codes(&found)[0]), (Some(1), "forced-new-cluster"), "{found}");
    assert_eq!(found["recovery"]["leftOut"][0]["writes"], 3, "the start overrode them: {found}");
}

/// n2 has requests that clients sent to n1 after a restart that the copy of n1 does not know.
#[test]
fn an_older_copy_of_a_follower_does_not_vote() {
    let dir = case("older-follower");
    let member = |name: &str| dir.path().join(name);
    let (exit, found) = doctor(&[&member("n1"), &member("n2")]);
    assert_eq!((exit, &found["quorum"]["intact"]), (Some(1), &1.into()), "{found}");
    // n2 is only behind.
    let (exit, found) = doctor(&[&member("n1"), &member("n2"), &member("n3")]);
    assert_eq!((exit, &found["quorum"]["intact"]), (Some(1), &2.into()), "{found}");
}

/// Both members voted for n1, and n2 knows an entry of that term to be committed that n1 lacks.
#[test]
fn an_older_copy_of_a_leader_does_not_vote() {
    let dir = case("older-leader");
    let (exit, found) = doctor(&[&dir.path().join("n1"), &dir.path().join("n2")]);
    assert_eq!((exit, &found["quorum"]["intact"]), (Some(1), &1.into()), "{found}");
    assert_eq!(found["recoverFrom"], text(&dir.path().join("n2")), "{found}");
}

/// Diagnoses these paths of a case. Returns the exit code and the answer.
fn of_case(name: &str, paths: &[&str]) -> (Option<i32>, Value) {
    let dir = case(name);
    let paths: Vec<PathBuf> = paths.iter().map(|path| dir.path().join(path)).collect();
    doctor(&paths.iter().map(PathBuf::as_path).collect::<Vec<_>>())
}

/// Up to 3.4, only the raft snapshot itself has the configuration.
#[test]
fn a_missing_raft_snapshot_does_not_hide_the_voters() {
    let (exit, found) = of_case("newest-snapfile-missing-34", &["n1", "n2", "n3"]);
    assert_eq!((exit, &found["quorum"]["intact"]), (Some(0), &3.into()), "{found}");
}

#[test]
fn if_one_dir_is_an_older_copy_the_others_may_be_too() {
    let (exit, found) = of_case("copies-of-different-age", &["n1", "n2", "n3"]);
    assert_eq!((exit, &found["quorum"]["intact"]), (Some(1), &2.into()), "{found}");
    assert_eq!(found["members"][0]["verdict"], "recoverable-with-loss", "{found}");
    let why = found["next"][0]["why"].as_str().unwrap();
    assert!(why.contains("provided that the other data dirs are current"), "{why}");
}

/// Every restore begins with the same entries, so a log fits each restored db.
#[test]
fn the_log_of_a_restored_member_continues_only_the_same_backup() {
    let (_, found) = of_case("restored-from-other-backup", &["n1", "n2"]);
    let only_if = found["next"][0]["onlyIf"].as_str().unwrap();
    assert!(only_if.contains("was restored from the same backup"), "{found}");
}

#[test]
fn what_was_written_since_a_restore_is_saved_if_the_db_is_damaged() {
    // Only its meta pages are lost, so its other pages and its log still give everything.
    let (_, alone) = of_case("restored-db-damaged", &["n2"]);
    let dir = case("restored-db-damaged");
    let member = dir.path().join("n2");
    fs::write(member.join("member/snap/db"), [1; 4 * 4096]).unwrap();
    let (_, found) = doctor(&[&member]);
    assert!(commands(&found).iter().any(|command| command.contains("--from-wal")), "{found}");
    let (_, found) = of_case("restored-db-damaged", &["n2", "backup.db"]);
    assert_eq!(alone["recovery"]["keys"], found["recovery"]["keys"]);
    assert_eq!(
        (&found["recovery"]["rule"], &found["recovery"]["leftOut"]),
        (&"restored-log".into(), &Value::Array(Vec::new())),
        "{found}"
    );
}

#[test]
fn a_member_that_differs_from_its_own_log_is_wrong() {
    let (exit, found) = of_case("changed-value-of-one-of-two", &["n1", "n2"]);
    let from = found["recoverFrom"].as_str().unwrap();
    assert!(exit == Some(1) && from.ends_with("n1"), "{found}");
    let first = &crate::recovery::health::first_if_down(&found)["command"];
    assert!(
        first.as_str().unwrap().starts_with("etcdsnap recover "),
        "n1 alone cannot start: {found}"
    );
}

/// No command writes into an input.
#[test]
fn inside_a_data_dir_the_first_step_is_to_leave_it() {
    for (inside, given) in [("", "."), ("member", "..")] {
        let dir = case("db-gone");
        let place = data_dir(dir.path()).join(inside);
        let program = ETCDSNAP;
        let mut doctor = guarded_command(program);
        let output = doctor.args(["doctor", given, "-w", "json"]).current_dir(place).output();
        let found: Value = serde_json::from_slice(&output.unwrap().stdout).unwrap();
        let command = found["next"][0]["command"].as_str().unwrap();
        let outside = dir.path().canonicalize().unwrap();
        assert_eq!(command, format!("cd {}", outside.display()));
        let ran = run_next(&found, dir.path());
        assert!(ran.iter().any(|command| command.contains(" recover ")), "{ran:?}");
    }
}

/// Each member writes the first entries of a new log itself, and 3.7 writes them in a shorter form.
#[test]
fn members_of_different_releases_have_one_history() {
    let dir = case("mixed-releases");
    let member = |name: &str| dir.path().join(name);
    let (exit, found) = doctor(&[&member("n1"), &member("n2"), &member("n3")]);
    assert_eq!((exit, &found["quorum"]["intact"]), (Some(0), &3.into()), "{found}");
}

#[test]
fn a_forced_new_cluster_has_a_separate_history() {
    // n1 was started with --force-new-cluster and written to, then n2 and n3 continued together.
    let dir = case("forced-new-cluster-37");
    let member = |name: &str| dir.path().join(name);
    let (exit, found) = doctor(&[&member("n2"), &member("n1"), &member("n3")]);
    assert_eq!((exit, &found["recoverFrom"]), (Some(1), &Value::Null), "{found}");
    assert_eq!(found["findings"][0]["code"], "two-histories", "{found}");
    assert_eq!(codes(&found).iter().filter(|code| **code == "two-histories").count(), 1);
    let commands = commands(&found);
    let together = format!("etcdsnap doctor {} {}", text(&member("n2")), text(&member("n3")));
    assert_eq!(commands, [together, format!("etcdsnap doctor {}", text(&member("n1")))]);
    // What only one member has, and which of it was written last.
    let held: Vec<&Value> = found["lacking"]
        .as_array()
        .unwrap()
        .iter()
        .map(|lacking| &lacking["keys"][0]["key"])
        .collect();
    assert_eq!(held, ["k19", "forced"], "{found}");
    let last = found["findings"].as_array().unwrap();
    let last = last.iter().find(|one| one["code"] == "written-last").unwrap();
    assert!(last["message"].as_str().unwrap().contains(text(&member("n3"))), "{last}");
    // Each of them is a cluster of its own, and n1's log says that it is the only voter.
    let (exit, found) = doctor(&[&member("n1")]);
    assert_eq!((exit, &found["quorum"]["voters"]), (Some(1), &1.into()), "{found}");
    assert_eq!(found["recovery"]["leftOut"][0]["keys"][0]["key"], "k19");
    let (exit, found) = doctor(&[&member("n2"), &member("n3")]);
    assert_eq!((exit, &found["quorum"]["voters"]), (Some(0), &3.into()), "{found}");
    assert_eq!(found["next"][0]["command"], "systemctl start etcd");
}

#[test]
fn a_nospace_alarm_is_cleared_for_the_new_cluster() {
    let dir = case("quorum-committed-37");
    let n1 = dir.path().join("n1");
    // AlarmMember {memberID 7, alarm NOSPACE}.
    rewrite(&n1, "alarm", |records| {
        records.insert(vec![8, 7, 16, 1], Vec::new());
    });
    let (_, found) = doctor(&[&n1]);
    assert_eq!(
        found.to_string().matches("NOSPACE alarm is active for member").count(),
        2,
        "once in each list"
    );
    assert!(!codes(&found).contains(&"alarm"), "told twice: {found}");
    let (_work, root) = recovered(&found);
    assert_eq!(
        json(&["alarms", text(&root.join("n1")), "-w", "json"])["alarms"],
        Value::Array(Vec::new())
    );
}

#[test]
fn a_member_with_a_wrong_meta_page_header_is_healthy() {
    use std::os::unix::fs::FileExt as _;
    let dir = case("quorum-committed-37");
    let n1 = dir.path().join("n1");
    let db = File::options().write(true).open(n1.join("member/snap/db")).unwrap();
    // The id of page 1.
    db.write_all_at(&[7], 4096).unwrap();
    let (exit, found) = doctor(&[&n1]);
    assert_eq!((exit, &found["verdict"]), (Some(1), &"recoverable".into()), "{found}");
    assert_eq!(codes(&found).iter().filter(|code| **code == "meta-header").count(), 1, "{found}");
    assert!(found.to_string().contains("etcd can start with this file"), "{found}");
    assert_eq!(found["quorum"]["intact"], 1);
    let (_work, root) = recovered(&found);
    let snapshot = root.join("n1");
    assert_eq!(etcdsnap(&["check", text(&snapshot)]).status.code(), Some(0));
    assert_eq!(keys(&snapshot).pop().unwrap()["key"], "azg=");
    // A snapshot with such a header can be restored, as with etcdutl.
    let headers = case("fuzz-meta-header");
    let file = headers.path().join("p0-id7.db");
    let (exit, found) = doctor(&[&file]);
    assert_eq!((exit, &found["verdict"]), (Some(1), &"recoverable".into()), "{found}");
    let (_work, root) = recovered(&found);
    let restored = fs::read_dir(root).unwrap().next().unwrap().unwrap().path();
    assert_eq!(etcdsnap(&["verify", text(&restored)]).status.code(), Some(0));
}

/// Measured with bbolt 1.5.0 and etcdutl 3.5 to 3.7: they only check the id of both meta pages, and that their type
/// exists.
#[test]
fn a_meta_page_header_that_bbolt_accepts_is_a_warning() {
    use std::os::unix::fs::FileExt as _;
    let headers = case("fuzz-meta-header");
    let file = headers.path().join("p0-id7.db");
    let db = File::options().write(true).open(&file).unwrap();
    db.write_all_at(&[0], 0).unwrap();
    // Without the digest, which is that of the changed file.
    db.set_len(5 * 4096).unwrap();
    assert_eq!(codes(&doctor(&[&file]).1), ["no-trailer"]);
    for page in [0, 4096] {
        // The type of a leaf, a count, and a number of overflow pages.
        for (field, sound) in [(8, 4), (10, 0), (12, 0)] {
            db.write_all_at(&[2], page + field).unwrap();
            let (exit, found) = doctor(&[&file]);
            assert_eq!(codes(&found), ["meta-header", "no-trailer"], "{page} {field}: {found}");
            assert_eq!(found["findings"][0]["severity"], "warning", "{found}");
            assert_eq!((exit, &found["verdict"]), (Some(0), &"recoverable".into()), "{found}");
            assert_eq!(etcdsnap(&["check", text(&file)]).status.code(), Some(0));
            db.write_all_at(&[sound], page + field).unwrap();
        }
    }
}

#[test]
fn a_file_without_a_valid_meta_page_gets_a_verdict() {
    let dir = unpack("clean-36");
    let file = dir.path().join("snapshot.db");
    let mut bytes = fs::read(&file).unwrap();
    // The checksums of both metas.
    for at in [16 + 56, 4096 + 16 + 56] {
        bytes[at] ^= 1;
    }
    fs::write(&file, bytes).unwrap();
    let (exit, found) = doctor(&[&file]);
    assert_eq!((exit, &found["verdict"]), (Some(1), &"salvage-only".into()), "{found}");
    assert_eq!(codes(&found), ["meta"], "{found}");
    let salvage = format!("etcdsnap salvage {} ", text(&file));
    assert!(found["next"][0]["command"].as_str().unwrap().starts_with(&salvage), "{found}");
    let shown = etcdsnap(&["doctor", text(&file)]);
    let shown = String::from_utf8(shown.stdout).unwrap();
    assert!(shown.contains("SALVAGE-ONLY") && shown.contains("steps:"), "{shown}");
}

#[test]
fn a_db_without_a_log_is_assigned_to_the_missing_member() {
    let dir = case("quorum-committed-37");
    let member = |name: &str| dir.path().join(name);
    let without_log = |name: &str| fs::remove_dir_all(member(name).join("member/wal")).unwrap();
    without_log("n3");
    let (exit, found) = doctor(&[&member("n3"), &member("n1"), &member("n2")]);
    assert_eq!((exit, found["recoverFrom"].as_str()), (Some(1), Some(text(&member("n1")))));
    let quorum = &found["quorum"];
    assert_eq!((&quorum["here"], &quorum["intact"]), (&3.into(), &2.into()), "{found}");
    assert_eq!(quorum["missingIds"], Value::Array(Vec::new()));
    assert_eq!(
        (&found["members"][0]["name"], &found["members"][0]["lastIndex"]),
        (&"n3".into(), &Value::Null)
    );
    let why = found["next"].to_string();
    assert!(why.contains("only if the WAL of n3 is lost for good"), "{why}");
    // Two of them belong to two members, but it is unknown which is whose.
    without_log("n2");
    let (exit, found) = doctor(&[&member("n3"), &member("n1"), &member("n2")]);
    assert_eq!((exit, found["recoverFrom"].as_str()), (Some(1), Some(text(&member("n1")))));
    assert_eq!((&found["quorum"]["here"], &found["quorum"]["intact"]), (&1.into(), &1.into()));
    assert!(
        found.to_string().contains("its db does not show which member it belongs to"),
        "{found}"
    );
    // A member of another cluster is not compared.
    let other = case("learner-promotion-3515");
    let stranger = other.path().join("n1");
    fs::remove_dir_all(stranger.join("member/wal")).unwrap();
    let (exit, found) = doctor(&[&stranger, &member("n1")]);
    assert_eq!((exit, found["recoverFrom"].as_str()), (Some(1), Some(text(&member("n1")))));
    assert!(codes(&found).contains(&"stranger"), "{found}");
    assert_eq!(found["quorum"]["here"], 1);
}

#[test]
fn a_snapshot_is_chosen_if_it_is_newer_than_the_only_dir() {
    let dir = case("quorum-committed-37");
    let (n1, new) = (dir.path().join("n1"), dir.path().join("new.db"));
    assert_eq!(
        etcdsnap(&["save", "--data-dir", text(&n1), text(&new), "-q"]).status.code(),
        Some(0)
    );
    // Without its last entries, n1 is older than the snapshot.
    cut_before(&n1, 19);
    let (exit, found) = doctor(&[&n1, &new]);
    assert_eq!((exit, found["recoverFrom"].as_str()), (Some(0), Some(text(&new))), "{found}");
    assert!(codes(&found).contains(&"snapshot-newer"), "{found}");
    let lacking = &found["lacking"][0];
    assert_eq!((&lacking["path"], &lacking["heldBy"]), (&text(&n1).into(), &text(&new).into()));
    assert!(found["reason"].as_str().unwrap().contains("same timeline"), "{found}");
    let (_work, root) = recovered(&found);
    let restored = root.join("n2");
    assert_eq!(keys(&restored).pop().unwrap()["key"], "azg=");
}

/// Truncates the log of a member before the entry `index`.
fn cut_before(data: &Path, index: u64) {
    let wal = fs::read_dir(data.join("member/wal")).unwrap().map(|entry| entry.unwrap().path());
    let wal = wal.filter(|path| path.extension().is_some_and(|end| end == "wal")).max().unwrap();
    let listed = json_lines(&["wal", text(&wal), "-w", "json", "--from", &index.to_string()]);
    let offset = listed[0]["offset"].as_u64().unwrap();
    let segment = File::options().write(true).open(&wal).unwrap();
    segment.set_len(offset).unwrap();
    // A segment without its preallocated space would count as cut off.
    segment.set_len(64_000_000).unwrap();
}

#[test]
fn text_output_fits_the_terminal() {
    let dir = case("quorum-committed-37");
    for columns in ["60", "80"] {
        let output = etcdsnap_command()
            .args(["doctor", "n1", "n2", "n4"])
            .current_dir(dir.path())
            .env("COLUMNS", columns)
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(1));
        let text = String::from_utf8(output.stdout).unwrap();
        let wide = columns.parse().unwrap();
        // Commands must not be wrapped, because users paste them.
        let command = |line: &&str| line.starts_with("     ") && (line.contains("etcd"));
        let joined = text.replace("\\\n", "");
        let long =
            joined.lines().filter(|line| !command(line)).find(|line| line.chars().count() > wide);
        assert_eq!(long, None);
        crate::support::golden::assert_golden(&format!("doctor/{columns}.txt"), &text);
    }
}

#[test]
fn one_damaged_member_fits_one_screen_and_its_alternatives_need_verbose() {
    use std::os::unix::fs::FileExt as _;
    let dir = unpack("kube-36");
    let db = File::options().write(true).open(dir.path().join("data/member/snap/db")).unwrap();
    db.write_all_at(&[0; 3 * 4096], 100 * 4096).unwrap();
    let screen = |args: &[&str]| {
        let mut doctor = etcdsnap_command();
        let ran = doctor.arg("doctor").args(args).current_dir(&dir).env("COLUMNS", "80").output();
        let ran = ran.unwrap();
        String::from_utf8([ran.stdout, ran.stderr].concat()).unwrap()
    };
    let with_backup = screen(&["data", "snapshot.db"]);
    assert!(with_backup.contains("\nsnapshot.db: intact "), "{with_backup}");
    for text in [screen(&["data"]), with_backup] {
        assert!(text.lines().count() <= 24 && text.lines().all(|it| it.len() <= 80), "{text}");
        assert!(text.contains("\ncause: ") && text.contains("[newly-founded]"), "{text}");
        assert!(text.contains("--verbose") && !text.contains("etcdsnap recover"), "{text}");
    }
    assert!(screen(&["data", "--verbose"]).contains("etcdsnap recover"));
}

/// The server committed the removal of the other voter, but had not written to its log that it did. Up to 3.6, it starts with
/// both voters.
#[test]
fn the_only_voter_is_not_started_if_it_would_wait_for_a_removed_one() {
    let dir = case("removal-not-in-log");
    let said = json(&["doctor", text(&dir.path().join("m1")), "-w", "json"]);
    assert_eq!(said["verdict"], "recoverable");
    assert_eq!(said["findings"][0]["code"], "membership-pending");
    let first = said["next"][0]["command"].as_str().unwrap();
    assert!(first.starts_with("etcdsnap recover "), "{first}");
}
