//! `--manifest` with the files of a systemd service. Guards against a change that etcd ignores or exits on.

use std::{fs, path::Path};

use crate::{
    inspect::facts::case,
    recovery::recover::{said, shown},
};

/// Writes `files`, in which `@` stands for the directory.
fn node(files: &[(&str, &str)]) -> tempfile::TempDir {
    let dir = case("members-dropped-silently");
    for (name, text) in files {
        fs::write(dir.path().join(name), text.replace('@', dir.path().to_str().unwrap())).unwrap();
    }
    dir
}

fn read(dir: &Path, name: &str) -> String {
    fs::read_to_string(dir.join(name)).unwrap().replace(dir.to_str().unwrap(), "@")
}

const MEMBERS: &str = "--initial-cluster db1=http://a:1,db2=http://b:1";

#[test]
fn a_setting_changes_where_it_stands() {
    let unit = "[Unit]\nDescription=etcd\n\n[Service]\nType=notify\nEnvironment=ARGS=--name=db1 \"ETCD_DATA_DIR=@/unused\"\n\
                EnvironmentFile=-@/missing\nEnvironmentFile=-@/%p.env\nExecStart=/usr/bin/etcd $ARGS \\\n# comment\n  \
                --initial-cluster-state new \\\n  --initial-advertise-peer-urls=${URL}\n";
    let env = "# ETCD_NAME=other\nURL=http://a:1\nETCD_DATA_DIR=\"@/my data\"\nETCD_QUOTA_BACKEND_BYTES=10000\n";
    let dir = node(&[("etcd.service", unit), ("etcd.env", env)]);
    let dir = dir.path();
    let told = shown(dir, &format!("recover three.db --manifest etcd.service {MEMBERS}"), 0);
    assert!(
        told.contains("etcdsnap node start --yes --unit etcd --from '")
            && told.contains("[over-quota]"),
        "{told}"
    );
    assert_eq!(read(dir, "my data-restored.env"), env.replace("my data", "my data-restored"));
    let changed = unit
        .replace("-@/%p.env", "@/my data-restored.env")
        .replace("state new", "state=existing")
        .replace("${URL}", "${URL} --initial-cluster=db1=http://a:1,db2=http://b:1");
    assert_eq!(
        (read(dir, "my data-restored.service"), read(dir, "etcd.service")),
        (changed, unit.to_owned())
    );
}

#[test]
fn beside_a_configuration_file_only_that_counts() {
    let unit = "[Service]\nExecStart=/usr/bin/etcd --name ignored --data-dir @/ignored --config-file @/etcd.yml\n";
    let config = "name: db1 # own\ndata-dir: '@/data'\ninitial-cluster:\ninitial-advertise-peer-urls: http://a:1\n";
    let dir = node(&[("etcd.service", unit), ("etcd.yml", config)]);
    let dir = dir.path();
    let written = said(
        dir,
        &format!("restore three.db --manifest etcd.service {MEMBERS} --initial-cluster-token t"),
        0,
    );
    assert_eq!(written["name"], "db1");
    assert!(
        read(dir, "data-restored.service")
            .contains("--data-dir @/ignored --config-file=@/data-restored.yaml\n")
    );
    let changed = "name: db1 # own\ndata-dir: @/data-restored\ninitial-cluster: db1=http://a:1,db2=http://b:1\n\
                   initial-advertise-peer-urls: http://a:1\ninitial-cluster-state: existing\n";
    assert_eq!(read(dir, "data-restored.yaml"), changed);
}

#[test]
fn a_node_keeps_the_other_members_and_several_nodes_get_their_data_dirs() {
    let env = |n: u32| {
        format!(
            "ETCD_NAME=db{n}\nETCD_DATA_DIR=@/data{n}\nETCD_INITIAL_ADVERTISE_PEER_URLS=http://h{n}:1"
        )
    };
    let dir = node(&[("1.env", &env(1)), ("2.env", &env(2))]);
    let dir = dir.path();
    let one = said(dir, "recover three.db --manifest 1.env", 0);
    assert!(
        one["members"].as_array().unwrap().len() == 3
            && one["initialCluster"].as_str().unwrap().contains("db1=http://h1:1")
    );
    let told = shown(dir, "recover three.db --plan-from 1.env 2.env --all-members all", 0);
    assert!(read(dir, "all/db2.env").ends_with(
        "ETCD_INITIAL_CLUSTER=db1=http://h1:1,db2=http://h2:1\nETCD_INITIAL_CLUSTER_STATE=existing"
    ));
    assert!(told.contains("rsync -aS all/db2/ h2:") && !told.contains("all/db2.env h2:"), "{told}");
}

#[test]
fn the_new_manifest_is_shown_only_if_a_step_installs_it() {
    let without_data_dir = "ETCD_NAME=db1\nETCD_INITIAL_ADVERTISE_PEER_URLS=http://a:1\n";
    let with_data_dir = format!("{without_data_dir}ETCD_DATA_DIR=@/data\n");
    let dir = node(&[("without.env", without_data_dir), ("with.env", &with_data_dir)]);
    let restore =
        |flags: &str| shown(dir.path(), &format!("restore three.db --dry-run {flags}"), 0);

    let unused = restore("--manifest with.env");
    assert!(!unused.contains("new manifest"), "{unused}");

    let verbose = restore("--manifest with.env --verbose");
    assert!(verbose.contains("new manifest of db1: "), "{verbose}");
    assert!(verbose.contains("`kubeadm upgrade`"), "{verbose}");

    let used = restore("--manifest without.env --data-dir new");
    assert!(used.contains("new manifest of db1: ") && used.contains("cp -p --backup"), "{used}");
    assert!(!used.contains("`kubeadm upgrade`"), "{used}");
}

#[test]
fn a_dry_run_names_the_copies_that_no_step_installs() {
    let unit = "[Service]\nExecStart=/usr/bin/etcd --config-file @/etcd.yml\n";
    let config = "name: db1\ndata-dir: '@/data'\ninitial-advertise-peer-urls: http://a:1\n";
    let dir = node(&[("etcd.service", unit), ("etcd.yml", config)]);
    let dir = dir.path();
    let restore = "restore three.db --manifest etcd.service";
    let copies = ["data-restored.service", "data-restored.yaml"];

    let dry_run = format!("{restore} --dry-run");
    let (told, files) = (shown(dir, &dry_run, 0), said(dir, &dry_run, 0)["files"].to_string());
    for copy in copies {
        assert!(told.contains(copy) && files.contains(copy), "{told}\n{files}");
        assert!(!dir.join(copy).exists());
    }

    shown(dir, restore, 0);
    assert!(copies.iter().all(|copy| dir.join(copy).exists()));
}

#[test]
fn settings_that_cannot_be_followed_are_refused() {
    for (unit, cause) in [
        ("Environment=ETCD_DATA_DIR=@/a\nExecStart=/usr/bin/etcd --data-dir @/a", "both set"),
        ("ExecStart=/bin/sh -c 'etcd --data-dir @/a'", "not etcd itself"),
        ("EnvironmentFile=@/gone\nExecStart=/usr/bin/etcd", "gone, which cannot be read"),
        ("ExecStart=/usr/bin/etcd --name a", "--data-dir is not set"),
        ("ExecStart=/usr/bin/etcd --data-dir @/%i", "only systemd can expand %i"),
        (
            "Environment=ETCD_FORCE_NEW_CLUSTER=true\nExecStart=/usr/bin/etcd --data-dir @/a",
            "--force-new-cluster",
        ),
    ] {
        let dir = node(&[("etcd.service", &format!("[Service]\n{unit}\n"))]);
        let told = shown(dir.path(), "restore three.db --manifest etcd.service", 2);
        assert!(told.contains(cause) && fs::read_dir(dir.path()).unwrap().count() == 2, "{told}");
    }
}

/// etcd 3.7 logs `"force-new-cluster":true` for each kind of spelling.
#[test]
fn a_forced_start_is_refused_however_the_configuration_spells_it() {
    let dir = node(&[]);
    for (line, code) in [
        ("force-new-cluster: yes", 2),
        ("force-new-cluster: Y", 2),
        ("Force-New-Cluster: ON", 2),
        ("<<: {force-new-cluster: true}", 2),
        ("force-new-cluster: no", 0),
        ("force-new-cluster: Off", 0),
    ] {
        let config = format!("name: db1\nData-Dir: {}/data\n{line}\n", dir.path().display());
        fs::write(dir.path().join("etcd.yml"), config).unwrap();
        let told = shown(dir.path(), "restore three.db --manifest etcd.yml --dry-run", code);
        assert_eq!(told.contains("removes all other members"), code == 2, "{line}: {told}");
    }
}

#[test]
fn the_copy_of_a_configuration_overrides_a_merged_data_dir() {
    for config in [
        "name: db1\n<<: {data-dir: \"@/data\"}\n",
        "name: db1\ndata-dir: @/ignored\n<<: {data-dir: \"@/data\"}\n",
    ] {
        let dir = node(&[("etcd.yml", config)]);
        shown(dir.path(), "restore three.db --manifest etcd.yml", 0);
        // The entry that comes last wins.
        let copy = read(dir.path(), "data-restored.yaml");
        assert_eq!(copy, format!("{config}data-dir: @/data-restored\n"));
    }
}

#[test]
fn latin_1_is_taken_where_systemd_and_etcd_take_it() {
    let dir = node(&[]);
    let dir = dir.path();
    let write = |name: &str, text: &str| {
        let text = text.replace('@', dir.to_str().unwrap());
        let parts = Vec::from_iter(text.split('ü').map(str::as_bytes));
        fs::write(dir.join(name), parts.join(&0xfc)).unwrap();
    };
    fs::create_dir(dir.join("etcd.service.d")).unwrap();
    write("etcd.service", "# für etcd\n[Service]\nDynamicUser=off\nExecStart=/usr/bin/etcd\n");
    write("etcd.service.d/a.conf", "[Service]\n ; für db7\nEnvironmentFile=@/etcd.env\n");
    write("etcd.env", "# Schlüssel\nETCD_NAME=db7\nETCD_DATA_DIR=@/data\n");
    let restore = |file| format!("restore three.db --dry-run --manifest {file}");
    for file in ["etcd.service", "etcd.env"] {
        let written = said(dir, &restore(file), 0);
        assert!(
            written["name"] == "db7" && !written.to_string().contains("DynamicUser"),
            "{written}"
        );
    }
    write("etcd.env", "ETCD_NAME=db7\nETCD_DATA_DIR=@/für\n");
    write("etcd.yml", "name: db7\n# für etcd\ndata-dir: @/data\n");
    for file in ["etcd.service", "etcd.env", "etcd.yml"] {
        assert!(shown(dir, &restore(file), 2).contains("line 2 is not UTF-8"), "{file}");
    }
}

#[test]
fn a_comment_after_a_value_gets_a_warning() {
    let env = "ETCD_NAME=db1\nETCD_INITIAL_ADVERTISE_PEER_URLS=http://a:1\nETCD_DATA_DIR=@/d  # it's new\nNOTE=\"a # b\"\n";
    let dir = node(&[("etcd.env", env)]);

    let told = shown(dir.path(), &format!("recover three.db --manifest etcd.env {MEMBERS}"), 0);
    assert!(
        told.contains("keeps the comment after ETCD_DATA_DIR") && !told.contains("after NOTE"),
        "{told}"
    );
    assert!(dir.path().join("d  # it's new-restored").is_dir(), "{told}");
}
