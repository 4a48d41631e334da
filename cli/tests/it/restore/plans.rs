//! The plans of `--plan-from`. The danger: a working cluster is stopped for a backup that cannot be restored.

use std::{fs, path::Path};

use crate::{
    inspect::facts::unpack,
    recovery::recover::{said, shown},
};

const NODES: &str = "--plan-from cp1.env cp2.env cp3.env";

/// A directory with `snapshot.db`, and the settings of three nodes.
fn cluster() -> tempfile::TempDir {
    let dir = unpack("clean-36");
    for n in 1..=3 {
        let settings = format!(
            "ETCD_NAME=cp{n}\nETCD_DATA_DIR={}/cp{n}\nETCD_INITIAL_ADVERTISE_PEER_URLS=http://127.0.0.{n}:2380\n",
            dir.path().display()
        );
        fs::write(dir.path().join(format!("cp{n}.env")), settings).unwrap();
    }
    dir
}

/// The commands of all steps, in order.
fn commands(dir: &Path, line: &str) -> Vec<String> {
    let answer = said(dir, line, 0);
    let steps = answer["next"].as_array().unwrap().iter();
    let commands = steps.flat_map(|step| step["commands"].as_array().unwrap());
    commands.map(|command| command.as_str().unwrap().to_owned()).collect()
}

#[test]
fn a_backup_that_cannot_be_restored_gets_no_plan() {
    let dir = cluster();
    let dir = dir.path();
    let mut bytes = fs::read(dir.join("snapshot.db")).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(dir.join("damaged.db"), bytes).unwrap();
    fs::create_dir(dir.join("backups")).unwrap();
    fs::copy(dir.join("snapshot.db"), dir.join("backups/1.db")).unwrap();
    for (input, code) in
        [("missing.db", 2), ("damaged.db", 1), ("backups", 2), ("snapshot.db --rev 999999999", 2)]
    {
        for flag in ["", "--dry-run"] {
            let told = shown(dir, &format!("restore {input} {NODES} {flag}"), code);
            assert!(!told.contains("node stop"), "{told}");
        }
    }
    let told = shown(dir, &format!("restore snapshot.db {NODES}"), 0);
    assert!(told.contains("verified:  etcd's embedded SHA-256"), "{told}");
    assert!(!dir.join("cp1-restored").exists());
}

#[test]
fn the_new_data_dirs_are_on_their_nodes_before_etcd_stops() {
    let dir = cluster();
    let dir = dir.path();
    for command in ["restore", "recover"] {
        let line = format!("{command} snapshot.db {NODES} --dry-run");
        let told = shown(dir, &line, 0);
        let written = told.find(&format!("etcdsnap {command} snapshot.db")).unwrap();
        assert!(written < told.find("node stop").unwrap() && !told.contains("--dry-run"), "{told}");

        let steps = commands(dir, &line);
        assert_eq!(steps[0], said(dir, &line, 0)["command"]);
        assert!(!steps[0].contains("--dry-run") && steps[1].contains("node stop"), "{steps:?}");

        let steps = commands(dir, &format!("{line} --all-members all"));
        let last_copy = steps.iter().rposition(|it| it.starts_with("rsync")).unwrap();
        assert!(steps[last_copy + 1].contains("node stop"), "{steps:?}");
        assert!(steps[..last_copy].iter().all(|it| !it.contains("node stop")), "{steps:?}");
    }
}

#[test]
fn all_nodes_restore_the_revision_that_the_plan_verified() {
    let (dir, kubernetes) = (cluster(), unpack("kube-36"));
    let input = kubernetes.path().join("snapshot.db");
    let restore =
        format!("restore {} --at 2026-11-23T21:25:20Z --orphan-leases keep", input.display());
    let selected = format!("{restore} --bump-revision 0 --dry-run");
    let revision = &said(dir.path(), &selected, 0)["revision"];
    let steps = commands(dir.path(), &format!("{restore} {NODES}"));
    assert!(
        steps[0].contains(&format!("--rev {revision}")) && !steps[0].contains("--at"),
        "{steps:?}"
    );
}

#[test]
#[ignore = "needs root"]
fn the_new_data_dir_gets_the_selinux_label_of_the_old_one() {
    use rustix::fs::{XattrFlags, getxattr, setxattr};
    const LABEL: &[u8] = b"system_u:object_r:etcd_var_lib_t:s0";
    let dir = cluster();
    let dir = dir.path();
    fs::create_dir(dir.join("cp1")).unwrap();
    setxattr(dir.join("cp1"), "security.selinux", LABEL, XattrFlags::empty()).unwrap();

    shown(
        dir,
        "restore snapshot.db --manifest cp1.env --initial-cluster cp1=http://127.0.0.1:2380",
        0,
    );

    for name in ["cp1-restored", "cp1-restored/member/snap/db"] {
        let mut label = [0; 64];
        let len = getxattr(dir.join(name), "security.selinux", &mut label[..]).unwrap();
        assert_eq!(&label[..len], LABEL, "{name}");
    }
}
