//! The steps of `doctor`. Guards against commands that do not run, that do harm, or that leave the trouble as it is. The commands
//! that act on a node are only read here.

use std::{fs, path::Path};

use serde_json::Value;

use crate::{
    inspect::facts::case,
    recovery::health::as_if_running,
    recovery::recover::{said, shown, values},
};

/// Returns the default output and the JSON.
fn doctor(dir: &Path, paths: &str, code: i32) -> (String, Value) {
    let line = format!("doctor {paths}");
    let text = shown(dir, &line, code);
    let width = |line: &str| {
        line.split(' ')
            .filter(|word| !word.contains("=/"))
            .map(|word| word.len() + 1)
            .sum::<usize>()
            - 1
    };
    // In a pipe, a command stays on one line.
    let mut prose = text.lines().filter(|it| !it.starts_with("     ") && !it.starts_with("next: "));
    assert!(prose.all(|line| width(line) <= 200), "{text}");
    (text, said(dir, &line, code))
}

fn commands(steps: &Value) -> Vec<&str> {
    steps.as_array().unwrap().iter().map(|step| step["command"].as_str().unwrap()).collect()
}

fn step<'s>(steps: &'s Value, words: &str) -> &'s Value {
    let place = commands(steps).iter().position(|command| command.contains(words));
    &steps[place.unwrap_or_else(|| panic!("no {words}: {steps:#}"))]
}

fn in_order(steps: &Value, parts: &[&str]) {
    let mut rest = commands(steps).into_iter();
    assert!(parts.iter().all(|part| rest.any(|it| it.contains(part))), "{parts:?}: {steps:#}");
}

/// The arguments of a `recover` that only writes new files.
fn arguments(step: &Value) -> &str {
    let command = step["command"].as_str().unwrap();
    assert!(command.starts_with("etcdsnap recover ") && !command.contains("--apply"), "{command}");
    &command["etcdsnap ".len()..]
}

#[test]
fn the_commands_for_kubeadm_have_its_certificates_and_start_its_pod() {
    let dir = case("founded-a-minute-ago");
    let dir = dir.path();
    let pod = include_str!("../../../../testdata/kubeadm/1.36.3-cp1.yaml");
    fs::write(
        dir.join("etcd.yaml"),
        pod.replace("/var/lib/etcd", dir.join("empty").to_str().unwrap()),
    )
    .unwrap();
    let begins_with = |command: &str| {
        let (text, found) = doctor(dir, "empty --manifest etcd.yaml", 0);
        assert!(
            commands(&found["next"])[0].starts_with(command) && text.contains(command),
            "{text}"
        );
    };
    begins_with("etcdsnap node start --yes --manifest etcd.yaml");
    let (_locks, pki) = (as_if_running(&dir.join("empty")), "/etc/kubernetes/pki/etcd");
    begins_with(&format!(
        "ETCDCTL_ENDPOINTS=https://10.0.0.11:2379 ETCDCTL_CACERT={pki}/ca.crt ETCDCTL_CERT={pki}/peer.crt \
         ETCDCTL_KEY={pki}/peer.key etcdsnap save "
    ));
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_manifest_is_passed_on() {
    let dir = case("doctor-drops-manifest");
    let dir = dir.path();
    for file in ["etcd.yaml", "etcd-events.service"].map(|name| dir.join(name)) {
        let text = fs::read_to_string(&file).unwrap();
        fs::write(file, text.replace("@DIR@", dir.to_str().unwrap())).unwrap();
    }
    let (text, found) = doctor(dir, "data --manifest etcd.yaml", 1);
    assert_eq!(commands(&found["next"]), ["etcdsnap recover data --manifest etcd.yaml"]);
    assert!(text.contains(" etcdsnap recover data --manifest etcd.yaml\n"), "{text}");
    let told = shown(dir, arguments(&found["next"][0]), 0);
    assert!(told.contains(": 400 keys, ") && told.contains("bumped to 1000000473\n"), "{told}");
    let (text, found) = doctor(dir, "sound --manifest etcd-events.service --for-etcd 3.5", 0);
    assert_eq!(commands(&found["next"])[0], "systemctl start etcd-events");
    assert!(text.contains("systemctl start etcd-events\n"), "{text}");
}

#[test]
fn a_member_keeps_the_name_of_the_one_that_it_replaced() {
    let dir = case("members-replaced-since-backup");
    for name in ["cp1", "cp2", "cp3"] {
        let ran =
            crate::recovery::recover::run(dir.path(), &format!("doctor {name} last.db -w json"));
        let next = &serde_json::from_slice::<Value>(&ran.stdout).unwrap()["next"];
        in_order(next, &[&format!("member add {name} "), &format!("--name {name} ")]);
        assert!(!next.to_string().contains("-2="), "{next:#}");
    }
}

#[test]
fn a_lost_log_alone_is_no_reason_for_a_new_cluster() {
    let (_, found) = doctor(case("lost-wal-new-cluster").path(), "etcd-0", 1);
    for step in [step(&found["next"], "recover"), step(&found["nextShort"], "node stop")] {
        assert!(
            step["onlyIf"].to_string().contains("too few of the 3 voters are left for quorum"),
            "{step}"
        );
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_salvage_keeps_the_member_with_and_without_its_log() {
    let dir = case("salvage-forgets-member");
    let dir = dir.path();
    let salvaged = || {
        let (text, found) = doctor(dir, "cp1", 1);
        let line = arguments(step(&found["next"], "recover cp1 --salvage --all-members "));
        assert!(text.contains(line), "{text}");
        let told = shown(dir, line, 1);
        assert!(told.contains("cp1=http://127.0.0.1:22021"), "{told}");
        told
    };
    let told = salvaged();
    assert!(told.contains(": 386 keys, ") && told.contains("bumped to 1000000473\n"), "{told}");
    fs::remove_dir_all(dir.join("cp1/member/wal")).unwrap();
    salvaged();
}

#[test]
fn an_emptied_member_is_replaced() {
    let dir = case("emptied-member");
    let (dir, remove) = (dir.path(), "member remove ff371c9f3b2d1057");
    let (text, found) = doctor(dir, "etcd3", 0);
    in_order(&found["next"], &[remove, "mv etcd3 ", "member add", "systemctl start"]);
    assert_eq!(step(&found["next"], remove)["onlyIf"], "only if the other members still run");
    assert!(text.contains("remove ff371c9f3b2d1057") && !text.contains("etcdsnap node"), "{text}");
    let (_, found) = doctor(dir, "etcd1 etcd2 etcd3", 1);
    assert_eq!(found["verdict"], "recoverable");
    in_order(&found["nextShort"], &["node start", "node rejoin --endpoints http://127.0.0.1:"]);
    // The two others may be running, with later writes than the backup.
    shown(dir, "save etcd1 last.db", 0);
    let (_, found) = doctor(dir, "etcd3 last.db", 1);
    in_order(&found["next"], &[remove, "recover"]);
    assert!(step(&found["next"], "recover")["onlyIf"].to_string().contains("to form a quorum"));
}

#[test]
fn members_that_were_restored_apart_become_one_cluster() {
    let dir = case("restored-apart");
    let dir = dir.path();
    let (text, found) = doctor(dir, "etcd-0 etcd-1 etcd-2", 1);
    for member in found["members"].as_array().unwrap() {
        assert!(text.contains(member["clusterId"].as_str().unwrap()), "{text}");
    }
    assert!(!found["next"].to_string().contains("onlyIf"), "{text}");
    in_order(&found["nextShort"], &["node stop", "--apply --others-stopped", "node rejoin"]);
    let line = arguments(&found["next"][0]);
    let told = shown(dir, line, 0);
    for (name, port) in [("etcd-0", 22081), ("etcd-1", 22083), ("etcd-2", 22085)] {
        assert!(told.contains(&format!("{name}=http://127.0.0.1:{port}")), "{told}");
        assert_eq!(values(&dir.join(line.rsplit(' ').next().unwrap()).join(name)).len(), 100);
    }
    // The third node may have the token of either.
    let (_, found) = doctor(dir, "etcd-0 etcd-1", 1);
    assert!(step(&found["next"], "recover")["onlyIf"].is_string());
}

#[test]
fn the_alarm_corrupt_is_disarmed_once_the_wrong_member_is_replaced() {
    let dir = case("corrupt-alarm-stays");
    let (_, found) = doctor(dir.path(), "cp1 cp2 cp3", 1);
    in_order(&found["next"], &["member promote", "alarm disarm"]);
    in_order(&found["nextShort"], &["node start", "node rejoin", "alarm disarm"]);
    assert!(step(&found["next"], "alarm disarm")["onlyIf"].is_null());
    // The wrong member is the one that is not given.
    let (_, found) = doctor(dir.path(), "cp1 cp2", 0);
    assert!(commands(&found["next"])[0].starts_with("etcdsnap doctor cp1 cp2 /path/to/"));
    assert!(step(&found["next"], "alarm disarm")["onlyIf"].is_string());
}

#[test]
fn a_cluster_that_was_just_founded_says_so() {
    let dir = case("founded-a-minute-ago");
    let (text, _) = doctor(dir.path(), "empty", 0);
    let words = "bootstrapped at 2026-12-29T05:42:01Z, only 68 s before its last write. If you did not expect that, also pass a backup or the other";
    assert!(text.contains(words), "{text}");
    // A restore begins a new log on purpose.
    shown(dir.path(), "recover empty --data-dir restored", 0);
    assert!(!doctor(dir.path(), "restored", 0).0.contains("founded"));
    let _locks = as_if_running(&dir.path().join("empty"));
    let backup = include_bytes!("../../../../testdata/released/207240a/files/plain.db");
    fs::write(dir.path().join("backup.db"), backup).unwrap();
    let found = said(dir.path(), "doctor empty backup.db", 1);
    assert_eq!(commands(&found["next"])[0], "etcdsnap diff empty backup.db");
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_volumes_of_bitnami_lead_to_their_section_of_the_guide() {
    let dir = case("chart-restarts");
    let paths = [0, 1, 2].map(|number| format!("etcd-{number}/bitnami/etcd/data"));
    for count in 1..=3 {
        let (text, found) = doctor(dir.path(), &paths[..count].join(" "), 0);
        assert!(text.contains("etcd in a StatefulSet, in Compose or on Talos"), "{text}");
        // The alternatives need --verbose.
        let verbose = shown(dir.path(), &format!("doctor {} -v", paths[..count].join(" ")), 0);
        let text = format!("{text}{verbose}{}", found["next"]);
        assert!(!text.contains("systemctl") && !text.contains("etcdsnap node"), "{text}");
    }
}

#[test]
fn the_root_of_a_volume_is_read_and_an_emptied_one_counts_as_empty() {
    let dir = case("chart-restarts");
    let dir = dir.path();
    fs::create_dir_all(dir.join("emptied/data")).unwrap();
    fs::write(dir.join("emptied/data/new_member_envs"), "ETCD_NAME=etcd-2").unwrap();
    shown(dir, "doctor etcd-0/bitnami/etcd", 0);
    shown(dir, "recover etcd-0/bitnami/etcd etcd-1/bitnami/etcd emptied --output new.db", 0);
    assert_eq!(values(&dir.join("new.db")), values(&dir.join("etcd-0/bitnami/etcd/data")));
}
