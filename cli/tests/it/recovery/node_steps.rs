//! What the steps for a node name: its directories, its unit and its distribution. The drills of `testdata/lab` execute them.

use std::{fs, os::unix::fs::symlink, path::Path};

use serde_json::Value;

use crate::{
    inspect::crashed::rewrite,
    inspect::facts::case,
    recovery::recover::{said, shown, values},
    recovery::voters::record,
};

fn write(dir: &Path, name: &str, text: &str) {
    fs::create_dir_all(dir.join(name).parent().unwrap()).unwrap();
    fs::write(dir.join(name), text).unwrap();
}

fn replace(dir: &Path, name: &str, from: &str, to: &str) {
    write(dir, name, &fs::read_to_string(dir.join(name)).unwrap().replace(from, to));
}

/// The files name directories of the system, so nothing is written.
fn node(dir: &Path, file: &str) -> Value {
    said(dir, &format!("restore backup.db --plan-from {file} --dry-run"), 0)["nodes"][0].clone()
}

#[test]
fn the_new_data_goes_to_the_old_path() {
    let dir = case("kubeadm-old-data-dir");
    let (dir, root) = (dir.path(), dir.path().to_str().unwrap());
    replace(dir, "etcd.yaml", "ROOT", root);
    let told = shown(dir, "recover backup.db --manifest etcd.yaml", 0);
    let moved = format!("--from {root}/etcd-restored --aside {root}/etcd/etcdsnap-old-");
    for words in [&moved, "Only if you need to undo", "contains no member directory"] {
        assert!(told.contains(words), "{words}: {told}");
    }
    assert!(dir.join("etcd-restored.yaml").exists() && !told.contains(" cp "), "{told}");
}

#[test]
fn the_steps_restart_the_kubelets_whenever_the_revision_goes_back() {
    let dir = case("kubeadm-old-data-dir");
    replace(dir.path(), "etcd.yaml", "ROOT", dir.path().to_str().unwrap());
    for (command, falls) in [
        ("restore", false),
        ("restore --bump-revision 0", true),
        ("recover", false),
        ("recover --bump-revision 0", true),
    ] {
        let answer =
            said(dir.path(), &format!("{command} backup.db --manifest etcd.yaml --dry-run"), 0);
        let [next, back] = ["next", "back"].map(|way| answer[way].to_string());
        assert_eq!(next.contains("systemctl restart kubelet"), falls, "{next}");
        assert!(
            back.contains("systemctl restart kubelet") && !(next + &back).contains("etcdctl"),
            "{back}"
        );
    }
}

#[test]
fn only_a_restore_whose_bump_is_turned_off_gets_a_warning() {
    let (kubernetes, plain) =
        (case("restore-kubernetes-unbumped"), case("members-dropped-silently"));
    let (warning, off) = ("is not bumped", "--bump-revision 0");
    let told =
        shown(kubernetes.path(), &format!("snapshot restore backup.db --data-dir new {off}"), 0);
    assert!(told.contains(warning) && told.contains("revision:  209\n"), "{told}");
    let told = shown(kubernetes.path(), &format!("restore backup.db --dry-run -w json {off}"), 0);
    assert!(told.contains(warning), "{told}");
    for flags in ["", "--bump-revision 9 --mark-compacted"] {
        let told = shown(kubernetes.path(), &format!("restore backup.db --dry-run {flags}"), 0);
        assert!(!told.contains(warning), "{told}");
    }
    assert!(shown(plain.path(), &format!("restore three.db {off}"), 0).contains(warning));
}

/// Moves the WAL of `data` to `log`, and writes the manifest `etcd.json` that names both.
fn pod_with_wal_dir(dir: &Path) {
    let root = dir.display();
    fs::rename(dir.join("data/member/wal"), dir.join("log")).unwrap();
    let pod = serde_json::json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "etcd"}, "spec": {
        "containers": [{
            "name": "etcd",
            "image": "etcd:3.6.4-0",
            "command": ["etcd", "--name=m1", "--initial-advertise-peer-urls=http://127.0.0.1:2380", "--data-dir=/data", "--wal-dir=/log"],
            "volumeMounts": [{"name": "data", "mountPath": "/data"}, {"name": "log", "mountPath": "/log"}],
        }],
        "volumes": [{"name": "data", "hostPath": {"path": format!("{root}/data")}}, {"name": "log", "hostPath": {"path": format!("{root}/log")}}],
    }});
    write(dir, "etcd.json", &format!("{pod:#}"));
}

#[test]
fn a_wal_dir_that_cannot_be_listed_is_not_taken_for_absent() {
    let dir = case("back-from-3-7");
    let dir = dir.path();
    shown(dir, "save data --no-wal older.db", 0);
    pod_with_wal_dir(dir);
    // Unlike missing permissions, a loop stops root too.
    fs::rename(dir.join("log"), dir.join("elsewhere")).unwrap();
    symlink("log", dir.join("log")).unwrap();
    for command in ["recover data", "recover data older.db", "restore data", "doctor data"] {
        let told = shown(dir, &format!("{command} --manifest etcd.json"), 2);
        assert!(told.contains("/log") && told.contains("symbolic links"), "{told}");
        assert!(!dir.join("data-restored").exists());
    }
}

#[test]
fn an_image_that_names_no_release_is_not_taken_to_start() {
    let dir = case("back-from-3-7");
    let dir = dir.path();
    pod_with_wal_dir(dir);
    let lines =
        ["restore", "recover"].map(|it| format!("{it} data --manifest etcd.json --dry-run"));
    assert!(!shown(dir, &lines[0], 0).contains("cannot tell whether"));
    replace(dir, "etcd.json", "3.6.4-0", "latest");
    for line in lines {
        assert!(shown(dir, &line, 0).contains("cannot tell whether"));
        assert!(said(dir, &line, 0)["nodes"][0]["warnings"].to_string().contains("etcd:latest"));
    }
}

#[test]
fn the_settings_of_a_node_name_its_log_and_its_release() {
    let dir = case("back-from-3-7");
    let dir = dir.path();
    let right = said(dir, "restore data --dry-run", 0)["entriesReplayed"].clone();
    pod_with_wal_dir(dir);
    for command in ["restore", "recover"] {
        let line = format!("{command} data --manifest etcd.json --dry-run");
        let told = shown(dir, &format!("{line} --verbose"), 0);
        assert!(
            told.contains(&format!("WAL:       {right} entries applied"))
                && told.contains("the WAL's checksums")
                && told.contains("manifest's image"),
            "{told}"
        );
        assert!(!shown(dir, &format!("{line} --for-etcd 3.6"), 0).contains("manifest's image"));
    }
    assert!(
        shown(dir, "doctor data --manifest etcd.json --for-etcd 3.7", 0).starts_with("HEALTHY")
    );
    assert!(shown(dir, "recover data --plan-from etcd.json", 0).starts_with("WOULD BE"));
}

#[test]
fn drop_ins_apply_in_the_order_of_systemd() {
    let dir = case("unit-drop-in");
    let (dir, unit) = (dir.path(), "lib/systemd/system/etcd.service");
    assert_eq!(
        (&node(dir, unit)["oldDataDir"], &node(dir, unit)["name"]),
        (&"/srv/etcd".into(), &"n1".into())
    );
    symlink(format!("/{unit}"), dir.join("etc/systemd/system/etcd2.service")).unwrap();
    let sets = |path: &str| format!("Environment=ETCD_DATA_DIR={path}");
    let flag =
        "UnsetEnvironment=ETCD_DATA_DIR\nExecStart=\nExecStart=/usr/bin/etcd --data-dir /flag";
    for (top, file, line, right) in [
        ("lib", "etcd.service.d/override.conf", sets("/hidden"), "/srv/etcd"),
        ("etc", "etcd.service.d/a.conf", sets("/earlier"), "/srv/etcd"),
        ("etc", "etcd.service.d/z.conf.off", sets("/off"), "/srv/etcd"),
        ("run", "etcd.service.d/p.conf", sets("/later"), "/later"),
        ("etc", "service.d/q.conf", sets("/all"), "/all"),
        ("etc", "etcd2.service.d/r.conf", sets("/alias"), "/alias"),
        ("etc", "etcd.service.d/s.conf", flag.to_owned(), "/flag"),
        ("etc", "etcd.service.d/t.conf", "BindPaths=/a:/flag".to_owned(), "/flag"),
    ] {
        write(dir, &format!("{top}/systemd/system/{file}"), &format!("[Service]\n{line}\n"));
        assert_eq!(node(dir, unit)["oldDataDir"], right, "{file}");
    }
    assert!(
        node(dir, unit)["warnings"]
            .to_string()
            .contains("BindPaths=/a:/flag is not taken into account")
    );
    fs::copy(dir.join(unit), dir.join("etc/systemd/system/etcd.service")).unwrap();
    let told = shown(dir, &format!("restore backup.db --manifest {unit} --dry-run"), 2);
    assert!(told.contains("etc/systemd/system/etcd.service instead"), "{told}");
}

#[test]
fn env_files_are_read_as_systemd_reads_them() {
    let dir = case("unit-env-files");
    let (dir, unit) = (dir.path(), "etc/systemd/system/etcd.service");
    write(dir, "etc/kv/0.env", "ETCD_DATA_DIR=/earlier");
    for (name, right) in
        [("glob", "/srv/etcd"), ("strict", "/var/lib/etcd"), ("export", "/var/lib/etcd/default")]
    {
        write(
            dir,
            unit,
            &fs::read_to_string(dir.join(format!("root/{name}/etcd.service"))).unwrap(),
        );
        assert_eq!(node(dir, unit)["oldDataDir"], right, "{name}");
    }
    assert!(node(dir, unit)["warnings"].to_string().contains("systemd ignores them"));
    let told = shown(dir, "restore backup.db --manifest etc/exported --dry-run", 2);
    assert!(told.contains("sets a different --data-dir"), "{told}");
}

#[test]
fn the_name_of_a_unit_is_found_or_asked_for() {
    let dir = case("unit-name-guessed");
    let dir = dir.path();
    replace(dir, "etcd-events.env", "ROOT", dir.to_str().unwrap());
    let told = shown(dir, "restore backup.db --manifest etcd-events.env --dry-run", 0);
    assert!(
        told.contains("etcd-events.env --unit \"${UNIT:?}\"\n") && !told.contains("--unit etcd"),
        "{told}"
    );
    for (unit, env) in [("etcd", "etcd.env"), ("events", "etcd-events.env")] {
        let text = format!("[Service]\nEnvironmentFile=/etc/{env}\nExecStart=/usr/bin/etcd\n");
        write(dir, &format!("etc/systemd/system/{unit}.service"), &text);
        fs::copy(dir.join("etcd-events.env"), dir.join("etc").join(env)).unwrap();
    }
    let told = shown(dir, "restore backup.db --manifest etc/etcd-events.env --dry-run", 0);
    assert!(told.contains("node stop --yes --unit events\n"), "{told}");
}

#[test]
fn the_old_wal_dir_is_named() {
    let dir = case("old-wal-dir-stays");
    let dir = dir.path();
    let told = shown(dir, "recover cp1 last.db --wal-dir wal --all-members out", 0);
    assert!(
        told.contains("move the old WAL dir away") && told.contains("out/cp1/member/wal"),
        "{told}"
    );
    assert_eq!(values(&dir.join("out/cp1")), record(&dir.join("record.json"), "/keys"));
}

#[test]
fn no_server_of_k3s_founds_a_second_cluster() {
    let dir = case("k3s-steps");
    let dir = dir.path();
    let told = shown(dir, "doctor srv1 srv2 --verbose", 0);
    let moves: Vec<&str> = told.lines().filter(|line| line.contains("db.old")).collect();
    assert!(moves.len() >= 2 && moves.iter().all(|line| line.contains("^server:")), "{told}");
    assert!(told.contains("--etcd-s3=false\n"), "{told}");
    let told = shown(dir, "doctor etcd-snapshot-srv0-1798400000", 0);
    assert!(
        told.contains("k3s or rke2}\" server --cluster-reset") && !told.contains("etcd --name"),
        "{told}"
    );
    replace(dir, "srv1/config", "/var/lib/rancher", "/data");
    let told = shown(dir, "doctor srv1 srv2 --verbose", 0);
    assert!(
        told.contains("--data-dir=/data/k3s\n") && told.contains("mv -T /data/k3s/server/db "),
        "{told}"
    );
}

#[test]
fn a_file_of_kine_is_left_to_sqlite() {
    let told = shown(case("kine-state-db").path(), "doctor k3s/server/db/state.db", 2);
    assert!(told.contains("(kine)") && told.contains("`.recover` if it is damaged"), "{told}");
}

#[test]
fn an_earlier_release_gets_nothing_that_it_lacks() {
    let dir = case("back-from-3-7");
    let dir = dir.path();
    let refused = |release: &str, words: &str| {
        let told =
            shown(dir, &format!("restore data --no-wal --data-dir new --for-etcd {release}"), 2);
        assert!(told.contains(words) && !dir.join("new").exists(), "{told}");
    };
    for release in ["3.3", "3.8", "4.6", "latest"] {
        refused(release, "from 3.4 to 3.7");
    }
    let id = |flags: &str| {
        said(dir, &format!("recover data --data-dir new --dry-run {flags}"), 0)["clusterId"].clone()
    };
    assert!(id("") != id("--for-etcd v3.6.5-0") && id("") != id("--disable-auth"));
    assert!(shown(dir, "restore data --dry-run", 0).contains("--for-etcd"));
    for (key, value, words) in
        [("feature", "on", "\"feature\""), ("storageVersion", "3.8.0", "etcd 3.8.0")]
    {
        rewrite(&dir.join("data"), "meta", |records| {
            drop(records.insert(key.into(), value.into()))
        });
        refused("3.6", words);
    }
}
