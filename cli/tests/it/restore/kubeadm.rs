//! Restores for nodes of kubeadm, from their manifests. The dangers: a manifest that loses what somebody wrote in it, an etcd that
//! starts on its old data, and nodes that start as strangers to each other.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use serde_json::Value;

use crate::inspect::facts::{etcdsnap, json, text, unpack};

/// A node in a directory: its etcd.yaml, and its data dir under `var/lib/etcd`.
struct Node {
    dir: tempfile::TempDir,
    manifest: PathBuf,
}

fn manifest(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../testdata/kubeadm").join(name);
    fs::read_to_string(path).unwrap()
}

impl Node {
    fn new(manifest: &str) -> Self {
        let dir = unpack("clean-36");
        fs::create_dir_all(dir.path().join("var/lib/etcd")).unwrap();
        let host = format!("path: {}/var/lib/etcd", text(dir.path()));
        let path = dir.path().join("etcd.yaml");
        fs::write(&path, manifest.replace("path: /var/lib/etcd", &host)).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
        Self { dir, manifest: path }
    }

    /// `restore --manifest`: its exit code, its JSON or null, and what it says.
    fn restore(&self, more: &[&str]) -> (Option<i32>, Value, String) {
        let snapshot = self.dir.path().join("snapshot.db");
        let args = ["restore", text(&snapshot), "--manifest", text(&self.manifest), "-w", "json"];
        let ran = etcdsnap(&[&args[..], more].concat());
        let said = String::from_utf8(ran.stderr).unwrap();
        (ran.status.code(), serde_json::from_slice(&ran.stdout).unwrap_or_default(), said)
    }

    fn lib(&self, name: &str) -> PathBuf {
        self.dir.path().join("var/lib").join(name)
    }
}

/// The lines of `new` that are not in `old`, where all others are, in their order.
fn changed<'n>(old: &str, new: &'n str) -> Vec<&'n str> {
    let mut rest = old.lines().peekable();
    let mut changed = Vec::new();
    for line in new.split_inclusive('\n').map(|line| line.trim_end_matches('\n')) {
        if rest.peek().map(|old| old.trim_end_matches('\r')) == Some(line.trim_end_matches('\r')) {
            rest.next();
        } else {
            changed.push(line);
            let key = |line: &str| line.split(['=', ':']).next().unwrap_or_default().to_owned();
            rest.next_if(|old| key(old) == key(line));
        }
    }
    assert_eq!(rest.next(), None, "a line is lost in {new}");
    changed
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_node_gets_a_data_dir_beside_its_old_one_and_a_manifest_for_it() {
    for (name, member, url) in [
        ("1.16.15-joined.yaml", "cp3", "https://10.0.0.13:2380"),
        ("1.22.17.yaml", "cp1", "https://10.0.0.11:2380"),
        ("1.28.15-joined.yaml", "cp2", "https://10.0.0.12:2380"),
        ("1.36.3-cp1.yaml", "cp1", "https://10.0.0.11:2380"),
    ] {
        let node = Node::new(&manifest(name));
        let before = fs::read_to_string(&node.manifest).unwrap();
        let (exit, planned, said) = node.restore(&["--dry-run"]);
        assert_eq!((exit, &planned["dryRun"]), (Some(0), &true.into()), "{name}: {said}");
        assert!(!node.lib("etcd-restored").exists() && !node.lib("etcd-restored.yaml").exists());

        let (exit, answer, said) = node.restore(&[]);
        assert_eq!(exit, Some(0), "{name}: {said}");
        assert_eq!(answer["dataDir"], text(&node.lib("etcd-restored")));
        // The node alone, whoever else the manifest knows.
        let members = json(&["members", text(&node.lib("etcd-restored")), "-w", "json"]);
        let members = members["members"].as_array().unwrap();
        assert_eq!(members.len(), 1, "{name}");
        assert_eq!(
            (&members[0]["name"], &members[0]["peerURLs"][0]),
            (&member.into(), &url.into())
        );

        let copy = node.lib("etcd-restored.yaml");
        let after = fs::read_to_string(&copy).unwrap();
        let moved = format!("      path: {}", text(&node.lib("etcd-restored")));
        assert_eq!(changed(&before, &after), [moved], "{name}");
        assert_eq!(fs::read_to_string(&node.manifest).unwrap(), before);
        assert_eq!(fs::metadata(&copy).unwrap().permissions().mode() & 0o777, 0o640);
        assert_eq!(fs::read_dir(node.lib("etcd")).unwrap().count(), 0);
        let (exit, _, said) = node.restore(&[]);
        assert_eq!(exit, Some(2), "{name}: {said}");
        assert!(said.contains("choose another directory with --data-dir"), "{said}");
    }
}

#[test]
fn flags_win_over_the_manifest_and_the_contradiction_is_said() {
    let node = Node::new(&manifest("1.36.3-cp1.yaml"));
    let elsewhere = node.dir.path().join("disk/etcd");
    let url = "https://10.0.0.99:2380";
    let flags =
        ["--name", "cp9", "--initial-advertise-peer-urls", url, "--data-dir", text(&elsewhere)];
    let snapshot = node.dir.path().join("snapshot.db");
    let ran = etcdsnap(
        &[&["restore", text(&snapshot), "--manifest", text(&node.manifest)][..], &flags].concat(),
    );
    let said = String::from_utf8(ran.stdout).unwrap();
    assert_eq!(ran.status.code(), Some(0), "{said}");
    let lines = [
        "cp9 for --name as requested, but the manifest still specifies cp1",
        url,
        "What is left to do:",
    ];
    for line in lines.into_iter().chain(["Restart the kubelet on every node"]) {
        assert!(said.contains(line), "{line} is not in {said}");
    }
    let members = json(&["members", text(&elsewhere), "-w", "json"]);
    assert_eq!(members["members"][0]["name"], "cp9");
    let after = fs::read_to_string(elsewhere.with_extension("yaml")).unwrap();
    assert!(after.contains(&format!("path: {}", text(&elsewhere))), "{after}");
    let (exit, _, said) = node.restore(&["--data-dir", text(&elsewhere)]);
    assert_eq!(exit, Some(2), "{said}");
}

#[test]
fn manifests_that_other_people_wrote_work_too() {
    let plain = manifest("1.28.15-joined.yaml");
    let data_dir = "- --data-dir=/var/lib/etcd";
    let with_wal = plain
        .replace(data_dir, "- --data-dir=/var/lib/etcd # here\n    - --wal-dir\n    - /fast/wal")
        .replace(
            "    volumeMounts:\n",
            "    volumeMounts:\n    - mountPath: /fast\n      name: 'wal'\n",
        )
        .replace(
            "  volumes:\n",
            "  volumes:\n  - hostPath: {path: \"/var/lib/etcd-wal\"}\n    name: wal\n",
        );
    for (title, text_of, lines) in [
        ("CRLF", plain.replace('\n', "\r\n"), 1),
        ("tabs behind the dash", plain.replace("    - --", "    -\t--"), 1),
        ("more documents", format!("# mine\n---\n{plain}---\nkind: Other\n"), 1),
        (
            "quotes and comments",
            plain.replace("path: /var/lib/etcd", "path: '/var/lib/etcd' # é"),
            1,
        ),
        (
            "variables",
            plain.replace("    - --name=cp2\n", "").replace(
                "    image:",
                "    env:\n    - name: ETCD_NAME\n      value: cp2\n    image:",
            ),
            1,
        ),
        ("an etcd in the image", plain.replace("  - command:\n    - etcd\n", "  - args:\n"), 1),
        ("a WAL dir", with_wal.replace("path: \"", "path: \"NODE"), 2),
    ] {
        let node = Node::new(&text_of);
        let before = fs::read_to_string(&node.manifest).unwrap();
        let before = before.replace("NODE", text(node.dir.path()));
        fs::write(&node.manifest, &before).unwrap();
        let quoted =
            before.replace("path: '/var", &format!("path: '{}/var", text(node.dir.path())));
        fs::write(&node.manifest, &quoted).unwrap();
        let (exit, answer, said) = node.restore(&[]);
        assert_eq!((exit, &answer["name"]), (Some(0), &"cp2".into()), "{title}: {said}");
        let after = fs::read_to_string(node.lib("etcd-restored.yaml")).unwrap();
        assert_eq!(changed(&quoted, &after).len(), lines, "{title}: {after}");
        if lines == 2 {
            assert_eq!(answer["walDir"], text(&node.lib("etcd-wal-restored/wal")), "{answer}");
            assert!(
                after.contains(&format!("\"{}\"", text(&node.lib("etcd-wal-restored")))),
                "{after}"
            );
        }
    }
    // The same pod in JSON.
    let node = Node::new(&plain);
    let pod = etcdsnap_engine::internal::yaml::read(&fs::read_to_string(&node.manifest).unwrap())
        .unwrap();
    fs::write(&node.manifest, pod.to_string()).unwrap();
    let (exit, _, said) = node.restore(&[]);
    assert_eq!(exit, Some(0), "{said}");
    let after = fs::read_to_string(node.lib("etcd-restored.yaml")).unwrap();
    let expected =
        pod.to_string().replace("/var/lib/etcd\",\"type", "/var/lib/etcd-restored\",\"type");
    assert_eq!(after, expected);
}

#[test]
fn a_mount_may_get_its_sub_path_through_a_merge_key() {
    let mount = "    - mountPath: /var/lib/etcd\n";
    for lines in [
        "      subPath: sub\n",
        "      <<: {subPath: sub}\n",
        "      <<: {subPath: other}\n      subPath: sub\n",
        // For the kubelet, a merge key overwrites the keys above it.
        "      subPath: other\n      <<: {subPath: sub}\n",
    ] {
        let node =
            Node::new(&manifest("1.36.3-cp1.yaml").replace(mount, &format!("{mount}{lines}")));
        let (exit, planned, said) = node.restore(&["--dry-run"]);
        assert_eq!(exit, Some(0), "{lines}: {said}");
        assert_eq!(planned["dataDir"], text(&node.lib("etcd-restored/sub")), "{lines}");
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn a_manifest_that_does_not_say_enough_is_refused_with_the_reason() {
    let plain = manifest("1.36.3-cp1.yaml");
    let flag = |new: &str| {
        plain.replace("    - --name=cp1\n", &format!("    - --name=cp1\n    - {new}\n"))
    };
    let certificates = "mountPath: /etc/kubernetes/pki/etcd\n      name: etcd-certs";
    for (text_of, reason) in [
        ("kind: Service\n".to_owned(), "kind is \"Service\", expected a Pod manifest"),
        ("a: [\n".to_owned(), "line "),
        (
            plain.replace("    - etcd\n", "    - /bin/sh\n"),
            "runs \"/bin/sh\", expected etcd itself",
        ),
        (
            plain
                .replace("    - etcd\n", "    - sleep\n")
                .replace("name: etcd\n    ports", "name: x\n    ports"),
            "no container runs etcd",
        ),
        (
            plain.replace("  hostNetwork", "  - command: [etcd]\n    name: b\n  hostNetwork"),
            "2 containers run etcd",
        ),
        (flag("--config-file=/etc/etcd.conf"), "reads its settings from \"/etc/etcd.conf\""),
        (flag("--force-new-cluster"), "--force-new-cluster removes all other members"),
        (
            plain.replace("--name=cp1", "--name=$(NODE)"),
            "--name is \"$(NODE)\", which only the kubelet",
        ),
        (plain.replace("    - --data-dir=/var/lib/etcd\n", ""), "--data-dir is missing"),
        (
            plain.replace("--data-dir=/var/lib/etcd", "--data-dir=/data"),
            "no volume is mounted at this path",
        ),
        (
            plain.replace("    name: etcd-data\nstatus", "    name: other\nstatus"),
            "\"etcd-data\" is not a directory on the node",
        ),
        (
            plain.replace(certificates, "mountPath: /etc/kubernetes\n      name: etcd-data"),
            "also contains the file specified by --",
        ),
        (
            plain
                .replace("path: /var/lib/etcd\n", "path: *d\n")
                .replace("name: etcd\n  namespace", "name: &d /var/lib/etcd\n  namespace"),
            "cannot be changed",
        ),
        (
            plain.replace("path: /var/lib/etcd\n", "<<:\n        path: /var/lib/etcd\n"),
            "without anchors, aliases or merge keys",
        ),
        (" ".repeat(1 << 21), "longer than 1 MiB, expected a manifest"),
    ] {
        let node = Node::new(&text_of);
        let (exit, _, said) = node.restore(&[]);
        assert_eq!(exit, Some(2), "{reason}: {said}");
        assert!(said.contains(reason), "{reason:?} is not in {said}");
        assert!(!node.lib("etcd-restored").exists(), "{reason}");
    }
    // What the kubelet would fill in can be given.
    let node = Node::new(&plain.replace("--name=cp1", "--name=$(NODE)"));
    assert_eq!(node.restore(&["--name", "cp1"]).0, Some(0));
}

#[test]
fn manifests_of_all_nodes_make_one_cluster() {
    let dir = unpack("clean-36");
    let snapshot = dir.path().join("snapshot.db");
    let paths: Vec<PathBuf> = ["cp1", "cp2", "cp3"]
        .iter()
        .map(|name| {
            let path = dir.path().join(name).with_extension("yaml");
            fs::write(&path, manifest(&format!("1.36.3-{name}.yaml"))).unwrap();
            path
        })
        .collect();
    let cluster =
        "cp1=https://10.0.0.11:2380,cp2=https://10.0.0.12:2380,cp3=https://10.0.0.13:2380";
    let plan = ["--plan-from", text(&paths[0]), text(&paths[1]), text(&paths[2])];
    let args = [&["restore", text(&snapshot)][..], &plan, &["--compact", "-w", "json"]].concat();
    let planned = json(&args);
    assert_eq!(planned["initialCluster"], cluster);
    let token = planned["initialClusterToken"].as_str().unwrap();
    assert!(token.starts_with("restored-"), "{token}");
    let command = planned["command"].as_str().unwrap();
    let same = format!(
        "--compact --write-out json --manifest /etc/kubernetes/manifests/etcd.yaml --initial-cluster {cluster}"
    );
    assert!(command.ends_with(&same), "{command}");

    let root = dir.path().join("all");
    let flags = ["--all-members", text(&root), "--initial-cluster-token", "t", "-w", "json"];
    let answer = json(&[&["restore", text(&snapshot)][..], &plan, &flags].concat());
    assert_eq!(answer["members"].as_array().unwrap().len(), 3);
    let steps = answer["next"].to_string();
    let copy = format!("rsync -aS {}/cp2/ 10.0.0.12:/var/lib/etcd-restored/", text(&root));
    assert!(steps.contains(&copy), "{steps}");
    for (name, path) in ["cp1", "cp2", "cp3"].iter().zip(&paths) {
        let (old, new) =
            (fs::read_to_string(path).unwrap(), root.join(name).with_extension("yaml"));
        let new = fs::read_to_string(new).unwrap();
        let mut expected = vec![format!("    - --initial-cluster={cluster}")];
        // Only the first node's etcd was the first of its cluster, and only the last one's manifest has all.
        match *name {
            "cp1" => expected.push("    - --initial-cluster-state=existing".to_owned()),
            "cp3" => expected.clear(),
            _ => {}
        }
        expected.push("      path: /var/lib/etcd-restored".to_owned());
        assert_eq!(changed(&old, &new), expected, "{name}");
        assert_eq!(
            json(&["info", text(&root.join(name)), "-w", "json"])["clusterId"],
            answer["clusterId"]
        );
    }

    let same =
        etcdsnap(&["restore", text(&snapshot), "--plan-from", text(&paths[0]), text(&paths[0])]);
    assert!(String::from_utf8_lossy(&same.stderr).contains("has the same --name as"), "{same:?}");
}
